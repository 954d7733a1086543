// Decides when a follower requests the entries that it missed, how many, and how long it waits for
// the response. The caller provides the time and the list of servers.
//
// A piece is the batch of entries in one ENTRIES message. A fetch starts with one piece per round
// trip, and pauses between pieces to leave capacity for concurrent writes. If the round trips are
// too long to allow a pause, the fetch becomes pipelined: the server keeps a window of pieces in
// flight, and the follower acknowledges each piece as it appends it.
#pragma once

#include <optional>

#include "consensus/core/types.h"

namespace assent::core {

// The maximum size of the entries in one response to a FETCH.
constexpr uint64_t kMaxFetchPieceBytes = 16 << 20;
// Limits what a pipelined fetch queues on the server's connection and buffers on the follower.
constexpr uint64_t kMaxFetchWindowBytes = 16 << 20;

class FetchPacer {
  public:
    // The parameters of a FETCH message.
    struct Request {
        uint64_t id;
        // The preferred size of one piece.
        uint64_t piece_bytes;
        // The size of the pipeline's window, or 0 if the request is not pipelined.
        uint64_t window_bytes;
    };

    // Request IDs start after `base_id`. It must differ between the incarnations of a node, so that
    // a late response to an earlier process is not mistaken for a current one.
    FetchPacer(uint64_t base_id, uint64_t min_piece_bytes)
        : last_id_(base_id), min_piece_bytes_(min_piece_bytes) {
        begin_epoch();
    }
    // Abandons the current fetch, because the master has changed.
    void begin_epoch();

    // Returns whether no request is outstanding and no pause is in progress.
    bool can_request(int64_t now_us) const {
        return !outstanding_request_ && now_us >= paused_until_us_;
    }
    // Returns which of `server_count` servers should receive the next request.
    size_t server_index(size_t server_count) const { return server_rotation_ % server_count; }
    // Returns the time since request `id` was sent, if that request is the outstanding one.
    std::optional<int64_t> response_time_us(uint64_t id, int64_t now_us) const;
    // Returns when the outstanding request times out or the pause ends, or kNever.
    int64_t deadline_us() const;

    // Starts a new request and returns its parameters.
    Request start_request(int64_t now_us);
    // Completes the outstanding request, and derives the next timeout from its response time.
    void complete_request(int64_t response_us);
    // Stops waiting for the outstanding request, because a late response to an earlier one has
    // provided entries. Has no effect on a pipelined fetch.
    void supersede_request() {
        if (!is_pipelining()) outstanding_request_.reset();
    }
    // Directs the next request to another server.
    void rotate_server() { ++server_rotation_; }
    // Records a received piece that is not the last one, and plans the next request. The piece
    // contains `entries` entries and `bytes` bytes. `confirmed` is the highest confirm index known
    // in the cluster, which is used to estimate the rate of concurrent writes.
    void record_piece(int64_t response_us, int64_t now_us, uint64_t entries, uint64_t bytes,
                      Index confirmed, int64_t master_timeout_us);
    // Records that the follower has caught up, so that the next fetch starts without a pipeline.
    void finish_catch_up() {
        previous_request_us_ = 0;
        window_bytes_ = 0;
    }

    // Returns whether a pipelined fetch is in progress.
    bool is_pipelining() const { return outstanding_request_ && last_id_ == pipeline_id_; }
    // Returns whether `id` identifies the latest pipelined fetch, even if that fetch has ended.
    bool is_pipeline_id(uint64_t id) const { return pipeline_id_ == id; }
    // Records the arrival of a piece of the pipelined fetch, extends the deadline and adjusts the
    // window.
    void record_pipelined_piece(int64_t now_us, uint64_t bytes, int64_t master_timeout_us);
    // Returns the request that acknowledges the appended pieces, and extends the deadline.
    Request continue_pipeline(int64_t now_us);
    // Ends the pipelined fetch, if one is in progress.
    void end_pipeline();

    // Sets the pause before the next request. Client writes compete for the same connections, disks
    // and CPUs, so the fetch is active only a quarter of the time, as long as it still progresses
    // faster than the writes. The active time ends when the last piece has been synced, which
    // `is_durable` indicates.
    void update_pause(int64_t now_us, bool is_durable);
    // Ends the pause if it has elapsed, and returns whether it did so.
    bool expire_pause(int64_t now_us);
    // Abandons the outstanding request if it has timed out, and returns whether it did so. The next
    // request then goes to another server and has twice the timeout.
    bool expire_request(int64_t now_us);

  private:
    struct OutstandingRequest {
        int64_t sent_us;
        int64_t deadline_us;
    };
    struct ReceivedPiece {
        // When the piece was requested.
        int64_t requested_us;
        // The next request must be sent by this time for the fetch to progress faster than the
        // writes.
        int64_t next_request_deadline_us;
    };

    // Doubles or halves the piece size, given that `bytes` arrived after `response_us`.
    void adjust_piece_size(int64_t response_us, uint64_t bytes, int64_t master_timeout_us);

    // The ID of the most recent request.
    uint64_t last_id_;
    // The initial and minimum value of `piece_bytes_`.
    const uint64_t min_piece_bytes_;
    // The preferred size of a piece, which grows on high-latency links.
    uint64_t piece_bytes_ = 0;
    // The timeout for a request, which grows when servers respond slowly.
    int64_t timeout_us_ = 0;
    // The number of times that the server has been changed in this epoch.
    size_t server_rotation_ = 0;
    // The request that is waiting for a response, if any.
    std::optional<OutstandingRequest> outstanding_request_;
    // The last piece received, as long as it has not been synced.
    std::optional<ReceivedPiece> unsynced_piece_;
    // When the last piece was requested, or 0 if this catch-up has not received one yet.
    int64_t previous_request_us_ = 0;
    // The cluster's confirm index when the last piece arrived.
    Index previous_confirm_index_;
    // The end of the current pause, or 0 if there is none.
    int64_t paused_until_us_ = 0;

    // The shortest response time of this catch-up, as an estimate of the round-trip time.
    int64_t round_trip_us_ = 0;
    // The window for the next request, or 0 if that request is not pipelined.
    uint64_t window_bytes_ = 0;
    // The ID of the latest pipelined fetch, if there has been one.
    std::optional<uint64_t> pipeline_id_;
    // The bytes received since `sample_start_us_`, for measuring the throughput.
    uint64_t sample_bytes_ = 0;
    int64_t sample_start_us_ = 0;
};

}  // namespace assent::core
