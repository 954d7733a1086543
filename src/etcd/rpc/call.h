// The interface between the transports (gRPC and the JSON gateway) and the services. Messages cross
// it in protobuf's binary encoding. Everything here runs on the loop's thread.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "etcd/store/status.h"

namespace assent::etcd {

enum class Method {
    range,
    put,
    delete_range,
    txn,
    compact,
    watch,
    lease_grant,
    lease_revoke,
    lease_keep_alive,
    lease_time_to_live,
    lease_leases,
    lock,
    unlock,
    campaign,
    proclaim,
    leader,
    observe,
    resign,
    status,
    alarm,
    hash_kv,
    hash,
    snapshot,
    defragment,
    move_leader,
    member_list,
    health_check,
    health_watch,
    authenticate,
    auth_enable,
    auth_disable,
    auth_status,
    user_add,
    user_get,
    user_list,
    user_delete,
    user_change_password,
    user_grant_role,
    user_revoke_role,
    role_add,
    role_get,
    role_list,
    role_delete,
    role_grant_permission,
    role_revoke_permission,
};
inline constexpr size_t kMethodCount = size_t(Method::role_revoke_permission) + 1;

// The other end of a connection.
struct Peer {
    // The IP address.
    std::string address;
    // The owner of the client's socket. It is set only for connections over loopback without TLS.
    std::optional<uid_t> uid;
    bool has_tls = false;
    // The common name of the client's certificate, if the certificate has been verified. It is
    // empty if the certificate has no common name.
    std::optional<std::string> certificate_name;
    // Whether the client has connected to an address that serves only pages.
    bool is_monitor = false;

    bool is_loopback() const { return address.starts_with("127.") || address == "::1"; }
};

// One call of a method. The service may keep a call for as long as it likes. After the client has
// gone or the call has finished, send() and finish() do nothing.
class Call {
  public:
    // The handlers are never called from inside send() or finish(). The call destroys them when it
    // closes, so they may own a reference to it.
    struct Handlers {
        // Receives each request after the first in a watch or lease_keep_alive call.
        std::function<void(std::string_view request)> on_request;
        // The client of such a call will send no more requests, but it still receives responses.
        std::function<void()> on_requests_end;
        // is_writable() has become true again.
        std::function<void()> on_writable;
        // The client has cancelled the call or disconnected. It is not called after finish().
        std::function<void()> on_cancel;
    };

    virtual ~Call() = default;

    virtual Method method() const = 0;
    // Returns the same object for all calls of a connection. It lives at least as long as the call.
    virtual const Peer& peer() const = 0;
    virtual bool is_json() const = 0;
    // Returns the token from the request's headers, or an empty string.
    virtual const std::string& token() const = 0;
    // Returns the host and port that the client used in its URL.
    virtual const std::string& authority() const = 0;
    // Returns whether the client sent the header "hasleader: true".
    virtual bool requires_leader() const = 0;

    virtual bool is_open() const = 0;
    // Returns false while too much output is buffered for this call or its connection. A streaming
    // service must then wait for on_writable.
    virtual bool is_writable() const = 0;
    virtual void set_handlers(Handlers handlers) = 0;

    // Queues a response. The transport writes to the socket at the end of the loop's batch.
    virtual void send(std::string response) = 0;
    // Queues a part of a pb::RangeResponse whose parts have `total_bytes` in all. The first part
    // contains every field except `kvs`, and each later part only elements of `kvs`.
    virtual void send_range_part(std::string part, uint64_t total_bytes) = 0;
    // Ends the call after the queued responses. A successful unary call has sent one response.
    virtual void finish(const Status& status) = 0;
};

using CallPtr = std::shared_ptr<Call>;

// Limits a kind of log message, whose frequency clients control, to one in ten seconds.
class LogThrottle {
  public:
    bool allows(int64_t now_us) {
        if (now_us < next_us_) return false;
        next_us_ = now_us + 10'000'000;
        return true;
    }

  private:
    int64_t next_us_ = 0;
};

// The response to an HTTP request that is not a call, such as /health.
struct Page {
    int http_status = 200;
    std::string content_type;
    std::string body;
};

class Service {
  public:
    virtual ~Service() = default;

    // Starts a call whose first request has arrived. `request` is valid only during this method.
    virtual void start_call(const CallPtr& call, std::string_view request) = 0;
    // Passes the page at `path`, which includes the query string, to `done`, now or later.
    virtual void get_page(const Peer& peer, std::string_view path,
                          std::function<void(Page)> done) = 0;
    // Returns an error unless the client has some permission. The transport applies much lower
    // limits to the connections and request sizes of a client that has none. `token` may be empty.
    virtual Status check_credentials(const Peer& peer, std::string_view token) = 0;
    // Returns false while this node cannot serve calls. The transport then closes the connections
    // that make calls, because that is the only signal on which all clients try another address.
    virtual bool is_serving() const = 0;
};

}  // namespace assent::etcd
