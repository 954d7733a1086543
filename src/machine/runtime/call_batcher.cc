#include "machine/runtime/call_batcher.h"

#include <fmt/ranges.h>

#include <algorithm>

#include "machine/runtime/handle_helpers.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

// The exit code of assentctl for a request that timed out without any effect.
constexpr int kTimedOutCode = 124;

std::string describe_queue_timeout(const std::string& last_failure) {
    return fmt::format(
        "the call timed out while it waited for the client's earlier calls. It had "
        "no effect; check the group with 'assentctl status'{}{}",
        last_failure.empty() ? "" : ". The previous call failed: ", last_failure);
}

}  // namespace

CallBatcher::CallBatcher(const Options& options, std::mutex& mutex,
                         std::function<void(CallPtr)> on_finished)
    : options_(options), mutex_(mutex), on_finished_(std::move(on_finished)) {
    for (size_t i = 0; i < lanes_.size(); ++i) {
        lanes_[i].owner = this;
        lanes_[i].type = LaneType(i);
    }
}

void CallBatcher::resolve_method(PendingCall& call) const {
    if (call.kind != ASSENT_METHOD_UNSPECIFIED) return;
    const auto found = methods_.find(call.call.method());
    if (found == methods_.end()) return;
    const bool is_query = found->second.kind() == ASSENT_METHOD_QUERY;
    call.kind = is_query ? ASSENT_METHOD_QUERY : ASSENT_METHOD_COMMAND;
    call.flags = found->second.flags();
}

// A restored group may never reach the index.
uint64_t CallBatcher::find_own_index() {
    if (!own_index_) return 0;
    const assent_cluster_id_t cluster = read_cluster(options_.handle);
    const bool is_known = cluster.high || cluster.low;
    if (is_known && (cluster.high != own_cluster_.high || cluster.low != own_cluster_.low))
        own_index_ = 0;
    return own_index_;
}

void CallBatcher::mark_joined(uint64_t index, assent_cluster_id_t cluster) {
    has_joined_ = true;
    own_index_ = std::max(find_own_index(), index);
    own_cluster_ = cluster;
}

// ---- Sending

CallBatcher::Lane& CallBatcher::select_lane(const PendingCall& call) {
    if (call.kind == ASSENT_METHOD_UNSPECIFIED) return lanes_[kLookup];
    if (call.kind == ASSENT_METHOD_COMMAND) return lanes_[kCommands];
    return lanes_[call.level == ASSENT_READ_LOCAL ? kLocalQueries : kQueries];
}

// A command must not overtake an earlier call that may turn out to be a command too.
void CallBatcher::add(CallPtr call) {
    Lane& lookup = lanes_[kLookup];
    const bool must_wait =
        call->kind == ASSENT_METHOD_COMMAND && !(lookup.queued.empty() && lookup.sent.empty());
    (must_wait ? lookup : select_lane(*call)).queued.push_back(std::move(call));
}

bool CallBatcher::can_send() const { return std::ranges::any_of(lanes_, &Lane::can_send); }

void CallBatcher::send() {
    for (Lane& lane : lanes_) {
        while (lane.can_send()) {
            const lib::Time now = lib::Clock::now();
            take_batch(lane, now);
            if (lane.sent.empty()) break;
            encode_batch(lane);
            const auto timeout =
                std::chrono::ceil<std::chrono::milliseconds>(lane.sent.back()->deadline - now);
            // A batch with mixed levels uses the strongest one. Any replica can describe the
            // methods, so a local query never needs a master.
            const assent_read_level_t level = lane.sent.front()->level;
            const bool is_uniform = std::ranges::all_of(lane.sent, [level](const CallPtr& call) {
                return call->level == level;
            });
            submit(lane, is_uniform ? level : ASSENT_READ_LINEARIZABLE, uint32_t(timeout.count()));
        }
    }
}

void CallBatcher::cancel(const std::string& reason) {
    fail_batch(lanes_[kCommands], ASSENT_CALL_OUTCOME_UNKNOWN, reason);
    for (Lane& lane : lanes_) {
        fail_batch(lane, ASSENT_CALL_FENCED, reason);
        for (CallPtr& call : std::exchange(lane.queued, {}))
            fail_call(std::move(call), ASSENT_CALL_FENCED, reason);
    }
}

// The calls of a request time out together, so their deadlines must be similar.
void CallBatcher::take_batch(Lane& lane, lib::Time now) {
    size_t bytes = 0;
    for (; !lane.queued.empty() && lane.sent.size() < kMaxCallsPerRequest;
         lane.queued.pop_front()) {
        CallPtr& call = lane.queued.front();
        if (call->deadline <= now) {
            fail_call(std::move(call), ASSENT_CALL_NOT_DONE,
                      describe_queue_timeout(lane.last_failure), kTimedOutCode);
            continue;
        }
        bytes += call->size();
        if (!lane.sent.empty()) {
            const PendingCall& first = *lane.sent.front();
            if (bytes > max_batch_bytes_ ||
                call->may_use_disk_reserve() != first.may_use_disk_reserve() ||
                call->deadline > first.deadline + options_.tolerance)
                return;
        }
        lane.sent.push_back(std::move(call));
    }
}

void CallBatcher::encode_batch(const Lane& lane) {
    const auto encode = [&](auto& request, bool has_calls) {
        request.set_format(kFormat);
        request.set_client(options_.client);
        for (size_t i = 0; has_calls && i < lane.sent.size(); ++i)
            *request.add_calls() = lane.sent[i]->call;
        request.SerializeToString(&encoded_request_);
    };
    if (lane.type != kCommands) {
        query_.Clear();
        if (lane.type == kLookup) query_.set_describe(true);
        encode(query_, lane.type != kLookup);
    } else {
        write_.Clear();
        write_.set_as_member(has_joined_);
        write_.set_fencing_number(options_.fencing_number);
        encode(write_, true);
    }
}

void CallBatcher::submit(Lane& lane, assent_read_level_t level, uint32_t timeout_ms) {
    const char* data = encoded_request_.data();
    const size_t size = encoded_request_.size();
    // All commands use one handle, because only that keeps them in order after a timeout. If the
    // handle is invalid, the request below reports that.
    if (lane.type == kCommands)
        (void)assent_disk_reserve_set(options_.handle, lane.sent.front()->may_use_disk_reserve());
    const uint64_t index = lane.type == kLocalQueries ? find_own_index() : 0;
    if (index) level = ASSENT_READ_APPLIED_AFTER;
    const assent_handle_t handle = options_.handle;
    const cs_error_t error =
        lane.type != kCommands || lane.confirmed_index
            ? assent_read(handle, level, index, data, size, timeout_ms, on_reply, &lane)
        : options_.acks
            ? assent_write_acked(handle, data, size, options_.acks, timeout_ms, on_reply, &lane)
            : assent_write(handle, data, size, timeout_ms, on_reply, &lane);
    if (error == CS_OK) return;
    fail_batch(lane, error == CS_ERR_TOO_BIG ? ASSENT_CALL_INVALID : ASSENT_CALL_NOT_DONE,
               assent_error_detail());
}

// ---- Replies

void CallBatcher::on_reply(assent_handle_t, const assent_reply_t* reply, void* user) {
    Lane& lane = *static_cast<Lane*>(user);
    CallBatcher& self = *lane.owner;
    const std::lock_guard lock(self.mutex_);
    if (lane.sent.empty()) return;  // See cancel().
    if (reply->outcome == ASSENT_CONFIRMED) {
        self.own_index_ = lane.confirmed_index = reply->index;
        self.own_cluster_ = read_cluster(self.options_.handle);
    }
    lane.last_failure = reply->error == CS_OK ? "" : reply->reason;
    // A confirmed write also has its result if an acknowledgement is missing.
    const bool is_parsed = (reply->error == CS_OK || reply->outcome == ASSENT_CONFIRMED) &&
                           self.reply_.ParseFromArray(reply->data, int(reply->length));
    if (reply->outcome == ASSENT_CONFIRMED)
        lane.has_run = reply->cause == ASSENT_CAUSE_RESULTS_DIFFER ||
                       (is_parsed && !self.reply_.is_paused() && !self.reply_.results().empty());
    if (is_parsed && self.reply_.is_paused()) {
        self.await_resumption(lane);
    } else if (reply->error != CS_OK) {
        self.handle_failure(lane, *reply);
    } else if (!is_parsed) {
        self.fail_batch(lane, ASSENT_CALL_NOT_DONE,
                        "the group's application is not a state machine; check the group's name");
    } else if (lane.type == kLookup) {
        self.handle_methods(lane);
    } else {
        self.handle_results(lane, *reply);
    }
}

void CallBatcher::handle_results(Lane& lane, const assent_reply_t& reply) {
    if (reply_.results().empty())
        return fail_batch(lane, ASSENT_CALL_NOT_DONE, "the replica returned no result");
    for (pb::MachineResult& result : *reply_.mutable_results()) {
        if (lane.sent.empty()) break;
        CallPtr call = std::move(lane.sent.front());
        lane.sent.pop_front();
        ++lane.received_count;
        call->result.Swap(&result);
        call->result.set_status(parse_status(call->result.status()));
        call->index = lane.confirmed_index ? lane.confirmed_index : reply.index;
        on_finished_(std::move(call));
    }
    if (lane.confirmed_index && !lane.sent.empty()) return fetch_remaining_results(lane);
    requeue_batch(lane);
}

void CallBatcher::fetch_remaining_results(Lane& lane) {
    query_.Clear();
    query_.set_format(kFormat);
    query_.mutable_results()->set_index(lane.confirmed_index);
    query_.mutable_results()->set_first(lane.received_count);
    query_.SerializeToString(&encoded_request_);
    const int timeout_ms = std::max(lib::milliseconds_until(lane.sent.back()->deadline), 1);
    submit(lane, ASSENT_READ_LINEARIZABLE, uint32_t(timeout_ms));
}

void CallBatcher::await_resumption(Lane& lane) {
    lane.confirmed_index = 0;
    query_.Clear();
    query_.set_format(kFormat);
    query_.set_await_resumption(true);
    query_.SerializeToString(&encoded_request_);
    const int timeout_ms = std::max(lib::milliseconds_until(lane.sent.back()->deadline), 1);
    if (assent_read(options_.handle, ASSENT_READ_LINEARIZABLE, 0, encoded_request_.data(),
                    encoded_request_.size(), uint32_t(timeout_ms), on_resumption, &lane) != CS_OK)
        fail_batch(lane, ASSENT_CALL_NOT_DONE, kCommandsArePaused);
}

void CallBatcher::on_resumption(assent_handle_t, const assent_reply_t* reply, void* user) {
    Lane& lane = *static_cast<Lane*>(user);
    const std::lock_guard lock(lane.owner->mutex_);
    if (lane.sent.empty()) return;  // See cancel().
    if (reply->error == CS_OK || can_resend_after_pause(lane.sent.back()->deadline))
        return lane.owner->requeue_batch(lane);
    lane.owner->fail_batch(lane, ASSENT_CALL_NOT_DONE, lane.last_failure = kCommandsArePaused);
}

void CallBatcher::handle_methods(Lane& lane) {
    std::vector<std::string_view> names;
    methods_.clear();
    for (const pb::MachineMethod& method : reply_.methods()) {
        names.push_back(method.name());
        methods_[method.name()] = method;
    }
    for (CallPtr& call : std::exchange(lane.sent, {})) {
        resolve_method(*call);
        if (call->kind != ASSENT_METHOD_UNSPECIFIED) {
            select_lane(*call).queued.push_back(std::move(call));
        } else {
            fail_call(call, ASSENT_CALL_INVALID,
                      fmt::format("the application has no method '{}'; its methods are: {}. {}",
                                  call->call.method(), fmt::join(names, ", "), kUpgradeHint));
        }
    }
}

void CallBatcher::handle_failure(Lane& lane, const assent_reply_t& reply) {
    if (reply.outcome == ASSENT_UNKNOWN)
        return fail_batch(lane, ASSENT_CALL_OUTCOME_UNKNOWN, reply.reason, reply.exit_code,
                          reply.cause);
    if (reply.cause == ASSENT_CAUSE_WRITE_TOO_LARGE && lane.sent.size() > 1) {
        max_batch_bytes_ /= 2;
        return requeue_batch(lane);
    }
    fail_batch(lane, ASSENT_CALL_NOT_DONE, reply.reason, reply.exit_code, reply.cause);
}

void CallBatcher::requeue_batch(Lane& lane) {
    for (; !lane.sent.empty(); lane.sent.pop_back())
        lane.queued.push_front(std::move(lane.sent.back()));
    lane.confirmed_index = lane.received_count = 0;
}

// Only the reply shows that the commands of a confirmed write have run, because the write may have
// been paused or fenced.
void CallBatcher::fail_batch(Lane& lane, assent_call_status_t status, const std::string& message,
                             int daemon_code, assent_cause_t cause) {
    for (CallPtr& call : std::exchange(lane.sent, {})) {
        call->index = lane.confirmed_index;
        if (lane.confirmed_index && !lane.has_run) {
            fail_call(std::move(call), ASSENT_CALL_OUTCOME_UNKNOWN,
                      kReplyIsMissing + (": " + message));
        } else if (daemon_code == ASSENT_CAUSE_NOT_ACKNOWLEDGED) {
            fail_call(std::move(call), ASSENT_CALL_NO_RESULT, message, daemon_code, cause);
        } else if (lane.confirmed_index) {
            fail_call(std::move(call), ASSENT_CALL_NO_RESULT,
                      "the command was confirmed, but its result is not available: " + message);
        } else {
            fail_call(std::move(call), status, message, daemon_code, cause);
        }
    }
    lane.confirmed_index = lane.received_count = 0;
}

void CallBatcher::fail_call(CallPtr call, assent_call_status_t status, const std::string& message,
                            int daemon_code, assent_cause_t cause) {
    set_failure(call->result, status, message);
    call->daemon_code = daemon_code;
    call->daemon_cause = cause;
    on_finished_(std::move(call));
}

}  // namespace assent::machine
