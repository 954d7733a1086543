// The connection from a node to one arbiter, shared by all groups of the node. The client
// reconnects automatically. Requests that were pending when the connection failed are lost, so the
// owner must resend them when the connection is up again.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "common/base/loop.h"
#include "common/net/resolver.h"
#include "common/net/stream.h"
#include "consensus/wire/arbiter_codec.h"

namespace assent::net {

constexpr uint16_t kArbiterPort = 5409;

// Normalizes HOST, HOST:PORT, an IP address or [IPv6]:PORT to HOST:PORT, adding the default port if
// necessary. Returns an error for any other input.
Result<std::string> parse_arbiter_endpoint(const std::string& text);

// Returns a random value for ArbiterClientOptions::process_id.
uint64_t new_process_id();

struct ArbiterClientOptions {
    // The cluster name that the arbiter shows in its log and status.
    std::string cluster_name{};
    NodeId node{};
    // Identifies this process to the arbiter. All clients in one process must use the same value,
    // so that the arbiter does not mistake them for clones of each other. 0 selects a random value.
    uint64_t process_id = 0;
    // The arbiter's address as written in the configuration. If it is empty, HOST:PORT is used.
    // Each client in a process must have a different string, even if two strings such as HOST and
    // HOST:5409 refer to the same endpoint.
    std::string configured_address{};
    // The highest protocol version that the client offers. Only tests change it.
    uint32_t version = wire::kArbiterVersion;
    // The maximum number of requests that can be awaiting a response.
    size_t max_pending_requests = 64;
    int64_t connect_timeout_us = 1'000'000;
    // The time limit for the handshake. It is long because an arbiter that has just started may
    // have thousands of handshakes to complete.
    int64_t handshake_timeout_us = 5'000'000;
    // The connection fails if requests are pending and no response arrives for this duration.
    int64_t response_timeout_us = 1'000'000;
    int64_t reconnect_min_us = 50'000;
    int64_t reconnect_max_us = 1'000'000;
};

// Not thread-safe; use it only on the loop's thread. The callbacks must not destroy the client.
class ArbiterClient {
  public:
    // Called when the connection comes up or goes down, and when the reason for being down changes.
    // `arbiter` is set only if `is_up` is true. The human-readable `error` is set only if it is
    // false.
    using ChangedFn = std::function<void(bool is_up, ArbiterId arbiter, const std::string& error)>;
    using ResponseFn = std::function<void(const wire::ArbiterResponseFrame&)>;

    // `endpoint` must be a result of parse_arbiter_endpoint(). The constructor invokes no
    // callbacks.
    ArbiterClient(Loop& loop, std::string endpoint, TlsKey key, ArbiterClientOptions options,
                  ChangedFn on_changed, ResponseFn on_response);
    ~ArbiterClient();
    ArbiterClient(const ArbiterClient&) = delete;
    ArbiterClient& operator=(const ArbiterClient&) = delete;

    bool is_up() const { return bool(arbiter_); }
    // Queues a request. Returns false if the connection is down or too many requests are pending.
    // The response carries the ID of the request. No response arrives if the connection fails
    // first.
    bool send_request(const wire::ArbiterRequestFrame& request);
    bool has_pending_requests() const { return pending_requests_ > 0; }
    // Returns whether the latest exchange needed a retransmission, once that is known, and only
    // once per exchange. An exchange starts with a request on an idle connection.
    std::optional<bool> take_exchange_result();
    // Returns whether the arbiter has rejected this node as a clone and has not accepted it since.
    bool is_refused_as_clone() const { return is_refused_as_clone_; }
    // Returns whether the arbiter has closed the last attempts during the handshake, as it does if
    // it lacks the key. A single failure can also be caused by its shutdown.
    bool is_key_rejected() const { return !is_up() && rejection_count_ > 1; }
    // Returns why the arbiter and this node have refused each other in the last attempt, for
    // example because of their versions. Returns an empty string after any other outcome.
    const std::string& refusal() const { return refusal_; }
    // Returns the IP addresses of any clones of this cluster that the arbiter is currently
    // rejecting.
    const std::string& refused_clones() const { return refused_clones_; }

  private:
    void poll_resolver();
    void connect();
    void handle_frame(std::string_view frame);
    void handle_welcome(std::string_view frame);
    void handle_notice(const wire::ArbiterNotice& notice);
    void handle_failure(const std::string& reason, bool is_refusal = false);
    // Ends the current exchange, if any, if it was retransmitted or `has_response` is true.
    void check_exchange(bool has_response);
    void check_timeout();
    void schedule(int64_t delay_us, void (ArbiterClient::*next)());

    Loop& loop_;
    const std::string endpoint_;
    const TlsKey key_;
    const ArbiterClientOptions options_;
    const uint64_t process_id_ = options_.process_id ? options_.process_id : new_process_id();
    const ChangedFn on_changed_;
    const ResponseFn on_response_;
    Resolver resolver_;
    // The resolved addresses that have not been tried yet, in reverse order.
    std::vector<SocketAddress> addresses_;
    std::shared_ptr<Stream> stream_;
    // The ID of the arbiter, or 0 while the connection is down.
    ArbiterId arbiter_;
    std::string last_error_;
    std::string refusal_;
    bool is_refused_as_clone_ = false;
    size_t rejection_count_ = 0;
    std::string refused_clones_;
    // The number of failures since the connection was last up.
    size_t failure_count_ = 0;
    size_t pending_requests_ = 0;
    // The connection's count of retransmissions at the start of the current exchange, if any.
    std::optional<uint32_t> earlier_retransmissions_;
    // See take_exchange_result().
    std::optional<bool> exchange_result_;
    // The time at which the current timeout started. It restarts with each connection attempt, each
    // response, and the first request after an idle period.
    int64_t timeout_start_us_ = 0;
    Loop::TimerId timer_ = 0;
    std::minstd_rand random_{std::random_device()()};
};

}  // namespace assent::net
