#include "etcd/replica/cluster_status.h"

#include <algorithm>
#include <nlohmann/json.hpp>

namespace assent::etcd {
namespace {

using Json = nlohmann::json;

// Returns null if the member does not exist.
const Json& get_member(const Json& object, const char* name) {
    static const Json missing;
    const auto found = object.find(name);
    return found == object.end() ? missing : *found;
}

uint64_t to_number(const Json& value) {
    return value.is_number_unsigned() ? value.get<uint64_t>() : 0;
}

uint64_t get_number(const Json& object, const char* name) {
    return to_number(get_member(object, name));
}

std::string get_text(const Json& object, const char* name) {
    const Json& value = get_member(object, name);
    return value.is_string() ? value.get<std::string>() : "";
}

// assentd's buckets have the same bounds, but are cumulative.
DurationHistogram parse_histogram(const Json& json) {
    DurationHistogram histogram{{}, get_number(json, "count"), get_number(json, "sum_us")};
    size_t index = 0;
    uint64_t previous = 0;
    for (const Json& bucket : get_member(json, "buckets_us")) {
        if (index == histogram.buckets.size() || !bucket.is_array() || bucket.size() != 2) break;
        histogram.buckets[index++] = to_number(bucket[1]) - previous;
        previous = to_number(bucket[1]);
    }
    return histogram;
}

}  // namespace

ClusterStatus parse_cluster_status(std::string_view text) {
    const Json json = Json::parse(text, nullptr, false);
    ClusterStatus status;
    status.node = uint32_t(get_number(json, "node"));
    status.master = uint32_t(get_number(json, "master"));
    for (const Json& node : get_member(get_member(json, "view"), "members"))
        status.is_in_corosync = status.is_in_corosync || to_number(node) == status.node;
    status.confirmed_index = get_number(get_member(json, "index"), "confirmed");
    status.fencing_number = get_number(json, "fencing_number");
    for (const char* kind : {"voters", "observers"}) {
        for (const Json& member : get_member(json, kind)) {
            const auto node = uint32_t(get_number(member, "node"));
            // A node whose disk was replaced is listed as both kinds for a while.
            if (node == 0 || status.find_member(node)) continue;
            status.members.push_back({node, get_text(member, "name"), get_text(member, "address")});
        }
    }
    std::ranges::sort(status.members, {}, &ClusterStatus::Member::node);
    for (const Json& link : get_member(json, "links")) {
        status.links.push_back({uint32_t(get_number(link, "node")), get_member(link, "up") == true,
                                get_number(link, "sent_bytes"), get_number(link, "received_bytes"),
                                get_number(link, "failures"),
                                parse_histogram(get_member(link, "round_trip"))});
    }
    status.ledger_syncs = parse_histogram(get_member(get_member(json, "latency"), "disk"));
    return status;
}

}  // namespace assent::etcd
