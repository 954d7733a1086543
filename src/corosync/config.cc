#include "corosync/config.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <functional>
#include <limits>
#include <optional>
#include <set>
#include <string_view>

#include "base/failure.h"
#include "base/log.h"
#include "corosync/conf_file.h"
#include "corosync/settings.h"

namespace assent {

namespace {

constexpr size_t kMaxGroups = 16;
constexpr size_t kMaxNameLength = 32;
constexpr size_t kMaxProblems = 8;
// Keys and values are truncated to this length in error messages.
constexpr size_t kMaxShownLength = 64;
// The maximum total number of ledger segments across all groups. Each segment keeps a file
// descriptor open. The systemd unit allows 16384 descriptors, and clients need some of them.
constexpr uint64_t kMaxSegments = 8192;
constexpr uint64_t kKiB = 1u << 10, kMiB = 1u << 20, kGiB = 1u << 30;

// Group names that would collide with the status keys below "runtime.assent.".
const std::set<std::string, std::less<>> kReservedNames = {"pid", "version", "updated_ms",
                                                           "config_problem", "device"};

std::string quote(std::string_view text) {
    return fmt::format("\"{}{}\"", text.substr(0, kMaxShownLength),
                       text.size() > kMaxShownLength ? "..." : "");
}

std::optional<uint64_t> parse_number(std::string_view text) {
    uint64_t value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (text.empty() || error != std::errc() || end != text.data() + text.size())
        return std::nullopt;
    return value;
}

// Parses a size in bytes with an optional suffix k, M or G (powers of 1024).
std::optional<uint64_t> parse_size(std::string_view text) {
    uint64_t unit = 1;
    if (text.ends_with('k') || text.ends_with('K')) unit = kKiB;
    if (text.ends_with('M')) unit = kMiB;
    if (text.ends_with('G')) unit = kGiB;
    if (unit > 1) text.remove_suffix(1);
    const auto value = parse_number(text);
    if (!value || *value > std::numeric_limits<uint64_t>::max() / unit) return std::nullopt;
    return *value * unit;
}

bool is_valid_group_name(std::string_view name) {
    const auto is_allowed_character = [](char c) {
        return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_' || c == '-';
    };
    return !name.empty() && name.size() <= kMaxNameLength && name[0] >= 'a' && name[0] <= 'z' &&
           std::all_of(name.begin(), name.end(), is_allowed_character);
}

// The rule for one configuration key. `parse` stores the value in the configuration, and returns
// false if the value is invalid. `expected` describes the valid values for the error message.
template <typename Target> struct KeyRule {
    std::string expected;
    std::function<bool(Target&, const std::string&)> parse;
};
template <typename Target> using KeyRules = std::map<std::string, KeyRule<Target>, std::less<>>;

template <typename Number>
KeyRule<DaemonConfig> number_rule(Number DaemonConfig::*field, uint64_t low, uint64_t high) {
    return {fmt::format("a number from {} to {}", low, high),
            [=](DaemonConfig& config, const std::string& text) {
                const auto value = parse_number(text);
                if (!value || *value < low || *value > high) return false;
                config.*field = Number(*value);
                return true;
            }};
}

KeyRule<DaemonConfig> size_rule(uint64_t DaemonConfig::*field, uint64_t low, uint64_t high) {
    return {fmt::format("a size from {} to {} bytes (the suffixes k, M and G are allowed)", low,
                        high),
            [=](DaemonConfig& config, const std::string& text) {
                const auto value = parse_size(text);
                if (!value || *value < low || *value > high) return false;
                config.*field = *value;
                return true;
            }};
}

bool parse_listen(DaemonConfig& config, const std::string& text) {
    unsigned char address[sizeof(in6_addr)];
    config.listen = text;
    return inet_pton(AF_INET, text.c_str(), address) == 1 ||
           inet_pton(AF_INET6, text.c_str(), address) == 1;
}

bool parse_ack_transport(DaemonConfig& config, const std::string& text) {
    config.ack_transport = text == "cpg" ? AckTransport::cpg : AckTransport::automatic;
    return text == "cpg" || text == "auto";
}

bool parse_replication(DaemonConfig& config, const std::string& text) {
    config.replication = text == "cpg" ? ReplicationMode::cpg : ReplicationMode::automatic;
    return text == "cpg" || text == "auto";
}

// Returns true if `text` is a host name or an IP address with an optional port. An IPv6 address
// must be in brackets.
bool is_valid_host_and_port(std::string_view text) {
    std::string_view host = text;
    const size_t colon = text.rfind(':');
    const bool bracketed = text.starts_with('[');
    if (colon != std::string_view::npos && (!bracketed || text[colon - 1] == ']')) {
        const auto port = parse_number(text.substr(colon + 1));
        if (!port || *port == 0 || *port > 65535) return false;
        host = text.substr(0, colon);
    }
    if (bracketed) {
        if (!host.ends_with(']')) return false;
        unsigned char address[sizeof(in6_addr)];
        return inet_pton(AF_INET6, std::string(host.substr(1, host.size() - 2)).c_str(), address) ==
               1;
    }
    const auto is_allowed_character = [](char c) {
        return std::isalnum(static_cast<unsigned char>(c)) || c == '.' || c == '-' || c == '_';
    };
    return !host.empty() && host.size() <= 253 &&
           std::all_of(host.begin(), host.end(), is_allowed_character);
}

KeyRule<DaemonConfig> arbiter_rule() {
    return {"HOST, HOST:PORT, [IPv6]:PORT or off; each arbiter may be listed only once",
            [](DaemonConfig& config, const std::string& text) {
                // The value "off" exists because corosync keeps a removed key in memory until it
                // restarts.
                if (text == "off") return true;
                const bool is_unique = std::find(config.arbiters.begin(), config.arbiters.end(),
                                                 text) == config.arbiters.end();
                config.arbiters.push_back(text);
                return is_unique && is_valid_host_and_port(text);
            }};
}

bool parse_log_level(DaemonConfig& config, const std::string& text) {
    config.log_level = log_level_by_name(text);
    return config.log_level >= LOG_ERR;
}

bool parse_arbiter_votes(DaemonConfig& config, const std::string& text) {
    config.last_man_standing = text == "last_man";
    return text == "1" || config.last_man_standing;
}

bool parse_groups(DaemonConfig& config, const std::string& text) {
    const std::vector<std::string> names = split_list(text);
    std::set<std::string> seen;
    for (const std::string& name : names) {
        if (!is_valid_group_name(name) || kReservedNames.contains(name) ||
            !seen.insert(name).second)
            return false;
        config.groups.emplace_back().name = name;
    }
    return !names.empty() && names.size() <= kMaxGroups;
}

const KeyRules<DaemonConfig>& daemon_key_rules() {
    static const KeyRules<DaemonConfig> all = {
        {"groups",
         {"a comma-separated list of 1 to 16 unique names (each starts with a letter, has up to 32 "
          "characters from a-z, 0-9, _ and -, and is not the name of a key)",
          parse_groups}},
        {"port", number_rule(&DaemonConfig::port, 1, 65535)},
        {"listen", {"an IP address of this host", parse_listen}},
        {"client_port", number_rule(&DaemonConfig::client_port, 0, 65535)},
        {"client_keys",
         {"off or an absolute path",
          [](DaemonConfig& config, const std::string& text) {
              config.client_keys = text == "off" ? "" : text;
              return text == "off" || text.starts_with('/');
          }}},
        {"lease_ms", number_rule(&DaemonConfig::lease_ms, 0, 60'000)},
        {"heartbeat_ms", number_rule(&DaemonConfig::heartbeat_ms, 10, 10'000)},
        {"master_timeout_ms", number_rule(&DaemonConfig::master_timeout_ms, 100, 120'000)},
        {"request_timeout_ms", number_rule(&DaemonConfig::request_timeout_ms, 100, 600'000)},
        {"remove_voter_after_ms", number_rule(&DaemonConfig::remove_voter_after_ms, 0, 86'400'000)},
        {"startup_wait_ms",
         {"forever or a number from 0 to 86400000",
          [](DaemonConfig& config, const std::string& text) {
              const auto value = parse_number(text);
              if (text != "forever" && (!value || *value > 86'400'000)) return false;
              config.startup_wait_ms = value ? std::optional(int64_t(*value)) : std::nullopt;
              return true;
          }}},
        {"max_write_bytes", size_rule(&DaemonConfig::max_write_bytes, kKiB, 2 * kMiB)},
        {"ledger_segment_bytes", size_rule(&DaemonConfig::ledger_segment_bytes, kMiB, kGiB)},
        {"ledger_retain_bytes", size_rule(&DaemonConfig::ledger_retain_bytes, kMiB, 1024 * kGiB)},
        {"ledger_quota_bytes",
         size_rule(&DaemonConfig::ledger_quota_bytes, 16 * kMiB, kMaxSegments * kGiB)},
        {"tls",
         {"on, off or an absolute path",
          [](DaemonConfig& config, const std::string& text) {
              config.tls_keys = text.starts_with('/') ? text : "";
              config.tls = text == "on" || text == "yes" || !config.tls_keys.empty();
              return config.tls || text == "off" || text == "no";
          }}},
        {"ack_transport", {"auto or cpg", parse_ack_transport}},
        {"replication", {"auto or cpg", parse_replication}},
        {"log_level", {"error, warning, notice, info or debug", parse_log_level}},
        {"arbiter_1", arbiter_rule()},
        {"arbiter_2", arbiter_rule()},
        {"arbiter_3", arbiter_rule()},
        {"arbiter_4", arbiter_rule()},
        {"arbiter_5", arbiter_rule()},
        {"arbiter_votes", {"1 or last_man", parse_arbiter_votes}},
        {"quorum_group",
         {"the name of a group",
          [](DaemonConfig& config, const std::string& text) {
              config.quorum_group = text;
              return is_valid_group_name(text);
          }}},
    };
    return all;
}

bool parse_user(GroupConfig& group, const std::string& text) {
    group.user = text;
    return !text.empty() && text.size() <= kMaxNameLength &&
           text.find_first_of(" \t/:") == std::string::npos;
}

bool parse_priority(GroupConfig& group, const std::string& text) {
    const auto value = parse_number(text);
    group.priority = uint32_t(value.value_or(0));
    return value && *value <= 1000;
}

bool parse_digest_interval(GroupConfig& group, const std::string& text) {
    const auto value = parse_number(text);
    group.digest_interval = uint32_t(value.value_or(0));
    return value && *value <= 1'000'000'000;
}

KeyRule<GroupConfig> client_list_rule(std::vector<std::string> GroupConfig::*field) {
    return {"a comma-separated list of USER, @UNIX_GROUP, key:IDENTITY or *",
            [=](GroupConfig& group, const std::string& text) {
                group.*field = split_list(text);
                return !(group.*field).empty() &&
                       std::none_of((group.*field).begin(), (group.*field).end(),
                                    [](const auto& name) {
                                        return name == "@" || name == "key:" ||
                                               name.find('/') != std::string::npos;
                                    });
            }};
}

const KeyRules<GroupConfig>& group_key_rules() {
    static const KeyRules<GroupConfig> all = {
        {"application",
         {"kv or attached",
          [](GroupConfig& group, const std::string& text) {
              group.application =
                  text == "attached" ? ApplicationKind::attached : ApplicationKind::kv;
              return text == "kv" || text == "attached";
          }}},
        {"user", {"the name of a user", parse_user}},
        {"status", client_list_rule(&GroupConfig::status)},
        {"read", client_list_rule(&GroupConfig::read)},
        {"write", client_list_rule(&GroupConfig::write)},
        {"admin", client_list_rule(&GroupConfig::admin)},
        {"priority", {"a number from 0 to 1000", parse_priority}},
        {"digest_every", {"a number from 0 to 1000000000", parse_digest_interval}},
        // group_generation() reads this value, because it outlives its group.
        {"generation",
         {"a number from 0 to 1000000000",
          [](GroupConfig&, const std::string& text) {
              const auto value = parse_number(text);
              return value && *value <= 1'000'000'000;
          }}},
    };
    return all;
}

class ConfigParser {
  public:
    ConfigParser(const Section& section, const std::string& file_name)
        : section_(section), file_name_(file_name) {}

    DaemonConfig parse() {
        // Parse "groups" first, because it determines which subsections are valid.
        if (section_.contains("groups"))
            parse_value("groups", daemon_key_rules(), "groups", section_.at("groups"), config_);
        else
            config_.groups.emplace_back().name = "kv";
        for (const GroupConfig& group : config_.groups)
            if (daemon_key_rules().contains(group.name))
                add_problem(
                    fmt::format("assent.groups: the name {} is reserved for a configuration key. "
                                "Choose another name",
                                quote(group.name)));
        for (const auto& [key, value] : section_) {
            if (key != "groups") parse_key(key, value);
        }
        if (!section_.contains("quorum_group") && !config_.groups.empty())
            config_.quorum_group = config_.groups.front().name;
        if (problems_.empty()) check_consistency();
        if (!problems_.empty()) fail();
        return std::move(config_);
    }

  private:
    void parse_key(const std::string& key, const std::string& value) {
        const size_t dot = key.find('.');
        if (dot == std::string::npos)
            return parse_value(key, daemon_key_rules(), key, value, config_);
        const std::string name = key.substr(0, dot);
        const auto group =
            std::find_if(config_.groups.begin(), config_.groups.end(),
                         [&](const GroupConfig& group) { return group.name == name; });
        const std::string group_key = key.substr(dot + 1);
        if (group != config_.groups.end())
            return parse_value(key, group_key_rules(), group_key, value, *group);
        GroupConfig unused;
        // This is only a warning, because corosync keeps a removed section until it restarts.
        if (group_key_rules().contains(group_key) && is_valid_group_name(name) &&
            group_key != "generation")
            warn_about_unlisted_group(name);
        else if (group_key == "generation" && !is_valid_group_name(name))
            report_unknown_key(key, daemon_key_rules(), key);
        else
            parse_value(key, group_key_rules(), group_key, value, unused);
    }

    template <typename Target>
    void parse_value(const std::string& path, const KeyRules<Target>& rules, const std::string& key,
                     const std::string& value, Target& target) {
        const auto it = rules.find(key);
        if (it == rules.end()) return report_unknown_key(path, rules, key);
        if (it->second.parse(target, value)) return;
        std::string text = fmt::format("assent.{}: invalid value {}: expected {}", path,
                                       quote(value), it->second.expected);
        if (value.find('#') != std::string::npos)
            text += " (a comment must be on a line of its own)";
        add_problem(text);
    }

    template <typename Target>
    void report_unknown_key(const std::string& path, const KeyRules<Target>& rules,
                            const std::string& key) {
        static const std::map<std::string, std::string> kSuccessors{{"ack_path", "ack_transport"},
                                                                    {"shrink_after_ms",
                                                                     "remove_voter_after_ms"}};
        if (const auto successor = kSuccessors.find(key);
            successor != kSuccessors.end() && rules.contains(successor->second))
            return add_problem(fmt::format("the key {} has been renamed; replace it with {}",
                                           quote("assent." + path), successor->second));
        std::string nearest;
        // Suggest only names that are at most three edits away.
        size_t best_distance = 4;
        for (const auto& [name, rule] : rules) {
            const size_t key_distance =
                key.size() > 2 * kMaxNameLength ? best_distance : edit_distance(key, name);
            if (key_distance < best_distance) {
                best_distance = key_distance;
                nearest = name;
            }
        }
        add_problem(fmt::format("unknown key {}{}", quote("assent." + path),
                                nearest.empty() ? "" : fmt::format("; did you mean {}?", nearest)));
    }

    void warn_about_unlisted_group(const std::string& name) {
        const std::string text = fmt::format(
            "the 'assent.{0}' section has no effect, because '{0}' is not in assent.groups", name);
        std::vector<std::string>& all = config_.warnings;
        if (all.size() < kMaxProblems && std::find(all.begin(), all.end(), text) == all.end())
            all.push_back(text);
    }

    // Checks the constraints that involve more than one key.
    void check_consistency() {
        const DaemonConfig& config = config_;
        const bool has_quorum_group = std::any_of(config.groups.begin(), config.groups.end(),
                                                  [&config](const GroupConfig& group) {
                                                      return group.name == config.quorum_group;
                                                  });
        if (!has_quorum_group)
            add_problem(fmt::format("assent.quorum_group: {} is not in assent.groups",
                                    quote(config.quorum_group)));
        if (!config.arbiters.empty() && config.arbiters.size() % 2 == 0)
            config_.warnings.push_back(
                fmt::format("{} arbiters tolerate no more failures than {} would, because a "
                            "majority of them must agree. Configure 1, 3 or 5 arbiters",
                            config.arbiters.size(), config.arbiters.size() - 1));
        if (config.client_port == config.port)
            add_problem("assent.client_port and assent.port must be different");
        if (config.master_timeout_ms <= config.lease_ms)
            add_problem(fmt::format(
                "assent.master_timeout_ms ({}) must be greater than assent.lease_ms ({})",
                config.master_timeout_ms, config.lease_ms));
        if (config.master_timeout_ms < 2 * config.heartbeat_ms)
            add_problem(fmt::format(
                "assent.master_timeout_ms ({}) must be at least twice assent.heartbeat_ms ({})",
                config.master_timeout_ms, config.heartbeat_ms));
        if (config.lease_ms != 0 && config.lease_ms < 2 * config.heartbeat_ms)
            add_problem(
                fmt::format("assent.lease_ms ({}) must be 0 or at least twice assent.heartbeat_ms "
                            "({}), because heartbeats renew the read lease",
                            config.lease_ms, config.heartbeat_ms));
        if (config.ledger_segment_bytes < 2 * config.max_write_bytes)
            add_problem(
                "assent.ledger_segment_bytes must be at least twice assent.max_write_bytes");
        config_.max_attached_write_bytes =
            section_.contains("max_write_bytes")
                ? config.max_write_bytes
                : std::min(config.max_attached_write_bytes, config.ledger_segment_bytes / 2);
        const uint64_t max_quota_bytes =
            kMaxSegments / config.groups.size() * config.ledger_segment_bytes;
        if (!section_.contains("ledger_quota_bytes"))
            config_.ledger_quota_bytes = std::min(config.ledger_quota_bytes, max_quota_bytes);
        if (config.ledger_quota_bytes < config.min_quota_bytes())
            add_problem(
                fmt::format("assent.ledger_quota_bytes must be at least {} (ledger_retain_bytes "
                            "plus six segments plus 64M)",
                            config.min_quota_bytes()));
        if (config.ledger_quota_bytes > max_quota_bytes)
            add_problem(
                fmt::format("assent.ledger_quota_bytes must be at most {}, because assentd can "
                            "keep only {} segments open across all groups. Lower the quota, or "
                            "raise assent.ledger_segment_bytes",
                            max_quota_bytes, kMaxSegments));
    }

    void add_problem(std::string text) {
        if (problems_.size() < kMaxProblems) problems_.push_back(std::move(text));
    }

    [[noreturn]] void fail() const {
        throw Failure(fmt::format("invalid configuration in {}: {}", file_name_,
                                  fmt::join(problems_, "; ")),
                      kExitConfig);
    }

    const Section& section_;
    const std::string& file_name_;
    DaemonConfig config_;
    std::vector<std::string> problems_;
};

}  // namespace

DaemonConfig parse_config(const Section& section, const std::string& file_name) {
    return ConfigParser(section, file_name).parse();
}

std::vector<std::string> list_critical_arbiters(const std::vector<std::string>& arbiters,
                                                const std::vector<std::string>& host_addresses) {
    std::vector<std::string> on_host;
    for (const std::string& arbiter : arbiters) {
        const auto is_its_host = [&arbiter](const std::string& address) {
            return arbiter == address || arbiter.starts_with(address + ":") ||
                   arbiter.starts_with("[" + address + "]");
        };
        if (std::ranges::any_of(host_addresses, is_its_host)) on_host.push_back(arbiter);
    }
    if (2 * on_host.size() < arbiters.size()) on_host.clear();
    return on_host;
}

}  // namespace assent
