// What goes wrong: carries out the faults of a run, each with its end, until it is told to stop and fix everything.
#pragma once

#include "fault.h"
#include "world.h"

namespace assent::sim {

class Nemesis {
  public:
    Nemesis(World& world, std::vector<Fault> faults, std::string aim = {});
    static bool is_aim(const std::string& name);

    void start();
    // No more faults: all is repaired, but for the nodes that are to stay off.
    void stop(const std::vector<NodeId>& stay_off);
    const FaultCounts& counts() const { return counts_; }

  private:
    void carry_out(const Fault& fault);
    void self_test(const Fault& fault);
    bool fault_network(const Fault& fault, Random& random);
    bool fault_connection(const Fault& fault, Random& random);
    void reach_all(bool on);
    bool fault_application(const Fault& fault, Random& random);
    bool fault_host(const Fault& fault, Random& random);
    bool fault_arbiter(const Fault& fault, Random& random);
    bool fault_corosync(const Fault& fault, Random& random);
    bool fault_around(const Fault& fault, Random& random);
    bool fault_master(const Fault& fault, Random& random);
    void lonely_master(Node& master, Random& random);
    void quick_masters(Node& master, Random& random);
    void voters_change(Random& random);
    void fail_at_a_step(NodeId master, Random& random);
    void split(Random& random);
    void relieve(NodeId n);
    void replace_disk(NodeId n);
    void power(NodeId n, int64_t off_us);
    void older_copy(NodeId n, int64_t age_us, int64_t off_us);
    bool bring_back(NodeId n, const Node::Copy& copy, int64_t age_us, int64_t off_us);
    void break_connections_of(NodeId n);
    void move_master(NodeId target);
    void note(const std::string& line) { world_.note("nemesis: " + line); }
    void later(int64_t delay, std::function<void()> what);

    // aimed.cc
    using Inject = void (Nemesis::*)(NodeId, Random&);
    static const std::map<std::string, Inject> kAims;
    void forgetful_voter(NodeId voter, Random& random);
    void older_voter(NodeId voter, Random& random);
    void fail_once_told(NodeId master, NodeId voter);
    void older_ballot(NodeId voter, Random& random);
    void parted_voters(NodeId, Random& random);
    void part_from_new_voters(NodeId master, Random& random);
    void rejected_in_a_change(NodeId, Random& random);
    void late_set(NodeId n, Random&);
    void old_set(NodeId n, Random&);
    void arbiter_replaced(NodeId, Random&);
    void long_tail(NodeId, Random& random);
    void first_start(NodeId n, Random& random);
    void damaged_ballot(NodeId n, Random&);
    void confirmed_alone(NodeId n, Random& random);
    void second_thoughts(NodeId n, Random& random);
    void longer_lease(NodeId, Random& random);
    void paused_master(NodeId, Random& random);
    void lose_new_arbiters();
    void fail_next_master(int64_t lives_us);
    void once(std::function<bool()> condition, std::function<void()> what);
    void change_voters(Random& random);
    void cut_off(NodeId n, int64_t for_us);
    void nothing(NodeId, Random&) {}

    World& world_;
    std::vector<Fault> faults_;
    const std::string aim_;
    FaultCounts counts_{};
    int64_t next_strike_us_ = 0;
    bool stopped_ = false;
    bool wiped_arbiter_ = false;
    uint64_t tokens_ = 1ull << 60;
};

}  // namespace assent::sim
