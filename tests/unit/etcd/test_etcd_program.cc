// Tests the configuration, the listening sockets and the host checks of assent-etcd.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <sstream>

#include "etcd/program/client_urls.h"
#include "etcd/program/config.h"
#include "etcd/program/host_checks.h"
#include "tests/support/temporary_directory.h"

namespace assent::etcd {
namespace {

namespace fs = std::filesystem;
using Strings = std::vector<std::string>;

constexpr int64_t kLongTimeoutUs = 60'000'000;

using test::TemporaryDirectory;

// `lines` are the contents of the section assent-etcd.
Config parse_lines(const std::string& lines) {
    return check_settings(parse_assent_conf("assent-etcd {\n" + lines + "\n}\n", "a.conf"),
                          "a.conf");
}

Strings to_strings(const std::vector<Endpoint>& endpoints) {
    Strings result;
    for (const Endpoint& endpoint : endpoints) result.push_back(endpoint.to_string());
    return result;
}

// Returns the message of the configuration error that `action` throws.
template <typename Action> std::string config_error(Action action) {
    try {
        action();
    } catch (const Failure& failure) {
        EXPECT_EQ(failure.exit_code(), kExitConfig);
        return failure.what();
    }
    return "no error";
}

testing::AssertionResult contains(const std::string& text, const std::string& part) {
    if (text.find(part) != text.npos) return testing::AssertionSuccess();
    return testing::AssertionFailure() << "'" << text << "' does not contain '" << part << "'";
}

// Returns a socket that is bound to a free loopback port but does not listen.
Fd bind_free_port() {
    Fd socket(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const Endpoint any = *Endpoint::from_address("127.0.0.1", 0);
    EXPECT_EQ(::bind(socket.get(), any.data(), any.size()), 0);
    return socket;
}

TEST(EtcdConfig, DefaultsSuitPatroniOnThisHost) {
    const Config config = parse_lines("");
    EXPECT_EQ(config.group, "etcd");
    EXPECT_EQ(config.directory, "/var/lib/assent-etcd/db");
    EXPECT_EQ(to_strings(config.listen), Strings{"127.0.0.1:2379"});
    EXPECT_EQ(config.local_users, (Strings{"root", "postgres"}));
    EXPECT_EQ(config.max_request_bytes, 1536 << 10);
    EXPECT_TRUE(config.tls_listen.empty() && config.fences.empty());
}

TEST(EtcdConfig, ConvertsListsSizesAndFences) {
    const Config config = parse_lines(
        "local_users: root 4711, postgres\nlisten: 127.0.0.1:1,[::1]:2\nquota_bytes: 8G\n"
        "fence {\n2 {\naddresses: 192.0.2.1\nagent: true\nparameters {\npassword: a=b:{#\n}\n}\n}");
    EXPECT_EQ(config.local_users, (Strings{"root", "4711", "postgres"}));
    EXPECT_EQ(to_strings(config.listen), (Strings{"127.0.0.1:1", "[::1]:2"}));
    EXPECT_EQ(config.quota_bytes, int64_t{8} << 30);
    ASSERT_EQ(config.fences.size(), 1u);
    EXPECT_EQ(config.fences[0].node, 2u);
    EXPECT_EQ(to_strings(config.fences[0].endpoints), Strings{"192.0.2.1:5407"});
    EXPECT_EQ(config.fences[0].parameters,
              (decltype(FenceConfig::parameters){{"action", "reboot"}, {"password", "a=b:{#"}}));
}

TEST(EtcdConfig, ErrorsNameTheProblem) {
    const std::string node = "fence.1.addresses: 192.0.2.1\n", agent = node + "fence.1.agent: ";
    const std::pair<std::string, std::string> cases[] = {
        {"lisen: x", "did you mean assent-etcd.listen?"},
        {"listen: 0.0.0.0:2379", "loopback"},
        {"tls_listen: 127.0.0.1:2379", "occurs twice"},
        {"listen: localhost:2379", "an IP address and a port"},
        {"listen: 127.0.0.1:65536", "an IP address and a port"},
        {"listen:", "neither listen nor tls_listen"},
        {"tls_listen: 0.0.0.0:2379", "tls_certificate"},
        {"trusted_networks: 192.0.2.0/33", "a network"},
        {"max_request_bytes: 1G", "from 1024 to 33554432"},
        {"tls_listen: 0.0.0.0:1\ntls_client_names: *", "needs tls_client_ca"},
        {"tls_min_version: 1.1", "1.2"},
        {"tls_min_version: 1.3\ntls_max_version: 1.2", "higher than tls_max_version"},
        {"timeout_ms: 5s", "from 1 to 65535"},
        {"quota_bytes: 9999999999999G", "a number from 1"},
        {"other_daemons: 192.0.2.1:5408", "other_daemons_key"},
        {"fence.0.agent: true", "must be a node ID"},
        {node, "either agent or pacemaker"},
        {agent + "true\nfence.1.pacemaker: alpha", "either agent or pacemaker"},
        {agent + "/nowhere", "no program"},
        {agent + "true\nfence.1.parameters.action: status", "reboot or off"},
        {agent + "true\nfence.1.parameters.method: Cycle", "before the power is off"},
        {agent + "/usr/sbin/fence_scsi", "does not switch a host off"},
    };
    for (const auto& entry : cases)
        EXPECT_TRUE(contains(config_error([&] { parse_lines(entry.first); }), entry.second));
}

TEST(EtcdConfig, NetworkContainsOnlyItsOwnAddresses) {
    const Network v4 = *Network::parse("192.0.2.0/25"), v6 = *Network::parse("2001:db8::1");
    EXPECT_TRUE(v4.contains("192.0.2.127") && v6.contains("2001:db8::1"));
    EXPECT_FALSE(v4.contains("192.0.2.128") || v4.contains("2001:db8::1") || v4.contains(""));
    EXPECT_FALSE(v6.contains("2001:db8::2"));
}

TEST(EtcdClientUrls, EachNodeFindsItsOwnInASharedConfiguration) {
    ClusterStatus cluster;
    cluster.node = 2;
    cluster.members = {{1, "alpha", "192.0.2.1"}, {2, "beta", "2001:db8::2"}};
    const auto choose = [&cluster](const std::string& lines) {
        return choose_client_urls(parse_lines("tls_certificate: /c\ntls_key: /k\n" + lines),
                                  cluster);
    };
    EXPECT_EQ(choose(""), Strings{});
    EXPECT_EQ(choose("tls_listen: [::]:7"), Strings{"https://[2001:db8::2]:7"});
    EXPECT_EQ(choose("tls_listen: 198.51.100.2:7"), Strings{"https://198.51.100.2:7"});
    EXPECT_EQ(choose("tls_urls: https://beta.example:7 https://alpha:7"),
              Strings{"https://beta.example:7"});
    EXPECT_EQ(choose("tls_urls: https://one:7 https://two:7"), Strings{"https://two:7"});
}

TEST(EtcdListeners, UsesAnInheritedSocketOnlyForAConfiguredEndpoint) {
    std::vector<Fd> inherited;
    inherited.push_back(bind_free_port());
    const int descriptor = inherited[0].get();
    const Endpoint endpoint = *Endpoint::of_socket(descriptor);
    std::vector<Fd> listeners = open_listeners({endpoint}, std::move(inherited));
    ASSERT_EQ(listeners.size(), 1u);
    EXPECT_EQ(listeners[0].get(), descriptor);
    EXPECT_TRUE(::fcntl(descriptor, F_GETFL) & O_NONBLOCK);
    EXPECT_TRUE(contains(config_error([&] { open_listeners({}, std::move(listeners)); }),
                         endpoint.to_string()));
}

TEST(EtcdHostChecks, HostThatAcceptsOrRefusesIsNotSilent) {
    const EventFd interrupt;
    const Fd socket = bind_free_port();
    const Endpoint endpoint = *Endpoint::of_socket(socket.get());
    EXPECT_FALSE(is_host_silent({endpoint}, interrupt));
    ASSERT_EQ(::listen(socket.get(), 8), 0);
    EXPECT_FALSE(is_host_silent({endpoint}, interrupt));
}

TEST(EtcdHostChecks, ProgramReceivesItsInput) {
    const Result<std::string> output = run_program({"cat"}, "a=b\n", {}, kLongTimeoutUs, EventFd());
    ASSERT_TRUE(output) << output.error();
    EXPECT_EQ(*output, "a=b\n");
}

TEST(EtcdHostChecks, FailureOfAProgramIsReportedWithoutSecrets) {
    const auto run = [](const Strings& arguments, int64_t timeout_us) {
        return run_program(arguments, "bad a=b\n", {"a=b"}, timeout_us, EventFd()).error();
    };
    EXPECT_EQ(run({"sh", "-c", "cat >&2; exit 3"}, kLongTimeoutUs),
              "sh exited with status 3: bad ...");
    EXPECT_TRUE(contains(run({"sh", "-c", "kill -9 $$"}, kLongTimeoutUs), "killed by signal 9"));
    EXPECT_TRUE(contains(run({"/nowhere"}, kLongTimeoutUs), "cannot start /nowhere"));
    EXPECT_TRUE(contains(run({"sleep", "600"}, 1000), "did not exit"));
}

std::string fence_event(const char* action, const char* target, const char* status,
                        const char* completed) {
    std::ostringstream xml;
    xml << "<fence_event action='" << action << "' target='" << target << "' status='" << status
        << "' completed='" << completed << "'/>";
    return xml.str();
}

Result<std::set<int64_t>> parse_events_of_beta(const std::string& events) {
    return parse_fencing_history("<pacemaker-result>" + events + "</pacemaker-result>", "beta");
}

TEST(EtcdFencingHistory, OnlySuccessfulFencingOfTheTargetCounts) {
    const auto times = parse_events_of_beta(
        fence_event("reboot", "beta", "success", "1970-01-01 01:00:01 +01:00") +
        fence_event("on", "beta", "success", "1970-01-01 01:00:02 +01:00") +
        fence_event("off", "beta", "failed", "1970-01-01 01:00:03 +01:00") +
        fence_event("off", "alpha", "success", "1970-01-01 01:00:04 +01:00") +
        fence_event("off", "beta", "pending", "") +
        fence_event("off", "beta", "success", "1970-01-01 00:00:05.25Z"));
    ASSERT_TRUE(times) << times.error();
    EXPECT_EQ(*times, (std::set<int64_t>{1'000'000, 5'250'000}));
}

TEST(EtcdFencingHistory, UnreadableHistoryIsAnError) {
    EXPECT_FALSE(parse_fencing_history("", "beta"));
    EXPECT_FALSE(parse_events_of_beta("<fence_event"));
    EXPECT_FALSE(parse_events_of_beta(fence_event("off", "beta", "success", "yesterday")));
}

class EtcdHasProcess : public testing::Test {
  protected:
    EtcdHasProcess() {
        proc_.write("2/stat", "2 (kthreadd) S 0");
        set_process("2", "S", "0\t0\t0\t0", "1");
    }

    void set_process(const std::string& pid, const std::string& state, const std::string& uids,
                     const std::string& threads) {
        proc_.write(pid + "/status", "Name:\tx\nState:\t" + state + "\nUid:\t" + uids +
                                         "\nThreads:\t" + threads + "\n");
    }

    std::optional<bool> check() const { return has_process(4711, proc_.path()); }

    TemporaryDirectory proc_;
};

TEST_F(EtcdHasProcess, AnyOfTheUserIdsCounts) {
    EXPECT_EQ(check(), false);
    set_process("7", "S", "0\t4711\t0\t0", "1");
    EXPECT_EQ(check(), true);
}

TEST_F(EtcdHasProcess, ZombieCountsOnlyWhileOtherThreadsRun) {
    set_process("7", "Z", "4711\t4711\t4711\t4711", "1");
    EXPECT_EQ(check(), false);
    set_process("7", "Z", "4711\t4711\t4711\t4711", "12");
    EXPECT_EQ(check(), true);
}

TEST_F(EtcdHasProcess, ProcessThatExitsDuringTheScanIsIgnored) {
    fs::create_directory(proc_.path() + "/7");
    EXPECT_EQ(check(), false);
}

TEST_F(EtcdHasProcess, ResultIsUnknownInAContainer) {
    proc_.write("2/stat", "2 (bash) S 1");
    EXPECT_EQ(check(), std::nullopt);
}

TEST_F(EtcdHasProcess, ResultIsUnknownIfAStatusIsNotUnderstood) {
    proc_.write("7/status", "Name:\tx\n");
    EXPECT_EQ(check(), std::nullopt);
}

}  // namespace
}  // namespace assent::etcd
