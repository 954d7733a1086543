#include "machine/gateway/group_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "machine/calls/json.h"
#include "machine/gateway/openapi.h"
#include "machine/gateway/responses.h"
#include "machine/runtime/protocol.h"

namespace assent::gateway {
namespace {

constexpr std::chrono::seconds kDescriptionLifetime(1);
// The read of a watch can outlive its connection, for example during an outage.
constexpr size_t kMaxWatchReads = 4000;

// The draft of the IETF puts the key in quotation marks, but most clients omit them.
std::string unquote_key(const std::string& key) {
    return key.size() >= 2 && key.front() == '"' && key.back() == '"'
               ? key.substr(1, key.size() - 2)
               : key;
}

Result<std::string> encode_request_arguments(const http::Request& request,
                                             const calls::Method& method) {
    if (request.body.empty()) return calls::encode_arguments(request.parameters, *method.types);
    if (!request.parameters.empty()) return Error{"they are both in the URL and in the body"};
    return calls::encode_arguments(request.body, *method.types, calls::Positions::refused);
}

bool is_empty_result(const calls::Outcome& outcome) {
    constexpr std::string_view kEmpty[] = {"null", "false", "0", "0.0", R"("")", "[]", "{}"};
    return outcome.status == ASSENT_CALL_OK && std::ranges::contains(kEmpty, outcome.result);
}

}  // namespace

struct GroupService::Watch {
    Visit visit;
    calls::WatchCursor cursor;
    EventStyle style;
    bool is_streaming = false;
};

GroupService::GroupService(lib::Reactor& reactor, const std::string& socket, std::string group)
    : group_(std::move(group)), calls_(reactor, {socket, group_, "assent-gateway"}),
      watches_(reactor, {socket, group_, "assent-gateway"}) {
    for (lib::Client* client : {&calls_, &watches_}) client->session.start(lib::Clock::now());
}

lib::Time GroupService::tick(lib::Time now) {
    while (!waits_.empty() && waits_.begin()->first <= now) {
        const auto watch = waits_.extract(waits_.begin()).value().second;
        cancel_read(*watch);
        watch->visit.exchange->respond(make_response(
            {ASSENT_CALL_NOT_DONE, pb::TIMED_OUT,
             "the query did not return a non-empty result in time. Repeat the request"}));
    }
    for (lib::Client* client : {&calls_, &watches_}) client->tick(now);
    for (lib::Client* client : {&calls_, &watches_}) client->flush(now);
    return std::min({calls_.next_tick(), watches_.next_tick(),
                     waits_.empty() ? lib::kNever : waits_.begin()->first});
}

void GroupService::serve(Visit visit) {
    visit.uses_cached_description = lib::Clock::now() < description_expiry_;
    await_description({visit.deadline, [this, visit](const calls::Outcome* failure) {
                           if (failure) {
                               visit.exchange->respond(make_response(*failure));
                           } else {
                               dispatch(visit);
                           }
                       }});
}

void GroupService::await_description(Waiter waiter) {
    if (lib::Clock::now() < description_expiry_) return waiter.done(nullptr);
    waiting_.push_back(std::move(waiter));
    if (waiting_.size() == 1) refresh_description(waiting_.front().deadline);
}

// The methods change when the application is upgraded.
void GroupService::refresh_description(lib::Time deadline) {
    calls_.requests.submit(calls::make_describe_request(pb::LEVEL_LINEARIZABLE), deadline,
                           [this](pb::Reply&& reply) {
                               auto decoded = calls::decode_description(reply, group_);
                               const auto* failure = std::get_if<calls::Outcome>(&decoded);
                               if (!failure) {
                                   description_ = std::get<calls::Description>(std::move(decoded));
                                   description_expiry_ = lib::Clock::now() + kDescriptionLifetime;
                               }
                               for (Waiter& waiter : std::exchange(waiting_, {})) {
                                   if (failure && machine::is_temporary_failure(failure->code) &&
                                       lib::Clock::now() < waiter.deadline) {
                                       await_description(std::move(waiter));
                                   } else {
                                       waiter.done(failure);
                                   }
                               }
                           });
}

void GroupService::refuse(const Visit& visit, http::Response response) {
    if (!visit.uses_cached_description) return visit.exchange->respond(std::move(response));
    description_expiry_ = {};
    serve(visit);
}

void GroupService::respond(const Visit& visit, const pb::Reply& reply,
                           const calls::Outcome& outcome) {
    if (outcome.status == ASSENT_CALL_UNSUPPORTED) return refuse(visit, make_response(outcome));
    if (!outcome.has_outdated_types) return visit.exchange->respond(make_response(outcome));
    const auto decode_again = [this, visit, reply, outcome](const calls::Outcome*) {
        const calls::Method* method = description_->find_method(visit.name);
        visit.exchange->respond(
            make_response(method ? calls::decode_call_reply(reply, *method) : outcome));
    };
    description_expiry_ = {};
    await_description({visit.deadline, decode_again});
}

void GroupService::dispatch(const Visit& visit) {
    http::Exchange& exchange = *visit.exchange;
    const http::Request& request = exchange.request();
    if (visit.name == "openapi.json")
        return exchange.respond({200, kJsonType, generate_openapi(group_, *description_)});
    const calls::Method* method = description_->find_method(visit.name);
    const bool is_wait = !method && visit.name.ends_with(kWaitSuffix);
    const bool has_watch_path = is_wait || (!method && visit.name.ends_with(kWatchSuffix));
    if (has_watch_path)
        method = description_->find_method(visit.name.substr(0, visit.name.rfind('/')));
    if (!method)
        return refuse(
            visit,
            make_refusal(404, description_->explain_unknown_method(group_, visit.name).message));
    if (has_watch_path && !method->is_query())
        return exchange.respond(
            make_refusal(404, fmt::format("cannot watch '{}', because it is not a query",
                                          method->properties.name())));
    if (!method->is_query() && request.method != "POST") {
        http::Response response =
            make_refusal(405, fmt::format("'{}' is a command, so it needs POST", visit.name));
        response.headers.emplace_back("Allow", "POST");
        return exchange.respond(std::move(response));
    }
    Result<std::string> arguments = encode_request_arguments(request, *method);
    if (!arguments)
        return refuse(visit, make_refusal(400, "cannot parse the arguments: " + arguments.error()));
    pb::MachineCall encoded;
    encoded.set_method(method->properties.name());
    encoded.set_arguments(std::move(*arguments));
    encoded.set_on_behalf_of(visit.user);
    const bool accepts_events =
        request.find_header("accept").value_or("").find(kEventStreamType) != std::string::npos;
    if (!method->is_query() || !(has_watch_path || accepts_events))
        return call(visit, std::move(encoded), *method);
    if (watches_.requests.outstanding() >= kMaxWatchReads)
        return exchange.respond(make_refusal(503, "the gateway has too many watches. Retry later"));
    const auto watch =
        std::make_shared<Watch>(Watch{visit,
                                      {std::move(encoded), *method},
                                      has_watch_path ? EventStyle::wrapped : EventStyle::named});
    if (is_wait) {
        start_wait(watch);
    } else {
        read_change(watch);
    }
}

void GroupService::call(const Visit& visit, pb::MachineCall call, const calls::Method& method) {
    if (const auto key = visit.exchange->request().find_header("idempotency-key");
        key && !method.is_query()) {
        call.set_idempotency_key(unquote_key(*key));
        if (call.idempotency_key().empty())
            return visit.exchange->respond(
                make_refusal(400, "the header Idempotency-Key is empty"));
    }
    send_call(visit, call, method);
}

void GroupService::send_call(const Visit& visit, const pb::MachineCall& call,
                             const calls::Method& method) {
    auto handle_reply = [this, visit, call, method](pb::Reply&& reply) {
        const calls::Outcome outcome = calls::decode_call_reply(reply, method);
        if (!outcome.is_paused) return respond(visit, reply, outcome);
        auto resume = [this, visit, call, method, outcome](pb::Reply&& resumed) {
            if (resumed.code() == pb::DONE || machine::can_resend_after_pause(visit.deadline))
                return send_call(visit, call, method);
            visit.exchange->respond(make_response(outcome));
        };
        calls_.requests.submit(calls::make_resumption_request(), visit.deadline, std::move(resume));
    };
    calls_.requests.submit(calls::make_call_request(call, method, pb::LEVEL_LINEARIZABLE),
                           visit.deadline, std::move(handle_reply));
}

void GroupService::read_change(const std::shared_ptr<Watch>& watch) {
    constexpr std::chrono::milliseconds kTimeout(machine::kWatchReadTimeoutMs);
    watches_.requests.submit(watch->cursor.make_request(),
                             watch->is_streaming ? lib::Clock::now() + kTimeout
                                                 : watch->visit.deadline,
                             [this, watch](pb::Reply&& reply) { send_change(watch, reply); });
}

// After a failure, the read occupies its place until it expires.
void GroupService::cancel_read(const Watch& watch) {
    watches_.requests.submit(
        watch.cursor.make_cancel_request(),
        lib::Clock::now() + std::chrono::milliseconds(machine::kMaxWatchWaitMs), [](pb::Reply&&) {},
        lib::ClientRequests::AllowRetry::no);
}

// The next read starts only when the client has received this result, so a slow client costs
// nothing. The keepalive comment reveals a client whose host has failed.
void GroupService::send_change(const std::shared_ptr<Watch>& watch, const pb::Reply& reply) {
    http::Exchange& exchange = *watch->visit.exchange;
    std::optional<calls::WatchCursor::Change> change = watch->cursor.consume_reply(reply);
    if (auto refusal = watch->visit.find_refusal()) change = {std::move(*refusal), false, true};
    const std::string text = change ? format_events(*change, watch->style) : ": keepalive\n\n";
    const bool is_final = change && change->is_final;
    if (std::exchange(watch->is_streaming, true)) {
        if (is_final) return exchange.finish(text);
        return exchange.append(text);
    }
    if (is_final) return exchange.respond(make_response(change->outcome));
    exchange.start_stream(
        {200, kEventStreamType, text, {{"X-Accel-Buffering", "no"}}},
        [this, watch] { read_change(watch); }, [this, watch] { cancel_read(*watch); });
}

void GroupService::start_wait(const std::shared_ptr<Watch>& watch) {
    http::Exchange& exchange = *watch->visit.exchange;
    const std::string text = exchange.request()
                                 .find_header("assent-timeout")
                                 .value_or(std::to_string(kDefaultWaitSeconds));
    const char* const end = text.data() + text.size();
    unsigned seconds = 0;
    if (std::from_chars(text.data(), end, seconds).ptr != end || !seconds ||
        seconds > kMaxWaitSeconds)
        return exchange.respond(make_refusal(
            400, fmt::format("invalid header Assent-Timeout: expected 1 to {} whole seconds",
                             kMaxWaitSeconds)));
    watch->visit.deadline = lib::Clock::now() + std::chrono::seconds(seconds);
    waits_.emplace(watch->visit.deadline, watch);
    exchange.watch_connection([this, watch] {
        if (end_wait(watch)) cancel_read(*watch);
    });
    read_until_wanted(watch);
}

// An outage ends the wait, because the client can then try the gateway on another node.
void GroupService::read_until_wanted(const std::shared_ptr<Watch>& watch) {
    const auto handle_reply = [this, watch](pb::Reply&& reply) {
        if (!waits_.contains({watch->visit.deadline, watch})) return;
        std::optional<calls::WatchCursor::Change> change = watch->cursor.consume_reply(reply);
        if (auto refusal = watch->visit.find_refusal()) change = {std::move(*refusal)};
        if (!change || is_empty_result(change->outcome)) return read_until_wanted(watch);
        end_wait(watch);
        watch->visit.exchange->respond(make_response(change->outcome));
    };
    constexpr std::chrono::milliseconds kTimeout(machine::kWatchReadTimeoutMs);
    watches_.requests.submit(watch->cursor.make_request(), lib::Clock::now() + kTimeout,
                             handle_reply);
}

bool GroupService::end_wait(const std::shared_ptr<Watch>& watch) {
    return waits_.erase({watch->visit.deadline, watch});
}

}  // namespace assent::gateway
