// Fuzzes recovery from damaged files. The input replaces, truncates or swaps parts of a valid
// ledger with two segments.
#include "common/base/crc32c.h"
#include "heap_bound.h"
#include "input.h"
#include "ledger_contract.h"

namespace {

using namespace assent;
using namespace assent::ledger;

// The files that the input can select by number.
const std::string kFiles[] = {fuzz::ledger_path("state-a"), fuzz::ledger_path("state-b"),
                              fuzz::ledger_path(segment_name(1)),
                              fuzz::ledger_path(segment_name(2))};

using Contents = std::vector<std::string>;

void keep(Store& store, const Persist& unit) {
    ASSENT_ASSERT(store.write(std::span(&unit, 1)) && store.sync());
}

Contents make_valid_ledger() {
    FaultEnv env;
    RecoveryInfo opened;
    const auto store = Store::open(env, fuzz::ledger_options(), opened);
    Position last;
    const auto unit_of = [&](size_t count, size_t bytes) {
        Persist unit;
        for (size_t i = 0; i < count; ++i) {
            unit.append.push_back(fuzz::entry_after(last, std::string(bytes, 'x')));
            last = unit.append.back()->position();
        }
        return unit;
    };
    for (int i = 0; i < 6; ++i) keep(*store, unit_of(1, 700));
    Persist again = unit_of(0, 0);
    again.truncate_from = last.index;
    last = {Epoch(2), prior(last.index)};
    again.append = unit_of(2, 20).append;
    again.accepted_index = last.index;
    keep(*store, again);
    Contents contents;
    for (const std::string& file : kFiles) contents.push_back(env.contents(file));
    return contents;
}

// Applies one mutation. The input selects the file, the operation, the offset and the data.
void mutate(fuzz::Input& input, Contents& contents) {
    const uint8_t selector = input.byte();
    const size_t offset = input.number(2);
    const std::string piece(input.piece());
    std::string& bytes = contents[selector % 4];
    switch (selector / 4 % 4) {
        case 0: bytes = piece; break;
        case 1:
            if (offset < bytes.size())
                bytes.replace(offset, std::min(piece.size(), bytes.size() - offset), piece);
            break;
        case 2: bytes.resize(std::min(offset, bytes.size())); break;
        case 3: bytes.swap(contents[offset % 4]); break;
    }
    if (selector & 64 && bytes.size() >= kBlockBytes) {  // Repair the header checksum.
        std::string sum;
        fuzz::put_number(crc32c(std::string_view(bytes).substr(0, kBlockBytes - 4)), 4, sum);
        bytes.replace(kBlockBytes - 4, 4, sum);
    }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    static const Contents original = make_valid_ledger();
    Contents contents = original;
    fuzz::Input input(data, size);
    while (!input.empty()) mutate(input, contents);
    FaultEnv env;
    for (size_t i = 0; i < contents.size(); ++i) env.set_contents(kFiles[i], contents[i]);
    // Recovery reads in 1 MiB windows, regardless of the sizes that the headers declare.
    const fuzz::HeapBound bound(16u << 20);
    fuzz::check_recovery(env);
    return 0;
}
