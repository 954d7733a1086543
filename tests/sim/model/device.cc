// A model checker for the quorum device (rule R31 in doc/internals/protocol.md). It checks that two
// separate rings never both have a proof, once all of their nodes have noticed the split.
//
// usage: device [NODES RINGS ELECTIONS]
//
// The arguments limit the new rings and the elections of a run. Without them, the program runs short
// searches, and checks that it finds a violation for each rule that it omits.
//
// Every node can reach every other one over TCP, whatever their rings are, and assentd can learn of
// a new ring arbitrarily late. The arbiter has enough votes for any single node, and records a set
// at once, because arbitration.cc covers pending sets. A ledger is reduced to its last epoch, as on
// an idle cluster, where the fewest rules refuse a candidate. A stopped assentd is one that
// takes no step. Its proof still counts, because corosync keeps the vote until its timeout.
#include <algorithm>
#include <array>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string_view>
#include <unordered_set>
#include <vector>

namespace {

constexpr int kMaxNodes = 3;

// A set of nodes, with one bit per node.
using Nodes = uint8_t;
constexpr Nodes only(int node) { return Nodes(1 << node); }
constexpr bool includes(Nodes set, Nodes subset) { return (subset & ~set) == 0; }

// A ring has its nodes in the low bits, and its sequence number above them. 0 is no ring.
using Ring = uint8_t;
constexpr Ring make_ring(Nodes nodes, int sequence) { return Ring(sequence << kMaxNodes | nodes); }
constexpr int sequence_of(Ring ring) { return ring >> kMaxNodes; }
constexpr Nodes nodes_of(Ring ring) { return ring & (only(kMaxNodes) - 1); }

enum class Fault {
    none,
    closes_epoch,
    proof_survives_boot,
    proof_ignores_ring,
    votes_outside_ring,
    serves_outside_ring,
    counts_other_rings,
    admits_from_other_rings,
    retired_node_keeps_proof,
    retires_across_rings
};

struct Setup {
    int nodes = 2;
    int max_rings = 0;
    int max_elections = 0;
    Fault fault = Fault::none;
};

enum class Role : uint8_t { follower, candidate, master, retired, coordinator };

struct Node {
    // corosync's ring, and the last ring that the running assentd has seen.
    Ring ring = 0;
    Ring view = 0;
    Ring proof = 0;
    uint8_t ballot = 1;
    uint8_t last_epoch = 1;
    Role role = Role::follower;
    // A candidate's voters, or the nodes that have responded to a master in its view.
    Nodes supporters = 0;
};

struct State {
    std::array<Node, kMaxNodes> nodes{};
    // The arbiter's record.
    uint8_t ballot = 1;
    uint8_t set_epoch = 1;
    Nodes in_sync = 0;
    bool is_closed = false;
    // The number of new rings and of elections so far, and the node that has begun a restore.
    uint8_t rings = 0;
    uint8_t elections = 0;
    Nodes coordinator = 0;

    bool operator==(const State& other) const { return !std::memcmp(this, &other, sizeof other); }
};

struct StateHash {
    size_t operator()(const State& state) const {
        return std::hash<std::string_view>()({reinterpret_cast<const char*>(&state), sizeof state});
    }
};

constexpr uint8_t kFinalEpoch = 100;

class Search {
  public:
    explicit Search(const Setup& setup) : setup_(setup), all_(only(setup.nodes) - 1) {}

    // Returns false at the first violation.
    bool run() {
        State start;
        start.in_sync = all_;
        for (int n = 0; n < setup_.nodes; ++n)
            start.nodes[n].ring = start.nodes[n].view = make_ring(all_, 0);
        start.nodes[0].role = Role::master;
        visit(start);
        while (!unexpanded_.empty()) {
            const State state = unexpanded_.back();
            unexpanded_.pop_back();
            if (has_two_quorate_sides(state)) return false;
            form_rings(state);
            for (int n = 0; n < setup_.nodes; ++n) {
                restart(state, n);
                elect(state, n);
                lead(state, n);
                restore(state, n);
            }
        }
        return true;
    }

    size_t state_count() const { return seen_.size(); }

  private:
    bool has(Fault fault) const { return setup_.fault == fault; }

    bool has_two_quorate_sides(const State& state) const {
        Ring quorate = 0;
        for (int n = 0; n < setup_.nodes; ++n) {
            const Node& node = state.nodes[n];
            const bool votes =
                has(Fault::proof_ignores_ring) ? node.proof : node.proof == node.ring;
            if (!votes || select(state, [&](const Node& other) {
                              return other.ring == node.ring;
                          }) != nodes_of(node.ring))
                continue;
            if (quorate && quorate != node.ring) return true;
            quorate = node.ring;
        }
        return false;
    }

    template <typename Predicate> Nodes select(const State& state, Predicate is_selected) const {
        Nodes selected = 0;
        for (int n = 0; n < setup_.nodes; ++n)
            if (is_selected(state.nodes[n])) selected |= only(n);
        return selected;
    }

    // The nodes outside a new ring keep their old one until they form another.
    void form_rings(const State& state) {
        if (state.rings == setup_.max_rings) return;
        for (Nodes nodes = 1; nodes <= all_; ++nodes) {
            State next = state;
            ++next.rings;
            for (int n = 0; n < setup_.nodes; ++n)
                if (nodes & only(n)) next.nodes[n].ring = make_ring(nodes, next.rings);
            visit(next);
        }
    }

    // Lets assentd see the current ring, restarts assentd, or boots its host.
    void restart(const State& state, int n) {
        State next = state;
        Node& node = next.nodes[n];
        node.view = node.ring;
        if (node.role == Role::master) node.supporters = 0;
        if (state.nodes[n].view != node.ring) visit(next);

        if (node.role == Role::master && next.set_epoch == node.ballot)
            next.is_closed |= has(Fault::closes_epoch);
        node.role = node.role >= Role::retired ? Role::retired : Role::follower;
        node.supporters = 0;
        visit(next);

        // corosync does not sync its sequence number, so a boot can repeat the ID of a ring.
        if (state.rings == setup_.max_rings) return;
        ++next.rings;
        node.ring = node.view = make_ring(only(n), 1);
        if (!has(Fault::proof_survives_boot)) node.proof = 0;
        visit(next);
    }

    bool would_arbiter_elect(const State& state, const Node& candidate, Nodes voters) const {
        return (voters & state.in_sync) || candidate.last_epoch > state.set_epoch ||
               (state.is_closed && candidate.last_epoch == state.set_epoch);
    }

    void elect(const State& state, int n) {
        const Node& node = state.nodes[n];
        if (node.role == Role::follower && state.elections < setup_.max_elections) {
            State next = state;
            next.nodes[n].ballot = uint8_t(++next.elections + 1);
            next.nodes[n].role = Role::candidate;
            next.nodes[n].supporters = only(n);
            visit(next);
        }
        if (node.role != Role::candidate) return;
        for (int v = 0; v < setup_.nodes; ++v) {
            const Node& voter = state.nodes[v];
            if (voter.ballot >= node.ballot || voter.last_epoch > node.last_epoch ||
                (!(nodes_of(voter.view) & only(n)) && !has(Fault::votes_outside_ring)) ||
                (sequence_of(node.view) < sequence_of(voter.view) && setup_.nodes > 2))
                continue;
            State next = state;
            follow(next.nodes[v], node.ballot);
            next.nodes[n].supporters |= only(v);
            visit(next);
        }
        State next = state;
        if (node.supporters != all_) {
            if (node.ballot <= std::max(state.ballot, state.set_epoch) ||
                !would_arbiter_elect(state, node, node.supporters))
                return;
            next.ballot = node.ballot;
        }
        next.nodes[n].role = Role::master;
        next.nodes[n].last_epoch = node.ballot;
        next.nodes[n].supporters = 0;
        visit(next);
    }

    static void follow(Node& node, uint8_t epoch) {
        node.ballot = epoch;
        node.role = Role::follower;
        node.supporters = 0;
    }

    void lead(const State& state, int n) {
        const Node& master = state.nodes[n];
        if (master.role != Role::master) return;
        for (int f = 0; f < setup_.nodes; ++f) {
            const Node& follower = state.nodes[f];
            if (f == n || follower.ballot > master.ballot ||
                (!(nodes_of(master.view) & only(f)) && !has(Fault::serves_outside_ring)))
                continue;
            State next = state;
            follow(next.nodes[f], master.ballot);
            next.nodes[f].last_epoch = master.ballot;
            visit(next);
            if (follower.view == master.view || has(Fault::counts_other_rings))
                next.nodes[n].supporters |= only(f);
            visit(next);
        }

        const bool has_set = state.set_epoch == master.ballot;
        const Nodes responders = master.supporters | only(n);
        Nodes admissible = responders | (has_set ? state.in_sync : 0);
        if (has(Fault::admits_from_other_rings))
            admissible |=
                nodes_of(master.view) & select(state, [&](const Node& node) {
                    return node.ballot == master.ballot && node.last_epoch == master.ballot;
                });
        for (Nodes set = 1; set <= all_; ++set) {
            if (!includes(admissible, set) ||
                master.ballot < std::max(state.ballot, state.set_epoch))
                continue;
            State next = state;
            next.set_epoch = master.ballot;
            next.in_sync = set;
            next.is_closed = false;
            visit(next);
        }

        if (responders == all_ || (has_set && includes(responders, state.in_sync)))
            grant_proofs(state, master.view);
    }

    void grant_proofs(State state, Ring ring) {
        for (Node& node : state.nodes)
            if (node.ring == ring) node.proof = ring;
        visit(state);
    }

    // A run has at most one restore, whose coordinator needs no waiver. assentctl refuses a restore
    // across rings. The search for two nodes also covers a split after that check.
    void restore(const State& state, int n) {
        const Node& node = state.nodes[n];
        if (node.role == Role::coordinator) return grant_proofs(state, node.view);
        if (state.coordinator && state.coordinator != only(n)) return;
        for (int r = 0; r < setup_.nodes; ++r) {
            const Node& other = state.nodes[r];
            const bool may_cross_rings = setup_.nodes == 2 || has(Fault::retires_across_rings);
            // Without elections, the rule also holds for a node that has yet to see the split.
            const bool is_in_ring =
                setup_.max_elections ? other.ring == node.ring : nodes_of(other.view) & only(n);
            if (!is_in_ring && !may_cross_rings) continue;
            State next = state;
            next.coordinator = only(n);
            follow(next.nodes[r], kFinalEpoch);
            next.nodes[r].role = Role::retired;
            if (!(nodes_of(other.ring) & only(n)) && !has(Fault::retired_node_keeps_proof))
                next.nodes[r].proof = 0;
            visit(next);
        }
        const Nodes retired =
            select(state, [](const Node& other) { return other.role == Role::retired; });
        Node newest;
        for (int r = 0; r < setup_.nodes; ++r)
            if (retired & only(r))
                newest.last_epoch = std::max(newest.last_epoch, state.nodes[r].last_epoch);
        if (node.role != Role::retired || !would_arbiter_elect(state, newest, retired)) return;
        State next = state;
        next.ballot = kFinalEpoch;
        next.nodes[n].role = Role::coordinator;
        visit(next);
    }

    void visit(State state) {
        // A proof for an earlier ring has no effect under the real rules.
        if (!has(Fault::proof_survives_boot) && !has(Fault::proof_ignores_ring)) {
            for (Node& node : state.nodes)
                if (node.proof != node.ring) node.proof = 0;
        }
        if (seen_.insert(state).second) unexpanded_.push_back(state);
    }

    const Setup setup_;
    const Nodes all_;
    std::unordered_set<State, StateHash> seen_;
    std::vector<State> unexpanded_;
};

// Prints the result of a search, and returns whether the rule holds.
bool check(const char* name, const Setup& setup) {
    Search search(setup);
    const bool holds = search.run();
    std::printf("%s: %s in %zu states\n", name, holds ? "no violation" : "two sides have quorum",
                search.state_count());
    std::fflush(stdout);
    return holds;
}

}  // namespace

int main(int argc, char** argv) {
    if (argc > 1) {
        const auto number = [&](int i) { return i < argc ? std::atoi(argv[i]) : 0; };
        const Setup setup{number(1), number(2), number(3)};
        if (argc == 4 && setup.nodes >= 2 && setup.nodes <= kMaxNodes && setup.max_rings < 32)
            return check("search", setup) ? 0 : 1;
        std::fputs("usage: device [NODES RINGS ELECTIONS], with 2 or 3 nodes\n", stderr);
        return 64;
    }
    const bool is_as_expected =
        check("two nodes", {2, 2, 1}) && check("three nodes", {3, 2, 0}) &&
        !check("fault: a stopping master closes its epoch", {2, 2, 1, Fault::closes_epoch}) &&
        !check("fault: the proof survives a boot", {2, 4, 0, Fault::proof_survives_boot}) &&
        !check("fault: the proof outlasts its ring", {2, 2, 0, Fault::proof_ignores_ring}) &&
        !check("fault: votes leave the ring", {2, 2, 1, Fault::votes_outside_ring}) &&
        !check("fault: entries leave the ring", {2, 2, 2, Fault::serves_outside_ring}) &&
        !check("fault: responses from other rings count", {3, 2, 0, Fault::counts_other_rings}) &&
        !check("fault: a node joins the set too early",
               {3, 2, 0, Fault::admits_from_other_rings}) &&
        !check("fault: a retired node keeps its proof",
               {2, 2, 0, Fault::retired_node_keeps_proof}) &&
        !check("documented limit: three nodes retire across rings",
               {3, 2, 0, Fault::retires_across_rings});
    return is_as_expected ? 0 : 1;
}
