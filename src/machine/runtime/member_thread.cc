#include "machine/runtime/member_thread.h"

#include "common/base/scoped_signal_block.h"

namespace assent::machine {

MemberThread::MemberThread(const assent_model_v1_data_t& model, uint64_t client,
                           uint32_t timeout_ms, JoinListener listener)
    : handle_(open_handle(model, nullptr)), listener_(std::move(listener)) {
    assent_join_options_t options{};
    options.size = sizeof options;
    options.flags = ASSENT_JOIN_KEEPALIVE;
    options.id = client;
    options.member_timeout_ms = timeout_ms;
    require_ok(assent_join(handle_.get(), &options, handle_event, this));
    const ScopedSignalBlock blocked_signals;
    thread_ = std::thread(assent_dispatch, handle_.get(), CS_DISPATCH_BLOCKING);
}

MemberThread::~MemberThread() {
    handle_.finalize();
    if (thread_.joinable()) thread_.join();
}

void MemberThread::leave() {
    constexpr uint32_t kLeaveTimeoutMs = 1'000;
    if (assent_leave(handle_.get(), kLeaveTimeoutMs) == CS_OK) thread_.join();
}

// Finalizing the handle ends the thread.
void MemberThread::handle_event(assent_handle_t handle, const assent_member_event_t* event,
                                void* user) {
    MemberThread& self = *static_cast<MemberThread*>(user);
    if (event->kind == ASSENT_EVENT_JOINED || event->kind == ASSENT_EVENT_ENDED)
        self.listener_(handle, *event);
    if (event->kind == ASSENT_EVENT_ENDED) self.handle_.finalize();
}

}  // namespace assent::machine
