#include "core/arbiters/arbiter_record.h"

#include <algorithm>

namespace assent {

namespace {

bool apply_request(ArbiterRecord&, const ArbiterQuery&) { return true; }
bool apply_request(ArbiterRecord&, const ArbiterBid&) { return true; }

bool apply_request(ArbiterRecord& record, const ArbiterVoteRequest& request) {
    if (!would_grant_vote(record, request)) return false;
    record.ballot = request.epoch;
    record.voted_for = request.candidate;
    return true;
}

bool apply_request(ArbiterRecord& record, const InSyncSet& set) {
    if (!set.epoch || set.epoch < record.ballot || set.version() < record.in_sync.version())
        return false;
    // A retry is granted, but a different set with the same version is refused.
    if (set.version() == record.in_sync.version() && set != record.in_sync) return false;
    record.in_sync = set;
    return true;
}

}  // namespace

bool would_grant_vote(const ArbiterRecord& record, const ArbiterVoteRequest& request) {
    if (!request.epoch || request.epoch < record.min_vote_epoch()) return false;
    if (request.epoch > kAbandonedEpoch) return false;
    if (request.epoch == record.ballot && record.voted_for != request.candidate) return false;
    const InSyncSet& set = record.in_sync;
    const auto is_in_sync = [&set](const Member& m) {
        return std::find(set.members.begin(), set.members.end(), m) != set.members.end();
    };
    return !set.epoch || request.last_epoch > set.epoch ||
           std::any_of(request.voters.begin(), request.voters.end(), is_in_sync);
}

bool apply_arbiter_request(ArbiterRecord& record, const ArbiterRequest& request) {
    return std::visit([&record](
                          const auto& alternative) { return apply_request(record, alternative); },
                      request);
}

}  // namespace assent
