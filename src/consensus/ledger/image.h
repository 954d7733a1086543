// What the scrubber reads from an open ledger, and what it asks the ledger to rewrite (rule R25).
#pragma once

#include "consensus/ledger/replay.h"

namespace assent::ledger {

// The durable part of an open ledger at one moment. It can be read on any thread while the ledger
// is being written. A segment that the ledger drops afterwards can change at any time.
struct LedgerImage {
    std::string dir;
    ClusterId cluster;
    // The files of the segments that contain records.
    Segments files;
    // The last, partially filled page of the last file, which ends after the last record.
    std::shared_ptr<const Overlay> tail;
    // The length of the prefix of `tail` that is expected at its own offset, and in the shadow page.
    size_t tail_bytes_at_home = 0;
    size_t tail_bytes_in_shadow = 0;
    Position last;

    // Returns the location after the last record.
    Location end() const {
        if (files.empty()) return {};
        return {files.rbegin()->first, uint32_t(tail->offset + tail->bytes.size())};
    }
    // Returns views of `files` in which the last page comes from memory.
    Segments make_views() const {
        Segments views;
        for (const auto& [number, file] : files)
            views.emplace(number, make_view(file, number == end().segment ? tail : nullptr));
        return views;
    }
};

// Records that replace a damaged range of a segment.
struct SegmentPatch {
    uint32_t segment = 0;
    // Covers the whole damaged range.
    Overlay overlay;
    // The new locations of all entries that precede the end of the range.
    LocationTable table;
};

// The parts of an open ledger that must be rewritten.
struct LedgerRepair {
    // The index in StateFile::kNames of a damaged state file.
    std::optional<int> state_copy;
    // The numbers of the segments whose headers are damaged.
    std::vector<uint32_t> headers;
    // The offsets in the last segment of the damaged copies of the last page.
    std::vector<uint64_t> tail_copies;
    std::optional<SegmentPatch> patch;

    bool is_empty() const {
        return !state_copy && headers.empty() && tail_copies.empty() && !patch;
    }
};

}  // namespace assent::ledger
