#include "corosync/votequorum_adapter.h"

#include <corosync/votequorum.h>

#include <cstring>

namespace assent {

namespace {

Votequorum& adapter_from_context(uint64_t context) {
    // NOLINTNEXTLINE(performance-no-int-to-ptr): votequorum passes the pointer as an integer.
    return *reinterpret_cast<Votequorum*>(context);
}

// corosync calls this at the end of every ring change, and sometimes without a ring change.
void on_quorum(votequorum_handle_t, uint64_t context, uint32_t, uint32_t, votequorum_node_t*) {
    adapter_from_context(context).set_between_rings(false);
    adapter_from_context(context).set_changed();
}

void on_expected_votes(votequorum_handle_t, uint64_t context, uint32_t) {
    adapter_from_context(context).set_changed();
}

void on_nodelist(votequorum_handle_t, uint64_t context, votequorum_ring_id_t ring, uint32_t count,
                 uint32_t* nodes) {
    adapter_from_context(context).set_ring({NodeId(ring.nodeid), ring.seq},
                                           std::vector<NodeId>(nodes, nodes + count));
    adapter_from_context(context).set_between_rings(true);
}

}  // namespace

int Votequorum::open() {
    votequorum_callbacks_t callbacks{};
    callbacks.votequorum_quorum_notify_fn = on_quorum;
    callbacks.votequorum_expectedvotes_notify_fn = on_expected_votes;
    callbacks.votequorum_nodelist_notify_fn = on_nodelist;
    votequorum_handle_t handle = 0;
    cs_error_t error = votequorum_initialize(&handle, &callbacks);
    if (error != CS_OK) return error;
    int fd = -1;
    if ((error = votequorum_trackstart(handle, reinterpret_cast<uint64_t>(this),
                                       CS_TRACK_CHANGES)) != CS_OK ||
        (error = votequorum_fd_get(handle, &fd)) != CS_OK) {
        votequorum_finalize(handle);
        return error;
    }
    handle_ = handle;
    fd_ = fd;
    changed_ = true;
    between_rings_ = false;
    return CS_OK;
}

int Votequorum::open_for_device() {
    const int error = cfg_.open();
    return error == CS_OK ? open() : error;
}

void Votequorum::close() {
    cfg_.close();
    if (fd_ < 0) return;
    votequorum_finalize(handle_);
    fd_ = -1;
    between_rings_ = false;
}

int Votequorum::dispatch() { return votequorum_dispatch(handle_, CS_DISPATCH_ALL); }

int Votequorum::read_votes(NodeId node, uint32_t& votes) {
    votequorum_info info{};
    const cs_error_t error = votequorum_getinfo(handle_, node.value, &info);
    if (error == CS_OK) votes = info.node_votes;
    return error == CS_ERR_NOT_EXIST ? CS_OK : error;
}

int Votequorum::read_counts(VoteCounts& counts) {
    votequorum_info info{};
    // Node ID 0 selects the local node.
    const cs_error_t error = votequorum_getinfo(handle_, 0, &info);
    if (error != CS_OK) return error;
    counts = {info.node_expected_votes, info.quorum, info.total_votes};
    counts.device.assign(info.qdevice_name, ::strnlen(info.qdevice_name, sizeof info.qdevice_name));
    counts.device_votes = info.qdevice_votes;
    counts.is_device_registered = info.flags & VOTEQUORUM_INFO_QDEVICE_REGISTERED;
    counts.is_device_voting = info.flags & VOTEQUORUM_INFO_QDEVICE_CAST_VOTE;
    return error;
}

int Votequorum::register_device() {
    VoteCounts counts;
    int error = read_counts(counts);
    // corosync answers a libcfg call only in a complete ring. A device that an earlier process has
    // registered must not wait for that, because the ring may be waiting for its vote.
    NodeId local;
    if (error == CS_OK && !counts.is_device_registered) error = cfg_.read_local_node_id(local);
    return error == CS_OK ? votequorum_qdevice_register(handle_, kDeviceName) : error;
}

int Votequorum::poll_device(RingId ring, bool cast_vote) {
    return votequorum_qdevice_poll(handle_, kDeviceName, cast_vote,
                                   {ring.representative.value, ring.sequence});
}

int Votequorum::unregister_device() { return votequorum_qdevice_unregister(handle_, kDeviceName); }

bool Votequorum::take_change_flag() { return std::exchange(changed_, false); }

}  // namespace assent
