// The URLs at which clients on other hosts reach this node.
#pragma once

#include <string>
#include <vector>

#include "etcd/program/config.h"
#include "etcd/replica/cluster_status.h"

namespace assent::etcd {

// Returns the URLs of `cluster.node`. They are taken from `tls_urls` if that is set, and otherwise
// from the listening addresses, in which the node's address in corosync replaces a wildcard.
std::vector<std::string> choose_client_urls(const Config& config, const ClusterStatus& cluster);

}  // namespace assent::etcd
