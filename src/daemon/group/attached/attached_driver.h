// Drives an application that runs as a separate process and attaches over a socket (see
// doc/reference/application-protocol.md). At most one session exists at a time. Entries that the
// application missed while it was detached are replayed from the ledger.
#pragma once

#include "daemon/group/attached/attachment.h"
#include "daemon/group/attached/checkpoint_schedule.h"
#include "daemon/group/attached/crash_tracker.h"
#include "daemon/group/attached/persist_hold.h"
#include "daemon/group/attached/query_table.h"
#include "daemon/group/attached/skip_poll.h"
#include "daemon/group/attached/store_validity.h"
#include "daemon/group/attached/write_results.h"
#include "daemon/group/options.h"
#include "proto/peer.pb.h"

namespace assent::attached {

struct AttachedOptions : GroupOptions {
    SessionLimits session{};
    // Returns whether a restore has replaced the cluster (rule R22).
    std::function<bool(const ClusterId&)> is_retired = [](const ClusterId&) { return false; };
    // The size of one ledger read when the application is catching up.
    uint64_t read_bytes = 1 << 20;
    // The maximum number and total size of the write results that are cached for retried requests.
    size_t max_results = 65'536;
    uint64_t max_result_bytes = 16 << 20;
};

class AttachedDriver final : public ApplicationDriver {
  public:
    AttachedDriver(AttachedOptions options, const DecidedEntryCache& cache, const Ports& ports,
                   Core& core, DriverCallbacks& callbacks);

    // Handles the loss of the decided entries from index `from` on. If the application may have
    // applied any of them, marks its store as invalid and disconnects it.
    void handle_undone_entries(Index from);
    // Invalidates a state that has passed the target of a SKIP entry which the core has added or
    // removed (rule R20). Must be called before that change is written to the ledger. Throws
    // Failure if the invalidation cannot be made durable.
    void track_skip_entries();
    // Returns whether the application has applied the write at `index`, and where it has stopped.
    pb::WriteProgress report_write_progress(Index index) const;
    // See StoreValidity::unchecked_index(). `history_end` is the master's reply to the check.
    void check_store_index(Index applied, Index history_end) {
        store_.check_index(applied, history_end, attachment_.has_value());
    }

    // ---- ApplicationDriver
    const char* kind() const override { return "attached"; }
    ApplicationTraits traits() const override {
        using enum ApplicationTraits::Stamps;
        return {.stamps = wants_all_stamps_ ? all : requested,
                .can_reject_writes = true,
                .can_crash = true,
                .has_opaque_writes = true};
    }
    Result<WriteTraits> inspect_write(std::string_view request) const override;
    bool has_private_writes() const override { return true; }
    // Returns the value of assent_longest_lease_set(3) in the latest session.
    uint64_t longest_lease_ms() const override { return longest_lease_ms_; }
    void before_step(const Event& event, int64_t now_us) override;
    void persist(Update& update, Index confirmed, int64_t now_us) override;
    void withdraw(Index from) override;
    void prepare(std::vector<EntryPtr>&& entries) override;
    void on_decided(Index upto) override;
    void set_role(bool is_master, Epoch epoch) override;
    void query(Token token, Index after, const std::string& request, uint64_t) override {
        queries_.add(token, after, request);
    }
    void describe_query(Token token, const pb::Caller& caller, bool is_watch) override;
    void allow_query_after_prepare(Token token) override {
        queries_.active().at(token).may_follow_prepare = true;
    }
    bool is_running_query(Token token) const override;
    void look_up_result(Token token, Index index) override;
    bool is_refusal(Index index) const override { return results_.is_refusal(index); }
    void forget(Token token) override;
    bool handle_request(uint64_t session, pb::Request& request) override;
    bool handle_forwarded(NodeId from, const pb::Forwarded& forwarded) override;
    void handle_own_reply(const pb::Reply& reply) override;
    void handle_session_closed(uint64_t session) override;
    void attach(const AttachingProcess& process, const pb::Attach& attach,
                pb::AttachReply& reply) override;
    void activate(uint64_t session) override;
    void handle_message(uint64_t session, const pb::FromApplication& message) override;
    bool needs_snapshot() const override;
    void compare_at(Index index) override;
    DigestVersion digest_version() const override { return {version_, is_state_machine_}; }
    // Also disconnects the application.
    void set_diverged(const std::string& reason) override;
    const ResultLog* result_log() const override { return &result_log_; }
    bool has_compared_results() const override { return !replies_at_confirmation_; }
    void set_outvoted(Index index) override { outvoted_at_ = index; }
    // A state machine's client orders its local queries after its own commands instead.
    bool is_application_process(uint64_t session) const override {
        return !is_runtime() && process_id_ && ports_.clients.pid_of(session) == process_id_;
    }
    uint32_t min_version() const override { return is_runtime() ? 0 : find_group_min_version(); }
    uint32_t snapshot_version() const override { return is_runtime() ? 0 : version_; }
    Result<void> check_snapshot_version(uint32_t version) const override;
    void refuse_application(const std::string& reason) override;
    void flush() override;
    void tick(int64_t now_us) override;
    void maybe_request_checkpoint(bool is_ledger_held, int64_t now_us) override;
    void tick_requests() override { skip_poll_.tick(); }
    int64_t deadline_us() const override { return persist_hold_.deadline_us(); }
    void on_timer(int64_t now_us) override { persist_hold_.on_timer(now_us); }
    uint64_t write_cost_us() const override {
        return attachment_ ? uint64_t(attachment_->write_cost.cost_us()) : 0;
    }

  private:
    // ---- ApplicationDriver
    ApplicationSession* session() override { return attachment_ ? &socket() : nullptr; }
    const ApplicationSession* session() const override { return attachment_ ? &socket() : nullptr; }
    Refusal check_save() const override;
    bool can_test_snapshots() const override {
        return is_announced() && attachment_->request.tests_snapshots();
    }
    Refusal check_restore(Snapshots::Restore& restore) const override;
    void on_loaded(Index index) override;
    void on_load_failed() override;
    ApplicationStatus status_at(int64_t now_us) const override;
    std::string describe_divergence() const override { return store_.describe_divergence(); }
    int log_level() const override { return log_.level(LOG_NOTICE); }
    bool admit_write(Index index) override;

    // socket() requires an attachment.
    SocketSession& socket() { return attachment_->session; }
    const SocketSession& socket() const { return attachment_->session; }
    bool is_active() const { return attachment_ && attachment_->is_active; }
    bool is_announced() const { return attachment_ && attachment_->is_announced; }
    bool is_current_session(uint64_t id) const {
        return attachment_ && attachment_->process.session == id;
    }
    bool is_retired(const pb::Attach& attach) const {
        return options_.is_retired({attach.cluster_high(), attach.cluster_low()});
    }
    // Returns whether the application is assent's own code, which enforces its versions itself.
    bool is_runtime() const { return is_state_machine_ || replies_at_confirmation_; }
    uint32_t find_group_min_version() const {
        return std::max(core_.max_stamped_version(), options_.get_min_version());
    }
    Result<void> check_version(const pb::Attach& attach) const;
    Refusal check_attach(const AttachingProcess& process, const pb::Attach& attach) const;
    ApplicationStatus describe_session(int64_t now_us) const;
    void check_store_ahead_of_ledger();
    void maybe_record_gap(int64_t now_us);
    bool withdraw_for_restore();
    void end_session(bool has_crashed);
    void handle_store_replaced(Index index);
    void disconnect(const std::string& reason, pb::Code code = pb::BAD_CONFIGURATION);
    void handle_skip_change(Index target);
    bool is_beyond_store(Index index) const;
    bool can_replay_up_to(Index index) const;
    pb::WriteProgress::State classify_write(Index index) const;
    void announce_session();
    void process_replies();
    void record_prepare_latency(const Replies& replies);
    void process_results(const std::vector<AppliedResult>& results);
    void update_result_log(const std::vector<AppliedResult>& results);
    void send_pending_work();
    bool is_in_current_epoch(Index index) const;
    void send_role_if_changed();
    void send_validity_if_known();
    void send_prepares();
    bool has_sent_writes(Index upto);
    void send_queries();

    const AttachedOptions options_;
    std::optional<Attachment> attachment_;
    StoreValidity store_{core_, cache_, ports_.ledger, options_.divergence, options_.invalid_from};
    QueryTable queries_;
    WriteResults results_{options_.max_results, options_.max_result_bytes};
    ResultLog result_log_;
    // Why the last application was refused, if its version was the cause.
    std::string version_refusal_;
    bool wants_all_stamps_ = false;
    // See set_outvoted().
    Index outvoted_at_;
    CrashTracker crashes_;
    CheckpointSchedule checkpoints_;
    AttachLog log_;
    PersistHold persist_hold_;
    SkipPoll skip_poll_;
    // The applied index of the store for which a HistoryEndRequest is in flight, or 0 if there is
    // none.
    Index store_check_index_;

    // The values that the most recent session has reported.
    uint64_t longest_lease_ms_ = 0;
    uint32_t version_ = 0;
    pid_t process_id_ = 0;
    bool is_state_machine_ = false, replies_at_confirmation_ = false;
    bool is_master_ = false;
    Epoch epoch_;
    int64_t last_ping_us_ = 0;
    int64_t next_gap_check_us_ = 0;
    // The core's HISTORY and SKIP entries at the last call of track_skip_entries().
    std::vector<EntryPtr> known_directives_ = core_.directives();
    // The cached results that have been looked up, but not reported yet.
    std::vector<Replies::QueryResponse> local_responses_;
    bool no_snapshots_warning_logged_ = false;
};

}  // namespace assent::attached
