#include "daemon/assentd/store_rescue.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/quarantine_files.h"
#include "common/base/snapshot_file.h"
#include "daemon/assentd/quarantine.h"
#include "daemon/group/history.h"

namespace assent {

namespace {

// A large application can take minutes to prepare a snapshot.
constexpr std::chrono::minutes kMaxApplicationSilence(10);
// A failed attempt may have filled the disk, so attempts must be rare.
constexpr int64_t kRescueRetryDelayUs = 30'000'000;
// The maximum size of the writes that the application has received but not applied.
constexpr uint64_t kReplayWindowBytes = 1 << 20;
constexpr uint64_t kRescueSnapshotId = 1;
constexpr const char* kRescueInProgress =
    "this node has quarantined its data, and is saving the application's state with it";

// Thrown if the application responds that it cannot save its state.
class SaveRefusal : public Failure {
  public:
    using Failure::Failure;
};

void require_written(const Result<void>& result) {
    if (!result) throw Failure(result.error());
}

// Returns whether the ledger has all writes that follow the state of the application.
bool can_continue_store(ledger::Env& env, const PendingRescue& pending,
                        const ledger::OfflineLedger& ledger, const pb::Attach& attach) {
    const Index applied(attach.applied()),
        delivered(std::max(attach.applied(), attach.delivered()));
    const ClusterId cluster{attach.cluster_high(), attach.cluster_low()};
    const bool is_of_this_history =
        !delivered || cluster == ledger.cluster() ||
        std::ranges::any_of(ledger.configs(), [&](const EntryPtr& entry) {
            return entry->config->ancestor.cluster == cluster;
        });
    const bool was_invalid = pending.invalid_from && delivered >= pending.invalid_from;
    const Index complete = load_write_gap(env, pending.directory, ledger.id()).extend(applied);
    return ledger.cluster() && is_of_this_history && !was_invalid && delivered <= ledger.last() &&
           next(complete) >= ledger.first();
}

}  // namespace

StoreRescue::StoreRescue(std::string group, std::string state_dir, ledger::Env& env,
                         ports::Clients& clients, ReaderThread::PostFn post)
    : group_(std::move(group)), state_dir_(std::move(state_dir)), env_(env), clients_(clients),
      post_(post), thread_(std::move(post)) {}

StoreRescue::~StoreRescue() { abort("the group is being closed"); }

// ---- The loop's thread

// The group never replaces the store of an application that does not support snapshots.
bool StoreRescue::attach(const AttachingProcess& process, const pb::Attach& attach,
                         pb::AttachReply& reply) {
    if (is_finished_ || !process.permission_error.empty()) return false;
    if (!attach.snapshots() && !session_) return false;
    reply.set_invalidates_state(true);
    reply.set_reason(kRescueInProgress);
    if (session_ || raw_now_us() < next_attempt_us_) {
        reply.set_code(pb::BUSY);
        if (!session_) reply.set_reason(last_error_);
        return true;
    }
    reply.set_next(attach.applied() + 1);
    session_ = process.session;
    attach_ = attach;
    const std::lock_guard lock(mutex_);
    inbox_ = {};
    inbox_.applied = Index(attach.applied());
    return true;
}

void StoreRescue::activate() {
    is_thread_working_ = true;
    thread_.submit(0, [this]() -> std::function<void()> {
        std::string error;
        try {
            rescue();
        } catch (const Failure& failure) {
            error = failure.what();
        }
        return [this, error] { finish(error); };
    });
}

void StoreRescue::handle_message(const pb::FromApplication& message) {
    if (message.has_detach()) return abort("the application has detached");
    const std::lock_guard lock(mutex_);
    if (message.has_applied()) {
        inbox_.applied = std::max(inbox_.applied, Index(message.applied().index()));
    } else if (message.has_accept() || message.has_reject()) {
        inbox_.is_accepted = message.has_accept();
    } else if (message.has_snapshot_chunk()) {
        inbox_.chunk_bytes += std::max<size_t>(message.snapshot_chunk().data().size(), 1);
        if (inbox_.chunk_bytes <= Snapshots::kWindowBytes)
            inbox_.chunks.push_back(message.snapshot_chunk());
        else
            inbox_.error = "the application sent a snapshot chunk too early";
    } else if (message.has_snapshot_end()) {
        inbox_.end = message.snapshot_end();
    } else {
        return;
    }
    ++inbox_.message_count;
    inbox_changed_.notify_one();
}

void StoreRescue::handle_session_closed() {
    abort("the application has disconnected");
    if (!is_thread_working_) session_.reset();
}

void StoreRescue::abort(const std::string& reason) {
    const std::lock_guard lock(mutex_);
    if (inbox_.error.empty()) inbox_.error = reason;
    inbox_changed_.notify_one();
}

void StoreRescue::finish(const std::string& error) {
    is_thread_working_ = false;
    is_finished_ = error.empty();
    if (!is_finished_) {
        last_error_ = fmt::format(
            "cannot save the application's state with the quarantined data: {}. The application "
            "cannot attach until that succeeds, because its state may be the only copy of "
            "confirmed writes. To discard that state instead, remove the file {}{}",
            error, state_dir_, kPendingRescueFile);
        ASSENT_ERROR("group {}: {}", group_, last_error_);
        next_attempt_us_ = raw_now_us() + kRescueRetryDelayUs;
    }
    clients_.close(*std::exchange(session_, std::nullopt), pb::BUSY,
                   is_finished_ ? "the application must attach again to receive the group's state"
                                : last_error_);
}

// ---- The rescue's thread

void StoreRescue::rescue() {
    const std::optional<PendingRescue> pending = load_pending_rescue(state_dir_);
    if (!pending) return;
    std::optional<ledger::OfflineLedger> ledger;
    const auto check_abort = [this] { await([](Inbox&) { return true; }); };
    try {
        ledger.emplace(env_, pending->directory, check_abort);
    } catch (const Failure& failure) {
        check_abort();
        if (failure.exit_code() == ledger::OfflineLedger::kExitLocked) throw;
        ASSENT_WARNING("group {}: cannot read the quarantined ledger: {}", group_, failure.what());
    }
    const std::string path = pending->directory + kRescuedStoreFile;
    if (ledger && can_continue_store(env_, *pending, *ledger, attach_)) {
        replay(*ledger);
        save(path, &*ledger);
    } else if (attach_.applied()) {
        // A state machine refuses to save a checkpoint whose replay it cannot complete. Retrying
        // would keep this node out of service, and could never produce a current state.
        try {
            save(path, nullptr);
        } catch (const SaveRefusal& refusal) {
            ASSENT_ERROR(
                "group {}: the application's state will be replaced without a copy, because the "
                "quarantined ledger does not continue it and {}",
                group_, refusal.what());
        }
    }
    finish_pending_rescue(env_, state_dir_);
}

void StoreRescue::replay(const ledger::OfflineLedger& ledger) {
    const auto find_history = [&](Index index) {
        return find_history_id(ledger.configs(), ledger.directives(), index, ledger.cluster());
    };
    pb::ToApplication joined;
    joined.mutable_joined()->set_cluster_high(ledger.cluster().high);
    joined.mutable_joined()->set_cluster_low(ledger.cluster().low);
    joined.mutable_joined()->set_history_high(find_history(ledger.last()).high);
    joined.mutable_joined()->set_history_low(find_history(ledger.last()).low);
    send(std::move(joined));

    Index last_sent;
    uint64_t unapplied_bytes = 0;
    const auto await_applied = [&] {
        await([&](Inbox& inbox) { return inbox.applied >= last_sent; });
        unapplied_bytes = 0;
    };
    ledger.read_entries(Index(attach_.applied()), [&](const EntryPtr& entry) {
        const std::vector<uint32_t> steps =
            find_skipped_steps(ledger.directives(), entry->index, ledger.last());
        const bool is_write = entry->kind == EntryKind::write;
        const bool is_wanted = attach_.wants_members() ? is_for_application(entry->kind) : is_write;
        if (!is_wanted || ledger.is_cancelled(entry->index) || std::ranges::contains(steps, 0u))
            return;
        pb::ToApplication message;
        // An application can be required to apply only a write that it or a quorum has accepted.
        if (is_write && entry->index > ledger.last_promised()) {
            await_applied();
            if (!prepare(*entry)) {
                message.mutable_cancel()->set_index(entry->index.value);
                message.mutable_cancel()->set_reason("the application has rejected the write");
                return send(std::move(message));
            }
        }
        pb::ToApplication::Confirm& confirm = *message.mutable_confirm();
        confirm.set_index(entry->index.value);
        confirm.set_epoch(entry->epoch.value);
        confirm.set_fencing_number(entry->fencing_number);
        confirm.set_history_high(find_history(entry->index).high);
        confirm.set_history_low(find_history(entry->index).low);
        confirm.mutable_skipped_steps()->Add(steps.begin(), steps.end());
        attached::copy_contents(*entry, confirm);
        send(std::move(message));
        last_sent = entry->index;
        unapplied_bytes += accounted_bytes(*entry);
        if (unapplied_bytes >= kReplayWindowBytes) await_applied();
    });
    await_applied();
}

// Returns whether the application accepts the write.
bool StoreRescue::prepare(const Entry& entry) {
    pb::ToApplication message;
    pb::ToApplication::Prepare& prepare = *message.mutable_prepare();
    prepare.set_index(entry.index.value);
    prepare.set_prepare_token(entry.index.value);
    prepare.set_epoch(entry.epoch.value);
    attached::encode_write(entry, *prepare.add_writes());
    send(std::move(message));
    std::optional<bool> is_accepted;
    await([&](Inbox& inbox) {
        is_accepted = std::exchange(inbox.is_accepted, std::nullopt);
        return is_accepted.has_value();
    });
    return is_accepted == true;
}

void StoreRescue::save(const std::string& path, const ledger::OfflineLedger* replayed) {
    SnapshotWriter writer(path, group_);
    require_written(writer.open());
    pb::ToApplication request;
    request.mutable_snapshot_save()->set_id(kRescueSnapshotId);
    request.mutable_snapshot_save()->set_chunk_bytes(Snapshots::kChunkBytes);
    request.mutable_snapshot_save()->set_window_bytes(Snapshots::kWindowBytes);
    send(std::move(request));
    std::optional<pb::SnapshotEnd> end;
    Index applied;
    while (!end) {
        std::deque<pb::SnapshotChunk> chunks;
        await([&](Inbox& inbox) {
            chunks.swap(inbox.chunks);
            inbox.chunk_bytes = 0;
            end = inbox.end;
            applied = inbox.applied;
            return end || !chunks.empty();
        });
        for (const pb::SnapshotChunk& chunk : chunks) {
            if (chunk.offset() != writer.header().bytes)
                throw Failure("the application sent a snapshot chunk out of order");
            require_written(writer.append(chunk.data()));
        }
        pb::ToApplication ack;
        ack.mutable_snapshot_ack()->set_id(kRescueSnapshotId);
        ack.mutable_snapshot_ack()->set_bytes(writer.header().bytes);
        send(std::move(ack));
    }
    if (end->code() != pb::DONE) {
        const std::string reason = "the application could not save its state: " + end->reason();
        if (end->code() == pb::BUSY) throw SaveRefusal(reason);
        throw Failure(reason);
    }
    if (end->bytes() != writer.header().bytes || (replayed && Index(end->index()) < applied))
        throw Failure("the application's snapshot has the wrong size or index");
    const ClusterId cluster =
        replayed ? replayed->cluster() : ClusterId{attach_.cluster_high(), attach_.cluster_low()};
    require_written(writer.finish(cluster.high, cluster.low,
                                  replayed ? replayed->last().value : end->index(),
                                  replayed ? replayed->history() : SnapshotHistory()));
    if (const auto header = SnapshotReader().open(path); !header) throw Failure(header.error());
    ASSENT_NOTICE("group {}: saved the application's state at index {} in {}", group_,
                  writer.header().index, path);
}

// The loop runs these functions before finish(), so the session is still the same.
void StoreRescue::send(pb::ToApplication&& message) {
    post_(lifetime_.wrap([this, message = std::move(message)] {
        clients_.send(*session_, pb::ToApplication(message));
    }));
}

void StoreRescue::await(const std::function<bool(Inbox&)>& is_ready) {
    std::unique_lock lock(mutex_);
    while (inbox_.error.empty()) {
        if (is_ready(inbox_)) return;
        const uint64_t count = inbox_.message_count;
        const auto has_changed = [&] {
            return inbox_.message_count != count || !inbox_.error.empty();
        };
        if (!inbox_changed_.wait_for(lock, kMaxApplicationSilence, has_changed))
            throw Failure("the application has not responded for ten minutes");
    }
    throw Failure(inbox_.error);
}

}  // namespace assent
