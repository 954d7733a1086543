// Records how far one node's application has applied the writes, and the checksums of its recent
// results (rule R33). A write without a checksum has no explicit result. Not thread-safe.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>
#include <ranges>

#include "consensus/core/types.h"

namespace assent {

class ResultLog {
  public:
    struct Item {
        Index index;
        uint64_t checksum = 0;
    };
    // The log forgets its oldest checksum when it has this many.
    static constexpr size_t kMaxItems = 65'536;
    // The checksum of an explicit, empty result.
    static constexpr uint64_t kEmptyResult = 0;

    Index applied() const { return applied_; }
    // Returns the index up to which a write without a checksum may have had an explicit result.
    Index lost_upto() const { return lost_upto_; }
    // Returns the version of the application that has returned the results.
    uint32_t version() const { return version_; }
    // Returns a number that changes whenever the log withdraws something that it has recorded.
    uint64_t generation() const { return generation_; }
    // Returns the checksums of the writes above `index`, in index order. Any change of the log
    // invalidates the range.
    auto items_after(Index index) const {
        return std::ranges::subrange(std::ranges::upper_bound(items_, index, {}, &Item::index),
                                     items_.end());
    }
    std::optional<uint64_t> find(Index index) const {
        const auto item = std::ranges::lower_bound(items_, index, {}, &Item::index);
        if (item == items_.end() || item->index != index) return {};
        return item->checksum;
    }

    // Records an applied write with its result. Does nothing unless `index` is above applied().
    void add(Index index, uint64_t checksum) {
        if (index <= applied_) return;
        if (items_.size() == kMaxItems) {
            mark_lost(items_.front().index);
            items_.pop_front();
        }
        items_.push_back({index, checksum});
        applied_ = index;
    }
    // Records that exactly the entries up to `index` are applied. A lower index than before
    // discards the later results, because the application computes them again.
    void set_applied(Index index) {
        if (index < applied_) {
            items_.erase(items_after(index).begin(), items_.cend());
            ++generation_;
        }
        applied_ = index;
        lost_upto_ = std::min(lost_upto_, index);
    }
    // Records that results up to `index` may be missing. `index` must not exceed applied().
    void mark_lost(Index index) { lost_upto_ = std::max(lost_upto_, index); }
    // Discards everything if the version changes, because such results are not comparable.
    void set_version(uint32_t version) {
        if (version != version_) set_applied(Index());
        version_ = version;
    }

  private:
    Index applied_, lost_upto_;
    uint32_t version_ = 0;
    uint64_t generation_ = 0;
    std::deque<Item> items_;
};

}  // namespace assent
