// Owns a handle of a C library.
#pragma once

#include <memory>
#include <type_traits>

namespace assent {

template <auto kFree> struct CallFree {
    template <typename T> void operator()(T* handle) const { kFree(handle); }
};

// A unique_ptr that passes its `Pointer` to the function `kFree`.
template <typename Pointer, auto kFree>
using Owned = std::unique_ptr<std::remove_pointer_t<Pointer>, CallFree<kFree>>;

}  // namespace assent
