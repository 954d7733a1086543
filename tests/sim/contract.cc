#include "contract.h"

#include <algorithm>

#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/quorum.h"
#include "world.h"

namespace assent::sim {

// The conditions for a loss of synced data

bool Contract::permits_node_loss(NodeId n) const {
    if (world_.setup().is_outside_contract) return true;
    if (!permits_any_loss()) return false;
    const Config& config = *world_.cluster().config();
    if (!config.arbitration) return world_.has_majority_without({n});
    return can_reach_quorum(config, [n](const Voter& voter) { return voter.node != n; });
}

bool Contract::permits_arbiter_loss() const {
    if (world_.setup().is_outside_contract) return true;
    if (!permits_any_loss()) return false;
    const Config& config = *world_.cluster().config();
    return config.arbitration && is_majority(config, [](const Voter&) { return true; });
}

bool Contract::permits_any_loss() const {
    // After the faults, the hosts need at most this time to form a ring and exchange reports.
    constexpr int64_t kReunionUs = 15'000'000;
    const Setup& setup = world_.setup();
    const int64_t shortest_wait_us =
        setup.options.startup_wait_us * 1'000'000 / (1'000'000 + setup.clock_ppm);
    const bool do_hosts_return_in_time =
        end_of_faults_us_ + kReunionUs <= world_.schedule().now() + shortest_wait_us;
    if (!do_hosts_return_in_time || is_repair_pending()) return false;

    // The group is not redundant while its voters change, or while a voter waits for a snapshot.
    if (world_.cluster().voter_sets().size() != 1 || !world_.voters_match_nodelist({}))
        return false;
    const Config& config = *world_.cluster().config();
    const auto has_state = [this](const Voter& voter) {
        return !world_.node(voter.node).lacks_snapshot();
    };
    return holds_for_all_voters(config, has_state) &&
           (!config.arbitration || are_all_voters_in_sync(config));
}

bool Contract::are_all_voters_in_sync(const Config& config) const {
    for (size_t i = 0; i < world_.arbiters().size(); ++i) {
        const InSyncSet set = world_.arbiters().durable(i, config.cluster).in_sync;
        if (!holds_for_all_voters(config, is_one_of(set.voter_ids))) return false;
    }
    return true;
}

bool Contract::permits_nodelist(const std::vector<ListedNode>& nodelist) const {
    if (!is_repair_pending()) return true;
    return std::ranges::all_of(world_.nodelist(), [&](const ListedNode& listed) {
        const ListedNode* kept = core::find_by_node(nodelist, listed.node);
        return !listed.votes || (kept && kept->votes) || world_.has_lost_disk(listed.node);
    });
}

bool Contract::is_repair_pending() const {
    const Config* config = world_.cluster().config();
    if (world_.setup().is_outside_contract || !config) return false;
    const auto lacks_data = [this](NodeId n) {
        return world_.has_lost_disk(n) || world_.is_rolled_back(n);
    };
    const auto has_new_disk = [this](const ArbiterEndpoint& arbiter) {
        return arbiter.id && !world_.arbiters().has_arbiter(arbiter.id);
    };
    return world_.durability().has_unrepaired_loss() ||
           std::ranges::any_of(world_.all_nodes(), lacks_data) ||
           std::ranges::any_of(config->arbitration.arbiters, has_new_disk) ||
           std::ranges::any_of(config->outgoing_arbitration.arbiters, has_new_disk);
}

// The promise of service

// A change of the voters or arbiters takes effect before it is decided (rule R9), so the group
// needs a quorum in each pending configuration too.
bool Contract::promises_service(const std::vector<NodeId>& online) const {
    const Config* decided = world_.cluster().config();
    if (decided && !has_healthy_quorum(*decided, online)) return false;
    return std::ranges::all_of(online, [&](NodeId n) {
        const Node& node = world_.node(n);
        if (!node.is_running()) return true;
        const std::vector<EntryPtr>& configs = node.replica().configs();
        return configs.empty() || configs.back()->index <= world_.cluster().decided() ||
               has_healthy_quorum(node.replica().config(), online);
    });
}

bool Contract::has_healthy_quorum(const Config& config, const std::vector<NodeId>& online) const {
    const auto is_present = [&](const Voter& voter) {
        const Disk& disk = world_.node(voter.node).disk();
        return std::ranges::count(online, voter.node) &&
               disk.synced().state.ledger == voter.ledger && !disk.is_damaged();
    };
    // A node that knows of its rollback can vote only if all other hosts have returned (rule R15).
    const bool are_all_present =
        online.size() == world_.size() && holds_for_all_voters(config, is_present);
    const auto is_healthy = [&](const Voter& voter) {
        return is_present(voter) &&
               (are_all_present || !world_.node(voter.node).disk().synced().state.rolled_back);
    };
    // A node that has followed a later master than that of the set is in sync too (rule R13),
    // unless it has received only the end of that master's ledger.
    const auto has_healthy_member = [&](const InSyncSet& set) {
        const auto is_in_sync = [&](const Voter& voter) {
            const Node& node = world_.node(voter.node);
            const bool is_later = node.is_running() && node.replica().last().epoch > set.epoch &&
                                  world_.durability().has_all_confirmed_entries(voter.node) &&
                                  !node.lacks_snapshot();
            return is_healthy(voter) && (is_one_of(set.voter_ids)(voter) || is_later);
        };
        return std::ranges::any_of(config.voters, is_in_sync) ||
               std::ranges::any_of(config.outgoing, is_in_sync);
    };
    // A node joins the in-sync set only when a majority of the arbiters has recorded that, but it
    // can leave as soon as one of them has (rule R14).
    const InSyncSet newest = find_newest_set();
    return is_election_quorum(config, is_healthy, [&](ArbiterId id) {
        const Arbiters& arbiters = world_.arbiters();
        for (size_t i = 0; i < arbiters.size(); ++i) {
            if (arbiters.id(i) == id)
                return newest.epoch && has_healthy_member(newest) &&
                       has_healthy_member(arbiters.durable(i, world_.cluster_id()).in_sync);
        }
        return false;
    });
}

InSyncSet Contract::find_newest_set() const {
    InSyncSet newest;
    for (size_t i = 0; i < world_.arbiters().size(); ++i) {
        const InSyncSet set = world_.arbiters().durable(i, world_.cluster_id()).in_sync;
        if (set.version() > newest.version()) newest = set;
    }
    return newest;
}

}  // namespace assent::sim
