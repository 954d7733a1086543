// Detects an unresponsive daemon by sending a ping when the client has waited for some time without
// receiving anything. TCP keepalive is not sufficient, because the kernel of a hung daemon
// continues to acknowledge packets.
#pragma once

#include <chrono>
#include <cstdint>

#include "proto/client.pb.h"

namespace assent {

class Keepalive {
  public:
    using Time = std::chrono::steady_clock::time_point;
    // The period of silence after which a ping is sent.
    static constexpr std::chrono::seconds kIdleTime{5};
    // The time that the daemon has to respond to a ping.
    static constexpr std::chrono::seconds kTimeout{5};

    // Restarts the idle period. Call this when data arrives or when the client starts to wait.
    void reset(Time now) {
        timer_start_ = now;
        ping_sent_ = false;
    }
    enum class Action : uint8_t { none, send_ping, disconnect };
    // Returns the action that is due. After it returns send_ping, the ping counts as sent.
    Action poll(Time now) {
        if (now < next()) return Action::none;
        if (ping_sent_) return Action::disconnect;
        ping_sent_ = true;
        timer_start_ = now;
        return Action::send_ping;
    }
    Time next() const { return timer_start_ + (ping_sent_ ? kTimeout : kIdleTime); }

    pb::ClientFrame make_ping(const std::string& group) {
        pb::ClientFrame frame;
        frame.mutable_request()->set_id(kPingIdBit | ++ping_count_);
        frame.mutable_request()->set_group(group);
        frame.mutable_request()->mutable_ping();
        return frame;
    }
    static bool is_ping_reply(const pb::Reply& reply) { return (reply.id() & kPingIdBit) != 0; }

  private:
    // This bit marks the request IDs of pings. Other requests are numbered from 1.
    static constexpr uint64_t kPingIdBit = uint64_t(1) << 63;

    Time timer_start_{};
    bool ping_sent_ = false;
    uint64_t ping_count_ = 0;
};

}  // namespace assent
