#include "daemon/group/requests/operator_requests.h"

#include <fmt/format.h>

#include "consensus/core/fencing_number.h"

namespace assent {

Result<void> validate_operator_request(const pb::Request& request, bool can_skip) {
    if (request.has_skip() && !can_skip)
        return Error{
            "writes to the built-in store cannot be skipped. Select the group of an attached "
            "application with -g"};
    const uint64_t minimum =
        std::max({request.restore().min_fencing_number(), request.recover().min_fencing_number(),
                  request.new_history().min_fencing_number()});
    if (minimum > kMaxRequestedFencingNumber)
        return Error{fmt::format("invalid minimum fencing number {}: expected at most {}", minimum,
                                 kMaxRequestedFencingNumber)};
    if (request.restore().snapshot().point().fencing_number() >> 53)
        return Error{"the snapshot's fencing number is invalid. Restore another snapshot"};
    return {};
}

static Event make_history_event(const pb::NewHistoryRequest& request, Token token,
                                int64_t wall_ms) {
    if (!request.has_abandoned_write())
        return event::NewHistory{token, wall_ms, request.min_fencing_number()};
    const pb::AbandonedWrite& write = request.abandoned_write();
    const EntryId entry{{Epoch(write.epoch()), Index(write.index()), write.digest()},
                        write.epoch_digest()};
    return event::AbandonedWrite{token,
                                 {write.cluster_high(), write.cluster_low()},
                                 {entry, NodeId(write.holder()), wall_ms}};
}

Event make_operator_event(const pb::Request& request, Token token, int64_t wall_ms) {
    switch (request.what_case()) {
        case pb::Request::kBootstrap: return event::Bootstrap{token, request.bootstrap().force()};
        case pb::Request::kRecover:
            return event::Recover{token, request.recover().force(),
                                  request.recover().min_fencing_number()};
        case pb::Request::kNewHistory:
            return make_history_event(request.new_history(), token, wall_ms);
        case pb::Request::kAcceptLoss:
            return event::AcceptLoss{token, request.accept_loss().is_confirmed()};
        case pb::Request::kSkip:
            return event::Skip{token, {Index(request.skip().index()), request.skip().step()}};
        default: return event::MoveMaster{token, NodeId(request.move_master().node())};
    }
}

}  // namespace assent
