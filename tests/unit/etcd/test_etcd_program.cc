// Tests the configuration and the listening sockets of assent-etcd.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/base/failure.h"
#include "etcd/program/client_urls.h"
#include "etcd/program/config.h"

namespace assent::etcd {
namespace {

using Strings = std::vector<std::string>;

// `lines` are the contents of the section assent-etcd.
Config parse_lines(const std::string& lines) {
    return check_settings(parse_assent_conf("assent-etcd {\n" + lines + "\n}\n", "a.conf"),
                          "a.conf");
}

Strings to_strings(const std::vector<Endpoint>& endpoints) {
    Strings result;
    for (const Endpoint& endpoint : endpoints) result.push_back(endpoint.to_string());
    return result;
}

// Returns the message of the configuration error that `action` throws.
template <typename Action> std::string config_error(Action action) {
    try {
        action();
    } catch (const Failure& failure) {
        EXPECT_EQ(failure.exit_code(), kExitConfig);
        return failure.what();
    }
    return "no error";
}

testing::AssertionResult contains(const std::string& text, const std::string& part) {
    if (text.find(part) != text.npos) return testing::AssertionSuccess();
    return testing::AssertionFailure() << "'" << text << "' does not contain '" << part << "'";
}

// Returns a socket that is bound to a free loopback port but does not listen.
Fd bind_free_port() {
    Fd socket(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const Endpoint any = *Endpoint::from_address("127.0.0.1", 0);
    EXPECT_EQ(::bind(socket.get(), any.data(), any.size()), 0);
    return socket;
}

TEST(EtcdConfig, DefaultsSuitPatroniOnThisHost) {
    const Config config = parse_lines("");
    EXPECT_EQ(config.group, "etcd");
    EXPECT_EQ(config.directory, "/var/lib/assent-etcd/db");
    EXPECT_EQ(to_strings(config.listen), Strings{"127.0.0.1:2379"});
    EXPECT_EQ(config.local_users, (Strings{"root", "postgres"}));
    EXPECT_EQ(config.max_request_bytes, 1536 << 10);
    EXPECT_TRUE(config.tls_listen.empty());
}

TEST(EtcdConfig, ConvertsListsAndSizes) {
    const Config config = parse_lines(
        "local_users: root 4711, postgres\nlisten: 127.0.0.1:1,[::1]:2\nquota_bytes: 8G");
    EXPECT_EQ(config.local_users, (Strings{"root", "4711", "postgres"}));
    EXPECT_EQ(to_strings(config.listen), (Strings{"127.0.0.1:1", "[::1]:2"}));
    EXPECT_EQ(config.quota_bytes, int64_t{8} << 30);
}

TEST(EtcdConfig, ErrorsNameTheProblem) {
    const std::pair<std::string, std::string> cases[] = {
        {"lisen: x", "did you mean assent-etcd.listen?"},
        {"listen: 0.0.0.0:2379", "loopback"},
        {"tls_listen: 127.0.0.1:2379", "occurs twice"},
        {"listen: localhost:2379", "an IP address and a port"},
        {"listen: 127.0.0.1:65536", "an IP address and a port"},
        {"listen:", "neither listen nor tls_listen"},
        {"tls_listen: 0.0.0.0:2379", "tls_certificate"},
        {"trusted_networks: 192.0.2.0/33", "a network"},
        {"max_request_bytes: 1G", "from 1024 to 33554432"},
        {"tls_listen: 0.0.0.0:1\ntls_client_names: *", "needs tls_client_ca"},
        {"tls_min_version: 1.1", "1.2"},
        {"tls_min_version: 1.3\ntls_max_version: 1.2", "higher than tls_max_version"},
        {"timeout_ms: 5s", "from 1 to 65535"},
        {"quota_bytes: 9999999999999G", "a number from 1"},
        {"other_daemons: 192.0.2.1:5408", "other_daemons_key"},
    };
    for (const auto& entry : cases)
        EXPECT_TRUE(contains(config_error([&] { parse_lines(entry.first); }), entry.second));
}

TEST(EtcdConfig, NetworkContainsOnlyItsOwnAddresses) {
    const Network v4 = *Network::parse("192.0.2.0/25"), v6 = *Network::parse("2001:db8::1");
    EXPECT_TRUE(v4.contains("192.0.2.127") && v6.contains("2001:db8::1"));
    EXPECT_FALSE(v4.contains("192.0.2.128") || v4.contains("2001:db8::1") || v4.contains(""));
    EXPECT_FALSE(v6.contains("2001:db8::2"));
}

TEST(EtcdClientUrls, EachNodeFindsItsOwnInASharedConfiguration) {
    ClusterStatus cluster;
    cluster.node = 2;
    cluster.members = {{1, "alpha", "192.0.2.1"}, {2, "beta", "2001:db8::2"}};
    const auto choose = [&cluster](const std::string& lines) {
        return choose_client_urls(parse_lines("tls_certificate: /c\ntls_key: /k\n" + lines),
                                  cluster);
    };
    EXPECT_EQ(choose(""), Strings{});
    EXPECT_EQ(choose("tls_listen: [::]:7"), Strings{"https://[2001:db8::2]:7"});
    EXPECT_EQ(choose("tls_listen: 198.51.100.2:7"), Strings{"https://198.51.100.2:7"});
    EXPECT_EQ(choose("tls_urls: https://beta.example:7 https://alpha:7"),
              Strings{"https://beta.example:7"});
    EXPECT_EQ(choose("tls_urls: https://one:7 https://two:7"), Strings{"https://two:7"});
}

TEST(EtcdListeners, UsesAnInheritedSocketOnlyForAConfiguredEndpoint) {
    std::vector<Fd> inherited;
    inherited.push_back(bind_free_port());
    const int descriptor = inherited[0].get();
    const Endpoint endpoint = *Endpoint::of_socket(descriptor);
    std::vector<Fd> listeners = open_listeners({endpoint}, std::move(inherited));
    ASSERT_EQ(listeners.size(), 1u);
    EXPECT_EQ(listeners[0].get(), descriptor);
    EXPECT_TRUE(::fcntl(descriptor, F_GETFL) & O_NONBLOCK);
    EXPECT_TRUE(contains(config_error([&] { open_listeners({}, std::move(listeners)); }),
                         endpoint.to_string()));
}

}  // namespace
}  // namespace assent::etcd
