// The parts of assentd's status that assent-etcd reports to its clients.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "etcd/rpc/duration_histogram.h"

namespace assent::etcd {

// A number is 0 if it is unknown.
struct ClusterStatus {
    struct Member {
        uint32_t node = 0;
        std::string name;
        // The node's first address in corosync's nodelist.
        std::string address;
    };
    // The connection to another node. The totals count from the start of assentd.
    struct Link {
        uint32_t node = 0;
        bool is_up = false;
        uint64_t sent_bytes = 0;
        uint64_t received_bytes = 0;
        uint64_t failures = 0;
        DurationHistogram round_trips;
    };

    // Returns null if the node is not a member of the group.
    const Member* find_member(uint64_t id) const {
        const auto found = std::ranges::find(members, id, &Member::node);
        return found == members.end() ? nullptr : &*found;
    }

    uint32_t node = 0;
    uint32_t master = 0;
    // Whether `node` is a member of corosync.
    bool is_in_corosync = false;
    // corosync's cluster name.
    std::string name;
    // Whether so many disks are nearly full that only deletions and renewals are accepted.
    bool is_out_of_space = false;
    uint64_t confirmed_index = 0;
    uint64_t fencing_number = 0;
    // The voters and observers of the group, sorted by node.
    std::vector<Member> members;
    std::vector<Link> links;
    DurationHistogram ledger_syncs;
};

// Parses the JSON of assent_status(). Missing or invalid fields keep their defaults.
ClusterStatus parse_cluster_status(std::string_view json);

}  // namespace assent::etcd
