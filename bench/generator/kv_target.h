// The benchmark target for the key-value application of assent.
#pragma once

#include "target.h"

namespace assent::bench {

// Creates a target that sends requests to the assentd at `address`, a socket path or HOST:PORT.
// `reactor` must outlive the target.
std::unique_ptr<Target> make_kv_target(lib::Reactor& reactor, const std::string& address,
                                       const BenchOptions& options);

}  // namespace assent::bench
