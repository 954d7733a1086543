#include "corosync/query.h"

#include <algorithm>
#include <atomic>
#include <future>
#include <thread>

#include <corosync/corotypes.h>
#include <corosync/cpg.h>

#include "common/settings/syntax.h"
#include "corosync/addresses.h"
#include "corosync/cfg_adapter.h"
#include "corosync/cmap_adapter.h"
#include "corosync/section_values.h"
#include "corosync/status.h"

namespace assent {

static CorosyncInfo query_corosync() {
    CorosyncInfo info;
    Cmap cmap;
    int error = cmap.open();
    for (const char* prefix : {"config.", "nodelist.", "quorum.", "runtime.config.totem.",
                               "runtime.members.", "runtime.votequorum.", "totem."}) {
        Section section;
        if (error == CS_OK) error = cmap.read_all(prefix, section);
        for (auto& [key, value] : section) info.keys[prefix + key] = std::move(value);
    }
    if (error != CS_OK) {
        info.not_running = classify_cs_error(error) == CsStatus::disconnected;
        info.problem = describe_cs_error(error);
        info.keys.clear();
        return info;
    }
    cmap.read(std::string(kStatusPrefix) + "device.problem", info.device_problem);
    Cfg cfg;
    Cluster cluster;
    if (cfg.open() == CS_OK && cmap.read_cluster(cluster) == CS_OK &&
        cfg.read_local_node_id(cluster.local) == CS_OK &&
        read_addresses(cmap, cfg, Cluster(), cluster) == CS_OK)
        info.nodes = std::move(cluster.nodes);
    for (const Node& node : info.nodes) {
        LinkEnds ends;
        if (node.id == cluster.local || cfg.read_links(node.id, ends) != CS_OK) continue;
        for (const uint32_t link : ends.dead) info.dead_links.emplace_back(node.id.value, link);
    }
    Votequorum votequorum;
    VoteCounts counts;
    if (votequorum.open() == CS_OK && votequorum.read_counts(counts) == CS_OK) info.votes = counts;
    const auto local = std::ranges::find(info.nodes, cluster.local, &Node::id);
    uint32_t local_votes = 1;
    if (info.votes && local != info.nodes.end() && local->votes)
        votequorum.read_votes(cluster.local, local_votes);
    info.is_vote_ignored =
        local_votes == 0 ||
        (info.keys.contains("quorum.device.model") &&
         section_of(info.keys, "runtime.votequorum")["qdevice_can_operate"] == "0");
    return info;
}

static std::optional<CpgGroups> query_cpg_groups() {
    cpg_handle_t handle = 0;
    if (cpg_initialize(&handle, nullptr) != CS_OK) return std::nullopt;
    CpgGroups groups;
    cpg_iteration_handle_t iteration = 0;
    cpg_iteration_description_t item{};
    cs_error_t error = cpg_iteration_initialize(handle, CPG_ITERATION_ALL, nullptr, &iteration);
    while (error == CS_OK && (error = cpg_iteration_next(iteration, &item)) == CS_OK) {
        const size_t length = std::min<size_t>(item.group.length, CPG_MAX_NAME_LENGTH);
        groups[{item.group.value, length}].emplace_back(item.nodeid, item.pid);
    }
    // This also ends the iteration.
    cpg_finalize(handle);
    if (error != CS_ERR_NO_SECTIONS) return std::nullopt;
    return groups;
}

template <typename Value>
static std::optional<Value> run_query_until(auto query,
                                            std::chrono::steady_clock::time_point deadline) {
    // A program that polls a hung corosync must not accumulate blocked threads.
    constexpr int kMaxBlockedQueries = 8;
    static std::atomic<int> running = 0;
    if (running >= kMaxBlockedQueries) return std::nullopt;
    ++running;
    std::packaged_task<std::optional<Value>()> task([query = std::move(query)] {
        std::optional<Value> value = query();
        --running;
        return value;
    });
    auto result = task.get_future();
    std::thread(std::move(task)).detach();
    if (result.wait_until(deadline) != std::future_status::ready) return std::nullopt;
    return result.get();
}

std::optional<CorosyncInfo> query_corosync_until(std::chrono::steady_clock::time_point deadline) {
    return run_query_until<CorosyncInfo>(query_corosync, deadline);
}

std::optional<CpgGroups> query_cpg_groups_until(std::chrono::steady_clock::time_point deadline) {
    return run_query_until<CpgGroups>(query_cpg_groups, deadline);
}

void write_status_keys_until(StatusKeys keys, std::chrono::steady_clock::time_point deadline) {
    const auto write = [keys = std::move(keys), deadline] {
        Cmap cmap;
        int error = cmap.open();
        // After the deadline, a later call may have written newer values.
        for (const auto& [key, value] : keys)
            if (error == CS_OK && std::chrono::steady_clock::now() < deadline)
                error = cmap.set(kStatusPrefix + key, value);
        return error;
    };
    run_query_until<int>(write, deadline);
}

std::optional<uint32_t> count_configured_votes(const Section& keys, const VoteCounts& votes) {
    const Cluster cluster = parse_nodelist(section_of(keys, "nodelist"), section_of(keys, "totem"));
    if (cluster.nodes.empty() || !cluster.unidentified.empty() ||
        keys.contains("quorum.expected_votes"))
        return {};
    uint32_t total = keys.contains("quorum.device.model") ? votes.device_votes : 0;
    for (const Node& node : cluster.nodes) total += node.votes;
    return total;
}

// Returns true if `key` is a node ID that `file` does not set and `running` contains the ID that
// corosync would generate. If the node's address is a host name, any ID is accepted.
static bool is_generated_id(const std::string& key, const Section& file, const Section& running) {
    const std::string_view suffix = "nodeid";
    if (!key.starts_with("nodelist.node.") || !key.ends_with(suffix) ||
        std::strtoul(get_value(file, key).c_str(), nullptr, 10) != 0)
        return false;
    const std::string address =
        get_value(file, key.substr(0, key.size() - suffix.size()) + "ring0_addr");
    if (address.empty() || !get_value(file, "totem.transport").starts_with("udp")) return false;
    const auto generated = generate_node_id(address, section_of(file, "totem"));
    return !generated || std::to_string(generated->value) == get_value(running, key);
}

std::vector<std::string> list_unloaded_keys(const Section& file, const Section& running) {
    std::vector<std::string> keys;
    for (const auto& [key, wanted] : file) {
        const auto current = running.find(key);
        const bool must_match = key.starts_with("nodelist.") || key.starts_with("quorum.");
        // cmap stores interfaces under different names, and does not keep every totem key as
        // written.
        if (!must_match && (!key.starts_with("totem.") || key.starts_with("totem.interface")))
            continue;
        if (is_generated_id(key, file, running)) continue;
        if (current == running.end() ? must_match : current->second != wanted) keys.push_back(key);
    }
    for (const auto& [key, current] : running) {
        const bool must_be_in_file = key.starts_with("nodelist.node.") ||
                                     key == "quorum.two_node" || key == "quorum.expected_votes";
        if (must_be_in_file && !file.contains(key) && !is_generated_id(key, file, running))
            keys.push_back(key);
    }
    return keys;
}

}  // namespace assent
