// The hash functions of checkpoints, digests and seeds. Their results are part of the formats.
#pragma once

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <cstdint>
#include <string_view>

namespace assent::machine {

// Computes the 64-bit XXH3 hash of a stream of bytes.
class StreamHash {
  public:
    StreamHash() { XXH3_64bits_reset(&state_); }
    void add(std::string_view bytes) { XXH3_64bits_update(&state_, bytes.data(), bytes.size()); }
    uint64_t value() const { return XXH3_64bits_digest(&state_); }

  private:
    XXH3_state_t state_{};
};

// Returns a hash of `bytes` that also depends on `previous`, which can be an earlier hash.
inline uint64_t hash_bytes(std::string_view bytes, uint64_t previous = 0) {
    return XXH3_64bits_withSeed(bytes.data(), bytes.size(), previous);
}

// Advances `state` and returns the next output of SplitMix64 (Steele, Lea and Flood, 2014).
constexpr uint64_t next_random(uint64_t& state) {
    uint64_t mixed = state += 0x9e3779b97f4a7c15;
    mixed = (mixed ^ (mixed >> 30)) * 0xbf58476d1ce4e5b9;
    mixed = (mixed ^ (mixed >> 27)) * 0x94d049bb133111eb;
    return mixed ^ (mixed >> 31);
}

// Returns a hash of `number` that also depends on `previous`.
constexpr uint64_t hash_number(uint64_t number, uint64_t previous) {
    uint64_t state = next_random(previous) ^ number;
    return next_random(state);
}

}  // namespace assent::machine
