#include "daemon/group/results/agreement.h"

#include <algorithm>

#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/quorum.h"

namespace assent {

Agreement::Agreement(Options options, ApplicationDriver& driver, const DecidedEntryCache& cache,
                     const Core& core, const Ports& ports)
    : self_(options.disputes.self), patience_(options.patience), driver_(driver), cache_(cache),
      core_(core), clock_(ports.clock),
      exchange_(options.disputes.group, driver, core, ports,
                [this](NodeId node) { return disputes_.describe_opinion(node); }),
      disputes_(std::move(options.disputes), exchange_, driver, core, ports) {}

// An offline voter counts as upgraded, because the guarantee would otherwise end with each failure.
bool Agreement::is_required() const {
    return driver_.has_compared_results() &&
           holds_for_all_voters(core_.config(), [this](const Voter& voter) {
               const uint32_t version = core_.protocol_version(voter.node);
               return version == 0 || version >= kProtocolWithResults ||
                      !std::ranges::contains(core_.online_nodes(), voter.node);
           });
}

// An outvoted store supports no write.
const ResultLog* Agreement::find_log(NodeId node) const {
    if (node == self_) return disputes_.is_outvoted() ? nullptr : driver_.result_log();
    static const ResultLog kNothingReported;
    const auto peer = exchange_.peers().find(node);
    if (peer == exchange_.peers().end()) return &kNothingReported;
    return peer->second.opinion.is_outvoted() ? nullptr : &peer->second.log;
}

Agreement::Vote Agreement::find_vote(NodeId node, Index index) const {
    const ResultLog* log = find_log(node);
    if (!log || log->applied() < index) return {node};
    const std::optional<uint64_t> checksum = log->find(index);
    return {node, true, log->version(), checksum, !checksum && index <= log->lost_upto()};
}

bool Agreement::can_still_vote(const Vote& vote) const {
    return !vote.has_applied && find_log(vote.node) &&
           std::ranges::contains(core_.online_nodes(), vote.node);
}

// The first vote is this node's, even if it is not a voter.
const std::vector<Agreement::Vote>& Agreement::collect_votes(Index index) const {
    votes_ = {find_vote(self_, index)};
    for (const auto* voters : {&core_.config().voters, &core_.config().outgoing}) {
        for (const Voter& voter : *voters) {
            if (!std::ranges::contains(votes_, voter.node, &Vote::node))
                votes_.push_back(find_vote(voter.node, index));
        }
    }
    return votes_;
}

// The in-sync nodes take the place of the majority, except for those whose applications are
// stalled. The remaining nodes must form a quorum with the arbiters.
bool Agreement::is_quorum(const std::vector<Vote>& votes, const auto& is_selected) const {
    const auto get_vote = [&votes](const Voter& voter) -> const Vote& {
        return *std::ranges::find(votes, voter.node, &Vote::node);
    };
    const auto supports = [&](const Voter& voter) { return is_selected(get_vote(voter)); };
    if (is_majority(core_.config(), supports)) return true;
    const std::vector<NodeId>& in_sync = core_.availability().in_sync;
    const auto is_excused = [&](const Voter& voter) {
        if (!in_sync.empty() && !std::ranges::contains(in_sync, voter.node)) return true;
        const auto lag = lags_.find(voter.node);
        return !get_vote(voter).has_applied && lag != lags_.end() && lag->second.is_stalled;
    };
    return can_reach_quorum(core_.config(), supports) &&
           holds_for_all_voters(core_.config(), [&](const Voter& voter) {
               return supports(voter) || is_excused(voter);
           });
}

// A lost result would support any other one, so it counts only if no node can replace it.
bool Agreement::lacks_witnesses(const std::vector<Vote>& votes) const {
    return std::ranges::any_of(votes, &Vote::is_result_lost) &&
           std::ranges::any_of(votes, [](const Vote& vote) { return vote.checksum.has_value(); }) &&
           std::ranges::any_of(votes, [this](const Vote& vote) { return can_still_vote(vote); }) &&
           !is_quorum(votes,
                      [](const Vote& vote) { return vote.has_applied && !vote.is_result_lost; });
}

Agreement::Verdict Agreement::assess(Index index, bool was_undecided) const {
    using enum Verdict::State;
    if (!is_required()) return {};
    const std::vector<Vote>& votes = collect_votes(index);
    const Vote& own = votes.front();
    const auto is_contradicted = [&votes](const Vote& vote) {
        return std::ranges::any_of(votes,
                                   [&vote](const Vote& other) { return vote.contradicts(other); });
    };
    if (!was_undecided && std::ranges::none_of(votes, is_contradicted)) {
        if (!is_quorum(votes, [](const Vote& vote) { return vote.has_applied; })) return {waiting};
        if (lacks_witnesses(votes)) return {unverified};
        const auto has_better_result = [&own](const Vote& other) {
            return !own.checksum && other.version == own.version &&
                   other.checksum.value_or(ResultLog::kEmptyResult) != ResultLog::kEmptyResult;
        };
        return {agreed, own.has_applied && std::ranges::none_of(votes, has_better_result)};
    }

    // Once results differ, only an explicit result shows which of them is correct.
    Verdict verdict{differs, false};
    for (const Vote& candidate : votes) {
        if (!candidate.checksum) continue;
        const auto agrees = [&](const Vote& vote) { return vote.has_result_of(candidate); };
        if (is_quorum(votes, agrees)) return {agreed, agrees(own)};
        const auto may_agree = [&](const Vote& vote) {
            return agrees(vote) || can_still_vote(vote);
        };
        if (is_quorum(votes, may_agree)) verdict.state = undecided;
    }
    return verdict;
}

std::vector<pb::Receipt> Agreement::list_receipts(Index index) const {
    const std::vector<Vote>& votes = collect_votes(index);
    std::vector<pb::Receipt> receipts;
    for (const Vote& vote : votes) {
        if (!core::find_by_node(core_.config().voters, vote.node) &&
            !core::find_by_node(core_.config().outgoing, vote.node))
            continue;
        pb::Receipt& receipt = receipts.emplace_back();
        receipt.set_node(vote.node.value);
        receipt.set_is_missing(!vote.has_applied);
        receipt.set_has_same_result(vote.has_applied &&
                                    (vote.node == self_ || vote.has_result_of(votes.front())));
        receipt.set_no_result(vote.has_applied && !receipt.has_same_result() &&
                              vote.checksum != ResultLog::kEmptyResult);
    }
    std::ranges::sort(receipts, {}, &pb::Receipt::node);
    return receipts;
}

bool Agreement::has_dispute() const {
    return disputes_.is_outvoted() || disputes_.mismatch() ||
           std::ranges::any_of(exchange_.peers(),
                               [](const auto& item) { return item.second.opinion.is_outvoted(); });
}

void Agreement::request_reports(Index index) {
    for (const Vote& vote : collect_votes(index)) {
        if (!vote.has_applied) exchange_.request_report(vote.node);
    }
}

// ---- Stalled applications

std::vector<NodeId> Agreement::list_stalled_nodes() const {
    std::vector<NodeId> nodes;
    for (const auto& [node, lag] : lags_) {
        if (lag.is_stalled) nodes.push_back(node);
    }
    return nodes;
}

void Agreement::measure_lags() {
    if (!core_.config().arbitration || !is_required()) return lags_.clear();
    const std::chrono::microseconds now(clock_.raw_us());
    for (const Voter& voter : core_.config().voters) {
        const ResultLog* log = find_log(voter.node);
        const Index applied = log ? log->applied() : Index();
        Lag& lag = lags_.try_emplace(voter.node, Lag{cache_.last(), now}).first->second;
        const bool is_late = now - lag.since >= patience_;
        if (applied >= cache_.last()) {
            lag = {applied, now, false};
        } else if (applied >= lag.target) {
            lag = {cache_.last(), now, lag.is_stalled && is_late};
        } else if (is_late) {
            lag.is_stalled = true;
        }
    }
}

void Agreement::flush() {
    exchange_.flush();
    disputes_.flush();
    measure_lags();
}

void Agreement::tick() {
    constexpr std::chrono::microseconds kTick(ApplicationDriver::kTickUs);
    disputes_.tick();
    exchange_.tick();
    // A lost report must not make an application look stalled.
    const std::chrono::microseconds now(clock_.raw_us());
    for (const auto& [node, lag] : lags_) {
        if (!lag.is_stalled && now - lag.since > 2 * kTick) exchange_.request_report(node);
    }
}

}  // namespace assent
