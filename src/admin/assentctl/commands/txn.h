// The syntax of transactions and leases.
#pragma once

#include "admin/assentctl/output/output.h"
#include "proto/kv.pb.h"

namespace assent::ctl {

// Parses a transaction with one operation per line, in the syntax of assent_locks(7). An error
// message includes the line number.
Result<pb::KvTxn> parse_txn(std::string_view text);
// Formats the secret of a client lease as 16 hexadecimal digits.
std::string format_lease(uint64_t secret);
// Parses the output of format_lease(). Returns 0 if `text` is malformed.
uint64_t parse_lease(std::string_view text);

}  // namespace assent::ctl
