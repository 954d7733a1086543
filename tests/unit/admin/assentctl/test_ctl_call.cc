// Tests `assentctl call` against a fake daemon.
#include "assent/machine.h"
#include "ctl_support.h"
#include "machine/runtime/protocol.h"
#include "proto/machine.pb.h"
#include "tests/support/sample_machine.h"

namespace assent::ctl {
namespace {

struct CtlCall : ::testing::Test {
    FakeDaemon daemon;

    Printout run(std::vector<std::string> arguments) {
        arguments.insert(arguments.begin(), {"call", "pool"});
        daemon.input = "[7]\n";
        return daemon.run(std::move(arguments));
    }
    void queue_status(const std::string& kind) {
        daemon.queue_json(R"({"application": {"kind": ")" + kind + "\"}}");
    }
    // Two of the methods have the names of subcommands.
    void queue_methods() {
        queue_status("attached");
        pb::MachineReply reply;
        std::vector<detail::SchemaNode> nodes;
        for (const auto& [name, kind] :
             {std::pair("release", ASSENT_METHOD_COMMAND), std::pair("get", ASSENT_METHOD_QUERY)}) {
            pb::MachineMethod& method = *reply.add_methods();
            method.set_name(name);
            method.set_kind(kind);
            method.set_signature("(str)");
            nodes.push_back(detail::SchemaNode().set_text("name", name).set("result", 0));
        }
        detail::SchemaBuilder builder;
        reply.mutable_replica()->mutable_program()->set_schema(
            builder.finish(builder.add_type<sample::Disk>(builder), nodes));
        daemon.queue_reply(pb::DONE, "", 1, reply.SerializeAsString());
    }
    void queue_result(assent_call_status_t status, const std::string& value,
                      const std::string& name = "", const std::string& message = "") {
        queue_methods();
        pb::MachineReply reply;
        pb::MachineResult& result = *reply.add_results();
        result.set_status(status);
        result.set_value(value);
        result.set_error_name(name);
        result.set_message(message);
        daemon.queue_reply(pb::DONE, "", 12, reply.SerializeAsString());
    }
    void expect_failure(std::vector<std::string> arguments, int code, const std::string& text) {
        const Printout output = run(std::move(arguments));
        EXPECT_EQ(static_cast<int>(output.code), code) << output.err;
        EXPECT_NE(output.err.find(text), std::string::npos) << output.err;
        EXPECT_EQ(output.out, "");
    }
};

TEST_F(CtlCall, SendsCommandAsStampedWrite) {
    const std::pair<std::string, std::string> cases[] = {{R"(["a,b", 1])", "\x92\xa3\x61,b\x01"},
                                                         {"[[11]]", "\x91\x91\x0b"},
                                                         {"-5", "\x91\xfb"},
                                                         {"-", "\x91\x07"}};
    for (const auto& [json, bytes] : cases) {
        queue_result(ASSENT_CALL_OK, "\xc0");
        const Printout output = run({"release", json});
        EXPECT_EQ(output.code, ExitCode::done);
        EXPECT_EQ(output.out + output.err, "");
        EXPECT_TRUE(daemon.requests.back().stamp());
        pb::MachineWrite write;
        ASSERT_TRUE(write.ParseFromString(daemon.requests.back().write().data()));
        EXPECT_EQ(write.format(), machine::kFormat);
        EXPECT_NE(write.client(), 0u);
        ASSERT_EQ(write.calls_size(), 1);
        EXPECT_EQ(write.calls(0).method(), "release");
        EXPECT_EQ(write.calls(0).arguments(), bytes);
    }
}

TEST_F(CtlCall, SendsQueryAtRequestedLevel) {
    queue_result(ASSENT_CALL_OK, "\xa1x");
    EXPECT_EQ(run({"get", "--level", "local"}).out, "\"x\"\n");
    EXPECT_EQ(daemon.requests.at(1).read().level(), pb::LEVEL_LOCAL);
    EXPECT_EQ(daemon.requests.at(2).read().level(), pb::LEVEL_LOCAL);
    pb::MachineQuery query;
    ASSERT_TRUE(query.ParseFromString(daemon.requests.back().read().query()));
    EXPECT_EQ(query.calls(0).arguments(), "\x90");
}

TEST_F(CtlCall, ListsMethods) {
    queue_methods();
    EXPECT_EQ(run({}).out,
              "  method   kind     signature\n"
              "  release  command  (str)\n"
              "  get      query    (str)\n");
}

TEST_F(CtlCall, ReportsRefusalWithItsName) {
    queue_result(ASSENT_CALL_REFUSED, "", "NoLease", "no such owner");
    const Printout output = run({"release", "-o", "json"});
    EXPECT_EQ(static_cast<int>(output.code), 108);
    EXPECT_EQ(output.err, "assentctl: refused: NoLease: no such owner\n");
    EXPECT_EQ(output.out, R"({"schema":1,"status":"refused","result":null,"error_name":"NoLease",)"
                          R"("message":"no such owner","index":12,"error":{"code":108,)"
                          R"("cause":"compare_failed","message":"refused: NoLease: no such owner",)"
                          R"("advice":"","checks":[]}})"
                          "\n");
}

TEST_F(CtlCall, MapsWriteRepliesToExitCodes) {
    const std::tuple<pb::Code, std::string, uint64_t, int, std::string> cases[] = {
        {pb::CANCELLED, "the master changed", 5, 109, "never will"},
        {pb::NO_MASTER, "", 0, 114, "Nothing was written"},
        {pb::UNKNOWN, "timed out", 0, 112, "outcome unknown"},
        {pb::UNKNOWN, "", 5, 112, "no replica has reported whether it ran"}};
    for (const auto& [reply_code, reason, index, exit_code, text] : cases) {
        queue_methods();
        pb::Reply reply;
        reply.set_code(reply_code);
        reply.set_index(index);
        reply.set_reason(reason);
        daemon.handlers.push_back([reply](const pb::Request&) { return reply; });
        expect_failure({"release"}, exit_code, text);
    }
}

TEST_F(CtlCall, ExplainsMistakesWithoutWriting) {
    queue_methods();
    expect_failure({"release", "alice"}, 65, "cannot parse the arguments: parse error at line 1");
    for (const char* method : {"relaese", "expire", ""}) {
        queue_methods();
        expect_failure({method}, 65, "(available: release, get)");
    }
    queue_status("kv");
    expect_failure({"release"}, 65, "built-in key-value store");
    queue_status("attached");
    daemon.queue_reply(pb::DONE, "", 1, "unknown query");
    expect_failure({"release"}, 65, "is not a state machine");
    for (const pb::Request& request : daemon.requests) EXPECT_FALSE(request.has_write());
}

}  // namespace
}  // namespace assent::ctl
