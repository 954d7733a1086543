// Connects a node to an arbiter, monitors the connection and reconnects after a failure.
#include "arbiter/connection/arbiter_client.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/spare_fds.h"
#include "common/base/version.h"
#include "common/net/tcp.h"
#include "proto/arbiter.pb.h"

namespace assent::net {

namespace {

// The interval at which a name lookup is polled for completion.
constexpr int64_t kResolverPollUs = 20'000;
constexpr size_t kQueueBytes = 1u << 20;
constexpr size_t kReadBudgetBytes = 64u << 10;

}  // namespace

Result<std::string> parse_arbiter_endpoint(const std::string& text) {
    const Error invalid{
        fmt::format("invalid arbiter address '{}': expected HOST or HOST:PORT", text)};
    const std::string port = fmt::format(":{}", kArbiterPort);
    const auto colons = std::count(text.begin(), text.end(), ':');
    if (text.empty() || text.find_first_of(" /,") != std::string::npos) return invalid;
    if (text.front() != '[' && colons > 1) return fmt::format("[{}]{}", text, port);
    const size_t end = text.front() == '[' ? text.find(']') + 1 : text.find(':');
    if (end == 0) return invalid;
    if (end >= text.size()) return text + port;
    const std::string port_text = text.substr(end + 1);
    const bool is_numeric = !port_text.empty() && port_text.size() <= 5 &&
                            port_text.find_first_not_of("0123456789") == std::string::npos;
    const int number = is_numeric ? std::stoi(port_text) : 0;
    return text[end] == ':' && number > 0 && number <= UINT16_MAX ? Result<std::string>(text)
                                                                  : invalid;
}

uint64_t new_process_id() {
    std::random_device random;
    return uint64_t(random()) << 32 | random() | 1;
}

ArbiterClient::ArbiterClient(Loop& loop, std::string endpoint, TlsKey key,
                             ArbiterClientOptions options, ChangedFn on_changed,
                             ResponseFn on_response)
    : loop_(loop), endpoint_(std::move(endpoint)), key_(std::move(key)),
      options_(std::move(options)), on_changed_(std::move(on_changed)),
      on_response_(std::move(on_response)) {
    resolver_.start(endpoint_);
    schedule(0, &ArbiterClient::poll_resolver);
}

ArbiterClient::~ArbiterClient() {
    loop_.cancel(timer_);
    if (stream_) stream_->close();
}

void ArbiterClient::schedule(int64_t delay_us, void (ArbiterClient::*next)()) {
    loop_.cancel(timer_);
    timer_ = loop_.timer_once(delay_us, [this, next] {
        timer_ = 0;
        (this->*next)();
    });
}

void ArbiterClient::poll_resolver() {
    if (resolver_.is_busy()) return schedule(kResolverPollUs, &ArbiterClient::poll_resolver);
    if (const std::string error = resolver_.error(); !error.empty())
        return handle_failure(fmt::format("cannot resolve the host name: {}", error));
    addresses_ = resolver_.addresses();
    std::reverse(addresses_.begin(), addresses_.end());
    connect();
}

void ArbiterClient::connect() {
    if (addresses_.empty()) {
        resolver_.start(endpoint_);
        return poll_resolver();
    }
    const SocketAddress target = addresses_.back();
    addresses_.pop_back();
    Fd socket = SpareFds::instance().open(
        [&] { return ::socket(target.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0); });
    if (!socket) return handle_failure(std::strerror(errno));
    tune_tcp(socket.get(), std::chrono::milliseconds(options_.response_timeout_us / 1000));
    if (::connect(socket.get(), target.get(), target.size) != 0 && errno != EINPROGRESS)
        return handle_failure(std::strerror(errno));
    stream_ = Stream::open(
        loop_, std::move(socket), Priority::medium,
        {.frame = wire::kMaxArbiterFrameBytes,
         .queue = kQueueBytes,
         .read_budget = kReadBudgetBytes},
        [this](std::string_view frame) { handle_frame(frame); },
        [this](const std::string& reason) { handle_failure(reason); });
    timeout_start_us_ = raw_now_us();
    schedule(options_.connect_timeout_us, &ArbiterClient::check_timeout);
    if (!stream_->start_tls(key_)) return handle_failure("cannot start TLS");
    pb::ArbiterHello hello;
    hello.set_version(options_.version);
    hello.set_cluster_name(options_.cluster_name);
    hello.set_node(options_.node.value);
    hello.set_software(software_version());
    hello.set_process_id(process_id_);
    const std::string& configured =
        options_.configured_address.empty() ? endpoint_ : options_.configured_address;
    hello.set_arbiter_address(configured.substr(0, wire::kMaxArbiterAddressBytes));
    hello.set_is_refused_as_clone(is_refused_as_clone_);
    stream_->push(hello.SerializeAsString(), "");
    stream_->flush();
}

bool ArbiterClient::send_request(const wire::ArbiterRequestFrame& request) {
    if (!is_up() || pending_requests_ >= options_.max_pending_requests) return false;
    const bool was_queue_empty = stream_->out().empty();
    if (!stream_->push(wire::encode(request), "")) return false;
    // Defer the flush, so that all requests of this batch of the loop are sent together.
    if (was_queue_empty) {
        loop_.defer([weak = std::weak_ptr(stream_)] {
            if (const auto stream = weak.lock()) stream->flush();
        });
    }
    if (pending_requests_++ == 0) {
        earlier_retransmissions_ = count_retransmissions(stream_->fd());
        timeout_start_us_ = raw_now_us();
        schedule(options_.response_timeout_us, &ArbiterClient::check_timeout);
    }
    return true;
}

// The kernel's counter is used instead of the response time, which a busy host would distort.
void ArbiterClient::check_exchange(bool has_response) {
    if (!earlier_retransmissions_) return;
    const bool was_lost = count_retransmissions(stream_->fd()) > *earlier_retransmissions_;
    if (!was_lost && !has_response) return;
    exchange_result_ = was_lost;
    earlier_retransmissions_.reset();
}

std::optional<bool> ArbiterClient::take_exchange_result() {
    if (!exchange_result_) check_exchange(/*has_response=*/false);
    return std::exchange(exchange_result_, std::nullopt);
}

void ArbiterClient::handle_frame(std::string_view frame) {
    if (!is_up()) return handle_welcome(frame);
    const auto response = wire::decode_arbiter_response(frame);
    if (response && response->notice) return handle_notice(*response->notice);
    if (!response || pending_requests_ == 0)
        return handle_failure(response ? "the arbiter sent a response when no request was pending"
                                       : response.error());
    --pending_requests_;
    check_exchange(/*has_response=*/true);
    timeout_start_us_ = raw_now_us();
    on_response_(*response);
}

void ArbiterClient::handle_notice(const wire::ArbiterNotice& notice) {
    if (refused_clones_.empty() && !notice.refused_clones.empty()) {
        ASSENT_WARNING(
            "arbiter {} is rejecting a clone of this cluster at {}. Stop the clone, or disconnect "
            "it from the arbiter; see assent-arbiterd(8)",
            endpoint_, notice.refused_clones);
    }
    refused_clones_ = notice.refused_clones;
    if (!notice.probe) return;
    const auto stream = stream_;  // flush() may end the connection
    stream->push(wire::encode(wire::ArbiterRequestFrame{0, {}, {}, ArbiterQuery{}, notice.probe}),
                 "");
    stream->flush();
}

void ArbiterClient::handle_welcome(std::string_view frame) {
    pb::ArbiterWelcome welcome;
    if (!welcome.ParseFromArray(frame.data(), int(frame.size())))
        return handle_failure("the arbiter sent a malformed welcome message");
    if (welcome.is_clone()) is_refused_as_clone_ = true;
    if (!welcome.refused().empty())
        return handle_failure(fmt::format("the arbiter refused the connection: {}",
                                          welcome.refused()),
                              /*is_refusal=*/true);
    if (welcome.arbiter() == 0) return handle_failure("the arbiter did not send its ID");
    if (welcome.version() < wire::kMinArbiterVersion || welcome.version() > options_.version)
        return handle_failure(
            fmt::format("the arbiter selected protocol version {}, which this node does not "
                        "support. Install the same version of assent on the arbiter and the nodes",
                        welcome.version()),
            /*is_refusal=*/true);
    arbiter_ = ArbiterId(welcome.arbiter());
    is_refused_as_clone_ = false;
    failure_count_ = 0;
    loop_.cancel(timer_);
    last_error_.clear();
    refusal_.clear();
    on_changed_(true, arbiter_, "");
}

// Fails the connection if the connection attempt, the handshake or a response has timed out.
void ArbiterClient::check_timeout() {
    const int64_t elapsed_us = raw_now_us() - timeout_start_us_;
    if (is_up() && pending_requests_ == 0) return;
    if (!is_up() && !is_connected(stream_->fd()))
        return handle_failure("the connection attempt timed out");
    const int64_t timeout_us =
        is_up() ? options_.response_timeout_us : options_.handshake_timeout_us;
    if (elapsed_us >= timeout_us)
        return handle_failure(is_up() ? "the arbiter is not responding to requests"
                                      : "the handshake timed out");
    schedule(timeout_us - elapsed_us, &ArbiterClient::check_timeout);
}

// Closes the connection, reports the failure and schedules the next attempt. The next address is
// tried immediately. Once all addresses have failed, the delay grows exponentially.
void ArbiterClient::handle_failure(const std::string& reason, bool is_refusal) {
    constexpr size_t kMaxRefusalBytes = 256;
    const bool was_up = is_up();
    const bool was_rejected = !was_up && stream_ && stream_->was_closed_by_peer();
    rejection_count_ = was_rejected ? rejection_count_ + 1 : 0;
    check_exchange(/*has_response=*/false);
    earlier_retransmissions_.reset();
    if (stream_) stream_->close();
    stream_.reset();
    arbiter_ = ArbiterId();
    refused_clones_.clear();
    refusal_ = is_refusal ? reason.substr(0, kMaxRefusalBytes) : "";
    pending_requests_ = 0;
    const int64_t max_delay_us =
        std::min(options_.reconnect_min_us << std::min<size_t>(failure_count_, 20),
                 options_.reconnect_max_us);
    ++failure_count_;
    schedule(addresses_.empty()
                 ? max_delay_us / 2 + int64_t(random_() % uint64_t(max_delay_us / 2 + 1))
                 : 0,
             &ArbiterClient::connect);
    const std::string text =
        fmt::format("{}: {}{}", endpoint_, reason,
                    was_rejected ? "; run 'assent-arbiterctl status' on the arbiter to check that "
                                   "it has this cluster's key"
                                 : "");
    if (!was_up && text == last_error_) return;
    last_error_ = text;
    on_changed_(false, ArbiterId(), last_error_);
}

}  // namespace assent::net
