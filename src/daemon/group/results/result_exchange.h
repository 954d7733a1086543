// Exchanges the ResultLogs of a group's nodes over their connections (rule R33). Each report covers
// all writes since the previous one. The master receives a report after each batch, because its
// replies wait for it, and the other nodes receive one after each tick. Not thread-safe.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "daemon/group/core.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/ports.h"
#include "proto/peer.pb.h"

namespace assent {

class ResultExchange {
  public:
    struct Peer {
        ResultLog log;
        // The node's opinion of its own store in its latest report.
        pb::ResultOpinion opinion;
    };
    // Returns what this node's reports to `node` say about the local store.
    using OpinionFn = std::function<pb::ResultOpinion(NodeId node)>;

    // The objects that the references and `ports` refer to must outlive this object.
    ResultExchange(std::string group, const ApplicationDriver& driver, const Core& core,
                   const Ports& ports, OpinionFn describe_opinion)
        : group_(std::move(group)), driver_(driver), core_(core), ports_(ports),
          describe_opinion_(std::move(describe_opinion)) {}

    // Returns what the other nodes have reported about the current history.
    const std::map<NodeId, Peer>& peers() const { return peers_; }

    // Sets the list of connected nodes. A new connection may have lost the previous report.
    void handle_connections(const std::vector<NodeId>& connected);
    // Handles a report or a request for one. Returns false if the message is neither. A malformed
    // report is ignored.
    bool handle_forwarded(NodeId from, const pb::Forwarded& forwarded);
    // Asks `node` to report at once, unless it has just been asked.
    void request_report(NodeId node);
    // Sends a report to every node at the next tick, even if the log has not changed.
    void schedule_reports();
    // Must be called at the end of each batch.
    void flush();
    // Must be called every ApplicationDriver::kTickUs.
    void tick();

  private:
    struct Link {
        // The node has been sent the local log up to this index.
        Index sent;
        bool is_report_due = true;
        std::chrono::microseconds next_request{};
        // Set while the node's log is incomplete here. The rest is requested once the local ledger
        // has reached this index, and then again at `next_retry`.
        std::optional<Index> missed = Index();
        std::chrono::microseconds next_retry{};
    };

    void track_changes();
    void send_report(NodeId node, Link& link);
    void handle_report(NodeId from, const pb::ResultReport& report);

    const std::string group_;
    const ApplicationDriver& driver_;
    const Core& core_;
    const Ports ports_;
    const OpinionFn describe_opinion_;
    std::map<NodeId, Peer> peers_;
    // The connected nodes.
    std::map<NodeId, Link> links_;
    // The history to which `peers_` belongs, and the generation of the log that has been sent.
    ClusterId history_;
    uint64_t generation_ = 0;
};

}  // namespace assent
