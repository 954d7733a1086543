// Decides, without any I/O, whether an import can finish and what it must still copy.
#pragma once

#include <string>
#include <vector>

#include "etcd/program/store_dump.h"

namespace assent::etcd {

struct ImportPlan {
    // The reasons why the import must not start, each with its remedy.
    std::vector<std::string> problems;
    // The keys of the source that the target lacks. They are grouped by lease, and those without a
    // lease come first.
    std::vector<const DumpedKey*> keys;
    // The encoded size of `keys`.
    uint64_t key_bytes = 0;
    bool replaces_auth = false;
};

// Unless `force` is true, the target may contain only what an earlier import of the same source has
// left. The result points into `source`.
ImportPlan plan_import(const StoreDump& source, const StoreDump& target, bool force);

}  // namespace assent::etcd
