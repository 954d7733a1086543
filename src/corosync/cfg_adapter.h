// A wrapper for libcfg, which reports shutdown requests (corosync-cfgtool -H, systemctl stop
// corosync) and link addresses. The calls block, so assentd never makes them on the loop's thread.
#pragma once

#include <cstdint>

#include "common/types/ids.h"
#include "corosync/cluster.h"

namespace assent {

// The addresses at both ends of the links to one node, as text in corosync's format.
struct LinkEnds {
    LinkAddresses node;
    LinkAddresses local;  // reported by knet only
    // The links that knet reports as down although it reaches the node through another link.
    std::vector<uint32_t> dead;
};

class Cfg {
  public:
    Cfg() = default;
    ~Cfg() { close(); }
    Cfg(const Cfg&) = delete;
    Cfg& operator=(const Cfg&) = delete;

    // Connects to corosync. Like all methods that return int, it returns a cs_error_t value, which
    // is CS_OK (1) on success.
    int open();
    // Registers for shutdown requests. corosync then waits for allow_shutdown() before it stops.
    int track_shutdown();
    void close();
    // Runs the callbacks for all pending notifications. Call it when fd() is readable.
    int dispatch();
    // Returns the connection's descriptor, or -1 if the connection is closed.
    int fd() const { return fd_; }

    // Reads the local node ID, which cannot change until corosync restarts.
    int read_local_node_id(NodeId& id);

    // Reads the links to a node, whether they are up or not. An unknown node has no links.
    int read_links(NodeId id, LinkEnds& ends);

    // Returns true once for each shutdown request from corosync. corosync waits up to
    // cfg.shutdown_timeout (5 s by default) for allow_shutdown().
    bool take_shutdown_request();
    void on_shutdown_request() { shutdown_requested_ = true; }
    int allow_shutdown();

  private:
    uint64_t handle_ = 0;
    int fd_ = -1;
    bool shutdown_requested_ = false;
};

}  // namespace assent
