// Reconstructs a damaged range of a ledger from the entries of other nodes (rule R25).
//
// Each entry's digest covers all earlier entries. The first intact entry after the range therefore
// identifies the missing entries, one by one, back to the last intact entry that is still part of
// the ledger. This also reveals a truncation in the range. Nothing here modifies a file.
#pragma once

#include <span>

#include "consensus/ledger/image.h"
#include "consensus/repair/exchange.h"

namespace assent::repair {

// Returns the entries of the record at `location` up to `last`, or none if that record is damaged.
std::vector<EntryPtr> read_entries_up_to(const ledger::Segments& views, ledger::Location location,
                                         Index last);

class Gap {
  public:
    // Determines the extent of the damage at which the replay of the ledger in `dir` has stopped.
    Gap(std::string dir, ledger::ReplayResult prefix);

    // Returns the state of the ledger before the gap.
    const ledger::ReplayResult& prefix() const { return prefix_; }
    Request make_request(ClusterId cluster) const;
    // Returns records that close the gap, or nothing if `responses` lack an entry or the gap cannot
    // be reconstructed. The records contain neither a compaction point nor an accepted index.
    std::optional<ledger::SegmentPatch> fill(std::span<const Response> responses) const;
    // Replays the ledger as if `patch` had been applied. Returns nothing if the patch contradicts
    // the records that follow it.
    std::optional<ledger::ReplayResult> try_patch(const ledger::SegmentPatch& patch) const;

  private:
    // The entries that belong into the gap.
    struct Contents {
        // The position of the entry that precedes `entries`. The epoch may be unknown.
        Position previous;
        std::vector<EntryPtr> entries;
    };

    void find_end();
    uint32_t find_truncation_into_gap(const ledger::Segment& view) const;
    bool scan_for_successor(uint32_t segment, ledger::ChainLink& link);
    uint64_t size() const { return end_ - prefix_.link.offset; }
    // Returns whether the gap is at the very beginning of the ledger's files.
    bool is_leading() const { return !prefix_.link.prev_crc; }
    bool follows_prefix(const Entry& entry) const;
    std::optional<Contents> select_entries(std::span<const Response> responses) const;
    size_t count_excess_entries(EntrySpan entries) const;
    std::optional<ledger::SegmentPatch> encode(const Contents& contents) const;

    const std::string dir_;
    const ledger::ReplayResult prefix_;
    // The offset of the first intact record after the gap, or the size of the segment.
    uint32_t end_ = 0;
    // The checksum to which that record refers.
    uint32_t end_crc_ = 0;
    bool includes_end_record_ = false;
    // True if intact records lead from the gap to `successor_` or to a begin record.
    bool is_bounded_ = false;
    // The first entry after the gap, or null if a begin record has discarded the earlier entries.
    EntryPtr successor_;
};

// Encodes consecutive records in place of damaged ones.
class RecordWriter {
  public:
    // The first record will be at `link` in `segment`.
    RecordWriter(const ledger::Segment& segment, ledger::ChainLink link, uint32_t start_number)
        : tag_(segment.tag), link_(link), start_number_(start_number) {}

    // Appends a record and returns its offset.
    uint32_t append(ledger::RecordKind kind, Position position, std::string_view payload = {},
                    uint16_t successors = 0);
    // Turns the last record into a bridge to the record at `offset`, which refers to `crc`.
    void bridge_to(uint32_t offset, uint32_t crc);
    const std::string& bytes() const { return bytes_; }

  private:
    const uint32_t tag_;
    const ledger::ChainLink link_;
    const uint32_t start_number_;
    std::string bytes_;
    // The header of the last record, and its position in bytes_.
    ledger::RecordHeader header_;
    size_t record_start_ = 0;
};

}  // namespace assent::repair
