// Serializes the kv store as a snapshot and loads it again (doc/reference/kv-format.md). A snapshot
// contains all keys and values in key order, followed by a checksum. It is identical on all nodes
// at the same index.
#pragma once

#include <memory>
#include <string>

#include <unordered_set>

#include "daemon/kv/store.h"

namespace assent::kv {

// Serializes the state of the store as of the time when this object is constructed.
class SnapshotSerializer {
  public:
    SnapshotSerializer(KvStore& store, Index index) : index_(index), view_(store.view()) {}
    Index index() const { return index_; }
    // Returns the next chunk of approximately `bytes` bytes, or an empty string at the end.
    std::string next_chunk(size_t bytes);

  private:
    const Index index_;
    const std::unique_ptr<KvStore::View> view_;
    // The key at which the next chunk starts.
    std::string resume_key_;
    uint32_t checksum_ = 0;
    bool ended_ = false;
};

// Parses and validates a snapshot and passes its keys to KvStore::load().
class SnapshotLoader {
  public:
    explicit SnapshotLoader(KvStore& store) : store_(store) {}
    // Consumes the next chunk. Returns an error if the data is invalid or there is no disk space.
    Result<void> add_chunk(std::string_view bytes);
    // Returns an error if the snapshot is incomplete or cannot be the state of `cluster` at
    // `index`. The snapshot's own index may be lower if no write lies between the two.
    Result<void> check_complete(Index index, const ClusterId& cluster) const;

  private:
    Result<void> load_record(std::string_view key, std::string_view value);
    Result<void> load_format(uint64_t format);
    bool track_lease(std::string_view key, std::string_view value);

    KvStore& store_;
    // The beginning of a record that continues in the next chunk.
    std::string partial_record_;
    std::string last_key_;
    std::string applied_;
    std::string cluster_;
    uint32_t checksum_ = 0;
    bool has_format_ = false;
    // The secrets of the leases that have been loaded so far.
    std::unordered_set<uint64_t> leases_;
    // The secrets of the leases that a key refers to but that have not been loaded yet.
    std::unordered_set<uint64_t> missing_leases_;
    bool ended_ = false;
};

}  // namespace assent::kv
