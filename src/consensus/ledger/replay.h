// Ledger recovery. The functions here read all records in order and distinguish an incomplete last
// write from corruption. They never modify a file.
#pragma once

#include <functional>
#include <map>

#include "consensus/core/compaction_point.h"
#include "consensus/ledger/chain.h"
#include "consensus/ledger/outline.h"

namespace assent::ledger {

using Segments = std::map<uint32_t, Segment>;

// Thrown if synced records are damaged. Such a ledger may be repaired with the help of the peers.
class LedgerDamage : public Failure {
  public:
    using Failure::Failure;
};

// Called for each valid record, in order, before recovery applies it.
using RecordVisitor = std::function<void(const Segment&, uint32_t offset, const RecordHeader&,
                                         std::string_view payload)>;

// The state of the ledger after all valid records have been replayed.
struct ReplayResult {
    Outline outline;
    LocationTable table;
    // The location of the newest compaction point record. Its segment is 0 if there is none.
    Location compaction_point;
    // The locations of all compaction points since the ledger was last reset, by index.
    std::map<Index, Location> points;
    // The segment in which the chain stops, and the link for the next record.
    uint32_t segment = 0;
    ChainLink link;
    // The location and checksum of the last record other than a close record. The segment is 0 if
    // there is none.
    Location last_record;
    uint32_t last_record_crc = 0;
    // The payload of the last close record that has one.
    ConfirmationCopy confirmation;
    // The start number of the last record.
    uint32_t start_number = 0;
    // True if `segment` has its end record, so the next record belongs in a new segment.
    bool segment_ended = false;
    // The size of the incomplete last record, if its header was readable.
    uint64_t torn_bytes = 0;
    // True if the chain may stop because of damage, although nothing proves that.
    bool is_tail_ambiguous = false;
    // True if a repair has replaced records, and no later record states the accepted index.
    bool is_accepted_index_lost = false;
    // If not empty, describes damage to synced records. The other fields cover the intact prefix.
    std::string damage;
    // The pages that were completed from the shadow pages, by segment. They end with the chain.
    std::map<uint32_t, Overlay> restored_pages;
    // Views of all segments, including `restored_pages`.
    Segments views;
};

// Replays the records in `segments`, which may be empty. Throws Failure with the file name and
// offset if valid records contradict each other.
ReplayResult replay(const std::string& dir, const Segments& segments,
                    const RecordVisitor& visit = {});

// Opens the segments that `state` lists, like open_segment(). Throws LedgerDamage if a segment is
// missing or truncated.
Segments open_segments(Env& env, const std::string& dir, const StateBlock& state,
                       Env::Access access);
// Returns whether segment `number`, which `state` does not list, begins with a valid record. Throws
// Failure if the file cannot be opened or has another format version.
bool has_records(Env& env, const std::string& dir, const StateBlock& state, uint32_t number);
// Returns the directory that receives the records which are cut off a damaged ledger.
std::string name_cut_directory(const std::string& dir, const StateBlock& state);

// Checks that the replayed records, the compaction point and the state block are consistent with
// each other, and throws LedgerDamage or Failure if they are not. Returns the newest compaction
// point, or null if there is none.
CompactionPointPtr check_consistency(Env& env, const std::string& dir, const StateBlock& state,
                                     const ReplayResult& replayed);

// Passes every valid record of the ledger in `dir` to `visit`, for offline inspection. Throws
// Failure if recovery would reject the ledger or if a daemon has locked it.
ReplayResult inspect_ledger(Env& env, const std::string& dir, const RecordVisitor& visit);

}  // namespace assent::ledger
