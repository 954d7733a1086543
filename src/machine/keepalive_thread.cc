#include "machine/keepalive_thread.h"

#include "base/scoped_signal_block.h"
#include "machine/protocol.h"
#include "proto/machine.pb.h"

namespace assent::machine {

KeepaliveThread::KeepaliveThread(const assent_model_v1_data_t& model, uint64_t client,
                                 std::chrono::milliseconds timeout)
    : handle_(open_handle(model, nullptr)) {
    pb::MachineQuery query;
    query.set_format(kFormat);
    query.set_client(client);
    query.set_keepalive(true);
    const ScopedSignalBlock blocked_signals;
    thread_ = std::thread(&KeepaliveThread::run, this, query.SerializeAsString(), timeout / 4);
}

KeepaliveThread::~KeepaliveThread() {
    {
        const std::lock_guard lock(mutex_);
        is_stopping_ = true;
    }
    stop_requested_.notify_one();
    // Finalizing the handle ends a read that is in progress.
    handle_.finalize();
    thread_.join();
}

void KeepaliveThread::run(const std::string& query, std::chrono::milliseconds interval) {
    for (;;) {
        const auto next_time = std::chrono::steady_clock::now() + interval;
        assent_reply_t* reply = nullptr;
        const cs_error_t error =
            assent_read_wait(handle_.get(), ASSENT_READ_MASTER, 0, query.data(), query.size(),
                             uint32_t(interval.count()), &reply);
        pb::MachineReply response;
        const bool has_left = error == CS_OK &&
                              response.ParseFromArray(reply->data, int(reply->length)) &&
                              !response.is_member();
        assent_reply_free(reply);
        std::unique_lock lock(mutex_);
        if (has_left || stop_requested_.wait_until(lock, next_time, [&] { return is_stopping_; }))
            return;
    }
}

}  // namespace assent::machine
