// Lists the claims of a group.
#pragma once

#include "admin/assentctl/output/output.h"

namespace assent::ctl {

// Returns the held claims whose names start with `prefix`, with their waiters. Throws Failure.
Output list_claims(const std::string& prefix, Context& context);

}  // namespace assent::ctl
