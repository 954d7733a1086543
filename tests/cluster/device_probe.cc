// Runs the quorum device against a real corosync in place of assentd, for test_device.py.
//
// usage: device_probe
//
// The probe reads its vote from standard input: "yes MS", "no MS" or "wait 0". It casts that vote
// immediately, and again MS milliseconds after CPG reports each new ring. It prints each event with
// a timestamp (CLOCK_MONOTONIC, in seconds) and exits on SIGTERM.
#include <signal.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <memory>
#include <sstream>

#include "common/base/failure.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/loop.h"
#include "corosync/corosync.h"

namespace {

using namespace assent;

double now_s() {
    return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch())
        .count();
}

struct Probe {
    // A duplicate of standard input, which is no longer available after connecting to corosync.
    Fd commands;
    Loop loop;
    std::unique_ptr<Corosync> corosync;
    RingId ring;
    DeviceVote vote = DeviceVote::wait_for_events;
    int64_t delay_us = 0;

    void on_command() {
        char bytes[1024];
        const ssize_t size = ::read(commands.get(), bytes, sizeof bytes);
        if (size <= 0) return loop.del_fd(commands.get());
        std::istringstream lines(std::string(bytes, size_t(size)));
        std::string word;
        for (int64_t ms = 0; lines >> word >> ms;) {
            vote = word == "yes"  ? DeviceVote::yes
                   : word == "no" ? DeviceVote::no
                                  : DeviceVote::wait_for_events;
            delay_us = ms * 1000;
            corosync->vote(ring, vote);
        }
    }

    void on_view(const CpgView& view) {
        ring = view.ring;
        std::printf("%.3f view %llu %zu\n", now_s(), (unsigned long long)ring.sequence,
                    view.online_nodes.size());
        loop.timer_once(delay_us, [this, of = ring] {
            if (of == ring) corosync->vote(ring, vote);
        });
    }

    static void on_device(const DeviceState& state) {
        std::printf("%.3f device %llu %d %d %d %u %u %u %u %s\n", now_s(),
                    (unsigned long long)state.ring.sequence, state.registered, state.has_voted_yes,
                    state.is_counted, state.device_votes, state.quorum, state.expected_votes,
                    state.total_votes, state.problem.c_str());
    }

    void run() {
        CorosyncCallbacks callbacks;
        callbacks.on_cluster = [](const Cluster&) {};
        callbacks.on_connected = [] {};
        callbacks.on_lost = [] { std::printf("%.3f lost\n", now_s()); };
        callbacks.on_quorum = [](bool quorate, RingId event_ring) {
            std::printf("%.3f quorum %llu %d\n", now_s(), (unsigned long long)event_ring.sequence,
                        quorate);
        };
        callbacks.on_device = on_device;
        callbacks.on_shutdown = [](std::function<void()> allow) { allow(); };
        corosync = std::make_unique<Corosync>(loop, std::move(callbacks));
        CpgCallbacks group_callbacks;
        group_callbacks.on_view = [this](const CpgView& view) { on_view(view); };
        group_callbacks.on_message = [](NodeId, std::string_view) {};
        group_callbacks.on_lost = [this] { ring = {}; };
        corosync->join("probe", std::move(group_callbacks));
        loop.add_fd(commands.get(), Priority::low, EPOLLIN, [this](uint32_t) { on_command(); });
        loop.on_signal(SIGTERM, [this] { loop.stop(); });
        corosync->start();
        loop.run();
        corosync->stop();
        std::printf("%.3f end\n", now_s());
    }
};

}  // namespace

int main() {
    std::setvbuf(stdout, nullptr, _IOLBF, 0);
    try {
        log_open({"device_probe", true, LOG_INFO});
        Probe probe;
        probe.commands = Fd(::dup(0));
        probe.run();
        log_close();
    } catch (const Failure& failure) {
        std::fprintf(stderr, "device_probe: %s\n", failure.what());
        return failure.exit_code();
    }
    return 0;
}
