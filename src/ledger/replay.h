// Ledger recovery. The functions here read all records in order and distinguish an incomplete last
// write from corruption. They never modify a file.
#pragma once

#include <functional>
#include <map>

#include "core/compaction_point.h"
#include "ledger/outline.h"
#include "ledger/segment.h"

namespace assent::ledger {

using Segments = std::map<uint32_t, Segment>;

// Called for each valid record, in order, before recovery applies it.
using RecordVisitor = std::function<void(const Segment&, uint32_t offset, const RecordHeader&,
                                         std::string_view payload)>;

// The state of the ledger after all valid records have been replayed.
struct ReplayResult {
    Outline outline;
    LocationTable table;
    // The location of the newest compaction point record. Its segment is 0 if there is none.
    Location compaction_point;
    // The segment and offset at which the next record will be written.
    uint32_t segment = 0;
    uint32_t offset = 0;
    // The checksum of the last record.
    uint32_t prev_crc = 0;
    // The start number of the last record.
    uint32_t start_number = 0;
    // True if `segment` has its end record, so the next record belongs in a new segment.
    bool segment_ended = false;
    // The size of the incomplete last record, if its header was readable.
    uint64_t torn_bytes = 0;
};

// Replays the records in `segments`, which may be empty. Throws Failure with the file name and
// offset if the ledger is damaged.
ReplayResult replay(const std::string& dir, const Segments& segments,
                    const RecordVisitor& visit = {});

// Checks that the replayed records, the compaction point and the state block are consistent with
// each other, and throws Failure if they are not. Returns the newest compaction point, or null if
// there is none.
CompactionPointPtr check_consistency(Env& env, const std::string& dir, const StateBlock& state,
                                     const Segments& segments, const ReplayResult& replayed);

// Passes every valid record of the ledger in `dir` to `visit`, for offline inspection. Throws
// Failure if recovery would reject the ledger or if a daemon has locked it.
ReplayResult inspect_ledger(Env& env, const std::string& dir, const RecordVisitor& visit);

}  // namespace assent::ledger
