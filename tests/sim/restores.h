// Restores entire machines from backups or hypervisor snapshots after the fault phase. That is
// outside the contract and may lose confirmed writes, but nodes with different data must still
// detect the difference.
#pragma once

#include <functional>
#include <map>

#include "clients.h"
#include "nemesis.h"
#include "run.h"

namespace assent::sim {

class Restores {
  public:
    Restores(World& world, Nemesis& nemesis, Clients& clients, const RunOptions& options);

    // Schedules the backups, which are taken during the fault phase. Call it before that phase.
    void schedule_copies(int64_t faults_us);
    // Performs the restore after the fault phase. In most runs there is none.
    void execute();

    // Called while all machines are off, just before their disks are restored.
    std::function<void()> on_cluster_restore = [] {};

  private:
    enum class Plan { none, disks, memory, forgotten_accepts };

    Plan draw_plan(const std::string& aim);
    void copy(NodeId n);
    void back_up(int64_t faults_us);
    void restore();
    void forget_accepts();
    void save_memory(int64_t faults_us);
    void resume_from_snapshots();
    void cut_off(NodeId n, int64_t for_us);
    void check_in_sync_members();

    World& world_;
    Nemesis& nemesis_;
    Clients& clients_;
    Random random_;
    const Plan plan_;
    // The run aims at the hardest case of its plan.
    const bool is_aimed_;
    bool has_fault_phase_ended_ = false;
    // The disk backups that back_up() has taken.
    std::map<NodeId, Node::Copy> copies_;
    std::map<size_t, Arbiters::StateDirectory> arbiter_backups_;
    // The machine snapshots that save_memory() has taken.
    std::map<NodeId, std::shared_ptr<const Node::MachineSnapshot>> snapshots_;
    NodeId last_copied_;
};

}  // namespace assent::sim
