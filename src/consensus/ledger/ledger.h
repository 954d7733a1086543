// A node's durable log and ballot for one group (doc/reference/ledger-format.md). Data is reported
// as durable only after fdatasync has succeeded.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/failure.h"
#include "consensus/core/event.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::ledger {

class Env;
class WatermarkPage;
struct LedgerImage;
struct LedgerRepair;

struct LedgerOptions {
    // The ledger's directory, normally /var/lib/assent/GROUP. It must exist.
    std::string dir;
    // The full size of a segment file. The first segments of a ledger are smaller.
    uint64_t segment_bytes = 64ull << 20;
    // How many bytes of entries to retain for lagging peers after this node no longer needs them.
    uint64_t retain_bytes = 0;
    // The ID of this node. A ledger that belongs to another node is rejected.
    NodeId node;
    // A random ID that is used if a new ledger has to be created.
    LedgerId new_ledger_id;
    // If set, a new ledger starts with this state, including its ID (rule R24).
    std::optional<NodeState> initial_state{};
    // The maximum size of the ledger's files. Reaching it is treated like a full disk.
    uint64_t quota_bytes = UINT64_MAX;
    // Whether to create a ledger if the directory contains none.
    bool create = true;
    // Proves that the disk has not changed since the previous process used it (rule R25). Without
    // this page, an existing ledger is always opened as unverified.
    std::shared_ptr<WatermarkPage> watermark;
};

// The state that recovery found when the ledger was opened. All of it is durable, because recovery
// syncs every file that contains entries (rule R4).
struct RecoveryInfo {
    NodeState state;
    // The index of the first stored entry, or 0 if there is none.
    Index first;
    Position last;
    // The newest compaction point. If it is null, no entry has ever been compacted.
    CompactionPointPtr compaction_point;
    Index accepted_index;
    // True if the ledger did not exist and has just been created.
    bool formatted = false;
    // The size of the incomplete record that was discarded at the end of the ledger, if any.
    uint64_t torn_bytes = 0;
    // True if recovery has proved that synced data is missing, and has set NodeState::rolled_back.
    bool has_lost_data = false;
    // Identifies this incarnation. It increases each time the ledger is opened.
    uint64_t start_number = 0;
};

struct LedgerStats {
    uint64_t syncs = 0;
    uint64_t batches = 0;
    uint64_t bytes = 0;
    uint64_t fsync_p99_us = 0;
    // The total size of the ledger's files.
    uint64_t kept_bytes = 0;
    // The free space on the ledger's file system at the most recent check.
    uint64_t free_bytes = 0;
    // True if the oldest entries are kept for a reason other than LedgerOptions::retain_bytes.
    bool exceeds_retention = false;
    // True if space is so low that few or no entries are retained for lagging peers.
    bool is_low_on_space = false;
    // The index of the newest compaction point, or 0 if there is none.
    Index compaction_point;
    // The CLOCK_MONOTONIC time at which the oldest unfinished persist request was submitted, or 0
    // if there is none.
    int64_t oldest_pending_us = 0;
    // If space is low and only a backlog retains the oldest segment, the position that the backlog
    // must reach to release that segment (rule R30). Otherwise 0.
    Index backlog_held_upto;
};

// Whether the ledger has enough disk space for new writes.
struct LedgerSpace {
    DiskSpace space = DiskSpace::sufficient;
    // A human-readable explanation if `space` is not DiskSpace::sufficient.
    std::string reason;
};

// A ledger with its own writer thread, which writes and syncs in batches. The event loop calls
// submit(), completed() and stats(). It must not call read(), which waits for the disk.
class Ledger {
  public:
    // Opens and recovers the ledger. Throws LedgerDamage if synced records are damaged. Throws
    // Failure if files are missing, or if the ledger belongs to another node, has an unsupported
    // format, or is locked by another process. The message names the file and states how to
    // proceed.
    static std::unique_ptr<Ledger> open(Env& env, const LedgerOptions& options,
                                        RecoveryInfo& recovery);
    virtual ~Ledger() = default;

    // Calls `fn` for each entry from `from` on, in order. Allowed only before the first submit().
    virtual void for_each(Index from, const std::function<void(const EntryPtr&)>& fn) = 0;

    // Queues a persist request and returns without waiting for the disk. All requests that arrive
    // during one sync are written together and share the next sync.
    virtual void submit(Persist&& request) = 0;
    // Returns an eventfd that becomes readable when completed() or space() has changed.
    virtual int event_fd() const = 0;
    // Returns the highest durable sequence number and resets event_fd(). After a failed write or
    // sync, the value never advances again, and the failure handler is called.
    virtual PersistSeq completed() = 0;

    // Returns the result of the most recent periodic check of the disk space. If a write needs
    // space that is not available, the writer thread waits for it. That is not a failure, but no
    // persist request completes in the meantime.
    virtual LedgerSpace space() const = 0;

    // Sets the failure handler. It is called on the writer thread when a write or sync fails for
    // the first time. The default handler logs the error and calls _exit(1).
    virtual void on_failure(std::function<void(const std::string&)> handler) = 0;

    // Reads durable entries from `from` to at most `last_index` on the calling thread, usually with
    // one disk read. Returns at least one entry, and more as long as they fit into `max_bytes` and
    // are in the same segment. Returns an error if the entry at `from` is not stored. If the entry
    // is stored but damaged, also sets `*is_damaged`.
    virtual Result<std::vector<EntryPtr>> read(Index from, Index last_index, uint64_t max_bytes,
                                               bool* is_damaged = nullptr) = 0;
    // Reports that the application has durably applied all entries up to `applied`. Segments whose
    // entries are all at or below both `applied` and the newest compaction point can then be
    // recycled, except for LedgerOptions::retain_bytes (rule R11). No entry above `applied` is
    // deleted after this call returns, so the caller can check with first() which of them remain.
    virtual void release(Index applied) = 0;
    // Also keeps the entries above `after` even if space is low, back to the preceding compaction
    // point, at which another node's ledger can start (rule R30). Thread-safe.
    virtual void retain_backlog(std::optional<Index> after) = 0;
    // Returns the number of bytes that the stored entries above `after` occupy. Thread-safe.
    virtual uint64_t measure_backlog(Index after) const = 0;
    // Reads the compaction point that precedes as much of the backlog as possible, on the calling
    // thread. Returns null if there is no backlog, or if the point is unreadable.
    virtual CompactionPointPtr read_backlog_point() const = 0;
    // Returns the lowest index that read() can return. If no entry is stored, returns the index of
    // the next entry. Thread-safe.
    virtual Index first() const = 0;
    virtual LedgerStats stats() const = 0;

    // Returns the durable part of the ledger, for scrubbing. Thread-safe.
    virtual LedgerImage image() const = 0;
    // Queues the rewriting of damaged data, in place of any repair that has not started. Parts that
    // no longer apply are ignored. Thread-safe.
    virtual void repair(LedgerRepair repair) = 0;
};

}  // namespace assent::ledger
