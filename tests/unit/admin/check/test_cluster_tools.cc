// Tests how the programs that manage corosync are detected.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "admin/check/cluster_tools.h"

namespace assent::check {
namespace {

using diagnosis::QdeviceUnit;

TEST(ClusterTools, DetectsToolsAndStateOfQdeviceUnit) {
    namespace fs = std::filesystem;
    std::string name = testing::TempDir() + "assent-tools-XXXXXX";
    ASSERT_NE(::mkdtemp(name.data()), nullptr);
    const fs::path root = name;
    const auto create = [&](const char* file) {
        fs::create_directories((root / file).parent_path());
        std::ofstream(root / file) << "content\n";
    };
    create("usr/sbin/pcs");
    EXPECT_FALSE(detect_cluster_tools(root).has_pcs) << "systemd is not running";
    fs::create_directories(root / "run/systemd/system");
    EXPECT_TRUE(detect_cluster_tools(root).has_pcs);
    EXPECT_FALSE(detect_cluster_tools(root).has_crmsh);
    create("usr/sbin/crm");
    EXPECT_TRUE(detect_cluster_tools(root).has_crmsh);

    EXPECT_EQ(detect_cluster_tools(root).qdevice_unit, QdeviceUnit::missing);
    create("lib/systemd/system/corosync-qdevice.service");
    EXPECT_EQ(detect_cluster_tools(root).qdevice_unit, QdeviceUnit::unprotected);
    create("usr/local/lib/systemd/system/corosync-qdevice.service.d/assent.conf");
    EXPECT_EQ(detect_cluster_tools(root).qdevice_unit, QdeviceUnit::skipped);
    fs::create_directories(root / "etc/systemd/system");
    fs::create_symlink("/dev/null", root / "etc/systemd/system/corosync-qdevice.service");
    EXPECT_EQ(detect_cluster_tools(root).qdevice_unit, QdeviceUnit::masked);
    fs::remove_all(root);
}

}  // namespace
}  // namespace assent::check
