// The fault injector. It starts and ends the faults of a run, until stop() repairs everything.
#pragma once

#include "fault.h"
#include "world.h"

namespace assent::sim {

class Nemesis {
  public:
    Nemesis(World& world, std::vector<Fault> faults, std::string aim = {});
    static bool is_aim(const std::string& name);
    // Returns whether the aim makes one host lose synced data, as the contract permits.
    static bool aims_at_one_disk(const std::string& name);
    static bool aims_outside_contract(const std::string& name);

    void start();
    // Stops injecting faults and repairs everything, except that the nodes in `stay_off` are
    // powered off.
    void stop(const std::vector<NodeId>& stay_off);
    const FaultCounts& counts() const { return counts_; }

  private:
    void inject(const Fault& fault);
    void self_test(const Fault& fault);
    bool inject_network_fault(const Fault& fault, Random& random);
    bool inject_connection_fault(const Fault& fault, Random& random);
    void set_all_reachable(bool on);
    bool inject_application_fault(const Fault& fault, Random& random);
    bool inject_host_fault(const Fault& fault, Random& random);
    bool inject_arbiter_fault(const Fault& fault, Random& random);
    void harm_arbiter_disk(size_t arbiter_index, int64_t delay_us, Random& random);
    bool inject_corosync_fault(const Fault& fault, Random& random);
    bool inject_environment_change(const Fault& fault, Random& random);
    bool inject_master_fault(const Fault& fault, Random& random);
    void isolate_master(Node& master, Random& random);
    void hand_over_repeatedly(Node& master, Random& random);
    void change_voters_under_faults(Random& random);
    void crash_master_and_peers(NodeId master, Random& random);
    void split(Random& random);
    void clear_host_faults(NodeId n);
    void replace_disk(NodeId n);
    void replace_disk_unless_repaired(NodeId n);
    void shut_down(NodeId first, Random& random);
    void power_cycle(NodeId n, int64_t off_us);
    void schedule_rollback(NodeId n, int64_t age_us, int64_t off_us);
    bool roll_back(NodeId n, const Node::Copy& copy, int64_t age_us, int64_t off_us);
    void break_connections_of(NodeId n);
    void move_master(NodeId target);
    void note(const std::string& line) { world_.log("nemesis: " + line); }
    void schedule(int64_t delay, std::function<void()> action);

    // Targeted fault sequences, which --aim selects.
    using Inject = void (Nemesis::*)(NodeId, Random&);
    static const std::map<std::string, Inject> kAims;
    void aim_wiped_voter(NodeId voter, Random& random);
    void aim_rolled_back_voter(NodeId voter, Random& random);
    void crash_master_after_rollback_detected(NodeId master, NodeId voter);
    void aim_rolled_back_ballot(NodeId voter, Random& random);
    void aim_partitioned_voters(NodeId, Random& random);
    void partition_from_new_voters(NodeId master, Random& random);
    void aim_rejection_during_change(NodeId, Random& random);
    void aim_delayed_in_sync_set(NodeId n, Random&);
    void aim_outdated_in_sync_set(NodeId n, Random&);
    void aim_replaced_arbiter(NodeId, Random&);
    void aim_long_unconfirmed_tail(NodeId, Random& random);
    void aim_crash_during_format(NodeId n, Random& random);
    void aim_damaged_ballot(NodeId n, Random&);
    void aim_confirmed_by_master_alone(NodeId n, Random& random);
    void aim_reject_after_accept(NodeId n, Random& random);
    void aim_paused_master(NodeId, Random& random);
    void aim_bad_disk(NodeId n, Random& random);
    void aim_full_disks(NodeId, Random& random);
    void aim_rolled_back_incarnation(NodeId n, Random&);
    void aim_reverted_arbiter(NodeId n, Random& random);
    void lose_new_arbiters();
    void fail_next_master(int64_t lifetime_us);
    void run_when(std::function<bool()> condition, std::function<void()> action);
    void change_voters(Random& random);
    void isolate(NodeId n, int64_t for_us);
    void no_op(NodeId, Random&) {}

    World& world_;
    std::vector<Fault> faults_;
    const std::string aim_;
    FaultCounts counts_{};
    int64_t next_aimed_fault_us_ = 0;
    bool stopped_ = false;
    bool wiped_arbiter_ = false;
    uint64_t tokens_ = 1ull << 60;
};

}  // namespace assent::sim
