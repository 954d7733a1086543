// The digest by which nodes compare their kv stores (doc/reference/kv-format.md).
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>

#include "daemon/kv/store.h"

namespace assent::kv {

// Returns the digest of all keys, versions and leases in `view`, or nothing if `cancelled` is set
// during the scan.
std::optional<uint64_t> contents_digest(KvStore::View& view, const std::atomic<bool>& cancelled);

}  // namespace assent::kv
