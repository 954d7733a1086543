#include "repair/exchange.h"

#include <algorithm>

#include "ledger/format.h"
#include "wire/entry_codec.h"

namespace assent::repair {

Response respond(const Request& request, const Source& source) {
    Response response;
    if (request.cluster != source.cluster) return response;
    if (source.is_intact) response.intact_last = source.last;
    const uint64_t max_bytes = std::min(request.max_bytes, kMaxResponseBytes);
    uint64_t bytes = 0;
    for (Index index = std::min(request.last, source.last.index); index && index >= source.first;
         index = prior(index)) {
        const EntryPtr entry = source.read(index);
        std::string payload;
        if (entry) wire::encode_entry(*entry, payload);
        bytes += ledger::record_bytes(uint32_t(payload.size()));
        if (!entry) response.intact_last = {};
        if (bytes > max_bytes) break;
        if (entry) response.entries.push_back(entry);
    }
    return response;
}

}  // namespace assent::repair
