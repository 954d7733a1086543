// A wrapper for libvotequorum, which manages the votes of the nodes and of the quorum device. Each
// object must be used by only one thread. Because all calls block, that must not be the loop's
// thread. register_device() blocks until a ring has formed.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/types/ids.h"
#include "corosync/cfg_adapter.h"

namespace assent {

// The vote counts as votequorum reports them on this host.
struct VoteCounts {
    uint32_t expected = 0;
    uint32_t quorum = 0;
    // The votes of all members, plus the quorum device's votes if it casts them on this node.
    uint32_t total = 0;
    // The name of the quorum device that is registered on any node, or empty if there is none.
    std::string device{};
    // The number of votes that the quorum device has.
    uint32_t device_votes = 0;
    // True if the quorum device is currently casting its votes on this node.
    bool is_device_voting = false;
    // True if a quorum device is registered on this node.
    bool is_device_registered = false;
};

constexpr char kDeviceName[] = "assent";

class Votequorum {
  public:
    Votequorum() = default;
    ~Votequorum() { close(); }
    Votequorum(const Votequorum&) = delete;
    Votequorum& operator=(const Votequorum&) = delete;

    // Connects to corosync. Like all methods that return int, it returns a cs_error_t value, which
    // is CS_OK (1) on success.
    int open();
    // Like open(), but also permits register_device().
    int open_for_device();
    void close();
    // Runs the callbacks for all pending notifications. Call it when fd() is readable.
    int dispatch();
    // Returns the connection's descriptor, or -1 if the connection is closed.
    int fd() const { return fd_; }

    // Reads a node's votes. Leaves `votes` unchanged if corosync has not seen the node since it
    // started.
    int read_votes(NodeId node, uint32_t& votes);

    int read_counts(VoteCounts& counts);

    // These three methods control this node's quorum device, which is named "assent". A vote
    // applies only to ring(), and is valid for quorum.device.timeout. corosync also returns CS_OK
    // for a vote that it does not count, so verify the effect with read_counts().
    int register_device();
    int poll_device(RingId ring, bool cast_vote);
    int unregister_device();

    // Returns the ring that dispatch() most recently reported. corosync completes a ring change
    // when the quorum device has voted in the new ring.
    RingId ring() const { return ring_; }
    const std::vector<NodeId>& ring_nodes() const { return ring_nodes_; }
    void set_ring(RingId ring, std::vector<NodeId> nodes) {
        ring_ = ring;
        ring_nodes_ = std::move(nodes);
    }

    // Returns true once after each notification that may have changed the votes.
    bool take_change_flag();
    void set_changed() { changed_ = true; }

    // Returns true while corosync is between two rings, which can last up to 30 s with a quorum
    // device. During that time, callers must defer all corosync calls except libvotequorum calls.
    bool is_between_rings() const { return between_rings_; }
    void set_between_rings(bool between) { between_rings_ = between; }

  private:
    uint64_t handle_ = 0;
    int fd_ = -1;
    Cfg cfg_;
    bool changed_ = false;
    bool between_rings_ = false;
    RingId ring_;
    std::vector<NodeId> ring_nodes_;
};

}  // namespace assent
