#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>

#include "daemon/assentd/host_reports.h"

namespace assent {
namespace {

struct HostsTest : ::testing::Test {
    std::string conf = ::testing::TempDir() + "hosts." + std::to_string(::getpid()) + ".conf";
    std::string assent_conf = conf + ".assent";
    std::vector<std::pair<uint32_t, pb::Host>> sent;
    HostReports hosts{NodeId(1), conf, assent_conf,
                      [this](NodeId to, const pb::Host& own) { sent.emplace_back(to.value, own); }};

    void write_conf(const std::string& text) {
        // Remove the file first, so that the change is detected regardless of the timestamp
        // resolution.
        std::remove(conf.c_str());
        const std::string next = conf + ".next";
        std::ofstream(next) << text;
        std::rename(next.c_str(), conf.c_str());
        hosts.refresh({}, {});
    }
    pb::Host own() const { return hosts.current_reports().hosts(0); }
    ~HostsTest() override {
        std::remove(conf.c_str());
        std::remove(assent_conf.c_str());
    }
};

TEST_F(HostsTest, DigestsIgnoreFormattingAndPerNodeKeys) {
    write_conf("totem {\n token: 1000\n}\nlogging {\n debug: on\n}\n");
    const pb::Host before = own();
    ASSERT_EQ(before.config_digests_size(), 4);
    write_conf("# the same\ntotem {\n    token:   1000\n}\nlogging {\n}\n");
    EXPECT_EQ(own().SerializeAsString(), before.SerializeAsString());
    write_conf("totem {\n token: 1000\n}\nquorum {\n two_node: 1\n}\n");
    EXPECT_EQ(own().config_digests(0), before.config_digests(0));
    EXPECT_NE(own().config_digests(2), before.config_digests(2));
    write_conf("totem {\n");
    EXPECT_EQ(own().config_digests_size(), 0);
}

TEST_F(HostsTest, DigestOfAssentConfCoversOnlyTheKeysThatMustBeEqual) {
    write_conf("totem {\n token: 1000\n}\n");
    const uint32_t without_file = own().config_digests(3);
    const auto digest_of = [this](const std::string& lines) {
        std::ofstream(assent_conf) << "assent {\n" + lines + "}\n";
        hosts.refresh({}, {});
        return own().config_digests(3);
    };
    EXPECT_EQ(digest_of("listen: 10.0.0.1\nport: 5407\nheartbeat_ms: 200\n"), without_file);
    EXPECT_NE(digest_of("port: 5500\n"), without_file);
    EXPECT_NE(digest_of("tls: off\n"), without_file);
}

TEST_F(HostsTest, SendsReportToNewConnectionsAndAtEachRefresh) {
    hosts.on_connections({NodeId(2)});
    hosts.on_connections({NodeId(2), NodeId(3)});
    ASSERT_EQ(sent.size(), 2u);
    EXPECT_EQ(sent[1].first, 3u);
    write_conf("totem {\n token: 1000\n}\n");
    ASSERT_EQ(sent.size(), 4u);
    EXPECT_EQ(sent[3].second.config_digests_size(), 4);
    hosts.refresh({}, {});
    EXPECT_EQ(sent.size(), 6u);
}

TEST_F(HostsTest, ListsOnlyConnectedHosts) {
    pb::Host other;
    // The node ID must be taken from the connection, not from the report.
    other.set_node(9);
    other.set_version("2");
    hosts.on_report(NodeId(2), other.SerializeAsString());
    EXPECT_EQ(hosts.current_reports().hosts_size(), 1);
    hosts.on_connections({NodeId(2)});
    ASSERT_EQ(hosts.current_reports().hosts_size(), 2);
    EXPECT_EQ(hosts.current_reports().hosts(1).node(), 2u);
    other.set_version(std::string(100, 'x'));
    hosts.on_report(NodeId(2), other.SerializeAsString());
    hosts.on_report(NodeId(2), "\xff\xff");
    EXPECT_EQ(hosts.current_reports().hosts(1).version(), "2");
    hosts.on_connections({});
    EXPECT_EQ(hosts.current_reports().hosts_size(), 1);
}

TEST_F(HostsTest, DetectsRemovalFromNodelistWithoutLinkZero) {
    write_conf("nodelist {\n node {\n nodeid: 2\n ring1_addr: 10.0.0.2\n }\n}\n");
    EXPECT_FALSE(hosts.is_in_conf_file());
}

TEST_F(HostsTest, TreatsIdGeneratedFromNameAsPossiblyOwn) {
    write_conf(
        "totem {\n transport: udpu\n}\nnodelist {\n node {\n ring0_addr: 10.0.0.2\n }\n"
        " node {\n ring0_addr: birch\n }\n}\n");
    EXPECT_TRUE(hosts.is_in_conf_file());
}

}  // namespace
}  // namespace assent
