// Compares the results of the local application with those of the other nodes, and judges only the
// local store (rule R33). The store is outvoted if a majority has returned another result. If
// results differ and none has a majority, the nodes concerned report a mismatch. Either conclusion
// survives restarts, and ends with a matching digest or a new store. Not thread-safe.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <optional>

#include "daemon/group/driver/mismatch.h"
#include "daemon/group/results/result_exchange.h"

namespace assent {

class Disputes {
  public:
    struct Options {
        std::string group;
        NodeId self;
        // The value that was last passed to ports::Ledger::record_dispute().
        pb::ResultDispute recorded;
        // Returns the index of the newest digest of `node` if it equals the local one, or 0.
        std::function<Index(NodeId node)> find_matching_digest;
    };

    // The objects that the references and `ports` refer to must outlive this object.
    Disputes(Options options, ResultExchange& exchange, ApplicationDriver& driver, const Core& core,
             const Ports& ports);

    bool is_outvoted() const { return dispute_.is_outvoted(); }
    // Returns the mismatch of this node, or else one that a connected node reports.
    std::optional<Mismatch> mismatch() const;
    // Returns this node's opinion for a report to `node`.
    pb::ResultOpinion describe_opinion(NodeId node) const;

    void handle_store_replaced();
    // Compares the new results. Must be called at the end of each batch.
    void flush();
    // Ends the disputes that have been settled. Must be called every ApplicationDriver::kTickUs.
    void tick();

  private:
    struct Comparison {
        // The results of both nodes have been compared up to this index.
        Index upto{};
        uint64_t peer_generation = 0;
        // The newest difference on which no majority has spoken yet, or 0.
        Index undecided{};
        // When a difference became undecided.
        std::chrono::microseconds since{};
    };

    void compare(NodeId node, const ResultLog& theirs, Comparison& comparison);
    void review_undecided(NodeId node, Comparison& comparison);
    bool has_majority(Index index, uint64_t checksum) const;
    bool have_all_voters_applied(Index index) const;
    bool is_settled_with(NodeId node) const;
    void set_dispute(const pb::ResultDispute& dispute);
    void notify_driver();

    const Options options_;
    ResultExchange& exchange_;
    ApplicationDriver& driver_;
    const Core& core_;
    const Ports ports_;
    // Has the index 0 while there is no dispute.
    pb::ResultDispute dispute_;
    std::map<NodeId, Comparison> comparisons_;
    uint64_t own_generation_ = 0;
    std::chrono::microseconds next_inquiry_{};
};

}  // namespace assent
