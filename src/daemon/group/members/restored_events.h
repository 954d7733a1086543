// Reassembles the events of a restored backlog from its pieces in MEMBERS entries (rule R30).
#pragma once

#include <string>

#include "consensus/core/types.h"
#include "proto/client.pb.h"

namespace assent {

class RestoredEvents {
  public:
    explicit RestoredEvents(const pb::RestoredBacklog& backlog)
        : end_index_(backlog.index()), missing_bytes_(backlog.bytes()),
          next_entry_(backlog.index() + 1) {}

    // Returns the index of the entry that add() expects.
    Index next_entry() const { return next_entry_; }
    void add(const Entry& entry);
    // Removes and returns the next event, which stays valid until the next call. Returns null if
    // the added entries contain no further event.
    pb::MemberEvents::Event* take();

    // The next two functions are meaningful after take() has returned null.
    bool is_complete() const { return !missing_bytes_ && !is_broken(); }
    // Returns whether the remaining events are invalid or will never arrive.
    bool is_broken() const { return is_broken_ || (!missing_bytes_ && !buffer_.empty()); }

  private:
    const Index end_index_;
    uint64_t missing_bytes_;
    Index next_entry_;
    bool is_broken_ = false;
    // The part of the stream that follows `record_`.
    std::string buffer_;
    pb::MemberEvents record_;
    int taken_count_ = 0;
};

}  // namespace assent
