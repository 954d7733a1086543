// Hints for the CPU. Most of the time of a put or a get is otherwise spent waiting for memory.
#pragma once

#include <cstddef>
#include <cstdint>

namespace assent::kv {

// The number of items by which a hint precedes the use of an item.
constexpr size_t kPrefetchDistance = 4;

// Starts loading a small key and value into the CPU's cache. The address need not be valid.
[[gnu::always_inline]] inline void prefetch_record(const void* address) {
    constexpr uintptr_t kLineBytes = 64, kRecordBytes = 6 * kLineBytes;
    for (uintptr_t offset = 0; offset < kRecordBytes; offset += kLineBytes) {
        // NOLINTNEXTLINE(performance-no-int-to-ptr): the address can be outside the object.
        __builtin_prefetch(reinterpret_cast<const void*>(uintptr_t(address) + offset));
    }
}

}  // namespace assent::kv
