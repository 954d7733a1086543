// The CRC32C (Castagnoli) checksum. Uses the SSE 4.2 instruction if the CPU supports it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace assent {

// Returns the checksum of `size` bytes at `data`. To compute a checksum incrementally, pass the
// checksum of the preceding bytes as `seed`: crc32c(a + b) == crc32c(b, crc32c(a)).
uint32_t crc32c(const void* data, size_t size, uint32_t seed = 0);
inline uint32_t crc32c(std::string_view bytes, uint32_t seed = 0) {
    return crc32c(bytes.data(), bytes.size(), seed);
}

}  // namespace assent
