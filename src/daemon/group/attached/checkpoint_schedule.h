// Decides when to ask an attached application for a checkpoint.
//
// The ledger cannot drop entries above the application's durable index. A request is made when that
// keeps the ledger larger than ledger_retain_bytes. A checkpoint of a large state is expensive, so
// the next request waits for a multiple of the time that the last one took, unless the ledger has
// used a significant part of the space that it may grow into.
//
// A request is also made when a write has not been durable in the application for a while, so that
// an application that cannot save is reported even if there are few writes.
#pragma once

#include <algorithm>

#include "daemon/group/driver/typical_duration.h"
#include "daemon/group/ports.h"

namespace assent::attached {

class CheckpointSchedule {
  public:
    // A request is overdue if the durable index has not advanced for this long. It is then repeated
    // at the same interval, because the application's attempt may have failed.
    static constexpr int64_t kTimeoutUs = 60'000'000;
    // The ratio of the pause after a checkpoint to the duration of that checkpoint.
    static constexpr int64_t kPauseFactor = 10;
    // A checkpoint that the ledger does not need is requested once a write has been unsaved for
    // this long, and for at least kRoutinePauseFactor times the typical duration of a checkpoint.
    static constexpr int64_t kMaxUnsavedUs = 30'000'000;
    static constexpr int64_t kRoutinePauseFactor = 100;

    struct Input {
        ports::LedgerStats ledger;
        // The application's durable index.
        Index durable;
        // The last confirmed write that was delivered to the application.
        Index last_write;
        // A checkpoint would be premature, because the application is catching up or because
        // another node needs the entries.
        bool should_wait = false;
    };

    // Returns the index to request now, or 0 if no request is due. Must be called periodically.
    Index advance(const Input& input, int64_t now_us) {
        if (input.durable > durable_) {
            is_overdue_ = false;
            deadline_us_ = now_us + kTimeoutUs;
        }
        if (input.durable > durable_ || input.durable >= input.last_write || !unsaved_since_us_)
            unsaved_since_us_ = now_us;
        durable_ = input.durable;
        // The last write can lie below the requested index after an older snapshot was restored.
        const bool has_saved_all = durable_ >= input.last_write && !input.should_wait;
        if (requested_ && (durable_ >= requested_ || has_saved_all)) {
            // The cost of a checkpoint is limited, because most of a long wait is probably a fault.
            const int64_t duration_us = std::min(now_us - sent_us_, kTimeoutUs);
            pause_until_us_ = now_us + kPauseFactor * duration_us;
            duration_.record(duration_us);
            requested_ = Index();
            is_overdue_ = false;
            // The ledger's statistics do not reflect the new durable index yet.
            return {};
        }
        const Index wanted = select_index(input, now_us);
        if (durable_ >= wanted || input.should_wait) return {};
        if (!requested_) {
            const bool is_paused = now_us < pause_until_us_ && input.ledger.exceeds_retention;
            if (is_paused && !is_urgent(input.ledger)) return {};
        } else if (is_sent_) {
            if (now_us < deadline_us_) return {};
            is_overdue_ = true;
        }
        is_sent_ = true;
        sent_us_ = now_us;
        deadline_us_ = now_us + kTimeoutUs;
        return requested_ = wanted;
    }

    // Makes an outstanding request due again, because the new session has not received it.
    void begin_session() { is_sent_ = false; }
    // Returns whether the application has left a request unanswered for kTimeoutUs.
    bool is_overdue() const { return is_overdue_; }

  private:
    // Returns the index that should be durable, or 0 if there is no reason for a checkpoint.
    Index select_index(const Input& input, int64_t now_us) const {
        if (requested_) return std::min(requested_, input.last_write);
        // Entries above the compaction point cannot be dropped, whatever the durable index is.
        const Index droppable = std::min(input.ledger.compaction_point, input.last_write);
        if (input.ledger.exceeds_retention && durable_ < droppable) return droppable;
        const int64_t limit_us =
            std::max(kMaxUnsavedUs, kRoutinePauseFactor * duration_.estimate_us());
        return now_us - unsaved_since_us_ >= limit_us ? input.last_write : Index();
    }

    // Returns whether the ledger has used a quarter of the space between its retention and its
    // quota or a full disk. The rest is left for the writes that arrive during the checkpoint.
    static bool is_urgent(const ports::LedgerStats& ledger) {
        const uint64_t limit = std::min(ledger.quota_bytes, ledger.kept_bytes + ledger.free_bytes);
        return ledger.is_space_low || ledger.kept_bytes >= ledger.retain_bytes / 4 * 3 + limit / 4;
    }

    // The index of the outstanding request, or 0 if there is none.
    Index requested_;
    // Whether the current session has received the outstanding request.
    bool is_sent_ = false;
    bool is_overdue_ = false;
    // The durable index at the last call of advance().
    Index durable_;
    // When the durable index last advanced or included all writes, or 0 before the first call.
    int64_t unsaved_since_us_ = 0;
    TypicalDuration duration_;
    int64_t sent_us_ = 0;
    int64_t deadline_us_ = 0;
    int64_t pause_until_us_ = 0;
};

}  // namespace assent::attached
