// Bug: the directory of a new group was created, but its parent directory was never synced. A power
// loss could remove the directory, including a ledger whose writes had all been synced.
#include "consensus/ledger/directory.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>

#include "tests/support/memory_env.h"

namespace assent::ledger {
namespace {

TEST(DurableDirectory, ParentIsSyncedEvenIfDirectoryExists) {
    char parent[] = "/tmp/assent-directory-XXXXXX";
    ASSERT_NE(::mkdtemp(parent), nullptr);
    FaultEnv env;
    int parent_syncs = 0;
    env.on_operation([&](FaultEnv::Op op, const std::string& path) {
        parent_syncs += op == FaultEnv::Op::sync_dir && std::filesystem::equivalent(path, parent);
    });
    const std::string directory = std::string(parent) + "/kv";
    EXPECT_TRUE(make_durable_directory(env, directory, 0750));
    EXPECT_TRUE(std::filesystem::is_directory(directory));
    EXPECT_EQ(parent_syncs, 1);
    EXPECT_TRUE(make_durable_directory(env, directory, 0750));
    EXPECT_EQ(parent_syncs, 2)
        << "an incarnation that crashed before the sync may have created the directory";
    std::filesystem::remove_all(parent);
}

}  // namespace
}  // namespace assent::ledger
