// This host's connections to the arbiters. All groups share one connection per arbiter. Use it on
// the loop's thread only.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "arbiter/connection/arbiter_client.h"
#include "common/base/loop.h"
#include "consensus/core/arbiters/loss_meter.h"
#include "consensus/core/event.h"
#include "daemon/group/ports.h"

namespace assent {

// The size of Config::arbiter_key, which consists of a 16-byte identity followed by the secret.
constexpr size_t kArbiterKeyBytes = 48;
// Splits an arbiter key into its TLS identity and secret. The result is empty if the size is wrong.
net::TlsKey arbiter_key(const std::string& key);
// Returns the key as IDENTITY:SECRET in hexadecimal, the format that assent-arbiterctl(8) reads, or
// an empty string if there is no key. The result must be kept secret.
std::string arbiter_key_line(const std::string& key);

class ArbiterConnections {
  public:
    struct Hooks {
        // Returns the current state of all open groups (rule R21).
        std::function<NodeReport()> make_report;
        // Returns what the arbiters show as the state of the site.
        std::function<wire::NodeSummary()> make_summary;
        // Returns the cluster ID of the named group, or an empty ID if the group is closed.
        std::function<ClusterId(const std::string& group)> get_cluster;
        // Delivers an event to the named group.
        std::function<void(const std::string& group, Event)> deliver_event;
    };

    ArbiterConnections(Loop& loop, NodeId self, std::string cluster_name, Hooks hooks);
    ~ArbiterConnections();

    // Returns the group's interface to the arbiters, which is valid for the lifetime of this
    // object.
    ports::Arbiters& port(const std::string& group);
    // Forgets the addresses and the pending requests of a group that has been closed.
    void remove_group(const std::string& group);
    // Sets the key that authenticates this cluster to the arbiters. Reconnects if the key has
    // changed.
    void set_key(const std::string& key);
    // Names the arbiters that cannot help this node, because they fail together with another node.
    // The groups receive the reason, by address, as the arbiter's problem.
    void set_placement_problems(const std::map<std::string, std::string>& problems);
    // Returns whether an arbiter reports that a restore or a recovery has replaced the group's
    // cluster.
    bool is_retired(const std::string& group) const;
    // Returns the nodes that report to any connected arbiter. The list can have duplicates.
    std::vector<NodeId> list_running_nodes() const;

  private:
    struct PendingRequest {
        std::string group;
        uint64_t group_request_id;
    };
    struct Arbiter {
        std::unique_ptr<net::ArbiterClient> connection;
        ArbiterId id;
        // The errors that were logged since the last successful connection. It is a set, because a
        // host name can have several addresses that fail in different ways.
        std::set<std::string> logged_errors;
        std::map<uint64_t, PendingRequest> pending_requests;
        // The last report on this connection, and when it was sent.
        std::optional<NodeReport> report;
        std::optional<wire::NodeSummary> summary;
        uint32_t reported_loss_percent = 0;
        int64_t report_sent_us = 0;
        // If not empty, the reason why the connected arbiter may be unable to store a record.
        std::string problem;
        // The groups of the last report for which the arbiter no longer votes.
        std::vector<ClusterId> retired;
        status::Nodes running_nodes;
    };
    class Port : public ports::Arbiters {
      public:
        Port(assent::ArbiterConnections& connections, std::string group)
            : connections_(connections), group_(std::move(group)) {}
        void set_addresses(const std::vector<std::string>& addresses) override {
            connections_.set_group_addresses(group_, addresses);
        }
        void send_request(const ClusterId& cluster,
                          const OutgoingArbiterRequest& request) override {
            connections_.send_request(group_, cluster, request);
        }
        void measure_loss() override { connections_.measure_loss(); }
        void fill_status(status::Arbiter& out) const override {
            connections_.fill_status(group_, out);
        }

      private:
        assent::ArbiterConnections& connections_;
        const std::string group_;
    };

    void set_group_addresses(const std::string& group, const std::vector<std::string>& addresses);
    void send_request(const std::string& group, const ClusterId& cluster,
                      const OutgoingArbiterRequest& request);
    void fill_status(const std::string& group, status::Arbiter& out) const;
    bool has_retired(const Arbiter& arbiter, const std::string& group) const;
    void update_connections();
    void send_reports_periodically();
    void send_report_if_due(const std::string& address);
    void send_due_reports();
    void measure_loss();
    // Passes the results of the latest exchanges to the loss meter.
    void collect_exchange_results();
    void announce_loss_if_changed();
    void handle_report_response(const std::string& address,
                                const wire::ArbiterResponseFrame& response);
    event::ArbiterConnection describe_connection(const std::string& group,
                                                 const std::string& address) const;
    void announce_to_groups(const std::string& address);
    void on_connection_changed(const std::string& address, ArbiterId id, const std::string& error);
    void on_response(const std::string& address, const wire::ArbiterResponseFrame& response);

    Loop& loop_;
    const NodeId self_;
    const uint64_t process_id_ = net::new_process_id();
    const std::string cluster_name_;
    const Hooks hooks_;
    Loop::TimerId report_timer_ = 0;
    std::string key_;
    std::map<std::string, Port> ports_;
    // The arbiter addresses that each group uses, by group name.
    std::map<std::string, std::set<std::string>> addresses_by_group_;
    std::map<std::string, Arbiter> arbiters_;  // by address
    std::map<std::string, std::string> placement_problems_;
    uint64_t last_request_id_ = 0;
    LossMeter loss_meter_;
    // The packet loss that each group has last been notified of, by group name.
    std::map<std::string, uint32_t> announced_loss_percent_;
    Lifetime lifetime_;
};

}  // namespace assent
