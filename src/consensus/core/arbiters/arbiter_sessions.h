// Tracks the connection, the outstanding request and the last response of each arbiter. An arbiter
// has at most one outstanding request, and a new request replaces the previous one. The caller
// provides the time and sends the requests.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/update.h"

namespace assent::core {

// The minimum interval between two identical requests to an arbiter.
constexpr int64_t kArbiterRetryUs = 250'000;

// The state of the communication with the arbiter at one address.
struct ArbiterSession {
    // The ID with which the arbiter last connected, or 0 if it has never been reached.
    ArbiterId id;
    bool is_connected = false;
    int64_t connected_us = 0;
    // If not empty, the reason why the connected arbiter may be unable to store a record.
    std::string problem;
    // The record from the arbiter's last response, and the time at which it arrived (0 if the
    // arbiter has not responded yet).
    ArbiterRecord record;
    int64_t record_received_us = 0;
    // The arbiter may not trust its record yet (rule R23). This is assumed until it has responded
    // on the current connection, because it may have restarted.
    bool is_waiting = true;
    // The last request, when it was last sent, and whether a response has arrived.
    std::optional<OutgoingArbiterRequest> last_request;
    int64_t request_sent_us = 0;
    bool has_response = false;
    // The ancestor cluster that the arbiter has recorded as retired, and the time of the last
    // retirement request.
    ClusterId retired_cluster;
    int64_t retirement_requested_us = 0;

    // Returns whether the arbiter could grant a vote or record a set now.
    bool is_working() const { return is_connected && problem.empty() && !is_waiting; }
};

class ArbiterSessions {
  public:
    // Request IDs start after `base_id`, which must differ between the incarnations of a node.
    explicit ArbiterSessions(uint64_t base_id) : last_request_id_(base_id) {}

    // Returns all sessions, by address.
    const std::map<std::string, ArbiterSession>& all() const { return sessions_; }
    // Returns the session for `address`, or null if there is none.
    const ArbiterSession* find(const std::string& address) const;
    // Returns the session of the arbiter `id`, or null if that arbiter is not connected.
    const ArbiterSession* find_connected(ArbiterId id) const;

    // Adds and removes sessions to match `addresses`. Returns whether anything changed.
    bool set_addresses(const std::set<std::string>& addresses);
    // Records that the arbiter `id` has connected at `address`, or that the connection was lost if
    // `id` is 0. Returns whether anything changed.
    bool set_connection(const std::string& address, ArbiterId id, int64_t now_us = 0);
    // Records the problem of the arbiter at `address`. Returns whether it has changed.
    bool set_problem(const std::string& address, const std::string& problem);
    // Returns the message to send for `request`, or nothing if the arbiter is not connected or the
    // request must wait. A zero `cluster` means this node's cluster. An unanswered request for
    // another cluster takes precedence.
    std::optional<OutgoingArbiterRequest> start_request(const std::string& address,
                                                        const ArbiterRequest& request,
                                                        int64_t now_us,
                                                        const ClusterId& cluster = {});
    // Marks the request with ID `request_id` as answered and returns it. Returns nothing if the
    // request has been replaced or was already answered.
    std::optional<OutgoingArbiterRequest> complete_request(const std::string& address,
                                                           uint64_t request_id);
    // Stores the record that the arbiter at `address` has returned. The session must exist.
    void set_record(const std::string& address, const ArbiterRecord& record, int64_t now_us,
                    bool is_waiting = false);
    // Records that the arbiter at `address` is being asked to retire a cluster.
    void record_retirement_request(const std::string& address, int64_t now_us) {
        sessions_.at(address).retirement_requested_us = now_us;
    }
    // Records that the arbiter at `address` has retired `cluster`.
    void record_retirement(const std::string& address, const ClusterId& cluster) {
        sessions_.at(address).retired_cluster = cluster;
    }
    // Discards all records and outstanding requests.
    void forget_records();
    // Discards the bids that have been sent, so that their responses are ignored.
    void forget_bids();

  private:
    // The session for each address.
    std::map<std::string, ArbiterSession> sessions_;
    // The ID of the most recent request to any arbiter.
    uint64_t last_request_id_;
};

}  // namespace assent::core
