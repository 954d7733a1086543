// Quotas for sessions, requests and memory, so that no session or user can monopolize the daemon.
// This module only does the accounting. ClientServer reports the usage and enforces the limits.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <unordered_map>

#include "common/base/failure.h"

namespace assent::net {

struct QuotaLimits {
    // Returns the limits for a process that may open `descriptors` files. Most descriptors are left
    // for ledgers, stores and peer connections.
    static QuotaLimits for_descriptor_limit(size_t descriptors);

    size_t sessions = 8192;
    // The number of sessions that are reserved for trusted users: root, the daemon's own user and
    // applications.
    size_t reserved_sessions = 512;
    // The maximum number of sessions of one untrusted user.
    size_t max_sessions_per_user = 4096;
    // The maximum number of pending requests across all sessions of one user.
    size_t max_requests_per_user = 8192;
    // The number of pending requests that a session may have even if its user is at the limit.
    size_t guaranteed_requests = 16;
    // The maximum size of one user's expected replies, separately for reads and writes.
    size_t max_bytes_per_user = 32 << 20;
    // When total memory use exceeds this limit, the server stops reading from sessions that use
    // more than an equal share.
    size_t soft_memory_bytes = 128 << 20;
    // When total memory use exceeds this limit, the client session that uses the most memory is
    // closed.
    size_t hard_memory_bytes = 256 << 20;
};

// The resource usage of one session or one user.
struct Usage {
    // The number of dispatched requests that are awaiting a reply.
    size_t requests = 0;
    // The estimated size of the replies to pending reads.
    size_t read_reply_bytes = 0;
    // The estimated size of the replies to pending writes. Writes are counted separately because a
    // read may wait for a write, so a write must never wait for reads.
    size_t write_reply_bytes = 0;
    // The total size in bytes of the requests and replies that are held in memory.
    size_t memory = 0;
};

class Quotas {
  public:
    struct User {
        std::string name;
        size_t sessions = 0;
        Usage usage;
    };

    explicit Quotas(const QuotaLimits& limits) : limits_(limits) {}

    // Fails if the user cannot open another session.
    Result<void> check_new_session(const std::string& user, bool trusted) const;
    // Counts a new session of the user. The reference is valid until the user's last session is
    // removed.
    User& add_session(const std::string& user);
    void remove_session(User& user, const Usage& last);

    void update_usage(User& user, const Usage& before, const Usage& after);
    // Returns whether a session must defer further requests of the class that `counter` selects.
    bool must_wait(const User& user, const Usage& usage, size_t Usage::*counter) const;
    // Returns whether memory is scarce and the session uses more than an equal share.
    bool exceeds_memory_share(const Usage& usage) const {
        return memory_ >= limits_.soft_memory_bytes &&
               usage.memory > limits_.soft_memory_bytes / sessions_;
    }
    // Returns whether any usage has dropped below its limit since the last call.
    bool test_and_clear_usage_dropped();
    bool is_over_hard_limit() const { return memory_ > limits_.hard_memory_bytes; }

  private:
    const QuotaLimits limits_;
    std::unordered_map<std::string, User> users_;
    size_t sessions_ = 0;
    size_t memory_ = 0;
    bool usage_dropped_ = false;
};

// Schedules sessions in round-robin order, first across users and then across the sessions of each
// user, so that a user gains nothing by opening more sessions.
class FairScheduler {
  public:
    void add(const std::string& user, uint64_t session);
    bool empty() const { return users_.empty(); }
    // Removes and returns the next session. The scheduler must not be empty.
    uint64_t next();

  private:
    // The users that have scheduled sessions, in order of their next turn.
    std::deque<std::string> users_;
    std::unordered_map<std::string, std::deque<uint64_t>> waiting_;
};

}  // namespace assent::net
