// The ledger entries that do not pass through the WriteBatcher, and the checks for all entries.
#pragma once

#include <string>
#include <string_view>

#include "etcd/store/status.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

// The value of Entry.format. It changes whenever an existing command gets another meaning, so that
// a replay cannot silently produce another state.
inline constexpr uint32_t kEntryFormat = 4;

// The maximum size of the keys and values in the result of a forwarded command. assentd passes on
// at most 1 MiB, which must also hold the headers of a transaction's responses.
inline constexpr uint64_t kMaxForwardedResultBytes = 1000 << 10;

// Parses an entry. If this version cannot apply it, the error has the reason and the remedy.
Status parse_entry(std::string_view data, pb::Entry& entry);
// Returns an entry without commands, to which the caller can add some.
pb::Entry make_entry(uint64_t origin = 0);
inline std::string encode_no_op_entry() { return make_entry().SerializeAsString(); }

// Returns whether a command only renews or ends leases or frees space, so that it may use the
// ledger's disk reserve.
bool may_use_disk_reserve(const pb::Command& command);
// Returns whether a command may be sent through another node's daemon.
bool can_forward(const pb::Command& command);
// Returns an entry whose result is returned in the reply to the write.
std::string encode_forwarded_entry(pb::Command command);
std::string encode_forwarded_result(const Status& status, pb::CommandResult result);
// Returns the status of the forwarded command, and sets `result` if that is ok.
Status decode_forwarded_result(std::string_view data, pb::CommandResult& result);

}  // namespace assent::etcd
