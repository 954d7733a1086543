// The macros that the mutations in tests/sim/planted/*.txt use. tests/sim/plant inserts the
// mutations into copies of the core, group and ledger sources.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

namespace assent::planted {

// A deliberate bug that the simulator must detect. tools/mutants runs all of them.
struct Mutant {
    const char* name;
    // The protocol rule or component that the mutant breaks.
    const char* rule;
    // A description of the bug.
    const char* description;
    // A space-separated list that may contain `rare` and the options that are needed to detect the
    // bug.
    const char* marks;
};
extern const std::vector<Mutant> mutants;

// Hashes a name with FNV-1a, so that testing for a mutant costs one comparison.
constexpr uint64_t id(std::string_view name) {
    uint64_t sum = 0xcbf29ce484222325ULL;
    for (char c : name) sum = (sum ^ uint8_t(c)) * 0x100000001b3ULL;
    return sum;
}

// Forces the hash to be computed at compile time.
template <uint64_t N> inline constexpr uint64_t compile_time_id = N;

// The ID of the active mutant, or 0.
inline uint64_t chosen = 0;
// Decides whether a rare branch is taken; null: never. With a key, the decision depends only on the
// run's seed, the branch and the key. Without one, it is drawn from the run's random numbers.
inline bool (*rarely)(uint64_t id, const char* name, std::optional<int64_t> key) = nullptr;

}  // namespace assent::planted

// The simulator checks the core's preconditions, except while a mutant is active. A precondition
// could otherwise stop a mutant before it has shown that the simulator detects the consequences.
#undef ASSENT_CHECK_PRECONDITIONS
#define ASSENT_CHECK_PRECONDITIONS (assent::planted::chosen == 0)

// True if this mutant is active for the run.
#define ASSENT_MUTANT(name) \
    (assent::planted::chosen == assent::planted::compile_time_id<assent::planted::id(#name)>)
// Occasionally true, to force a correct but rarely taken branch, such as a full buffer.
#define ASSENT_RARELY(name) ASSENT_RARELY_FOR(name, std::nullopt)
// The same for a branch in the core, which must stay a function of its events because the simulator
// restores a node's memory by replaying them.
#define ASSENT_RARELY_FOR(name, key)                                                              \
    (assent::planted::rarely &&                                                                   \
     assent::planted::rarely(assent::planted::compile_time_id<assent::planted::id(#name)>, #name, \
                             key))
