#include "corosync/query.h"

#include <future>
#include <thread>

#include <corosync/corotypes.h>

#include "corosync/addresses.h"
#include "corosync/cfg_adapter.h"
#include "corosync/cmap_adapter.h"
#include "settings/syntax.h"
#include "corosync/status.h"

namespace assent {

CorosyncInfo query_corosync() {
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
    return info;
}

std::optional<CorosyncInfo> query_corosync_until(std::chrono::steady_clock::time_point deadline) {
    std::packaged_task<CorosyncInfo()> task(query_corosync);
    std::future<CorosyncInfo> result = task.get_future();
    std::thread(std::move(task)).detach();
    if (result.wait_until(deadline) != std::future_status::ready) return std::nullopt;
    return result.get();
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

bool has_excessive_quorum(const Section& keys, const VoteCounts& votes) {
    const std::optional<uint32_t> total = count_configured_votes(keys, votes);
    return total && votes.quorum > *total / 2 + 1;
}

}  // namespace assent
