// Bounds the work of a command, which would otherwise block every replica, also in each replay.
//
// Work is counted in units, each of which takes about as long as visiting one key. The count
// determines whether a command fails, so it must depend only on the command and on the replicated
// state, and the constants in this file are part of the replicated format.
#pragma once

#include <cstdint>
#include <string>

#include "etcd/store/status.h"

namespace assent::etcd {

inline constexpr uint64_t kMaxWorkUnits = 20'000'000;
// The number of bytes that one unit copies, compares or hashes.
inline constexpr uint64_t kBytesPerUnit = 128;

// Returns the units for reading a stored value, which may be on the disk.
constexpr uint64_t measure_value_read(uint64_t bytes) { return 128 + 4 * bytes / kBytesPerUnit; }

// Returns the units for putting or deleting `count` keys with a total length of `key_bytes`. The
// bytes count several times, because a key is compared at each level of the index.
constexpr uint64_t measure_key_changes(uint64_t count, uint64_t key_bytes) {
    return 16 * count + 8 * key_bytes / kBytesPerUnit;
}

// Counts the units of one command. Not thread-safe.
class WorkMeter {
  public:
    explicit WorkMeter(uint64_t max_units = kMaxWorkUnits) : max_units_(max_units) {}

    // Counts work that is about to be done. If it would exceed the limit, counts nothing and
    // returns the error with which the command must fail.
    [[nodiscard]] Status charge(uint64_t units) {
        if (units > max_units_ - units_) {
            return {Code::resource_exhausted,
                    "assent-etcd: the request needs more than " + std::to_string(max_units_) +
                        " units of work; split it into requests that cover fewer keys"};
        }
        units_ += units;
        return {};
    }
    // Counts work that cannot be refused, up to the limit.
    void record(uint64_t units) {
        if (!charge(units).is_ok()) units_ = max_units_;
    }

    uint64_t units() const { return units_; }
    uint64_t max_units() const { return max_units_; }

  private:
    const uint64_t max_units_;
    uint64_t units_ = 0;
};

}  // namespace assent::etcd
