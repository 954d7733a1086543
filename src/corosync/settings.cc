#include "corosync/settings.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <iterator>

#include "base/failure.h"
#include "base/fd.h"
#include "corosync/conf_file.h"
#include "corosync/config.h"

namespace assent {

namespace {

bool is_list_key(std::string_view key) {
    return key == "groups" || key.ends_with(".status") || key.ends_with(".read") ||
           key.ends_with(".write") || key.ends_with(".admin");
}

// Formats one "key: value" line. Omits the spaces if the line would otherwise be too long for the
// parser.
std::string format_line(const std::string& indent, const std::string& key,
                        const std::string& value) {
    constexpr size_t kMaxPaddedLineLength = 500;
    const std::string padded = fmt::format("{}{}: {}", indent, key, value);
    return (padded.size() <= kMaxPaddedLineLength ? padded : key + ":" + value) + "\n";
}

[[noreturn]] void fail_to_read(const std::string& path, const std::string& cause) {
    throw Failure(
        fmt::format(
            "cannot read {}: {}. If the file exists, it must be a regular file that the 'assent' "
            "user can read. That user also needs search permission on the directory",
            path, cause),
        kExitConfig);
}

}  // namespace

std::vector<std::string> split_list(std::string_view text) {
    constexpr std::string_view kSeparators = ", \t\r";
    std::vector<std::string> items;
    size_t start = 0;
    while ((start = text.find_first_not_of(kSeparators, start)) != std::string_view::npos) {
        const size_t end = std::min(text.find_first_of(kSeparators, start), text.size());
        items.emplace_back(text.substr(start, end - start));
        start = end;
    }
    return items;
}

std::string normalized_value(std::string_view key, const std::string& value) {
    if (!is_list_key(key)) return value;
    std::string joined;
    for (const std::string& item : split_list(value)) joined += (joined.empty() ? "" : " ") + item;
    return joined;
}

Section normalized_settings(Section settings) {
    for (auto& [key, value] : settings) value = normalized_value(key, value);
    return settings;
}

Section parse_assent_conf(const std::string& text, const std::string& file_name) {
    if (text.size() > kMaxAssentConfBytes)
        throw Failure(fmt::format("{} is larger than the maximum of 256 KiB", file_name),
                      kExitConfig);
    if (text.find('\0') != std::string::npos)
        throw Failure(fmt::format("{} contains a null byte: expected text", file_name),
                      kExitConfig);
    const Section keys = parse_corosync_conf(text, file_name);
    for (const auto& [key, value] : keys) {
        if (key.starts_with("assent.")) continue;
        throw Failure(fmt::format("{}: the key \"{}\" is outside the \"assent\" section. Put all "
                                  "settings between the lines \"assent {{\" and \"}}\", and leave "
                                  "corosync's own keys in corosync.conf",
                                  file_name, key),
                      kExitConfig);
    }
    return section_of(keys, "assent");
}

Section read_assent_conf(const std::string& path) {
    // Use O_NONBLOCK, because opening a FIFO would otherwise block.
    const Fd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    if (!file && errno == ENOENT) return {};
    struct stat status {};
    if (!file || ::fstat(file.get(), &status) != 0) fail_to_read(path, std::strerror(errno));
    if (!S_ISREG(status.st_mode)) fail_to_read(path, "wrong file type");
    std::string text;
    while (text.size() <= kMaxAssentConfBytes) {
        char buffer[4096];
        const ssize_t size = ::read(file.get(), buffer, sizeof buffer);
        if (size == 0) break;
        if (size < 0 && errno != EINTR) fail_to_read(path, std::strerror(errno));
        if (size > 0) text.append(buffer, size_t(size));
    }
    return parse_assent_conf(text, path);
}

std::string format_assent_conf(const Section& settings) {
    std::string text;
    std::map<std::string, std::string> lines_by_group;
    for (const auto& [key, value] : settings) {
        std::string shown = normalized_value(key, value);
        if (is_list_key(key)) std::replace(shown.begin(), shown.end(), ' ', ',');
        const size_t dot = key.find('.');
        if (dot == std::string::npos)
            text += format_line("    ", key, shown);
        else
            lines_by_group[key.substr(0, dot)] +=
                format_line("        ", key.substr(dot + 1), shown);
    }
    for (const auto& [group, lines] : lines_by_group)
        text += fmt::format("    {} {{\n{}    }}\n", group, lines);
    return "assent {\n" + text + "}\n";
}

uint32_t group_generation(const Section& settings, const std::string& group) {
    const auto found = settings.find(group + ".generation");
    return found == settings.end() ? 0 : uint32_t(std::strtoul(found->second.c_str(), nullptr, 10));
}

bool overrides_defaults(const Section& settings) {
    try {
        DaemonConfig config = parse_config(settings);
        const DaemonConfig defaults = parse_config({});
        config.log_level = defaults.log_level;
        config.warnings.clear();
        return !(config == defaults);
    } catch (const Failure&) {
        return false;
    }
}

bool is_equivalent(const Section& a, const Section& b) {
    try {
        return normalized_settings(a) == normalized_settings(b) ||
               parse_config(a) == parse_config(b);
    } catch (const Failure&) {
        return false;
    }
}

std::string differing_keys(const Section& a, const Section& b) {
    constexpr size_t kMaxShownKeys = 5;
    const Section left = normalized_settings(a);
    const Section right = normalized_settings(b);
    Section differences;
    std::set_symmetric_difference(left.begin(), left.end(), right.begin(), right.end(),
                                  std::inserter(differences, differences.end()));
    std::string text;
    size_t shown = 0;
    for (const auto& [key, value] : differences) {
        if (shown++ == kMaxShownKeys) return text + " and others";
        text += (text.empty() ? "" : ", ") + key;
    }
    return text;
}

void require_no_conflict(const Section& in_assent_conf, const std::string& assent_conf_path,
                         const Section& in_corosync_conf) {
    if (in_assent_conf.empty() || in_corosync_conf.empty() ||
        is_equivalent(in_assent_conf, in_corosync_conf))
        return;
    throw Failure(
        fmt::format("{} and the 'assent' section of corosync.conf differ in {}. Make them match or "
                    "remove one of them, then run: systemctl reload assentd",
                    assent_conf_path, differing_keys(in_assent_conf, in_corosync_conf)),
        kExitConfig);
}

}  // namespace assent
