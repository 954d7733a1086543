#include "daemon/kv/snapshot.h"

#include <fmt/format.h>

#include "common/base/crc32c.h"
#include "common/base/unknown_format.h"
#include "daemon/kv/effect_log.h"
#include "daemon/kv/format.h"
#include "proto/kv.pb.h"

namespace assent::kv {

namespace {

// A record starts with the lengths of its key and its value, 4 bytes each.
constexpr size_t kRecordHeaderBytes = 8;
// This key length marks the last record, whose value is the checksum of all preceding bytes.
constexpr uint32_t kEndMarker = 0xffffffff;
constexpr uint32_t kMaxSnapshotKeyBytes = 64 << 20;
constexpr uint32_t kMaxSnapshotValueBytes = 128 << 20;

void put_u32(uint32_t value, std::string& out) {
    for (int shift = 24; shift >= 0; shift -= 8) out.push_back(char(value >> shift));
}

uint32_t get_u32(std::string_view bytes) {
    uint32_t value = 0;
    for (char c : bytes.substr(0, 4)) value = value << 8 | uint8_t(c);
    return value;
}

Error invalid_snapshot(const char* reason) {
    return Error{fmt::format("invalid kv snapshot: {}", reason)};
}

}  // namespace

std::string SnapshotSerializer::next_chunk(size_t bytes) {
    std::string out;
    if (ended_) return out;
    out.reserve(bytes + 4096);
    bool has_more = false;
    view_->scan(resume_key_, "\xff", [&](std::string_view key, std::string_view value) {
        if (out.size() >= bytes) {
            resume_key_ = key;
            return !(has_more = true);
        }
        put_u32(uint32_t(key.size()), out);
        put_u32(uint32_t(value.size()), out);
        out.append(key).append(value);
        return true;
    });
    checksum_ = crc32c(out, checksum_);
    if (has_more) return out;
    ended_ = true;
    put_u32(kEndMarker, out);
    put_u32(4, out);
    put_u32(checksum_, out);
    return out;
}

Result<void> SnapshotLoader::add_chunk(std::string_view bytes) {
    partial_record_ += bytes;
    std::string_view input(partial_record_);
    while (input.size() >= kRecordHeaderBytes) {
        const uint32_t key_bytes = get_u32(input);
        const uint32_t value_bytes = get_u32(input.substr(4));
        if (ended_) return invalid_snapshot("there is data after the end marker");
        if (key_bytes == kEndMarker) {
            if (value_bytes != 4) return invalid_snapshot("the end marker is damaged");
            if (input.size() < kRecordHeaderBytes + 4) break;
            if (get_u32(input.substr(kRecordHeaderBytes)) != checksum_)
                return invalid_snapshot("checksum mismatch");
            ended_ = true;
            input.remove_prefix(kRecordHeaderBytes + 4);
            continue;
        }
        if (key_bytes > kMaxSnapshotKeyBytes || value_bytes > kMaxSnapshotValueBytes)
            return invalid_snapshot("a key or a value is too long");
        const size_t size = kRecordHeaderBytes + key_bytes + value_bytes;
        if (input.size() < size) break;
        if (auto loaded = load_record(input.substr(kRecordHeaderBytes, key_bytes),
                                      input.substr(kRecordHeaderBytes + key_bytes, value_bytes));
            !loaded)
            return loaded;
        checksum_ = crc32c(input.substr(0, size), checksum_);
        input.remove_prefix(size);
    }
    if (ended_ && !input.empty()) return invalid_snapshot("there is data after the end marker");
    partial_record_.erase(0, partial_record_.size() - input.size());
    return {};
}

Result<void> SnapshotLoader::load_record(std::string_view key, std::string_view value) {
    // Formats 3 and 4 kept the values under "k:", and only some of the versions, under "v:". The
    // new version depends on the value, so that it differs between two backups with other values.
    if (key.starts_with("v:") || key == "m:versions") return {};
    if (key.starts_with("k:"))
        return load_record(std::string(kDataPrefix).append(key.substr(2)),
                           encode_number(uint64_t(crc32c(value)) + 1).append(value));
    if (key <= last_key_) return invalid_snapshot("the keys are not in ascending order");
    last_key_ = key;
    const bool is_number = key == kFormatKey || key == kAppliedKey || key == kDiscardedResultsKey ||
                           key == kDiscardedEffectsKey || key == kRestoredKey;
    const bool has_index = key.starts_with(kResultPrefix) || key.starts_with(kEffectPrefix);
    if ((is_number && !read_number(value)) ||
        (has_index && !read_number(key.substr(kResultPrefix.size()))) ||
        (key.starts_with(kDataPrefix) && value.size() < kVersionBytes))
        return invalid_snapshot("a numeric field has the wrong size");
    if (key.starts_with(kEffectPrefix) && !EffectLog::decode(value))
        return invalid_snapshot("the record of a write's effect is damaged");
    if (key == kFormatKey) return load_format(*read_number(value));
    if (!track_lease(key, value)) return invalid_snapshot("a lease record is damaged");
    if (key == kAppliedKey) applied_ = value;
    if (key == kClusterKey) cluster_ = value;
    return store_.load(key, value);
}

// Checks the format of the snapshot, and gives the loaded store the current format.
Result<void> SnapshotLoader::load_format(uint64_t format) {
    if (format < kMinSnapshotFormat || format > kFormat)
        return Error{describe_unknown_format("the kv snapshot", format, kFormat)};
    has_format_ = true;
    return store_.load(kFormatKey, encode_number(kFormat));
}

// Records the leases and the references to them, so that check_complete() can detect a missing
// lease. The references come first in key order. Returns false if a lease record is invalid.
bool SnapshotLoader::track_lease(std::string_view key, std::string_view value) {
    if (key.starts_with(kLeasedKeyPrefix)) missing_leases_.insert(read_number(value).value_or(0));
    if (!key.starts_with(kLeasePrefix)) return true;
    pb::KvLease lease;
    if (!lease.ParseFromArray(value.data(), int(value.size()))) return false;
    missing_leases_.erase(lease.terms().secret());
    return read_number(key.substr(kLeasePrefix.size())) == lease.id() &&
           leases_.insert(lease.terms().secret()).second;
}

Result<void> SnapshotLoader::check_complete(Index index, const ClusterId& cluster) const {
    if (!ended_) return invalid_snapshot("the end marker is missing");
    if (!has_format_) return invalid_snapshot("the format key is missing");
    if (!missing_leases_.empty()) return invalid_snapshot("a key refers to a missing lease");
    if (applied_ > encode_number(index.value))
        return invalid_snapshot("its applied index is higher than the announced index");
    const bool is_other_cluster =
        !cluster_.empty() && cluster_ != encode_number(cluster.high) + encode_number(cluster.low);
    if (cluster && is_other_cluster) return invalid_snapshot("it has an unrelated history");
    return {};
}

}  // namespace assent::kv
