// Encodes and decodes runs of entries (proto/entry.proto). Messages and the ledger use the same
// format.
#pragma once

#include <string>
#include <string_view>

#include "common/base/failure.h"
#include "consensus/core/ledger_outline.h"
#include "consensus/core/run.h"

namespace assent::pb {
class EntryId;
class LedgerOutline;
}  // namespace assent::pb

namespace assent::wire {

// Convert between an EntryId and its protobuf message.
void fill(const EntryId& from, pb::EntryId* to);
EntryId entry_id_of(const pb::EntryId& from);
// Convert between an outline and its protobuf message. A list that is too long yields nothing.
void fill(const LedgerOutline& from, pb::LedgerOutline* to);
std::optional<LedgerOutline> outline_of(const pb::LedgerOutline& from);

// The maximum size of the fields that the entries of a run of writes share.
constexpr size_t kMaxWriteRunHeadBytes = 64;
// The lowest result of measure_packed_entry().
constexpr size_t kMinPackedEntryBytes = 21;

// Returns the number of bytes that `entry` adds to the encoding of its run.
size_t measure_packed_entry(const Entry& entry);
// Appends `run`, which is a result of take_run() or a part of one, to `out`.
void encode_run(EntrySpan run, std::string& out);
// Appends `run` to `out` as the field `field` of another message.
void encode_run_field(uint32_t field, EntrySpan run, std::string& out);
// Returns at least one entry. Returns an error if the run is malformed, has an unknown kind or
// index 0, has more than 64 MiB of data, or is a CONFIG entry that does not have between 1 and 255
// voters.
Result<std::vector<EntryPtr>> decode_run(std::string_view bytes);

// Encode and decode a run of exactly one entry.
void encode_entry(const Entry& entry, std::string& out);
Result<EntryPtr> decode_entry(std::string_view bytes);

}  // namespace assent::wire
