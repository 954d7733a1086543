// The steps of the arbitration model, its initial state, and the liveness check.
#pragma once

#include "rules.h"

enum Kind : u8 {
    kStartElection,
    kVote,
    kArbiterVote,
    kBecomeMaster,
    kStoreEntry,
    kAccept,
    kLearn,
    kPropose,
    kDoCancel,
    kAdvanceIndexes,
    kConfigure,
    kSend,
    kRecord,
    kRestart,
    kArbiterRestart,
    kWipe,
    kKinds
};
struct Step {
    Kind kind{};
    u8 a = 0, b = 0, c = 0;
};
// Applies a step. Returns false, without changing the state, if the step is not possible.
bool act(State& state, const Step& action) {
    switch (action.kind) {
        case kStartElection: return start_election(state, action.a);
        case kVote: return vote(state, action.a, action.b);
        case kArbiterVote: return grant_arbiter_vote(state, action.a, action.b);
        case kBecomeMaster: return become_master(state, action.a);
        case kStoreEntry: return store_next_entry(state, action.a, action.b);
        case kAccept: return accept(state, action.a);
        case kLearn: return learn_decisions(state, action.a);
        case kPropose: return append(state, action.a, kWrite);
        case kDoCancel: return cancel(state, action.a, action.b);
        case kAdvanceIndexes: return advance_indexes(state, action.a);
        case kConfigure: return configure(state, action.a, action.b);
        case kSend: return send_in_sync_set(state, action.a, action.b);
        case kRecord: return record(state, action.a, action.b, action.c);
        case kRestart: {
            const Node& node = state.node[action.a];
            const Master& master = state.master[node.ballot];
            bool has_role = node.is_candidate || (master.is_active && master.node == action.a + 1);
            if (has_role) end_roles(state, action.a);
            return has_role;
        }
        case kArbiterRestart: {
            Arbiter& r = state.arbiter[action.a];
            return memcmp(&r.current, &r.disk, sizeof r.current) && (r.current = r.disk, true);
        }
        case kWipe: {
            Arbiter& r = state.arbiter[action.a];
            if (r.wiped || std::count_if(state.arbiter, state.arbiter + kArbiters,
                                         [](auto& a) { return a.wiped; }) >= bounds.wipes)
                return false;
            r = {{}, {}, 1};
            return true;
        }
        default: return false;
    }
}
// R6, R8: returns whether the master could answer a read, by a heartbeat round, without
// knowing of a confirmed write.
bool allows_stale_read(const State& state, int epoch) {
    const Master& master = state.master[epoch];
    if (!master.is_active || master.stored < master.epoch_entry ||
        (master.confirm < master.epoch_entry &&
         !is_provably_unconfirmed(state, epoch, master.confirm + 1)))
        return false;
    if (std::none_of(state.decided + master.confirm + 1, std::end(state.decided),
                     [](u8 d) { return kind_of(d) == kConfirmed; }))
        return false;
    u8 responders = 0;
    for (int node_id = 0; node_id < kNodes; ++node_id)
        responders |= (state.node[node_id].ballot <= epoch) << node_id;
    return is_quorum(master, responders, true);
}
bool step(State& state, const Step& action) {
    if (!act(state, action)) return false;
    for (int epoch = 1; epoch <= kEpochs; ++epoch) {
        if (allows_stale_read(state, epoch)) violation = "a master could answer a stale read";
    }
    return true;
}
// Returns the state of a newly bootstrapped group. Node A is the master of epoch 1, and all nodes
// have its EPOCH entry. The arbiters have recorded all nodes as in sync, unless the option
// `recorded` is 0.
State initial() {
    State state{};
    Master& master = state.master[1];
    master.node = master.is_active = master.last = master.epoch_entry = master.stored =
        master.confirm = 1;
    master.log[1] = make_entry(1, kCancel);
    for (int node_id = 0; node_id < kNodes; ++node_id) {
        state.node[node_id] = {{0, master.log[1]}, 1, 1, 1, 0};
        master.vote[node_id] = master.durable[node_id] = master.accepted[node_id] = 1;
    }
    if (!bounds.recorded) return state;
    master.sets_sent = 1;
    master.set[1] = kAllNodes;
    master.approvals[1] = old_list;
    for (int r = 0; r < kArbiters; ++r) {
        if (!(old_list >> r & 1)) continue;
        master.arbiter_vote[r] = 1;
        state.arbiter[r].current = state.arbiter[r].disk = {1, 1, 1, 1, kAllNodes};
    }
    return state;
}

// The liveness check. It assumes that no further failures occur and that the surviving nodes and
// arbiters follow the protocol.
struct Survivors {
    u8 nodes, arbiters;
    // If true, the applications reject every inherited write that they have not yet accepted.
    bool reject;

    template <typename Do> static bool for_each_bit(u8 who, Do act) {
        bool made_progress = false;
        for (int i = 0; who >> i; ++i) {
            if (who >> i & 1) made_progress |= act(i);
        }
        return made_progress;
    }
    // Returns whether the master of the given epoch can confirm one more write.
    bool confirm_one_write(State& state, int epoch) const {
        const Master& master = state.master[epoch];
        int new_write_index = 0;
        for (bool made_progress = true; made_progress;) {
            made_progress = for_each_bit(nodes, [&](int node_id) {
                const Node& node = state.node[node_id];
                bool any = false;
                while (store_next_entry(state, node_id, epoch)) any = true;
                while (node.accepted < node.last &&
                       (!reject || epoch_of(node.log[node.accepted + 1]) == epoch))
                    any |= accept(state, node_id);
                return any;
            });
            made_progress |= for_each_bit(arbiters, [&](int r) {
                return grant_arbiter_vote(state, r, master.node - 1);
            });
            made_progress |= advance_indexes(state, epoch);
            made_progress |=
                for_each_bit(nodes, [&](int node_id) { return learn_decisions(state, node_id); });
            for (int i = master.confirm + 1; i < master.epoch_entry && reject; ++i)
                made_progress |= cancel(state, epoch, i);
            for (int generation = 1; generation <= master.sets_sent; ++generation)
                made_progress |= for_each_bit(arbiters, [&](int r) {
                    return record(state, r, epoch, generation);
                });
            if (!new_write_index && master.confirm >= master.epoch_entry &&
                append(state, epoch, kWrite))
                new_write_index = master.last, made_progress = true;
            if (new_write_index && master.confirm >= new_write_index) return true;
            if (!made_progress) made_progress = shrink_in_sync_set(state, epoch);
        }
        return false;
    }
    // Sends a smaller in-sync set without the nodes that block the next decision. If no such set is
    // valid, excludes only the failed nodes.
    bool shrink_in_sync_set(State& state, int epoch) const {
        const Master& master = state.master[epoch];
        u8 ready = 0;
        for (int node_id = 0; node_id < kNodes; ++node_id)
            ready |= (master.durable[node_id] == master.last &&
                      master.accepted[node_id] > master.confirm)
                     << node_id;
        for (int candidates : {ready & nodes, int(nodes)}) {
            for (int size = kNodes; size; --size) {
                for (int set = 1; set <= candidates; ++set) {
                    if (votes(set) == size && !(set & ~candidates) &&
                        send_in_sync_set(state, epoch, set))
                        return true;
                }
            }
        }
        return false;
    }
    bool elect(State& state, int node_id) const {
        int highest_ballot = 0;
        for_each_bit(nodes, [&](int v) {
            return highest_ballot = std::max<int>(highest_ballot, state.node[v].ballot), false;
        });
        for_each_bit(arbiters, [&](int r) {
            return highest_ballot = std::max<int>(highest_ballot, state.arbiter[r].current.ballot),
                   false;
        });
        while (state.node[node_id].ballot <= highest_ballot) {
            if (!start_election(state, node_id)) return false;
        }
        for_each_bit(nodes, [&](int v) { return vote(state, v, node_id); });
        for_each_bit(arbiters, [&](int r) { return grant_arbiter_vote(state, r, node_id); });
        return become_master(state, node_id);
    }
    bool can_make_progress(State from) const {
        auto saved_bounds = std::exchange(bounds, {kEpochs, kEntries, kEntries, kSets, 0, 0});
        bool done = false;
        for (int epoch = kEpochs; epoch > 0 && !done; --epoch) {
            State state = from;
            done = state.master[epoch].is_active && (nodes >> (state.master[epoch].node - 1) & 1) &&
                   confirm_one_write(state, epoch);
        }
        for (int node_id = 0; node_id < kNodes && !done; ++node_id) {
            State state = from;
            done = (nodes >> node_id & 1) && elect(state, node_id) &&
                   confirm_one_write(state, state.node[node_id].ballot);
        }
        bounds = saved_bounds;
        return done;
    }
};
// Returns whether, according to these arbiters, other nodes may have confirmed writes without
// `nodes`. In that case `nodes` are correct to wait.
bool may_have_been_superseded(const State& state, u8 nodes, u8 arbiters) {
    int last = 0;
    for (int node_id = 0; node_id < kNodes; ++node_id) {
        if (nodes >> node_id & 1)
            last = std::max(last, epoch_of(state.node[node_id].log[state.node[node_id].last]));
    }
    return Survivors::for_each_bit(arbiters, [&](int r) {
        const Record& record = state.arbiter[r].current;
        if (record.epoch < last || (record.set & nodes)) return false;
        // The arbiters that may have recorded this set or a later one.
        u8 may_have_set = kAllArbiters & ~arbiters;
        Survivors::for_each_bit(arbiters, [&](int q) {
            return may_have_set |= (state.arbiter[q].current.age() >= record.age()) << q, false;
        });
        return is_majority_of_list(kAllArbiters, may_have_set);
    });
}
// The properties to check (option `live`): only safety, also liveness, or also liveness when
// applications reject inherited writes.
enum Search : u8 { kSafety, kLiveness, kLivenessWithRejections };
bool find_stuck_survivors(const State& state, Search search, Survivors& who) {
    for (int arbiters = 0; arbiters <= kAllArbiters; ++arbiters) {
        if (Survivors::for_each_bit(arbiters, [&](int r) { return state.arbiter[r].wiped; }))
            continue;
        bool candidates = is_majority_of_list(kAllArbiters, arbiters);
        if (arbiters && !candidates) continue;
        Record latest{};
        Survivors::for_each_bit(arbiters, [&](int r) {
            return state.arbiter[r].current.age() > latest.age() &&
                   (latest = state.arbiter[r].current, true);
        });
        for (int nodes = 1; nodes <= kAllNodes; ++nodes) {
            bool with_arbiters = candidates && is_majority(votes(nodes) + arbiter_votes) &&
                                 !may_have_been_superseded(state, nodes, arbiters);
            who = {u8(nodes), u8(arbiters), false};
            if ((with_arbiters || is_majority(votes(nodes))) && !who.can_make_progress(state))
                return true;
            // It is correct to block on a write that a failed node may have confirmed, so
            // rejections are checked only if a member of the latest set survives.
            who.reject = true;
            if (search == kLivenessWithRejections && with_arbiters && (latest.set & nodes) &&
                !who.can_make_progress(state))
                return true;
        }
    }
    return false;
}
