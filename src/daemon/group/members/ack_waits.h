// Serves AckRequests, with which the clients of this node wait until applications have processed a
// confirmed write (rule R29). The waits take no part in replication, so they delay no other client.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <vector>

#include "daemon/group/members/roster.h"
#include "daemon/group/ports.h"
#include "daemon/group/streams/decided_entry_cache.h"
#include "proto/members.pb.h"

namespace assent {

class AckWaits {
  public:
    struct Options {
        NodeId node;
        Incarnation incarnation;
        // Whether the applications are subscribers, and not one store on each node.
        bool counts_subscribers = false;
        // The deadline of a request that has none.
        int64_t timeout_us = 5'000'000;
        // Sends a query to a node, which may be this one. The query may be lost.
        std::function<void(NodeId, const pb::ReceiptQuery&)> send_query;
    };

    // The objects that the references and `ports` refer to must outlive this object.
    AckWaits(Options options, const Roster& roster, const DecidedEntryCache& cache,
             const Core& core, const Ports& ports)
        : options_(std::move(options)), roster_(roster), cache_(cache), core_(core), ports_(ports),
          last_key_(options_.incarnation.value * 0x9e3779b97f4a7c15) {}

    void start(uint64_t session, const pb::Request& request);
    void handle_report(NodeId from, const pb::ReceiptReport& report);
    void handle_session_closed(uint64_t session);
    // Repeats queries and sends wait notices. Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Replies to the waits that are complete or have expired. Must be called after each batch.
    void flush();
    // Returns the time at which flush() must be called at the latest.
    int64_t deadline_us() const { return deadlines_.empty() ? kNever : deadlines_.begin()->first; }

  private:
    struct Wait {
        uint64_t session = 0;
        uint64_t request = 0;
        pb::AckRequest terms;
        int64_t deadline_us = 0;
        int64_t next_query_us = 0;
        std::map<NodeId, std::vector<pb::Receipt>> receipts{};
        // The size of the results in `receipts`.
        size_t result_bytes = 0;
        // The subscribers at the write's position, once this node knows them.
        std::optional<std::vector<pb::GroupMember>> subscribers{};
    };
    struct Progress {
        // The receipts and the missing applications of the nodes that the wait concerns.
        std::vector<pb::Receipt> receipts;
        // The nodes that count as having acknowledged the write.
        std::set<NodeId> complete_nodes;
        bool is_complete = false;
    };

    std::set<NodeId> list_nodes(const Wait& wait) const;
    void send_queries(uint64_t key, Wait& wait, const std::set<NodeId>& complete_nodes);
    Progress assess(Wait& wait) const;
    bool assess_node(const Wait& wait, NodeId node, std::vector<pb::Receipt>& receipts) const;
    bool is_majority(const std::set<NodeId>& nodes) const;
    pb::Reply describe_progress(const Wait& wait, Progress progress) const;
    void remove(uint64_t key);

    const Options options_;
    const Roster& roster_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    const Ports ports_;
    std::map<uint64_t, Wait> waits_;
    std::set<std::pair<int64_t, uint64_t>> deadlines_;
    // The waits that flush() must assess.
    std::set<uint64_t> changed_keys_;
    // The waits for a write that this node does not know to be decided yet.
    std::multimap<Index, uint64_t> early_keys_;
    size_t result_bytes_ = 0;
    // The keys of each incarnation start elsewhere, so that a late report matches no new wait.
    uint64_t last_key_;
};

}  // namespace assent
