// assent's settings as text, before parse_config() interprets them. All keys are relative to the
// 'assent' section, which is in either corosync.conf or assent.conf. See assent.conf(5).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "corosync/cluster.h"

namespace assent {

inline constexpr char kAssentConfPath[] = "/etc/assent/assent.conf";
inline constexpr size_t kMaxAssentConfBytes = 256u << 10;

// Splits a list at commas and whitespace. Empty items are skipped.
std::vector<std::string> split_list(std::string_view text);

// Returns `value` in the form that is used for comparisons. The items of a list are joined by
// single spaces, and any other value is unchanged.
std::string normalized_value(std::string_view key, const std::string& value);

// Applies normalized_value() to every key.
Section normalized_settings(Section settings);

// Parses the text of an assent.conf file, which uses the syntax of corosync.conf but contains only
// the 'assent' section. Does not validate the values. Throws Failure with exit code 78 on error.
Section parse_assent_conf(const std::string& text, const std::string& file_name);

// Reads and parses an assent.conf file. A missing file is treated as empty. Throws Failure with
// exit code 78 on error.
Section read_assent_conf(const std::string& path);

// Formats `settings` as the text of an assent.conf file. The settings must be valid according to
// parse_config().
std::string format_assent_conf(const Section& settings);

// Returns the group's setting `generation`, which also applies to a group that is not listed, or 0.
uint32_t group_generation(const Section& settings, const std::string& group);

// Returns true if the settings are valid and override any default other than log_level. Losing any
// other settings would not change how the cluster works.
bool overrides_defaults(const Section& settings);

// Returns true if `a` and `b` are identical apart from list separators, or if both are valid and
// have the same effect.
bool is_equivalent(const Section& a, const Section& b);

// Returns a comma-separated list of the first few keys that differ.
std::string differing_keys(const Section& a, const Section& b);

// Throws Failure with exit code 78 if both files contain settings and the settings are not
// equivalent.
void require_no_conflict(const Section& in_assent_conf, const std::string& assent_conf_path,
                         const Section& in_corosync_conf);

}  // namespace assent
