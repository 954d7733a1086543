// Fuzzes the decoder of runs. Every decoded run must survive an encoding round trip.
#include "consensus/core/assert.h"
#include "consensus/wire/entry_codec.h"
#include "heap_bound.h"
#include "same.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    using namespace assent;
    const auto run = [&] {
        const fuzz::HeapBound bound((8u << 10) + 64 * size, fuzz::HeapBound::Blocks::small);
        return wire::decode_run({reinterpret_cast<const char*>(data), size});
    }();
    if (!run) return 0;
    std::string encoded, reencoded;
    wire::encode_run(*run, encoded);
    const auto decoded_again = wire::decode_run(encoded);
    ASSENT_ASSERT(decoded_again && decoded_again->size() == run->size());
    for (size_t i = 0; i < run->size(); ++i) {
        const EntryPtr& entry = (*run)[i];
        ASSENT_ASSERT(entry->index && entry->data.size() <= size);
        ASSENT_ASSERT(fuzz::is_equal((*decoded_again)[i], entry));
    }
    wire::encode_run(*decoded_again, reencoded);
    ASSENT_ASSERT(encoded == reencoded);
    return 0;
}
