// Fuzzes recovery with records of arbitrary kind, index, epoch and payload. Checksums and chaining
// are valid by default, so that the inputs reach the replay logic, but the input can corrupt them.
#include "consensus/wire/entry_codec.h"
#include "heap_bound.h"
#include "input.h"
#include "ledger_contract.h"

namespace {

using namespace assent;
using namespace assent::ledger;

constexpr uint64_t kSegments = 2;

// The ways in which a record can be corrupted. make_seeds depends on these values.
enum Corruption : uint8_t {
    none = 0,
    wrong_chain = 1,
    other_use = 2,
    later_start = 4,
    synced = 8,
    raw = 16,
    torn = 32
};

class Writer {
  public:
    explicit Writer(FaultEnv& env) {
        StateBlock state;
        state.sequence = 1;
        state.state.node = NodeId(1);
        state.state.ledger = kLedger;
        state.last_segment = kSegments;
        for (const char* name : StateFile::kNames)
            env.set_contents(fuzz::ledger_path(name), encode_state(state));
        for (uint64_t n = 1; n <= kSegments; ++n)
            bytes_[n] = encode_header_page(state, uint32_t(n), kMinSegmentBytes) +
                        std::string(kPageBytes, '\0');
        start();
    }

    // Appends one record. The input supplies its kind, corruption, flags, index, epoch and payload.
    void record(fuzz::Input& input) {
        RecordHeader header;
        header.kind = RecordKind(input.byte());
        const uint8_t corruption = input.byte();
        header.flags = input.byte();
        header.index = index_of(input.byte(), input);
        header.epoch = epoch_ = epoch_ + input.byte() % 4;
        const std::string_view payload = input.piece();
        put(header, corruption,
            header.kind == RecordKind::entry && !(corruption & raw) ? entry_bytes(header, payload)
                                                                    : std::string(payload));
        if (header.kind == RecordKind::end && segment_ < kSegments) {
            ++segment_;
            start();
        }
    }

    void give(FaultEnv& env) {
        for (uint64_t n = 1; n <= kSegments; ++n) {
            bytes_[n].resize(std::max<size_t>(bytes_[n].size(), kMinSegmentBytes));
            env.set_contents(fuzz::ledger_path(segment_name(n)), bytes_[n]);
        }
    }

  private:
    // Returns the next index plus a small signed offset. If `step` is 255, reads an arbitrary
    // index.
    uint64_t index_of(uint8_t step, fuzz::Input& input) {
        if (step == 255) return index_ = input.number(8);
        return index_ += uint64_t(int64_t(int8_t(step))) + 1;
    }

    static std::string entry_bytes(const RecordHeader& header, std::string_view payload) {
        Entry entry;
        entry.index = Index(header.index);
        entry.epoch = Epoch(header.epoch);
        entry.client = {Index(1), 7};
        entry.sequence = header.index;
        entry.data = payload;
        std::string bytes;
        wire::encode_entry(entry, bytes);
        return bytes;
    }

    // Writes the start record with which the daemon begins a segment.
    void start() {
        RecordHeader header;
        header.kind = RecordKind::start;
        header.index = index_;
        header.epoch = index_ ? epoch_ : 0;
        put(header, none, encode_start(Index()));
    }

    void put(RecordHeader header, uint8_t corruption, const std::string& payload) {
        std::string& bytes = bytes_[segment_];
        header.prev_crc = corruption & wrong_chain ? ~prev_ : prev_;
        header.segment_tag =
            compute_segment_tag({kLedger, segment_ + (corruption & other_use ? 1 : 0)});
        header.start_number = start_number_ += corruption & later_start ? 1 : 0;
        header.durable_offset = corruption & synced ? uint32_t(bytes.size()) : kFirstRecordOffset;
        const size_t at = bytes.size();
        bytes.append(kRecordHeaderBytes, '\0');
        bytes += payload;
        finish_record(bytes, at, header);
        prev_ = header.crc;
        if (corruption & torn) bytes.back() = char(bytes.back() + 1);
    }

    static constexpr LedgerId kLedger{42};
    std::string bytes_[kSegments + 1];
    uint64_t segment_ = 1;
    uint32_t prev_ = 0;
    uint32_t start_number_ = 0;
    uint64_t index_ = 0;
    uint64_t epoch_ = 1;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    FaultEnv env;
    Writer writer(env);
    fuzz::Input input(data, size);
    while (!input.empty()) writer.record(input);
    writer.give(env);
    const fuzz::HeapBound bound((16u << 20) + 64 * size);
    fuzz::check_recovery(env);
    return 0;
}
