// Fuzzes the two copies of the ballot file and the segment header, with and without valid
// checksums. An intact copy must be used, and of two intact copies the newer one. Accepted data
// must be written back exactly as it was read. The rest of the input is the file write-gap, which
// is either ignored or stored again unchanged.
#include "common/base/crc32c.h"
#include "consensus/core/assert.h"
#include "consensus/ledger/state_file.h"
#include "daemon/assentd/quarantine.h"
#include "input.h"
#include "tests/support/memory_env.h"

namespace {

using namespace assent;
using namespace assent::ledger;

constexpr const char* kDir = "/ledger";

// Builds a block from the input. In the first byte, bit 0 requests a valid checksum, and bit 1
// requests a full-size block that the input overwrites from offset 8.
std::string make_block(fuzz::Input& input, std::string_view magic) {
    const uint8_t mode = input.byte();
    std::string block(input.piece());
    if (mode & 2) {
        block.resize(kBlockBytes - 8);
        block.insert(0, magic);
    }
    if ((mode & 1) && block.size() == kBlockBytes) {
        const uint32_t checksum = crc32c(std::string_view(block).substr(0, kBlockBytes - 4));
        block.resize(kBlockBytes - 4);
        fuzz::put_number(checksum, 4, block);
    }
    return block;
}

void check_segment(const std::string& bytes) {
    SegmentBlock block, reloaded;
    if (decode_segment(bytes, block) != BlockError::none) return;
    ASSENT_ASSERT(block.capacity <= kMaxSegmentBytes);
    ASSENT_ASSERT(decode_segment(encode_segment(block), reloaded) == BlockError::none &&
                  reloaded == block);
}

void check_copies(const std::string* copies) {
    FaultEnv env;
    StateBlock decoded[2];
    bool intact[2], newer = false;
    for (int i = 0; i < 2; ++i) {
        env.set_contents(std::string(kDir) + "/" + StateFile::kNames[i], copies[i]);
        const BlockError error =
            decode_state(std::string_view(copies[i]).substr(0, kBlockBytes), decoded[i]);
        intact[i] = error == BlockError::none;
        newer = newer || error == BlockError::unknown_format;
    }
    StateFile file(env, kDir);
    StateBlock loaded, reloaded;
    try {
        ASSENT_ASSERT(file.load(loaded));
    } catch (const Failure&) {
        ASSENT_ASSERT(newer || (!intact[0] && !intact[1]));
        return;
    }
    ASSENT_ASSERT(!newer && (intact[0] || intact[1]));
    const bool second = !intact[0] || (intact[1] && decoded[1].sequence > decoded[0].sequence);
    ASSENT_ASSERT(loaded == decoded[second]);
    ASSENT_ASSERT(loaded.first_segment >= 1 && loaded.first_segment <= loaded.last_segment + 1);
    // The sequence number saturates at its maximum.
    if (loaded.sequence + 1 < UINT32_MAX) ++loaded.sequence;
    ASSENT_ASSERT(file.save(loaded));
    env.crash();
    ASSENT_ASSERT(StateFile(env, kDir).load(reloaded) && reloaded == loaded);
}

// Bit 0 of the first byte appends the expected ledger id and a valid checksum to the text.
void check_write_gap(fuzz::Input& input) {
    const LedgerId ledger_id(42);
    const std::string path = std::string(kDir) + "/write-gap";
    const bool is_completed = input.byte() & 1;
    std::string text(input.rest());
    if (is_completed) {
        text += " " + std::to_string(ledger_id.value);
        text += " " + std::to_string(crc32c(text)) + "\n";
    }
    FaultEnv env;
    env.set_contents(path, text);
    const ports::WriteGap gap = load_write_gap(env, kDir, ledger_id);
    if (!gap.after && !gap.upto) return;
    ASSENT_ASSERT(!load_write_gap(env, kDir, LedgerId(43)).upto);
    ASSENT_ASSERT(store_write_gap(env, kDir, ledger_id, gap));
    env.crash();
    ASSENT_ASSERT(env.contents(path) == text);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    const std::string copies[2] = {make_block(input, "assentST"), make_block(input, "assentST")};
    check_copies(copies);
    check_segment(make_block(input, "assentSG"));
    check_write_gap(input);
    return 0;
}
