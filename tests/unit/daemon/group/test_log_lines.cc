// Tests the path of a log line from the core to the daemon's log.
#include <gtest/gtest.h>

#include "consensus/core/update_builder.h"
#include "daemon/group/status/descriptions.h"

namespace assent {

// An argument that counts how often it is formatted.
struct CountedArgument {
    int* count;
};

}  // namespace assent

template <> struct fmt::formatter<assent::CountedArgument> : fmt::formatter<int> {
    auto format(const assent::CountedArgument& argument, fmt::format_context& context) const {
        return fmt::formatter<int>::format(++*argument.count, context);
    }
};

namespace assent {
namespace {

TEST(LogLines, LineAndItsCauseAreFormattedOnlyIfLevelIsEnabled) {
    log_open({"test_log_lines"});
    for (const int level : {LOG_WARNING, LOG_NOTICE, LOG_INFO, LOG_DEBUG}) {
        SCOPED_TRACE(log_level_name(level));
        log_set_level(level);
        int notice_count = 0;
        int debug_count = 0;
        core::UpdateBuilder builder;
        builder.log("notice {}", CountedArgument{&notice_count});
        builder.log_debug("debug: {}", LogText("cause {}", CountedArgument{&debug_count}));
        for (const LogLine& line : builder.finish(kNever).log_lines) log_core_line("kv", line);
        EXPECT_EQ(notice_count, level >= LOG_NOTICE ? 1 : 0);
        EXPECT_EQ(debug_count, level == LOG_DEBUG ? 1 : 0);
    }
    log_close();
}

TEST(LogLines, TextHasValuesFromTimeOfDecision) {
    std::string address = "{old}";
    const LogText text("node {}: {}", NodeId(2), LogText("arbiter {}", address));
    address = "new";
    EXPECT_EQ(text.format(), "node 2: arbiter {old}");
}

}  // namespace
}  // namespace assent
