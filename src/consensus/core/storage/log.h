// The core's in-memory index of the ledger. It records where each epoch begins, and it keeps every
// CONFIG entry and the entries that have not been delivered to the application yet. Older entries
// exist only on disk.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "consensus/core/digest.h"
#include "consensus/core/types.h"

namespace assent::core {

class Log {
  public:
    // The number of released entries whose digests are remembered.
    static constexpr size_t kMaxReleasedDigests = 65'536;

    Log() = default;
    // Creates a log that ends at `last` and knows where each epoch begins, but holds no entries.
    Log(Position last, std::vector<EpochRun> runs) {
        restore(last, std::move(runs), {}, {}, last.index, {last.digest});
    }
    // Initializes an empty log. `tail` holds the entries after index `released`, and `digests`
    // holds the known digests up to and including that index, oldest first.
    // `released_fencing_number` belongs to the entry at that index.
    void restore(Position last, std::vector<EpochRun> runs, std::vector<EntryPtr> configs,
                 std::vector<EntryPtr> tail, Index released, std::deque<uint64_t> digests,
                 std::vector<EntryPtr> directives = {}, uint64_t released_fencing_number = 0);

    // Returns the position of the last entry, or (0,0) if the ledger is empty.
    Position last() const { return last_; }
    // Returns the index of the last entry, or 0 if the ledger is empty.
    Index last_index() const { return last_.index; }
    // Returns the entry at `index`, or null if it does not exist or has been released.
    // The reference is valid until that entry is truncated or released.
    const EntryPtr& entry(Index index) const;
    // Returns the total accounted size of the entries in memory that follow `index`.
    uint64_t bytes_after(Index index) const;

    // Returns the epoch of the entry at `index`, if the ledger reaches it. Index 0 has epoch 0.
    std::optional<Epoch> epoch_at(Index index) const;
    // Returns the position of the entry at `index`, which must exist. The digest is 0 if it is no
    // longer known.
    Position position_at(Index index) const {
        return {epoch_at(index).value(), index, digest_at(index)};
    }
    // Returns whether this ledger has an entry with the epoch, index and digest of `position`. If
    // so, the two ledgers are identical up to that entry (the Log Matching Property, Raft paper,
    // section 5.3). The digest detects an epoch that was reused after a rollback (rule R16).
    bool contains(Position position) const {
        return epoch_at(position.index) == position.epoch &&
               digests_agree(digest_at(position.index), position.digest);
    }
    // Returns whether this ledger has a different entry at the index of `position`.
    bool conflicts_with(Position position) const {
        return epoch_at(position.index) && !contains(position);
    }

    // Returns the first entry of each epoch, oldest first.
    const std::vector<EpochRun>& runs() const { return runs_; }
    // Returns the run of entries from `epoch`, or null if the ledger has none.
    const EpochRun* find_run(Epoch epoch) const;
    // Returns whether `first` is the first entry of its epoch in this ledger.
    bool has_epoch_start(Position first) const {
        const EpochRun* run = find_run(first.epoch);
        return run && run->first == first.index && digests_agree(run->digest, first.digest);
    }

    // Returns the newest configuration, which is empty if there is none. A configuration takes
    // effect as soon as it is appended, not when it is confirmed (Raft paper, section 6).
    const Config& config() const;
    // Returns whether the current or the outgoing configuration has arbiters.
    bool has_arbiters() const { return config().arbitration || config().outgoing_arbitration; }
    // Returns the index of the newest CONFIG entry, or 0 if there is none.
    Index config_index() const { return configs_.empty() ? Index() : configs_.back()->index; }
    // Returns the second-newest configuration, or null if the current cluster has only one.
    const Config* previous_config() const;
    // Returns the CONFIG entry that was in effect at `index` and all later ones. Entries from
    // before a forced recovery are omitted, because they belong to another cluster.
    std::vector<EntryPtr> configs_since(Index index) const;
    // Returns all known CONFIG entries, oldest first.
    const std::vector<EntryPtr>& configs() const { return configs_; }
    // Returns the oldest CONFIG entry, or null if there is none.
    EntryPtr first_config() const { return configs_.empty() ? nullptr : configs_.front(); }

    // Returns the known HISTORY and SKIP entries, oldest first.
    const std::vector<EntryPtr>& directives() const { return directives_; }
    // Returns the lowest index that a SKIP entry after index `after` names, or 0 if there is none.
    Index find_first_skip_target(Index after) const;
    // Returns the recorded losses that no operator has acknowledged, oldest first.
    std::vector<Loss> list_unacknowledged_losses() const;
    // Returns the fencing number of the entry at `index`, which must be in memory or be the last
    // released entry.
    uint64_t fencing_number_at(Index index) const {
        return index < first_in_memory_
                   ? released_fencing_number_
                   : entries_[index.value - first_in_memory_.value]->fencing_number;
    }
    uint64_t last_fencing_number() const { return fencing_number_at(last_.index); }

    // Adds `entry`, which must directly follow the last entry.
    void append(const EntryPtr& entry);
    // Removes the entries from index `from` onwards, all of which must still be in memory.
    void truncate_from(Index from);
    // Drops the entries up to and including `upto` from memory, and remembers their digests.
    void release(Index upto);

  private:
    // Returns the digest of the ledger up to `index`, or 0 if it is no longer known.
    uint64_t digest_at(Index index) const;

    // The position of the last entry.
    Position last_;
    // The index of the first element of `entries_`.
    Index first_in_memory_{1};
    // The entries that have not been released.
    std::deque<EntryPtr> entries_;
    // The digests of the entries that directly precede `entries_`, oldest first.
    std::deque<uint64_t> released_digests_;
    // For each element of `entries_`, the cumulative accounted size up to and including it.
    std::deque<uint64_t> cumulative_bytes_;
    // The cumulative accounted size of the entries before the first element of `entries_`.
    uint64_t released_bytes_ = 0;
    // The first entry of each epoch, oldest first.
    std::vector<EpochRun> runs_;
    // The CONFIG entries, oldest first.
    std::vector<EntryPtr> configs_;
    // The HISTORY and SKIP entries, oldest first.
    std::vector<EntryPtr> directives_;
    // The fencing number of the entry that directly precedes `entries_`.
    uint64_t released_fencing_number_ = 0;
};

}  // namespace assent::core
