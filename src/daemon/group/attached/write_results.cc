#include "daemon/group/attached/write_results.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

namespace assent::attached {

std::optional<uint64_t> WriteResults::compute_digest(Index after, Index upto) {
    if (known_after_ > after) return {};
    uint64_t digest = 0;
    for (auto it = results_.upper_bound(after); it != results_.end(); ++it) {
        const auto& [index, result] = *it;
        if (index > upto) break;
        if (!result) return {};
        digest = XXH3_64bits_withSeed(result->data(), result->size(), digest + index.value);
    }
    return digest;
}

}  // namespace assent::attached
