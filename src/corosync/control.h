// The control thread, which makes the calls to corosync that may block. It connects, joins CPG
// groups, reads the votes, the configuration and the nodelist, writes the status keys and responds
// to shutdown requests. It reconnects whenever the connection is lost.
//
// All connections are opened together and closed together, because they all fail when corosync
// exits. The event loop's handles (CPG and quorum) are also opened and closed on this thread. The
// loop owns them in between.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "common/base/event_fd.h"
#include "common/base/loop.h"
#include "corosync/cfg_adapter.h"
#include "corosync/cluster.h"
#include "corosync/cmap_adapter.h"
#include "corosync/cpg_adapter.h"
#include "corosync/publisher.h"
#include "corosync/quorum_adapter.h"
#include "corosync/votequorum_adapter.h"

namespace assent {

// The notifications from the control thread. All of them run on the loop's thread.
struct ControlEvents {
    std::function<void(const Cluster&)> on_cluster;
    // Called after each connection and each reload. The second argument is the quorum device's
    // connection, which is opened only if the device's model is "assent".
    std::function<void(const DeviceSettings&, std::shared_ptr<Votequorum>)> on_device;
    std::function<void()> on_connected;
    // Called with the reason when a connection attempt fails.
    std::function<void(const std::string&)> on_unreachable;
    // Asks the loop to release all its corosync handles, if it has not already done so.
    std::function<void()> on_release;
    // Called when corosync is about to shut down. Call `allow` when ready. The shutdown is allowed
    // automatically after kShutdownDelayUs.
    std::function<void(std::function<void()> allow)> on_shutdown;
};

class Control : public std::enable_shared_from_this<Control> {
  public:
    // The maximum time by which a shutdown of corosync is delayed. corosync waits up to 5 s.
    static constexpr int64_t kShutdownDelayUs = 3'000'000;

    // Events are delivered only until `lifetime` ends.
    Control(Loop& loop, ControlEvents events, std::shared_ptr<Quorum> quorum,
            LifetimeHandle lifetime);

    // Starts the thread. This and the following public methods must be called on the loop's thread.
    void start();
    // Removes the status keys, closes all connections and stops the thread. Returns false if the
    // thread is still blocked in corosync after `timeout`. It is then detached and delivers no more
    // events.
    bool stop(std::chrono::milliseconds timeout);
    // Joins the CPG group now and after every reconnection.
    void add_group(std::shared_ptr<Cpg> group);
    // Leaves the CPG group, which the loop must have released permanently.
    void remove_group(std::shared_ptr<Cpg> group);
    // Replaces the status keys that are published in cmap.
    void publish(StatusKeys keys);
    // Reports that one of the loop's handles has failed. The loop must then release all its
    // handles.
    void on_handle_failed();

  private:
    enum class State { disconnected, connected, releasing };
    struct Group {
        std::shared_ptr<Cpg> cpg;
        std::optional<uint64_t> handle;
        int64_t retry_at_us = 0;
        int64_t retry_delay_us = 0;
    };

    // These two methods are thread-safe.
    void post_to_thread(std::function<void()> call);
    void post_to_loop(std::function<void()> call);

    // The following methods run on the control thread.
    void run();
    void run_pending_calls();
    void step(int64_t now_us);
    void connect(int64_t now_us);
    int connect_all();
    void finish_connect();
    void join_groups(int64_t now_us);
    void refresh_cluster(int64_t now_us);
    int read_cluster(Cluster& cluster);
    int read_votes(Cluster& cluster);
    void poll_votes();
    // Stores `cluster`, and notifies the loop if it has changed or if `force_notify` is true.
    void update_cluster(Cluster cluster, bool force_notify);
    int prepare_device(const Cluster& cluster, DeviceSettings& device);
    void write_status(int64_t now_us);
    void handle_shutdown_request(int64_t now_us);
    void handle_connection_loss(int cs_error);
    void close_loop_handles();
    void close_thread_handles();
    void wait_for_events(int64_t now_us);
    void dispatch(short revents, auto& connection);
    // Logs a warning, unless it is identical to the previous warning.
    void warn_once(const std::string& subject, int cs_error);
    void close_all();

    const ControlEvents events_;
    const std::shared_ptr<Quorum> quorum_;
    const LifetimeHandle lifetime_;
    std::thread thread_;

    EventFd wakeup_;
    std::mutex mutex_;
    std::condition_variable exit_condition_;
    // The next five fields are guarded by mutex_.
    Loop* loop_;  // Null after stop().
    std::vector<std::function<void()>> pending_calls_;
    // Only the latest status is kept, because corosync may block the thread for a long time.
    std::optional<StatusKeys> pending_status_;
    bool stop_requested_ = false;
    bool has_exited_ = false;

    // Only the control thread uses the remaining fields.
    State state_ = State::disconnected;
    int64_t retry_at_us_ = 0;
    int64_t retry_delay_us_ = 0;
    std::string last_warning_;
    Cmap cmap_;
    Votequorum votequorum_;
    Cfg cfg_;
    bool has_votequorum_ = true;
    std::optional<uint64_t> quorum_handle_;
    // The quorum device's connection, or null if assentd is not the quorum device.
    std::shared_ptr<Votequorum> device_connection_;
    std::vector<Group> groups_;
    // True if the nodelist, the votes and the configuration must be read again.
    bool needs_refresh_ = false;
    // True if the configuration has changed and the loop has not been notified yet.
    bool config_changed_ = false;
    int64_t refresh_at_us_ = 0;
    // The votes in this host's nodelist, which differ from the effective ones during a reload.
    std::map<NodeId, uint32_t> configured_votes_;
    // The time of the next poll of the votes. Not set if they cannot change without a notification.
    std::optional<int64_t> vote_poll_at_us_;
    Cluster cluster_;
    Publisher publisher_;
    // The time at which a pending shutdown request will be allowed.
    std::optional<int64_t> allow_shutdown_at_us_;
};

}  // namespace assent
