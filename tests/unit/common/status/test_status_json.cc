// Tests the status's JSON codec and the causes of errors. tests/unit/daemon/group/test_status.cc
// checks the document that the daemon writes.
#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>

#include "common/status/causes.h"
#include "common/status/status.h"

namespace assent::status {
namespace {

TEST(StatusJson, ParsesWhatItWrites) {
    Status status;
    status.cause = ASSENT_CAUSE_DISKS_FULL;
    status.in_sync_for_all_groups = Nodes();
    status.dead_paths = {{1, 2}};
    status.latency.disk.buckets = {{64, 7}};
    status.application.is_upgrade_held = false;
    Participant& voter = status.voters.emplace_back();
    voter.health = Health::no_link;
    voter.disk = DiskState::nearly_full;
    voter.lag = 0;
    const Status parsed = parse_status(to_json(status)).value();
    EXPECT_EQ(to_json(parsed), to_json(status));
    EXPECT_EQ(parsed.cause, ASSENT_CAUSE_DISKS_FULL);
    EXPECT_EQ(parsed.voters.at(0).health, Health::no_link);
    EXPECT_EQ(parsed.voters.at(0).lag, 0u);
    EXPECT_FALSE(parsed.voters.at(0).durable);

    Sessions sessions;
    sessions.sessions.emplace_back().permissions = {{"kv", "admin"}};
    EXPECT_EQ(parse_sessions(to_json(sessions))->sessions.at(0).permissions.at("kv"), "admin");
}

TEST(StatusJson, IgnoresUnknownFieldsAndUnexpectedTypes) {
    const auto status = parse_status(R"({"later": {"a": 1}, "epoch": 7, "node": 4294967297,
        "master": -1, "can_write": 1, "view": [], "state": "later", "cause": "later",
        "voters": [3, {"node": 2, "lag": "many"}], "dead_paths": [[1], [1, 2]]})");
    ASSERT_TRUE(status);
    EXPECT_EQ(status->epoch, 7u);
    EXPECT_EQ(status->node + status->master, 0u);
    EXPECT_FALSE(status->can_write);
    EXPECT_EQ(status->state, NodeState::unknown);
    EXPECT_EQ(status->cause, ASSENT_CAUSE_OTHER_ERROR);
    ASSERT_EQ(status->voters.size(), 1u);
    EXPECT_FALSE(status->voters[0].lag);
    EXPECT_EQ(status->dead_paths.size(), 1u);
}

TEST(StatusJson, RejectsAnythingButAnObject) {
    for (const char* text : {"", "{", "[]", "7", "null"}) EXPECT_FALSE(parse_status(text)) << text;
}

TEST(StatusJson, SurvivesDeepNesting) {
    const std::string nested = std::string(200'000, '[') + std::string(200'000, ']');
    EXPECT_EQ(parse_status(R"({"voters": )" + nested + R"(, "a": 1, "epoch": 7})")->epoch, 7u);
}

TEST(Names, IdReplacesNameThatCannotIdentifyTheNode) {
    const Names names{"shop",
                      {{1, "alpha"}, {2, "twin"}, {3, "twin"}, {4, "1"}, {5, "a\n"}, {6, ""}}};
    EXPECT_EQ(names.join({1, 2, 3, 4, 5, 6, 7}), "alpha, 2, 3, 4, 5, 6, 7");
    EXPECT_EQ(names.describe(1) + ", " + names.describe(2), "alpha, node 2");
    EXPECT_EQ(names.find("alpha"), 1u);
    EXPECT_EQ(names.find("twin") + names.find(""), 0u);
}

TEST(Causes, EveryErrorHasACause) {
    EXPECT_EQ(select_cause(0, ASSENT_CAUSE_BUSY), ASSENT_CAUSE_NONE);
    EXPECT_STREQ(cause_name(75, ASSENT_CAUSE_DISKS_FULL), "disks_full");
    EXPECT_STREQ(cause_name(75), "busy");
    EXPECT_STREQ(cause_name(75, 99'999), "busy");
    for (const int code : {-1, 70, 200}) EXPECT_STREQ(cause_name(code), "other_error");
}

TEST(Causes, ReferenceListsTheCausesOfTheHeader) {
    const char* const source = std::getenv("ASSENT_SOURCE");
    std::ifstream page(std::string(source ? source : ".") + "/doc/reference/error-causes.md");
    std::vector<std::string> documented, declared;
    for (std::string line; std::getline(page, line);) {
        const size_t name_end = line.find("` | ");
        if (line.starts_with("| `") && std::isdigit(line.at(name_end + 4)))
            documented.push_back(line.substr(0, line.find(" |", name_end + 4)));
    }
#define ADD_ROW(constant, number, name) declared.push_back("| `" name "` | " #number);
    ASSENT_FOR_EACH_CAUSE(ADD_ROW)
    EXPECT_EQ(documented, declared);
}

}  // namespace
}  // namespace assent::status
