#include "common/base/crc32c.h"

#include <array>
#include <cstring>

namespace assent {
namespace detail {

using Tables = std::array<std::array<uint32_t, 256>, 8>;

// Builds the lookup tables for the slicing-by-8 algorithm. tables[k][b] is the CRC remainder of the
// byte b followed by k zero bytes.
constexpr Tables make_tables() {
    Tables tables{};
    for (uint32_t b = 0; b < 256; ++b) {
        uint32_t remainder = b;
        for (int bit = 0; bit < 8; ++bit)
            remainder = (remainder >> 1) ^ ((remainder & 1) ? 0x82f63b78u : 0u);
        tables[0][b] = remainder;
    }
    for (size_t k = 1; k < 8; ++k) {
        for (size_t b = 0; b < 256; ++b)
            tables[k][b] = (tables[k - 1][b] >> 8) ^ tables[0][tables[k - 1][b] & 0xff];
    }
    return tables;
}

constexpr Tables kTables = make_tables();

// Portable implementation for CPUs without a CRC32C instruction. It has external linkage so that
// the tests can compare it with the hardware implementation.
uint32_t crc32c_table(const void* data, size_t size, uint32_t seed) {
    const auto* bytes = static_cast<const unsigned char*>(data);
    uint32_t crc = ~seed;
    for (; size >= 8; bytes += 8, size -= 8) {
        crc ^= uint32_t(bytes[0]) | uint32_t(bytes[1]) << 8 | uint32_t(bytes[2]) << 16 |
               uint32_t(bytes[3]) << 24;
        crc = kTables[7][crc & 0xff] ^ kTables[6][crc >> 8 & 0xff] ^ kTables[5][crc >> 16 & 0xff] ^
              kTables[4][crc >> 24] ^ kTables[3][bytes[4]] ^ kTables[2][bytes[5]] ^
              kTables[1][bytes[6]] ^ kTables[0][bytes[7]];
    }
    for (; size > 0; ++bytes, --size) crc = (crc >> 8) ^ kTables[0][(crc ^ *bytes) & 0xff];
    return ~crc;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) uint32_t crc32c_sse42(const void* data, size_t size,
                                                        uint32_t seed) {
    const auto* bytes = static_cast<const unsigned char*>(data);
    uint64_t crc = ~seed;
    for (; size >= 8; bytes += 8, size -= 8) {
        uint64_t word;
        std::memcpy(&word, bytes, sizeof word);
        crc = __builtin_ia32_crc32di(crc, word);
    }
    auto low = uint32_t(crc);
    for (; size > 0; ++bytes, --size) low = __builtin_ia32_crc32qi(low, *bytes);
    return ~low;
}
#endif

}  // namespace detail

uint32_t crc32c(const void* data, size_t size, uint32_t seed) {
#if defined(__x86_64__)
    static const bool has_instruction = __builtin_cpu_supports("sse4.2");
    if (has_instruction) return detail::crc32c_sse42(data, size, seed);
#endif
    return detail::crc32c_table(data, size, seed);
}

}  // namespace assent
