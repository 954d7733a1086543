// Tracks which entry an application was processing when it crashed.
// After three crashes on the same entry, the entry is treated as rejected. The rejection expires,
// because the crashes may have had another cause, and because this node's acceptance may be
// required for a majority while another node is offline.
#pragma once

#include "daemon/group/attached/socket_session.h"

namespace assent::attached {

// Returns a phrase such as "the confirmed write at index 7, step 2".
std::string describe_step(const ports::ApplicationStep& step);

class CrashTracker {
  public:
    static constexpr unsigned kMaxCrashes = 3;

    // Records a crash of the application of `session`, which has named `step` as its current one.
    // Returns false if it was processing no write.
    bool attribute_crash(const SocketSession& session,
                         const std::optional<ports::ApplicationStep>& step, const Core& core,
                         const std::string& group, int64_t now_us);
    // Returns the write or step in which the application last exited, or index 0 if it is unknown.
    WriteStep last_stop() const { return last_stop_; }
    void forget_stop(Index upto) {
        if (upto >= last_stop_.index) last_stop_ = {};
    }
    // Describes the last crash. Returns an empty string if there is nothing to report.
    const std::string& description() const { return description_; }
    void clear_description() { description_.clear(); }
    // Records a crash while `entry` was being processed.
    void record_crash(const Position& entry, int64_t now_us) {
        CrashRecord& record = crashes_[entry];
        ++record.count;
        record.last_crash_us = now_us;
    }
    // Records a crash while the confirmed writes in `unapplied` were in progress. Delivering writes
    // one at a time is slow, so a range is isolated only if it has been suspected before.
    void record_suspected_writes(const IndexRange& unapplied) {
        const bool is_repeated = unapplied.overlaps(std::exchange(suspected_writes_, unapplied));
        isolated_writes_ =
            is_repeated || unapplied.first == unapplied.last ? unapplied : IndexRange();
    }
    // Returns the confirmed writes that must be delivered one at a time.
    const IndexRange& isolated_writes() const { return isolated_writes_; }
    bool is_rejected(const Position& entry, int64_t now_us) const {
        const auto found = crashes_.find(entry);
        return found != crashes_.end() && found->second.count >= kMaxCrashes &&
               now_us - found->second.last_crash_us < rejection_duration_us(found->second.count);
    }
    unsigned crash_count(const Position& entry) const {
        const auto found = crashes_.find(entry);
        return found == crashes_.end() ? 0 : found->second.count;
    }
    // Returns the index up to which entries must be prepared one at a time, so that the next crash
    // identifies the entry that caused it.
    Index last_isolated_index() const { return last_isolated_index_; }
    // Discards the crash counts of the entries up to `upto`, which have been applied.
    void forget(Index upto) {
        std::erase_if(crashes_, [upto](const auto& record) { return record.first.index <= upto; });
        if (suspected_writes_.last <= upto) suspected_writes_ = isolated_writes_ = {};
        forget_stop(upto);
    }

  private:
    struct CrashRecord {
        unsigned count = 0;
        int64_t last_crash_us = 0;
    };
    // Returns how long a rejection lasts: 10 seconds, doubled for each further crash, up to 10
    // minutes.
    static int64_t rejection_duration_us(unsigned count) {
        return std::min(int64_t(10'000'000) << std::min(count - kMaxCrashes, 6u),
                        int64_t(600'000'000));
    }

    void record_stop(const ports::ApplicationStep& step, const Core& core, const std::string& group,
                     int64_t now_us);

    std::map<Position, CrashRecord> crashes_;
    WriteStep last_stop_;
    std::string description_;
    Index last_isolated_index_;
    // The confirmed writes that were in progress at the last crash.
    IndexRange suspected_writes_;
    IndexRange isolated_writes_;
};

}  // namespace assent::attached
