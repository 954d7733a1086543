#include "nemesis.h"

#include <algorithm>
#include <cstdlib>
#include <string>

#include "consensus/core/text.h"
#include "disk_faults.h"
#include "lossy_host.h"
#include "planted.h"

namespace assent::sim {
namespace {

// The number of faults that all runs in this process have injected.
uint64_t total_injected = 0;

std::string ms(int64_t us) { return fmt::format("{} ms", us / 1000); }

}  // namespace

Nemesis::Nemesis(World& world, std::vector<Fault> faults, std::string aim)
    : world_(world), faults_(std::move(faults)), aim_(std::move(aim)) {
    if (aim_ == "new-arbiters-lost") lose_new_arbiters();
}

void Nemesis::schedule(int64_t delay, std::function<void()> action) {
    world_.schedule().after(delay, [this, what = std::move(action)] {
        if (!stopped_) what();
    });
}

void Nemesis::start() {
    for (const Fault& fault : faults_) {
        schedule(fault.at_us, [this, fault] { inject(fault); });
    }
}

void Nemesis::inject(const Fault& fault) {
    ++counts_[size_t(fault.kind)];
    note(fmt::format("fault {}: {}, node {}", fault.number, name(fault.kind), fault.node));
    self_test(fault);
    Random random(fault.seed);
    bool known = inject_network_fault(fault, random) || inject_connection_fault(fault, random) ||
                 inject_host_fault(fault, random) || inject_application_fault(fault, random) ||
                 inject_arbiter_fault(fault, random) || inject_corosync_fault(fault, random) ||
                 inject_environment_change(fault, random) || inject_master_fault(fault, random);
    if (!known) world_.fail(FailureKind::safety, "unknown fault kind");
}

// Failures with a known cause, which --mutant selects to test the simulator itself.
void Nemesis::self_test(const Fault& fault) {
    if (ASSENT_MUTANT(self_crash) && fault.kind == FaultKind::kill) std::abort();
    if (ASSENT_MUTANT(self_different)) world_.mix(++total_injected);
    bool both = counts_[size_t(FaultKind::kill)] && counts_[size_t(FaultKind::slow_disk)];
    if (ASSENT_MUTANT(self_two_faults) && both)
        world_.fail(FailureKind::safety, "self: both trigger faults were injected");
    if (ASSENT_MUTANT(self_liveness) && both)
        world_.fail(FailureKind::liveness, "self: both trigger faults were injected");
}

// Network faults.

bool Nemesis::inject_network_fault(const Fault& fault, Random& random) {
    switch (fault.kind) {
        case FaultKind::split: split(random); return true;
        case FaultKind::heal: world_.heal(); return true;
        case FaultKind::hidden_view: {
            split(random);
            bool heals = random.one_in(2);
            const uint64_t seed = random.next();
            schedule(random.between(100, 400'000), [this, heals, seed] {
                Random second_random(seed);
                if (heals)
                    world_.heal();
                else
                    split(second_random);
            });
            return true;
        }
        default: return false;
    }
}

void Nemesis::split(Random& random) {
    std::vector<uint32_t> component{0};
    uint64_t parts = random.between(2, 3);
    std::string line = "partition";
    for (uint32_t n = 1; n <= world_.size(); ++n) {
        component.push_back(uint32_t(random.below(parts)));
        line += fmt::format(" {}", component.back());
    }
    note(line);
    if (random.one_in(4))
        world_.cpg().set_components(component);
    else
        world_.split(component);
}

bool Nemesis::inject_connection_fault(const Fault& fault, Random& random) {
    NodeId a = fault.node;
    NodeId b(uint32_t(1 + random.below(world_.size())));
    int64_t duration_us = random.between(10'000, 5'000'000);
    switch (fault.kind) {
        case FaultKind::break_connection:
            if (a != b) world_.peer_network().break_connection(a, b);
            return true;
        case FaultKind::slow_connection:
            world_.peer_network().slow_down(a, b, uint64_t(random.between(10, 1'000)));
            schedule(duration_us, [this, a, b] { world_.peer_network().slow_down(a, b, 1); });
            return true;
        case FaultKind::packet_loss:
            set_packet_loss(world_, a, uint32_t(random.between(1, 50)));
            schedule(duration_us, [this, a] { set_packet_loss(world_, a, 0); });
            return true;
        case FaultKind::cut_connection: {
            if (a == b) {
                set_all_reachable(false);
                schedule(duration_us, [this] { set_all_reachable(true); });
                return true;
            }
            bool both = random.one_in(2);
            world_.peer_network().set_reachable(a, b, false);
            if (both) world_.peer_network().set_reachable(b, a, false);
            schedule(duration_us, [this, a, b] {
                world_.peer_network().set_reachable(a, b, true);
                world_.peer_network().set_reachable(b, a, true);
            });
            return true;
        }
        default: return false;
    }
}

// Cuts or restores all peer connections. Without them, writes that are too large for CPG cannot be
// replicated.
void Nemesis::set_all_reachable(bool on) {
    for (uint32_t from = 1; from <= world_.size(); ++from) {
        for (uint32_t to = 1; to <= world_.size(); ++to) {
            if (from != to) world_.peer_network().set_reachable(NodeId(from), NodeId(to), on);
        }
    }
}

// Host faults.

bool Nemesis::inject_host_fault(const Fault& fault, Random& random) {
    NodeId n = fault.node;
    int64_t duration_us = random.between(1'000, 4'000'000);
    switch (fault.kind) {
        case FaultKind::kill:
            world_.node(n).stop();
            schedule(random.between(100, 2'000'000), [this, n] { world_.boot(n); });
            return true;
        case FaultKind::orderly_stop: shut_down(n, random); return true;
        case FaultKind::power: power_cycle(n, duration_us); return true;
        case FaultKind::power_all:
            for (uint32_t m = 1; m <= world_.size(); ++m)
                power_cycle(NodeId(m), random.between(1'000, 4'000'000));
            return true;
        case FaultKind::pause:
            if (random.one_in(3))
                world_.node(n).pause_within_step(duration_us);
            else
                world_.node(n).pause(duration_us);
            break;
        case FaultKind::freeze: world_.node(n).freeze(duration_us); break;
        case FaultKind::suspend: world_.node(n).suspend(duration_us); break;
        case FaultKind::slow_process:
            world_.node(n).slow_down(random.between(10, 1'000));
            schedule(duration_us, [this, n] { world_.node(n).slow_down(1); });
            break;
        case FaultKind::slow_disk:
            world_.node(n).disk().slow_down(uint64_t(random.between(20, 500)));
            schedule(duration_us, [this, n] { world_.node(n).disk().slow_down(1); });
            break;
        case FaultKind::disk: sim::inject_disk_fault(world_, n, random); return true;
        case FaultKind::rollback:
            schedule_rollback(n, duration_us,
                              random.between(1'000, random.one_in(2) ? 100'000 : 4'000'000));
            return true;
        default: return false;
    }
    note("for " + ms(duration_us));
    return true;
}

// Stops `first`, or all nodes one at a time as a UPS would. They start again in any order.
void Nemesis::shut_down(NodeId first, Random& random) {
    const uint32_t count = random.one_in(2) ? 1 : world_.size();
    int64_t at_us = 0;
    for (uint32_t i = 0; i < count; ++i) {
        const NodeId n((first.value - 1 + i) % world_.size() + 1);
        schedule(at_us, [this, n] { world_.node(n).shut_down(); });
        schedule(at_us + random.between(2'000'001, 4'000'000), [this, n] { world_.boot(n); });
        at_us += random.between(0, random.one_in(2) ? 10'000 : 1'500'000);
    }
}

// Arbiter faults.

bool Nemesis::inject_arbiter_fault(const Fault& fault, Random& random) {
    if (fault.kind != FaultKind::arbiter) return false;
    Arbiters& arbiters = world_.arbiters();
    const size_t arbiter_index = fault.node.value - 1;
    const int64_t duration_us = random.between(1'000, 5'000'000);
    const NodeId node(uint32_t(1 + random.below(world_.size())));
    switch (random.below(5)) {
        case 0:
        case 1:
            note(fmt::format("arbiter {} stops", arbiter_index + 1));
            arbiters.stop(arbiter_index);
            schedule(duration_us, [&arbiters, arbiter_index] { arbiters.start(arbiter_index); });
            return true;
        case 2: arbiters.pause(arbiter_index, duration_us); return true;
        case 3:
            // The other faults must remain frequent, so a run wipes at most one arbiter.
            if (!wiped_arbiter_ && random.one_in(arbiters.size() < 3 ? 8 : 2) &&
                world_.contract().permits_arbiter_loss()) {
                wiped_arbiter_ = true;
                note(fmt::format("arbiter {} has a new disk", arbiter_index + 1));
                arbiters.wipe(arbiter_index);
                schedule(duration_us,
                         [&arbiters, arbiter_index] { arbiters.start(arbiter_index); });
            } else {
                harm_arbiter_disk(arbiter_index, duration_us, random);
            }
            return true;
        default:
            arbiters.cut(arbiter_index, node, true);
            schedule(duration_us, [&arbiters, arbiter_index, node] {
                arbiters.cut(arbiter_index, node, false);
            });
            return true;
    }
}

// Damages the arbiter's file after `delay_us`, or reverts its disk to the present state.
void Nemesis::harm_arbiter_disk(size_t arbiter_index, int64_t delay_us, Random& random) {
    Arbiters& arbiters = world_.arbiters();
    const int64_t off_us = random.between(1'000, 2'000'000);
    schedule(delay_us, [this, &arbiters, arbiter_index, off_us, random,
                        id = arbiters.id(arbiter_index),
                        copy = arbiters.state_directory(arbiter_index),
                        copied_us = world_.schedule().now()]() mutable {
        if (id != arbiters.id(arbiter_index)) return;
        // A damaged block costs no record, so the contract always permits it.
        if (random.one_in(3) || !world_.contract().permits_arbiter_loss()) {
            note(fmt::format("a block of arbiter {} is damaged", arbiter_index + 1));
            if (!arbiters.damage(arbiter_index, random))
                world_.fail_divergence("I9: one damaged block has erased an arbiter's record");
        } else {
            note(fmt::format("arbiter {} is reverted", arbiter_index + 1));
            world_.durability().on_arbiter_revert(arbiter_index, copied_us);
            arbiters.restore(arbiter_index, copy);
        }
        schedule(off_us, [&arbiters, arbiter_index] { arbiters.start(arbiter_index); });
    });
}

// Application faults. A built-in application cannot restart separately and never rejects a write.

bool Nemesis::inject_application_fault(const Fault& fault, Random& random) {
    NodeId n = fault.node;
    int64_t duration_us = random.between(1'000, 4'000'000);
    switch (fault.kind) {
        case FaultKind::hang_application:
            world_.node(n).hang_application(true);
            schedule(duration_us, [this, n] { world_.node(n).hang_application(false); });
            return true;
        case FaultKind::restart_application: world_.node(n).restart_application(); return true;
        case FaultKind::reject_all:
            world_.node(n).set_application_rejecting(true);
            schedule(duration_us, [this, n] { world_.node(n).set_application_rejecting(false); });
            return true;
        default: return false;
    }
}

void Nemesis::schedule_rollback(NodeId n, int64_t age_us, int64_t off_us) {
    const auto copy = std::make_shared<Node::Copy>(world_.node(n).copy());
    schedule(age_us, [this, n, copy, age_us, off_us] { roll_back(n, *copy, age_us, off_us); });
}

// Rolls the node back to `copy`. Returns false if the copy is empty or from another disk, or if the
// contract does not permit the loss.
bool Nemesis::roll_back(NodeId n, const Node::Copy& copy, int64_t age_us, int64_t off_us) {
    Node& node = world_.node(n);
    const bool is_same_ledger = copy.disk.synced.state.ledger &&
                                copy.disk.synced.state.ledger == node.disk().synced().state.ledger;
    if (!is_same_ledger || node.disk().is_damaged() || !copy.durable_end) return false;
    if (!world_.contract().permits_node_loss(n)) return false;
    note(fmt::format("node {} is rolled back by {}", n, ms(age_us)));
    world_.power_off(n);
    node.restore(copy);
    schedule(off_us, [this, n] { world_.boot(n); });
    return true;
}

void Nemesis::power_cycle(NodeId n, int64_t off_us) {
    world_.power_off(n);
    schedule(off_us, [this, n] { world_.boot(n); });
}

// corosync faults.

bool Nemesis::inject_corosync_fault(const Fault& fault, Random& random) {
    NodeId n = fault.node;
    switch (fault.kind) {
        case FaultKind::corosync_kill:
            world_.crash_corosync(n);
            schedule(random.between(100, 3'000'000), [this, n] { world_.start_corosync(n); });
            return true;
        case FaultKind::corosync_stop:
            // Without its connections, the daemon appears dead to its peers although it still runs.
            if (random.one_in(2)) break_connections_of(n);
            world_.stop_corosync(n);
            schedule(random.between(100, 3'000'000), [this, n] { world_.start_corosync(n); });
            return true;
        case FaultKind::corosync_quick_restart:
            world_.crash_corosync(n);
            schedule(random.between(10, 20'000), [this, n] { world_.start_corosync(n); });
            return true;
        case FaultKind::ghost:
            world_.kill_as_ghost(n);
            schedule(random.between(100, 2'000'000), [this, n] { world_.boot(n); });
            schedule(random.between(100, 5'000'000), [this, n] { world_.remove_ghost(n); });
            return true;
        case FaultKind::cpg_busy:
            world_.cpg().set_busy(n, random.between(1'000, 4'000'000));
            return true;
        case FaultKind::cpg_noise: {
            uint32_t loss = uint32_t(random.below(100));
            world_.cpg().set_noise(loss, uint32_t(random.below(100)));
            schedule(random.between(10'000, 1'000'000), [this] { world_.cpg().set_noise(0, 0); });
            return true;
        }
        case FaultKind::false_quorum:
            if (world_.node(n).is_running()) world_.cpg().notify_quorum(n, random.one_in(2));
            return true;
        default: return false;
    }
}

// Administrative changes and clocks.

bool Nemesis::inject_environment_change(const Fault& fault, Random& random) {
    switch (fault.kind) {
        case FaultKind::nodelist:
            world_.change_nodelist(fault.node, uint32_t(random.below(3)));
            return true;
        case FaultKind::voters_change: change_voters_under_faults(random); return true;
        case FaultKind::aimed: (this->*kAims.at(aim_))(fault.node, random); return true;
        case FaultKind::move_master:
            move_master(random.one_in(2) ? fault.node : NodeId());
            return true;
        case FaultKind::clock_drift: {
            int64_t max_ppm = world_.setup().clock_ppm;
            world_.node(fault.node).drift(random.between(-max_ppm, max_ppm));
            return true;
        }
        case FaultKind::clock_step: {
            const int64_t max_us = random.one_in(2) ? 5'000'000 : 86'400'000'000;
            world_.node(fault.node).step_wall_clock(random.between(-max_us, max_us));
            return true;
        }
        default: return false;
    }
}

// Changes the voters while applications reject writes and masters fail, so that the old and new
// voters could decide differently.
void Nemesis::change_voters_under_faults(Random& random) {
    const int64_t duration_us = random.between(500'000, 4'000'000);
    std::vector<ListedNode> voters;
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        const NodeId n(m);
        if (random.one_in(2)) voters.push_back({n, random.one_in(4) ? 2u : 1u});
        if (!random.one_in(3)) continue;
        world_.node(n).set_application_rejecting(true);
        schedule(duration_us, [this, n] { world_.node(n).set_application_rejecting(false); });
    }
    world_.change_nodelist(std::move(voters));
    world_.on_config_proposed =
        [this, random, until = world_.schedule().now() + duration_us](NodeId master) mutable {
            if (!stopped_ && world_.schedule().now() <= until && !random.one_in(3))
                crash_master_and_peers(master, random);
        };
}

// Crashes the master, and pauses or kills some followers so that they miss its last messages.
void Nemesis::crash_master_and_peers(NodeId master, Random& random) {
    const auto soon = [&random] { return random.between(0, random.one_in(2) ? 10 : 1'000); };
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        const NodeId n(m);
        const int64_t off = random.between(1'000, random.one_in(2) ? 100'000 : 4'000'000);
        if (n == master) {
            schedule(soon(), [this, n, off] { power_cycle(n, off); });
        } else if (random.one_in(3)) {
            schedule(soon(), [this, n, off] { world_.node(n).pause(off); });
        } else if (random.one_in(2)) {
            schedule(soon(), [this, n] { world_.node(n).stop(); });
            schedule(off, [this, n] { world_.boot(n); });
        }
    }
}

// Faults that target the current master, to test read rounds.

bool Nemesis::inject_master_fault(const Fault& fault, Random& random) {
    if (fault.kind != FaultKind::isolated_master && fault.kind != FaultKind::rapid_handovers)
        return false;
    Node* master = world_.master();
    if (!master) return true;
    if (fault.kind == FaultKind::isolated_master)
        isolate_master(*master, random);
    else
        hand_over_repeatedly(*master, random);
    return true;
}

void Nemesis::isolate_master(Node& master, Random& random) {
    const NodeId n = master.id();
    const int64_t duration_us = random.between(100'000, 3'000'000);
    switch (random.below(4)) {
        case 0: master.pause(duration_us); break;
        case 1: master.freeze(duration_us); break;
        case 2: master.suspend(duration_us); break;
        case 3:
            master.slow_down(random.between(100, 5'000));
            schedule(duration_us, [this, n] { world_.node(n).slow_down(1); });
            break;
    }
    const uint64_t cut = random.below(3);
    if (cut == 1) world_.cpg().set_components(world_.isolating_partition(n));
    if (cut == 2) world_.split(world_.isolating_partition(n));
    if (cut != 0)
        schedule(duration_us + random.between(-50'000, 1'000'000), [this] { world_.heal(); });
    note(fmt::format("master {} is impaired for {}{}", n, ms(duration_us),
                     cut == 0   ? ""
                     : cut == 1 ? ", isolated on CPG"
                                : ", isolated"));
    // Restart a voter, which may have responded to a round.
    const NodeId voter(uint32_t(1 + random.below(world_.size())));
    if (voter == n || random.one_in(2)) return;
    const int64_t restart_at_us = random.between(1'000, 200'000);
    schedule(restart_at_us, [this, voter] { world_.node(voter).stop(); });
    schedule(restart_at_us + random.between(100, 50'000), [this, voter] { world_.boot(voter); });
}

void Nemesis::hand_over_repeatedly(Node& master, Random& random) {
    const NodeId slow(uint32_t(1 + random.below(world_.size())));
    const NodeId n = master.id();
    const NodeId other(uint32_t(1 + random.below(world_.size())));
    bool to_original = false;
    const int64_t duration_us = random.between(500'000, 3'000'000);
    world_.peer_network().slow_down(slow, n, uint64_t(random.between(10, 5'000)));
    schedule(duration_us, [this, slow, n] { world_.peer_network().slow_down(slow, n, 1); });
    for (int64_t at = 0; at < duration_us; at += random.between(50'000, 600'000)) {
        schedule(at, [this, target = to_original ? n : other] { move_master(target); });
        to_original = !to_original;
    }
}

void Nemesis::break_connections_of(NodeId n) {
    for (uint32_t peer = 1; peer <= world_.size(); ++peer) {
        if (NodeId(peer) != n) world_.peer_network().break_connection(n, NodeId(peer));
    }
}

void Nemesis::move_master(NodeId target) {
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        if (world_.node(NodeId(m)).is_running()) {
            world_.node(NodeId(m)).enqueue(event::MoveMaster{Token(++tokens_), target});
        }
    }
}

// Replaces the disk, as an operator would after the ledger was refused.
void Nemesis::replace_disk(NodeId n) {
    note(fmt::format("node {} gets a new disk", n));
    world_.power_off(n);
    world_.node(n).wipe();
}

void Nemesis::replace_disk_unless_repaired(NodeId n) {
    constexpr int64_t kRepairUs = 10'000'000;
    world_.schedule().after(kRepairUs, [this, n] {
        Node& node = world_.node(n);
        if (!node.disk().is_damaged() || node.is_running() || !stopped_) return;
        // Inside the contract, the operator never discards the only copy of a write.
        const auto has_other_copy = [&](NodeId other) {
            return other != n && world_.durability().has_all_confirmed_entries(other);
        };
        if (!world_.setup().is_outside_contract &&
            std::ranges::none_of(world_.all_nodes(), has_other_copy))
            return replace_disk_unless_repaired(n);
        replace_disk(n);
        world_.boot(n);
    });
}

// Ends all lasting faults on a host, even if it is off, because it may be powered on later.
void Nemesis::clear_host_faults(NodeId n) {
    Node& node = world_.node(n);
    node.resume();
    node.slow_down(1);
    set_packet_loss(world_, n, 0);
    for (uint32_t peer = 1; peer <= world_.size(); ++peer)
        world_.peer_network().slow_down(n, NodeId(peer), 1);
    clear_disk_faults(world_, n);
    node.hang_application(false);
    node.set_application_rejecting(false);
}

void Nemesis::stop(const std::vector<NodeId>& stay_off) {
    stopped_ = true;
    note("the fault phase has ended");
    world_.cpg().set_noise(0, 0);
    world_.heal();
    world_.arbiters().repair_all();
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        NodeId n(m);
        if (std::find(stay_off.begin(), stay_off.end(), n) != stay_off.end()) {
            note(fmt::format("node {} stays off", n));
            world_.power_off(n);
            clear_host_faults(n);
            continue;
        }
        clear_host_faults(n);
        if (world_.node(n).is_shutting_down()) world_.node(n).stop();
        world_.remove_ghost(n);
        world_.cpg().set_busy(n, 0);
        if (world_.node(n).disk().is_damaged()) replace_disk_unless_repaired(n);
        world_.boot(n);
        world_.cpg().refresh_quorum(n);
    }
}

}  // namespace assent::sim
