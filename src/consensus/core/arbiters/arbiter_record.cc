#include "consensus/core/arbiters/arbiter_record.h"

#include <algorithm>

namespace assent {

namespace {

bool apply_request(ArbiterRecord&, const ArbiterQuery&) { return true; }
bool apply_request(ArbiterRecord&, const ArbiterBid&) { return true; }

bool apply_request(ArbiterRecord& record, const ArbiterRetirement& retirement) {
    if (retirement.confirmed.position > record.confirmed.position)
        record.confirmed = retirement.confirmed;
    return true;
}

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
    const auto is_in_sync = [&set](const VoterId& m) {
        return std::ranges::contains(set.voter_ids, m);
    };
    return !set.epoch || request.last_epoch > set.epoch ||
           std::any_of(request.voters.begin(), request.voters.end(), is_in_sync);
}

bool is_disqualified(const ArbiterRecord& record, const ArbiterRequest& request,
                     const ArbiterRequester& requester, bool is_waiting) {
    // A restore or a forced recovery ends the cluster, and discards its evidence.
    const auto* vote = std::get_if<ArbiterVoteRequest>(&request);
    const auto* set = std::get_if<InSyncSet>(&request);
    const bool seeks_support = (vote && vote->epoch != kAbandonedEpoch) ||
                               (set && set->epoch != kAbandonedEpoch) ||
                               std::holds_alternative<ArbiterBid>(request);
    if (!seeks_support) return false;
    if (is_waiting && !requester.has_proved_quorum) return true;
    return requester.outline.is_behind(record.confirmed);
}

bool verifies_record(const ArbiterRequest& request, const ArbiterRequester& requester) {
    return requester.has_proved_quorum && std::holds_alternative<InSyncSet>(request);
}

// The master of the recorded set had the recorded entry, so its followers continue that history.
// Any other node can only show that more entries of the recorded entry's epoch were confirmed.
bool advance_confirmed_entry(ArbiterRecord& record, const EntryId& confirmed,
                             uint64_t epoch_digest) {
    if (!record.in_sync.epoch || confirmed.position <= record.confirmed.position) return false;
    const bool continues_epoch = record.confirmed && is_at_or_before(record.confirmed, confirmed);
    if (epoch_digest != record.in_sync.digest && !continues_epoch) return false;
    record.confirmed = confirmed;
    return true;
}

bool apply_arbiter_request(ArbiterRecord& record, const ArbiterRequest& request) {
    return std::visit([&record](
                          const auto& alternative) { return apply_request(record, alternative); },
                      request);
}

}  // namespace assent
