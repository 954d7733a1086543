// Hosts an application that runs as a separate process and attaches over a socket (see
// doc/reference/application-protocol.md). At most one session exists at a time. Entries that the
// application missed while it was detached are replayed from the ledger.
#pragma once

#include <sys/types.h>
#include <syslog.h>

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "base/sequence_map.h"
#include "group/attached/checkpoint_schedule.h"
#include "group/attached/crash_tracker.h"
#include "group/attached/lease_publisher.h"
#include "group/attached/socket_session.h"
#include "group/hosting/application_host.h"
#include "proto/peer.pb.h"

namespace assent::attached {

struct AttachedOptions {
    std::string group;
    NodeId node;
    uint64_t max_write_bytes = 1 << 20;
    // The application is considered hung if it does not respond to a Ping within this time, and
    // slow if it completes none of its pending work within this time.
    int64_t hang_timeout_us = 1'000'000;
    SessionLimits session;
    // Returns whether a restore has replaced the cluster (rule R22).
    std::function<bool(const ClusterId&)> is_retired = [](const ClusterId&) { return false; };
    // The number of entries whose write results one digest covers. 0 disables these digests.
    uint64_t results_digest_span = 0;
    // The size of one ledger read when the application is catching up.
    uint64_t read_bytes = 1 << 20;
    // The description of a divergence that was recorded before the daemon started, or empty if
    // there is none.
    std::string divergence;
    // See ports::Ledger::record_invalid_from().
    Index invalid_from;
    // The maximum number and total size of the write results that are cached for retried requests.
    size_t max_results = 65'536;
    uint64_t max_result_bytes = 16 << 20;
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

class AttachedHost final : public ApplicationHost {
  public:
    AttachedHost(AttachedOptions options, const DecidedEntryCache& cache, const Ports& ports,
                 Core& core, HostListener& listener);

    // Handles an Attach request and fills in `reply`. Any code other than DONE is a refusal. If the
    // request is accepted, the caller must queue the reply and then call activate().
    void attach(const AttachingProcess& process, const pb::Attach& attach, pb::AttachReply& reply);
    // Starts using the session after its AttachReply has been queued.
    void activate(uint64_t session);
    // Handles a message from the application. Closes the session on a protocol violation.
    void handle_message(uint64_t session, const pb::FromApplication& message);
    void handle_session_closed(uint64_t session);
    // Records that a client of this node has sent a write or a read. Confirmations are then urgent,
    // because such a client usually waits until this node's application has applied an entry.
    void note_request();
    // Records this node's role. The application is notified of the role once it has caught up.
    void set_role(bool master, Epoch epoch);
    // Handles the loss of the decided entries from index `from` on. If the application may have
    // applied any of them, marks its store as invalid and disconnects it.
    void handle_undone_entries(Index from);
    // Invalidates a state that has passed the target of a SKIP entry which the core has added or
    // removed (rule R20). Must be called before that change is written to the ledger. Throws
    // Failure if the invalidation cannot be made durable.
    void track_skip_entries();
    // Returns whether the application has applied the write at `index`, and where it has stopped.
    pb::WriteProgress report_write_progress(Index index) const;
    // Also disconnects the application.
    void set_diverged(const std::string& reason) override;
    // Records that the application's recent write results differ from the majority's. The
    // application stays attached, because its state may still be correct. An empty `reason` clears
    // the condition.
    void set_result_mismatch(const std::string& reason);
    // Returns the applied index of a store that could not attach because it is ahead of the local
    // ledger and that still has to be checked against the master's history. Returns 0 if there is
    // no such store.
    Index unchecked_store_index() const {
        return store_index_ahead_of_ledger_ == checked_store_index_ ? Index()
                                                                    : store_index_ahead_of_ledger_;
    }
    // Handles the master's reply to the HistoryEndRequest that was sent to check a store with the
    // applied index `applied`.
    void check_store_index(Index applied, Index history_end);
    // Updates the application's delegated read lease, if it has asked for one (rule R17). Must be
    // called after each step of the core, before the step's messages and replies are sent.
    void publish_lease();
    // Ends the delegated read lease until the next call of publish_lease().
    void revoke_lease();

    const char* kind() const override { return "attached"; }
    Result<WriteTraits> inspect_write(std::string_view request) const override;
    void withdraw(Index from) override;
    void prepare(std::vector<EntryPtr> entries) override;
    void on_decided(Index upto) override;
    void query(Token token, Index after, const std::string& request, uint64_t user_key) override;
    void describe_query(Token token, const pb::Caller& caller, bool is_watch) override;
    bool is_running_query(Token token) const override;
    void look_up_result(Token token, Index index) override;
    void forget(Token token) override;
    bool needs_snapshot() const override;
    void compare_at(Index index) override;
    // Returns Attach.version of the most recent session.
    uint32_t application_version() const { return version_; }
    // Returns Attach.has_common_digests of the most recent session.
    bool has_common_digests() const { return has_common_digests_; }
    // Returns the value of assent_longest_lease_set(3) in the latest session.
    uint64_t longest_lease_ms() const { return longest_lease_ms_; }
    void flush() override;
    void tick(int64_t now_us) override;
    void maybe_request_checkpoint(bool is_ledger_held, int64_t now_us) override;
    using ApplicationHost::status;

  private:
    struct PendingQuery {
        // The application must have applied this index before it receives the query.
        Index after;
        std::string request;
        bool is_sent = false;
        // The ID under which the query was sent.
        uint64_t id = 0;
        pb::Caller caller{};
        bool is_watch = false;
        // The application has crashed while it was running this watch. The query then waits for
        // this node's next application, because it must not reach another replica.
        bool is_suspect = false;
    };

    // ---- ApplicationHost
    ApplicationSession* session() override { return session_ ? &*session_ : nullptr; }
    const ApplicationSession* session() const override { return session_ ? &*session_ : nullptr; }
    Refusal check_save() const override;
    Refusal check_restore(Snapshots::Restore& restore) const override;
    void on_loaded(Index index) override;
    void on_load_failed() override;
    HostStatus status(int64_t now_us) const override;
    std::string describe_divergence() const override;
    int log_level() const override { return lifecycle_log_level(LOG_NOTICE); }

    Refusal check_attach(const AttachingProcess& process, const pb::Attach& attach) const;
    bool contains_invalid_entries(Index applied) const;
    bool has_unexplained_entries(const pb::Attach& attach) const;
    void invalidate_unexplained_entries();
    // Returns the syslog level for attach and detach messages, which are demoted during a restart
    // loop.
    int lifecycle_log_level(int normal_level) const {
        return is_in_restart_loop_ ? LOG_DEBUG : normal_level;
    }
    void detect_restart_loop(int64_t now_us);
    void log_refusal(const AttachingProcess& process, const std::string& reason);
    // Checks whether a store or snapshot is compatible with this node's ledger. It has applied
    // index `applied` and belongs to `store_cluster`. `source_node` is the node that produced it,
    // or 0 if that is unknown.
    Refusal check_store(NodeId source_node, Index applied, const ClusterId& store_cluster,
                        bool can_load_snapshot) const;
    Index skip_gap(Index applied) const;
    void maybe_record_gap(int64_t now_us);
    bool withdraw_for_restore();
    void requeue_queries();
    void end_session(bool has_crashed);
    void set_preference(uint32_t weight);
    void begin_lease_delegation(int64_t application_clock_us);
    void end_lease_delegation();
    void handle_store_replaced();
    void disconnect(const std::string& reason, pb::Code code = pb::BAD_CONFIGURATION);
    void disconnect_diverged();
    // Returns false if the mark could not be made durable.
    bool invalidate_store_from(Index from);
    void handle_skip_change(Index target);
    // Returns the confirmed write or step that the application has named in its progress page.
    std::optional<ports::ApplicationStep> read_current_step() const;
    // Returns a clause that names the current step, or an empty string if there is none.
    std::string describe_current_step() const;
    bool is_beyond_store(Index index) const;
    bool can_replay_up_to(Index index) const;
    pb::WriteProgress::State classify_write(Index index) const;
    void attribute_crash_to_write();
    void record_stop(const ports::ApplicationStep& step);
    void interrupt_running_queries();
    // Returns the ID of the query that the application names in its progress page, or 0.
    uint64_t read_current_query() const;
    void track_step_progress(int64_t now_us);
    void note_waiting_reader(int64_t now_us);
    void report_waiting_readers(int64_t now_us);
    bool admit_write(Index index) override;
    void review_wait_for_snapshot(int64_t now_us);
    void store_report(const pb::ApplicationReport& report);
    void announce_session();
    void process_replies();
    void record_prepare_latency(const Replies& replies);
    void process_results(const std::vector<AppliedResult>& results);
    void report_results_digest(Index before, Index applied);
    void cache_results(const std::vector<AppliedResult>& results);
    void send_pending_work();
    void reset_role();
    bool is_in_current_epoch(Index index) const;
    void send_history_if_changed();
    void send_role_if_changed();
    void send_validity_if_known();
    void send_prepares();
    void send_queries();

    const AttachedOptions options_;

    std::optional<SocketSession> session_;
    // Set while the session has a lease page.
    std::optional<LeasePublisher> lease_;
    // Set while the session has a progress page.
    std::unique_ptr<ports::ProgressPage> progress_page_;
    // The process that owns the session.
    AttachingProcess process_;
    // Whether the session's AttachReply has been queued.
    bool is_active_ = false;
    // Whether the core has been notified of the session.
    bool is_announced_ = false;
    // Whether the pending prepare requests were withdrawn to make way for a snapshot load.
    bool has_withdrawn_prepares_ = false;
    // The history that was last sent to the application. It changes with the cluster ID.
    ClusterId sent_history_;
    // The role and epoch that were last sent in this session.
    std::optional<std::pair<bool, Epoch>> sent_role_;
    // The last decided index when the session began or the role changed. The application must have
    // applied it before it is notified that it is master.
    Index role_barrier_index_;
    // The mastership preference that was last reported to the core.
    uint32_t preference_ = 0;
    uint64_t longest_lease_ms_ = 0;
    // The application version that was last reported to the core.
    uint32_t version_ = 0;
    bool has_common_digests_ = false;
    bool tracks_queries_ = false;
    std::shared_ptr<const pb::ApplicationReport> report_;

    // How an empty store with Attach.prefers_snapshots obtains the writes that it has missed.
    enum class InitialSource { ledger, undecided, snapshot };
    InitialSource initial_source_ = InitialSource::ledger;
    // The first write that this session was offered before the group had confirmed it.
    Index first_live_write_;
    // The time until which that store waits for a peer with a healthy application.
    int64_t peer_deadline_us_ = 0;
    bool is_master_ = false;
    Epoch epoch_;
    int64_t last_ping_us_ = 0;
    int64_t next_gap_check_us_ = 0;
    // Whether the current session's application supports CheckpointRequest.
    bool supports_checkpoints_ = false;
    CheckpointSchedule checkpoints_;

    // Entries for which a prepare request has not been sent yet.
    SequenceMap<Index, EntryPtr> unsent_prepares_;
    // The entries up to this index were accepted before the session began.
    Index last_promised_index_;
    // Prepare results that the host produces on the application's behalf: it accepts entries that
    // were already delivered, and rejects entries that repeatedly crashed the application.
    std::vector<Index> local_acceptances_;
    std::vector<Rejection> local_rejections_;
    CrashTracker crash_tracker_;
    // The write or step in which the application last exited. The index is 0 if that is unknown.
    WriteStep last_stop_;
    // The core's HISTORY and SKIP entries at the last call of track_skip_entries().
    std::vector<EntryPtr> known_directives_ = core_.directives();
    // The application's durable index at the end of the last session.
    Index last_durable_index_;
    // A description of the last crash, for the status output. Empty if there is nothing to report.
    std::string last_crash_description_;
    // How the store differs from the majority's, or empty if it has not diverged.
    std::string divergence_;
    // Whether differing results have been logged for the current session.
    bool result_mismatch_logged_ = false;
    // The application's applied index when the core was notified of the session.
    Index applied_index_at_attach_;
    // How the current session's write results differ from the majority's, or empty if they do not.
    std::string result_mismatch_;
    // See ports::Ledger::record_invalid_from().
    Index invalid_from_;
    // Whether the attached store contains entries of an abandoned history and must be replaced with
    // a snapshot from another node.
    bool is_store_invalid_ = false;
    // The highest index that the store may contain from earlier deliveries, including those of a
    // previous incarnation of the daemon.
    Index max_store_index_;
    // The applied index of the last store that was ahead of the ledger.
    Index store_index_ahead_of_ledger_;
    // The applied index of the last store that was checked against the master's history.
    Index checked_store_index_;
    // The applied index of the last store that turned out to belong to a lost history.
    Index lost_store_index_;
    // The last index of the ledger at the time when the daemon started or the last session ended.
    // No application has received a later entry from this ledger.
    Index max_delivered_index_;

    // The highest applied index that any session has reported.
    Index max_applied_index_;
    // A write above this index that is applied but missing from results_ had an empty result.
    Index results_known_after_;
    // The non-empty write results by index. An entry without a value means that the result was
    // lost.
    SequenceMap<Index, std::optional<std::string>> results_;
    uint64_t result_bytes_ = 0;

    std::map<Token, PendingQuery> queries_;
    // The queries that the application has parked. They are separate, because they can be many.
    std::map<Token, PendingQuery> parked_queries_;
    // When a reader was last seen, or 0 if the core has been told that no readers are waiting.
    int64_t last_reader_us_ = 0;
    // The step that the application named when a Ping was last seen pending, and the time at which
    // it last renamed a step.
    ports::ApplicationStep last_seen_step_;
    int64_t step_progress_us_ = 0;
    // Responses that the host produced itself, such as cached results, and has not reported yet.
    std::vector<Replies::QueryResponse> local_responses_;
    // The queries that a crash has interrupted and that have not been reported yet.
    std::vector<Token> interrupted_queries_;

    // The refusal reasons that were logged since the last successful attach.
    std::set<std::string> logged_refusals_;
    // Whether the warning about missing snapshot support has been logged.
    bool no_snapshots_warning_logged_ = false;
    // The times of the most recent attaches, which are used to detect a restart loop.
    std::deque<int64_t> attach_times_us_;
    // Whether the application keeps exiting and restarting.
    bool is_in_restart_loop_ = false;
};

}  // namespace assent::attached
