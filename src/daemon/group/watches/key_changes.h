// Translates the writes of the key-value store into the changes that they have made to the keys
// with one prefix.
#pragma once

#include <string>

#include "daemon/group/driver/application_driver.h"
#include "proto/client.pb.h"

namespace assent {

class KeyChanges {
  public:
    enum class Progress : uint8_t {
        complete,
        // The frame is full, and the write has further changes.
        partial,
        // Nothing was added, because the write's effect is not known yet.
        pending,
        // Nothing was added, because the write's effect is no longer known.
        forgotten,
    };
    // A frame that is being filled. `bytes` is its cost, which also counts the keys that were
    // examined but lack the prefix.
    struct Frame {
        uint64_t max_bytes = 0;
        uint64_t bytes = 0;
        pb::Watched watched{};
    };

    // `driver` must outlive this object, and its application must have keys.
    KeyChanges(const ApplicationDriver& driver, std::string prefix)
        : driver_(driver), prefix_(std::move(prefix)) {}

    // Adds the changes of the confirmed `write` to `frame`. Unless the result is `complete`, the
    // next call must pass the same write.
    Progress add_changes(const Entry& write, Frame& frame);
    // Returns whether the last result was `pending`, and another call would have the same result.
    bool is_waiting() const;

  private:
    Progress add_expired_keys(const Entry& write, const PackedKeys& keys, Frame& frame);

    const ApplicationDriver& driver_;
    const std::string prefix_;
    // The index of the write whose effect was pending in the last call, or 0.
    Index awaited_index_;
    // The progress within the expired keys of the current write.
    size_t key_offset_ = 0;
    uint64_t key_count_ = 0;
    // The offset after the last of those keys that has the prefix.
    size_t last_match_end_ = 0;
};

}  // namespace assent
