#include "client/libassent/daemon_session.h"

#include <fmt/format.h>
#include <sys/epoll.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <random>
#include <utility>

#include "client/libassent/addresses.h"
#include "common/codec/scan.h"
#include "common/net/tcp.h"
#include "common/net/tls.h"
#include "common/status/causes.h"

namespace assent::lib {

namespace {

using std::chrono::milliseconds;

constexpr uint32_t kProtocolVersion = 8;
constexpr size_t kMaxFrameBytes = 128u << 20;
// Effectively unlimited, because the owners of the session limit what they queue.
constexpr size_t kMaxQueuedBytes = size_t(1) << 40;
constexpr size_t kMaxBytesPerPass = 4u << 20;
// Frames up to this size are copied into the output queue; larger ones are moved.
constexpr size_t kMaxCopiedFrameBytes = 4u << 10;
constexpr milliseconds kInitialBackoff{20};
constexpr milliseconds kMaxBackoff{1'000};
constexpr milliseconds kHandshakeTimeout{5'000};
// The maximum timeout of the first attempt if there are other addresses to try.
constexpr milliseconds kFirstHandshakeTimeout{2'000};
constexpr milliseconds kResolverPollInterval{20};
// The period of silence after which a ping is sent.
constexpr std::chrono::seconds kIdleTime{5};
// The time that the daemon has to respond to a ping.
constexpr std::chrono::seconds kPingTimeout{5};
// This bit marks the request IDs of pings. Other requests are numbered from 1.
constexpr uint64_t kPingIdBit = uint64_t(1) << 63;

milliseconds random_duration(milliseconds minimum, milliseconds maximum) {
    static thread_local std::minstd_rand random{std::random_device{}()};
    return milliseconds(std::uniform_int_distribution(minimum.count(), maximum.count())(random));
}

std::string address_bytes(const SocketAddress& a) {
    return {reinterpret_cast<const char*>(&a.bytes), a.size};
}

std::string describe_unreachable(const std::string& endpoint, const std::string& error) {
    return fmt::format("cannot reach the daemon at {}: {}; check that assentd is running", endpoint,
                       error);
}

}  // namespace

DaemonSession::DaemonSession(Reactor& reactor, const std::string& address_list, std::string group,
                             std::string program, Hooks hooks)
    : reactor_(reactor), endpoints_(split_addresses(address_list)), group_(std::move(group)),
      program_(std::move(program)), hooks_(std::move(hooks)), in_(kMaxFrameBytes),
      out_(kMaxQueuedBytes) {
    // An empty endpoint makes start_attempt() report that no address was given.
    if (endpoints_.empty()) endpoints_.emplace_back();
}

DaemonSession::~DaemonSession() { stop(); }

void DaemonSession::start(Time now, Time deadline) {
    if (is_started_) return;
    is_started_ = true;
    const auto time_per_endpoint =
        std::chrono::duration_cast<milliseconds>(deadline - now) / int(endpoints_.size());
    first_timeout_ = endpoints_.size() > 1
                         ? std::clamp(time_per_endpoint, milliseconds(1), kFirstHandshakeTimeout)
                         : kHandshakeTimeout;
    begin_round();
    start_attempt(now);
}

void DaemonSession::stop() {
    is_started_ = false;
    if (socket_) reactor_.remove(socket_.get());
    socket_.reset();
    connector_.reset();
    state_ = State::idle;
    failed_ = false;
    next_tick_ = kNever;
}

void DaemonSession::abandon() {
    (void)socket_.release();
    if (connector_) connector_->abandon();
    stop();
}

// ---- Connecting

// Starts a round in which each endpoint is tried once before the next backoff delay.
void DaemonSession::begin_round() {
    backoff_ = kInitialBackoff;
    untried_endpoints_ = endpoints_.size() - 1;
    // The timeout is randomized so that clients waiting for the same daemon do not all move to the
    // next address at the same time.
    timeout_ = endpoints_.size() > 1 ? random_duration(first_timeout_ / 2, first_timeout_)
                                     : first_timeout_;
}

void DaemonSession::start_attempt(Time now) {
    started_at_ = now;
    next_tick_ = now + timeout_;
    state_ = State::connecting;
    if (const Result<void> valid = validate_address(current_endpoint()); !valid)
        return fail(pb::USAGE, valid.error());
    if (is_path(current_endpoint())) {
        sockaddr_un address{};
        address.sun_family = AF_UNIX;
        current_endpoint().copy(address.sun_path, sizeof address.sun_path - 1);
        if (open_socket(reinterpret_cast<const sockaddr*>(&address), sizeof address))
            start_handshake();
        return;
    }
    if (!addresses_.empty()) return connect(now);
    state_ = State::resolving;
    resolver_ = std::make_unique<net::Resolver>();
    resolver_->start(current_endpoint());
    // A numeric address is resolved immediately.
    next_tick_ = resolver_->is_busy() ? now + kResolverPollInterval : now;
}

void DaemonSession::connect(Time now) {
    started_at_ = now;
    next_tick_ = now + timeout_;
    state_ = State::connecting;
    if (addresses_.size() > 1) {
        connector_ =
            std::make_unique<HappyEyeballsConnector>(reactor_, addresses_, uses_small_segments_,
                                                     [this] { handle_connector_result(); });
        return advance_connector(now);
    }
    const SocketAddress& address = addresses_.front();
    if (open_socket(reinterpret_cast<const sockaddr*>(&address.bytes), address.size))
        start_handshake();
}

void DaemonSession::fail_over(pb::Code code, const std::string& reason) {
    if (!addresses_.empty()) abandoned_addresses_.push_back(address_bytes(addresses_.front()));
    is_failing_over_ = true;
    fail(code, reason);
}

void DaemonSession::connect_to_remaining(Time now) {
    resolved_count_ = addresses_.size();
    const auto was_abandoned = [this](const SocketAddress& a) {
        return std::ranges::contains(abandoned_addresses_, address_bytes(a));
    };
    if (std::all_of(addresses_.begin(), addresses_.end(), was_abandoned))
        abandoned_addresses_.clear();
    std::erase_if(addresses_, was_abandoned);
    connect(now);
}

void DaemonSession::advance_connector(Time now) {
    const Time next_start = connector_->advance(now);
    if (!failed_) next_tick_ = std::min(next_start, started_at_ + timeout_);
}

// Uses the connection that succeeded first. The other addresses are kept in case its peer turns out
// not to be assentd.
void DaemonSession::handle_connector_result() {
    next_tick_ = started_at_ + timeout_;
    Fd socket = connector_->take_socket();
    if (!socket) {
        addresses_.clear();
        return fail(pb::NOT_REACHABLE,
                    describe_unreachable(current_endpoint(), connector_->error()));
    }
    std::swap(addresses_.front(), addresses_[connector_->winner()]);
    if (adopt_socket(std::move(socket))) start_handshake();
}

bool DaemonSession::adopt_socket(Fd socket) {
    socket_ = std::move(socket);
    in_ = net::FrameReader(kMaxFrameBytes);
    out_ = net::OutQueue(kMaxQueuedBytes);
    channel_ = std::make_unique<net::PlainSocket>(socket_.get());
    paused_ = is_write_blocked_ = false;
    epoll_events_ = EPOLLIN | EPOLLOUT;
    if (socket_ && reactor_.add(socket_.get(), epoll_events_, *this)) return true;
    fail(pb::NOT_REACHABLE, fmt::format("cannot open a socket: {}", std::strerror(errno)));
    return false;
}

// Returns true if the connection was established immediately, and false if it is in progress or has
// failed.
bool DaemonSession::open_socket(const sockaddr* address, socklen_t size) {
    if (!adopt_socket(
            Fd(::socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0))))
        return false;
    if (uses_small_segments_ && address->sa_family != AF_UNIX)
        net::use_small_segments(socket_.get());
    if (::connect(socket_.get(), address, size) == 0) return true;
    if (errno == EINPROGRESS) return false;
    if (errno == EAGAIN)
        fail(pb::TIMED_OUT, fmt::format("the connection backlog of the daemon at {} is full; the "
                                        "daemon may be hung or still starting",
                                        current_endpoint()));
    else if (errno == EACCES || errno == EPERM)
        fail(pb::NOT_PERMITTED,
             fmt::format("no permission to connect to {}: run as root, join the 'assent' group, or "
                         "grant access as described in assent.conf(5)",
                         current_endpoint()));
    else
        fail(pb::NOT_REACHABLE, describe_unreachable(current_endpoint(), std::strerror(errno)));
    return false;
}

void DaemonSession::start_handshake() {
    if (!is_path(current_endpoint())) {
        net::tune_tcp(socket_.get(), kIdleTime + kPingTimeout);
        if (!key_path_.empty() && !begin_tls()) return;
    }
    state_ = State::handshaking;
    pb::ClientFrame frame;
    frame.mutable_hello()->set_protocol(kProtocolVersion);
    frame.mutable_hello()->set_program(program_);
    frame.mutable_hello()->set_group(group_);
    frame.mutable_hello()->set_pid(uint32_t(::getpid()));
    queue(frame);
    flush();
}

bool DaemonSession::begin_tls() {
    const Result<std::vector<net::TlsKey>> keys = net::read_keys(key_path_);
    if (!keys) {
        fail(pb::NOT_PERMITTED, ASSENT_CAUSE_KEY_NOT_ACCEPTED,
             fmt::format("no key for {}: {}", current_endpoint(), keys.error()));
        return false;
    }
    if (untried_keys_ == 0 || untried_keys_ > keys->size()) untried_keys_ = keys->size();
    try {
        channel_ =
            std::make_unique<net::Tls>(socket_.get(), (*keys)[keys->size() - untried_keys_--]);
    } catch (const Failure& failure) {
        fail(pb::OTHER_ERROR, failure.what());
        return false;
    }
    return true;
}

// Describes a lost connection. If a TCP connection is lost during the handshake, the description
// includes the likely causes, because the daemon does not send a reason at that stage.
std::string DaemonSession::describe_connection_loss(const std::string& cause) const {
    std::string text = "lost the connection to the daemon: " + cause;
    if (state_ != State::handshaking || is_path(current_endpoint())) return text;
    if (key_path_.empty())
        return text +
               "; if the daemon requires a key, provide a key file (ASSENT_KEY or "
               "/etc/assent/client.key)";
    return fmt::format(
        "{}; the daemon might not accept any key in {}, might have reached its session limit, or "
        "might not be using TLS",
        text, key_path_);
}

// ---- Sending and receiving

void DaemonSession::queue(const pb::ClientFrame& frame) {
    frame.SerializeToString(&encode_buffer_);
    if (encode_buffer_.size() <= kMaxCopiedFrameBytes)
        out_.push(encode_buffer_, std::string());
    else
        out_.push("", std::move(encode_buffer_));
}

void DaemonSession::push(const pb::ClientFrame& frame) {
    if (!up() || failed_) return;
    queue(frame);
    start_keepalive();
}

void DaemonSession::push(const pb::Request& request) {
    if (!up() || failed_) return;
    out_.push_message(pb::ClientFrame::kRequestFieldNumber, request);
    start_keepalive();
}

void DaemonSession::start_keepalive() {
    if (next_tick_ != kNever || !hooks_.waiting) return;
    reset_keepalive(Clock::now());
    next_tick_ = keepalive_at_;
}

void DaemonSession::reset_keepalive(Time now) {
    keepalive_at_ = now + kIdleTime;
    is_ping_sent_ = false;
}

void DaemonSession::flush() {
    if (!socket_ || failed_ || state_ < State::handshaking) return;
    const net::OutQueue::WriteResult output = out_.write_to(*channel_, kMaxBytesPerPass);
    const bool flushed = output != net::OutQueue::WriteResult::failed && channel_->flush();
    is_write_blocked_ = !flushed || output == net::OutQueue::WriteResult::more;
    if (output == net::OutQueue::WriteResult::failed || (!flushed && errno != EAGAIN)) {
        const std::string cause =
            channel_->last_error().empty() ? std::strerror(errno) : channel_->last_error();
        // If the daemon closed the connection, let the next read event report it, because the
        // daemon may have sent a reason.
        if (errno != EPIPE && errno != ECONNRESET)
            fail(pb::NOT_REACHABLE, describe_connection_loss(cause));
    }
    update_epoll_events();
}

void DaemonSession::update_epoll_events() {
    const bool wants_output = is_write_blocked_ && !channel_->is_waiting_for_input();
    const uint32_t events =
        (paused_ ? 0u : uint32_t(EPOLLIN)) | (wants_output ? uint32_t(EPOLLOUT) : 0u);
    if (events == epoll_events_) return;
    epoll_events_ = events;
    reactor_.modify(socket_.get(), epoll_events_, *this);
}

void DaemonSession::pause(bool paused) {
    if (paused == paused_ || !up() || failed_) return;
    paused_ = paused;
    update_epoll_events();
}

void DaemonSession::fail(pb::Code code, const std::string& reason, milliseconds pause) {
    if (failed_ || state_ == State::idle) return;
    failed_ = true;
    code_ = code;
    cause_ = 0;
    reason_ = reason;
    pause_ = pause;
    next_tick_ = Time::min();
    reactor_.wake_at(Clock::now());
}

void DaemonSession::fail(pb::Code code, uint32_t cause, const std::string& reason) {
    if (failed_ || state_ == State::idle) return;
    fail(code, reason);
    cause_ = cause;
}

void DaemonSession::ready(uint32_t events) {
    if (!socket_ || failed_) return;
    if (state_ == State::connecting) {
        int error = 0;
        socklen_t size = sizeof error;
        ::getsockopt(socket_.get(), SOL_SOCKET, SO_ERROR, &error, &size);
        if (error != 0)
            return fail(pb::NOT_REACHABLE,
                        describe_unreachable(current_endpoint(), std::strerror(error)));
        if (!(events & EPOLLOUT)) return;
        start_handshake();
    }
    if (events & EPOLLOUT) flush();
    if (events & EPOLLIN) reset_keepalive(Clock::now());
    if (events & EPOLLIN && state_ == State::handshaking)
        next_tick_ =
            started_at_ + kHandshakeTimeout;  // The daemon is responding, so allow the full time.
    if (events & (EPOLLIN | EPOLLHUP | EPOLLERR)) receive();
}

void DaemonSession::receive() {
    const bool was_waiting_for_input = channel_->is_waiting_for_input();
    // Loop because epoll does not report input that the TLS layer has already buffered.
    do process_input(in_.read_from(*channel_, kMaxBytesPerPass));
    while (!failed_ && state_ != State::idle && channel_->has_input());
    if (was_waiting_for_input && !failed_ && state_ != State::idle) flush();
}

void DaemonSession::process_input(net::FrameReader::ReadResult input) {
    std::string cause;
    if (input == net::FrameReader::ReadResult::ended) cause = "it closed the connection";
    if (input == net::FrameReader::ReadResult::failed)
        cause = channel_->last_error().empty() ? std::strerror(errno) : channel_->last_error();
    std::string_view bytes;
    while (!failed_ && state_ != State::idle && in_.next(bytes)) {
        // A reply is parsed into the message of the previous one, whose strings keep their memory.
        const auto reply = wire::find_sole_field(bytes, pb::ServerFrame::kReplyFieldNumber);
        if (reply ? !frame_.mutable_reply()->ParseFromArray(reply->data(), int(reply->size()))
                  : !frame_.ParseFromArray(bytes.data(), int(bytes.size())))
            fail(pb::NOT_REACHABLE,
                 fmt::format("the server at {} is not an assent daemon", current_endpoint()));
        else
            handle_frame(std::move(frame_), bytes.size());
        if (bytes.size() > kMaxCopiedFrameBytes) frame_.Clear();
    }
    if (in_.is_broken())
        fail(pb::NOT_REACHABLE,
             fmt::format("the server at {} is not an assent daemon", current_endpoint()));
    if (input != net::FrameReader::ReadResult::open)
        fail(pb::NOT_REACHABLE, describe_connection_loss(cause));
}

void DaemonSession::handle_frame(pb::ServerFrame&& frame, size_t bytes) {
    if (frame.has_hello() && state_ == State::handshaking) {
        if (frame.hello().code() != pb::DONE) {
            return fail(frame.hello().code(), frame.hello().cause(),
                        frame.hello().reason().empty()
                            ? "the daemon refused the session without giving a reason"
                            : frame.hello().reason());
        }
        state_ = State::up;
        started_at_ = Clock::now();
        next_tick_ = kNever;
        hooks_.up(frame.hello());
    } else if (frame.has_reply() && frame.reply().id() == 0) {
        fail(frame.reply().code() == pb::DONE ? pb::OTHER_ERROR : frame.reply().code(),
             frame.reply().cause(), "the daemon closed the session: " + frame.reply().reason());
    } else if (frame.has_reply() && (frame.reply().id() & kPingIdBit)) {
        return;  // ready() has already reset the keepalive timer.
    } else if (state_ == State::up && frame.what_case() != pb::ServerFrame::WHAT_NOT_SET &&
               !frame.has_hello()) {
        hooks_.frame(std::move(frame), bytes);
    } else {
        fail(pb::NOT_REACHABLE,
             fmt::format("the daemon at {} sent a frame that this library does not understand",
                         current_endpoint()));
    }
}

// ---- Timers

Time DaemonSession::next_tick() const { return next_tick_; }

void DaemonSession::tick(Time now) {
    if (!is_started_ || (now < next_tick_ && !failed_)) return;
    switch (failed_ ? State::idle : state_) {
        case State::waiting: start_attempt(now); break;
        case State::resolving:
            if (resolver_->is_busy() && now - started_at_ < timeout_) {
                next_tick_ = now + kResolverPollInterval;
                break;
            }
            if (resolver_->is_busy())
                fail(pb::TIMED_OUT, fmt::format("timed out resolving {}", current_endpoint()));
            else if (const std::string error = resolver_->error(); !error.empty())
                fail(pb::NOT_REACHABLE,
                     fmt::format("cannot resolve {}: {}", current_endpoint(), error));
            else if ((addresses_ = resolver_->addresses()).empty())
                fail(pb::NOT_REACHABLE,
                     fmt::format("{} does not resolve to any address", current_endpoint()));
            else
                connect_to_remaining(now);
            break;
        case State::connecting:
            if (connector_ && now < started_at_ + timeout_) {
                advance_connector(now);
                break;
            }
            if (connector_) addresses_.clear();
            [[fallthrough]];
        case State::handshaking:
            fail(pb::TIMED_OUT,
                 fmt::format(
                     "the daemon at {} did not respond in time; it may be hung or still starting",
                     current_endpoint()));
            break;
        case State::up: check_keepalive(now); break;
        case State::idle: break;
    }
    if (failed_) close_and_schedule_retry(now);
}

// Detects an unresponsive daemon by sending a ping when the client has waited for some time without
// receiving anything. TCP keepalive is not sufficient, because the kernel of a hung daemon
// continues to acknowledge packets.
void DaemonSession::check_keepalive(Time now) {
    if (!hooks_.waiting || !hooks_.waiting()) {
        next_tick_ = kNever;  // push() restarts the keepalive timer.
        return;
    }
    if (now >= keepalive_at_ && is_ping_sent_) {
        // Toggle the segment size, in case the network path drops large packets.
        uses_small_segments_ = !uses_small_segments_;
        return fail(pb::NOT_REACHABLE, fmt::format("the daemon at {} stopped responding; it "
                                                   "may be hung, or the network may be down",
                                                   current_endpoint()));
    }
    if (now >= keepalive_at_) {
        is_ping_sent_ = true;
        keepalive_at_ = now + kPingTimeout;
        pb::ClientFrame frame;
        frame.mutable_request()->set_id(kPingIdBit | ++ping_count_);
        frame.mutable_request()->set_group(group_);
        frame.mutable_request()->mutable_ping();
        push(frame);
    }
    next_tick_ = keepalive_at_;
}

// Selects the next key, address or endpoint, and returns the delay before trying it.
milliseconds DaemonSession::next_attempt() {
    has_tried_all_addresses_ = false;
    // The delay is randomized so that clients that lost their connections to the same daemon do not
    // all reconnect at the same time.
    const auto back_off = [this] {
        const milliseconds max_delay = std::exchange(backoff_, std::min(2 * backoff_, kMaxBackoff));
        return random_duration(max_delay / 2, max_delay);
    };
    if (untried_keys_ > 0) return back_off();
    if (!addresses_.empty()) addresses_.erase(addresses_.begin());
    if (!addresses_.empty()) return milliseconds(0);
    has_tried_all_addresses_ =
        untried_endpoints_ == 0 &&
        (abandoned_addresses_.empty() || abandoned_addresses_.size() >= resolved_count_);
    endpoint_index_ = (endpoint_index_ + 1) % endpoints_.size();
    if (untried_endpoints_ > 0) {
        --untried_endpoints_;
        return milliseconds(0);
    }
    untried_endpoints_ = endpoints_.size() - 1;
    timeout_ = std::min(2 * timeout_, kHandshakeTimeout);
    return back_off();
}

void DaemonSession::close_and_schedule_retry(Time now) {
    const bool was_up = state_ == State::up;
    if (std::exchange(is_failing_over_, false)) {
        // Move on to the next endpoint, or resolve this host name again.
        addresses_.clear();
    } else if (!was_up) {
        // The current server is unreachable, so retry the abandoned servers, which may have
        // recovered.
        abandoned_addresses_.clear();
    }
    if (!attempt_errors_.contains(reason_))
        attempt_errors_ += (attempt_errors_.empty() ? "" : "; ") + reason_;
    if (was_up && now - started_at_ > kMaxBackoff) begin_round();
    if (was_up && server_count() > 1) timeout_ = std::min(timeout_, reconnect_limit_);
    // Another key is worth trying only if the connection was closed during the handshake.
    if (state_ != State::handshaking || code_ != pb::NOT_REACHABLE) untried_keys_ = 0;
    // TLS gives no reason for a failed handshake, so the revocation remains the known cause.
    if (was_up) was_key_revoked_ = cause_ == ASSENT_CAUSE_KEY_NOT_ACCEPTED;
    if (was_key_revoked_ && state_ == State::handshaking && code_ == pb::NOT_REACHABLE) {
        code_ = pb::NOT_PERMITTED;
        cause_ = ASSENT_CAUSE_KEY_NOT_ACCEPTED;
    }
    if (socket_) reactor_.remove(socket_.get());
    socket_.reset();
    connector_.reset();
    resolver_.reset();
    failed_ = false;
    state_ = State::waiting;
    next_tick_ = now + std::max(next_attempt(), pause_);
    pause_ = milliseconds(0);
    if (has_tried_all_addresses_) reason_ = std::exchange(attempt_errors_, {});
    hooks_.down(was_up, code_, reason_);
}

}  // namespace assent::lib
