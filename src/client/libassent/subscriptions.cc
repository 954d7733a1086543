#include "client/libassent/subscriptions.h"

#include <algorithm>

namespace assent::lib {

namespace {

constexpr size_t kMaxWatches = 64;
constexpr uint32_t kWatchWindowBytes = 1u << 20;
constexpr std::chrono::milliseconds kWatchRetryDelay{200};
constexpr std::chrono::seconds kServerCheckInterval{5};
// A single slow sync must not move the session.
constexpr int kMaxTimedOutChecks = 3;

assent_watched_t make_watch_event(assent_watch_event_t event) {
    assent_watched_t notification{};
    notification.size = sizeof notification;
    notification.event = event;
    notification.error = CS_OK;
    notification.reason = "";
    notification.position = "";
    return notification;
}

}  // namespace

cs_error_t to_watch_error(pb::Code code) {
    switch (code) {
        case pb::USAGE:
        case pb::BAD_REQUEST: return CS_ERR_INVALID_PARAM;
        case pb::NOT_PERMITTED: return CS_ERR_ACCESS;
        case pb::NO_SUCH_KEY: return CS_ERR_NOT_EXIST;
        default: return CS_ERR_LIBRARY;
    }
}

uint64_t Subscriptions::add(const WatchStart& start, assent_watch_fn_t fn, void* user) {
    return start_watch({start, fn, user});
}

uint64_t Subscriptions::add_key_watch(std::string prefix, const WatchPosition& start,
                                      std::function<void()> on_ready) {
    return start_watch(
        {{start}, nullptr, nullptr, KeyWatch{std::move(prefix), std::move(on_ready), start}});
}

uint64_t Subscriptions::start_watch(Watch watch) {
    if (table_.size() >= kMaxWatches) return 0;
    Watch& added = table_[++last_watch_id_] = std::move(watch);
    if (session_.up()) send_watch_request(added);
    return last_watch_id_;
}

std::optional<TakenChange> Subscriptions::take_change(uint64_t id) {
    const auto found = table_.find(id);
    if (found == table_.end() || !found->second.keys) return {};
    Watch& watch = found->second;
    KeyWatch& keys = *watch.keys;
    TakenChange taken;
    while (!taken.change && !keys.queue.empty()) {
        QueuedChange& next = keys.queue.front();
        if (!next.change) acknowledge(watch, next.request, next.upto);
        taken.change = std::move(next.change);
        keys.taken_position = next.position;
        keys.queue.pop_front();
    }
    if (!taken.change) taken.end = keys.end;
    taken.position = keys.taken_position;
    if (!watch.request && watch.retry_at == kNever && session_.up()) send_watch_request(watch);
    return taken;
}

bool Subscriptions::remove(uint64_t id) {
    const auto it = table_.find(id);
    if (it == table_.end()) return false;
    if (it->second.request) {
        pb::ClientFrame frame;
        frame.mutable_watch_stop()->set_id(it->second.request);
        session_.push(frame);
    }
    table_.erase(it);
    return true;
}

void Subscriptions::send_watch_request(Watch& watch) {
    watch.retry_at = kNever;
    // A watch of keys resumes only when its queue is empty, because each session could otherwise
    // add another window to the queue.
    if (watch.keys && (watch.keys->end || !watch.keys->queue.empty())) return;
    next_server_check_ = Clock::now() + kServerCheckInterval;
    reactor_.wake_at(next_server_check_);
    watch.request = requests_.next_request_id();
    watch.was_requested = true;
    pb::ClientFrame frame;
    pb::Request& request = *frame.mutable_request();
    request.set_id(watch.request);
    request.set_group(session_.group());
    request.mutable_watch()->set_from(watch.position.from);
    request.mutable_watch()->set_seen_from(watch.position.seen_from);
    if (watch.keys) request.mutable_watch()->set_key_prefix(watch.keys->prefix);
    request.mutable_watch()->set_window_bytes(kWatchWindowBytes);
    pb::HistoryPoint& after = *request.mutable_watch()->mutable_after();
    after.set_index(watch.position.index);
    after.set_epoch(watch.position.epoch);
    after.set_digest(watch.position.digest);
    after.set_epoch_digest(watch.position.epoch_digest);
    after.set_cluster(watch.position.cluster);
    session_.push(frame);
}

void Subscriptions::on_up(const pb::HelloReply& hello) {
    const std::pair cluster(hello.cluster_high(), hello.cluster_low());
    const bool cluster_changed = cluster_ != std::pair<uint64_t, uint64_t>() && cluster_ != cluster;
    cluster_ = cluster;
    timed_out_checks_ = 0;
    pb::Reply reply;
    reply.set_code(pb::NO_SUCH_KEY);
    reply.set_reason(
        "the history changed: the group was restored or bootstrapped again, so writes reported by "
        "this watch may have been lost. Read the current state, and start a new watch from there");
    for (auto& [id, watch] : table_) {
        if (cluster_changed && watch.was_requested && watch.position.from) {
            report_end(id, watch, reply);
        } else {
            send_watch_request(watch);
        }
    }
}

void Subscriptions::on_down(bool is_permanent) {
    pb::Reply reply;
    reply.set_code(session_.code());
    reply.set_reason(session_.reason());
    for (auto& [id, watch] : table_) {
        watch.request = 0;
        watch.retry_at = kNever;
        if (is_permanent) report_end(id, watch, reply);
    }
}

Subscriptions::Table::iterator Subscriptions::find_request(uint64_t request) {
    return std::find_if(table_.begin(), table_.end(),
                        [&](const auto& item) { return item.second.request == request; });
}

void Subscriptions::on_watched(const pb::Watched& batch) {
    const auto it = find_request(batch.id());
    if (batch.id() == 0 || it == table_.end()) return;
    Watch& watch = it->second;
    WatchPosition& position = watch.position;
    if (batch.has_point()) position.set_point(batch.point());
    if (batch.point_only()) return;
    if (!position.seen_from) position.seen_from = position.from;
    if (watch.keys) return queue_key_changes(watch, batch);
    auto change = batch.changes().begin();
    for (const pb::WatchedWrite& write : batch.writes()) {
        for (; change != batch.changes().end() && change->changed_index() < write.index(); ++change)
            report_change(it->first, watch, *change);
        if (write.index() < position.from) continue;
        position.advance_past(write.index());
        report_write(it->first, watch, write);
    }
    for (; change != batch.changes().end(); ++change) report_change(it->first, watch, *change);
    // A new session resumes from this position, so events that are already queued are not requested
    // again.
    position.advance_past(batch.upto());
    report_progress(it->first, watch, batch.upto());
}

// Skips the changes that were queued before the watch was resumed.
void Subscriptions::queue_key_changes(Watch& watch, const pb::Watched& batch) {
    WatchPosition& position = watch.position;
    std::deque<QueuedChange>& queue = watch.keys->queue;
    const bool was_empty = queue.empty();
    for (const pb::KeyChange& change : batch.key_changes()) {
        if (std::pair(change.index(), change.ordinal()) <=
            std::pair(position.from, position.ordinal))
            continue;
        position.from = change.index();
        position.ordinal = change.ordinal();
        queue.push_back({change, position});
    }
    position.advance_past(batch.upto());
    queue.push_back({std::nullopt, position, watch.request, batch.upto()});
    if (was_empty && watch.keys->on_ready) watch.keys->on_ready();
}

// Acknowledges a frame, unless it belongs to an earlier session.
void Subscriptions::acknowledge(const Watch& watch, uint64_t request, uint64_t upto) {
    if (watch.request != request) return;
    pb::ClientFrame frame;
    frame.mutable_watch_ack()->set_id(request);
    frame.mutable_watch_ack()->set_upto(upto);
    session_.push(frame);
}

void Subscriptions::report_write(uint64_t id, const Watch& watch, const pb::WatchedWrite& write) {
    Event event;
    event.bytes = write.data().size();
    event.begin = [this, id] { return table_.count(id) != 0; };
    if (watch.on_write) {
        event.run = [write, listener = watch.on_write] { listener(write); };
        return events_.push(std::move(event));
    }
    event.run = [this, write, position = watch.position.to_text(), fn = watch.fn,
                 user = watch.user] {
        assent_watched_t notification = make_watch_event(ASSENT_WATCH_WRITE);
        notification.index = write.index();
        notification.epoch = write.epoch();
        notification.id = {write.client().creation_index(), write.client().random(),
                           write.sequence()};
        notification.data = write.data().empty() ? nullptr : write.data().data();
        notification.length = write.data().size();
        notification.position = position.c_str();
        fn(events_.owner.handle, &notification, user);
    };
    events_.push(std::move(event));
}

void Subscriptions::report_change(uint64_t id, Watch& watch, const pb::MemberTable& change) {
    if (!watch.on_change || change.changed_index() < watch.position.from) return;
    events_.push({[this, id] { return table_.count(id) != 0; },
                  [change, listener = watch.on_change] { listener(change); }});
}

void Subscriptions::report_progress(uint64_t id, const Watch& watch, uint64_t upto) {
    Event event;
    event.begin = [this, id, upto, request = watch.request] {
        const auto it = table_.find(id);
        if (it == table_.end()) return false;
        acknowledge(it->second, request, upto);
        return true;
    };
    event.run = [this, upto, position = watch.position.to_text(), fn = watch.fn,
                 user = watch.user] {
        assent_watched_t notification = make_watch_event(ASSENT_WATCH_PROGRESS);
        notification.index = upto;
        notification.position = position.c_str();
        fn(events_.owner.handle, &notification, user);
    };
    events_.push(std::move(event));
}

bool Subscriptions::on_reply(const pb::Reply& reply, Time now) {
    const auto it = find_request(reply.id());
    if (it == table_.end()) return false;
    Watch& watch = it->second;
    watch.request = 0;
    switch (reply.code()) {
        case pb::DONE:
        case pb::BUSY:
        case pb::NO_MAJORITY:
        case pb::NO_MASTER:
        case pb::TIMED_OUT:
            watch.retry_at = now + kWatchRetryDelay;
            reactor_.wake_at(watch.retry_at);
            break;
        default: report_end(it->first, watch, reply);
    }
    return true;
}

void Subscriptions::report_end(uint64_t id, Watch& watch, const pb::Reply& reply) {
    if (watch.keys) {
        if (watch.keys->end) return;
        watch.keys->end = reply;
        if (watch.keys->on_ready) watch.keys->on_ready();
        return;
    }
    Event event;
    event.begin = [this, id] { return table_.erase(id) != 0; };
    event.run = [this, code = reply.code(), reason = reply.reason(), fn = watch.fn,
                 user = watch.user] {
        assent_watched_t notification = make_watch_event(ASSENT_WATCH_ENDED);
        notification.exit_code = code;
        notification.error = to_watch_error(code);
        notification.reason = reason.c_str();
        fn(events_.owner.handle, &notification, user);
    };
    events_.push(std::move(event));
}

bool Subscriptions::should_check_server() const {
    return !table_.empty() && session_.up() && session_.server_count() > 1;
}

// A node that is cut off or has been removed sends nothing, like the node of an idle group. It
// refuses a read barrier, however, and the session then moves to the next server. On a node whose
// disk is full or hung, the barrier times out instead.
void Subscriptions::check_server(Time now) {
    next_server_check_ = now + kServerCheckInterval;
    pb::Request request;
    request.mutable_read()->set_level(pb::LEVEL_BARRIER);
    requests_.submit(std::move(request), next_server_check_, [this](pb::Reply&& reply) {
        timed_out_checks_ = reply.code() == pb::TIMED_OUT ? timed_out_checks_ + 1 : 0;
        if (timed_out_checks_ >= kMaxTimedOutChecks && session_.up()) requests_.fail_over(reply);
    });
}

Time Subscriptions::next_tick() const {
    Time next = should_check_server() ? next_server_check_ : kNever;
    for (const auto& [id, watch] : table_) next = std::min(next, watch.retry_at);
    return next;
}

void Subscriptions::tick(Time now) {
    if (now >= next_server_check_ && should_check_server()) check_server(now);
    for (auto& [id, watch] : table_) {
        if (watch.retry_at <= now && session_.up()) send_watch_request(watch);
    }
}

}  // namespace assent::lib
