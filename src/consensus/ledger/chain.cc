#include "consensus/ledger/chain.h"

#include <algorithm>

namespace assent::ledger {

std::optional<ParsedRecord> ChainReader::next() {
    torn_bytes_ = 0;
    std::optional<ParsedRecord> record = find_record();
    if (!record) return std::nullopt;
    const RecordHeader& header = record->header;
    link_ = header.flags & kBridgeFlag
                ? ChainLink{header.durable_offset, header.bridged_crc}
                : ChainLink{record->offset + record_bytes(header.payload_size), header.crc};
    return record;
}

bool ChainReader::is_chained(const RecordHeader& header) const {
    return !link_.prev_crc || header.prev_crc == *link_.prev_crc;
}

std::optional<ParsedRecord> ChainReader::find_record() {
    const uint64_t starts[] = {link_.offset, round_up_to_page(link_.offset)};
    const size_t count = link_.prev_crc && starts[0] != starts[1] ? 2 : 1;
    // The page in which each candidate ends, as far as its header is intact.
    uint64_t last_pages[2] = {};
    for (size_t i = 0; i < count; ++i) {
        const ParsedRecord record = read_record(reader_, view_, starts[i]);
        if (!record.has_valid_header || !is_chained(record.header)) continue;
        if (record.is_valid) return record;
        torn_bytes_ = record_bytes(record.header.payload_size);
        last_pages[i] = page_start(starts[i] + torn_bytes_ - 1);
    }
    if (shadow_ == Shadow::ignore) return std::nullopt;
    // The shadow page does not state which page it mirrors, so each possible place is tried.
    for (size_t i = 0; i < count; ++i) {
        const uint64_t first_page = page_start(starts[i]);
        for (const uint64_t page : {first_page, first_page + kPageBytes, last_pages[i]}) {
            if (page == 0 || (restored_page_ && restored_page_->offset != page)) continue;
            if (auto record = read_from_shadow(starts[i], page)) return record;
        }
    }
    return std::nullopt;
}

// Reads the record at `offset` with the shadow page in place of the page at `page`.
std::optional<ParsedRecord> ChainReader::read_from_shadow(uint64_t offset, uint64_t page) {
    const std::string shadow = read_page(*view_.file, kShadowOffset).value();
    const Segment view = make_view(view_, Overlay{page, shadow});
    BufferedReader reader(*view.file, 0);
    ParsedRecord record = read_record(reader, view, offset);
    // Without a predecessor, only a start record is certain to belong at this offset.
    if (!record.is_valid || !is_chained(record.header) ||
        (!link_.prev_crc && record.header.kind != RecordKind::start))
        return std::nullopt;
    const uint64_t from = std::max(offset, page);
    const uint64_t end =
        std::min(offset + record_bytes(record.header.payload_size), page + kPageBytes);
    if (from >= end) return std::nullopt;
    if (!restored_page_) restored_page_ = Overlay{page, read_page(*view_.file, page).value()};
    restored_page_->bytes.replace(from - page, end - from, shadow, from - page, end - from);
    record.payload = shadow_payload_ = record.payload;
    return record;
}

}  // namespace assent::ledger
