#include "consensus/wire/message_codec.h"

#include <fmt/format.h>

#include "common/base/crc32c.h"
#include "common/codec/scan.h"
#include "consensus/wire/compaction_point_codec.h"
#include "consensus/wire/entry_codec.h"
#include "consensus/wire/message_fields.h"

namespace assent::wire {

namespace {

constexpr std::string_view kMagic = "ASN1";
// The size of the magic number and the checksum.
constexpr size_t kPrefixBytes = 8;
// The maximum size of a message without its entries.
constexpr size_t kMaxEnvelopeBytes = 1u << 20;
// The maximum number of entries in one message.
constexpr size_t kMaxEntries = 65'536;
constexpr size_t kMaxGroupBytes = 64;
constexpr uint32_t kEntriesField = pb::Envelope::kEntriesFieldNumber;
constexpr uint32_t kCompactionPointField = pb::Envelope::kCompactionPointFieldNumber;

void put_u32(uint32_t value, char* to) {
    for (int i = 0; i < 4; ++i) to[i] = char(value >> (8 * i));
}

uint32_t get_u32(const char* from) {
    uint32_t value = 0;
    for (int i = 0; i < 4; ++i) value |= uint32_t(uint8_t(from[i])) << (8 * i);
    return value;
}

Error malformed_message(const std::string& reason) { return Error{"malformed message: " + reason}; }

// Returns the entries of a message, which are encoded after the envelope instead of inside it.
EntrySpan entries_of(const Message& message) {
    if (const auto* propose = std::get_if<Propose>(&message)) return propose->entries;
    if (const auto* served = std::get_if<Entries>(&message)) return served->entries;
    if (const auto* request = std::get_if<VoteRequest>(&message); request && request->first_config)
        return {&request->first_config, 1};
    return {};
}

// Stores decoded entries in `message`. Returns false if this message type cannot carry them.
bool attach_entries(std::vector<EntryPtr> entries, Message& message) {
    if (auto* propose = std::get_if<Propose>(&message)) {
        propose->entries = std::move(entries);
        return true;
    }
    if (auto* served = std::get_if<Entries>(&message)) {
        served->entries = std::move(entries);
        return true;
    }
    if (auto* request = std::get_if<VoteRequest>(&message); request && entries.size() == 1) {
        request->first_config = std::move(entries.front());
        return request->first_config->kind == EntryKind::config;
    }
    return entries.empty();
}

// Splits `body` without parsing the entries. Returns the part before the entries and sets `rest` to
// the remainder.
std::string_view split_at_entries(std::string_view body, std::string_view& rest) {
    Scanner scanner(body);
    bool found = false;
    while (!found && scanner.next())
        found = scanner.field() == kEntriesField || scanner.field() == kCompactionPointField;
    const size_t size = found ? scanner.begin() : body.size();
    rest = body.substr(size);
    return body.substr(0, size);
}

Result<CompactionPointPtr> parse_compaction_point(std::string_view rest) {
    Scanner scanner(rest);
    if (!scanner.next() || scanner.field() != kCompactionPointField) return CompactionPointPtr();
    if (!scanner.is_length_delimited())
        return malformed_message("the compaction point field has the wrong type");
    Result<CompactionPointPtr> compaction_point = decode_compaction_point(scanner.value());
    if (scanner.next() || !scanner.ok())
        return malformed_message("unexpected data after the compaction point");
    return compaction_point;
}

Result<std::vector<EntryPtr>> parse_entries(std::string_view rest) {
    std::vector<EntryPtr> entries;
    Scanner scanner(rest);
    while (scanner.next()) {
        if (scanner.field() != kEntriesField || !scanner.is_length_delimited())
            return malformed_message("unexpected field after the entries");
        Result<std::vector<EntryPtr>> run = decode_run(scanner.value());
        if (!run) return run;
        if (entries.size() + run->size() > kMaxEntries)
            return malformed_message("the message contains more than 65536 entries");
        entries.insert(entries.end(), std::move_iterator(run->begin()),
                       std::move_iterator(run->end()));
    }
    if (!scanner.ok()) return malformed_message("truncated or corrupt data");
    return entries;
}

}  // namespace

std::string encode_message(const std::string& group, const Header& header, const Message& message) {
    // A write needs less than this for its other fields, unless its stamp has a long principal.
    constexpr size_t kExpectedHeadBytes = 128;
    EntrySpan entries = entries_of(message);
    size_t size = 0;
    for (const EntryPtr& entry : entries) size += kExpectedHeadBytes + entry->data.size();
    pb::Envelope envelope;
    envelope.set_group(group);
    fill(header, *envelope.mutable_header());
    fill(message, envelope);

    const size_t head_size = envelope.ByteSizeLong();
    std::string out;
    out.reserve(kPrefixBytes + head_size + size);
    out += kMagic;
    out.append(4, '\0');
    envelope.AppendToString(&out);
    while (!entries.empty()) encode_run_field(kEntriesField, take_run(entries), out);
    if (const auto* served = std::get_if<Entries>(&message); served && served->compaction_point) {
        std::string compaction_point;
        encode_compaction_point(*served->compaction_point, compaction_point);
        put_varint(kCompactionPointField << 3 | 2, out);
        put_varint(compaction_point.size(), out);
        out += compaction_point;
    }
    put_u32(crc32c(std::string_view(out).substr(kPrefixBytes)), &out[kMagic.size()]);
    return out;
}

std::string find_periodic_topic(std::string_view bytes) {
    std::string_view group;
    for (Scanner scanner(bytes.substr(kPrefixBytes)); scanner.next();) {
        switch (scanner.field()) {
            case pb::Envelope::kGroupFieldNumber: group = scanner.value(); break;
            case pb::Envelope::kHeaderFieldNumber: break;
            case pb::Envelope::kAckFieldNumber:
                for (Scanner ack(scanner.value()); ack.next();)
                    if (ack.field() == pb::Ack::kRejectedFieldNumber) return {};
                [[fallthrough]];
            case pb::Envelope::kHeartbeatFieldNumber:
            case pb::Envelope::kHeartbeatResponseFieldNumber:
                return std::string(group) + char(scanner.field());
            default: return {};
        }
    }
    return {};
}

Result<Envelope> decode_message(std::string_view bytes) {
    if (bytes.size() < kPrefixBytes || bytes.substr(0, kMagic.size()) != kMagic)
        return malformed_message("missing magic number (not an assent message)");
    const std::string_view body = bytes.substr(kPrefixBytes);
    if (crc32c(body) != get_u32(bytes.data() + kMagic.size()))
        return malformed_message("checksum mismatch");
    std::string_view rest;
    const std::string_view head = split_at_entries(body, rest);
    if (head.size() > kMaxEnvelopeBytes)
        return malformed_message("the fields before the entries are larger than 1 MiB");

    pb::Envelope envelope;
    if (!envelope.ParseFromArray(head.data(), int(head.size())))
        return malformed_message("truncated or corrupt data");
    const uint32_t version = envelope.header().version();
    if (version < kProtocolMin || version > kProtocolMax)
        return Error{
            fmt::format("the message uses protocol version {}, but this daemon supports only "
                        "versions {} to {}. Install the same version of assent on all nodes",
                        version, kProtocolMin, kProtocolMax)};
    if (envelope.group().size() > kMaxGroupBytes)
        return malformed_message("the group name is longer than 64 bytes");
    Result<Message> message = message_of(envelope);
    if (!message) return Error{message.error()};
    Result<CompactionPointPtr> compaction_point = parse_compaction_point(rest);
    if (!compaction_point) return Error{compaction_point.error()};
    if (*compaction_point) {
        auto* served = std::get_if<Entries>(&*message);
        if (!served) return malformed_message("this message type cannot carry a compaction point");
        served->compaction_point = std::move(*compaction_point);
        rest = {};
    }
    Result<std::vector<EntryPtr>> entries = parse_entries(rest);
    if (!entries) return Error{entries.error()};
    if (!attach_entries(std::move(*entries), *message))
        return malformed_message("this message type cannot carry these entries");
    return Envelope{std::move(*envelope.mutable_group()), header_of(envelope.header()),
                    std::move(*message)};
}

}  // namespace assent::wire
