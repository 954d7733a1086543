#include <fcntl.h>
#include <gtest/gtest.h>
#include <qb/qblog.h>
#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <future>
#include <string>
#include <thread>
#include <vector>

#include "common/base/fd.h"
#include "common/base/log.h"

namespace assent {
namespace {

// Runs `call` and returns everything that was written to standard error meanwhile.
template <typename Call> std::string standard_error(Call call) {
    char name[] = "/tmp/assent_log_XXXXXX";
    Fd file(::mkstemp(name));
    ::unlink(name);
    Fd before(::dup(2));
    ::dup2(file.get(), 2);
    log_open({"test_log", true, LOG_INFO});
    call();
    log_close();
    ::dup2(before.get(), 2);
    std::string text(size_t(::lseek(file.get(), 0, SEEK_END)), '\0');
    const ssize_t n = ::pread(file.get(), text.data(), text.size(), 0);
    text.resize(size_t(std::max<ssize_t>(n, 0)));
    return text;
}

size_t count(const std::string& text, const std::string& part) {
    size_t n = 0;
    for (size_t at = 0; (at = text.find(part, at)) != std::string::npos; at += part.size()) ++n;
    return n;
}

TEST(Log, LinesFromAllThreadsAreIntactSanitizedAndTruncated) {
    ASSENT_INFO("before it is open: nowhere");
    const std::string text = standard_error([] {
        ASSENT_NOTICE("number {} of {}", 7, "seven");
        ASSENT_DEBUG("below the level");
        ASSENT_INFO("forged\nNov 24 error second line\x1b[31m");
        ASSENT_INFO("{}", std::string(5'000, 'x'));
        log_set_level(LOG_DEBUG);
        ASSENT_DEBUG("now wanted");
        log_set_level(LOG_ERR);
        ASSENT_WARNING("no longer wanted");
        log_set_level(LOG_INFO);
        std::vector<std::thread> threads;
        for (int t = 0; t < 4; ++t)
            threads.emplace_back([t] {
                for (int i = 0; i < 250; ++i) ASSENT_INFO("thread {} line {}.", t, i);
            });
        for (std::thread& t : threads) t.join();
    });
    EXPECT_EQ(count(text, "nowhere"), 0u);
    EXPECT_EQ(count(text, "notice  number 7 of seven\n"), 1u);
    EXPECT_EQ(count(text, "below the level"), 0u);
    EXPECT_EQ(count(text, "forged?Nov 24 error second line?[31m\n"), 1u);
    EXPECT_EQ(count(text, std::string(470, 'x') + "xxxxxx...\n"), 1u);
    EXPECT_EQ(count(text, "now wanted"), 1u);
    EXPECT_EQ(count(text, "no longer wanted"), 0u);
    EXPECT_EQ(count(text, "thread "), 1'000u);
    EXPECT_EQ(count(text, ".\n"), 1'001u);
    ASSENT_INFO("after it is closed: nowhere");
}

TEST(Log, ReceivesOnlyWarningsAndErrorsOfLibqb) {
    const std::string text = standard_error([] {
        qb_log_from_external_source("connect", "ipcc.c", "first", LOG_WARNING, 1, 0);
        qb_log_from_external_source("connect", "ipcc.c", "second", LOG_NOTICE, 2, 0);
    });
    EXPECT_TRUE(text.ends_with(" warning first\n")) << text;
}

// The last line usually explains why a daemon exits.
TEST(Log, CloseWritesTheLastLine) {
    for (int round = 0; round < 200; ++round) {
        const std::string text = standard_error([] {
            ASSENT_NOTICE("starting");
            ASSENT_ERROR("invalid configuration");
        });
        ASSERT_TRUE(text.ends_with(" error   invalid configuration\n")) << text;
    }
}

// The parameter holds the file status flags of standard error.
class BlockedLog : public ::testing::TestWithParam<int> {};
INSTANTIATE_TEST_SUITE_P(Log, BlockedLog, ::testing::Values(0, O_NONBLOCK));

TEST_P(BlockedLog, DoesNotBlockTheCallerCountsDiscardedLinesAndKeepsErrors) {
    int ends[2];
    ASSERT_EQ(::pipe(ends), 0);
    ASSERT_EQ(::fcntl(ends[1], F_SETFL, GetParam()), 0);
    const Fd reader(ends[0]);
    const Fd before(::dup(2));
    ::dup2(Fd(ends[1]).get(), 2);
    log_open({"test_log", true, LOG_INFO});
    // The lines exceed the capacity of the pipe and the queue.
    constexpr size_t kLineCount = 4'000;
    auto logging = std::async(std::launch::async, [&] {
        for (size_t i = 0; i < kLineCount; ++i) ASSENT_INFO("{:x<400};", "");
        ASSENT_ERROR("the reason for the exit");
    });
    const auto status = logging.wait_for(std::chrono::seconds(30));

    auto output = std::async(std::launch::async, [&] {
        std::string text;
        char buffer[4'096];
        for (ssize_t size; (size = ::read(reader.get(), buffer, sizeof buffer)) > 0;)
            text.append(buffer, size_t(size));
        return text;
    });
    logging.get();
    log_close();
    ::dup2(before.get(), 2);
    const std::string text = output.get();

    EXPECT_EQ(status, std::future_status::ready);
    size_t discarded = 0;
    const std::string report = "discarded ";
    for (size_t at = 0; (at = text.find(report, at)) != std::string::npos;)
        discarded += std::stoul(text.substr(at += report.size(), 10));
    EXPECT_GT(discarded, 0u);
    EXPECT_EQ(count(text, "x;\n") + discarded, kLineCount);
    EXPECT_EQ(count(text, "the reason for the exit"), 1u);
}

// The journal receives both standard error and syslog, so each line must go to only one of them.
TEST(LogDeathTest, DoesNotWriteToStandardErrorIfItIsTheJournal) {
    ::testing::FLAGS_gtest_death_test_style = "threadsafe";
    const auto in_service = [](bool journal) {
        struct stat s {};
        ::fstat(STDERR_FILENO, &s);
        const std::string stream =
            std::to_string(s.st_dev) + ":" + std::to_string(s.st_ino + (journal ? 0 : 1));
        ::setenv("JOURNAL_STREAM", stream.c_str(), 1);
        log_open({"test_log", true, LOG_INFO});
        ASSENT_NOTICE("a line");
        log_close();
        std::exit(0);
    };
    EXPECT_EXIT(in_service(true), ::testing::ExitedWithCode(0), "^$");
    EXPECT_EXIT(in_service(false), ::testing::ExitedWithCode(0), "a line");
}

TEST(Log, ConvertsBetweenLevelsAndNames) {
    EXPECT_EQ(log_level_by_name("info"), LOG_INFO);
    EXPECT_EQ(log_level_by_name("error"), LOG_ERR);
    EXPECT_EQ(log_level_by_name("loud"), -1);
}

}  // namespace
}  // namespace assent
