// A client's connection: the socket, TLS, the buffers and the limits that both versions of HTTP
// share. A connection is "trusted" once its client has shown credentials. Until then it is a
// "stranger", has low limits and may be evicted. Everything here runs on the loop's thread.
#pragma once

#include <list>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/fd.h"
#include "common/base/loop.h"
#include "etcd/http/tls.h"
#include "etcd/rpc/call_statistics.h"
#include "etcd/rpc/worker.h"
#include "etcd/store/validation.h"

namespace assent::etcd {

class Connection;
class Exchange;

inline constexpr size_t kMaxHeadBytes = 16 << 10;
// The maximum time to wait for a client that has stopped reading a response.
inline constexpr int64_t kStalledWriteUs = 30'000'000;

struct ServerOptions {
    RequestLimits limits;
    // The server updates these counters.
    std::shared_ptr<CallStatistics> statistics = std::make_shared<CallStatistics>();
};

// The state that the connections of a server share.
struct ServerContext {
    ServerContext(Loop& event_loop, Service& call_service, ServerOptions server_options);

    // Logs a refusal, unless another one has been logged recently.
    void log_refusal(const std::string& origin, std::string_view reason);
    // Ensures that the loop's batch-end hooks run again, even if this is called from one of them.
    void request_batch_end() { batch_end_request.schedule(); }

    Loop& loop;
    Service& service;
    const ServerOptions options;
    // A coarse clock for deadlines. It is updated whenever a connection does I/O.
    int64_t now_us;
    std::vector<char> read_buffer;
    size_t batch_read_bytes = 0;
    size_t batch_handshake_steps = 0;
    // The bytes of requests that have been received but not passed to the service.
    size_t request_bytes = 0;
    size_t trusted_count = 0;
    // The connections that have not presented valid credentials, by origin and oldest first.
    std::map<std::string, std::list<Connection*>> strangers;
    size_t stranger_count = 0;
    // The connections that must be flushed at the end of the batch, each at most once.
    std::vector<Connection*> unflushed;
    LogThrottle eviction_log;
    LogThrottle tls_log;
    LogThrottle refusal_log;
    DeferredCall batch_end_request{loop, [] {}};
    Worker worker;
};

// A version of HTTP. Its destructor aborts the open exchanges.
class Protocol {
  public:
    virtual ~Protocol() = default;

    // Consumes all of `data`.
    virtual void receive(std::string_view data) = 0;
    // The client will send nothing more.
    virtual void receive_end() = 0;
    virtual bool wants_input() const = 0;
    // Appends to the connection's output. Returns true if it stopped because that is full.
    virtual bool produce() = 0;
    // Is called once a second. Returns whether any exchange is in progress.
    virtual bool check_deadlines() = 0;
    // Returns whether the connection must be closed when the node stops serving.
    virtual bool carries_calls() const = 0;
    virtual void on_trusted() {}
    // Queues the protocol's notice, if it has one, that the connection is about to be closed.
    virtual void announce_close() {}
};

std::unique_ptr<Protocol> make_http1(Connection& connection);
// Returns null if memory has run out.
std::unique_ptr<Protocol> make_http2(Connection& connection);

class Connection {
  public:
    // `credentials` is null for a plain connection. Throws Failure if the loop refuses the socket.
    Connection(ServerContext& context, Fd socket, std::shared_ptr<const TlsCredentials> credentials,
               bool is_monitor);
    ~Connection();
    Connection(const Connection&) = delete;
    Connection& operator=(const Connection&) = delete;

    ServerContext& context() const { return context_; }
    const std::shared_ptr<Peer>& peer() const { return peer_; }
    // Returns the user or the address, for the log and for the budget of strangers.
    const std::string& origin() const { return origin_; }
    bool is_open() const { return state_ == State::open; }
    bool is_trusted() const { return is_trusted_; }
    // Makes the connection trusted if the service accepts the credentials, or returns the reason.
    Status try_to_trust(std::string_view token);
    // Restarts the idle deadline.
    void note_activity() { active_at_us_ = context_.now_us; }
    // Returns the time within which a request must arrive completely.
    int64_t request_timeout_us() const;

    // The plaintext that the next flush will write. Call schedule_flush() after appending.
    std::string& output() { return output_; }
    size_t unsent_bytes() const { return output_.size() + wire_.size() - wire_offset_; }
    // Account for output that is buffered elsewhere.
    void hold_output(size_t bytes) { held_output_bytes_ += bytes; }
    void release_output(size_t bytes) { held_output_bytes_ -= bytes; }
    size_t buffered_output_bytes() const { return unsent_bytes() + held_output_bytes_; }
    // Accounts for buffered requests. Returns false, and does nothing, if a limit is reached.
    bool reserve_input(size_t bytes);
    void release_input(size_t bytes);
    // Calls resume() on `exchange` after the next flush.
    void resume_after_flush(std::weak_ptr<Exchange> exchange);

    void schedule_flush();
    // Closes the connection at the end of the batch, even if output remains.
    void close();
    void close_after_output();
    void close_if_carrying_calls();
    void check_deadlines();
    // Writes to the socket. Returns false if the connection is closed and must be destroyed.
    bool flush();

  private:
    // While `lingering`, input is discarded, so that a reset does not destroy the last response.
    enum class State { open, draining, lingering, closed };

    void admit_stranger();
    void remove_stranger();
    void handle_events(uint32_t events);
    void read_socket();
    void receive_ciphertext(std::string_view data);
    void receive_plaintext(std::string_view data);
    void receive_end();
    void write_socket();
    void resume_exchanges();
    void update_events();

    ServerContext& context_;
    const Fd socket_;
    const std::shared_ptr<Peer> peer_;
    const std::string origin_;
    State state_ = State::open;
    bool is_trusted_ = false;
    bool is_http2_ = false;
    bool has_input_ended_ = false;
    bool has_sent_close_notify_ = false;
    bool is_flush_scheduled_ = false;
    uint32_t events_ = EPOLLIN;
    int64_t active_at_us_;
    // The last time at which the socket accepted output or none was waiting.
    int64_t written_at_us_;
    // The first bytes, until they show which protocol the client speaks.
    std::string preface_;
    std::string output_;
    // The bytes for the socket. Those before wire_offset_ have been written.
    std::string wire_;
    size_t wire_offset_ = 0;
    size_t held_output_bytes_ = 0;
    size_t request_bytes_ = 0;
    std::vector<std::weak_ptr<Exchange>> waiting_;
    std::unique_ptr<TlsSession> tls_;
    std::unique_ptr<Protocol> protocol_;
};

// Empties `buffer` and frees its memory if that is large.
inline void recycle_buffer(std::string& buffer) {
    buffer.clear();
    if (buffer.capacity() > (64 << 10)) buffer.shrink_to_fit();
}

// Drops the first `offset` bytes of `buffer` once they make up at least half of it, which amortizes
// the cost of moving the remaining bytes.
inline void compact_buffer(std::string& buffer, size_t& offset) {
    if (offset < buffer.size() - offset) return;
    if (offset == buffer.size()) {
        recycle_buffer(buffer);
    } else {
        buffer.erase(0, offset);
    }
    offset = 0;
}

}  // namespace assent::etcd
