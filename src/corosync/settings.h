// assent's settings as text, before parse_config() interprets them. All keys are relative to the
// section "assent".
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "corosync/cluster.h"

namespace assent {

// Splits a list at commas and blanks. Empty items are skipped.
std::vector<std::string> split_list(std::string_view text);

// Returns `value` in the form that is used for comparisons: the items of a list are joined by
// single blanks, and any other value is unchanged. Blanks are used because 0.9.0 nodes compare
// digests of the unchanged text, and accept no commas.
std::string normalized_value(std::string_view key, const std::string& value);

// Applies normalized_value() to every key.
Section normalized_settings(Section settings);

}  // namespace assent
