// The base class of the benchmark clients for other systems. It manages a TCP socket, reconnects
// when the connection is lost, and tracks the outstanding requests.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "bench/generator/target.h"
#include "common/base/fd.h"
#include "common/net/address.h"
#include "tls_client.h"

namespace assent::peers {

// Parses an address of the form IP:PORT. Throws Failure if it is invalid.
net::Address parse_address(const std::string& endpoint);

class Connection : public bench::Target, private lib::Reactor::Source {
  public:
    // `where` is IP:PORT. The connection uses TLS if `pem_file` is not empty; see TlsClient.
    Connection(lib::Reactor& reactor, const std::string& endpoint, std::string pem_file = "");

    void connect(lib::Time until) override;
    bool can_submit() const override {
        return is_ready_ && out_.size() + unencrypted_.size() < kMaxBufferedBytes;
    }
    size_t outstanding() const override { return pending_.size(); }
    uint64_t connect_count() const override { return connects_; }
    void tick(lib::Time now) override;
    void flush(lib::Time now) override;
    lib::Time next_tick() const override { return socket_ ? lib::kNever : reconnect_at_; }

  protected:
    // Called when the socket has connected. The implementation performs its protocol's handshake
    // and calls mark_ready() once requests can be sent.
    virtual void on_connected() = 0;
    // Handles the complete messages at the start of `in` and returns their size in bytes. Throws
    // Failure if the input is malformed.
    virtual size_t parse_input(std::string_view in) = 0;

    void mark_ready();
    void write_bytes(std::string_view bytes) { (tls_ ? unencrypted_ : out_) += bytes; }
    bool uses_tls() const { return !pem_file_.empty(); }
    // Registers the callback for a request. Request numbers must increase.
    void await_reply(uint64_t number, Done done) { pending_.emplace(number, std::move(done)); }
    uint64_t oldest_pending() const { return pending_.empty() ? 0 : pending_.begin()->first; }
    // Calls the callback of a request. An empty `error` means success.
    void finish(uint64_t number, const std::string& error);

  private:
    static constexpr size_t kMaxBufferedBytes = 8u << 20;
    void open_connection();
    void handle_disconnect(const std::string& message);
    void ready(uint32_t events) override;

    lib::Reactor& reactor_;
    const std::string endpoint_;
    const std::string pem_file_;
    net::Address address_;
    Fd socket_;
    bool connecting_ = false;
    bool is_ready_ = false;
    bool wants_write_ = false;
    uint64_t connects_ = 0;
    lib::Time reconnect_at_;
    std::string in_, out_, last_error_;
    // With TLS, requests collect here until flush(), so that they share records.
    std::string unencrypted_;
    std::optional<TlsClient> tls_;
    std::map<uint64_t, Done> pending_;
};

}  // namespace assent::peers
