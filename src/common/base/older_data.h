// The refusal of a file whose format is older than the one that this version reads.
#pragma once

#include <string>

#include "common/base/failure.h"

namespace assent {

// Returns the error for a node's file or directory `path`. The exit code prevents automatic
// restarts, which cannot succeed.
inline Failure make_older_data_error(const std::string& path) {
    return Failure(path +
                       " was written by an older version of assent, in a format that this version "
                       "cannot read. Nothing was changed. What to do: make a backup with the older "
                       "version, and create a new cluster from it. See 'Data from older versions' "
                       "in the runbook.",
                   kExitConfig);
}

}  // namespace assent
