// Bug: assentctl reformats the daemon's JSON recursively. A status or member list that was nested
// several hundred thousand levels deep overflowed the stack.
// Fix: JSON that is nested more deeply than any daemon produces is rejected.
#include <gtest/gtest.h>

#include <string>

#include "admin/assentctl/program.h"

namespace assent::ctl {
namespace {

std::string nested_json(size_t depth) {
    return R"({"schema":1,"can_write":true,"more":)" + std::string(depth, '[') +
           std::string(depth, ']') + "}";
}

Printout format_as_json(const std::string& json) {
    Context context;
    context.session.fake_daemon = [&json](const pb::Request&) {
        pb::Reply reply;
        reply.set_json(json);
        return reply;
    };
    return run_command_line({"-o", "json", "-g", "kv", "status"}, context);
}

TEST(JsonNesting, SixtyLevelsArePrinted) {
    EXPECT_EQ(format_as_json(nested_json(60)).code, ExitCode::done);
    EXPECT_EQ(format_as_json(nested_json(60)).out, nested_json(60) + "\n");
}

TEST(JsonNesting, ExcessiveDepthIsAnError) {
    EXPECT_EQ(format_as_json(nested_json(70)).code, ExitCode::error);
    EXPECT_EQ(format_as_json(nested_json(1'000'000)).code, ExitCode::error);
    EXPECT_EQ(format_as_json(R"({"more":)" + std::string(1'000'000, '[')).code, ExitCode::error);
}

}  // namespace
}  // namespace assent::ctl
