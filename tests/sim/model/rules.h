// The protocol rules of the arbitration model: a simplified R1 to R8, and R12 to R14. A function
// that implements a step returns false if the step is not possible.
#pragma once

#include "state.h"

inline int votes(u8 nodes) { return std::popcount(nodes); }
bool is_majority(int v) {
    return 2 * v > kNodes + arbiter_votes ||
           (is_injected(half_is_enough) && 2 * v == kNodes + arbiter_votes);
}
// Returns the arbiter lists that apply under the newest CONFIG entry in `log`: 1 for the old list,
// 2 for the new list, and 3 for both.
int active_arbiter_lists(const u8* log, int last) {
    for (int i = last; i > 0; --i) {
        if (kind_of(log[i]) == kNew) return 2;
        if (kind_of(log[i]) == kJoint) return 3;
        if (kind_of(log[i]) == kRevert) return 1;
    }
    return 1;
}
bool is_majority_of_list(u8 list, u8 approvals) {
    return 2 * std::popcount(u8(approvals & list)) > std::popcount(list) ||
           (is_injected(one_arbiter_is_enough) && (approvals & list));
}
bool arbiters_approve(int active_arbiter_lists, u8 approvals) {
    return (!(active_arbiter_lists & 1) || is_majority_of_list(old_list, approvals)) &&
           (!(active_arbiter_lists & 2) || is_majority_of_list(new_list, approvals));
}
int common_prefix(const u8* a, int last_a, const u8* b, int last_b) {
    int i = 0;
    while (i < last_a && i < last_b && a[i + 1] == b[i + 1]) ++i;
    return i;
}
int cancel_of(const Master& master, int i) {
    int c = i + 1;
    while (c <= master.last && cancelled_by(master.log[c]) != i) ++c;
    return c <= master.last ? c : 0;
}

// R12, R14: returns whether `nodes` hold a majority of the votes, or include every member of the
// last recorded set and of all sets sent since.
bool is_quorum(const Master& master, u8 nodes, bool read = false) {
    if (is_majority(votes(nodes))) return true;
    int active_lists = active_arbiter_lists(master.log, master.last), from = master.sets_sent;
    bool old_alone =
        is_injected(old_set_until_the_yes) || (read && is_injected(reads_by_the_old_set));
    while (from && !arbiters_approve(is_injected(old_yes_counts) ? 1 : active_lists,
                                     master.approvals[from]))
        --from;
    if (!from && !(is_injected(first_set_at_once) && master.sets_sent)) return false;
    if (is_injected(shrink_without_waiting)) from = master.sets_sent;
    for (int generation = 1; old_alone && generation <= master.sets_sent; ++generation) {
        if (arbiters_approve(active_lists, master.approvals[generation]) &&
            !(master.set[generation] & ~nodes))
            return true;
    }
    for (int generation = std::max(from, 1); generation <= master.sets_sent; ++generation) {
        if (master.set[generation] & ~nodes) return false;
    }
    return true;
}

u8 arbiters_voting_for(const Master& master, int node) {
    u8 arbiters = 0;
    for (int arbiter_id = 0; arbiter_id < kArbiters; ++arbiter_id)
        arbiters |= (master.arbiter_vote[arbiter_id] == node + 1) << arbiter_id;
    return arbiters;
}
// Returns whether `arbiters` are a majority under the CONFIG entry with which this
// master was elected.
bool arbiters_voted(const Master& master, u8 arbiters) {
    return arbiters_approve(active_arbiter_lists(master.log, master.epoch_entry), arbiters);
}
// R7: returns whether the master can prove that no earlier master confirmed entry `i`. The votes of
// nodes that have not accepted it rule out a majority. An in-sync set is ruled out if the latest
// set known to a majority of the voting arbiters is older than the entry or has a member that has
// not accepted it.
bool is_provably_unconfirmed(const State& state, int epoch, int i) {
    const Master& master = state.master[epoch];
    u8 may_have_accepted = kAllNodes & ~master.not_accepted_by[i];
    if (epoch_of(master.log[i]) == epoch) return true;
    if (is_majority(votes(may_have_accepted))) return false;
    if (is_injected(cancel_by_votes_alone) ||
        !is_majority(votes(may_have_accepted) + arbiter_votes))
        return true;
    u8 voted = arbiters_voting_for(master, master.node - 1);
    for (int arbiter_id = 0; arbiter_id < kArbiters; ++arbiter_id) {
        const Record& latest = master.record_at_vote[arbiter_id];
        u8 not_later = 0;
        for (int q = 0; q < kArbiters; ++q)
            not_later |= (master.record_at_vote[q].age() <= latest.age()) << q;
        bool proves =
            latest.epoch < epoch_of(master.log[i]) || (latest.set & master.not_accepted_by[i]);
        if ((voted >> arbiter_id & 1) && proves && arbiters_voted(master, voted & not_later))
            return true;
    }
    return false;
}
// R14: returns whether a node may be a member of a new in-sync set.
bool may_join(const State& state, int epoch, int node_id) {
    const Master& master = state.master[epoch];
    int required_index = is_injected(member_without_entries) ? 0
                         : is_injected(member_lacks_stored)  ? master.confirm
                                                             : master.stored;
    if (master.durable[node_id] < std::max<int>(master.epoch_entry, required_index)) return false;
    if (is_injected(member_without_accepts) || is_injected(member_without_entries)) return true;
    if (master.accepted[node_id] < master.confirm) return false;
    // A member must also have accepted every inherited write that an earlier master may have
    // confirmed.
    int i = master.accepted[node_id] + 1;
    return i >= master.epoch_entry || is_injected(member_accepts_too_little) ||
           (is_provably_unconfirmed(state, epoch, i) && !is_injected(stuck_member_accepts_all));
}

// Ends the candidacy or mastership of a node, after a restart or when it sees a higher ballot.
void end_roles(State& state, int node_id) {
    Node& node = state.node[node_id];
    node.is_candidate = 0;
    if (state.master[node.ballot].node == node_id + 1) state.master[node.ballot].is_active = 0;
}
void ack(State& state, int node_id) {
    Node& node = state.node[node_id];
    Master& master = state.master[node.ballot];
    while (node.accepted < node.last && !is_write(node.log[node.accepted + 1])) ++node.accepted;
    if (!master.is_active) return;
    int durable = common_prefix(node.log, node.last, master.log, master.last),
        accepted = std::min<int>(node.accepted, durable);
    master.durable[node_id] = std::max<int>(master.durable[node_id], durable);
    master.accepted[node_id] = std::max<int>(master.accepted[node_id], accepted);
    for (int i = accepted + 1; i <= durable; ++i)
        master.not_accepted_by[i] |= is_write(master.log[i]) << node_id;
}
void decide(State& state, int epoch, int i, int outcome) {
    u8 d = make_entry(epoch_of(state.master[epoch].log[i]), outcome);
    if (state.decided[i] && state.decided[i] != d) {
        violation = kind_of(state.decided[i]) != outcome
                        ? "an entry was both confirmed and cancelled"
                        : "two different entries were decided at the same index";
    }
    if (!state.decided[i] || epoch < state.decided_in[i]) state.decided_in[i] = epoch;
    state.decided[i] = d;
}

// R1, R2: a node raises its ballot and votes for itself.
bool start_election(State& state, int node_id) {
    Node& node = state.node[node_id];
    if (node.ballot >= bounds.epochs) return false;
    end_roles(state, node_id);
    node.is_candidate = 1;
    state.master[++node.ballot].vote[node_id] = node_id + 1;
    return true;
}
bool vote(State& state, int node_id, int candidate) {
    Node &node = state.node[node_id], &c = state.node[candidate];
    if (!c.is_candidate || node.ballot >= c.ballot) return false;
    if (std::pair(epoch_of(c.log[c.last]), c.last) <
        std::pair(epoch_of(node.log[node.last]), node.last))
        return false;
    end_roles(state, node_id);
    node.ballot = c.ballot;
    state.master[node.ballot].vote[node_id] = candidate + 1;
    return true;
}
// R13: an arbiter handles a VOTE request. A master that was elected without the arbiters also sends
// one before its first RECORD request.
bool grant_arbiter_vote(State& state, int arbiter_id, int candidate) {
    Arbiter& arbiter = state.arbiter[arbiter_id];
    Record& current = arbiter.current;
    const Node& c = state.node[candidate];
    Master& master = state.master[c.ballot];
    bool is_master = master.is_active && master.node == candidate + 1;
    if ((!c.is_candidate && !is_master) || (arbiter.wiped && !is_injected(wiped_arbiter_counts)))
        return false;
    if (master.arbiter_vote[arbiter_id] == candidate + 1) return false;
    if (current.epoch == c.ballot && !is_injected(proof_by_the_own_set)) return false;
    bool has_voted_for_other = c.ballot == current.ballot && current.voted != candidate + 1 &&
                               !is_injected(two_votes_an_epoch);
    if (c.ballot < current.ballot || has_voted_for_other) return false;
    u8 voters = 0;
    for (int node_id = 0; node_id < kNodes; ++node_id)
        voters |= (master.vote[node_id] == candidate + 1) << node_id;
    // The epoch of the candidate's last entry when it started the election.
    int last = epoch_of(is_master ? master.log[master.epoch_entry - 1] : c.log[c.last]);
    bool is_eligible = (is_injected(stuck_candidate_in_the_set) ? current.set >> candidate & 1
                                                                : current.set & voters) ||
                       (last > current.epoch && !is_injected(stuck_later_epoch_refused)) ||
                       is_injected(vote_for_a_stranger);
    if (!is_eligible || (!current.epoch && is_injected(stuck_no_vote_without_record))) return false;
    current.ballot = c.ballot;
    current.voted = candidate + 1;
    if (!is_injected(vote_not_durable)) arbiter.disk = current;
    master.arbiter_vote[arbiter_id] = candidate + 1;
    master.record_at_vote[arbiter_id] = current;
    return true;
}
bool become_master(State& state, int node_id) {
    Node& c = state.node[node_id];
    int epoch = c.ballot;
    Master& master = state.master[epoch];
    u8 voters = 0;
    for (int v = 0; v < kNodes; ++v) voters |= (master.vote[v] == node_id + 1) << v;
    bool with_arbiters =
        is_majority(votes(voters) + arbiter_votes) &&
        arbiters_approve(active_arbiter_lists(c.log, c.last), arbiters_voting_for(master, node_id));
    if (!c.is_candidate || c.last >= bounds.entries ||
        !(is_majority(votes(voters)) || with_arbiters))
        return false;
    if (master.node) violation = "two masters in one epoch";
    c.is_candidate = 0;
    master.node = node_id + 1;
    master.is_active = 1;
    std::copy(std::begin(c.log), std::end(c.log), master.log);
    master.last = master.epoch_entry = c.last + 1;
    master.log[master.last] = make_entry(epoch, kCancel);
    for (int i = 1; i <= kEntries; ++i) {
        if (!state.decided[i] || state.decided_in[i] >= epoch) continue;
        if (i >= master.epoch_entry || epoch_of(master.log[i]) != epoch_of(state.decided[i]))
            violation = "a decided entry is not in a later master's ledger";
        else if (kind_of(state.decided[i]) == kCancelled && !cancel_of(master, i))
            violation = "a delivered CANCEL is not in a later master's ledger";
    }
    if (is_injected(set_kept_over_epochs) && with_arbiters) {
        master.sets_sent = 1;
        master.set[1] =
            master.record_at_vote[std::countr_zero(arbiters_voting_for(master, node_id))].set;
        master.approvals[1] = kAllArbiters;
    }
    ack(state, node_id);
    return true;
}
// R3, R4: a node stores the next entry of the given epoch's master. On the master itself, this step
// is its own sync.
bool store_next_entry(State& state, int node_id, int epoch) {
    Node& node = state.node[node_id];
    const Master& master = state.master[epoch];
    if (!master.node || node.ballot > epoch) return false;
    int match = common_prefix(node.log, node.last, master.log, master.last);
    if (match == master.last && node.ballot == epoch && !node.is_candidate) return false;
    if (node.ballot < epoch) end_roles(state, node_id);
    node.ballot = epoch;
    node.is_candidate = 0;
    if (match < master.last) {
        std::fill(node.log + match + 1, std::end(node.log), 0);
        node.last = match + 1;
        node.log[node.last] = master.log[node.last];
        node.accepted = std::min<int>(node.accepted, match);
    }
    ack(state, node_id);
    return true;
}
// R5: the node's application accepts the next write. Until it does, the write counts as rejected or
// unanswered.
bool accept(State& state, int node_id) {
    Node& node = state.node[node_id];
    if (node.accepted >= node.last) return false;
    ++node.accepted;
    ack(state, node_id);
    return true;
}
// R7: a node adopts the master's decisions once its ledger matches up to the stored index.
bool learn_decisions(State& state, int node_id) {
    Node& node = state.node[node_id];
    const Master& master = state.master[node.ballot];
    if (!master.node || master.confirm <= node.accepted ||
        common_prefix(node.log, node.last, master.log, master.last) < master.stored)
        return false;
    node.accepted = master.confirm;
    ack(state, node_id);
    return true;
}
bool append(State& state, int epoch, int kind) {
    Master& master = state.master[epoch];
    if (!master.is_active || master.last >= bounds.entries) return false;
    if (kind == kWrite &&
        std::count_if(master.log + 1, master.log + master.last + 1, is_write) >= bounds.writes)
        return false;
    master.log[++master.last] = make_entry(epoch, kind);
    return true;
}
bool cancel(State& state, int epoch, int i) {
    const Master& master = state.master[epoch];
    if (!master.is_active || i <= master.confirm || i > master.last || !is_write(master.log[i]) ||
        !master.not_accepted_by[i] || cancel_of(master, i))
        return false;
    return is_provably_unconfirmed(state, epoch, i) && append(state, epoch, kCancel + i);
}
// R6, R7: advances the stored index and the confirm index as far as the ACKs allow.
bool advance_indexes(State& state, int epoch) {
    Master& master = state.master[epoch];
    if (!master.is_active) return false;
    auto reached = [&master](const u8* indexes, int i) {
        u8 nodes = 0;
        for (int node_id = 0; node_id < kNodes; ++node_id)
            nodes |= (indexes[node_id] >= i) << node_id;
        return is_quorum(master, nodes);
    };
    int stored = master.stored, confirm = master.confirm;
    for (int i = std::max<int>(stored + 1, master.epoch_entry); i <= master.last; ++i) {
        if (reached(master.durable, i)) stored = i;
    }
    for (int i = confirm + 1; stored >= master.epoch_entry && i <= stored; confirm = i++) {
        int c = cancel_of(master, i);
        if (is_write(master.log[i]) && (c ? c > stored : !reached(master.accepted, i))) break;
    }
    if (stored == master.stored && confirm == master.confirm) return false;
    master.stored = stored;
    master.confirm = confirm;
    for (int i = 1; i <= stored; ++i) {
        if (int c = cancelled_by(master.log[i])) decide(state, epoch, c, kCancelled);
        if (i <= confirm && is_write(master.log[i]) && !cancel_of(master, i))
            decide(state, epoch, i, kConfirmed);
    }
    return true;
}
// R9 for arbiters: appends a joint CONFIG entry, or completes the change once the new arbiters have
// recorded the newest set.
bool configure(State& state, int epoch, bool revert) {
    const Master& master = state.master[epoch];
    int active_lists = active_arbiter_lists(master.log, master.last), joint = master.last;
    if (active_lists != 3) return active_lists == 1 && new_list && append(state, epoch, kJoint);
    while (kind_of(master.log[joint]) != kJoint) --joint;
    // A master may revert to the old list only if it has decided everything that a predecessor may
    // have confirmed under the new list alone.
    if (revert)
        return (joint > master.epoch_entry || master.epoch_entry <= master.confirm ||
                is_injected(back_at_once)) &&
               append(state, epoch, kRevert);
    bool known =
        is_injected(new_arbiters_know_nothing) ||
        (master.sets_sent && is_majority_of_list(new_list, master.approvals[master.sets_sent]));
    for (int generation = 1;
         generation <= master.sets_sent && is_injected(new_arbiters_know_an_old_set); ++generation)
        known |= is_majority_of_list(new_list, master.approvals[generation]);
    return joint <= master.stored && known && append(state, epoch, kNew);
}
// R14: the master sends a new in-sync set. Once its EPOCH entry is confirmed, all inherited entries
// are decided, so it no longer needs the arbiters' votes.
bool send_in_sync_set(State& state, int epoch, u8 set) {
    Master& master = state.master[epoch];
    if (!master.is_active || master.sets_sent >= bounds.sets ||
        !is_majority(votes(set) + arbiter_votes) ||
        (master.sets_sent && master.set[master.sets_sent] == set))
        return false;
    if (master.confirm < master.epoch_entry &&
        !arbiters_voted(master, arbiters_voting_for(master, master.node - 1)) &&
        !is_injected(proof_by_the_own_set))
        return false;
    for (int node_id = 0; node_id < kNodes; ++node_id) {
        if ((set >> node_id & 1) && !may_join(state, epoch, node_id)) return false;
    }
    master.set[++master.sets_sent] = set;
    return true;
}
// R13: an arbiter handles a RECORD request.
bool record(State& state, int arbiter_id, int epoch, int generation) {
    Arbiter& arbiter = state.arbiter[arbiter_id];
    Master& master = state.master[epoch];
    Record current = arbiter.current;
    if (generation > master.sets_sent || (arbiter.wiped && !is_injected(wiped_arbiter_counts)))
        return false;
    if (epoch < current.ballot && !is_injected(record_below_the_ballot)) return false;
    if (std::pair(epoch, generation) < current.age() && !is_injected(older_record_replaces_newer))
        return false;
    current.epoch = epoch;
    current.generation = generation;
    current.set = master.set[generation];
    if ((master.approvals[generation] >> arbiter_id & 1) &&
        !memcmp(&current, &arbiter.current, sizeof current))
        return false;
    arbiter.current = current;
    if (!is_injected(record_not_durable)) arbiter.disk = current;
    master.approvals[generation] |= 1 << arbiter_id;
    return true;
}
