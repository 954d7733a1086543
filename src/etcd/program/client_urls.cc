#include "etcd/program/client_urls.h"

#include <algorithm>

namespace assent::etcd {
namespace {

std::string format_host(const std::string& address) {
    return address.find(':') == address.npos ? address : "[" + address + "]";
}

bool is_url_of(const std::string& url, const ClusterStatus::Member& member) {
    const std::string host = url.substr(url.find("//") == url.npos ? 0 : url.find("//") + 2);
    return (!member.address.empty() && host.starts_with(format_host(member.address) + ":")) ||
           (!member.name.empty() &&
            (host.starts_with(member.name + ":") || host.starts_with(member.name + ".")));
}

// A URL belongs to the node whose address or name it contains. The remaining URLs belong to the
// remaining nodes in order.
std::vector<std::string> select_own_urls(std::vector<std::string> urls,
                                         const ClusterStatus& cluster) {
    std::vector<uint32_t> remaining_nodes;
    std::vector<std::string> own;
    for (const ClusterStatus::Member& member : cluster.members) {
        const auto matches = [&member](const std::string& url) { return is_url_of(url, member); };
        if (member.node == cluster.node)
            std::ranges::copy_if(urls, std::back_inserter(own), matches);
        if (std::erase_if(urls, matches) == 0) remaining_nodes.push_back(member.node);
    }
    for (size_t i = 0; i < std::min(urls.size(), remaining_nodes.size()); ++i) {
        if (remaining_nodes[i] == cluster.node) own.push_back(urls[i]);
    }
    return own;
}

}  // namespace

std::vector<std::string> choose_client_urls(const Config& config, const ClusterStatus& cluster) {
    const ClusterStatus::Member* own = cluster.find_member(cluster.node);
    if (!own) return {};
    std::vector<std::string> urls = select_own_urls(config.tls_urls, cluster);
    const auto add = [&](const char* scheme, const std::vector<Endpoint>& endpoints) {
        for (const Endpoint& endpoint : endpoints) {
            std::string authority = endpoint.to_string();
            if (endpoint.is_loopback() || (endpoint.is_wildcard() && own->address.empty()))
                continue;
            if (endpoint.is_wildcard())
                authority.replace(0, authority.rfind(':'), format_host(own->address));
            if (!std::ranges::contains(urls, scheme + authority))
                urls.push_back(scheme + authority);
        }
    };
    if (urls.empty()) add("https://", config.tls_listen);
    add("http://", config.listen);
    return urls;
}

}  // namespace assent::etcd
