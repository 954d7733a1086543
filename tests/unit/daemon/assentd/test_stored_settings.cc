// Tests the store of the settings, a node's copy of them, and the generations of groups.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "common/base/clock.h"
#include "common/base/files.h"
#include "common/settings/document.h"
#include "daemon/assentd/file_stores.h"
#include "daemon/assentd/generation.h"
#include "daemon/assentd/settings_keeper.h"
#include "tests/support/temporary_directory.h"

namespace assent {
namespace {

pb::ClusterSettings make_document(uint64_t version, const Section& values) {
    pb::ClusterSettings document;
    document.set_version(version);
    settings::set_values(document, values);
    return document;
}

std::string encode_write(uint64_t expected, uint64_t version, const Section& values) {
    pb::SettingsWrite write;
    write.set_expected_version(expected);
    *write.mutable_settings() = make_document(version, values);
    return write.SerializeAsString();
}

struct StoredSettings : testing::Test {
    test::TemporaryDirectory directory;

    std::unique_ptr<Application> open(const char* name = "/store") const {
        return open_settings_store(ledger::posix_env(), directory.path() + name);
    }
    // Returns the result of the write.
    static std::string apply(Application& store, uint64_t index, const std::string& data) {
        Entry entry;
        entry.index = Index(index);
        entry.data = data;
        std::vector<AppliedResult> results;
        store.apply({std::make_shared<Entry>(entry)}, results);
        const std::string result = results.empty() ? "" : results[0].result;
        EXPECT_EQ(*store.find_result(entry.index), result);
        return result;
    }
    static std::string read(Application& store) { return *store.query("", Index()); }
    // Calls `check` once for each bit of a file, while that bit is flipped.
    void flip_each_bit(const std::string& name, const std::function<void()>& check) const {
        const std::string original = require_file(directory.path() + "/" + name, 4096);
        for (size_t bit = 0; bit < 8 * original.size(); ++bit) {
            SCOPED_TRACE(bit);
            std::string damaged = original;
            damaged[bit / 8] = char(damaged[bit / 8] ^ (1 << bit % 8));
            directory.write(name, damaged);
            check();
        }
        directory.write(name, original);
    }
};

TEST_F(StoredSettings, OnlyTheFirstOfTwoConcurrentWritesTakesEffect) {
    auto store = open();
    EXPECT_EQ(read(*store), "");
    EXPECT_EQ(apply(*store, 1, encode_write(0, 2, {{"groups", "a"}})), "");
    EXPECT_NE(apply(*store, 2, encode_write(0, 2, {{"groups", "b"}})), "");
    EXPECT_NE(apply(*store, 3, encode_write(3, 4, {{"groups", "b"}})), "");
    EXPECT_NE(apply(*store, 4, "\xff"), "");
    EXPECT_EQ(read(*store), make_document(2, {{"groups", "a"}}).SerializeAsString());
    EXPECT_EQ(apply(*store, 5, encode_write(2, 3, {{"groups", "c"}})), "");
    store = open();
    EXPECT_EQ(store->durable_applied(), Index(5));
    EXPECT_EQ(read(*store), make_document(3, {{"groups", "c"}}).SerializeAsString());
}

TEST_F(StoredSettings, InvalidWriteIsNotProposed) {
    const auto store = open();
    EXPECT_TRUE(store->inspect_write(encode_write(2, 3, {}))->may_use_disk_reserve);
    for (const std::string& write :
         {std::string("\xff"), encode_write(2, 2, {}), encode_write(2, 3, {{"port", "1"}}),
          encode_write(2, 3, {{"heartbeat_ms", "5000"}})})
        EXPECT_FALSE(store->inspect_write(write));
}

TEST_F(StoredSettings, SnapshotMustBeCompleteAndMatchItsIndexAndCluster) {
    const auto source = open(), target = open("/target");
    apply(*source, 1, encode_write(0, 2, {{"groups", "a"}}));
    for (std::string chunk; !(chunk = source->save_snapshot_chunk(16)->bytes).empty();) {
        EXPECT_FALSE(target->install_snapshot(Index(1), {}));
        ASSERT_TRUE(target->load_snapshot_chunk(chunk));
    }
    EXPECT_FALSE(target->install_snapshot(Index(2), {}));
    EXPECT_FALSE(target->install_snapshot(Index(1), {1, 2}));
    EXPECT_EQ(read(*target), "");
    ASSERT_TRUE(target->install_snapshot(Index(1), {}));
    EXPECT_EQ(open("/target")->digest(), source->digest());
}

TEST_F(StoredSettings, StoreDetectsEveryFlippedBit) {
    apply(*open(), 1, encode_write(0, 2, {{"groups", "a"}}));
    flip_each_bit(std::string("store") + kSettingsStoreFile,
                  [this] { EXPECT_THROW(open(), DamagedStore); });
}

TEST_F(StoredSettings, CopyReplacesTheInitialSettingsWhichGrantNothing) {
    const std::string keys = directory.write("keys", "web:" + std::string(32, 'a'), 0600);
    DaemonOptions options;
    options.state_dir = directory.path();
    options.assent_conf =
        directory.write("assent.conf", format_assent_conf({{"port", "7"},
                                                           {"admins", "*"},
                                                           {"kv.read", "*"},
                                                           {"initial_keys", keys}}));
    NodeSettings node = read_node_settings(options);
    EXPECT_TRUE(node.is_provisional);
    EXPECT_TRUE(node.config.admins.empty() && node.config.groups[0].read.empty());
    EXPECT_EQ(node.document.keys_size(), 1);

    pb::SettingsFile copy;
    *copy.mutable_settings() = make_document(5, {{"groups", "jobs"}});
    directory.write(settings::kCopyName, settings::seal_message(copy));
    node = read_node_settings(options);
    EXPECT_FALSE(node.is_provisional);
    EXPECT_EQ(node.values, (Section{{"groups", "jobs"}, {"initial_keys", keys}, {"port", "7"}}));
    EXPECT_EQ(node.document.keys_size(), 0) << "a revoked key must not return";

    directory.write(settings::kCopyName, settings::seal_message(copy) + "\x18\x01");
    EXPECT_TRUE(read_node_settings(options).is_provisional);
}

TEST_F(StoredSettings, OnlyALaterGenerationSetsDataAside) {
    const std::string group = directory.path() + "/jobs";
    const auto keeps_data = [&](std::optional<uint32_t> generation) {
        advance_generation(ledger::posix_env(), group, generation);
        return std::filesystem::exists(group);
    };
    keeps_data(std::nullopt);
    directory.write("jobs/ledger", "");
    EXPECT_TRUE(keeps_data(13)) << "the directory was created while the generation was unknown";
    flip_each_bit("jobs.generation", [&] {
        try {
            keeps_data(13);
        } catch (const Failure& failure) {
            EXPECT_NE(std::string(failure.what()).find("echo 13 13"), std::string::npos);
        }
        EXPECT_TRUE(std::filesystem::exists(group));
    });
    EXPECT_TRUE(keeps_data(12) && keeps_data(std::nullopt) && keeps_data(13));
    EXPECT_FALSE(keeps_data(14));
    directory.write("jobs/ledger", "");
    EXPECT_TRUE(keeps_data(14));
    std::filesystem::remove(group + ".generation");
    EXPECT_THROW(keeps_data(14), Failure);
    EXPECT_TRUE(keeps_data(0));
    EXPECT_FALSE(keeps_data(1));
}

TEST_F(StoredSettings, RemovedDataGetsAnUnusedName) {
    const std::string group = directory.path() + "/jobs";
    advance_generation(ledger::posix_env(), group, 1);
    directory.write("jobs/ledger", "");
    // These names remain from earlier removals, after which the wall clock was set back.
    const int64_t start_ms = wall_now_ms();
    for (int64_t offset_ms = 0; offset_ms < 2000; ++offset_ms)
        directory.write(fmt::format("jobs.removed-{}", start_ms + offset_ms), "");
    advance_generation(ledger::posix_env(), group, 2);
    EXPECT_FALSE(std::filesystem::exists(group));
    EXPECT_EQ(std::ranges::count_if(std::filesystem::directory_iterator(directory.path()),
                                    [](const auto& entry) {
                                        return exists(entry.path() / "ledger");
                                    }),
              1);
}

}  // namespace
}  // namespace assent
