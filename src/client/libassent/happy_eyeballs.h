// Connects to one of several addresses of a host name, in the manner of Happy Eyeballs (RFC 8305).
// Attempts start 250 ms apart, or immediately if all earlier ones have failed, and the first
// connection to succeed is used. No method blocks.
#pragma once

#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "client/libassent/reactor.h"
#include "common/base/fd.h"
#include "common/net/resolver.h"

namespace assent::lib {

class HappyEyeballsConnector final : public Reactor::Source {
  public:
    static constexpr std::chrono::milliseconds kAttemptDelay{250};

    // `on_finished` is called once, from ready() or advance(). After that, take_socket() returns
    // the connection, or an invalid descriptor if all attempts failed.
    HappyEyeballsConnector(Reactor& reactor, std::vector<SocketAddress> addresses,
                           bool small_segments, std::function<void()> on_finished);
    ~HappyEyeballsConnector();
    // Starts the attempts that are due, and returns the time at which to call this method again.
    Time advance(Time now);
    void ready(uint32_t events) override;

    // Forgets the sockets without closing them, because the program has already closed them.
    void abandon() {
        for (Attempt& attempt : attempts_) (void)attempt.socket.release();
        attempts_.clear();
        (void)socket_.release();
    }

    // Returns the index of the address that connected first.
    size_t winner() const { return winner_; }
    Fd take_socket() { return std::move(socket_); }
    // Returns the error of the most recent failed attempt.
    const std::string& error() const { return error_; }

  private:
    struct Attempt {
        Fd socket;
        size_t address;
    };
    void start_attempt(Time now);
    void stop();

    Reactor& reactor_;
    const std::vector<SocketAddress> addresses_;
    // See use_small_segments() in net/tcp.h.
    const bool uses_small_segments_;
    const std::function<void()> on_finished_;
    std::vector<Attempt> attempts_;
    size_t started_count_ = 0;
    Time next_attempt_at_ = Time::min();
    size_t winner_ = 0;
    Fd socket_;
    std::string error_;
    bool is_finished_ = false;
};

}  // namespace assent::lib
