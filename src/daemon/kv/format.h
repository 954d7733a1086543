// The layout of the keys in the kv store. See doc/reference/kv-format.md.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace assent::kv {

constexpr std::string_view kDataPrefix = "d:";
constexpr std::string_view kResultPrefix = "r:";
constexpr std::string_view kLeasePrefix = "s:";
constexpr std::string_view kLeasedKeyPrefix = "l:";
constexpr std::string_view kEffectPrefix = "x:";
constexpr std::string_view kFormatKey = "m:format";
constexpr std::string_view kAppliedKey = "m:applied";
constexpr std::string_view kClusterKey = "m:cluster";
constexpr std::string_view kDiscardedResultsKey = "m:forgotten";
constexpr std::string_view kDiscardedEffectsKey = "m:effects";
// The last index of the backup that was last restored. Earlier leases cannot be renewed.
constexpr std::string_view kRestoredKey = "m:restored";
// The format of the store, which is also the application version that the node reports.
constexpr uint64_t kFormat = 5;
// The oldest format of a snapshot that can be restored. SnapshotLoader converts its records.
constexpr uint64_t kMinSnapshotFormat = 3;

// Appends a number as 8 big-endian bytes, so that keys sort in numeric order.
inline void put_number(uint64_t value, std::string& out) {
    for (int shift = 56; shift >= 0; shift -= 8) out.push_back(char(value >> shift));
}

inline std::string encode_number(uint64_t value) {
    std::string out;
    put_number(value, out);
    return out;
}

inline std::optional<uint64_t> read_number(std::string_view bytes) {
    if (bytes.size() != 8) return {};
    uint64_t value = 0;
    for (char c : bytes) value = value << 8 | uint8_t(c);
    return value;
}

// A key's value and version. The record under kDataPrefix holds the version and then the value.
struct VersionedValue {
    uint64_t version = 0;
    std::string_view value;
};
constexpr size_t kVersionBytes = 8;

// The result points into `record`.
inline VersionedValue decode_record(std::string_view record) {
    const auto version = read_number(record.substr(0, kVersionBytes));
    return version ? VersionedValue{*version, record.substr(kVersionBytes)} : VersionedValue();
}

inline std::string result_key(uint64_t index) {
    std::string key(kResultPrefix);
    put_number(index, key);
    return key;
}

// Returns the smallest key that is greater than all keys with this prefix. The prefix must contain
// a byte below 0xff.
inline std::string prefix_end(std::string prefix) {
    while (uint8_t(prefix.back()) == 0xff) prefix.pop_back();
    ++prefix.back();
    return prefix;
}

}  // namespace assent::kv
