// The settings of assent-etcd. src/common/settings/keys.cc has their defaults. See assent-etcd(8).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/settings/syntax.h"
#include "etcd/program/endpoint.h"
#include "etcd/rpc/network.h"
#include "etcd/store/validation.h"

namespace assent::etcd {

// Each field without a comment corresponds to the key with the same name.
struct Config {
    std::string group, socket, directory, other_daemons_key;
    std::string tls_certificate, tls_key, tls_client_ca, tls_min_version, tls_max_version;
    std::vector<std::string> other_daemons, local_users, tls_client_names, tls_urls;
    std::vector<Endpoint> listen, tls_listen, metrics_listen;
    std::vector<Network> trusted_networks;
    int64_t timeout_ms = 0, grpc_timeout_ms = 0, watch_progress_ms = 0;
    int64_t quota_bytes = 0, history_retention_s = 0, max_request_bytes = 0, max_txn_ops = 0;
    // True if the settings come from the cluster, whose changes of the access rules then apply.
    bool follows_cluster = false;
};

// Converts settings that are valid according to settings::validate_settings().
Config convert_settings(const Section& settings);
// Converts the settings, and checks that they are consistent and suit this host. Throws Failure
// with the exit code kExitConfig, whose message names `source`.
Config check_settings(const Section& settings, const std::string& source);

}  // namespace assent::etcd
