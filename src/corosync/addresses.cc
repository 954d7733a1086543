// corosync_cfg_get_node_addrs() is not used here: it omits the link numbers, and it reports all
// links in the address family of the first one. The node status has neither limitation.
#include "corosync/addresses.h"

#include <arpa/inet.h>
#include <corosync/corotypes.h>
#include <fmt/format.h>
#include <netdb.h>

#include <algorithm>
#include <cstdlib>

#include "common/base/address_lookup.h"
#include "corosync/cfg_adapter.h"
#include "corosync/cmap_adapter.h"
#include "corosync/section_values.h"

namespace assent {

namespace {

// corosync ignores the zone of a link-local address and always uses the interface with index 2.
constexpr char kCorosyncZone[] = "%2";

// Copies the valid addresses from `reported` for the links that are still missing from `addresses`.
void add_missing(LinkAddresses& addresses, const LinkAddresses& reported) {
    for (const auto& [link, text] : reported) {
        if (const auto address = canonical_address(text)) addresses.emplace(link, *address);
    }
}

// Moves the nodes in `cluster.unidentified` to `cluster.nodes`, using the IDs from `previous` and
// from corosync's member keys. Returns kUnidentifiedNodes if some IDs are still missing.
int recover_generated_ids(Cmap& cmap, Cfg& cfg, const Cluster& previous, Cluster& cluster) {
    std::vector<std::string> keys;
    const std::string prefix = "runtime.members.";
    if (const int error = cmap.list(prefix, keys); error != CS_OK) return error;
    std::vector<Node> candidates = previous.nodes;
    for (const std::string& key : keys) {
        if (!key.ends_with(".ip")) continue;
        Node& member = candidates.emplace_back();
        member.id = NodeId(uint32_t(std::strtoul(key.c_str() + prefix.size(), nullptr, 10)));
    }
    const size_t expected = cluster.nodes.size() + cluster.unidentified.size();
    for (Node& candidate : candidates) {
        if (cluster.has_node(candidate.id)) continue;
        LinkEnds ends;
        if (const int error = cfg.read_links(candidate.id, ends); error != CS_OK) return error;
        // For a removed node, corosync keeps the member keys but not the links.
        if (ends.node.empty()) continue;
        candidate.addresses.clear();
        cluster.nodes.push_back(std::move(candidate));
    }
    if (cluster.nodes.size() < expected) return kUnidentifiedNodes;
    cluster.unidentified.clear();
    std::ranges::sort(cluster.nodes, {}, &Node::id);
    return CS_OK;
}

// Fills in this host's missing addresses. knet reports only a loopback link for the local node, so
// the address of a link without any peer must come from the nodelist or from the member key.
int complete_local_addresses(Cmap& cmap, Node& local) {
    add_missing(local.addresses, local.configured);
    std::string member;
    const int error = cmap.read(fmt::format("runtime.members.{}.ip", local.id.value), member);
    if (error != CS_OK) return error == CS_ERR_NOT_EXIST ? CS_OK : error;
    // The member key numbers the links consecutively.
    size_t position = 0;
    for (const auto& [link, name] : local.configured) {
        if (const auto address = member_address(member, position++))
            add_missing(local.addresses, {{link, *address}});
    }
    return CS_OK;
}

}  // namespace

int read_addresses(Cmap& cmap, Cfg& cfg, const Cluster& previous, Cluster& cluster) {
    if (!cluster.unidentified.empty()) {
        if (const int error = recover_generated_ids(cmap, cfg, previous, cluster); error != CS_OK)
            return error;
    }
    Node* local = nullptr;
    LinkAddresses local_ends;
    for (Node& node : cluster.nodes) {
        LinkEnds ends;
        if (const int error = cfg.read_links(node.id, ends); error != CS_OK) return error;
        add_missing(node.addresses, ends.node);
        add_missing(local_ends, ends.local);
        if (node.id == cluster.local) {
            local = &node;
        } else {
            add_missing(node.addresses, node.configured);
        }
    }
    if (!local) return CS_OK;
    add_missing(local->addresses, local_ends);
    return complete_local_addresses(cmap, *local);
}

std::vector<uint32_t> rank_links(const Cluster& cluster, const Node& node) {
    const auto priority_of = [&cluster](uint32_t link) {
        const auto found = cluster.link_priorities.find(link);
        // corosync's default is 1, and it replaces a configured 0 with the default.
        return found == cluster.link_priorities.end() ? 1u : std::max(found->second, 1u);
    };
    std::vector<uint32_t> links;
    links.reserve(node.addresses.size());
    for (const auto& [link, address] : node.addresses) links.push_back(link);
    std::ranges::stable_sort(links, std::greater(), priority_of);
    return links;
}

std::optional<std::string> canonical_address(std::string_view text) {
    const std::string ip(text.substr(0, text.find('%')));
    char canonical[INET6_ADDRSTRLEN];
    if (in_addr v4{}; ::inet_pton(AF_INET, ip.c_str(), &v4) == 1)
        return ::inet_ntop(AF_INET, &v4, canonical, sizeof canonical);
    in6_addr v6{};
    if (::inet_pton(AF_INET6, ip.c_str(), &v6) != 1) return std::nullopt;
    ::inet_ntop(AF_INET6, &v6, canonical, sizeof canonical);
    return std::string(canonical) + (IN6_IS_ADDR_LINKLOCAL(&v6) ? kCorosyncZone : "");
}

std::optional<NodeId> generate_node_id(const std::string& address, const Section& totem) {
    in_addr v4{};
    if (get_value(totem, "transport", "knet") == "knet" || ::inet_aton(address.c_str(), &v4) == 0)
        return std::nullopt;
    const uint32_t mask =
        get_value(totem, "clear_node_high_bit", "no") == "yes" ? 0x7fff'ffff : 0xffff'ffff;
    return NodeId(ntohl(v4.s_addr) & mask);
}

std::optional<std::string> resolve_like_corosync(const std::string& name, const Section& totem) {
    const bool is_multicast = get_value(totem, "transport", "knet") == "udp";
    const std::string version = get_value(totem, "ip_version", is_multicast ? "ipv4" : "ipv6-4");
    const int preferred = version.starts_with("ipv4") ? AF_INET : AF_INET6;
    const int family = version == "ipv4" || version == "ipv6" ? preferred : AF_UNSPEC;
    const auto [error, found] = look_up_addresses(name, "0", 0, family);
    if (error) return std::nullopt;
    auto selected = std::ranges::find(found, preferred, &SocketAddress::family);
    if (selected == found.end()) selected = found.begin();
    char numeric[NI_MAXHOST];
    if (::getnameinfo(selected->get(), selected->size, numeric, sizeof numeric, nullptr, 0,
                      NI_NUMERICHOST))
        return std::nullopt;
    return canonical_address(numeric);
}

}  // namespace assent
