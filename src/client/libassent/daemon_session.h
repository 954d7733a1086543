// A connection to assentd that performs the handshake and reconnects with exponential backoff. If
// there are several addresses, it tries the next one after a failure. No method blocks, and only
// ready() and tick() call the owner's hooks.
#pragma once

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "client/libassent/happy_eyeballs.h"
#include "client/libassent/reactor.h"
#include "common/base/fd.h"
#include "common/net/channel.h"
#include "common/net/frames.h"
#include "common/net/resolver.h"
#include "proto/client.pb.h"

namespace assent::lib {

class DaemonSession final : public Reactor::Source {
  public:
    struct Hooks {
        // Called when the handshake has succeeded. It may call fail().
        std::function<void(const pb::HelloReply&)> up;
        std::function<void(pb::ServerFrame&&, size_t bytes)> frame;
        // Called when a session is lost or a connection attempt fails. The session reconnects
        // unless stop() is called.
        std::function<void(bool was_up, pb::Code, const std::string& reason)> down;
        // Returns whether the owner expects data from the daemon. While it does, a silent daemon is
        // pinged, and the session fails if there is no response. If this hook is null, no pings are
        // sent.
        std::function<bool()> waiting = nullptr;
    };

    // `address_list` contains one or more addresses. `group` is sent in the Hello message; it is
    // empty if the owner does not need a client ID.
    DaemonSession(Reactor& reactor, const std::string& address_list, std::string group,
                  std::string program, Hooks hooks);
    ~DaemonSession();
    // Enables TLS on TCP connections. The key file is read for each connection, and its keys are
    // tried in order. Call this before start().
    void set_key_file(std::string file) { key_path_ = std::move(file); }

    // Starts connecting. If `deadline` is near, the remaining time is divided among the addresses.
    void start(Time now, Time deadline = kNever);
    void stop();
    // Stops without closing the socket, because the program has already closed it and its
    // descriptor number may have been reused.
    void abandon();
    const std::string& group() const { return group_; }
    // Returns the number of known servers: the configured addresses, or the addresses that the last
    // host name resolved to, whichever is greater.
    size_t server_count() const { return std::max(endpoints_.size(), resolved_count_); }
    // Fails the session and moves on to the next server, which may be another address of the same
    // host name.
    void fail_over(pb::Code code, const std::string& reason);
    // Sets the timeout for each of the first connection attempts after a session is lost. It
    // applies only if there are several servers, and it doubles after every round of attempts.
    void limit_reconnect_time(std::chrono::milliseconds limit) { reconnect_limit_ = limit; }
    bool up() const { return state_ == State::up; }
    // Returns a human-readable reason why the session is down. Once all addresses have been tried,
    // it lists the error for each address.
    const std::string& reason() const { return reason_; }
    pb::Code code() const { return code_; }
    // Returns a value of assent_cause_t, or 0 if only code() is known.
    uint32_t cause() const { return cause_; }
    // Returns whether the current round has tried every address. Valid in the `down` hook.
    bool has_tried_all_addresses() const { return has_tried_all_addresses_; }

    // Queues a frame, or drops it if the session is not up.
    void push(const pb::ClientFrame& frame);
    void push(const pb::Request& request);
    const net::OutQueue& out() const { return out_; }
    // Writes as much output as possible without blocking. The next tick() reports any failure.
    void flush();
    // Makes the next tick() close the session. It reconnects after the backoff delay or after
    // `pause`, whichever is longer.
    void fail(pb::Code code, const std::string& reason,
              std::chrono::milliseconds pause = std::chrono::milliseconds(0));
    void fail(pb::Code code, uint32_t cause, const std::string& reason);
    // See net::Channel. The session must be up.
    void expect_descriptors() { channel_->expect_descriptors(); }
    std::vector<Fd> take_descriptors() { return channel_->take_descriptors(); }
    // Stops or resumes reading from the socket.
    void pause(bool paused);

    void ready(uint32_t events) override;
    void tick(Time now);
    Time next_tick() const;

  private:
    enum class State : uint8_t { idle, waiting, resolving, connecting, handshaking, up };

    void begin_round();
    std::chrono::milliseconds next_attempt();
    void start_attempt(Time now);
    void connect(Time now);
    void connect_to_remaining(Time now);
    void advance_connector(Time now);
    void handle_connector_result();
    bool adopt_socket(Fd socket);
    bool open_socket(const sockaddr* address, socklen_t size);
    void start_handshake();
    bool begin_tls();
    std::string describe_connection_loss(const std::string& cause) const;
    void receive();
    void process_input(net::FrameReader::ReadResult input);
    void handle_frame(pb::ServerFrame&& frame, size_t bytes);
    void queue(const pb::ClientFrame& frame);
    void start_keepalive();
    // Restarts the idle period, because data has arrived or the client has started to wait.
    void reset_keepalive(Time now);
    void check_keepalive(Time now);
    void close_and_schedule_retry(Time now);
    void update_epoll_events();
    const std::string& current_endpoint() const { return endpoints_[endpoint_index_]; }

    Reactor& reactor_;
    std::vector<std::string> endpoints_;
    const std::string group_, program_;
    const Hooks hooks_;
    bool is_started_ = false;
    State state_ = State::idle;
    std::string key_path_;
    Fd socket_;
    std::unique_ptr<net::Channel> channel_;
    // True if the socket did not accept all pending output.
    bool is_write_blocked_ = false;
    net::FrameReader in_;
    net::OutQueue out_;
    // The serialization buffer, which is reused for each frame.
    std::string encode_buffer_;
    // The frame that is being handled.
    pb::ServerFrame frame_;
    uint32_t epoll_events_ = 0;
    bool paused_ = false;
    std::unique_ptr<net::Resolver> resolver_;
    // The index in endpoints_ of the endpoint that is in use or being tried.
    size_t endpoint_index_ = 0;
    // The number of endpoints that remain to be tried before the next backoff delay.
    size_t untried_endpoints_ = 0;
    bool has_tried_all_addresses_ = false;
    // The errors of the attempts since the last backoff delay.
    std::string attempt_errors_;
    // The resolved addresses of the current endpoint: first the one in use, then the untried ones.
    std::vector<SocketAddress> addresses_;
    // Set while several resolved addresses are being tried in parallel.
    std::unique_ptr<HappyEyeballsConnector> connector_;
    // The number of addresses that the last host name resolved to.
    size_t resolved_count_ = 0;
    // The resolved addresses that fail_over() has abandoned.
    std::vector<std::string> abandoned_addresses_;
    bool is_failing_over_ = false;
    // The daemon ended the last session because it no longer accepts the key.
    bool was_key_revoked_ = false;
    // The number of keys that have not been tried on this server yet. They are the last keys in the
    // key file.
    size_t untried_keys_ = 0;
    // The time at which a ping is due or, if one has been sent, at which the session fails.
    Time keepalive_at_{};
    bool is_ping_sent_ = false;
    uint64_t ping_count_ = 0;
    std::chrono::milliseconds first_timeout_{0};
    // The timeout for one connection attempt.
    std::chrono::milliseconds timeout_{0};
    std::chrono::milliseconds reconnect_limit_ = std::chrono::milliseconds::max();
    std::chrono::milliseconds backoff_{0};
    std::chrono::milliseconds pause_{0};
    // The time at which the current attempt or session started.
    Time started_at_{};
    Time next_tick_{kNever};
    bool failed_ = false;
    // See use_small_segments() in net/tcp.h.
    bool uses_small_segments_ = false;
    pb::Code code_ = pb::TIMED_OUT;
    uint32_t cause_ = 0;
    std::string reason_ = "the daemon did not respond in time; it may be hung or still starting";
};

}  // namespace assent::lib
