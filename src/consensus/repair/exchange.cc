#include "consensus/repair/exchange.h"

#include <algorithm>

#include "consensus/ledger/format.h"
#include "consensus/wire/entry_codec.h"

namespace assent::repair {

namespace {

// Returns a lower bound for the space that `entry` needs in a ledger, in front of `later` if given.
uint64_t count_min_bytes(const Entry& entry, const Entry* later) {
    const bool shares_record = later && continues_run(entry, *later);
    return wire::measure_packed_entry(entry) + (shares_record ? 0 : ledger::kRecordHeaderBytes);
}

}  // namespace

Response respond(const Request& request, const Source& source) {
    Response response;
    if (request.cluster != source.cluster) return response;
    if (source.is_intact) response.intact_last = source.last;
    const uint64_t max_bytes = std::min(request.max_bytes, kMaxResponseBytes);
    uint64_t bytes = 0;
    std::vector<EntryPtr> loaded;
    for (Index index = std::min(request.last, source.last.index); index && index >= source.first;
         index = prior(index)) {
        if (loaded.empty()) loaded = source.read(index);
        if (loaded.empty()) response.intact_last = {};
        const EntryPtr later = response.entries.empty() ? nullptr : response.entries.back();
        bytes += loaded.empty() ? ledger::kRecordHeaderBytes
                                : count_min_bytes(*loaded.back(), later.get());
        if (bytes > max_bytes) break;
        if (loaded.empty()) continue;
        response.entries.push_back(std::move(loaded.back()));
        loaded.pop_back();
    }
    std::ranges::reverse(response.entries);
    return response;
}

}  // namespace assent::repair
