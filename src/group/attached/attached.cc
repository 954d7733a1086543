#include "group/attached/attached.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <algorithm>

#include "base/log.h"
#include "core/text.h"
#include "group/history.h"

namespace assent::attached {

namespace {

// An application is in a restart loop if it attaches more than kMaxAttachesInWindow times within
// this period.
constexpr int64_t kRestartWindowUs = 60'000'000;
constexpr size_t kMaxAttachesInWindow = 10;
constexpr const char* kEmptyStoreHint =
    "if an application on another node has the group's data, move this store aside and start with "
    "an empty one, which will be repopulated automatically. Otherwise, keep the store, because it "
    "may be the only copy";
constexpr const char* kCannotLoadHint =
    "and this application cannot load a snapshot: stop the application on another node, copy its "
    "store to this node, and start both applications";
constexpr const char* kCannotReplaceHint =
    "and this application cannot load a snapshot: stop this application and the local assentd, and "
    "stop the application on another node. Then copy that node's store to this node, remove the "
    "'store-void' file from the group's directory, and restart all three processes";
constexpr const char* kNoSnapshotsWarning =
    "the application does not support snapshots: once old entries have been compacted, it cannot "
    "recover automatically from a lost disk";

// Returns the highest index that the application's store contains, including entries that were
// delivered but are not applied yet.
Index highest_store_index(const pb::Attach& attach) {
    return Index(std::max(attach.applied(), attach.delivered()));
}

std::string describe_overdue_checkpoint(Index durable) {
    return fmt::format(
        "the application has not delivered a requested checkpoint within {} s, and its durable "
        "index is still {}. The ledger will grow until writes are refused; check the application's "
        "log and the free space on its disk",
        CheckpointSchedule::kTimeoutUs / 1'000'000, durable);
}

// An empty store replays the ledger if no peer has had a healthy application for this long.
constexpr int64_t kPeerWaitUs = 3'000'000;

bool is_snapshot_message(const pb::FromApplication& message) {
    return message.has_snapshot_chunk() || message.has_snapshot_end() ||
           message.has_snapshot_ack() || message.has_snapshot_loaded();
}

}  // namespace

AttachedHost::AttachedHost(AttachedOptions options, const DecidedEntryCache& cache,
                           const Ports& ports, Core& core, HostListener& listener)
    : ApplicationHost(options.group, cache, ports, core, listener, options.read_bytes),
      options_(std::move(options)), divergence_(options_.divergence),
      invalid_from_(options_.invalid_from), max_store_index_(core.durable()),
      max_delivered_index_(core.durable()) {}

// ---- Attaching and detaching

void AttachedHost::attach(const AttachingProcess& process, const pb::Attach& attach,
                          pb::AttachReply& reply) {
    Refusal refusal = check_attach(process, attach);
    if (refusal.code == pb::DONE && invalid_from_ != Index(1) &&
        options_.is_retired({attach.cluster_high(), attach.cluster_low()}))
        invalidate_store_from(Index(1));
    if (refusal.code == pb::DONE && has_unexplained_entries(attach)) {
        ASSENT_WARNING(
            "group {}: the store of {} has applied index {}, but this node's ledger has not "
            "delivered any entry above index {}. The store may be newer than a restored backup, so "
            "it must be replaced with another node's state. See 'A store that is newer than its "
            "ledger' in assentd(8)",
            group_, process.name, attach.applied(), max_delivered_index_.value);
        invalidate_unexplained_entries();
        refusal = check_attach(process, attach);
    }
    reply.set_code(refusal.code);
    reply.set_reason(refusal.reason);
    if (refusal.code != pb::DONE) {
        const bool belongs_to_this_cluster =
            ClusterId{attach.cluster_high(), attach.cluster_low()} == core_.cluster();
        if (refusal.code == pb::BUSY && belongs_to_this_cluster &&
            Index(attach.applied()) > core_.durable())
            store_index_ahead_of_ledger_ = Index(attach.applied());
        reply.set_invalidates_state(true);
        log_refusal(process, refusal.reason);
        return;
    }
    logged_refusals_.clear();
    store_index_ahead_of_ledger_ = checked_store_index_ = lost_store_index_ = Index();
    if (session_) {
        const uint64_t old_session = process_.session;
        end_session(process_.pid != process.pid);
        ports_.clients.close(old_session, pb::OTHER_ERROR,
                             "this session was replaced by another process: " + process.name);
    }
    if (std::exchange(version_, attach.version()) != attach.version())
        core_.run(event::ApplicationVersion{version_});
    longest_lease_ms_ = attach.longest_lease_ms();
    has_common_digests_ = attach.has_common_digests();
    tracks_queries_ = attach.tracks_queries();
    const bool wants_snapshot =
        attach.prefers_snapshots() && attach.snapshots() && !highest_store_index(attach);
    initial_source_ = wants_snapshot ? InitialSource::undecided : InitialSource::ledger;
    first_live_write_ = Index();
    peer_deadline_us_ = 0;
    supports_checkpoints_ = attach.checkpoints();
    if (!supports_checkpoints_) checkpoints_ = {};
    checkpoints_.begin_session();
    result_mismatch_.clear();
    result_mismatch_logged_ = false;
    max_store_index_ = highest_store_index(attach);
    is_store_invalid_ = contains_invalid_entries(max_store_index_);
    if (!max_store_index_) handle_store_replaced();
    if (invalid_from_ && !is_store_invalid_)
        ports_.ledger.record_invalid_from(invalid_from_ = Index());
    pb::Attach effective_attach = attach;
    if (is_store_invalid_) {
        effective_attach.set_applied(0);
        effective_attach.set_durable(0);
    }
    session_.emplace(effective_attach, options_.session, ports_.clients, process.session, core_);
    session_->isolate_confirmed_writes(crash_tracker_.isolated_writes());
    if (!is_store_invalid_) session_->skip_to(skip_gap(session_->delivered_index()));
    process_ = process;
    is_active_ = is_announced_ = false;
    reset_role();
    sent_history_ = find_current_history_id(core_);
    feed_.restart(next(session_->delivered_index()));
    if (attach.delegate_lease()) begin_lease_delegation(attach.clock_us());
    if (attach.progress_page())
        progress_page_ = ports_.clients.share_progress_page(process.session);
    reply.set_lease_page(lease_.has_value());
    reply.set_progress_page(progress_page_ != nullptr);
    reply.set_history_high(sent_history_.high);
    reply.set_history_low(sent_history_.low);
    reply.set_next(attach.applied() + 1);
    reply.set_max_preceding_accepts(kMaxPrecedingAccepts);
    reply.set_cluster_high(core_.cluster().high);
    reply.set_cluster_low(core_.cluster().low);
    detect_restart_loop(ports_.clock.raw_us());
    ASSENT_LOG(lifecycle_log_level(LOG_NOTICE), "group {}: {} is attached; it has applied index {}",
               group_, process.name, attach.applied());
    if (!attach.snapshots() && !std::exchange(no_snapshots_warning_logged_, true))
        ASSENT_WARNING("group {}: {} (assent_application_attach(3))", group_, kNoSnapshotsWarning);
}

// Detects an application that keeps restarting, so that its attach messages do not flood the log.
void AttachedHost::detect_restart_loop(int64_t now_us) {
    attach_times_us_.push_back(now_us);
    while (attach_times_us_.size() > kMaxAttachesInWindow + 1 ||
           now_us - attach_times_us_.front() > kRestartWindowUs)
        attach_times_us_.pop_front();
    const bool is_looping = attach_times_us_.size() > kMaxAttachesInWindow;
    if (is_looping && !is_in_restart_loop_)
        ASSENT_WARNING(
            "group {}: the application was started more than {} times within a minute; check its "
            "log for the cause. Further restarts will not be logged until the application is "
            "stable",
            group_, kMaxAttachesInWindow);
    is_in_restart_loop_ = is_looping;
}

// Logs each reason only once, because any user who can open the socket can retry indefinitely.
void AttachedHost::log_refusal(const AttachingProcess& process, const std::string& reason) {
    constexpr size_t kMaxLoggedRefusals = 16;
    if (logged_refusals_.size() >= kMaxLoggedRefusals || !logged_refusals_.insert(reason).second)
        return;
    ASSENT_NOTICE("group {}: {} cannot attach: {} (logged once)", group_, process.name, reason);
}

AttachedHost::Refusal AttachedHost::check_attach(const AttachingProcess& process,
                                                 const pb::Attach& attach) const {
    if (!process.permission_error.empty()) return {pb::NOT_PERMITTED, process.permission_error};
    if (session_ && process_.pid != process.pid &&
        status(ports_.clock.raw_us()).state != AppState::hung) {
        return {pb::BUSY, fmt::format("an application is already attached: {}. It will be replaced "
                                      "only if it hangs. Stop it, or try again later",
                                      process_.name)};
    }
    const Index applied(attach.applied());
    if (attach.durable() > attach.applied())
        return {pb::BAD_REQUEST, "the application's durable index is above its applied index"};
    if (applied && applied == lost_store_index_) {
        return {pb::BAD_CONFIGURATION,
                fmt::format(
                    "the application's store belongs to another history: it had applied index {} "
                    "before the group had confirmed that many entries. This happens when the "
                    "ledgers are restored from a backup without the store. Keep a copy of the "
                    "store, then restore it from the same backup, or start with an empty one",
                    applied)};
    }
    const ClusterId store_cluster{attach.cluster_high(), attach.cluster_low()};
    // A store from before a restore attaches in order to be replaced with a snapshot.
    if (core_.cluster() && options_.is_retired(store_cluster) && attach.snapshots()) return {};
    // invalid_from_ applies only to stores that belong to this cluster. check_store() handles all
    // other stores.
    if (contains_invalid_entries(highest_store_index(attach)) && store_cluster &&
        store_cluster == core_.cluster()) {
        if (attach.snapshots()) return {};
        if (core_.first() == Index(1)) {
            return {pb::BAD_CONFIGURATION,
                    "the application's store contains writes that may belong to another history, "
                    "and the application cannot load a snapshot. Keep a copy of the store, then "
                    "start with an empty one"};
        }
        return {pb::BAD_CONFIGURATION,
                fmt::format(
                    "the application's store contains writes that the other nodes do not have, {}",
                    kCannotReplaceHint)};
    }
    // A diverged store may attach only in order to be replaced by a pending restore.
    if (applied && !divergence_.empty() && !(snapshots_.pending_restore() && attach.snapshots())) {
        return {pb::BAD_CONFIGURATION,
                fmt::format("the application's store has diverged: {}. Restore a snapshot with "
                            "'assentctl repair replica', or {}",
                            divergence_, kEmptyStoreHint)};
    }
    return check_store(options_.node, applied, store_cluster, attach.snapshots());
}

AttachedHost::Refusal AttachedHost::check_store(NodeId source_node, Index applied,
                                                const ClusterId& store_cluster,
                                                bool can_load_snapshot) const {
    const ClusterId own_cluster = core_.cluster();
    if (applied && !store_cluster) {
        return {
            pb::BAD_CONFIGURATION,
            fmt::format("the application's store has applied index {} but has no cluster ID: {}",
                        applied, kEmptyStoreHint)};
    }
    if (store_cluster && !own_cluster) {
        return {pb::BUSY,
                "the application's store belongs to a cluster, but this node has not joined one "
                "yet; try again later"};
    }
    if (store_cluster && store_cluster != own_cluster && core_.config().cluster != own_cluster) {
        return {pb::BUSY, "this node has not caught up with the others yet; try again later"};
    }
    if (store_cluster && store_cluster != own_cluster &&
        !is_state_in_lineage(core_.configs(), store_cluster, applied, source_node)) {
        return {pb::BAD_CONFIGURATION,
                std::string("the application's store belongs to another cluster: ") +
                    kEmptyStoreHint};
    }
    if (applied > core_.durable()) {
        return {pb::BUSY,
                fmt::format(
                    "the application's store has applied index {}, but this node's ledger ends at "
                    "{}: the application can attach once this node has caught up with the others",
                    applied, core_.durable())};
    }
    if (next(skip_gap(applied)) < core_.first() && !can_load_snapshot) {
        return {pb::BAD_CONFIGURATION,
                fmt::format(
                    "the application's store has applied index {}, but this node's ledger begins "
                    "at {}: the missing writes exist only in the stores of other nodes, {}",
                    applied, core_.first(), kCannotLoadHint)};
    }
    return {};
}

// Returns `applied`, or the end of the recorded write gap if `applied` lies within it. Delivery to
// the application continues after the returned index.
Index AttachedHost::skip_gap(Index applied) const {
    return std::max(applied, std::min(ports_.ledger.recorded_gap().extend(applied), cache_.last()));
}

// An application stores only the index of its last confirmed write, so cancelled writes never
// advance its durable index. The ledger can drop them only after the daemon has durably recorded
// that they need not be replayed, because the application attaches with the old index next time.
void AttachedHost::maybe_record_gap(int64_t now_us) {
    constexpr int64_t kIntervalUs = 500'000;
    if (!session_ || is_store_invalid_ || now_us < next_gap_check_us_) return;
    const ports::WriteGap recorded = ports_.ledger.recorded_gap();
    const Index last_write = session_->last_write();
    const Index last_complete_index = recorded.extend(session_->durable());
    if (session_->durable() < last_write || session_->delivered_index() <= last_complete_index)
        return;
    next_gap_check_us_ = now_us + kIntervalUs;
    // Entries above the compaction point cannot be dropped yet, and a restore of all disks could
    // still change their outcome (R16).
    const Index upto =
        std::min(session_->delivered_index(), ports_.ledger.stats().compaction_point);
    if (upto <= last_complete_index) return;
    const bool extends_recorded_gap = recorded.after <= last_write && last_write <= recorded.upto;
    ports_.ledger.record_gap({extends_recorded_gap ? recorded.after : last_write, upto});
}

void AttachedHost::maybe_request_checkpoint(bool is_ledger_held, int64_t now_us) {
    if (!session_ || !is_announced_ || !supports_checkpoints_) return;
    const bool was_overdue = checkpoints_.is_overdue();
    const bool should_wait = is_ledger_held || feed_.is_behind() || blocked_status();
    const Index index = checkpoints_.advance({ports_.ledger.stats(), session_->durable(),
                                              session_->last_write(), should_wait},
                                             now_us);
    if (checkpoints_.is_overdue() && !was_overdue)
        ASSENT_WARNING("group {}: {}", group_, describe_overdue_checkpoint(session_->durable()));
    if (was_overdue && !checkpoints_.is_overdue())
        ASSENT_NOTICE("group {}: the application's checkpoint is no longer overdue", group_);
    if (!index) return;
    pb::ToApplication message;
    message.mutable_checkpoint()->set_index(index.value);
    session_->send(std::move(message));
}

void AttachedHost::check_store_index(Index applied, Index history_end) {
    if (applied != store_index_ahead_of_ledger_) return;
    checked_store_index_ = applied;
    if (applied <= history_end) return;
    lost_store_index_ = applied;
    // Record the refusal on disk. Otherwise, a restarted daemon would accept the store once the
    // ledger has grown past the store's index.
    if (!session_ && applied > max_delivered_index_) invalidate_unexplained_entries();
}

// Returns whether the store has applied entries that it cannot have received from this node's
// ledger. A store records only an index, so nothing proves that they are from the group's history.
bool AttachedHost::has_unexplained_entries(const pb::Attach& attach) const {
    const Index applied = highest_store_index(attach);
    if (session_ || applied <= max_delivered_index_ || contains_invalid_entries(applied))
        return false;
    // Without snapshots, a copy of another node's store is the only way to repair a node whose
    // ledger was lost or no longer has all entries.
    const bool may_need_store_copy =
        !attach.snapshots() && (!max_delivered_index_ || core_.first() > Index(1));
    return !may_need_store_copy;
}

void AttachedHost::invalidate_unexplained_entries() {
    if (contains_invalid_entries(next(max_delivered_index_))) return;
    invalidate_store_from(next(max_delivered_index_));
}

void AttachedHost::activate(uint64_t session) {
    if (!session_ || process_.session != session) return;
    is_active_ = true;
    report_health(ports_.clock.raw_us());
}

void AttachedHost::handle_session_closed(uint64_t session) {
    if (!session_ || process_.session != session) return;
    ASSENT_LOG(lifecycle_log_level(LOG_WARNING), "group {}: the application disconnected ({})",
               group_, process_.name);
    end_session(true);
}

// Responses that have already arrived remain valid. Unanswered requests are sent again in the next
// session, except for the queries that a crash has interrupted.
void AttachedHost::end_session(bool has_crashed) {
    process_replies();
    // The session has already ended if its last digest revealed a divergence.
    if (!session_) return;
    if (session_->last_write() >= last_stop_.index) last_stop_ = {};
    queries_.merge(parked_queries_);
    if (has_crashed) attribute_crash_to_write();
    if (has_crashed) interrupt_running_queries();
    if (session_->ignored_response_count()) {
        ASSENT_NOTICE(
            "group {}: ignored {} late, duplicate or contradictory responses from the application "
            "({})",
            group_, session_->ignored_response_count(), process_.name);
    }
    end_lease_delegation();
    max_store_index_ = std::max(max_store_index_, session_->last_write());
    last_durable_index_ = session_->durable();
    progress_page_.reset();
    report_.reset();
    session_.reset();
    max_delivered_index_ = std::max(max_delivered_index_, core_.durable());
    set_preference(0);
    snapshots_.handle_application_closed();
    is_announced_ = has_withdrawn_prepares_ = false;
    unsent_prepares_.clear();
    local_acceptances_.clear();
    local_rejections_.clear();
    for (auto& [token, pending_query] : queries_) pending_query.is_sent = false;
    report_health(ports_.clock.raw_us());
}

// Unless the application names its running query, any of those that it has received may have caused
// the crash, because it batches its responses. A watch gets a second attempt on this node, because
// the application may have been killed for another reason.
void AttachedHost::interrupt_running_queries() {
    const uint64_t current_id = read_current_query();
    for (auto it = queries_.begin(); it != queries_.end();) {
        auto& [token, query] = *it;
        const bool was_running =
            query.is_sent && (query.id == current_id || !tracks_queries_ || !progress_page_);
        if (!was_running || (query.is_watch && !std::exchange(query.is_suspect, true))) {
            ++it;
            continue;
        }
        interrupted_queries_.push_back(token);
        it = queries_.erase(it);
    }
}

uint64_t AttachedHost::read_current_query() const {
    return progress_page_ ? progress_page_->read().query : 0;
}

// The limits keep the status small, because the nodes exchange it.
void AttachedHost::store_report(const pb::ApplicationReport& report) {
    constexpr int kMaxMethods = 256;
    constexpr size_t kMaxNameBytes = 64;
    const auto stored = std::make_shared<pb::ApplicationReport>(report);
    while (stored->methods_size() > kMaxMethods) stored->mutable_methods()->RemoveLast();
    for (pb::ApplicationReport::Method& method : *stored->mutable_methods()) {
        std::string name = method.name().substr(0, kMaxNameBytes);
        std::ranges::replace_if(
            name, [](char byte) { return byte < ' ' || byte > '~'; }, '?');
        method.set_name(std::move(name));
    }
    report_ = stored;
}

void AttachedHost::handle_message(uint64_t session, const pb::FromApplication& message) {
    if (!session_ || process_.session != session) return;
    if (message.has_detach()) {
        const std::string& reason = message.detach().reason();
        ASSENT_LOG(lifecycle_log_level(LOG_NOTICE), "group {}: the application detached ({}){}{}",
                   group_, process_.name, reason.empty() ? "" : ": ", reason);
        // An application that detaches in the middle of a write has failed to apply that write.
        end_session(read_current_step().has_value());
        ports_.clients.close(session, pb::DONE, "detached at the application's request");
        return;
    }
    if (message.has_preference()) return set_preference(message.preference().weight());
    if (message.has_longest_lease_ms()) return void(longest_lease_ms_ = message.longest_lease_ms());
    if (message.has_report()) return store_report(message.report());
    if (lease_ && message.pong().clock_us())
        lease_->record_clocks(message.pong().clock_us(), ports_.clock.now());
    // Responses that are based on an invalid store are ignored.
    if (is_store_invalid_ && !is_snapshot_message(message) && !message.has_pong()) return;
    const std::string violation = is_snapshot_message(message)
                                      ? handle_snapshot_message(message)
                                      : session_->handle_message(message, ports_.clock.raw_us());
    if (violation.empty()) return;
    ASSENT_ERROR("group {}: disconnecting the application ({}) because of a protocol violation: {}",
                 group_, process_.name, violation);
    end_session(false);
    ports_.clients.close(session, pb::BAD_REQUEST, violation);
}

void AttachedHost::set_preference(uint32_t weight) {
    if (std::exchange(preference_, weight) != weight) core_.run(event::Preference{weight});
}

void AttachedHost::set_role(bool master, Epoch epoch) {
    if (master == is_master_ && epoch == epoch_) return;
    is_master_ = master;
    epoch_ = epoch;
    reset_role();
}

// Nothing is sent during a replay. A new process therefore serves nothing yet, whereas a process
// that has outlived the daemon continues to serve a state that has not moved backwards.
void AttachedHost::send_validity_if_known() {
    if (!session_ || !is_active_) return;
    const std::string invalid_reason = explain_invalid_state();
    if (!invalid_reason.empty() || (is_announced_ && session_->applied() >= replay_end_index_))
        session_->send_validity(invalid_reason);
}

void AttachedHost::reset_role() {
    sent_role_.reset();
    role_barrier_index_ = cache_.last();
}

bool AttachedHost::is_in_current_epoch(Index index) const {
    const std::optional<Position> position = core_.position_at(index);
    return position && position->epoch == epoch_;
}

void AttachedHost::send_history_if_changed() {
    const ClusterId history = find_current_history_id(core_);
    if (std::exchange(sent_history_, history) == history) return;
    pb::ToApplication message;
    pb::ToApplication::Joined& joined = *message.mutable_joined();
    joined.set_cluster_high(core_.cluster().high);
    joined.set_cluster_low(core_.cluster().low);
    joined.set_history_high(history.high);
    joined.set_history_low(history.low);
    session_->send(std::move(message));
}

// Reports mastership only after the application has applied all earlier writes, so that it does not
// act as master on an outdated state. The writes of earlier masters precede this epoch's first
// entry.
void AttachedHost::send_role_if_changed() {
    const Index applied = std::min(session_->applied(), cache_.last());
    // This runs after every batch, so the ledger is not searched again once mastership is reported.
    const bool is_reported = sent_role_ == std::pair(true, epoch_);
    const std::pair role(is_master_ && applied >= role_barrier_index_ &&
                             (is_reported || is_in_current_epoch(applied)),
                         epoch_);
    if (std::exchange(sent_role_, role) == role) return;
    pb::ToApplication message;
    message.mutable_role()->set_master(role.first);
    message.mutable_role()->set_epoch(epoch_.value);
    session_->send(std::move(message));
}

// ---- The delegated read lease

void AttachedHost::begin_lease_delegation(int64_t application_clock_us) {
    std::unique_ptr<ports::LeasePage> page = ports_.clients.share_lease_page(process_.session);
    if (!page) return;
    lease_.emplace(std::move(page), application_clock_us, ports_.clock.now());
    core_.post(event::LeaseDelegation{true});
}

void AttachedHost::end_lease_delegation() {
    if (!lease_) return;
    lease_->revoke();
    lease_.reset();
    core_.post(event::LeaseDelegation{false});
}

void AttachedHost::publish_lease() {
    if (!lease_) return;
    const bool is_store_usable = is_announced_ && !is_store_invalid_ && divergence_.empty() &&
                                 !snapshots_.pending_restore() && !snapshots_.is_loading();
    lease_->publish(is_store_usable ? core_.delegated_lease() : DelegatedLease(), *session_);
}

void AttachedHost::revoke_lease() {
    if (lease_) lease_->revoke();
}

// ---- Snapshots

AttachedHost::Refusal AttachedHost::check_save() const {
    if (!session_ || !is_announced_) return {pb::BUSY, "no application is attached on this node"};
    if (!session_->supports_snapshots())
        return {pb::OTHER_ERROR, "the application (" + process_.name + ") cannot save snapshots"};
    return {};
}

AttachedHost::Refusal AttachedHost::check_restore(Snapshots::Restore& restore) const {
    const Refusal refusal = check_store(NodeId(), restore.index, restore.cluster, true);
    if (refusal.code != pb::DONE)
        return {refusal.code, "the snapshot cannot be restored on this node: " + refusal.reason};
    if (session_ && !session_->supports_snapshots())
        return {pb::OTHER_ERROR, "the application (" + process_.name + ") cannot load snapshots"};
    // The snapshot may come from an ancestor of this cluster.
    restore.cluster = core_.cluster();
    return {};
}

void AttachedHost::on_loaded(Index index) {
    initial_source_ = InitialSource::ledger;
    handle_store_replaced();
    max_store_index_ = index;
    role_barrier_index_ = cache_.last();
    unsent_prepares_.clear();
    local_acceptances_.clear();
    local_rejections_.clear();
    // The application is announced to the core again, as if it had just attached.
    is_announced_ = has_withdrawn_prepares_ = false;
}

// The contents of the store are unknown now. The application reports them when it attaches again.
void AttachedHost::on_load_failed() {
    disconnect(
        "the application could not load a snapshot and must attach again to report the state of "
        "its store",
        pb::BUSY);
}

// Before a load, withdraws all prepare requests and lets the application finish the confirmed
// writes. Returns true if no other work may be sent.
bool AttachedHost::withdraw_for_restore() {
    if (!snapshots_.pending_restore() || !session_->supports_snapshots())
        return snapshots_.is_loading();
    session_->withdraw(next(session_->delivered_index()));
    has_withdrawn_prepares_ = true;
    pause_for_restore();
    if (snapshots_.is_loading()) requeue_queries();
    return true;
}

// Queries in flight must be sent again, because a response could come from either the old state or
// the restored one, which may be older.
void AttachedHost::requeue_queries() {
    queries_.merge(parked_queries_);
    for (auto& [token, pending_query] : queries_) {
        if (std::exchange(pending_query.is_sent, false)) session_->forget(token);
    }
}

bool AttachedHost::needs_snapshot() const {
    if (!session_ || !is_active_ || !divergence_.empty()) return false;
    return is_store_invalid_ || initial_source_ == InitialSource::snapshot ||
           ApplicationHost::needs_snapshot();
}

// Decides at the first write whether an empty store replays the ledger. A replay is the last
// resort, because a newer program could give the old writes another meaning.
bool AttachedHost::admit_write(Index index) {
    if (initial_source_ != InitialSource::undecided) return true;
    if (!first_live_write_ || index < first_live_write_) {
        const int64_t now_us = ports_.clock.raw_us();
        if (!peer_deadline_us_) peer_deadline_us_ = now_us + kPeerWaitUs;
        if (core_.has_healthy_peer_application()) {
            initial_source_ = InitialSource::snapshot;
            peer_deadline_us_ = now_us + kPeerWaitUs;
            return false;
        }
        // The reports of the peers may not have arrived yet, especially without a master.
        if (now_us < peer_deadline_us_ - (core_.master() ? kPeerWaitUs * 5 / 6 : 0)) return false;
    }
    initial_source_ = InitialSource::ledger;
    return true;
}

void AttachedHost::review_wait_for_snapshot(int64_t now_us) {
    if (!session_ || initial_source_ != InitialSource::snapshot) return;
    if (core_.has_healthy_peer_application() || snapshots_.is_loading())
        peer_deadline_us_ = now_us + kPeerWaitUs;
    if (now_us < peer_deadline_us_) return;
    initial_source_ = InitialSource::ledger;
    ASSENT_NOTICE("group {}: no node can send a snapshot, so the empty store replays the ledger",
                  group_);
}

bool AttachedHost::contains_invalid_entries(Index applied) const {
    return invalid_from_ && applied >= invalid_from_;
}

// A decision is normally final, but a ledger that was restored from a backup might have no record
// that an entry was decided (rule R16).
void AttachedHost::handle_undone_entries(Index from) {
    if (from > max_store_index_) return;
    withdraw(from);
    invalidate_store_from(from);
    disconnect(
        "the application's store contains writes from an abandoned history; it will receive a "
        "snapshot from another node when it attaches again",
        pb::BUSY);
}

bool AttachedHost::invalidate_store_from(Index from) {
    invalid_from_ = invalid_from_ ? std::min(invalid_from_, from) : from;
    return ports_.ledger.record_invalid_from(invalid_from_);
}

void AttachedHost::set_diverged(const std::string& reason) {
    divergence_ = reason;
    ASSENT_ERROR("group {}: the application has diverged: {}", group_, reason);
    disconnect_diverged();
    report_health(ports_.clock.raw_us());
}

void AttachedHost::disconnect(const std::string& reason, pb::Code code) {
    if (!session_) return;
    const uint64_t session = process_.session;
    if (is_active_) session_->send_validity(reason);
    end_session(false);
    ports_.clients.close(session, code, reason);
}

void AttachedHost::disconnect_diverged() { disconnect(describe_divergence()); }

std::string AttachedHost::describe_divergence() const {
    if (divergence_.empty()) return {};
    return fmt::format(
        "the application's state differs from that on the other nodes: {}. Restore a snapshot as "
        "described under 'A replica has diverged' in the runbook; or, {}",
        divergence_, kEmptyStoreHint);
}

void AttachedHost::compare_at(Index index) {
    if (!session_ || !is_announced_ || snapshots_.pending_restore() || snapshots_.is_loading() ||
        needs_snapshot())
        return;
    session_->schedule_digest(index, ports_.clock.raw_us());
}

void AttachedHost::handle_store_replaced() {
    if (!divergence_.empty() || is_store_invalid_) {
        ASSENT_NOTICE("group {}: the diverged store has been replaced", group_);
    }
    divergence_.clear();
    invalid_from_ = Index();
    is_store_invalid_ = false;
    listener_.on_store_replaced();
}

// ---- Updates from the core

Result<WriteTraits> AttachedHost::inspect_write(std::string_view request) const {
    if (request.size() <= options_.max_write_bytes) return WriteTraits();
    return Error{fmt::format("the write is {} bytes long, but max_write_bytes is {}",
                             request.size(), options_.max_write_bytes)};
}

void AttachedHost::withdraw(Index from) {
    unsent_prepares_.erase(unsent_prepares_.lower_bound(from), unsent_prepares_.end());
    last_promised_index_ = std::min(last_promised_index_, prior(from));
    if (prepare_timer_.timed_index >= from) prepare_timer_.timed_index = Index();
    std::erase_if(local_acceptances_, [from](Index i) { return i >= from; });
    std::erase_if(local_rejections_, [from](const Rejection& r) { return r.index >= from; });
    if (session_) session_->withdraw(from);
}

void AttachedHost::prepare(std::vector<EntryPtr> entries) {
    // The core repeats its prepare requests when the next session is announced.
    if (!session_ || !is_announced_) return;
    for (EntryPtr& entry : entries) {
        if (entry->index <= session_->delivered_index()) {
            local_acceptances_.push_back(entry->index);
        } else if (crash_tracker_.is_rejected(entry->position(), ports_.clock.raw_us())) {
            // This reason may be stored in a CANCEL entry.
            local_rejections_.push_back(
                {entry->index,
                 fmt::format("the application crashed {} times while processing this write",
                             crash_tracker_.crash_count(entry->position()))});
        } else {
            unsent_prepares_[entry->index] = std::move(entry);
        }
    }
}

void AttachedHost::on_decided(Index upto) {
    unsent_prepares_.erase(unsent_prepares_.begin(), unsent_prepares_.upper_bound(upto));
}

// ---- Queries

void AttachedHost::query(Token token, Index after, const std::string& request, uint64_t) {
    queries_[token] = {after, request};
}

void AttachedHost::describe_query(Token token, const pb::Caller& caller, bool is_watch) {
    PendingQuery& query = queries_.at(token);
    query.caller = caller;
    query.is_watch = is_watch;
}

bool AttachedHost::is_running_query(Token token) const {
    if (const auto parked = parked_queries_.find(token); parked != parked_queries_.end())
        return !core_.is_application_healthy() && parked->second.id == read_current_query();
    const auto found = queries_.find(token);
    if (found == queries_.end())
        return std::count(interrupted_queries_.begin(), interrupted_queries_.end(), token) != 0;
    const PendingQuery& query = found->second;
    if (query.is_sent && query.is_watch && tracks_queries_ && !core_.is_application_healthy())
        return query.id == read_current_query();
    return query.is_sent || query.is_suspect;
}

void AttachedHost::note_waiting_reader(int64_t now_us) {
    if (!std::exchange(last_reader_us_, now_us)) core_.run(event::WaitingReaders{true});
}

void AttachedHost::note_request() {
    if (session_) note_waiting_reader(ports_.clock.raw_us());
}

// The report outlasts the last reader, so that it also covers clients that return regularly.
void AttachedHost::report_waiting_readers(int64_t now_us) {
    constexpr int64_t kLingerUs = 30'000'000;
    if (!parked_queries_.empty()) {
        note_waiting_reader(now_us);
    } else if (last_reader_us_ && now_us - last_reader_us_ >= kLingerUs) {
        last_reader_us_ = 0;
        core_.run(event::WaitingReaders{false});
    }
}

void AttachedHost::look_up_result(Token token, Index index) {
    const auto found = results_.find(index);
    if (found != results_.end() && found->second) {
        local_responses_.push_back({token, *found->second, reported_applied_index_});
    } else if (found == results_.end() && index > results_known_after_ &&
               index <= reported_applied_index_) {
        local_responses_.push_back({token, std::string(), reported_applied_index_});
    } else {
        local_responses_.push_back(
            {token, Error{fmt::format("the result of the write at index {} is not known", index)},
             reported_applied_index_});
    }
}

void AttachedHost::forget(Token token) {
    queries_.erase(token);
    parked_queries_.erase(token);
    if (session_) session_->forget(token);
}

// ---- Work at the end of a batch

void AttachedHost::flush() {
    announce_session();
    process_replies();
    send_pending_work();
    // Sending can produce further results, for example for entries that were already accepted.
    process_replies();
    send_validity_if_known();
    publish_lease();
}

void AttachedHost::announce_session() {
    if (!session_ || !is_active_ || is_announced_ || !divergence_.empty()) return;
    is_announced_ = true;
    applied_index_at_attach_ = std::min(session_->applied(), cache_.last());
    // The results of writes that were applied outside any session are unknown.
    if (session_->applied() > max_applied_index_) results_known_after_ = session_->applied();
    max_applied_index_ = std::max(max_applied_index_, session_->applied());
    last_promised_index_ = core_.accepted();
    report_attached();
}

// A majority may decide the entry before this application responds. In that case the measurement
// ends when the application has applied the entry.
void AttachedHost::record_prepare_latency(const Replies& replies) {
    const Index timed_index = prepare_timer_.timed_index;
    if (!timed_index) return;
    const bool answered = std::any_of(replies.accepted.begin(), replies.accepted.end(),
                                      [timed_index](Index i) { return i >= timed_index; });
    if (answered || !replies.rejected.empty() || timed_index <= reported_applied_index_)
        prepare_timer_.stop(ports_.clock.raw_us());
}

// Passes the application's responses to the core and the listener.
void AttachedHost::process_replies() {
    Replies replies;
    if (session_ && is_announced_) replies = session_->take_replies();
    record_prepare_latency(replies);
    replies.accepted.insert(replies.accepted.end(), local_acceptances_.begin(),
                            local_acceptances_.end());
    replies.rejected.insert(replies.rejected.end(), local_rejections_.begin(),
                            local_rejections_.end());
    local_acceptances_.clear();
    local_rejections_.clear();
    if (!replies.accepted.empty() || !replies.rejected.empty()) {
        core_.run(event::PrepareResults{std::move(replies.accepted), std::move(replies.rejected)});
    }
    process_results(replies.results);
    for (const auto& reply : std::exchange(local_responses_, {})) {
        listener_.on_query_response(reply.token, reply.response, reply.applied);
    }
    for (Token token : std::exchange(interrupted_queries_, {}))
        listener_.on_query_interrupted(token);
    for (const Replies::Digest& digest : replies.digests) {
        if (contains_invalid_entries(digest.index)) continue;
        listener_.on_digest_duration(digest.duration_us);
        listener_.on_digest(digest.index, digest.value);
    }
    for (const Token token : replies.parked_queries)
        parked_queries_.insert(queries_.extract(token));
    if (!replies.parked_queries.empty()) report_waiting_readers(ports_.clock.raw_us());
    for (const auto& reply : replies.responses) {
        if (queries_.erase(reply.token) || parked_queries_.erase(reply.token))
            listener_.on_query_response(reply.token, reply.response, reply.applied);
    }
}

void AttachedHost::process_results(const std::vector<AppliedResult>& results) {
    cache_results(results);
    if (!session_ || !is_announced_) return;
    const bool idle = !session_->busy_since_us();
    const std::optional<Index> before = report_applied(results);
    if (!before) return;
    max_applied_index_ = std::max(max_applied_index_, reported_applied_index_);
    crash_tracker_.forget(reported_applied_index_);
    if (reported_applied_index_ >= last_stop_.index) last_stop_ = {};
    if (idle) last_crash_description_.clear();
    report_results_digest(*before, reported_applied_index_);
}

// Reports a digest of the write results at each multiple of the span, so that all nodes cover the
// same writes.
void AttachedHost::report_results_digest(Index before, Index applied) {
    const uint64_t interval = options_.results_digest_span;
    if (!interval || applied.value / interval == before.value / interval) return;
    const Index upto(applied.value / interval * interval);
    const Index from(upto.value - interval);
    if (contains_invalid_entries(upto)) return;
    // Skip the interval if some results were evicted or were produced by an earlier application
    // process.
    if (std::max(results_known_after_, applied_index_at_attach_) > from) return;
    uint64_t digest = 0;
    for (auto it = results_.upper_bound(from); it != results_.end() && it->first <= upto; ++it) {
        if (!it->second) return;
        digest =
            XXH3_64bits_withSeed(it->second->data(), it->second->size(), digest + it->first.value);
    }
    listener_.on_results_digest(upto, digest);
}

void AttachedHost::set_result_mismatch(const std::string& reason) {
    result_mismatch_ = reason;
    if (!reason.empty() && !std::exchange(result_mismatch_logged_, true))
        ASSENT_WARNING(
            "group {}: the application ({}) returns different write results than the other nodes: "
            "{}",
            group_, process_.name, reason);
}

void AttachedHost::cache_results(const std::vector<AppliedResult>& results) {
    for (const AppliedResult& r : results) {
        std::optional<std::string>& cached = results_[r.index];
        result_bytes_ += r.result.size() - (cached ? cached->size() : 0);
        cached = r.is_lost ? std::nullopt : std::optional(r.result);
    }
    while (results_.size() > options_.max_results || result_bytes_ > options_.max_result_bytes) {
        results_known_after_ = std::max(results_known_after_, results_.begin()->first);
        if (const auto& oldest = results_.begin()->second) result_bytes_ -= oldest->size();
        results_.erase(results_.begin());
    }
}

// Sends as much pending work as the session's windows allow.
void AttachedHost::send_pending_work() {
    // A diverged application may stay attached only while a restore is in progress.
    if (!divergence_.empty() && !snapshots_.is_busy()) return disconnect_diverged();
    if (!session_ || !is_active_ || withdraw_for_restore() || !is_announced_) return;
    // If the restore was abandoned, announce the session again so that the core repeats the
    // withdrawn prepare requests.
    if (std::exchange(has_withdrawn_prepares_, false)) {
        is_announced_ = false;
        announce_session();
    }
    send_history_if_changed();
    send_role_if_changed();
    if (needs_snapshot()) {
        if (!session_->supports_snapshots())
            disconnect(fmt::format(
                "the ledger no longer contains the entries that the application needs, {}",
                kCannotLoadHint));
        return;
    }
    deliver_decided_entries();
    // Check the role again, because the epoch's first entry counts as applied as soon as it is
    // delivered.
    send_role_if_changed();
    send_prepares();
    send_queries();
}

// Prepare requests are sent only after all decided entries, so that the application evaluates a
// write in the state in which it would be applied.
void AttachedHost::send_prepares() {
    if (!feed_.is_caught_up()) return;
    const int64_t now = ports_.clock.raw_us();
    while (!unsent_prepares_.empty()) {
        const EntryPtr& entry = unsent_prepares_.begin()->second;
        if (!session_->can_prepare(entry->index,
                                   entry->index <= crash_tracker_.last_isolated_index()))
            return;
        prepare_timer_.start(entry->index, now);
        if (!first_live_write_ && entry->index > core_.highest_known_confirmed())
            first_live_write_ = entry->index;
        session_->send_prepare(entry, entry->index <= last_promised_index_, now);
        unsent_prepares_.erase(unsent_prepares_.begin());
    }
}

void AttachedHost::send_queries() {
    if (session_->applied() < replay_end_index_) return;
    const int64_t now = ports_.clock.raw_us();
    for (auto& [token, pending_query] : queries_) {
        if (pending_query.is_sent || pending_query.after > session_->applied()) continue;
        // assent_read(3) guarantees that the application is notified of its role before it receives
        // a linearizable read.
        if (is_master_ && !sent_role_->first && is_in_current_epoch(pending_query.after)) continue;
        if (!session_->can_query(now)) return;
        pending_query.is_sent = true;
        pending_query.id = session_->query(token, pending_query.request, now, pending_query.caller);
    }
}

// ---- Health

// An application cannot answer a Ping during a step. It shows that a long step makes progress by
// renaming the step.
void AttachedHost::track_step_progress(int64_t now_us) {
    if (!session_ || !progress_page_ || !session_->ping_sent_us()) return;
    const ports::ApplicationStep previous = std::exchange(last_seen_step_, progress_page_->read());
    if (previous.position == last_seen_step_.position && previous.name != last_seen_step_.name)
        step_progress_us_ = now_us;
}

void AttachedHost::tick(int64_t now_us) {
    const int64_t ping_interval_us = options_.hang_timeout_us / 4;
    if (session_ && is_active_ && now_us - last_ping_us_ >= ping_interval_us) {
        last_ping_us_ = now_us;
        // The margin lets the lease clock keep running if the next Ping is somewhat late.
        constexpr int64_t kMarginUs = 5 * kTickUs;
        session_->ping(now_us, core_.can_accept_renewals() ? ping_interval_us + kMarginUs : 0);
    }
    if (!attach_times_us_.empty() && now_us - attach_times_us_.back() > kRestartWindowUs)
        is_in_restart_loop_ = false;
    track_step_progress(now_us);
    maybe_record_gap(now_us);
    report_waiting_readers(now_us);
    review_wait_for_snapshot(now_us);
    ApplicationHost::tick(now_us);
}

HostStatus AttachedHost::status(int64_t now_us) const {
    HostStatus status;
    status.reason = last_crash_description_;
    if (!divergence_.empty()) {
        status.state = AppState::diverged;
        status.reason = describe_divergence();
        return status;
    }
    if (!session_) {
        status.state = AppState::absent;
        status.reason = "no application is attached" +
                        (last_crash_description_.empty() ? "" : "; " + last_crash_description_);
        return status;
    }
    status.durable = snapshots_.releasable_index(
        std::min(skip_gap(session_->durable()), session_->delivered_index()));
    status.is_checkpoint_overdue = checkpoints_.is_overdue();
    status.report = report_;
    const auto is_overdue = [&](int64_t since_us) {
        return since_us &&
               now_us - std::max(since_us, step_progress_us_) >= options_.hang_timeout_us;
    };
    if (is_overdue(session_->ping_sent_us())) {
        status.state = AppState::hung;
        status.reason = fmt::format("the application is not responding ({}){}", process_.name,
                                    describe_current_step());
    } else if (std::optional<HostStatus> blocked = blocked_status()) {
        return *blocked;
    } else if (is_overdue(session_->busy_since_us())) {
        status.state = AppState::slow;
        status.reason = fmt::format(
            "the application has not completed any pending work within the timeout ({}){}",
            process_.name, describe_current_step());
    } else if (feed_.is_behind()) {
        status.state = AppState::behind;
        status.reason = fmt::format("the application is catching up; it has applied index {}",
                                    session_->applied());
    } else if (status.is_checkpoint_overdue) {
        status.reason = describe_overdue_checkpoint(session_->durable());
    } else if (!result_mismatch_.empty()) {
        status.reason = fmt::format(
            "the application returns different write results than the other nodes: {}; clients may "
            "receive either result. Check that all nodes run the same version of the application",
            result_mismatch_);
    } else if (status.reason.empty() && !session_->supports_snapshots()) {
        status.reason = kNoSnapshotsWarning;
    }
    return status;
}

}  // namespace assent::attached
