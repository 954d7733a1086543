// Tests what the commands leave behind and report if assentd fails while they run.
#include "admin/plans/client_keys.h"
#include "admin/plans/installation.h"
#include "admin/plans/removal.h"
#include "admin/plans/restore.h"
#include "admin/plans/settings_change.h"
#include "tests/unit/admin/admin_support.h"

namespace assent::admin {
namespace {

class FailedCommand : public testing::Test {
  protected:
    // Responds like a cluster that stores the settings, but whose groups never change.
    pb::Reply respond(const pb::Request& request) {
        pb::Reply reply;
        if (remaining_requests_-- <= 0) {
            reply.set_code(pb::NOT_REACHABLE);
            reply.set_reason("assentd has exited");
        } else if (request.has_settings()) {
            pb::LocalSettings local;
            local.set_node(1);
            local.set_is_current(true);
            local.set_has_secrets(true);
            *local.mutable_settings() = cluster_.document;
            reply.set_result(local.SerializeAsString());
        } else if (request.has_read()) {
            reply.set_result(cluster_.document.SerializeAsString());
        } else if (request.has_status()) {
            reply.set_json(to_json(cluster_.groups.front()));
        } else if (request.has_write()) {
            pb::SettingsWrite write;
            write.ParseFromString(request.write().data());
            cluster_.document = write.settings();
            if (after_write_) after_write_(reply);
        }
        return reply;
    }
    // Runs `command` once for each of its requests, from which on assentd is unreachable. Passes
    // the error message, if any, to `check`.
    void fail_each_request(const std::function<void()>& command,
                           const std::function<void(const std::string&)>& check) {
        for (int count = 0, unused = -1; unused < 0; ++count) {
            SCOPED_TRACE(count);
            cluster_ = initial_;
            remaining_requests_ = count;
            const std::string error = catch_failure(command);
            unused = std::exchange(remaining_requests_, INT_MAX);
            check(error);
        }
    }
    void apply(const Section& wanted) {
        change_settings(session_, consent_, [&](Section& values) { values = wanted; });
    }
    Section get_values() const { return settings::get_values(cluster_.document); }

    ClusterFacts initial_ = make_cluster(3, {{"groups", "kv,jobs"}}), cluster_ = initial_;
    int remaining_requests_ = INT_MAX;
    std::function<void(pb::Reply&)> after_write_;
    const Consent consent_{.is_confirmed = true, .forced = {kAbsentNodes.name}};
    // Without time, each wait fails at its first obstacle.
    Session session_{.address = "/other.sock",
                     .timeout_s = 0,
                     .has_timeout = true,
                     .fake_daemon = std::bind_front(&FailedCommand::respond, this)};
};

TEST_F(FailedCommand, RepetitionFinishesAChangeOfTheGroups) {
    const Section wanted{{"groups", "kv,new"}};
    fail_each_request([&] { apply(wanted); },
                      [&](const std::string& error) {
                          EXPECT_FALSE(get_values() == wanted && contains(error, "not changed"))
                              << error;
                          apply(wanted);
                          EXPECT_EQ(get_values(), wanted);
                          EXPECT_EQ(settings::get_generation(cluster_.document, "jobs"), 1u);
                          EXPECT_TRUE(cluster_.document.new_groups().empty());
                      });
}

// The command cannot be repeated, and no other command prints the secret.
TEST_F(FailedCommand, StoredKeyIsAlwaysReturned) {
    const KeyChange change{KeyChange::Kind::add, "web", std::string(32, 'a')};
    std::string line;
    fail_each_request(
        [&] { change_key(session_, consent_, change, line); },
        [&](const auto& error) {
            EXPECT_EQ(std::exchange(line, "").empty(), cluster_.document.keys().empty()) << error;
        });
}

TEST_F(FailedCommand, UnusableArbiterUndoesNoOtherChange) {
    settings::set_values(cluster_.document, {{"groups", "kv,jobs"}, {"kv.read", "key:dismissed"}});
    EXPECT_FAILURE(apply({{"groups", "kv,new"}, {"arbiters", "third"}}),
                   "previous arbiters remain");
    EXPECT_EQ(get_values(), (Section{{"groups", "kv,new"}}));
    EXPECT_EQ(settings::get_generation(cluster_.document, "jobs"), 1u);
}

TEST_F(FailedCommand, ReportsUnusableArbiterThatRemainsInTheSettings) {
    fail_each_request(
        [&] {
            apply({{"arbiters", "third"}});
        },
        [&](const std::string& error) {
            EXPECT_EQ(get_values().contains("arbiters"), contains(error, "may still list"))
                << error;
        });
}

TEST_F(FailedCommand, FailedHandoverAlwaysAdvisesToKeepTheNodeRunning) {
    initial_.groups.front().state = status::NodeState::master;
    fail_each_request([&] { drain_node(session_, consent_, Seconds(60)); },
                      [&](const auto& error) {
                          const bool has_begun =
                              cluster_.document.version() > initial_.document.version();
                          EXPECT_EQ(contains(error, "keep it running"), has_begun) << error;
                      });
    EXPECT_FALSE(cluster_.document.has_reservation());
}

TEST_F(FailedCommand, WriteWithUnknownOutcomeIsNeverReportedAsNotMade) {
    after_write_ = [](pb::Reply& reply) { reply.set_code(pb::UNKNOWN); };
    EXPECT_FAILURE(apply({{"kv.read", "root"}}), "may have been changed");
    session_.timeout_s = 60;
    EXPECT_NO_THROW(apply({{"kv.write", "root"}})) << "the next read shows the outcome";
    after_write_ = [this](pb::Reply& reply) {
        reply.set_code(pb::UNKNOWN);
        settings::set_values(cluster_.document, {{"kv.admin", "root"}, {"kv.read", "other"}});
    };
    EXPECT_FAILURE(apply({{"kv.admin", "root"}}), "may have been changed");
}

TEST_F(FailedCommand, InvalidArgumentsChangeNothing) {
    EXPECT_FAILURE(change_arbiters(session_, consent_, "third", Token{{}, "n1"}, ""),
                   "cluster join");
    EXPECT_FAILURE(change_arbiters(session_, consent_, "third", {}, "typo"), "not among");
    for (const char* address : {"third:port", "third:", "fe80::a", "third:99999999999999999999999"})
        EXPECT_FAILURE(change_arbiters(session_, consent_, address, {}, ""), "arbiters");
    EXPECT_FAILURE(remove_nodes(session_, consent_, {"n2"}), "default socket");
    EXPECT_FAILURE(parse_assignments({"key"}, ""), "KEY=VALUE");
    Section values;
    EXPECT_FAILURE(add_group_values(values, "../kv", {}), "invalid group name");
    EXPECT_FAILURE(add_group_from_backup(session_, "kv", {}), "has just added");
    RestoreOptions options;
    options.directory = "/";
    EXPECT_FAILURE(restore_backup(session_, {}, options), "no group that can be");
    EXPECT_EQ(cluster_.document.version(), initial_.document.version());
}

TEST_F(FailedCommand, ArbiterThatDoesNotCountIsRemovedAgain) {
    status::Status& group = cluster_.groups.front();
    const auto add_arbiter = [this] {
        change_settings(session_, {.is_confirmed = true, .forced = {}}, [](Section& values) {
            values["arbiters"] = values.contains("arbiters") ? "alias,third" : "third";
        });
    };
    group.arbiters.emplace_back().address = "third";
    group.arbiters.back().is_reachable = true;
    EXPECT_FAILURE(add_arbiter(), "does not count yet");
    Section values = get_values();
    EXPECT_FALSE(values.contains("arbiters"));
    values["arbiters"] = group.arbiters.back().duplicate_of = "alias";
    settings::set_values(cluster_.document, values);
    EXPECT_FAILURE(add_arbiter(), "is the same arbiter as alias");
    EXPECT_EQ(get_values(), values);
    // A group whose application is stopped does not prevent the change.
    group.can_write = false;
    group.application.kind = status::ApplicationKind::attached;
    EXPECT_NO_THROW(add_arbiter());
}

TEST_F(FailedCommand, UnusableArbiterUndoesNoConcurrentChange) {
    const Section other{{"arbiters", "fourth"}};
    after_write_ = [&](pb::Reply&) { settings::set_values(cluster_.document, other); };
    EXPECT_FAILURE(apply({{"arbiters", "third"}}), "another command has changed");
    EXPECT_EQ(cluster_.document.version(), initial_.document.version() + 1);
}

TEST_F(FailedCommand, TimeoutNamesItsObstacle) {
    cluster_.groups.front().application.state = status::Health::failed;
    EXPECT_FAILURE(wait_for_groups(session_, true, {}), "the application is failed");
    remaining_requests_ = 0;
    EXPECT_FAILURE(wait_for_write_back(session_, 1), "assentd has exited");
    session_.fake_daemon = [](const pb::Request&) {
        pb::Reply reply;
        reply.set_result("\xff");
        return reply;
    };
    EXPECT_FAILURE(wait_for_write_back(session_, 1), "the reply is malformed");
}

TEST_F(FailedCommand, MissingSettingsAndPermissionsAreNamed) {
    session_.fake_daemon = [](const pb::Request&) { return pb::Reply(); };
    EXPECT_FAILURE(read_local_settings(session_), "only administrators");
    EXPECT_FAILURE(read_settings(session_), "no settings yet");
}

TEST(Connection, ReportsSilentPeer) {
    int ends[2];
    ASSERT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends), 0);
    const Fd peer(ends[1]);
    Connection connection(Fd{ends[0]},
                          [](const std::string&) { return std::optional<std::string>(); });
    EXPECT_FAILURE(connection.receive(Clock::now()), "did not respond in time");
}

}  // namespace
}  // namespace assent::admin
