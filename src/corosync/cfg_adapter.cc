#include "corosync/cfg_adapter.h"

#include <corosync/corotypes.h>
#include <netinet/in.h>
// cfg.h depends on the two headers above but does not include them.
#include <corosync/cfg.h>

#include <cstring>
#include <utility>

namespace assent {

namespace {

// The object whose dispatch() is running on this thread. libcfg passes no context to its callback.
thread_local Cfg* dispatching_cfg = nullptr;

void on_shutdown(corosync_cfg_handle_t, corosync_cfg_shutdown_flags_t) {
    if (dispatching_cfg) dispatching_cfg->on_shutdown_request();
}

}  // namespace

int Cfg::open() {
    corosync_cfg_callbacks_t callbacks{};
    callbacks.corosync_cfg_shutdown_callback = on_shutdown;
    corosync_cfg_handle_t handle = 0;
    cs_error_t error = corosync_cfg_initialize(&handle, &callbacks);
    if (error != CS_OK) return error;
    int fd = -1;
    if ((error = corosync_cfg_fd_get(handle, &fd)) != CS_OK) {
        corosync_cfg_finalize(handle);
        return error;
    }
    handle_ = handle;
    fd_ = fd;
    shutdown_requested_ = false;
    return CS_OK;
}

int Cfg::track_shutdown() { return corosync_cfg_trackstart(handle_, 0); }

void Cfg::close() {
    if (fd_ < 0) return;
    corosync_cfg_finalize(handle_);
    fd_ = -1;
}

int Cfg::dispatch() {
    dispatching_cfg = this;
    const cs_error_t error = corosync_cfg_dispatch(handle_, CS_DISPATCH_ALL);
    dispatching_cfg = nullptr;
    return error;
}

int Cfg::read_local_node_id(NodeId& id) {
    unsigned int value = 0;
    const cs_error_t error = corosync_cfg_local_get(handle_, &value);
    id = NodeId(value);
    return error;
}

int Cfg::read_links(NodeId id, LinkEnds& ends) {
    corosync_cfg_node_status_v1 status{};
    const cs_error_t error =
        corosync_cfg_node_status_get(handle_, id.value, CFG_NODE_STATUS_V1, &status);
    if (error != CS_OK) return error == CS_ERR_FAILED_OPERATION ? CS_OK : error;
    for (uint32_t link = 0; link < CFG_MAX_LINKS; ++link) {
        const auto& reported = status.link_status[link];
        const std::string source(reported.src_ipaddr,
                                 ::strnlen(reported.src_ipaddr, sizeof reported.src_ipaddr));
        const std::string target(reported.dst_ipaddr,
                                 ::strnlen(reported.dst_ipaddr, sizeof reported.dst_ipaddr));
        if (!target.empty()) {
            ends.node[link] = target;
            ends.local[link] = source;
            if (status.reachable && reported.enabled && !reported.connected)
                ends.dead.push_back(link);
        } else if (!source.empty()) {
            // The udp and udpu transports report the node's address as the source.
            ends.node[link] = source;
        }
    }
    return CS_OK;
}

bool Cfg::take_shutdown_request() { return std::exchange(shutdown_requested_, false); }

int Cfg::allow_shutdown() {
    return fd_ < 0 ? CS_ERR_LIBRARY
                   : corosync_cfg_replyto_shutdown(handle_, COROSYNC_CFG_SHUTDOWN_FLAG_YES);
}

}  // namespace assent
