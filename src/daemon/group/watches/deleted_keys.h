// Remembers which keys were deleted because their leases ended, so that watches can report them.
// The ledger entries list only the leases, not their keys. This history is local to the process and
// is not replicated.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "daemon/app/lease.h"

namespace assent {

class DeletedKeys {
  public:
    enum class State : uint8_t {
        pending,  // the write has not been applied yet
        unknown,
        none,
        known,
    };

    // `applied` is the index of the store when it was opened.
    DeletedKeys(Index applied, uint64_t max_bytes)
        : max_bytes_(max_bytes), complete_after_index_(applied), applied_index_(applied) {}

    // Records the changes that the application has applied, and evicts the oldest records if the
    // history exceeds its size limit.
    void record(Index applied, const std::vector<LeaseChange>& changes) {
        for (const LeaseChange& change : changes) {
            if (change.kind == LeaseChange::Kind::store_replaced) {
                keys_by_index_.clear();
                bytes_ = 0;
                complete_after_index_ = change.index;
            } else if (change.kind == LeaseChange::Kind::keys_deleted) {
                if (keys_by_index_.emplace(change.index, change.keys).second)
                    bytes_ += accounted_size(change.keys);
            }
        }
        applied_index_ = applied;
        while (keys_by_index_.size() > 1 && bytes_ > max_bytes_) {
            complete_after_index_ = keys_by_index_.begin()->first;
            bytes_ -= accounted_size(keys_by_index_.begin()->second);
            keys_by_index_.erase(keys_by_index_.begin());
        }
    }

    Index applied() const { return applied_index_; }

    State state_at(Index index) const {
        if (index <= complete_after_index_) return State::unknown;
        if (index > applied_index_) return State::pending;
        const auto found = keys_by_index_.find(index);
        if (found == keys_by_index_.end()) return State::none;
        return found->second ? State::known : State::unknown;
    }

    // Requires that state_at(index) is `known`.
    const PackedKeys& keys_at(Index index) const { return *keys_by_index_.at(index); }

  private:
    static uint64_t accounted_size(const std::shared_ptr<const PackedKeys>& keys) {
        constexpr uint64_t kOverheadBytes = 160;
        return kOverheadBytes + (keys ? keys->bytes() : 0);
    }

    const uint64_t max_bytes_;
    // The history is complete for the writes after this index, up to applied_.
    Index complete_after_index_;
    Index applied_index_;
    std::map<Index, std::shared_ptr<const PackedKeys>> keys_by_index_;
    uint64_t bytes_ = 0;
};

}  // namespace assent
