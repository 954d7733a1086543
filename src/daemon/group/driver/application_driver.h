// The interface between a group and its application, and the parts that all kinds of application
// share: the delivery of decided entries at the application's pace, the reports of its progress and
// health to the core, and the saving and loading of snapshots.
// The directories built_in, attached and subscribers each implement one kind. The default of a
// function suits an application that lacks the feature. A driver is not thread-safe.
#pragma once

#include <syslog.h>

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "daemon/app/application.h"
#include "daemon/group/core.h"
#include "daemon/group/driver/application_session.h"
#include "daemon/group/driver/result_log.h"
#include "daemon/group/driver/snapshots.h"
#include "daemon/group/status/latencies.h"
#include "daemon/group/streams/feed.h"
#include "proto/peer.pb.h"
#include "proto/restore.pb.h"

namespace assent {

// Receives a driver's notifications and requests, other than events for the core. The driver sends
// notifications only from flush(), from tick(), or while it is handling input from the application.
class DriverCallbacks {
  public:
    virtual ~DriverCallbacks() = default;
    // Reports that all entries up to `upto` are applied. `results` is in index order, and contains
    // at least the non-empty write results.
    virtual void on_applied(Index upto, const std::vector<AppliedResult>& results) = 0;
    // Reports the response to ApplicationDriver::query() or ApplicationDriver::look_up_result().
    // The response is valid for the state at index `applied`.
    virtual void on_query_response(Token token, const Result<std::string>& response,
                                   Index applied) = 0;
    // Reports that the application crashed while it was running the query. The query must not be
    // sent to another application, because it may have caused the crash.
    virtual void on_query_interrupted([[maybe_unused]] Token token) {}
    // Reports the digest of the application's state after exactly the entries up to `index`.
    virtual void on_digest(Index index, uint64_t digest) = 0;
    // Reports how long the application took to compute a digest.
    virtual void on_digest_duration([[maybe_unused]] int64_t duration_us) {}
    // Reports that the application has started with an empty store or has loaded a snapshot.
    virtual void on_store_replaced() = 0;

    // Submits a request of a client's session, which then receives the reply.
    virtual void submit_client_request(uint64_t /*session*/, pb::Request&& /*request*/) {}
    // Submits a request of the daemon. ApplicationDriver::handle_own_reply() receives the reply.
    virtual void submit_own_request(pb::Request&& /*request*/) {}
    // Returns a new client ID with a random secret.
    virtual ClientId create_client_id() { return {}; }
    // Starts writing `request` to the ledger. `now_us` is the start for the disk's latency.
    virtual void submit_to_ledger(Persist&& /*request*/, int64_t /*now_us*/) {}
    // Returns whether this node is the master, and its application alone delays the writes.
    virtual bool is_own_application_bottleneck(int64_t /*now_us*/) const { return false; }
};

// The fixed properties of a kind of application.
struct ApplicationTraits {
    // The writes for which the master records the time and the sender.
    enum class Stamps : uint8_t { none, requested, all } stamps = Stamps::none;
    // The application can reject a write, so the ledger may contain cancelled writes.
    bool can_reject_writes = false;
    // A write or a query can make the application crash or hang. An operator may then skip that
    // write, and the query must not be repeated on another node.
    bool can_crash = false;
    // inspect_write() cannot decode a write, so its client decides whether it may use the reserve
    // of a full disk.
    bool has_opaque_writes = false;
    // The receipts for a write come from the subscribers, and not from each node's store (R29).
    bool is_acknowledged_by_subscribers = false;
};

struct ApplicationStatus {
    AppState state = AppState::healthy;
    // A human-readable explanation of the state, or empty if there is nothing to report.
    std::string reason;
    // The applied index that the application's store would still have after a power loss.
    Index durable;
    // The application has not delivered a requested checkpoint in time.
    bool is_checkpoint_overdue = false;
    // The attached application's last report, or null.
    std::shared_ptr<const pb::ApplicationReport> report{};
    // The application has existing data, and the group has confirmed no write without it.
    bool awaits_import = false;
    bool lacks_snapshots = false;
    // The application is hung, and only this node's disk can be the cause.
    bool is_waiting_for_disk = false;
};

// A process that wants to attach.
struct AttachingProcess {
    uint64_t session = 0;
    pid_t pid = 0;
    // A human-readable description of the process.
    std::string name;
    // The reason why the process's user is not permitted to attach, or empty if the user is
    // permitted.
    std::string permission_error{};
};

class ApplicationDriver {
  public:
    // The result of a precondition check. The code DONE means that the operation may proceed.
    struct Refusal {
        pb::Code code = pb::DONE;
        std::string reason;
    };
    // Determines which digests of other nodes are comparable. See Digests::add_local().
    struct DigestVersion {
        uint32_t version = 0;
        bool is_common = false;
    };
    // The interval of the calls to tick().
    static constexpr int64_t kTickUs = 100'000;

    virtual ~ApplicationDriver() = default;

    // ---- The application's properties, and its view of requests

    // Returns the kind of application for the status output, such as "kv" or "attached".
    virtual const char* kind() const = 0;
    virtual ApplicationTraits traits() const = 0;
    // See Application::inspect_write(). A write to an attached application has only `work`.
    virtual Result<WriteTraits> inspect_write(std::string_view request) const = 0;
    // See Application::is_point_query(). No query of an attached application qualifies, because a
    // query that a hung application has received must not be repeated on the master.
    virtual bool is_point_query(std::string_view) const { return false; }
    // Returns whether only the application knows which clients may see the data of a write.
    virtual bool has_private_writes() const { return false; }
    // See Application::find_effect().
    virtual std::optional<WriteEffect> find_effect(Index) const { return {}; }
    // These methods concern client leases, which only the built-in application has. See the methods
    // of Application that have the same names.
    virtual bool is_renewal(std::string_view) const { return false; }
    virtual bool is_secrets_query(std::string_view) const { return false; }
    virtual std::optional<std::string> redact_secrets(std::string_view,
                                                      const Application::SecretHasher&) const {
        return {};
    }
    virtual std::optional<LeaseUsage> lease_usage() const { return {}; }
    // Returns the format of the built-in application's store, or 0.
    virtual uint32_t format() const { return 0; }
    // Returns the holders of claims in the applied state.
    virtual pb::LeaseHolders list_holders() const { return {}; }
    // Returns the longest lease that the application grants by its own means, or 0.
    virtual uint64_t longest_lease_ms() const { return 0; }

    // ---- Steps of the core. For each step, the group calls these functions in this order.

    virtual void before_step(const Event& /*event*/, int64_t /*now_us*/) {}
    // Takes the update's persist request, if it has one, and passes it to the ledger now or later.
    // `confirmed` is the core's confirm index.
    virtual void persist(Update& update, Index confirmed, int64_t now_us);
    // Withdraws the prepare requests for index `from` and above.
    virtual void withdraw(Index /*from*/) {}
    // Asks the application to accept or reject the undecided entries.
    virtual void prepare(std::vector<EntryPtr>&& /*entries*/) {}
    // Returns whether newly decided entries must be applied without waiting for a batch.
    virtual bool is_urgent(const std::vector<DecidedEntry>& /*entries*/) const { return false; }
    // Notifies the driver that the entries up to `upto` have been decided.
    virtual void on_decided(Index upto) = 0;
    // Records this node's role. The application is notified of the role once it has caught up.
    virtual void set_role(bool /*is_master*/, Epoch /*epoch*/) {}

    // ---- Requests

    // Notifies the driver that a request is waiting for the entries up to `upto` to be applied.
    // Other entries may be delayed for batching.
    virtual void request_apply([[maybe_unused]] Index upto) {}
    // Runs a query once the application has applied index `after` and has finished its replay.
    // `user_key` is the same for all queries of one user, so that slow queries can be scheduled
    // fairly among users.
    virtual void query(Token token, Index after, const std::string& request, uint64_t user_key) = 0;
    // Adds the sender to the query that query() has just started. `is_watch` marks a query that its
    // client repeats automatically.
    virtual void describe_query([[maybe_unused]] Token token,
                                [[maybe_unused]] const pb::Caller& caller,
                                [[maybe_unused]] bool is_watch) {}
    // Lets the query that query() has just started run once the application has received the writes
    // up to `after`, even if it has only been asked to prepare them.
    virtual void allow_query_after_prepare([[maybe_unused]] Token token) {}
    // Returns whether an attached application has received the query and has neither answered nor
    // parked it.
    virtual bool is_running_query([[maybe_unused]] Token token) const { return false; }
    // Looks up the result of the applied write at `index`, and reports it to the group.
    virtual void look_up_result(Token token, Index index) = 0;
    // Abandons a query or result lookup whose response is no longer needed.
    virtual void forget(Token token) = 0;
    // Takes a request that only this kind of application serves. Returns false, and leaves the
    // request unchanged, if it is meant for another part of the group.
    virtual bool handle_request(uint64_t /*session*/, pb::Request& /*request*/) { return false; }
    // Likewise handles a message from another node.
    virtual bool handle_forwarded(NodeId /*from*/, const pb::Forwarded&) { return false; }
    // Handles the reply to DriverCallbacks::submit_own_request().
    virtual void handle_own_reply(const pb::Reply& /*reply*/) {}
    // Handles the end of any client's or application's session.
    virtual void handle_session_closed(uint64_t session) = 0;

    // ---- Input from the application and this host

    // Handles an Attach request and fills in `reply`. Any code other than DONE is a refusal. If the
    // request is accepted, the caller must queue the reply and then call activate().
    virtual void attach(const AttachingProcess& process, const pb::Attach& attach,
                        pb::AttachReply& reply);
    // Starts using the session after its AttachReply has been queued.
    virtual void activate(uint64_t /*session*/) {}
    // Handles a message from the application. Closes the session on a protocol violation.
    virtual void handle_message(uint64_t /*session*/, const pb::FromApplication& /*message*/) {}
    // Collects and reports the work that the application's thread has completed.
    virtual void process_completions() {}
    // Handles the exit of a process that was watched through ports::Processes.
    virtual void handle_process_exit(uint32_t /*pid*/) {}

    // ---- Snapshots and comparisons

    // Starts streaming a snapshot to or from `client`, or replies with a refusal.
    virtual void save_snapshot(const Snapshots::Client& client);
    virtual void restore_snapshot(const Snapshots::Client& client,
                                  const Snapshots::Restore& restore);
    virtual Snapshots& snapshots() { return snapshots_; }
    // Returns whether the application needs a snapshot from another node, for example because the
    // next entry that it needs has been compacted.
    virtual bool needs_snapshot() const;
    // Has the application compute a digest of its state at `index`, which on_digest() receives.
    // Does nothing if the state is already beyond `index` or is being replaced.
    virtual void compare_at(Index index) = 0;
    // Returns whether a digest is in progress, so that no further digest can be started.
    virtual bool is_computing_digest() const { return false; }
    virtual DigestVersion digest_version() const { return {}; }
    // Records that the application's state differs from the majority's, as described by `reason`.
    // The state accepts no writes and serves no reads until it has been replaced.
    virtual void set_diverged(const std::string& reason) = 0;

    // ---- Results and versions, which concern only attached applications (rules R33 and R34)

    // Returns how far the application has applied the writes, or null if it is not attached by a
    // socket. The pointer is valid for the life of the driver.
    virtual const ResultLog* result_log() const { return nullptr; }
    // Returns whether a write succeeds only when the applications agree on its result.
    virtual bool has_compared_results() const { return false; }
    // Records that a majority has contradicted the result of the write at `index`. The application
    // keeps running, because its state may still be correct. The index 0 clears the condition.
    virtual void set_outvoted(Index /*index*/) {}
    // Returns whether the client `session` belongs to the process that stores the data, and so
    // expects to find its own writes there.
    virtual bool is_application_process(uint64_t /*session*/) const { return false; }
    // Returns the lowest version that may attach.
    virtual uint32_t min_version() const { return 0; }
    // Returns the lowest version that may load a snapshot of the local application.
    virtual uint32_t snapshot_version() const { return 0; }
    // Returns an error if the local application is too old for a snapshot of that `version`.
    virtual Result<void> check_snapshot_version(uint32_t /*version*/) const { return {}; }
    // Returns whether the result that was just reported or found for `index` is a refusal.
    virtual bool is_refusal(Index /*index*/) const { return false; }
    // Disconnects the application, which must not attach again until an operator has acted.
    virtual void refuse_application(const std::string& /*reason*/) {}

    // ---- Batches and timers

    // Sends the application as much work as its window allows, and reports its responses. Called at
    // the end of a batch.
    virtual void flush() = 0;
    // Checks whether the application still responds. Called every kTickUs.
    virtual void tick(int64_t now_us);
    // Asks the application for a checkpoint if the ledger needs one. `is_ledger_held` means that
    // another node needs older entries than the application does. Called after tick().
    virtual void maybe_request_checkpoint([[maybe_unused]] bool is_ledger_held,
                                          [[maybe_unused]] int64_t now_us) {}
    // Ends the expired leases and the overdue requests of handle_request(). Called after tick().
    virtual void tick_requests() {}
    // Returns the time at which on_timer() must be called, or kNever. Earlier calls are harmless.
    virtual int64_t deadline_us() const { return kNever; }
    virtual void on_timer(int64_t /*now_us*/) {}

    // ---- Validity and health

    // Returns an error if the application's state must not be served.
    virtual Result<void> check_state() const;
    // Marks the application's state as invalid until finish_catch_up(), because the ledger is new
    // and may lack confirmed writes without knowing it.
    void begin_catch_up() { is_catching_up_ = true; }
    void finish_catch_up();
    bool is_catching_up() const { return is_catching_up_; }
    ApplicationStatus status() const { return status_at(ports_.clock.raw_us()); }
    // Returns the apply latencies (from delivering a write until it is applied) or the prepare
    // latencies (from a prepare request until its result), whichever has the higher recent median.
    const Latencies& latencies(int64_t now_us) const;
    // Returns the latencies from the delivery of a write until the application has applied it.
    // Unlike latencies(), this always returns the same histogram, so its counters are monotonic.
    const Latencies& apply_latencies() const { return apply_timer_.latencies; }
    // Returns the time that the application needs per write, or 0 if it has no backlog.
    virtual uint64_t write_cost_us() const { return 0; }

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
    // that `cache`, `ports`, `core` and `callbacks` refer to must outlive the driver.
    ApplicationDriver(std::string group, const DecidedEntryCache& cache, const Ports& ports,
                      Core& core, DriverCallbacks& callbacks, uint64_t read_bytes = 1 << 20);

    // Returns the application's session, or null if no application is attached.
    virtual ApplicationSession* session() = 0;
    virtual const ApplicationSession* session() const = 0;
    // Delivers the decided entries that the driver has held back for batching.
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
    virtual ApplicationStatus status_at(int64_t now_us) const = 0;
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
    // Notifies the core and the group that a new application has attached, or that the
    // application's store has been replaced.
    void report_attached();
    // Reports newly applied entries to the core and the group. Returns false if the application has
    // made no progress.
    bool report_applied(const std::vector<AppliedResult>& results);
    // Starts a pending snapshot load once all delivered entries are applied. Returns true if a
    // restore is pending or in progress, in which case nothing else may be delivered.
    bool pause_for_restore();
    // Handles a snapshot message from the application. An error is a protocol violation.
    Result<void> handle_snapshot_message(const pb::FromApplication& message);
    // Returns a status that explains why no entries can be delivered, or nothing if they can.
    std::optional<ApplicationStatus> blocked_status() const;
    // Logs the application's state and reports it to the core if it has changed.
    void report_health(int64_t now_us);

    const std::string group_;
    const DecidedEntryCache& cache_;
    const Ports ports_;
    Core& core_;
    DriverCallbacks& callbacks_;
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
    Result<void> handle_snapshot_end(pb::SnapshotEnd end);
    Result<void> handle_snapshot_loaded(const pb::FromApplication::SnapshotLoaded& message);

    bool is_catching_up_ = false;
    // The application state that was last reported to the core.
    AppState reported_state_ = AppState::healthy;
    // The time at which a failed ledger read was last retried.
    int64_t last_retry_us_ = 0;
};

}  // namespace assent
