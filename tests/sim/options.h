// Parses the simulator's command line.
#pragma once

#include <optional>
#include <string>

#include "run.h"

namespace assent::sim {

struct Command {
    // `run.seed` is the first seed.
    RunOptions run;
    uint64_t seeds = 0;
    uint32_t jobs = 1;
    bool keep_going = false;
    bool shrink = true;
    bool verbose = false;
    // A file in the format of tests/sim/campaigns, or an empty string.
    std::string campaign_file;
    // If not 0, only the file's campaigns inside the contract run, and they share this many seeds.
    uint64_t total_seeds = 0;
    std::string mutant;
    bool list_mutants = false;
};

extern const char* const kUsageText;

// Applies the options in `words` to `command`. Prints an error and returns nothing if one is
// invalid.
std::optional<Command> parse_command(const std::vector<std::string>& words, Command command = {});

// Returns the command line that reproduces `run`.
std::string replay_command(const Command& command, const RunOptions& run);

}  // namespace assent::sim
