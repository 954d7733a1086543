#include "daemon/group/built_in/built_in_driver.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "consensus/core/text.h"
#include "daemon/group/history.h"

namespace assent {

namespace {

// The maximum size of the entries that are queued for the application's thread. Further entries
// wait in the ledger.
constexpr uint64_t kMaxBacklogBytes = 16 << 20;
constexpr int64_t kIdleCheckIntervalUs = 1'000'000;
// A batch of this size is delivered immediately. A smaller one waits for the next tick.
constexpr uint64_t kBatchBytes = 128 << 10;
// request_apply() disables batching for at most this many entries beyond the last decided entry.
constexpr uint64_t kMaxAwaitDistance = 1'000;

}  // namespace

BuiltInSession::BuiltInSession(ApplicationThread& thread, BuiltInSnapshots::SendFn send_to_driver)
    : thread_(thread),
      snapshots_([&thread](SnapshotStep step) { thread.queue_snapshot_step(std::move(step)); },
                 std::move(send_to_driver)),
      applied_index_(durable()), delivered_index_(applied_index_) {}

bool BuiltInSession::can_deliver() const {
    return thread_.backlog_bytes() + batch_bytes_ < kMaxBacklogBytes;
}

void BuiltInSession::deliver(const DecidedEntry& decided, int64_t now_us) {
    batch_bytes_ += accounted_bytes(*decided.entry);
    batch_.push_back(decided.cancel ? make_placeholder(*decided.entry) : decided.entry);
    delivered_index_ = decided.entry->index;
    if (delivered_index_ == digest_index_) start_digest(now_us);
}

void BuiltInSession::schedule_digest(Index index, int64_t now_us) {
    if (is_computing_digest() || index < delivered_index_) return;
    digest_index_ = index;
    if (delivered_index_ == digest_index_) start_digest(now_us);
}

void BuiltInSession::start_digest(int64_t now_us) {
    flush_batch();
    digest_index_ = Index();
    digest_started_us_ = now_us;
    thread_.start_digest();
}

int64_t BuiltInSession::finish_digest(int64_t now_us) {
    return now_us - std::exchange(digest_started_us_, std::nullopt).value_or(now_us);
}

void BuiltInSession::flush_batch() {
    batch_bytes_ = 0;
    if (!batch_.empty()) thread_.apply(std::exchange(batch_, {}));
}

void BuiltInSession::handle_snapshot_steps(std::vector<SnapshotStepResult>& completed) {
    for (SnapshotStepResult& done : completed) snapshots_.handle_completed_step(std::move(done));
}

BuiltInDriver::BuiltInDriver(const GroupOptions& options, ApplicationThread& thread,
                             const DecidedEntryCache& cache, const Ports& ports, Core& core,
                             DriverCallbacks& callbacks)
    : ApplicationDriver(options.name, cache, ports, core, callbacks), thread_(thread),
      hang_timeout_us_(options.hang_timeout_us),
      session_(thread,
               [this](const pb::FromApplication& message) {
                   // The built-in application does not violate the protocol.
                   (void)handle_snapshot_message(message);
               }),
      leases_(options.name, options.node, ports, make_lease_hooks()) {
    feed_.restart(next(session_.applied()));
    if (options.divergence.empty()) return;
    if (session_.durable()) {
        BuiltInDriver::set_diverged(options.divergence);
    } else {
        ports_.ledger.record_divergence("");
    }
}

void BuiltInDriver::deliver_entries() {
    if (pause_for_restore() || needs_snapshot()) return;
    deliver_decided_entries();
    has_backlog_ = session_.delivered_index() < cache_.last();
    added_bytes_at_delivery_ = cache_.added_bytes();
    session_.flush_batch();
}

void BuiltInDriver::deliver_entries_if_due() {
    if (has_backlog_ || session_.delivered_index() < awaited_index_ ||
        cache_.added_bytes() >= added_bytes_at_delivery_ + kBatchBytes)
        deliver_entries();
}

// The index is capped because a client can request an arbitrarily high index, which would disable
// batching indefinitely.
void BuiltInDriver::request_apply(Index upto) {
    awaited_index_ =
        std::max(awaited_index_, std::min(upto, Index(cache_.last().value + kMaxAwaitDistance)));
    deliver_entries_if_due();
}

// Delivers all decided entries first, although the entries up to `after` would be sufficient.
void BuiltInDriver::query(Token token, Index after, const std::string& request, uint64_t user_key) {
    if (!divergence_reason_.empty())
        return;  // the request is passed to the next master, or times out
    if (session_.delivered_index() < cache_.last()) deliver_entries();
    after = std::max(after, replay_end_index_);
    request_apply(after);
    thread_.query(token, after, request, user_key);
}

void BuiltInDriver::flush() {
    for (const AppReply& reply : thread_.take_immediate_replies())
        callbacks_.on_query_response(reply.token, reply.reply, reply.applied);
    deliver_entries_if_due();
    report_applied({});
}

// If the write is one of those that are currently being reported as applied, the caller has already
// seen that its result is empty. The application thread does not need to be queried in that case.
void BuiltInDriver::look_up_result(Token token, Index index) {
    if (first_index_being_reported_ && index >= first_index_being_reported_) {
        empty_result_tokens_.push_back(token);
    } else {
        thread_.find_result(token, index);
    }
}

void BuiltInDriver::process_completions() {
    AppCompletions done = thread_.take_completions();
    leases_.on_applied(done.applied, done.leases);
    // Digests are handled first, because they describe the store before any snapshot that has just
    // finished loading.
    report_digests(done.digests);
    session_.handle_snapshot_steps(done.snapshot_results);
    if (done.applied > session_.applied()) {
        first_index_being_reported_ = next(session_.applied());
        session_.set_applied(done.applied);
        report_applied(done.results);
        first_index_being_reported_ = Index();
        for (Token token : std::exchange(empty_result_tokens_, {}))
            callbacks_.on_query_response(token, std::string(), done.applied);
    }
    deliver_entries_if_due();
    for (const AppReply& reply : done.replies)
        callbacks_.on_query_response(reply.token, reply.reply, reply.applied);
}

// ---- Client leases

LeaseKeeper::Hooks BuiltInDriver::make_lease_hooks() {
    return {[this] { return core_.is_master(); },
            [this](NodeId node) { return core_.is_in_ring(node); },
            [this](const std::vector<Lease>& leases) { end_leases(leases); },
            [this](Index upto) { request_apply(std::max(upto, cache_.last())); },
            [this] { return !divergence_reason_.empty(); },
            [this] { return core_.can_accept_renewals(); }};
}

bool BuiltInDriver::handle_request(uint64_t session, pb::Request& request) {
    if (request.has_lock_wait()) leases_.wait_for_claim(session, request);
    return request.has_lock_wait();
}

bool BuiltInDriver::is_urgent(const std::vector<DecidedEntry>& entries) const {
    return leases_.is_urgent() && std::ranges::any_of(entries, [this](const DecidedEntry& decided) {
               return application().is_lease_end(decided.entry->data);
           });
}

void BuiltInDriver::end_leases(const std::vector<Lease>& leases) {
    if (!own_client_id_.random) own_client_id_ = callbacks_.create_client_id();
    pb::Request request;
    request.mutable_client()->set_creation_index(own_client_id_.creation_index.value);
    request.mutable_client()->set_random(own_client_id_.random);
    request.set_sequence(++own_sequence_);
    request.set_first_unanswered(own_sequence_);
    request.mutable_write()->set_data(
        application().encode_lease_end(leases, ports_.clock.wall_ms()));
    callbacks_.submit_own_request(std::move(request));
}

void BuiltInDriver::handle_own_reply(const pb::Reply& reply) {
    // The client ID may have expired, so use a new one for the next write.
    if (reply.code() != pb::DONE) own_client_id_ = ClientId();
    leases_.on_write_finished();
}

// ---- Comparison with the other nodes

void BuiltInDriver::compare_at(Index index) {
    // The store cannot free disk space while a digest is being computed.
    if (snapshots_.pending_restore() || snapshots_.is_loading() || needs_snapshot() ||
        ports_.ledger.stats().is_space_low)
        return;
    session_.schedule_digest(index, ports_.clock.raw_us());
}

void BuiltInDriver::report_digests(const std::vector<AppDigest>& digests) {
    for (const AppDigest& digest : digests) {
        callbacks_.on_digest_duration(session_.finish_digest(ports_.clock.raw_us()));
        if (digest.is_complete) callbacks_.on_digest(digest.applied, digest.digest);
        if (!digest.error.empty()) {
            ASSENT_ERROR("group {}: cannot compare the store with the other nodes: {}", group_,
                         digest.error);
        }
    }
}

void BuiltInDriver::set_diverged(const std::string& reason) {
    if (std::exchange(divergence_reason_, reason).empty())
        ASSENT_ERROR("group {}: {}", group_, describe_divergence());
}

std::string BuiltInDriver::describe_divergence() const {
    if (divergence_reason_.empty()) return {};
    return "this node's store has diverged: " + divergence_reason_ +
           ". Run 'assentctl backup DIRECTORY' on a healthy node, and then 'assentctl repair "
           "replica FILE' on this node";
}

// ---- Snapshots

// After a recovery, the state belongs to the previous cluster until the CONFIG entry of the new
// cluster has been delivered.
BuiltInDriver::Refusal BuiltInDriver::check_save() const {
    if (!divergence_reason_.empty()) return {pb::OTHER_ERROR, describe_divergence()};
    if (find_cluster_id(core_, session_.delivered_index()) == core_.cluster()) return {};
    return {pb::BUSY, "this node has not caught up with the others yet; try again later"};
}

BuiltInDriver::Refusal BuiltInDriver::check_restore(Snapshots::Restore& restore) const {
    if (!core_.cluster())
        return {pb::BUSY, "this node has not joined the group yet; try again later"};
    if (restore.cluster != core_.cluster() &&
        !is_state_in_lineage(core_.configs(), restore.cluster, restore.index)) {
        return {pb::BAD_CONFIGURATION,
                "the snapshot has an unrelated history. To restore that history and discard all "
                "current data, run 'assentctl restore'"};
    }
    if (restore.is_open_ended || restore.index <= cache_.last()) return {};
    return {pb::BUSY, fmt::format("the snapshot has index {}, but this node has only reached index "
                                  "{}: try again when it has caught up with the other nodes",
                                  restore.index, cache_.last())};
}

void BuiltInDriver::on_loaded(Index) {
    divergence_reason_.clear();
    callbacks_.on_store_replaced();
    report_attached();
}

// ---- Health

void BuiltInDriver::tick(int64_t now_us) {
    ApplicationDriver::tick(now_us);
    deliver_entries();
    // The store normally flushes as new entries arrive. When the disk is nearly full, no more
    // entries arrive, so the flush must be requested explicitly.
    if (now_us - last_idle_check_us_ < kIdleCheckIntervalUs) return;
    last_idle_check_us_ = now_us;
    const bool idle =
        std::exchange(applied_at_idle_check_, session_.applied()) == session_.applied();
    // The store may never become idle, because lease renewals continue while other writes are
    // refused. The ledger can drop those renewals only after the store has made them durable.
    const bool refuses_writes = !core_.availability().can_write;
    if ((idle || refuses_writes) && session_.durable() < session_.applied() &&
        ports_.ledger.stats().is_space_low)
        thread_.request_flush();
}

// The application is reported as hung if it has pending work but has made no progress within the
// timeout.
ApplicationStatus BuiltInDriver::status_at(int64_t now_us) const {
    const Index durable = snapshots_.releasable_index(session_.durable());
    if (!divergence_reason_.empty()) return {AppState::diverged, describe_divergence(), durable};
    const int64_t oldest_pending_us = thread_.oldest_pending_us();
    if (!oldest_pending_us || now_us - oldest_pending_us < hang_timeout_us_)
        return blocked_status().value_or(ApplicationStatus{AppState::healthy, "", durable});
    return {.state = AppState::hung,
            .reason = thread_.is_stalled()
                          ? "the application's store has stalled: the disk is full or too slow"
                          : "the application has not completed its pending work within the timeout",
            .durable = durable,
            .is_waiting_for_disk = true};
}

}  // namespace assent
