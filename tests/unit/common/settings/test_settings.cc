// Tests the syntax, the table of keys and the document of the settings.
#include <gtest/gtest.h>
#include <syslog.h>

#include <fstream>
#include <functional>
#include <string>

#include "common/base/failure.h"
#include "common/settings/config.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "tests/support/temporary_directory.h"

namespace assent {
namespace {

// Returns the message of the Failure that the call throws, or an empty string if it succeeds.
std::string failure_message(const std::function<void()>& call) {
    try {
        call();
    } catch (const Failure& f) {
        EXPECT_EQ(f.exit_code(), 78);
        return f.what();
    }
    return "";
}

std::string config_error(const Section& section) {
    return failure_message([&] { parse_config(section); });
}

bool contains_text(const std::string& text, const std::string& part) {
    return text.find(part) != std::string::npos;
}

TEST(Config, ListsAcceptCommasAndBlanks) {
    const auto parse = [](const std::string& separator) {
        const std::string names = "alice" + separator + "@staff" + separator + "key:web";
        return parse_config({{"groups", "kv" + separator + "etcd"},
                             {"kv.status", names},
                             {"kv.read", names},
                             {"kv.write", names},
                             {"etcd.admin", names}});
    };
    const DaemonConfig config = parse(",");
    ASSERT_EQ(config.groups.size(), 2u);
    EXPECT_EQ(config.groups[1].admin, (std::vector<std::string>{"alice", "@staff", "key:web"}));
    for (const char* separator : {" ", ", ", " ,\t"})
        EXPECT_TRUE(parse(separator) == config) << separator;
}

TEST(DaemonConfig, EmptySectionGivesOneGroupWithDefaults) {
    const DaemonConfig config = parse_config({});
    ASSERT_EQ(config.groups.size(), 1u);
    EXPECT_EQ(config.groups[0].name, "kv");
    EXPECT_EQ(config.groups[0].application, ApplicationKind::kv);
    EXPECT_EQ(config.port, 5407);
    EXPECT_EQ(config.client_port, 0);
    EXPECT_TRUE(config.client_tls);
    EXPECT_TRUE(config.tls);
    EXPECT_EQ(config.heartbeat_ms, 100);
    EXPECT_EQ(config.master_timeout_ms, 1000);
    EXPECT_EQ(config.request_timeout_ms, 5000);
    EXPECT_EQ(config.max_write_bytes, 1u << 20);
    EXPECT_EQ(config.ledger_segment_bytes, 64u << 20);
    EXPECT_EQ(config.replication, status::ReplicationMode::automatic);
}

TEST(DaemonConfig, AttachedApplicationsHaveAHigherDefaultWriteLimit) {
    EXPECT_EQ(parse_config({}).max_attached_write_bytes, 2u << 20);
    EXPECT_EQ(parse_config({{"ledger_segment_bytes", "3M"}}).max_attached_write_bytes, 1536u << 10);
    EXPECT_EQ(parse_config({{"max_write_bytes", "1M"}}).max_attached_write_bytes, 1u << 20);
}

TEST(DaemonConfig, ParsesAllKeys) {
    const DaemonConfig config = parse_config({{"groups", "kv\t jobs-2"},
                                              {"port", "6000"},
                                              {"listen", "fd00::7"},
                                              {"client_port", "6001"},
                                              {"heartbeat_ms", "50"},
                                              {"master_timeout_ms", "2000"},
                                              {"request_timeout_ms", "700"},
                                              {"log_level", "debug"},
                                              {"max_write_bytes", "64k"},
                                              {"ledger_segment_bytes", "16M"},
                                              {"ledger_retain_bytes", "32M"},
                                              {"ledger_quota_bytes", "1G"},
                                              {"client_tls", "off"},
                                              {"tls", "off"},
                                              {"kv.read", "alice  @staff key:web"},
                                              {"kv.write", "*"},
                                              {"jobs-2.admin", "key:ops"},
                                              {"replication", "cpg"},
                                              {"kv.priority", "3"},
                                              {"jobs-2.application", "kv"},
                                              {"jobs-2.user", "jobsd"}});
    ASSERT_EQ(config.groups.size(), 2u);
    EXPECT_EQ(config.groups[0].priority, 3u);
    EXPECT_EQ(config.groups[1].name, "jobs-2");
    EXPECT_EQ(config.groups[1].user, "jobsd");
    EXPECT_EQ(config.port, 6000);
    EXPECT_EQ(config.log_level, LOG_DEBUG);
    EXPECT_EQ(config.listen, "fd00::7");
    EXPECT_EQ(config.client_port, 6001);
    EXPECT_FALSE(config.client_tls);
    EXPECT_FALSE(config.tls);
    EXPECT_EQ(config.groups[0].read, (std::vector<std::string>{"alice", "@staff", "key:web"}));
    EXPECT_EQ(config.groups[0].write, std::vector<std::string>{"*"});
    EXPECT_EQ(config.groups[1].admin, std::vector<std::string>{"key:ops"});
    EXPECT_EQ(config.heartbeat_ms, 50);
    EXPECT_EQ(config.master_timeout_ms, 2000);
    EXPECT_EQ(config.request_timeout_ms, 700);
    EXPECT_EQ(config.max_write_bytes, 64u << 10);
    EXPECT_EQ(config.ledger_segment_bytes, 16u << 20);
    EXPECT_EQ(config.ledger_retain_bytes, 32u << 20);
    EXPECT_EQ(config.ledger_quota_bytes, 1u << 30);
    EXPECT_EQ(config.replication, status::ReplicationMode::cpg);
}

TEST(DaemonConfig, StartupWaitIsAtMostTenMinutes) {
    EXPECT_EQ(parse_config({}).startup_wait_ms, 30'000);
    EXPECT_EQ(parse_config({{"startup_wait_ms", "0"}}).startup_wait_ms, 0);
    EXPECT_EQ(parse_config({{"startup_wait_ms", "600000"}}).startup_wait_ms, 600'000);
    for (const char* value : {"600001", "forever"})
        EXPECT_TRUE(contains_text(config_error({{"startup_wait_ms", value}}), "from 0 to 600000"));
}

TEST(DaemonConfig, UnknownKeyErrorSuggestsNearestKey) {
    EXPECT_TRUE(contains_text(config_error({{"prot", "1"}}), "\"prot\"; did you mean port?"));
    EXPECT_TRUE(contains_text(config_error({{"kv.aplication", "kv"}}), "mean kv.application?"));
    EXPECT_TRUE(contains_text(config_error({{"arbiter_1", "a"}}), "did you mean arbiters?"));
    EXPECT_TRUE(config_error({{"something_else", "1"}}).ends_with("\"something_else\""));
}

TEST(DaemonConfig, InvalidValueErrorNamesKeyAndRange) {
    const std::pair<const char*, const char*> bad[] = {
        {"log_level", "loud"},
        {"log_level", "alert"},
        {"port", "0"},
        {"port", "65536"},
        {"port", "-1"},
        {"port", "5407 "},
        {"port", ""},
        {"port", "0x10"},
        {"client_port", "70000"},
        {"heartbeat_ms", "0"},
        {"heartbeat_ms", "1.5"},
        {"heartbeat_ms", "9"},
        {"master_timeout_ms", "99"},
        {"request_timeout_ms", "99999999999999999999"},
        {"max_write_bytes", "2049k"},
        {"max_write_bytes", "M"},
        {"max_write_bytes", "18446744073709551615G"},
        {"ledger_segment_bytes", "1k"},
        {"ledger_retain_bytes", "0"},
        {"ledger_quota_bytes", "1M"},
        {"listen", "ring0"},
        {"listen", ""},
        {"replication", "udp"},
        {"groups", ""},
        {"groups", "kv kv"},
        {"groups", "KV"},
        {"groups", "../etc"},
        {"groups", "version"},
        {"groups", "1kv"},
        {"kv.priority", "1001"},
        {"kv.write", "alice,key:"},
        {"groups", "kv,kv"},
        {"groups", ","},
        {"groups", "_settings"},
        {"groups", "assent-etcd"},
        {"admins", "key:web/2"},
        {"kv.user", "a\n}"},
        {"kv.admin", "key:"},
        {"initial_keys", "keys"},
    };
    for (const auto& [key, value] : bad)
        EXPECT_TRUE(contains_text(config_error({{key, value}}), key + std::string(": invalid")))
            << key << "=" << value;
    EXPECT_TRUE(contains_text(config_error({{"port", "70000"}}), "a number from 1 to 65535"));
    EXPECT_TRUE(
        contains_text(config_error({{"port", "5407 # the port"}}), "a comment needs its own line"));
    EXPECT_TRUE(
        contains_text(config_error({{"groups", "a b c d e f g h i j k l m n o p q"}}), "1 to 16"));
    EXPECT_TRUE(contains_text(config_error({{"groups", "port"}}), "is not reserved"));
    EXPECT_TRUE(contains_text(config_error({{"groups", "health"}}), "is not reserved"));
}

TEST(DaemonConfig, InvalidChoiceErrorListsValidValues) {
    EXPECT_TRUE(contains_text(config_error({{"kv.application", "atached"}}), "kv or attached"));
    EXPECT_TRUE(contains_text(config_error({{"tls", "/etc/assent/links.keys"}}), "on or off"));
}

TEST(DaemonConfig, RejectsContradictoryValues) {
    EXPECT_TRUE(contains_text(config_error({{"heartbeat_ms", "600"}}), "master_timeout_ms (1000)"));
    EXPECT_TRUE(contains_text(config_error({{"client_port", "5407"}}), "must differ"));
    EXPECT_TRUE(contains_text(config_error({{"ledger_segment_bytes", "1M"}}),
                              "at least twice max_write_bytes"));
    EXPECT_TRUE(contains_text(config_error({{"ledger_quota_bytes", "703M"}}),
                              "at least 738197504 (the greater of ledger_retain_bytes"));
}

TEST(DaemonConfig, RequiresQuotaToCoverBacklogLimit) {
    EXPECT_EQ(config_error({{"backlog_limit_bytes", "7744M"}}), "");
    EXPECT_TRUE(contains_text(config_error({{"backlog_limit_bytes", "7745M"}}),
                              "ledger_quota_bytes must be at least"));
}

// Each segment uses a file descriptor, so a ledger with too many segments could not be reopened.
TEST(DaemonConfig, LimitsQuotaToMaximumNumberOfOpenSegments) {
    EXPECT_EQ(config_error({{"ledger_quota_bytes", "512G"}}), "");
    EXPECT_TRUE(contains_text(config_error({{"ledger_quota_bytes", "513G"}}),
                              "raise ledger_segment_bytes"));
    EXPECT_TRUE(contains_text(config_error({{"ledger_quota_bytes", "512G"}, {"groups", "a b"}}),
                              "at most 274877906944"));
    EXPECT_EQ(config_error({{"ledger_quota_bytes", "8192G"}, {"ledger_segment_bytes", "1G"}}), "");
    EXPECT_EQ(config_error(
                  {{"groups", "a b c"}, {"ledger_segment_bytes", "4M"}, {"max_write_bytes", "1M"}}),
              "");
    EXPECT_EQ(config_error(
                  {{"groups", "a b c"}, {"ledger_segment_bytes", "2M"}, {"max_write_bytes", "1M"}}),
              "")
        << "the default quota must be lowered automatically";
}

TEST(DaemonConfig, ReportsSeveralProblemsUpToALimit) {
    const std::string text = config_error({{"port", "x"}, {"heartbeat_ms", "y"}, {"kv.z", "1"}});
    EXPECT_TRUE(contains_text(text, "port"));
    EXPECT_TRUE(contains_text(text, "heartbeat_ms"));
    EXPECT_TRUE(contains_text(text, "kv.z"));
    Section many;
    for (int i = 0; i < 1000; ++i) many["x" + std::to_string(i)] = std::string(10'000, 'y');
    EXPECT_LT(config_error(many).size(), 4096u);
}

TEST(DaemonConfig, RejectsSettingsOfUnlistedGroupUnlessTheyBelongToTheNode) {
    EXPECT_TRUE(contains_text(config_error({{"jobs.user", "x"}}), "jobs is not in groups"));
    EXPECT_EQ(config_error({{"jobs.priority", "1"}}), "");
}

TEST(SettingsTable, EachKeyFindsItsRowAndAcceptsItsDefault) {
    for (const settings::Setting& setting : settings::list_settings()) {
        std::string key(setting.name);
        std::ranges::replace(key, '*', 'x');
        EXPECT_EQ(settings::find_setting(key), &setting) << key;
        if (setting.default_value.empty()) continue;
        const auto valid = settings::validate_setting(key, std::string(setting.default_value));
        EXPECT_TRUE(valid) << valid.error();
    }
    EXPECT_FALSE(settings::find_setting(std::string(300, 'x') + ".read"))
        << "the key would be too long for assent.conf";
}

TEST(SettingsTable, SelectsByScopeAndType) {
    const Section host{{"kv.priority", "1"}, {"tls", "on"}, {"assent-etcd.tls_key", "/k"}},
        cluster{{"kv.read", "a"}};
    Section all{{"unknown", "1"}};
    for (const Section& part : {host, cluster}) all.insert(part.begin(), part.end());
    EXPECT_EQ(settings::select_host_settings(all), host);
    EXPECT_EQ(settings::select_cluster_settings(all), cluster);
    EXPECT_EQ(settings::list_files(all, settings::Type::key_file), std::vector<std::string>{"/k"});
}

TEST(ConfFileParser, UsesSameKeyNamesAsCmap) {
    const Section all = parse_corosync_conf(
        "# first\n"
        "totem {\n\tversion: 2\n}\n"
        "assent{\r\n"
        "    groups:  kv jobs \t\n"
        "    # listen: 1.2.3.4\n"
        "    listen: fd00::7\n"
        "    kv: {\n"
        "        application: kv\n"
        "    }\n"
        "}\n"
        "quorum {\n provider: corosync_votequorum\n}\n"
        "nodelist {\n node {\n nodeid: 1\n }\n node {\n nodeid: 7\n }\n}\n"
        "assent {\n port: 6000\n}");
    EXPECT_EQ(section_of(all, "nodelist"),
              (Section{{"node.0.nodeid", "1"}, {"node.1.nodeid", "7"}}));
    EXPECT_EQ(all.at("quorum.provider"), "corosync_votequorum");
    EXPECT_EQ(section_of(all, "assent"), (Section{{"groups", "kv jobs"},
                                                  {"listen", "fd00::7"},
                                                  {"kv.application", "kv"},
                                                  {"port", "6000"}}));
    EXPECT_TRUE(parse_corosync_conf("").empty());
    EXPECT_TRUE(parse_corosync_conf("assent {\n}\n").empty());
}

// `corosync -t` 3.1.7 rejects the same inputs.
TEST(ConfFileParser, ReportsSyntaxErrorsWithLineNumber) {
    const std::pair<std::string, const char*> bad[] = {
        {"assent {\n port: 1\n} # x\n", "line 3: \"}\" must be on a line of its own"},
        {"assent { port: 1\n}\n", "line 1: \"{\" must be the last character"},
        {"assent {\n port\n}\n", "line 2: expected"},
        {"{\n port: 1\n}\n", "line 1: the section has no name"},
        {"assent {\n port: 1\n", "line 2: the \"assent\" section is not closed"},
        {"}\n", "line 1: \"}\" does not close any section"},
        {"assent {\n a b: c\n}\n", "line 2: invalid key"},
        {"assent {\n # " + std::string(600, 'x') + "\n}\n", "line 2: the line is longer than"},
        {"assent {\n kv {\n } }\n", "line 3: \"}\" must be on a line"},
    };
    for (const auto& [text, expected] : bad) {
        const std::string error_message =
            failure_message([&, t = text] { parse_corosync_conf(t); });
        EXPECT_TRUE(contains_text(error_message, expected)) << error_message;
    }
}

TEST(ConfFileParser, LimitsNestingDepthAndLengths) {
    std::string deep;
    for (int i = 0; i < 100'000; ++i) deep += "a {\n";
    EXPECT_NE(failure_message([&] { parse_corosync_conf(deep); }), "");
    std::string long_path;
    for (int i = 0; i < 10; ++i) long_path += std::string(60, 'a') + " {\n";
    EXPECT_TRUE(
        contains_text(failure_message([&] { parse_corosync_conf(long_path); }), "longer than 255"));
    EXPECT_TRUE(
        contains_text(failure_message([&] { parse_corosync_conf(std::string(5u << 20, '\n')); }),
                      "larger than"));
}

TEST(AssentConf, RejectsOtherSectionsAndRepeatedKeys) {
    const auto error = [](const std::string& text) {
        return failure_message([&] { parse_assent_conf(text, "a.conf"); });
    };
    EXPECT_TRUE(parse_assent_conf("# nothing\n", "a.conf").empty());
    EXPECT_TRUE(contains_text(error("groups: kv\n"), "a.conf: the key \"groups\" is outside"));
    EXPECT_TRUE(
        contains_text(error("quorum {\ntwo_node: 1\n}\n"), "\"quorum.two_node\" is outside"));
    EXPECT_TRUE(contains_text(error("assent {\nport: 1\n"), "a.conf, line 2"));
    EXPECT_TRUE(contains_text(error("assent {\nport: 1\nport: 2\n}"), "port is repeated"));
}

TEST(AssentConf, OnlyAMissingFileCountsAsEmpty) {
    EXPECT_TRUE(read_assent_conf("/no/such/assent.conf").empty());
    for (const char* path : {"/", "/dev/zero"})
        EXPECT_TRUE(contains_text(failure_message([&] { read_assent_conf(path); }), "regular file"))
            << path;
}

TEST(AssentConf, FormattingKeepsEveryValue) {
    EXPECT_EQ(format_assent_conf({{"groups", "kv,jobs"}, {"kv.read", "a"}, {"port", "1"}}),
              "assent {\n    groups: kv,jobs\n    port: 1\n    kv {\n        read: a\n    }\n}\n");
    const Section values{{"assent.read", std::string(600, 'x')},
                         {"assent-etcd.listen", ""},
                         {"assent-etcd.a.b.c", "# a: {"},
                         {"assent-etcd.a.d", "}"},
                         {"assent-gateway.listen", "::"}};
    EXPECT_EQ(parse_assent_conf(format_assent_conf(values), "a.conf"), values);
}

TEST(Config, ParsesAndValidatesArbiters) {
    const DaemonConfig config = parse_config(
        {{"arbiters", "one.example,10.0.0.2:99 [fd00::3]"}, {"arbiter_votes", "last_man"}});
    EXPECT_EQ(config.arbiters,
              (std::vector<std::string>{"one.example", "10.0.0.2:99", "[fd00::3]"}));
    EXPECT_TRUE(config.last_man_standing);
    EXPECT_EQ(config.quorum_group, "kv");
    for (const char* bad :
         {"a:0", "a:70000", "a:b", "fd00::3", "[fd00::3", "[x]:1", "a,a", "a,b,c,d,e,f"})
        EXPECT_NE(config_error({{"arbiters", bad}}), "") << bad;
    EXPECT_NE(config_error({{"arbiter_votes", "2"}}), "");
    EXPECT_NE(config_error({{"quorum_group", "jobs"}}), "");
}

pb::ClusterSettings make_document() {
    pb::ClusterSettings document;
    document.set_version(10);
    settings::set_values(document, {{"groups", "kv jobs"}, {"kv.read", "key:web"}});
    settings::add_key(document, "web/2", std::string(16, '\n'), 1);
    document.add_nodes()->set_id(2);
    document.mutable_nodes(0)->add_addresses("192.0.2.2");
    return document;
}

TEST(SettingsDocument, RejectsWhatCouldDamageANodeOrItsFiles) {
    using Document = pb::ClusterSettings;
    settings::validate_document(make_document());
    void (*const changes[])(
        Document&) = {[](Document& d) {
                          settings::set_values(d, {{"port", "1"}});
                      },
                      [](Document& d) {
                          settings::set_values(d, {{"later", "1"}});
                      },
                      [](Document& d) {
                          settings::set_values(d, {{"groups", ""}});
                      },
                      [](Document& d) { *d.add_values() = d.values(0); },
                      [](Document& d) { *d.add_keys() = d.keys(0); },
                      [](Document& d) { d.mutable_keys(0)->set_name("*"); },
                      [](Document& d) { d.mutable_keys(0)->set_name("a,root"); },
                      [](Document& d) { d.mutable_keys(0)->set_secret("short"); },
                      [](Document& d) { settings::add_key(d, "team/web", d.keys(0).secret(), 0); },
                      [](Document& d) { d.add_generations()->set_group("../etc"); },
                      [](Document& d) { d.mutable_nodes(0)->set_id(0); },
                      [](Document& d) { d.mutable_nodes(0)->clear_addresses(); },
                      [](Document& d) { d.mutable_nodes(0)->set_name("two\nlines"); },
                      [](Document& d) { d.mutable_nodes(0)->add_addresses("a{"); },
                      [](Document& d) {
                          d.add_new_groups(std::string(settings::kMaxDocumentBytes, 'a'));
                      }};
    for (const auto& change : changes) {
        Document document = make_document();
        EXPECT_NE(failure_message([&] { change(document), settings::validate_document(document); }),
                  "")
            << "change " << &change - changes;
    }
}

TEST(SealedFile, DetectsEveryFlippedBitAndEveryTruncation) {
    const std::string sealed = settings::seal_message(make_document());
    pb::ClusterSettings read;
    ASSERT_TRUE(settings::unseal_message(sealed, read));
    EXPECT_EQ(read.SerializeAsString(), make_document().SerializeAsString());
    const test::TemporaryDirectory directory;
    const std::string path = directory.path() + "/settings.copy";
    for (size_t bit = 0; bit < 8 * sealed.size(); ++bit) {
        std::string damaged = sealed;
        damaged[bit / 8] = char(damaged[bit / 8] ^ (1 << bit % 8));
        EXPECT_FALSE(settings::unseal_message(damaged, read)) << bit;
        std::ofstream(path) << damaged;
        EXPECT_NO_THROW(settings::refuse_unknown_format(path)) << bit;
        EXPECT_FALSE(settings::unseal_message(sealed.substr(0, bit / 8), read)) << bit;
    }
    EXPECT_FALSE(*settings::read_sealed_file("/no/such/file", read));
    EXPECT_FALSE(settings::read_sealed_file("/", read));
}

}  // namespace
}  // namespace assent
