// Encodes and decodes ledger entries (proto/entry.proto). Messages and the ledger use the same
// format.
#pragma once

#include <string>
#include <string_view>

#include "base/failure.h"
#include "core/ledger_outline.h"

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

// Appends the entry to `out`.
void encode_entry(const Entry& entry, std::string& out);
// Appends the entry to `out` as the field `field` of another message.
void encode_entry_field(uint32_t field, const Entry& entry, std::string& out);
// Returns an error if the entry is malformed, has an unknown kind or index 0, has more than 64 MiB
// of data, or is a CONFIG entry that does not have between 1 and 255 voters.
Result<EntryPtr> decode_entry(std::string_view bytes);

}  // namespace assent::wire
