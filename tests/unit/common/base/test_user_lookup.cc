// Tests that only the users of a directory service depend on that service.
#include <gtest/gtest.h>
#include <pwd.h>

#include <atomic>
#include <cerrno>
#include <mutex>

#include "common/base/user_lookup.h"
#include "tests/unit/common/base/run_loop.h"

namespace {

// The directory service does not respond while this mutex is locked.
std::mutex directory_mutex;
// The ID of every user in the directory, or 0 if the lookups fail.
std::atomic<uid_t> directory_uid;

}  // namespace

// Replaces the C library's function.
extern "C" int getpwnam_r(const char*, passwd* entry, char*, size_t, passwd** result) {
    const std::lock_guard lock(directory_mutex);
    entry->pw_uid = directory_uid;
    *result = entry->pw_uid ? entry : nullptr;
    return entry->pw_uid ? 0 : EIO;
}

namespace assent {
namespace {

struct UserLookupTest : testing::Test {
    void finish_round() {
        test::run_until(loop, [this, before = rounds] { return rounds > before; });
    }

    Loop loop;
    int rounds = 0;
    UserLookup lookup{loop, [this] { ++rounds; }};
};

TEST_F(UserLookupTest, LocalNamesDoNotWaitForDirectory) {
    directory_uid = 4711;
    {
        const std::lock_guard outage(directory_mutex);
        EXPECT_EQ(lookup.resolve({"root", "@root", "remote"}),
                  (UnixIds{{"root", 0}, {"@root", 0}}));
        EXPECT_TRUE(lookup.has_pending_names());
    }
    finish_round();
    EXPECT_FALSE(lookup.has_pending_names());
    EXPECT_EQ(lookup.resolve({"remote"}), (UnixIds{{"remote", 4711}}));
}

TEST_F(UserLookupTest, NameKeepsItsIdDuringOutageUntilSettingsDropIt) {
    directory_uid = 4711;
    lookup.resolve({"remote"});
    finish_round();
    directory_uid = 0;
    lookup.start_round();
    finish_round();
    EXPECT_EQ(lookup.resolve({"remote"}), (UnixIds{{"remote", 4711}}));
    EXPECT_EQ(lookup.resolve({}), UnixIds());
    lookup.resolve({"remote"});
    finish_round();
    EXPECT_EQ(lookup.resolve({"remote"}), UnixIds());
}

TEST_F(UserLookupTest, NameThatIsAddedDuringRoundGetsAnotherRound) {
    directory_uid = 4711;
    lookup.resolve({"first"});
    lookup.resolve({"second"});
    test::run_until(loop, [this] { return !lookup.has_pending_names(); });
    EXPECT_EQ(lookup.resolve({"second"}), (UnixIds{{"second", 4711}}));
}

}  // namespace
}  // namespace assent
