// A wrapper for one CPG group (libcpg, model v1, one handle).
//
// open() and close() block, and must be called on the control thread. All other methods must be
// called on the loop's thread. adopt() transfers an open handle to the loop. The handle may be
// closed only after release().
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/loop.h"
#include "corosync/outbox.h"
#include "corosync/view.h"

namespace assent {

struct CpgCallbacks {
    // Called when the members or the ring change. The view always includes the local node.
    std::function<void(const CpgView&)> on_view;
    // Delivers a message from node `from`, which may be the local node. `message` is valid only
    // during the call.
    std::function<void(NodeId from, std::string_view message)> on_message;
    // Called when the connection is lost. Messages that were sent but not yet delivered back to
    // this node may be lost. on_view is called again after reconnecting.
    std::function<void()> on_lost;
};

struct CpgConnection {
    uint64_t handle = 0;
    int fd = -1;
    NodeId local;
};

class Cpg {
  public:
    // `group` is the name without the "assent." prefix, for example "kv". `on_dead` is called at
    // most once per connection, when the connection fails. The owner must then call release(), but
    // not from inside `on_dead`.
    Cpg(Loop& loop, std::string group, CpgCallbacks callbacks, std::function<void()> on_dead);
    // The owner must call release() before destroying this object.
    ~Cpg() = default;
    Cpg(const Cpg&) = delete;
    Cpg& operator=(const Cpg&) = delete;

    // Connects and joins the group. Returns a cs_error_t value, which is CS_OK (1) on success.
    int open(CpgConnection& connection);
    static void close(uint64_t handle);

    // Starts dispatching the connection's events on the loop.
    void adopt(const CpgConnection& connection);
    // Stops using the handle and discards the queued messages. If `notify` is true and a connection
    // had been adopted, calls on_lost.
    void release(bool notify);
    // Like release(false), but also ignores any connection that is still on its way to adopt().
    void release_permanently() {
        release(false);
        is_released_permanently_ = true;
    }

    // Multicasts the message in FIFO order, or queues it until corosync accepts it. Returns false
    // and drops the message if there is no connection, if the message is larger than
    // Outbox::kMaxMessageBytes, or if the queue would exceed Outbox::kMaxQueuedBytes.
    bool send(std::string message);

    const std::string& group() const { return group_; }
    size_t queued_bytes() const { return outbox_.queued_bytes(); }
    uint64_t retries() const { return retry_count_; }

    // These methods are public only because libcpg's C callbacks call them.
    void on_confchg(std::vector<NodeId> nodes, bool ring_follows);
    void on_ring(RingId ring, std::vector<NodeId> nodes);
    void on_deliver(NodeId from, uint32_t pid, std::string_view message);

  private:
    void on_readable(uint32_t revents);
    void flush();
    void cancel_timers();
    void report_view(const std::optional<CpgView>& view);
    CsStatus mcast(std::string_view message);
    void mark_dead(int cs_error);

    Loop& loop_;
    const std::string group_;
    const CpgCallbacks callbacks_;
    const std::function<void()> on_dead_;
    // `fd` is -1 while there is no connection.
    CpgConnection connection_;
    ViewTracker views_;
    Outbox outbox_;
    Loop::TimerId retry_timer_ = 0;
    int64_t retry_delay_us_ = 0;
    Loop::TimerId self_delivery_timer_ = 0;
    bool dead_ = false;
    bool is_released_permanently_ = false;
    uint64_t retry_count_ = 0;
};

}  // namespace assent
