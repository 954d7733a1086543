// The daemon's view of the client leases of a built-in application. The application stores leases
// in its replicated state but has no clock, so the daemon tracks their deadlines and proposes a
// write that ends them when they expire.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/status/status.h"
#include "consensus/core/types.h"

namespace assent {

// What a lease's lifetime is tied to. The values match KvEndsWith in proto/kv.proto.
enum class LeaseScope : uint8_t { session, process, host, boot };

// Identifies one boot of a host and the PID namespace in which a process ID is valid.
struct BootIdentity {
    // The boot ID, or 0 if it is unknown.
    uint64_t id = 0;
    uint64_t pid_namespace = 0;
    bool operator==(const BootIdentity&) const = default;
};

// A client lease. `node`, `boot` and `pid` identify the process that owns it.
struct Lease {
    // The index of the write that opened the lease.
    Index id;
    // The index of the write that last opened or renewed the lease.
    Index renewal_index;
    uint64_t secret = 0;
    // The fencing number of the claim that the lease holds, or 0 if it holds none.
    uint64_t fencing_number = 0;
    int64_t ttl_us = 0;
    LeaseScope scope = LeaseScope::session;
    NodeId node;
    BootIdentity boot;
    uint32_t pid = 0;
};

// Lease and claim counts and quotas in the applied state. They are shown in the status output.
struct LeaseUsage {
    // It counts the leases without a claim, and the keys that are attached to any lease.
    status::Status::Leases leases;
    status::Status::Claims claims;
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

// A change to the set of client leases, as reported by Application::take_lease_changes().
struct LeaseChange {
    enum class Kind : uint8_t {
        // The lease was opened, renewed or granted its claim.
        set,
        // The lease has ended. Only `lease.id` is valid.
        ended,
        // The state was replaced, so all known leases must be discarded. The leases of the new
        // state follow.
        reset,
        // The write at `index` deleted `keys` by ending their leases.
        keys_deleted,
        // A snapshot taken at `index` was installed.
        store_replaced,
    };
    Kind kind = Kind::set;
    Lease lease{};
    Index index{};
    // For keys_deleted: the deleted keys, or null if there were too many to list.
    std::shared_ptr<const PackedKeys> keys{};
};

}  // namespace assent
