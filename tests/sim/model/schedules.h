// Minimizes and prints the schedules (sequences of steps) that violate a property.
#pragma once

#include "steps.h"

std::string format_node_set(int nodes) {
    std::string result = "{";
    Survivors::for_each_bit(nodes, [&](int f) { return result += char('A' + f), false; });
    return result + "}";
}
std::string describe(const Step& action) {
    std::string n(1, char('A' + action.a)), b(1, char('A' + action.b)),
        arbiter = "arbiter " + std::to_string(action.a + 1);
    std::string master = "master of " + std::to_string(action.a), number = std::to_string(action.b);
    switch (action.kind) {
        case kStartElection: return n + " starts an election";
        case kVote: return n + " votes for " + b;
        case kArbiterVote: return arbiter + " votes for " + b;
        case kBecomeMaster: return n + " becomes master";
        case kStoreEntry: return n + " stores the next entry of epoch " + number;
        case kAccept: return n + "'s application accepts the next write";
        case kLearn: return n + " learns the decided indexes";
        case kPropose: return master + " proposes a write";
        case kDoCancel: return master + " appends CANCEL(" + number + ")";
        case kAdvanceIndexes: return master + " advances the stored and confirm indexes";
        case kConfigure:
            return master +
                   (action.b ? " reverts to the previous CONFIG" : " appends the next CONFIG");
        case kSend: return master + " sends RECORD " + format_node_set(action.b);
        case kRecord:
            return arbiter + " records set " + std::to_string(action.c) + " of epoch " + number;
        case kRestart: return n + " restarts";
        case kArbiterRestart: return arbiter + " restarts";
        case kWipe: return arbiter + " loses its disk";
        default: return "?";
    }
}
std::string describe(const u8* log, int last) {
    std::string result;
    for (int i = 1; i <= last; ++i) {
        int k = kind_of(log[i]);
        result += k == kWrite    ? " write"
                  : k == kCancel ? " epoch"
                  : k == kJoint  ? " joint"
                  : k == kNew    ? " new"
                  : k == kRevert ? " back"
                                 : " cancel" + std::to_string(k - kCancel);
        result += "@" + std::to_string(epoch_of(log[i]));
    }
    return result;
}
void print_state(const State& state) {
    for (int f = 0; f < kNodes; ++f) {
        printf("  %c: ballot %d, accepted %d,%s\n", 'A' + f, state.node[f].ballot,
               state.node[f].accepted, describe(state.node[f].log, state.node[f].last).c_str());
    }
    for (int r = 0; r < kArbiters; ++r) {
        const Record& m = state.arbiter[r].current;
        printf("  arbiter %d%s: ballot %d, set %d.%d %s\n", r + 1,
               state.arbiter[r].wiped ? " (wiped)" : "", m.ballot, m.epoch, m.generation,
               format_node_set(m.set).c_str());
    }
    for (int e = 1; e <= kEpochs; ++e) {
        const Master& m = state.master[e];
        if (!m.node) continue;
        printf("  epoch %d: %c%s, stored %d, confirm %d,%s; sets", e, 'A' + m.node - 1,
               m.is_active ? " (active)" : "", m.stored, m.confirm,
               describe(m.log, m.last).c_str());
        for (int g = 1; g <= m.sets_sent; ++g) printf(" %s", format_node_set(m.set[g]).c_str());
        printf("\n");
    }
    for (int i = 1; i <= kEntries; ++i) {
        if (state.decided[i])
            printf("  %d@%d %s\n", i, epoch_of(state.decided[i]),
                   kind_of(state.decided[i]) == kConfirmed ? "confirmed" : "cancelled");
    }
}

using Schedule = std::vector<Step>;
// Replays `schedule` and returns whether it still violates the property. `taken` receives the steps
// that were possible.
bool fails(const Schedule& schedule, Search search, State& state, Schedule& taken,
           Survivors& survivors) {
    state = initial();
    violation = nullptr;
    taken.clear();
    for (const Step& action : schedule) {
        if (!step(state, action)) continue;
        taken.push_back(action);
        if (violation) return search == kSafety;
    }
    return search != kSafety && find_stuck_survivors(state, search, survivors);
}
// Removes steps from `schedule` as long as the violation remains, and prints the result.
void minimize_and_print(Schedule schedule, Search search, bool print_schedule) {
    State state;
    Schedule taken;
    Survivors survivors{};
    for (size_t before = 0; before != schedule.size();) {
        before = schedule.size();
        for (size_t width = 8; width; width /= 2) {
            for (size_t i = 0; i + width <= schedule.size();) {
                Schedule shorter = schedule;
                shorter.erase(shorter.begin() + i, shorter.begin() + i + width);
                if (fails(shorter, search, state, taken, survivors))
                    schedule = taken;
                else
                    ++i;
            }
        }
    }
    fails(schedule, search, state, taken, survivors);
    if (print_schedule) {
        printf("\n");
        for (const Step& action : schedule) printf("    %s\n", describe(action).c_str());
        print_state(state);
    }
    if (search == kSafety)
        printf("%s", violation ? violation : "the violation could not be reproduced");
    else
        printf("nodes %s with arbiters %d%s cannot make progress",
               format_node_set(survivors.nodes).c_str(), survivors.arbiters,
               survivors.reject ? ", rejecting," : "");
    printf(", %zu steps; ", schedule.size());
}
double now_s() {
    return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch())
        .count();
}
