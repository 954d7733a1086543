#include <gtest/gtest.h>
#include <syslog.h>

#include <functional>
#include <string>

#include "base/failure.h"
#include "settings/syntax.h"
#include "settings/keys.h"
#include "settings/config.h"
#include "programs/assentd/conf_check.h"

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
    EXPECT_EQ(config.client_keys, "/etc/assent/clients.keys");
    EXPECT_TRUE(config.tls);
    EXPECT_EQ(config.tls_keys, "");
    EXPECT_EQ(config.lease_ms, 300);
    EXPECT_EQ(config.heartbeat_ms, 100);
    EXPECT_EQ(config.master_timeout_ms, 1000);
    EXPECT_EQ(config.request_timeout_ms, 5000);
    EXPECT_EQ(config.max_write_bytes, 1u << 20);
    EXPECT_EQ(config.ledger_segment_bytes, 64u << 20);
    EXPECT_EQ(config.ack_transport, AckTransport::automatic);
    EXPECT_EQ(config.replication, ReplicationMode::automatic);
    EXPECT_TRUE(config.warnings.empty());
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
                                              {"lease_ms", "400"},
                                              {"heartbeat_ms", "50"},
                                              {"master_timeout_ms", "2000"},
                                              {"request_timeout_ms", "700"},
                                              {"remove_voter_after_ms", "5000"},
                                              {"log_level", "debug"},
                                              {"max_write_bytes", "64k"},
                                              {"ledger_segment_bytes", "16M"},
                                              {"ledger_retain_bytes", "32M"},
                                              {"ledger_quota_bytes", "1G"},
                                              {"client_keys", "off"},
                                              {"tls", "/etc/assent/links.keys"},
                                              {"kv.read", "alice  @staff key:web"},
                                              {"kv.write", "*"},
                                              {"jobs-2.admin", "key:ops"},
                                              {"ack_transport", "cpg"},
                                              {"replication", "cpg"},
                                              {"kv.priority", "3"},
                                              {"jobs-2.application", "kv"},
                                              {"jobs-2.user", "jobsd"}});
    ASSERT_EQ(config.groups.size(), 2u);
    EXPECT_EQ(config.groups[0].priority, 3u);
    EXPECT_EQ(config.groups[1].name, "jobs-2");
    EXPECT_EQ(config.groups[1].user, "jobsd");
    EXPECT_EQ(config.port, 6000);
    EXPECT_EQ(config.remove_voter_after_ms, 5000);
    EXPECT_EQ(config.log_level, LOG_DEBUG);
    EXPECT_EQ(config.listen, "fd00::7");
    EXPECT_EQ(config.client_port, 6001);
    EXPECT_EQ(config.client_keys, "");
    EXPECT_TRUE(config.tls);
    EXPECT_EQ(config.tls_keys, "/etc/assent/links.keys");
    EXPECT_EQ(config.groups[0].read, (std::vector<std::string>{"alice", "@staff", "key:web"}));
    EXPECT_EQ(config.groups[0].write, std::vector<std::string>{"*"});
    EXPECT_EQ(config.groups[1].admin, std::vector<std::string>{"key:ops"});
    EXPECT_EQ(config.lease_ms, 400);
    EXPECT_EQ(config.heartbeat_ms, 50);
    EXPECT_EQ(config.master_timeout_ms, 2000);
    EXPECT_EQ(config.request_timeout_ms, 700);
    EXPECT_EQ(config.max_write_bytes, 64u << 10);
    EXPECT_EQ(config.ledger_segment_bytes, 16u << 20);
    EXPECT_EQ(config.ledger_retain_bytes, 32u << 20);
    EXPECT_EQ(config.ledger_quota_bytes, 1u << 30);
    EXPECT_EQ(config.ack_transport, AckTransport::cpg);
    EXPECT_EQ(config.replication, ReplicationMode::cpg);
}

TEST(DaemonConfig, StartupWaitIsNumberOrForever) {
    EXPECT_EQ(parse_config({}).startup_wait_ms, 30'000);
    EXPECT_EQ(parse_config({{"startup_wait_ms", "0"}}).startup_wait_ms, 0);
    EXPECT_EQ(parse_config({{"startup_wait_ms", "forever"}}).startup_wait_ms, std::nullopt);
    EXPECT_TRUE(contains_text(config_error({{"startup_wait_ms", "never"}}), "forever or"));
}

TEST(DaemonConfig, RenamedKeyErrorNamesSuccessor) {
    EXPECT_TRUE(contains_text(config_error({{"ack_path", "cpg"}}), "with ack_transport"));
    EXPECT_TRUE(
        contains_text(config_error({{"shrink_after_ms", "1"}}), "with remove_voter_after_ms"));
}

TEST(DaemonConfig, UnknownKeyErrorSuggestsNearestKey) {
    EXPECT_TRUE(
        contains_text(config_error({{"prot", "1"}}), "\"assent.prot\"; did you mean port?"));
    EXPECT_TRUE(contains_text(config_error({{"kv.aplication", "kv"}}),
                              "\"assent.kv.aplication\"; did you mean application?"));
    EXPECT_TRUE(contains_text(config_error({{"ack_timeout", "1"}}), "\"assent.ack_timeout\""));
    EXPECT_FALSE(contains_text(config_error({{"something_else", "1"}}), "did you mean"));
    EXPECT_TRUE(
        contains_text(config_error({{"side_channel.port", "1"}}), "\"assent.side_channel.port\""));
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
        {"lease_ms", "60001"},
        {"lease_ms", "1.5"},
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
        {"ack_transport", "tcp"},
        {"replication", "tcp"},
        {"groups", ""},
        {"groups", "kv kv"},
        {"groups", "KV"},
        {"groups", "../etc"},
        {"groups", "version"},
        {"groups", "1kv"},
        {"kv.priority", "1001"},
        {"kv.user", "a b"},
        {"kv.read", ""},
        {"kv.write", ","},
        {"kv.write", "alice,key:"},
        {"groups", "kv,kv"},
        {"groups", ","},
        {"kv.admin", "key:"},
        {"client_keys", "keys"},
    };
    for (const auto& [key, value] : bad)
        EXPECT_TRUE(contains_text(config_error({{key, value}}), std::string("assent.") + key + ":"))
            << key << "=" << value;
    EXPECT_TRUE(contains_text(config_error({{"port", "70000"}}), "a number from 1 to 65535"));
    EXPECT_TRUE(contains_text(config_error({{"port", "5407 # the port"}}),
                              "a comment must be on a line of its own"));
    EXPECT_TRUE(
        contains_text(config_error({{"groups", "a b c d e f g h i j k l m n o p q"}}), "1 to 16"));
    EXPECT_TRUE(
        contains_text(config_error({{"groups", "port"}}), "reserved for a configuration key"));
}

TEST(DaemonConfig, InvalidChoiceErrorListsValidValues) {
    EXPECT_TRUE(contains_text(config_error({{"kv.application", "atached"}}), "kv or attached"));
    EXPECT_TRUE(contains_text(config_error({{"tls", "psk"}}), "on, off or an absolute path"));
}

TEST(DaemonConfig, RejectsContradictoryValues) {
    EXPECT_TRUE(contains_text(config_error({{"lease_ms", "1000"}}),
                              "must be greater than assent.lease_ms (1000)"));
    EXPECT_TRUE(
        contains_text(config_error({{"lease_ms", "150"}}), "at least twice assent.heartbeat_ms"));
    EXPECT_EQ(config_error({{"lease_ms", "0"}}), "");
    EXPECT_TRUE(contains_text(config_error({{"heartbeat_ms", "600"}, {"lease_ms", "0"}}),
                              "assent.master_timeout_ms (1000)"));
    EXPECT_TRUE(contains_text(config_error({{"client_port", "5407"}}), "must be different"));
    EXPECT_TRUE(contains_text(config_error({{"ledger_segment_bytes", "1M"}}),
                              "at least twice assent.max_write_bytes"));
    EXPECT_TRUE(contains_text(config_error({{"ledger_quota_bytes", "703M"}}),
                              "at least 738197504 (ledger_retain_bytes plus six segments"));
}

// Each segment uses a file descriptor, so a ledger with too many segments could not be reopened.
TEST(DaemonConfig, LimitsQuotaToMaximumNumberOfOpenSegments) {
    EXPECT_EQ(config_error({{"ledger_quota_bytes", "512G"}}), "");
    EXPECT_TRUE(contains_text(config_error({{"ledger_quota_bytes", "513G"}}),
                              "raise assent.ledger_segment_bytes"));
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
    const std::string text = config_error({{"port", "x"}, {"lease_ms", "y"}, {"kv.z", "1"}});
    EXPECT_TRUE(contains_text(text, "assent.port"));
    EXPECT_TRUE(contains_text(text, "assent.lease_ms"));
    EXPECT_TRUE(contains_text(text, "assent.kv.z"));
    Section many;
    for (int i = 0; i < 1000; ++i) many["x" + std::to_string(i)] = std::string(10'000, 'y');
    EXPECT_LT(config_error(many).size(), 4096u);
}

TEST(DaemonConfig, WarnsAboutSectionOfUnlistedGroup) {
    const DaemonConfig config =
        parse_config({{"groups", "kv"}, {"jobs.application", "attached"}, {"jobs.user", "x"}});
    ASSERT_EQ(config.warnings.size(), 1u);
    EXPECT_TRUE(contains_text(config.warnings[0], "'jobs' is not in assent.groups"));
    EXPECT_EQ(config.groups.size(), 1u);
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

// corosync accepts all of these inputs, so assentd would silently use its defaults.
TEST(ConfFileParser, RejectsMisspelledOrMisplacedAssentSection) {
    const std::pair<std::string, const char*> bad[] = {
        {"Assent {\n}\n", "line 1: unknown section \"Assent\""},
        {"totem {\n}\nasent {\n}\n", "line 3: unknown section \"asent\""},
        {"totem {\n assent {\n  port: 1\n }\n}\n",
         "line 2: the \"assent\" section is inside \"totem\""},
        {"logging {\n logger_subsys {\n  ASSENT {\n  }\n }\n}\n",
         "line 3: the \"ASSENT\" section is inside"},
    };
    for (const auto& [text, expected] : bad) {
        const std::string error_message =
            failure_message([&, t = text] { parse_corosync_conf(t); });
        EXPECT_TRUE(contains_text(error_message, expected)) << error_message;
    }
    // A group may be named "assent", and corosync's own sections are not mistaken for typos.
    EXPECT_EQ(parse_corosync_conf("assent {\n assent {\n  priority: 1\n }\n}\n").size(), 1u);
    for (const char* known : {"totem", "nodelist", "quorum", "logging", "system", "resources",
                              "uidgid", "nozzle", "event"})
        EXPECT_EQ(failure_message([&] { parse_corosync_conf(std::string(known) + " {\n}\n"); }), "")
            << known;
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

TEST(AssentConf, RejectsAnythingButTheSectionAssent) {
    const auto error = [](const std::string& text) {
        return failure_message([&] { parse_assent_conf(text, "a.conf"); });
    };
    EXPECT_TRUE(parse_assent_conf("# nothing\n", "a.conf").empty());
    EXPECT_TRUE(contains_text(error("groups: kv\n"), "a.conf: the key \"groups\" is outside"));
    EXPECT_TRUE(
        contains_text(error("quorum {\ntwo_node: 1\n}\n"), "\"quorum.two_node\" is outside"));
    EXPECT_TRUE(contains_text(error("assent {\nport: 1\n"), "a.conf, line 2"));
    EXPECT_TRUE(contains_text(error(std::string(1, '\0')), "null byte"));
    EXPECT_TRUE(contains_text(error(std::string(kMaxAssentConfBytes + 1, '\n')), "larger than"));
}

TEST(AssentConf, OnlyAMissingFileCountsAsEmpty) {
    EXPECT_TRUE(read_assent_conf("/no/such/assent.conf").empty());
    for (const char* path : {"/", "/dev/zero"})
        EXPECT_TRUE(contains_text(failure_message([&] { read_assent_conf(path); }), "regular file"))
            << path;
}

TEST(AssentConf, IsFormattedWithCommasAndNestedSections) {
    EXPECT_EQ(format_assent_conf(
                  {{"groups", "kv  jobs"}, {"kv.read", "a, b"}, {"kv.user", "c"}, {"port", "1"}}),
              "assent {\n    groups: kv,jobs\n    port: 1\n    kv {\n        read: a,b\n        "
              "user: c\n    }\n}\n");
}

TEST(AssentConf, ConflictsWithCorosyncConfOnlyIfTheSettingsDiffer) {
    const Section settings = {{"groups", "kv,jobs"}, {"max_write_bytes", "2M"}};
    const auto error = [&](const Section& other) {
        return failure_message([&] { require_no_conflict(settings, "a.conf", other); });
    };
    EXPECT_EQ(error({}), "");
    EXPECT_EQ(error({{"groups", "kv jobs"}, {"max_write_bytes", "2048k"}, {"arbiter_1", "off"}}),
              "");
    EXPECT_TRUE(contains_text(error({{"groups", "kv jobs"}, {"port", "1"}}),
                              "differ in max_write_bytes, port."));
}

TEST(ConfCheck, StaleKeyWarningIncludesRemovalCommand) {
    const Section file = {{"groups", "jobs"}, {"port", "1"}};
    Section running = file;
    EXPECT_TRUE(check_stale_keys(file, running).empty());
    EXPECT_FALSE(has_unloaded_changes(file, running));
    running["lease_ms"] = "500";
    running["port"] = "2";
    const Section before = running;
    const std::vector<std::string> stale = check_stale_keys(file, running);
    ASSERT_EQ(stale.size(), 1u);
    EXPECT_TRUE(contains_text(stale[0], "corosync-cmapctl -d assent.lease_ms")) << stale[0];
    EXPECT_EQ(running, before) << "other nodes may be using the stale key";
    EXPECT_TRUE(has_unloaded_changes(file, running));
    EXPECT_TRUE(has_unloaded_changes(file, {}));
}

TEST(ConfCheck, IgnoresStaleKeyThatWouldPreventStartup) {
    const Section file = {{"groups", "jobs"}};
    Section running = {{"groups", "jobs"},
                       {"lease_msec", "500"},
                       {"lease_ms", "5 s"},
                       {"jobs.priority", "high"}};
    const Section before = running;
    const std::vector<std::string> stale = check_stale_keys(file, running);
    ASSERT_EQ(stale.size(), 3u);
    for (const std::string& s : stale)
        EXPECT_TRUE(contains_text(s, "assentd ignores the key")) << s;
    EXPECT_EQ(running, file);
    for (int i = 0; i < 100; ++i) running["x" + std::to_string(i)] = "y";
    EXPECT_EQ(check_stale_keys(file, running).size(), 8u);
    EXPECT_EQ(running, file);
    // The stale key is valid by itself, but conflicts with the other keys.
    const Section moved = {{"arbiter_1", "b"}, {"arbiter_2", "c"}};
    running = {{"arbiter_1", "b"}, {"arbiter_2", "c"}, {"arbiter_3", "c"}};
    check_stale_keys(moved, running);
    EXPECT_EQ(running, moved);
    // The stale keys are valid only in combination.
    running = {{"groups", "jobs"},
               {"lease_ms", "2000"},
               {"master_timeout_ms", "5000"},
               {"typo", "1"}};
    check_stale_keys(file, running);
    EXPECT_EQ(running,
              (Section{{"groups", "jobs"}, {"lease_ms", "2000"}, {"master_timeout_ms", "5000"}}));
}

TEST(ConfCheck, WarnsAboutUnknownApplicationUser) {
    EXPECT_TRUE(describe_unknown_users(parse_config({{"kv.user", "root"}}).groups).empty());
    const std::vector<std::string> unknown =
        describe_unknown_users(parse_config({{"kv.user", "no-such-user-here"}}).groups);
    ASSERT_EQ(unknown.size(), 1u);
    EXPECT_TRUE(contains_text(unknown[0], "user no-such-user-here does not exist")) << unknown[0];
}

TEST(Config, ParsesAndValidatesArbiters) {
    const DaemonConfig config = parse_config({{"arbiter_1", "one.example"},
                                              {"arbiter_2", "10.0.0.2:99"},
                                              {"arbiter_3", "[fd00::3]"},
                                              {"arbiter_votes", "last_man"}});
    EXPECT_EQ(config.arbiters,
              (std::vector<std::string>{"one.example", "10.0.0.2:99", "[fd00::3]"}));
    EXPECT_TRUE(config.last_man_standing);
    EXPECT_EQ(config.quorum_group, "kv");
    EXPECT_TRUE(config.warnings.empty());
    EXPECT_EQ(parse_config({{"arbiter_1", "a"}, {"arbiter_2", "off"}}).arbiters,
              std::vector<std::string>{"a"});
    EXPECT_EQ(parse_config({{"arbiter_1", "a"}, {"arbiter_2", "b"}}).warnings.size(), 1u);
    for (const char* bad :
         {"", "a b", "a:0", "a:70000", "a:b", "fd00::3", "[fd00::3", "[x]:1", "a,b"})
        EXPECT_THROW(parse_config({{"arbiter_1", bad}}), Failure) << bad;
    EXPECT_THROW(parse_config({{"arbiter_1", "a"}, {"arbiter_2", "a"}}), Failure);
    EXPECT_THROW(parse_config({{"arbiter_votes", "2"}}), Failure);
    EXPECT_THROW(parse_config({{"quorum_group", "jobs"}}), Failure);
}

}  // namespace
}  // namespace assent
