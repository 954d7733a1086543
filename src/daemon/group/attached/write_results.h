// Caches the results of an attached application's writes for retried requests, across sessions.
#pragma once

#include <fmt/format.h>

#include <set>

#include "daemon/group/attached/socket_session.h"

namespace assent::attached {

class WriteResults {
  public:
    WriteResults(size_t max_count, uint64_t max_bytes)
        : max_count_(max_count), max_bytes_(max_bytes) {}

    // Returns the highest applied index that any session has reported.
    Index max_applied() const { return max_applied_; }
    void record_applied(Index applied) { max_applied_ = std::max(max_applied_, applied); }
    // The results of writes that were applied outside any session are unknown.
    void begin_session(Index applied) {
        if (applied > max_applied_) known_after_ = max_applied_ = applied;
    }
    void add(const std::vector<AppliedResult>& results) {
        for (const AppliedResult& r : results) {
            if (r.is_refusal) {
                refusals_.insert(refusals_.end(), r.index);
            } else if (!refusals_.empty()) {
                refusals_.erase(r.index);
            }
            if (r.result.empty() && !r.is_lost && !r.is_refusal) continue;
            std::optional<std::string>& cached = results_[r.index];
            bytes_ += r.result.size() - (cached ? cached->size() : 0);
            cached = r.is_lost ? std::nullopt : std::optional(r.result);
        }
        while (results_.size() > max_count_ || bytes_ > max_bytes_) {
            known_after_ = std::max(known_after_, results_.begin()->first);
            if (const auto& oldest = results_.begin()->second) bytes_ -= oldest->size();
            refusals_.erase(results_.begin()->first);
            results_.erase(results_.begin());
        }
    }
    void discard_all() {
        results_.clear();
        refusals_.clear();
        bytes_ = 0;
        known_after_ = max_applied_;
    }
    bool is_refusal(Index index) const { return refusals_.contains(index); }
    Result<std::string> find(Index index, Index applied) {
        const auto found = results_.find(index);
        if (found != results_.end() && found->second) return *found->second;
        if (found == results_.end() && index > known_after_ && index <= applied)
            return std::string();
        return Error{fmt::format("the result of the write at index {} is not known", index.value)};
    }

  private:
    const size_t max_count_;
    const uint64_t max_bytes_;
    Index max_applied_;
    // A write above this index that is applied but missing from results_ had an empty result.
    Index known_after_;
    // The non-empty results. An entry without a value means that the result was lost.
    SequenceMap<Index, std::optional<std::string>> results_;
    // The writes in `results_` whose result is the reason for a refusal.
    std::set<Index> refusals_;
    uint64_t bytes_ = 0;
};

}  // namespace assent::attached
