#include "daemon/assentd/permission_lookup.h"

#include <fmt/format.h>

#include <atomic>
#include <exception>
#include <utility>

#include "common/base/detached_thread.h"
#include "common/base/users.h"

namespace assent {

static std::vector<std::string> describe_unknown_users(const std::vector<GroupConfig>& groups) {
    std::vector<std::string> warnings;
    for (const GroupConfig& group : groups) {
        if (group.user.empty() || uid_of(group.user)) continue;
        warnings.push_back(
            fmt::format("{}.user: the user {} does not exist on this host. Until it is "
                        "created, only root can attach an application",
                        group.name, group.user));
    }
    return warnings;
}

ResolvedPermissions::ResolvedPermissions(const std::vector<GroupConfig>& groups)
    : unknown_names(describe_unknown_users(groups)), exporter(uid_of(kExporterUser)),
      permissions(groups, unknown_names) {}

struct PermissionLookup::Lookup {
    std::vector<GroupConfig> groups;
    std::optional<ResolvedPermissions> result;
    std::atomic<bool> done = false;

    void run() {
        try {
            result.emplace(groups);
        } catch (const std::exception&) {
            // Out of memory. take_result() starts the lookup again.
        }
        done = true;
    }
};

void PermissionLookup::start(const std::vector<GroupConfig>& groups) {
    lookup_ = std::make_shared<Lookup>();
    lookup_->groups = groups;
    if (!run_detached([lookup = lookup_] { lookup->run(); })) lookup_->done = true;
}

std::optional<ResolvedPermissions> PermissionLookup::take_result() {
    if (!lookup_ || !lookup_->done) return {};
    const auto lookup = std::exchange(lookup_, nullptr);
    if (!lookup->result) start(lookup->groups);
    return std::move(lookup->result);
}

}  // namespace assent
