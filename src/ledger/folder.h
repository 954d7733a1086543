// Folders of what has to outlast a power loss.
#pragma once

#include <sys/types.h>

#include "ledger/env.h"

namespace assent::ledger {

// Makes it if it is not there. In both cases it is on the disk after that: anyone who made it may have ended before he saw to it.
MaybeFault make_folder(Env& env, const std::string& path, mode_t mode);

}  // namespace assent::ledger
