// Follows the chain of records in one segment.
#pragma once

#include "consensus/ledger/segment.h"

namespace assent::ledger {

// The point between two records of a chain.
struct ChainLink {
    // The offset after the previous record. The next record starts there or at the next page.
    uint32_t offset = kFirstRecordOffset;
    // The checksum to which the next record must refer. It is unknown before the first record.
    std::optional<uint32_t> prev_crc{};
};

class ChainReader {
  public:
    enum class Shadow { ignore, use };

    // `view` is a result of make_view(). `read_bytes` is the usual size of one read.
    ChainReader(const Segment& view, ChainLink link, Shadow shadow,
                size_t read_bytes = kReadAheadBytes)
        : view_(view), reader_(*view.file, std::min<uint64_t>(read_bytes, view.capacity)),
          shadow_(shadow), link_(link) {}

    // Returns the next record, or nothing if the chain stops. The payload is valid until the next
    // call.
    std::optional<ParsedRecord> next();
    ChainLink link() const { return link_; }
    // Returns the size of the incomplete record at which the chain stops, if its header is intact.
    uint64_t torn_bytes() const { return torn_bytes_; }
    // Returns the page whose records were taken from the shadow page, with those records in place.
    const std::optional<Overlay>& restored_page() const { return restored_page_; }

  private:
    bool is_chained(const RecordHeader& header) const;
    std::optional<ParsedRecord> find_record();
    std::optional<ParsedRecord> read_from_shadow(uint64_t offset, uint64_t page);

    const Segment view_;
    BufferedReader reader_;
    const Shadow shadow_;
    ChainLink link_;
    uint64_t torn_bytes_ = 0;
    std::optional<Overlay> restored_page_;
    // Owns the payload of a record that was taken from the shadow page.
    std::string shadow_payload_;
};

}  // namespace assent::ledger
