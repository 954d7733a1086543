// Benchmark clients that use etcd's gRPC API.
#include <google/protobuf/wire_format_lite.h>
#include <nghttp2/nghttp2.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "common/codec/scan.h"
#include "connection.h"
#include "peers.h"

namespace assent::peers {
namespace {

constexpr int32_t kWindow = 16 << 20;

// A gRPC client for etcd's KV service. Uses TLS if --key-file names a PEM file; see TlsClient.
class Etcd : public Connection {
  public:
    Etcd(lib::Reactor& reactor, const std::string& endpoint, const bench::BenchOptions& options)
        : Connection(reactor, endpoint, options.key_file), endpoint_(endpoint),
          local_(options.level == "local") {}

    void put(const std::string& key, std::string value, Done done) override {
        std::string request;
        put_field(1, key, request);
        put_field(2, value, request);
        call("/etcdserverpb.KV/Put", request, false, std::move(done));
    }
    void get(const std::string& key, Done done) override {
        std::string request;
        put_field(1, key, request);
        // Field 7 requests a serializable read, which may return stale data.
        if (local_) request += {7 << 3, 1};
        call("/etcdserverpb.KV/Range", request, true, std::move(done));
    }

  protected:
    struct Call {
        // The part of the request that has not been sent yet.
        std::string out;
        size_t received = 0;
        // If not null, the response body is appended to this string.
        std::string* response_body = nullptr;
        bool wants_value = false;
        std::string status;
    };

    static void put_field(uint32_t field, std::string_view bytes, std::string& out) {
        wire::put_varint(field << 3 | 2, out);
        wire::put_varint(bytes.size(), out);
        out += bytes;
    }

    void on_connected() override {
        nghttp2_session_callbacks* callbacks = nullptr;
        nghttp2_session_callbacks_new(&callbacks);
        nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
        nghttp2_session* session = nullptr;
        nghttp2_session_client_new(&session, callbacks, this);
        nghttp2_session_callbacks_del(callbacks);
        session_.reset(session);
        calls_.clear();
        const nghttp2_settings_entry settings{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kWindow};
        nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, &settings, 1);
        nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0, kWindow);
        start_session();
    }
    virtual void start_session() { mark_ready(); }
    // Is called after bytes have been appended to a call's `response_body`.
    virtual void on_response_data(std::string&) {}

    // A call without `done` does not count as an outstanding request.
    void call(const char* path, const std::string& request, bool wants_value, Done done,
              std::string* response_body = nullptr) {
        auto call = std::make_unique<Call>();
        call->response_body = response_body;
        call->wants_value = wants_value;
        call->out.push_back('\0');  // not compressed
        for (int shift = 24; shift >= 0; shift -= 8)
            call->out.push_back(char(request.size() >> shift));
        call->out += request;
        const auto header = [](std::string_view name, std::string_view value) {
            return nghttp2_nv{(uint8_t*)name.data(), (uint8_t*)value.data(), name.size(),
                              value.size(), NGHTTP2_NV_FLAG_NONE};
        };
        const char* scheme = uses_tls() ? "https" : "http";
        const std::array headers{header(":method", "POST"),
                                 header(":scheme", scheme),
                                 header(":path", path),
                                 header(":authority", endpoint_),
                                 header("te", "trailers"),
                                 header("content-type", "application/grpc")};
        nghttp2_data_provider body{};
        body.source.ptr = call.get();
        body.read_callback = on_read;
        const int32_t stream = nghttp2_submit_request(session_.get(), nullptr, headers.data(),
                                                      headers.size(), &body, nullptr);
        if (stream < 0) throw Failure(nghttp2_strerror(stream));
        calls_[stream] = std::move(call);
        if (done) await_reply(uint64_t(stream), std::move(done));
        send();
    }

  private:
    void send() {
        if (receiving_) return;  // nghttp2 must not send from within its callbacks
        const uint8_t* bytes = nullptr;
        for (ssize_t n; (n = nghttp2_session_mem_send(session_.get(), &bytes)) > 0;)
            write_bytes({reinterpret_cast<const char*>(bytes), size_t(n)});
    }

    size_t parse_input(std::string_view in) override {
        if (in.empty()) return 0;
        receiving_ = true;
        const ssize_t n =
            nghttp2_session_mem_recv(session_.get(), reinterpret_cast<const uint8_t*>(in.data()),
                                     in.size());
        receiving_ = false;
        if (n < 0) throw Failure(nghttp2_strerror(int(n)));
        send();
        return size_t(n);
    }

    Call* find(int32_t stream) {
        const auto it = calls_.find(stream);
        return it == calls_.end() ? nullptr : it->second.get();
    }

    static ssize_t on_read(nghttp2_session*, int32_t, uint8_t* to, size_t size, uint32_t* flags,
                           nghttp2_data_source* source, void*) {
        std::string& out = static_cast<Call*>(source->ptr)->out;
        const size_t n = std::min(size, out.size());
        std::memcpy(to, out.data(), n);
        out.erase(0, n);
        if (out.empty()) *flags |= NGHTTP2_DATA_FLAG_EOF;
        return ssize_t(n);
    }
    static int on_header(nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name,
                         size_t name_size, const uint8_t* value, size_t value_size, uint8_t,
                         void* self) {
        const std::string_view header(reinterpret_cast<const char*>(name), name_size);
        Call* call = static_cast<Etcd*>(self)->find(frame->hd.stream_id);
        if (call && (header == "grpc-status" || header == "grpc-message"))
            call->status.append(call->status.empty() ? "" : " ")
                .append(reinterpret_cast<const char*>(value), value_size);
        return 0;
    }
    static int on_data(nghttp2_session*, uint8_t, int32_t stream, const uint8_t* bytes, size_t size,
                       void* self) {
        Call* call = static_cast<Etcd*>(self)->find(stream);
        if (call) call->received += size;
        if (call && call->response_body) {
            call->response_body->append(reinterpret_cast<const char*>(bytes), size);
            static_cast<Etcd*>(self)->on_response_data(*call->response_body);
        }
        return 0;
    }
    static int on_close(nghttp2_session*, int32_t stream, uint32_t, void* user_data) {
        auto* self = static_cast<Etcd*>(user_data);
        const Call* call = self->find(stream);
        if (!call) return 0;
        // A response without a value consists only of a header of about 20 bytes.
        const bool found = !call->wants_value || call->received > 64;
        const std::string error = call->status.rfind("0", 0) != 0 ? "gRPC status " + call->status
                                  : !found                        ? "the key does not exist"
                                                                  : "";
        self->calls_.erase(stream);
        self->finish(uint64_t(stream), error);
        return 0;
    }

    struct SessionDeleter {
        void operator()(nghttp2_session* session) const { nghttp2_session_del(session); }
    };
    const std::string endpoint_;
    const bool local_;
    bool receiving_ = false;
    std::unique_ptr<nghttp2_session, SessionDeleter> session_;
    std::map<int32_t, std::unique_ptr<Call>> calls_;
};

// A client whose put() acquires and releases a lock of etcd's Lock service. Only one put() may be
// outstanding at a time.
class EtcdLock : public Etcd {
  public:
    using Etcd::Etcd;

    // Every contender acquires and releases the lock before the client disconnects.
    bool should_drain() const override { return true; }

    void put(const std::string&, std::string, Done done) override {
        std::string request;
        put_field(1, lock_name(), request);
        put_integer(2, lease_, request);
        response_.clear();
        const auto on_locked = [this, done](int code, const std::string& reason) {
            if (!reason.empty()) return done(code, reason);
            std::string unlock;
            put_field(1, extract_key(response_), unlock);
            call("/v3lockpb.Lock/Unlock", unlock, false, done);
        };
        call("/v3lockpb.Lock/Lock", request, false, on_locked, &response_);
    }

  private:
    // The lease is long because the client never renews it.
    static constexpr uint64_t kLeaseS = 3600;

    static void put_integer(uint32_t field, uint64_t value, std::string& out) {
        wire::put_varint(field << 3, out);
        wire::put_varint(value, out);
    }

    // Extracts the key from a Lock response. The key is the last field and starts with the lock's
    // name.
    static std::string extract_key(const std::string& response) {
        const size_t position = response.rfind(lock_name());
        if (position == std::string::npos) throw Failure("etcd's Lock response contains no key");
        return response.substr(position);
    }

    void start_session() override {
        static uint32_t leases = 0;
        lease_ = uint64_t(::getpid()) << 32 | ++leases;
        std::string request;
        put_integer(1, kLeaseS, request);
        put_integer(2, lease_, request);
        call("/etcdserverpb.Lease/LeaseGrant", request, false,
             [this](int, const std::string& reason) {
                 if (reason.empty()) mark_ready();
             });
    }

    uint64_t lease_ = 0;
    std::string response_;
};

// A client with `watchers` streams on all keys. A put() completes when every stream has received
// its event, so no other client may write.
class EtcdWatch : public Etcd {
  public:
    EtcdWatch(lib::Reactor& reactor, const std::string& endpoint,
              const bench::BenchOptions& options, size_t watchers)
        : Etcd(reactor, endpoint, options), watchers_(watchers) {}

    void put(const std::string& key, std::string value, Done done) override {
        await_reply(kFirstRequest + puts_++, std::move(done));
        Etcd::put(key, std::move(value), {});
    }

  private:
    // The request numbers lie above all stream IDs.
    static constexpr uint64_t kFirstRequest = uint64_t{1} << 32;

    void start_session() override {
        const std::string_view zero("\0", 1);
        std::string create, request;
        put_field(1, zero, create);
        put_field(2, zero, create);
        put_field(1, create, request);
        bodies_.assign(watchers_, {});
        created_ = events_ = puts_ = completed_ = 0;
        for (std::string& body : bodies_)
            call("/etcdserverpb.Watch/Watch", request, false, {}, &body);
    }

    void on_response_data(std::string& body) override {
        constexpr size_t kPrefixBytes = 5;
        std::string_view rest = body;
        while (rest.size() >= kPrefixBytes) {
            size_t length = 0;
            for (size_t i = 1; i < kPrefixBytes; ++i) length = length << 8 | uint8_t(rest[i]);
            if (rest.size() < kPrefixBytes + length) break;
            count_fields(rest.substr(kPrefixBytes, length));
            rest.remove_prefix(kPrefixBytes + length);
        }
        body.erase(0, body.size() - rest.size());
        while (completed_ < events_ / watchers_) finish(kFirstRequest + completed_++, "");
    }

    // Counts the fields `created` and `events` of a WatchResponse.
    void count_fields(std::string_view message) {
        using google::protobuf::internal::WireFormatLite;
        google::protobuf::io::CodedInputStream input(reinterpret_cast<const uint8_t*>(
                                                         message.data()),
                                                     int(message.size()));
        while (const uint32_t tag = input.ReadTag()) {
            const int field = WireFormatLite::GetTagFieldNumber(tag);
            if (field == 3 && ++created_ == watchers_) mark_ready();
            if (field == 11) ++events_;
            if (!WireFormatLite::SkipField(&input, tag)) return;
        }
    }

    const size_t watchers_;
    std::vector<std::string> bodies_;
    uint64_t created_ = 0;
    uint64_t events_ = 0;
    uint64_t puts_ = 0;
    uint64_t completed_ = 0;
};

}  // namespace

std::unique_ptr<bench::Target> make_etcd_watch(lib::Reactor& reactor, const std::string& endpoint,
                                               const bench::BenchOptions& options) {
    return std::make_unique<EtcdWatch>(reactor, endpoint, options, 1000);
}

std::unique_ptr<bench::Target> make_etcd_event(lib::Reactor& reactor, const std::string& endpoint,
                                               const bench::BenchOptions& options) {
    return std::make_unique<EtcdWatch>(reactor, endpoint, options, 1);
}

std::unique_ptr<bench::Target> make_etcd_lock(lib::Reactor& reactor, const std::string& endpoint,
                                              const bench::BenchOptions& options) {
    return std::make_unique<EtcdLock>(reactor, endpoint, options);
}

std::unique_ptr<bench::Target> make_etcd(lib::Reactor& reactor, const std::string& endpoint,
                                         const bench::BenchOptions& options) {
    return std::make_unique<Etcd>(reactor, endpoint, options);
}

}  // namespace assent::peers
