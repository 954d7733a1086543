#include "restores.h"

#include "consensus/core/digest.h"
#include "consensus/core/quorum.h"
#include "consensus/core/text.h"

namespace assent::sim {

Restores::Restores(World& world, Nemesis& nemesis, Clients& clients, const RunOptions& options)
    : world_(world), nemesis_(nemesis), clients_(clients), random_(options.seed ^ 0xc0b1e5),
      plan_(options.outside_contract ? draw_plan(options.aim) : Plan::none),
      is_aimed_(options.aim == "idle-restore" || options.aim == "resumed-master") {}

Restores::Plan Restores::draw_plan(const std::string& aim) {
    if (aim == "forgotten-accepts") return Plan::forgotten_accepts;
    if (aim == "idle-restore") return Plan::disks;
    if (aim == "resumed-master") return Plan::memory;
    const uint64_t draw = random_.below(8);
    return draw < 2 ? Plan::disks : draw == 2 ? Plan::memory : Plan::none;
}

void Restores::schedule_copies(int64_t faults_us) {
    if (plan_ == Plan::disks) back_up(faults_us);
    if (plan_ == Plan::memory) save_memory(faults_us);
}

void Restores::execute() {
    has_fault_phase_ended_ = true;
    if (world_.is_over()) return;
    if (plan_ == Plan::disks) restore();
    if (plan_ == Plan::memory) resume_from_snapshots();
    if (plan_ == Plan::forgotten_accepts && !world_.has_forked()) forget_accepts();
}

// Skips a machine that has no data yet or is still waiting for a snapshot, as the runbook requires.
void Restores::copy(NodeId n) {
    Node& node = world_.node(n);
    if (!node.is_running() || !node.replica().last().index || node.disk().is_damaged()) return;
    if (!node.lacks_snapshot()) copies_.emplace(n, node.copy());
}

// Schedules a backup of each machine. One backup is taken later than the others, after a handover.
void Restores::back_up(int64_t faults_us) {
    for (size_t i = 0; i < world_.arbiters().size(); ++i) {
        world_.schedule().after(random_.between(3'000'000, 3'000'000 + faults_us), [this, i] {
            if (random_.one_in(2))
                arbiter_backups_.emplace(i, world_.arbiters().state_directory(i));
        });
    }
    last_copied_ = NodeId(uint32_t(random_.between(1, int64_t(world_.size()))));
    const int64_t at_us = random_.between(3'000'000, 3'000'000 + faults_us * 3 / 4);
    for (NodeId n : world_.all_nodes()) {
        const bool last = n == last_copied_;
        const int64_t after_us = random_.between(0, random_.one_in(2) ? 10'000 : 1'000'000);
        world_.schedule().after(at_us + (last ? 2'000'000 : 0) + after_us, [this, n] { copy(n); });
        world_.schedule().after(at_us + 1'000'000, [this, n] {
            if (world_.node(n).is_running())
                world_.node(n).enqueue(event::MoveMaster{Token(~n.value), NodeId()});
        });
    }
}

// Restores all machines, or all except one. They accept writes before the last machine is up, so
// epochs and indexes are reused.
void Restores::restore() {
    if (copies_.size() < world_.size() || !world_.cluster().decided()) return;
    // Without clients, the restored machines hold an election but confirm no write.
    if (is_aimed_) {
        clients_.stop();
        world_.run_for(3'000'000);
    }
    nemesis_.stop(world_.all_nodes());
    world_.log("all machines are restored from backups taken at different times");
    on_cluster_restore();
    for (const auto& [i, directory] : arbiter_backups_) {
        world_.durability().on_arbiter_revert(i, 0);
        world_.arbiters().restore(i, directory);
        world_.arbiters().start(i);
    }
    const NodeId spared = is_aimed_ || random_.one_in(3)
                              ? world_.all_nodes()[random_.below(world_.size())]
                              : NodeId();
    for (const auto& [n, copy] : copies_) {
        if (n == spared) {
            world_.power_off(n);
        } else {
            world_.node(n).wipe();
            world_.node(n).restore(copy);
        }
        const bool late = n == (spared ? spared : last_copied_);
        const int64_t later_us = late ? random_.between(0, 10'000'000) : 0;
        world_.schedule().after(later_us + random_.between(0, 500'000),
                                [this, n = n] { world_.boot(n); });
    }
    world_.run_for(8'000'000);
}

// Restores all machines except one to backups that contain the last writes but not their
// acceptance. Their applications now reject those writes, while the remaining machine has applied
// them. No later write hides the difference.
void Restores::forget_accepts() {
    nemesis_.stop({});
    world_.run_for(3'000'000);
    for (NodeId n : world_.all_nodes()) world_.node(n).hang_application(true);
    world_.run_for(random_.between(10'000, 200'000));
    clients_.stop();
    world_.run_for(50'000);
    for (NodeId n : world_.all_nodes()) copy(n);
    for (NodeId n : world_.all_nodes()) world_.node(n).hang_application(false);
    world_.run_for(random_.between(50'000, 1'000'000));
    if (copies_.size() < world_.size() || world_.is_interrupted()) return;
    world_.log("all machines except one are restored and reject writes that they had accepted");
    const NodeId spared = world_.any_node();
    world_.split(world_.isolating_partition(spared));
    if (random_.one_in(2)) world_.power_off(spared);
    copies_.erase(spared);
    for (const auto& [n, copy] : copies_) {
        world_.power_off(n);
        world_.node(n).wipe();
        world_.node(n).restore(copy);
        world_.node(n).set_application_rejecting(true);
        world_.boot(n);
    }
    world_.run_for(5'000'000);
}

// Schedules a hypervisor snapshot of one machine, including its memory.
void Restores::save_memory(int64_t faults_us) {
    for (NodeId n : world_.all_nodes()) world_.node(n).record_events();
    const int64_t at_us = random_.between(2'000'000, 2'000'000 + faults_us);
    // The master continues alone if its arbiters permit that.
    world_.schedule().after(at_us - 1'000'000, [this] {
        if (!is_aimed_ || has_fault_phase_ended_) return;
        for (NodeId n : world_.all_nodes()) {
            if (!world_.master() || n == world_.master()->id()) continue;
            world_.power_off(n);
            world_.node(n).boot_later(random_.between(1'300'000, 3'000'000));
        }
    });
    for (int64_t later_us = 0; later_us < 300'000; later_us += 10'000) {
        world_.schedule().after(at_us + later_us, [this] {
            const Node* master = world_.master();
            if (!snapshots_.empty() || !master) return;
            const NodeId n = is_aimed_ || random_.one_in(2) ? master->id() : world_.any_node();
            if (auto memory = world_.node(n).memory()) snapshots_.emplace(n, std::move(memory));
        });
    }
}

// Resumes the machine from its snapshot, immediately or after some downtime.
void Restores::resume_from_snapshots() {
    if (snapshots_.empty() || !world_.cluster().decided()) return;
    nemesis_.stop({});
    world_.log("a machine is rolled back with its memory");
    world_.run_for(1'000'000);
    for (const auto& [n, memory] : snapshots_) {
        const int64_t off_us = random_.one_in(2) ? 0 : random_.between(0, 4'000'000);
        world_.power_off(n);
        world_.schedule().after(off_us, [this, n = n, memory = memory] {
            if (is_aimed_ && !random_.one_in(3)) cut_off(n, random_.between(0, 3'000'000));
            world_.start_corosync(n);
            world_.node(n).resume_from_snapshot(*memory);
        });
    }
    world_.run_for(8'000'000);
    for (int i = 0; world_.setup().arbiters && i < 10; ++i) check_in_sync_members();
}

void Restores::cut_off(NodeId n, int64_t for_us) {
    world_.split(world_.isolating_partition(n));
    for (size_t i = 0; i < world_.arbiters().size(); ++i) world_.arbiters().cut(i, n, true);
    world_.schedule().after(for_us, [this] { world_.heal(); });
    world_.schedule().after(random_.between(0, 2 * for_us),
                            [this] { world_.arbiters().repair_all(); });
}

// A member of the arbiters' in-sync set can be elected without the other nodes, so it must have
// every confirmed entry within a round of heartbeats. The exception is a member that has durably
// marked itself as rolled back, because it then votes only for the most recent of all ledgers (rule
// R15). The master cannot remove such a member while the remaining set would be too small. An entry
// that is on a majority is safe without the set (rule R12).
void Restores::check_in_sync_members() {
    const Node* master = world_.master();
    if (!master || !master->replica().has_established_master()) return;
    const NodeId master_id = master->id();
    const Position confirmed = *master->replica().position_at(master->replica().confirmed());
    world_.run_for(500'000);
    if (world_.master() != &world_.node(master_id)) return;
    const auto has_entry = [&](NodeId id) {
        Node& node = world_.node(id);
        if (!node.is_running()) return false;
        const std::optional<Position> position = node.replica().position_at(confirmed.index);
        return position == confirmed && digests_agree(position->digest, confirmed.digest);
    };
    const auto lacks_majority = [&](const VoterSet& voters) {
        return !is_majority(voters, [&](const Voter& voter) { return has_entry(voter.node); });
    };
    if (!holds_for_all_voter_sets(master->replica().config(), lacks_majority)) return;
    for (size_t i = 0; i < world_.arbiters().size(); ++i) {
        const InSyncSet& set = world_.arbiters().durable(i, world_.cluster_id()).in_sync;
        if (set.epoch != world_.node(master_id).view().master_epoch) continue;
        for (const VoterId& m : set.voter_ids) {
            Node& node = world_.node(m.node);
            if (!node.is_running() || node.disk().synced().state.rolled_back) continue;
            if (has_entry(m.node)) continue;
            world_.fail_divergence(
                fmt::format("the arbiters list node {} as in sync, but it lacks entry {}",
                            m.node.value, to_string(confirmed)));
        }
    }
}

}  // namespace assent::sim
