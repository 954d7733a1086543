// Explains why a request has not finished, both while it waits and when it times out.
#include <algorithm>

#include "consensus/core/text.h"
#include "daemon/group/requests/requests.h"
#include "daemon/group/status/descriptions.h"

namespace assent {

namespace {

// A request's timeout is divided into this many intervals, and a notice is due after each of them.
// Requests that finish promptly therefore cause no notice, and an overload causes only a few.
constexpr int64_t kWaitNoticeIntervals = 4;
// A session with more queued output receives no notice, because a full queue closes the session.
constexpr size_t kMaxQueuedBytesForNotice = 1 << 20;

}  // namespace

Requests::Explanation Requests::explain_timeout(const PendingRequest& pending,
                                                bool has_no_effect) const {
    if (!pending.request.has_read() && pending.index) {
        if (auto missing = explain_missing_agreement(pending)) return std::move(*missing);
        return {pb::UNKNOWN, ASSENT_CAUSE_RESULT_UNAVAILABLE,
                fmt::format("the write is confirmed at index {}, but the application of {:node} "
                            "has not returned its result: query it with 'assentctl debug outcome'",
                            pending.index, options_.self),
                pending.index};
    }
    if (pending.stage == Stage::applying || pending.stage == Stage::application ||
        pending.stage == Stage::awaiting_index || pending.result_node)
        return explain_wait_for_application(pending);
    if (pending.stage == Stage::peer && pending.peer_explanation) return *pending.peer_explanation;
    return explain_wait_for_group(pending, has_no_effect);
}

Requests::Explanation Requests::explain_wait_for_application(const PendingRequest& pending) const {
    const bool may_have_stopped_application = pending.stage == Stage::application &&
                                              !core_.is_application_healthy() &&
                                              driver_.is_running_query(pending.token());
    if (pending.is_nearest && may_have_stopped_application)
        return {pb::OTHER_ERROR, ASSENT_CAUSE_QUERY_INTERRUPTED,
                "an application exited or hung while it was running this query, and has not "
                "recovered. The query was not sent to another node, because it may be the cause. "
                "Check the application's log before you retry"};
    const ApplicationStatus status = driver_.status();
    if (status.is_waiting_for_disk)
        return {pb::TIMED_OUT, ASSENT_CAUSE_APPLICATION_BEHIND,
                fmt::format("the read timed out on {:node}, because {}. Check that node's disk",
                            options_.self, status.reason)};
    if (status.state == AppState::absent)
        return {pb::TIMED_OUT, ASSENT_CAUSE_NO_APPLICATION,
                fmt::format("the read timed out, because no application is attached on {:node}. "
                            "Start the application, or read from another node",
                            options_.self)};
    return {
        pb::TIMED_OUT, ASSENT_CAUSE_APPLICATION_BEHIND,
        fmt::format("the read timed out: the application of {:node} has applied up to index {}{}",
                    options_.self, core_.applied(),
                    pending.stage == Stage::awaiting_index
                        ? fmt::format(", but the read requires index {}", pending.index)
                        : "")};
}

Requests::Explanation Requests::explain_wait_for_group(const PendingRequest& pending,
                                                       bool has_no_effect) const {
    const pb::Request& request = pending.request;
    const WriteAvailability& availability = core_.availability();
    const std::string reason = availability.reason
                                   ? describe(availability.reason)
                                   : "no majority of the applications responded in time";
    const assent_cause_t cause = to_cause(availability.reason);
    if (is_operator_request(request) && !has_no_effect) {
        if (pending.stage == Stage::unrouted && !may_have_changed_group(pending))
            return {pb::UNKNOWN, cause,
                    "the operation may or may not take effect later: " + reason};
        return {pb::UNKNOWN, cause,
                "the operation has started but has not finished: check 'assentctl status' before "
                "you try anything else"};
    }
    if (request.has_write() && !has_no_effect)
        return {pb::UNKNOWN, cause, "the write may or may not be confirmed later: " + reason};
    if (request.has_outcome() && !availability.reason)
        return {pb::UNKNOWN, cause,
                "the outcome is not known: the write is older than the retained outcomes, or has "
                "not been decided yet"};
    if (!core_.master())
        return {availability.blocked ? pb::NO_MAJORITY : pb::NO_MASTER, cause,
                refusal_prefix(request) + reason};
    // Use the same code that the master would use to refuse the write, so that the client's error
    // does not depend on timing.
    if (request.has_write() && (availability.reason.code == ReasonCode::disks_full ||
                                availability.reason.code == ReasonCode::master_disk_full))
        return {pb::BUSY, cause, reason + "; try again"};
    if (availability.reason) return {pb::NO_MAJORITY, cause, refusal_prefix(request) + reason};
    if (pending.stage == Stage::throttled)
        return {pb::TIMED_OUT, ASSENT_CAUSE_OVERLOADED,
                "timed out before the master accepted the request, because the group receives more "
                "writes than it can apply. Retry later, or reduce the load"};
    return {pb::TIMED_OUT, cause,
            refusal_prefix(request) + "timed out before the master accepted the request"};
}

bool Requests::is_wait_notice_due(const PendingRequest& pending, int64_t now_us) {
    const int64_t interval_us = (pending.deadline_us - pending.arrival_us) / kWaitNoticeIntervals;
    return pending.request.wants_wait_notices() &&
           now_us - std::max(pending.arrival_us, pending.wait_notice_us) >= interval_us;
}

void Requests::send_wait_notice(PendingRequest& pending) {
    pending.wait_notice_us = ports_.clock.raw_us();
    // The request continues, so the notice must not promise that the request has no effect.
    const Explanation explanation = explain_timeout(pending, false);
    pb::ServerFrame frame;
    pb::Reply& notice = *frame.mutable_wait_notice();
    notice.set_id(pending.request.id());
    notice.set_code(explanation.code);
    notice.set_cause(explanation.cause);
    notice.set_reason(explanation.reason);
    notice.set_index(explanation.confirmed_index.value);
    notice.set_no_result(explanation.confirmed_index && explanation.code != pb::NOT_ACKNOWLEDGED);
    for (const pb::Receipt& receipt : explanation.receipts) {
        if (receipt.is_missing()) *notice.add_receipts() = receipt;
    }
    const Origin& origin = pending.origin;
    if (origin.kind == Origin::Kind::peer) {
        pb::Forwarded forwarded = make_reply_envelope(origin);
        notice.SerializeToString(forwarded.mutable_wait_notice());
        send_to_peer(NodeId(uint32_t(origin.id)), forwarded, false);
    } else if (ports_.clients.queued_bytes(origin.id) <= kMaxQueuedBytesForNotice) {
        ports_.clients.send(origin.id, notice.id(), frame);
    }
}

void Requests::relay_wait_notice(PendingRequest& pending, const pb::Forwarded& forwarded) {
    pb::Reply notice;
    if (!pending.request.wants_wait_notices() || !notice.ParseFromString(forwarded.wait_notice()))
        return;
    if (!is_valid_wait_notice(notice, pending.request)) return;
    pending.peer_explanation = std::make_unique<Explanation>(
        Explanation{notice.code(),
                    notice.cause(),
                    notice.reason(),
                    Index(notice.index()),
                    {notice.receipts().begin(), notice.receipts().end()}});
    send_wait_notice(pending);
}

}  // namespace assent
