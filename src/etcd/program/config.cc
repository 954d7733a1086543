#include "etcd/program/config.h"

#include <fmt/format.h>
#include <unistd.h>

#include <set>

#include "common/settings/config.h"
#include "common/settings/keys.h"

namespace assent::etcd {

Config convert_settings(const Section& section) {
    const settings::Values values(section, "assent-etcd.");
    Config config;
    for (const auto& [key, field] : {std::pair("group", &config.group),
                                     {"socket", &config.socket},
                                     {"directory", &config.directory},
                                     {"other_daemons_key", &config.other_daemons_key},
                                     {"tls_certificate", &config.tls_certificate},
                                     {"tls_key", &config.tls_key},
                                     {"tls_client_ca", &config.tls_client_ca},
                                     {"tls_min_version", &config.tls_min_version},
                                     {"tls_max_version", &config.tls_max_version}})
        *field = values.text(key);
    for (const auto& [key, field] : {std::pair("other_daemons", &config.other_daemons),
                                     {"local_users", &config.local_users},
                                     {"tls_client_names", &config.tls_client_names},
                                     {"tls_urls", &config.tls_urls}})
        *field = values.list(key);
    for (const auto& [key, field] : {std::pair("timeout_ms", &config.timeout_ms),
                                     {"grpc_timeout_ms", &config.grpc_timeout_ms},
                                     {"watch_progress_ms", &config.watch_progress_ms},
                                     {"quota_bytes", &config.quota_bytes},
                                     {"history_retention_s", &config.history_retention_s},
                                     {"max_request_bytes", &config.max_request_bytes},
                                     {"max_txn_ops", &config.max_txn_ops}})
        *field = values.number(key);
    for (const auto& [key, field] : {std::pair("listen", &config.listen),
                                     {"tls_listen", &config.tls_listen},
                                     {"metrics_listen", &config.metrics_listen}})
        for (const std::string& item : values.list(key))
            field->push_back(Endpoint::parse(item).value());
    for (const std::string& item : values.list("trusted_networks"))
        config.trusted_networks.push_back(Network::parse(item).value());
    return config;
}

Config check_settings(const Section& section, const std::string& source) {
    parse_config(section, source);
    Config config = convert_settings(section);
    std::vector<std::string> problems;
    const auto require = [&problems](bool condition, const std::string& rule) {
        if (!condition) problems.push_back(rule);
    };
    for (const Endpoint& endpoint : config.listen)
        require(
            endpoint.is_loopback() || !config.trusted_networks.empty(),
            fmt::format("listen accepts only loopback addresses, because it has no TLS; move {} "
                        "to tls_listen, or set trusted_networks",
                        endpoint.to_string()));
    std::set<std::string> addresses;
    for (const auto* endpoints : {&config.listen, &config.tls_listen, &config.metrics_listen})
        for (const Endpoint& endpoint : *endpoints)
            require(addresses.insert(endpoint.to_string()).second,
                    fmt::format("{} occurs twice in listen, tls_listen and metrics_listen; to use "
                                "TLS on the default address, add the line 'listen:'",
                                endpoint.to_string()));
    require(config.tls_listen.empty() ||
                !(config.tls_certificate.empty() || config.tls_key.empty()),
            "tls_listen needs tls_certificate and tls_key");
    require(config.tls_client_names.empty() || config.tls_listen.empty() ||
                !config.tls_client_ca.empty(),
            "tls_client_names needs tls_client_ca");
    require(config.tls_min_version <= config.tls_max_version,
            "tls_min_version must not be higher than tls_max_version");
    require(!config.listen.empty() || !config.tls_listen.empty(),
            "neither listen nor tls_listen has an address");
    require(config.other_daemons.empty() || ::access(config.other_daemons_key.c_str(), F_OK) == 0,
            "other_daemons needs the file other_daemons_key");
    settings::reject_problems(std::move(problems), source);
    return config;
}

}  // namespace assent::etcd
