// Plain data types that describe the cluster as corosync reports it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <variant>
#include <vector>

#include "common/settings/syntax.h"
#include "common/types/ids.h"

namespace assent {

// A node's addresses by link number, which is the X of ringX_addr.
using LinkAddresses = std::map<uint32_t, std::string>;

// A node in corosync's nodelist. It is not necessarily a member of the current ring.
struct Node {
    NodeId id;
    // The node's name in the nodelist, or empty if it has none.
    std::string name;
    // The addresses or host names as they are written in the nodelist.
    LinkAddresses configured;
    // The votes that votequorum reports for the node, or the configured votes if votequorum has
    // never seen the node.
    uint32_t votes = 1;
    // The numeric addresses that corosync uses. Set by read_addresses().
    LinkAddresses addresses = {};
    bool operator==(const Node&) const = default;
};

struct Cluster {
    std::string name;  // totem.cluster_name
    // The node ID that corosync uses on this host. It may be missing from the nodelist.
    NodeId local;
    std::vector<Node> nodes;  // Sorted by ID.
    // True if corosync encrypts its traffic.
    bool encrypted = false;
    // The number of votes that corosync's quorum device is withholding on this host. It is 0 while
    // the device is casting its votes.
    uint32_t uncast_device_votes = 0;
    // Nodelist entries that have neither a 'nodeid' key nor a numeric address from which to
    // generate an ID.
    std::vector<Node> unidentified = {};
    // The knet_link_priority setting by link number. Links without this setting are omitted.
    std::map<uint32_t, uint32_t> link_priorities = {};
    const Node* find(NodeId id) const {
        const auto found = std::ranges::find(nodes, id, &Node::id);
        return found == nodes.end() ? nullptr : &*found;
    }
    bool has_node(NodeId id) const { return find(id) != nullptr; }
    bool operator==(const Cluster&) const = default;
};

// The settings in the quorum.device section of corosync.conf.
struct DeviceSettings {
    // True if quorum.device.model is "assent".
    bool is_assent_model = false;
    // The time for which a vote of the device remains valid (quorum.device.timeout).
    int64_t timeout_us = 10'000'000;
    // The total votes of all nodes in the nodelist, excluding the device's votes.
    uint32_t node_votes = 0;
};

// The status that assentd publishes in cmap. Keys do not include the prefix "runtime.assent.", for
// example "kv.state".
using StatusValue = std::variant<uint8_t, uint32_t, uint64_t, std::string>;
using StatusKeys = std::map<std::string, StatusValue>;

}  // namespace assent
