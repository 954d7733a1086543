#include "etcd/program/grpc_client.h"

#include <fmt/format.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <poll.h>
#include <sys/socket.h>
#include <sysexits.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <optional>

#include "common/base/address_lookup.h"
#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/net/gnutls_wrappers.h"
#include "etcd/program/endpoint.h"
#include "proto/etcd.pb.h"

namespace assent::etcd {

// These types have external linkage because GrpcClient::Session contains them.

struct Url {
    bool has_tls = false;
    std::string authority;
    std::string host;
    std::string port = "2379";
};

namespace {

constexpr int64_t kConnectTimeoutUs = 10'000'000;
constexpr int64_t kCallTimeoutUs = 60'000'000;
constexpr int kWaitSliceMs = 500;
constexpr size_t kMessagePrefixBytes = 5;
constexpr size_t kMaxResponseBytes = 64 << 20;
constexpr int32_t kReceiveWindowBytes = 16 << 20;

Url parse_url(const std::string& text) {
    Url url;
    std::string_view rest = text;
    url.has_tls = rest.starts_with("https://");
    if (url.has_tls || rest.starts_with("http://")) rest.remove_prefix(rest.find("//") + 2);
    if (rest.ends_with('/')) rest.remove_suffix(1);
    if (rest.empty() || rest.find_first_of("/,@") != rest.npos)
        throw Failure("invalid URL: expected a single http://HOST:PORT or https://HOST:PORT",
                      EX_USAGE);
    url.authority = rest;
    if (const size_t colon = rest.rfind(':'); colon != rest.npos && !rest.ends_with(']')) {
        url.port = rest.substr(colon + 1);
        rest = rest.substr(0, colon);
    }
    if (rest.starts_with('[') && rest.ends_with(']')) rest = rest.substr(1, rest.size() - 2);
    url.host = rest;
    return url;
}

std::string decode_percent_escapes(std::string_view text) {
    std::string decoded;
    for (size_t i = 0; i < text.size(); ++i) {
        uint8_t byte = uint8_t(text[i]);
        if (byte == '%' && i + 2 < text.size() &&
            std::from_chars(&text[i + 1], &text[i + 1] + 2, byte, 16).ec == std::errc())
            i += 2;
        decoded += byte < ' ' ? '?' : char(byte);
    }
    return decoded;
}

}  // namespace

// A TCP connection, with or without TLS, whose operations share one deadline.
class BlockingStream {
  public:
    BlockingStream(const ConnectionOptions& options, std::function<void()> on_wait)
        : url_(parse_url(options.url)), on_wait_(std::move(on_wait)) {
        if (!url_.has_tls && !(options.ca.empty() && options.certificate.empty()))
            throw Failure("certificates require a URL that begins with https://", EX_USAGE);
        set_timeout(kConnectTimeoutUs);
        connect();
        if (url_.has_tls) start_tls(options);
    }

    const Url& url() const { return url_; }
    void set_timeout(int64_t timeout_us) { deadline_us_ = raw_now_us() + timeout_us; }

    void write(std::string_view data) {
        while (!data.empty()) {
            const ssize_t size = tls_ ? ::gnutls_record_send(tls_.get(), data.data(), data.size())
                                      : ::write(socket_.get(), data.data(), data.size());
            if (size < 0) {
                wait_or_fail(size, POLLOUT);
            } else {
                data.remove_prefix(size_t(size));
            }
        }
    }

    // Returns at least one byte. The result is valid until the next call.
    std::string_view read() {
        for (;;) {
            check_deadline();
            const ssize_t size = tls_ ? ::gnutls_record_recv(tls_.get(), buffer_, sizeof buffer_)
                                      : ::read(socket_.get(), buffer_, sizeof buffer_);
            if (size > 0) return {buffer_, size_t(size)};
            if (size == 0) fail("the server closed the connection");
            wait_or_fail(size, POLLIN);
        }
    }

    [[noreturn]] void fail(std::string_view reason) const {
        throw Failure(fmt::format(
            "cannot communicate with {}://{}: {}; check the URL, the certificates and the server",
            url_.has_tls ? "https" : "http", url_.authority, reason));
    }

  private:
    void connect() {
        const LookupResult found = look_up_addresses(url_.host, url_.port);
        if (found.error) fail(::gai_strerror(found.error));
        int error = 0;
        for (const SocketAddress& address : found.addresses) {
            socket_ = Fd(::socket(address.family(), SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
            if (!socket_ || (::connect(socket_.get(), address.get(), address.size) != 0 &&
                             errno != EINPROGRESS)) {
                error = errno;
                continue;
            }
            wait(POLLOUT);
            socklen_t size = sizeof error;
            ::getsockopt(socket_.get(), SOL_SOCKET, SO_ERROR, &error, &size);
            if (error == 0) break;
        }
        if (error != 0) fail(std::strerror(error));
        const int on = 1;
        ::setsockopt(socket_.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    }

    void start_tls(const ConnectionOptions& options) {
        credentials_ =
            gnutls::load_client_credentials(options.ca, options.certificate, options.key);
        tls_ = gnutls::create_http2_client(credentials_, url_.host.c_str());
        gnutls_session_t session = tls_.get();
        if (!Endpoint::from_address(url_.host, 0))
            gnutls::check(::gnutls_server_name_set(session, GNUTLS_NAME_DNS, url_.host.data(),
                                                   url_.host.size()),
                          "use the host name " + url_.host);
        ::gnutls_transport_set_int(session, socket_.get());
        while (const int error = ::gnutls_handshake(session)) wait_or_fail(error, POLLIN);
    }

    // Handles the negative result of an operation. Without TLS, it waits for `events`.
    void wait_or_fail(ssize_t result, short events) {
        if (!tls_) {
            if (errno != EAGAIN && errno != EINTR) fail(std::strerror(errno));
            return wait(events);
        }
        if (::gnutls_error_is_fatal(int(result))) fail(::gnutls_strerror(int(result)));
        wait(::gnutls_record_get_direction(tls_.get()) ? POLLOUT : POLLIN);
    }

    void wait(short events) {
        pollfd descriptor{socket_.get(), events, 0};
        do {
            check_deadline();
        } while (::poll(&descriptor, 1, kWaitSliceMs) <= 0);
    }

    void check_deadline() {
        if (raw_now_us() > deadline_us_) fail("the server did not respond in time");
        on_wait_();
    }

    const Url url_;
    const std::function<void()> on_wait_;
    int64_t deadline_us_ = 0;
    Fd socket_;
    gnutls::Credentials credentials_;
    gnutls::Session tls_;
    char buffer_[1 << 16];
};

// An HTTP/2 connection that carries one call at a time.
class GrpcClient::Session {
  public:
    Session(const ConnectionOptions& options, std::function<void()> on_wait)
        : stream_(options, std::move(on_wait)) {
        nghttp2_session_callbacks* callbacks = nullptr;
        check(::nghttp2_session_callbacks_new(&callbacks));
        const Owned<nghttp2_session_callbacks*, ::nghttp2_session_callbacks_del> owner(callbacks);
        ::nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
        ::nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
        ::nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
        nghttp2_session* session = nullptr;
        check(::nghttp2_session_client_new(&session, callbacks, &call_));
        http_.reset(session);
        const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
                                                   {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
                                                    kReceiveWindowBytes}};
        check(::nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, settings, std::size(settings)));
        check(::nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0,
                                                      kReceiveWindowBytes));
    }

    Status call(const std::string& path, const std::string& token,
                const google::protobuf::MessageLite& request,
                google::protobuf::MessageLite& response,
                const std::function<void()>& on_response = {}) {
        call_ = {};
        bool has_response = false;
        const uint32_t size = htonl(uint32_t(request.ByteSizeLong()));
        call_.request.assign(1, '\0').append(reinterpret_cast<const char*>(&size), sizeof size);
        request.AppendToString(&call_.request);
        submit(path, token);
        stream_.set_timeout(kCallTimeoutUs);
        for (flush(); !call_.is_closed; flush()) {
            const std::string_view input = stream_.read();
            check(::nghttp2_session_mem_recv(http_.get(),
                                             reinterpret_cast<const uint8_t*>(input.data()),
                                             input.size()));
            while (take_response(response)) {
                has_response = true;
                if (!on_response) continue;
                on_response();
                stream_.set_timeout(kCallTimeoutUs);
            }
        }
        if (!call_.code) stream_.fail("the response has no gRPC status");
        if (*call_.code != Code::ok) return {*call_.code, call_.message};
        if (!has_response || !call_.response.empty()) stream_.fail("the response is incomplete");
        return {};
    }

  private:
    struct CallState {
        std::string request;
        size_t sent_bytes = 0;
        std::string response;
        std::optional<Code> code;
        std::string message;
        bool is_closed = false;
    };

    // Moves the first received message to `response`. Returns false if that message is incomplete.
    bool take_response(google::protobuf::MessageLite& response) {
        std::string& input = call_.response;
        if (input.size() < kMessagePrefixBytes) return false;
        uint32_t size = 0;
        std::memcpy(&size, &input[1], sizeof size);
        size = ntohl(size);
        if (input.size() - kMessagePrefixBytes < size) return false;
        if (input[0] != 0 || !response.ParseFromArray(&input[kMessagePrefixBytes], int(size)))
            stream_.fail("the response is malformed");
        input.erase(0, kMessagePrefixBytes + size);
        return true;
    }

    void submit(const std::string& path, const std::string& token) {
        std::vector<nghttp2_nv> headers;
        const auto add = [&headers](std::string_view name, std::string_view value) {
            const auto bytes = [](std::string_view text) {
                return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data()));
            };
            headers.push_back(
                {bytes(name), bytes(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE});
        };
        add(":method", "POST");
        add(":scheme", stream_.url().has_tls ? "https" : "http");
        add(":authority", stream_.url().authority);
        add(":path", path);
        add("content-type", "application/grpc");
        add("te", "trailers");
        if (!token.empty()) add("token", token);
        nghttp2_data_provider body{};
        body.read_callback = read_request;
        check(::nghttp2_submit_request(http_.get(), nullptr, headers.data(), headers.size(), &body,
                                       nullptr));
    }

    void flush() {
        const uint8_t* data = nullptr;
        while (const ssize_t size = ::nghttp2_session_mem_send(http_.get(), &data)) {
            check(size);
            stream_.write({reinterpret_cast<const char*>(data), size_t(size)});
        }
    }

    void check(ssize_t result) const {
        if (result < 0) stream_.fail(::nghttp2_strerror(int(result)));
    }

    static ssize_t read_request(nghttp2_session*, int32_t, uint8_t* buffer, size_t capacity,
                                uint32_t* flags, nghttp2_data_source*, void* state) {
        CallState& call = *static_cast<CallState*>(state);
        const size_t size =
            call.request.copy(reinterpret_cast<char*>(buffer), capacity, call.sent_bytes);
        call.sent_bytes += size;
        if (call.sent_bytes == call.request.size()) *flags |= NGHTTP2_DATA_FLAG_EOF;
        return ssize_t(size);
    }

    static int on_header(nghttp2_session*, const nghttp2_frame*, const uint8_t* name_data,
                         size_t name_size, const uint8_t* value_data, size_t value_size, uint8_t,
                         void* state) {
        CallState& call = *static_cast<CallState*>(state);
        const std::string_view name(reinterpret_cast<const char*>(name_data), name_size);
        const std::string_view value(reinterpret_cast<const char*>(value_data), value_size);
        if (name == "grpc-message") call.message = decode_percent_escapes(value);
        if (name == "grpc-status") {
            int code = int(Code::unknown);
            std::from_chars(value.data(), value.data() + value.size(), code);
            call.code = Code(code);
        }
        return 0;
    }

    static int on_data(nghttp2_session*, uint8_t, int32_t, const uint8_t* data, size_t size,
                       void* state) {
        std::string& response = static_cast<CallState*>(state)->response;
        if (response.size() + size > kMaxResponseBytes) return NGHTTP2_ERR_CALLBACK_FAILURE;
        response.append(reinterpret_cast<const char*>(data), size);
        return 0;
    }

    static int on_close(nghttp2_session*, int32_t, uint32_t, void* state) {
        static_cast<CallState*>(state)->is_closed = true;
        return 0;
    }

    BlockingStream stream_;
    CallState call_;
    Owned<nghttp2_session*, ::nghttp2_session_del> http_;
};

GrpcClient::GrpcClient(const ConnectionOptions& options, std::function<void()> on_wait)
    : options_(options), session_(std::make_unique<Session>(options, std::move(on_wait))) {
    if (!options_.user.empty()) authenticate();
}

GrpcClient::~GrpcClient() = default;

Status GrpcClient::try_call(const std::string& path, const google::protobuf::MessageLite& request,
                            google::protobuf::MessageLite& response) {
    Status status = session_->call(path, token_, request, response);
    if (status.code != Code::unauthenticated || token_.empty()) return status;
    authenticate();
    return session_->call(path, token_, request, response);
}

void GrpcClient::read_stream(const std::string& path, const google::protobuf::MessageLite& request,
                             google::protobuf::MessageLite& response,
                             const std::function<void()>& on_response) {
    require_ok(path, session_->call(path, token_, request, response, on_response));
}

void GrpcClient::require_ok(const std::string& path, const Status& status) const {
    if (status.is_ok()) return;
    const bool may_need_root = status.code == Code::permission_denied ||
                               (status.code == Code::invalid_argument && options_.user.empty());
    throw Failure(fmt::format("the call {} failed at {}: {}{}", path, url(), status.message,
                              may_need_root ? "; with authentication, name a user that has the "
                                              "role root (--user for etcd, and --local-user for "
                                              "assent-etcd)"
                                            : ""));
}

void GrpcClient::authenticate() {
    const std::string path = "/etcdserverpb.Auth/Authenticate";
    pb::AuthenticateRequest request;
    request.set_name(options_.user);
    request.set_password(options_.password);
    pb::AuthenticateResponse response;
    require_ok(path, session_->call(path, "", request, response));
    token_ = response.token();
}

}  // namespace assent::etcd
