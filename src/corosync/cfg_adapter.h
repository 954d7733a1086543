// libcfg: shutdown requests (corosync-cfgtool -H, systemctl stop corosync) and the addresses of
// links. The calls block, so assentd makes them on the control thread only.
#pragma once

#include <cstdint>

#include "core/types.h"
#include "corosync/cluster.h"

namespace assent {

// Both ends of the links to one node, as text in corosync's format.
struct LinkEnds {
    LinkAddresses node;
    LinkAddresses local;  // reported by knet only
};

class Cfg {
  public:
    Cfg() = default;
    ~Cfg() { close(); }
    Cfg(const Cfg&) = delete;
    Cfg& operator=(const Cfg&) = delete;

    // All numbers returned are cs_error_t's, 1 for success.
    int open();
    // Registers for shutdown requests. corosync then waits for allow_shutdown() before it stops.
    int track_shutdown();
    void close();
    int dispatch();
    int fd() const { return fd_; }  // -1: closed

    // The node id that corosync runs with; it holds until corosync restarts.
    int read_local(NodeId& id);

    // Reads the links to a node, whether they are up or not. An unknown node has no links.
    int read_links(NodeId id, LinkEnds& ends);

    // True once after corosync asked whether it may stop; it waits up to cfg.shutdown_timeout (5 s) for
    // allow_shutdown().
    bool take_asked();
    void set_asked() { asked_ = true; }
    int allow_shutdown();

  private:
    uint64_t handle_ = 0;
    int fd_ = -1;
    bool asked_ = false;
};

}  // namespace assent
