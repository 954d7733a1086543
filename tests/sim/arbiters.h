// Simulated arbiters. Each is a process with its own disk and one connection from each node. They
// decide with the real apply_arbiter_request() and WinnerSelector, so this file models only their
// delays and failures.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/loss_meter.h"
#include "consensus/core/arbiters/winner_selector.h"
#include "consensus/core/event.h"
#include "consensus/core/update.h"
#include "cpg.h"

namespace assent::sim {

struct ArbiterTimes {
    Span deliver{20, 500};
    Span sync{100, 5'000};
    Span connect{1'000, 100'000};
    Span detect{100, 1'000'000};
};

class Arbiters {
  public:
    // Called when an arbiter has made a cluster's record durable.
    using Synced = std::function<void(ArbiterId, const ClusterId&, const ArbiterRecord&)>;
    Arbiters(Schedule& schedule, Random& random, const ArbiterTimes& times, uint32_t count,
             uint32_t nodes, Cpg::Deliver deliver, Synced synced);

    size_t size() const { return arbiters_.size(); }
    std::vector<std::string> addresses() const;
    ArbiterId id(size_t arbiter_index) const { return arbiters_[arbiter_index].id; }
    bool has_arbiter(ArbiterId wanted) const;
    ArbiterRecord durable(size_t arbiter_index, const ClusterId& cluster) const;

    // Reports that a node's daemon has started or exited. Its connections end when it exits.
    void process_up(NodeId node);
    void process_down(NodeId node);
    // Sets the arbiters to which a node connects.
    void set_addresses(NodeId node, const std::vector<std::string>& addresses);
    void send_request(NodeId node, const ClusterId& cluster,
                      const OutgoingArbiterRequest& outgoing);
    // See ports::Arbiters::measure_loss().
    void measure_loss(NodeId node);

    // Returns a function that delivers the most recently sent in-sync set again to all running
    // arbiters.
    std::function<void()> make_last_set_replay();

    void stop(size_t arbiter_index);
    void start(size_t arbiter_index);
    bool is_up(size_t arbiter_index) const { return arbiters_[arbiter_index].running; }
    // Replaces the arbiter's disk, which gives it a new ID under the same address.
    void wipe(size_t arbiter_index);
    bool was_restored(size_t arbiter_index) const { return arbiters_[arbiter_index].was_restored; }
    bool has_new_disk() const { return ids_ > arbiters_.size(); }
    // The contents of an arbiter's state directory, for backup and restore.
    using StateDirectory = std::map<ClusterId, ArbiterRecord>;
    const StateDirectory& state_directory(size_t arbiter_index) const {
        return arbiters_[arbiter_index].durable;
    }
    void restore(size_t arbiter_index, const StateDirectory& state_directory);
    // Stops the arbiter and destroys a block of its file. Returns whether its records survive.
    bool damage(size_t arbiter_index, Random& random);
    void pause(size_t arbiter_index, int64_t for_us);
    void cut(size_t arbiter_index, NodeId node, bool on);
    // Drops the packets from the node, to the node, or both. The node notices that only after a
    // request has timed out.
    void cut_directions(size_t arbiter_index, NodeId node, bool drops_requests,
                        bool drops_responses);
    // Makes a host lose this share of the packets that it sends or receives.
    void set_packet_loss(NodeId node, uint32_t percent) { paths_[node].loss_percent = percent; }
    // Starts all arbiters and repairs all connections.
    void repair_all();

    // Makes this object and `other` stand for the same arbiters and nodes, each for its own group.
    // The caller must advance their schedules together, and inject each fault into all of them.
    void share_hosts_with(Arbiters& other);

    // Returns the state of the group on a node, or nothing if the daemon is stopped or paused.
    std::function<std::optional<GroupReadiness>(NodeId)> get_readiness;
    // Called when an arbiter grants a vote or a set.
    std::function<void(size_t arbiter_index, int64_t uptime_us)> on_grant = [](size_t, int64_t) {};

  private:
    struct Connection {
        bool wanted = false;
        bool connected = false;
        bool drops_requests = false;
        bool drops_responses = false;
        uint64_t generation = 0;
        int64_t last_due = 0;
        // The last report on this connection, and when it was sent.
        NodeReport report;
        uint32_t reported_loss_percent = 0;
        // When the response of the measured exchange arrives.
        int64_t exchange_ends_us = 0;
        int64_t report_sent_us = 0;
    };
    struct NodePaths {
        // The injected loss.
        uint32_t loss_percent = 0;
        // The result that the group has last been notified of.
        uint32_t announced_percent = 0;
    };
    struct PendingRequest {
        NodeId node;
        ClusterId cluster;
        OutgoingArbiterRequest outgoing;
        uint64_t generation = 0;
    };
    struct Arbiter {
        ArbiterId id;
        bool running = true;
        uint64_t incarnation = 0;
        int64_t paused_until = 0;
        int64_t started_us = 0;
        bool was_restored = false;
        // The number of syncs, and the groups whose records a master has verified since the start.
        size_t syncs = 0;
        std::set<ClusterId> verified;
        std::map<ClusterId, ArbiterRecord> records;
        std::map<ClusterId, ArbiterRecord> durable;
        std::map<NodeId, Connection> connections;
    };
    // The state that all groups of the cluster share.
    struct Hosts {
        std::vector<Arbiters*> groups;
        // One for each arbiter.
        std::vector<WinnerSelector> selectors;
        std::map<NodeId, LossMeter> loss_meters{};
    };
    // Runs `handle` on the arbiter after all earlier frames of the connection, unless it is lost.
    void transmit(size_t arbiter_index, NodeId node, std::function<void()> handle);
    // Records the exchange of the frame that has just been transmitted, unless one is pending.
    void measure_exchange(size_t arbiter_index, NodeId node, int64_t request_delay_us);
    void send_reports_periodically();
    void send_report_if_due(size_t arbiter_index, NodeId node);
    // Takes the confirmed entries from a report, and saves them a few seconds later.
    void record_confirmed_entries(size_t arbiter_index, const NodeReport& report);
    bool admit_request(size_t arbiter_index, const PendingRequest& pending);
    size_t index_of(const std::string& address) const;
    void check_later(size_t arbiter_index, NodeId node, Span delay);
    void check(size_t arbiter_index, NodeId node);
    void set_connected(size_t arbiter_index, NodeId node, bool on);
    void handle_request(size_t arbiter_index, const PendingRequest& pending);
    void send_response(size_t arbiter_index, NodeId node, const event::ArbiterResponse& response,
                       uint64_t generation);

    Schedule& schedule_;
    Random& random_;
    const ArbiterTimes times_;
    Cpg::Deliver deliver_;
    Synced synced_;
    std::vector<Arbiter> arbiters_;
    std::shared_ptr<Hosts> hosts_;
    // The incarnation of each node's daemon, or 0 if it is not running.
    std::map<NodeId, uint64_t> incarnation_;
    std::map<NodeId, NodePaths> paths_;
    uint64_t incarnations_ = 0;
    uint64_t ids_ = 0;
    std::optional<PendingRequest> last_set_;
};

}  // namespace assent::sim
