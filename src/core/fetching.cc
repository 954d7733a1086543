#include "core/fetching.h"

#include <algorithm>
#include <utility>

#include "core/update.h"

namespace assent::core {

namespace {

constexpr int64_t kTimeoutUs = 500'000;
constexpr int64_t kTimeoutMostUs = 2'000'000;

}  // namespace

void Fetching::begin_epoch() {
    piece_bytes_ = least_bytes_;
    server_ = 0;
    asked_.reset();
    piece_.reset();
    last_asked_us_ = throttled_until_us_ = 0;
    confirmed_ = Index();
}

Fetching::Question Fetching::ask(int64_t now_us) {
    timeout_us_ = std::clamp(timeout_us_, kTimeoutUs, kTimeoutMostUs);
    asked_ = {now_us, now_us + timeout_us_};
    throttled_until_us_ = 0;
    piece_.reset();
    return {++id_, piece_bytes_};
}

std::optional<int64_t> Fetching::took_us(uint64_t id, int64_t now_us) const {
    if (!asked_ || id != id_) return std::nullopt;
    return now_us - asked_->at_us;
}

void Fetching::answered(int64_t took_us) {
    timeout_us_ = 4 * took_us;
    asked_.reset();
}

void Fetching::came(int64_t took_us, int64_t now_us, uint64_t entries, uint64_t bytes, Index confirmed,
                    int64_t timeout_us) {
    constexpr int64_t kMostUs = 200'000;
    const int64_t asked_us = now_us - took_us;
    const uint64_t written = confirmed.value - std::exchange(confirmed_, confirmed).value;
    const int64_t before_us = std::exchange(last_asked_us_, asked_us);
    const bool paced = before_us && written;  // the first piece tells nothing yet
    const int64_t share_us = paced ? int64_t(entries) * (asked_us - before_us) / int64_t(2 * written) : 0;
    piece_ = {asked_us, asked_us + std::min(share_us, kMostUs)};
    size_pieces(took_us, bytes, timeout_us);
}

// Over a long way most of the time goes by before anything comes: then more is asked for at a time. Not so much that the master's
// heartbeats wait behind it for long.
void Fetching::size_pieces(int64_t took_us, uint64_t bytes, int64_t timeout_us) {
    constexpr int64_t kLongWayUs = 20'000;
    if (took_us > timeout_us / 2) {
        piece_bytes_ = std::max(piece_bytes_ / 2, least_bytes_);
    } else if (took_us > kLongWayUs && took_us < timeout_us / 4 && bytes > piece_bytes_ / 2) {
        piece_bytes_ = std::min(2 * piece_bytes_, kMostPieceBytes);
    }
}

void Fetching::throttle(int64_t now_us, bool durable) {
    constexpr int64_t kShare = 4;
    if (!piece_) return;
    const auto [asked_us, latest_us] = *piece_;
    throttled_until_us_ = latest_us;
    if (!durable) return;
    throttled_until_us_ = std::min(latest_us, asked_us + kShare * (now_us - asked_us));
    piece_.reset();
}

bool Fetching::throttle_is_over(int64_t now_us) {
    if (!throttled_until_us_ || now_us < throttled_until_us_) return false;
    throttled_until_us_ = 0;
    return true;
}

bool Fetching::timed_out(int64_t now_us) {
    if (!asked_ || now_us < asked_->until_us) return false;
    asked_.reset();
    ++server_;
    timeout_us_ *= 2;
    piece_bytes_ = least_bytes_;
    return true;
}

int64_t Fetching::deadline_us() const {
    return std::min(asked_ ? asked_->until_us : kNever, throttled_until_us_ ? throttled_until_us_ : kNever);
}

}  // namespace assent::core
