// The configuration file of assent-etcd. See assent-etcd(8).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "etcd/rpc/network.h"
#include "etcd/store/validation.h"
#include "programs/etcd/endpoint.h"

namespace assent::etcd {

inline constexpr char kDefaultConfigPath[] = "/etc/assent-etcd/assent-etcd.conf";

// A [node ID] section, which describes how to learn that a node is powered off. Exactly one of
// `agent` and `pacemaker` is set.
struct FenceConfig {
    uint32_t node = 0;
    // The endpoints that are probed. Each combines one of `addresses` with `port`.
    std::vector<Endpoint> endpoints;
    std::string agent;
    // The agent's input, in order. It may contain passwords.
    std::vector<std::pair<std::string, std::string>> parameters;
    // The node's name in Pacemaker.
    std::string pacemaker;
};

// Each field except `fences` corresponds to the key with the same name in [assent-etcd].
struct Config {
    std::string group = "etcd";
    std::string socket = "/run/assent/assentd.sock";
    std::vector<std::string> other_daemons;
    std::string other_daemons_key;
    std::string directory = "/var/lib/assent-etcd/db";
    // The timeout of JSON calls. Patroni waits for only a third of its retry_timeout.
    int64_t timeout_ms = 1200;
    int64_t grpc_timeout_ms = 7000;
    int64_t quota_bytes = int64_t{2} << 30;
    int64_t history_retention_s = 3600;
    int64_t watch_progress_ms = 5000;
    int64_t fence_delay_ms = 3000;
    std::vector<std::string> leader_keys = {"*/leader"};
    std::vector<Endpoint> listen = {*Endpoint::parse(kDefaultEndpoint)};
    std::vector<std::string> local_users = {"root", "postgres"};
    std::vector<Network> trusted_networks;
    std::vector<Endpoint> metrics_listen;
    int64_t max_request_bytes = int64_t(RequestLimits().max_bytes);
    int64_t max_txn_ops = RequestLimits().max_txn_operations;
    std::vector<Endpoint> tls_listen;
    std::string tls_certificate;
    std::string tls_key;
    std::string tls_client_ca;
    std::vector<std::string> tls_client_names;
    std::vector<std::string> tls_urls;
    std::vector<FenceConfig> fences;
};

// Both functions validate the configuration, and throw Failure with the exit code kExitConfig.
Config parse_config(std::string_view text);
Config read_config(const std::string& path);

}  // namespace assent::etcd
