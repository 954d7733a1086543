#include "daemon/group/driver/application_driver.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "consensus/core/text.h"
#include "daemon/group/history.h"

namespace assent {

ApplicationDriver::ApplicationDriver(std::string group, const DecidedEntryCache& cache,
                                     const Ports& ports, Core& core, DriverCallbacks& callbacks,
                                     uint64_t read_bytes)
    : group_(std::move(group)), cache_(cache), ports_(ports), core_(core), callbacks_(callbacks),
      feed_(cache, std::make_shared<FeedReader>(ports.ledger, ports::Reader::application),
            {.read_bytes = read_bytes}),
      snapshots_(ports.clients,
                 [this](pb::ToApplication&& message) {
                     if (ApplicationSession* target = session()) target->send(std::move(message));
                 }),
      replay_end_index_(cache.last()) {}

void ApplicationDriver::persist(Update& update, Index, int64_t now_us) {
    if (update.persist) callbacks_.submit_to_ledger(std::move(*update.persist), now_us);
}

void ApplicationDriver::attach(const AttachingProcess&, const pb::Attach&, pb::AttachReply& reply) {
    reply.set_code(pb::BAD_CONFIGURATION);
    reply.set_reason(
        fmt::format("cannot attach: group {0} uses the built-in application {1}. To use your own "
                    "application, set assent.{0}.application to attached",
                    group_, kind()));
}

// ---- The validity of the state

// A local read may be stale. It must not see a state that the group never had, or an empty state
// from which the client would conclude that existing data is missing.
Result<void> ApplicationDriver::check_state() const {
    if (std::string divergence = describe_divergence(); !divergence.empty())
        return Error{divergence};
    if (core_.availability().reason.code == ReasonCode::master_diverged)
        return Error{
            "this node's ledger has a different history than the master's. Read from another "
            "node, and see 'assentctl status'"};
    if (snapshots_.is_loading())
        return Error{
            "this node's store is loading a snapshot. Try again, or read from another node"};
    if (needs_snapshot()) {
        return Error{
            "this node's store is waiting for a snapshot. Read from another node. If a restore "
            "was interrupted, run it again"};
    }
    if (is_catching_up_ || !cache_.last())
        return Error{
            "this node's store has not received the group's data yet. Try again, or read from "
            "another node"};
    return {};
}

void ApplicationDriver::finish_catch_up() {
    is_catching_up_ = false;
    replay_end_index_ = cache_.last();
}

// ---- Delivery of decided entries

bool ApplicationDriver::needs_snapshot() const {
    return session() && next(session()->delivered_index()) < core_.first();
}

void ApplicationDriver::deliver_decided_entries() {
    if (feed_.is_caught_up()) return;
    ApplicationSession& target = *session();
    const int64_t now_us = ports_.clock.raw_us();
    const Index withheld = core_.first_withheld_index();
    while (target.can_deliver()) {
        const DecidedEntry* decided = feed_.front();
        if (!decided || (withheld && decided->entry->index >= withheld)) return;
        if (target.is_interested_in(decided->entry->kind) && !decided->cancel) {
            if (!admit_write(decided->entry->index)) return;
            apply_timer_.start(decided->entry->index, now_us);
        }
        target.deliver(*decided, now_us);
        feed_.pop();
    }
}

// The application may have applied entries that this node has not yet seen decided. Those entries
// are reported to the core later, as they are decided.
void ApplicationDriver::report_attached() {
    apply_timer_.timed_index = prepare_timer_.timed_index = Index();
    replay_end_index_ = cache_.last();
    reported_applied_index_ = std::min(session()->applied(), cache_.last());
    core_.run(event::ApplicationAttached{reported_applied_index_, core_.first()});
    // Requests may be waiting for entries that this application has already applied.
    callbacks_.on_applied(reported_applied_index_, {});
}

bool ApplicationDriver::report_applied(const std::vector<AppliedResult>& results) {
    const Index applied = std::min(session()->applied(), cache_.last());
    if (applied <= reported_applied_index_) return false;
    reported_applied_index_ = applied;
    if (apply_timer_.timed_index && apply_timer_.timed_index <= applied)
        apply_timer_.stop(ports_.clock.raw_us());
    core_.run(event::Applied{applied});
    callbacks_.on_applied(applied, results);
    return true;
}

// ---- Snapshots

void ApplicationDriver::save_snapshot(const Snapshots::Client& client) {
    if (!snapshots_.ensure_idle(client)) return;
    deliver_batched_entries();
    const Refusal refusal =
        needs_snapshot()
            ? Refusal{pb::BUSY, "the local application is waiting for a snapshot from another node"}
            : check_save();
    if (refusal.code != pb::DONE) return snapshots_.refuse(client, refusal.code, refusal.reason);
    session()->begin_save();
    snapshots_.save(client);
}

void ApplicationDriver::restore_snapshot(const Snapshots::Client& client,
                                         const Snapshots::Restore& restore) {
    if (!snapshots_.ensure_idle(client)) return;
    if (const auto fits = check_snapshot_version(restore.point.application_version()); !fits)
        return snapshots_.refuse(client, restore.is_trial ? pb::BAD_REQUEST : pb::BAD_CONFIGURATION,
                                 fits.error());
    if (restore.is_trial) {
        if (!can_test_snapshots())
            return snapshots_.refuse(client, pb::NEEDS_FORCE,
                                     session() ? "the application cannot test a snapshot"
                                               : "no application is attached on this node");
        snapshots_.restore(client, restore);
        return snapshots_.begin_load(ports_.ledger, Index());
    }
    Snapshots::Restore adjusted_restore = restore;
    Refusal refusal = check_restore(adjusted_restore);
    // There is no point in waiting for the snapshot's index if the history is known to differ.
    if (refusal.code == pb::DONE ||
        (refusal.code == pb::BUSY && restore.cluster == core_.cluster())) {
        if (Refusal history_refusal = check_snapshot_history(restore);
            history_refusal.code != pb::DONE)
            refusal = std::move(history_refusal);
    }
    if (refusal.code != pb::DONE) return snapshots_.refuse(client, refusal.code, refusal.reason);
    if (!restore.is_open_ended && next(restore.index) < core_.first()) {
        return snapshots_.refuse(
            client, pb::BAD_CONFIGURATION,
            fmt::format(
                "the snapshot has index {}, but this node's ledger begins at {}. Save a newer "
                "snapshot on another node. Alternatively, if another node has the group's data, "
                "start with an empty store, which will be repopulated automatically",
                restore.index, core_.first()));
    }
    snapshots_.restore(client, adjusted_restore);
    deliver_batched_entries();
}

ApplicationDriver::Refusal ApplicationDriver::check_snapshot_history(
    const Snapshots::Restore& restore) const {
    if (!restore.point.index()) return {};
    if (match_history(core_, cache_.last(), restore.point) == HistoryMatch::different) {
        return {pb::BAD_CONFIGURATION,
                fmt::format(
                    "the snapshot belongs to another history: the group's entries up to index {} "
                    "differ from the entries that the snapshot is based on. This happens after a "
                    "restore from backup. Save a new snapshot on another node. To return the whole "
                    "cluster to this snapshot, run 'assentctl restore'",
                    restore.index)};
    }
    if (!has_same_skips(core_, restore.point)) {
        return {pb::BAD_CONFIGURATION,
                "the snapshot and this node's ledger differ in the writes that were skipped with "
                "'assentctl repair skip'. Save a new snapshot on another node"};
    }
    // The entry need not be decided yet, because deciding it may require the restored application.
    if (ledger_contains(core_, restore.point)) return {};
    return {pb::BUSY,
            fmt::format("this node's ledger does not contain the snapshot's last entry (index "
                        "{}). Try again when the node has caught up. If the node has already "
                        "caught up, the snapshot cannot be used, because it belongs to a history "
                        "that was lost in a restore from backup",
                        restore.index)};
}

bool ApplicationDriver::pause_for_restore() {
    const ApplicationSession& current_session = *session();
    if (!snapshots_.pending_restore() || !current_session.supports_snapshots())
        return snapshots_.is_loading();
    if (current_session.applied() == current_session.delivered_index())
        snapshots_.begin_load(ports_.ledger, current_session.durable());
    return true;
}

Result<void> ApplicationDriver::handle_snapshot_message(const pb::FromApplication& message) {
    switch (message.what_case()) {
        case pb::FromApplication::kSnapshotChunk:
            return snapshots_.handle_saved_chunk(message.snapshot_chunk());
        case pb::FromApplication::kSnapshotEnd: return handle_snapshot_end(message.snapshot_end());
        case pb::FromApplication::kSnapshotAck:
            return snapshots_.handle_load_ack(message.snapshot_ack());
        default: return handle_snapshot_loaded(message.snapshot_loaded());
    }
}

// After a restart of the daemon, the application may have applied entries that the daemon has not
// yet seen confirmed. A snapshot that contains such entries is refused with BUSY.
Result<void> ApplicationDriver::handle_snapshot_end(pb::SnapshotEnd end) {
    const Index index(end.index());
    if (end.code() == pb::DONE && index > session()->delivered_index() &&
        index <= core_.durable()) {
        end.set_code(pb::BUSY);
        end.set_reason(
            fmt::format("the application's state is at index {}, which is not yet confirmed on "
                        "this node; try again later",
                        index));
    }
    pb::HistoryPoint point = make_snapshot_point(core_, session()->last_equivalent_index(index));
    point.set_application_version(snapshot_version());
    return snapshots_.handle_save_end(end, session()->delivered_index(), point);
}

Result<void> ApplicationDriver::handle_snapshot_loaded(
    const pb::FromApplication::SnapshotLoaded& message) {
    using enum Snapshots::LoadResult;
    const Snapshots::LoadResult result = snapshots_.handle_load_result(message);
    if (snapshots_.current_restore().is_trial && (result == done || result == failed)) {
        snapshots_.finish_restore(result == done ? pb::DONE : pb::BAD_REQUEST, message.reason());
        return {};
    }
    switch (result) {
        case stale: break;
        case protocol_error:
            return Error{
                "the application reported loading a snapshot that was not completely sent"};
        case done: {
            const Index index = snapshots_.current_restore().index;
            ASSENT_NOTICE(
                "group {}: the application has loaded a snapshot and is resuming from index {}",
                group_, index.value);
            session()->restart(index);
            feed_.restart(next(index));
            on_loaded(index);
            snapshots_.finish_restore(pb::DONE, "");
            break;
        }
        case failed:
            snapshots_.finish_restore(pb::OTHER_ERROR,
                                      "the application could not load the snapshot: " +
                                          message.reason());
            on_load_failed();
    }
    return {};
}

// ---- Health

void ApplicationDriver::Stopwatch::start(Index index, int64_t now_us) {
    if (timed_index) return;
    timed_index = index;
    since_us = now_us;
}

void ApplicationDriver::Stopwatch::stop(int64_t now_us) {
    timed_index = Index();
    latencies.add(now_us - since_us, now_us);
}

const Latencies& ApplicationDriver::latencies(int64_t now_us) const {
    const bool prepare_is_slower = prepare_timer_.latencies.recent_percentiles(now_us).p50_us >
                                   apply_timer_.latencies.recent_percentiles(now_us).p50_us;
    return prepare_is_slower ? prepare_timer_.latencies : apply_timer_.latencies;
}

void ApplicationDriver::tick(int64_t now_us) {
    constexpr int64_t kReadRetryUs = 1'000'000;
    snapshots_.tick(now_us);
    if (!feed_.last_read() && now_us - last_retry_us_ >= kReadRetryUs) {
        last_retry_us_ = now_us;
        ASSENT_ERROR("group {}: cannot read ledger entries for the application: {}", group_,
                     feed_.last_read().error());
        feed_.retry();
    }
    report_health(now_us);
}

void ApplicationDriver::report_health(int64_t now_us) {
    const AppState state = status_at(now_us).state;
    const AppState core_state = state_for_core(state);
    if (std::exchange(reported_state_, core_state) == core_state) return;
    ASSENT_LOG(log_level(), "group {}: the application is {}", group_, to_string(state));
    core_.run(event::ApplicationStateChanged{core_state});
}

std::optional<ApplicationStatus> ApplicationDriver::blocked_status() const {
    const Index durable = snapshots_.releasable_index(session()->durable());
    if (needs_snapshot()) {
        return ApplicationStatus{
            AppState::loading,
            "the application needs a snapshot from another node, because its state is invalid or "
            "the ledger no longer contains the entries needed to catch up. If a restore was "
            "interrupted, run it again. If no node has a snapshot, see 'No replica has a valid "
            "state' in the runbook",
            durable};
    }
    if (snapshots_.is_loading())
        return ApplicationStatus{AppState::loading, "the application is loading a snapshot",
                                 durable};
    if (feed_.last_read()) return {};
    return ApplicationStatus{AppState::failed,
                             "cannot read ledger entries for the application: " +
                                 feed_.last_read().error(),
                             durable};
}

}  // namespace assent
