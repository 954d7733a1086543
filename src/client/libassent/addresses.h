// Parses and validates the addresses of daemons, and locates the client's key file.
#pragma once

#include <fmt/format.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstdlib>
#include <string>
#include <vector>

#include "common/base/failure.h"

namespace assent {

inline bool is_path(const std::string& address) { return address.contains('/'); }

// Splits `text` at commas and whitespace.
inline std::vector<std::string> split_addresses(const std::string& text) {
    static constexpr const char* kSeparators = ", \t\n";
    std::vector<std::string> addresses;
    for (size_t at = text.find_first_not_of(kSeparators); at != std::string::npos;) {
        const size_t end = text.find_first_of(kSeparators, at);
        addresses.push_back(text.substr(at, end - at));
        at = text.find_first_not_of(kSeparators, end);
    }
    return addresses;
}

// Returns whether `text` is a valid port number or could be a service name. The range is checked
// here because getaddrinfo() would silently truncate 70000 to 4464.
inline bool is_port(const std::string& text) {
    if (text.empty() || text.find_first_not_of("0123456789") != std::string::npos)
        return !text.empty();
    return text.size() <= 5 && std::stoi(text) >= 1 && std::stoi(text) <= 65535;
}

// Returns an error that describes what makes `address` invalid.
inline Result<void> validate_address(const std::string& address) {
    if (address.empty()) return Error{"no daemon address was given"};
    if (is_path(address)) {
        if (address.size() < sizeof(sockaddr_un::sun_path)) return {};
        return Error{fmt::format("the socket path '{}' is too long", address)};
    }
    const size_t colon = address.rfind(':');
    if (colon != std::string::npos && colon > 0 && is_port(address.substr(colon + 1))) return {};
    return Error{fmt::format("'{}' is neither a socket path nor HOST:PORT", address)};
}

// Returns the first socket path in the address list, or an empty string. An application attaches
// through this path, because it needs the daemon on its own host.
inline std::string first_socket_path(const std::string& text) {
    for (std::string& address : split_addresses(text)) {
        if (is_path(address)) return std::move(address);
    }
    return {};
}

// Returns the key file for TCP connections. The first choice is `configured`, then $ASSENT_KEY,
// then the default file if it exists. Returns an empty string if there is no key file or the value
// is "off".
inline std::string key_file(const std::string& configured = "") {
    static constexpr const char* kDefaultKeyFile = "/etc/assent/client.key";
    const char* path = configured.empty() ? std::getenv("ASSENT_KEY") : configured.c_str();
    if (path && *path) return std::string(path) == "off" ? "" : path;
    return ::access(kDefaultKeyFile, F_OK) == 0 ? kDefaultKeyFile : "";
}

}  // namespace assent
