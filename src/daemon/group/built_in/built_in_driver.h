// Drives the application that is part of the daemon. It follows the same protocol as an attached
// application, with three shortcuts:
// - It accepts every proposed write, so it receives no prepare requests.
// - Decided entries are batched, because waking its thread costs more than applying one entry.
// - Queries go directly to its thread, which also caches the results of writes.
#pragma once

#include "daemon/group/built_in/application_thread.h"
#include "daemon/group/built_in/built_in_snapshots.h"
#include "daemon/group/built_in/lease_keeper.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/options.h"

namespace assent {

// The session of the built-in application. Delivered entries are batched until flush_batch().
class BuiltInSession final : public ApplicationSession {
  public:
    BuiltInSession(ApplicationThread& thread, BuiltInSnapshots::SendFn send_to_driver);

    bool can_deliver() const override;
    void deliver(const DecidedEntry& decided, int64_t now_us) override;
    void send(pb::ToApplication&& message) override { snapshots_.handle_message(message); }
    Index delivered_index() const override { return delivered_index_; }
    Index applied() const override { return applied_index_; }
    Index durable() const override { return thread_.application().durable_applied(); }
    bool supports_snapshots() const override { return true; }
    void begin_save() override {}
    // The built-in application applies entries of every kind, so its snapshot index is already
    // exact.
    Index last_equivalent_index(Index saved_index) const override { return saved_index; }
    void restart(Index index) override {
        applied_index_ = delivered_index_ = index;
        digest_index_ = Index();
    }

    // Starts a digest once exactly the entries up to `index` have been delivered. Does nothing if
    // that point has passed, or if a digest is in progress.
    void schedule_digest(Index index, int64_t now_us);
    bool is_computing_digest() const { return digest_started_us_.has_value(); }
    // Marks the digest in progress as finished, and returns its duration.
    int64_t finish_digest(int64_t now_us);

    // Passes the batched entries to the application's thread.
    void flush_batch();
    // Handles the snapshot steps that the application's thread has completed.
    void handle_snapshot_steps(std::vector<SnapshotStepResult>& completed);
    void set_applied(Index upto) { applied_index_ = upto; }

  private:
    void start_digest(int64_t now_us);

    ApplicationThread& thread_;
    BuiltInSnapshots snapshots_;
    std::vector<EntryPtr> batch_;
    uint64_t batch_bytes_ = 0;
    Index applied_index_;
    Index delivered_index_;
    // The index at which the next digest is computed, or 0 if none is scheduled.
    Index digest_index_;
    std::optional<int64_t> digest_started_us_;
};

class BuiltInDriver : public ApplicationDriver {
  public:
    BuiltInDriver(const GroupOptions& options, ApplicationThread& thread,
                  const DecidedEntryCache& cache, const Ports& ports, Core& core,
                  DriverCallbacks& callbacks);

    void process_completions() override;
    void handle_process_exit(uint32_t pid) override { leases_.on_process_exited(pid); }
    void compare_at(Index index) override;
    bool is_computing_digest() const override { return session_.is_computing_digest(); }
    void set_diverged(const std::string& reason) override;
    const char* kind() const override { return application().kind(); }
    ApplicationTraits traits() const override { return {}; }
    Result<WriteTraits> inspect_write(std::string_view request) const override {
        return application().inspect_write(request);
    }
    bool is_renewal(std::string_view request) const override {
        return application().is_renewal(request);
    }
    std::optional<WriteEffect> find_effect(Index index) const override {
        std::optional<WriteEffect> effect = application().find_effect(index);
        if (effect && !divergence_reason_.empty()) effect = {WriteEffect::Kind::pending};
        return effect;
    }
    bool is_point_query(std::string_view request) const override {
        return application().is_point_query(request);
    }
    bool is_secrets_query(std::string_view request) const override {
        return application().is_secrets_query(request);
    }
    std::optional<std::string> redact_secrets(
        std::string_view request, const Application::SecretHasher& hash_secret) const override {
        return application().redact_secrets(request, hash_secret);
    }
    std::optional<LeaseUsage> lease_usage() const override { return application().lease_usage(); }
    uint32_t format() const override { return application().format(); }
    pb::LeaseHolders list_holders() const override { return leases_.list_holders(); }
    bool is_urgent(const std::vector<DecidedEntry>& entries) const override;
    void on_decided(Index) override { deliver_entries_if_due(); }
    void request_apply(Index upto) override;
    void query(Token token, Index after, const std::string& request, uint64_t user_key) override;
    void look_up_result(Token token, Index index) override;
    void forget(Token token) override { thread_.cancel_request(token); }
    bool handle_request(uint64_t session, pb::Request& request) override;
    void handle_own_reply(const pb::Reply& reply) override;
    void handle_session_closed(uint64_t session) override { leases_.on_session_closed(session); }
    void flush() override;
    void tick(int64_t now_us) override;
    void tick_requests() override { leases_.tick(); }

  private:
    // ---- ApplicationDriver
    ApplicationSession* session() override { return &session_; }
    const ApplicationSession* session() const override { return &session_; }
    void deliver_batched_entries() override { deliver_entries(); }
    Refusal check_save() const override;
    Refusal check_restore(Snapshots::Restore& restore) const override;
    void on_loaded(Index index) override;
    ApplicationStatus status_at(int64_t now_us) const override;
    std::string describe_divergence() const override;
    // A failed ledger read does not affect the core, because the built-in application accepts every
    // write that is in the ledger, even if it cannot be delivered yet.
    AppState state_for_core(AppState state) const override {
        return state == AppState::failed ? AppState::healthy : state;
    }

    const Application& application() const { return thread_.application(); }
    void deliver_entries();
    void deliver_entries_if_due();
    void report_digests(const std::vector<AppDigest>& digests);
    LeaseKeeper::Hooks make_lease_hooks();
    void end_leases(const std::vector<Lease>& leases);

    ApplicationThread& thread_;
    const int64_t hang_timeout_us_;
    BuiltInSession session_;
    LeaseKeeper leases_;
    // The client ID and the last sequence number of the writes that end leases.
    ClientId own_client_id_;
    uint64_t own_sequence_ = 0;
    // Whether the last report to the core was that subscribers are waiting for writes.
    // The highest index that a request is waiting to see applied.
    Index awaited_index_;
    // Whether decided entries remained undelivered after the last delivery.
    bool has_backlog_ = true;
    // The value of DecidedEntryCache::added_bytes() at the last delivery.
    uint64_t added_bytes_at_delivery_ = 0;
    // The first of the entries that are currently being reported as applied, or 0 outside a report.
    Index first_index_being_reported_;
    // The tokens of the result lookups that were requested while entries were being reported as
    // applied. Their results are empty.
    std::vector<Token> empty_result_tokens_;
    int64_t last_idle_check_us_ = 0;
    // The applied index at the last periodic check for an idle store.
    Index applied_at_idle_check_;
    // A description of how the store differs from the majority's, or empty if it has not diverged.
    std::string divergence_reason_;
};

}  // namespace assent
