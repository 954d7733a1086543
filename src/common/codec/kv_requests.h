// Encodes requests to the kv application and decodes its replies, for client programs. These
// functions are thread-safe and do not depend on RocksDB.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/failure.h"
#include "common/types/ids.h"

namespace assent::kv {

// These functions return the contents of WriteRequest.data.
std::string encode_put(std::string_view key, std::string_view value);
std::string encode_del(std::string_view key);
// Encodes a compare-and-swap, which sets the key to `new_value` if its value is `old_value`. An
// absent `old_value` requires that the key does not exist. An absent `new_value` deletes the key.
std::string encode_cas(std::string_view key, std::optional<std::string_view> old_value,
                       std::optional<std::string_view> new_value);

// These functions return the contents of ReadRequest.query.
std::string encode_get(std::string_view key);
// Encodes a scan, in byte order, of the keys that begin with `prefix` and follow `start_after`. A
// `limit` of 0 requests as many keys as fit into one reply. To read all pages from one consistent
// state, pass 0 as `scan` first and then the value from the previous reply.
std::string encode_scan(std::string_view prefix, uint32_t limit,
                        std::optional<std::string_view> start_after = {},
                        std::optional<uint64_t> scan = {});

struct WriteResult {
    // False if the comparison of a compare-and-swap failed, in which case nothing was changed.
    bool done = true;
    // After a failed comparison: the key's current value, or nothing if the key does not exist.
    std::optional<std::string> current;
};

struct GetAnswer {
    // The applied index of the state that was read.
    Index index;
    // Absent if the key does not exist.
    std::optional<std::string> value;
};

struct ScanAnswer {
    Index index;
    // The keys and their values.
    std::vector<std::pair<std::string, std::string>> entries;
    // True if the scan stopped at a limit. To continue, pass the last key as `start_after`.
    bool has_more = false;
    // The ID to pass for the next page, if the server retains the state for this scan.
    uint64_t scan = 0;
    // True if the retained state has expired. The scan must then be restarted from the beginning.
    bool is_expired = false;
};

// These functions decode Reply.result. They return an error if the reply comes from another
// application or from an incompatible newer version.
Result<WriteResult> decode_result(std::string_view result);
Result<GetAnswer> decode_get(std::string_view answer);
Result<ScanAnswer> decode_scan(std::string_view answer);

}  // namespace assent::kv
