// Detects the programs that manage corosync on this host.
#pragma once

#include <filesystem>

namespace assent::check {

// The state of corosync-qdevice.service, which pcs starts for every quorum device model.
enum class QdeviceUnit {
    missing,
    masked,
    unguarded,  // assent's drop-in is missing
    skipped,    // the drop-in skips the start if the model is "assent"
};

// The cluster management tools that are installed on this host.
struct ClusterTools {
    bool has_pcs = false;
    bool has_crmsh = false;
    QdeviceUnit qdevice_unit = QdeviceUnit::missing;
};

// Inspects the file system below `root`. Reports no tools unless systemd is running, because the
// tools manage the cluster's services through systemd.
ClusterTools detect_cluster_tools(const std::filesystem::path& root);

}  // namespace assent::check
