// Simulated client connections. They deliver data in order with random delays, and may lose data in
// flight when they break. A duplicate or unsolicited reply fails the run.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "world.h"

namespace assent::sim {

struct SessionTimes {
    Span travel{20, 2'000};
    // The share of requests that take seconds to arrive and delay all later requests.
    uint32_t slow_permille = 10;
};

class Sessions : public ClientSink {
  public:
    // The client's callbacks.
    struct Callbacks {
        std::function<void(const pb::Reply&)> reply;
        std::function<void(const pb::Watched&)> watched = {};
        // Called when the session ends. Outstanding requests get no reply.
        std::function<void()> lost;
        std::function<void(const pb::MemberEvents&)> member_events = {};
    };

    Sessions(World& world, const SessionTimes& times) : world_(world), times_(times) {
        world.set_clients(*this);
    }

    // Opens a session and returns its ID, or 0 if the node's daemon is not running.
    uint64_t open(NodeId node, Callbacks callbacks);
    // Sends a request, whose ID must not have been used in this session.
    void send_request(uint64_t session, const pb::Request& request);
    void send_frame(uint64_t session, const pb::ClientFrame& frame);
    // Closes the session from the client's side, without calling the `lost` callback.
    void drop(uint64_t session);
    NodeId node_of(uint64_t session) const { return sessions_.at(session).node; }
    bool is_open(uint64_t session) const { return sessions_.count(session) != 0; }

  private:
    struct Session {
        NodeId node;
        Callbacks callbacks;
        // The requests that the daemon has received and not replied to yet.
        std::set<uint64_t> outstanding;
        // The time at which the last data sent to the daemon arrives.
        int64_t up_due = 0;
        int64_t down_due = 0;
        // The number of bytes in flight to the client.
        uint64_t waiting = 0;
    };
    using Table = std::map<uint64_t, Session>;

    void reply(uint64_t session, const std::string& bytes) override;
    void watched(uint64_t session, uint64_t request, const std::string& bytes) override;
    void member_events(uint64_t session, const pb::MemberEvents& events) override;
    size_t waiting_bytes(uint64_t session) const override;
    void closed(uint64_t session) override;
    void ended(NodeId node) override;

    void send_to_daemon(uint64_t session, Node::Call call);
    void send_to_client(uint64_t session, size_t bytes, std::function<void(Session&)> deliver);
    void lose_later(uint64_t session);
    void fail(const std::string& description) {
        world_.fail(FailureKind::safety, "I8: " + description);
    }

    World& world_;
    const SessionTimes times_;
    Table sessions_;
    // Sessions that the client has closed and whose data in flight is discarded.
    std::set<uint64_t> cut_;
};

}  // namespace assent::sim
