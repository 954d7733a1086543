// Tests the configuration, the listening sockets and the host checks of assent-etcd.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <sstream>

#include "programs/etcd/client_urls.h"
#include "programs/etcd/config.h"
#include "programs/etcd/host_checks.h"

namespace assent::etcd {
namespace {

namespace fs = std::filesystem;
using Strings = std::vector<std::string>;

constexpr int64_t kLongTimeoutUs = 60'000'000;

class TemporaryDirectory {
  public:
    TemporaryDirectory() : path_(testing::TempDir() + "assent-etcd-XXXXXX") {
        if (!::mkdtemp(path_.data())) throw std::runtime_error("cannot create " + path_);
    }
    ~TemporaryDirectory() { fs::remove_all(path_); }

    const std::string& path() const { return path_; }

    void write(const std::string& name, const std::string& text) const {
        const fs::path file = fs::path(path_) / name;
        fs::create_directories(file.parent_path());
        std::ofstream(file) << text;
    }

  private:
    std::string path_;
};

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

TEST(EtcdConfig, ShippedFileShowsTheDefaults) {
    std::ifstream file(ETCD_SAMPLE_CONFIG);
    std::string text;
    for (std::string line; std::getline(file, line);) {
        const bool is_prose = line.starts_with("# ") && !line.starts_with("#  ");
        if (line.starts_with('#') && !is_prose) line.erase(0, 1);
        text += (line.starts_with("agent =") ? "agent = true" : line) + "\n";
    }
    const Config config = parse_config(text);
    const Config defaults;
    EXPECT_EQ(config.group, defaults.group);
    EXPECT_EQ(to_strings(config.listen), to_strings(defaults.listen));
    EXPECT_EQ(config.local_users, defaults.local_users);
    EXPECT_TRUE(config.tls_listen.empty());
    ASSERT_EQ(config.fences.size(), 1u);
    EXPECT_EQ(to_strings(config.fences[0].endpoints), Strings{"192.0.2.1:5407"});
    EXPECT_EQ(config.fences[0].parameters, (decltype(FenceConfig::parameters){
                                               {"ip", "198.51.100.1"},
                                               {"username", "fence"},
                                               {"password", "secret"},
                                               {"action", "reboot"},
                                           }));
}

TEST(EtcdConfig, ListsAcceptCommasAndWhitespace) {
    for (const std::string list :
         {"root,4711,postgres", "root 4711 postgres", "root, 4711,\n  postgres"}) {
        const Config config =
            parse_config("[assent-etcd]\nlocal_users = " + list + "\nlisten = 127.0.0.1:1,[::1]:2");
        EXPECT_EQ(config.local_users, (Strings{"root", "4711", "postgres"}));
        EXPECT_EQ(to_strings(config.listen), (Strings{"127.0.0.1:1", "[::1]:2"}));
    }
}

TEST(EtcdConfig, AcceptsTheSyntaxOfConfigparser) {
    const Config config = parse_config(
        "; comment\r\n[assent-etcd]\r\nGROUP: a#b\r\n[node 2]\naddresses = ::1\nagent = true\n"
        "parameters = password=a=b:c\n  # comment\n\n  action = off\n");
    EXPECT_EQ(config.group, "a#b");
    EXPECT_EQ(config.fences.at(0).node, 2u);
    EXPECT_EQ(config.fences.at(0).parameters,
              (decltype(FenceConfig::parameters){{"password", "a=b:c"}, {"action", "off"}}));
}

TEST(EtcdConfig, DirectoryHasADefault) {
    EXPECT_EQ(parse_config("").directory, "/var/lib/assent-etcd/db");
    EXPECT_EQ(parse_config("[assent-etcd]\ndirectory = /c").directory, "/c");
}

TEST(EtcdConfig, ObsoleteStoreKeyIsRefused) {
    EXPECT_THROW(parse_config("[assent-etcd]\nstore = /a/b.sqlite"), Failure);
}

TEST(EtcdConfig, QuotaAcceptsUnits) {
    EXPECT_EQ(parse_config("[assent-etcd]\nquota_bytes = 1000").quota_bytes, 1000);
    EXPECT_EQ(parse_config("[assent-etcd]\nquota_bytes = 8G").quota_bytes, int64_t{8} << 30);
}

TEST(EtcdConfig, ErrorsNameTheProblem) {
    const TemporaryDirectory directory;
    const std::string scsi_agent = directory.path() + "/fence_scsi";
    fs::create_symlink("/bin/sh", scsi_agent);
    const std::string main = "[assent-etcd]\n";
    const std::string node = "[node 1]\naddresses = 192.0.2.1\n";
    const std::pair<std::string, std::string> cases[] = {
        {"group = a", "line 1: expected a section"},
        {"[alpha]", "no section [alpha]"},
        {"[node 0]", "no section [node 0]"},
        {main + main, "line 2: [assent-etcd] is repeated"},
        {main + "group = a\ngroup = b", "line 3: the key group is repeated"},
        {main + "lisen = x", "no key lisen"},
        {main + "listen = 0.0.0.0:2379", "loopback"},
        {main + "tls_listen = 127.0.0.1:2379", "occurs twice"},
        {main + "listen = localhost:2379", "not an IP address"},
        {main + "listen = 127.0.0.1:65536", "not an IP address and a port"},
        {main + "listen =", "neither listen nor tls_listen"},
        {main + "tls_listen = 0.0.0.0:2379", "tls_certificate"},
        {main + "users = /etc/assent-etcd/users", "etcdctl user add"},
        {main + "trusted_networks = 192.0.2.0/33", "not a network"},
        {main + "max_request_bytes = 1G", "from 1K to 32M"},
        {main + "tls_client_names = *", "needs tls_client_ca"},
        {main + "timeout_ms = 0", "from 1 to 65535"},
        {main + "timeout_ms = 5s", "from 1 to 65535"},
        {main + "quota_bytes = 9999999999999G", "positive number"},
        {main + "other_daemons = 192.0.2.1:5408", "other_daemons_key"},
        {node, "either agent or pacemaker"},
        {node + "agent = true\npacemaker = alpha", "either agent or pacemaker"},
        {node + "agent = /nowhere", "no program"},
        {node + "agent = true\nparameters = action=status", "reboot or off"},
        {node + "agent = true\nparameters = method=cycle", "before the power is off"},
        {node + "agent = " + scsi_agent, "does not switch a host off"},
    };
    for (const auto& entry : cases)
        EXPECT_TRUE(contains(config_error([&] { parse_config(entry.first); }), entry.second));
    EXPECT_TRUE(contains(config_error([] { read_config("/nowhere"); }), "/nowhere: No such file"));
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
        return choose_client_urls(parse_config("[assent-etcd]\ntls_certificate = c\ntls_key = k\n" +
                                               lines),
                                  cluster);
    };
    EXPECT_EQ(choose(""), Strings{});
    EXPECT_EQ(choose("tls_listen = [::]:7"), Strings{"https://[2001:db8::2]:7"});
    EXPECT_EQ(choose("tls_listen = 198.51.100.2:7"), Strings{"https://198.51.100.2:7"});
    EXPECT_EQ(choose("tls_urls = https://beta.example:7 https://alpha:7"),
              Strings{"https://beta.example:7"});
    EXPECT_EQ(choose("tls_urls = https://one:7 https://two:7"), Strings{"https://two:7"});
}

TEST(EtcdConfig, ErrorsDoNotQuoteAMalformedLine) {
    const std::string node = "[node 1]\naddresses = 192.0.2.1\nagent = true\n";
    for (const char* line : {"hunter2", "parameters = hunter2"}) {
        const std::string error = config_error([&] { parse_config(node + line); });
        EXPECT_TRUE(contains(error, "=")) << "the error must show the expected form";
        EXPECT_FALSE(contains(error, "hunter2"));
    }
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
