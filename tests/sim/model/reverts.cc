// A model checker for the wait after a boot and for confirmed positions (rules R23 and R24 in
// doc/internals/protocol.md). It models two nodes with an arbiter, or three nodes. The disk of
// node A or of the arbiter is reverted once to any earlier state. A partition needs no state,
// because every step between two hosts may be delayed indefinitely.
//
// The model allows more schedules than the real protocol does. Only the reverted host waits, the
// evidence of R15 is omitted, and a host learns that a write is confirmed at any later time or
// never. The reboot of an intact host therefore needs no step either, because it equals a host that
// has not learned of a confirmation and does not use its mastership. An election, a catch-up and a
// change of the in-sync set are each one step. Changes of the voters, CANCEL entries and the
// operator's commands are left to the simulator.
//
// Usage:
//   ./reverts                                      runs a short search as part of the test suite
//   ./reverts NODES WAIT ELECTIONS WRITES [FAULT]  searches all states within these bounds and
//                                                  prints the schedule of a violation
// NODES is 2 or 3. With the WAIT "suffices", the other hosts return in time, as the fault contract
// requires, and no write may be lost. With "expires", the wait can end at any time.
#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>
#include <string_view>
#include <type_traits>
#include <unordered_set>
#include <vector>

namespace {

using u8 = uint8_t;
// Entries are numbered in order of creation, and a set of entries has one bit for each. A ledger is
// such a set, and the number of an entry also serves as its digest.
using Entries = uint8_t;
constexpr int kMaxNodes = 3, kMaxEntries = 8;
// The hosts are the nodes 0 to 2, which are printed as A to C, and the arbiter.
constexpr int kNodeA = 0, kArbiter = 3;

// Each fault removes one rule, except for `old_rules`, which removes R23 and R24 entirely.
enum Fault {
    none,
    old_rules,
    node_does_not_wait,
    trusts_unproved_master,
    ballot_not_adopted,
    first_reports_ignored,
    expiry_ignores_reachable_nodes,
    arbiter_does_not_wait,
    arbiter_trusts_unproved_master,
    position_not_durable,
    nodes_ignore_position,
    followers_ignore_position,
    arbiter_ignores_position,
    master_ignores_position,
    holder_truncates,
    holder_yields_before_loss_entry,
    lost_position_not_announced,
    yields_without_intact_node,
    kFaults
};
struct Bounds {
    int nodes;
    bool can_wait_expire;
    int elections, writes;
};
// The name of each fault, and the smallest bounds within which it causes a violation.
struct FaultCase {
    const char* name;
    Bounds bounds;
};
constexpr FaultCase kFaultCases[kFaults] = {
    {"no fault", {}},
    {"old_rules", {2, false, 1, 1}},
    {"node_does_not_wait", {2, false, 1, 1}},
    {"trusts_unproved_master", {3, false, 1, 1}},
    {"ballot_not_adopted", {3, false, 1, 1}},
    {"first_reports_ignored", {2, false, 1, 1}},
    {"expiry_ignores_reachable_nodes", {2, true, 1, 1}},
    {"arbiter_does_not_wait", {2, false, 1, 1}},
    {"arbiter_trusts_unproved_master", {2, false, 1, 1}},
    {"position_not_durable", {2, true, 1, 1}},
    {"nodes_ignore_position", {3, true, 1, 1}},
    {"followers_ignore_position", {3, true, 1, 2}},
    {"arbiter_ignores_position", {2, true, 1, 1}},
    {"master_ignores_position", {2, true, 1, 1}},
    {"holder_truncates", {2, true, 1, 1}},
    {"holder_yields_before_loss_entry", {2, true, 1, 1}},
    {"lost_position_not_announced", {2, true, 1, 2}},
    {"yields_without_intact_node", {2, false, 1, 2}},
};

Fault injected_fault = none;
int nodes, max_elections, max_writes;
bool can_wait_expire;

bool has_rule(Fault removed_by) {
    return injected_fault != removed_by && injected_fault != old_rules;
}

struct Host {
    Entries ledger;
    // The writes that the host knows to be confirmed, whether its ledger has them or not (R24).
    Entries known;
    u8 ballot, is_rolled_back, is_master;
    // The in-sync set, with one bit for each node, that a master or the arbiter has recorded.
    u8 in_sync;
    // The epoch of the arbiter's set.
    u8 in_sync_epoch;
};

// The wait of the reverted host (R23). All fields are 0 once the host is verified.
struct Wait {
    u8 is_unverified, is_silent;
    // The nodes that have reported, and the highest position in their first reports.
    u8 reported, floor;
};

// The facts against which the properties are checked. No rule may read them.
struct Oracle {
    Entries confirmed;
    // The confirmed writes that were reported to the reverted host after the revert.
    Entries reported;
    // The writes that may be lost because the wait expired.
    Entries excused;
    // The ballot of the reverted node, or 1 if the arbiter has forgotten a vote or a set.
    u8 forgotten;
};

enum Phase : u8 { kIntact, kCopied, kReverted };

struct State {
    Host host[kMaxNodes + 1], copy;
    Wait wait;
    Oracle oracle;
    // For each entry, its epoch and the ledger that ends with it.
    u8 epoch[kMaxEntries];
    Entries prefix[kMaxEntries];
    // `loss_entry` is the only LOSS entry, and `lost` has the writes that it names.
    Entries writes, loss_entry, lost;
    u8 entries, elections, phase, victim;
};
static_assert(std::has_unique_object_representations_v<State>);

const char* violation = nullptr;

int last_of(Entries entries) { return 31 - __builtin_clz(entries); }

// Returns a number that orders ledgers by their last epoch and then by their length.
int position_of(const State& state, Entries ledger) {
    return ledger ? state.epoch[last_of(ledger)] * 16 + __builtin_popcount(ledger) : 0;
}

// Returns the writes of `known` that `ledger` neither contains nor has recorded as lost.
Entries missing_from(const State& state, Entries ledger, Entries known) {
    return known & ~ledger & ~(ledger & state.loss_entry ? state.lost : 0);
}

// Returns the entries of `ledger` after its fork from the history of the `missing` writes.
Entries after_fork(const State& state, Entries ledger, Entries missing) {
    return ledger & ~state.prefix[last_of(missing)];
}

// Returns the entries that the ledger of any node except `excluded` contains.
Entries held_by_others(const State& state, int excluded) {
    Entries held = 0;
    for (int n = 0; n < nodes; ++n) held |= n == excluded ? 0 : state.host[n].ledger;
    return held;
}

bool is_silent(const State& state, int h) { return state.wait.is_silent && state.victim == h; }

void step_down(Host& node) { node.is_master = node.in_sync = 0; }

void raise_ballot(Host& node, int ballot) {
    if (ballot <= node.ballot) return;
    node.ballot = u8(ballot);
    step_down(node);
}

Entries append(State& state, Host& master) {
    const int id = state.entries++;
    master.ledger |= Entries(1 << id);
    state.epoch[id] = master.ballot;
    state.prefix[id] = master.ledger;
    return Entries(1 << id);
}

void add_known_writes(State& state, int h, Entries writes) {
    Host& host = state.host[h];
    if (state.wait.is_unverified && state.victim == h) state.oracle.reported |= writes;
    host.known |= injected_fault == old_rules ? writes & host.ledger : writes;
}

// R24: host `h` learns that the write with the given number, in order of creation, is confirmed.
// That can be postponed until a disk has been reverted and a node lacks the write, because no rule
// depends on it earlier.
bool learn(State& state, int h, int number) {
    Entries later = state.writes, everywhere = state.writes;
    while (number--) later &= Entries(later - 1);
    for (int n = 0; n < nodes; ++n) everywhere &= state.host[n].ledger;
    const Entries write = later & -later & state.oracle.confirmed & ~everywhere;
    if (state.phase != kReverted || !write) return false;
    add_known_writes(state, h, write);
    return true;
}

bool can_vote_for(const State& state, int v, Entries candidate) {
    const Host& voter = state.host[v];
    const int position = position_of(state, candidate);
    if (is_silent(state, v) || position < position_of(state, voter.ledger)) return false;
    if (state.victim == v && position < state.wait.floor) return false;
    for (int n = 0; voter.is_rolled_back && n < nodes; ++n) {
        if (position < position_of(state, state.host[n].ledger)) return false;
    }
    // R16 already protects the confirmed entries in the voter's own ledger.
    const Entries required = voter.known & (has_rule(nodes_ignore_position) ? ~0 : voter.ledger);
    return !missing_from(state, candidate, required);
}

bool is_refused_by_arbiter(const State& state, Entries ledger) {
    return has_rule(arbiter_ignores_position) &&
           missing_from(state, ledger, state.host[kArbiter].known);
}

// R13, R23, R24.
bool can_arbiter_vote_for(const State& state, int c) {
    const Host& arbiter = state.host[kArbiter];
    const Entries ledger = state.host[c].ledger;
    if (is_silent(state, kArbiter) || is_refused_by_arbiter(state, ledger)) return false;
    return arbiter.in_sync >> c & 1 || position_of(state, ledger) / 16 > arbiter.in_sync_epoch;
}

bool elect(State& state, int c, int v) {
    Host &candidate = state.host[c], &voter = state.host[v];
    if (c == v || state.elections >= max_elections) return false;
    if (!can_vote_for(state, c, candidate.ledger)) return false;
    if (v == kArbiter ? !can_arbiter_vote_for(state, c) : !can_vote_for(state, v, candidate.ledger))
        return false;
    ++state.elections;
    const int epoch = std::max({candidate.ballot, voter.ballot, voter.in_sync_epoch}) + 1;
    raise_ballot(candidate, epoch);
    if (v == kArbiter)
        voter.ballot = u8(epoch);
    else
        raise_ballot(voter, epoch);
    candidate.is_master = 1;
    append(state, candidate);
    return true;
}

bool write(State& state, int m) {
    if (!state.host[m].is_master || __builtin_popcount(state.writes) >= max_writes) return false;
    state.writes |= append(state, state.host[m]);
    return true;
}

bool can_answer_heartbeat(const State& state, int n, int m) {
    return !is_silent(state, n) && state.host[n].ballot <= state.host[m].ballot;
}

// Returns whether a quorum would answer a heartbeat of master `m` now.
bool can_prove_quorum(const State& state, int m) {
    for (int n = 0; n < nodes; ++n) {
        if (n != m && can_answer_heartbeat(state, n, m)) return true;
    }
    return state.host[m].in_sync == 1 << m;
}

bool has_acknowledged(const State& state, int n, int m) {
    const Host &node = state.host[n], &master = state.host[m];
    if (n == m || is_silent(state, n) || node.ballot != master.ballot) return false;
    const bool refuses = missing_from(state, master.ledger, node.known) &&
                         has_rule(nodes_ignore_position) && has_rule(followers_ignore_position);
    return node.ledger == master.ledger && !refuses;
}

void finish_recovery(State& state, int h) {
    state.host[h].is_rolled_back = 0;
    if (state.victim != h || !state.wait.is_unverified) return;
    state.wait = {};
    state.oracle.reported = state.oracle.forgotten = 0;
}

// Checks that moving the ledger of node `n` to quarantine loses no confirmed write silently.
void check_quarantine(const State& state, int n) {
    const Entries recorded = state.oracle.confirmed & state.loss_entry ? state.lost : 0;
    const Entries only_here = state.host[n].ledger & ~held_by_others(state, n);
    if (only_here & state.host[n].known & ~recorded)
        violation = "the last copy of a confirmed write was quarantined without a LOSS entry";
}

// R3, R16, R24: replaces the ledger of node `n` with that of master `m`.
bool catch_up(State& state, int n, int m) {
    Host &node = state.host[n], &master = state.host[m];
    if (n == m || !master.is_master || !can_answer_heartbeat(state, n, m)) return false;
    if (master.ledger & state.loss_entry && has_rule(lost_position_not_announced))
        add_known_writes(state, n, state.lost);
    const Entries dropped = node.ledger & ~master.ledger;
    if (dropped & node.known && injected_fault != holder_truncates) {
        const bool is_loss_recorded = master.ledger & state.loss_entry & state.oracle.confirmed &&
                                      !missing_from(state, master.ledger, dropped & node.known);
        if (!is_loss_recorded && has_rule(holder_yields_before_loss_entry)) return false;
        check_quarantine(state, n);
    } else if (dropped & (node.known | (master.ledger & state.loss_entry ? state.lost : 0))) {
        violation = "a write that was known to be confirmed was deleted without quarantine";
    }
    raise_ballot(node, master.ballot);
    step_down(node);
    node.ledger = master.ledger;
    finish_recovery(state, n);
    return true;
}

// R6, R12: confirms the master's whole ledger.
bool confirm(State& state, int m) {
    Host& master = state.host[m];
    if (!master.is_master) return false;
    bool has_quorum = master.in_sync == 1 << m;
    for (int n = 0; n < nodes; ++n) has_quorum |= has_acknowledged(state, n, m);
    const bool is_behind = missing_from(state, master.ledger, master.known);
    if (!has_quorum || (is_behind && has_rule(master_ignores_position))) return false;

    Oracle& oracle = state.oracle;
    // Entries that are already confirmed prove nothing, because their quorum may be outdated.
    if (master.ledger & ~oracle.confirmed) {
        const Entries intact = oracle.confirmed & state.writes & held_by_others(state, m);
        if (intact & ~master.ledger & ~oracle.excused)
            violation = "a master that lacks a confirmed write with an intact copy has confirmed";
        else if (is_behind)
            violation = "a master that knows of a missing write has confirmed without a LOSS entry";
    }
    oracle.confirmed |= master.ledger;
    finish_recovery(state, m);
    return true;
}

// R14, R23: records an in-sync set that consists of master `m` alone, or of both nodes.
bool record_set(State& state, int m, bool has_both) {
    Host &master = state.host[m], &arbiter = state.host[kArbiter];
    if (!master.is_master || master.ballot < std::max(arbiter.ballot, arbiter.in_sync_epoch))
        return false;
    if (has_both && !has_acknowledged(state, 1 - m, m)) return false;
    if (is_refused_by_arbiter(state, master.ledger)) return false;
    if (can_prove_quorum(state, m) || !has_rule(arbiter_trusts_unproved_master))
        finish_recovery(state, kArbiter);
    if (is_silent(state, kArbiter)) return false;
    master.in_sync = arbiter.in_sync = u8(has_both ? 3 : 1 << m);
    arbiter.in_sync_epoch = master.ballot;
    return true;
}

// R24: a master continues although it is behind if it has confirmed writes after the fork.
bool record_loss(State& state, int m) {
    Host& master = state.host[m];
    const Entries missing = missing_from(state, master.ledger, master.known);
    if (!master.is_master || !missing || state.loss_entry) return false;
    if (!(after_fork(state, master.ledger, missing) & master.known)) return false;
    state.lost = missing;
    state.loss_entry = append(state, master);
    return true;
}

// R24: node `n` quarantines a ledger that is behind, because it would outrank that of `intact`.
bool yield(State& state, int n, int intact) {
    Host& node = state.host[n];
    const Entries missing = missing_from(state, node.ledger, node.known);
    if (n == intact || !missing) return false;
    const Entries own = after_fork(state, node.ledger, missing), other = state.host[intact].ledger;
    if (!own || own & state.writes) return false;
    const bool blocks_intact_node =
        !(missing & ~other) && position_of(state, node.ledger) >= position_of(state, other);
    if (!blocks_intact_node && has_rule(yields_without_intact_node)) return false;
    check_quarantine(state, n);
    step_down(node);
    node.ledger = 0;
    node.is_rolled_back = 1;
    return true;
}

// R23 (a): delivers the first STATUS of node `n` to the reverted node.
bool receive_first_report(State& state, int n) {
    Wait& wait = state.wait;
    if (!wait.is_unverified || state.victim != kNodeA || wait.reported >> n & 1) return false;
    wait.reported |= u8(1 << n);
    if (has_rule(ballot_not_adopted)) raise_ballot(state.host[kNodeA], state.host[n].ballot);
    if (has_rule(first_reports_ignored))
        wait.floor = u8(std::max<int>(wait.floor, position_of(state, state.host[n].ledger)));
    if (wait.reported == (1 << nodes) - 1) wait.is_silent = 0;
    return true;
}

// R23 (b): master `m` reports that it has proved its quorum without the reverted node.
bool receive_proof(State& state, int m) {
    if (!is_silent(state, kNodeA) || !state.host[m].is_master || !(state.wait.reported >> m & 1))
        return false;
    if (!can_prove_quorum(state, m) && has_rule(trusts_unproved_master)) return false;
    state.wait.is_silent = 0;
    return true;
}

// R23 (c): the wait expires while the reverted host reaches the nodes in `reachable`. The step can
// be repeated, which stands for a node that becomes unreachable later.
bool expire_wait(State& state, int reachable) {
    if (!can_wait_expire || !state.wait.is_unverified) return false;
    const int victim = state.victim;
    if (victim == kNodeA && reachable & 1) return false;
    Oracle& oracle = state.oracle;
    Entries on_record = 0;
    state.wait.floor = 0;
    state.wait.reported = 1;
    for (int n = 0; n < nodes; ++n) {
        if (!(reachable >> n & 1)) continue;
        add_known_writes(state, victim, state.host[n].known);
        receive_first_report(state, n);
        // An arbiter cannot compare ledgers, so only a confirmed position is a record for it.
        if (victim == kNodeA) on_record |= state.host[n].ledger;
    }
    state.wait.is_silent = 0;
    if (!has_rule(expiry_ignores_reachable_nodes)) state.wait.floor = 0;

    on_record |= oracle.reported | state.host[kArbiter].known;
    // A host that has forgotten a vote or a set can support a second master. Its own ledger then
    // protects nothing, and the writes that either master confirms from now on can be lost too.
    const Entries future_entries = Entries(0xff << state.entries);
    if (oracle.forgotten > (victim == kNodeA ? state.host[kNodeA].ballot : 0))
        oracle.excused |= (state.writes & ~(oracle.confirmed & on_record)) | future_entries;
    else
        oracle.excused |= oracle.confirmed & state.writes & ~on_record & ~state.host[victim].ledger;
    return true;
}

void start_wait(State& state) {
    const Fault fault = state.victim == kArbiter ? arbiter_does_not_wait : node_does_not_wait;
    if (has_rule(fault))
        state.wait = {.is_unverified = 1, .is_silent = 1, .reported = 1, .floor = 0};
}

// Reboots the reverted node before it is verified. The node forgets that the writes in its ledger
// are confirmed, because a ledger cannot prove that of its last writes.
bool reboot(State& state) {
    if (state.victim != kNodeA || !state.wait.is_unverified) return false;
    Host& node = state.host[kNodeA];
    step_down(node);
    node.known &= has_rule(position_not_durable) ? ~node.ledger : 0;
    state.oracle.reported &= ~node.ledger;
    start_wait(state);
    return true;
}

bool copy_disk(State& state, int h) {
    if (state.phase != kIntact || (h != kNodeA && h != kArbiter)) return false;
    state.phase = kCopied;
    state.victim = u8(h);
    state.copy = state.host[h];
    if (h == kNodeA) step_down(state.copy);
    return true;
}

bool revert_disk(State& state) {
    if (state.phase != kCopied) return false;
    Host &host = state.host[state.victim], &copy = state.copy;
    const bool has_same_set =
        host.in_sync == copy.in_sync && host.in_sync_epoch == copy.in_sync_epoch;
    const bool has_same_record =
        host.ballot == copy.ballot && (state.victim == kNodeA || has_same_set);
    if (can_wait_expire && !has_same_record)
        state.oracle.forgotten = state.victim == kNodeA ? host.ballot : 1;
    state.phase = kReverted;
    host = copy;
    copy = {};
    start_wait(state);
    return true;
}

// A kind of step. Its arguments `a` and `b` take all values of their ranges.
enum Range { kUnused, kNode, kHost, kFlag, kNodeSet, kWrite };
struct Action {
    bool (*apply)(State&, int a, int b);
    Range a, b;
    // The description, in which %a and %b stand for the arguments.
    const char* text;
};
template <bool (*apply)(State&, int)> bool unary(State& state, int a, int) {
    return apply(state, a);
}
const Action kActions[] = {
    {elect, kNode, kHost, "%a is elected by %b"},
    {unary<write>, kNode, kUnused, "%a appends a write"},
    {catch_up, kNode, kNode, "%a catches up with %b"},
    {unary<confirm>, kNode, kUnused, "%a confirms its ledger"},
    {[](State& state, int m, int both) { return nodes == 2 && record_set(state, m, both); }, kNode,
     kFlag, "%a records an in-sync set %b the other node"},
    {learn, kHost, kWrite, "%a learns that write %b is confirmed"},
    {unary<record_loss>, kNode, kUnused, "%a appends a LOSS entry"},
    {yield, kNode, kNode, "%a quarantines its ledger in favor of %b"},
    {unary<receive_first_report>, kNode, kUnused, "A receives the first report of %a"},
    {unary<receive_proof>, kNode, kUnused, "A accepts %a as a master with a quorum"},
    {unary<expire_wait>, kNodeSet, kUnused, "the wait expires, and the reachable nodes are {%a}"},
    {[](State& state, int, int) { return reboot(state); }, kUnused, kUnused, "A reboots"},
    {unary<copy_disk>, kHost, kUnused, "the disk of %a is copied"},
    {[](State& state, int, int) { return revert_disk(state); }, kUnused, kUnused,
     "the disk is reverted to the copy"},
};

struct Step {
    const Action* action;
    int a, b;
};

std::vector<int> values_of(Range range) {
    const int counts[] = {1, nodes, nodes, 2, 1 << nodes, max_writes};
    std::vector<int> values;
    for (int value = 0; value < counts[range]; ++value) values.push_back(value);
    if (range == kHost && nodes == 2) values.push_back(kArbiter);
    return values;
}

std::string describe(Range range, int value) {
    if (range == kWrite) return std::to_string(value + 1);
    if (range == kFlag) return value ? "with" : "without";
    if (range != kNodeSet) return value == kArbiter ? "the arbiter" : std::string(1, "ABC"[value]);
    std::string names;
    for (int n = 0; n < nodes; ++n) names.append(value >> n & 1, "ABC"[n]);
    return names;
}

std::string describe(const Step& step) {
    std::string text = step.action->text;
    if (const size_t at = text.find("%a"); at != text.npos)
        text.replace(at, 2, describe(step.action->a, step.a));
    if (const size_t at = text.find("%b"); at != text.npos)
        text.replace(at, 2, describe(step.action->b, step.b));
    return text;
}

// Returns a healthy group in epoch 1.
State initial_state(int master) {
    State state{};
    for (int n = 0; n < nodes; ++n) state.host[n].ballot = 1;
    state.host[master].is_master = 1;
    if (nodes == 2) state.host[master].in_sync = state.host[kArbiter].in_sync = 3;
    state.host[kArbiter].in_sync_epoch = 1;
    return state;
}

// Searches all reachable states breadth first. Returns whether it found a violation.
bool search() {
    std::vector<Step> all_steps;
    for (const Action& action : kActions) {
        for (int a : values_of(action.a)) {
            for (int b : values_of(action.b)) all_steps.push_back({&action, a, b});
        }
    }
    struct Reached {
        State state;
        size_t from;
        const Step* by;
    };
    std::vector<Reached> states{{initial_state(0), 0, nullptr}, {initial_state(1), 0, nullptr}};
    std::unordered_set<size_t> seen;
    violation = nullptr;
    for (size_t at = 0; at < states.size() && !violation; ++at) {
        const State before = states[at].state;
        for (const Step *step = all_steps.data(), *end = step + all_steps.size(); step != end;
             ++step) {
            State state = before;
            if (!step->action->apply(state, step->a, step->b)) continue;
            if (!violation && !memcmp(&state, &before, sizeof state)) continue;
            const std::string_view bytes(reinterpret_cast<const char*>(&state), sizeof state);
            if (!seen.insert(std::hash<std::string_view>()(bytes)).second && !violation) continue;
            states.push_back({state, at, step});
            if (violation) break;
        }
    }
    printf("%d nodes, %s wait, %d elections, %d writes, %s: %zu states, %s\n", nodes,
           can_wait_expire ? "expiring" : "sufficient", max_elections, max_writes,
           kFaultCases[injected_fault].name, states.size(),
           violation ? violation : "search complete, no violation");
    if (!violation) return false;
    std::vector<const Step*> schedule;
    size_t at = states.size() - 1;
    for (; states[at].by; at = states[at].from) schedule.push_back(states[at].by);
    printf("  %s is master\n", describe(kNode, int(at)).c_str());
    for (auto step = schedule.rbegin(); step != schedule.rend(); ++step)
        printf("  %s\n", describe(**step).c_str());
    return true;
}

bool search_within(const Bounds& bounds, int fault) {
    nodes = bounds.nodes;
    can_wait_expire = bounds.can_wait_expire;
    max_elections = bounds.elections;
    max_writes = bounds.writes;
    injected_fault = Fault(fault);
    return search();
}

int run_short_search() {
    int failures = 0;
    for (int node_count : {2, 3}) {
        for (bool can_expire : {false, true})
            failures += search_within({node_count, can_expire, 1, 1}, none);
    }
    for (int fault = none + 1; fault < kFaults; ++fault) {
        const Bounds& bounds = kFaultCases[fault].bounds;
        const bool is_slow = bounds.can_wait_expire && bounds.writes > 1;
        if (!is_slow) failures += !search_within(bounds, fault);
    }
    return failures ? 1 : 0;
}

}  // namespace

int main(int argc, char** argv) {
    if (argc == 1) return run_short_search();
    if (argc == 5 || argc == 6) {
        const int node_count = atoi(argv[1]), elections = atoi(argv[3]), writes = atoi(argv[4]);
        const std::string_view wait = argv[2], name = argc == 6 ? argv[5] : kFaultCases[none].name;
        int fault = none;
        while (fault < kFaults && kFaultCases[fault].name != name) ++fault;
        // One entry is reserved for the LOSS entry.
        if ((node_count == 2 || node_count == 3) && (wait == "expires" || wait == "suffices") &&
            elections + writes < kMaxEntries && fault < kFaults)
            return search_within({node_count, wait == "expires", elections, writes}, fault);
    }
    fprintf(stderr,
            "usage: reverts [NODES WAIT ELECTIONS WRITES [FAULT]]\nThe arguments are described in "
            "tests/sim/model/reverts.cc.\n");
    return 64;
}
