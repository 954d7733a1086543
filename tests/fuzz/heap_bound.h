// Checks that a decoder's heap use is bounded by the size of its input, and not by length fields in
// the input. Allocations are counted with the sanitizer's hooks, because libFuzzer's
// -malloc_limit_mb detects only single large allocations.
#pragma once

#include <sanitizer/allocator_interface.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "consensus/core/assert.h"

namespace assent::fuzz {

class HeapBound {
  public:
    // Selects the allocations to count. Use `small` around protobuf parsing, because protobuf
    // reserves up to 50 MB for the declared length of a nested string. It never touches that memory
    // and frees it if the data is missing.
    enum class Blocks : size_t { all = SIZE_MAX, small = 4u << 10 };

    // Aborts the process if this thread's heap use grows by more than `max_bytes` during the
    // lifetime of this object.
    explicit HeapBound(size_t max_bytes, Blocks blocks = Blocks::all) : max_bytes_(max_bytes) {
        [[maybe_unused]] static const int hooks =
            __sanitizer_install_malloc_and_free_hooks(on_allocate, on_free);
        live_bytes_ = peak_ = 0;
        max_counted_size_ = size_t(blocks);
        counting_ = true;
    }
    ~HeapBound() {
        counting_ = false;
        ASSENT_ASSERT(size_t(peak_) <= max_bytes_);
    }
    HeapBound(const HeapBound&) = delete;
    HeapBound& operator=(const HeapBound&) = delete;

  private:
    static void on_allocate(const volatile void*, size_t size) {
        if (!counting_ || size > max_counted_size_) return;
        live_bytes_ += std::ptrdiff_t(size);
        peak_ = std::max(peak_, live_bytes_);
    }
    static void on_free(const volatile void* p) {
        if (!counting_ || !p) return;
        const size_t size = __sanitizer_get_allocated_size(p);
        if (size <= max_counted_size_) live_bytes_ -= std::ptrdiff_t(size);
    }

    static inline thread_local bool counting_ = false;
    static inline thread_local size_t max_counted_size_ = SIZE_MAX;
    static inline thread_local std::ptrdiff_t live_bytes_ = 0;
    static inline thread_local std::ptrdiff_t peak_ = 0;
    size_t max_bytes_;
};

}  // namespace assent::fuzz
