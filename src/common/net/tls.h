// TLS 1.3 with pre-shared keys on a connected non-blocking socket, implemented with GnuTLS. The
// client names an identity, and both sides prove that they know its secret. An ephemeral key
// exchange provides forward secrecy.
//
// Socket I/O is buffered, so that small records do not each cost a system call.
#pragma once

#include <array>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "common/net/channel.h"
#include "common/net/gnutls_wrappers.h"
#include "common/net/key_file.h"

namespace assent::net {

class Tls : public Channel {
  public:
    // Returns the secret for an identity. If it returns nothing, the handshake fails.
    using SecretLookupFn = std::function<std::optional<std::string>(const std::string& identity)>;

    // The first constructor creates a client and the second a server. Both throw Failure if GnuTLS
    // cannot be initialized. The caller owns the socket, and must call receive() and flush() when
    // it becomes ready.
    Tls(int fd, const TlsKey& key);
    Tls(int fd, SecretLookupFn find_secret);
    ~Tls() override;
    Tls(const Tls&) = delete;
    Tls& operator=(const Tls&) = delete;

    ssize_t receive(char* buffer, size_t size) override;
    ssize_t send(const iovec* buffers, size_t count) override;
    bool has_input() const override;
    bool flush() override;
    bool is_waiting_for_input() const override { return !established_ && output_.empty(); }
    const std::string& last_error() const override { return last_error_; }
    const std::string& identity() const override;

  private:
    static constexpr size_t kReadBytes = 32u << 10;

    struct Credentials;
    static ssize_t pull(void* self, void* buffer, size_t size);
    static ssize_t push(void* self, const void* bytes, size_t size);
    void init_session(unsigned side);
    // Advances the handshake. Returns 1 once it is complete. Otherwise returns 0 or -1, with the
    // same meaning as in receive().
    ssize_t advance_handshake();
    ssize_t translate_error(long code);

    const int fd_;
    std::unique_ptr<Credentials> credentials_;
    gnutls::Session session_;
    bool established_ = false;
    std::string last_error_;
    // Whether the peer has closed the connection.
    bool is_at_eof_ = false;
    // The errno of a failed read from the socket, or 0.
    int socket_errno_ = 0;
    // The read buffer, which is allocated on first use.
    std::unique_ptr<std::array<char, kReadBytes>> input_;
    size_t input_begin_ = 0;
    size_t input_end_ = 0;
    // Encrypted bytes that are waiting to be written to the socket.
    std::string output_;
    // The number of bytes of `output_` that have been written.
    size_t output_offset_ = 0;
};

}  // namespace assent::net
