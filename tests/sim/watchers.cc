#include "watchers.h"

#include <algorithm>
#include <utility>

#include "consensus/core/digest.h"
#include "consensus/core/text.h"

namespace assent::sim {

Watchers::Watchers(World& world, Sessions& sessions, uint32_t watchers)
    : world_(world), sessions_(sessions), watchers_(watchers) {}

void Watchers::start() {
    for (size_t watcher_index = 0; watcher_index < watchers_.size(); ++watcher_index)
        watch_later(watcher_index);
}

void Watchers::watch_later(size_t watcher_index) {
    world_.schedule().after(world_.random().between(1'000, 500'000),
                            [this, watcher_index] { watch(watcher_index); });
}

void Watchers::use_full_window() {
    full_window_ = true;
    for (size_t watcher_index = 0; watcher_index < watchers_.size(); ++watcher_index) {
        if (!watchers_[watcher_index].session) continue;
        sessions_.drop(std::exchange(watchers_[watcher_index].session, 0));
        watch_later(watcher_index);
    }
}

void Watchers::watch(size_t watcher_index) {
    Watcher& watcher = watchers_[watcher_index];
    const auto lost = [this, watcher_index] {
        watchers_[watcher_index].session = 0;
        watch_later(watcher_index);
    };
    Sessions::Callbacks callbacks;
    // A reply means that the daemon ended the watch, for example because of a limit or a read
    // error.
    callbacks.reply = [this, watcher_index, lost](const pb::Reply& reply) {
        handle_end(watchers_[watcher_index], reply);
        sessions_.drop(watchers_[watcher_index].session);
        lost();
    };
    callbacks.watched = [this, watcher_index](const pb::Watched& watched) {
        handle_watched(watcher_index, watched);
    };
    callbacks.lost = lost;
    watcher.session = sessions_.open(world_.any_node(), std::move(callbacks));
    if (!watcher.session) return watch_later(watcher_index);
    pb::Request request;
    request.set_id(watcher.request = ++requests_);
    watcher.started_us = world_.schedule().now();
    request.mutable_watch()->set_from(watcher.has_position ? next(watcher.last_index).value : 0);
    *request.mutable_watch()->mutable_after() = watcher.point;
    if (watcher.has_position) request.mutable_watch()->set_seen_from(watcher.seen_from.value);
    if (!full_window_ && world_.random().one_in(2))
        request.mutable_watch()->set_window_bytes(uint32_t(world_.random().between(1, 5'000)));
    sessions_.send_request(watcher.session, request);
}

// Makes the watcher start from scratch if the ledger no longer has its position.
void Watchers::handle_end(Watcher& watcher, const pb::Reply& reply) {
    if (reply.code() != pb::NO_SUCH_KEY) return;
    // fail() ignores this once the world has lost confirmed writes.
    if (reply.reason().starts_with("the history changed") && !world_.had_forced_recovery())
        world_.fail(FailureKind::safety,
                    "a watch ends although nothing was lost: " + reply.reason());
    watcher.has_position = false;
    watcher.point.Clear();
}

// Returns whether some ledger proves that `next` does not continue what the watcher has seen.
// Unlike find_mismatch(), this also holds after confirmed writes were lost.
bool Watchers::has_changed_history(const Watcher& watcher, const pb::HistoryPoint& next) {
    if (!watcher.has_position || !watcher.point.digest() || !next.digest()) return false;
    for (NodeId n : world_.all_nodes()) {
        if (!world_.node(n).is_running()) continue;
        const Replica& replica = world_.node(n).replica();
        const std::optional<Position> later = replica.position_at(Index(next.index()));
        const std::optional<Position> earlier = replica.position_at(Index(watcher.point.index()));
        if (later && earlier && later->digest == next.digest() &&
            !digests_agree(earlier->digest, watcher.point.digest()))
            return true;
    }
    return false;
}

bool Watchers::is_any_beyond(Index end) const {
    return std::any_of(watchers_.begin(), watchers_.end(), [end](const Watcher& watcher) {
        return watcher.has_position && watcher.last_index > end;
    });
}

void Watchers::handle_watched(size_t watcher_index, const pb::Watched& watched) {
    Watcher& watcher = watchers_[watcher_index];
    if (watched.point_only()) return;
    if (has_changed_history(watcher, watched.point()))
        return world_.fail_divergence(
            fmt::format("a watch continues in another history after index {}",
                        watcher.last_index.value));
    if (const std::string mismatch = find_mismatch(watcher, watched); !mismatch.empty())
        return world_.fail(FailureKind::safety, fmt::format("I8: a watcher at index {} received {}",
                                                            watcher.last_index.value, mismatch));
    received_writes_ += uint64_t(watched.writes_size());
    watcher.last_index = Index(watched.upto());
    if (!std::exchange(watcher.has_position, true)) watcher.seen_from = next(watcher.last_index);
    watcher.point = watched.point();
    if (world_.random().one_in(50)) {
        sessions_.drop(watcher.session);
        watcher.session = 0;
        return watch_later(watcher_index);
    }
    pb::ClientFrame frame;
    frame.mutable_watch_ack()->set_id(watcher.request);
    frame.mutable_watch_ack()->set_upto(watched.upto());
    sessions_.send_frame(watcher.session, frame);
}

bool Watchers::all_at(Index last_index) const {
    return std::all_of(watchers_.begin(), watchers_.end(), [last_index](const Watcher& watcher) {
        return watcher.has_position && watcher.last_index == last_index;
    });
}

std::string Watchers::describe_positions() const {
    std::string all;
    for (const Watcher& watcher : watchers_) {
        all += fmt::format("\n    a watcher is at index {}", watcher.last_index.value);
        all += !watcher.session
                   ? ", and has no session"
                   : fmt::format(", from node {}, request {}",
                                 sessions_.node_of(watcher.session).value, watcher.request);
    }
    return all;
}

// Compares a frame with the decided entries. Returns the mismatch or an empty string.
std::string Watchers::find_mismatch(const Watcher& watcher, const pb::Watched& watched) const {
    const Index last_index(watched.upto());
    const std::string frame_text = fmt::format("a frame up to index {}", last_index.value);
    if (last_index > world_.cluster().decided()) return frame_text + ", which is not decided";
    if (!watcher.has_position)
        return watched.writes_size()
                   ? frame_text + " with writes before its starting index was known"
                   : "";
    if (last_index < watcher.last_index) return frame_text;
    int at = 0;
    for (Index i = next(watcher.last_index); i <= last_index; i = next(i)) {
        const Entry& entry = *world_.cluster().decided(i);
        if (entry.kind != EntryKind::write || world_.cluster().is_cancelled(i)) continue;
        if (at == watched.writes_size() || watched.writes(at).index() != i.value ||
            watched.writes(at).data() !=
                kv::redact_secrets(entry.data, std::bit_not<uint64_t>()).value_or(entry.data))
            return fmt::format("{} without the write at {}, or with unexpected writes before it",
                               frame_text, i.value);
        ++at;
    }
    return at == watched.writes_size() ? "" : frame_text + " with cancelled or duplicate writes";
}

}  // namespace assent::sim
