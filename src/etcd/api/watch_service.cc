// A watcher is a position in the store's history, and no events are queued for it. It is in one of
// two states:
// - An idle watcher has received everything. It waits in an index and costs nothing until an event
//   in its range wakes it.
// - A pending watcher may have events to receive. It waits in the queue of its stream.
// The streams that are writable and have work take turns, within a time budget for each batch of
// the loop. Live events and history take the same path.
#include "etcd/api/watch_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <list>
#include <map>
#include <unordered_set>
#include <utility>

#include "common/base/clock.h"
#include "etcd/api/chunk_encoder.h"
#include "etcd/api/header.h"
#include "etcd/api/watch_events.h"
#include "etcd/api/watch_index.h"

namespace assent::etcd {
namespace {

constexpr size_t kWatchersPerStream = 16'384;
constexpr size_t kWatchersInTotal = 131'072;
// The limit for the keys of all distinct watched ranges.
constexpr size_t kWatchRangeBytes = 64 << 20;
// The limits for the unprocessed requests of one stream.
constexpr size_t kWatchQueuedRequests = 16'384;
constexpr size_t kWatchQueuedBytes = 4 << 20;

constexpr size_t kWatchChunkBytes = 128 << 10;
constexpr size_t kWatchFragmentBytes = 3 << 19;
constexpr int64_t kWatchBudgetUs = 1500;
// These estimates cover the work that a transport does after send() has returned.
constexpr int64_t kWatchGrpcBytesPerUs = 2000;
constexpr int64_t kWatchJsonBytesPerUs = 50;
constexpr int64_t kWatchJsonMessageUs = 10;

// The ID in responses that concern no single watcher.
constexpr int64_t kWatchNoId = -1;

const Status kWatchMalformed{Code::invalid_argument,
                             "assent-etcd: the watch request is not a valid protobuf message"};
const Status kWatchNeedsLogin{
    Code::unavailable, "assent-etcd: authentication has been enabled; log in and resume the watch"};
constexpr char kWatchStaleReason[] =
    "assent-etcd: this node cannot confirm that it is up to date; read again and start a new watch";
constexpr char kWatchReplacedReason[] =
    "assent-etcd: the store has been replaced; read again and start a new watch";
constexpr char kWatchTooLargeReason[] =
    "assent-etcd: the events of one revision exceed 128 MiB; read again and start a new watch";
constexpr char kWatchLimitReason[] =
    "assent-etcd: there are too many watchers; cancel some and try again";

// Go's client recognizes authentication errors by this exact form.
std::string format_watch_denial(const Status& status) {
    const char* name = status.code == Code::unauthenticated    ? "Unauthenticated"
                       : status.code == Code::invalid_argument ? "InvalidArgument"
                                                               : "PermissionDenied";
    return fmt::format("rpc error: code = {} desc = {}", name, status.message);
}

}  // namespace

class WatchService::Impl {
  public:
    Impl(Loop& loop, Replica& replica, const Options& options, CheckAccess check_access)
        : loop_(loop), replica_(replica), options_(options),
          check_access_(std::move(check_access)) {
        replica_.add_change_hook(lifetime_.wrap([this] {
            follow_store();
            if (!next_run_.is_scheduled()) run();
        }));
        replica_.set_compaction_listener(
            lifetime_.wrap([this](int64_t revision) { keep_unsent_events(revision); }));
    }

    ~Impl() { loop_.cancel(timer_); }

    void start_call(const CallPtr& call, std::string_view request) {
        if (!call->is_open()) return;
        const auto stream = std::make_shared<Stream>();
        stream->call = call;
        streams_.insert(stream);
        if (!timer_) start_timer();
        if (call->requires_leader() && lacks_leader())
            stream->held_until_us = raw_now_us() + probe_interval_us();

        // The service is the only owner of the streams, so `this` is valid whenever a handler can
        // lock the weak pointer.
        const std::weak_ptr weak = stream;
        Call::Handlers handlers;
        handlers.on_request = [this, weak](std::string_view next) {
            if (const auto locked = weak.lock()) queue_request(*locked, next);
        };
        handlers.on_requests_end = [] {};
        handlers.on_writable = [this, weak] {
            if (const auto locked = weak.lock()) schedule(*locked);
        };
        handlers.on_cancel = [this, weak] {
            if (const auto locked = weak.lock()) close(*locked);
        };
        call->set_handlers(std::move(handlers));
        queue_request(*stream, request);
    }

    void recheck_access() {
        follow_store();
        // After this error, a client resumes its watches on another node.
        for (auto next = streams_.begin(); next != streams_.end();) {
            const StreamPtr stream = *next++;
            const Status status = check_access_(*stream->call, {std::string_view("\0", 1), {}});
            if (status.code == Code::unavailable) finish(*stream, status);
        }
        const bool was_enabled =
            std::exchange(checked_auth_, replica_.store().auth())->is_enabled();
        if (!was_enabled && checked_auth_->is_enabled()) {
            for (auto next = streams_.begin(); next != streams_.end();)
                request_login(*StreamPtr(*next++));
        }
        for_each_watcher([this](Watcher& watcher) {
            Stream& stream = *watcher.stream;
            const Status status = check_access(stream, *watcher.group->selection);
            if (status.is_ok()) return;
            if (stream.call->is_json()) {
                remove_watcher(watcher);
            } else {
                cancel_watcher(watcher, format_watch_denial(status));
            }
        });
        schedule_run();
    }

    size_t stream_count() const { return streams_.size(); }
    size_t watcher_count() const { return watcher_count_; }
    uint64_t sent_event_count() const { return sent_event_count_; }

  private:
    struct Stream;
    struct Watcher;

    // The watchers with the same selection. A group is in the index while it has idle watchers.
    struct Group : WatchIndex::Node {
        const WatchSelection* selection = nullptr;
        size_t size = 0;
        std::list<Watcher*> idle;
    };

    struct Watcher {
        Stream* stream = nullptr;
        Group* group = nullptr;
        int64_t id = 0;
        // The first revision that has not been sent. It is not updated while the watcher is idle.
        int64_t next_revision = 0;
        // The lowest revision from which the client might resume on a new stream.
        int64_t resume_revision = 0;
        // The store's compacted revision when the watcher was created.
        int64_t initial_compaction = 0;
        bool allows_fragments = false;
        bool wants_progress = false;
        // Whether no event has been sent in the current progress interval.
        bool is_quiet = true;
        bool is_progress_due = false;
        bool is_idle = false;
        // The position in `group->idle` or `stream->pending`.
        std::list<Watcher*>::iterator position;
    };

    struct Stream : std::enable_shared_from_this<Stream> {
        CallPtr call;
        std::map<int64_t, Watcher> watchers;
        std::list<Watcher*> pending;
        int64_t next_id = 0;

        std::deque<std::string> requests;
        size_t request_bytes = 0;
        // The number of leading requests that arrived before the last read barrier began.
        size_t covered_requests = 0;
        // The result of that barrier. It is empty while the barrier is running.
        std::optional<Status> barrier = Status{};
        size_t unanswered_progress_requests = 0;
        // The revision of the next progress response, or 0. Until the response is sent, no request
        // is handled and no watcher advances past this revision. Watchers that have not reached it
        // are at the front of `pending`.
        int64_t progress_revision = 0;

        // If this is not 0, the stream waits for a master and is refused at this time.
        int64_t held_until_us = 0;
        // Whether the stream waits for the encoder.
        bool is_loading = false;
        // The encoder's last result and its request, until the stream serves a watcher.
        std::shared_ptr<const WatchChunk> encoded;
        std::optional<ChunkEncoder::Request> encoded_for;
        bool is_scheduled = false;
        bool is_closed = false;
    };
    using StreamPtr = std::shared_ptr<Stream>;

    // ---- Scheduling

    void schedule(Stream& stream) {
        enqueue(stream);
        schedule_run();
    }

    void enqueue(Stream& stream) {
        if (stream.is_closed || std::exchange(stream.is_scheduled, true)) return;
        ready_.push_back(stream.shared_from_this());
    }

    void schedule_run() {
        if (!ready_.empty()) next_run_.schedule();
    }

    void run() {
        // No event may be sent to a client that has lost its permission before that event.
        if (checked_auth_ != replica_.store().auth()) recheck_access();
        deadline_us_ = raw_now_us() + kWatchBudgetUs;
        while (!ready_.empty()) {
            const StreamPtr stream = std::move(ready_.front());
            ready_.pop_front();
            stream->is_scheduled = false;
            take_turn(*stream);
            if (raw_now_us() >= deadline_us_) break;
        }
        chunks_.clear();
        schedule_run();
    }

    // Handles at most one request and serves at most one watcher.
    void take_turn(Stream& stream) {
        if (stream.is_closed || stream.held_until_us || stream.is_loading) return;
        if (!stream.call->is_open()) return close(stream);
        if (!stream.call->is_writable()) return;
        follow_store();
        if (has_request(stream)) handle_request(stream);
        if (stream.is_closed) return;
        choose_progress_revision(stream);
        const bool has_answered = answer_progress_request(stream);
        if (!has_answered && !stream.pending.empty()) serve_watcher(*stream.pending.front());
        if (has_answered || stream.progress_revision || has_request(stream) ||
            !stream.pending.empty()) {
            enqueue(stream);
        } else if (stream.call->is_json() && stream.watchers.empty() && stream.requests.empty()) {
            // Patroni 3.0 ignores `canceled` and notices only the end of the response.
            finish(stream, {});
        }
    }

    // ---- Streams and requests

    void finish(Stream& stream, const Status& status) {
        stream.call->finish(status);
        close(stream);
    }

    // Ends a stream that has no user now that authentication is enabled. A client cannot add a
    // token to a stream, but after this error it logs in and resumes.
    void request_login(Stream& stream) {
        if (stream.call->is_json()) return;
        const Status status = check_access_(*stream.call, {std::string_view("\0", 1), {}});
        const bool lacks_user = status.code == kUserEmpty.code || status.code == kInvalidToken.code;
        // A client with a password may also have a certificate that names no user.
        const auto& name = stream.call->peer().certificate_name;
        if (!lacks_user && (!name || checked_auth_->find_user(*name))) return;
        const int64_t compacted = replica_.store().compact_revision();
        for (const auto& [id, watcher] : stream.watchers) {
            // A quiet watcher would otherwise resume at a compacted revision.
            const int64_t sent = watcher.is_idle ? revision_ : watcher.next_revision - 1;
            if (watcher.resume_revision < compacted && sent >= compacted)
                send(stream, make_response(id, sent));
        }
        finish(stream, kWatchNeedsLogin);
    }

    // The caller must hold a reference to the stream.
    void close(Stream& stream) {
        stream.is_closed = true;
        while (!stream.watchers.empty()) remove_watcher(stream.watchers.begin()->second);
        stream.requests.clear();
        streams_.erase(stream.shared_from_this());
    }

    void queue_request(Stream& stream, std::string_view request) {
        if (stream.is_closed) return;
        stream.request_bytes += request.size();
        if (stream.requests.size() >= kWatchQueuedRequests ||
            stream.request_bytes > kWatchQueuedBytes)
            return finish(stream, kTooManyRequests);
        stream.requests.emplace_back(request);
        schedule(stream);
    }

    static bool has_request(const Stream& stream) {
        return !stream.requests.empty() && stream.barrier.has_value() && !stream.progress_revision;
    }

    void handle_request(Stream& stream) {
        pb::WatchRequest request;
        if (!request.ParseFromString(stream.requests.front()))
            return finish(stream, kWatchMalformed);
        if (request.has_create_request()) {
            if (!handle_create_request(stream, request.create_request()) || stream.is_closed)
                return;
        } else if (request.has_cancel_request()) {
            const auto found = stream.watchers.find(request.cancel_request().watch_id());
            if (found != stream.watchers.end()) cancel_watcher(found->second, "");
        } else if (request.has_progress_request()) {
            ++stream.unanswered_progress_requests;
        }
        stream.request_bytes -= stream.requests.front().size();
        stream.requests.pop_front();
        if (stream.covered_requests) --stream.covered_requests;
    }

    // Returns false if the request must be handled again after a read barrier.
    bool handle_create_request(Stream& stream, const pb::WatchCreateRequest& request) {
        WatchSelection selection(request);
        const bool is_json = stream.call->is_json();
        // A refusal waits too, because the permission may have been granted through another node.
        const Status access = check_access(stream, selection);
        const bool needs_barrier =
            (is_json && lacks_leader()) || request.start_revision() == 0 || !access.is_ok();
        if (needs_barrier && !stream.covered_requests) {
            start_barrier(stream);
            return false;
        }
        if (!access.is_ok()) {
            if (is_json) {
                finish(stream, access);
            } else {
                refuse_watcher(stream, format_watch_denial(access));
            }
            return true;
        }
        // Without a master, other watchers start at the local revision, as in etcd. They receive
        // the later events when the node returns.
        if (needs_barrier && !stream.barrier->is_ok() &&
            (is_json || stream.call->requires_leader())) {
            finish(stream, is_json ? *stream.barrier : kNoLeader);
            return true;
        }
        if (selection.is_empty()) {
            refuse_watcher(stream, "mvcc: watcher range is empty");
        } else if (request.watch_id() != 0 && stream.watchers.contains(request.watch_id())) {
            refuse_watcher(stream, "mvcc: duplicate watch ID provided on the WatchStream");
        } else if (stream.watchers.size() >= kWatchersPerStream ||
                   watcher_count_ >= kWatchersInTotal ||
                   range_bytes_ + selection.first.size() + selection.end.size() >
                       kWatchRangeBytes) {
            refuse_watcher(stream, kWatchLimitReason);
        } else {
            add_watcher(stream, request, std::move(selection));
        }
        return true;
    }

    Status check_access(const Stream& stream, const WatchSelection& selection) const {
        std::string_view end = selection.end;
        if (end.empty()) {
            end = std::string_view("\0", 1);
        } else if (selection.end == selection.first + '\0') {
            end = {};
        }
        return check_access_(*stream.call, {selection.first, end});
    }

    void start_barrier(Stream& stream) {
        stream.covered_requests = stream.requests.size();
        stream.barrier.reset();
        replica_.wait_until_current(stream.call->is_json() ? options_.json_timeout_us
                                                           : options_.grpc_timeout_us,
                                    [this, weak = stream.weak_from_this(),
                                     began_us = raw_now_us()](const Status& status) {
                                        const auto locked = weak.lock();
                                        if (!locked) return;
                                        record_barrier(began_us, status);
                                        locked->barrier = status;
                                        schedule(*locked);
                                    });
    }

    // Clients resume after the revision of a progress response, so it must cover exactly what every
    // watcher of the stream has received, and must not precede a watcher's start.
    void choose_progress_revision(Stream& stream) {
        if (!stream.unanswered_progress_requests || stream.progress_revision) return;
        for (const auto& [id, watcher] : stream.watchers) {
            if (watcher.next_revision > revision_ + 1) return;
        }
        stream.progress_revision = revision_;
        stream.pending.sort(
            [](const Watcher* a, const Watcher* b) { return a->next_revision < b->next_revision; });
    }

    bool answer_progress_request(Stream& stream) {
        if (!stream.progress_revision) return false;
        if (!stream.pending.empty() &&
            stream.pending.front()->next_revision <= stream.progress_revision)
            return false;
        --stream.unanswered_progress_requests;
        send(stream, make_response(kWatchNoId, std::exchange(stream.progress_revision, 0)));
        return true;
    }

    // ---- Watchers

    void add_watcher(Stream& stream, const pb::WatchCreateRequest& request,
                     WatchSelection selection) {
        int64_t id = request.watch_id();
        if (id == 0) {
            while (stream.watchers.contains(stream.next_id)) ++stream.next_id;
            id = stream.next_id++;
        }
        const auto [entry, is_new] = groups_.try_emplace(std::move(selection));
        Group& group = entry->second;
        if (is_new) {
            group.selection = &entry->first;
            group.first = group.selection->first;
            group.end = group.selection->end;
            range_bytes_ += group.first.size() + group.end.size();
        }
        ++group.size;
        ++watcher_count_;

        Watcher& watcher = stream.watchers[id];
        watcher.stream = &stream;
        watcher.group = &group;
        watcher.id = id;
        watcher.next_revision = request.start_revision() ? request.start_revision() : revision_ + 1;
        watcher.resume_revision = watcher.next_revision - 1;
        watcher.initial_compaction = replica_.store().compact_revision();
        watcher.allows_fragments = request.fragment();
        watcher.wants_progress = request.progress_notify();
        watcher.position = stream.pending.insert(stream.pending.end(), &watcher);

        pb::WatchResponse& response = make_response(id, revision_);
        response.set_created(true);
        send(stream, response);
    }

    void refuse_watcher(Stream& stream, const std::string& reason) {
        pb::WatchResponse& response = make_response(kWatchNoId, revision_);
        response.set_created(true);
        response.set_canceled(true);
        response.set_cancel_reason(reason);
        send(stream, response);
    }

    void cancel_watcher(Watcher& watcher, const std::string& reason, int64_t compact_revision = 0) {
        pb::WatchResponse& response = make_response(watcher.id, revision_);
        response.set_canceled(true);
        response.set_cancel_reason(reason);
        response.set_compact_revision(compact_revision);
        send(*watcher.stream, response);
        remove_watcher(watcher);
    }

    void remove_watcher(Watcher& watcher) {
        Stream& stream = *watcher.stream;
        Group& group = *watcher.group;
        if (watcher.is_idle) wake_watcher(watcher, revision_ + 1);
        stream.pending.erase(watcher.position);
        stream.encoded.reset();
        stream.watchers.erase(stream.watchers.find(watcher.id));
        --watcher_count_;
        if (--group.size == 0) {
            range_bytes_ -= group.first.size() + group.end.size();
            chunks_.clear();
            groups_.erase(groups_.find(*group.selection));
        }
        schedule(stream);
    }

    // `visit` may remove the watcher that it receives.
    void for_each_watcher(const std::function<void(Watcher&)>& visit) {
        for (const StreamPtr& stream : streams_) {
            for (auto next = stream->watchers.begin(); next != stream->watchers.end();)
                visit((next++)->second);
        }
    }

    void make_idle(Watcher& watcher) {
        Group& group = *watcher.group;
        if (group.idle.empty()) index_.insert(group);
        group.idle.splice(group.idle.end(), watcher.stream->pending, watcher.position);
        watcher.is_idle = true;
    }

    // Moves an idle watcher to the pending queue. It must have no unsent events before `revision`.
    void make_pending(Watcher& watcher, int64_t revision) {
        Stream& stream = *watcher.stream;
        stream.pending.splice(stream.pending.end(), watcher.group->idle, watcher.position);
        watcher.is_idle = false;
        watcher.next_revision = std::max(watcher.next_revision, revision);
        enqueue(stream);
    }

    void wake_watcher(Watcher& watcher, int64_t revision) {
        make_pending(watcher, revision);
        if (watcher.group->idle.empty()) index_.remove(*watcher.group);
    }

    // ---- Events

    // Wakes the idle watchers for which the store has new events.
    void follow_store() {
        const Store& store = replica_.store();
        const Replica::State& state = replica_.state();
        // A store that is not serving after a snapshot may have been restored from a backup.
        const bool is_replaced = state.generation != generation_;
        const bool is_other_history = store.revision() < revision_ ||
                                      state.cluster_id != cluster_id_ ||
                                      (is_replaced && !state.is_serving);
        cluster_id_ = state.cluster_id;
        generation_ = state.generation;
        const int64_t first = std::exchange(revision_, store.revision()) + 1;
        history_ += is_other_history;
        if (is_replaced || is_other_history) compacted_ = {};
        if (watcher_count_ == 0) return;

        if (is_other_history) {
            for (const StreamPtr& stream : streams_) stream->progress_revision = 0;
            // Clients read again only if a watch ends with a compacted revision.
            for_each_watcher([this](Watcher& watcher) {
                cancel_watcher(watcher, kWatchReplacedReason, revision_);
            });
            return;
        }
        if (first > revision_) return;
        if (first < store.compact_revision()) {
            // Some events were discarded before the index saw them, so anyone may have missed one.
            for_each_watcher([this, first](Watcher& watcher) {
                if (watcher.is_idle) wake_watcher(watcher, first);
            });
        } else {
            std::vector<WatchIndex::Node*> found;
            const auto end = store.events().end();
            for (auto event = store.find_event(first); event != end; ++event) {
                index_.extract(event->record->key, found);
                for (WatchIndex::Node* node : found) {
                    auto& idle = static_cast<Group*>(node)->idle;
                    while (!idle.empty()) make_pending(*idle.front(), event->record->mod_revision);
                }
                found.clear();
            }
        }
    }

    // Returns the lowest revision from `minimum` on that a watcher has yet to receive.
    int64_t find_oldest_unsent(int64_t minimum) const {
        int64_t oldest = INT64_MAX;
        for (const StreamPtr& stream : streams_) {
            for (const Watcher* watcher : stream->pending)
                oldest = std::min(oldest, watcher->next_revision);
        }
        return std::max(oldest, minimum);
    }

    void keep_unsent_events(int64_t compaction) {
        follow_store();
        const int64_t first = find_oldest_unsent(replica_.store().compact_revision());
        if (first <= compaction) compacted_.add(replica_.store(), first, compaction, raw_now_us());
    }

    void serve_watcher(Watcher& watcher) {
        Stream& stream = *watcher.stream;
        const int64_t oldest = std::max<int64_t>(replica_.store().compact_revision(), 1);
        int64_t compaction = compacted_.find_compaction(watcher.next_revision);
        // A watcher receives nothing that was already discarded when it was created.
        if (watcher.next_revision < std::max<int64_t>(watcher.initial_compaction, 1) ||
            (compaction == oldest && compaction == watcher.initial_compaction))
            compaction = 0;
        if (watcher.next_revision < oldest && !compaction)
            return cancel_watcher(watcher, "", oldest);
        int64_t last = stream.progress_revision ? stream.progress_revision : revision_;
        if (compaction) last = std::min(last, compaction);
        if (watcher.next_revision <= last) {
            // Patroni and etcd3gw expect one revision in each JSON message.
            const ChunkBounds bounds{watcher.next_revision, last,
                                     stream.call->is_json() ? 1 : kWatchChunkBytes, compaction};
            const auto encoded = take_encoded_chunk(watcher, bounds);
            const WatchChunk* found = encoded ? encoded.get() : find_quick_chunk(watcher, bounds);
            if (!found) return request_chunk(watcher, bounds);
            const WatchChunk& chunk = *found;
            // The revision is reported as compacted, because the client would otherwise retry it.
            if (chunk.is_too_large)
                return cancel_watcher(watcher, kWatchTooLargeReason, chunk.next_revision);
            if (!chunk.bytes.empty()) watcher.resume_revision = watcher.next_revision;
            watcher.next_revision = chunk.next_revision;
            if (!chunk.bytes.empty()) send_events(watcher, chunk);
        }
        if (watcher.next_revision <= stream.progress_revision) return;
        if (watcher.next_revision <= revision_) {
            stream.pending.splice(stream.pending.end(), stream.pending, watcher.position);
            return;
        }
        if (std::exchange(watcher.is_progress_due, false) && watcher.next_revision == revision_ + 1)
            send(stream, make_response(watcher.id, revision_));
        make_idle(watcher);
    }

    // The watchers of a group that are at the same position share one encoding.
    const WatchChunk* find_quick_chunk(const Watcher& watcher, const ChunkBounds& bounds) {
        const auto [entry, is_new] = chunks_.try_emplace({watcher.group, bounds});
        if (is_new) {
            const Store& store = replica_.store();
            const auto* copy = compacted_.find_events(bounds.compaction);
            entry->second = read_quick_chunk(store, copy ? *copy : store.events(),
                                             *watcher.group->selection, bounds);
        }
        return entry->second ? &*entry->second : nullptr;
    }

    void request_chunk(const Watcher& watcher, const ChunkBounds& bounds) {
        Stream& stream = *watcher.stream;
        stream.is_loading = true;
        stream.encoded_for = {*watcher.group->selection, bounds, history_};
        encoder_.request(*stream.encoded_for,
                         [this, weak = stream.weak_from_this()](const auto& chunk) {
                             const StreamPtr locked = weak.lock();
                             if (!locked) return;
                             locked->is_loading = false;
                             locked->encoded = chunk;
                             schedule(*locked);
                         });
    }

    // Returns the encoder's result, unless the watcher or the history has changed in the meantime.
    std::shared_ptr<const WatchChunk> take_encoded_chunk(const Watcher& watcher,
                                                         const ChunkBounds& bounds) const {
        auto chunk = std::move(watcher.stream->encoded);
        const auto& request = watcher.stream->encoded_for;
        const bool is_usable = chunk && request->history == history_ &&
                               request->selection == *watcher.group->selection &&
                               request->bounds.revision == bounds.revision &&
                               chunk->next_revision <= bounds.last_revision + 1;
        return is_usable ? chunk : nullptr;
    }

    void send_events(Watcher& watcher, const WatchChunk& chunk) {
        const std::string_view bytes = chunk.bytes;
        pb::WatchResponse& response = make_response(watcher.id, chunk.next_revision - 1);
        size_t begin = 0;
        if (watcher.allows_fragments && bytes.size() > kWatchFragmentBytes) {
            response.set_fragment(true);
            size_t end = 0;
            for (const size_t event_end : chunk.event_ends) {
                if (event_end - begin > kWatchFragmentBytes && end > begin) {
                    send(*watcher.stream, response, bytes.substr(begin, end - begin));
                    begin = end;
                }
                end = event_end;
            }
            response.set_fragment(false);
        }
        send(*watcher.stream, response, bytes.substr(begin));
        sent_event_count_ += chunk.event_ends.size();
        watcher.is_quiet = watcher.is_progress_due = false;
    }

    // The result is valid until the next call.
    pb::WatchResponse& make_response(int64_t id, int64_t revision) {
        response_.mutable_header()->set_revision(revision);
        fill_header(replica_, *response_.mutable_header());
        response_.set_watch_id(id);
        // Clear() would free the header.
        response_.clear_created();
        response_.clear_canceled();
        response_.clear_cancel_reason();
        response_.clear_compact_revision();
        return response_;
    }

    void send(Stream& stream, const pb::WatchResponse& response, std::string_view events = {}) {
        std::string bytes;
        bytes.reserve(response.ByteSizeLong() + events.size());
        response.AppendToString(&bytes);
        bytes.append(events);
        const auto size = static_cast<int64_t>(bytes.size());
        deadline_us_ -= stream.call->is_json() ? kWatchJsonMessageUs + size / kWatchJsonBytesPerUs
                                               : size / kWatchGrpcBytesPerUs;
        stream.call->send(std::move(bytes));
    }

    // ---- Freshness and periodic progress

    int64_t probe_interval_us() const { return options_.stale_after_us / 5; }
    // A node whose disk is slow lags by a few syncs, but its watchers continue to receive all events.
    bool is_stale() const {
        const int64_t now_us = raw_now_us();
        const bool is_only_lagging =
            replica_.state().master != 0 && !replica_.state().is_forwarding &&
            now_us - std::max(fresh_at_us_, advanced_at_us_) <= options_.max_stall_us;
        return now_us - fresh_at_us_ > options_.stale_after_us && !is_only_lagging;
    }
    bool lacks_leader() const { return replica_.state().master == 0 || is_stale(); }

    void record_barrier(int64_t began_us, const Status& status) {
        has_barrier_failed_ = !status.is_ok();
        if (status.is_ok()) fresh_at_us_ = std::max(fresh_at_us_, began_us);
    }

    void start_timer() {
        // Freshness is not checked while there are no streams, so that time does not count.
        if (!has_barrier_failed_) fresh_at_us_ = raw_now_us();
        progress_at_us_ = raw_now_us();
        arm_timer();
    }

    void arm_timer() {
        int64_t delay_us = probe_interval_us() / 4;
        if (options_.progress_interval_us > 0)
            delay_us = std::min(delay_us, options_.progress_interval_us);
        timer_ = loop_.timer_once(delay_us, [this] {
            timer_ = 0;
            if (!compacted_.is_empty())
                compacted_.discard_before(find_oldest_unsent(0),
                                          raw_now_us() - options_.compaction_grace_us);
            if (streams_.empty()) return;
            arm_timer();
            follow_store();
            probe_freshness();
            check_streams();
            request_periodic_progress();
            schedule_run();
        });
    }

    void probe_freshness() {
        const int64_t now_us = raw_now_us();
        const uint64_t applied = replica_.state().applied;
        if (std::exchange(applied_, applied) != applied) advanced_at_us_ = now_us;
        if (now_us - probed_at_us_ < probe_interval_us()) return;
        probed_at_us_ = now_us;
        replica_.wait_until_current(options_.stale_after_us,
                                    lifetime_.wrap([this, now_us](const Status& status) {
                                        record_barrier(now_us, status);
                                    }));
    }

    void check_streams() {
        const int64_t now_us = raw_now_us();
        const bool is_node_stale = is_stale();
        for (auto next = streams_.begin(); next != streams_.end();) {
            const StreamPtr stream = *next++;
            if (stream->held_until_us) {
                // Kubernetes retries a refused watch at once, so the refusal is delayed.
                if (!lacks_leader()) {
                    stream->held_until_us = 0;
                    enqueue(*stream);
                } else if (now_us >= stream->held_until_us) {
                    finish(*stream, kNoLeader);
                }
            } else if (is_node_stale && stream->call->is_json()) {
                // Cancel stale watches, because Patroni would otherwise act on outdated data.
                while (!stream->watchers.empty())
                    cancel_watcher(stream->watchers.begin()->second, kWatchStaleReason);
            } else if (is_node_stale &&
                       (stream->call->requires_leader() || replica_.state().is_forwarding)) {
                // A node that forwards requests keeps its connections, but receives no events.
                finish(*stream, kNoLeader);
            } else if (stream->unanswered_progress_requests) {
                // The store may have reached the start revision of a watcher without waking it.
                enqueue(*stream);
            }
        }
    }

    void request_periodic_progress() {
        const int64_t now_us = raw_now_us();
        if (options_.progress_interval_us <= 0 ||
            now_us - progress_at_us_ < options_.progress_interval_us)
            return;
        progress_at_us_ = now_us;
        for_each_watcher([this](Watcher& watcher) {
            if (!watcher.wants_progress || !std::exchange(watcher.is_quiet, true)) return;
            watcher.is_progress_due = true;
            if (watcher.is_idle) wake_watcher(watcher, revision_ + 1);
        });
    }

    Loop& loop_;
    Replica& replica_;
    const Options options_;
    const CheckAccess check_access_;
    Lifetime lifetime_;

    std::unordered_set<StreamPtr> streams_;
    std::map<WatchSelection, Group> groups_;
    WatchIndex index_;
    size_t watcher_count_ = 0;
    size_t range_bytes_ = 0;
    uint64_t sent_event_count_ = 0;

    // The state of the store when follow_store() last saw it.
    int64_t revision_ = 0;
    uint64_t cluster_id_ = 0;
    uint64_t generation_ = 0;
    // The table with which the watchers were last checked.
    std::shared_ptr<const AuthTable> checked_auth_ = replica_.store().auth();

    std::deque<StreamPtr> ready_;
    DeferredCall next_run_{loop_, [this] { run(); }};
    // The time at which the current run ends.
    int64_t deadline_us_ = 0;
    // The chunks of the current run, by group, first and last revision and size limit.
    std::map<std::pair<const Group*, ChunkBounds>, std::optional<WatchChunk>> chunks_;
    pb::WatchResponse response_;
    // The number of times that the store has been replaced by another history.
    uint64_t history_ = 0;
    CompactedEvents compacted_;
    ChunkEncoder encoder_{loop_, replica_, compacted_};

    Loop::TimerId timer_ = 0;
    // The store contains every write that was confirmed before this time.
    int64_t fresh_at_us_ = 0;
    bool has_barrier_failed_ = false;
    // The replica's applied index at the last check, and when it was seen to change.
    uint64_t applied_ = 0;
    int64_t advanced_at_us_ = 0;
    int64_t probed_at_us_ = 0;
    int64_t progress_at_us_ = 0;
};

WatchService::WatchService(Loop& loop, Replica& replica, const Options& options,
                           CheckAccess check_access)
    : impl_(std::make_unique<Impl>(loop, replica, options, std::move(check_access))) {}

WatchService::~WatchService() = default;

void WatchService::start_call(const CallPtr& call, std::string_view request) {
    impl_->start_call(call, request);
}

void WatchService::recheck_access() { impl_->recheck_access(); }
size_t WatchService::stream_count() const { return impl_->stream_count(); }
size_t WatchService::watcher_count() const { return impl_->watcher_count(); }
uint64_t WatchService::sent_event_count() const { return impl_->sent_event_count(); }

}  // namespace assent::etcd
