// Reads histories from text files with one JSON object per operation and line.
// tests/lincheck/main.cc describes the format.
#pragma once

#include <istream>
#include <string>

#include "common/base/failure.h"
#include "history.h"

namespace assent::lincheck {

// Appends the operations in `in` to `history`. On failure, the error gives `name`, the line number
// and the cause.
Result<void> read_history(std::istream& in, const std::string& name, History& history);

}  // namespace assent::lincheck
