// Reads and edits the text of corosync.conf. The functions perform no I/O, and throw Failure for
// invalid input.
#pragma once

#include <string>
#include <vector>

#include "common/settings/config.h"
#include "proto/settings.pb.h"

namespace assent::admin {

using Nodelist = std::vector<pb::NodeIntent>;

// Returns the nodelist. A node whose ID corosync generates has the ID 0, and a node without a vote
// has the state JOINING.
Nodelist list_nodes(const std::string& conf);
// Returns the node with this name, ID or first address, or null.
const pb::NodeIntent* find_node(const Nodelist& nodes, const std::string& name);
// Returns a node's name, or its address if it has no name.
std::string describe_node(const pb::NodeIntent& node);
std::string describe_node(const Nodelist& nodes, uint32_t id);
// Changes the name of a node in the text of corosync.conf, if that text lists the node.
void rename_node(std::string& conf, uint32_t id, const std::string& name);
// Returns the numbers of corosync's links.
std::vector<int> list_links(const std::string& conf);

// Returns true if the file is empty, or has only a loopback node like the example of the package.
bool is_example_conf(const std::string& conf);
// Returns whether the file starts with the line that allows the agent to edit it.
bool is_owned_by_assent(const std::string& conf);
// Returns the setting with which corosync breaks ties independently of assent, or an empty string.
std::string find_other_tie_breaker(const std::string& conf);
// Returns whether the file configures assent's quorum device.
bool has_quorum_device(const std::string& conf);
// Returns whether the arbiters have votes, so that corosync needs assent's quorum device.
bool needs_quorum_device(const std::string& conf, const DaemonConfig& config);

// Returns the configuration of a new cluster with one node.
std::string create_corosync_conf(const std::string& cluster_name, const pb::NodeIntent& node);

// Applies the intents of `document`, and adds or removes assent's quorum device to suit the nodes
// and the arbiters. It keeps all other lines, and is idempotent. A removed node `self` stays in the
// list without a vote, so that its corosync can neither gain a quorum nor raise that of the others.
std::string apply_intents(std::string conf, const pb::ClusterSettings& document, uint32_t self);

}  // namespace assent::admin
