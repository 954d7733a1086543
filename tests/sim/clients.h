// Simulated clients that write and read through any node, and retry on another node with the same
// client ID after a failure or timeout.
//
// Each reply is checked immediately: a confirmed write took effect exactly once, a refused write
// never takes effect, and no read is stale. At the end, an independent linearizability checker
// examines the history, and each result is compared with a reference application that applies the
// decided writes.
#pragma once

#include <map>
#include <set>

#include "sessions.h"
#include "tests/lincheck/history.h"

namespace assent::sim {

struct ClientsSetup {
    uint32_t clients = 4;
    // The maximum number of concurrent operations per client.
    uint32_t window = 3;
    Span think_time{100, 200'000};
    SessionTimes session;
    // The maximum time to wait for one reply.
    int64_t timeout_us = 6'000'000;
    // After this time, a client stops retrying a write and requests its outcome.
    int64_t deadline_us = 5'000'000;
    uint32_t keys = 5;
    uint32_t reads_permille = 300;
    // The share of writes that are compare-and-swap operations.
    uint32_t cas_permille = 250;
    uint32_t del_permille = 150;
    // The probability that the connection breaks after a request is sent.
    uint32_t lost_permille = 20;
    // The probability of abandoning a write at its deadline.
    uint32_t abandon_permille = 100;
    // The probability of abandoning a write after a failed attempt.
    uint32_t early_abandon_permille = 30;
    // The share of requests with a deadline that may be shorter than an election.
    uint32_t short_deadline_permille = 300;
    // The probability of not retrying a write that was refused without effect.
    uint32_t no_retry_permille = 300;
    // The share of writes that may exceed the size limit for CPG entries.
    uint32_t big_permille = 20;
    uint64_t big_bytes = 4'000;
    // If not 0, all writes are puts that are padded to this size.
    uint64_t uniform_bytes = 0;
    // The client table is small enough to evict clients, so `unknown` can be a final outcome.
    bool table_evicts = false;
};

// Returns a request size that makes all ledger records a multiple of one length. New records then
// start at the same offsets as the remains of partially lost records, which tests recovery.
uint64_t uniform_request_bytes();

class Clients {
  public:
    Clients(World& world, Sessions& sessions, const ClientsSetup& setup);

    void start();
    // Stops starting operations. Pending operations continue, and probes may now use any node
    // because their own node may stay off.
    void stop();
    // Checks at the end of a run that the replies match the decided entries and are linearizable.
    void check_history();
    bool is_idle() const { return pending_count_ == 0; }
    // Starts one more write, even after stop().
    void write_one();
    // Sends a write, and a read of each level, through `node`. has_served() is true once all have
    // succeeded.
    void probe(NodeId node);
    bool has_served(NodeId node) const;

    uint64_t confirmed() const { return confirmed_; }
    uint64_t cancelled() const { return cancelled_; }
    uint64_t unknown() const { return unknown_; }
    uint64_t reads() const { return reads_; }
    Index newest() const { return floor_; }
    // Describes the pending operations for a failure message.
    std::string describe_pending() const;

  private:
    struct Op {
        bool read = false;
        pb::ReadLevel level = pb::LEVEL_LINEARIZABLE;
        uint64_t sequence = 0;
        // The operation as it is recorded in the history.
        lincheck::Operation record;
        std::string data;
        int64_t started = 0;
        // The highest index that any client had observed when the operation started.
        Index floor;
        // The request ID of the latest attempt.
        uint64_t attempt = 0;
        // The number of attempts that may have taken effect.
        uint32_t uncertain_attempts = 0;
        // The client is now requesting the outcome instead of resending the write.
        bool querying_outcome = false;
        // The operation is retried until it completes and is never abandoned.
        bool must_complete = false;
        std::string last_reply;
    };
    struct Client {
        ClientId id;
        // The only node that the client uses, or 0 for any node.
        NodeId pinned_node;
        uint64_t session = 0;
        uint64_t next_sequence = 1;
        uint64_t first_unanswered = 1;
        // The pending reads and writes, by operation number.
        std::map<uint64_t, Op> ops;
        uint64_t next_op = 1;
        // The last value seen for each key, which compare-and-swap uses as its expected value.
        std::map<std::string, std::optional<std::string>> seen;
        // Maps the request IDs of the current session to operation numbers.
        std::map<uint64_t, uint64_t> requests;
    };
    // A result that a client received, which is verified at the end of the run.
    struct ObservedResult {
        Index index;
        // The key of a read. If it is empty, `bytes` is the result of the write at `index`.
        std::string key;
        std::string bytes;
    };

    void start_operation(size_t client_index);
    void add_operation(size_t client_index, bool read, bool must_complete = false,
                       std::optional<pb::ReadLevel> level = {});
    void schedule_next_operation(size_t client_index);
    bool connect(size_t client_index);
    void handle_session_loss(size_t client_index);
    void request_identity(size_t client_index);
    void send_attempt(size_t client_index, uint64_t op);
    pb::Request request_of(const Client& client, const Op& op);
    void start_timeout(size_t client_index, uint64_t op, uint64_t attempt);
    void handle_reply(size_t client_index, const pb::Reply& reply);
    void handle_read_reply(size_t client_index, uint64_t op, const pb::Reply& reply);
    void handle_write_reply(size_t client_index, uint64_t op, const pb::Reply& reply,
                            bool asked_outcome);
    void handle_confirmed(size_t client_index, uint64_t op, const pb::Reply& reply);
    void handle_refused(size_t client_index, uint64_t op, const pb::Reply& reply);
    void schedule_retry(size_t client_index, uint64_t op, int64_t delay);
    void choose_write(Client& client, Op& op);
    void record_result(Client& client, Op& op, const std::string& result);
    void finish(size_t client_index, uint64_t op, lincheck::Outcome outcome);
    void expect_no_effect(const Client& client, const Op& op, const std::string& reply_text);
    void check_write(const Client& client, const Op& op, Index index);
    void check_results();
    void check_sender_order();
    void fail(const std::string& description);

    World& world_;
    Sessions& sessions_;
    const ClientsSetup setup_;
    std::vector<Client> clients_;
    uint64_t requests_ = 0;
    bool stopped_ = false;
    uint64_t pending_count_ = 0;
    // Operations that start from now on must not observe a state older than this index.
    Index floor_;
    // The writes that must never take effect, with the reply that promised this.
    std::map<std::pair<ClientId, uint64_t>, std::string> must_not_apply_;
    // The last sequence used by each client id that requests sender order.
    std::map<ClientId, uint64_t> last_ordered_;
    std::vector<ObservedResult> observed_results_;
    // The probes that have succeeded, by node and read level (kWrite for the write).
    std::set<std::pair<NodeId, int>> served_;
    lincheck::History history_;
    uint64_t confirmed_ = 0;
    uint64_t cancelled_ = 0;
    uint64_t unknown_ = 0;
    uint64_t reads_ = 0;
};

}  // namespace assent::sim
