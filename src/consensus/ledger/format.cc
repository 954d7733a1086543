#include "consensus/ledger/format.h"

#include <fmt/format.h>

#include <charconv>

#include "common/base/crc32c.h"
#include "common/base/unknown_format.h"
#include "consensus/wire/entry_codec.h"

namespace assent::ledger {
namespace {

constexpr std::string_view kStateMagic = "assentST";
constexpr std::string_view kSegmentMagic = "assentSG";
// The format version of both kinds of block. It must also be raised when the meaning of existing
// entries changes, because a replay would otherwise produce a different state.
constexpr uint32_t kFormatVersion = 10;
constexpr uint32_t kChecksumOffset = kBlockBytes - 4;
// The flags of a state block.
constexpr uint32_t kRolledBackFlag = 1;
constexpr uint32_t kUnverifiedFlag = 2;

// Writes little-endian integers to consecutive addresses, without bounds checks.
class Writer {
  public:
    explicit Writer(char* to) : cursor_(to) {}
    template <typename T> void put(T value) {
        for (size_t i = 0; i < sizeof(T); ++i) *cursor_++ = char(value >> (8 * i));
    }

  private:
    char* cursor_;
};

// Reads little-endian integers from consecutive addresses, without bounds checks.
class Reader {
  public:
    explicit Reader(const char* from) : cursor_(from) {}
    template <typename T> T get() {
        T value = 0;
        for (size_t i = 0; i < sizeof(T); ++i)
            value = T(value | T(T(uint8_t(*cursor_++)) << (8 * i)));
        return value;
    }

  private:
    const char* cursor_;
};

void put_entry_id(Writer& writer, const EntryId& entry) {
    writer.put(entry.position.epoch.value);
    writer.put(entry.position.index.value);
    writer.put(entry.position.digest);
    writer.put(entry.epoch_digest);
}

EntryId get_entry_id(Reader& reader) {
    EntryId entry;
    entry.position.epoch = Epoch(reader.get<uint64_t>());
    entry.position.index = Index(reader.get<uint64_t>());
    entry.position.digest = reader.get<uint64_t>();
    entry.epoch_digest = reader.get<uint64_t>();
    return entry;
}

// Returns a zeroed block with its magic number and version filled in. Every future format must keep
// the magic number, the version and the checksum at the same offsets, so that older programs can
// recognize it.
std::string new_block(std::string_view magic) {
    std::string block(kBlockBytes, '\0');
    block.replace(0, magic.size(), magic);
    Writer(block.data() + 8).put(kFormatVersion);
    return block;
}

void seal_block(std::string& block) {
    Writer(block.data() + kChecksumOffset)
        .put(crc32c(std::string_view(block).substr(0, kChecksumOffset)));
}

uint32_t read_version(std::string_view block) { return Reader(block.data() + 8).get<uint32_t>(); }

BlockError check_block(std::string_view bytes, std::string_view magic) {
    if (bytes.size() != kBlockBytes || !bytes.starts_with(magic)) return BlockError::damaged;
    const auto checksum = Reader(bytes.data() + kChecksumOffset).get<uint32_t>();
    if (checksum != crc32c(bytes.substr(0, kChecksumOffset))) return BlockError::damaged;
    const uint32_t version = read_version(bytes);
    if (version == 0) return BlockError::damaged;
    return version == kFormatVersion ? BlockError::none : BlockError::unknown_format;
}

uint64_t parse_numbered_name(std::string_view prefix, std::string_view name) {
    if (!name.starts_with(prefix) || name.size() != prefix.size() + 10) return 0;
    name.remove_prefix(prefix.size());
    uint64_t number = 0;
    const auto [end, error] = std::from_chars(name.data(), name.data() + name.size(), number);
    if (error != std::errc() || end != name.data() + name.size() || number > UINT32_MAX) return 0;
    return number;
}

std::string format_numbered_name(std::string_view prefix, uint64_t number) {
    return fmt::format("{}{:010}", prefix, number);
}

}  // namespace

void refuse_unknown_format(const std::string& path, std::string_view bytes) {
    for (const std::string_view magic : {kStateMagic, kSegmentMagic}) {
        if (check_block(bytes, magic) == BlockError::unknown_format)
            throw make_unknown_format_error(path, read_version(bytes), kFormatVersion);
    }
}

std::string encode_state(const StateBlock& state_block) {
    std::string block = new_block(kStateMagic);
    Writer writer(block.data() + 16);
    writer.put(state_block.sequence);
    writer.put(state_block.state.cluster.high);
    writer.put(state_block.state.cluster.low);
    writer.put(state_block.state.ledger.value);
    writer.put(state_block.state.ballot.value);
    writer.put(state_block.state.contested_index.value);
    writer.put(state_block.first_segment);
    writer.put(state_block.last_segment);
    writer.put(state_block.state.node.value);
    writer.put(state_block.state.voted_for.value);
    writer.put((state_block.state.rolled_back ? kRolledBackFlag : 0) |
               (state_block.state.unverified ? kUnverifiedFlag : 0));
    writer.put(state_block.state.forgotten_start_count);
    put_entry_id(writer, state_block.state.known_confirmed);
    writer.put(state_block.salt);
    seal_block(block);
    return block;
}

BlockError decode_state(std::string_view bytes, StateBlock& block) {
    if (const BlockError error = check_block(bytes, kStateMagic); error != BlockError::none)
        return error;
    Reader reader(bytes.data() + 16);
    block.sequence = reader.get<uint64_t>();
    block.state.cluster.high = reader.get<uint64_t>();
    block.state.cluster.low = reader.get<uint64_t>();
    block.state.ledger = LedgerId(reader.get<uint64_t>());
    block.state.ballot = Epoch(reader.get<uint64_t>());
    block.state.contested_index = Index(reader.get<uint64_t>());
    block.first_segment = reader.get<uint64_t>();
    block.last_segment = reader.get<uint64_t>();
    block.state.node = NodeId(reader.get<uint32_t>());
    block.state.voted_for = NodeId(reader.get<uint32_t>());
    const auto flags = reader.get<uint32_t>();
    block.state.rolled_back = (flags & kRolledBackFlag) != 0;
    block.state.unverified = (flags & kUnverifiedFlag) != 0;
    block.state.forgotten_start_count = reader.get<uint32_t>();
    block.state.known_confirmed = get_entry_id(reader);
    block.salt = reader.get<uint32_t>();
    // Both `sequence` and `forgotten_start_count` must be below UINT32_MAX, because the next start
    // number has to exceed them.
    const bool is_valid = block.first_segment >= 1 && block.last_segment < UINT32_MAX &&
                          block.first_segment <= block.last_segment + 1 &&
                          block.sequence < UINT32_MAX &&
                          block.state.forgotten_start_count < UINT32_MAX;
    return is_valid ? BlockError::none : BlockError::damaged;
}

std::string encode_segment(const SegmentBlock& segment_block) {
    std::string block = new_block(kSegmentMagic);
    Writer writer(block.data() + 16);
    writer.put(segment_block.ledger.value);
    writer.put(segment_block.number);
    writer.put(segment_block.capacity);
    writer.put(segment_block.salt);
    seal_block(block);
    return block;
}

BlockError decode_segment(std::string_view bytes, SegmentBlock& block) {
    if (const BlockError error = check_block(bytes, kSegmentMagic); error != BlockError::none)
        return error;
    Reader reader(bytes.data() + 16);
    block.ledger = LedgerId(reader.get<uint64_t>());
    block.number = reader.get<uint64_t>();
    block.capacity = reader.get<uint64_t>();
    block.salt = reader.get<uint32_t>();
    const bool is_valid = block.capacity >= kBlockBytes && block.capacity <= kMaxSegmentBytes;
    return is_valid ? BlockError::none : BlockError::damaged;
}

uint32_t compute_segment_tag(const SegmentBlock& block) {
    char bytes[16];
    Writer writer(bytes);
    writer.put(block.ledger.value);
    writer.put(block.number);
    return crc32c(std::string_view(bytes, sizeof bytes)) ^ block.salt;
}

void finish_record(std::string& buffer, size_t record_start, RecordHeader& header) {
    header.payload_size = uint32_t(buffer.size() - record_start - kRecordHeaderBytes);
    buffer.resize(record_start + record_bytes(header.payload_size), '\0');
    Writer writer(buffer.data() + record_start + 4);
    writer.put(header.prev_crc);
    writer.put(header.segment_tag);
    writer.put(header.start_number);
    writer.put(header.durable_offset);
    writer.put(header.payload_size);
    writer.put(uint8_t(header.kind));
    writer.put(header.flags);
    writer.put(header.successors);
    writer.put(header.bridged_crc);
    writer.put(header.index);
    writer.put(header.epoch);
    header.crc = crc32c(std::string_view(buffer).substr(record_start + 4));
    Writer(buffer.data() + record_start).put(header.crc);
}

bool parse_record(std::string_view bytes, RecordHeader& header) {
    if (bytes.size() < kRecordHeaderBytes) return false;
    Reader reader(bytes.data());
    header.crc = reader.get<uint32_t>();
    header.prev_crc = reader.get<uint32_t>();
    header.segment_tag = reader.get<uint32_t>();
    header.start_number = reader.get<uint32_t>();
    header.durable_offset = reader.get<uint32_t>();
    header.payload_size = reader.get<uint32_t>();
    const auto kind = reader.get<uint8_t>();
    header.flags = reader.get<uint8_t>();
    header.successors = reader.get<uint16_t>();
    header.bridged_crc = reader.get<uint32_t>();
    header.index = reader.get<uint64_t>();
    header.epoch = reader.get<uint64_t>();
    if (kind < uint8_t(RecordKind::start) || kind > uint8_t(RecordKind::begin)) return false;
    header.kind = RecordKind(kind);
    const int known_flags = kBridgeFlag | (header.kind == RecordKind::entry ? kAcceptedFlag : 0);
    const size_t max_successors = header.kind == RecordKind::entry ? kMaxRunEntries - 1 : 0;
    return header.successors <= max_successors && header.payload_size <= kMaxPayloadBytes &&
           (header.flags & ~known_flags) == 0;
}

bool verify_record(std::string_view bytes, const RecordHeader& header) {
    return bytes.size() == record_bytes(header.payload_size) &&
           crc32c(bytes.substr(4)) == header.crc;
}

Result<std::vector<EntryPtr>> decode_entries(const RecordHeader& header, std::string_view payload) {
    Result<std::vector<EntryPtr>> run = wire::decode_run(payload);
    if (run && (run->front()->index != Index(header.index) ||
                run->back()->position() != Position{Epoch(header.epoch), header.last_index()}))
        return Error{"the record contains a different entry"};
    return run;
}

std::string encode_start(Index accepted_index) {
    std::string bytes(kStartPayloadBytes, '\0');
    Writer(bytes.data()).put(accepted_index.value);
    return bytes;
}

std::optional<Index> decode_start(std::string_view bytes) {
    if (bytes.size() != kStartPayloadBytes) return {};
    return Index(Reader(bytes.data()).get<uint64_t>());
}

std::string encode_confirmation(const ConfirmationCopy& copy) {
    std::string bytes(kConfirmationCopyBytes, '\0');
    Writer writer(bytes.data());
    writer.put(copy.sequence);
    put_entry_id(writer, copy.entry);
    return bytes;
}

std::optional<ConfirmationCopy> decode_confirmation(std::string_view bytes) {
    if (bytes.size() != kConfirmationCopyBytes) return {};
    Reader reader(bytes.data());
    return ConfirmationCopy{reader.get<uint64_t>(), get_entry_id(reader)};
}

const char* name_of(RecordKind kind) {
    switch (kind) {
        case RecordKind::start: return "start";
        case RecordKind::entry: return "entry";
        case RecordKind::truncate: return "truncate";
        case RecordKind::accepted_index: return "accepted";
        case RecordKind::end: return "end";
        case RecordKind::close: return "close";
        case RecordKind::compaction_point: return "compaction";
        case RecordKind::begin: return "begin";
    }
    return "?";
}

std::string segment_name(uint64_t number) { return format_numbered_name("segment-", number); }
std::string spare_name(uint64_t number) { return format_numbered_name("spare-", number); }
uint64_t segment_number(std::string_view name) { return parse_numbered_name("segment-", name); }
uint64_t spare_number(std::string_view name) { return parse_numbered_name("spare-", name); }

}  // namespace assent::ledger
