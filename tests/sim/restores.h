// Whole machines that are restored from backups or rolled back by a hypervisor, after a run's faults. Confirmed writes may be lost
// by it; nodes with different data must not take it for the same: see World::forget().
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

    // Before the faults: the copies are made while those last.
    void schedule_copies(int64_t faults_us);
    // After the faults. In most runs it does nothing.
    void carry_out();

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
    void go_back();
    void in_sync_have_everything();

    World& world_;
    Nemesis& nemesis_;
    Clients& clients_;
    Random random_;
    const Plan plan_;
    std::map<NodeId, Node::Copy> copies_;  // see back_up()
    std::map<size_t, Arbiters::Folder> folders_;
    std::map<NodeId, std::shared_ptr<const Node::Memory>> memories_;  // see save_memory()
    NodeId last_copied_;
};

}  // namespace assent::sim
