// Resolves the names in the permission settings on a background thread. The loop must not wait for
// a slow directory service, because a reload reaches all nodes at once and would stall them all.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "daemon/assentd/permissions.h"

namespace assent {

struct ResolvedPermissions {
    // Resolves all names. Blocks until the directory service responds.
    explicit ResolvedPermissions(const std::vector<GroupConfig>& groups);

    // A warning for each name that is currently unknown on this host.
    std::vector<std::string> unknown_names;
    // The ID of kExporterUser. A missing user is no error, because the exporter is optional.
    std::optional<uid_t> exporter;
    Permissions permissions;
};

class PermissionLookup {
  public:
    // Starts a lookup. The result of any earlier lookup is discarded.
    void start(const std::vector<GroupConfig>& groups);
    bool is_running() const { return bool(lookup_); }
    // Returns the result of a finished lookup exactly once. At all other times, returns nullopt.
    std::optional<ResolvedPermissions> take_result();

  private:
    struct Lookup;
    std::shared_ptr<Lookup> lookup_;
};

}  // namespace assent
