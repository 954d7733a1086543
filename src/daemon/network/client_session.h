// The per-session state of ClientServer. Only its implementation files include this header.
#pragma once

#include <deque>
#include <memory>
#include <unordered_map>

#include "daemon/network/client_server.h"

namespace assent::net {

// The initial estimates for the size of a read reply and of a write reply. The estimates are later
// adjusted to the sizes of the actual replies.
constexpr size_t kInitialReadReplyBytes = 1u << 20;
constexpr size_t kInitialWriteReplyBytes = 1u << 10;
// The space reserved for an outcome query. It is large so that few queries run concurrently,
// because each one may add an entry to the ledger of every node.
constexpr size_t kOutcomeReservationBytes = 256u << 10;

// Flow control for either the reads or the writes of a session.
struct ClientServer::RequestClass {
    struct DeferredRequest {
        pb::Request request;
        int64_t received_at_us;
    };
    // The usage counter to which the expected replies are charged.
    size_t Usage::*usage_counter;
    // The estimated size of the next reply, which is a decaying maximum of the recent sizes.
    size_t estimated_reply_bytes;
    // The bytes reserved for the replies to dispatched requests.
    size_t reserved_bytes = 0;
    // The requests that are waiting until there is room for their replies.
    std::deque<DeferredRequest> deferred = {};
};

struct ClientServer::Session {
    SessionInfo info;
    std::shared_ptr<Stream> stream;
    bool is_established = false;
    bool is_application = false;
    // Whether the session is in `dirty_`.
    bool is_dirty = false;
    // Whether the session is in `watch_sessions_`.
    bool has_watch_events = false;
    // Whether the session is in `scheduler_`.
    bool is_scheduled = false;
    struct PendingRequest {
        size_t bytes = 0;
        // Null if the reply is tiny or the request has its own flow control.
        RequestClass Session::*request_class = nullptr;
        // The bytes reserved for the reply.
        size_t reserved_bytes = 0;
        // Whether the size of the reply updates the estimate for later replies.
        bool updates_estimate = false;
    };
    // The requests that are awaiting a reply, by ID.
    std::unordered_map<uint64_t, PendingRequest> requests;
    size_t request_bytes = 0;
    RequestClass reads{&Usage::read_reply_bytes, kInitialReadReplyBytes};
    RequestClass writes{&Usage::write_reply_bytes, kInitialWriteReplyBytes};
    Quotas::User* user = nullptr;
    // The generation of the client's key when the session started, or 0 if it needed no key.
    uint64_t key_generation = 0;
    // The usage that was last reported to `quotas_`.
    Usage usage;
    // The last time that output was written or the output queue was empty. Initially, the time at
    // which the session was accepted.
    int64_t last_progress_us = 0;
    // The number of bytes that the stream had written at `last_progress_us`.
    uint64_t written_bytes = 0;
    // Whether the server has stopped reading from the session.
    bool is_paused = false;
    // The time at which reading was paused or the last keepalive was sent.
    int64_t last_keepalive_us = 0;

    // Returns the request class and the reply reservation for a request of `bytes` bytes.
    PendingRequest classify_request(const pb::Request& request, size_t bytes) const {
        // An application may park such a read, whose reservation would then block all other reads.
        if (request.read().level() == pb::LEVEL_NEAREST) return {bytes, &Session::reads};
        switch (request.what_case()) {
            case pb::Request::kWrite:
                return {bytes, &Session::writes, writes.estimated_reply_bytes, true};
            case pb::Request::kOutcome: return {bytes, &Session::reads, kOutcomeReservationBytes};
            // The replies to these requests are short, or have their own limit, so no space is
            // reserved for them. A reservation would be harmful, because a wait can last for
            // minutes and a lease renewal may depend on the new client ID.
            case pb::Request::kLockWait:
            case pb::Request::kIdentity:
            case pb::Request::kWatch:
            case pb::Request::kJoin:
            case pb::Request::kAcks:
            case pb::Request::kSnapshotSave:
            case pb::Request::kSnapshotRestore: return {bytes};
            default: return {bytes, &Session::reads, reads.estimated_reply_bytes, true};
        }
    }
};

}  // namespace assent::net
