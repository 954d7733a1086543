#include "etcd/api/response_streamer.h"

#include "common/base/clock.h"

namespace assent::etcd {
namespace {

constexpr int64_t kMaxStreamerWaitUs = 120'000'000;
constexpr int64_t kMaxReaderStallUs = 30'000'000;

const Status kReaderStalled{Code::deadline_exceeded,
                            "assent-etcd: the client has not read the response for 30 seconds"};

}  // namespace

ResponseStreamer::~ResponseStreamer() {
    for (const TransferPtr& transfer : active_) loop_.cancel(transfer->stall_timer);
}

void ResponseStreamer::submit(const CallPtr& call, Producer producer) {
    auto transfer =
        std::make_shared<Transfer>(Transfer{call, std::make_shared<Producer>(std::move(producer)),
                                            raw_now_us() + kMaxStreamerWaitUs});
    if (!waiting_.push(&call->peer(), std::move(transfer))) return call->finish(kTooManyRequests);
    start_jobs();
}

void ResponseStreamer::start_jobs() {
    while (job_count_ < limits_.max_jobs) {
        const TransferPtr transfer = take_next_transfer();
        if (!transfer) return;
        if (!transfer->call->is_open() || raw_now_us() > transfer->deadline_us) {
            finish(transfer, kTimedOut);
        } else if (transfer->call->is_writable()) {
            produce_part(transfer);
        } else {
            transfer->stall_timer = loop_.timer_once(kMaxReaderStallUs, [this, transfer] {
                transfer->stall_timer = 0;
                finish(transfer, kReaderStalled);
                start_jobs();
            });
        }
    }
}

// A new transfer joins the end of the ready ones, so that neither kind starves.
ResponseStreamer::TransferPtr ResponseStreamer::take_next_transfer() {
    const auto has_room = [this](const Peer* connection) {
        const auto found = active_by_connection_.find(connection);
        return found == active_by_connection_.end() ||
               found->second < limits_.max_active_per_connection;
    };
    if (active_.size() < limits_.max_active) {
        if (const auto next = waiting_.pop_if(has_room)) activate(*next);
    }
    if (ready_.empty()) return nullptr;
    TransferPtr transfer = std::move(ready_.front());
    ready_.pop_front();
    return transfer;
}

void ResponseStreamer::activate(const TransferPtr& transfer) {
    if (const int64_t now_us = raw_now_us(); now_us <= transfer->deadline_us)
        transfer->deadline_us = now_us + limits_.max_duration_us;
    active_.insert(transfer);
    ++active_by_connection_[&transfer->call->peer()];
    ready_.push_back(transfer);
    // The streamer is the only owner of an active transfer, so it exists whenever the lock
    // succeeds.
    Call::Handlers handlers;
    handlers.on_writable = handlers.on_cancel = [this, weak = std::weak_ptr(transfer)] {
        if (const TransferPtr locked = weak.lock()) resume(locked);
    };
    transfer->call->set_handlers(std::move(handlers));
}

void ResponseStreamer::resume(const TransferPtr& transfer) {
    if (!transfer->stall_timer) return;
    loop_.cancel(std::exchange(transfer->stall_timer, 0));
    ready_.push_back(transfer);
    start_jobs();
}

void ResponseStreamer::produce_part(const TransferPtr& transfer) {
    const auto part = std::make_shared<ResponsePart>();
    ++job_count_;
    worker_.submit(
        [part, producer = transfer->producer] {
            try {
                *part = (*producer)();
            } catch (const std::exception& error) {
                *part = ResponsePart::fail(
                    {Code::unavailable, std::string("assent-etcd: ") + error.what()});
            }
            if (part->is_last) *producer = nullptr;
        },
        [this, part, transfer] {
            --job_count_;
            if (part->range_bytes != 0) {
                transfer->call->send_range_part(std::move(part->bytes), part->range_bytes);
            } else if (part->status.is_ok()) {
                transfer->call->send(std::move(part->bytes));
            }
            if (part->is_last) {
                finish(transfer, part->status);
            } else {
                ready_.push_back(transfer);
            }
            start_jobs();
        });
}

void ResponseStreamer::finish(const TransferPtr& transfer, const Status& status) {
    transfer->call->finish(status);
    // An abandoned producer can own millions of records, which must not be freed on the loop.
    if (*transfer->producer)
        worker_.submit([producer = transfer->producer] { *producer = nullptr; }, [] {});
    const Peer* connection = &transfer->call->peer();
    if (--active_by_connection_.at(connection) == 0) active_by_connection_.erase(connection);
    active_.erase(transfer);
}

}  // namespace assent::etcd
