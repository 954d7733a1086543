// A model checker for arbitration (rules R12 to R14 in doc/internals/protocol.md).
//
// The model covers a simplified R1 to R7, the reads of R8, arbiters, their in-sync sets, and the
// change from one list of arbiters to another. rules.h has one function per rule. Messages are not
// modelled as objects. Everything that was sent stays readable forever, so it can arrive late,
// twice, in any order or never.
//
// The model omits time, snapshots, clients, handover, changes
// of the data nodes and unequal votes. A node's ledger contains only synced entries, so a master
// that restarts loses what it sent before its own sync.
//
// To build it for a given number of nodes and arbiters, run the following command. Add
// -DENTRIES=10 for `live 2`, which needs room for CANCEL entries.
//   g++ -std=c++23 -O2 -DNODES=2 -DARBITERS=1 arbitration.cc -o model21
//
// Without arguments, the program runs a short search as part of the test suite. The options
// `epochs`, `entries`, `writes` and `sets` bound the epochs, the ledger length, the writes in a
// ledger and the sets that a master sends, including the initial set.
//
// Search all reachable states, and print the schedule of a violation:
//   ./model21 all epochs 3 entries 5 writes 1 sets 2
// Also check liveness (`live 2` lets applications reject writes):
//   ./model21 all epochs 2 entries 4 sets 2 live 1
// Replace arbiter 1 with arbiter 2 (`old` and `new` are bit sets):
//   ./model22 all old 1 new 2 epochs 2 entries 5 writes 1 sets 2 bits 28
// Run random schedules (`a` is the number of votes of the arbiters):
//   ./model33 random a 2 wipes 1 seconds 60
// Inject each fault in turn and search for a violation:
//   ./model21 faults epochs 3 entries 5 writes 1 sets 2 seconds 5
// Inject one fault and print its schedule:
//   ./model21 random fault vote_for_a_stranger
//
// Prefer `all`, because random schedules miss violations that need many steps in a specific order.
// It stores up to 2^bits states of 8 bytes each. If memory or time runs out, a different `seed`
// explores a different part of the state space.
#include "schedules.h"

// Runs random schedules for `seconds` and returns whether one violated a property. Each run has its
// own step weights, hung applications and temporarily isolated nodes.
bool search_random(Search search, double seconds, uint64_t seed, bool print_schedule) {
    static const int kDefaultWeights[kKinds] = {1, 4, 4, 6, 10, 6, 2, 2, 2, 8, 2, 3, 8, 1, 1, 1};
    std::mt19937_64 rng(seed);
    uint64_t runs = 0, steps = 0;
    for (double begin = now_s(); runs % 64 || now_s() - begin < seconds; ++runs) {
        std::vector<Kind> kinds;
        for (int k = 0; k < kKinds; ++k) {
            int roll = rng() % 6, weight = roll == 0   ? (kDefaultWeights[k] + 2) / 3
                                           : roll == 1 ? 3 * kDefaultWeights[k]
                                                       : kDefaultWeights[k];
            bool rare = k == kWipe || k == kArbiterRestart || k == kDoCancel || k == kConfigure;
            kinds.insert(kinds.end(), rare && rng() % 2 ? 0 : weight, Kind(k));
        }
        u8 hung = rng() % 2 ? rng() & kAllNodes : 0, isolated = 0;
        State state = initial();
        Schedule schedule;
        violation = nullptr;
        for (int left = 100 + rng() % 500; left && !violation; --left) {
            uint64_t r = rng();
            if (r >> 58 == 0) isolated = rng() % 2 ? rng() & kAllNodes : 0;
            auto pick = [&r](int n) { return u8((std::exchange(r, r >> 8) & 0xff) % n); };
            int highest_ballot = 1;
            for (const Node& n : state.node)
                highest_ballot = std::max<int>(highest_ballot, n.ballot);
            auto epoch = [&] {
                return u8(std::max(1, pick(4) ? highest_ballot : highest_ballot - pick(3)));
            };
            Step action{kinds[rng() % kinds.size()]};
            switch (action.kind) {
                case kVote: action.a = pick(kNodes), action.b = pick(kNodes); break;
                case kArbiterVote: action.a = pick(kArbiters), action.b = pick(kNodes); break;
                case kStoreEntry: action.a = pick(kNodes), action.b = epoch(); break;
                case kPropose:
                case kAdvanceIndexes: action.a = epoch(); break;
                case kConfigure: action.a = epoch(), action.b = !pick(4); break;
                case kDoCancel: action.a = epoch(), action.b = 1 + pick(kEntries); break;
                case kSend: action.a = epoch(), action.b = 1 + pick(kAllNodes); break;
                case kRecord:
                    action.a = pick(kArbiters), action.b = epoch(), action.c = 1 + pick(kSets);
                    break;
                case kArbiterRestart:
                case kWipe: action.a = pick(kArbiters); break;
                default: action.a = pick(kNodes); break;
            }
            bool is_receive =
                action.kind == kStoreEntry || action.kind == kVote || action.kind == kLearn;
            if ((is_receive && (isolated >> action.a & 1)) ||
                (action.kind == kAccept && (hung >> action.a & 1)))
                continue;
            if (step(state, action)) schedule.push_back(action);
        }
        steps += schedule.size();
        Survivors survivors;
        bool stuck =
            search != kSafety && !violation && find_stuck_survivors(state, search, survivors);
        if (violation || stuck) {
            minimize_and_print(schedule, stuck ? search : kSafety, print_schedule);
            printf("random run %lu\n", (unsigned long)runs + 1);
            return true;
        }
    }
    printf("no violation in %lu random runs, %lu steps\n", (unsigned long)runs,
           (unsigned long)steps);
    return false;
}

// Zeroes the given fields.
template <typename... Field> void clear_fields(Field&... field) {
    (memset(&field, 0, sizeof field), ...);
}
// Clears fields that can no longer affect any step, so that equivalent states compare equal.
void normalize(State& state) {
    for (int e = 1; e <= kEpochs; ++e) {
        Master& master = state.master[e];
        if (master.is_active) continue;
        if (std::none_of(state.node, state.node + kNodes,
                         [e](const Node& n) { return n.is_candidate && n.ballot == e; }))
            clear_fields(master.vote, master.arbiter_vote, master.record_at_vote);
        clear_fields(master.durable, master.accepted, master.not_accepted_by, master.approvals);
        if (std::none_of(state.arbiter, state.arbiter + kArbiters,
                         [e](const Arbiter& r) { return r.current.ballot <= e; }))
            clear_fields(master.set, master.sets_sent);
        if (std::none_of(state.node, state.node + kNodes,
                         [e](const Node& n) { return n.ballot <= e; }))
            clear_fields(master.log, master.last, master.epoch_entry, master.stored,
                         master.confirm);
    }
}
// Sorts the arbiters into a canonical order, because the arbiters of one list are interchangeable.
void sort_arbiters(State& state) {
    struct Row {
        Arbiter arbiter;
        struct {
            u8 vote, approvals;
            Record record_at_vote;
        } of[kEpochs + 1];
    } row[kArbiters];
    static_assert(std::has_unique_object_representations_v<Row>);
    for (int r = 0; r < kArbiters; ++r) {
        row[r].arbiter = state.arbiter[r];
        for (int e = 0; e <= kEpochs; ++e) {
            const Master& master = state.master[e];
            row[r].of[e] = {master.arbiter_vote[r], 0, master.record_at_vote[r]};
            for (int g = 1; g <= kSets; ++g)
                row[r].of[e].approvals |= (master.approvals[g] >> r & 1) << (g - 1);
        }
    }
    std::sort(row, row + kArbiters,
              [](const Row& a, const Row& b) { return memcmp(&a, &b, sizeof a) < 0; });
    for (int e = 0; e <= kEpochs; ++e) {
        Master& master = state.master[e];
        clear_fields(master.approvals);
        for (int r = 0; r < kArbiters; ++r) {
            state.arbiter[r] = row[r].arbiter;
            master.arbiter_vote[r] = row[r].of[e].vote;
            master.record_at_vote[r] = row[r].of[e].record_at_vote;
            for (int g = 1; g <= kSets; ++g)
                master.approvals[g] |= (row[r].of[e].approvals >> (g - 1) & 1) << r;
        }
    }
}
uint64_t hash(const State& state) {
    uint64_t a = 0x9e3779b97f4a7c15, b = 0;
    const char* p = reinterpret_cast<const char*>(&state);
    for (size_t left = sizeof state, n; left; left -= n, p += n) {
        uint64_t word = 0;
        n = std::min<size_t>(left, sizeof word);
        memcpy(&word, p, n);
        a = (a ^ word) * 0xff51afd7ed558ccd;
        a ^= a >> 32;
        b = (b + word) * 0xc4ceb9fe1a85ec53 + std::rotl(a, 17);
    }
    a = (a ^ b ^ (b >> 29)) * 0x94d049bb133111eb;
    return (a ^ (a >> 32)) | 1;
}
// The values are also the exit codes.
enum SearchResult { kNoViolation, kViolation, kIncomplete };
// Searches all reachable states depth first, within the limits of time and memory.
SearchResult search_all(Search search, double seconds, uint64_t seed, int bits, int every,
                        bool print_schedule) {
    // The steps that are tried in every state.
    Schedule all_steps;
    auto add = [&all_steps](Kind k, int a0, int a1, int b0 = 0, int b1 = 0, int c0 = 0,
                            int c1 = 0) {
        for (int a = a0; a <= a1; ++a)
            for (int b = b0; b <= b1; ++b)
                for (int c = c0; c <= c1; ++c) all_steps.push_back({k, u8(a), u8(b), u8(c)});
    };
    const int n = kNodes - 1, r = kArbiters - 1, e = bounds.epochs;
    for (Kind k : {kStartElection, kBecomeMaster, kAccept, kLearn, kRestart}) add(k, 0, n);
    for (Kind k : {kPropose, kAdvanceIndexes}) add(k, 1, e);
    add(kConfigure, 1, e, 0, 1);
    add(kStoreEntry, 0, n, 1, e);
    for (Kind k : {kArbiterRestart, kWipe}) add(k, 0, r);
    add(kVote, 0, n, 0, n);
    add(kArbiterVote, 0, r, 0, n);
    add(kDoCancel, 1, e, 1, bounds.entries);
    add(kSend, 1, e, 1, kAllNodes);
    add(kRecord, 0, r, 1, e, 1, bounds.sets);

    if (seed > 1)
        // A different order lets an incomplete search cover a different part of the state space.
        std::shuffle(all_steps.begin(), all_steps.end(), std::mt19937_64(seed));

    // An open-addressing table of the 64-bit hashes of the visited states.
    std::vector<uint64_t> seen(size_t(1) << bits);
    uint64_t states = 0, steps = 0, liveness_checks = 0;
    auto is_new = [&](uint64_t h) {
        size_t i = (h >> 1) & (seen.size() - 1);
        while (seen[i] && seen[i] != h) i = (i + 1) & (seen.size() - 1);
        return !seen[i] && (seen[i] = h, ++states);
    };
    struct Frame {
        State state;
        Step by;
        uint32_t next;
    };
    State state = initial();
    std::vector<Frame> path{{state, {}, 0}};
    const char* end = "COMPLETE, nothing found";
    double begin = now_s();
    for (violation = nullptr; !path.empty();) {
        if (path.back().next == all_steps.size()) {
            path.pop_back();
            if (!path.empty()) state = path.back().state;
            continue;
        }
        const Step action = all_steps[path.back().next++];
        if (!step(state, action)) continue;
        ++steps;
        Survivors survivors;
        bool stuck = false;
        if (!violation) {
            normalize(state);
            State key = state;
            if (kArbiters > 1 && !new_list) sort_arbiters(key);
            if (!is_new(hash(key))) {
                state = path.back().state;
                continue;
            }
            stuck = search != kSafety && states % every == 0 &&
                    (++liveness_checks, find_stuck_survivors(state, search, survivors));
        }
        path.push_back({state, action, 0});
        if (violation || stuck) {
            Schedule schedule;
            for (const Frame& f : path) schedule.push_back(f.by);
            schedule.erase(schedule.begin());
            minimize_and_print(schedule, stuck ? search : kSafety, print_schedule);
            end = "FOUND";
            break;
        }
        if (states % 65536 == 0 && (now_s() - begin > seconds || states > seen.size() * 0.85)) {
            end = "not complete, nothing found";
            break;
        }
    }
    printf("%s: %lu states, %lu steps, %lu checked for liveness, %.0f s\n", end,
           (unsigned long)states, (unsigned long)steps, (unsigned long)liveness_checks,
           now_s() - begin);
    return *end == 'F' ? kViolation : *end == 'C' ? kNoViolation : kIncomplete;
}

// The short default test. It expects no violation in two epochs, and a violation if the arbiters
// vote without checking the in-sync set.
int run_default_test() {
    bounds = {.epochs = 2, .entries = 4, .writes = 1, .sets = 2};
    if (const SearchResult found = search_all(kSafety, 300, 1, 26, 1, true)) return found;
    fault = vote_for_a_stranger;
    return search_all(kSafety, 300, 1, 26, 1, false) == kViolation ? 0 : 1;
}

int main(int argc, char** argv) {
    if (argc == 1) return run_default_test();
    std::string mode = argc > 1 ? argv[1] : "";
    int seconds = 60, seed = 1, bits = 26, every = 1, live = 0, old_arbiters = old_list,
        new_arbiters = 0;
    std::pair<const char*, int*> options[] = {{"a", &arbiter_votes},
                                              {"epochs", &bounds.epochs},
                                              {"entries", &bounds.entries},
                                              {"writes", &bounds.writes},
                                              {"sets", &bounds.sets},
                                              {"wipes", &bounds.wipes},
                                              {"recorded", &bounds.recorded},
                                              {"old", &old_arbiters},
                                              {"new", &new_arbiters},
                                              {"seconds", &seconds},
                                              {"seed", &seed},
                                              {"bits", &bits},
                                              {"every", &every},
                                              {"live", &live}};
    bool known = mode == "all" || mode == "random" || mode == "faults";
    for (int i = 2; i < argc && known; i += 2) {
        std::string key = argv[i], value = i + 1 < argc ? argv[i + 1] : "";
        auto option = std::find_if(std::begin(options), std::end(options),
                                   [&](auto& o) { return key == o.first; });
        if (option != std::end(options) && !value.empty())
            *option->second = atoi(value.c_str());
        else if (key == "fault")
            fault = Fault(
                std::find_if(kFault, kFault + kFaults, [&](auto& f) { return value == f.name; }) -
                kFault);
        else
            known = false;
    }
    if (!known || fault == kFaults)
        return fprintf(stderr,
                       "usage: arbitration all|random|faults [OPTION NUMBER ...] [fault NAME]\nThe "
                       "options are described in tests/sim/model/arbitration.cc.\n"),
               64;
    old_list = old_arbiters;
    new_list = new_arbiters;
    printf("%d nodes, arbiters %d", kNodes, old_list);
    if (new_list) printf(" then %d", new_list);
    printf(" with %d votes; %d epochs, %d entries, %d sets%s%s%s%s: ", arbiter_votes, bounds.epochs,
           bounds.entries, bounds.sets, bounds.wipes ? ", wiped arbiters" : "",
           live ? ", liveness" : "", fault ? ", " : "", fault ? kFault[fault].name : "");
    fflush(stdout);
    if (mode == "all") return search_all(Search(live), seconds, seed, bits, every, true);
    if (mode == "random") return search_random(Search(live), seconds, seed, true);
    printf("\n");
    const Bounds requested_bounds = bounds;
    for (int f = fault ? fault : 1, last = fault ? fault : kFaults - 1; f <= last; ++f) {
        fault = Fault(f);
        printf("%-28s ", kFault[f].name);
        fflush(stdout);
        Search search = std::string(kFault[f].name).rfind("stuck_", 0)
                            ? kSafety
                            : Search(live ? live : kLiveness);
        // Random schedules can use the wider default bounds.
        if (search == kSafety) bounds = {.wipes = requested_bounds.wipes};
        if (search_random(search, seconds, seed, false)) continue;
        bounds = requested_bounds;
        printf("%-28s ", "");
        search_all(search, 4 * seconds, seed, bits, every, false);
    }
}
