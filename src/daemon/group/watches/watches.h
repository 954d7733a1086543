// Streams the confirmed writes of one group, or the changes that they have made to its keys, to
// watching clients, each at its own pace. Recent writes come from the in-memory cache, and older
// ones from the ledger. No writes are buffered for a slow watcher; only its position is kept.
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "daemon/group/core.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/history.h"
#include "daemon/group/streams/feed.h"
#include "daemon/group/streams/stream_table.h"
#include "daemon/group/watches/key_changes.h"

namespace assent {

struct WatchOptions {
    // Hashes a secret before it is shown to watchers. See GroupOptions.
    std::function<uint64_t(uint64_t)> one_way_hash;
    // Sends a HistoryEndRequest to the master. The reply must go to Watches::handle_history_end().
    std::function<void()> request_history_end = {};
    // The maximum number of watches of the group on this node.
    size_t max_watches = 1024;
    // How many of the max_watches slots are reserved for trusted users.
    size_t reserved_watches = 64;
    // The maximum number of watches of one untrusted user.
    size_t max_watches_per_user = 512;
    size_t max_watches_per_session = 64;
    // The default limit on bytes that are sent but not acknowledged with WatchAck.
    uint64_t window_bytes = 1 << 20;
    uint64_t max_window_bytes = 8 << 20;
    // The maximum size of one ledger read.
    uint64_t read_bytes = 1 << 20;
    uint64_t frame_bytes = 256 << 10;
    // The maximum number of bytes and frames that are sent in one batch of the event loop, so that
    // watchers do not delay writes.
    uint64_t batch_bytes = 512 << 10;
    size_t max_frames_per_batch = 16;
    size_t max_session_queue_bytes = kMaxStreamQueueBytes;
};

class Watches {
  public:
    // The objects that the references and `ports` refer to must outlive this object.
    Watches(const WatchOptions& options, ApplicationDriver& driver, const DecidedEntryCache& cache,
            const Ports& ports, const Core& core)
        : options_(options), driver_(driver), cache_(cache), ports_(ports), core_(core),
          reader_(std::make_shared<FeedReader>(ports.ledger, ports::Reader::watchers)) {}

    bool empty() const { return watches_.empty(); }
    // Notifies the watches that more entries have been decided.
    void on_decided() { needs_flush_ = needs_flush_ || !watches_.empty(); }

    // Starts a watch, or refuses it if a limit has been reached.
    void start_watch(uint64_t session, const pb::Request& request);
    // Handles a client's acknowledgement, which frees space in the watch's window.
    void handle_ack(uint64_t session, const pb::WatchAck& ack);
    void stop(uint64_t session, const pb::WatchStop& stop);
    void on_session_closed(uint64_t session);
    void handle_history_end(const pb::Reply& reply);
    // Notifies the watches that the application has applied more entries.
    void on_applied() { needs_flush_ = std::exchange(is_awaiting_effects_, false) || needs_flush_; }

    // Sends as many writes as the windows and the batch limits allow. Called at the end of a batch.
    void flush();
    // Schedules a flush, because a session whose queue was full may have room again. Called
    // periodically.
    void tick();

  private:
    using Key = StreamKey;
    struct SentFrame {
        Index upto;
        uint64_t bytes;
    };
    struct Watch {
        std::string user;
        // The watches are numbered in the order in which they start.
        uint64_t number = 0;
        // Set unless the watch is being refused.
        std::optional<DecidedEntryFeed> feed;
        uint64_t window = 0;
        // The frames that were sent but not acknowledged yet.
        std::deque<SentFrame> unacked_frames;
        uint64_t unacked_bytes = 0;
        // The number of consecutive failed ledger reads.
        unsigned read_failure_count = 0;
        bool wants_history_points = false;
        // The history point after which the client wants to resume. Nothing is sent until it has
        // been verified.
        pb::HistoryPoint resume_point;
        bool is_verified = true;
        // The last entry that the outcomes reported so far depend on. It is sent to the client as
        // the history point to resume from.
        Position horizon;
        // See WatchRequest.seen_from.
        Index seen_from;
        // The next entry to check for a CANCEL of a reported write, or 0 if the check is complete.
        // Nothing is sent until the check is complete.
        Index cancel_check_index;
        FeedReader::Ticket cancel_check_ticket;
        // Set if the watch reports the changes of keys instead of the writes.
        std::optional<KeyChanges> key_changes;
        // The effect of the next write is no longer known, so flush() ends the watch.
        bool has_lost_effect = false;

        // Returns the index of the next entry to send.
        Index next() const { return feed->next_index(); }
    };
    // A frame that was encoded in the current batch and can be reused for watches at the same
    // position.
    struct EncodedFrame {
        Index from;
        Index upto;
        Index point;  // 0: none
        std::shared_ptr<const std::string> watched;
    };

    void add_write(pb::Watched& watched, const Entry& entry);
    Result<void> check_limits(uint64_t session, const ports::User& user) const;
    void send_start(const Key& key, Watch& watch, bool point_only);
    HistoryMatch match_resume_point(const Watch& watch) const;
    void verify_resume_points();
    void read_cancels(const Key& key, Watch& watch);
    void check_cancels(const Key& key, Watch& watch, const Result<std::vector<EntryPtr>>& entries);
    Index last_possible_cancel() const;
    bool is_blocked_by_effect(const Watch& watch);
    uint64_t send_key_changes(const Key& key, Watch& watch, DecidedEntryFeed::Range entries,
                              uint64_t max_bytes);
    void end_compacted_watch(const Key& key);
    void end_watch_on_history_change(const Key& key);
    uint64_t queue_limit() const;
    bool has_room(const Key& key, const Watch& watch) const;
    uint64_t advance(const Key& key, Watch& watch, uint64_t budget);
    uint64_t send_frame(const Key& key, Watch& watch, DecidedEntryFeed::Range entries);
    std::shared_ptr<const std::string> encode(DecidedEntryFeed::Range entries,
                                              const Position& point);
    uint64_t send(const Key& key, Watch& watch, const std::shared_ptr<const std::string>& watched,
                  uint64_t bytes);
    void handle_read(const Key& key, Watch& watch);
    void handle_read_error(const Key& key, Watch& watch, const std::string& error);
    void end_watch(const Key& key, pb::Code code, const std::string& reason);

    const WatchOptions options_;
    ApplicationDriver& driver_;
    const DecidedEntryCache& cache_;
    const Ports ports_;
    const Core& core_;
    // All watches share one reader, so that only one of them buffers entries at a time.
    const std::shared_ptr<FeedReader> reader_;
    StreamTable<Watch> watches_;
    // A direct-mapped cache of client secrets and their hashes.
    std::array<std::pair<uint64_t, uint64_t>, 256> client_hashes_{};
    uint64_t last_watch_number_ = 0;
    bool needs_flush_ = false;
    // The frames that were encoded in the current batch.
    std::vector<EncodedFrame> encoded_frames_;
    // The number of the newest watch that existed when the HistoryEndRequest in flight was sent, or
    // 0 if no request is in flight.
    uint64_t last_watch_at_history_request_ = 0;
    int64_t next_history_request_us_ = 0;
    bool has_unverified_watches_ = false;
    // True if a watch is waiting until the application has applied its next write.
    bool is_awaiting_effects_ = false;
    // The watches that have `has_lost_effect` set.
    std::vector<Key> watches_without_effect_;
};

}  // namespace assent
