#include "two_machines.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <deque>
#include <map>

#include "clients.h"
#include "lossy_host.h"

namespace assent::sim {
namespace {

constexpr std::array kBothNodes{NodeId(1), NodeId(2)};
// The time limit for a failover. It ends before a request becomes exempt from rule R21.
constexpr int64_t kFailoverUs = 8'000'000;
constexpr int64_t kRepairUs = 60'000'000;

NodeId peer_of(NodeId node) { return NodeId(3 - node.value); }

// Each group has a World of its own. The worlds advance together and share their arbiters' state.
class TwoMachines {
  public:
    explicit TwoMachines(const RunOptions& options) : options_(options), random_(options.seed) {}

    void run_one_way_cuts() {
        start(/*group_count=*/1, /*arbiter_count=*/1);
        World& world = groups_[0].world;
        move_master(world, NodeId(1));
        std::vector<NodeId> with_arbiter;
        for (const NodeId node : kBothNodes) {
            const uint64_t cuts = options_.seed >> 3 * (node.value - 1);
            world.peer_network().set_reachable(node, peer_of(node), !(cuts & 1));
            world.arbiters().cut_directions(0, node, cuts & 2, cuts & 4);
            if (!(cuts & 6)) with_arbiter.push_back(node);
        }
        // Corosync's token needs both directions.
        const bool are_nodes_connected = !(options_.seed & 0b001001);
        if (!are_nodes_connected) world.cpg().set_components(world.isolating_partition(NodeId(1)));
        run_for(4'000'000);
        if (are_nodes_connected) return expect_winner_among({NodeId(1), NodeId(2)});
        if (with_arbiter.empty()) {
            // No node had a reason to exclude the other, so either one must be able to continue.
            with_arbiter = {NodeId(2)};
            world.arbiters().cut(0, NodeId(2), false);
        }
        expect_winner_among(with_arbiter);
    }

    void run_split_groups() {
        const uint32_t arbiter_count = random_.one_in(2) ? 3 : 1;
        start(/*group_count=*/3, arbiter_count);
        for (SimulatedGroup& group : groups_) move_master(group.world, pick_node());
        if (arbiter_count == 3 && random_.one_in(2)) {
            for (SimulatedGroup& group : groups_) group.world.arbiters().stop(0);
        }
        const NodeId node = pick_node();
        switch (options_.seed % 5) {
            case 0: return split_and_fence({node, peer_of(node)});
            case 1: flap_link(); return split_and_fence({node, peer_of(node)});
            case 2: return split_with_stopped_application(node);
            case 3: return lose_only_complete_node(node);
            default: return stop_applications_on_both_nodes(node);
        }
    }

    void run_lossy_node() {
        const size_t group_count = random_.one_in(2) ? 1 : 2;
        start(group_count, random_.one_in(3) ? 3 : 1);
        for (SimulatedGroup& group : groups_) move_master(group.world, pick_node());
        const NodeId sick = pick_node();
        for (SimulatedGroup& group : groups_) set_packet_loss(group.world, sick, 30);
        run_for(random_.between(1'000'000, 15'000'000));
        power_off(sick);
        expect_winner_among({peer_of(sick)});
    }

    void run_orderly_stop() {
        start(/*group_count=*/1, random_.one_in(3) ? 3 : 1, /*may_have_writes=*/false);
        SimulatedGroup& group = groups_[0];
        World& world = group.world;
        move_master(world, pick_node());
        const NodeId first = pick_node();
        const NodeId last = peer_of(first);
        expect_writes(group, first);
        // A request that was resent may still be in flight.
        run_for(2'000'000);
        if (random_.one_in(2))
            shut_down(world, first);
        else
            world.power_off(first);
        for (int64_t restarts = random_.between(0, 2); restarts > 0; --restarts) {
            expect_lone_master(world, last);
            if (random_.one_in(2))
                shut_down(world, last);
            else
                world.node(last).stop();
            world.boot(last);
        }
        expect_lone_master(world, last);
        // In a third of the runs there is an earlier write, and in another third a concurrent one.
        if (options_.seed % 3 == 1) expect_writes(group, last);
        if (options_.seed % 3 == 2) group.clients.probe(last);
        shut_down(world, last);
        world.boot(first);
        run_for(kRepairUs);
        expect(0, "R26: the node that stopped first has continued alone",
               [&] { return !world.node(first).replica().is_master(); });
        const LedgerId ledger = world.node(last).disk().synced().state.ledger;
        world.boot(last);
        expect(kRepairUs, "R26: the last node does not rejoin with its ledger", [&] {
            return is_redundant(world) && world.node(last).disk().synced().state.ledger == ledger;
        });
    }

    void run_frozen_successor() {
        start(/*group_count=*/1, /*arbiter_count=*/1, /*may_have_writes=*/false);
        World& world = groups_[0].world;
        const NodeId master = pick_node();
        move_master(world, master);
        const Epoch epoch = world.node(master).view().state.ballot;
        world.node(peer_of(master)).pause(kRepairUs);
        run_for(random_.between(0, random_.one_in(2) ? 400'000 : 3'000'000));
        world.node(master).enqueue(
            event::MoveMaster{Token(), random_.one_in(2) ? peer_of(master) : NodeId()});
        run_for(3'000'000);
        expect(0, "R26: the master has resigned in favor of a frozen node",
               [&] { return world.node(master).view().state.ballot == epoch; });
        expect_writes(groups_[0], master);
    }

    RunResult finish() {
        RunResult result;
        result.counts.runs = result.clients = 1;
        result.nodes = 2;
        result.counts.simulated_us = uint64_t(now_us_);
        for (SimulatedGroup& group : groups_) {
            group.clients.check_history();
            result.digest ^= group.world.digest();
            result.counts.decided += group.world.cluster().decided().value;
            result.counts.steps += group.world.steps();
            result.counts.confirmed += group.clients.confirmed();
            if (!group.world.has_failed()) continue;
            result.failure = group.world.failure();
            result.description = group.world.description();
            result.lines = group.world.last_lines();
        }
        return result;
    }

  private:
    struct SimulatedGroup {
        explicit SimulatedGroup(const Setup& setup) : world(setup) {}
        World world;
        Sessions sessions{world, {.slow_permille = 0}};
        Clients clients{world, sessions, {.clients = 1, .session = {}, .lost_permille = 0}};
    };

    NodeId pick_node() { return kBothNodes[random_.below(2)]; }

    void start(size_t group_count, uint32_t arbiter_count, bool may_have_writes = true) {
        Setup setup;
        setup.nodes = 2;
        setup.arbiters = arbiter_count;
        // Distant arbiters often receive the requests of the two nodes in different orders.
        if (random_.one_in(2)) setup.arbiter_times.deliver = {10'000, 100'000};
        setup.options.auto_accept = false;
        setup.trace = options_.trace;
        for (size_t i = 0; i < group_count; ++i) {
            setup.seed = random_.next() + options_.salt;
            World& world = groups_.emplace_back(setup).world;
            if (i > 0) world.arbiters().share_hosts_with(groups_[0].world.arbiters());
            for (const NodeId node : kBothNodes) world.boot(node);
        }
        for (SimulatedGroup& group : groups_) {
            expect(kRepairUs, "the group does not start",
                   [&] { return is_redundant(group.world); });
        }
        // A node cannot take over before its rollback check has ended (rule R15).
        run_for(kResponseTimeoutUs);
        // An idle group never excludes a node whose application has stopped.
        for (SimulatedGroup& group : groups_) {
            if (may_have_writes && random_.one_in(2)) group.clients.start();
        }
    }

    static bool is_redundant(World& world) {
        return world.master() && world.master()->replica().availability().tolerated_failures == 1;
    }

    void move_master(World& world, NodeId node) {
        world.node(peer_of(node)).enqueue(event::MoveMaster{Token(), node});
        expect(kRepairUs, "the master does not move",
               [&] { return is_redundant(world) && world.master()->id() == node; });
        run_for(random_.between(300'000, 1'000'000));
    }

    void shut_down(World& world, NodeId node) {
        world.node(node).shut_down();
        expect(kFailoverUs, "the daemon does not stop",
               [&] { return !world.node(node).is_running(); });
        world.power_off(node);
    }

    void expect_lone_master(World& world, NodeId node) {
        expect(kRepairUs, fmt::format("R26: node {} does not continue alone", node.value), [&] {
            const Node* master = world.master();
            return master && master->id() == node && master->replica().availability().can_write &&
                   master->replica().quorum_rule().in_sync.size() == 1;
        });
    }

    void set_link(bool is_up) {
        for (SimulatedGroup& group : groups_) {
            group.world.log(is_up ? "the link is up" : "the link is down");
            if (is_up)
                group.world.heal();
            else
                group.world.split(group.world.isolating_partition(NodeId(1)));
        }
    }

    void flap_link() {
        for (int64_t flaps = random_.between(1, 6); flaps > 0; --flaps) {
            set_link(false);
            run_for(random_.between(300'000, 1'500'000));
            set_link(true);
            run_for(random_.between(100'000, 2'500'000));
        }
    }

    void power_off(NodeId node) {
        for (SimulatedGroup& group : groups_) {
            // The arbiters do not learn that the connections have ended.
            for (size_t i = 0; i < group.world.arbiters().size(); ++i)
                group.world.arbiters().cut(i, node, true);
            group.world.power_off(node);
        }
    }

    void split_and_fence(const std::vector<NodeId>& candidates) {
        set_link(false);
        expect_winner_among(candidates);
        if (has_failed()) return;
        const NodeId winner = groups_[0].world.master()->id();
        power_off(peer_of(winner));
        expect_winner_among({winner});
    }

    void split_with_stopped_application(NodeId node) {
        groups_[0].world.node(node).set_application_enabled(false);
        run_for(random_.between(0, 2'000'000));
        split_and_fence({peer_of(node)});
    }

    void lose_only_complete_node(NodeId node) {
        stop_application(groups_[0], peer_of(node));
        power_off(node);
        expect_writes(groups_[1], peer_of(node));
        expect_writes(groups_[2], peer_of(node));
    }

    void stop_applications_on_both_nodes(NodeId node) {
        stop_application(groups_[0], node);
        if (random_.one_in(2)) stop_application(groups_[2], node);
        stop_application(groups_[1], peer_of(node));
        expect_writes(groups_[2], peer_of(node));
    }

    void stop_application(SimulatedGroup& group, NodeId node) {
        group.world.node(node).set_application_enabled(false);
        expect_writes(group, peer_of(node));
    }

    // Requires that one of `candidates` becomes the only master of all groups and confirms writes.
    void expect_winner_among(const std::vector<NodeId>& candidates) {
        const int64_t settled_at_us = now_us_ + 2'000'000;
        NodeId winner;
        const auto has_all_groups = [&](NodeId node) {
            winner = node;
            return std::ranges::all_of(groups_, [node](SimulatedGroup& group) {
                const Node* master = group.world.master();
                return master && master->id() == node && master->replica().availability().can_write;
            });
        };
        expect(kFailoverUs, "R21: no suitable node has become master of all groups", [&] {
            return now_us_ >= settled_at_us && std::ranges::any_of(candidates, has_all_groups);
        });
        for (SimulatedGroup& group : groups_) expect_writes(group, winner);
    }

    // Requires that `node` learns of the confirmation of a write that does not exist yet.
    void expect_writes(SimulatedGroup& group, NodeId node) {
        if (has_failed()) return;
        const Replica& replica = group.world.node(node).replica();
        const Index last = replica.last().index;
        const uint64_t confirmed = group.clients.confirmed();
        int64_t next_probe_us = now_us_;
        expect(kFailoverUs, fmt::format("R21: node {} cannot write", node.value), [&] {
            // A write that was forwarded to a lost master is cancelled.
            if (now_us_ >= next_probe_us) {
                group.clients.probe(node);
                next_probe_us += 1'000'000;
            }
            return replica.confirmed() > last && group.clients.confirmed() > confirmed &&
                   group.clients.has_served(node);
        });
    }

    void expect(int64_t within_us, const std::string& failure,
                const std::function<bool()>& condition) {
        const int64_t deadline_us = now_us_ + within_us;
        while (!has_failed() && !condition()) {
            if (now_us_ >= deadline_us) groups_[0].world.fail(FailureKind::liveness, failure);
            run_for(20'000);
        }
    }

    void run_for(int64_t duration_us) {
        // The step is short, so that the requests of different groups can overtake each other.
        constexpr int64_t kStepUs = 200;
        for (const int64_t end_us = now_us_ + duration_us; now_us_ < end_us;) {
            now_us_ += kStepUs;
            for (SimulatedGroup& group : groups_) group.world.run(now_us_);
        }
    }

    bool has_failed() const {
        return std::ranges::any_of(groups_, [](const SimulatedGroup& group) {
            return group.world.has_failed();
        });
    }

    const RunOptions options_;
    Random random_;
    std::deque<SimulatedGroup> groups_;
    int64_t now_us_ = 0;
};

const std::map<std::string, void (TwoMachines::*)()> kTwoMachineAims{
    {"one-way-cuts", &TwoMachines::run_one_way_cuts},
    {"split-groups", &TwoMachines::run_split_groups},
    {"lossy-node", &TwoMachines::run_lossy_node},
    {"orderly-stop", &TwoMachines::run_orderly_stop},
    {"frozen-successor", &TwoMachines::run_frozen_successor},
};

}  // namespace

bool is_two_machine_aim(const std::string& name) { return kTwoMachineAims.contains(name); }

RunResult run_two_machines(const RunOptions& options) {
    TwoMachines machines(options);
    (machines.*kTwoMachineAims.at(options.aim))();
    return machines.finish();
}

}  // namespace assent::sim
