// Which node is master and, if it is this node, the facts of its mastership. Election and
// Mastership change this state. All other components read it here, so that they do not depend on
// those two. None of the state is stored on disk.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/components.h"
#include "consensus/core/types.h"

namespace assent::core {

class MasterState {
  public:
    explicit MasterState(const Components& components);

    // Returns whether this node is master of the ballot's epoch.
    bool is_master() const { return is_master_; }
    // Returns the master of the ballot's epoch, which may be this node, or 0 if none is known.
    NodeId master() const { return master_; }
    // Returns whether this node is master, or its master is in the view and has not timed out.
    bool has_live_master() const;
    // Returns when the last message from the master arrived.
    int64_t last_master_contact_us() const { return last_master_contact_us_; }
    // Returns when the master times out unless another message from it arrives.
    int64_t master_expires_us() const;
    // Returns the confirm index and stored index to announce to other nodes. Both are 0 unless this
    // node is master and its EPOCH entry is stored.
    DecidedIndexes announced_indexes() const;

    // The remaining accessors are meaningful only while this node is master.

    // Returns the index of this master's EPOCH entry, the first entry of its epoch.
    Index epoch_entry_index() const { return epoch_entry_index_; }
    // Returns whether a quorum has stored the EPOCH entry.
    bool is_epoch_entry_stored() const;
    // Returns whether the EPOCH entry, and therefore every inherited entry, is decided.
    bool is_epoch_entry_confirmed() const;
    // Returns how long this node has been master.
    int64_t tenure_us() const;
    // Returns the voters that elected this master, sorted.
    const std::vector<VoterId>& electors() const { return electors_; }
    // Returns the configuration under which this master was elected.
    const Config& election_config() const { return election_config_; }
    // Returns the record that each arbiter returned when it voted for this master (rule R13).
    const std::map<ArbiterId, ArbiterRecord>& arbiter_votes() const { return arbiter_votes_; }
    // Returns whether that arbiter voted during its wait after a start, so that its record may have
    // been reverted (rule R23).
    bool is_vote_unverified(ArbiterId id) const { return unverified_votes_.contains(id); }

    // Records the master of the ballot's epoch, or 0 if none is known.
    void set_master(NodeId node) { master_ = node; }
    // Records that a message from the master has just arrived.
    void record_master_contact();
    // Records that this node has become master. Its EPOCH entry must be the next entry.
    void begin_mastership(std::vector<VoterId> electors,
                          std::map<ArbiterId, ArbiterRecord> arbiter_votes);
    void end_mastership() { is_master_ = false; }
    // Records an arbiter's vote that arrived after the election.
    void record_late_arbiter_vote(ArbiterId id, const ArbiterRecord& record, bool is_unverified) {
        arbiter_votes_[id] = record;
        if (is_unverified) unverified_votes_.insert(id);
    }

  private:
    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const OutcomeTracker& outcomes_;
    const ClusterView& view_;

    // These fields are documented at their accessors.
    NodeId master_;
    int64_t last_master_contact_us_ = 0;
    bool is_master_ = false;
    Index epoch_entry_index_;
    std::vector<VoterId> electors_;
    Config election_config_;
    std::map<ArbiterId, ArbiterRecord> arbiter_votes_;
    std::set<ArbiterId> unverified_votes_;
    // When this node became master.
    int64_t started_at_us_ = 0;
};

}  // namespace assent::core
