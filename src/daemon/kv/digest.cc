#define XXH_INLINE_ALL
#include "daemon/kv/digest.h"

#include <xxhash.h>

#include <string>

#include "daemon/kv/format.h"

namespace assent::kv {

std::optional<uint64_t> contents_digest(KvStore::View& view, const std::atomic<bool>& cancelled) {
    // Scan in pieces, so that the view can release files that have been compacted in the meantime.
    constexpr size_t kDigestPieceBytes = 4 << 20;
    uint64_t digest = 0;
    for (const std::string_view prefix : {kDataPrefix, kLeasedKeyPrefix, kLeasePrefix}) {
        const std::string end = prefix_end(std::string(prefix));
        std::optional<std::string> resume_at(prefix);
        while (resume_at) {
            const std::string from = std::move(*resume_at);
            resume_at.reset();
            size_t bytes = 0;
            view.scan(from, end, [&](std::string_view key, std::string_view value) {
                if (bytes >= kDigestPieceBytes || cancelled.load(std::memory_order_relaxed)) {
                    resume_at.emplace(key);
                    return false;
                }
                bytes += key.size() + value.size();
                digest = XXH3_64bits_withSeed(key.data(), key.size(), digest);
                digest = XXH3_64bits_withSeed(value.data(), value.size(), digest);
                return true;
            });
            if (cancelled) return {};
        }
    }
    return digest;
}

}  // namespace assent::kv
