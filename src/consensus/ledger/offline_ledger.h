// Reads a ledger that no daemon uses, such as a quarantined one, without modifying its files.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "common/base/snapshot_header.h"
#include "consensus/ledger/env.h"
#include "consensus/ledger/outline.h"

namespace assent::ledger {

// All functions block. They throw Failure if the ledger is missing or damaged, and use the exit
// code kExitLocked if another process is reading it.
class OfflineLedger {
  public:
    static constexpr int kExitLocked = 75;

    // Reads and verifies the whole ledger. `poll` is called for each record, and may throw.
    OfflineLedger(Env& env, std::string dir, const std::function<void()>& poll = {});

    // Returns the index of the first stored entry, or of the next entry if none is stored.
    Index first() const { return outline_.first ? outline_.first : next(outline_.last.index); }
    Index last() const { return outline_.last.index; }
    // Returns the index up to which the local application has accepted the writes, or the ledger
    // shows that they are decided. Later writes may have been confirmed too.
    Index last_promised() const { return std::max(decided_, outline_.accepted_index); }
    LedgerId id() const { return id_; }
    // Returns the cluster of the newest CONFIG entry, or 0 if there is none.
    ClusterId cluster() const;
    // Return the CONFIG entries, and the HISTORY, SKIP and LOSS entries, oldest first.
    const std::vector<EntryPtr>& configs() const { return configs_; }
    const std::vector<EntryPtr>& directives() const { return directives_; }
    // Returns whether the ledger has a CANCEL entry for the write at `index`. No other write can be
    // ruled out as confirmed, because a confirmation reaches the ledger only with the next batch.
    bool is_cancelled(Index index) const { return cancelled_.contains(index); }
    // Returns the last write that may have been confirmed, or no entry. A ledger cannot prove that
    // for its last batch. If the stored entries have no such write, returns the last discarded one.
    EntryId find_last_write() const;
    // Returns the history of a snapshot that includes all entries.
    const SnapshotHistory& history() const { return history_; }

    // Passes the stored entries after index `after` to `visit`, in order.
    void read_entries(Index after, const std::function<void(const EntryPtr&)>& visit) const;

  private:
    Env& env_;
    const std::string dir_;
    LedgerId id_;
    Outline outline_;
    LocationTable table_;
    Index decided_;
    std::vector<EpochRun> runs_;
    std::vector<EntryPtr> configs_;
    std::vector<EntryPtr> directives_;
    std::set<Index> cancelled_;
    SnapshotHistory history_;
};

}  // namespace assent::ledger
