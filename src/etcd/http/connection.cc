#include "etcd/http/connection.h"

#include <sys/socket.h>

#include <algorithm>
#include <cerrno>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "etcd/http/exchange.h"
#include "etcd/http/peer.h"

namespace assent::etcd {
namespace {

constexpr size_t kMaxTrustedConnections = 8192;
constexpr size_t kMaxStrangers = 2048;

constexpr size_t kMaxRequestBytesPerConnection = 256 << 20;
constexpr size_t kMaxRequestBytesPerServer = 512 << 20;
// A connection with more unsent output than this is not read.
constexpr size_t kMaxUnsentBytes = 2 << 20;
constexpr size_t kMaxUnsentBytesOfStranger = 64 << 10;

constexpr size_t kLargeReadBytes = 256 << 10;
// The size of a read from a stranger, and of all reads once the batch's budget is used up.
constexpr size_t kSmallReadBytes = 8 << 10;
constexpr size_t kReadBytesPerBatch = 2 << 20;
constexpr size_t kHandshakeStepsPerBatch = 4;

constexpr int64_t kStrangerTimeoutUs = 10'000'000;
constexpr int64_t kTrustedRequestTimeoutUs = 30'000'000;
constexpr int64_t kHttp1IdleTimeoutUs = 600'000'000;
constexpr int64_t kLingerUs = 2'000'000;

constexpr std::string_view kHttp2Preface = "PRI * HTTP/2.0\r\n";

}  // namespace

ServerContext::ServerContext(Loop& event_loop, Service& call_service, ServerOptions server_options)
    : loop(event_loop), service(call_service), options(std::move(server_options)),
      now_us(raw_now_us()), read_buffer(kLargeReadBytes), worker(event_loop) {
    name_methods(*options.statistics);
}

void ServerContext::log_refusal(const std::string& origin, std::string_view reason) {
    if (refusal_log.allows(now_us)) ASSENT_WARNING("refused a request from {}: {}", origin, reason);
}

Connection::Connection(ServerContext& context, Fd socket,
                       std::shared_ptr<const TlsCredentials> credentials, bool is_monitor)
    : context_(context), socket_(std::move(socket)),
      peer_(std::make_shared<Peer>(identify_peer(socket_.get(), credentials != nullptr))),
      origin_(peer_->uid ? fmt::format("Unix user {}", *peer_->uid) : peer_->address),
      active_at_us_(context.now_us), written_at_us_(context.now_us) {
    peer_->is_monitor = is_monitor;
    if (credentials) {
        const bool prefers_http1 = !context_.service.is_serving();
        tls_ = std::make_unique<TlsSession>(std::move(credentials), prefers_http1, wire_);
    }
    context_.loop.add_fd(socket_.get(), Priority::low, events_,
                         [this](uint32_t events) { handle_events(events); });
    if (tls_ || !try_to_trust("").is_ok()) admit_stranger();
}

Connection::~Connection() {
    state_ = State::closed;
    // Aborting the exchanges must not put this connection on the list again.
    const bool is_listed = std::exchange(is_flush_scheduled_, true);
    protocol_.reset();
    if (is_listed) std::erase(context_.unflushed, this);
    if (is_trusted_) {
        --context_.trusted_count;
    } else {
        remove_stranger();
    }
    context_.loop.del_fd(socket_.get());
}

// One origin may use all places, because it can be a proxy, but it is the first to lose them.
void Connection::admit_stranger() {
    context_.strangers[origin_].push_back(this);
    if (++context_.stranger_count <= kMaxStrangers) return;
    const auto rank = [](const auto& origin) {
        return std::pair(origin.second.size(), -origin.second.front()->active_at_us_);
    };
    Connection& evicted = *std::ranges::max_element(context_.strangers, {}, rank)->second.front();
    if (context_.eviction_log.allows(context_.now_us)) {
        ASSENT_WARNING("too many connections without credentials; closed the oldest of {}",
                       evicted.origin_);
    }
    evicted.close();
    evicted.remove_stranger();
}

void Connection::remove_stranger() {
    const auto found = context_.strangers.find(origin_);
    if (found == context_.strangers.end()) return;
    context_.stranger_count -= found->second.remove(this);
    if (found->second.empty()) context_.strangers.erase(found);
}

Status Connection::try_to_trust(std::string_view token) {
    if (is_trusted_) return {};
    Status status = context_.service.check_credentials(*peer_, token);
    if (!status.is_ok()) return status;
    if (context_.trusted_count >= kMaxTrustedConnections) {
        return {Code::resource_exhausted, "assent-etcd: too many connections; close some"};
    }
    is_trusted_ = true;
    ++context_.trusted_count;
    remove_stranger();
    if (protocol_) protocol_->on_trusted();
    return {};
}

int64_t Connection::request_timeout_us() const {
    return is_trusted_ ? kTrustedRequestTimeoutUs : kStrangerTimeoutUs;
}

bool Connection::reserve_input(size_t bytes) {
    // Small requests, such as lease renewals, pass even if other clients use all the memory.
    const size_t total = request_bytes_ + bytes;
    if (total > kMaxRequestBytesPerConnection ||
        (total > kSmallReadBytes && context_.request_bytes + bytes > kMaxRequestBytesPerServer)) {
        return false;
    }
    request_bytes_ = total;
    context_.request_bytes += bytes;
    return true;
}

void Connection::release_input(size_t bytes) {
    request_bytes_ -= bytes;
    context_.request_bytes -= bytes;
}

void Connection::resume_after_flush(std::weak_ptr<Exchange> exchange) {
    waiting_.push_back(std::move(exchange));
}

void Connection::schedule_flush() {
    if (std::exchange(is_flush_scheduled_, true)) return;
    context_.unflushed.push_back(this);
    context_.request_batch_end();
}

void Connection::close() {
    state_ = State::closed;
    schedule_flush();
}

void Connection::close_after_output() {
    if (state_ == State::open) state_ = State::draining;
    schedule_flush();
}

void Connection::close_if_carrying_calls() {
    if (is_open() && protocol_ && protocol_->carries_calls()) close();
}

void Connection::check_deadlines() {
    const int64_t now_us = context_.now_us;
    const bool is_busy = is_open() && protocol_ && protocol_->check_deadlines();
    if (is_busy) note_activity();
    if (unsent_bytes() == 0) written_at_us_ = now_us;

    const int64_t idle_us = now_us - active_at_us_;
    const int64_t stalled_us = now_us - written_at_us_;
    bool is_overdue = false;
    if (state_ == State::lingering) {
        is_overdue = idle_us > kLingerUs;
    } else if (!is_trusted_) {
        is_overdue = std::max(idle_us, stalled_us) > kStrangerTimeoutUs;
    } else if (!is_busy) {
        // gRPC clients keep their connections and would reconnect at once.
        is_overdue = stalled_us > kStalledWriteUs || (!is_http2_ && idle_us > kHttp1IdleTimeoutUs);
    }
    if (is_overdue) close();
}

void Connection::handle_events(uint32_t events) {
    if (state_ == State::closed) return;
    context_.now_us = raw_now_us();
    if (events & EPOLLIN) {
        read_socket();
    } else if (events & (EPOLLHUP | EPOLLERR)) {
        close();
    }
    schedule_flush();
}

void Connection::read_socket() {
    // The loop reports the socket again in the next batch.
    if (tls_ && !tls_->is_established() &&
        ++context_.batch_handshake_steps > kHandshakeStepsPerBatch) {
        return;
    }
    const bool is_large = is_trusted_ && context_.batch_read_bytes < kReadBytesPerBatch;
    char* const buffer = context_.read_buffer.data();
    const ssize_t size =
        recv(socket_.get(), buffer, is_large ? kLargeReadBytes : kSmallReadBytes, MSG_DONTWAIT);
    if (size < 0) {
        if (errno != EAGAIN && errno != EINTR) close();
        return;
    }
    if (size == 0) return receive_end();
    const std::string_view data(buffer, static_cast<size_t>(size));
    context_.batch_read_bytes += data.size();
    if (!is_open()) return;
    if (tls_) {
        receive_ciphertext(data);
    } else {
        receive_plaintext(data);
    }
}

void Connection::receive_ciphertext(std::string_view data) {
    const bool was_established = tls_->is_established();
    std::string plaintext;
    const TlsSession::Outcome outcome = tls_->decrypt(data, plaintext);
    if (outcome == TlsSession::Outcome::failed) {
        if (context_.tls_log.allows(context_.now_us)) {
            ASSENT_WARNING("TLS with {} failed: {}", origin_, tls_->error());
        }
        if (was_established) return close();
        return close_after_output();
    }
    if (!was_established && tls_->is_established()) {
        peer_->certificate_name = tls_->client_name();
        try_to_trust("");
    }
    if (!plaintext.empty()) receive_plaintext(plaintext);
    if (outcome == TlsSession::Outcome::ended) receive_end();
}

void Connection::receive_plaintext(std::string_view data) {
    if (protocol_) return protocol_->receive(data);
    preface_.append(data);
    is_http2_ = preface_.starts_with(kHttp2Preface);
    if (!is_http2_ && kHttp2Preface.starts_with(preface_)) return;
    // Without our SETTINGS, a gRPC client does not consider this address ready. Pages remain
    // available, because the TLS handshake has steered other clients to HTTP/1.1.
    if (is_http2_ && !context_.service.is_serving()) return close();
    protocol_ = is_http2_ ? make_http2(*this) : make_http1(*this);
    if (!protocol_) return close();
    const std::string first_bytes = std::move(preface_);
    protocol_->receive(first_bytes);
}

void Connection::receive_end() {
    if (std::exchange(has_input_ended_, true) || !protocol_ || state_ == State::lingering) {
        close();
    } else if (is_open()) {
        protocol_->receive_end();
    }
}

bool Connection::flush() {
    if (state_ == State::closed && protocol_) protocol_->announce_close();
    const bool has_more = protocol_ && protocol_->produce();
    is_flush_scheduled_ = false;
    if (state_ != State::lingering) write_socket();
    if (state_ == State::draining && unsent_bytes() == 0) {
        shutdown(socket_.get(), SHUT_WR);
        state_ = has_input_ended_ ? State::closed : State::lingering;
        note_activity();
    }
    if (state_ == State::closed) return false;
    if (has_more && unsent_bytes() == 0) schedule_flush();
    resume_exchanges();
    update_events();
    return true;
}

void Connection::write_socket() {
    if (tls_) {
        if (!tls_->encrypt(output_)) state_ = State::closed;
        if (!is_open() && !std::exchange(has_sent_close_notify_, true)) tls_->send_close_notify();
    } else if (wire_.empty()) {
        wire_.swap(output_);
    } else {
        wire_.append(output_);
    }
    recycle_buffer(output_);
    if (wire_.empty()) return;
    const ssize_t size = ::send(socket_.get(), wire_.data() + wire_offset_,
                                wire_.size() - wire_offset_, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (size < 0) {
        if (errno != EAGAIN && errno != EINTR) state_ = State::closed;
        return;
    }
    written_at_us_ = context_.now_us;
    wire_offset_ += static_cast<size_t>(size);
    compact_buffer(wire_, wire_offset_);
}

void Connection::resume_exchanges() {
    for (const auto& weak : std::exchange(waiting_, {})) {
        if (const auto exchange = weak.lock()) exchange->resume();
    }
}

void Connection::update_events() {
    const size_t limit = is_trusted_ ? kMaxUnsentBytes : kMaxUnsentBytesOfStranger;
    const bool has_room = unsent_bytes() < limit && (!protocol_ || protocol_->wants_input());
    uint32_t events = 0;
    if (!has_input_ended_ && (has_room || !is_open())) events |= EPOLLIN;
    if (!wire_.empty()) events |= EPOLLOUT;
    if (events == events_) return;
    try {
        context_.loop.mod_fd(socket_.get(), events);
        events_ = events;
    } catch (const std::exception& error) {
        ASSENT_ERROR("closing a connection from {}: {}", origin_, error.what());
        close();
    }
}

}  // namespace assent::etcd
