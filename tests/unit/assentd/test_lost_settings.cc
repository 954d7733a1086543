#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "programs/assentd/lost_settings.h"

namespace assent {
namespace {

bool is_lost(const Section& settings, std::vector<std::string> ledgers,
             std::optional<Section> last) {
    return !describe_lost_settings(settings, {"/state", std::move(ledgers), std::move(last)})
                .empty();
}

TEST(LostSettings, NamesTheDirectoriesOfMissingGroups) {
    const StoredState stored{"/state", {"etcd", "jobs", "kv"}, Section{{"groups", "kv,etcd,jobs"}}};
    EXPECT_NE(describe_lost_settings({}, stored).find(": /state/etcd, /state/jobs. "),
              std::string::npos);
    EXPECT_NE(describe_lost_settings({{"groups", "jobs,etcd"}}, stored).find(": /state/kv. "),
              std::string::npos);
    EXPECT_EQ(describe_lost_settings({{"groups", "jobs,etcd,kv,new"}}, stored), "");
}

TEST(LostSettings, ReportsEveryUnlistedGroupIfTheRecordIsMissing) {
    EXPECT_TRUE(is_lost({{"groups", "etcd"}}, {"etcd", "kv"}, std::nullopt));
    EXPECT_TRUE(is_lost({}, {"etcd", "kv"}, std::nullopt));
    EXPECT_TRUE(is_lost({{"groups", "jobs"}}, {"etcd"}, std::nullopt));
    EXPECT_FALSE(is_lost({}, {"kv"}, std::nullopt));
}

TEST(LostSettings, AcceptsDirectoryThatWasUnusedDuringTheLastRun) {
    EXPECT_FALSE(is_lost({}, {"kv", "kv-copy"}, Section()));
    EXPECT_FALSE(is_lost({{"groups", "etcd,jobs"}}, {"etcd", "kv"}, Section{{"groups", "etcd"}}));
    EXPECT_TRUE(is_lost({}, {"etcd"}, Section())) << "an empty group kv would be bootstrapped";
}

TEST(LostSettings, ReportsMissingSectionUnlessItHadNoEffect) {
    const Section last = {{"client_port", "5408"}};
    EXPECT_TRUE(is_lost({}, {"kv"}, last));
    EXPECT_FALSE(is_lost({{"groups", "kv"}}, {"kv"}, last));
    EXPECT_FALSE(is_lost({}, {}, last)) << "there is no data to protect";
    EXPECT_FALSE(is_lost({}, {"kv"}, Section{{"port", "5407"}, {"log_level", "debug"}}));
}

TEST(LostSettings, ArbitersMustBeSetToOff) {
    const Section last = {{"arbiter_1", "third"}, {"arbiter_votes", "1"}};
    EXPECT_TRUE(is_lost({{"arbiter_votes", "1"}}, {"kv"}, last));
    EXPECT_FALSE(is_lost({{"arbiter_1", "off"}}, {"kv"}, last));
    EXPECT_FALSE(is_lost({{"arbiter_2", "fourth"}}, {"kv"}, last));
    EXPECT_FALSE(is_lost({}, {"kv"}, Section{{"arbiter_1", "off"}}));
}

TEST(LostSettings, RecordIsRetriedAndReadBack) {
    const std::string directory =
        ::testing::TempDir() + "lost-settings." + std::to_string(::getpid());
    const StoredState stored{directory, {}, Section{{"groups", "kv,jobs"}, {"kv.read", "a,b"}}};
    SettingsRecorder recorder(ledger::posix_env(), std::nullopt);
    recorder.update(stored);
    recorder.wait();  // Fails, because the directory does not exist yet.
    for (const char* name : {"/kv", "/jobs.removed", "/empty"})
        std::filesystem::create_directories(directory + name);
    for (const char* name : {"/kv", "/jobs.removed"})
        std::ofstream(directory + name + "/state-a") << "x";
    recorder.update(stored);
    recorder.wait();
    EXPECT_EQ(read_stored_state(directory).last_settings, stored.last_settings);
    EXPECT_EQ(read_stored_state(directory).groups, std::vector<std::string>{"kv"});
    std::ofstream(stored.record_path()) << "assent {\n";
    EXPECT_FALSE(read_stored_state(directory).last_settings);
    std::filesystem::remove_all(directory);
}

}  // namespace
}  // namespace assent
