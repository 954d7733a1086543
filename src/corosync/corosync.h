// The daemon's non-blocking interface to corosync. Use it on the loop's thread only. If corosync
// exits, the loss is reported through the callbacks, and the complete state is reported again after
// reconnecting.
//
// The order of the callbacks:
// - after connecting: on_cluster, on_connected, on_quorum, then each group's on_view;
// - after losing the connection: each group's on_lost, on_quorum(false), on_lost.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/loop.h"
#include "corosync/cluster.h"
#include "corosync/cpg_adapter.h"
#include "corosync/quorum_device.h"

namespace assent {

class Control;
class Quorum;

struct CorosyncCallbacks {
    // Reports the nodelist and the votes after each connection and whenever they change. If
    // corosync restarts with a different local node ID, only this callback is called, and no group
    // is joined until the previous ID is restored.
    std::function<void(const Cluster&)> on_cluster;
    // Called after each successful connection, including the first.
    std::function<void()> on_connected;
    std::function<void()> on_lost;
    // Called with the reason when a connection attempt fails. The attempt is retried.
    std::function<void(const std::string&)> on_unreachable;
    std::function<void(bool quorate, RingId ring)> on_quorum;
    // Reports every change of the quorum device's state if quorum.device.model is "assent". If the
    // state has a new ring, corosync waits until vote() is called for that ring.
    std::function<void(const DeviceState&)> on_device;
    // Called when corosync has received a shutdown request. Hand over any master role, then call
    // `allow` once, from any thread. The shutdown proceeds anyway after 3 s.
    std::function<void(std::function<void()> allow)> on_shutdown;
};

class Corosync {
  public:
    Corosync(Loop& loop, CorosyncCallbacks callbacks);
    ~Corosync();
    Corosync(const Corosync&) = delete;
    Corosync& operator=(const Corosync&) = delete;

    // Starts connecting, and keeps reconnecting until stop() is called.
    void start();
    // Leaves all groups and removes the status keys. No callback is called afterwards. Blocks for
    // at most 2 s. References to Cpg objects remain valid, but the objects are disconnected.
    void stop();

    // Joins the CPG group "assent.`group`". May be called before or after start(), but not for a
    // group that is already joined. The result is valid until it is passed to leave().
    Cpg& join(const std::string& group, CpgCallbacks callbacks);
    // Leaves the group, and calls none of its callbacks afterwards. Must not be called from one of
    // those callbacks.
    void leave(Cpg& group);

    // Replaces the status keys below "runtime.assent.". Changes are written at most once per
    // second, and all keys are written again if corosync restarts. Keys whose names are not valid
    // in cmap are skipped.
    void publish(StatusKeys keys);

    // Sets the quorum device's vote for `ring`, which comes from a CpgView or a DeviceState.
    // corosync delays the new ring until the vote is yes or no, so the caller must decide within a
    // deadline. The vote is discarded when the connection is lost. Does nothing if assentd is not
    // the quorum device.
    void vote(RingId ring, DeviceVote vote);
    // Returns whether corosync's configuration has been read, and lacks assent's quorum device.
    bool is_device_disabled() const { return is_device_disabled_; }

  private:
    void set_device(const DeviceSettings& settings, std::shared_ptr<Votequorum> connection);
    void on_handle_failed();
    void release_handles(bool notify_control_thread);

    Loop& loop_;
    const CorosyncCallbacks callbacks_;
    Lifetime lifetime_;
    std::shared_ptr<Quorum> quorum_;
    std::shared_ptr<Control> control_;
    // Null until assentd is configured as the quorum device.
    std::shared_ptr<QuorumDevice> device_;
    std::vector<std::shared_ptr<Cpg>> groups_;
    bool connected_ = false;
    bool is_device_disabled_ = false;
};

}  // namespace assent
