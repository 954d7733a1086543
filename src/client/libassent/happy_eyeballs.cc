#include "client/libassent/happy_eyeballs.h"

#include <poll.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "common/net/tcp.h"

namespace assent::lib {

HappyEyeballsConnector::HappyEyeballsConnector(Reactor& reactor,
                                               std::vector<SocketAddress> addresses,
                                               bool small_segments,
                                               std::function<void()> on_finished)
    : reactor_(reactor), addresses_(std::move(addresses)), uses_small_segments_(small_segments),
      on_finished_(std::move(on_finished)) {}

HappyEyeballsConnector::~HappyEyeballsConnector() { stop(); }

void HappyEyeballsConnector::stop() {
    for (const Attempt& attempt : attempts_) reactor_.remove(attempt.socket.get());
    attempts_.clear();
}

Time HappyEyeballsConnector::advance(Time now) {
    while (!is_finished_ && started_count_ < addresses_.size() &&
           (now >= next_attempt_at_ || attempts_.empty()))
        start_attempt(now);
    if (!is_finished_ && attempts_.empty()) {
        is_finished_ = true;
        on_finished_();
    }
    return is_finished_ || started_count_ == addresses_.size() ? kNever : next_attempt_at_;
}

void HappyEyeballsConnector::start_attempt(Time now) {
    next_attempt_at_ = now + kAttemptDelay;
    const size_t address = started_count_++;
    const auto* destination = reinterpret_cast<const sockaddr*>(&addresses_[address].bytes);
    Attempt attempt{Fd(::socket(destination->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
                                0)),
                    address};
    if (attempt.socket && uses_small_segments_) net::use_small_segments(attempt.socket.get());
    if (!attempt.socket ||
        (::connect(attempt.socket.get(), destination, addresses_[address].size) != 0 &&
         errno != EINPROGRESS) ||
        !reactor_.add(attempt.socket.get(), EPOLLOUT, *this)) {
        error_ = std::strerror(errno);
        return;
    }
    attempts_.push_back(std::move(attempt));
}

void HappyEyeballsConnector::ready(uint32_t) {
    if (is_finished_) return;
    for (auto it = attempts_.begin(); it != attempts_.end();) {
        pollfd poll_fd{it->socket.get(), POLLOUT, 0};
        if (::poll(&poll_fd, 1, 0) <= 0) {
            ++it;
            continue;
        }
        int error = 0;
        socklen_t size = sizeof error;
        ::getsockopt(it->socket.get(), SOL_SOCKET, SO_ERROR, &error, &size);
        reactor_.remove(it->socket.get());
        if (error == 0) {
            is_finished_ = true;
            winner_ = it->address;
            socket_ = std::move(it->socket);
            attempts_.erase(it);
            stop();
            return on_finished_();
        }
        error_ = std::strerror(error);
        it = attempts_.erase(it);
    }
    // If all attempts have failed, start the next one immediately.
    if (attempts_.empty()) next_attempt_at_ = Time::min();
    reactor_.wake_at(advance(Clock::now()));
}

}  // namespace assent::lib
