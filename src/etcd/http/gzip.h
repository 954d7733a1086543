// Decompresses gRPC requests.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace assent::etcd {

// Returns the decompressed data, or nothing if `data` is not one complete gzip stream. Stops when
// the result exceeds `max_bytes`, so a longer result is incomplete. Thread-safe.
std::optional<std::string> decompress_gzip(std::string_view data, size_t max_bytes);

}  // namespace assent::etcd
