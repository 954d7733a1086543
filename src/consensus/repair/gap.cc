#include "consensus/repair/gap.h"

#include <algorithm>
#include <map>

#include "consensus/core/digest.h"
#include "consensus/wire/entry_codec.h"

namespace assent::repair {

using ledger::ChainLink;
using ledger::ChainReader;
using ledger::kFirstRecordOffset;
using ledger::RecordKind;

namespace {

std::string encode_payload(EntrySpan run) {
    std::string payload;
    wire::encode_run(run, payload);
    return payload;
}

bool is_successor(const Entry& entry, const Entry& previous) {
    return compute_digest(previous.digest, entry) == entry.digest;
}

}  // namespace

std::vector<EntryPtr> read_entries_up_to(const ledger::Segments& views, ledger::Location location,
                                         Index last) {
    const ledger::Segment& view = views.at(location.segment);
    ledger::BufferedReader reader(*view.file, 0);
    Result<std::vector<EntryPtr>> run = read_run(reader, view, location.offset, last);
    if (!run) return {};
    run->resize(last.value - run->front()->index.value + 1);
    return std::move(*run);
}

Gap::Gap(std::string dir, ledger::ReplayResult prefix)
    : dir_(std::move(dir)), prefix_(std::move(prefix)), end_(prefix_.link.offset) {
    if (!prefix_.segment_ended) find_end();
}

// Extends the gap until intact records lead from its end to an entry.
void Gap::find_end() {
    const ledger::Segment& view = prefix_.views.at(prefix_.segment);
    for (uint64_t from = prefix_.link.offset; (from = find_later_record(view, from, 0)) != 0;) {
        ledger::BufferedReader reader(*view.file, 0);
        const ledger::RecordHeader header = read_record(reader, view, from).header;
        ChainLink link{uint32_t(from), header.prev_crc};
        // A record from an earlier start remains from an incomplete write.
        if (from > prefix_.link.offset && header.start_number >= prefix_.start_number) {
            end_ = link.offset;
            end_crc_ = header.prev_crc;
            if (scan_for_successor(view.number, link)) {
                if (!(from = find_truncation_into_gap(view))) return;
                successor_ = nullptr;
                is_bounded_ = false;
                continue;
            }
        }
        from = std::max<uint64_t>(link.offset, from + ledger::kRecordAlign);
    }
    const auto following = prefix_.views.find(view.number + 1);
    if (following == prefix_.views.end()) return;
    ChainReader chain(following->second, {}, ChainReader::Shadow::use);
    const std::optional<ledger::ParsedRecord> start = chain.next();
    if (!start) return;
    end_ = uint32_t(view.bytes);
    end_crc_ = start->header.prev_crc;
    includes_end_record_ = true;
    ChainLink link{kFirstRecordOffset, end_crc_};
    scan_for_successor(following->first, link);
}

// Returns the offset of a later record that has removed the last entry in the gap, or 0. No peer
// needs to have a removed entry, so the gap must extend to that record.
uint32_t Gap::find_truncation_into_gap(const ledger::Segment& view) const {
    if (!successor_) return 0;
    ChainReader chain(view, {end_, end_crc_}, ChainReader::Shadow::use);
    bool is_after_successor = false;
    while (const std::optional<ledger::ParsedRecord> record = chain.next()) {
        const RecordKind kind = record->header.kind;
        // These records must not become part of the gap.
        if (kind == RecordKind::compaction_point || kind == RecordKind::begin ||
            kind == RecordKind::end)
            break;
        if (is_after_successor && kind == RecordKind::truncate &&
            Index(record->header.index) < successor_->index)
            return record->offset;
        is_after_successor |= kind == RecordKind::entry;
    }
    return 0;
}

// Follows the chain from `link` to the first entry or begin record. Returns false if the chain
// stops within `segment`, and then leaves `link` at that point.
bool Gap::scan_for_successor(uint32_t segment, ChainLink& link) {
    for (auto it = prefix_.views.find(segment); it != prefix_.views.end(); ++it) {
        ChainReader chain(it->second, link, ChainReader::Shadow::use);
        std::optional<ledger::ParsedRecord> record;
        while ((record = chain.next()) && record->header.kind != RecordKind::end) {
            if (record->header.kind == RecordKind::entry) {
                const auto run = decode_entries(record->header, record->payload);
                if (run) successor_ = run->front();
            }
            is_bounded_ = successor_ || record->header.kind == RecordKind::begin;
            if (is_bounded_) return true;
        }
        link = chain.link();
        if (!record) return it->first != segment;
        link.offset = kFirstRecordOffset;
    }
    return true;
}

Request Gap::make_request(ClusterId cluster) const {
    // A leading gap needs one more entry, whose position goes into the start record.
    constexpr uint64_t kExtraBytes = 1 << 20;
    if (!successor_) return {cluster, Index(), 0};
    return {cluster, prior(successor_->index), size() + (is_leading() ? kExtraBytes : 0)};
}

// Returns whether `entry` is the successor of an entry before the gap.
bool Gap::follows_prefix(const Entry& entry) const {
    const Index previous = prior(entry.index);
    if (!previous) return true;
    // If the predecessor was compacted, its digest is no longer known.
    if (!prefix_.table.has(previous)) return previous == prefix_.outline.last.index;
    const auto stored = read_entries_up_to(prefix_.views, prefix_.table[previous], previous);
    return !stored.empty() && is_successor(entry, *stored.back());
}

std::optional<Gap::Contents> Gap::select_entries(std::span<const Response> responses) const {
    if (!successor_) return Contents{prefix_.outline.last, {}};
    std::multimap<Index, EntryPtr> offered;
    for (const Response& response : responses) {
        for (const EntryPtr& entry : response.entries) offered.emplace(entry->index, entry);
    }
    std::vector<EntryPtr> entries;
    EntryPtr oldest = successor_;
    while (!follows_prefix(*oldest)) {
        const auto [begin, end] = offered.equal_range(prior(oldest->index));
        const auto found = std::find_if(begin, end, [&](const auto& offer) {
            return is_successor(*oldest, *offer.second);
        });
        if (found == end) break;
        entries.push_back(oldest = found->second);
    }
    std::ranges::reverse(entries);
    const size_t excess = is_leading() ? count_excess_entries(entries) : 0;
    if (excess == 0 && follows_prefix(*oldest))
        return Contents{{Epoch(), prior(oldest->index)}, std::move(entries)};
    if (!is_leading() || entries.empty()) return std::nullopt;
    // The ledger begins after the oldest entry that is available, or the newest that does not fit.
    const auto first = entries.begin() + std::ptrdiff_t(std::max<size_t>(excess, 1));
    return Contents{first[-1]->position(), {first, entries.end()}};
}

// Returns how many of the oldest entries do not fit into a leading gap.
size_t Gap::count_excess_entries(EntrySpan entries) const {
    uint64_t bytes = ledger::record_bytes(ledger::kStartPayloadBytes) +
                     (includes_end_record_ ? ledger::kRecordHeaderBytes : 0);
    const auto measure = [](EntrySpan run) -> uint64_t {
        return run.empty() ? 0 : ledger::record_bytes(uint32_t(encode_payload(run).size()));
    };
    for (EntrySpan rest = entries; !rest.empty();) bytes += measure(take_run(rest));
    size_t excess = 0;
    for (EntrySpan run; bytes > size() && !(run.empty() && entries.empty()); ++excess) {
        if (run.empty()) run = take_run(entries);
        bytes -= measure(run);
        run = run.subspan(1);
        bytes += measure(run);
    }
    return excess;
}

std::optional<ledger::SegmentPatch> Gap::encode(const Contents& contents) const {
    const ledger::Outline& outline = prefix_.outline;
    ledger::SegmentPatch patch{prefix_.segment, {}, prefix_.table};
    RecordWriter writer(prefix_.views.at(patch.segment), prefix_.link, prefix_.start_number);
    if (prefix_.link.offset == kFirstRecordOffset) {
        writer.append(RecordKind::start, is_leading() ? contents.previous : outline.last,
                      ledger::encode_start(outline.accepted_index));
    }
    if (contents.previous.index < outline.last.index) {
        writer.append(RecordKind::truncate, {Epoch(), next(contents.previous.index)});
        patch.table.truncate(next(contents.previous.index));
    }
    for (EntrySpan entries = contents.entries; !entries.empty();) {
        const EntrySpan run = take_run(entries);
        const uint32_t offset = writer.append(RecordKind::entry, run.front()->position(),
                                              encode_payload(run), uint16_t(run.size() - 1));
        for (const EntryPtr& entry : run) patch.table.append(entry->index, {patch.segment, offset});
    }
    if (includes_end_record_) writer.append(RecordKind::end, {});
    if (writer.bytes().empty()) writer.append(RecordKind::close, outline.last);
    if (writer.bytes().size() > size()) return std::nullopt;
    writer.bridge_to(end_, end_crc_);
    patch.overlay = {prefix_.link.offset, writer.bytes()};
    patch.overlay.bytes.resize(size(), '\0');
    return patch;
}

std::optional<ledger::SegmentPatch> Gap::fill(std::span<const Response> responses) const {
    if (!is_bounded_) return std::nullopt;
    const std::optional<Contents> contents = select_entries(responses);
    return contents ? encode(*contents) : std::nullopt;
}

std::optional<ledger::ReplayResult> Gap::try_patch(const ledger::SegmentPatch& patch) const {
    ledger::Segments views = prefix_.views;
    views.at(patch.segment) = make_view(views.at(patch.segment), patch.overlay);
    try {
        ledger::ReplayResult replayed = ledger::replay(dir_, views);
        if (replayed.segment > patch.segment || replayed.link.offset > end_) return replayed;
    } catch (const Failure&) {
        // The records in the gap were not only entries and truncations.
    }
    return std::nullopt;
}

uint32_t RecordWriter::append(RecordKind kind, Position position, std::string_view payload,
                              uint16_t successors) {
    header_ = {.prev_crc = bytes_.empty() ? link_.prev_crc.value_or(0) : header_.crc,
               .segment_tag = tag_,
               .start_number = start_number_,
               .durable_offset = link_.offset,
               .kind = kind,
               .index = position.index.value,
               .epoch = position.epoch.value,
               .successors = successors};
    record_start_ = bytes_.size();
    bytes_.append(ledger::kRecordHeaderBytes, '\0').append(payload);
    finish_record(bytes_, record_start_, header_);
    return uint32_t(link_.offset + record_start_);
}

void RecordWriter::bridge_to(uint32_t offset, uint32_t crc) {
    header_.flags = ledger::kBridgeFlag;
    header_.durable_offset = offset;
    header_.bridged_crc = crc;
    bytes_.resize(record_start_ + ledger::kRecordHeaderBytes + header_.payload_size);
    finish_record(bytes_, record_start_, header_);
}

}  // namespace assent::repair
