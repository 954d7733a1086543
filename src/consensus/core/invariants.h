// Checks those parts of the protocol invariants I1 to I9 and of the rules (see
// doc/internals/protocol.md) that involve only one replica. The checks have no side effects, so
// tests and debug builds run them after every step.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "consensus/core/options.h"
#include "consensus/core/replica.h"

namespace assent {

// Checks the steps of one incarnation of one replica. This class is not thread-safe.
class Invariants {
  public:
    explicit Invariants(const Options& options)
        : node_(options.node), incarnation_(options.incarnation) {}

    // Checks the step that produced `update` and changed the state from `before` to `after`.
    // Returns a description of the first violation, if there is one.
    std::optional<std::string> find_violation(const ReplicaView& before, const ReplicaView& after,
                                              const Update& update);

  private:
    void check_monotonicity(const ReplicaView& before, const ReplicaView& after);
    void check_index_order(const ReplicaView& before, const ReplicaView& after);
    void check_persist(const ReplicaView& before, const ReplicaView& after, const Persist& persist);
    void check_decided_entries(const ReplicaView& after,
                               const std::vector<DecidedEntry>& decided_entries);
    // `mastered_epoch` is the epoch in which the node was master during the step, or 0.
    void check_message(const ReplicaView& after, const OutgoingMessage& outgoing, bool rolled_back,
                       Epoch mastered_epoch);
    void record_violation(const char* rule, const std::string& detail);

    NodeId node_;
    Incarnation incarnation_;
    PersistSeq last_persist_seq_;
    bool has_stepped_ = false;
    // The last decided entry that was delivered to the application.
    Index delivered_index_;
    // The last index covered by a received compaction point. Entries up to it are not delivered.
    Index compacted_index_;
    std::optional<std::string> violation_;
};

// Returns whether two entries are equal in every field except the digest.
bool is_same_entry(const Entry& a, const Entry& b);

}  // namespace assent
