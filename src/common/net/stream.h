// A framed connection on an event loop. Peer connections, client sessions and arbiter connections
// all use it.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/fd.h"
#include "common/base/loop.h"
#include "common/net/frames.h"
#include "common/net/tls.h"

namespace assent::net {

struct StreamLimits {
    // The maximum size of an incoming frame, in bytes.
    size_t frame = 0;
    // The maximum size of the output queue, in bytes.
    size_t queue = 0;
    // The maximum number of bytes to read in one batch of the loop, so that one peer cannot
    // monopolize the loop.
    size_t read_budget = 256u << 10;
    size_t write_budget = 1u << 20;
};

// Not thread-safe; use it only on the loop's thread.
class Stream : public std::enable_shared_from_this<Stream> {
  public:
    // Receives a frame, which is valid only during the call.
    using FrameFn = std::function<void(std::string_view frame)>;
    // Called once with a human-readable reason when the connection ends. Not called after close().
    using EndedFn = std::function<void(const std::string& reason)>;

    // Creates a stream on a non-blocking socket, which may still be connecting. The callbacks may
    // close the stream and release the last reference to it.
    static std::shared_ptr<Stream> open(Loop& loop, Fd socket, Priority priority,
                                        const StreamLimits& limits, FrameFn on_frame,
                                        EndedFn on_ended);
    ~Stream();

    // Queues a frame, which is written by flush() or when the socket becomes writable. Returns
    // false if the stream is closed or finishing, or if the queue is full.
    template <typename Body> bool push(std::string_view head, Body&& body) {
        return !is_closed() && !finishing_ && out_.push(head, std::forward<Body>(body));
    }
    template <typename Body> bool push(Lane lane, std::string_view head, Body&& body) {
        return !is_closed() && !finishing_ && out_.push(lane, head, std::forward<Body>(body));
    }
    bool push_message(uint32_t field, const google::protobuf::MessageLite& message) {
        return !is_closed() && !finishing_ && out_.push_message(field, message);
    }
    // See Channel::send_descriptor().
    void send_descriptor(Fd descriptor) { channel_->send_descriptor(std::move(descriptor)); }
    // Writes as much queued output as the socket accepts without blocking.
    void flush();
    // Switches the stream to TLS. The overload with a key acts as the client, and the overload with
    // a lookup function acts as the server. Returns false if the stream is closed, plaintext is
    // still buffered, or TLS setup fails.
    bool start_tls(const TlsKey& key) { return start_tls_with(key); }
    bool start_tls(Tls::SecretLookupFn find) { return start_tls_with(std::move(find)); }
    // Returns the authenticated identity of the peer, or an empty string if there is none.
    const std::string& identity() const { return channel_->identity(); }
    // Changes the maximum frame size and the read budget per batch, starting with the next frame.
    void set_limits(size_t frame, size_t read_budget);
    // Disables automatic delivery. The stream calls `fn` when input arrives, and the owner then
    // fetches the frames with deliver_frames().
    void on_input(std::function<void()> fn) { on_input_ = std::move(fn); }
    // Delivers up to `frames` frames. Returns true if more may be available. May end the stream.
    bool deliver_frames(size_t frames);
    // Stops or resumes reading. While the stream is paused, the kernel's flow control blocks the
    // peer.
    void pause(bool is_paused);
    // Sets a callback that is called, instead of ending the stream, when a length prefix exceeds
    // the maximum frame size. No further frames can be read after that.
    void on_broken(std::function<void()> fn) { on_broken_ = std::move(fn); }
    // Sets a callback that is called after a write that had to wait for the socket to become
    // writable.
    void on_output(std::function<void()> fn) { on_output_ = std::move(fn); }
    // Closes gracefully: discards further input, writes the queued output, shuts down the sending
    // side, and ends when the peer closes. The owner must enforce a time limit.
    void finish();
    // Closes the socket immediately, without invoking a callback.
    void close();

    bool is_closed() const { return !socket_; }
    // Returns whether the peer closed or reset the connection. Valid once EndedFn is called.
    bool was_closed_by_peer() const { return was_closed_by_peer_; }
    // Returns whether the socket has ever become readable.
    bool has_received_input() const { return has_received_input_; }
    const OutQueue& out() const { return out_; }
    // Returns the number of received bytes that have not been delivered yet.
    size_t undelivered_bytes() const { return in_.buffered_bytes(); }
    int fd() const { return socket_.get(); }

  private:
    Stream(Loop& loop, Fd socket, const StreamLimits& limits, FrameFn on_frame, EndedFn on_ended);
    template <typename Key> bool start_tls_with(Key&& key);
    void handle_events(uint32_t events);
    void receive();
    void schedule_read();
    void process_input();
    void write();
    void update_events();
    void handle_write_error(int error);
    void end(const std::string& reason);

    Loop& loop_;
    Fd socket_;
    std::unique_ptr<Channel> channel_;
    // Whether schedule_read() has a deferred call pending.
    bool is_read_scheduled_ = false;
    StreamLimits limits_;
    FrameFn on_frame_;
    EndedFn on_ended_;
    std::function<void()> on_broken_;
    std::function<void()> on_output_;
    std::function<void()> on_input_;
    FrameReader in_;
    OutQueue out_;
    // The epoll events for which the socket is registered.
    uint32_t events_ = 0;
    // Whether writing must wait for EPOLLOUT, because the socket is full or still connecting.
    bool is_write_blocked_ = true;
    bool paused_ = false;
    bool has_received_input_ = false;
    bool finishing_ = false;
    bool is_shut_down_ = false;
    // Whether the connection has hung up or failed, so that nothing can be written.
    bool is_hung_up_ = false;
    // The write error, or empty if there was none or the peer closed the connection.
    std::string write_error_;
    // The reason why the input ended. The stream ends once all buffered frames have been delivered.
    std::string end_reason_;
    bool was_closed_by_peer_ = false;
};

}  // namespace assent::net
