// A range of IP addresses.
#pragma once

#include <arpa/inet.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>
#include <string>

namespace assent::etcd {

class Network {
  public:
    // Parses text such as "192.0.2.0/24" or "2001:db8::1".
    static std::optional<Network> parse(const std::string& text);
    bool contains(const std::string& address) const;
    bool operator==(const Network&) const = default;

  private:
    int family_ = 0;
    std::array<uint8_t, 16> bytes_{};
    unsigned prefix_bits_ = 0;
};

inline std::optional<Network> Network::parse(const std::string& text) {
    const size_t slash = text.find('/');
    Network network;
    network.family_ = text.find(':') == text.npos ? AF_INET : AF_INET6;
    const unsigned max_bits = network.prefix_bits_ = network.family_ == AF_INET ? 32 : 128;
    if (::inet_pton(network.family_, text.substr(0, slash).c_str(), network.bytes_.data()) != 1)
        return std::nullopt;
    if (slash == text.npos) return network;
    const char* last = text.data() + text.size();
    const auto [end, error] = std::from_chars(text.data() + slash + 1, last, network.prefix_bits_);
    if (error != std::errc() || end != last || network.prefix_bits_ > max_bits) return std::nullopt;
    return network;
}

inline bool Network::contains(const std::string& address) const {
    std::array<uint8_t, 16> bytes{};
    if (::inet_pton(family_, address.c_str(), bytes.data()) != 1) return false;
    const unsigned whole_bytes = prefix_bits_ / 8, extra_bits = prefix_bits_ % 8;
    return std::equal(bytes.begin(), bytes.begin() + whole_bytes, bytes_.begin()) &&
           (extra_bits == 0 || (bytes[whole_bytes] ^ bytes_[whole_bytes]) >> (8 - extra_bits) == 0);
}

}  // namespace assent::etcd
