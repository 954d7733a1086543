// Remembers key ranges that contain no live keys. Such a range can contain many RocksDB tombstones,
// which make a scan slow. Once one scan has crossed the range, later scans skip it. This matters
// for keys that are used as a queue, whose front is deleted and scanned repeatedly.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <string>
#include <string_view>

namespace assent::kv {

class EmptyRangeCache {
  public:
    // A logical clock that identifies a state of the store. It advances with each new reader, and
    // with each put while there are readers.
    using Version = uint64_t;

    // ---- These methods are for the thread that writes to the store.

    // Records that `key` now exists, and shrinks the range that contains it.
    void record_put(std::string_view key);
    // Registers a reader of the current state and returns the state's version. The reader must call
    // remove_reader() when it is done.
    Version add_reader();
    void clear();

    // ---- These methods are thread-safe.

    void remove_reader();
    // Returns the key at which a scan can start instead of `from`. `version` identifies the state
    // that is being scanned.
    std::string skip_empty_range(std::string_view from, Version version) const;
    // Records that the range [from, end_key) is empty in the state that `version` identifies.
    void record_empty_range(std::string_view from, std::string_view end_key, Version version);

  private:
    static constexpr size_t kMaxRanges = 64;
    static constexpr size_t kMaxPutLogBytes = 16 << 20;
    struct EmptyRange {
        std::string end;
        // The range is known to be empty in this version and all later ones.
        Version since_version;
    };

    void trim(std::string_view key);
    void log_put(std::string_view key);

    // True if there is a reader or a cached range. Otherwise record_put() can return immediately.
    std::atomic<bool> is_active_ = false;
    // Guards the following fields.
    mutable std::mutex mutex_;
    // The empty ranges by their first key. They do not overlap.
    std::map<std::string, EmptyRange, std::less<>> ranges_;
    uint64_t reader_count_ = 0;
    // The keys that were put recently while a reader existed. They may lie inside a range that a
    // reader reports as empty.
    std::deque<std::string> put_log_;
    // The version of the first key in puts_.
    Version first_version_ = 0;
    // The memory used by puts_.
    size_t bytes_ = 0;
};

}  // namespace assent::kv
