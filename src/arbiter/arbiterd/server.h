// Accepts TLS connections from nodes and serves their requests (proto/arbiter.proto). An
// unauthenticated connection stays open only long enough for a handshake. An authenticated one can
// access only its own cluster's records and is subject to per-cluster limits.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "arbiter/arbiterd/record_store.h"
#include "common/base/loop.h"
#include "common/net/listener.h"
#include "common/net/stream.h"

namespace assent::arbiter {

struct ServerLimits {
    // The maximum number of connections from all clusters together.
    size_t connections = 16'384;
    size_t max_connections_per_cluster = 64;
    // The maximum number of connections that have not presented a known key. Above it, the oldest
    // one is closed.
    size_t max_unauthenticated = 256;
    // The maximum number of connections that have presented a known key but have not sent a hello.
    // At this limit, the server stops accepting connections and cuts the timeout of these
    // connections to one fifth.
    size_t max_awaiting_hello = 512;
    // The server stops reading from a connection that has this many pending requests.
    size_t max_pending_requests = 32;
    // The time within which a connection must authenticate and send its hello.
    int64_t handshake_timeout_us = 5'000'000;
    // A connection is closed if the node reads none of its responses for this long.
    int64_t stall_timeout_us = 10'000'000;
    // The time that a node has to prove that it is alive when another connection claims its node
    // ID.
    int64_t probe_timeout_us = 2'000'000;
    // A known clone continues to be refused until the original cluster has been disconnected for
    // this long.
    int64_t clone_holdoff_us = 10'000'000;
    // A refused clone is reported for this long after its last attempt to connect.
    int64_t clone_report_duration_us = 10'000'000;
    // A connected node is not in contact if its last report is this old, because it may hang.
    int64_t contact_timeout_us = 5'000'000;
};

// Not thread-safe; use it only on the loop's thread.
class Server {
  public:
    struct Node {
        uint32_t node = 0;
        std::string address;
        std::string software;
        // This arbiter's address, as written in the node's configuration.
        std::string arbiter_address;
        // The node's summary, or nothing if it has sent no report recently.
        std::optional<wire::NodeSummary> summary{};
    };

    // Throws Failure if it cannot listen on the address or TLS 1.3 is not available.
    Server(Loop& loop, RecordStore& store, const net::Address& address,
           const ServerLimits& limits = {});
    ~Server();
    Server(const Server&) = delete;
    Server& operator=(const Server&) = delete;

    uint16_t port() const { return listener_->port(); }
    // Returns the nodes of the cluster that are currently connected.
    std::vector<Node> nodes(const ClusterRecord& cluster) const;
    // Returns the IP addresses of recently refused clones of the cluster.
    std::vector<std::string> refused_clone_addresses(const ClusterRecord& cluster) const;
    // Closes the cluster's connections and discards its state. Call it before removing the cluster.
    void disconnect_cluster(const ClusterRecord& cluster);
    size_t connections() const { return connections_.size(); }
    // Returns the number of responses that are waiting for a disk write.
    size_t deferred_response_count() const;

  private:
    // Connection IDs increase in the order of arrival.
    using Id = uint64_t;
    struct Connection;
    struct DeferredResponse;
    // The period during which a known clone is refused even though the original cluster is not
    // connected.
    struct Holdoff {
        int64_t since_us = 0;
        // The time when a known clone last tried to connect.
        std::optional<int64_t> last_attempt_us;
    };

    void accept(Fd socket, const net::Address& from);
    void handle_frame(Id id, std::string_view frame);
    void handle_hello(Id id, Connection& connection, std::string_view frame);
    void handle_cluster_key(Id id, Connection& connection, std::string_view frame);
    void admit(Id id);
    void admit_challengers();
    void record_clone_attempt(const ClusterRecord& cluster);
    bool was_original_seen_recently(const ClusterRecord& cluster) const;
    void handle_probe_reply(Id id, Connection& connection, Id challenger);
    void refuse_clone(Connection& connection, const ClusterRecord& cluster);
    void send_notice(Id id, uint64_t probe = 0);
    void expire_probes();
    void expire_refused_clones(int64_t now_us);
    void handle_request(Id id, Connection& connection, std::string_view frame);
    void measure_response_loss(Connection& connection);
    void record_contact(Connection& connection, const wire::ArbiterRequestFrame& request);
    std::vector<Id> connections_of(const ClusterRecord& cluster) const;
    void send_response(Id id, const std::string& response);
    void refuse(Connection& connection, const std::string& reason, bool is_clone = false);
    void close_connection(Id id, const std::string& reason);
    void handle_write_completion();
    void finish_batch();
    void update_accept_throttling();
    void tick();
    void log_refused(const std::string& source, const std::string& reason);

    Loop& loop_;
    RecordStore& store_;
    const ServerLimits limits_;
    Id last_connection_id_ = 0;
    std::unordered_map<Id, std::unique_ptr<Connection>> connections_;
    // The connections that have not presented a known key.
    std::set<Id> unauthenticated_;
    // The connections that have presented a known key but have not been admitted.
    std::set<Id> awaiting_hello_;
    // The admitted connections of each cluster.
    std::map<const ClusterRecord*, std::set<Id>> cluster_connections_;
    // The connections with responses that are waiting for a disk write.
    std::set<Id> awaiting_disk_;
    // The connections that have output to flush.
    std::vector<Id> dirty_;
    // The refusals that have been logged in the current hour.
    std::set<std::string> logged_refusals_;
    // Maps each new connection that claims the node ID of an existing connection to that existing
    // connection, which is being probed. The new connection stays in `awaiting_hello_` in the
    // meantime.
    std::map<Id, Id> challengers_;
    // For each cluster, the IP addresses of its refused clones and the time of each one's last
    // attempt.
    std::map<const ClusterRecord*, std::map<std::string, int64_t>> refused_clones_;
    std::map<const ClusterRecord*, Holdoff> holdoffs_;
    int64_t refusal_log_reset_us_ = 0;
    int64_t confirmed_saved_us_ = 0;
    std::unique_ptr<net::Listener> listener_;
    Loop::HookId hook_ = 0;
    Loop::TimerId tick_timer_ = 0;
};

}  // namespace assent::arbiter
