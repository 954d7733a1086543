// The byte transport of a connection: either a plain non-blocking socket or TLS over it (tls.h).
#pragma once

#include <sys/types.h>
#include <sys/uio.h>

#include <string>
#include <vector>

#include "common/base/fd.h"

namespace assent::net {

class Channel {
  public:
    virtual ~Channel() = default;
    // Works like recv(). Returns the number of bytes read, 0 at end of stream, or -1 with errno
    // set.
    virtual ssize_t receive(char* buffer, size_t size) = 0;
    // Works like sendmsg(). The channel may buffer the accepted bytes until flush() is called.
    virtual ssize_t send(const iovec* buffers, size_t count) = 0;

    // Returns whether the channel has buffered input. Such input does not make the socket readable.
    virtual bool has_input() const { return false; }
    // Writes buffered output to the socket. Returns false and sets errno if output remains. EAGAIN
    // means that the caller must wait until the socket is writable.
    virtual bool flush() { return true; }
    // Returns whether the channel must receive data before it can send, as in a TLS handshake.
    virtual bool is_waiting_for_input() const { return false; }
    // Returns a description of the last error, or an empty string if errno describes it fully.
    virtual const std::string& last_error() const { return kEmptyString; }
    // Returns the authenticated identity of the peer, or an empty string if there is none.
    virtual const std::string& identity() const { return kEmptyString; }

    // The following functions pass descriptors with SCM_RIGHTS, which requires a Unix socket.
    static constexpr size_t kMaxDescriptors = 2;

    // Sends a descriptor along with the next bytes, and then closes it. At most
    // kMaxDescriptors may be waiting.
    virtual void send_descriptor(Fd /*descriptor*/) {}
    // Keeps the descriptors that arrive before take_descriptors() is called. Descriptors that
    // arrive at any other time are discarded.
    virtual void expect_descriptors() {}
    // Returns the expected descriptors that have arrived, in the order in which they were sent.
    virtual std::vector<Fd> take_descriptors() { return {}; }

  private:
    inline static const std::string kEmptyString;
};

// A channel that reads and writes the socket directly. It does not own the descriptor.
class PlainSocket : public Channel {
  public:
    explicit PlainSocket(int fd) : fd_(fd) {}
    ssize_t receive(char* buffer, size_t size) override;
    ssize_t send(const iovec* buffers, size_t count) override;
    void send_descriptor(Fd descriptor) override {
        outgoing_descriptors_.push_back(std::move(descriptor));
    }
    void expect_descriptors() override { are_descriptors_expected_ = true; }
    std::vector<Fd> take_descriptors() override;

  private:
    ssize_t receive_with_descriptors(char* buffer, size_t size);

    const int fd_;
    std::vector<Fd> outgoing_descriptors_;
    std::vector<Fd> received_descriptors_;
    bool are_descriptors_expected_ = false;
};

}  // namespace assent::net
