#include "daemon/group/attached/attached_driver.h"

#include "consensus/core/text.h"
#include "daemon/group/requests/requests.h"

namespace assent::attached {

namespace {

constexpr uint64_t kStoreCheckRequestId = UINT64_MAX - 1;
constexpr const char* kNoSnapshotsWarning =
    "the application does not support snapshots: once old entries have been compacted, it cannot "
    "recover automatically from a lost disk";

std::string describe_pending_import(const std::string& group) {
    return fmt::format(
        "the application has existing data that the group lacks. Run 'assentctl "
        "group import {}' on the node whose data the group should keep",
        group);
}

std::string describe_overdue_checkpoint(Index durable) {
    return fmt::format(
        "the application has not delivered a requested checkpoint within {} s, and its durable "
        "index is still {}. The ledger will grow until writes are refused; check the application's "
        "log and the free space on its disk",
        CheckpointSchedule::kTimeoutUs / 1'000'000, durable);
}

std::string describe_outvoting(Index index) {
    return fmt::format(
        "the application has returned another result than the majority for the write at index {}. "
        "This node is not master and serves no linearizable reads until its digest matches or its "
        "store is rebuilt; see 'A replica has diverged' in the runbook",
        index);
}

Result<void> check_snapshot_writer(uint32_t writer, uint32_t reader) {
    if (writer <= reader) return {};
    return Error{fmt::format(
        "the snapshot was saved by version {} of the application, but this node runs version {}. "
        "Upgrade the application on this node",
        writer, reader)};
}

bool is_snapshot_message(const pb::FromApplication& message) {
    return message.has_snapshot_chunk() || message.has_snapshot_end() ||
           message.has_snapshot_ack() || message.has_snapshot_loaded();
}

}  // namespace

AttachedDriver::AttachedDriver(AttachedOptions options, const DecidedEntryCache& cache,
                               const Ports& ports, Core& core, DriverCallbacks& callbacks)
    : ApplicationDriver(options.name, cache, ports, core, callbacks, options.read_bytes),
      options_(std::move(options)), persist_hold_([this](Persist&& request) {
          callbacks_.submit_to_ledger(std::move(request), ports_.clock.raw_us());
      }),
      skip_poll_({group_, options_.node, options_.incarnation,
                  std::bind_front(&AttachedDriver::report_write_progress, this),
                  std::bind_front(&DriverCallbacks::submit_client_request, &callbacks)},
                 core, ports) {}

// ---- Attaching and detaching

void AttachedDriver::attach(const AttachingProcess& process, const pb::Attach& attach,
                            pb::AttachReply& reply) {
    Refusal refusal = check_attach(process, attach);
    if (refusal.code == pb::DONE && is_retired(attach) &&
        !store_.contains_invalid_entries(Index(1)))
        store_.invalidate_from(Index(1));
    if (const Index from(attach.unusable_from());
        refusal.code == pb::DONE && from && !store_.contains_invalid_entries(from))
        store_.invalidate_from(from);
    if (refusal.code == pb::DONE && !attachment_ && store_.has_unexplained_entries(attach)) {
        ASSENT_WARNING(
            "group {}: the store of {} has applied index {}, but this node's ledger has not "
            "delivered any entry above index {}. The store may be newer than a restored backup, so "
            "it must be replaced with another node's state. See 'A store that is newer than its "
            "ledger' in assentd(8)",
            group_, process.name, attach.applied(), store_.max_delivered_index());
        store_.invalidate_unexplained_entries();
        refusal = check_attach(process, attach);
    }
    reply.set_code(refusal.code);
    reply.set_reason(refusal.reason);
    version_refusal_ = check_version(attach) ? "" : refusal.reason;
    if (refusal.code != pb::DONE) {
        store_.record_refusal(attach, refusal.code);
        reply.set_invalidates_state(true);
        return log_.log_refusal(group_, process, refusal.reason);
    }
    if (attachment_) {
        const AttachingProcess old = attachment_->process;
        end_session(old.pid != process.pid);
        ports_.clients.close(old.session, pb::OTHER_ERROR,
                             "this session was replaced by another process: " + process.name);
    }
    if (std::exchange(version_, attach.version()) != attach.version())
        core_.run(event::ApplicationVersion{version_});
    longest_lease_ms_ = attach.longest_lease_ms();
    process_id_ = process.pid;
    is_state_machine_ = attach.is_state_machine();
    replies_at_confirmation_ = attach.replies_at_confirmation();
    wants_all_stamps_ = attach.wants_all_stamps();
    if (!attach.checkpoints()) checkpoints_ = {};
    checkpoints_.begin_session();
    store_.begin_session(highest_store_index(attach));
    if (!store_.max_index()) handle_store_replaced(Index());
    pb::Attach effective_attach = attach;
    if (store_.is_invalid()) {
        effective_attach.set_applied(0);
        effective_attach.set_durable(0);
    }
    Attachment& app =
        attachment_.emplace(process, effective_attach, options_.session, ports_.clients, core_);
    app.initial_source = InitialSource(attach.prefers_snapshots() && attach.snapshots() &&
                                       !store_.max_index() && !app.awaits_import);
    app.role_barrier = cache_.last();
    app.session.isolate_confirmed_writes(crashes_.isolated_writes());
    if (!store_.is_invalid()) app.session.skip_to(store_.skip_gap(app.session.delivered_index()));
    feed_.restart(next(app.session.delivered_index()));
    if (attach.progress_page())
        app.progress_page = ports_.clients.share_progress_page(process.session);
    reply.set_progress_page(app.progress_page != nullptr);
    reply.set_history_high(app.sent_history.high);
    reply.set_history_low(app.sent_history.low);
    reply.set_next(attach.applied() + 1);
    reply.set_max_preceding_accepts(kMaxPrecedingAccepts);
    reply.set_cluster_high(core_.cluster().high);
    reply.set_cluster_low(core_.cluster().low);
    log_.record_attach(group_, ports_.clock.raw_us());
    ASSENT_LOG(log_.level(LOG_NOTICE), "group {}: {} is attached; it has applied index {}", group_,
               process.name, attach.applied());
    if (!attach.snapshots() && !std::exchange(no_snapshots_warning_logged_, true))
        ASSENT_WARNING("group {}: {} (assent_application_attach(3))", group_, kNoSnapshotsWarning);
}

AttachedDriver::Refusal AttachedDriver::check_attach(const AttachingProcess& process,
                                                     const pb::Attach& attach) const {
    if (!process.permission_error.empty()) return {pb::NOT_PERMITTED, process.permission_error};
    if (attachment_ && attachment_->process.pid != process.pid &&
        status().state != AppState::hung) {
        return {pb::BUSY, fmt::format("an application is already attached: {}. It will be replaced "
                                      "only if it hangs. Stop it, or try again later",
                                      attachment_->process.name)};
    }
    if (const Result<void> fits = check_version(attach); !fits)
        return {pb::BAD_CONFIGURATION, fits.error()};
    return store_.check_attach(attach, options_.node, is_retired(attach),
                               snapshots_.pending_restore());
}

// ---- Versions (rule R34)

Result<void> AttachedDriver::check_version(const pb::Attach& attach) const {
    if (attach.is_state_machine() || attach.replies_at_confirmation()) return {};
    if (const uint32_t minimum = find_group_min_version(); attach.version() < minimum) {
        return Error{fmt::format(
            "the application has version {}, but the group requires version {} or later. Upgrade "
            "the application on this node",
            attach.version(), minimum)};
    }
    const Snapshots::Restore* restore = snapshots_.pending_restore();
    return check_snapshot_writer(restore ? restore->point.application_version() : 0,
                                 attach.version());
}

// Without an application, check_version() decides when one attaches.
Result<void> AttachedDriver::check_snapshot_version(uint32_t version) const {
    return attachment_ ? check_snapshot_writer(version, version_) : Result<void>();
}

void AttachedDriver::refuse_application(const std::string& reason) {
    if (attachment_) log_.log_refusal(group_, attachment_->process, reason);
    version_refusal_ = reason;
    disconnect(reason);
}

// ---- The store and the session

// A store that is ahead of the local ledger may attach once the node has caught up, but only if the
// group has already confirmed the store's entries. Otherwise, the ledger would reach the store's
// index with different entries.
void AttachedDriver::check_store_ahead_of_ledger() {
    if (store_check_index_ || !core_.master()) return;
    store_check_index_ = store_.unchecked_index();
    if (!store_check_index_) return;
    pb::Request request;
    request.set_id(kStoreCheckRequestId);
    request.mutable_history_end();
    callbacks_.submit_own_request(std::move(request));
}

void AttachedDriver::handle_own_reply(const pb::Reply& reply) {
    const Index applied = std::exchange(store_check_index_, Index());
    if (reply.code() == pb::DONE) check_store_index(applied, Index(reply.index()));
}

// An application stores only the index of its last confirmed write, so cancelled writes never
// advance its durable index. The ledger can drop them only after the daemon has durably recorded
// that they need not be replayed, because the application attaches with the old index next time.
void AttachedDriver::maybe_record_gap(int64_t now_us) {
    constexpr int64_t kIntervalUs = 500'000;
    if (!attachment_ || store_.is_invalid() || now_us < next_gap_check_us_) return;
    const ports::WriteGap recorded = ports_.ledger.recorded_gap();
    const Index last_write = socket().last_write();
    const Index last_complete_index = recorded.extend(socket().durable());
    if (socket().durable() < last_write || socket().delivered_index() <= last_complete_index)
        return;
    next_gap_check_us_ = now_us + kIntervalUs;
    // Entries above the compaction point cannot be dropped yet, and a restore of all disks could
    // still change their outcome (R16).
    const Index upto = std::min(socket().delivered_index(), ports_.ledger.stats().compaction_point);
    if (upto <= last_complete_index) return;
    const bool extends_recorded_gap = recorded.after <= last_write && last_write <= recorded.upto;
    ports_.ledger.record_gap({extends_recorded_gap ? recorded.after : last_write, upto});
}

void AttachedDriver::maybe_request_checkpoint(bool is_ledger_held, int64_t now_us) {
    if (!is_announced() || !attachment_->request.checkpoints()) return;
    const bool was_overdue = checkpoints_.is_overdue();
    const bool should_wait = is_ledger_held || feed_.is_behind() || blocked_status();
    const Index index = checkpoints_.advance({ports_.ledger.stats(), socket().durable(),
                                              socket().last_write(), should_wait},
                                             now_us);
    if (checkpoints_.is_overdue() && !was_overdue)
        ASSENT_WARNING("group {}: {}", group_, describe_overdue_checkpoint(socket().durable()));
    if (was_overdue && !checkpoints_.is_overdue())
        ASSENT_NOTICE("group {}: the application's checkpoint is no longer overdue", group_);
    if (!index) return;
    pb::ToApplication message;
    message.mutable_checkpoint()->set_index(index.value);
    socket().send(std::move(message));
}

void AttachedDriver::activate(uint64_t session) {
    if (!is_current_session(session)) return;
    attachment_->is_active = true;
    report_health(ports_.clock.raw_us());
}

void AttachedDriver::handle_session_closed(uint64_t session) {
    skip_poll_.handle_session_closed(session);
    if (!is_current_session(session)) return;
    ASSENT_LOG(log_.level(LOG_WARNING), "group {}: the application disconnected ({})", group_,
               attachment_->process.name);
    end_session(true);
}

// Responses that have already arrived remain valid. Unanswered requests are sent again in the next
// session, except for the queries that a crash has interrupted.
void AttachedDriver::end_session(bool has_crashed) {
    process_replies();
    // The session has already ended if its last digest revealed a divergence.
    if (!attachment_) return;
    Attachment& app = *attachment_;
    crashes_.forget_stop(app.session.last_write());
    if (has_crashed && crashes_.attribute_crash(app.session, app.read_current_step(), core_, group_,
                                                ports_.clock.raw_us()))
        ASSENT_LOG(log_.level(LOG_WARNING), "group {}: {}", group_, crashes_.description());
    if (has_crashed) queries_.interrupt_running(app.read_current_query());
    if (app.session.ignored_response_count()) {
        ASSENT_NOTICE(
            "group {}: ignored {} late, duplicate or contradictory responses from the application "
            "({})",
            group_, app.session.ignored_response_count(), app.process.name);
    }
    queries_.requeue_sent(nullptr);
    store_.end_session(app.session.last_write(), app.session.durable());
    attachment_.reset();
    snapshots_.handle_application_closed();
    report_health(ports_.clock.raw_us());
}

void AttachedDriver::handle_message(uint64_t session, const pb::FromApplication& message) {
    if (!is_current_session(session)) return;
    if (message.has_detach()) {
        const std::string& reason = message.detach().reason();
        ASSENT_LOG(log_.level(LOG_NOTICE), "group {}: the application detached ({}){}{}", group_,
                   attachment_->process.name, reason.empty() ? "" : ": ", reason);
        // An application that detaches in the middle of a write has failed to apply that write.
        end_session(attachment_->read_current_step().has_value());
        ports_.clients.close(session, pb::DONE, "detached at the application's request");
        return;
    }
    if (message.has_longest_lease_ms()) return void(longest_lease_ms_ = message.longest_lease_ms());
    if (message.has_report()) return attachment_->store_report(message.report());
    // Responses that are based on an invalid store are ignored.
    if (store_.is_invalid() && !is_snapshot_message(message) && !message.has_pong()) return;
    const Result<void> handled = is_snapshot_message(message)
                                     ? handle_snapshot_message(message)
                                     : socket().handle_message(message, ports_.clock.raw_us());
    if (handled) return;
    const std::string& violation = handled.error();
    ASSENT_ERROR("group {}: disconnecting the application ({}) because of a protocol violation: {}",
                 group_, attachment_->process.name, violation);
    end_session(false);
    ports_.clients.close(session, pb::BAD_REQUEST, violation);
}

void AttachedDriver::set_role(bool is_master, Epoch epoch) {
    if (is_master == is_master_ && epoch == epoch_) return;
    is_master_ = is_master;
    epoch_ = epoch;
    if (!attachment_) return;
    attachment_->sent_role.reset();
    attachment_->role_barrier = cache_.last();
}

// Nothing is sent during a replay. A new process therefore serves nothing yet, whereas a process
// that has outlived the daemon continues to serve a state that has not moved backwards.
void AttachedDriver::send_validity_if_known() {
    if (!is_active()) return;
    if (const Result<void> valid = check_state(); !valid)
        return socket().send_validity(valid.error());
    if (attachment_->is_announced && socket().applied() >= replay_end_index_)
        socket().send_validity("");
}

bool AttachedDriver::is_in_current_epoch(Index index) const {
    const std::optional<Position> position = core_.position_at(index);
    return position && position->epoch == epoch_;
}

// Reports mastership only after the application has applied all earlier writes, so that it does not
// act as master on an outdated state. The writes of earlier masters precede this epoch's first
// entry.
void AttachedDriver::send_role_if_changed() {
    const Index applied = std::min(socket().applied(), cache_.last());
    // This runs after every batch, so the ledger is not searched again once mastership is reported.
    const bool is_reported = attachment_->sent_role == std::pair(true, epoch_);
    const std::pair role(is_master_ && applied >= attachment_->role_barrier &&
                             (is_reported || is_in_current_epoch(applied)),
                         epoch_);
    if (std::exchange(attachment_->sent_role, role) == role) return;
    pb::ToApplication message;
    message.mutable_role()->set_master(role.first);
    message.mutable_role()->set_epoch(epoch_.value);
    socket().send(std::move(message));
}

// ---- Snapshots

AttachedDriver::Refusal AttachedDriver::check_save() const {
    if (!is_announced()) return {pb::BUSY, "no application is attached on this node"};
    if (outvoted_at_) return {pb::BUSY, describe_outvoting(outvoted_at_)};
    if (!socket().supports_snapshots())
        return {pb::OTHER_ERROR,
                "the application (" + attachment_->process.name + ") cannot save snapshots"};
    return {};
}

AttachedDriver::Refusal AttachedDriver::check_restore(Snapshots::Restore& restore) const {
    const Refusal refusal = store_.check_store(NodeId(), restore.index, restore.cluster, true);
    if (refusal.code != pb::DONE)
        return {refusal.code, "the snapshot cannot be restored on this node: " + refusal.reason};
    if (attachment_ && !socket().supports_snapshots())
        return {pb::OTHER_ERROR,
                "the application (" + attachment_->process.name + ") cannot load snapshots"};
    // The snapshot may come from an ancestor of this cluster.
    restore.cluster = core_.cluster();
    return {};
}

void AttachedDriver::on_loaded(Index index) {
    attachment_->initial_source = InitialSource();
    attachment_->awaits_import = attachment_->has_missed_import = false;
    handle_store_replaced(index);
    attachment_->role_barrier = cache_.last();
    attachment_->prepares = {};
    attachment_->failed_write = Index();
    attachment_->has_loaded_snapshot = true;
    // The application is announced to the core again, as if it had just attached.
    attachment_->is_announced = false;
}

// The contents of the store are unknown now. The application reports them when it attaches again.
void AttachedDriver::on_load_failed() {
    disconnect(
        "the application could not load a snapshot and must attach again to report the state of "
        "its store",
        pb::BUSY);
}

// Before a load, withdraws all prepare requests and lets the application finish the confirmed
// writes. Returns true if no other work may be sent.
bool AttachedDriver::withdraw_for_restore() {
    if (!snapshots_.pending_restore() || !socket().supports_snapshots())
        return snapshots_.is_loading();
    socket().withdraw(next(socket().delivered_index()));
    attachment_->prepares.are_withdrawn = true;
    pause_for_restore();
    // A response to a query in flight could come from either the old or the restored state.
    if (snapshots_.is_loading()) queries_.requeue_sent(&attachment_->session);
    return true;
}

bool AttachedDriver::needs_snapshot() const {
    if (!is_active() || store_.has_diverged()) return false;
    return store_.is_invalid() || attachment_->initial_source.is_snapshot() ||
           ApplicationDriver::needs_snapshot();
}

// A decision is normally final, but a ledger that was restored from a backup might have no record
// that an entry was decided (rule R16).
void AttachedDriver::handle_undone_entries(Index from) {
    if (from > store_.max_index()) return;
    withdraw(from);
    store_.invalidate_from(from);
    disconnect(
        "the application's store contains writes from an abandoned history; it will receive a "
        "snapshot from another node when it attaches again",
        pb::BUSY);
}

void AttachedDriver::set_diverged(const std::string& reason) {
    store_.set_diverged(reason);
    ASSENT_ERROR("group {}: the application has diverged: {}", group_, reason);
    disconnect(describe_divergence());
    report_health(ports_.clock.raw_us());
}

void AttachedDriver::disconnect(const std::string& reason, pb::Code code) {
    if (!attachment_) return;
    const uint64_t session = attachment_->process.session;
    if (attachment_->is_active) socket().send_validity(reason);
    end_session(false);
    ports_.clients.close(session, code, reason);
}

void AttachedDriver::compare_at(Index index) {
    if (!is_announced() || snapshots_.pending_restore() || snapshots_.is_loading() ||
        needs_snapshot() || attachment_->awaits_import)
        return;
    socket().schedule_digest(index, ports_.clock.raw_us());
}

void AttachedDriver::handle_store_replaced(Index index) {
    if (store_.record_replacement(index))
        ASSENT_NOTICE("group {}: the diverged store has been replaced", group_);
    result_log_.set_applied(Index());
    callbacks_.on_store_replaced();
}

// ---- Skipped writes (rule R20)

bool AttachedDriver::handle_request(uint64_t session, pb::Request& request) {
    if (!request.skip().index()) return false;
    skip_poll_.start(session, std::move(request));
    return true;
}

bool AttachedDriver::handle_forwarded(NodeId from, const pb::Forwarded& forwarded) {
    if (forwarded.write_progress_at() || forwarded.has_write_progress()) {
        skip_poll_.handle_forwarded(from, forwarded);
        return true;
    }
    return false;
}

bool AttachedDriver::is_beyond_store(Index index) const {
    const Index stop = crashes_.last_stop().index;
    return index > store_.max_index() || (stop && index >= stop);
}

// If nothing is known about the store, only a replay into an empty store is certain to work.
bool AttachedDriver::can_replay_up_to(Index index) const {
    const bool precedes_write =
        is_beyond_store(index) && !store_.contains_invalid_entries(prior(index));
    const Index durable = attachment_ ? socket().durable() : store_.last_durable_index();
    return next(store_.skip_gap(precedes_write ? durable : Index())) >= core_.first();
}

pb::WriteProgress::State AttachedDriver::classify_write(Index index) const {
    if (store_.has_diverged() || store_.is_invalid() || needs_snapshot())
        return pb::WriteProgress::INVALID;
    const Index applied = attachment_ ? socket().applied() : store_.last_durable_index();
    if (index <= applied || index < core_.first()) return pb::WriteProgress::APPLIED;
    if (attachment_ && index <= std::max(store_.max_index(), socket().last_write()))
        return pb::WriteProgress::IN_PROGRESS;
    // Clients may have seen the write's effects even if the application has lost them in a restart.
    return is_beyond_store(index) && index > results_.max_applied()
               ? pb::WriteProgress::NOT_APPLIED
               : pb::WriteProgress::POSSIBLY_APPLIED;
}

pb::WriteProgress AttachedDriver::report_write_progress(Index index) const {
    pb::WriteProgress progress;
    progress.set_state(classify_write(index));
    progress.set_can_replay(can_replay_up_to(index));
    progress.set_stop_index(crashes_.last_stop().index.value);
    progress.set_stop_step(crashes_.last_stop().step);
    return progress;
}

// A SKIP entry that has taken effect can disappear in a forced recovery or a rollback.
void AttachedDriver::track_skip_entries() {
    if (core_.directives() == known_directives_) return;
    const std::vector<EntryPtr> current = core_.directives();
    const std::vector<EntryPtr> previous = std::exchange(known_directives_, current);
    const auto handle_missing = [this](const auto& entries, const auto& others) {
        for (const EntryPtr& entry : entries) {
            if (entry->kind == EntryKind::skip &&
                !std::ranges::count(others, entry->digest, &Entry::digest))
                handle_skip_change(entry->skip.index);
        }
    };
    handle_missing(current, previous);
    handle_missing(previous, current);
}

// The store's next Attach request shows whether the store really contains the write.
void AttachedDriver::handle_skip_change(Index target) {
    if (crashes_.last_stop().index == target) crashes_.clear_description();
    if (snapshots_.pending_restore())
        snapshots_.abort_transfer(pb::BUSY, "an operator has just skipped a write; try again");
    const Index last_received =
        std::max(store_.max_index(), attachment_ ? socket().last_write() : Index());
    if (last_received < target && !snapshots_.is_loading()) return;
    const bool is_recorded = store_.invalidate_from(target);
    disconnect(fmt::format("a skip has changed the effect of the write at index {}. A store that "
                           "has passed this write will be replaced with another node's state",
                           target),
               pb::BUSY);
    if (!is_recorded) {
        throw Failure(fmt::format(
            "group {}: cannot record that the application's store is invalid from index {}. Free "
            "some space on the ledger's disk, and restart assentd",
            group_, target));
    }
    if (results_.max_applied() >= target) results_.discard_all();
}

// ---- Updates from the core

void AttachedDriver::before_step(const Event& event, int64_t now_us) {
    if (const auto* results = std::get_if<event::PrepareResults>(&event))
        persist_hold_.record_results(*results, now_us);
}

// An outdated store is invalidated before the ledger records the change that has outdated it.
void AttachedDriver::persist(Update& update, Index confirmed, int64_t now_us) {
    // When the ledger is reset, the entries up to the new compaction point are never delivered.
    const Index first_undone_index = update.persist && update.persist->resets_ledger
                                         ? update.persist->compaction_point->position.index
                                         : update.first_invalidated_index;
    if (first_undone_index) handle_undone_entries(first_undone_index);
    track_skip_entries();
    persist_hold_.finish_step(std::move(update.persist), confirmed, now_us);
}

// The master admits only as many writes as its application can apply in kMaxBacklogUs. Further
// writes wait outside the ledger, where they can still be refused.
Result<WriteTraits> AttachedDriver::inspect_write(std::string_view request) const {
    if (request.size() <= options_.max_write_bytes) {
        constexpr uint64_t kMaxBacklogUs = 500'000;
        WriteTraits traits;
        traits.work =
            Requests::kMaxWorkInFlight * std::min(write_cost_us(), kMaxBacklogUs) / kMaxBacklogUs;
        return traits;
    }
    return Error{fmt::format("the write is {} bytes long, but max_write_bytes is {}",
                             request.size(), options_.max_write_bytes)};
}

// A write would be applied to another state here than on a node that has started empty.
bool AttachedDriver::admit_write(Index index) {
    attachment_->has_missed_import = attachment_->awaits_import;
    return !attachment_->awaits_import &&
           attachment_->initial_source.admit_write(index, core_, ports_.clock.raw_us());
}

void AttachedDriver::withdraw(Index from) {
    if (prepare_timer_.timed_index >= from) prepare_timer_.timed_index = Index();
    if (!attachment_) return;
    Attachment::Prepares& prepares = attachment_->prepares;
    prepares.unsent.erase(prepares.unsent.lower_bound(from), prepares.unsent.end());
    std::erase_if(prepares.accepted, [from](Index i) { return i >= from; });
    std::erase_if(prepares.rejected, [from](const Rejection& r) { return r.index >= from; });
    attachment_->last_promised = std::min(attachment_->last_promised, prior(from));
    socket().withdraw(from);
}

void AttachedDriver::prepare(std::vector<EntryPtr>&& entries) {
    // The core repeats its prepare requests when the next session is announced.
    if (!is_announced()) return;
    for (EntryPtr& entry : entries) {
        if (entry->index <= socket().delivered_index()) {
            attachment_->prepares.accepted.push_back(entry->index);
        } else if (attachment_->awaits_import) {
            attachment_->prepares.rejected.push_back(
                {entry->index, describe_pending_import(group_)});
        } else if (entry->stamp && entry->stamp->version > version_ && !is_runtime()) {
            attachment_->prepares.rejected.push_back(
                {entry->index,
                 fmt::format("the write is stamped with version {}, but the application has "
                             "version {}",
                             entry->stamp->version, version_)});
        } else if (crashes_.is_rejected(entry->position(), ports_.clock.raw_us())) {
            // This reason may be stored in a CANCEL entry.
            attachment_->prepares.rejected.push_back(
                {entry->index,
                 fmt::format("the application crashed {} times while processing this write",
                             crashes_.crash_count(entry->position()))});
        } else {
            attachment_->prepares.unsent[entry->index] = std::move(entry);
        }
    }
}

void AttachedDriver::on_decided(Index upto) {
    if (!attachment_) return;
    auto& unsent = attachment_->prepares.unsent;
    unsent.erase(unsent.begin(), unsent.upper_bound(upto));
}

// ---- Queries

void AttachedDriver::describe_query(Token token, const pb::Caller& caller, bool is_watch) {
    queries_.active().at(token).caller = caller;
    queries_.active().at(token).is_watch = is_watch;
}

bool AttachedDriver::is_running_query(Token token) const {
    const bool is_stalled = attachment_ && !core_.is_application_healthy();
    return queries_.is_running(token,
                               is_stalled ? attachment_->read_current_query() : std::nullopt);
}

void AttachedDriver::look_up_result(Token token, Index index) {
    local_responses_.push_back(
        {token, results_.find(index, reported_applied_index_), reported_applied_index_});
}

void AttachedDriver::forget(Token token) {
    queries_.remove(token);
    if (attachment_) socket().forget(token);
}

// ---- Work at the end of a batch

void AttachedDriver::flush() {
    announce_session();
    process_replies();
    send_pending_work();
    // Sending can produce further results, for example for entries that were already accepted.
    process_replies();
    send_validity_if_known();
}

void AttachedDriver::announce_session() {
    if (!is_active() || attachment_->is_announced || store_.has_diverged()) return;
    attachment_->is_announced = true;
    results_.begin_session(socket().applied());
    attachment_->last_promised = core_.accepted();
    // The writes that a snapshot includes have no results. Others lost them with a process.
    const Index known = result_log_.version() == version_ ? result_log_.applied() : Index();
    update_result_log({});
    if (!attachment_->has_loaded_snapshot && result_log_.applied() > known)
        result_log_.mark_lost(result_log_.applied());
    report_attached();
}

// A majority may decide the entry before this application responds. In that case the measurement
// ends when the application has applied the entry.
void AttachedDriver::record_prepare_latency(const Replies& replies) {
    const Index timed_index = prepare_timer_.timed_index;
    if (!timed_index) return;
    const bool answered =
        std::ranges::any_of(replies.accepted, [timed_index](Index i) { return i >= timed_index; });
    if (answered || !replies.rejected.empty() || timed_index <= reported_applied_index_)
        prepare_timer_.stop(ports_.clock.raw_us());
}

// Passes the application's responses to the core and the group.
void AttachedDriver::process_replies() {
    Replies replies;
    if (is_announced()) replies = socket().take_replies();
    record_prepare_latency(replies);
    if (attachment_) {
        Attachment::Prepares& local = attachment_->prepares;
        std::ranges::move(std::exchange(local.accepted, {}), std::back_inserter(replies.accepted));
        std::ranges::move(std::exchange(local.rejected, {}), std::back_inserter(replies.rejected));
    }
    if (!replies.accepted.empty() || !replies.rejected.empty()) {
        core_.run(event::PrepareResults{std::move(replies.accepted), std::move(replies.rejected)});
    }
    process_results(replies.results);
    for (const auto& reply : std::exchange(local_responses_, {})) {
        callbacks_.on_query_response(reply.token, reply.response, reply.applied);
    }
    for (Token token : queries_.take_interrupted()) callbacks_.on_query_interrupted(token);
    for (const Replies::Digest& digest : replies.digests) {
        if (store_.contains_invalid_entries(digest.index)) continue;
        callbacks_.on_digest_duration(digest.duration_us);
        callbacks_.on_digest(digest.index, digest.value);
    }
    for (const Token token : replies.parked_queries) queries_.park(token);
    for (const auto& reply : replies.responses) {
        if (queries_.remove(reply.token))
            callbacks_.on_query_response(reply.token, reply.response, reply.applied);
    }
}

void AttachedDriver::process_results(const std::vector<AppliedResult>& results) {
    results_.add(results);
    update_result_log(results);
    if (!is_announced()) return;
    const bool idle = !socket().busy_since_us();
    if (!report_applied(results)) return;
    results_.record_applied(reported_applied_index_);
    crashes_.forget(reported_applied_index_);
    if (idle) crashes_.clear_description();
}

// A store that must be replaced has applied nothing that counts.
void AttachedDriver::update_result_log(const std::vector<AppliedResult>& results) {
    const Index applied =
        is_announced() ? std::min(socket().applied(), cache_.last()) : result_log_.applied();
    if (store_.has_diverged() || store_.is_invalid() || store_.contains_invalid_entries(applied))
        return result_log_.set_applied(Index());
    if (!is_announced()) return;
    result_log_.set_version(version_);
    Index& failed = attachment_->failed_write;
    for (const AppliedResult& result : results) {
        if (is_state_machine_ && result.is_lost && !failed) failed = result.index;
        if (result.checksum && !failed && !replies_at_confirmation_)
            result_log_.add(result.index, *result.checksum);
    }
    result_log_.set_applied(failed ? prior(failed) : applied);
}

// Sends as much pending work as the session's windows allow.
void AttachedDriver::send_pending_work() {
    // A diverged application may stay attached only while a restore is in progress.
    if (store_.has_diverged() && !snapshots_.is_busy()) return disconnect(describe_divergence());
    if (is_active() && version_ < min_version())
        return refuse_application(check_version(attachment_->request).error());
    if (!is_active() || withdraw_for_restore() || !is_announced()) return;
    // If the restore was abandoned, announce the session again so that the core repeats the
    // withdrawn prepare requests.
    if (std::exchange(attachment_->prepares.are_withdrawn, false)) {
        attachment_->is_announced = false;
        announce_session();
    }
    attachment_->send_history_if_changed(core_);
    send_role_if_changed();
    if (needs_snapshot()) {
        if (!socket().supports_snapshots())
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
    socket().finish_run();
    send_queries();
}

// Prepare requests are sent only after all decided entries, so that the application evaluates a
// write in the state in which it would be applied.
void AttachedDriver::send_prepares() {
    if (!feed_.is_caught_up()) return;
    const int64_t now = ports_.clock.raw_us();
    while (!attachment_->prepares.unsent.empty()) {
        const EntryPtr& entry = attachment_->prepares.unsent.begin()->second;
        if (!socket().can_prepare(entry->index, entry->index <= crashes_.last_isolated_index()))
            return;
        prepare_timer_.start(entry->index, now);
        attachment_->initial_source.note_prepare(entry->index, core_);
        socket().send_prepare(entry, entry->index <= attachment_->last_promised, now);
        attachment_->prepares.unsent.erase(attachment_->prepares.unsent.begin());
    }
}

// Returns whether the application has been sent each write up to `upto`, either as a decided entry
// or in a prepare request.
bool AttachedDriver::has_sent_writes(Index upto) {
    auto& unsent = attachment_->prepares.unsent;
    return socket().delivered_index() >= std::min(upto, cache_.last()) &&
           (unsent.empty() || unsent.begin()->first > upto);
}

void AttachedDriver::send_queries() {
    if (socket().applied() < replay_end_index_) return;
    const int64_t now = ports_.clock.raw_us();
    for (auto& [token, pending_query] : queries_.active()) {
        const bool is_ready = pending_query.may_follow_prepare
                                  ? has_sent_writes(pending_query.after)
                                  : pending_query.after <= socket().applied();
        if (pending_query.is_sent || !is_ready) continue;
        // assent_read(3) guarantees that the application is notified of its role before it receives
        // a linearizable read.
        if (is_master_ && !attachment_->sent_role->first &&
            is_in_current_epoch(pending_query.after))
            continue;
        if (!socket().can_query(now)) return;
        pending_query.is_sent = true;
        pending_query.id = socket().query(token, pending_query.request, now, pending_query.caller);
    }
}

// ---- Health

void AttachedDriver::tick(int64_t now_us) {
    if (attachment_)
        attachment_->lone_slowness.sample(callbacks_.is_own_application_bottleneck(now_us), now_us);
    const int64_t ping_interval_us = options_.hang_timeout_us / 4;
    if (is_active() && now_us - last_ping_us_ >= ping_interval_us) {
        last_ping_us_ = now_us;
        // The margin lets the lease clock keep running if the next Ping is somewhat late.
        constexpr int64_t kMarginUs = 5 * kTickUs;
        socket().ping(now_us, core_.can_accept_renewals() ? ping_interval_us + kMarginUs : 0);
    }
    log_.tick(now_us);
    if (attachment_) attachment_->track_step_progress(now_us);
    maybe_record_gap(now_us);
    if (attachment_)
        attachment_->initial_source.tick(group_, core_, snapshots_.is_loading(), now_us);
    ApplicationDriver::tick(now_us);
    check_store_ahead_of_ledger();
}

// A hung application can be replaced, and one that is loading is being repaired.
ApplicationStatus AttachedDriver::status_at(int64_t now_us) const {
    ApplicationStatus status = describe_session(now_us);
    if (outvoted_at_ && !store_.has_diverged() && status.state != AppState::hung &&
        status.state != AppState::loading) {
        status.state = AppState::diverged;
        status.reason = describe_outvoting(outvoted_at_);
    }
    return status;
}

ApplicationStatus AttachedDriver::describe_session(int64_t now_us) const {
    ApplicationStatus status;
    status.reason = crashes_.description();
    if (store_.has_diverged()) {
        status.state = AppState::diverged;
        status.reason = describe_divergence();
        return status;
    }
    if (!attachment_) {
        status.state = AppState::absent;
        const std::string& detail =
            version_refusal_.empty() ? crashes_.description() : version_refusal_;
        status.reason = "no application is attached" + (detail.empty() ? "" : "; " + detail);
        return status;
    }
    status.durable = snapshots_.releasable_index(
        std::min(store_.skip_gap(socket().durable()), socket().delivered_index()));
    status.is_checkpoint_overdue = checkpoints_.is_overdue();
    status.report = attachment_->report;
    const auto describe_current_step = [&] {
        const std::optional<ports::ApplicationStep> step = attachment_->read_current_step();
        return step ? "; it is processing " + describe_step(*step) : "";
    };
    const auto is_overdue = [&](int64_t since_us) {
        return since_us && now_us - std::max(since_us, attachment_->step_progress_us) >=
                               options_.hang_timeout_us;
    };
    if (is_overdue(socket().ping_sent_us())) {
        status.state = AppState::hung;
        status.reason = fmt::format("the application is not responding ({}){}",
                                    attachment_->process.name, describe_current_step());
    } else if (std::optional<ApplicationStatus> blocked = blocked_status()) {
        blocked->report = status.report;
        return *blocked;
    } else if (attachment_->has_missed_import) {
        status.state = AppState::failed;
        status.reason = fmt::format(
            "the application has existing data, but the group has confirmed writes without that "
            "data. If the group's data is correct, move this store aside. Otherwise, remove and "
            "add the group, and run 'assentctl group import {}'",
            group_);
    } else if (attachment_->awaits_import) {
        status.state = AppState::rejecting;
        status.awaits_import = true;
        status.reason = describe_pending_import(group_);
    } else if (is_overdue(socket().busy_since_us())) {
        status.state = AppState::slow;
        status.reason = fmt::format(
            "the application has not completed any pending work within the timeout ({}){}",
            attachment_->process.name, describe_current_step());
    } else if (is_master_ && attachment_->lone_slowness.is_reported(now_us)) {
        status.state = AppState::slow;
        status.reason = fmt::format("the application is much slower than those of other nodes ({})",
                                    attachment_->process.name);
    } else if (feed_.is_behind()) {
        status.state = AppState::behind;
        status.reason = fmt::format("the application is catching up; it has applied index {}",
                                    socket().applied());
    } else if (status.is_checkpoint_overdue) {
        status.reason = describe_overdue_checkpoint(socket().durable());
    }
    status.lacks_snapshots = !socket().supports_snapshots();
    return status;
}

}  // namespace assent::attached
