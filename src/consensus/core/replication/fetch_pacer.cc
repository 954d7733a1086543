#include "consensus/core/replication/fetch_pacer.h"

#include <algorithm>
#include <utility>

#include "consensus/core/assert.h"
#include "consensus/core/update.h"

namespace assent::core {

namespace {

constexpr int64_t kMinFetchTimeoutUs = 500'000;
constexpr int64_t kMaxFetchTimeoutUs = 2'000'000;
// A link counts as having high latency if a response takes longer than this.
constexpr int64_t kHighLatencyUs = 20'000;

}  // namespace

void FetchPacer::begin_epoch() {
    piece_bytes_ = min_piece_bytes_;
    server_rotation_ = 0;
    outstanding_request_.reset();
    unsynced_piece_.reset();
    previous_request_us_ = paused_until_us_ = 0;
    previous_confirm_index_ = Index();
    window_bytes_ = 0;
}

FetchPacer::Request FetchPacer::start_request(int64_t now_us) {
    timeout_us_ = std::clamp(timeout_us_, kMinFetchTimeoutUs, kMaxFetchTimeoutUs);
    outstanding_request_ = {now_us, now_us + timeout_us_};
    paused_until_us_ = 0;
    unsynced_piece_.reset();
    ++last_id_;
    if (window_bytes_) {
        pipeline_id_ = last_id_;
        sample_bytes_ = 0;
        sample_start_us_ = now_us;
    }
    return {last_id_, piece_bytes_, window_bytes_};
}

std::optional<int64_t> FetchPacer::response_time_us(uint64_t id, int64_t now_us) const {
    if (!outstanding_request_ || id != last_id_) return std::nullopt;
    return now_us - outstanding_request_->sent_us;
}

void FetchPacer::complete_request(int64_t response_us) {
    ASSENT_PRECONDITION(outstanding_request_);
    timeout_us_ = 4 * response_us;
    end_pipeline();
    outstanding_request_.reset();
}

void FetchPacer::record_piece(int64_t response_us, int64_t now_us, uint64_t entries, uint64_t bytes,
                              Index confirmed, int64_t master_timeout_us) {
    const int64_t requested_us = now_us - response_us;
    const uint64_t new_writes =
        confirmed.value - std::exchange(previous_confirm_index_, confirmed).value;
    const int64_t previous_us = std::exchange(previous_request_us_, requested_us);
    const bool is_first_piece = previous_us == 0;

    // Choose the interval at which entries are fetched twice as fast as they are written. If
    // nothing is being written, the cluster may be waiting for this node, so there is no pause.
    constexpr int64_t kMaxIntervalUs = 200'000;
    int64_t interval_us = 0;
    if (!is_first_piece && new_writes)
        interval_us = int64_t(entries) * (requested_us - previous_us) / int64_t(2 * new_writes);
    unsynced_piece_ = {requested_us, requested_us + std::min(interval_us, kMaxIntervalUs)};
    adjust_piece_size(response_us, bytes, master_timeout_us);

    round_trip_us_ = is_first_piece ? response_us : std::min(round_trip_us_, response_us);
    const bool is_high_latency = round_trip_us_ > kHighLatencyUs;
    // If the round trip is longer than this, a single piece already delays heartbeats by the
    // maximum acceptable time.
    const bool has_spare_capacity = round_trip_us_ < master_timeout_us / 2;
    const bool has_time_to_pause = unsynced_piece_->next_request_deadline_us > now_us;
    if (!is_first_piece && is_high_latency && has_spare_capacity && !has_time_to_pause) {
        window_bytes_ =
            std::min(std::max(piece_bytes_, 2 * min_piece_bytes_), kMaxFetchWindowBytes);
    }
}

// Larger pieces amortize a long round trip, but they must stay small enough that the master's
// heartbeats do not wait behind them for a large part of the master timeout.
void FetchPacer::adjust_piece_size(int64_t response_us, uint64_t bytes, int64_t master_timeout_us) {
    const bool was_nearly_full = bytes > piece_bytes_ / 2;
    if (response_us > master_timeout_us / 2) {
        piece_bytes_ = std::max(piece_bytes_ / 2, min_piece_bytes_);
    } else if (response_us > kHighLatencyUs && response_us < master_timeout_us / 4 &&
               was_nearly_full) {
        piece_bytes_ = std::min(2 * piece_bytes_, kMaxFetchPieceBytes);
    }
}

// The window is set to the amount of data that arrives within the target delay. As a result, it
// grows as long as it is what limits the throughput. Beyond that point, it limits how long
// heartbeats wait behind the pieces.
void FetchPacer::record_pipelined_piece(int64_t now_us, uint64_t bytes, int64_t master_timeout_us) {
    ASSENT_PRECONDITION(is_pipelining());
    constexpr int64_t kProcessingTimeUs = 100'000;  // allows for reading and appending a piece
    // The piece size applies whenever a request is served without a pipeline.
    adjust_piece_size(now_us - outstanding_request_->sent_us, bytes, master_timeout_us);
    outstanding_request_->deadline_us = now_us + timeout_us_;
    sample_bytes_ += bytes;
    const int64_t target_delay_us =
        std::min(round_trip_us_ * 3 / 2 + kProcessingTimeUs, master_timeout_us / 2);
    const int64_t elapsed_us = now_us - sample_start_us_;
    if (elapsed_us <= round_trip_us_) return;
    const uint64_t ideal_bytes = sample_bytes_ * uint64_t(target_delay_us) / uint64_t(elapsed_us);
    // Shrink gradually, so that a short stall does not restart the ramp-up.
    window_bytes_ = std::min(std::max({ideal_bytes, window_bytes_ / 4 * 3, min_piece_bytes_}),
                             kMaxFetchWindowBytes);
    sample_bytes_ = 0;
    sample_start_us_ = now_us;
}

FetchPacer::Request FetchPacer::continue_pipeline(int64_t now_us) {
    ASSENT_PRECONDITION(is_pipelining());
    outstanding_request_ = OutstandingRequest{now_us, now_us + timeout_us_};
    return {last_id_, piece_bytes_, window_bytes_};
}

void FetchPacer::end_pipeline() {
    if (!is_pipelining()) return;
    outstanding_request_.reset();
    finish_catch_up();
}

void FetchPacer::update_pause(int64_t now_us, bool is_durable) {
    constexpr int64_t kCycleToActiveRatio = 4;
    if (!unsynced_piece_) return;
    const auto [requested_us, next_request_deadline_us] = *unsynced_piece_;
    paused_until_us_ = next_request_deadline_us;
    if (!is_durable) return;
    const int64_t active_us = now_us - requested_us;
    paused_until_us_ =
        std::min(next_request_deadline_us, requested_us + kCycleToActiveRatio * active_us);
    unsynced_piece_.reset();
}

bool FetchPacer::expire_pause(int64_t now_us) {
    if (!paused_until_us_ || now_us < paused_until_us_) return false;
    paused_until_us_ = 0;
    return true;
}

bool FetchPacer::expire_request(int64_t now_us) {
    if (!outstanding_request_ || now_us < outstanding_request_->deadline_us) return false;
    outstanding_request_.reset();
    rotate_server();
    timeout_us_ *= 2;
    window_bytes_ = 0;
    piece_bytes_ = min_piece_bytes_;
    return true;
}

int64_t FetchPacer::deadline_us() const {
    return std::min(outstanding_request_ ? outstanding_request_->deadline_us : kNever,
                    paused_until_us_ ? paused_until_us_ : kNever);
}

}  // namespace assent::core
