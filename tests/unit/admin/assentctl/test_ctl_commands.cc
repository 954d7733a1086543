// Tests the subcommands of assentctl against a fake daemon: their requests, output and exit codes.
#include <fcntl.h>
#include <unistd.h>
#include <nlohmann/json.hpp>

#include "admin/assentctl/commands/watch.h"
#include "admin/assentctl/lock/once_per.h"
#include "admin/plans/facts.h"
#include "common/base/fd.h"
#include "common/codec/kv_requests.h"
#include "ctl_support.h"
#include "proto/kv.pb.h"

namespace assent::ctl {
namespace {

struct CtlCommands : ::testing::Test {
    FakeDaemon daemon;
    std::string& input = daemon.input;

    Printout run(std::vector<std::string> words) { return daemon.run(std::move(words)); }
    pb::KvWrite last_write() {
        pb::KvWrite write;
        EXPECT_TRUE(write.ParseFromString(daemon.requests.back().write().data()));
        return write;
    }
    void queue_answer(const pb::KvAnswer& answer) {
        daemon.queue_reply(pb::DONE, "", 0, answer.SerializeAsString());
    }
};

TEST_F(CtlCommands, PutSendsKeyAndValue) {
    daemon.queue_reply(pb::DONE, "", 12);
    Printout output = run({"put", "k", "v"});
    EXPECT_EQ(output.out, "done: index 12, epoch 3\n");
    EXPECT_EQ(last_write().put().key(), "k");
    EXPECT_EQ(last_write().put().value(), "v");
}

TEST_F(CtlCommands, PutKeepsKeyAndValueVerbatim) {
    daemon.queue_reply(pb::DONE, "", 12);
    daemon.repeat_last = true;
    for (const char* text : {"[[]]", "[[11]]", "[a,b]", "[]", "get", "status", "members", "", "{}",
                             "a,b", "a b", "x=y", "\"q\"", "'a'", "%%"}) {
        EXPECT_EQ(run({"put", text, text}).code, ExitCode::done);
        EXPECT_EQ(last_write().put().key(), text);
        EXPECT_EQ(last_write().put().value(), text);
    }
    EXPECT_EQ(run({"put", "--", "-k", "--value"}).code, ExitCode::done);
    EXPECT_EQ(last_write().put().key(), "-k");
    EXPECT_EQ(last_write().put().value(), "--value");
}

TEST_F(CtlCommands, SkipNamesItsCheckAndAcceptsBareForce) {
    daemon.queue_reply(pb::NEEDS_FORCE, "no application has stopped there");
    const Printout output = run({"-o", "json", "repair", "skip", "812.1"});
    EXPECT_EQ(output.code, ExitCode::needs_force);
    EXPECT_EQ(Json::parse(output.out)["error"]["checks"][0]["name"], "not-stopped-there");
    EXPECT_FALSE(daemon.requests.back().skip().force());
    daemon.queue_reply(pb::DONE, "skipped");
    EXPECT_EQ(run({"repair", "skip", "--force", "812.1"}).out, "done: skipped\n");
    EXPECT_TRUE(daemon.requests.back().skip().force());
    EXPECT_EQ(daemon.requests.back().skip().index(), 812u);
    EXPECT_EQ(daemon.requests.back().skip().step(), 1u);
}

TEST_F(CtlCommands, DryRunDoesNotAcceptLoss) {
    daemon.queue_reply(pb::NEEDS_FORCE, "index 7 is lost");
    daemon.queue_reply(pb::DONE, "the settings have no loss");
    const Printout output = run({"repair", "accept-loss", "--dry-run", "--yes"});
    EXPECT_EQ(output.code, ExitCode::done);
    EXPECT_TRUE(output.out.ends_with("In group kv: index 7 is lost\n")) << output.out;
    ASSERT_EQ(daemon.requests.size(), 2u);
    for (const pb::Request& request : daemon.requests)
        EXPECT_FALSE(request.accept_loss().is_confirmed());
}

TEST_F(CtlCommands, AcceptLossReportsSettingsThatCannotBeExamined) {
    for (const pb::Code code : {pb::NEEDS_FORCE, pb::BUSY, pb::DONE}) daemon.queue_reply(code);
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "Repeat the command for the settings",
                        run({"repair", "accept-loss", "--yes"}).out);
}

TEST_F(CtlCommands, AdministrativeCommandsExplainMistakesWithoutWriting) {
    // The settings have no quorum, and node 2 has a newer copy.
    daemon.repeat_last = true;
    daemon.handlers.push_back([](const pb::Request& request) {
        EXPECT_FALSE(request.has_write());
        pb::LocalSettings local;
        local.set_has_secrets(true);
        pb::HostState state;
        state.set_settings_version(9);
        pb::Hosts hosts;
        hosts.add_hosts()->set_node(2);
        hosts.mutable_hosts(0)->set_state(state.SerializeAsString());
        pb::Reply reply;
        if (request.has_read()) reply.set_code(pb::TIMED_OUT);
        if (request.has_accept_loss()) reply.set_code(pb::NEEDS_FORCE);
        reply.set_result(request.has_settings() ? local.SerializeAsString()
                                                : hosts.SerializeAsString());
        return reply;
    });
    const std::pair<const char*, std::vector<std::string>> cases[] = {
        {"may be outdated", {"config", "get"}},
        {"belongs to a single host", {"config", "get", "port"}},
        {"expected KEY=VALUE", {"-s", "/socket", "config", "set"}},
        {"typo", {"-s", "/socket", "config", "set", "--unset", "typo"}},
        {"/missing", {"key", "add", "web", "--secret-file", "/missing"}},
        {"keys on node 2 are newer", {"repair", "accept-loss", "--dry-run"}},
        {"no group with data", {"-g", "_settings", "backup", "/missing"}},
        {"add --no-settings", {"-s", "alpha:1", "backup", "/missing"}},
        {"on that node", {"-s", "alpha:1", "backup", "--quarantined", "/missing"}},
        {"a single address", {"-s", "alpha:1,beta:1", "restore", "/missing"}}};
    for (const auto& [expected, words] : cases) {
        const Printout output = run(words);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, expected, output.out + output.err);
    }
}

TEST_F(CtlCommands, OncePerSelectsOneCallerForEachInterval) {
    std::optional<std::string> stored;
    const auto send = [&stored](pb::Request request) {
        pb::KvWrite write;
        EXPECT_TRUE(write.ParseFromString(request.write().data()));
        pb::KvResult result;
        if (stored ==
            (write.cas().has_old_value() ? std::optional(write.cas().old_value()) : std::nullopt)) {
            stored = write.cas().new_value();
        } else {
            result.set_status(pb::KV_COMPARE_FAILED);
            result.set_current(stored.value());
        }
        pb::Reply reply;
        reply.set_result(result.SerializeAsString());
        return reply;
    };
    const auto outcome = [&](int64_t now_s, uint64_t token) -> std::string {
        const std::optional<Output> output = try_acquire_interval("job", 60, send, now_s, token);
        if (!output) return "runs";
        const Printout printed = render(*output, Context());
        return std::to_string(int(printed.code)) + printed.out + printed.err;
    };
    EXPECT_EQ(outcome(6001, 1), "runs");
    EXPECT_EQ(outcome(6001, 1), "runs") << "a retry after an unknown outcome";
    EXPECT_EQ(outcome(6000, 2), "0");
    EXPECT_EQ(outcome(6059, 3), "0");
    EXPECT_EQ(outcome(6060, 4), "runs") << "less than a full interval after the previous run";
    EXPECT_EQ(outcome(6000, 5), "0") << "a host whose clock is slightly behind";
    EXPECT_NE(outcome(600, 6).find("Check the clocks"), std::string::npos);
    stored = "junk";
    EXPECT_TRUE(outcome(6120, 7).starts_with("65"));
}

TEST_F(CtlCommands, PutFromStandardInput) {
    input = std::string("a\0-\n", 4);
    daemon.queue_reply(pb::DONE, "", 12);
    EXPECT_EQ(run({"put", "k", "-"}).code, ExitCode::done);
    EXPECT_EQ(last_write().put().value(), input);
}

TEST_F(CtlCommands, GetPrintsValueOrReportsMissingKey) {
    pb::KvAnswer answer;
    answer.set_value("v");
    answer.set_index(7);
    queue_answer(answer);
    EXPECT_EQ(run({"get", "k"}).out, "v\n");
    EXPECT_EQ(daemon.requests.back().read().level(), pb::LEVEL_LINEARIZABLE);
    answer.set_value("\xff");
    queue_answer(answer);
    EXPECT_EQ(run({"get", "--raw", "k"}).out, "\xff");
    queue_answer(answer);
    EXPECT_EQ(run({"get", "-o", "json", "k"}).out,
              "{\"schema\":1,\"key\":\"k\",\"value_b64\":\"/w==\",\"index\":7}\n");
    answer.Clear();
    answer.set_status(pb::KV_NOT_FOUND);
    queue_answer(answer);
    Printout output = run({"-o", "json", "get", "k", "--level", "local"});
    EXPECT_EQ(daemon.requests.back().read().level(), pb::LEVEL_LOCAL);
    EXPECT_EQ(static_cast<int>(output.code), 105);
    EXPECT_EQ(Json::parse(output.out)["error"]["cause"], "not_found");
    EXPECT_EQ(output.err, "assentctl: no such key: \"k\"\n");
}

// A fixture that queues scan pages in the format of the key-value application.
struct CtlScan : CtlCommands {
    void queue_page(const std::string& key, uint64_t scan, bool more) {
        pb::KvAnswer page;
        page.set_index(7);
        page.set_more(more);
        page.set_scan(scan);
        page.add_entries()->set_key(key);
        queue_answer(page);
    }
    void queue_discarded_scan() {
        pb::KvAnswer answer;
        answer.set_status(pb::KV_SCAN_EXPIRED);
        queue_answer(answer);
    }
    pb::KvScan scan_request(size_t n) {
        pb::KvQuery query;
        EXPECT_TRUE(query.ParseFromString(daemon.requests.at(n).read().query()));
        return query.scan();
    }
};

TEST_F(CtlScan, RequestsSuccessivePages) {
    queue_page("a", 99, true);
    queue_page("b", 0, false);
    Json json = Json::parse(run({"-o", "json", "scan", "x", "--limit", "5"}).out);
    EXPECT_EQ(json["index"], 7);
    EXPECT_EQ(json["entries"].size(), 2u);
    EXPECT_TRUE(scan_request(0).has_scan());
    EXPECT_EQ(scan_request(1).prefix(), "x");
    EXPECT_EQ(scan_request(1).start_after(), "a");
    EXPECT_EQ(scan_request(1).limit(), 4u);
    EXPECT_EQ(scan_request(1).scan(), 99u);
}

TEST_F(CtlScan, EscapesKeys) {
    queue_page("a\n", 0, false);
    EXPECT_EQ(run({"scan"}).out, "a\\n\t\n");
    queue_page("\xff", 0, false);
    EXPECT_EQ(run({"scan", "-o", "json", "--keys-only"}).out,
              R"({"schema":1,"index":7,"position":"8-0-0-0-0-0-0-0z",)"
              R"("entries":[{"key_b64":"/w=="}]})"
              "\n");
    queue_answer({});
    EXPECT_EQ(run({"scan", "-o", "json"}).out,
              R"({"schema":1,"index":0,"position":"1-0-0-0-0-0-0-0z","entries":[]})"
              "\n");
}

TEST_F(CtlScan, RestartsWhenScanIsDiscarded) {
    queue_page("a", 99, true);
    queue_discarded_scan();
    queue_page("b", 100, true);
    queue_page("c", 0, false);
    Printout output = run({"scan"});
    EXPECT_EQ(output.code, ExitCode::done);
    EXPECT_EQ(output.out, "b\t\nc\t\n");
    EXPECT_FALSE(scan_request(2).has_start_after());
    EXPECT_EQ(scan_request(2).scan(), 0u);
}

TEST_F(CtlScan, PrintsNothingIfIncomplete) {
    queue_page("a", 99, true);
    daemon.queue_reply(pb::NO_MAJORITY, "who knows");
    Printout output = run({"scan"});
    EXPECT_EQ(output.code, ExitCode::no_majority);
    EXPECT_EQ(output.out, "");
    queue_discarded_scan();
    daemon.repeat_last = true;
    output = run({"scan"});
    EXPECT_EQ(output.code, ExitCode::busy);
    EXPECT_EQ(output.out, "");
}

TEST_F(CtlScan, RejectsDaemonWithoutConsistentScans) {
    queue_page("a", 0, true);
    Printout output = run({"scan"});
    EXPECT_EQ(output.code, ExitCode::error);
    EXPECT_EQ(output.out, "");
}

TEST_F(CtlCommands, CasReportsSuccessAndFailedComparison) {
    daemon.queue_reply(pb::DONE, "", 12);
    EXPECT_EQ(run({"cas", "k", "1", "2"}).code, ExitCode::done);
    EXPECT_EQ(last_write().cas().old_value(), "1");
    EXPECT_EQ(last_write().cas().new_value(), "2");
    pb::KvResult failed;
    failed.set_status(pb::KV_COMPARE_FAILED);
    failed.set_current("3");
    daemon.queue_reply(pb::DONE, "", 13, failed.SerializeAsString());
    Printout output = run({"-o", "json", "cas", "--create", "k", "2"});
    EXPECT_FALSE(last_write().cas().has_old_value());
    EXPECT_EQ(static_cast<int>(output.code), 108);
    Json json = Json::parse(output.out);
    EXPECT_EQ(json["outcome"], "refused");
    EXPECT_EQ(json["index"], 13);
    EXPECT_EQ(json["current"], "3");
    EXPECT_NE(output.err.find("the key \"k\" already exists with the value \"3\""),
              std::string::npos)
        << output.err;
    daemon.queue_reply(pb::DONE, "", 14);
    EXPECT_EQ(run({"cas", "--delete", "k", "3"}).code, ExitCode::done);
    EXPECT_FALSE(last_write().cas().has_new_value());
}

TEST_F(CtlCommands, OutcomeMapsRepliesToExitCodes) {
    daemon.queue_reply(pb::DONE, "", 12);
    Printout output = run({"debug", "outcome", "12-89abcdef01234567", "4"});
    EXPECT_EQ(output.out, "confirmed: index 12, epoch 3\n");
    EXPECT_EQ(daemon.requests.back().outcome().client().random(), 0x89abcdef01234567u);
    EXPECT_EQ(daemon.requests.back().outcome().sequence(), 4u);
    daemon.queue_reply(pb::CANCELLED, "its place was filled");
    EXPECT_EQ(static_cast<int>(run({"debug", "outcome", "12-89abcdef01234567", "4"}).code), 109);
    daemon.handlers.push_back([](const pb::Request& request) {
        // The reply identifies the write.
        pb::Reply reply;
        reply.set_code(pb::UNKNOWN);
        *reply.mutable_client() = request.outcome().client();
        reply.set_sequence(request.outcome().sequence());
        return reply;
    });
    output = run({"-o", "json", "debug", "outcome", "12-89abcdef01234567", "4"});
    EXPECT_EQ(static_cast<int>(output.code), 112);
    EXPECT_EQ(Json::parse(output.out)["sequence"], 4);
    EXPECT_EQ(static_cast<int>(run({"debug", "outcome", "nonsense", "4"}).code), 64);
}

// A failed request reveals nothing about the write. A caller that assumed that the write had failed
// would apply it twice.
TEST_F(CtlCommands, FailedOutcomeRequestReportsUnknown) {
    for (const pb::Code code : {pb::NO_MAJORITY, pb::NO_MASTER, pb::TIMED_OUT}) {
        daemon.queue_reply(code, "the outcome could not be asked for");
        const Printout output = run({"-o", "json", "debug", "outcome", "12-89abcdef01234567", "4"});
        EXPECT_EQ(static_cast<int>(output.code), code);
        EXPECT_EQ(Json::parse(output.out)["outcome"], "unknown");
    }
}

TEST_F(CtlCommands, ConfirmedWriteWithDiscardedResultReportsUnknown) {
    daemon.handlers.push_back([](const pb::Request&) {
        pb::Reply reply;
        reply.set_index(12);
        reply.set_no_result(true);
        return reply;
    });
    daemon.handlers.push_back([](const pb::Request&) {
        pb::Reply reply;
        reply.set_json(R"({"application":{"kind":"kv"}})");
        return reply;
    });
    const Printout output = run({"debug", "outcome", "12-89abcdef01234567", "4"});
    EXPECT_EQ(static_cast<int>(output.code), 112);
    EXPECT_EQ(output.out, "");
}

TEST_F(CtlCommands, MoveMaster) {
    status::Status state;
    state.master = 3;
    daemon.queue_json(to_json(state));
    daemon.queue_reply(pb::DONE);
    EXPECT_EQ(Json::parse(run({"-o", "json", "master", "move", "3"}).out)["changed"], false);
    state.master = 1;
    daemon.queue_json(to_json(state));
    daemon.queue_reply(pb::DONE);
    EXPECT_EQ(run({"master", "move", "3"}).out, "done: mastership handed over to node 3\n");
    EXPECT_EQ(daemon.requests.at(3).move_master().node(), 3u);
    daemon.queue_reply(pb::OTHER_ERROR, "that node cannot take it");
    EXPECT_EQ(run({"master", "move"}).code, ExitCode::error);
}

TEST_F(CtlCommands, OpaqueWriteAndRead) {
    input = "any bytes";
    daemon.queue_reply(pb::DONE, "", 12, "its result");
    EXPECT_EQ(run({"write"}).out, "its result");
    EXPECT_EQ(daemon.requests.back().write().data(), input);
    daemon.queue_reply(pb::DONE, "", 12, "its answer");
    EXPECT_EQ(run({"read"}).out, "its answer");
    EXPECT_EQ(daemon.requests.back().read().query(), input);
}

TEST_F(CtlCommands, RejectsResponseOfOtherApplication) {
    daemon.queue_reply(pb::DONE, "", 0, "\xff\xff");
    EXPECT_EQ(run({"get", "k"}).code, ExitCode::error);
    daemon.queue_reply(pb::DONE, "", 12, "\xff\xff");
    EXPECT_EQ(run({"cas", "k", "1", "2"}).code, ExitCode::unknown);
}

TEST(CtlWatch, OneLineForEachChange) {
    pb::KeyChange change;
    change.set_index(12);
    change.set_key("a");
    EXPECT_EQ(format_key_change(change, {.position = "p"}), "p\t12\tdel\ta\n");
    change.set_value("1\t2");
    change.set_version(7);
    EXPECT_EQ(format_key_change(change, {}), "12\tput\ta\t1\\t2\n");
    EXPECT_EQ(format_key_change(change, {.is_json = true}),
              R"({"schema":1,"index":12,"write":"put","key":"a","value":"1\t2","version":7})"
              "\n");
}

TEST(CtlWatch, PrintsRawWrites) {
    EXPECT_EQ(format_raw_write(12, "insert", {}), "12\tinsert\n");
    EXPECT_EQ(format_raw_write(12, "\xff", {.is_json = true}),
              "{\"schema\":1,\"index\":12,\"data_b64\":\"/w==\"}\n");
}

TEST(CtlInput, ReadsToEndWithinSizeAndTimeLimits) {
    int ends[2];
    ASSERT_EQ(::pipe2(ends, O_CLOEXEC), 0);
    Fd in(ends[0]), out(ends[1]);
    ASSERT_EQ(::write(out.get(), "abc", 3), 3);
    const auto code_of = [&in](TimePoint deadline, size_t max_bytes) {
        try {
            read_all(in.get(), deadline, max_bytes);
            return ExitCode::done;
        } catch (const Failure& failure) {
            return ExitCode(failure.exit_code());
        }
    };
    EXPECT_EQ(code_of(Clock::now(), 100), ExitCode::timed_out);
    EXPECT_EQ(code_of(Clock::now() + std::chrono::seconds(10), 2), ExitCode::bad_data);
    ASSERT_EQ(::write(out.get(), "abc", 3), 3);
    out.reset();
    EXPECT_EQ(read_all(in.get(), Clock::now() + std::chrono::seconds(10), 3), "abc");
}

}  // namespace
}  // namespace assent::ctl
