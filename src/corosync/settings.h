// assent's settings as text, before parse_config() interprets them. All keys are relative to the
// section "assent", which is either in corosync.conf or in assent.conf. See assent.conf(5).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "corosync/cluster.h"

namespace assent {

inline constexpr char kAssentConfPath[] = "/etc/assent/assent.conf";
inline constexpr size_t kMaxAssentConfBytes = 256u << 10;

// Splits a list at commas and blanks. Empty items are skipped.
std::vector<std::string> split_list(std::string_view text);

// Returns `value` in the form that is used for comparisons: the items of a list are joined by
// single blanks, and any other value is unchanged. Blanks are used because 0.9.0 nodes compare
// digests of the unchanged text, and accept no commas.
std::string normalized_value(std::string_view key, const std::string& value);

// Applies normalized_value() to every key.
Section normalized_settings(Section settings);

// Parses the text of an assent.conf, which has the syntax of corosync.conf and only the section
// "assent". Does not check the values. Throws Failure with exit code 78.
Section parse_assent_conf(const std::string& text, const std::string& file_name);

// Reads and parses an assent.conf. A missing file is not an error and has no settings. Throws
// Failure with exit code 78.
Section read_assent_conf(const std::string& path);

// Returns the text of an assent.conf with these settings, which parse_config() must accept.
std::string format_assent_conf(const Section& settings);

// Returns true if the settings are valid and change a default other than log_level. Only then does
// their loss change how the cluster works.
bool overrides_defaults(const Section& settings);

// Returns true if both have the same text apart from list separators, or are valid and have the
// same effect.
bool is_equivalent(const Section& a, const Section& b);

// Returns a comma-separated list of the first few keys that differ.
std::string differing_keys(const Section& a, const Section& b);

// Throws Failure with exit code 78 if both files have settings and these are not equivalent.
void require_no_conflict(const Section& in_assent_conf, const std::string& assent_conf_path,
                         const Section& in_corosync_conf);

}  // namespace assent
