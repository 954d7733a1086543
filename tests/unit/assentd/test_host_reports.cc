#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>

#include "base/crc32c.h"
#include "programs/assentd/host_reports.h"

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
        hosts.refresh();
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
    const auto assent = [this](const std::string& lines) {
        write_conf("assent {\n" + lines + "}\n");
        return own().config_digests(3);
    };
    EXPECT_EQ(assent("listen: 10.0.0.1\nlease_ms: 200\nkv {\npriority: 10\n}\n"),
              assent("listen: 10.0.0.2\nlease_ms: 200\n"))
        << "per-node keys may differ between nodes";
    EXPECT_NE(assent("lease_ms: 200\n"), assent("lease_ms: 300\n"));
}

TEST_F(HostsTest, ListSeparatorsDoNotChangeTheDigest) {
    const auto digest_of = [this](const std::string& groups, const std::string& readers) {
        write_conf("assent {\ngroups: " + groups + "\nkv {\nread: " + readers + "\n}\n}\n");
        return own().config_digests(3);
    };
    const uint32_t sent_by_0_9_0 = crc32c(std::string_view("groups:kv etcd\nkv.read:a b\n"));
    EXPECT_EQ(digest_of("kv,etcd", "a,b"), sent_by_0_9_0);
    EXPECT_EQ(digest_of("kv,  etcd", "a b"), sent_by_0_9_0);
    EXPECT_NE(digest_of("etcd,kv", "a,b"), sent_by_0_9_0)
        << "the first group is the default quorum_group";
}

TEST_F(HostsTest, DigestIsTheSameForEitherFile) {
    write_conf("totem {\n}\nassent {\ngroups: kv etcd\n}\n");
    const uint32_t in_corosync_conf = own().config_digests(3);
    write_conf("totem {\n}\n");
    EXPECT_NE(own().config_digests(3), in_corosync_conf);
    std::ofstream(assent_conf) << "assent {\ngroups: kv,etcd\nlisten: 10.0.0.1\n}\n";
    hosts.refresh();
    EXPECT_EQ(own().config_digests(3), in_corosync_conf);
}

TEST_F(HostsTest, SendsReportToNewConnectionsAndAfterFileChange) {
    hosts.on_connections({NodeId(2)});
    hosts.on_connections({NodeId(2), NodeId(3)});
    ASSERT_EQ(sent.size(), 2u);
    EXPECT_EQ(sent[1].first, 3u);
    write_conf("totem {\n}\n");
    ASSERT_EQ(sent.size(), 4u);
    EXPECT_EQ(sent[3].second.config_digests_size(), 4);
    hosts.refresh();
    EXPECT_EQ(sent.size(), 4u);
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
