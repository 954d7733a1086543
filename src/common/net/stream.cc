// Event handling for a framed connection.
#include "common/net/stream.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstring>

#include "common/base/failure.h"

namespace assent::net {

namespace {
constexpr char kClosedByPeer[] = "the peer closed the connection";
}

std::shared_ptr<Stream> Stream::open(Loop& loop, Fd socket, Priority priority,
                                     const StreamLimits& limits, FrameFn on_frame,
                                     EndedFn on_ended) {
    std::shared_ptr<Stream> stream(
        new Stream(loop, std::move(socket), limits, std::move(on_frame), std::move(on_ended)));
    stream->events_ = EPOLLIN | EPOLLOUT;
    const auto on_events = [weak = std::weak_ptr(stream)](uint32_t events) {
        if (const auto self = weak.lock()) self->handle_events(events);
    };
    loop.add_fd(stream->fd(), priority, stream->events_, on_events);
    return stream;
}

Stream::Stream(Loop& loop, Fd socket, const StreamLimits& limits, FrameFn on_frame,
               EndedFn on_ended)
    : loop_(loop), socket_(std::move(socket)),
      channel_(std::make_unique<PlainSocket>(socket_.get())), limits_(limits),
      on_frame_(std::move(on_frame)), on_ended_(std::move(on_ended)), in_(limits.frame),
      out_(limits.queue) {}

Stream::~Stream() { close(); }

void Stream::flush() {
    if (!is_closed() && !is_write_blocked_) write();
}

template <typename Key> bool Stream::start_tls_with(Key&& key) {
    if (is_closed() || !out_.empty() || in_.buffered_bytes() != 0) return false;
    try {
        channel_ = std::make_unique<Tls>(fd(), std::forward<Key>(key));
    } catch (const Failure&) {  // GnuTLS is out of memory.
        return false;
    }
    // Start the handshake. It can fail immediately because of input that has already arrived, and
    // no event would report that failure.
    if (channel_->send(nullptr, 0) < 0 && errno != EAGAIN) handle_write_error(errno);
    update_events();
    return true;
}

template bool Stream::start_tls_with(const TlsKey&);
template bool Stream::start_tls_with(Tls::SecretLookupFn&&);

// Schedules a read for input that the socket may not signal: data that TLS has buffered, or the
// remaining data of a connection that has hung up.
void Stream::schedule_read() {
    if (is_closed() || is_read_scheduled_ || paused_ || !end_reason_.empty() ||
        !(is_hung_up_ || channel_->has_input()))
        return;
    is_read_scheduled_ = true;
    loop_.defer([weak = weak_from_this()] {
        const auto self = weak.lock();
        if (!self) return;
        self->is_read_scheduled_ = false;
        if (!self->paused_) self->handle_events(EPOLLIN);
    });
}

void Stream::set_limits(size_t frame, size_t read_budget) {
    limits_.frame = frame;
    limits_.read_budget = read_budget;
    in_.set_max_frame(frame);
}

void Stream::pause(bool is_paused) {
    if (is_closed() || is_paused == paused_) return;
    paused_ = is_paused;
    update_events();
    if (paused_) return;
    // Complete frames may have been buffered before the pause.
    loop_.defer([weak = weak_from_this()] {
        if (const auto self = weak.lock()) self->process_input();
    });
}

void Stream::process_input() {
    if (is_closed()) return;
    if (on_input_ && !finishing_)
        on_input_();
    else
        deliver_frames(SIZE_MAX);
}

void Stream::finish() {
    if (is_closed()) return;
    finishing_ = true;
    paused_ = false;
    flush();
    if (!is_closed()) update_events();
}

void Stream::close() {
    if (is_closed()) return;
    loop_.del_fd(fd());
    socket_ = Fd();
}

// Records a write error. The stream ends only after the buffered input is processed, because that
// may include an application's final messages.
void Stream::handle_write_error(int error) {
    if (is_hung_up_) return;
    is_hung_up_ = true;
    const bool is_closed_by_peer = error == ECONNRESET || error == EPIPE;
    if (!is_closed_by_peer) write_error_ = std::strerror(error);
    loop_.defer([weak = weak_from_this()] {
        if (const auto self = weak.lock()) self->handle_events(EPOLLHUP);
    });
}

void Stream::end(const std::string& reason) {
    if (is_closed()) return;
    const auto self = shared_from_this();
    close();
    on_ended_(reason);
}

void Stream::handle_events(uint32_t events) {
    if (is_closed()) return;
    is_hung_up_ = is_hung_up_ || (events & (EPOLLERR | EPOLLHUP));
    has_received_input_ = has_received_input_ || (events & EPOLLIN);
    if ((events & EPOLLOUT) && !is_hung_up_) {
        is_write_blocked_ = false;
        write();
        if (!is_closed() && on_output_) on_output_();
    }
    if (is_closed()) return;
    if (!paused_ && (is_hung_up_ || (events & EPOLLIN))) {
        // Read nothing more until the owner has fetched the frames that are already buffered.
        if (on_input_ && !finishing_ && (in_.has_next() || !end_reason_.empty()))
            return on_input_();
        return receive();
    }
    if (is_hung_up_) {
        was_closed_by_peer_ = write_error_.empty();
        end(write_error_.empty() ? kClosedByPeer : write_error_);
    }
}

void Stream::receive() {
    const bool was_waiting_for_input = channel_->is_waiting_for_input();
    const size_t buffered_before = in_.buffered_bytes();
    const FrameReader::ReadResult input = in_.read_from(*channel_, limits_.read_budget);
    if (input == FrameReader::ReadResult::failed) {
        was_closed_by_peer_ = errno == ECONNRESET;
        end_reason_ =
            channel_->last_error().empty() ? std::strerror(errno) : channel_->last_error();
    } else if (input == FrameReader::ReadResult::ended ||
               (is_hung_up_ && in_.buffered_bytes() == buffered_before)) {
        was_closed_by_peer_ = write_error_.empty();
        end_reason_ = write_error_.empty() ? kClosedByPeer : write_error_;
    }
    if (!end_reason_.empty()) update_events();
    if (was_waiting_for_input && !channel_->is_waiting_for_input()) write();
    process_input();
}

bool Stream::deliver_frames(size_t frames) {
    std::string_view frame;
    for (; frames > 0 && !is_closed() && !paused_ && !finishing_ && in_.next(frame); --frames)
        on_frame_(frame);
    if (finishing_) in_.discard();
    if (is_closed() || (paused_ && !finishing_)) return false;
    if (frames == 0 && !finishing_) return true;
    schedule_read();
    if (in_.is_broken() && !finishing_) {
        if (on_broken_)
            on_broken_();
        else
            end(fmt::format("received a frame that exceeds the limit of {} bytes", limits_.frame));
    } else if (!end_reason_.empty()) {
        end(end_reason_);
    }
    return false;
}

void Stream::write() {
    if (is_hung_up_) return;
    const OutQueue::WriteResult output = out_.write_to(*channel_, limits_.write_budget);
    const bool flushed = output != OutQueue::WriteResult::failed && channel_->flush();
    if (output == OutQueue::WriteResult::failed || (!flushed && errno != EAGAIN))
        return handle_write_error(errno);
    is_write_blocked_ = output == OutQueue::WriteResult::more || !flushed;
    if (finishing_ && out_.empty() && flushed && !is_shut_down_) {
        is_shut_down_ = true;
        ::shutdown(fd(), SHUT_WR);
        if (!end_reason_.empty()) return end(end_reason_);
    }
    update_events();
}

void Stream::update_events() {
    const bool wants_read = !paused_ && end_reason_.empty();
    const bool wants_write = is_write_blocked_ && !channel_->is_waiting_for_input();
    const uint32_t events =
        (wants_read ? uint32_t(EPOLLIN) : 0u) | (wants_write ? uint32_t(EPOLLOUT) : 0u);
    if (events == events_) return;
    events_ = events;
    loop_.mod_fd(fd(), events_);
}

}  // namespace assent::net
