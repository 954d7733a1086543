// Tests `debug ledger verify` and `debug ledger dump` on the files of a real ledger.
#include <gtest/gtest.h>
#include <stdlib.h>

#include <cerrno>
#include <filesystem>
#include <fstream>

#include "consensus/ledger/offline_ledger.h"
#include "consensus/ledger/store.h"
#include "ctl_support.h"

namespace assent::ctl {
namespace {

class LedgerFiles : public testing::Test {
  protected:
    void SetUp() override {
        ASSERT_NE(::mkdtemp(directory_.data()), nullptr);
        ledger::LedgerOptions options;
        options.dir = directory_;
        options.segment_bytes = ledger::kMinSegmentBytes;
        options.node = NodeId(1);
        options.new_ledger_id = LedgerId(7);
        ledger::RecoveryInfo opened;
        const auto store = ledger::Store::open(ledger::posix_env(), options, opened);
        Persist unit;
        unit.append = {entry(1, 1, "lost"), entry(2, 1, "too")};
        ASSERT_TRUE(store->write(std::span(&unit, 1)));
        Persist later;
        later.truncate_from = Index(2);
        later.append = {entry(2, 2, "kept")};
        ASSERT_TRUE(store->write(std::span(&later, 1)));
        ASSERT_TRUE(store->sync());
        ASSERT_TRUE(store->close());
    }
    void TearDown() override { std::filesystem::remove_all(directory_); }

    static EntryPtr entry(uint64_t index, uint64_t epoch, const std::string& data) {
        auto e = std::make_shared<Entry>();
        e->index = Index(index);
        e->epoch = Epoch(epoch);
        e->client = {Index(1), 0xab};
        e->sequence = 5;
        e->data = data;
        return e;
    }
    Printout run(const std::string& verb, const std::string& format = "text") {
        FakeDaemon daemon;
        Printout output = daemon.run({"-o", format, "debug", "ledger", verb, "--dir", directory_});
        lines_ = daemon.emitted;
        return output;
    }

    std::string directory_ = "/tmp/assent-test-XXXXXX";
    std::string lines_;
};

TEST_F(LedgerFiles, VerifyAcceptsIntactLedger) {
    const Printout output = run("verify");
    EXPECT_EQ(output.code, ExitCode::done) << output.err;
    EXPECT_EQ(output.out.find("intact: entries 1 to 2, last epoch 2, "), 0u) << output.out;
    EXPECT_EQ(lines_, "");
}

TEST_F(LedgerFiles, DumpPrintsEntriesAndTruncations) {
    EXPECT_EQ(run("dump").code, ExitCode::done);
    EXPECT_EQ(lines_,
              "1\t1\twrite\t4 bytes from client 1-00000000000000ab, sequence 5\n"
              "2\t1\twrite\t3 bytes from client 1-00000000000000ab, sequence 5\n"
              "2\t0\ttruncated from here\n"
              "2\t2\twrite\t4 bytes from client 1-00000000000000ab, sequence 5\n");
    run("dump", "json");
    EXPECT_NE(lines_.find(R"("data":"kept")"), std::string::npos) << lines_;
}

TEST_F(LedgerFiles, OfflineLedgerOmitsTruncatedEntries) {
    const ledger::OfflineLedger offline(ledger::posix_env(), directory_);
    EXPECT_EQ(offline.last(), Index(2));
    EXPECT_EQ(offline.history().epoch, 2u);
    std::vector<std::string> writes;
    offline.read_entries(Index(1), [&](const EntryPtr& entry) { writes.push_back(entry->data); });
    EXPECT_EQ(writes, std::vector<std::string>{"kept"});
}

TEST_F(LedgerFiles, VerifyDetectsCorruption) {
    std::string segment;
    for (const auto& file : std::filesystem::directory_iterator(directory_)) {
        if (file.path().filename().string().starts_with("segment-")) segment = file.path();
    }
    std::fstream file(segment, std::ios::in | std::ios::out | std::ios::binary);
    // The last page has two copies.
    for (const uint32_t page : {ledger::kShadowOffset, ledger::kFirstRecordOffset})
        file.seekp(page + 20).put('\x5a');
    file.close();
    const Printout output = run("verify");
    EXPECT_EQ(output.code, ExitCode::bad_data);
    EXPECT_NE(output.err.find("is damaged at offset "), std::string::npos) << output.err;
}

TEST_F(LedgerFiles, LockedLedgerIsReportedAsBusy) {
    const auto lock = ledger::posix_env().lock(directory_);
    ASSERT_TRUE(lock);
    EXPECT_EQ(run("verify").code, ExitCode::busy);
}

TEST_F(LedgerFiles, DumpReportsOutputError) {
    Context context;
    context.emit = [](const std::string&) {
        errno = ENOSPC;
        return false;
    };
    const Printout output =
        run_command_line({"debug", "ledger", "dump", "--dir", directory_}, context);
    EXPECT_EQ(output.code, ExitCode::error);
    EXPECT_NE(output.err.find("complete dump: No space left"), std::string::npos) << output.err;
}

TEST_F(LedgerFiles, VerifyFailsForMissingDirectory) {
    EXPECT_NE(FakeDaemon().run({"debug", "ledger", "verify", "--dir", directory_ + "/none"}).code,
              ExitCode::done);
}

}  // namespace
}  // namespace assent::ctl
