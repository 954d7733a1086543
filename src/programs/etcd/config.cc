#include "programs/etcd/config.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdlib>
#include <cstring>
#include <map>
#include <set>

#include "base/failure.h"

namespace assent::etcd {
namespace {

constexpr std::string_view kWhitespace = " \t\r\n\f\v";
constexpr size_t kMaxConfigBytes = 1 << 20;
// These fence agents report success although the host continues to run.
constexpr std::string_view kAgentsWithoutPowerControl[] = {
    "aws_vpc_net", "brocade", "cisco_mds", "dummy", "heuristics_ping",
    "ifmib",       "mpath",   "sanbox2",   "scsi"};

template <typename... Args>
[[noreturn]] void reject(fmt::format_string<Args...> format, Args&&... arguments) {
    throw Failure(fmt::format(format, std::forward<Args>(arguments)...), kExitConfig);
}

std::string_view trim(std::string_view text) {
    const size_t first = text.find_first_not_of(kWhitespace);
    if (first == std::string_view::npos) return {};
    return text.substr(first, text.find_last_not_of(kWhitespace) + 1 - first);
}

std::string to_lower(std::string_view text) {
    std::string result(text);
    for (char& c : result) c = c >= 'A' && c <= 'Z' ? char(c - 'A' + 'a') : c;
    return result;
}

// Returns the parts between the separators, without the empty ones.
std::vector<std::string> split(std::string_view text, std::string_view separators) {
    std::vector<std::string> parts;
    while (!text.empty()) {
        const size_t end = std::min(text.find_first_of(separators), text.size());
        if (end > 0) parts.emplace_back(text.substr(0, end));
        text.remove_prefix(std::min(end + 1, text.size()));
    }
    return parts;
}

// The keys of one section. Each take() removes a key, and leaves `value` unchanged if it is absent.
class Section {
  public:
    explicit Section(std::string_view name) : name_(name) {}

    const std::string& name() const { return name_; }

    // Returns the new key's value, whose address is stable, or null if the key already exists.
    std::string* add(const std::string& key, std::string_view value) {
        const auto [it, is_new] = values_.emplace(key, value);
        return is_new ? &it->second : nullptr;
    }

    bool take(const char* key, std::string& value) {
        const auto entry = values_.extract(key);
        if (entry) value = trim(entry.mapped());
        return !entry.empty();
    }

    bool take(const char* key, std::vector<std::string>& value) {
        std::string text;
        if (!take(key, text)) return false;
        value = split(text, ", \t\r\n\f\v");
        return true;
    }

    void take(const char* key, std::vector<Endpoint>& value) {
        std::vector<std::string> words;
        if (!take(key, words)) return;
        value.clear();
        for (const std::string& word : words) {
            const std::optional<Endpoint> endpoint = Endpoint::parse(word);
            if (!endpoint)
                reject("{}: {} is not an IP address and a port, such as {} or [::1]:2379", key,
                       word, kDefaultEndpoint);
            value.push_back(*endpoint);
        }
    }

    void take(const char* key, std::vector<Network>& value) {
        std::vector<std::string> words;
        take(key, words);
        for (const std::string& word : words) {
            const std::optional<Network> network = Network::parse(word);
            if (!network) reject("{}: {} is not a network such as 192.0.2.0/24", key, word);
            value.push_back(*network);
        }
    }

    void take(const char* key, int64_t& value, int64_t minimum, int64_t maximum) {
        std::string text;
        if (!take(key, text)) return;
        const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
        if (error != std::errc() || *end || value < minimum || value > maximum)
            reject("{} must be a number from {} to {}", key, minimum, maximum);
    }

    void take_size(const char* key, int64_t& bytes) {
        std::string text;
        if (!take(key, text)) return;
        const size_t unit = text.empty() ? text.npos : std::string_view("KMG").find(text.back());
        const size_t shift = unit == text.npos ? 0 : 10 * (unit + 1);
        if (shift > 0) text.pop_back();
        const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), bytes);
        if (error != std::errc() || *end || bytes <= 0 || bytes > INT64_MAX >> shift)
            reject("{} must be a positive number with an optional suffix K, M or G", key);
        bytes <<= shift;
    }

    void reject_remaining_keys() const {
        if (!values_.empty()) reject("[{}] has no key {}", name_, values_.begin()->first);
    }

  private:
    std::string name_;
    std::map<std::string, std::string> values_;
};

// Parses the syntax of Python's configparser. Errors do not quote a line, which may be a password.
std::vector<Section> parse_sections(std::string_view text) {
    std::vector<Section> sections;
    std::string* value = nullptr;
    size_t key_indent = 0;
    for (size_t number = 1; !text.empty(); ++number) {
        const std::string_view raw_line = text.substr(0, text.find('\n'));
        text.remove_prefix(std::min(raw_line.size() + 1, text.size()));
        const std::string_view line = trim(raw_line);
        if (line.empty() || line[0] == '#' || line[0] == ';') continue;
        const size_t indent = raw_line.find_first_not_of(kWhitespace);
        if (value && indent > key_indent) {
            value->append("\n").append(line);
            continue;
        }
        key_indent = indent;
        if (const size_t end = line.rfind(']'); line[0] == '[' && end != line.npos) {
            const std::string_view name = line.substr(1, end - 1);
            for (const Section& section : sections) {
                if (section.name() == name) reject("line {}: [{}] is repeated", number, name);
            }
            sections.emplace_back(name);
            value = nullptr;
            continue;
        }
        if (sections.empty()) reject("line {}: expected a section such as [assent-etcd]", number);
        const size_t delimiter = line.find_first_of("=:");
        if (delimiter == 0 || delimiter == line.npos)
            reject("line {}: expected KEY = VALUE", number);
        const std::string key = to_lower(trim(line.substr(0, delimiter)));
        value = sections.back().add(key, trim(line.substr(delimiter + 1)));
        if (!value) reject("line {}: the key {} is repeated", number, key);
    }
    return sections;
}

void read_main_section(Section& section, Config& config) {
    section.take("group", config.group);
    section.take("socket", config.socket);
    section.take("other_daemons", config.other_daemons);
    section.take("other_daemons_key", config.other_daemons_key);
    if (std::string path; section.take("store", path))
        reject(
            "the key \"store\" is no longer supported, because it names the data file of version "
            "0.9.0. The section OLD DATA of the manual page describes the migration");
    section.take("directory", config.directory);
    section.take("timeout_ms", config.timeout_ms, 1, 65535);
    section.take("grpc_timeout_ms", config.grpc_timeout_ms, 1, 65535);
    section.take_size("quota_bytes", config.quota_bytes);
    section.take("history_retention_s", config.history_retention_s, 0, INT32_MAX);
    section.take("watch_progress_ms", config.watch_progress_ms, 1, 3'600'000);
    section.take("fence_delay_ms", config.fence_delay_ms, 0, 3'600'000);
    section.take("leader_keys", config.leader_keys);
    section.take("listen", config.listen);
    section.take("local_users", config.local_users);
    if (std::string path; section.take("users", path))
        reject(
            "the key \"users\" is no longer supported, because the users are now replicated. "
            "Remove "
            "it, and add the users with 'etcdctl user add'");
    section.take("trusted_networks", config.trusted_networks);
    section.take("metrics_listen", config.metrics_listen);
    section.take_size("max_request_bytes", config.max_request_bytes);
    if (config.max_request_bytes < 1024 ||
        size_t(config.max_request_bytes) > RequestLimits::kHighestBytes)
        reject("max_request_bytes must be from 1K to 32M");
    section.take("max_txn_ops", config.max_txn_ops, 2, RequestLimits::kHighestOperations);
    section.take("tls_listen", config.tls_listen);
    section.take("tls_certificate", config.tls_certificate);
    section.take("tls_key", config.tls_key);
    section.take("tls_client_ca", config.tls_client_ca);
    section.take("tls_client_names", config.tls_client_names);
    section.take("tls_urls", config.tls_urls);
    section.reject_remaining_keys();
}

bool is_program_installed(const std::string& program) {
    const auto is_executable = [](const std::string& path) {
        struct stat status {};
        return ::stat(path.c_str(), &status) == 0 && S_ISREG(status.st_mode) &&
               ::access(path.c_str(), X_OK) == 0;
    };
    if (program.find('/') != program.npos) return is_executable(program);
    const char* path = std::getenv("PATH");
    for (const std::string& directory : split(path ? path : "/bin:/usr/bin", ":")) {
        if (is_executable(fmt::format("{}/{}", directory, program))) return true;
    }
    return false;
}

void read_agent_parameters(std::string_view text, FenceConfig& fence) {
    bool has_action = false;
    for (const std::string& line : split(text, "\n")) {
        const size_t equals = line.find('=');
        if (equals == line.npos)
            reject("[node {}]: each line of parameters must be NAME=VALUE", fence.node);
        const std::string name(trim(line.substr(0, equals)));
        const std::string value(trim(line.substr(equals + 1)));
        // Any other action succeeds while the host continues to run.
        if (name == "action" && value != "off" && value != "reboot")
            reject("[node {}]: action must be reboot or off", fence.node);
        if (name == "method" && to_lower(value) == "cycle")
            reject(
                "[node {}]: with method=cycle, an agent may succeed before the power is off; "
                "remove that parameter",
                fence.node);
        has_action |= name == "action";
        fence.parameters.emplace_back(name, value);
    }
    if (!has_action) fence.parameters.emplace_back("action", "reboot");
}

FenceConfig read_node_section(Section& section, uint32_t node) {
    FenceConfig fence;
    fence.node = node;
    std::vector<std::string> addresses;
    int64_t port = 5407;
    std::string parameters;
    section.take("addresses", addresses);
    section.take("port", port, 1, 65535);
    section.take("agent", fence.agent);
    section.take("parameters", parameters);
    section.take("pacemaker", fence.pacemaker);
    section.reject_remaining_keys();
    for (const std::string& address : addresses) {
        const std::optional<Endpoint> endpoint = Endpoint::from_address(address, uint16_t(port));
        if (!endpoint) reject("[node {}]: {} is not an IP address", node, address);
        fence.endpoints.push_back(*endpoint);
    }
    if (addresses.empty() || fence.agent.empty() == fence.pacemaker.empty())
        reject("[node {}] needs addresses, and either agent or pacemaker", node);
    const std::string program = fence.agent.empty() ? "stonith_admin" : fence.agent;
    if (!is_program_installed(program))
        reject("[node {}]: there is no program {}; install it", node, program);
    read_agent_parameters(parameters, fence);
    std::string_view agent = std::string_view(program).substr(program.rfind('/') + 1);
    if (agent.starts_with("fence_")) agent.remove_prefix(std::strlen("fence_"));
    if (std::ranges::count(kAgentsWithoutPowerControl, agent) > 0)
        reject(
            "[node {}]: {} does not switch a host off, so the host's programs would continue to "
            "run; use an agent that controls the power",
            node, program);
    return fence;
}

// Returns the ID in a section name such as "node 1", or 0.
uint32_t parse_node_id(const std::string& name) {
    const std::string_view prefix = "node ";
    uint32_t node = 0;
    if (name.starts_with(prefix))
        std::from_chars(name.data() + prefix.size(), name.data() + name.size(), node);
    return name == fmt::format("node {}", node) ? node : 0;
}

void validate_config(const Config& config) {
    for (const Endpoint& endpoint : config.listen) {
        if (!endpoint.is_loopback() && config.trusted_networks.empty())
            reject(
                "listen accepts only loopback addresses, because it has no TLS; move {} to "
                "tls_listen, or set trusted_networks",
                endpoint.to_string());
    }
    std::set<std::string> addresses;
    for (const auto* endpoints : {&config.listen, &config.tls_listen, &config.metrics_listen}) {
        for (const Endpoint& endpoint : *endpoints) {
            if (!addresses.insert(endpoint.to_string()).second)
                reject(
                    "{} occurs twice in listen, tls_listen and metrics_listen; to use TLS on the "
                    "default address, "
                    "add the line 'listen ='",
                    endpoint.to_string());
        }
    }
    if (!config.tls_listen.empty() && (config.tls_certificate.empty() || config.tls_key.empty()))
        reject("tls_listen needs tls_certificate and tls_key");
    if (!config.tls_client_names.empty() && config.tls_client_ca.empty())
        reject("tls_client_names needs tls_client_ca");
    if (config.listen.empty() && config.tls_listen.empty())
        reject("neither listen nor tls_listen has an address");
    if (!config.other_daemons.empty() && ::access(config.other_daemons_key.c_str(), F_OK) != 0)
        reject("other_daemons needs the file other_daemons_key");
}

std::string read_config_text(const std::string& path) {
    const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) reject("{}", std::strerror(errno));
    std::string text;
    char buffer[4096];
    while (const ssize_t size = ::read(file.get(), buffer, sizeof buffer)) {
        if (size < 0) reject("{}", std::strerror(errno));
        text.append(buffer, size_t(size));
        if (text.size() > kMaxConfigBytes) reject("the file is larger than 1 MiB");
    }
    return text;
}

}  // namespace

Config parse_config(std::string_view text) {
    Config config;
    for (Section& section : parse_sections(text)) {
        if (section.name() == "assent-etcd") {
            read_main_section(section, config);
        } else if (const uint32_t node = parse_node_id(section.name())) {
            config.fences.push_back(read_node_section(section, node));
        } else {
            reject("there is no section [{}], only [assent-etcd] and [node ID]", section.name());
        }
    }
    validate_config(config);
    return config;
}

Config read_config(const std::string& path) {
    try {
        return parse_config(read_config_text(path));
    } catch (const Failure& failure) {
        reject("{}: {}. See assent-etcd(8)", path, failure.what());
    }
}

}  // namespace assent::etcd
