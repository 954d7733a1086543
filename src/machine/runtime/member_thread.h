// Makes a client a member of its group. The thread has its own connection, so the membership does
// not depend on how often the program uses its client.
#pragma once

#include <functional>
#include <thread>

#include "machine/runtime/handle_helpers.h"

namespace assent::machine {

class MemberThread {
  public:
    // Receives the event that reports the join, and the last event. It runs in the new thread.
    using JoinListener = std::function<void(assent_handle_t, const assent_member_event_t&)>;

    // `model` names the group and the daemons. `timeout_ms` is the member's timeout, or 0.
    MemberThread(const assent_model_v1_data_t& model, uint64_t client, uint32_t timeout_ms,
                 JoinListener listener);
    // Stops the keepalives without leaving, so that another object can take over the membership.
    ~MemberThread();

    // Waits up to a second for the departure. After a failure, the member's timeout removes it.
    void leave();

  private:
    static void handle_event(assent_handle_t, const assent_member_event_t* event, void* self);

    const OwnedHandle handle_;
    const JoinListener listener_;
    std::thread thread_;
};

}  // namespace assent::machine
