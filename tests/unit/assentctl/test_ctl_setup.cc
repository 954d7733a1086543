// Tests how the setup commands merge changes, edit the configuration, and select a host's files.
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "settings/syntax.h"
#include "settings/keys.h"
#include "programs/assentctl/setup/connection.h"
#include "programs/assentctl/setup/installation.h"

namespace assent::ctl::setup {
namespace {

pb::SetupChange make_group_change(uint64_t version, const std::string& name,
                                  uint32_t generation = 0, bool is_removed = false) {
    pb::SetupChange change;
    change.set_version(version);
    change.mutable_group()->set_name(name);
    change.mutable_group()->set_generation(generation);
    change.mutable_group()->set_is_removed(is_removed);
    return change;
}

pb::SetupChange make_node_change(uint32_t id, bool is_removed = false) {
    pb::SetupChange change;
    change.mutable_node()->set_id(id);
    change.mutable_node()->set_name("node" + std::to_string(id));
    change.mutable_node()->add_addresses("192.0.2." + std::to_string(id));
    change.mutable_node()->set_is_removed(is_removed);
    return change;
}

Changes list_changes(const std::vector<pb::SetupChange>& changes) {
    return {changes.begin(), changes.end()};
}
std::string make_first_conf() { return create_corosync_conf("shop", make_node_change(1).node()); }

TEST(SetupChanges, EveryOrderOfArrivalGivesTheSameSettings) {
    std::vector changes{make_group_change(1, "jobs"), make_group_change(2, "jobs", 1, true),
                        make_group_change(3, "jobs", 1), make_group_change(9, "jobs"),
                        make_group_change(3, "cache")};
    changes[0].mutable_group()->add_settings("application=attached");
    std::vector<size_t> order{0, 1, 2, 3, 4};
    do {
        Changes known;
        Section settings{{"listen", "::"}};
        for (const size_t i : order)
            if (merge_change(known, changes[i]))
                settings = apply_to_settings(settings, list_changes({changes[i]}));
        ASSERT_EQ(settings, (Section{{"groups", "kv,cache,jobs"},
                                     {"jobs.generation", "1"},
                                     {"listen", "::"}}));
    } while (std::next_permutation(order.begin(), order.end()));
}

TEST(SetupChanges, RefusesChangesThatWouldDamageTheFiles) {
    pb::SetupChange node = make_node_change(2);
    node.mutable_node()->set_name("two\nlines");
    EXPECT_THROW(validate_change(node), Failure);
    EXPECT_THROW(validate_change(make_group_change(1, "a,b")), Failure);
    for (const char* setting : {"generation=7", "user", "port=1", "user=a{"}) {
        pb::SetupChange group = make_group_change(1, "jobs");
        group.mutable_group()->add_settings(setting);
        EXPECT_THROW(validate_change(group), Failure) << setting;
    }
    EXPECT_THROW(apply_to_settings({{"groups", "kv,jobs"}},
                                   list_changes({make_group_change(1, "kv", 1, true)})),
                 Failure);
}

TEST(SetupChanges, QuorumDeviceFollowsTheNumberOfNodesAndOtherLinesAreKept) {
    const Section settings{{"arbiter_1", "third"}};
    const auto edit = [&](const std::string& conf, const std::vector<pb::SetupChange>& changes) {
        return apply_to_corosync_conf(conf, list_changes(changes), settings);
    };
    const std::string one = make_first_conf() + "# a comment {\nsystem {\n\tsched_rr: no\n}\n";
    const std::string two = edit(one, {make_node_change(3)});
    EXPECT_EQ(parse_corosync_conf(two)["quorum.device.model"], "assent");
    const std::string three = edit(two, {make_node_change(2)});
    EXPECT_EQ(parse_corosync_conf(three)["quorum.device.model"], "");
    EXPECT_EQ(three, edit(one, {make_node_change(2), make_node_change(3)}));
    EXPECT_EQ(edit(three, {make_node_change(2, true), make_node_change(3, true)}), one);
    EXPECT_THROW(edit(one + "quorum {\nexpected_votes: 1\n}\n", {make_node_change(2)}), Failure);
}

TEST(SetupToken, ErrorOmitsTheSecret) {
    const std::string secret(32, 'a');
    EXPECT_EQ(parse_token("join-1:" + secret + "@2001:db8::1\r\n").host, "2001:db8::1");
    try {
        parse_token("join-1:" + secret + "a@alpha");
        ADD_FAILURE() << "an odd number of digits was accepted";
    } catch (const Failure& failure) {
        EXPECT_EQ(std::string(failure.what()).find(secret), std::string::npos);
    }
}

TEST(HostFiles, IncludeReferencedKeysWithTheProtectionOfTheirDirectory) {
    namespace fs = std::filesystem;
    std::string root = testing::TempDir() + "host-files-XXXXXX";
    ASSERT_TRUE(::mkdtemp(root.data()));
    const auto write = [&root](const std::string& path, const std::string& contents) {
        fs::create_directories(fs::path(root + path).parent_path());
        std::ofstream(root + path) << contents;
        fs::permissions(root + path, fs::perms(0644));
    };
    write(kEtcdConfPath, "tls_key = /private/server.key\n#tls_certificate = /private/unused\n");
    for (const char* path : {"/private/server.key", "/private/unused", "/etc/assent/agent/state",
                             "/etc/assent/clients.keys", "/etc/assent/clients.keys.replaced-1"})
        write(path, "secret");
    fs::permissions(root + "/private", fs::perms(0700));
    const std::vector<HostFile> files = collect_host_files(root);
    fs::remove_all(root);
    std::vector<std::string> paths;
    for (const HostFile& file : files) paths.push_back(file.path);
    ASSERT_EQ(paths, (std::vector<std::string>{kEtcdConfPath, "/etc/assent/clients.keys",
                                               "/private/server.key"}));
    EXPECT_EQ(files.back().mode, 0600u);
}

}  // namespace
}  // namespace assent::ctl::setup
