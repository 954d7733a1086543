#include "machine/gateway/responses.h"

#include <fmt/format.h>

#include "common/status/causes.h"
#include "machine/calls/json.h"
#include "machine/runtime/protocol.h"

namespace assent::gateway {
namespace {

unsigned select_status_code(const calls::Outcome& outcome) {
    switch (outcome.status) {
        case ASSENT_CALL_OK: return 200;
        case ASSENT_CALL_INVALID:
            return outcome.error_name == machine::kKeyReusedError ||
                           outcome.error_name == machine::kKeyOfOtherPrincipalError
                       ? 422
                       : 400;
        case ASSENT_CALL_REFUSED: return outcome.refusal_status;
        case ASSENT_CALL_FENCED: return 409;
        case ASSENT_CALL_UNSUPPORTED: return 501;
        case ASSENT_CALL_NO_RESULT: return 502;
        case ASSENT_CALL_NOT_DONE:
            return outcome.code == pb::NOT_PERMITTED ? 403
                   : outcome.code == pb::BAD_REQUEST ? 400
                                                     : 503;
        case ASSENT_CALL_OUTCOME_UNKNOWN: return 504;
        default: return 500;
    }
}

std::string format_error(const calls::Outcome& outcome) {
    return fmt::format(R"({{"status":"{}","cause":"{}","error_name":{},"message":{}}})",
                       calls::name_status(outcome.status),
                       status::cause_name(outcome.code, outcome.cause),
                       outcome.error_name.empty() ? "null" : calls::quote_text(outcome.error_name),
                       calls::quote_text(outcome.message));
}

http::Response make_json_response(unsigned status, const calls::Outcome& outcome) {
    http::Response response{status, kJsonType,
                            (outcome.status == ASSENT_CALL_OK ? outcome.result
                                                              : format_error(outcome)) +
                                "\n"};
    if (outcome.index) response.headers.emplace_back("Assent-Index", std::to_string(outcome.index));
    if (status == 503) response.headers.emplace_back("Retry-After", "1");
    if (status == 401) response.headers.emplace_back("WWW-Authenticate", "Bearer");
    return response;
}

}  // namespace

http::Response make_response(const calls::Outcome& outcome) {
    return make_json_response(select_status_code(outcome), outcome);
}

// After an internal error, the gateway cannot know whether it has sent the command.
http::Response make_refusal(unsigned status, const std::string& message) {
    const assent_call_status_t kind = status == 500                    ? ASSENT_CALL_OUTCOME_UNKNOWN
                                      : status == 401 || status == 503 ? ASSENT_CALL_NOT_DONE
                                                                       : ASSENT_CALL_INVALID;
    calls::Outcome outcome = calls::make_failure(kind, message);
    if (status == 401) outcome.cause = ASSENT_CAUSE_KEY_NOT_ACCEPTED;
    return make_json_response(status, outcome);
}

// A failure is not called "error", because EventSource uses that event for connection errors.
std::string format_events(const calls::WatchCursor::Change& change, EventStyle style) {
    const calls::Outcome& outcome = change.outcome;
    std::string text;
    const auto add_event = [&text, style](std::string_view name, std::string_view data) {
        if (style == EventStyle::named && name != "result")
            text += fmt::format("event: {}\n", name);
        text += style == EventStyle::named
                    ? fmt::format("data: {}\n\n", data)
                    : fmt::format("data: {{\"event\":\"{}\",\"data\":{}}}\n\n", name, data);
    };
    if (change.is_contact_regained) add_event("contact_regained", "null");
    if (change.is_restored) add_event("restored", "null");
    if (outcome.index) text += fmt::format("id: {}\n", outcome.index);
    if (outcome.status == ASSENT_CALL_OK)
        add_event("result", outcome.result);
    else
        add_event(change.is_contact_lost ? "contact_lost" : "failure", format_error(outcome));
    return text;
}

}  // namespace assent::gateway
