#include "programs/assentd/conf_check.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <iterator>
#include <sstream>
#include <utility>

#include "base/failure.h"
#include "base/users.h"
#include "corosync/conf_file.h"
#include "corosync/settings.h"

namespace assent {

namespace {

constexpr size_t kMaxStaleKeyWarnings = 8;

bool is_valid_config(const Section& section) {
    try {
        parse_config(section);
        return true;
    } catch (const Failure&) {
        return false;
    }
}

// If `running` is invalid because of keys that have since been removed from `file`, returns a copy
// without those keys. Otherwise returns `running` unchanged.
Section without_invalid_stale_keys(const Section& file, const Section& running) {
    if (is_valid_config(running)) return running;
    Section valid;
    std::copy_if(running.begin(), running.end(), std::inserter(valid, valid.end()),
                 [&file](const auto& key) { return file.contains(key.first); });
    if (!is_valid_config(valid)) return running;
    // Repeat until no key can be added, because a key may be valid only together with another key.
    for (size_t previous_size = 0; previous_size != valid.size();) {
        previous_size = valid.size();
        for (const auto& key : running) {
            const auto [inserted, is_new] = valid.insert(key);
            if (is_new && !is_valid_config(valid)) valid.erase(inserted);
        }
    }
    return valid;
}

}  // namespace

std::map<std::string, std::string> read_corosync_conf(const std::string& path,
                                                      const std::string& section) {
    std::ifstream file(path);
    std::stringstream text;
    if (file) text << file.rdbuf();
    if (!file)
        throw Failure(fmt::format("cannot read {}: {}", path, std::strerror(errno)), kExitConfig);
    return section_of(parse_corosync_conf(text.str()), section);
}

std::optional<Section> read_settings_of_corosync_conf(const std::string& path) {
    std::ifstream file(path);
    std::stringstream text;
    if (file) text << file.rdbuf();
    try {
        const Section keys = parse_corosync_conf(text.str());
        if (section_of(keys, "totem").empty()) return std::nullopt;
        return section_of(keys, "assent");
    } catch (const Failure&) {
        return std::nullopt;
    }
}

FileWatch::Metadata FileWatch::read_metadata() const {
    struct stat status {};
    ::stat(path_.c_str(), &status);  // All fields stay zero if the file is missing.
    return {int64_t(status.st_ino), status.st_size, status.st_ctim.tv_sec, status.st_ctim.tv_nsec};
}

bool FileWatch::take_change() {
    const Metadata metadata = read_metadata();
    return std::exchange(last_seen_, metadata) != metadata;
}

std::vector<std::string> check_stale_keys(const std::map<std::string, std::string>& file,
                                          std::map<std::string, std::string>& running) {
    std::vector<std::string> warnings;
    Section valid = without_invalid_stale_keys(file, running);
    for (const auto& [key, value] : running) {
        if (file.contains(key) || warnings.size() == kMaxStaleKeyWarnings) continue;
        // Recommend -d, because -D would delete every key with this prefix.
        warnings.push_back(
            fmt::format("assent.{0} was removed from corosync.conf, but corosync keeps a removed "
                        "key until it restarts{1}. If the removal was intentional, run this on "
                        "each node: corosync-cmapctl -d assent.{0}",
                        key, valid.contains(key) ? "" : " (assentd ignores the key)"));
    }
    running = std::move(valid);
    return warnings;
}

bool has_unloaded_changes(const std::map<std::string, std::string>& file,
                          const std::map<std::string, std::string>& running) {
    return std::any_of(file.begin(), file.end(), [&](const auto& item) {
        const auto it = running.find(item.first);
        return it == running.end() ||
               normalized_value(it->first, it->second) != normalized_value(item.first, item.second);
    });
}

std::string describe_encryption_problem(const DaemonConfig& config, bool encrypted) {
    if (config.replication == ReplicationMode::cpg && !config.tls_keys.empty() && !encrypted) {
        return "'replication: cpg' would send writes unencrypted, because corosync does not "
               "encrypt its traffic and 'tls: FILE' protects only the TCP connections. Either set "
               "crypto_cipher and crypto_hash in the 'totem' section of corosync.conf and restart "
               "corosync, or use 'replication: auto'";
    }
    if (!config.tls || !config.tls_keys.empty() || encrypted) return {};
    return "corosync does not encrypt its traffic, which carries the TLS keys for the connections "
           "between nodes. To enable encryption, run corosync-keygen and copy "
           "/etc/corosync/authkey to all nodes. Then set crypto_cipher: aes256 and crypto_hash: "
           "sha256 in the 'totem' section of corosync.conf and restart corosync. Alternatively, "
           "set 'tls: FILE' in the 'assent' section to use a key file, or 'tls: off' if the "
           "network is dedicated to the cluster";
}

bool is_unconfigured(const std::vector<Node>& nodes) {
    if (nodes.size() != 1) return false;
    const LinkAddresses& links =
        nodes.front().addresses.empty() ? nodes.front().configured : nodes.front().addresses;
    return std::all_of(links.begin(), links.end(), [](const auto& link) {
        const std::string& address = link.second;
        return address.starts_with("127.") || address == "::1" || address == "localhost";
    });
}

std::vector<std::string> describe_unknown_users(const std::vector<GroupConfig>& groups) {
    std::vector<std::string> warnings;
    for (const GroupConfig& group : groups) {
        if (group.user.empty() || uid_of(group.user)) continue;
        warnings.push_back(
            fmt::format("assent.{}.user: the user {} does not exist on this host. Until it is "
                        "created, only root can attach an application",
                        group.name, group.user));
    }
    return warnings;
}

}  // namespace assent
