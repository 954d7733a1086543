// Tests the encoding of bytes in assentctl, and its output formats.
#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include "admin/assentctl/commands/report.h"
#include "admin/assentctl/output/output.h"
#include "admin/assentctl/output/status_text.h"
#include "common/text/encoding.h"
#include "ctl_support.h"

namespace assent::ctl {
namespace {

using namespace std::string_literals;

TEST(CtlEncoding, Utf8) {
    for (const auto& good : {""s, "a"s, "\0"s, "ä€😀"s, "\xef\xbf\xbf"s, "\xf4\x8f\xbf\xbf"s})
        EXPECT_TRUE(is_utf8(good));
    for (const auto& bad : {"\x80"s, "\xc0\x80"s, "\xc3"s, "\xed\xa0\x80"s, "\xe0\x80\x80"s,
                            "\xf4\x90\x80\x80"s, "\xff"s, "\xf0\x80\x80\x80"s, "a\xe2\x82"s}) {
        EXPECT_FALSE(is_utf8(bad)) << escape_text(bad);
    }
}

TEST(CtlEncoding, Base64) {
    EXPECT_EQ(encode_base64(""), "");
    EXPECT_EQ(encode_base64("f"), "Zg==");
    EXPECT_EQ(encode_base64("fo"), "Zm8=");
    EXPECT_EQ(encode_base64("foo"), "Zm9v");
    EXPECT_EQ(encode_base64("\xff\xfe\xfd\xfc"), "//79/A==");
}

TEST(CtlEncoding, OneLine) {
    EXPECT_EQ(escape_text("ä b"), "ä b");
    EXPECT_EQ(escape_text("a\tb\nc\\d\x1b[31m\x7f\xff\xc2\x9b"),
              "a\\tb\\nc\\\\d\\x1b[31m\\x7f\\xff\\xc2\\x9b");
}

TEST(CtlEncoding, ClientId) {
    ClientIdParts client{12, 0x89abcdef01234567};
    EXPECT_EQ(format_client_id(client), "12-89abcdef01234567");
    EXPECT_EQ(parse_client_id("12-89abcdef01234567"), client);
    EXPECT_EQ(format_client_id({0, 1}), "0-0000000000000001");
    for (const char* bad :
         {"", "-", "12-", "12-89abcdef0123456", "12-89abcdef012345678", "x-89abcdef01234567",
          "-89abcdef01234567", "12-89abcdef0123456g", "+1-89abcdef01234567", "12 89abcdef01234567",
          "99999999999999999999-89abcdef01234567"}) {
        EXPECT_FALSE(parse_client_id(bad)) << bad;
    }
}

pb::Reply reply(pb::Code code, const std::string& reason, uint64_t index, uint64_t random) {
    pb::Reply r;
    r.set_code(code);
    r.set_reason(reason);
    r.set_index(index);
    r.set_epoch(index ? 3 : 0);
    if (random == 0) return r;
    r.mutable_client()->set_creation_index(12);
    r.mutable_client()->set_random(random);
    r.set_sequence(1);
    return r;
}

// Returns what the command prints if `response` is the reply to its request.
Printout print_reply(const pb::Reply& response, std::vector<std::string> words) {
    FakeDaemon daemon;
    daemon.handlers.push_back([&response](const pb::Request&) { return response; });
    return daemon.run(std::move(words));
}

Printout print_json_reply(const std::string& json, std::vector<std::string> words) {
    pb::Reply response;
    response.set_json(json);
    return print_reply(response, std::move(words));
}

TEST(CtlOutput, Write) {
    const std::vector<std::string> text{"del", "k"}, json{"-o", "json", "del", "k"};
    const pb::Reply done = reply(pb::DONE, "", 12, 0x89abcdef01234567);
    Printout result = print_reply(done, text);
    EXPECT_EQ(result.out, "done: index 12, epoch 3\n");
    EXPECT_EQ(result.err, "");
    EXPECT_EQ(result.code, ExitCode::done);
    EXPECT_EQ(print_reply(done, json).out,
              R"({"schema":1,"outcome":"confirmed","changed":true,"index":12,"epoch":3,)"
              R"("client":"12-89abcdef01234567","sequence":1,"reason":""})"
              "\n");

    const pb::Reply unknown =
        reply(pb::UNKNOWN, "it may or may not be confirmed", 0, 0x89abcdef01234567);
    result = print_reply(unknown, {"-s", "/tmp/a socket", "-g", "jobs", "del", "k"});
    EXPECT_EQ(result.code, ExitCode::unknown);
    EXPECT_EQ(result.out, "");
    EXPECT_EQ(result.err,
              "assentctl: outcome unknown: it may or may not be confirmed\n  To find out, run: "
              "assentctl -s '/tmp/a socket' -g jobs debug outcome 12-89abcdef01234567 1\n");
    EXPECT_EQ(Json::parse(print_reply(unknown, json).out)["outcome"], "unknown");

    pb::Reply refused = reply(pb::NO_MAJORITY, "no quorum", 0, 0);
    refused.set_cause(ASSENT_CAUSE_NOT_QUORATE);
    result = print_reply(refused, json);
    EXPECT_EQ(
        result.out,
        R"({"schema":1,"outcome":"refused","changed":false,"index":null,"epoch":null,"client":null,)"
        R"("sequence":null,"reason":"no quorum","error":{"code":106,"cause":"not_quorate",)"
        R"("message":"no quorum","advice":"Run 'assentctl status' to see which nodes are )"
        R"(missing","checks":[]}})"
        "\n");
    EXPECT_EQ(result.err,
              "assentctl: no majority: no quorum\n  Nothing was written. Run "
              "'assentctl status' to see which nodes are missing\n");
    EXPECT_EQ(static_cast<int>(result.code), 106);

    const pb::Reply cancelled = reply(pb::CANCELLED, "no space", 14, 1);
    EXPECT_EQ(Json::parse(print_reply(cancelled, json).out)["outcome"], "cancelled");
    EXPECT_EQ(static_cast<int>(print_reply(cancelled, text).code), 109);
}

TEST(CtlOutput, RefusalListsItsChecks) {
    const admin::Refused refused({{{"only-copy"}, "it has the data"}, {{"self", 64}, "it\x1b is"}});
    const Printout printout = render(make_error(refused), Context());
    EXPECT_EQ(printout.code, ExitCode::usage);
    EXPECT_EQ(printout.err,
              "assentctl: nothing was changed, because several checks have failed:\n"
              "  only-copy: it has the data.\n  self: it\\x1b is.\n");
    EXPECT_EQ(make_error(refused).error->cause, ASSENT_CAUSE_CHECK_FAILED);
}

TEST(CtlOutput, DryRunShowsThePlan) {
    admin::Outcome outcome{
        {{{{"only-copy"}, "it has the data"}}, {"Stop", "Go"}, {"Data is lost."}}, false, ""};
    EXPECT_EQ(format_outcome(outcome).text,
              "This is a dry run, so nothing was changed.\nOverriding only-copy: it has the data.\n"
              "The command would take these steps:\n  1. Stop\n  2. Go\nData is lost.\n");
    EXPECT_EQ(format_outcome(outcome).json["outcome"], "plan");
    outcome.is_executed = true;
    outcome.summary = "It is done.";
    EXPECT_EQ(format_outcome(outcome).text, "It is done.\n");
}

const char* const kStatus =
    R"({"schema":1,"group":"kv","cluster_id":"00ff","node":1,"state":"follower","reason":"",
"quorate":true,"epoch":7,"master":2,"can_write":true,"can_read":true,
"view":{"ring":"1.12","members":[1,2,3]},
"index":{"first":1,"last":42,"durable":42,"stored":41,"confirmed":41,"applied":40},
"voters":[
{"node":1,"ledger_id":"a1","votes":1,"present":true,
  "durable":42,"accepted":42,"lag":0,"application":"healthy"},
{"node":2,"ledger_id":"a2","votes":1,"present":true,
  "durable":null,"accepted":null,"lag":null,"application":"healthy"}],
"observers":[],"application":{"kind":"kv","state":"healthy"},
"writes":{"confirmed":5,"cancelled":0,"unknown":1},"reads":{"master":1,"forwarded":2,"local":3}})";

// Returns the status line that starts with `title`, or an empty string if there is none.
std::string status_line(const std::string& title, const status::Status& status) {
    const std::string text = format_status(status, false);
    const size_t at = text.find(title);
    return at == std::string::npos ? "" : text.substr(at, text.find('\n', at) - at);
}

TEST(CtlStatus, FormatsSummaryBeforeDetails) {
    status::Status status = status::parse_status(kStatus).value();
    std::string text = format_status(status, false);
    EXPECT_EQ(text.rfind("can write:   yes\ncan read:    yes\nsurvives:    no further failure\n"
                         "master:      node 2, epoch 7\n",
                         0),
              0u)
        << text;
    for (const char* part : {"view:        nodes 1 2 3, ring 1.12", "confirmed 41", "ledger id",
                             "this node", "master"}) {
        EXPECT_NE(text.find(part), std::string::npos) << part;
    }
    EXPECT_EQ(text.find("observers"), std::string::npos);
    status.tolerated_failures = 0u;
    status.critical_nodes = {};
    EXPECT_EQ(status_line("survives:", status), "survives:    no further failure");
    status.critical_nodes = {1, 3};
    EXPECT_NE(status_line("survives:", status)
                  .find("no further failure: writes stop without node 1 or node 3"),
              std::string::npos);
    status.tolerated_failures = 1u;
    EXPECT_EQ(status_line("survives:", status), "survives:    the loss of any one node");
    status.voters[1].entries_per_second = 700u;
    status.voters[1].seconds_left = 3u;
    status.voters[1].disk = status::DiskState::nearly_full;
    EXPECT_NE(format_status(status, false)
                  .find("master, disk nearly full, catching up: 700 entries/s, about 3 s left\n"),
              std::string::npos);
    status.voters[1].loading = {100u << 20, 500u << 20};
    status.voters[1].bytes_per_second = 40u << 20;
    EXPECT_NE(format_status(status, false)
                  .find("receiving a snapshot: 100 of about 500 MiB, 40 MiB/s, about 3 s left\n"),
              std::string::npos);
    status.can_write = false;
    status.can_read = false;
    EXPECT_EQ(status_line("survives:", status), "");
    status.reason = "corosync is not quorate";
    status.is_quorate = false;
    status.master = 0;
    EXPECT_EQ(format_status(status, false).rfind("can write:   no (corosync is not quorate)\n", 0),
              0u);
    EXPECT_NE(format_status(status, true).find("\x1b[1;31mno\x1b[0m"), std::string::npos);
}

TEST(CtlStatus, ShowsMembershipChanges) {
    status::Status members = status::parse_status(kStatus).value();
    members.voter_changes = {{4, "becomes a voter", "it is not there"}};
    const std::string text = format_status(members, false);
    for (const char* part : {"becomes a voter", "it is not there"})
        EXPECT_NE(text.find(part), std::string::npos) << text;
}

TEST(CtlStatus, ShowsLedgerSizeAndRetention) {
    status::Status status = status::parse_status(kStatus).value();
    status.index = {.first = 30, .last = 50, .confirmed = 47};
    status.ledger = {.bytes = 70u << 20,
                     .quota_bytes = 8192ull << 20,
                     .retention_reason = "nodes that may be away"};
    EXPECT_EQ(format_ledger_status(status),
              "size:        70 MiB of at most 8192 MiB\n"
              "entries:     30 to 50, decided up to 47\n"
              "kept for:    nodes that may be away\n");
}

TEST(CtlStatus, ExitCodeShowsWhetherNodeCanWrite) {
    status::Status status = status::parse_status(kStatus).value();
    EXPECT_EQ(status_to_exit_code(status), ExitCode::done);
    status.can_write = false;
    EXPECT_EQ(status_to_exit_code(status), ExitCode::no_majority);
    status.master = 0;
    EXPECT_EQ(status_to_exit_code(status), ExitCode::no_master);
    status.is_quorate = false;
    EXPECT_EQ(status_to_exit_code(status), ExitCode::no_majority);
}

TEST(CtlStatus, ToleratesUnexpectedJson) {
    for (const char* json :
         {"{}",
          R"({"voters":[1,{},null],"view":7,"index":[],"master":"x","reason":3,"epoch":{}})"}) {
        EXPECT_NE(
            format_status(status::parse_status(json).value(), false).find("can write:   no\n"),
            std::string::npos);
    }
    for (const char* json : {"", "7", "[]", "{", "null"})
        EXPECT_EQ(print_json_reply(json, {"-g", "kv", "status"}).code, ExitCode::error);
}

TEST(CtlStatus, PassesDaemonJsonThrough) {
    EXPECT_EQ(print_json_reply(kStatus, {"-o", "json", "-g", "kv", "status"}).out,
              Json::parse(kStatus).dump() + "\n");
    EXPECT_EQ(
        print_json_reply(kStatus, {"-o", "json", "master"}).out,
        "{\"schema\":1,\"group\":\"kv\",\"master\":2,\"epoch\":7,\"node\":1,\"reason\":\"\"}\n");
    EXPECT_EQ(print_json_reply(kStatus, {"master"}).out, "node 2, epoch 7\n");
    EXPECT_EQ(print_json_reply("{\"master\":null}", {"master"}).code, ExitCode::no_master);
}

TEST(Report, HasNoSecrets) {
    EXPECT_EQ(redact_secrets(
                  "totem {\n\tkey: abc\n  # key: old\n  keyfile: /etc/k\n\n  key : abc\n}"),
              "totem {\n\tkey: (redacted)\n  keyfile: /etc/k\n\n  key: (redacted)\n}\n");
    EXPECT_EQ(redact_secrets("totem.key (str) = abc\ntotem.token (u32) = 1000\n"),
              "totem.key: (redacted)\ntotem.token (u32) = 1000\n");
}

TEST(SuggestedCommands, GroupIsNamedBesideTheUnchangedMessage) {
    const std::string reason = "the value is run: assentctl backup /srv";
    const std::string error =
        print_reply(reply(pb::NO_MASTER, reason, 0, 0), {"-g", "pool", "status"}).err;
    EXPECT_NE(error.find(reason), std::string::npos) << error;
    EXPECT_NE(error.find("Add '-g pool'"), std::string::npos) << error;
}

}  // namespace
}  // namespace assent::ctl
