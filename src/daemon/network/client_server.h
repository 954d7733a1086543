// Serves client sessions on the Unix socket and, optionally, over TCP. A session starts with Hello
// and then carries requests and replies. After Attach, it carries the messages between an
// application and its group instead. See proto/client.proto.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/base/loop.h"
#include "common/net/key_file.h"
#include "common/net/listener.h"
#include "common/net/stream.h"
#include "daemon/network/quotas.h"
#include "proto/client.pb.h"

namespace assent::net {

// The lowest and highest values of Hello.protocol that the daemon accepts.
constexpr uint32_t kMinClientProtocol = 8;
constexpr uint32_t kClientProtocol = 8;

// Identifies a session. IDs are never reused, and 0 is not a valid ID.
using SessionId = uint64_t;

struct ClientServerOptions {
    // The path of the Unix socket, or empty for no Unix socket.
    std::string path;
    // The group whose members may connect to the Unix socket, if that group exists.
    std::string unix_group = "assent";
    QuotaLimits quotas;
    // The local users that may use the reserved sessions.
    std::set<uid_t> trusted_users = {0, ::geteuid()};
    // The server stops reading from a session that has this many pending requests.
    size_t max_requests = 4096;
    // The server stops reading from a session when its pending requests total this many bytes.
    size_t max_request_bytes = 8u << 20;
    // The maximum size in bytes of a frame from a client or an application.
    size_t max_frame = (2u << 20) + (64u << 10);
    // The maximum size of a session's output queue. A session that exceeds it is closed.
    size_t max_reply_bytes = 128u << 20;
    // The server defers a session's requests when its queued and expected replies total this many
    // bytes.
    size_t reply_pause_bytes = 4u << 20;
    // The maximum number of frames that are processed from one session before the next session is
    // served.
    size_t frames_per_turn = 64;
    // The maximum number of frames, from all sessions, that one batch of the loop processes.
    size_t frames_per_batch = 1024;
    // The maximum time that one batch of the loop spends on client frames.
    int64_t max_batch_duration_us = 1'000;
    int64_t hello_timeout_us = 5'000'000;
    // A session is closed if the client reads none of its queued replies for this duration.
    int64_t stall_timeout_us = 30'000'000;
};

struct SessionInfo {
    SessionId id = 0;
    // True for a session on the Unix socket. The kernel then provides pid, uid and groups.
    bool local = false;
    pid_t pid = 0;
    uid_t uid = uid_t(-1);
    // The primary and supplementary groups of the client process.
    std::vector<gid_t> groups = {};
    // The identity of the client's key, if the session uses TLS.
    std::string identity;
    // The name under which quotas are accounted: "uid 1000" or the client's IP address.
    std::string user;
    // Whether the user may use the reserved sessions.
    bool trusted = false;
    // The client in human-readable form, such as "uid 1000, pid 4711" or a network address.
    std::string peer_description;
    // The program name that the client sent in its Hello.
    std::string program;
    // The client's network address, if the session uses TLS.
    std::string address{};
    // The time at which the session was accepted (CLOCK_MONOTONIC_RAW).
    int64_t accepted_at_us = 0;
    // See Hello.pid.
    uint32_t reported_pid = 0;
};

// Not thread-safe; use it only on the loop's thread. The owner must call flush() at the end of
// every batch, after all code that may queue replies.
class ClientServer {
  public:
    struct Handlers {
        // Fills in the reply to a Hello. Any code other than DONE rejects the session.
        std::function<void(const SessionInfo&, const pb::Hello&, pb::HelloReply&)> on_hello;
        // Handles a request of a known type. It must call reply() exactly once, now or later.
        std::function<void(const SessionInfo&, pb::Request&&)> on_request;
        // Called when an established session has closed. Its pending requests need no reply.
        std::function<void(SessionId)> on_closed;
        // Fills in the reply to an Attach. Any code other than DONE closes the session. DONE turns
        // it into an application session, and on_attached is called once the reply is queued.
        // Optional. If it is not set, every Attach is rejected.
        std::function<void(const SessionInfo&, const pb::Attach&, pb::AttachReply&)> on_attach;
        std::function<void(SessionId)> on_attached;
        std::function<void(SessionId, const pb::FromApplication&)> on_application;
        // Handles a frame that continues a pending request, such as WatchAck or SnapshotChunk. The
        // server drops such a frame if the request is not pending.
        std::function<void(SessionId, const pb::ClientFrame&)> on_continuation;
        // Optional. Returns whether a request is urgent. An urgent request has a small reply, so it
        // may overtake requests of its session that are waiting for reply buffer space.
        std::function<bool(const pb::Request&)> is_urgent;
    };

    // Throws Failure if it cannot listen on the Unix socket.
    ClientServer(Loop& loop, ClientServerOptions options, Handlers handlers);
    ~ClientServer();

    // Replaces the set of TCP addresses on which the server listens. Port 0 lets the kernel choose.
    // If an address cannot be bound, returns the error and still listens on the other addresses;
    // the caller may retry.
    Result<void> listen(const std::vector<Address>& addresses);
    // Requires TCP clients to authenticate with one of `keys`, or with nothing if `keys` is not
    // set. Closes the sessions that no longer meet that requirement.
    void set_keys(const std::optional<std::vector<TlsKey>>& keys);
    // Opens the Unix socket to all local users, or restricts it to its owner and group.
    void set_world_accessible(bool is_world_accessible);
    uint16_t tcp_port() const {
        return tcp_endpoints_.empty() ? 0 : tcp_endpoints_.front().listener->port();
    }

    // Queues the reply to the request that has the same ID. Returns false if the session is closed
    // or the request is not pending.
    bool reply(SessionId session, const pb::Reply& reply);
    // Queues a message for an application. Returns false if the session is closed or its queue is
    // full.
    bool send(SessionId session, pb::ToApplication&& message);
    // Queues an intermediate frame for a pending request. Returns false if the session is closed,
    // its queue is full, or the request is not pending.
    bool send(SessionId session, uint64_t request, const pb::ServerFrame& frame);
    // Queues a watch event for a pending request without copying it. `watched` is a serialized
    // pb::Watched that is complete except for the request ID. Returns false if the event was not
    // queued.
    bool send(SessionId session, uint64_t request,
              const std::shared_ptr<const std::string>& watched);
    // Passes a descriptor to a local session along with the next output. Does nothing if the
    // session is closed.
    void send_descriptor(SessionId session, Fd descriptor);
    // Returns the number of bytes in the session's output queue.
    size_t queued_bytes(SessionId session) const;
    // Writes the queued output, so that the replies of one batch are sent together.
    void flush();
    // Sends the queued output and the reason to the client, then closes the session. Calls
    // on_closed before it returns.
    void close(SessionId session, pb::Code code, const std::string& reason, uint32_t cause = 0);
    // Calls close() for every session that matches `predicate`.
    void close_if(const std::function<bool(const SessionInfo&)>& predicate, pb::Code code,
                  const std::string& reason, uint32_t cause = 0);

    // Allows the user to use the reserved sessions.
    void trust(uid_t uid) { options_.trusted_users.insert(uid); }

    const SessionInfo* find(SessionId session) const;
    // Returns the established sessions, oldest first. The pointers are valid until the caller
    // returns to the loop.
    std::vector<const SessionInfo*> established_sessions() const;
    // Returns when and from where each key was last used, by identity.
    std::map<std::string, KeyUse> key_uses() const {
        return keys_ ? keys_->uses() : std::map<std::string, KeyUse>();
    }
    size_t sessions() const { return sessions_.size(); }

  private:
    struct Session;
    struct RequestClass;
    // The stream of a closed session that is still sending its final frames.
    struct ClosingStream {
        std::shared_ptr<Stream> stream;
        int64_t since_us = 0;
    };

    void accept(Fd socket, const std::optional<Address>& from);
    void handle_frame(SessionId id, std::string_view frame);
    void handle_hello(Session& session, const pb::Hello& hello);
    void handle_request(Session& session, pb::Request&& request, size_t bytes);
    void dispatch_request(Session& session, pb::Request&& request);
    void dispatch_deferred_requests(SessionId id);
    bool has_room_for_reply(const Session& session, const RequestClass& request_class) const;
    void handle_attach(Session& session, const pb::Attach& request);
    bool finish_send(Session& session, bool is_queued, bool is_urgent = true);
    void flush(SessionId id);
    void flush_watch_events();
    void handle_client_frame(Session& session, const pb::ClientFrame& frame);
    void refuse(Session& session, pb::Code code, const std::string& reason, uint32_t cause = 0);
    void close_gracefully(Session& session);
    void abort_session(SessionId id, const std::string& reason);
    std::unique_ptr<Session> remove_session(SessionId id);
    void defer(std::function<void()> fn);
    void schedule_session(Session& session);
    void serve_sessions();
    void update_flow_control(Session& session);
    void send_keepalive(Session& session, int64_t now_us);
    void recheck_throttled_sessions();
    bool close_largest_session();
    void mark_dirty(Session& session);
    void evict_stalled_handshakes();
    bool needs_key(const std::optional<Address>& from) const { return from && keys_; }
    void enqueue_connection(Fd socket, const std::optional<Address>& from);
    void schedule_admission();
    void admit_connections();
    void log_refused(const SessionInfo& client, const std::string& reason);
    void tick();

    Loop& loop_;
    ClientServerOptions options_;
    Handlers handlers_;
    StreamLimits limits_;
    SessionId last_session_id_ = 0;
    std::unordered_map<SessionId, std::unique_ptr<Session>> sessions_;
    // The sessions that have output to flush.
    std::vector<SessionId> dirty_sessions_;
    // The sessions that have watch events to flush.
    std::deque<SessionId> watch_sessions_;
    // The TLS sessions that have not sent a Hello yet.
    std::set<SessionId> unauthenticated_sessions_;
    struct PendingConnection {
        Fd socket;
        std::optional<Address> from;
    };
    // The connections that are waiting for admission, by local user or remote host.
    std::map<std::string, std::deque<PendingConnection>> admission_queues_;
    // The total number of connections in `admission_queues_`.
    size_t pending_connection_count_ = 0;
    std::string last_admitted_user_;
    DeferredCall admission_{loop_, [this] { admit_connections(); }};
    // The time at which a refused connection was last logged.
    int64_t last_refusal_log_us_ = 0;
    Quotas quotas_;
    FairScheduler scheduler_;
    // The sessions that are waiting for quota to become available.
    std::set<SessionId> throttled_sessions_;
    // Whether a call of serve_sessions() is scheduled.
    bool is_serving_scheduled_ = false;
    Lifetime lifetime_;
    std::map<SessionId, ClosingStream> closing_streams_;
    std::unique_ptr<Listener> unix_listener_;
    struct TcpEndpoint {
        Address address;
        std::unique_ptr<Listener> listener;
    };
    std::vector<TcpEndpoint> tcp_endpoints_;
    // The keys of TCP clients, or null if TCP clients need no key.
    std::shared_ptr<KeyTable> keys_;
    Loop::TimerId tick_timer_ = 0;
    // Watch events are not flushed while this timer is running.
    Loop::TimerId watch_flush_timer_ = 0;
};

}  // namespace assent::net
