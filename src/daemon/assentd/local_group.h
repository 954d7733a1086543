// Connects a Group to this host's resources: its ledger, its application thread, its CPG group and
// the daemon's event loop. The constructor and the destructor wait for the disk, and may run on any
// thread. All other functions must be called on the loop's thread.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <unordered_set>

#include "common/base/loop.h"
#include "common/base/user_lookup.h"
#include "common/settings/config.h"
#include "consensus/core/options.h"
#include "consensus/ledger/ledger.h"
#include "consensus/repair/damaged_ledger.h"
#include "corosync/corosync.h"
#include "daemon/assentd/processes.h"
#include "daemon/assentd/reader_thread.h"
#include "daemon/assentd/runner.h"
#include "daemon/assentd/store_rescue.h"
#include "daemon/group/group.h"
#include "daemon/kv/value_cache.h"

namespace assent {

// LocalGroup fills in those fields of GroupOptions that the settings do not determine.
struct LocalGroupOptions : GroupOptions {
    // The group's own directory, which must exist.
    std::string state_dir;
    // The file in the run directory that holds the ledger's watermark (rule R25).
    std::string watermark_file;
    ApplicationKind application = ApplicationKind::kv;
    status::ReplicationMode replication = status::ReplicationMode::automatic;
    // The user that the attached application runs as. If empty, it is the daemon's user.
    std::string user;
    uint64_t ledger_segment_bytes = 64ull << 20;
    uint64_t ledger_retain_bytes = 256ull << 20;
    // Whether the segments are made smaller on a small volume.
    bool fits_segments_to_volume = false;
    // If not 0, the retention is at most the size of the volume divided by this number.
    uint64_t retention_divisor = 0;
    uint64_t ledger_quota_bytes = 8ull << 30;
    // The cache that all kv groups share. If it is null, the store creates its own.
    std::shared_ptr<kv::ValueCache> kv_cache;
    // LocalGroup fills in the node, the incarnation and the random seeds.
    Options core;
    // Implements ports::Ledger::retire().
    std::function<void(const std::string& record)> retire;
    // Called on the loop's thread if a stored entry cannot be read. The group must then be closed,
    // because other nodes could otherwise wait indefinitely for an entry that only this node has.
    std::function<void(const std::string& reason)> on_damage;

    bool is_attached() const { return application == ApplicationKind::attached; }
    // Finds the user of the attached application in `known` or in the local files. Returns nullopt
    // if the application is built in or the user is in neither.
    std::optional<uid_t> find_application_user(const UnixIds& known) const;
};

// How far an application's store has durably applied the entries of a cluster.
struct StoreProgress {
    ClusterId cluster;
    Index durable;
};

// Opens and verifies the built-in store of a closed group. Blocks. The result is empty if the store
// is missing or damaged. Throws Failure after any other error.
StoreProgress read_store_progress(ledger::Env& env, const LocalGroupOptions& options);
// Returns the index up to which `store` needs no entry of the closed ledger in `dir`, or 0 if the
// store is not valid for that ledger. Blocks.
Index find_obsolete_index(ledger::Env& env, const std::string& dir,
                          const repair::DamagedLedger& ledger, const StoreProgress& store);

// Thrown if the built-in application has applied entries that the ledger has lost.
struct StoreAheadOfLedger : Failure {
    StoreAheadOfLedger(const std::string& message, Index applied)
        : Failure(message), applied(applied) {}
    Index applied;
};

class LocalGroup : private ports::Ledger, private ports::Multicast, private ports::Clock {
  public:
    // Opens the ledger and the built-in application, and recovers their state. Throws Failure if
    // either is unusable.
    LocalGroup(Loop& loop, ledger::Env& env, const LocalGroupOptions& options);
    // A group that has been started must be stopped first.
    ~LocalGroup() override;

    // Creates the Group and connects it to the event loop. The arguments must outlive stop().
    void start(Corosync& corosync, SharedRing& ring, ports::Clients& clients, ports::Peers& peers,
               ports::Arbiters& arbiters);
    // Destroys the Group. Must not be called while the Group is handling an input.
    void stop(Corosync& corosync);

    // Returns the IDs of the client sessions that have used this group. The caller maintains them.
    std::unordered_set<uint64_t>& sessions() { return sessions_; }

    std::shared_ptr<ledger::Ledger> share_ledger() const { return ledger_; }

    // The Group exists between start() and stop().
    Group& operator*() { return *group_; }
    Group* operator->() { return group_.get(); }

    // These functions pass the events of an application's session to the Group, unless the session
    // first has to save the application's state with quarantined data.
    void handle_attach(const AttachingProcess& process, const pb::Attach& attach,
                       pb::AttachReply& reply);
    void handle_attached(uint64_t session);
    void handle_application_message(uint64_t session, const pb::FromApplication& message);
    void handle_session_closed(uint64_t session);

    // Returns the user that an attached application must run as. Returns nullopt if the application
    // is built in or the user is not known yet.
    std::optional<uid_t> application_user() const { return application_uid_; }
    // Takes that user from `known`, unless the group has found it before.
    void learn_application_user(const UnixIds& known);
    ApplicationKind application() const { return options_.application; }
    // Fails if a process that runs as `uid` is not allowed to attach as the application.
    Result<void> check_application_user(uid_t uid) const;

  private:
    void submit(Persist&& unit) override { ledger_->submit(std::move(unit)); }
    void read(ports::Reader reader, Index from, Index upto, uint64_t max_bytes,
              ReadFn done) override;
    Index first() const override { return ledger_->first(); }
    void release(Index applied) override { ledger_->release(applied); }
    void retain_backlog(std::optional<Index> after) override { ledger_->retain_backlog(after); }
    uint64_t measure_backlog(Index after) const override { return ledger_->measure_backlog(after); }
    void read_backlog_point(ports::Reader peer, PointFn done) override;
    void record_divergence(const std::string& reason) override;
    void record_dispute(const pb::ResultDispute& dispute) override;
    bool record_invalid_from(Index from) override;
    void record_gap(const ports::WriteGap& gap) override;
    ports::WriteGap recorded_gap() const override { return write_gap_; }
    void list_kept_directories() const;
    void request_quarantine(const std::string& reason,
                            const std::optional<NodeState>& rejoin_state) override;
    void retire(const std::string& record) override { options_.retire(record); }
    void record_retirement(const std::string& record) override;
    void record_backup(int64_t wall_ms) override;
    ports::LedgerStats stats() const override;
    void send(std::string message) override { cpg_->send(std::move(message)); }
    int64_t raw_us() const override;
    int64_t wall_ms() const override;
    int64_t wall_us() const override;
    void wake_at(int64_t raw_us) override;
    void wake_now() override {
        loop_.defer([] {});
    }

    void join_cpg_group(Corosync& corosync);
    void on_ledger_event();
    std::string diverged_file() const;
    std::string last_backup_file() const { return options_.state_dir + "/last-backup"; }

    Loop& loop_;
    ledger::Env& env_;
    const LocalGroupOptions options_;
    std::shared_ptr<ledger::Ledger> ledger_;
    LedgerId ledger_id_;
    ports::WriteGap write_gap_;
    // True if the last attempt to store write_gap_ failed. Suppresses repeated warnings.
    bool write_gap_failed_ = false;
    // Reads for peers have their own thread, so that they never wait behind other reads.
    std::optional<ReaderThread> peer_reader_;
    std::optional<ReaderThread> reader_;
    // Null unless the application is built in.
    std::unique_ptr<ApplicationRunner> application_;
    std::unique_ptr<StepChecker> invariant_checker_;
    // The state that the constructor has recovered from the disk. start() passes it to the Group.
    GroupOptions group_options_ = options_;
    TransportOptions transport_options_;
    std::unique_ptr<Replica> replica_;
    std::unordered_set<uint64_t> sessions_;
    std::optional<Processes> processes_;
    std::unique_ptr<Group> group_;
    // Whether start() must create rescue_.
    bool has_pending_rescue_ = false;
    std::optional<StoreRescue> rescue_;
    Cpg* cpg_ = nullptr;
    // The earliest time at which another undecodable CPG message is logged.
    int64_t next_drop_warning_us_ = 0;
    DiskSpace disk_space_ = DiskSpace::sufficient;
    // The directories with quarantined data, and with the data that restores have replaced. New
    // ones are created only by the constructor.
    mutable std::vector<std::string> quarantine_directories_;
    mutable std::vector<std::string> replaced_directories_;
    Loop::HookId batch_end_hook_ = 0;
    Loop::TimerId timer_ = 0;
    // The user stays the same until the group restarts, even if the settings name another one.
    std::optional<uid_t> application_uid_ = options_.find_application_user({});
};

}  // namespace assent
