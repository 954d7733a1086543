// The replicated progress of a switch to a newer version. An attempt has two rounds, in each of
// which the replicas switch a copy of their state and vote through the ledger:
//
// 1. The rehearsal runs while commands continue, so a faulty migration costs no downtime.
// 2. The final round pauses the commands, so its copies equal the state that will be switched.
//
// The entry with the last vote of the final round commits the switch, as in a two-phase commit
// whose coordinator is the ledger. The class is deterministic, and not thread-safe.
#pragma once

#include <set>
#include <string>

#include "common/base/failure.h"
#include "proto/machine.pb.h"

namespace assent::machine {

class SwitchAttempt {
  public:
    using Start = pb::MachineSwitch::Start;
    struct Decision {
        enum { pending, commit, abort } kind = pending;
        // Why the attempt is aborted.
        std::string error{};
    };

    SwitchAttempt() = default;
    explicit SwitchAttempt(pb::MachineSwitch saved) : state_(std::move(saved)) {}
    // Starts the rehearsal among the nodes that have announced `target`.
    SwitchAttempt(const pb::MachineVersion& target, const Start& start);

    bool is_active() const { return state_.version() != 0; }
    bool pauses_commands() const { return state_.is_final_round(); }
    uint32_t version() const { return state_.version(); }
    // Returns the write that has started the current round.
    const Start& start() const { return state_.start(); }
    const pb::MachineSwitch& state() const { return state_; }

    // Ignores a vote that is not for the current round, and a repeated vote.
    void add_vote(uint32_t node, const pb::MachineSwitch::Vote& vote);
    // Evaluates the votes at the write `now`, and starts the final round after a successful
    // rehearsal. `running_nodes` are the nodes whose replicas are members.
    Decision advance(const Start& now, const std::set<uint32_t>& running_nodes);

  private:
    // Fails if the votes so far rule out a commit.
    Result<void> check_votes() const;
    void start_final_round(const Start& now);

    pb::MachineSwitch state_;
};

}  // namespace assent::machine
