// Targeted fault sequences for `sim --aim=NAME`. Each creates a situation that needs several faults
// in a specific order, which random faults produce very rarely or never.
#include "consensus/core/text.h"
#include "disk_faults.h"
#include "nemesis.h"
#include "two_machines.h"

namespace assent::sim {

const std::map<std::string, Nemesis::Inject> Nemesis::kAims = {
    {"forgetful-voter", &Nemesis::aim_wiped_voter},
    {"older-voter", &Nemesis::aim_rolled_back_voter},
    {"older-ballot", &Nemesis::aim_rolled_back_ballot},
    {"parted-voters", &Nemesis::aim_partitioned_voters},
    {"rejected-in-a-change", &Nemesis::aim_rejection_during_change},
    {"late-set", &Nemesis::aim_delayed_in_sync_set},
    {"old-set", &Nemesis::aim_outdated_in_sync_set},
    {"arbiter-replaced", &Nemesis::aim_replaced_arbiter},
    {"long-tail", &Nemesis::aim_long_unconfirmed_tail},
    {"first-start", &Nemesis::aim_crash_during_format},
    {"damaged-ballot", &Nemesis::aim_damaged_ballot},
    {"confirmed-alone", &Nemesis::aim_confirmed_by_master_alone},
    {"second-thoughts", &Nemesis::aim_reject_after_accept},
    {"paused-master", &Nemesis::aim_paused_master},
    {"bad-disks", &Nemesis::aim_bad_disk},
    {"full-disks", &Nemesis::aim_full_disks},
    {"older-incarnation", &Nemesis::aim_rolled_back_incarnation},
    {"reverted-arbiter", &Nemesis::aim_reverted_arbiter},
    // Set up by the constructor, before the fault phase.
    {"new-arbiters-lost", &Nemesis::no_op},
    // Every run ends with a forced recovery after the fault phase.
    {"last-resort", &Nemesis::no_op},
    // Performed after the fault phase by Restores.
    {"forgotten-accepts", &Nemesis::no_op},
    {"idle-restore", &Nemesis::no_op},
    {"resumed-master", &Nemesis::no_op},
};

bool Nemesis::is_aim(const std::string& name) {
    return kAims.contains(name) || is_two_machine_aim(name);
}

bool Nemesis::aims_at_one_disk(const std::string& name) {
    return std::set<std::string>{"forgetful-voter",   "older-voter", "older-ballot",
                                 "older-incarnation", "first-start", "damaged-ballot",
                                 "arbiter-replaced",  "bad-disks"}
        .contains(name);
}

bool Nemesis::aims_outside_contract(const std::string& name) {
    return std::set<std::string>{"reverted-arbiter",  "new-arbiters-lost", "last-resort",
                                 "forgotten-accepts", "idle-restore",      "resumed-master"}
        .contains(name);
}

void Nemesis::change_voters(Random& random) {
    std::vector<ListedNode> voters;
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        if (random.one_in(2)) voters.push_back({NodeId(m), 1});
    }
    world_.change_nodelist(std::move(voters));
}

// Runs `action` as soon as `condition` holds, or when the time for this fault has run out.
void Nemesis::run_when(std::function<bool()> condition, std::function<void()> action) {
    if (condition() || world_.schedule().now() >= next_aimed_fault_us_) return action();
    schedule(100, [this, condition, action] { run_when(condition, action); });
}

// Isolates a node immediately, so that the messages it has just sent are lost.
void Nemesis::isolate(NodeId n, int64_t for_us) {
    schedule(0, [this, n] { world_.split(world_.isolating_partition(n)); });
    schedule(for_us, [this] { world_.heal(); });
}

// Some nodes miss the latest writes. The power then fails on most hosts, one disk is reverted,
// damaged or wiped, and the hosts boot in a random order, some of them after the others have
// stopped waiting.
void Nemesis::aim_bad_disk(NodeId n, Random& random) {
    if (world_.schedule().now() < next_aimed_fault_us_) return;
    const int64_t age_us = random.between(10'000, 3'000'000);
    const int64_t wait_us = std::min<int64_t>(world_.setup().options.startup_wait_us, 3'000'000);
    const int64_t max_off_us = 2 * wait_us + 3'000'000;
    next_aimed_fault_us_ = world_.schedule().now() + age_us + max_off_us + 1'000'000;
    const bool hits_arbiter = world_.setup().arbiters && random.one_in(3);
    for (size_t i = 0; hits_arbiter && i < world_.arbiters().size(); ++i)
        harm_arbiter_disk(i, age_us + 1, random);
    const NodeId lagging = world_.any_node();
    if ((hits_arbiter || lagging != n) && !random.one_in(3)) {
        const int64_t delay_us = random.between(0, age_us / 2);
        schedule(delay_us, [this, lagging, age_us, is_off = random.one_in(2)] {
            if (is_off)
                power_cycle(lagging, age_us);
            else
                isolate(lagging, 2 * age_us);
        });
    }
    schedule(age_us, [this, n, copy = world_.node(n).copy(), age_us, max_off_us, hits_arbiter,
                      random]() mutable {
        for (const NodeId other : world_.all_nodes()) {
            if (other != n && !random.one_in(4))
                power_cycle(other, random.between(1'000, random.one_in(2) ? 100'000 : max_off_us));
        }
        const int64_t off_us = random.between(1'000, 1'000'000);
        if (hits_arbiter || random.one_in(4)) {
            if (!hits_arbiter) destroy_disk_data(world_, n, random);
            power_cycle(n, off_us);
        } else {
            roll_back(n, copy, age_us, off_us);
        }
    });
}

void Nemesis::aim_full_disks(NodeId, Random& random) {
    for (const NodeId n : world_.all_nodes())
        world_.node(n).disk().fill(0, random.between(10'000, 1'000'000));
}

// A node restarts twice, and is then rolled back to a time before those restarts.
void Nemesis::aim_rolled_back_incarnation(NodeId n, Random&) {
    if (!world_.master() || world_.schedule().now() < next_aimed_fault_us_) return;
    next_aimed_fault_us_ = world_.schedule().now() + 20'000'000;
    for (const int64_t at_us : {0, 700'000})
        schedule(at_us, [this, n] { world_.node(n).stop(), world_.boot(n); });
    schedule(1'400'000,
             [this, n, copy = world_.node(n).copy()] { roll_back(n, copy, 1'400'000, 1'000); });
}

// The arbiters forget that `n` has left the in-sync set, and `n` returns while the master is off.
void Nemesis::aim_reverted_arbiter(NodeId n, Random& random) {
    if (!world_.master() || world_.master()->id() == n ||
        world_.schedule().now() < next_aimed_fault_us_)
        return;
    next_aimed_fault_us_ = world_.schedule().now() + 10'000'000;
    world_.node(n).stop();
    schedule(1'990'000, [this, master = world_.master()->id()] { power_cycle(master, 6'000'000); });
    for (size_t i = 0; i < world_.arbiters().size(); ++i) harm_arbiter_disk(i, 2'000'000, random);
    schedule(2'010'000, [this, n] { world_.boot(n); });
}

// The last confirmed entries exist on only two disks. One of them is off and the other has been
// wiped when the lagging nodes hold an election.
void Nemesis::aim_wiped_voter(NodeId voter, Random& random) {
    if (!world_.master() || world_.master()->id() == voter || !world_.can_wipe(voter)) return;
    const NodeId master = world_.master()->id();
    const int64_t lag_us = random.between(100'000, 1'500'000);
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        if (NodeId(m) != master && NodeId(m) != voter && !random.one_in(3))
            power_cycle(NodeId(m), lag_us + 1'000);
    }
    schedule(lag_us, [this, voter, master] {
        if (!world_.can_wipe(voter)) return;
        replace_disk(voter);
        power_cycle(master, 4'000'000);
        schedule(1'000, [this, voter] { world_.boot(voter); });
    });
}

// Like aim_wiped_voter(), but the disk is rolled back instead of wiped. The master fails as soon as
// the voter has learned of the rollback.
void Nemesis::aim_rolled_back_voter(NodeId voter, Random& random) {
    if (!world_.master() || world_.master()->id() == voter ||
        world_.schedule().now() < next_aimed_fault_us_)
        return;
    next_aimed_fault_us_ = world_.schedule().now() + 3'000'000;
    const NodeId master = world_.master()->id();
    const auto copy = std::make_shared<Node::Copy>(world_.node(voter).copy());
    const int64_t lag_us = random.between(300'000, 1'500'000);
    std::vector<uint32_t> component(world_.size() + 1, 0);
    component[voter.value] = component[master.value] = 1;
    world_.split(component);
    schedule(lag_us, [this, voter, master, copy, lag_us] {
        if (roll_back(voter, *copy, lag_us, 1'000))
            crash_master_after_rollback_detected(master, voter);
        else
            world_.heal();
    });
}

void Nemesis::crash_master_after_rollback_detected(NodeId master, NodeId voter) {
    run_when([&node = world_.node(
                  voter)] { return node.is_running() && node.view().state.rolled_back; },
             [this, master] { power_cycle(master, 4'000'000), world_.heal(); });
}

// A master is frozen during an election and then meets a voter that was rolled back to the master's
// old epoch.
void Nemesis::aim_rolled_back_ballot(NodeId voter, Random& random) {
    if (!world_.master() || world_.master()->id() == voter ||
        world_.schedule().now() < next_aimed_fault_us_)
        return;
    next_aimed_fault_us_ = world_.schedule().now() + 3'000'000;
    const auto copy = std::make_shared<Node::Copy>(world_.node(voter).copy());
    world_.master()->freeze(1'500'000 + random.between(0, 600'000));
    schedule(1'500'000, [this, voter, copy] {
        Node* successor = world_.master();
        if (roll_back(voter, *copy, 1'500'000, 1'000) && successor && successor->id() != voter)
            successor->pause(1'000'000);
    });
}

// The CONFIG entry that completes a change never leaves its master. The next master has only the
// joint configuration and reaches mainly the old voters.
void Nemesis::aim_partitioned_voters(NodeId, Random& random) {
    change_voters(random);
    world_.on_config_proposed = [this](NodeId master) {
        if (world_.node(master).replica().view().config.outgoing.empty())
            isolate(master, 5'000'000);
    };
    world_.on_epoch_started = [this, random](NodeId master) mutable {
        partition_from_new_voters(master, random);
    };
}

void Nemesis::partition_from_new_voters(NodeId master, Random& random) {
    const Config config = world_.node(master).replica().view().config;
    if (config.outgoing.empty()) return;
    std::vector<uint32_t> component(world_.size() + 1, 0);
    for (const Voter& v : config.outgoing) component[v.node.value] = 1;
    for (const Voter& v : config.voters) component[v.node.value] &= uint32_t(random.one_in(3));
    component[master.value] = 1;
    schedule(0, [this, component] { world_.split(component); });
    schedule(random.between(2'000'000, 6'000'000), [this] { world_.heal(); });
}

// The new voters alone confirm writes from the joint phase, under a CONFIG entry that is then lost
// with its master. The old voters later reject those writes.
void Nemesis::aim_rejection_during_change(NodeId, Random& random) {
    change_voters(random);
    world_.on_config_proposed = [this, random,
                                 leaving = std::vector<NodeId>()](NodeId master) mutable {
        const Config config = world_.node(master).replica().view().config;
        if (config.outgoing.empty()) {
            isolate(master, 1'000);
            schedule(random.between(0, 20), [this, master] { power_cycle(master, 1'000); });
        }
        for (const NodeId n : std::exchange(leaving, {})) {
            schedule(30, [this, n] {
                world_.node(n).set_application_rejecting(true),
                    world_.node(n).hang_application(false);
            });
            schedule(3'000'000, [this, n] { world_.node(n).set_application_rejecting(false); });
        }
        for (const Voter& v : config.outgoing) {
            const NodeId n = v.node;
            if (std::any_of(config.voters.begin(), config.voters.end(),
                            [n](const Voter& w) { return w.node == n; }))
                continue;
            leaving.push_back(n);
            schedule(0, [this, n, us = random.between(20'000, 300'000)] {
                world_.node(n).hang_application(true), world_.node(n).disk().hang(us);
            });
            schedule(3'000'000, [this, n] { world_.node(n).hang_application(false); });
        }
    };
}

// An isolated master continues to propose. Its successor confirms fewer entries and then fails.
void Nemesis::aim_long_unconfirmed_tail(NodeId, Random& random) {
    if (!world_.master()) return;
    isolate(world_.master()->id(), 5'000'000);
    fail_next_master(random.between(1'000, 60'000));
}

void Nemesis::fail_next_master(int64_t lifetime_us) {
    world_.on_epoch_started = [this, lifetime_us](NodeId master) {
        schedule(lifetime_us, [this, master] {
            world_.on_epoch_started = [](NodeId) {};
            power_cycle(master, 3'000'000);
            world_.heal();
        });
    };
}

// The power fails while a new ledger is being formatted.
void Nemesis::aim_crash_during_format(NodeId n, Random& random) {
    if (!world_.can_wipe(n)) return;
    replace_disk(n);
    world_.node(n).disk().crash_at(uint64_t(random.between(1, 24)), Disk::ExitCause::power);
    world_.boot(n);
}

// One copy of the ballot is damaged, so the next start must use the other copy.
void Nemesis::aim_damaged_ballot(NodeId n, Random&) {
    if (!world_.can_wipe(n) || world_.has_lost_disk(n)) return;
    const std::string action = world_.node(n).disk().damage("/state");
    if (action.empty()) return;
    note(fmt::format("disk of node {}: {}", n.value, action));
    power_cycle(n, 1'000);
}

// The master confirms a write without `n`, and both restart. The next master fails shortly after
// its election, and `n` rejects the write.
void Nemesis::aim_confirmed_by_master_alone(NodeId n, Random& random) {
    if (!world_.master() || world_.master()->id() == n ||
        world_.schedule().now() < next_aimed_fault_us_)
        return;
    next_aimed_fault_us_ = world_.schedule().now() + 5'000'000;
    Node& master = *world_.master();
    Node& lagging = world_.node(n);
    lagging.hang_application(true);
    const auto is_confirmed_without_node = [&master, &lagging] {
        return !master.is_running() || !lagging.is_running() ||
               master.replica().confirmed() > lagging.view().accepted_index;
    };
    run_when(is_confirmed_without_node,
             [this, &master, &lagging, lives_us = random.between(1'000, 100'000)] {
                 power_cycle(master.id(), 1'000);
                 power_cycle(lagging.id(), 1'000);
                 lagging.set_application_rejecting(true), lagging.hang_application(false);
                 schedule(6'000'000, [&lagging] { lagging.set_application_rejecting(false); });
                 fail_next_master(lives_us);
             });
}

// An application accepts writes that the other applications delay. It then restarts and rejects the
// same writes.
void Nemesis::aim_reject_after_accept(NodeId n, Random& random) {
    for (uint32_t m = 1; m <= world_.size(); ++m)
        world_.node(NodeId(m)).hang_application(NodeId(m) != n);
    schedule(random.between(10'000, 200'000), [&node = world_.node(n)] {
        node.set_application_rejecting(true), node.restart_application();
    });
    schedule(random.between(500'000, 1'500'000), [this] {
        for (uint32_t m = 1; m <= world_.size(); ++m) clear_host_faults(NodeId(m));
    });
}

// The master is paused during an election and the following writes, sometimes together with its
// clocks. It resumes with reads pending, and is isolated.
void Nemesis::aim_paused_master(NodeId, Random& random) {
    if (!world_.master() || world_.schedule().now() < next_aimed_fault_us_) return;
    const int64_t pause_us = random.between(1'000'000, 2'500'000);
    next_aimed_fault_us_ = world_.schedule().now() + pause_us + 500'000;
    Node& master = *world_.master();
    if (random.one_in(2)) {
        master.freeze(pause_us);
    } else {
        master.pause(pause_us);
    }
    isolate(master.id(), pause_us + 100'000);
}

// An old in-sync set that includes `n` reaches the arbiters again after `n` has been removed from
// the set. Then the master fails.
void Nemesis::aim_delayed_in_sync_set(NodeId n, Random&) {
    if (!world_.master() || world_.master()->id() == n) return;
    const NodeId master = world_.master()->id();
    power_cycle(n, 2'000'000);
    schedule(1'900'000, [this, master, again = world_.arbiters().make_last_set_replay()] {
        again();
        power_cycle(master, 4'000'000);
    });
}

// The arbiters' in-sync set excludes `n`, and they never learn of the later epoch in which `n`
// catches up.
void Nemesis::aim_outdated_in_sync_set(NodeId n, Random&) {
    if (!world_.master() || world_.master()->id() == n ||
        world_.schedule().now() < next_aimed_fault_us_)
        return;
    next_aimed_fault_us_ = world_.schedule().now() + 4'000'000;
    world_.arbiters().repair_all();
    power_cycle(n, 1'500'000);
    schedule(1'400'000, [this, master = world_.master()->id()] {
        for (size_t i = 0; i < world_.arbiters().size(); ++i) {
            for (uint32_t m = 1; m <= world_.size(); ++m) world_.arbiters().cut(i, NodeId(m), true);
        }
        power_cycle(master, 1'000);
    });
}

// One of three arbiters misses this epoch's in-sync sets, and a second arbiter gets a new disk.
void Nemesis::aim_replaced_arbiter(NodeId, Random&) {
    Arbiters& arbiters = world_.arbiters();
    if (arbiters.size() < 3 || !world_.master() || std::exchange(wiped_arbiter_, true)) return;
    arbiters.stop(0);
    move_master(NodeId());
    schedule(1'000'000, [this, &arbiters] {
        if (world_.contract().permits_arbiter_loss()) arbiters.wipe(1), arbiters.start(1);
    });
    schedule(6'000'000, [&arbiters] { arbiters.start(0); });
}

// Wipes all arbiters when the first CONFIG entry adds them, at which point nothing depends on them
// yet.
void Nemesis::lose_new_arbiters() {
    world_.on_config_proposed = [this](NodeId master) {
        const Config config = world_.node(master).replica().view().config;
        if (config.outgoing.empty() || !config.arbitration ||
            !config.outgoing_arbitration.arbiters.empty())
            return;
        if (std::exchange(wiped_arbiter_, true)) return;
        schedule(0, [this] {
            for (size_t i = 0; i < world_.arbiters().size(); ++i)
                world_.arbiters().wipe(i), world_.arbiters().start(i);
        });
    };
}

}  // namespace assent::sim
