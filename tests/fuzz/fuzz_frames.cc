// Fuzzes the frame reader with a stream that is split at arbitrary points. The frames must not
// depend on the split, and memory use must depend on the bytes received, not on declared lengths.
#include <vector>

#include "common/net/frames.h"
#include "heap_bound.h"
#include "input.h"

namespace {

using namespace assent;

constexpr size_t kMaxFrame = 1u << 30;

// The reference parser, which returns the frames of a complete stream. Sets `broken` if a frame
// declares an excessive length.
std::vector<std::string_view> parse_frames(std::string_view stream, bool& broken) {
    std::vector<std::string_view> frames;
    broken = false;
    while (stream.size() >= net::kLengthBytes) {
        size_t length = 0;
        for (size_t i = 0; i < net::kLengthBytes; ++i)
            length |= size_t(uint8_t(stream[i])) << (8 * i);
        broken = length > kMaxFrame;
        if (broken || stream.size() - net::kLengthBytes < length) break;
        frames.push_back(stream.substr(net::kLengthBytes, length));
        stream.remove_prefix(net::kLengthBytes + length);
    }
    return frames;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    const size_t step = input.byte() + 1;
    const std::string_view stream = input.rest();
    bool broken = false;
    const std::vector<std::string_view> expected = parse_frames(stream, broken);
    const fuzz::HeapBound bound((4u << 10) + 4 * size);
    net::FrameReader reader(kMaxFrame);
    size_t actual = 0;
    std::string_view frame;
    for (size_t offset = 0; offset < stream.size(); offset += step) {
        reader.feed(stream.substr(offset, step));
        for (; reader.next(frame); ++actual)
            ASSENT_ASSERT(actual < expected.size() && frame == expected[actual]);
    }
    ASSENT_ASSERT(actual == expected.size() && reader.is_broken() == broken);
    return 0;
}
