// Decides whether an attached application's store belongs to the history of this node's ledger.
#pragma once

#include "daemon/group/driver/application_driver.h"

namespace assent::attached {

constexpr const char* kCannotLoadHint =
    "and this application cannot load a snapshot: stop the application on another node, copy its "
    "store to this node, and start both applications";

// Returns the highest index that the application's store contains, including entries that were
// delivered but are not applied yet.
inline Index highest_store_index(const pb::Attach& attach) {
    return Index(std::max(attach.applied(), attach.delivered()));
}

class StoreValidity {
  public:
    using Refusal = ApplicationDriver::Refusal;

    // `divergence` and `invalid_from` are the values that `ledger` has recorded.
    StoreValidity(const Core& core, const DecidedEntryCache& cache, ports::Ledger& ledger,
                  std::string divergence, Index invalid_from)
        : core_(core), cache_(cache), ledger_(ledger), divergence_(std::move(divergence)),
          invalid_from_(invalid_from) {}

    // `is_retired` means that a restore has replaced the store's cluster.
    Refusal check_attach(const pb::Attach& attach, NodeId self, bool is_retired,
                         bool has_pending_restore) const;
    // Checks a store or snapshot of `store_cluster` that has applied index `applied`. `source_node`
    // is the node that produced it, or 0 if that is unknown.
    Refusal check_store(NodeId source_node, Index applied, const ClusterId& store_cluster,
                        bool can_load_snapshot) const;
    // Returns `applied`, or the end of the recorded write gap if `applied` lies within it.
    Index skip_gap(Index applied) const;
    // Returns whether the store has applied entries that it cannot have received from this node's
    // ledger. A store records only an index, so nothing proves that they are the group's.
    bool has_unexplained_entries(const pb::Attach& attach) const;
    bool contains_invalid_entries(Index applied) const {
        return invalid_from_ && applied >= invalid_from_;
    }
    // Returns whether the attached store must be replaced with a snapshot from another node.
    bool is_invalid() const { return is_invalid_; }
    bool has_diverged() const { return !divergence_.empty(); }
    std::string describe_divergence() const;
    // Returns the highest index that the store may contain from earlier sessions.
    Index max_index() const { return max_index_; }
    // Returns an index above which no application has received an entry from this ledger.
    Index max_delivered_index() const { return max_delivered_index_; }
    // Returns the application's durable index at the end of the last session.
    Index last_durable_index() const { return last_durable_index_; }
    // Returns the applied index of a store that could not attach because it is ahead of the ledger,
    // and that check_index() has not compared with the master's history yet. Otherwise returns 0.
    Index unchecked_index() const {
        return unchecked_.ahead == unchecked_.checked ? Index() : unchecked_.ahead;
    }

    void record_refusal(const pb::Attach& attach, pb::Code code);
    void check_index(Index applied, Index history_end, bool is_attached);
    void begin_session(Index highest_index);
    void end_session(Index last_write, Index durable);
    void set_diverged(const std::string& reason) { divergence_ = reason; }
    // Returns false if the mark could not be made durable.
    bool invalidate_from(Index from) {
        invalid_from_ = invalid_from_ ? std::min(invalid_from_, from) : from;
        return ledger_.record_invalid_from(invalid_from_);
    }
    void invalidate_unexplained_entries() {
        const Index first = next(max_delivered_index_);
        if (!contains_invalid_entries(first)) invalidate_from(first);
    }
    // Records a new state with the applied index `index`. Returns whether the old one was faulty.
    bool record_replacement(Index index);

  private:
    const Core& core_;
    const DecidedEntryCache& cache_;
    ports::Ledger& ledger_;
    // How the store differs from the majority's, or empty if it has not diverged.
    std::string divergence_;
    Index invalid_from_;
    bool is_invalid_ = false;
    Index max_index_ = core_.durable(), max_delivered_index_ = core_.durable();
    Index last_durable_index_;
    // The applied indexes of the last stores that were ahead of the ledger, that were checked, and
    // that turned out to belong to a lost history.
    struct {
        Index ahead, checked, lost;
    } unchecked_;
};

}  // namespace assent::attached
