// Detects the programs that manage corosync on this host, and reads Pacemaker's options.
#pragma once

#include <filesystem>
#include <optional>
#include <string_view>

#include "admin/diagnosis/host/rules.h"

namespace assent::check {

// Inspects the file system below `root`. Reports no tools unless systemd is running, because the
// tools manage the cluster's services through systemd.
diagnosis::ClusterTools detect_cluster_tools(const std::filesystem::path& root);

// Extracts the effective options from the output of `crm_mon --output-as xml`, if it has them.
std::optional<diagnosis::PacemakerPolicy> parse_pacemaker_policy(std::string_view output);

}  // namespace assent::check
