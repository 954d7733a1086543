// Tells the master that a client is alive, until the client is no longer a member. The thread has
// its own connection, so the membership does not depend on how often the program uses its client.
#pragma once

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "machine/handle_helpers.h"

namespace assent::machine {

class KeepaliveThread {
  public:
    // `model` names the group and the daemons. `timeout` is the member's timeout.
    KeepaliveThread(const assent_model_v1_data_t& model, uint64_t client,
                    std::chrono::milliseconds timeout);
    ~KeepaliveThread();

  private:
    void run(const std::string& query, std::chrono::milliseconds interval);

    const OwnedHandle handle_;
    std::mutex mutex_;
    std::condition_variable stop_requested_;
    bool is_stopping_ = false;
    std::thread thread_;
};

}  // namespace assent::machine
