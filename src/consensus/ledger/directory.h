// Creates directories and small files that must survive a power loss.
#pragma once

#include <sys/types.h>

#include "consensus/ledger/env.h"

namespace assent::ledger {

// Creates the directory `path` if it does not exist, and syncs its parent. The parent is synced
// even if the directory exists, because the process that created it may have crashed before the
// sync.
Result<void> make_durable_directory(Env& env, const std::string& path, mode_t mode);

// Replaces the file `path` atomically through the temporary file `path`.new, and blocks until the
// contents and the name are durable. `path` must include its directory. After a fault, the file has
// either its old or its new contents.
Result<void> replace_file_durably(Env& env, const std::string& path, std::string_view contents);

// Removes the file `path` if it exists, and blocks until the removal is durable. `path` must
// include its directory.
Result<void> remove_file_durably(Env& env, const std::string& path);

}  // namespace assent::ledger
