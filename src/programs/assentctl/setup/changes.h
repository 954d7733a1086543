// Merges the changes that the setup commands make, and applies them to the text of the
// configuration files. The functions perform no I/O, and throw Failure for invalid input.
#pragma once

#include <string>
#include <vector>

#include "corosync/cluster.h"
#include "proto/setup.pb.h"

namespace assent::ctl::setup {

using Changes = google::protobuf::RepeatedPtrField<pb::SetupChange>;

// The line in corosync.conf that allows the commands to edit that file.
inline constexpr char kOwnershipLine[] = "# Managed by assentctl.";

// Checks the bounds of a change, and that it cannot inject lines into a configuration file.
void validate_change(const pb::SetupChange& change);

// Adds `change` to `known`, unless a newer change to the same subject is known. Returns whether it
// was added. The result does not depend on the order in which changes arrive.
bool merge_change(Changes& known, const pb::SetupChange& change);

// Returns the settings with the changes to groups and arbiters applied. It is idempotent.
Section apply_to_settings(Section settings, const Changes& changes);

// Returns the text of an assent.conf with `settings`, preceded by the comments of `previous`.
std::string format_settings(const Section& settings, const std::string& previous);

// The functions below take the text of a corosync.conf.

// Returns the nodelist. A node whose ID corosync generates has the ID 0.
std::vector<pb::NodeChange> list_nodes(const std::string& conf);
// Returns a node's name, or its address if it has no name.
std::string describe_node(const pb::NodeChange& node);
// Returns true if the file is empty, or has only a loopback node like the example of the package.
bool is_example_conf(const std::string& conf);
bool is_owned_by_assent(const std::string& conf);
// Returns the setting with which corosync breaks ties independently of assent, or an empty string.
std::string find_other_tie_breaker(const std::string& conf);
// Returns whether the arbiters in `settings` have votes, so that corosync needs assent's device.
bool needs_quorum_device(const std::string& conf, const Section& settings);

// Returns the configuration of a new cluster with one node.
std::string create_corosync_conf(const std::string& cluster_name, const pb::NodeChange& node);

// Applies the changes to nodes, and adds or removes assent's quorum device to suit the nodes and
// `settings`. It keeps all other lines, and is idempotent.
std::string apply_to_corosync_conf(const std::string& conf, const Changes& changes,
                                   const Section& settings);

}  // namespace assent::ctl::setup
