// The load generator of bench/arbiter. It simulates the nodes of thousands of clusters on one event
// loop. The nodes connect to an assent-arbiterd, stay idle, and then hold many elections at the
// same time. The results are printed as JSON.
//
// usage: arbiter-load SOCKET PORT PID CLUSTERS GROUPS ELECTIONS ROUNDS
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "arbiter/connection/arbiter_client.h"
#include "arbiter/connection/control_client.h"
#include "bench/generator/cpu.h"
#include "common/base/clock.h"
#include "common/base/descriptors.h"
#include "tests/support/enrollment.h"

namespace assent {
namespace {

constexpr uint32_t kNodesPerCluster = 2;
constexpr int64_t kIdleUs = 10'000'000;
constexpr int64_t kTimeoutUs = 120'000'000;

struct Cluster {
    net::TlsKey key;
    std::vector<std::unique_ptr<net::ArbiterClient>> connections;
    size_t up = 0;
};

struct BenchOptions {
    std::string socket;
    std::string port;
    std::string pid;
    size_t clusters = 0, groups = 0, elections = 0, rounds = 0;
};

pb::ArbiterControlReply send_control_request(const std::string& path,
                                             const pb::ArbiterControl& request) {
    pb::ArbiterControlReply reply = arbiter::send_control_request(path, request);
    if (reply.code() != 0) throw Failure("assent-arbiterd rejected the request: " + reply.reason());
    return reply;
}

uint64_t read_sync_count(const BenchOptions& options) {
    pb::ArbiterControl request;
    request.set_status(true);
    return send_control_request(options.socket, request).status().syncs();
}

// Returns the CPU time that the process has used, in milliseconds.
double read_cpu_ms(const std::string& pid) {
    const auto cpu = bench::read_process_cpu(pid_t(std::stol(pid)));
    if (!cpu) throw Failure("cannot read the CPU time of assent-arbiterd: " + cpu.error());
    return cpu->seconds * 1000;
}

double read_memory_mib(const std::string& pid, const std::string& field) {
    std::ifstream file("/proc/" + pid + "/status");
    for (std::string line; std::getline(file, line);)
        if (line.starts_with(field + ":"))
            return std::strtod(line.c_str() + field.size() + 1, nullptr) / 1024;
    return 0;
}

class Load {
  public:
    explicit Load(BenchOptions options)
        : options_(std::move(options)), clusters_(options_.clusters) {}

    void run() {
        register_clusters();
        const int64_t start_us = raw_now_us();
        connect();
        fmt::print("{{\"connections\": {}, \"connected_s\": {:.1f}, ",
                   clusters_.size() * kNodesPerCluster, seconds_since(start_us));
        for (size_t from = 0; from < options_.groups; from += options_.elections)
            run_elections(from, std::min(options_.elections, options_.groups - from));
        fmt::print("\"memory_mib\": {:.1f}, ", read_memory_mib(options_.pid, "VmRSS"));
        const double idle = read_cpu_ms(options_.pid);
        run_until([&, end = raw_now_us() + kIdleUs] { return raw_now_us() >= end; });
        fmt::print("\"idle_cpu_percent\": {:.2f}, ",
                   (read_cpu_ms(options_.pid) - idle) / (double(kIdleUs) / 1000) * 100);
        measure();
        fmt::print("\"most_memory_mib\": {:.1f}}}\n", read_memory_mib(options_.pid, "VmHWM"));
    }

  private:
    static double seconds_since(int64_t since) { return double(raw_now_us() - since) / 1e6; }

    void register_clusters() {
        std::vector<net::TlsKey> keys;
        for (size_t i = 0; i < clusters_.size(); ++i) {
            clusters_[i].key = {fmt::format("{:032x}", i * 2654435761u), std::string(32, 'k')};
            keys.push_back(clusters_[i].key);
        }
        test::enroll_clusters(options_.socket, uint16_t(std::stoul(options_.port)), keys);
    }

    void connect() {
        for (Cluster& cluster : clusters_) {
            for (uint32_t node = 1; node <= kNodesPerCluster; ++node) {
                net::ArbiterClientOptions options;
                options.cluster_name = "load";
                options.node = NodeId(node);
                cluster.connections.push_back(std::make_unique<net::ArbiterClient>(
                    loop_, "127.0.0.1:" + options_.port, cluster.key, options,
                    [this, was_up = false](bool up, ArbiterId, const std::string&) mutable {
                        connected_count_ += int(up) - int(std::exchange(was_up, up));
                    },
                    [this](const wire::ArbiterResponseFrame& response) {
                        handle_response(response);
                    }));
            }
        }
        run_until(
            [this] { return connected_count_ == int64_t(clusters_.size() * kNodesPerCluster); });
    }

    void run_until(const std::function<bool()>& done) {
        const int64_t limit = raw_now_us() + kTimeoutUs;
        const auto hook = loop_.on_batch_end([&] {
            if (done() || raw_now_us() > limit) loop_.stop();
        });
        Loop::TimerId timer = 0;
        const std::function<void()> schedule_wakeup = [&] {
            timer = loop_.timer_once(100'000, schedule_wakeup);
        };
        schedule_wakeup();
        loop_.run();
        loop_.cancel(timer);
        loop_.remove_hook(hook);
        if (!done()) throw Failure("the arbiter did not respond within two minutes");
    }

    // Runs concurrent elections in `count` groups, starting with group `from`, and waits for them.
    // Each election requests a vote and then records an in-sync set.
    void run_elections(size_t from, size_t count) {
        ++epoch_;
        pending_elections_ = count;
        for (size_t group = from; group < from + count; ++group) send_request(group, false);
        run_until([this] { return pending_elections_ == 0; });
    }

    void send_request(size_t group, bool is_in_sync_set) {
        const VoterId first{NodeId(1), LedgerId(11)}, second{NodeId(2), LedgerId(22)};
        wire::ArbiterRequestFrame frame{
            group * 2 + is_in_sync_set,
            {1, group + 1},
            "kv",
            ArbiterVoteRequest{Epoch(epoch_), first, {first}, Epoch(epoch_ - 1)}};
        if (is_in_sync_set) frame.request = InSyncSet{Epoch(epoch_), 1, {first, second}};
        if (sent_at_us_.size() <= group) sent_at_us_.resize(group + 1);
        sent_at_us_[group] = raw_now_us();
        if (!clusters_[group % clusters_.size()].connections[0]->send_request(frame))
            throw Failure("cannot send a request because the arbiter connection is not ready");
    }

    void handle_response(const wire::ArbiterResponseFrame& response) {
        const size_t group = response.id / 2;
        latencies_us_.push_back(raw_now_us() - sent_at_us_[group]);
        refused_ += !response.granted;
        if (response.id % 2 == 0) return send_request(group, true);
        --pending_elections_;
    }

    void measure() {
        latencies_us_.clear();
        const uint64_t syncs_before = read_sync_count(options_);
        const double cpu_before_ms = read_cpu_ms(options_.pid);
        int64_t busy = 0;
        for (size_t i = 0; i < options_.rounds; ++i) {
            const int64_t start_us = raw_now_us();
            run_elections(i * options_.elections % (options_.groups - options_.elections + 1),
                          options_.elections);
            busy += raw_now_us() - start_us;
        }
        std::sort(latencies_us_.begin(), latencies_us_.end());
        const auto percentile_ms = [this](double fraction) {
            return double(latencies_us_[size_t(double(latencies_us_.size() - 1) * fraction)]) /
                   1000;
        };
        fmt::print(
            "\"elections\": {}, \"refused\": {}, \"answer_ms\": {{\"p50\": {:.1f}, \"p99\": "
            "{:.1f}, "
            "\"most\": {:.1f}}}, ",
            options_.elections * options_.rounds, refused_, percentile_ms(0.5), percentile_ms(0.99),
            percentile_ms(1));
        fmt::print(
            "\"round_ms\": {:.1f}, \"syncs_a_round\": {:.1f}, \"syncs_a_second\": {:.0f}, "
            "\"cpu_ms_a_round\": {:.1f}, ",
            double(busy) / 1000 / double(options_.rounds),
            double(read_sync_count(options_) - syncs_before) / double(options_.rounds),
            double(read_sync_count(options_) - syncs_before) / (double(busy) / 1e6),
            (read_cpu_ms(options_.pid) - cpu_before_ms) / double(options_.rounds));
    }

    const BenchOptions options_;
    Loop loop_;
    std::vector<Cluster> clusters_;
    int64_t connected_count_ = 0;
    uint64_t epoch_ = 0;
    size_t pending_elections_ = 0;
    size_t refused_ = 0;
    // The time at which each group's latest request was sent.
    std::vector<int64_t> sent_at_us_;
    std::vector<int64_t> latencies_us_;
};

}  // namespace
}  // namespace assent

int main(int argc, char** argv) {
    if (argc != 8) return 64;
    assent::raise_descriptor_limit();
    const auto number = [&](int i) { return size_t(std::strtoull(argv[i], nullptr, 10)); };
    try {
        assent::Load({argv[1], argv[2], argv[3], number(4), number(5), number(6), number(7)}).run();
    } catch (const std::exception& e) {
        fmt::print(stderr, "arbiter-load: {}\n", e.what());
        return 1;
    }
    return 0;
}
