// Bug: clients had exhausted the file descriptors. When libqb could not open a connection to
// corosync, it closed descriptor 0 instead. The next file received that number and was closed by
// the next attempt. In addition, every freed descriptor went to another client, so the ledger could
// not open its directory.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

#include <vector>

#include "common/base/spare_fds.h"
#include "common/net/listener.h"
#include "corosync/corosync.h"

namespace assent {
namespace {

int open_null() { return ::open("/dev/null", O_RDONLY | O_CLOEXEC); }

class FdExhaustionTest : public testing::Test {
  protected:
    void SetUp() override {
        ASSERT_TRUE(SpareFds::instance().try_replenish());
        ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &original_limit_), 0);
    }
    void TearDown() override { ::setrlimit(RLIMIT_NOFILE, &original_limit_); }

    void exhaust_fds() {
        const rlimit low_limit{200, original_limit_.rlim_max};
        ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &low_limit), 0);
        for (Fd fd(open_null()); fd; fd = Fd(open_null())) held_fds_.push_back(std::move(fd));
        ASSERT_EQ(errno, EMFILE);
    }
    void run_for(int64_t us) {
        loop_.timer_once(us, [this] { loop_.stop(); });
        loop_.run();
    }

    Loop loop_;
    rlimit original_limit_{};
    std::vector<Fd> held_fds_;
};

TEST_F(FdExhaustionTest, FailedCorosyncConnectionDoesNotCloseDescriptorZero) {
    Corosync corosync(loop_, {});
    exhaust_fds();
    // These descriptors simulate the ledger and other users of the spare descriptors.
    std::vector<Fd> ledger;
    while (ledger.size() < 14) ledger.push_back(SpareFds::instance().open(open_null));
    corosync.start();
    run_for(100'000);
    struct stat first {};
    struct stat now {};
    ASSERT_EQ(::fstat(0, &first), 0) << "descriptor 0 was closed";
    run_for(300'000);
    ASSERT_EQ(::fstat(0, &now), 0) << "descriptor 0 was closed";
    EXPECT_EQ(now.st_ino, first.st_ino) << "descriptor 0 was closed and reused";
    corosync.stop();
}

// While a library connects, nothing else may take the descriptors that were freed for it.
TEST_F(FdExhaustionTest, SparesFreedForLibraryAreNotReplenishedMeanwhile) {
    EXPECT_EQ(SpareFds::instance().run_with_free_fds(
                  [] { return int(SpareFds::instance().try_replenish()); }),
              1)
        << "replenishing succeeds while descriptors are plentiful";
    exhaust_fds();
    const auto count_free_fds = [&] {
        EXPECT_FALSE(SpareFds::instance().try_replenish());
        EXPECT_EQ(errno, EMFILE);
        std::vector<Fd> free;
        for (Fd fd(open_null()); fd; fd = Fd(open_null())) free.push_back(std::move(fd));
        return int(free.size());
    };
    EXPECT_EQ(SpareFds::instance().run_with_free_fds(count_free_fds), 10);
    EXPECT_TRUE(SpareFds::instance().try_replenish());
}

TEST_F(FdExhaustionTest, FreedDescriptorRefillsSparesBeforeClientIsAccepted) {
    const std::string path =
        testing::TempDir() + "assent-descriptors-" + std::to_string(::getpid());
    std::vector<Fd> accepted;
    net::Listener listener(loop_, path, "", [&](Fd socket, const net::Address&) {
        accepted.push_back(std::move(socket));
    });
    const Fd client(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    exhaust_fds();
    const Fd segment = SpareFds::instance().open(open_null);
    ASSERT_TRUE(segment);
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    path.copy(address.sun_path, sizeof address.sun_path - 1);
    ASSERT_EQ(::connect(client.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address),
              0);
    held_fds_.pop_back();
    run_for(50'000);
    EXPECT_TRUE(accepted.empty());
    held_fds_.pop_back();
    run_for(300'000);
    EXPECT_EQ(accepted.size(), 1u) << "two descriptors are enough for the spare and the client";
}

}  // namespace
}  // namespace assent
