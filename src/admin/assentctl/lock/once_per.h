// Implements `assentctl lock --once-per`, which selects one caller in the cluster for each
// wall-clock interval.
#pragma once

#include "admin/assentctl/output/output.h"

namespace assent::ctl {

// Competes for the interval that contains `now_s` (Unix time), using a compare-and-swap on a key
// that records the latest acquired interval. `token` must be unique to the caller, so that a retry
// after an unknown outcome recognizes its own write.
//
// Returns nullopt if the caller won. Otherwise returns the output: exit code 0 and no text if
// another caller won, or an error.
std::optional<Output> try_acquire_interval(const std::string& name, uint32_t interval_s,
                                           const std::function<pb::Reply(pb::Request)>& send,
                                           int64_t now_s, uint64_t token);

}  // namespace assent::ctl
