// A model checker for rule R21 in doc/internals/protocol.md, with two nodes, two groups, and one or
// three arbiters. The program has no options.
//
// Either node may try to exclude the other from either group at any time, and a group may readmit a
// node at any time. That covers every placement of the masters and a flapping link. The model omits
// epochs, so an arbiter records every set that R21 permits, although R13 would refuse some of them.
// R21 only withholds requests, which arbitration.cc already covers as lost messages.
#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <cstdio>
#include <string>
#include <unordered_set>
#include <vector>

namespace {

constexpr int kNodes = 2;
constexpr int kGroups = 2;
constexpr int kMaxArbiters = 3;

// A set of nodes, with one bit per node.
using Nodes = uint8_t;
constexpr Nodes kBothNodes = 3;

enum class Fault {
    none,
    groups_decide_alone,
    sets_not_checked,
    applications_ignored,
    no_reservation
};

struct Setup {
    int arbiters = 1;
    // The number of arbiters that are running.
    int running = 1;
    // Whether a set arrives before the reservation of its sender expires.
    bool is_timely = false;
    Fault fault = Fault::none;
    // The nodes that run the application of each group.
    std::array<Nodes, kGroups> applications{};
};

struct Arbiter {
    std::array<Nodes, kGroups> in_sync{kBothNodes, kBothNodes};
    Nodes reserved_for = 0;
    uint32_t encode() const { return in_sync[0] << 4 | in_sync[1] << 2 | reserved_for; }
};

struct State {
    std::array<Arbiter, kMaxArbiters> arbiters;
    // For each group, the nodes that have sent a set that contains only themselves.
    std::array<Nodes, kGroups> senders{};
};

class Search {
  public:
    explicit Search(const Setup& setup) : setup_(setup) {}

    // Visits all reachable states. Returns the first violation, or an empty string.
    std::string run() {
        for (visit({}); !unexpanded_.empty();) {
            const State state = unexpanded_.back();
            unexpanded_.pop_back();
            if (!has_winner(state)) return "no node can take all groups";
            if (!can_exclude_stopped_applications(state))
                return "a group cannot exclude a stopped application";
            for (int group = 0; group < kGroups; ++group) {
                readmit(state, group);
                for (int node = 0; node < kNodes; ++node) exclude(state, group, Nodes(1 << node));
            }
            expire_reservations(state);
        }
        return {};
    }
    size_t state_count() const { return seen_.size(); }

  private:
    Nodes able_nodes(const Arbiter& arbiter, int group) const {
        const bool is_ignored = setup_.fault == Fault::applications_ignored;
        return arbiter.in_sync[group] & (is_ignored ? kBothNodes : setup_.applications[group]);
    }

    // Of the nodes that can serve `group`, returns those that can serve the most groups.
    Nodes best_nodes(const Arbiter& arbiter, int group) const {
        const Nodes with_all = able_nodes(arbiter, 0) & able_nodes(arbiter, 1);
        return with_all && setup_.fault != Fault::groups_decide_alone ? with_all
                                                                      : able_nodes(arbiter, group);
    }

    bool permits_set(const Arbiter& arbiter, int group, Nodes node) const {
        const Nodes best = best_nodes(arbiter, group);
        return !best || (best & node);
    }

    bool grants_bid(const Arbiter& arbiter, int group, Nodes node) const {
        const bool is_reserved = arbiter.reserved_for & best_nodes(arbiter, group) & ~node;
        return permits_set(arbiter, group, node) && !is_reserved;
    }

    template <typename Predicate> bool is_majority(const State& state, Predicate agrees) const {
        const auto first = state.arbiters.begin();
        return 2 * std::count_if(first, first + setup_.running, agrees) > setup_.arbiters;
    }

    // Returns whether R13 and R21 let a node that runs all applications take all groups.
    bool has_winner(const State& state) const {
        const auto can_take = [&](Nodes node, int group) {
            return is_majority(state, [&](const Arbiter& arbiter) {
                return (arbiter.in_sync[group] & setup_.applications[group] & node) &&
                       permits_set(arbiter, group, node);
            });
        };
        return (can_take(1, 0) && can_take(1, 1)) || (can_take(2, 0) && can_take(2, 1));
    }

    bool can_exclude_stopped_applications(const State& state) const {
        for (int group = 0; group < kGroups; ++group) {
            const Nodes running = setup_.applications[group];
            const auto grants = [&](const Arbiter& arbiter) {
                return grants_bid(arbiter, group, running);
            };
            if (std::has_single_bit(running) && !is_majority(state, grants)) return false;
        }
        return true;
    }

    // Takes each step with which `node` can come closer to serving `group` alone.
    void exclude(const State& state, int group, Nodes node) {
        const bool reserves = setup_.fault != Fault::no_reservation;
        for (int i = 0; i < setup_.running; ++i) {
            if (reserves && grants_bid(state.arbiters[i], group, node)) {
                State next = state;
                next.arbiters[i].reserved_for = node;
                visit(next);
            }
            if ((state.senders[group] & node) && (setup_.fault == Fault::sets_not_checked ||
                                                  permits_set(state.arbiters[i], group, node))) {
                State next = state;
                next.arbiters[i].in_sync[group] = node;
                visit(next);
            }
        }
        const auto has_granted = [&](const Arbiter& arbiter) {
            return grants_bid(arbiter, group, node) && (!reserves || arbiter.reserved_for == node);
        };
        if (!is_majority(state, has_granted)) return;
        State next = state;
        next.senders[group] |= node;
        visit(next);
    }

    void readmit(const State& state, int group) {
        State everywhere = state;
        everywhere.senders[group] = 0;
        for (int i = 0; i < setup_.running; ++i) {
            State next = state;
            next.arbiters[i].in_sync[group] = everywhere.arbiters[i].in_sync[group] = kBothNodes;
            if (!setup_.is_timely) visit(next);
        }
        visit(everywhere);
    }

    void expire_reservations(const State& state) {
        Nodes with_sets_in_flight = 0;
        for (int i = 0; i < setup_.running; ++i) {
            for (int group = 0; group < kGroups; ++group) {
                if (state.arbiters[i].in_sync[group] != state.senders[group])
                    with_sets_in_flight |= state.senders[group];
            }
        }
        for (int i = 0; i < setup_.running; ++i) {
            if (setup_.is_timely && (state.arbiters[i].reserved_for & with_sets_in_flight))
                continue;
            State next = state;
            next.arbiters[i].reserved_for = 0;
            visit(next);
        }
    }

    // The running arbiters are interchangeable, so their order is not part of a state's identity.
    void visit(const State& state) {
        std::array<uint32_t, kMaxArbiters> codes{};
        for (int i = 0; i < setup_.running; ++i) codes[i] = state.arbiters[i].encode();
        std::sort(codes.begin(), codes.end());
        uint32_t key = state.senders[0] << 2 | state.senders[1];
        for (const uint32_t code : codes) key = key << 6 | code;
        if (seen_.insert(key).second) unexpanded_.push_back(state);
    }

    const Setup setup_;
    std::unordered_set<uint32_t> seen_;
    std::vector<State> unexpanded_;
};

// Searches with every placement of the applications in which some node runs all of them. Prints the
// result, and returns whether the rule holds.
bool check(const char* name, Setup setup) {
    size_t states = 0;
    for (Nodes first = 1; first <= kBothNodes; ++first) {
        for (Nodes second = 1; second <= kBothNodes; ++second) {
            if (!(first & second)) continue;
            setup.applications = {first, second};
            Search search(setup);
            if (const std::string violation = search.run(); !violation.empty()) {
                std::printf("%s: %s\n", name, violation.c_str());
                return false;
            }
            states += search.state_count();
        }
    }
    std::printf("%s: no violation in %zu states\n", name, states);
    return true;
}

}  // namespace

int main() {
    const bool is_as_expected =
        check("one arbiter", {1, 1}) && check("three arbiters", {3, 3}) &&
        check("two of three arbiters, timely sets", {3, 2, true}) &&
        !check("documented limit: two of three arbiters, late sets", {3, 2}) &&
        !check("fault: groups decide alone", {1, 1, true, Fault::groups_decide_alone}) &&
        !check("fault: sets are not checked", {1, 1, false, Fault::sets_not_checked}) &&
        !check("fault: applications are ignored", {1, 1, true, Fault::applications_ignored}) &&
        !check("fault: no reservation", {3, 2, true, Fault::no_reservation});
    return is_as_expected ? 0 : 1;
}
