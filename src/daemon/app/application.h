// The interface between the daemon and a built-in replicated application (a state machine). Each
// group has one Application object. Methods must be called on the group's application thread unless
// their comment allows other threads.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/failure.h"
#include "consensus/core/types.h"
#include "daemon/app/lease.h"
#include "daemon/app/write_effect.h"

namespace assent {

// Thrown by a built-in application whose stored data is invalid.
class DamagedStore : public Failure {
  public:
    // `damage` names the store and what is wrong with it. what() adds recovery instructions.
    explicit DamagedStore(const std::string& damage)
        : Failure(damage +
                  ". Check the disk and the system log, and restart assentd, which replaces "
                  "damaged files. If the error recurs, see 'A disk is lost' in the runbook"),
          damage_(damage) {}
    const std::string& damage() const { return damage_; }

  private:
    std::string damage_;
};

// The result of an applied write, in the application's own encoding. An empty result means that the
// write succeeded and has nothing to report.
struct AppliedResult {
    Index index;
    std::string result;
    // True if the write had a result that can no longer be delivered.
    bool is_lost = false;
    // Identifies the result of an attached application, if that result is explicit.
    std::optional<uint64_t> checksum{};
    // True if an attached application has refused the write. `result` is then its reason.
    bool is_refusal = false;
};

// One chunk of a serialized snapshot of the application's state.
struct SnapshotChunk {
    // The index at which the snapshot was taken. It is the same in every chunk.
    Index index;
    // The data of this chunk. An empty string marks the end of the snapshot.
    std::string bytes;
    // The approximate size of the complete snapshot in bytes, or 0 if it is unknown.
    uint64_t estimated_total_bytes = 0;
};

// The properties of a valid write that decide how it is scheduled and answered.
struct WriteTraits {
    // See Application::is_renewal().
    bool is_renewal = false;
    // The result is empty regardless of the application's state, so the client can receive its
    // reply before the write is applied.
    bool has_empty_result = false;
    // The write is accepted while the disks are too full for other writes. That is safe only for
    // writes that do not make the state grow.
    bool may_use_disk_reserve = false;
    // The estimated bytes of stored data that the write reads or returns. The master limits the sum
    // over all writes in flight. The estimate changes with the store, and may differ between nodes.
    uint64_t work = 0;
};

// Returns an empty entry that stands for a cancelled write and only advances the applied index.
inline EntryPtr make_placeholder(const Entry& entry) {
    auto placeholder = std::make_shared<Entry>();
    placeholder->index = entry.index;
    placeholder->epoch = entry.epoch;
    placeholder->kind = EntryKind::cancel;
    return placeholder;
}

class Application {
  public:
    virtual ~Application() = default;

    // Returns the name of the application, such as "kv", for status output.
    virtual const char* kind() const = 0;
    // Returns the cluster ID from the CONFIG entries applied so far, or zero if there were none.
    // Before the first apply(), the daemon compares this ID with the ledger's, so that it never
    // uses a store that is left over from another cluster.
    virtual ClusterId cluster() const = 0;
    // Returns the highest index that is applied and would survive a power loss. Immediately after
    // the application is opened, this equals the applied index. Thread-safe.
    virtual Index durable_applied() const = 0;
    // Decodes a write before it is proposed. Returns an error for the client if the write is
    // malformed or too large. The master calls this for every write, including forwarded ones,
    // because apply() must be able to decode every confirmed write. Thread-safe.
    virtual Result<WriteTraits> inspect_write(std::string_view request) const = 0;
    // Returns whether entries can be applied now. Returns false while the store has no room for
    // more changes. The caller then polls again shortly and continues to serve queries.
    virtual bool poll_ready() { return true; }
    // Returns the CLOCK_MONOTONIC_RAW time of the most recent progress in a long apply() or in the
    // work that poll_ready() is waiting for. Returns 0 if there has been no such progress. An
    // application that is making progress is considered busy, not hung. Thread-safe.
    virtual int64_t last_progress_us() const { return 0; }
    // Applies decided entries. `entries` must be consecutive and must start right after the last
    // applied entry. WRITE entries change the state, and other kinds advance the applied index.
    // Non-empty results are appended to `results` in index order.
    //
    // Returns the number of entries applied, which is at least one. It can be less than
    // entries.size(), for example if the results are large.
    //
    // The outcome must depend only on the entries and the state, so that every node computes the
    // same results. Throws Failure after a storage error or if an entry cannot be decoded. The
    // process must then exit without calling other methods.
    virtual size_t apply(const std::vector<EntryPtr>& entries,
                         std::vector<AppliedResult>& results) = 0;
    // Returns the original result of the WRITE that was applied at `index`, so that a retried
    // request receives the same reply. Returns an error if the result is no longer stored, in which
    // case the write may have had any result.
    virtual Result<std::string> find_result(Index index) = 0;
    // Returns the effect of the write at `index`, or nothing if the application has no keys. Never
    // waits for the disk. Thread-safe.
    virtual std::optional<WriteEffect> find_effect(Index) const { return {}; }
    // Executes a query on the applied state, whose index is `applied`. Returns an error if the
    // query is malformed.
    virtual Result<std::string> query(std::string_view request, Index applied) = 0;
    // Executes a query if it requires no disk access. Otherwise returns nothing, and the caller
    // must use query(). May be called on any thread, but the only calls that may run concurrently
    // with it are query_from_store(), prefetch() and a ScanJob.
    virtual std::optional<std::string> query_from_memory([[maybe_unused]] std::string_view request,
                                                         [[maybe_unused]] Index applied) {
        return {};
    }
    // Executes a query that may read from disk but changes nothing that query_from_memory() uses,
    // so the two can run concurrently. Returns nothing if the caller must use query() instead.
    virtual std::optional<Result<std::string>> query_from_store(
        [[maybe_unused]] std::string_view request, [[maybe_unused]] Index applied) {
        return {};
    }
    // Returns a job for a query that might read a lot of data, or nothing if the caller must use
    // query() instead. The job runs at most once, on another thread, concurrently with all calls
    // except install_snapshot(). It must be destroyed before the application.
    using ScanJob = std::function<Result<std::string>()>;
    virtual std::optional<ScanJob> prepare_scan([[maybe_unused]] std::string_view request,
                                                [[maybe_unused]] Index applied) {
        return {};
    }
    // Announces the requests that will be passed to query_from_store() next, so that the
    // application can read their data in one batch.
    virtual void prefetch([[maybe_unused]] const std::vector<std::string_view>& requests) {}
    // Releases the data that prefetch() has read. Must be called before any other method that can
    // change the state.
    virtual void end_prefetch() {}
    // Asks the application to make its applied state durable soon, so that the ledger can delete
    // the entries that it keeps for replay and free their disk space.
    virtual void request_flush() {}
    // Announces that the application will be closed soon. From now on, calls fail instead of
    // blocking for a long time. Thread-safe.
    virtual void begin_shutdown() {}
    // Reads the entire applied state and returns its digest. Nodes that have applied the same index
    // compute the same digest.
    virtual uint64_t digest() = 0;
    // Captures the applied state and returns a job that computes the digest by which replicas are
    // compared, or null if that is not supported. The job runs on another thread, concurrently with
    // all calls except install_snapshot(), and is destroyed before the application. It returns
    // nothing if `cancelled` was set, and throws if the store cannot be read.
    using DigestJob = std::function<std::optional<uint64_t>(const std::atomic<bool>& cancelled)>;
    virtual DigestJob prepare_digest() { return {}; }

    // Returns the format of the store, or 0 if it has none. Thread-safe.
    virtual uint32_t format() const { return 0; }

    // ---- Client leases.

    // Appends the changes to client leases since the previous call. The first call after opening or
    // after install_snapshot() reports all existing leases.
    virtual void take_lease_changes([[maybe_unused]] std::vector<LeaseChange>& changes) {}
    // Returns the lease usage as of the last apply(), or nothing if this application does not
    // support leases. Thread-safe.
    virtual std::optional<LeaseUsage> lease_usage() const { return {}; }
    // Returns a write that ends each of `leases` unless it has been renewed in the meantime. This
    // method and the remaining lease methods are thread-safe.
    virtual std::string encode_lease_end([[maybe_unused]] const std::vector<Lease>& leases,
                                         [[maybe_unused]] int64_t wall_ms) const {
        return {};
    }
    // Returns whether this write ends leases.
    virtual bool is_lease_end([[maybe_unused]] std::string_view request) const { return false; }
    // Returns whether this write only renews a lease. Such a write has a small result and may
    // overtake other writes.
    virtual bool is_renewal([[maybe_unused]] std::string_view request) const { return false; }
    // Returns whether this query is short and depends only on the replicated state, so that a
    // follower can answer it in place of the master.
    virtual bool is_point_query([[maybe_unused]] std::string_view request) const { return false; }
    // Returns whether this query asks for lease secrets, which requires the admin permission.
    virtual bool is_secrets_query([[maybe_unused]] std::string_view request) const { return false; }
    // Returns the write in the form that is shown to watchers, with each secret replaced by its
    // one-way hash. Returns nothing if the write can be shown unchanged.
    using SecretHasher = std::function<uint64_t(uint64_t)>;
    virtual std::optional<std::string> redact_secrets(
        [[maybe_unused]] std::string_view request,
        [[maybe_unused]] const SecretHasher& hash_secret) const {
        return {};
    }

    // ---- Snapshots, which are sent to another node or saved to a file. At most one save and one
    // load are in progress at a time. The application continues to apply entries and serve queries
    // in the meantime.

    // Returns the next chunk of a snapshot, of approximately `bytes` bytes. The first call captures
    // the current state.
    virtual Result<SnapshotChunk> save_snapshot_chunk([[maybe_unused]] size_t bytes) {
        return Error{"this application does not support saving snapshots"};
    }
    // Finishes or aborts the current save and releases its resources.
    virtual void end_save() {}
    // Accepts the next chunk of an incoming snapshot. Returns an error if the data is invalid or
    // cannot be stored.
    virtual Result<void> load_snapshot_chunk([[maybe_unused]] std::string_view bytes) {
        return Error{"this application does not support loading snapshots"};
    }
    // Returns the error with which install_snapshot() would reject the loaded snapshot.
    virtual Result<void> check_snapshot(Index, const ClusterId&) const { return {}; }
    // Atomically and durably replaces the state with the loaded snapshot. Returns an error and
    // changes nothing if the snapshot is incomplete or is not the state of `cluster` at `index`.
    virtual Result<void> install_snapshot([[maybe_unused]] Index index,
                                          [[maybe_unused]] const ClusterId& cluster) {
        return Error{"this application does not support loading snapshots"};
    }
    // Finishes or aborts the current load and discards any data that was not installed.
    virtual void end_load() {}
};

}  // namespace assent
