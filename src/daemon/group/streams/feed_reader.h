// Runs the ledger reads of one or several feeds, one read at a time.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <vector>

#include "daemon/group/streams/decided_entry_loader.h"

namespace assent {

class FeedReader {
  public:
    // A read is wanted for as long as its ticket exists.
    using Ticket = std::shared_ptr<void>;

    // `ledger` must outlive the reader, and the reader must outlive the ledger's pending reads.
    FeedReader(ports::Ledger& ledger, ports::Reader id) : loader_(ledger, id) {}

    // Calls `start` when the earlier reads have completed, which may be at once. `start` must begin
    // one read, and must pass that read's callback through complete().
    [[nodiscard]] Ticket enqueue(std::function<void()> start) {
        Ticket ticket = std::make_shared<char>();
        queue_.push_back({ticket, std::move(start)});
        start_next_read();
        return ticket;
    }
    // Returns a callback that calls `done` if the read is still wanted, and starts the next read.
    template <typename Fn> auto complete(Fn done) {
        return [this, number = read_count_, done = std::move(done)](auto&& result) {
            if (number != read_count_) return;
            is_reading_ = false;
            if (!current_ticket_.expired()) done(std::forward<decltype(result)>(result));
            start_next_read();
        };
    }
    // Stops waiting for the current read if it is no longer wanted.
    void abandon_unwanted_read() {
        if (!current_ticket_.expired()) return;
        is_reading_ = false;
        start_next_read();
    }
    DecidedEntryLoader& loader() { return loader_; }

  private:
    struct QueuedRead {
        std::weak_ptr<void> ticket;
        std::function<void()> start;
    };

    void start_next_read() {
        while (!is_reading_ && !queue_.empty()) {
            const QueuedRead read = std::move(queue_.front());
            queue_.pop_front();
            if (read.ticket.expired()) continue;
            is_reading_ = true;
            current_ticket_ = read.ticket;
            ++read_count_;
            read.start();
        }
    }

    DecidedEntryLoader loader_;
    std::deque<QueuedRead> queue_;
    std::weak_ptr<void> current_ticket_;
    uint64_t read_count_ = 0;
    bool is_reading_ = false;
};

// Lends a reader to each feed that must not wait for other feeds. A reader is reused instead of
// destroyed, because a ledger read may still refer to it.
class FeedReaderPool {
  public:
    // The readers use the IDs from `first_id` on.
    FeedReaderPool(ports::Ledger& ledger, ports::Reader first_id)
        : ledger_(ledger), first_id_(first_id) {}

    // Returns a reader that goes back to the pool with its last pointer. The pool must outlive it.
    std::shared_ptr<FeedReader> acquire() {
        if (free_readers_.empty()) {
            const auto id = ports::Reader(uint64_t(first_id_) + readers_.size());
            free_readers_.push_back(&readers_.emplace_back(ledger_, id));
        }
        FeedReader* const reader = free_readers_.back();
        free_readers_.pop_back();
        return {reader, [this](FeedReader* released) { free_readers_.push_back(released); }};
    }
    bool is_in_use() const { return readers_.size() > free_readers_.size(); }

  private:
    ports::Ledger& ledger_;
    const ports::Reader first_id_;
    std::deque<FeedReader> readers_;
    std::vector<FeedReader*> free_readers_;
};

}  // namespace assent
