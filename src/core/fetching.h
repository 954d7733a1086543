// How a node gets what it missed: one FETCH at a time, for how much, how long it waits for the answer, and how it is throttled. Pure: the
// caller brings the time, and knows whom to ask.
#pragma once

#include <optional>

#include "core/types.h"

namespace assent::core {

constexpr uint64_t kMostPieceBytes = 16 << 20;

class Fetching {
  public:
    struct Question {
        uint64_t id;
        uint64_t most_bytes;  // wanted at a time
    };

    // No two incarnations of a node use the same ids: late ENTRIES are for the one that asked.
    Fetching(uint64_t first_id, uint64_t least_bytes) : id_(first_id), least_bytes_(least_bytes) { begin_epoch(); }
    // Another master: nothing is asked for yet.
    void begin_epoch();

    bool may_ask(int64_t now_us) const { return !asked_ && now_us >= throttled_until_us_; }
    Question ask(int64_t now_us);
    // Which of those that may answer is asked next.
    size_t server(size_t of) const { return server_ % of; }

    // How long this answer took; none: it is not the one that is waited for.
    std::optional<int64_t> took_us(uint64_t id, int64_t now_us) const;
    void answered(int64_t took_us);
    void was_no_help() { ++server_; }
    // What is waited for came in another answer.
    void overtaken() { asked_.reset(); }
    // There is more to come. `confirmed`: by the others, as far as is known; where they write, the next piece has to
    // come twice as fast.
    void came(int64_t took_us, int64_t now_us, uint64_t entries, uint64_t bytes, Index confirmed, int64_t timeout_us);
    void caught_up() { last_asked_us_ = 0; }

    // Those who write wait for the same connections, disks and processors: as long as it gains on them, this node is at
    // work a quarter of the time, until the last piece is durable. Where they cannot go on without it, nothing is
    // written, and it is not throttled.
    void throttle(int64_t now_us, bool durable);
    // True, once: the pause is over, and it may ask again.
    bool throttle_is_over(int64_t now_us);
    // True: nothing came in time. The next one is asked, and waited for twice as long.
    bool timed_out(int64_t now_us);
    int64_t deadline_us() const;  // when one of the two is due

  private:
    struct Asked {
        int64_t at_us;
        int64_t until_us;
    };
    struct Piece {
        int64_t asked_us;
        int64_t latest_us;  // when the next has to be asked for, to gain on those who write
    };
    void size_pieces(int64_t took_us, uint64_t bytes, int64_t timeout_us);

    uint64_t id_;  // the last
    const uint64_t least_bytes_;
    uint64_t piece_bytes_ = 0;  // grows with the way
    int64_t timeout_us_ = 0;    // grows with servers that take their time
    size_t server_ = 0;
    std::optional<Asked> asked_;
    std::optional<Piece> piece_;      // the last one, until it is durable
    int64_t last_asked_us_ = 0;       // for it; 0: nothing is missing
    Index confirmed_;                 // when it came
    int64_t throttled_until_us_ = 0;  // 0: it is not throttled
};

}  // namespace assent::core
