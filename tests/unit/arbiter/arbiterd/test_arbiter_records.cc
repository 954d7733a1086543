// Tests that the arbiter's records file survives a crash at any point and damage to any one page.
#include <gtest/gtest.h>

#include <array>

#include "arbiter/arbiterd/record_file.h"
#include "tests/support/memory_env.h"

namespace assent::arbiter {
namespace {

using ledger::FaultEnv;
using ledger::kPageBytes;
using Loss = FaultEnv::Loss;

constexpr const char* kDir = "/arbiter";
const std::string kPath = std::string(kDir) + "/" + RecordFile::kName;

struct PowerCut {};

// Writes batches as RecordStore does: a batch that does not fit replaces the whole file.
struct Script {
    // The batches that were reported as durable.
    std::vector<std::string> acknowledged;
    std::string in_flight;

    static std::string batch(size_t n) {
        return std::to_string(n) + std::string(n * 4999 % 60'000, char('a' + n % 26));
    }

    void run(FaultEnv& env, size_t batches) {
        RecordFile file(env, kDir);
        if (!file.load([](std::string_view) {})) {
            in_flight = "first";
            ASSERT_TRUE(file.replace(in_flight));
            acknowledged = {in_flight};
        }
        for (size_t n = acknowledged.size(); n < batches; ++n) {
            in_flight = batch(n);
            const bool is_full_state = in_flight.size() > file.available_bytes();
            if (is_full_state) in_flight = "all up to " + std::to_string(n);
            ASSERT_TRUE(is_full_state ? file.replace(in_flight) : file.append(in_flight));
            if (is_full_state) acknowledged.clear();
            acknowledged.push_back(in_flight);
        }
    }
};

std::vector<std::string> load_batches(FaultEnv& env) {
    std::vector<std::string> batches;
    RecordFile file(env, kDir);
    (void)file.load([&](std::string_view batch) { batches.emplace_back(batch); });
    return batches;
}

TEST(ArbiterRecords, SurviveCrashAtAnyStep) {
    size_t steps = 0;
    for (const Loss loss : {Loss::everything, Loss::some, Loss::holes, Loss::nothing}) {
        for (uint64_t cut = 1;; ++cut) {
            SCOPED_TRACE("loss " + std::to_string(int(loss)) + ", cut at operation " +
                         std::to_string(cut));
            FaultEnv env(cut);
            Script script;
            uint64_t operations = 0;
            env.on_operation([&](FaultEnv::Op, const std::string&) {
                if (++operations == cut) throw PowerCut();
            });
            bool is_complete = true;
            try {
                script.run(env, 30);
            } catch (const PowerCut&) {
                is_complete = false;
            }
            env.on_operation({});
            env.crash(loss);
            const std::vector<std::string> after = load_batches(env);
            std::vector<std::string> with_in_flight = script.acknowledged;
            with_in_flight.push_back(script.in_flight);
            EXPECT_TRUE(after == script.acknowledged || after == with_in_flight ||
                        after == std::vector{script.in_flight})
                << after.size() << " batches, acknowledged " << script.acknowledged.size();
            // Batches that were loaded once must be durable, and appending must continue after
            // them.
            env.crash(Loss::everything);
            EXPECT_EQ(load_batches(env), after);
            RecordFile file(env, kDir);
            if (file.load([](std::string_view) {}) && file.available_bytes() > 10) {
                ASSERT_TRUE(file.append("the next"));
                env.crash(loss);
                ASSERT_FALSE(load_batches(env).empty());
                EXPECT_EQ(load_batches(env).back(), "the next");
                EXPECT_EQ(load_batches(env).size(), after.size() + 1);
            }
            if (testing::Test::HasFailure()) return;
            steps = std::max<size_t>(steps, cut);
            if (is_complete) break;
        }
    }
    EXPECT_GT(steps, 50u);
}

enum class PageDamage { garbage, zeros, read_error };
constexpr std::array kPageDamages{PageDamage::garbage, PageDamage::zeros, PageDamage::read_error};

// The damage is not visible until the cache is dropped.
void damage_page(FaultEnv& env, uint64_t offset, PageDamage damage) {
    const char filler = damage == PageDamage::garbage ? '?' : '\0';
    env.damage(kPath, offset, std::string(kPageBytes, filler), /*visible=*/false);
    if (damage == PageDamage::read_error) env.lose_sector(kPath, offset, /*visible=*/false);
}

// Returns the offsets of all pages that contain data in either copy, and of the two that follow.
// The remaining pages are all alike.
std::vector<uint64_t> list_relevant_pages(const std::string& contents) {
    const uint64_t copy_bytes = contents.size() / 2;
    const uint64_t last_used = std::max(contents.find_last_not_of('\0', copy_bytes - 1),
                                        contents.find_last_not_of('\0') - copy_bytes);
    std::vector<uint64_t> offsets;
    for (uint64_t offset = 0; offset < std::min(last_used + 2 * kPageBytes, copy_bytes);
         offset += kPageBytes)
        offsets.insert(offsets.end(), {offset, copy_bytes + offset});
    return offsets;
}

// Creates a file, appends small and large batches, tests the disk and replaces the file.
void run_short_script(FaultEnv& env, Script& script) {
    RecordFile file(env, kDir);
    for (const std::string& batch : {std::string("all"), std::string(5000, 'a'), std::string("b"),
                                     std::string("all again"), std::string("c")}) {
        const bool is_full_state = batch.starts_with("all");
        script.in_flight = batch;
        ASSERT_TRUE(is_full_state ? file.replace(batch) : file.append(batch));
        if (is_full_state) script.acknowledged.clear();
        script.acknowledged.push_back(batch);
        if (batch == "b") {
            ASSERT_TRUE(file.test_disk());
        }
    }
}

void expect_survival_of_each_page_damage(const std::string& contents, const Script& script) {
    std::vector<std::string> with_in_flight = script.acknowledged;
    with_in_flight.push_back(script.in_flight);
    for (const uint64_t offset : list_relevant_pages(contents)) {
        for (const PageDamage damage : kPageDamages) {
            SCOPED_TRACE("damage " + std::to_string(int(damage)) + " at " + std::to_string(offset));
            FaultEnv env;
            env.set_contents(kPath, contents);
            damage_page(env, offset, damage);
            const std::vector<std::string> after = load_batches(env);
            ASSERT_TRUE(after == script.acknowledged || after == with_in_flight ||
                        after == std::vector{script.in_flight});
            // The repair is durable, so the file survives the loss of the other copy of the page.
            env.crash(Loss::everything);
            damage_page(env, (offset + contents.size() / 2) % contents.size(), PageDamage::garbage);
            ASSERT_EQ(load_batches(env), after);
        }
    }
}

TEST(ArbiterRecords, SurviveDamageToAnyPageAfterPowerCutAtAnyStep) {
    size_t checked_files = 0;
    for (const Loss loss : {Loss::everything, Loss::holes, Loss::nothing}) {
        bool is_complete = false;
        for (uint64_t cut = 1; !is_complete && !HasFailure(); ++cut) {
            SCOPED_TRACE("loss " + std::to_string(int(loss)) + ", cut " + std::to_string(cut));
            FaultEnv env(cut);
            Script script;
            uint64_t operations = 0;
            env.on_operation([&](FaultEnv::Op, const std::string&) {
                if (++operations == cut) throw PowerCut();
            });
            try {
                run_short_script(env, script);
                is_complete = true;
            } catch (const PowerCut&) {
            }
            env.crash(loss);
            if (!env.exists(kPath)) continue;
            expect_survival_of_each_page_damage(env.contents(kPath), script);
            ++checked_files;
        }
    }
    EXPECT_GT(checked_files, 50u);
}

TEST(ArbiterRecords, RefuseBatchThatIsDamagedInBothCopies) {
    FaultEnv original;
    Script script;
    script.run(original, 4);
    const std::string good = original.contents(kPath);
    const uint64_t copy_bytes = good.size() / 2;
    for (uint64_t offset = 0; offset < good.find_last_not_of('\0') - copy_bytes;
         offset += kPageBytes) {
        for (const PageDamage damage : kPageDamages) {
            FaultEnv env;
            env.set_contents(kPath, good);
            damage_page(env, offset, damage);
            damage_page(env, copy_bytes + offset, damage);
            EXPECT_THROW(load_batches(env), Failure) << "at " << offset;
            EXPECT_EQ(env.operations(FaultEnv::Op::write), 0u);
        }
    }
    original.set_contents(kPath, good.substr(0, good.size() - 1));
    EXPECT_THROW(load_batches(original), Failure);
    original.set_contents(kPath, "");
    EXPECT_THROW(load_batches(original), Failure);
}

TEST(ArbiterRecords, RefuseUnreadableLastBatchWithoutCloseRecord) {
    FaultEnv env;
    RecordFile file(env, kDir);
    ASSERT_TRUE(file.replace("first"));
    ASSERT_TRUE(file.append("second"));
    env.crash(Loss::everything);
    damage_page(env, 2 * kPageBytes, PageDamage::read_error);
    damage_page(env, env.contents(kPath).size() / 2 + 2 * kPageBytes, PageDamage::read_error);
    EXPECT_THROW(load_batches(env), Failure);
}

TEST(ArbiterRecords, AppendNeverWritesToPageWithSyncedBatch) {
    FaultEnv env;
    RecordFile file(env, kDir);
    ASSERT_TRUE(file.replace("first"));
    ASSERT_TRUE(file.append("second"));
    const std::string before = env.contents(kPath);
    ASSERT_TRUE(file.append("third"));
    const std::string after = env.contents(kPath);
    for (const uint64_t start : {size_t(0), before.size() / 2})
        EXPECT_TRUE(before.substr(start, 3 * kPageBytes) == after.substr(start, 3 * kPageBytes));
}

TEST(ArbiterRecords, DiskTestsRepairLatentDamageInLargeFile) {
    FaultEnv env;
    RecordFile file(env, kDir);
    const std::string batch(700'000, 'x');
    ASSERT_TRUE(file.replace(batch));
    damage_page(env, 0, PageDamage::zeros);
    damage_page(env, 150 * kPageBytes, PageDamage::read_error);
    damage_page(env, env.contents(kPath).size() / 2 + 150 * kPageBytes, PageDamage::garbage);
    ASSERT_TRUE(file.test_disk());
    EXPECT_EQ(file.repaired_pages(), 1u);
    ASSERT_TRUE(file.test_disk());
    EXPECT_EQ(file.repaired_pages(), 3u);
    env.crash(Loss::everything);
    EXPECT_TRUE(load_batches(env) == std::vector{batch});
}

TEST(ArbiterRecords, FailedReplaceOnFullDiskKeepsOldFile) {
    FaultEnv env;
    Script script;
    script.run(env, 4);
    RecordFile file(env, kDir);
    ASSERT_TRUE(file.load([](std::string_view) {}));
    env.set_free_bytes(1000);
    const Result<void> result = file.replace("all");
    ASSERT_FALSE(result);
    EXPECT_TRUE(result.failure().is_shortage);
    // An append still succeeds, because its space is preallocated.
    EXPECT_TRUE(file.append("one more"));
    script.acknowledged.push_back("one more");
    env.crash(Loss::everything);
    EXPECT_EQ(load_batches(env), script.acknowledged);
}

}  // namespace
}  // namespace assent::arbiter
