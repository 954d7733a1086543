// Tests that the kv store survives being killed at any point while it installs a snapshot.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <thread>

#include "common/base/fd.h"
#include "daemon/kv/rocks_store.h"

namespace assent::kv {
namespace {

namespace fs = std::filesystem;

constexpr int kKeys = 2'000;
constexpr const char* kDirectoryVariable = "ASSENT_TEST_KV";

RocksOptions options(const std::string& directory) {
    RocksOptions o;
    o.dir = directory + "/kv";
    return o;
}

// Returns keys that sort in the order of `n`.
std::string key(int n) { return "key" + std::to_string(100'000 + n); }

// The test below runs this function in a new process by executing the test program again, because
// RocksDB's threads do not survive a fork.
TEST(KilledKv, DISABLED_Installs) {
    RocksStore store(options(::getenv(kDirectoryVariable)));
    for (int n = 0; n < kKeys; ++n) ASSERT_TRUE(store.load(key(n), "new"));
    ASSERT_EQ(::write(STDOUT_FILENO, "now", 3), 3);
    ASSERT_TRUE(store.install(Index(9)));
    ASSERT_EQ(::write(STDOUT_FILENO, "done", 4), 4);
    ::pause();
}

class Child {
  public:
    explicit Child(const std::string& directory) {
        int pipe_fds[2];
        EXPECT_EQ(::pipe2(pipe_fds, O_CLOEXEC), 0);
        read_end_ = Fd(pipe_fds[0]);
        const Fd write_end(pipe_fds[1]);
        ::setenv(kDirectoryVariable, directory.c_str(), 1);
        posix_spawn_file_actions_t actions;
        ::posix_spawn_file_actions_init(&actions);
        ::posix_spawn_file_actions_adddup2(&actions, write_end.get(), STDOUT_FILENO);
        std::string arguments[] = {"test_kv_killed", "--gtest_also_run_disabled_tests",
                                   "--gtest_brief=1", "--gtest_filter=KilledKv.DISABLED_Installs"};
        char* argv[] = {arguments[0].data(), arguments[1].data(), arguments[2].data(),
                        arguments[3].data(), nullptr};
        EXPECT_EQ(::posix_spawn(&pid_, "/proc/self/exe", &actions, nullptr, argv, environ), 0);
        ::posix_spawn_file_actions_destroy(&actions);
    }
    // Wait until the child process reports its progress.
    void wait_for(const std::string& marker) {
        std::string output;
        char c = 0;
        while (!output.ends_with(marker) && ::read(read_end_.get(), &c, 1) == 1) output += c;
        ASSERT_TRUE(output.ends_with(marker)) << output;
    }
    void kill() const {
        ::kill(pid_, SIGKILL);
        ::waitpid(pid_, nullptr, 0);
    }

  private:
    Fd read_end_;
    pid_t pid_ = 0;
};

// Returns the value that all keys in the store share.
std::string contents(RocksStore& store) {
    std::string first;
    EXPECT_TRUE(store.get(key(0), first));
    for (int n = 1; n < kKeys; ++n) {
        std::string value;
        EXPECT_TRUE(store.get(key(n), value));
        EXPECT_EQ(value, first) << key(n);
    }
    return first;
}

TEST(KilledKv, HasEitherOldOrNewState) {
    std::string directory = (fs::temp_directory_path() / "assent-kv-XXXXXX").string();
    ASSERT_NE(::mkdtemp(directory.data()), nullptr);
    constexpr int kRounds = 24;
    for (int round = 0; round <= kRounds; ++round) {
        {
            RocksStore store(options(directory));
            for (int n = 0; n < kKeys; ++n) store.put(key(n), "old");
            store.commit(Index(5), 1);
        }
        Child child(directory);
        child.wait_for(round == kRounds ? "done" : "now");
        // This delay selects the moment of the kill. It does not wait for any event.
        std::this_thread::sleep_for(std::chrono::microseconds(round * 1'500));
        child.kill();
        RocksStore store(options(directory));
        const std::string found = contents(store);
        EXPECT_TRUE(found == "old" || found == "new") << found;
        if (round == kRounds) {
            EXPECT_EQ(found, "new");
        }
        EXPECT_FALSE(fs::exists(directory + "/kv.new") || fs::exists(directory + "/kv.whole"));
        if (HasFailure()) break;
    }
    fs::remove_all(directory);
}

}  // namespace
}  // namespace assent::kv
