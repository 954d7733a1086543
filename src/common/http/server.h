// The HTTP server of assent-exporter and assent-gateway, which is based on libmicrohttpd. It limits
// the number of connections, their memory, and the time that a client may take.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/fd.h"

struct MHD_Connection;
struct MHD_Daemon;

namespace assent::http {

using NamedValues = std::vector<std::pair<std::string, std::string>>;

struct Request {
    std::string method;
    std::string path;
    // The decoded parameters of the URL.
    NamedValues parameters{};
    // The names are in lowercase.
    NamedValues headers{};
    std::string body{};

    // These functions return the first value with that name, or nothing.
    std::optional<std::string> find_parameter(std::string_view name) const;
    std::optional<std::string> find_header(std::string_view name) const;
};

struct Response {
    unsigned status;
    const char* content_type;
    std::string body;
    NamedValues headers{};
};

class Server;

// One request and its response. Use it only in the server's thread. After the client has gone, the
// functions that send do nothing.
class Exchange {
  public:
    Exchange(Server& server, MHD_Connection* connection)
        : server_(server), connection_(connection) {}

    const Request& request() const { return request_; }
    bool is_open() const { return connection_; }

    void respond(Response response);
    // Ends the exchange and calls `on_abandoned` if the waiting client closes the connection.
    void watch_connection(std::function<void()> on_abandoned);
    // Like respond(), but the body continues. `on_sent` is called whenever everything has been
    // sent, and must lead to a call of append() or finish(). It is released when the exchange ends.
    // `on_abandoned` is called if the client closes the connection while the stream waits for data.
    void start_stream(Response response, std::function<void()> on_sent,
                      std::function<void()> on_abandoned);
    void append(std::string_view bytes);
    void finish(std::string_view bytes);

  private:
    friend class Server;

    void suspend();
    void resume();

    Server& server_;
    MHD_Connection* connection_;
    Request request_;
    // The response, until it has been passed to libmicrohttpd.
    std::optional<Response> response_;
    bool has_started_ = false;
    bool is_suspended_ = false;
    // A stream's unsent bytes, and whether its handler has been asked for more.
    std::string unsent_;
    std::function<void()> on_sent_;
    std::function<void()> on_abandoned_;
    bool is_abandoned_ = false;
    bool has_asked_ = false;
    bool is_finished_ = false;
};

class Server {
  public:
    struct Options {
        // A numeric IP address.
        std::string address;
        uint16_t port = 0;
        // In PEM format. Without them, the server does not use TLS.
        std::string certificate{};
        std::string private_key{};
        unsigned max_connections = 0;
        unsigned max_connections_per_address = 0;
        size_t max_body_bytes = 0;
        // The time within which a client must send a request, or receive a response.
        unsigned timeout_s = 0;
        // If false, the caller polls fd() and calls run().
        bool has_own_thread = false;
        // These headers are added to every response.
        NamedValues headers{};
        // If set, returns further headers for any response to the request.
        std::function<NamedValues(const Request&)> make_headers{};
        // Sees a request before its body is read, and may return the response.
        std::function<std::optional<Response>(const Request&)> screen{};
        // Must lead to a response within a limited time. With its own thread, the server needs the
        // response before the function returns.
        std::function<void(const std::shared_ptr<Exchange>&)> handle{};
        // Returns the response for an oversized body (413), a lack of memory (503), or an exception
        // of the functions above (500).
        std::function<Response(unsigned status, const std::string& message)> describe_error{};
    };

    // Starts listening. Throws Failure if an option is invalid or the server cannot start.
    explicit Server(Options options);
    ~Server();

    // Returns whether `address` is a numeric address that only this host can reach.
    static bool is_loopback(const std::string& address);

    int fd() const { return poller_.get(); }
    // Performs the pending work. Returns the milliseconds within which it must be called again,
    // unless fd() becomes readable or an exchange is used earlier.
    unsigned run();
    // Returns whether an exchange has produced output since the last call of run().
    bool has_unsent_responses() const { return has_resumed_; }
    // Shuts down the connections that have exceeded the timeout. Call this function periodically,
    // from any thread. libmicrohttpd's timeout is not sufficient, because every byte resets it.
    void close_expired_connections();

  private:
    friend class Exchange;
    struct Callbacks;

    // Starts or stops the timeout of a connection.
    void set_timer(MHD_Connection* connection, bool is_running);
    void close_abandoned_streams();

    const Options options_;
    // An epoll instance with libmicrohttpd's descriptor and the sockets of the streams, because the
    // library does not observe a suspended connection.
    Fd poller_;
    std::map<Exchange*, std::shared_ptr<Exchange>> exchanges_;
    size_t buffered_bytes_ = 0;
    // libmicrohttpd does not make its descriptor readable for a connection that has been resumed.
    bool has_resumed_ = false;
    std::mutex mutex_;
    // The monotonic time at which each running timeout started, by descriptor. Guarded by `mutex_`.
    std::map<int, int64_t> start_times_us_;
    MHD_Daemon* daemon_ = nullptr;
};

}  // namespace assent::http
