// A model checker for diverged histories (rule R16 in doc/internals/protocol.md). It models three
// nodes whose disks can be restored from older copies, so that the same epoch and index can
// identify two different entries.
//
// The model covers ledgers, elections in which voters report their confirmed position, the
// comparison of positions and digests when entries arrive, and quarantine. A proposal may arrive
// late or twice, and missing entries are fetched from the last common position. A node knows only
// the digests that the real core guarantees: those of the newest confirmed entry, of all later
// entries and of the first entry of each epoch.
//
// The model omits time, arbiters, CANCEL entries, compaction points and rollbacks of a running
// machine, all of which the simulator covers. It also omits R15, so restored nodes vote at once and
// confirmed entries can be lost. The main property is that two ledgers never differ in a range
// that the nodes consider matched.
//
// Usage:
//   ./histories                                  runs a short search as part of the test suite
//   ./histories EPOCHS ENTRIES RESTORES [FAULT]  searches all states within these bounds and
//                                                prints the schedule of a violation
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
constexpr int kNodes = 3, kMaxEntries = 5, kMaxIds = 32;

enum Fault { none, no_digests, first_entries_not_compared, gives_way_alone, kFaults };
const char* const kFault[kFaults] = {"no fault", "no_digests", "first_entries_not_compared",
                                     "gives_way_alone"};
Fault injected_fault = none;
int epochs, entries, restores;

// An entry is a unique ID that also serves as its digest. State maps each ID to its epoch and its
// predecessor.
struct Ledger {
    u8 entry[kMaxEntries + 1], last, confirm, ballot;
};
struct Node {
    Ledger disk, copy;
    // `master` is the index plus 1 of the master that this node follows in its ballot, or 0.
    u8 copied, master, matched, is_diverged;
};
struct State {
    Node node[kNodes];
    u8 epoch[kMaxIds], before[kMaxIds], ids, copies, restored;
};
static_assert(std::has_unique_object_representations_v<State>);

struct Position {
    // A digest of 0 means that the digest is no longer known.
    int epoch, index, digest;
};

// The information about a node's ledger that the real core has available.
struct View {
    const State& state;
    const Ledger& ledger;
    int epoch_at(int i) const { return i ? state.epoch[ledger.entry[i]] : 0; }
    // Returns the index of the first entry of `epoch`, or 0 if the ledger has none.
    int first_index_of(int epoch) const {
        for (int i = 1; i <= ledger.last; ++i)
            if (epoch_at(i) == epoch) return i;
        return 0;
    }
    int digest_at(int i) const {
        if (injected_fault == no_digests) return 0;
        return i >= ledger.confirm || first_index_of(epoch_at(i)) == i ? ledger.entry[i] : 0;
    }
    Position at(int i) const { return {epoch_at(i), i, digest_at(i)}; }
    bool has(const Position& p) const {
        if (p.index > ledger.last || epoch_at(p.index) != p.epoch) return false;
        const int local = digest_at(p.index);
        return !local || !p.digest || local == p.digest;
    }
};

const char* violation = nullptr;

u8 append(State& state, Ledger& ledger, int epoch) {
    const u8 id = ++state.ids;
    state.epoch[id] = u8(epoch);
    state.before[id] = ledger.entry[ledger.last];
    ledger.entry[++ledger.last] = id;
    return id;
}

void truncate_from(Ledger& ledger, int from) {
    std::fill(ledger.entry + from, std::end(ledger.entry), 0);
    ledger.last = u8(from - 1);
}

void reset_role(Node& n) { n.master = n.matched = n.is_diverged = 0; }

bool elect(State& state, int c, int v) {
    Ledger &local = state.node[c].disk, &remote = state.node[v].disk;
    const int epoch = std::max(local.ballot, remote.ballot) + 1;
    if (c == v || epoch > epochs || local.last >= entries) return false;
    const View candidate{state, local}, other{state, remote};
    if (std::pair(candidate.epoch_at(local.last), local.last) <
        std::pair(other.epoch_at(remote.last), remote.last))
        return false;
    if (!candidate.has(other.at(remote.confirm))) return false;
    for (int n : {c, v}) {
        reset_role(state.node[n]);
        state.node[n].disk.ballot = u8(epoch);
    }
    append(state, local, epoch);
    state.node[c].master = u8(c + 1);
    state.node[c].matched = local.last;
    return true;
}

bool is_master(const State& state, int m) { return state.node[m].master == m + 1; }

bool write(State& state, int m) {
    if (!is_master(state, m) || state.node[m].disk.last >= entries) return false;
    append(state, state.node[m].disk, state.node[m].disk.ballot);
    state.node[m].matched = state.node[m].disk.last;
    return true;
}

// Returns false if the follower's ledger has a different epoch with the same number as the
// master's. Marks the follower as diverged if the difference affects confirmed entries.
bool has_masters_epoch(const State& state, Node& follower, const View& master) {
    const View local{state, follower.disk};
    const int remote = master.first_index_of(follower.disk.ballot),
              local_start = local.first_index_of(follower.disk.ballot);
    if (!local_start || injected_fault == first_entries_not_compared) return true;
    if (local_start == remote && local.has(master.at(remote))) return true;
    if (std::min(local_start, remote) <= follower.disk.confirm) follower.is_diverged = 1;
    return false;
}

// Lets `node` follow master `m` if its ballot allows that. Returns whether it may accept entries.
bool follow(State& state, int node, int m) {
    Node& follower = state.node[node];
    const int epoch = state.node[m].disk.ballot;
    if (node == m || !is_master(state, m) || epoch < follower.disk.ballot) return false;
    if (epoch == follower.disk.ballot && follower.master && follower.master != m + 1) return false;
    if (epoch > follower.disk.ballot || !follower.master) reset_role(follower);
    follower.disk.ballot = u8(epoch);
    follower.master = u8(m + 1);
    return !follower.is_diverged;
}

// Appends the master's entry after `previous` to the follower's ledger if the ledgers match there.
void append_from_master(State& state, Node& follower, const View& master,
                        const Position& previous) {
    const View local{state, follower.disk};
    const int i = previous.index + 1,
              known = local.digest_at(std::min<int>(previous.index, follower.disk.last));
    const u8 entry = master.ledger.entry[i];
    if (previous.index > follower.disk.last) return;
    if (previous.index < follower.disk.confirm && local.has(previous) &&
        !has_masters_epoch(state, follower, master))
        return;
    const bool follows =
        previous.digest || !known || injected_fault == no_digests || state.before[entry] == known;
    if (!local.has(previous) || !follows) {
        follower.is_diverged |= previous.index <= follower.disk.confirm;
        return;
    }
    if (!local.has({state.epoch[entry], i, injected_fault == no_digests ? 0 : entry})) {
        follower.is_diverged |= i <= follower.disk.confirm;
        if (follower.is_diverged) return;
        if (i <= follower.disk.last) truncate_from(follower.disk, i);
        follower.disk.entry[i] = entry;
        follower.disk.last = u8(i);
    }
    follower.matched = std::max(follower.matched, u8(i));
}

// Delivers a PROPOSE message with entry `i`, which must belong to the master's own epoch.
bool receive_proposal(State& state, int node, int m, int i) {
    const View master{state, state.node[m].disk};
    if (i > master.ledger.last || i < master.first_index_of(master.ledger.ballot) ||
        !follow(state, node, m))
        return false;
    append_from_master(state, state.node[node], master,
                       {master.epoch_at(i - 1), i - 1,
                        injected_fault == no_digests ? 0 : master.ledger.entry[i - 1]});
    return true;
}

// Performs a FETCH: finds the last common position and transfers the next entry.
bool fetch(State& state, int node, int m) {
    if (!follow(state, node, m)) return false;
    Node& follower = state.node[node];
    const View master{state, state.node[m].disk}, local{state, follower.disk};
    int common = follower.matched && master.has(local.at(follower.matched)) ? follower.matched : 0;
    for (int end = follower.disk.last; end && !common;
         end = local.first_index_of(local.epoch_at(end)) - 1) {
        const int epoch = local.epoch_at(end), local_start = local.first_index_of(epoch),
                  master_start = master.first_index_of(epoch);
        if (!master_start || (injected_fault != no_digests && master.ledger.entry[master_start] !=
                                                                  follower.disk.entry[local_start]))
            continue;
        int last = master_start;
        while (last < master.ledger.last && master.epoch_at(last + 1) == epoch) ++last;
        if (std::min(end, last) >= std::max(local_start, master_start))
            common = std::min(end, last);
    }
    if (common >= master.ledger.last) return false;
    append_from_master(state, follower, master, master.at(common));
    return true;
}

// R6, R7: confirms the entries that a majority has, provided that they reach the master's epoch.
bool confirm(State& state, int m) {
    if (!is_master(state, m)) return false;
    Ledger& ledger = state.node[m].disk;
    int upto = 0;
    for (const Node& follower : state.node) {
        if (&follower != &state.node[m] && follower.master == m + 1 &&
            follower.disk.ballot == ledger.ballot)
            upto = std::max<int>(upto, follower.matched);
    }
    upto = std::min<int>(upto, ledger.last);
    if (upto <= ledger.confirm || upto < View{state, ledger}.first_index_of(ledger.ballot))
        return false;
    ledger.confirm = u8(upto);
    return true;
}

bool learn(State& state, int node) {
    Node& follower = state.node[node];
    if (!follower.master || follower.master == node + 1) return false;
    const Node& m = state.node[follower.master - 1];
    if (!is_master(state, follower.master - 1) || m.disk.ballot != follower.disk.ballot)
        return false;
    if (m.disk.confirm <= follower.disk.confirm || follower.matched < m.disk.confirm) return false;
    follower.disk.confirm = m.disk.confirm;
    return true;
}

// Quarantines a diverged ledger, but only if a majority has the master's epoch.
bool quarantine(State& state, int node) {
    Node& follower = state.node[node];
    if (!follower.is_diverged) return false;
    const int m = follower.master - 1;
    const Node &master = state.node[m], &third = state.node[kNodes - node - m];
    if (!is_master(state, m) || master.disk.ballot != follower.disk.ballot) return false;
    const bool agrees =
        third.master == m + 1 && third.disk.ballot == master.disk.ballot && !third.is_diverged &&
        third.matched >= View{state, master.disk}.first_index_of(master.disk.ballot);
    if (!agrees && injected_fault != gives_way_alone) return false;
    const u8 ballot = follower.disk.ballot;
    follower.disk = {};
    follower.disk.ballot = ballot;
    reset_role(follower);
    return true;
}

void restart_process(State& state, int n) {
    reset_role(state.node[n]);
    // The followers notice the restart, because every message carries the sender's incarnation.
    for (Node& other : state.node) {
        if (other.master == n + 1) reset_role(other);
    }
}

bool copy(State& state, int n) {
    if (state.node[n].copied || state.copies >= restores) return false;
    ++state.copies;
    state.node[n].copy = state.node[n].disk;
    state.node[n].copied = 1;
    return true;
}

bool restore(State& state, int n) {
    Node& node = state.node[n];
    if (state.restored >= restores || !node.copied ||
        !memcmp(&node.copy, &node.disk, sizeof node.copy))
        return false;
    node.disk = node.copy;
    restart_process(state, n);
    ++state.restored;
    return true;
}

// After a restart, a node knows only the confirm index that later entries announce, so the index
// may decrease.
bool restart(State& state, int n) {
    if (!state.node[n].disk.confirm) return false;
    --state.node[n].disk.confirm;
    restart_process(state, n);
    return true;
}

// Checks the safety properties after a step, and sets `violation` if one does not hold.
void check(const State& state, const State& earlier, bool restored) {
    for (int n = 0; n < kNodes; ++n) {
        const Node& follower = state.node[n];
        if (!follower.master || follower.master == n + 1 || !is_master(state, follower.master - 1))
            continue;
        const Ledger& master = state.node[follower.master - 1].disk;
        if (master.ballot == follower.disk.ballot &&
            memcmp(follower.disk.entry, master.entry, follower.matched + 1u))
            violation = "two ledgers differ in a range that is considered matched";
    }
    if (restored) return;
    // An entry that two nodes knew to be confirmed must remain in at least two ledgers.
    const auto holders = [&state](int i, u8 entry) {
        return std::count_if(std::begin(state.node), std::end(state.node),
                             [&](const Node& n) { return n.disk.entry[i] == entry; });
    };
    for (int a = 0; a < kNodes; ++a) {
        const Ledger &action = earlier.node[a].disk, &y = earlier.node[(a + 1) % kNodes].disk;
        const int both = std::min(action.confirm, y.confirm);
        if (both && action.entry[both] == y.entry[both] && holders(both, action.entry[both]) < 2)
            violation = "an entry that a majority had confirmed was discarded";
    }
}

enum Kind : u8 {
    kElect,
    kWrite,
    kReceive,
    kFetch,
    kConfirm,
    kLearn,
    kQuarantine,
    kCopy,
    kRestart,
    kRestore,
    kKinds
};
struct Step {
    Kind kind;
    u8 a, b, c;
};

bool step(State& state, const Step& action) {
    switch (action.kind) {
        case kElect: return elect(state, action.a, action.b);
        case kWrite: return write(state, action.a);
        case kReceive: return receive_proposal(state, action.a, action.b, action.c + 1);
        case kFetch: return fetch(state, action.a, action.b);
        case kConfirm: return confirm(state, action.a);
        case kLearn: return learn(state, action.a);
        case kQuarantine: return quarantine(state, action.a);
        case kCopy: return copy(state, action.a);
        case kRestart: return restart(state, action.a);
        default: return restore(state, action.a);
    }
}

std::string describe(const Step& action) {
    const std::string a(1, char('A' + action.a)), b(1, char('A' + action.b));
    switch (action.kind) {
        case kElect: return a + " is elected by " + b;
        case kWrite: return a + " writes";
        case kReceive: return a + " receives entry " + std::to_string(action.c + 1) + " of " + b;
        case kFetch: return a + " fetches the next missing entry from " + b;
        case kConfirm: return a + " advances its confirm index";
        case kLearn: return a + " learns the confirm index";
        case kQuarantine: return a + " quarantines its ledger";
        case kCopy: return a + "'s disk is copied";
        case kRestart: return a + " restarts";
        default: return a + "'s disk is restored from the copy";
    }
}

// Renumbers the entries in order of appearance, so that equivalent states compare equal and the IDs
// stay small.
void renumber(State& state) {
    u8 new_ids[kMaxIds] = {}, epoch[kMaxIds] = {}, before[kMaxIds] = {}, ids = 0;
    const auto renumber_ledger = [&](Ledger& ledger) {
        for (int i = 1; i <= ledger.last; ++i) {
            const u8 old = ledger.entry[i];
            if (!new_ids[old]) {
                new_ids[old] = ++ids;
                epoch[ids] = state.epoch[old];
                before[ids] = new_ids[state.before[old]];
            }
            ledger.entry[i] = new_ids[old];
        }
    };
    for (Node& n : state.node) {
        renumber_ledger(n.disk);
        renumber_ledger(n.copy);
    }
    memcpy(state.epoch, epoch, sizeof epoch);
    memcpy(state.before, before, sizeof before);
    state.ids = ids;
}

// Returns a hash that is equal for states that differ only by a permutation of the nodes.
size_t hash(const State& state) {
    size_t least = SIZE_MAX;
    int order[kNodes] = {0, 1, 2};
    do {
        State other = state;
        for (int n = 0; n < kNodes; ++n) {
            Node& node = other.node[order[n]];
            node = state.node[n];
            if (node.master) node.master = u8(order[node.master - 1] + 1);
        }
        renumber(other);
        least = std::min(least, std::hash<std::string_view>()(
                                    {reinterpret_cast<const char*>(&other), sizeof other}));
    } while (std::next_permutation(order, order + kNodes));
    return least;
}

// Searches all reachable states breadth first. Returns whether it found a violation.
bool search() {
    std::vector<Step> all_steps;
    for (int k = 0; k < kKinds; ++k) {
        for (int a = 0; a < kNodes; ++a) {
            for (int b = 0; b < (k == kElect || k == kReceive || k == kFetch ? kNodes : 1); ++b) {
                for (int c = 0; c < (k == kReceive ? entries : 1); ++c)
                    all_steps.push_back({Kind(k), u8(a), u8(b), u8(c)});
            }
        }
    }
    struct Reached {
        State state;
        size_t from;
        Step by;
    };
    std::vector<Reached> states{{{}, 0, {}}};
    std::unordered_set<size_t> seen;
    violation = nullptr;
    for (size_t at = 0; at < states.size() && !violation; ++at) {
        for (const Step& action : all_steps) {
            const State before = states[at].state;
            State state = before;
            if (!step(state, action)) continue;
            check(state, before, action.kind == kRestore);
            renumber(state);
            if (!seen.insert(hash(state)).second && !violation) continue;
            states.push_back({state, at, action});
            if (violation) break;
        }
    }
    printf("%d epochs, %d entries, %d restores, %s: %zu states, %s\n", epochs, entries, restores,
           kFault[injected_fault], states.size(),
           violation ? violation : "search complete, no violation");
    if (!violation) return false;
    std::vector<Step> schedule;
    for (size_t at = states.size() - 1; at; at = states[at].from) schedule.push_back(states[at].by);
    for (auto action = schedule.rbegin(); action != schedule.rend(); ++action)
        printf("  %s\n", describe(*action).c_str());
    return true;
}

}  // namespace

int main(int argc, char** argv) {
    const auto search_within = [](int max_epochs, int max_entries, int max_restores) {
        epochs = max_epochs;
        entries = std::min(max_entries, kMaxEntries);
        restores = max_restores;
        return search();
    };
    if (argc >= 4) {
        const char* const* fault = std::find(kFault, kFault + kFaults,
                                             std::string_view(argc > 4 ? argv[4] : kFault[none]));
        injected_fault = Fault(fault - kFault);
        if (injected_fault != kFaults)
            return search_within(atoi(argv[1]), atoi(argv[2]), atoi(argv[3]));
    }
    if (argc > 1)
        return fprintf(stderr,
                       "usage: histories [EPOCHS ENTRIES RESTORES [FAULT]]\nThe arguments are "
                       "described in tests/sim/model/histories.cc.\n"),
               64;
    int failures = search_within(1, 4, 1);
    for (int follower = none + 1; follower < kFaults; ++follower) {
        injected_fault = Fault(follower);
        if (!search_within(1, 4, 1)) ++failures;
    }
    return failures ? 1 : 0;
}
