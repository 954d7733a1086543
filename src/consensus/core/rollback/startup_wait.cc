#include "consensus/core/rollback/startup_wait.h"

#include <algorithm>
#include <set>

#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/rollback/loss_detector.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

StartupWait::StartupWait(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      view_(components.view), peers_(components.peers), losses_(components.losses),
      update_(components.update), hard_state_(components.hard_state),
      election_(components.election), stale_(components.stale) {}

int64_t StartupWait::add_wait(int64_t start_us, int64_t wait_us) {
    return wait_us == kNever ? kNever : start_us + wait_us;
}

bool StartupWait::is_silent() const { return context_.now_us() < silent_until_us(); }

int64_t StartupWait::silent_until_us() const {
    // A node that knows of no other voter may have been reverted to a time before the others
    // joined. It gives them time to send it the current nodelist, which their agents do every few
    // seconds.
    constexpr int64_t kSoleVoterWaitUs = 10'000'000;
    if (!hard_state_.is_unverified() || is_vouched_for_) return 0;
    if (!started_us_) return kNever;
    if (list_witnesses().empty())
        return *started_us_ + std::min(options_.startup_wait_us, kSoleVoterWaitUs);
    return list_awaited_nodes().empty() ? 0 : add_wait(*started_us_, options_.startup_wait_us);
}

// The nodelist is included because the configuration in the ledger may have been reverted as well.
std::vector<NodeId> StartupWait::list_witnesses() const {
    std::set<NodeId> nodes;
    for (const auto* voters : {&log_.config().voters, &log_.config().outgoing}) {
        for (const Voter& voter : *voters) nodes.insert(voter.node);
    }
    for (const ListedNode& listed : view_.nodelist()) {
        if (listed.votes) nodes.insert(listed.node);
    }
    nodes.erase(options_.node);
    return {nodes.begin(), nodes.end()};
}

std::vector<NodeId> StartupWait::list_awaited_nodes() const {
    std::vector<NodeId> nodes = list_witnesses();
    std::erase_if(nodes, [this](NodeId node) { return reports_.contains(node); });
    return nodes;
}

// A write that this node has acknowledged and forgotten was in the ledger of some other voter when
// that voter first reported, unless no copy is left. Later entries are not required, so that the
// loss of a master does not delay the election. A voter that disappears is given up after the wait.
bool StartupWait::can_vote_for(Position candidate_last) const {
    if (!hard_state_.is_unverified()) return true;
    return std::all_of(reports_.begin(), reports_.end(), [&](const auto& node_and_report) {
        const auto& [node, report] = node_and_report;
        const Status* status = peers_.latest_status(node);
        return !status || !is_possible_master(node, *status) ||
               std::min(report.last, status->last) <= candidate_last ||
               context_.now_us() >= add_wait(report.refreshed_us, options_.startup_wait_us);
    });
}

bool StartupWait::is_possible_master(NodeId node, const Status& status) const {
    return std::binary_search(status.voters.begin(), status.voters.end(), node) &&
           !status.missing && !losses_.has_forked_from(status);
}

bool StartupWait::has_given_up(const Voter& booted, NodeId absent) const {
    if (!started_us_ || !peers_.is_present(booted) || peers_.is_responding(absent)) return false;
    int64_t since_us = *started_us_;
    if (const Peer* peer = peers_.find(absent))
        since_us = std::max(since_us, peer->last_heard_us());
    if (booted.node == options_.node) {
        if (hard_state_.is_rolled_back()) return false;
    } else {
        const Status* status = peers_.latest_status(booted.node);
        if (!status || status->rolled_back) return false;
        since_us = std::max(since_us, peers_.find(booted.node)->first_heard_us());
    }
    return context_.now_us() >= add_wait(since_us, options_.startup_wait_us);
}

void StartupWait::handle_status(const Header& header, const Status& status) {
    if (!hard_state_.is_unverified()) return;
    // Only a STATUS that mentions this incarnation was certainly sent after the boot.
    const auto observation = std::find_if(status.observations.begin(), status.observations.end(),
                                          [this](const PeerObservation& known) {
                                              return known.ledger == hard_state_.ledger_id() &&
                                                     known.incarnation == options_.incarnation;
                                          });
    if (observation == status.observations.end()) return;
    const auto [report, is_first] = reports_.try_emplace(header.from, Report{status.last});
    report->second.refreshed_us = context_.now_us();
    is_vouched_for_ = is_vouched_for_ || observation->is_vouched_for;
    // This node may have voted in the sender's epoch, and must neither vote in it again nor support
    // the master of an earlier one (rules R1 and R2).
    if (is_first && status.ballot > hard_state_.ballot()) {
        election_.raise_ballot(status.ballot, NodeId(),
                               {"node {} is in epoch {}", header.from, status.ballot});
    }
    election_.retry_vote_requests_if_unblocked();
}

void StartupWait::refresh() {
    if (!started_us_ && view_.contains(options_.node)) started_us_ = context_.now_us();
    if (!hard_state_.is_unverified()) return;
    if (std::exchange(was_silent_, is_silent()) == was_silent_) return;
    stale_.invalidate_status();
    stale_.invalidate_availability();
    const std::vector<NodeId> awaited = list_awaited_nodes();
    if (!was_silent_ && !is_vouched_for_ && !awaited.empty())
        update_.log(
            "startup_wait_ms has passed without a report from {}: this node now trusts its disk",
            describe(awaited));
}

void StartupWait::finish() {
    if (!hard_state_.is_unverified()) return;
    hard_state_.mark_verified();
    stale_.invalidate_status();
}

}  // namespace assent::core
