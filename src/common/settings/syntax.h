// Reads and writes the syntax of corosync.conf, which assent.conf has too. The functions throw
// Failure with exit code 78 and a message that includes the file's name and the line number.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace assent {

// Keys and their values. A key consists of the names of its sections and its own name, joined by
// dots.
using Section = std::map<std::string, std::string>;

inline constexpr char kAssentConfPath[] = "/etc/assent/assent.conf";
inline constexpr char kCorosyncConfPath[] = "/etc/corosync/corosync.conf";

// Returns all keys under their cmap names, such as "totem.token" and "nodelist.node.0.nodeid".
Section parse_corosync_conf(const std::string& text,
                            const std::string& file_name = "corosync.conf");

// Returns the keys under their names in keys.cc, which omit the section "assent", such as "port",
// "kv.read" and "assent-etcd.listen". Does not validate the values. Unlike in corosync.conf, a
// value may be long and contain braces.
Section parse_assent_conf(const std::string& text, const std::string& file_name);
// The inverse of parse_assent_conf() for valid settings.
std::string format_assent_conf(const Section& settings);

// Returns the text of a configuration file, which is empty if the file is missing.
std::string read_conf_text(const std::string& path);
inline Section read_assent_conf(const std::string& path) {
    return parse_assent_conf(read_conf_text(path), path);
}

// Returns the keys that start with `name` followed by a dot, with that prefix removed.
Section section_of(const Section& keys, const std::string& name);

// Splits a list at commas and whitespace. Empty items are skipped.
std::vector<std::string> split_list(std::string_view text, std::string_view separators = ", \t\r");
std::string_view trim_blanks(std::string_view text);

// Returns true if corosync encrypts its traffic with these totem settings. As in corosync's
// totemconfig.c, only the knet transport encrypts, and "secauth: on" implies a cipher.
bool is_encryption_enabled(const Section& totem);

// Returns the Levenshtein distance: the number of characters that must be changed, inserted or
// deleted to turn `a` into `b`.
size_t edit_distance(std::string_view a, std::string_view b);

}  // namespace assent
