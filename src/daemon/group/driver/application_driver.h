// The base class for hosting an application, whether it is built in or attached.
// It delivers decided entries through an ApplicationSession at the application's pace, reports the
// application's progress and health to the core, and drives snapshot saves and restores.
// BuiltInHost and AttachedHost implement the parts that differ.
#pragma once

#include <syslog.h>

#include <optional>
#include <string>

#include "daemon/group/core.h"
#include "daemon/group/driver/application_session.h"
#include "daemon/group/streams/feed.h"
#include "daemon/group/driver/host.h"
#include "daemon/group/status/latencies.h"

namespace assent {

class ApplicationHost : public Host {
  public:
    // The result of a precondition check. The code DONE means that the operation may proceed.
    struct Refusal {
        pb::Code code = pb::DONE;
        std::string reason;
    };

    void save_snapshot(const Snapshots::Client& client) final;
    void restore_snapshot(const Snapshots::Client& client, const Snapshots::Restore& restore) final;
    Snapshots& snapshots() final { return snapshots_; }
    bool needs_snapshot() const override;
    std::string explain_invalid_state() const final;
    void tick(int64_t now_us) override;
    // Marks the application's state as invalid until finish_catch_up(), because the ledger is new
    // and may lack confirmed writes without knowing it.
    void begin_catch_up() { is_catching_up_ = true; }
    void finish_catch_up();
    // Has the application compute a digest of its state at `index`, which the listener receives.
    // Does nothing if the state is already beyond `index` or is being replaced.
    virtual void compare_at(Index index) = 0;
    // Returns whether a digest is in progress and another one cannot be started.
    virtual bool is_computing_digest() const { return false; }
    // Records that the application's state differs from the majority's, as described by `reason`.
    // The state accepts no writes and serves no reads until it has been replaced.
    virtual void set_diverged(const std::string& reason) = 0;
    // Returns the apply latencies (from delivering a write until it is applied) or the prepare
    // latencies (from a prepare request until its result), whichever has the higher recent median.
    const Latencies& latencies(int64_t now_us) const;
    // Returns the latencies from the delivery of a write until the application has applied it.
    // Unlike latencies(), this always returns the same histogram, so its counters are monotonic.
    const Latencies& apply_latencies() const { return apply_timer_.latencies; }
    HostStatus status() const final { return status(ports_.clock.raw_us()); }

  protected:
    // Samples a latency by timing one entry at a time. start() does nothing while an entry is being
    // timed.
    struct Stopwatch {
        void start(Index index, int64_t now_us);
        void stop(int64_t now_us);
        // The index of the entry that is being timed, or 0 if the stopwatch is idle.
        Index timed_index;
        int64_t since_us = 0;
        Latencies latencies;
    };

    // `read_bytes` is the size of one ledger read when the application is catching up. The objects
    // that `cache`, `ports`, `core` and `listener` refer to must outlive the host.
    ApplicationHost(std::string group, const DecidedEntryCache& cache, const Ports& ports,
                    Core& core, HostListener& listener, uint64_t read_bytes = 1 << 20);

    // Returns the application's session, or null if no application is attached.
    virtual ApplicationSession* session() = 0;
    virtual const ApplicationSession* session() const = 0;
    // Delivers the decided entries that the host has held back for batching.
    virtual void deliver_batched_entries() {}
    // Checks whether the application can save a snapshot now.
    virtual Refusal check_save() const = 0;
    virtual bool can_test_snapshots() const { return true; }
    // Checks whether the snapshot may be restored. May change `restore.cluster` to the cluster ID
    // that the application must record.
    virtual Refusal check_restore(Snapshots::Restore& restore) const = 0;
    // Called after the application has loaded a snapshot that ends at `index`.
    virtual void on_loaded(Index index) = 0;
    // Called after the application has failed to load a snapshot.
    virtual void on_load_failed() {}
    virtual HostStatus status(int64_t now_us) const = 0;
    // Describes how the state differs from the majority's. Returns an empty string if it does not.
    virtual std::string describe_divergence() const = 0;
    // Maps the application's state to the state that is reported to the core.
    virtual AppState state_for_core(AppState state) const {
        return can_accept_writes(state) ? AppState::healthy : state;
    }
    // Returns the syslog level for messages about changes of the application's state.
    virtual int log_level() const { return LOG_NOTICE; }

    // The following functions require a session, except for report_health().

    // Delivers decided entries until the session's window is full or no entry is available.
    void deliver_decided_entries();
    // Returns whether the confirmed write at `index` may be delivered now.
    virtual bool admit_write([[maybe_unused]] Index index) { return true; }
    // Notifies the core and the listener that a new application has attached, or that the
    // application's store has been replaced.
    void report_attached();
    // Reports newly applied entries to the core and the listener. Returns the previously reported
    // applied index, or nothing if the application has made no progress.
    std::optional<Index> report_applied(const std::vector<AppliedResult>& results);
    // Starts a pending snapshot load once all delivered entries are applied. Returns true if a
    // restore is pending or in progress, in which case nothing else may be delivered.
    bool pause_for_restore();
    // Handles a snapshot message from the application. Returns a description of the protocol
    // violation, or an empty string if the message is valid.
    std::string handle_snapshot_message(const pb::FromApplication& message);
    // Returns a status that explains why no entries can be delivered, or nothing if they can.
    std::optional<HostStatus> blocked_status() const;
    // Logs the application's state and reports it to the core if it has changed.
    void report_health(int64_t now_us);

    const std::string group_;
    const DecidedEntryCache& cache_;
    const Ports ports_;
    Core& core_;
    HostListener& listener_;
    DecidedEntryFeed feed_;
    Snapshots snapshots_;
    // The applied index that was last reported to the core.
    Index reported_applied_index_;
    // The last decided index at the time when the application started, its store was replaced, or
    // the ledger caught up. No query may see a state before this index.
    Index replay_end_index_;
    Stopwatch apply_timer_;
    Stopwatch prepare_timer_;

  private:
    // Refuses a snapshot that was not saved from a prefix of this node's ledger.
    Refusal check_snapshot_history(const Snapshots::Restore& restore) const;
    std::string handle_snapshot_end(pb::SnapshotEnd end);
    std::string handle_snapshot_loaded(const pb::FromApplication::SnapshotLoaded& message);

    bool is_catching_up_ = false;
    // The application state that was last reported to the core.
    AppState reported_state_ = AppState::healthy;
    // The time at which a failed ledger read was last retried.
    int64_t last_retry_us_ = 0;
};

}  // namespace assent
