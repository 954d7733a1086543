// Selects events from the store's history and encodes them for watch responses.
#pragma once

#include <compare>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "etcd/store/store.h"

namespace assent::etcd {

// Determines which events a watcher receives, and in which form.
struct WatchSelection {
    explicit WatchSelection(const pb::WatchCreateRequest& request);
    auto operator<=>(const WatchSelection&) const = default;

    bool is_empty() const { return !end.empty() && end <= first; }

    // The range is [first, end). An empty `end` is above all keys.
    std::string first;
    std::string end;
    bool has_puts = true;
    bool has_deletes = true;
    bool has_previous = false;
};

// A response must contain complete revisions, and a range deletion with `prev_kv` can be as large
// as the store. This limit bounds the memory and the time that such a revision takes.
inline constexpr size_t kMaxWatchChunkBytes = 128 << 20;

// The selected events of a run of whole revisions.
struct WatchChunk {
    // The encoded field `events` of a pb::WatchResponse.
    std::string bytes;
    // The offset in `bytes` at which each event ends.
    std::vector<size_t> event_ends;
    // The first revision that the chunk does not cover.
    int64_t next_revision = 0;
    // Whether the events exceed kMaxWatchChunkBytes. The chunk then contains none of them.
    bool is_too_large = false;
};

// Identifies a chunk. It starts at `revision`, and ends at `last_revision` or at the end of the
// revision in which it reaches `max_bytes` or a fixed number of examined events. It may therefore
// be empty although later events match. Both revisions must be between the store's compacted and
// current revisions, or within the copy that `compaction` selects.
struct ChunkBounds {
    int64_t revision = 0;
    int64_t last_revision = 0;
    size_t max_bytes = 0;
    // If this is not 0, the events come from CompactedEvents.
    int64_t compaction = 0;

    auto operator<=>(const ChunkBounds&) const = default;
};

// Returns a chunk of `source`, unless it has many events or needs values from the disk.
std::optional<WatchChunk> read_quick_chunk(const Store& store, const std::deque<Event>& source,
                                           const WatchSelection& selection,
                                           const ChunkBounds& bounds);

// Returns a function that produces any chunk. The function may run on another thread while the
// store changes. It blocks on the disk, and throws Failure if a value cannot be read.
std::function<WatchChunk()> prepare_chunk(const Store& store, const std::deque<Event>& source,
                                          const WatchSelection& selection,
                                          const ChunkBounds& bounds);

}  // namespace assent::etcd
