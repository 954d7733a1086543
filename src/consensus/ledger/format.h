// Encodes and decodes the ledger's on-disk format (doc/reference/ledger-format.md), which consists
// of two kinds of 512-byte blocks and of records. This file does no I/O. All numbers are
// little-endian, and the decoders check the bounds of every size that they read.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/failure.h"
#include "consensus/core/run.h"

namespace assent::ledger {

// The size of a state block and of a segment header.
constexpr uint32_t kBlockBytes = 512;
constexpr uint32_t kRecordHeaderBytes = 48;
constexpr uint32_t kRecordAlign = 8;
// The maximum payload of a record: 64 MiB of entry data plus room for the entry's other fields.
constexpr uint32_t kMaxPayloadBytes = (64u << 20) + (128u << 10);
// One page each for the header, the shadow page and the records.
constexpr uint64_t kMinSegmentBytes = 3 * 4096;
// This limit keeps offsets below 4 GiB even if a segment ends with a record of the maximum size.
constexpr uint64_t kMaxSegmentBytes = 1ull << 30;

// Why a block cannot be decoded.
enum class BlockError { none, damaged, unknown_format };

// Throws Failure with kExitConfig if `bytes`, which begin the state file or segment at `path`, are
// an intact block of another format version.
void refuse_unknown_format(const std::string& path, std::string_view bytes);

// The contents of the files state-a and state-b.
struct StateBlock {
    // A sequence number that increases with every write. If both copies are valid, the one with the
    // higher sequence number is current. The value at startup also serves as the start number of
    // the process.
    uint64_t sequence = 0;
    NodeState state;
    // The range of segments that must exist. If last_segment is less than first_segment, the ledger
    // has no segment yet.
    uint64_t first_segment = 1;
    uint64_t last_segment = 0;
    // The salt of all segments. See SegmentBlock::salt.
    uint32_t salt = 0;
    bool operator==(const StateBlock&) const = default;
};
// Returns a block of kBlockBytes bytes.
std::string encode_state(const StateBlock& block);
BlockError decode_state(std::string_view bytes, StateBlock& block);

// The header at the beginning of each segment file.
struct SegmentBlock {
    LedgerId ledger;
    uint64_t number = 0;
    // The number of bytes that were preallocated and synced. A shorter file has been truncated.
    uint64_t capacity = 0;
    // A random value that is never revealed, so that a client cannot forge a valid record.
    uint32_t salt = 0;
    bool operator==(const SegmentBlock&) const = default;
};
// Returns a block of kBlockBytes bytes.
std::string encode_segment(const SegmentBlock& block);
BlockError decode_segment(std::string_view bytes, SegmentBlock& block);

enum class RecordKind : uint8_t {
    // The first record of a segment. `index` and `epoch` identify the last entry before the
    // segment, and the payload is the accepted index.
    start = 1,
    // A run of entries that begins at `index`. The payload is the output of wire::encode_run().
    entry = 2,
    // Removes the entry at `index` and all later entries.
    truncate = 3,
    // Sets the accepted index to `index`.
    accepted_index = 4,
    // The last record of a segment. The ledger continues in the next segment.
    end = 5,
    // Written at a clean shutdown and when the ledger is idle. All earlier records were synced
    // before this record was written. The payload is empty or a ConfirmationCopy.
    close = 6,
    // Summarizes the entries up to `index` and `epoch`, so that they can be deleted. The payload is
    // the output of wire::encode_compaction_point().
    compaction_point = 7,
    // A compaction point that also discards all earlier entries. The ledger continues after `index`
    // and `epoch`.
    begin = 8,
};
// If this flag is set on an entry record, the accepted index advances to its last entry.
constexpr uint8_t kAcceptedFlag = 1;
// Marks the last record that a repair has written in place of a damaged range. The chain continues
// at its durable offset, with a record whose `prev_crc` equals its `bridged_crc`.
constexpr uint8_t kBridgeFlag = 2;

struct RecordHeader {
    // The CRC32C of the rest of the record, including its padding.
    uint32_t crc = 0;
    // The checksum of the previous record, which links the records into a chain.
    uint32_t prev_crc = 0;
    // The value of compute_segment_tag(). It distinguishes real records from leftovers in a reused
    // file and from client data that looks like a record.
    uint32_t segment_tag = 0;
    // The low 32 bits of StateBlock::sequence at the time when the writing process opened the
    // ledger.
    uint32_t start_number = 0;
    // All bytes of the segment below this offset had been synced when this record was written.
    uint32_t durable_offset = 0;
    uint32_t payload_size = 0;
    RecordKind kind = RecordKind::entry;
    uint8_t flags = 0;
    uint64_t index = 0;
    uint64_t epoch = 0;
    // Zero unless kBridgeFlag is set.
    uint32_t bridged_crc = 0;
    // In an entry record, the number of entries after the first. Otherwise zero.
    uint16_t successors = 0;

    Index last_index() const { return Index(index + successors); }
};

// Returns the tag that every record in this segment carries.
uint32_t compute_segment_tag(const SegmentBlock& block);
// Returns the size of a record on disk: header, payload and padding to a multiple of kRecordAlign.
constexpr uint32_t record_bytes(uint32_t payload_size) {
    return (kRecordHeaderBytes + payload_size + kRecordAlign - 1) / kRecordAlign * kRecordAlign;
}
// Completes the last record in `buffer`. At offset `record_start`, the buffer must contain
// kRecordHeaderBytes of space followed by the payload. Appends the padding, sets the payload size
// and the checksum in `header`, and encodes the header into the buffer.
void finish_record(std::string& buffer, size_t record_start, RecordHeader& header);
// Decodes a record header from the first kRecordHeaderBytes bytes. Returns false if they are not a
// plausible header. Does not verify the checksum.
bool parse_record(std::string_view bytes, RecordHeader& header);
// Returns whether `bytes`, a complete record with its padding, has the size and checksum in
// `header`.
bool verify_record(std::string_view bytes, const RecordHeader& header);

// Returns the entries of a valid entry record, or an error if they contradict its header.
Result<std::vector<EntryPtr>> decode_entries(const RecordHeader& header, std::string_view payload);

// The size of a start record's payload, which is the accepted index.
constexpr uint32_t kStartPayloadBytes = 8;
std::string encode_start(Index accepted_index);
std::optional<Index> decode_start(std::string_view bytes);

// A NodeState::known_confirmed that at most the first state file has received.
struct ConfirmationCopy {
    // The copy applies only to the state block with this sequence number.
    uint64_t sequence = 0;
    EntryId entry;
};
constexpr uint32_t kConfirmationCopyBytes = 40;
std::string encode_confirmation(const ConfirmationCopy& copy);
std::optional<ConfirmationCopy> decode_confirmation(std::string_view bytes);

const char* name_of(RecordKind kind);
// Convert between a segment number and a file name such as "segment-0000000012". The parsing
// functions return 0 if the name does not have the expected form.
std::string segment_name(uint64_t number);
std::string spare_name(uint64_t number);
uint64_t segment_number(std::string_view name);
uint64_t spare_number(std::string_view name);

}  // namespace assent::ledger
