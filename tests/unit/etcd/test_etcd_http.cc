// Tests the server of assent-etcd over loopback. The loop runs on its own thread with a fake
// service, and the tests are blocking clients.
#include <arpa/inet.h>
#include <fmt/format.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>
#include <sys/socket.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <future>
#include <map>
#include <thread>

#include "common/base/descriptors.h"
#include "common/base/failure.h"
#include "etcd/http/server.h"
#include "proto/etcd.pb.h"

namespace assent::etcd {
namespace {

using namespace std::chrono_literals;

#define EXPECT_CONTAINS(text, part) EXPECT_PRED_FORMAT2(testing::IsSubstring, part, text)

// Range returns the requested key, Put times out, LeaseKeepAlive echoes and other calls stay open.
class FakeService : public Service {
  public:
    void start_call(const CallPtr& call, std::string_view request) override {
        if (call->method() == Method::range) {
            pb::RangeRequest range;
            EXPECT_TRUE(range.ParseFromString(std::string(request)));
            pb::RangeResponse response;
            response.add_kvs()->set_key(range.key());
            call->send(response.SerializeAsString());
            return call->finish({});
        }
        if (call->method() == Method::put) return call->finish(kTimedOut);
        Call::Handlers handlers;
        handlers.on_cancel = [this] { ++cancelled_count; };
        handlers.on_writable = [this] { ++writable_count; };
        if (call->method() == Method::lease_keep_alive) {
            handlers.on_request = [call](std::string_view bytes) {
                pb::LeaseId lease;
                EXPECT_TRUE(lease.ParseFromString(std::string(bytes)));
                pb::LeaseResponse response;
                response.set_id(lease.id());
                call->send(response.SerializeAsString());
            };
            handlers.on_requests_end = [call] { call->finish({}); };
            handlers.on_request(request);
        } else if (call->method() == Method::watch) {
            pb::WatchResponse response;
            response.set_created(true);
            call->send(response.SerializeAsString());
        }
        call->set_handlers(std::move(handlers));
        open_call = call;
    }
    void get_page(const Peer& peer, std::string_view path,
                  std::function<void(Page)> done) override {
        done({200, "text/plain",
              fmt::format("{} address={} uid={} name={};", path, peer.address,
                          peer.uid ? std::to_string(*peer.uid) : "none",
                          peer.certificate_name.value_or("none"))});
    }
    Status check_credentials(const Peer&, std::string_view token) override {
        return trusts_everybody || token == "secret" ? Status{} : kPermissionDenied;
    }
    bool is_serving() const override { return serves; }

    bool trusts_everybody = true;
    bool serves = true;
    CallPtr open_call;
    int cancelled_count = 0;
    int writable_count = 0;
};

struct Identity {
    std::string certificate;
    std::string key;
};

gnutls_datum_t datum_of(const std::string& text) {
    return {reinterpret_cast<unsigned char*>(const_cast<char*>(text.data())),
            static_cast<unsigned>(text.size())};
}

std::string take_datum(const gnutls_datum_t& datum) {
    std::string text(reinterpret_cast<const char*>(datum.data), datum.size);
    gnutls_free(datum.data);
    return text;
}

// Without an issuer, the result is an authority.
Identity make_identity(const std::string& name, const Identity* issuer = nullptr,
                       const char* purpose = nullptr, time_t lifetime_s = 3600) {
    gnutls_x509_privkey_t key, issuer_key;
    gnutls_x509_crt_t certificate, issuer_certificate;
    gnutls_x509_privkey_init(&key);
    gnutls_x509_privkey_init(&issuer_key);
    gnutls_x509_crt_init(&certificate);
    gnutls_x509_crt_init(&issuer_certificate);
    gnutls_x509_privkey_generate(key, GNUTLS_PK_ECDSA, 256, 0);
    gnutls_x509_crt_set_version(certificate, 3);
    gnutls_x509_crt_set_serial(certificate, "\1", 1);
    gnutls_x509_crt_set_dn(certificate, ("CN=" + name).c_str(), nullptr);
    gnutls_x509_crt_set_key(certificate, key);
    gnutls_x509_crt_set_activation_time(certificate, time(nullptr) - 7200);
    gnutls_x509_crt_set_expiration_time(certificate, time(nullptr) + lifetime_s);
    gnutls_x509_crt_set_ca_status(certificate, issuer == nullptr);
    if (purpose) gnutls_x509_crt_set_key_purpose_oid(certificate, purpose, 0);
    if (issuer) {
        const gnutls_datum_t pem = datum_of(issuer->certificate), pem_key = datum_of(issuer->key);
        gnutls_x509_crt_import(issuer_certificate, &pem, GNUTLS_X509_FMT_PEM);
        gnutls_x509_privkey_import(issuer_key, &pem_key, GNUTLS_X509_FMT_PEM);
    }
    EXPECT_EQ(gnutls_x509_crt_sign2(certificate, issuer ? issuer_certificate : certificate,
                                    issuer ? issuer_key : key, GNUTLS_DIG_SHA256, 0),
              0);
    gnutls_datum_t pem{}, pem_key{};
    gnutls_x509_crt_export2(certificate, GNUTLS_X509_FMT_PEM, &pem);
    gnutls_x509_privkey_export2(key, GNUTLS_X509_FMT_PEM, &pem_key);
    gnutls_x509_crt_deinit(certificate);
    gnutls_x509_crt_deinit(issuer_certificate);
    gnutls_x509_privkey_deinit(key);
    gnutls_x509_privkey_deinit(issuer_key);
    return {take_datum(pem), take_datum(pem_key)};
}

class Client {
  public:
    explicit Client(const sockaddr_in& address) : socket_(socket(AF_INET, SOCK_STREAM, 0)) {
        const timeval timeout{8, 0};
        setsockopt(socket_.get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
        setsockopt(socket_.get(), SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
        EXPECT_EQ(connect(socket_.get(), reinterpret_cast<const sockaddr*>(&address),
                          sizeof address),
                  0);
    }

    bool start_tls(const Identity* identity = nullptr, const char* priorities = "NORMAL") {
        gnutls_certificate_credentials_t credentials;
        gnutls_certificate_allocate_credentials(&credentials);
        credentials_.reset(credentials, gnutls_certificate_free_credentials);
        if (identity) {
            const gnutls_datum_t pem = datum_of(identity->certificate);
            const gnutls_datum_t key = datum_of(identity->key);
            gnutls_certificate_set_x509_key_mem(credentials, &pem, &key, GNUTLS_X509_FMT_PEM);
        }
        gnutls_session_t session;
        gnutls_init(&session, GNUTLS_CLIENT | GNUTLS_FORCE_CLIENT_CERT | GNUTLS_NO_SIGNAL);
        tls_.reset(session, gnutls_deinit);
        gnutls_priority_set_direct(session, priorities, nullptr);
        gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, credentials);
        gnutls_transport_set_int(session, socket_.get());
        int result = GNUTLS_E_INTERRUPTED;
        while (result == GNUTLS_E_INTERRUPTED) result = gnutls_handshake(session);
        return result == 0;
    }
    void end_tls() { gnutls_bye(tls_.get(), GNUTLS_SHUT_WR); }
    void half_close() { shutdown(socket_.get(), SHUT_WR); }

    void send(std::string_view data) {
        while (!data.empty()) {
            const ssize_t size =
                tls_ ? gnutls_record_send(tls_.get(), data.data(), data.size())
                     : ::send(socket_.get(), data.data(), data.size(), MSG_NOSIGNAL);
            if (size <= 0) return;
            data.remove_prefix(static_cast<size_t>(size));
        }
    }
    // These return less if the connection ends.
    std::string read_through(std::string_view end) {
        while (input_.find(end) == std::string::npos) {
            if (!read_more()) return std::exchange(input_, {});
        }
        return read_bytes(input_.find(end) + end.size());
    }
    std::string read_bytes(size_t size) {
        while (input_.size() < size && read_more()) continue;
        std::string data = input_.substr(0, size);
        input_.erase(0, size);
        return data;
    }
    std::string read_to_end() { return read_bytes(std::string::npos); }
    std::string read_response() {
        const std::string head = read_through("\r\n\r\n");
        const size_t length = head.find("Content-Length: ");
        if (length == std::string::npos) return head;
        return head + read_bytes(std::stoul(head.substr(length + 16)));
    }
    std::string ask(std::string_view request) {
        send(request);
        return read_response();
    }

  private:
    bool read_more() {
        char buffer[65536];
        const ssize_t size = tls_ ? gnutls_record_recv(tls_.get(), buffer, sizeof buffer)
                                  : recv(socket_.get(), buffer, sizeof buffer, 0);
        // A socket with a timeout reports an interruption after the process has been suspended.
        if (tls_ ? size == GNUTLS_E_INTERRUPTED : size < 0 && errno == EINTR) return read_more();
        if (size > 0) input_.append(buffer, static_cast<size_t>(size));
        EXPECT_FALSE(tls_ ? size == GNUTLS_E_AGAIN : size < 0 && errno == EAGAIN) << "timed out";
        return size > 0;
    }

    Fd socket_;
    std::shared_ptr<gnutls_certificate_credentials_st> credentials_;
    std::shared_ptr<gnutls_session_int> tls_;
    std::string input_;
};

std::string post(std::string_view path, std::string_view body, std::string_view headers = "") {
    return fmt::format("POST {} HTTP/1.1\r\nHost: h\r\n{}Content-Length: {}\r\n\r\n{}", path,
                       headers, body.size(), body);
}

constexpr std::string_view kGetPage = "GET /health?x HTTP/1.1\r\n\r\n";

std::string big_endian(size_t value) {
    return {char(value >> 24), char(value >> 16), char(value >> 8), char(value)};
}

std::string grpc_message(const std::string& message) {
    return '\0' + big_endian(message.size()) + message;
}

std::string range_message(const std::string& key) {
    pb::RangeRequest request;
    request.set_key(key);
    return grpc_message(request.SerializeAsString());
}

// Writes frames by hand, and ignores flow control.
class Http2Client : public Client {
  public:
    struct Response {
        std::map<std::string, std::string> headers;
        std::string body;
        int header_frames = 0;
        bool has_ended = false;
    };

    explicit Http2Client(const sockaddr_in& address, bool has_tls = false) : Client(address) {
        nghttp2_hd_inflate_new(&inflater_);
        if (has_tls) start_tls();
        send(NGHTTP2_CLIENT_MAGIC);
        send_frame(NGHTTP2_SETTINGS, 0, 0, "");
    }
    ~Http2Client() { nghttp2_hd_inflate_del(inflater_); }

    void send_frame(int type, int flags, size_t stream, const std::string& payload) {
        send(big_endian(payload.size()).substr(1) + char(type) + char(flags) + big_endian(stream) +
             payload);
    }
    void grant_window(size_t stream) {
        for (const size_t id : {size_t{0}, stream}) {
            send_frame(NGHTTP2_WINDOW_UPDATE, 0, id, big_endian(16 << 20));
        }
    }
    size_t start(const std::string& path, const std::string& body, bool is_last = true,
                 const std::string& content_type = "application/grpc") {
        const size_t stream = std::exchange(next_stream_, next_stream_ + 2);
        const auto header = [](const std::string& name, const std::string& value) {
            return std::string{'\0', char(name.size())} + name + char(value.size()) + value;
        };
        send_frame(NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, stream,
                   header(":method", "POST") + header(":scheme", "http") + header(":path", path) +
                       header(":authority", "h") + header("content-type", content_type));
        for (size_t at = 0; at < body.size(); at += 16384) {
            send_frame(NGHTTP2_DATA, 0, stream, body.substr(at, 16384));
        }
        if (is_last) send_frame(NGHTTP2_DATA, NGHTTP2_FLAG_END_STREAM, stream, "");
        return stream;
    }
    Response finish(size_t stream) {
        while (!responses[stream].has_ended && read_frame()) continue;
        return responses[stream];
    }
    bool read_frame() {
        const std::string head = read_bytes(9);
        if (head.size() < 9) return false;
        const auto number = [&](size_t from, size_t size) {
            size_t value = 0;
            for (const char c : head.substr(from, size)) value = value << 8 | uint8_t(c);
            return value;
        };
        const std::string payload = read_bytes(number(0, 3));
        Response& response = responses[number(5, 4)];
        has_goaway |= head[3] == NGHTTP2_GOAWAY;
        if (head[3] == NGHTTP2_DATA) response.body += payload;
        if (head[3] == NGHTTP2_HEADERS) inflate(payload, response);
        if (head[3] <= NGHTTP2_HEADERS) response.has_ended = head[4] & NGHTTP2_FLAG_END_STREAM;
        return true;
    }

    std::map<size_t, Response> responses;
    bool has_goaway = false;

  private:
    void inflate(std::string_view block, Response& response) {
        ++response.header_frames;
        for (int flags = 0; !(flags & NGHTTP2_HD_INFLATE_FINAL);) {
            nghttp2_nv field;
            const ssize_t size =
                nghttp2_hd_inflate_hd2(inflater_, &field, &flags,
                                       reinterpret_cast<const uint8_t*>(block.data()), block.size(),
                                       1);
            ASSERT_GE(size, 0);
            block.remove_prefix(static_cast<size_t>(size));
            if (!(flags & NGHTTP2_HD_INFLATE_EMIT)) continue;
            response.headers[std::string(field.name, field.name + field.namelen)] =
                std::string(field.value, field.value + field.valuelen);
        }
        nghttp2_hd_inflate_end_headers(inflater_);
    }

    nghttp2_hd_inflater* inflater_ = nullptr;
    size_t next_stream_ = 1;
};

class EtcdHttp : public testing::Test {
  protected:
    EtcdHttp() {
        std::filesystem::create_directories(directory_);
        const Identity identity = make_identity("server", &authority_);
        std::ofstream(files_.certificate) << identity.certificate;
        std::ofstream(files_.key) << identity.key;
        std::ofstream(files_.client_ca) << authority_.certificate;
        server_.emplace(loop_, service_, files_);
        plain_ = listen_on_loopback(false);
        secure_ = listen_on_loopback(true);
        thread_ = std::thread([this] { loop_.run(); });
    }
    ~EtcdHttp() override {
        loop_.stop();
        thread_.join();
        std::filesystem::remove_all(directory_);
    }

    sockaddr_in listen_on_loopback(bool has_tls) {
        Fd listener(socket(AF_INET, SOCK_STREAM, 0));
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        socklen_t size = sizeof address;
        EXPECT_EQ(bind(listener.get(), reinterpret_cast<sockaddr*>(&address), size), 0);
        EXPECT_EQ(listen(listener.get(), 512), 0);
        getsockname(listener.get(), reinterpret_cast<sockaddr*>(&address), &size);
        server_->listen(std::move(listener), has_tls ? Transport::tls : Transport::plain);
        return address;
    }
    void run_on_loop(const std::function<void()>& action) {
        const auto done = std::make_shared<std::promise<void>>();
        loop_.post([&action, done] {
            action();
            done->set_value();
        });
        done->get_future().wait();
    }
    // Evaluates `condition` on the loop's thread.
    bool wait_until(const std::function<bool()>& condition) {
        const auto deadline = std::chrono::steady_clock::now() + 8s;
        bool is_met = false;
        while (!is_met && std::chrono::steady_clock::now() < deadline) {
            run_on_loop([&] { is_met = condition(); });
        }
        return is_met;
    }
    std::string get_page_as(const Identity* identity) {
        Client client(secure_);
        return client.start_tls(identity) ? client.ask(kGetPage) : "";
    }

    const std::string directory_ = fmt::format("{}etcd-http-{}", testing::TempDir(), getpid());
    const TlsFiles files_{directory_ + "/cert", directory_ + "/key", directory_ + "/ca"};
    const Identity authority_ = make_identity("authority");
    Loop loop_;
    FakeService service_;
    std::optional<Server> server_;
    sockaddr_in plain_{};
    sockaddr_in secure_{};
    std::thread thread_;
};

TEST_F(EtcdHttp, PageKnowsTheUserOfALoopbackClient) {
    EXPECT_CONTAINS(Client(plain_).ask(kGetPage),
                    fmt::format("/health?x address=127.0.0.1 uid={} name=none;", getuid()));
}

TEST_F(EtcdHttp, JsonAcceptsTheDialectOfEtcd) {
    Client client(plain_);
    for (const char* body : {R"({"key":"YQ=="})", R"({"key":"YQ==\n"})",
                             R"({"key":"YQ==","unknown":{"a":[1]},"limit":"3"})",
                             R"( {"key":"YQ==","rangeEnd":null,"sort_order":1,"limit":3})"}) {
        EXPECT_CONTAINS(client.ask(post("/v3beta/kv/range", body)), R"({"kvs":[{"key":"YQ=="}]})");
    }
    EXPECT_CONTAINS(client.ask(post("/v3alpha/kv/range", "")), R"({"kvs":[{}]})");
}

TEST_F(EtcdHttp, TokenIsAcceptedInEveryHeaderThatEtcdReads) {
    run_on_loop([&] { service_.trusts_everybody = false; });
    const auto ask = [&](const char* headers) {
        return Client(plain_).ask(post("/v3/kv/range", std::string(5000, ' '), headers));
    };
    for (const char* headers :
         {"Grpc-Metadata-Token: secret\r\n", "Authorization: Bearer secret\r\n",
          "Authorization: bearer secret\r\n",
          "Authorization: Basic proxy\r\nGrpc-Metadata-Token: secret\r\n",
          "Grpc-Metadata-Token: secret\r\nAuthorization: Basic proxy\r\n"})
        EXPECT_CONTAINS(ask(headers), "200 OK") << headers;
    for (const char* headers : {"Authorization: Bearer\r\n", "Authorization: Digest secret\r\n"})
        EXPECT_CONTAINS(ask(headers), "403 Forbidden") << headers;
}

TEST_F(EtcdHttp, JsonErrorsKeepTheConnection) {
    Client client(plain_);
    for (const char* body : {"{", "[]", "null", R"({"key":"!"})", R"({"limit":"x"})",
                             R"({"sort_order":"UP"})", R"({"sort_order":"UP","unknown":1})"}) {
        EXPECT_CONTAINS(client.ask(post("/v3/kv/range", body)), "400 Bad Request") << body;
    }
    const std::string timeout = client.ask(post("/v3/kv/put", "{}"));
    EXPECT_CONTAINS(timeout, "HTTP/1.1 504");
    EXPECT_CONTAINS(timeout, R"({"error":"etcdserver: request timed out",)"
                             R"("message":"etcdserver: request timed out","code":4})");
    EXPECT_CONTAINS(client.ask(post("/v3/cluster/member/add", "{}")),
                    "membership belongs to assent");
    EXPECT_CONTAINS(client.ask(post("/v3/kv/range", "{}", "Origin: x\r\n")), "403 Forbidden");
    EXPECT_CONTAINS(client.ask("GET /v3/kv/range HTTP/1.1\r\n\r\n"), "501 Not Implemented");
}

TEST_F(EtcdHttp, JsonRequestsHaveLimitedComplexity) {
    std::string wide = "[0";
    for (int i = 0; i < 9000; ++i) wide += ",0";
    std::string lists = "[[]";
    for (int i = 0; i < 2100; ++i) lists += ",[]";
    for (const std::string& value :
         {wide + "]", lists + "]", std::string(120, '[') + std::string(120, ']')}) {
        EXPECT_CONTAINS(Client(plain_).ask(post("/v3/kv/range", R"({"unknown":)" + value + "}")),
                        "too many values or levels");
    }
}

TEST_F(EtcdHttp, MalformedHttpIsRefused) {
    for (const std::string& request :
         {std::string("hello\r\n\r\n"), post("/", "", "X: " + std::string(20000, 'x') + "\r\n")}) {
        Client client(plain_);
        client.send(request);
        EXPECT_CONTAINS(client.read_to_end(), "400 Bad Request");
    }
}

TEST_F(EtcdHttp, PipelinedRequestsAreAnsweredInOrderAfterHalfClose) {
    const std::string large = fmt::format(R"({{"key":"{}"}})", std::string(400'000, 'A'));
    Client client(plain_);
    client.send(post("/v3/kv/range", large) + post("/v3/kv/put", "{}") + std::string(kGetPage));
    client.half_close();
    EXPECT_NE(client.read_response().find(large), std::string::npos);
    EXPECT_CONTAINS(client.read_response(), "504");
    EXPECT_CONTAINS(client.read_to_end(), "/health");
}

TEST_F(EtcdHttp, ChunkedRequestGets100Continue) {
    Client client(plain_);
    EXPECT_CONTAINS(client.ask("POST /v3/kv/range HTTP/1.1\r\nExpect: 100-continue\r\n"
                               "Transfer-Encoding: chunked\r\n\r\n"),
                    "100 Continue");
    EXPECT_CONTAINS(client.ask("1\r\n{\r\n1\r\n}\r\n0\r\n\r\n"), "200 OK");
}

TEST_F(EtcdHttp, KeepAliveTakesSeveralMessagesAndKeepsTheConnection) {
    Client client(plain_);
    client.ask(post("/v3/lease/keepalive", "{\"ID\":1,\"x\":\"\\\"}\"}\n{\"ID\":2}\n"));
    EXPECT_EQ(client.read_through("0\r\n\r\n"),
              "16\r\n{\"result\":{\"ID\":\"1\"}}\n\r\n"
              "16\r\n{\"result\":{\"ID\":\"2\"}}\n\r\n0\r\n\r\n");
    EXPECT_CONTAINS(client.ask(kGetPage), "200 OK");
}

TEST_F(EtcdHttp, WatchEndsItsConnectionWithoutAnnouncingIt) {
    Client client(plain_);
    EXPECT_EQ(client.ask(post("/v3/watch", "{}")).find("close"), std::string::npos);
    run_on_loop([&] {
        pb::WatchResponse large;
        large.add_events()->mutable_kv()->set_value(std::string(300'000, 'x'));
        service_.open_call->send(large.SerializeAsString());
        service_.open_call->send("");
        service_.open_call->finish(kCompacted);
    });
    client.read_through("{\"result\":{\"created\":true}}\n\r\n");
    client.read_through("eHh4\"}}]}}\n\r\n");
    EXPECT_CONTAINS(client.read_to_end(),
                    "{\"result\":{}}\n\r\n8a\r\n{\"error\":{\"grpc_code\":11,\"http_code\":400,");
}

TEST_F(EtcdHttp, DisconnectCancelsAWaitingCall) {
    Client(plain_).send(post("/v3/lock/lock", "{}"));
    EXPECT_TRUE(wait_until([&] { return service_.cancelled_count == 1; }));
}

TEST_F(EtcdHttp, RequestSizeDependsOnCredentials) {
    run_on_loop([&] { service_.trusts_everybody = false; });
    const auto ask = [&](size_t size, const char* headers) {
        return Client(plain_).ask(post("/v3/kv/range", std::string(size, ' '), headers));
    };
    EXPECT_CONTAINS(ask(5000, ""), "403 Forbidden");
    EXPECT_CONTAINS(ask(5000, "Authorization: secret\r\n"), "200 OK");
    EXPECT_CONTAINS(ask(4 << 20, "Authorization: secret\r\n"), "request is too large");
}

TEST_F(EtcdHttp, OldestStrangerIsEvicted) {
    if (raise_descriptor_limit() < 4200) GTEST_SKIP() << "the limit on open files is too low";
    run_on_loop([&] { service_.trusts_everybody = false; });
    Client trusted(plain_);
    trusted.ask(post("/v3/kv/range", "", "Authorization: secret\r\n"));
    std::vector<Client> strangers;
    for (int i = 0; i < 2049; ++i) strangers.emplace_back(plain_);
    EXPECT_EQ(strangers.front().read_to_end(), "");
    EXPECT_CONTAINS(strangers[1].ask(kGetPage), "200 OK");
    EXPECT_CONTAINS(strangers.back().ask(kGetPage), "200 OK");
    EXPECT_CONTAINS(trusted.ask(kGetPage), "200 OK");
}

TEST_F(EtcdHttp, NodeThatStopsServingClosesCallsButAnswersPages) {
    Client watcher(plain_);
    watcher.send(post("/v3/watch", "{}"));
    watcher.read_through("}\n\r\n");
    Http2Client grpc(plain_);
    grpc.finish(grpc.start("/etcdserverpb.KV/Range", range_message("a")));
    run_on_loop([&] { service_.serves = false; });
    EXPECT_EQ(watcher.read_to_end(), "");
    while (grpc.read_frame()) continue;
    EXPECT_TRUE(grpc.has_goaway);
    EXPECT_EQ(Client(plain_).ask(post("/v3/kv/range", "{}")), "");
    EXPECT_EQ(Http2Client(plain_).read_to_end(), "");
    EXPECT_CONTAINS(Client(plain_).ask(kGetPage), "200 OK");
}

TEST_F(EtcdHttp, GrpcAnswersConcurrentAndLargeCalls) {
    for (const bool has_tls : {false, true}) {
        Http2Client client(has_tls ? secure_ : plain_, has_tls);
        // The large window applies only once the settings have been acknowledged.
        client.send_frame(NGHTTP2_SETTINGS, NGHTTP2_FLAG_ACK, 0, "");
        std::map<size_t, std::string> keys;
        for (int i = 0; i < 200; ++i) {
            const std::string key = i == 7 ? std::string(1 << 20, 'k') : std::to_string(i);
            keys[client.start("/etcdserverpb.KV/Range", range_message(key))] = key;
        }
        client.grant_window(15);
        for (const auto& [stream, key] : keys) {
            auto response = client.finish(stream);
            ASSERT_EQ(response.headers["grpc-status"], "0");
            EXPECT_TRUE(response.body.ends_with(key));
        }
    }
}

TEST_F(EtcdHttp, GrpcErrorsHaveOnlyTrailers) {
    Http2Client client(plain_);
    const auto fail = [&](const std::string& method, const std::string& body) {
        auto response = client.finish(client.start("/etcdserverpb." + method, body));
        EXPECT_EQ(response.header_frames, 1);
        return response.headers["grpc-status"] + " " + response.headers["grpc-message"];
    };
    EXPECT_EQ(fail("KV/Put", grpc_message("")), "14 etcdserver: request timed out");
    EXPECT_CONTAINS(fail("KV/Range", '\1' + big_endian(0)), "12 assent-etcd: the compression");
    EXPECT_CONTAINS(fail("KV/Range", '\0' + big_endian(3 << 20)), "8 assent-etcd");
    EXPECT_CONTAINS(fail("KV/Range", '\0' + big_endian(9)), "3 assent-etcd");
    EXPECT_CONTAINS(fail("Cluster/MemberAdd", ""), "membership belongs to assent");
    EXPECT_CONTAINS(fail("KV/100%", ""), "KV/100%25 is not supported");
}

TEST_F(EtcdHttp, GrpcStreamCarriesSeveralRequests) {
    Http2Client client(plain_);
    auto response = client.finish(client.start("/etcdserverpb.Lease/LeaseKeepAlive",
                                               grpc_message("\10\1") + grpc_message("\10\2")));
    EXPECT_EQ(response.body, grpc_message("\20\1") + grpc_message("\20\2"));
    EXPECT_EQ(response.headers["grpc-status"], "0");
}

TEST_F(EtcdHttp, GrpcStreamReportsBackpressureAndCancellation) {
    Http2Client client(plain_);
    const size_t stream = client.start("/etcdserverpb.Watch/Watch", grpc_message(""), false);
    ASSERT_TRUE(wait_until([&] { return service_.open_call != nullptr; }));
    run_on_loop([&] { service_.open_call->send(std::string(400'000, 'x')); });
    EXPECT_EQ(client.finish(client.start("/etcdserverpb.KV/Put", grpc_message(""))).header_frames,
              1);
    run_on_loop([&] { EXPECT_FALSE(service_.open_call->is_writable()); });
    client.grant_window(stream);
    EXPECT_TRUE(wait_until([&] { return service_.writable_count == 1; }));
    client.send_frame(NGHTTP2_RST_STREAM, 0, stream, big_endian(NGHTTP2_CANCEL));
    EXPECT_TRUE(wait_until([&] { return service_.cancelled_count == 1; }));
}

TEST_F(EtcdHttp, JsonAndPagesWorkOverHttp2) {
    Http2Client client(secure_, true);
    EXPECT_EQ(client.finish(client.start("/v3/kv/range", "{}", true, "text/plain")).body,
              R"({"kvs":[{}]})");
    EXPECT_CONTAINS(client.finish(client.start("/version", "", true, "text/plain")).body,
                    "/version");
}

TEST_F(EtcdHttp, TlsVerifiesClientCertificates) {
    const Identity other_authority = make_identity("authority");
    const Identity valid = make_identity("alice", &authority_, GNUTLS_KP_TLS_WWW_CLIENT);
    EXPECT_CONTAINS(get_page_as(&valid), "uid=none name=alice;");
    EXPECT_CONTAINS(get_page_as(nullptr), "uid=none name=none;");
    for (const Identity& invalid : {make_identity("alice", &other_authority),
                                    make_identity("alice", &authority_, GNUTLS_KP_TLS_WWW_SERVER),
                                    make_identity("alice", &authority_, nullptr, -60)}) {
        EXPECT_EQ(get_page_as(&invalid), "");
    }
}

TEST_F(EtcdHttp, TlsNeedsVersion12) {
    EXPECT_TRUE(Client(secure_).start_tls(nullptr, "NORMAL:-VERS-ALL:+VERS-TLS1.2"));
    EXPECT_FALSE(Client(secure_).start_tls(nullptr, "NORMAL:-VERS-ALL:+VERS-TLS1.1"));
}

TEST_F(EtcdHttp, TlsConnectionClosedByClientFreesItsSlot) {
    Client client(secure_);
    ASSERT_TRUE(client.start_tls());
    client.ask(kGetPage);
    client.end_tls();
    EXPECT_TRUE(wait_until([&] { return server_->connection_count() == 0; }));
}

TEST_F(EtcdHttp, TlsFilesAreCheckedAndReloaded) {
    EXPECT_THROW(check_tls_files({files_.client_ca, files_.key, ""}), Failure);
    EXPECT_THROW(check_tls_files({files_.certificate, files_.key, files_.key}), Failure);

    const Identity authority = make_identity("new authority");
    const Identity identity = make_identity("bob", &authority);
    std::ofstream(files_.client_ca) << authority.certificate;
    const auto deadline = std::chrono::steady_clock::now() + 8s;
    while (get_page_as(&identity).empty()) ASSERT_LT(std::chrono::steady_clock::now(), deadline);
}

}  // namespace
}  // namespace assent::etcd
