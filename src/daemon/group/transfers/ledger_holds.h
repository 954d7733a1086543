// Keeps ledger entries beyond ledger_retain_bytes for nodes that are catching up from this node.
//
// If the next entry that a node needs has been compacted, the node has to start again from a newer
// compaction point, and any snapshot that it is receiving becomes useless. Without holds, that
// could repeat indefinitely under a sustained write load.
#pragma once

#include <map>
#include <optional>

#include "daemon/group/ports.h"

namespace assent {

class LedgerHolds {
  public:
    struct Hold {
        NodeId node;
        Index after;  // the node needs the entries after this index
    };
    // How long a hold lasts. This exceeds the maximum timeout of a fetch, so that a hold survives a
    // retry.
    static constexpr int64_t kDurationUs = 5'000'000;

    // Creates or renews the hold of `node`.
    void renew(NodeId node, Index after, int64_t now_us) {
        holds_[node] = {after, now_us + kDurationUs};
    }

    // Returns the hold that keeps the most entries. Holds must never block writes, so they are
    // ignored if the disk is nearly full or if they use more than half of the space between the
    // retention limit and the quota.
    std::optional<Hold> oldest(const ports::LedgerStats& ledger, int64_t now_us) const {
        if (ledger.is_space_low ||
            ledger.kept_bytes > (ledger.retain_bytes + ledger.quota_bytes) / 2)
            return {};
        std::optional<Hold> found;
        for (const auto& [node, hold] : holds_) {
            if (now_us < hold.until_us && (!found || hold.after < found->after))
                found = Hold{node, hold.after};
        }
        return found;
    }

    // Removes expired holds. Returns whether any hold remains.
    bool expire(int64_t now_us) {
        std::erase_if(holds_,
                      [now_us](const auto& hold) { return now_us >= hold.second.until_us; });
        return !holds_.empty();
    }

  private:
    struct TimedHold {
        Index after;
        int64_t until_us;
    };
    std::map<NodeId, TimedHold> holds_;
};

}  // namespace assent
