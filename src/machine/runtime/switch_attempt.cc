#include "machine/runtime/switch_attempt.h"

#include <fmt/ranges.h>

#include <algorithm>

namespace assent::machine {

namespace {

constexpr uint64_t kRehearsalTimeoutUs = 600'000'000;
// The final round may take this time plus a multiple of the rehearsal's duration.
constexpr uint64_t kMinFinalTimeoutUs = 10'000'000;
constexpr uint64_t kFinalTimeoutFactor = 3;
// A replica announces its program before it joins, so a round waits this long for a non-member.
constexpr uint64_t kJoinGraceUs = 3'000'000;

}  // namespace

SwitchAttempt::SwitchAttempt(const pb::MachineVersion& target, const Start& start) {
    state_.set_version(target.version());
    *state_.mutable_start() = start;
    *state_.mutable_awaited_nodes() = target.nodes();
    state_.set_timeout_us(kRehearsalTimeoutUs);
}

void SwitchAttempt::add_vote(uint32_t node, const pb::MachineSwitch::Vote& vote) {
    auto& awaited = *state_.mutable_awaited_nodes();
    const auto found = std::find(awaited.begin(), awaited.end(), node);
    if (vote.round() != start().seed() || found == awaited.end()) return;
    awaited.erase(found);
    (*state_.add_votes() = vote).set_node(node);
}

Result<void> SwitchAttempt::check_votes() const {
    for (const pb::MachineSwitch::Vote& vote : state_.votes()) {
        if (!vote.error().empty())
            return Error{fmt::format("on node {}, {}", vote.node(), vote.error())};
        if (vote.digest() == state_.votes(0).digest()) continue;
        return Error{fmt::format(
            "nodes {} and {} would have different states. Either the migration is not "
            "deterministic, or the nodes run different builds, or their states already differ",
            state_.votes(0).node(), vote.node())};
    }
    return {};
}

SwitchAttempt::Decision SwitchAttempt::advance(const Start& now,
                                               const std::set<uint32_t>& running_nodes) {
    if (const Result<void> votes = check_votes(); !votes) return {Decision::abort, votes.error()};
    const uint64_t elapsed_us = now.timer_us() - start().timer_us();
    const auto& awaited = state_.awaited_nodes();
    const bool lacks_vote =
        state_.votes().empty() || std::any_of(awaited.begin(), awaited.end(), [&](uint32_t node) {
            return elapsed_us < kJoinGraceUs || running_nodes.contains(node);
        });
    if (lacks_vote && elapsed_us >= state_.timeout_us()) {
        return {Decision::abort,
                fmt::format("the migration did not finish within {} s on node {}",
                            state_.timeout_us() / 1'000'000, fmt::join(awaited, ", node "))};
    }
    if (lacks_vote) return {};
    if (state_.is_final_round()) return {Decision::commit};
    start_final_round(now);
    return {};
}

void SwitchAttempt::start_final_round(const Start& now) {
    const uint64_t rehearsal_us = now.timer_us() - start().timer_us();
    state_.set_timeout_us(kMinFinalTimeoutUs + kFinalTimeoutFactor * rehearsal_us);
    state_.set_is_final_round(true);
    *state_.mutable_start() = now;
    state_.clear_awaited_nodes();
    for (const pb::MachineSwitch::Vote& vote : state_.votes())
        state_.add_awaited_nodes(vote.node());
    state_.clear_votes();
}

}  // namespace assent::machine
