// Tests the conditions of `assentctl wait` against a fake daemon.
#include "ctl_support.h"
#include "proto/kv.pb.h"

namespace assent::ctl {
namespace {

struct CtlWait : ::testing::Test {
    status::Status status;

    CtlWait() {
        status.is_quorate = status.can_write = true;
        status.tolerated_failures = 1;
        status.state = status::NodeState::follower;
        status.application.state = status::Health::healthy;
        status.application.active_version = 2;
        for (const uint32_t node : {1, 2, 3}) {
            status.voters.emplace_back().node = node;
            status.voters.back().health = status::Health::healthy;
        }
    }
    // Returns the error of a single attempt, or an empty string if the condition holds.
    std::string find_obstacle(std::vector<std::string> words) const {
        FakeDaemon daemon;
        daemon.queue_json(status::to_json(status));
        words.insert(words.begin(), {"-g", "kv", "-t", "0.1", "wait"});
        const Printout output = daemon.run(words);
        EXPECT_EQ(output.code, output.err.empty() ? ExitCode::done : ExitCode::timed_out);
        return output.err;
    }
    void expect_obstacle(const std::vector<std::string>& words, const std::string& text) const {
        EXPECT_NE(find_obstacle(words).find(text), std::string::npos) << find_obstacle(words);
    }
};

TEST_F(CtlWait, HealthyGroupMeetsAllConditions) {
    for (const char* name : {"quorate", "writable", "redundant", "voter", "healthy"})
        EXPECT_EQ(find_obstacle({name}), "");
    EXPECT_EQ(find_obstacle({"gone", "4"}), "");
    EXPECT_EQ(find_obstacle({"version", "2"}), "");
}

TEST_F(CtlWait, TimeoutNamesTheObstacle) {
    expect_obstacle({"gone", "unlisted"}, "is still in the group");
    expect_obstacle({"gone", "3"}, "group kv: node 3 is still in the group");
    expect_obstacle({"version", "3"}, "the version is 2");
    status.voter_changes = {{4, "becomes a voter", "it is catching up"}};
    expect_obstacle({"healthy"}, "it is catching up");
    status.voters[1].health = status::Health::behind;
    expect_obstacle({"healthy"}, "node 2 is 'behind'");
    status.tolerated_failures = 0;
    status.critical_nodes = {1, 3};
    expect_obstacle({"redundant"}, "without node 1 or node 3");
    status.application.state = status::Health::loading;
    expect_obstacle({"voter"}, "is loading");
    status.state = status::NodeState::observer;
    expect_obstacle({"voter"}, "not a voter");
    status.can_write = false;
    status.reason = "no master";
    expect_obstacle({"writable"}, "no master");
    expect_obstacle({"gone", "4"}, "no master");
    EXPECT_EQ(find_obstacle({"quorate"}), "");
    status.is_quorate = false;
    expect_obstacle({"quorate"}, "not quorate");
}

TEST_F(CtlWait, ToleratesStartingDaemonAndMatchesValue) {
    FakeDaemon daemon;
    daemon.queue_reply(pb::NOT_REACHABLE, "no socket");
    daemon.queue_reply(pb::NOT_PERMITTED, "unknown user");
    for (const char* value : {"beta@1", "beta@1 alpha@2"}) {
        pb::KvAnswer answer;
        answer.set_value(value);
        daemon.queue_reply(pb::DONE, "", 0, answer.SerializeAsString());
    }
    EXPECT_EQ(daemon.run({"-t", "60", "wait", "value", "k", "* alpha@*"}).code, ExitCode::done);
    EXPECT_EQ(daemon.requests.size(), 4u);
}

TEST_F(CtlWait, MistakesEndTheWaitAtOnce) {
    for (const pb::Code code : {pb::NOT_PERMITTED, pb::BAD_REQUEST}) {
        FakeDaemon daemon;
        daemon.queue_reply(code, "no");
        EXPECT_EQ(int(daemon.run({"-g", "kv", "-t", "5", "wait", "writable"}).code), code);
    }
    for (const auto& words : std::vector<std::vector<std::string>>{
             {"wait", "gone"}, {"wait", "gone", "0"}, {"wait", "voter", "2"}, {"wait", "good"}})
        EXPECT_EQ(FakeDaemon().run(words).code, ExitCode::usage);
}

}  // namespace
}  // namespace assent::ctl
