#include "corosync/outbox.h"

#include <algorithm>

namespace assent {

bool Outbox::push(std::string message) {
    if (message.size() > kMaxMessageBytes || queued_bytes_ + message.size() > kMaxQueuedBytes)
        return false;
    queued_bytes_ += message.size();
    queue_.push_back(std::move(message));
    return true;
}

Outbox::FlushResult Outbox::flush() {
    while (!queue_.empty()) {
        const std::string& message = queue_.front();
        if (!can_send(message.size())) return FlushResult::window_full;
        const CsStatus status = mcast_(message);
        if (status == CsStatus::try_again) return FlushResult::try_again;
        if (status != CsStatus::ok) return FlushResult::disconnected;
        in_flight_.push_back({fingerprint(message), message.size()});
        in_flight_bytes_ += message.size();
        queued_bytes_ -= message.size();
        queue_.pop_front();
    }
    return FlushResult::empty;
}

void Outbox::on_delivered(std::string_view message) {
    const uint64_t delivered_fingerprint = fingerprint(message);
    const auto it = std::ranges::find_if(in_flight_, [&](const InFlightMessage& sent) {
        return sent.size == message.size() && sent.fingerprint == delivered_fingerprint;
    });
    if (it == in_flight_.end()) return;
    for (auto delivered = in_flight_.begin(); delivered != it + 1; ++delivered)
        in_flight_bytes_ -= delivered->size;
    in_flight_.erase(in_flight_.begin(), it + 1);
}

void Outbox::clear() {
    queue_.clear();
    in_flight_.clear();
    queued_bytes_ = in_flight_bytes_ = 0;
}

// Hashing the first bytes is enough to distinguish consecutive messages, because the header
// contains a sequence number.
uint64_t Outbox::fingerprint(std::string_view message) {
    return std::hash<std::string_view>()(message.substr(0, 128));
}

bool Outbox::can_send(size_t size) const {
    return in_flight_.empty() || (in_flight_.size() < kMaxInFlightMessages &&
                                  in_flight_bytes_ + size <= kMaxInFlightBytes);
}

}  // namespace assent
