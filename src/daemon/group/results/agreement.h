// Decides whether a confirmed write has succeeded, which is the case once the applications of a
// quorum have applied it and returned the same result (rule R33). Not thread-safe.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <vector>

#include "daemon/group/results/disputes.h"
#include "daemon/group/results/result_exchange.h"

namespace assent {

class Agreement {
  public:
    struct Options {
        Disputes::Options disputes;
        // With arbiters, a reply waits at most this long for one application.
        std::chrono::microseconds patience{};
    };
    struct Verdict {
        enum class State : uint8_t {
            // The write succeeds at its confirmation.
            not_required,
            // Too few applications have applied the write, or any later one.
            waiting,
            // A node has lost its result, and another one can still take its place.
            unverified,
            // The results differ, but an application that has yet to apply the write can decide.
            undecided,
            // The results differ, and none can reach a quorum.
            differs,
            agreed,
        } state = State::not_required;
        // Whether the client may receive the result of this node's application.
        bool is_own_result_valid = true;
    };

    // The objects that the references and `ports` refer to must outlive this object.
    Agreement(Options options, ApplicationDriver& driver, const DecidedEntryCache& cache,
              const Core& core, const Ports& ports);

    // `was_undecided` means that an earlier verdict has seen results which may since be forgotten.
    Verdict assess(Index index, bool was_undecided = false) const;
    // Returns a receipt for each voter. Receipt.has_same_result refers to this node's result.
    std::vector<pb::Receipt> list_receipts(Index index) const;
    // Returns the nodes for whose applications the replies of a group with arbiters do not wait.
    std::vector<NodeId> list_stalled_nodes() const;
    const Disputes& disputes() const { return disputes_; }
    // Returns whether any node is outvoted or reports a mismatch.
    bool has_dispute() const;

    // Asks the voters that have not reported the write at `index` to do so at once.
    void request_reports(Index index);
    void handle_connections(const std::vector<NodeId>& nodes) {
        exchange_.handle_connections(nodes);
    }
    // Returns false if the message does not concern results.
    bool handle_forwarded(NodeId from, const pb::Forwarded& forwarded) {
        return exchange_.handle_forwarded(from, forwarded);
    }
    void handle_store_replaced() { disputes_.handle_store_replaced(); }
    // Must be called at the end of each batch, before the waiting writes are assessed.
    void flush();
    // Must be called every ApplicationDriver::kTickUs.
    void tick();

  private:
    struct Vote {
        NodeId node;
        bool has_applied = false;
        uint32_t version = 0;
        std::optional<uint64_t> checksum{};
        bool is_result_lost = false;

        bool has_result_of(const Vote& other) const {
            return checksum && checksum == other.checksum && version == other.version;
        }
        bool contradicts(const Vote& other) const {
            return checksum && other.checksum && checksum != other.checksum &&
                   version == other.version;
        }
    };
    // An application is stalled while it takes longer than the patience to reach a decided entry.
    struct Lag {
        Index target;
        std::chrono::microseconds since{};
        bool is_stalled = false;
    };

    bool is_required() const;
    const ResultLog* find_log(NodeId node) const;
    Vote find_vote(NodeId node, Index index) const;
    bool can_still_vote(const Vote& vote) const;
    bool lacks_witnesses(const std::vector<Vote>& votes) const;
    const std::vector<Vote>& collect_votes(Index index) const;
    bool is_quorum(const std::vector<Vote>& votes, const auto& is_selected) const;
    void measure_lags();

    const NodeId self_;
    const std::chrono::microseconds patience_;
    const ApplicationDriver& driver_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    const ports::Clock& clock_;
    ResultExchange exchange_;
    Disputes disputes_;
    std::map<NodeId, Lag> lags_;
    // The result of collect_votes(), which is kept to avoid an allocation for each write.
    mutable std::vector<Vote> votes_;
};

}  // namespace assent
