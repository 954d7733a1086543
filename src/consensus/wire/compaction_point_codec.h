// Encodes and decodes compaction points (proto/peer.proto). Messages and the ledger use the same
// format.
#pragma once

#include <string>
#include <string_view>

#include "common/base/failure.h"
#include "consensus/core/compaction_point.h"

namespace assent::wire {

// Appends the compaction point to `out`.
void encode_compaction_point(const CompactionPoint& compaction_point, std::string& out);
// Returns an error if the data is malformed, if a list is too long, or if the position, the epoch
// runs or the CONFIG entry is missing.
Result<CompactionPointPtr> decode_compaction_point(std::string_view bytes);

}  // namespace assent::wire
