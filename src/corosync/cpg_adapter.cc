#include "corosync/cpg_adapter.h"

#include <corosync/cpg.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "common/base/log.h"

namespace assent {

namespace {

// The maximum number of messages handled in one batch, so that CPG cannot starve the other
// descriptors.
constexpr int kMaxMessagesPerBatch = 64;
constexpr int64_t kMinSendRetryUs = 1'000;
constexpr int64_t kMaxSendRetryUs = 5'000;
// If corosync accepts messages but does not deliver them back to this node within this time, the
// connection is treated as broken. This is twice corosync's longest wait for a quorum device.
constexpr int64_t kSelfDeliveryTimeoutUs = 60'000'000;

Cpg* adapter_of(cpg_handle_t handle) {
    void* context = nullptr;
    return cpg_context_get(handle, &context) == CS_OK ? static_cast<Cpg*>(context) : nullptr;
}

bool has_node_change(const cpg_address* list, size_t size) {
    return std::any_of(list, list + size, [](const cpg_address& a) {
        return a.reason == CPG_REASON_NODEDOWN || a.reason == CPG_REASON_NODEUP;
    });
}

void deliver_callback(cpg_handle_t handle, const cpg_name*, uint32_t node, uint32_t pid,
                      void* message, size_t size) {
    if (Cpg* cpg = adapter_of(handle))
        cpg->on_deliver(NodeId(node), pid, {static_cast<const char*>(message), size});
}

void confchg_callback(cpg_handle_t handle, const cpg_name*, const cpg_address* members,
                      size_t member_count, const cpg_address* left, size_t left_count,
                      const cpg_address* joined, size_t joined_count) {
    Cpg* cpg = adapter_of(handle);
    if (!cpg) return;
    std::vector<NodeId> nodes;
    nodes.reserve(member_count);
    for (size_t i = 0; i < member_count; ++i) nodes.emplace_back(members[i].nodeid);
    cpg->on_confchg(std::move(nodes),
                    has_node_change(left, left_count) || has_node_change(joined, joined_count));
}

void totem_confchg_callback(cpg_handle_t handle, cpg_ring_id ring, uint32_t count,
                            const uint32_t* members) {
    Cpg* cpg = adapter_of(handle);
    if (!cpg) return;
    cpg->on_ring({NodeId(ring.nodeid), ring.seq}, std::vector<NodeId>(members, members + count));
}

}  // namespace

Cpg::Cpg(Loop& loop, std::string group, CpgCallbacks callbacks, std::function<void()> on_dead)
    : loop_(loop), group_(std::move(group)), callbacks_(std::move(callbacks)),
      on_dead_(std::move(on_dead)),
      outbox_([this](std::string_view message) { return mcast(message); }) {}

int Cpg::open(CpgConnection& connection) {
    cpg_model_v1_data_t model{};
    model.model = CPG_MODEL_V1;
    model.cpg_deliver_fn = deliver_callback;
    model.cpg_confchg_fn = confchg_callback;
    model.cpg_totem_confchg_fn = totem_confchg_callback;
    model.flags = CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF;
    cpg_handle_t handle = 0;
    cs_error_t error = cpg_model_initialize(&handle, CPG_MODEL_V1,
                                            reinterpret_cast<cpg_model_data_t*>(&model), this);
    if (error != CS_OK) return error;

    cpg_name name{};
    const std::string full_name = "assent." + group_;
    name.length = uint32_t(std::min(full_name.size(), sizeof name.value));
    std::memcpy(name.value, full_name.data(), name.length);
    unsigned int local = 0;
    int fd = -1;
    // Read the local node ID now, while no other thread can be using the handle.
    if ((error = cpg_local_get(handle, &local)) != CS_OK ||
        (error = cpg_join(handle, &name)) != CS_OK || (error = cpg_fd_get(handle, &fd)) != CS_OK) {
        cpg_finalize(handle);
        return error;
    }
    connection = {handle, fd, NodeId(local)};
    return CS_OK;
}

void Cpg::close(uint64_t handle) { cpg_finalize(handle); }

void Cpg::adopt(const CpgConnection& connection) {
    if (is_released_permanently_) return;
    connection_ = connection;
    dead_ = false;
    views_.reset(connection.local);
    outbox_.clear();
    loop_.add_fd(connection.fd, Priority::high, EPOLLIN,
                 [this](uint32_t revents) { on_readable(revents); });
}

void Cpg::release(bool notify) {
    if (connection_.fd < 0) return;
    loop_.del_fd(connection_.fd);
    cancel_timers();
    connection_ = {};
    outbox_.clear();
    if (notify) callbacks_.on_lost();
}

bool Cpg::send(std::string message) {
    if (connection_.fd < 0 || dead_ || !outbox_.push(std::move(message))) return false;
    if (retry_timer_ == 0) flush();
    return true;
}

void Cpg::flush() {
    if (connection_.fd < 0 || dead_) return;
    switch (outbox_.flush()) {
        case Outbox::FlushResult::empty: retry_delay_us_ = kMinSendRetryUs; break;
        case Outbox::FlushResult::window_full:
            retry_delay_us_ = kMinSendRetryUs;
            if (self_delivery_timer_ != 0) break;
            self_delivery_timer_ = loop_.timer_once(kSelfDeliveryTimeoutUs, [this] {
                self_delivery_timer_ = 0;
                mark_dead(CS_ERR_TIMEOUT);
            });
            break;
        case Outbox::FlushResult::try_again:
            ++retry_count_;
            if (retry_timer_ != 0) break;
            retry_timer_ = loop_.timer_once(retry_delay_us_, [this] {
                retry_timer_ = 0;
                flush();
            });
            retry_delay_us_ = std::clamp(retry_delay_us_ * 2, kMinSendRetryUs, kMaxSendRetryUs);
            break;
        case Outbox::FlushResult::disconnected: mark_dead(CS_ERR_LIBRARY); break;
    }
}

void Cpg::cancel_timers() {
    loop_.cancel(std::exchange(retry_timer_, 0));
    loop_.cancel(std::exchange(self_delivery_timer_, 0));
}

CsStatus Cpg::mcast(std::string_view message) {
    iovec part{const_cast<char*>(message.data()), message.size()};
    return classify_cs_error(cpg_mcast_joined(connection_.handle, CPG_TYPE_AGREED, &part, 1));
}

void Cpg::on_readable(uint32_t revents) {
    for (int n = 0; n < kMaxMessagesPerBatch; ++n) {
        const cs_error_t error = cpg_dispatch(connection_.handle, CS_DISPATCH_ONE_NONBLOCKING);
        // A callback may have released the connection.
        if (connection_.fd < 0) return;
        if (error == CS_OK) continue;
        const bool hung_up = n == 0 && (revents & (EPOLLHUP | EPOLLERR));
        if (error != CS_ERR_TRY_AGAIN || hung_up) return mark_dead(error);
        break;
    }
    if (retry_timer_ == 0) flush();
}

void Cpg::mark_dead(int cs_error) {
    if (std::exchange(dead_, true)) return;
    ASSENT_DEBUG("group {}: CPG connection lost: {}", group_, describe_cs_error(cs_error));
    on_dead_();
}

void Cpg::report_view(const std::optional<CpgView>& view) {
    if (view) callbacks_.on_view(*view);
}

void Cpg::on_confchg(std::vector<NodeId> nodes, bool ring_follows) {
    if (connection_.fd >= 0) report_view(views_.on_members(std::move(nodes), ring_follows));
}

void Cpg::on_ring(RingId ring, std::vector<NodeId> nodes) {
    if (connection_.fd >= 0) report_view(views_.on_ring(ring, std::move(nodes)));
}

void Cpg::on_deliver(NodeId from, uint32_t pid, std::string_view message) {
    if (connection_.fd < 0) return;
    report_view(views_.on_message());
    if (connection_.fd < 0) return;
    if (from == connection_.local && pid == uint32_t(::getpid())) {
        outbox_.on_delivered(message);
        loop_.cancel(std::exchange(self_delivery_timer_, 0));
    }
    callbacks_.on_message(from, message);
}

}  // namespace assent
