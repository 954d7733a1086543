// Implements `assentctl machine`, which inspects and upgrades a state machine without its code.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace assent::ctl::inspection {

// Returns the lines that describe the write `data` at `index`. They are empty for a write that only
// advances the time.
std::string format_machine_write(uint64_t index, std::string_view data, bool is_json);

}  // namespace assent::ctl::inspection
