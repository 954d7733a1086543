// The open requests through which clients receive entries, and the loop that serves them.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <utility>
#include <vector>

namespace assent {

// The session and the ID of the request.
using StreamKey = std::pair<uint64_t, uint64_t>;

// No frames are added while at least this many bytes are queued for the session.
inline constexpr size_t kMaxStreamQueueBytes = 1 << 20;

// The amount that a table's streams may send in one batch of the event loop.
struct StreamBudget {
    uint64_t bytes = 0;
    size_t streams = 0;
};

template <typename Stream> class StreamTable : public std::map<StreamKey, Stream> {
  public:
    std::vector<StreamKey> list_session_keys(uint64_t session) const {
        std::vector<StreamKey> keys;
        for (auto it = this->lower_bound({session, 0});
             it != this->end() && it->first.first == session; ++it)
            keys.push_back(it->first);
        return keys;
    }

    // Calls `send(key, stream)` once for each stream, in the order of the keys. That function may
    // remove streams.
    template <typename Fn> void serve(const Fn& send) {
        last_served_ = {UINT64_MAX, UINT64_MAX};
        serve(
            [&send](const StreamKey& key, Stream& stream, uint64_t) {
                send(key, stream);
                return uint64_t(0);
            },
            {UINT64_MAX, SIZE_MAX});
    }
    // Likewise calls `send(key, stream, remaining_bytes)`, which returns the bytes that it has
    // sent. The streams take turns, so that one with a large backlog delays neither the others nor
    // the event loop. Returns false if the budget is exhausted, in which case another batch must
    // follow.
    template <typename Fn> bool serve(const Fn& send, StreamBudget budget) {
        for (size_t n = this->size(); n && !this->empty() && budget.bytes && budget.streams; --n) {
            auto it = this->upper_bound(last_served_);
            if (it == this->end()) it = this->begin();
            last_served_ = it->first;
            const uint64_t used = send(StreamKey(it->first), it->second, budget.bytes);
            budget.bytes -= std::min(budget.bytes, used);
            budget.streams -= used > 0;
        }
        return budget.bytes && budget.streams;
    }

  private:
    StreamKey last_served_;
};

}  // namespace assent
