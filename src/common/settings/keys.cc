#include "common/settings/keys.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <optional>
#include <set>

#include "common/base/failure.h"

namespace assent::settings {
namespace {

using enum Type;
constexpr uint64_t kKiB = 1u << 10, kMiB = 1u << 20, kGiB = 1u << 30;
constexpr Scope kNode = Scope::node, kHost = Scope::host, kCluster = Scope::cluster;
constexpr Applies kReload = Applies::on_reload, kRestart = Applies::on_restart;

// The columns are the name, the type, the scope, when a change applies, the default, the minimum,
// the maximum, the choices and the level. The comment "tuning" marks an unstable key.
// test_manual.py compares these marks with TUNING KEYS in assent.conf(5).
constexpr Setting kSettings[] = {
    {"listen", address, kNode, kRestart},
    {"port", number, kHost, kRestart, "5407", 1, 65535},
    {"tls", choice, kHost, kRestart, "on", 0, 0, "on,off"},
    {"log_level", choice, kHost, kReload, "", 0, 0, "error,warning,notice,info,debug"},
    {"initial_keys", path, kNode, kReload},
    {"kv_cache_bytes", size, kHost, kRestart, "64M", 0, 64 * kGiB},  // tuning
    {"groups", groups, kCluster, kReload, "kv", 1, 16},
    {"quorum_group", group, kCluster, kReload},
    {"admins", principals, kCluster, kReload},
    {"arbiters", arbiters, kCluster, kReload, "", 0, 5},
    {"arbiter_votes", choice, kCluster, kReload, "1", 0, 0, "1,last_man"},
    {"client_port", number, kCluster, kReload, "0", 0, 65535},
    {"client_tls", choice, kCluster, kReload, "on", 0, 0, "on,off"},
    {"replication", choice, kCluster, kRestart, "auto", 0, 0, "auto,cpg,tcp"},
    {"heartbeat_ms", number, kCluster, kRestart, "100", 10, 10'000},           // tuning
    {"master_timeout_ms", number, kCluster, kRestart, "1000", 100, 120'000},   // tuning
    {"request_timeout_ms", number, kCluster, kRestart, "5000", 100, 600'000},  // tuning
    {"startup_wait_ms", number, kCluster, kRestart, "30000", 0, 600'000},
    {"max_write_bytes", size, kCluster, kRestart, "1M", kKiB, 2 * kMiB},
    {"ledger_segment_bytes", size, kCluster, kRestart, "64M", kMiB, kGiB},         // tuning
    {"ledger_retain_bytes", size, kCluster, kRestart, "256M", kMiB, 1024 * kGiB},  // tuning
    {"ledger_quota_bytes", size, kCluster, kRestart, "8G", 16 * kMiB, 8192 * kGiB},
    {"backlog_limit_bytes", size, kCluster, kRestart, "256M", kMiB, 1024 * kGiB},

    {"*.application", choice, kCluster, kRestart, "kv", 0, 0, "kv,attached,subscribers"},
    {"*.user", text, kCluster, kRestart},
    {"*.priority", number, kNode, kRestart, "0", 0, 1000},
    {"*.digest_every", number, kCluster, kRestart, "4096", 0, 1'000'000'000},  // tuning
    {"*.min_version", number, kCluster, kReload, "0", 0, UINT32_MAX, "", 1},
    {"*.status", principals, kCluster, kReload},
    {"*.read", principals, kCluster, kReload},
    {"*.write", principals, kCluster, kReload},
    {"*.admin", principals, kCluster, kReload},

    {"assent-etcd.socket", path, kHost, kRestart, "/run/assent/assentd.sock"},
    {"assent-etcd.directory", path, kHost, kRestart, "/var/lib/assent-etcd/db"},
    {"assent-etcd.listen", endpoints, kHost, kRestart, "127.0.0.1:2379"},
    {"assent-etcd.tls_listen", endpoints, kHost, kRestart},
    {"assent-etcd.metrics_listen", endpoints, kHost, kRestart},
    {"assent-etcd.tls_certificate", certificate_file, kHost, kRestart},
    {"assent-etcd.tls_key", key_file, kHost, kRestart},
    {"assent-etcd.tls_client_ca", certificate_file, kHost, kRestart},
    {"assent-etcd.tls_min_version", choice, kHost, kRestart, "1.2", 0, 0, "1.2,1.3"},
    {"assent-etcd.tls_max_version", choice, kHost, kRestart, "1.3", 0, 0, "1.2,1.3"},
    {"assent-etcd.tls_urls", words, kHost, kRestart},
    {"assent-etcd.other_daemons", words, kHost, kRestart},
    {"assent-etcd.other_daemons_key", key_file, kHost, kRestart},
    {"assent-etcd.group", group, kCluster, kRestart, "etcd"},
    {"assent-etcd.local_users", words, kCluster, kReload, "root,postgres"},
    {"assent-etcd.tls_client_names", words, kCluster, kReload},
    {"assent-etcd.trusted_networks", networks, kCluster, kReload},
    {"assent-etcd.timeout_ms", number, kCluster, kRestart, "1200", 1, 65535},       // tuning
    {"assent-etcd.grpc_timeout_ms", number, kCluster, kRestart, "7000", 1, 65535},  // tuning
    {"assent-etcd.quota_bytes", size, kCluster, kRestart, "2G", 1, INT64_MAX},
    {"assent-etcd.max_request_bytes", size, kCluster, kRestart, "1536k", kKiB, 32 * kMiB},
    {"assent-etcd.max_txn_ops", number, kCluster, kRestart, "128", 2, 65536},
    {"assent-etcd.history_retention_s", number, kCluster, kRestart, "3600", 0, INT32_MAX},
    {"assent-etcd.watch_progress_ms", number, kCluster, kRestart, "5000", 1, 3'600'000},  // tuning

    {"assent-gateway.listen", address, kHost, kRestart, "127.0.0.1"},
    {"assent-gateway.certificate", certificate_file, kHost, kRestart},
    {"assent-gateway.private_key", key_file, kHost, kRestart},
    {"assent-gateway.groups", groups, kCluster, kRestart, "", 1, 16},
    {"assent-gateway.port", number, kCluster, kRestart, "5411", 1, 65535},
    {"assent-gateway.timeout_ms", number, kCluster, kRestart, "5000", 10, 60'000},  // tuning
    {"assent-gateway.keys", words, kCluster, kReload},
    {"assent-gateway.cors_origins", words, kCluster, kReload},
};

std::optional<uint64_t> parse_number(std::string_view digits, bool allows_unit = false) {
    const size_t unit = allows_unit && !digits.empty()
                            ? std::string_view("kKMG").find(digits.back())
                            : std::string_view::npos;
    const size_t shift = unit == std::string_view::npos ? 0 : 10 * std::max<size_t>(unit, 1);
    if (shift) digits.remove_suffix(1);
    uint64_t value = 0;
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value);
    if (error != std::errc() || end != digits.data() + digits.size() || value > UINT64_MAX >> shift)
        return std::nullopt;
    return value << shift;
}

bool is_ip_address(const std::string& value) {
    unsigned char bytes[sizeof(in6_addr)];
    return inet_pton(value.find(':') == value.npos ? AF_INET : AF_INET6, value.c_str(), bytes) == 1;
}

bool consists_of(std::string_view value, std::string_view punctuation) {
    return !value.empty() && std::ranges::all_of(value, [punctuation](unsigned char c) {
        return std::isalnum(c) || punctuation.find(char(c)) != punctuation.npos;
    });
}

// Accepts HOST:PORT and [IPv6]:PORT. Unless `is_numeric` is set, also accepts a name and no port.
bool is_host_and_port(std::string host, bool is_numeric) {
    const size_t colon = host.rfind(':');
    if (colon != host.npos && !host.ends_with(']')) {
        const auto port = parse_number(host.substr(colon + 1));
        if (!port || *port == 0 || *port > 65535) return false;
        host.erase(colon);
    } else if (is_numeric) {
        return false;
    }
    if (host.starts_with('[') && host.ends_with(']'))
        return host.find(':') != host.npos && is_ip_address(host.substr(1, host.size() - 2));
    return host.size() <= 253 && consists_of(host, ".-_") && (!is_numeric || is_ip_address(host));
}

// If `item` is invalid, the error describes the valid items.
Result<void> check_item(Type type, const std::string& item) {
    const auto expect = [](bool is_valid, const char* what) {
        return is_valid ? Result<void>() : Error{what};
    };
    const size_t slash = item.find('/');
    switch (type) {
        case address: return expect(is_ip_address(item), "an IP address");
        case path:
        case key_file:
        case certificate_file: return expect(item.starts_with('/'), "an absolute path");
        case group:
        case groups:
            return expect(is_valid_group_name(item),
                          "a name that starts with a letter, has up to 32 characters from a-z, "
                          "0-9, _ and -, and is not reserved");
        case principals:
            return expect(item != "@" && item != "key:" && slash == item.npos,
                          "USER, @UNIX_GROUP, key:NAME or *");
        case arbiters:
            return expect(is_host_and_port(item, false), "HOST, HOST:PORT or [IPv6]:PORT");
        case endpoints:
            return expect(is_host_and_port(item, true),
                          "an IP address and a port, such as 127.0.0.1:2379 or [::1]:2379");
        case networks: {
            const auto length = slash == item.npos ? 0 : parse_number(item.substr(slash + 1));
            return expect(is_ip_address(item.substr(0, slash)) && length &&
                              *length <= (item.find(':') == item.npos ? 32 : 128),
                          "a network such as 192.0.2.0/24");
        }
        default: return {};
    }
}

// If `value` is invalid, the error describes the valid values.
Result<void> check_value(const Setting& setting, const std::string& value) {
    if (value.size() > 64 * kKiB || trim_blanks(value) != value ||
        std::ranges::any_of(value, [](unsigned char c) { return c < ' ' && c != '\t'; }))
        return Error{"one line without surrounding spaces"};
    const std::vector<std::string> choices = split_list(setting.choices);
    if (std::ranges::contains(choices, value)) return {};
    std::string alternatives = fmt::format("{}", fmt::join(choices, " or "));
    if (setting.type == choice) return Error{alternatives};
    if (setting.type == number || setting.type == size) {
        const auto parsed = parse_number(value, setting.type == size);
        if (parsed && *parsed >= setting.minimum && *parsed <= setting.maximum) return {};
        return Error{fmt::format("a number from {} to {}{}", setting.minimum, setting.maximum,
                                 setting.type == size ? " with an optional suffix k, M or G" : "")};
    }
    const std::string suffix = choices.empty() ? "" : ", or " + alternatives;
    const std::vector<std::string> items =
        setting.is_list() ? split_list(value) : std::vector{value};
    for (const std::string& item : items)
        if (const auto valid = check_item(setting.type, item); !valid)
            return Error{valid.error() + suffix};
    if (!setting.is_list() || (items.size() >= setting.minimum && items.size() <= setting.maximum &&
                               std::set(items.begin(), items.end()).size() == items.size()))
        return {};
    return Error{
        fmt::format("a list of {} to {} different items", setting.minimum, setting.maximum)};
}

bool matches_pattern(std::string_view pattern, std::string_view key) {
    if (!pattern.starts_with('*')) return pattern == key;
    const std::string_view group = key.substr(0, key.find('.'));
    return is_valid_group_name(group) && pattern.substr(1) == key.substr(group.size());
}

std::string suggest_key(const std::string& key) {
    std::string nearest;
    size_t best_distance = 4;
    for (const Setting& setting : kSettings) {
        std::string name(setting.name);
        if (name.starts_with('*')) name.replace(0, 1, key.substr(0, key.find('.')));
        if (const size_t distance = edit_distance(key, name); distance < best_distance) {
            best_distance = distance;
            nearest = name;
        }
    }
    return nearest.empty() || nearest == key ? "" : fmt::format("; did you mean {}?", nearest);
}

Section select_settings(Section settings, bool wants_cluster) {
    std::erase_if(settings, [wants_cluster](const auto& item) {
        const Setting* setting = find_setting(item.first);
        return !setting || (setting->scope == Scope::cluster) != wants_cluster;
    });
    return settings;
}

}  // namespace

std::span<const Setting> list_settings() { return kSettings; }

const Setting* find_setting(std::string_view key) {
    for (const Setting& setting : kSettings)
        if (matches_pattern(setting.name, key)) return &setting;
    return nullptr;
}

bool is_valid_group_name(std::string_view name) {
    // These names would collide with the status keys below "runtime.assent.".
    constexpr std::string_view kReserved[] = {"pid",    "version", "updated_ms", "config_problem",
                                              "device", "health"};
    return name.size() <= 32 && consists_of(name, "-_") && std::islower(uint8_t(name[0])) &&
           std::ranges::none_of(name, [](unsigned char c) { return std::isupper(c); }) &&
           !name.starts_with("assent-") && !std::ranges::contains(kReserved, name) &&
           !std::ranges::count(kSettings, name, &Setting::name);
}

Result<void> validate_setting(const std::string& key, const std::string& value) {
    constexpr size_t kMaxShownBytes = 64;
    const Setting* setting = find_setting(key);
    if (const std::string shown = key.substr(0, kMaxShownBytes); !setting)
        return Error{fmt::format("unknown key \"{}\"{}", shown, suggest_key(shown))};
    const Result<void> valid = check_value(*setting, value);
    if (valid) return {};
    return Error{
        fmt::format("{}: invalid value \"{}\": expected {}{}", key, value.substr(0, kMaxShownBytes),
                    valid.error(),
                    value.find('#') == value.npos ? "" : " (a comment needs its own line)")};
}

void validate_settings(const Section& settings, const std::string& source) {
    std::vector<std::string> problems;
    for (const auto& [key, value] : settings)
        if (const auto valid = validate_setting(key, value); !valid)
            problems.push_back(valid.error());
    reject_problems(std::move(problems), source);
}

void reject_problems(std::vector<std::string> problems, const std::string& source) {
    if (problems.empty()) return;
    problems.resize(std::min<size_t>(problems.size(), 8));
    throw Failure(fmt::format("invalid configuration in {}: {}", source, fmt::join(problems, "; ")),
                  kExitConfig);
}

Section select_cluster_settings(const Section& settings) { return select_settings(settings, true); }
Section select_host_settings(const Section& settings) { return select_settings(settings, false); }

std::vector<std::string> list_files(const Section& settings, Type type) {
    std::vector<std::string> paths;
    for (const auto& [key, value] : settings) {
        const Setting* setting = find_setting(key);
        if (setting && setting->type == type && value.starts_with('/')) paths.push_back(value);
    }
    return paths;
}

void set_list(Section& settings, const std::string& key, const std::vector<std::string>& items) {
    settings[key] = fmt::format("{}", fmt::join(items, ","));
    if (items.empty()) settings.erase(key);
}

Section normalize_settings(Section settings) {
    for (auto& [key, value] : settings) {
        if (const Setting* setting = find_setting(key); setting && setting->is_list())
            value = fmt::format("{}", fmt::join(split_list(value), ","));
    }
    return settings;
}

std::vector<std::string> list_differing_keys(const Section& left, const Section& right) {
    Section differences;
    std::ranges::set_symmetric_difference(normalize_settings(left), normalize_settings(right),
                                          std::inserter(differences, differences.end()));
    std::vector<std::string> keys;
    for (const auto& [key, value] : differences) keys.push_back(key);
    return keys;
}

std::vector<std::string> list_ignored_keys(const Section& file, const Section& current) {
    std::vector<std::string> keys;
    for (const auto& [key, value] : normalize_settings(select_cluster_settings(file)))
        if (Values(current).text(key) != value) keys.push_back(key);
    return keys;
}

std::string Values::text(const std::string& key) const {
    if (has(key)) return settings_.at(prefix_ + key);
    const Setting* setting = find_setting(prefix_ + key);
    if (!setting) throw std::logic_error("the table lacks the setting " + prefix_ + key);
    return std::string(setting->default_value);
}

int64_t Values::number(const std::string& key) const {
    return int64_t(parse_number(text(key), true).value_or(0));
}

}  // namespace assent::settings
