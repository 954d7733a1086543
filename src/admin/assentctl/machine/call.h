// Asks a state machine for its methods.
#pragma once

#include "admin/assentctl/context.h"
#include "machine/calls/requests.h"

namespace assent::ctl {

// Returns the description of the group's state machine, or the reason why there is none. Throws
// Failure if no random client ID can be generated.
std::variant<calls::Description, calls::Outcome> fetch_description(Context& context,
                                                                   pb::ReadLevel level);

}  // namespace assent::ctl
