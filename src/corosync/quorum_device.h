// Registers assentd as corosync's quorum device (`quorum.device.model: assent`). The device votes
// for the partition that contains the master, so that Pacemaker runs resources in that partition
// and fences the others.
//
// During a ring change, corosync waits up to quorum.device.sync_timeout for the vote of every node
// whose device has voted recently. Meanwhile, `quorate` keeps its old value, no CPG messages are
// sent, and only votequorum calls get a response. The device therefore has its own thread and its
// own connection.
//
// A vote remains valid for quorum.device.timeout, even if assentd is killed. The event loop
// triggers each renewal, so the vote expires if the loop hangs.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "common/base/event_fd.h"
#include "common/base/loop.h"
#include "corosync/cluster.h"
#include "corosync/votequorum_adapter.h"

namespace assent {

enum class DeviceVote : uint8_t {
    // The vote is undecided. Nothing is sent, so any earlier vote in the same ring eventually
    // expires.
    wait_for_events,
    no,
    yes,
};

struct DeviceState {
    // The ring that needs a vote. Empty while corosync is disconnected.
    RingId ring;
    // The members of that ring.
    std::vector<NodeId> nodes;
    // True if assentd is registered as this node's quorum device.
    bool registered = false;
    // A human-readable description of a problem and its solution, or empty if there is none.
    std::string problem;
    // True if corosync has accepted a yes vote from this node's device in this ring.
    bool has_voted_yes = false;
    // True if the device's votes are included in total_votes.
    bool is_counted = false;
    uint32_t device_votes = 0;
    uint32_t quorum = 0;
    uint32_t expected_votes = 0;
    uint32_t total_votes = 0;
    bool operator==(const DeviceState&) const = default;
};

class QuorumDevice : public std::enable_shared_from_this<QuorumDevice> {
  public:
    using OnChange = std::function<void(const DeviceState&)>;

    // The callbacks run on the loop's thread, and only until `lifetime` ends.
    // `on_dead` is called when the connection to corosync fails.
    QuorumDevice(Loop& loop, OnChange on_change, std::function<void()> on_dead,
                 LifetimeHandle lifetime);

    // Starts the thread. All public methods must be called on the loop's thread. Only stop()
    // blocks.
    void start();
    // Withdraws the vote, unregisters the device and stops the thread. With corosync 3.1.7 this
    // changes neither the votes nor the quorum on other nodes, and corosync no longer waits for
    // this device during ring changes.
    //
    // If this node needs the vote for quorum, the device stays registered instead. The vote then
    // expires on its own, unless a new assentd renews it first.
    //
    // Returns false if the thread is still blocked in corosync after `timeout`. It is then detached
    // and calls no more callbacks.
    bool stop(std::chrono::milliseconds timeout);

    void configure(const DeviceSettings& settings);
    void adopt(std::shared_ptr<Votequorum> connection);
    void release();
    // Sets the vote, which applies only to `ring`. This may be a ring that votequorum has not
    // reported yet.
    void vote(RingId ring, DeviceVote vote);

  private:
    // The state that the loop requests from the device's thread.
    struct DesiredState {
        bool stop = false;
        std::shared_ptr<Votequorum> connection;
        DeviceSettings settings;
        uint64_t reloads = 0;
        RingId ring;
        DeviceVote vote = DeviceVote::wait_for_events;
        uint64_t renewals = 0;
    };

    void update_desired_state(const std::function<void(DesiredState&)>& change);
    void renew_vote();

    // Thread-safe.
    void post_to_loop(std::function<void()> call);

    // The following methods run on the device's thread.
    void run();
    bool load_desired_state();
    int step(int64_t now_us);
    int register_device(int64_t now_us);
    int send_vote(int64_t now_us);
    int read_vote_counts();
    void report_state();
    void wait_for_events(int64_t now_us);
    void unregister_device(bool force);
    void handle_connection_loss();

    const OnChange on_change_;
    const std::function<void()> on_dead_;
    const LifetimeHandle lifetime_;
    // Only the loop's thread uses these two fields.
    Loop& timer_loop_;
    Loop::TimerId renewal_timer_ = 0;
    std::thread thread_;

    EventFd wakeup_;
    std::mutex mutex_;
    std::condition_variable exit_condition_;
    // The next three fields are guarded by mutex_.
    Loop* loop_;            // Null after stop().
    DesiredState desired_;  // Modified only by the loop's thread.
    bool has_exited_ = false;

    // Only the device's thread uses the remaining fields.
    //
    // The thread's most recent copy of desired_.
    DesiredState current_;
    bool dead_ = false;
    // The reason why corosync refused to register the device, or empty.
    std::string registration_error_;
    // The vote that corosync has accepted for state_.ring.
    std::optional<bool> accepted_vote_;
    // The value of `renewals` when accepted_vote_ was sent.
    uint64_t sent_renewal_count_ = 0;
    // The time at which to retry a failed call, or 0 if no retry is pending.
    int64_t retry_at_us_ = 0;
    DeviceState state_;
    DeviceState reported_state_;
    std::string last_warning_;
};

// Returns a human-readable description of a problem with corosync's vote counting, or an empty
// string if there is none. `node_votes` is the sum of the votes of all nodes in the nodelist.
std::string describe_device_problem(const VoteCounts& counts, bool has_voted_yes,
                                    uint32_t node_votes);

}  // namespace assent
