// Tests that the arbiter's records file survives a crash at any point, and that corruption is
// distinguished from an incomplete write.
#include <gtest/gtest.h>

#include "programs/arbiterd/record_file.h"
#include "../../support/memory_env.h"

namespace assent::arbiter {
namespace {

using ledger::FaultEnv;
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

TEST(ArbiterRecords, CorruptionIsNeverMistakenForEndOfFile) {
    FaultEnv env;
    Script script;
    script.run(env, 4);
    env.crash(Loss::nothing);
    const std::string good = env.contents(kPath);
    size_t refused = 0;
    for (size_t offset = 0; offset < good.size(); offset += offset < 1100 ? 1 : 997) {
        env.set_contents(kPath, good);
        env.flip_bit(kPath, offset, offset % 8);
        try {
            EXPECT_EQ(load_batches(env), script.acknowledged) << "a bit at " << offset;
        } catch (const Failure& failure) {
            ++refused;
            EXPECT_NE(std::string(failure.what()).find("What to do"), std::string::npos);
        }
    }
    EXPECT_GT(refused, 500u);
    env.set_contents(kPath, good.substr(0, good.size() - 1));
    EXPECT_THROW(load_batches(env), Failure);
    env.set_contents(kPath, "");
    EXPECT_THROW(load_batches(env), Failure);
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
