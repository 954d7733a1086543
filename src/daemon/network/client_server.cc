// Admission, authentication and termination of client sessions. client_traffic.cc handles the
// requests and replies.
#include "daemon/network/client_server.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/ticks.h"
#include "common/net/tcp.h"
#include "common/status/causes.h"
#include "daemon/network/client_session.h"

namespace assent::net {

namespace {

constexpr int64_t kTickIntervalUs = 500'000;
constexpr int64_t kCloseTimeoutUs = 2'000'000;
constexpr int64_t kKeepaliveIntervalUs = 2'000'000;
constexpr int64_t kRefusalLogIntervalUs = 60'000'000;
// The request ID of an unsolicited keepalive reply. Clients use IDs from this value upward only for
// Ping requests.
constexpr uint64_t kKeepaliveReplyId = uint64_t(1) << 63;
constexpr size_t kMaxProgramNameBytes = 64;
constexpr size_t kMaxClosingStreams = 64;
// The maximum number of concurrent TLS handshakes. A higher limit would only make each handshake
// slower.
constexpr size_t kMaxConcurrentHandshakes = 128;
// When handshake slots are scarce, a connection is evicted if it sends nothing for this long.
constexpr int64_t kFirstByteTimeoutUs = 200'000;
constexpr int64_t kHandshakeTimeoutUs = 2'000'000;
// The maximum number of connections that can wait for admission. If it is exceeded, one connection
// of the user with the longest queue is closed.
constexpr size_t kMaxPendingConnections = 4'096;
// The maximum number of connections admitted in one batch of the loop.
constexpr size_t kAdmissionsPerBatch = 16;

// Returns the groups that the peer of a Unix socket had when it connected.
std::vector<gid_t> get_peer_groups(int fd, gid_t primary_group) {
    std::vector<gid_t> groups(64);
    for (;;) {
        auto size = socklen_t(groups.size() * sizeof(gid_t));
        const int result = ::getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, groups.data(), &size);
        groups.resize(result == 0 || errno == ERANGE ? size / sizeof(gid_t) : 0);
        if (result == 0 || errno != ERANGE) break;
    }
    groups.push_back(primary_group);
    return groups;
}

// Returns the credentials of the peer of a Unix socket, as reported by the kernel.
ucred get_peer_credentials(int fd) {
    ucred peer{0, uid_t(-1), gid_t(-1)};
    socklen_t size = sizeof peer;
    (void)::getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size);
    return peer;
}

// Returns the name under which a client's quotas are accounted (SessionInfo::user).
std::string user_of(const Address& from) { return from.with_port(0).text(); }
std::string user_of(const ucred& peer) { return fmt::format("uid {}", peer.uid); }

SessionInfo describe(SessionId id, int fd, const std::optional<Address>& from) {
    SessionInfo info;
    info.id = id;
    if (from) {
        info.peer_description = from->text();
        info.user = user_of(*from);
        return info;
    }
    info.local = true;
    const ucred peer = get_peer_credentials(fd);
    info.pid = peer.pid;
    info.uid = peer.uid;
    if (peer.uid != uid_t(-1)) info.groups = get_peer_groups(fd, peer.gid);
    info.user = user_of(peer);
    info.peer_description = fmt::format("{}, pid {}", info.user, info.pid);
    return info;
}

}  // namespace

ClientServer::ClientServer(Loop& loop, ClientServerOptions options, Handlers handlers)
    : loop_(loop), options_(std::move(options)),
      handlers_(std::move(handlers)), limits_{.frame = options_.max_frame,
                                              .queue = options_.max_reply_bytes},
      quotas_(options_.quotas) {
    if (!options_.path.empty())
        unix_listener_ =
            std::make_unique<Listener>(loop_, options_.path, options_.unix_group,
                                       [this](Fd socket, const Address&) {
                                           enqueue_connection(std::move(socket), std::nullopt);
                                       });
    tick_timer_ = loop_.timer_once(until_next_tick_us(kTickIntervalUs), [this] { tick(); });
}

ClientServer::~ClientServer() {
    loop_.cancel(tick_timer_);
    loop_.cancel(watch_flush_timer_);
    for (auto& [id, session] : sessions_) session->stream->close();
    for (auto& [id, closing] : closing_streams_) closing.stream->close();
}

Result<void> ClientServer::listen(const std::vector<Address>& addresses) {
    std::erase_if(tcp_endpoints_, [&](const TcpEndpoint& endpoint) {
        return !std::ranges::contains(addresses, endpoint.address);
    });
    Result<void> result;
    for (const Address& address : addresses) {
        if (std::ranges::contains(tcp_endpoints_, address, &TcpEndpoint::address)) continue;
        try {
            tcp_endpoints_.push_back(
                {address,
                 std::make_unique<Listener>(loop_, address, [this](Fd socket, const Address& from) {
                     tune_tcp(socket.get());
                     enqueue_connection(std::move(socket), from);
                 })});
        } catch (const Failure& failure) {
            result = Error{failure.what()};
        }
    }
    return result;
}

// Queues a new connection for admission. Users and remote hosts take turns, so that a client that
// floods the server or stalls its handshakes does not delay the others.
void ClientServer::enqueue_connection(Fd socket, const std::optional<Address>& from) {
    std::deque<PendingConnection>& user_queue =
        admission_queues_[from ? user_of(*from) : user_of(get_peer_credentials(socket.get()))];
    user_queue.push_back({std::move(socket), from});
    if (++pending_connection_count_ > kMaxPendingConnections) {
        const auto get_length = [](const auto& item) { return item.second.size(); };
        const auto longest_queue = std::ranges::max_element(admission_queues_, {}, get_length);
        // Removing the entry closes the connection. The client will retry.
        longest_queue->second.pop_back();
        if (longest_queue->second.empty()) admission_queues_.erase(longest_queue);
        --pending_connection_count_;
    }
    schedule_admission();
}

void ClientServer::schedule_admission() {
    if (pending_connection_count_ > 0) admission_.schedule();
}

void ClientServer::admit_connections() {
    evict_stalled_handshakes();
    const auto is_eligible = [this](const auto& user) {
        return !needs_key(user.second.front().from) ||
               unauthenticated_sessions_.size() < kMaxConcurrentHandshakes;
    };
    for (size_t n = 0; n < kAdmissionsPerBatch; ++n) {
        auto next = std::find_if(admission_queues_.upper_bound(last_admitted_user_),
                                 admission_queues_.end(), is_eligible);
        if (next == admission_queues_.end())
            next = std::ranges::find_if(admission_queues_, is_eligible);
        // If no connection is eligible, admission resumes when a handshake completes or is evicted.
        if (next == admission_queues_.end()) return;
        last_admitted_user_ = next->first;
        PendingConnection pending = std::move(next->second.front());
        next->second.pop_front();
        if (next->second.empty()) admission_queues_.erase(next);
        --pending_connection_count_;
        char byte;
        // Skip a connection that the client has already closed.
        if (::recv(pending.socket.get(), &byte, 1, MSG_PEEK | MSG_DONTWAIT) != 0)
            accept(std::move(pending.socket), pending.from);
    }
    schedule_admission();
}

void ClientServer::accept(Fd socket, const std::optional<Address>& from) {
    const SessionId id = ++last_session_id_;
    auto session = std::make_unique<Session>();
    session->info = describe(id, socket.get(), from);
    session->info.trusted =
        session->info.local && options_.trusted_users.contains(session->info.uid);
    const Result<void> admitted =
        quotas_.check_new_session(session->info.user, session->info.trusted);
    const bool uses_tls = needs_key(from);
    if (uses_tls && !admitted) return log_refused(session->info, admitted.error());
    session->info.accepted_at_us = session->last_progress_us = raw_now_us();
    session->stream = Stream::open(
        loop_, std::move(socket), Priority::low, limits_,
        [this, id](std::string_view frame) { handle_frame(id, frame); },
        [this, id](const std::string& reason) { abort_session(id, reason); });
    const auto find = [keys = keys_](const std::string& identity) -> std::optional<std::string> {
        const std::string* secret = keys->secret_of(identity);
        return secret ? std::optional(*secret) : std::nullopt;
    };
    if (uses_tls && !session->stream->start_tls(find)) return;
    session->stream->on_broken([this, id] {
        close(id, pb::BAD_REQUEST,
              fmt::format("received a frame that exceeds the limit of {} bytes; the peer might not "
                          "be an assent client",
                          options_.max_frame));
    });
    session->stream->on_input([this, id] {
        if (const auto it = sessions_.find(id); it != sessions_.end())
            schedule_session(*it->second);
    });
    session->stream->on_output([this, id] {
        if (const auto it = sessions_.find(id); it != sessions_.end())
            update_flow_control(*it->second);
    });
    session->user = &quotas_.add_session(session->info.user);
    if (uses_tls) unauthenticated_sessions_.insert(id);
    Session& new_session = *(sessions_[id] = std::move(session));
    if (!admitted) refuse(new_session, pb::BUSY, admitted.error(), ASSENT_CAUSE_OVERLOADED);
}

// Closes stalled handshakes while all handshake slots are in use. Slots become scarce when a node
// fails and all its clients reconnect at once.
void ClientServer::evict_stalled_handshakes() {
    const int64_t now = raw_now_us();
    const auto is_stalled = [&](SessionId id) {
        const Session& session = *sessions_.at(id);
        return now - session.last_progress_us >
               (session.stream->has_received_input() ? kHandshakeTimeoutUs : kFirstByteTimeoutUs);
    };
    while (unauthenticated_sessions_.size() >= kMaxConcurrentHandshakes) {
        const auto found = std::ranges::find_if(unauthenticated_sessions_, is_stalled);
        if (found == unauthenticated_sessions_.end()) return;
        abort_session(*found, "the handshake stalled while other clients were waiting");
    }
}

// Logs that a client was refused. The client itself cannot be notified, because that would require
// a TLS handshake.
void ClientServer::log_refused(const SessionInfo& client, const std::string& reason) {
    const int64_t now = raw_now_us();
    if (last_refusal_log_us_ && now - last_refusal_log_us_ < kRefusalLogIntervalUs) return;
    last_refusal_log_us_ = now;
    ASSENT_WARNING(
        "closed the connection from {} without a reply: {} (further refusals are not logged for "
        "one minute)",
        client.peer_description, reason);
}

// Removes a session from the server and releases its quota.
std::unique_ptr<ClientServer::Session> ClientServer::remove_session(SessionId id) {
    auto session = std::move(sessions_.extract(id).mapped());
    quotas_.remove_session(*session->user, session->usage);
    if (unauthenticated_sessions_.erase(id)) schedule_admission();
    throttled_sessions_.erase(id);
    return session;
}

void ClientServer::defer(std::function<void()> fn) { loop_.defer(lifetime_.wrap(std::move(fn))); }

const SessionInfo* ClientServer::find(SessionId id) const {
    const auto it = sessions_.find(id);
    return it == sessions_.end() ? nullptr : &it->second->info;
}

void ClientServer::handle_attach(Session& session, const pb::Attach& request) {
    pb::AttachReply reply;
    if (!session.info.local || !handlers_.on_attach) {
        reply.set_code(pb::NOT_PERMITTED);
        reply.set_reason("an application can attach only over the Unix socket");
    } else if (!session.requests.empty()) {
        reply.set_code(pb::BAD_REQUEST);
        reply.set_reason(
            "cannot attach while the session has pending requests; use a separate session for the "
            "application");
    } else {
        handlers_.on_attach(session.info, request, reply);
    }
    const bool refused = reply.code() != pb::DONE;
    const SessionId id = session.info.id;
    session.stream->push_message(pb::ServerFrame::kAttachFieldNumber, reply);
    if (refused) return close_gracefully(session);
    session.is_application = true;
    mark_dirty(session);
    handlers_.on_attached(id);
}

void ClientServer::handle_hello(Session& session, const pb::Hello& hello) {
    if (hello.protocol() < kMinClientProtocol || hello.protocol() > kClientProtocol)
        return refuse(
            session, pb::BAD_REQUEST,
            fmt::format("unsupported client protocol {}: this daemon supports protocols {} to {}. "
                        "Install the same version of assent for the client and the daemon",
                        hello.protocol(), kMinClientProtocol, kClientProtocol));
    session.info.program = hello.program().substr(0, kMaxProgramNameBytes);
    session.info.reported_pid = hello.pid();
    session.info.identity = session.stream->identity();
    if (!session.info.local && keys_)
        session.key_generation = keys_->generation_of(session.info.identity);
    if (!session.info.local && keys_ && !session.key_generation)
        return refuse(session, pb::NOT_PERMITTED, "this port requires a key",
                      ASSENT_CAUSE_KEY_NOT_ACCEPTED);
    if (!session.info.identity.empty()) {
        session.info.address = std::exchange(session.info.peer_description,
                                             fmt::format("{} at {}", session.info.identity,
                                                         session.info.peer_description));
        if (keys_)
            keys_->record_use(session.info.identity,
                              {session.info.accepted_at_us, session.info.address});
    }
    pb::HelloReply reply;
    reply.set_protocol(hello.protocol());
    handlers_.on_hello(session.info, hello, reply);
    if (reply.code() != pb::DONE)
        return refuse(session, reply.code(), reply.reason(), reply.cause());
    session.is_established = true;
    if (unauthenticated_sessions_.erase(session.info.id)) schedule_admission();
    session.stream->push_message(pb::ServerFrame::kHelloFieldNumber, reply);
    mark_dirty(session);
}

void ClientServer::close(SessionId id, pb::Code code, const std::string& reason, uint32_t cause) {
    const auto it = sessions_.find(id);
    if (it != sessions_.end()) refuse(*it->second, code, reason, cause);
}

std::vector<const SessionInfo*> ClientServer::established_sessions() const {
    std::vector<const SessionInfo*> infos;
    for (const auto& [id, session] : sessions_) {
        if (session->is_established) infos.push_back(&session->info);
    }
    std::ranges::sort(infos, {}, &SessionInfo::id);
    return infos;
}

void ClientServer::close_if(const std::function<bool(const SessionInfo&)>& predicate, pb::Code code,
                            const std::string& reason, uint32_t cause) {
    std::vector<SessionId> ids;
    for (const auto& [id, session] : sessions_)
        if (predicate(session->info)) ids.push_back(id);
    for (const SessionId id : ids) close(id, code, reason, cause);
}

void ClientServer::refuse(Session& session, pb::Code code, const std::string& reason,
                          uint32_t cause) {
    // Log only at debug level, because the client receives the reason and could otherwise flood the
    // log.
    ASSENT_DEBUG("closing the session with {} ({}): {}", session.info.program,
                 session.info.peer_description, reason);
    if (session.is_application) {
        pb::ToApplication message;
        message.mutable_detach()->set_code(code);
        message.mutable_detach()->set_reason(reason);
        session.stream->push_message(pb::ServerFrame::kApplicationFieldNumber, message);
    } else if (session.is_established) {
        pb::Reply reply;
        reply.set_code(code);
        reply.set_cause(cause);
        reply.set_reason(reason);
        session.stream->push_message(pb::ServerFrame::kReplyFieldNumber, reply);
    } else {
        pb::HelloReply reply;
        reply.set_code(code);
        reply.set_cause(cause);
        reply.set_reason(reason);
        session.stream->push_message(pb::ServerFrame::kHelloFieldNumber, reply);
    }
    close_gracefully(session);
}

// Removes a session, but keeps its stream open briefly so that the queued frames can be sent.
void ClientServer::close_gracefully(Session& session) {
    const SessionId id = session.info.id;
    const bool was_established = session.is_established;
    const std::shared_ptr<Stream> stream = session.stream;
    remove_session(id);
    if (closing_streams_.size() < kMaxClosingStreams) {
        closing_streams_[id] = {stream, raw_now_us()};
        stream->finish();
    } else {
        stream->flush();
        stream->close();
    }
    if (was_established) handlers_.on_closed(id);
}

void ClientServer::abort_session(SessionId id, const std::string& reason) {
    closing_streams_.erase(id);
    const auto it = sessions_.find(id);
    if (it == sessions_.end()) return;
    ASSENT_DEBUG("the session with {} ({}) ended: {}", it->second->info.program,
                 it->second->info.peer_description, reason);
    const bool was_established = it->second->is_established;
    if (unauthenticated_sessions_.contains(id))
        log_refused(it->second->info, fmt::format("the client did not authenticate: {}", reason));
    it->second->stream->close();
    remove_session(id);
    if (was_established) handlers_.on_closed(id);
}

// Sends an unsolicited Ping reply to a paused session. The server does not read that session's
// Pings, so the client would otherwise conclude that the daemon has hung.
void ClientServer::send_keepalive(Session& session, int64_t now_us) {
    if (now_us - session.last_keepalive_us < kKeepaliveIntervalUs) return;
    session.last_keepalive_us = now_us;
    pb::Reply reply;
    reply.set_id(kKeepaliveReplyId);
    session.stream->push_message(pb::ServerFrame::kReplyFieldNumber, reply);
    mark_dirty(session);
}

void ClientServer::set_keys(const std::optional<std::vector<TlsKey>>& keys) {
    if (!keys) return keys_.reset();
    // A session that is still in its handshake has looked up its secret in the previous table.
    const bool has_changed = !keys_ || keys_->would_revoke(*keys);
    if (!keys_) keys_ = std::make_shared<KeyTable>();
    keys_->replace(*keys);
    const auto is_revoked = [&](const SessionInfo& info) {
        const Session& session = *sessions_.at(info.id);
        if (info.local) return false;
        if (!session.is_established) return has_changed;
        return !session.key_generation ||
               keys_->generation_of(info.identity) != session.key_generation;
    };
    close_if(is_revoked, pb::NOT_PERMITTED, "the client's key was revoked",
             ASSENT_CAUSE_KEY_NOT_ACCEPTED);
}

void ClientServer::set_world_accessible(bool is_world_accessible) {
    if (unix_listener_) unix_listener_->set_world_accessible(is_world_accessible);
}

void ClientServer::tick() {
    const int64_t now = raw_now_us();
    std::vector<std::pair<SessionId, const char*>> timed_out;
    for (auto& [id, session] : sessions_) {
        const OutQueue& out = session->stream->out();
        if (!session->is_established) {
            if (now - session->last_progress_us > options_.hello_timeout_us)
                timed_out.emplace_back(id, "timed out waiting for the client's Hello message");
        } else if (session->is_application || out.empty() ||
                   out.written() != session->written_bytes) {
            session->written_bytes = out.written();
            session->last_progress_us = now;
        } else if (now - session->last_progress_us > options_.stall_timeout_us) {
            timed_out.emplace_back(id, "the client is not reading its replies");
        }
        if (session->is_established && session->is_paused && out.empty())
            send_keepalive(*session, now);
    }
    for (const auto& [id, reason] : timed_out) close(id, pb::TIMED_OUT, reason);
    schedule_admission();
    recheck_throttled_sessions();
    std::erase_if(closing_streams_, [&](auto& item) {
        if (now - item.second.since_us <= kCloseTimeoutUs) return false;
        item.second.stream->close();
        return true;
    });
    tick_timer_ = loop_.timer_once(until_next_tick_us(kTickIntervalUs), [this] { tick(); });
}

}  // namespace assent::net
