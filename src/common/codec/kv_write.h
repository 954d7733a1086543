// Decodes and validates writes of the kv application (KvWrite in proto/kv.proto). Puts, deletes and
// compare-and-swaps are decoded without copying.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>

#include "common/base/failure.h"

namespace assent::pb {
class KvWrite;
}  // namespace assent::pb

namespace assent::kv {

// The estimated work of changing one key, in the unit of WriteTraits::work.
constexpr uint64_t kWorkPerKey = 1 << 10;

constexpr size_t kMaxKeyBytes = 4096;
constexpr size_t kMaxClaimBytes = 256;
constexpr size_t kMaxHolderBytes = 128;
// The maximum number of operations in a txn, and of leases in a KvEnd.
constexpr int kMaxOperations = 128;
constexpr uint32_t kMinTtlMs = 1'000;
constexpr uint32_t kMaxTtlMs = 7 * 86'400'000;

// The enumerators are in the same order as the fields of KvWrite.
enum class WriteKind : uint8_t { put, del, cas, txn, open, renew, end };

// A decoded write. The string views point into the encoded request.
struct Write {
    WriteKind kind = WriteKind::put;
    // The key, which is 1 to kMaxKeyBytes bytes long.
    std::string_view key;
    // The new value of a put or compare-and-swap. It is absent if the key is to be deleted.
    std::optional<std::string_view> value;
    // For a compare-and-swap: the expected value. It is absent if the key must not exist.
    std::optional<std::string_view> old_value;
    // For the extended kinds (see is_extended_kind()): the parsed message, which replaces the three
    // fields above.
    std::shared_ptr<const pb::KvWrite> parsed;
};

// Returns the kind of a valid write from its first byte, without decoding it.
inline WriteKind kind_of(std::string_view request) {
    return request.empty() ? WriteKind::put : WriteKind((uint8_t(request[0]) >> 3 & 15) - 1);
}
// Returns whether this kind of write is a txn or an operation on leases.
inline bool is_extended_kind(WriteKind kind) {
    return kind >= WriteKind::txn && kind <= WriteKind::end;
}

// Decodes a write, or returns an error message for the client. Unlike protobuf, this rejects
// unknown and duplicate fields, because nodes would diverge if two versions interpreted a write
// differently. Thread-safe.
Result<Write> decode_write(std::string_view request);

// Returns whether a compare-and-swap or a txn deletes keys, and stores neither values nor results
// that contain values.
bool is_conditional_deletion(const Write& write);

// See Application::redact_secrets().
std::optional<std::string> redact_secrets(std::string_view request,
                                          const std::function<uint64_t(uint64_t)>& hash_secret);

// Returns an error if `key` is invalid.
Result<void> validate_key(std::string_view key);

}  // namespace assent::kv
