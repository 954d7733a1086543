#include "daemon/group/watches/watches.h"

#include <algorithm>
#include <iterator>

#include "common/codec/member_table.h"
#include "consensus/core/digest.h"
#include "consensus/core/text.h"
#include "daemon/group/messages.h"

namespace assent {

namespace {

// Fixed overhead in bytes that is charged against the window for each frame and write, on top of
// the size of its data.
constexpr uint64_t kFrameCost = 64;
constexpr uint64_t kWriteCost = 64;
constexpr unsigned kMaxReadFailures = 20;
// The per-session queue limit is divided by 1 + (number of watches / kWatchesPerQueueReduction).
constexpr size_t kWatchesPerQueueReduction = 4;
constexpr uint64_t kCancelCheckBytes = 64 << 10;
constexpr int64_t kHistoryEndIntervalUs = 1'000'000;

uint64_t window_cost(const DecidedEntry& decided) {
    return decided.entry->kind == EntryKind::write && !decided.cancel
               ? kWriteCost + decided.entry->data.size()
               : 0;
}

void add_change(pb::Watched& watched, const Entry& entry) {
    const pb::MemberTable table = wire::decode_change(entry.data);
    if (table.changed_index() != entry.index.value) return;
    pb::MemberTable& change = *watched.add_changes();
    change.set_changed_index(entry.index.value);
    *change.mutable_left() = table.left();
    for (const pb::GroupMember& member : table.members()) {
        if (member.join_index() == entry.index.value) *change.add_members() = member;
    }
}

void extend_horizon(Position& horizon, const Entry& entry) {
    if (entry.index >= horizon.index) horizon = entry.position();
}

}  // namespace

// The client's secret is hashed, so that a watcher can identify the writer but cannot write as it.
// Recent hashes are cached, because most writes come from few clients.
void Watches::add_write(pb::Watched& watched, const Entry& entry) {
    pb::WatchedWrite& write = *watched.add_writes();
    write.set_index(entry.index.value);
    write.set_epoch(entry.epoch.value);
    write.mutable_client()->set_creation_index(entry.client.creation_index.value);
    auto& [client, client_hash] = client_hashes_[entry.client.random % client_hashes_.size()];
    if (client != entry.client.random) {
        client = entry.client.random;
        client_hash = options_.one_way_hash(client);
    }
    write.mutable_client()->set_random(client_hash);
    write.set_sequence(entry.sequence);
    if (entry.stamp) {
        write.set_time_us(entry.stamp->time_us);
        write.set_principal(entry.stamp->principal);
    }
    const auto visible_data = driver_.redact_secrets(entry.data, options_.one_way_hash);
    write.set_data(visible_data ? *visible_data : entry.data);
}

// ---- Starting and ending watches

void Watches::start_watch(uint64_t session, const pb::Request& request) {
    const Key key(session, request.id());
    const Index from(request.watch().from());
    const ports::User user = ports_.clients.user_of(session);
    const Result<void> admitted = check_limits(session, user);
    // Request IDs are unique within a session, so this creates a new watch.
    Watch& watch = watches_[key];
    watch.user = user.name;
    watch.number = ++last_watch_number_;
    watch.window =
        request.watch().window_bytes()
            ? std::min<uint64_t>(request.watch().window_bytes(), options_.max_window_bytes)
            : options_.window_bytes;
    if (!admitted) return end_watch(key, pb::BUSY, admitted.error());
    if (request.watch().has_key_prefix()) {
        if (!driver_.find_effect(Index()))
            return end_watch(key, pb::BAD_REQUEST,
                             "cannot watch keys, because the group is not a key-value store. Watch "
                             "its writes instead, for example with 'assentctl watch --raw'");
        watch.key_changes.emplace(driver_, request.watch().key_prefix());
    }
    const Index first = from ? from : next(cache_.last());
    const uint64_t min_read_bytes = std::min<uint64_t>(options_.read_bytes, 4096);
    watch.feed.emplace(cache_, reader_,
                       FeedOptions{first,
                                   std::clamp(watch.window, min_read_bytes, options_.read_bytes),
                                   [this] { return last_possible_cancel(); },
                                   [this, key, &watch] { handle_read(key, watch); }});
    needs_flush_ = true;
    watch.wants_history_points = request.watch().has_after();
    watch.resume_point = request.watch().after();
    if (watch.resume_point.index()) {
        watch.horizon.index = Index(watch.resume_point.index());
        watch.horizon.epoch = Epoch(watch.resume_point.epoch());
        watch.horizon.digest = watch.resume_point.digest();
        if (driver_.traits().can_reject_writes)
            watch.seen_from = Index(request.watch().seen_from());
        if (watch.seen_from && watch.seen_from < from)
            watch.cancel_check_index = next(watch.horizon.index);
        watch.is_verified = false;
        has_unverified_watches_ = true;
    } else if (!from || (watch.wants_history_points && from > Index(1))) {
        send_start(key, watch, bool(from));
    }
}

// Reports where the watch starts, so that the client can resume from there if it loses its session
// before the first write.
void Watches::send_start(const Key& key, Watch& watch, bool point_only) {
    const Index start = std::min(prior(watch.next()), cache_.last());
    pb::Watched watched;
    if (watch.wants_history_points)
        *watched.mutable_point() = with_cluster_id(core_, history_point(core_, start));
    if (point_only) {
        watched.set_point_only(true);
        return ports_.clients.send(key.first, key.second,
                                   std::make_shared<std::string>(watched.SerializeAsString()));
    }
    watched.set_upto(start.value);
    send(key, watch, std::make_shared<std::string>(watched.SerializeAsString()), 0);
}

// ---- Resuming a watch in the same history

HistoryMatch Watches::match_resume_point(const Watch& watch) const {
    // A CANCEL entry that has determined a write's outcome is final, even if the CANCEL entry
    // itself has not been decided yet.
    const bool is_final = watch.resume_point.index() <= cache_.delivered().stored.value &&
                          ledger_contains(core_, watch.resume_point);
    const HistoryMatch match =
        is_final ? HistoryMatch::same : match_history(core_, cache_.last(), watch.resume_point);
    if (match != HistoryMatch::same) return match;
    // Compare the cluster IDs too, because a cluster that was bootstrapped from a snapshot has no
    // digests for the entries in that snapshot.
    return digests_agree(watch.resume_point.cluster(), with_cluster_id(core_, {}).cluster())
               ? HistoryMatch::same
               : HistoryMatch::different;
}

// Starts the watches whose resume point matches the decided history, and ends those whose resume
// point contradicts it.
void Watches::verify_resume_points() {
    if (!std::exchange(has_unverified_watches_, false)) return;
    std::vector<Key> contradicted_watches;
    for (auto& [key, watch] : watches_) {
        if (watch.is_verified) continue;
        switch (match_resume_point(watch)) {
            case HistoryMatch::same: watch.is_verified = true; break;
            case HistoryMatch::different: contradicted_watches.push_back(key); break;
            case HistoryMatch::undetermined: has_unverified_watches_ = true; break;
        }
    }
    for (const Key& key : contradicted_watches) end_watch_on_history_change(key);
}

// Searches the ledger for a CANCEL entry that contradicts what the watch has already reported.
//
// A matching digest does not prove that the outcomes match, because a CANCEL comes after the write
// that it cancels. If a backup contained a write but not its outcome, the restored cluster decides
// the write again. The resume point covers every CANCEL that the watch has relied on, so a later
// CANCEL of a reported write is a contradiction.
void Watches::read_cancels(const Key& key, Watch& watch) {
    if (watch.cancel_check_ticket) return;
    watch.cancel_check_ticket = reader_->enqueue([this, key, &watch] {
        const auto check = [this, key, &watch](const Result<std::vector<EntryPtr>>& entries) {
            check_cancels(key, watch, entries);
        };
        ports_.ledger.read(ports::Reader::watchers, watch.cancel_check_index,
                           last_possible_cancel(), kCancelCheckBytes, reader_->complete(check));
    });
}

void Watches::check_cancels(const Key& key, Watch& watch,
                            const Result<std::vector<EntryPtr>>& entries) {
    watch.cancel_check_ticket.reset();
    if (!entries) return handle_read_error(key, watch, entries.error());
    if (entries->empty())
        return handle_read_error(key, watch,
                                 fmt::format("the ledger has no entry {}",
                                             watch.cancel_check_index));
    watch.read_failure_count = 0;
    needs_flush_ = true;
    for (const EntryPtr& entry : *entries) {
        const Index cancelled = entry->kind == EntryKind::cancel ? entry->cancel.index : Index();
        const bool cancels_reported_write =
            cancelled >= watch.seen_from && cancelled < watch.next();
        const bool history_differs = entry->index == next(watch.horizon.index) &&
                                     !extends_digest(watch.resume_point.digest(), *entry);
        if (cancels_reported_write || history_differs) return end_watch_on_history_change(key);
        // Once an entry announces that the reported writes are decided, no later CANCEL can refer
        // to them.
        if (next(entry->announced.confirm) >= watch.next()) {
            watch.cancel_check_index = Index();
            return;
        }
        watch.cancel_check_index = next(entry->index);
    }
}

// Returns the highest index at which there can be a CANCEL of a decided write. After a restart, the
// stored index on which earlier decisions were based is unknown, so every CANCEL in the ledger must
// be considered.
Index Watches::last_possible_cancel() const {
    return std::max(cache_.delivered().stored, core_.durable());
}

// A client can be ahead of this node because the node lags, or because confirmed entries were lost.
// Only the master can distinguish the two cases.
void Watches::handle_history_end(const pb::Reply& reply) {
    const uint64_t last_covered_watch = std::exchange(last_watch_at_history_request_, 0);
    next_history_request_us_ = ports_.clock.raw_us() + kHistoryEndIntervalUs;
    if (reply.code() != pb::DONE) return;
    std::vector<Key> watches_beyond_end;
    for (const auto& [key, watch] : watches_) {
        if (!watch.is_verified && watch.number <= last_covered_watch &&
            watch.resume_point.index() > reply.index())
            watches_beyond_end.push_back(key);
    }
    for (const Key& key : watches_beyond_end) end_watch_on_history_change(key);
}

void Watches::end_watch_on_history_change(const Key& key) {
    const auto found = watches_.find(key);
    if (found == watches_.end()) return;
    const Index point(found->second.resume_point.index());
    if (point < core_.first() && !core_.position_at(point)) return end_compacted_watch(key);
    end_watch(
        key, pb::NO_SUCH_KEY,
        fmt::format("the history changed: the group's entries up to index {} no longer match those "
                    "that this watch has seen. This happens after a restore from backup. Read the "
                    "current state, and start a new watch after the index that the read returns",
                    point));
}

void Watches::end_compacted_watch(const Key& key) {
    end_watch(key, pb::NO_SUCH_KEY,
              fmt::format("the watch's position has been compacted, and this node's ledger begins "
                          "at index {}: read the current state, and start a new watch after the "
                          "index that the read returns",
                          core_.first()));
}

Result<void> Watches::check_limits(uint64_t session, const ports::User& user) const {
    const auto describe_usage = [](const std::string& owner, size_t watches) {
        return fmt::format("{} already has {} watches on this group", owner, watches);
    };
    if (watches_.size() >= options_.max_watches - (user.is_trusted ? 0 : options_.reserved_watches))
        return Error{describe_usage("this node", watches_.size()) + "; try again"};
    if (watches_.list_session_keys(session).size() >= options_.max_watches_per_session)
        return Error{describe_usage("this session", options_.max_watches_per_session)};
    const auto belongs_to_user = [&](const auto& watch) { return watch.second.user == user.name; };
    if (!user.is_trusted &&
        size_t(std::ranges::count_if(watches_, belongs_to_user)) >= options_.max_watches_per_user)
        return Error{describe_usage(user.name, options_.max_watches_per_user) +
                     ", which is the limit per user: stop some of them, or try again later"};
    return {};
}

void Watches::handle_ack(uint64_t session, const pb::WatchAck& ack) {
    const auto found = watches_.find({session, ack.id()});
    // The watch may have ended while the acknowledgement was in flight.
    if (found == watches_.end()) return;
    Watch& watch = found->second;
    while (!watch.unacked_frames.empty() && watch.unacked_frames.front().upto.value <= ack.upto()) {
        const SentFrame frame = watch.unacked_frames.front();
        watch.unacked_bytes -= frame.bytes;
        watch.unacked_frames.pop_front();
        // Frames with expired keys can repeat `upto`, and are acknowledged one at a time.
        if (frame.upto.value == ack.upto()) break;
    }
    needs_flush_ = true;
}

void Watches::stop(uint64_t session, const pb::WatchStop& stop) {
    end_watch({session, stop.id()}, pb::DONE, "");
}

void Watches::end_watch(const Key& key, pb::Code code, const std::string& reason) {
    if (watches_.erase(key))
        ports_.clients.complete(key.first, key.second, make_reply(code, reason));
}

void Watches::on_session_closed(uint64_t session) {
    for (const Key& key : watches_.list_session_keys(session)) watches_.erase(key);
}

// ---- Sending the changes of keys

// Returns whether the watch needs the effect of its next write, and that effect is not available.
// In that case, requests another flush for the time when the application has made progress.
bool Watches::is_blocked_by_effect(const Watch& watch) {
    const bool is_waiting = watch.key_changes && watch.key_changes->is_waiting();
    is_awaiting_effects_ = is_awaiting_effects_ || is_waiting;
    return is_waiting || watch.has_lost_effect;
}

// Sends one frame and returns its cost. Sends nothing if the first entry's effect is not available.
uint64_t Watches::send_key_changes(const Key& key, Watch& watch, DecidedEntryFeed::Range entries,
                                   uint64_t max_bytes) {
    using Progress = KeyChanges::Progress;
    KeyChanges::Frame frame{max_bytes};
    Progress progress = Progress::complete;
    size_t count = 0;
    for (auto decided = entries.begin; decided != entries.end; ++decided, ++count) {
        const uint64_t cost = window_cost(*decided);
        if (count && frame.bytes + cost > max_bytes) break;
        if (cost) progress = watch.key_changes->add_changes(*decided->entry, frame);
        if (progress == Progress::pending || progress == Progress::forgotten) break;
        frame.bytes += cost;
        extend_horizon(watch.horizon, decided->cancel ? *decided->cancel : *decided->entry);
        if (progress == Progress::partial) break;
    }
    watch.feed->pop(count);
    if (progress == Progress::pending) {
        is_awaiting_effects_ = true;
        driver_.request_apply(cache_.last());
    } else if (progress == Progress::forgotten) {
        watch.has_lost_effect = true;
        watches_without_effect_.push_back(key);
    }
    if (!count && progress != Progress::partial) return 0;
    frame.watched.set_upto(prior(watch.next()).value);
    if (watch.wants_history_points)
        *frame.watched.mutable_point() =
            with_cluster_id(core_, history_point(core_, watch.horizon));
    return send(key, watch, std::make_shared<std::string>(frame.watched.SerializeAsString()),
                frame.bytes);
}

// ---- Sending writes

void Watches::tick() {
    if (watches_.empty()) return;
    needs_flush_ = true;
    ports_.clock.wake_now();
    const bool can_request_history_end =
        !last_watch_at_history_request_ && ports_.clock.raw_us() >= next_history_request_us_;
    if (has_unverified_watches_ && can_request_history_end && options_.request_history_end) {
        last_watch_at_history_request_ = last_watch_number_;
        options_.request_history_end();
    }
}

void Watches::flush() {
    if (!std::exchange(needs_flush_, false)) return;
    verify_resume_points();
    const bool has_served_all =
        watches_.serve(std::bind_front(&Watches::advance, this),
                       {options_.batch_bytes, options_.max_frames_per_batch});
    encoded_frames_.clear();
    for (const Key& key : std::exchange(watches_without_effect_, {}))
        end_watch(key, pb::NO_SUCH_KEY,
                  "the watch's position has been compacted, and the store no longer knows which "
                  "keys the next write has changed: scan the keys, and start a new watch after "
                  "the scan");
    if (has_served_all) return;
    needs_flush_ = true;
    ports_.clock.wake_now();
}

// Returns the limit for a session's queue, and for each frame and ledger read. All queues together
// therefore need a constant amount of memory, unless single writes exceed this limit.
uint64_t Watches::queue_limit() const {
    return options_.max_session_queue_bytes / (1 + watches_.size() / kWatchesPerQueueReduction);
}

bool Watches::has_room(const Key& key, const Watch& watch) const {
    return watch.unacked_bytes < watch.window &&
           ports_.clients.queued_bytes(key.first) < queue_limit();
}

uint64_t Watches::advance(const Key& key, Watch& watch, uint64_t budget) {
    uint64_t used = 0;
    if (watch.cancel_check_index) {
        if (!watch.is_verified || prior(watch.next()) > cache_.last()) return 0;
        if (watch.cancel_check_index <= last_possible_cancel()) {
            read_cancels(key, watch);
            return 0;
        }
        watch.cancel_check_index = Index();
    }
    while (watch.is_verified && used < budget && watch.next() <= cache_.last() &&
           has_room(key, watch) && !is_blocked_by_effect(watch)) {
        const DecidedEntryFeed::Range entries = watch.feed->peek(queue_limit());
        if (entries.empty()) break;
        used += send_frame(key, watch, entries);
    }
    return used;
}

// Sends one frame and returns its cost. A frame of writes covers at least one decided entry.
uint64_t Watches::send_frame(const Key& key, Watch& watch, DecidedEntryFeed::Range entries) {
    const auto [from, end] = entries;
    const uint64_t available_bytes =
        std::min({options_.frame_bytes, queue_limit(),
                  watch.window - std::min(watch.window, watch.unacked_bytes)});
    if (watch.key_changes) return send_key_changes(key, watch, entries, available_bytes);
    uint64_t bytes = 0;
    auto upto = from;
    for (; upto != end; ++upto) {
        const uint64_t entry_cost = window_cost(*upto);
        if (upto != from && bytes + entry_cost > available_bytes) break;
        bytes += entry_cost;
        if (upto->cancel) extend_horizon(watch.horizon, *upto->cancel);
    }
    extend_horizon(watch.horizon, *std::prev(upto)->entry);
    const auto watched =
        encode({from, upto}, watch.wants_history_points ? watch.horizon : Position());
    watch.feed->pop(size_t(upto - from));
    return send(key, watch, watched, bytes);
}

std::shared_ptr<const std::string> Watches::encode(DecidedEntryFeed::Range entries,
                                                   const Position& point) {
    const auto [from, end] = entries;
    const Index first = from->entry->index;
    const Index last = std::prev(end)->entry->index;
    for (const EncodedFrame& e : encoded_frames_) {
        if (e.from == first && e.upto == last && e.point == point.index) return e.watched;
    }
    pb::Watched watched;
    for (auto v = from; v != end; ++v) {
        if (window_cost(*v)) add_write(watched, *v->entry);
        if (v->entry->kind == EntryKind::members) add_change(watched, *v->entry);
    }
    watched.set_upto(last.value);
    if (point.index) *watched.mutable_point() = with_cluster_id(core_, history_point(core_, point));
    return encoded_frames_
        .emplace_back(EncodedFrame{first, last, point.index,
                                   std::make_shared<std::string>(watched.SerializeAsString())})
        .watched;
}

uint64_t Watches::send(const Key& key, Watch& watch,
                       const std::shared_ptr<const std::string>& watched, uint64_t bytes) {
    bytes += kFrameCost;
    watch.unacked_frames.push_back({prior(watch.next()), bytes});
    watch.unacked_bytes += bytes;
    ports_.clients.send(key.first, key.second, watched);
    return bytes;
}

// ---- Entries that were read from the ledger

void Watches::handle_read(const Key& key, Watch& watch) {
    DecidedEntryFeed& feed = *watch.feed;
    if (const Result<void> read = feed.last_read(); !read) {
        feed.retry();
        return handle_read_error(key, watch, read.error());
    }
    watch.read_failure_count = 0;
    // The core keeps only the most recent digests, so an older digest is verified against the entry
    // that follows it.
    const auto [first, end] = feed.peek();
    const uint64_t successor_offset = watch.resume_point.index() + 1 - watch.next().value;
    if (successor_offset < uint64_t(end - first) &&
        !extends_digest(watch.resume_point.digest(),
                        *first[std::ptrdiff_t(successor_offset)].entry))
        return end_watch_on_history_change(key);
    while (has_room(key, watch) && !is_blocked_by_effect(watch) && feed.has_buffered_entries())
        send_frame(key, watch, feed.peek());
    // Entries that do not fit into the window are read again later.
    feed.discard_buffer();
    needs_flush_ = true;
}

// A read can fail temporarily while the end of the ledger is being truncated, so it is retried on
// the following ticks.
void Watches::handle_read_error(const Key& key, Watch& watch, const std::string& error) {
    if (watch.next() < core_.first()) return end_compacted_watch(key);
    if (++watch.read_failure_count < kMaxReadFailures) return;
    end_watch(key, pb::OTHER_ERROR, "cannot read the confirmed writes: " + error);
}

}  // namespace assent
