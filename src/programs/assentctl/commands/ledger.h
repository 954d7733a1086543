// Implements `assentctl ledger verify` and `assentctl ledger dump`. Both read the ledger files
// directly, so assentd must be stopped. Neither command modifies the files.
#pragma once

#include <functional>
#include <string>

#include "programs/assentctl/output/output.h"

namespace assent::ctl {

// Runs `ledger verify` or `ledger dump`. `emit` prints each line of a dump immediately, and returns
// false with errno set if that fails. `progress` is called after each record with the total number
// of bytes read.
CommandOutput run_ledger(const CommandLine& options,
                         const std::function<bool(const std::string&)>& emit,
                         const std::function<void(uint64_t bytes)>& progress = {});

}  // namespace assent::ctl
