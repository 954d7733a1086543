// Leases of a built-in application, as the daemon has to know them. The application has them in its replicated state and knows no time;
// the daemon ends them when they are due (group/lease_keeper.h).
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "core/types.h"

namespace assent {

enum class EndsWith : uint8_t { session, process, host, boot };  // see KvEndsWith of proto/kv.proto

// One boot of a host, and the numbering of its processes.
struct Boot {
    uint64_t id = 0;  // 0: not known
    uint64_t pid_namespace = 0;
    bool operator==(const Boot&) const = default;
};

struct Lease {
    Index id;
    Index renewed;
    uint64_t secret = 0;
    uint64_t number = 0;  // of the claim that it holds; 0: none
    int64_t ttl_us = 0;
    EndsWith ends_with = EndsWith::session;
    NodeId node;
    Boot boot;
    uint32_t pid = 0;
};

// Counts and quotas of the applied state, for the status.
struct LeaseUsage {
    // Leases without a claim, and the keys that are attached to any lease.
    uint64_t leases = 0;
    uint64_t keys = 0;
    uint64_t lease_bytes = 0;
    uint64_t lease_quota_bytes = 0;
    uint64_t claims_held = 0;
    uint64_t claims_waiting = 0;
    // Both are 0 in a store format in which claims count against the quota of leases.
    uint64_t claim_bytes = 0;
    uint64_t claim_quota_bytes = 0;
};

// A list of keys in one allocation, so that the event loop can free a long list quickly.
class PackedKeys {
  public:
    static constexpr size_t kMaxBytes = 16 << 20;

    // Returns null if the list would exceed kMaxBytes. Each key must be shorter than 64 KiB.
    static std::shared_ptr<const PackedKeys> pack(const std::vector<std::string>& keys) {
        size_t bytes = 0;
        for (const std::string& key : keys) bytes += kLengthBytes + key.size();
        if (bytes > kMaxBytes) return nullptr;
        auto packed = std::make_shared<PackedKeys>();
        packed->data_.reserve(bytes);
        for (const std::string& key : keys) {
            packed->data_ += char(key.size() >> 8);
            packed->data_ += char(key.size() & 0xff);
            packed->data_ += key;
        }
        return packed;
    }

    size_t bytes() const { return data_.size(); }

    // Returns the key at `offset`, which must be below bytes(), and moves `offset` to the next key.
    std::string_view read(size_t& offset) const {
        const size_t length = size_t(uint8_t(data_[offset])) << 8 | uint8_t(data_[offset + 1]);
        offset += kLengthBytes + length;
        return std::string_view(data_).substr(offset - length, length);
    }

  private:
    static constexpr size_t kLengthBytes = 2;
    std::string data_;
};

struct LeaseChange {
    enum class Kind : uint8_t {
        set,    // opened, renewed, or given its claim
        ended,  // only the id counts
        anew,   // the state is another one: all leases that it has follow
        // The write at `index` deleted `keys` by ending their leases.
        keys_deleted,
        // A snapshot of `index` was installed.
        store_replaced,
    };
    Kind kind = Kind::set;
    Lease lease{};
    Index index{};
    std::shared_ptr<const PackedKeys> keys{};  // null: too many to list
};

}  // namespace assent
