#include "common/http/server.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <microhttpd.h>
#include <netdb.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <cstring>

#include "common/base/address_lookup.h"
#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/listening_socket.h"

namespace assent::http {
namespace {

// The limit for the request line and the headers.
constexpr size_t kMaxHeadBytes = 32u << 10;
// The limit for the bodies of all requests that are being received or handled.
constexpr size_t kMaxBufferedBytes = 64u << 20;
// The limit for a body that is read only to be discarded.
constexpr uint64_t kMaxDiscardedBytes = 16u << 20;
constexpr const char* kTlsPriorities = "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2";

// Creates the listening socket. This is not left to libmicrohttpd, because the library does not
// report why listening failed.
Fd open_listener(const std::string& address, uint16_t port) {
    const auto [error, found] = look_up_addresses(address, std::to_string(port), AI_NUMERICHOST);
    if (error)
        throw Failure(fmt::format("invalid value '{}' for --listen: expected a numeric IP address",
                                  address),
                      64);
    if (Fd fd = listen_on(found[0].get(), found[0].size, /*is_dual_stack=*/true)) return fd;
    const std::string reason = std::strerror(errno);
    throw Failure(
        fmt::format("cannot listen on {} port {}: {}; choose another address with --listen or "
                    "another port with --port",
                    address, port, reason));
}

int get_socket(MHD_Connection* connection) {
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}

bool add_to_poller(const Fd& poller, int fd, uint32_t events, Exchange* exchange) {
    epoll_event event{events, {exchange}};
    return ::epoll_ctl(poller.get(), EPOLL_CTL_ADD, fd, &event) == 0;
}

std::optional<std::string> find_value(const NamedValues& values, std::string_view name) {
    const auto found = std::ranges::find(values, name, &NamedValues::value_type::first);
    return found == values.end() ? std::nullopt : std::optional(found->second);
}

NamedValues copy_values(MHD_Connection* connection, MHD_ValueKind kind) {
    NamedValues values;
    const auto add_value = [](void* list, MHD_ValueKind value_kind, const char* name,
                              size_t name_size, const char* value, size_t value_size) {
        std::string key(name, name_size);
        if (value_kind == MHD_HEADER_KIND)
            std::ranges::transform(key, key.begin(),
                                   [](uint8_t c) { return char(std::tolower(c)); });
        static_cast<NamedValues*>(list)->emplace_back(key,
                                                      std::string(value ? value : "", value_size));
        return MHD_YES;
    };
    MHD_get_connection_values_n(connection, kind, add_value, &values);
    return values;
}

}  // namespace

std::optional<std::string> Request::find_parameter(std::string_view name) const {
    return find_value(parameters, name);
}

std::optional<std::string> Request::find_header(std::string_view name) const {
    return find_value(headers, name);
}

// ---- Exchange

void Exchange::respond(Response response) {
    response_ = std::move(response);
    resume();
}

void Exchange::start_stream(Response response, std::function<void()> on_sent,
                            std::function<void()> on_abandoned) {
    if (!is_open()) return;
    unsent_ = std::move(response.body);
    on_sent_ = std::move(on_sent);
    watch_connection(std::move(on_abandoned));
    respond(std::move(response));
}

void Exchange::watch_connection(std::function<void()> on_abandoned) {
    if (!is_open()) return;
    on_abandoned_ = std::move(on_abandoned);
    // After a failure, a later write reveals that the client has closed the connection.
    add_to_poller(server_.poller_, get_socket(connection_), EPOLLRDHUP | EPOLLONESHOT, this);
}

void Exchange::append(std::string_view bytes) {
    unsent_ += bytes;
    has_asked_ = false;
    resume();
}

void Exchange::finish(std::string_view bytes) {
    is_finished_ = true;
    append(bytes);
}

void Exchange::suspend() {
    is_suspended_ = true;
    server_.set_timer(connection_, false);
    MHD_suspend_connection(connection_);
}

void Exchange::resume() {
    if (!is_open()) return;
    server_.set_timer(connection_, true);
    if (!std::exchange(is_suspended_, false)) return;
    MHD_resume_connection(connection_);
    server_.has_resumed_ = true;
}

// ---- Server

// No exception may propagate into libmicrohttpd, which is a C library.
struct Server::Callbacks {
    // Is called with the headers, with each part of the body, at its end, and after a suspension.
    static MHD_Result handle_request(void* server, MHD_Connection* connection, const char* path,
                                     const char* method, const char*, const char* data,
                                     size_t* size, void** state) try {
        Server& self = *static_cast<Server*>(server);
        const bool is_new = !*state;
        if (is_new) {
            const auto created = std::make_shared<Exchange>(self, connection);
            *state = self.exchanges_.emplace(created.get(), created).first->first;
        }
        Exchange& exchange = *static_cast<Exchange*>(*state);
        if (*size > 0) return add_to_body(exchange, {data, std::exchange(*size, 0)});
        try {
            if (is_new) screen_request(exchange, method, path);
            if (!is_new && !exchange.response_ && !std::exchange(exchange.has_started_, true))
                self.options_.handle(self.exchanges_.at(&exchange));
        } catch (const std::exception& error) {
            exchange.response_ =
                self.options_.describe_error(500, fmt::format("internal error: {}", error.what()));
        }
        if (is_new && should_await_body(exchange.request_)) return MHD_YES;
        if (exchange.response_) return queue_response(exchange);
        if (exchange.is_abandoned_) return MHD_NO;
        if (!is_new) exchange.suspend();
        return MHD_YES;
    } catch (const std::exception&) {
        return MHD_NO;
    }

    static uint64_t read_body_length(const Request& request) {
        const std::string length = request.find_header("content-length").value_or("0");
        return std::strtoull(length.c_str(), nullptr, 10);
    }

    // Returns whether a refusal must wait for the end of the body. After an earlier response,
    // libmicrohttpd closes the connection, and the client's send fails before it reads the reason.
    static bool should_await_body(const Request& request) {
        const uint64_t length = read_body_length(request);
        return length > 0 && length <= kMaxDiscardedBytes && !request.find_header("expect");
    }

    static Response describe_oversized_body(const Options& options) {
        return options.describe_error(413, fmt::format("the body exceeds {} bytes",
                                                       options.max_body_bytes));
    }

    static void screen_request(Exchange& exchange, const char* method, const char* path) {
        const Options& options = exchange.server_.options_;
        exchange.request_ = {method, path, copy_values(exchange.connection_, MHD_GET_ARGUMENT_KIND),
                             copy_values(exchange.connection_, MHD_HEADER_KIND)};
        exchange.response_ = options.screen(exchange.request_);
        if (!exchange.response_ && read_body_length(exchange.request_) > options.max_body_bytes)
            exchange.response_ = describe_oversized_body(options);
    }

    // libmicrohttpd cannot respond in the middle of a body, so the rest of it is discarded first.
    static MHD_Result add_to_body(Exchange& exchange, std::string_view part) {
        Server& self = exchange.server_;
        if (exchange.response_) return MHD_YES;
        if (exchange.request_.body.size() + part.size() > self.options_.max_body_bytes) {
            exchange.response_ = describe_oversized_body(self.options_);
        } else if (self.buffered_bytes_ + part.size() > kMaxBufferedBytes) {
            exchange.response_ = self.options_.describe_error(
                503, "too many large requests are in progress. Retry later");
        } else {
            exchange.request_.body += part;
            self.buffered_bytes_ += part.size();
        }
        return MHD_YES;
    }

    static MHD_Result queue_response(Exchange& exchange) {
        constexpr size_t kStreamBlockBytes = 16 << 10;
        Response content = *std::exchange(exchange.response_, std::nullopt);
        const std::unique_ptr<MHD_Response, void (*)(MHD_Response*)> response(
            exchange.on_sent_
                ? MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, kStreamBlockBytes,
                                                    &read_stream, &exchange, nullptr)
                : MHD_create_response_from_buffer(content.body.size(), content.body.data(),
                                                  MHD_RESPMEM_MUST_COPY),
            MHD_destroy_response);
        if (!response) return MHD_NO;
        const NamedValues& common = exchange.server_.options_.headers;
        content.headers.insert(content.headers.end(), common.begin(), common.end());
        if (const auto& make_headers = exchange.server_.options_.make_headers)
            std::ranges::move(make_headers(exchange.request_), std::back_inserter(content.headers));
        content.headers.insert(content.headers.end(), {{"Content-Type", content.content_type},
                                                       {"X-Content-Type-Options", "nosniff"},
                                                       {"Cache-Control", "no-store"}});
        for (const auto& [name, value] : content.headers)
            MHD_add_response_header(response.get(), name.c_str(), value.c_str());
        return MHD_queue_response(exchange.connection_, content.status, response.get());
    }

    static ssize_t read_stream(void* state, uint64_t, char* buffer, size_t capacity) try {
        Exchange& exchange = *static_cast<Exchange*>(state);
        if (exchange.is_abandoned_) return MHD_CONTENT_READER_END_WITH_ERROR;
        if (exchange.unsent_.empty() && !exchange.is_finished_ &&
            !std::exchange(exchange.has_asked_, true))
            exchange.on_sent_();
        const size_t size = exchange.unsent_.copy(buffer, capacity);
        exchange.unsent_.erase(0, size);
        if (size > 0) return ssize_t(size);
        if (exchange.is_finished_) return MHD_CONTENT_READER_END_OF_STREAM;
        exchange.unsent_.shrink_to_fit();
        exchange.suspend();
        return 0;
    } catch (const std::exception&) {
        return MHD_CONTENT_READER_END_WITH_ERROR;
    }

    static void end_request(void* server, MHD_Connection* connection, void** state,
                            MHD_RequestTerminationCode) {
        if (!*state) return;
        Server& self = *static_cast<Server*>(server);
        auto* exchange = static_cast<Exchange*>(std::exchange(*state, nullptr));
        exchange->connection_ = nullptr;
        if (exchange->on_abandoned_)
            ::epoll_ctl(self.poller_.get(), EPOLL_CTL_DEL, get_socket(connection), nullptr);
        exchange->on_sent_ = exchange->on_abandoned_ = nullptr;
        self.buffered_bytes_ -= exchange->request_.body.size();
        self.exchanges_.erase(exchange);
        self.set_timer(connection, true);
    }

    // libmicrohttpd calls this function before it closes a socket, so no timer ever refers to a
    // descriptor that has been reused.
    static void track_connection(void* server, MHD_Connection* connection, void**,
                                 MHD_ConnectionNotificationCode event) {
        static_cast<Server*>(server)->set_timer(connection, event == MHD_CONNECTION_NOTIFY_STARTED);
    }
};

Server::Server(Options options) : options_(std::move(options)) {
    const bool has_tls = !options_.certificate.empty();
    MHD_OptionItem tls_options[] = {{has_tls ? MHD_OPTION_HTTPS_MEM_CERT : MHD_OPTION_END, 0,
                                     const_cast<char*>(options_.certificate.c_str())},
                                    {MHD_OPTION_HTTPS_MEM_KEY, 0,
                                     const_cast<char*>(options_.private_key.c_str())},
                                    {MHD_OPTION_HTTPS_PRIORITIES, 0,
                                     const_cast<char*>(kTlsPriorities)},
                                    {MHD_OPTION_END, 0, nullptr}};
    unsigned flags = options_.has_own_thread ? MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC
                                             : MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME;
    if (has_tls) flags |= MHD_USE_TLS;
    // clang-format off
    daemon_ = MHD_start_daemon(flags, 0, nullptr, nullptr, &Callbacks::handle_request, this,
        MHD_OPTION_LISTEN_SOCKET, open_listener(options_.address, options_.port).release(),
        MHD_OPTION_NOTIFY_CONNECTION, &Callbacks::track_connection, this,
        MHD_OPTION_NOTIFY_COMPLETED, &Callbacks::end_request, this,
        MHD_OPTION_CONNECTION_LIMIT, options_.max_connections,
        MHD_OPTION_PER_IP_CONNECTION_LIMIT, options_.max_connections_per_address,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, kMaxHeadBytes,
        MHD_OPTION_ARRAY, tls_options,
        MHD_OPTION_END);
    // clang-format on
    if (daemon_) {
        if (options_.has_own_thread) return;
        poller_ = Fd(::epoll_create1(EPOLL_CLOEXEC));
        const int library_fd = MHD_get_daemon_info(daemon_, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
        if (add_to_poller(poller_, library_fd, EPOLLIN, nullptr)) return;
        MHD_stop_daemon(daemon_);
    } else if (has_tls) {
        throw Failure(
            "cannot start the HTTPS server: check that the certificate and the private key are "
            "in PEM format and belong together",
            kExitConfig);
    }
    throw Failure(
        "cannot start the HTTP server: check the process limits for threads and open files");
}

// libmicrohttpd aborts if it is stopped while a connection is suspended.
Server::~Server() {
    if (!options_.has_own_thread)
        for (const auto& [address, exchange] : exchanges_) exchange->resume();
    MHD_stop_daemon(daemon_);
}

bool Server::is_loopback(const std::string& address) {
    in_addr v4{};
    in6_addr v6{};
    if (::inet_pton(AF_INET, address.c_str(), &v4) == 1) return ntohl(v4.s_addr) >> 24 == 127;
    return ::inet_pton(AF_INET6, address.c_str(), &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6);
}

void Server::close_abandoned_streams() {
    epoll_event events[512];
    const int count = ::epoll_wait(poller_.get(), events, int(std::size(events)), 0);
    for (int i = 0; i < count; ++i) {
        auto* exchange = static_cast<Exchange*>(events[i].data.ptr);
        if (!exchange) continue;
        exchange->is_abandoned_ = true;
        if (exchange->has_asked_ || !exchange->on_sent_) exchange->on_abandoned_();
        exchange->resume();
    }
}

unsigned Server::run() {
    constexpr MHD_UNSIGNED_LONG_LONG kMaxPauseMs = 1000;
    close_abandoned_streams();
    has_resumed_ = false;
    MHD_run(daemon_);
    MHD_UNSIGNED_LONG_LONG timeout_ms = kMaxPauseMs;
    MHD_get_timeout(daemon_, &timeout_ms);
    return unsigned(std::min(timeout_ms, kMaxPauseMs));
}

void Server::set_timer(MHD_Connection* connection, bool is_running) {
    const int fd = get_socket(connection);
    const std::lock_guard lock(mutex_);
    if (is_running)
        start_times_us_[fd] = raw_now_us();
    else
        start_times_us_.erase(fd);
}

void Server::close_expired_connections() {
    const int64_t limit_us = raw_now_us() - int64_t{options_.timeout_s} * 1'000'000;
    const std::lock_guard lock(mutex_);
    for (const auto& [fd, start_time_us] : start_times_us_) {
        if (start_time_us < limit_us) ::shutdown(fd, SHUT_RDWR);
    }
}

}  // namespace assent::http
