// Estimates a node's packet loss from its exchanges with the arbiters (rule R26). assentd and the
// simulator share this implementation, which performs no I/O.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <bitset>
#include <cstdint>
#include <map>
#include <string>

namespace assent {

// From this loss onwards, a node is reported as losing packets, and is a poor choice as master.
constexpr uint32_t kHighLossPercent = 25;

// An exchange is one request and its response. It counts as lost if it needed a retransmission.
class LossMeter {
  public:
    // Returns the percentage of the recent exchanges that were lost, on the best path that is in
    // use. Loss on only some of the paths is not the fault of this node.
    uint32_t percent() const {
        size_t lost = paths_.empty() ? 0 : kWindow;
        for (const auto& [address, path] : paths_) {
            if (last_exchange_us_ - path.last_exchange_us < kMaxAgeUs)
                lost = std::min(lost, path.lost.count());
        }
        return uint32_t(100 * lost / kWindow);
    }
    // Like percent(), but returns 0 if no arbiter has been reached for a while.
    uint32_t current_percent(int64_t now_us) const {
        return now_us - last_exchange_us_ < kMaxAgeUs ? percent() : 0;
    }
    // Returns whether the caller should start an exchange with this arbiter if none is pending.
    bool needs_exchange(const std::string& address) const {
        const auto found = paths_.find(address);
        return found != paths_.end() && found->second.wanted_exchanges > 0;
    }

    void record_exchange(const std::string& address, bool was_lost, int64_t now_us) {
        Path& path = paths_[address];
        path.lost <<= 1;
        path.lost[0] = was_lost;
        path.wanted_exchanges -= path.wanted_exchanges > 0;
        path.last_exchange_us = last_exchange_us_ = now_us;
    }
    // Asks for enough exchanges on each path to replace all earlier results.
    void start_measurement() {
        for (auto& [address, path] : paths_) path.wanted_exchanges = kWindow;
    }

  private:
    static constexpr size_t kWindow = 16;
    static constexpr int64_t kMaxAgeUs = 5'000'000;

    struct Path {
        // One bit for each recent exchange, starting with the newest.
        std::bitset<kWindow> lost;
        size_t wanted_exchanges = 0;
        int64_t last_exchange_us = 0;
    };

    std::map<std::string, Path> paths_;  // by the arbiter's address
    int64_t last_exchange_us_ = 0;
};

}  // namespace assent
