// The storage interface of the kv application. The daemon implements it with RocksDB, and the
// simulator implements it in memory.
#pragma once

#include <fmt/format.h>

#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/failure.h"
#include "consensus/core/types.h"
#include "daemon/app/application.h"

namespace assent::kv {

// An ordered map of byte strings. After a crash, the store contains exactly the state as of one
// recent commit() call. Methods throw Failure if the storage fails.
class KvStore {
  public:
    virtual ~KvStore() = default;

    // Reads the value of `key`. Returns false if the key does not exist.
    virtual bool get(std::string_view key, std::string& value) = 0;
    // Looks up `key` without disk access. Returns nothing if the key is not cached, and an empty
    // inner optional if it is known not to exist. The value is valid until the next call.
    using CachedValue = std::optional<std::optional<std::string_view>>;
    virtual CachedValue get_cached([[maybe_unused]] std::string_view key) const { return {}; }
    // Like get(), but can run concurrently with get_cached() on another thread.
    virtual bool get_concurrently(std::string_view key, std::string& value) {
        return get(key, value);
    }
    // Announces the keys that will be read next, in this order, before end_prefetch() is called.
    virtual void prefetch([[maybe_unused]] const std::vector<std::string>& keys) {}
    virtual void end_prefetch() {}
    // Calls `visit` for each key in [from, end), in order, until it returns false. The scan sees a
    // consistent state.
    using Visitor = std::function<bool(std::string_view key, std::string_view value)>;
    virtual void scan(std::string_view from, std::string_view end, const Visitor& visit) = 0;

    // Thrown when a scan of a view takes too long, because the disk is slow or the range has many
    // deleted keys. The view remains usable.
    struct ReadTimeout : std::runtime_error {
        using std::runtime_error::runtime_error;
    };
    // A read-only snapshot that is unaffected by later writes. It must not outlive the store.
    class View {
      public:
        virtual ~View() = default;
        // Returns whether the view holds an in-memory copy of recent changes that is either large
        // or cannot be written to disk soon.
        virtual bool holds_large_copy() const { return false; }
        // Returns the address of a potentially large block of memory that this view shares with
        // other views, or null if there is none. The address serves only as an identifier.
        virtual const void* shared_memory() const { return nullptr; }
        // May throw ReadTimeout.
        virtual void scan(std::string_view from, std::string_view end, const Visitor& visit) = 0;
    };
    virtual std::unique_ptr<View> view() = 0;

    // Announces a key that will be written after 2 * kPrefetchDistance other keys.
    virtual void prepare_write([[maybe_unused]] std::string_view key) {}
    virtual void put(std::string_view key, std::string_view value) = 0;
    virtual void erase(std::string_view key) = 0;
    // Ends a batch of changes. The state now corresponds to index `applied`. `weight` is the size
    // in bytes of the entries in the batch.
    virtual void commit(Index applied, uint64_t entry_bytes) = 0;

    // Returns the index of the state that would survive a crash. Thread-safe.
    virtual Index durable() const = 0;
    // Returns the approximate size of the stored data.
    virtual uint64_t estimated_bytes() const = 0;

    // ---- Replacing the contents with a snapshot

    // Adds a key to the incoming snapshot. Keys must arrive in ascending order and remain invisible
    // until install(). Returns an error if there is not enough disk space.
    virtual Result<void> load(std::string_view key, std::string_view value) = 0;
    // Atomically and durably replaces the contents with the loaded snapshot. No view may exist.
    // Returns an error if there is not enough disk space.
    virtual Result<void> install(Index applied) = 0;
    // Discards the keys that were loaded but not installed.
    virtual void abort_load() = 0;

    // Returns a description for messages, such as "the kv store in /var/lib/assent/kv/kv".
    virtual std::string name() const = 0;
    // Throws DamagedStore. Call it when the stored data is invalid.
    [[noreturn]] void throw_damaged(const std::string& detail) const {
        throw DamagedStore(fmt::format("{} is damaged: {}", name(), detail));
    }
};

}  // namespace assent::kv
