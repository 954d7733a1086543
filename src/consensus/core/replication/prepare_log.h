// The local application's responses to prepare requests, for entries above the accepted index
// (rule R5). An acceptance is final. A rejection lasts until the application accepts the entry.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <set>
#include <string>

#include "consensus/core/types.h"

namespace assent::core {

class PrepareLog {
  public:
    // Records that the application accepted the entry at `index`.
    void accept(Index index) {
        rejected_.erase(index);
        accepted_.insert(index);
    }
    // Records a rejection, unless the application has already accepted the entry.
    void reject(const Rejection& rejection) {
        if (is_accepted(rejection.index)) return;
        rejected_[rejection.index] = rejection.reason.substr(0, kMaxReasonBytes);
    }
    // Forgets the responses from index `from` onwards, because those entries have been removed.
    void truncate_from(Index from) {
        accepted_.erase(accepted_.lower_bound(from), accepted_.end());
        rejected_.erase(rejected_.lower_bound(from), rejected_.end());
    }
    // Forgets the acceptances up to and including `upto`.
    void forget_accepted(Index upto) {
        accepted_.erase(accepted_.begin(), accepted_.upper_bound(upto));
    }
    // Forgets the rejections up to and including `upto`.
    void forget_rejected(Index upto) {
        rejected_.erase(rejected_.begin(), rejected_.upper_bound(upto));
    }
    // Forgets all responses.
    void clear() { *this = PrepareLog(); }

    // Returns whether an acceptance is recorded for `index`.
    bool is_accepted(Index index) const { return accepted_.contains(index); }
    // Returns the application's message for each rejected entry.
    const std::map<Index, std::string>& rejected() const { return rejected_; }

  private:
    // The indexes of the accepted entries.
    std::set<Index> accepted_;
    // The application's message for each rejected entry.
    std::map<Index, std::string> rejected_;
};

}  // namespace assent::core
