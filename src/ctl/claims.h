// assentctl claim, lock, claims, release and lease.
#pragma once

#include "ctl/commands.h"

namespace assent::ctl {

// claim and lease grant. `emit` prints at once; false: nobody reads it.
Printed run_claim(const CommandLine& options, lib::Reactor& reactor, lib::Client& client, TimePoint deadline,
                  const std::function<bool(const std::string&)>& emit);
// Before the client has a session or a thread: it forks. `give_back` ends a lease over a session of its own.
Printed run_lock(const CommandLine& options, lib::Reactor& reactor, lib::Client& client, TimePoint deadline,
                 const std::function<void(uint64_t secret)>& give_back);

Printed run_claims(const CommandLine& options, Context& context);
Printed run_release(const CommandLine& options, Context& context);
Printed run_lease_list(const CommandLine& options, Context& context);
// renew and end
Printed run_lease(const CommandLine& options, Context& context);

}  // namespace assent::ctl
