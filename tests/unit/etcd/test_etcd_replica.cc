// Tests the parts of the replica that need no daemon.
#include <gtest/gtest.h>
#include <sys/mman.h>

#include <filesystem>
#include <random>

#include "common/base/failure.h"
#include "common/base/fd.h"
#include "etcd/replica/entries.h"
#include "etcd/replica/lease_deadlines.h"
#include "etcd/replica/lease_queries.h"
#include "etcd/replica/read_barrier.h"
#include "etcd/replica/state_machine.h"
#include "etcd/replica/storage.h"
#include "etcd/replica/write_batcher.h"
#include "etcd/store/revisions.h"
#include "tests/unit/common/base/run_loop.h"

namespace assent::etcd {
namespace {

constexpr int64_t kSecondUs = 1'000'000;
// A plausible time, at which the clock's revision is 50,000.
constexpr uint64_t kStartUs = kRevisionEpochUs + kSecondUs;
constexpr size_t kNoLimit = 100;
using Ids = std::vector<int64_t>;
using Serials = std::vector<uint64_t>;
using Statuses = std::vector<Status>;

pb::Command make_put(size_t value_bytes = 1) {
    pb::Command command;
    command.mutable_put()->set_key("key");
    command.mutable_put()->set_value(std::string(value_bytes, 'x'));
    return command;
}

TEST(LeaseDeadlines, ExpiryIsRetriedUntilTheLeaseIsRemoved) {
    LeaseDeadlines deadlines;
    deadlines.set(1, 3);
    deadlines.set(2, 2);
    const int64_t now_us = 5 * kSecondUs;
    EXPECT_EQ(deadlines.take_expired(now_us, 1), Ids{2});
    EXPECT_EQ(deadlines.take_expired(now_us, kNoLimit), Ids{1});
    EXPECT_EQ(deadlines.take_expired(now_us, kNoLimit), Ids{});
    deadlines.remove(2);
    EXPECT_EQ(deadlines.take_expired(now_us + LeaseDeadlines::kRetryUs, kNoLimit), Ids{1});
}

struct ReadBarrierTest : testing::Test {
    Replica::ReadDone record_status() {
        return [this](const Status& status) { statuses.push_back(status); };
    }

    ReadBarrier barrier;
    Statuses statuses;
};

TEST_F(ReadBarrierTest, ReaderDoesNotUseAnEarlierRequest) {
    barrier.set_readable(true);
    barrier.add_reader(kSecondUs, record_status());
    ASSERT_TRUE(barrier.start_request());
    barrier.add_reader(kSecondUs, record_status());
    EXPECT_FALSE(barrier.start_request());
    barrier.finish_request(true);
    EXPECT_EQ(statuses, Statuses(1));

    ASSERT_TRUE(barrier.start_request());
    barrier.set_readable(false);
    barrier.finish_request(true);
    EXPECT_EQ(statuses, Statuses(1));
    barrier.set_readable(true);
    EXPECT_EQ(statuses, Statuses(2));
}

TEST_F(ReadBarrierTest, FailedRequestIsRepeatedUntilTheDeadline) {
    barrier.set_readable(true);
    barrier.add_reader(kSecondUs, record_status());
    ASSERT_TRUE(barrier.start_request());
    barrier.finish_request(false);
    barrier.expire_readers(kSecondUs - 1);
    ASSERT_TRUE(barrier.start_request());
    barrier.expire_readers(kSecondUs);
    barrier.finish_request(true);
    EXPECT_EQ(statuses, Statuses{kTimedOut});
}

TEST_F(ReadBarrierTest, SuspendedReadersWaitAndAreBounded) {
    for (size_t i = 0; i < ReadBarrier::kMaxReaders; ++i)
        barrier.add_reader(kSecondUs, record_status());
    ASSERT_TRUE(barrier.start_request());
    barrier.finish_request(true);
    barrier.add_reader(kSecondUs, record_status());
    EXPECT_EQ(statuses, Statuses{kTooManyRequests});
    barrier.set_readable(true);
    EXPECT_EQ(statuses.size(), ReadBarrier::kMaxReaders + 1);
}

TEST(LeaseQueries, FailedQueryIsRepeatedUntilTheDeadline) {
    LeaseQueries queries;
    Statuses statuses;
    for (const int64_t deadline_us : {kSecondUs, 2 * kSecondUs})
        queries.add({{}, deadline_us, [&](const Status& status, auto&&...) {
                         statuses.push_back(status);
                     }});
    LeaseQueries::Query query = queries.take_query().value();
    EXPECT_EQ(query.deadline_us, kSecondUs);
    EXPECT_FALSE(queries.finish_query(query, ""));
    queries.expire_calls(kSecondUs);
    query = queries.take_query().value();
    pb::LeaseAnswer answer;
    answer.add_items();
    EXPECT_TRUE(queries.finish_query(query, answer.SerializeAsString()));
    EXPECT_EQ(statuses, (Statuses{kTimedOut, {}}));
    EXPECT_FALSE(queries.take_query());
}

struct WriteBatcherTest : testing::Test {
    void add(pb::Command command) {
        batcher.add(std::move(command), kSecondUs,
                    [this](const Status& status, auto&) { statuses.push_back(status); });
    }
    WriteBatcher::Proposal take_proposal() { return batcher.take_proposal().value(); }

    WriteBatcher batcher{7};
    Statuses statuses;
};

TEST_F(WriteBatcherTest, CommandsShareAnEntryUpToItsLimit) {
    for (const size_t bytes : {size_t{1}, size_t{20'000}, WriteBatcher::kMaxEntryBytes})
        add(make_put(bytes));
    pb::Entry entry;
    ASSERT_TRUE(entry.ParseFromString(take_proposal().data));
    EXPECT_EQ(entry.origin(), batcher.origin());
    ASSERT_EQ(entry.commands_size(), 2);
    EXPECT_EQ(entry.commands(1).serial(), 2u);
    EXPECT_EQ(entry.commands(1).put().value().size(), 20'000u);
    EXPECT_EQ(take_proposal().serials, Serials{3});
}

TEST_F(WriteBatcherTest, OtherWritesDoNotDelayRenewals) {
    for (size_t i = 0; i < WriteBatcher::kMaxEntriesInFlight; ++i) {
        add(make_put());
        take_proposal();
    }
    add(make_put());
    EXPECT_FALSE(batcher.take_proposal());
    pb::Command renewal;
    renewal.mutable_keep_alive()->set_id(1);
    add(renewal);
    EXPECT_EQ(take_proposal().serials, Serials{WriteBatcher::kMaxEntriesInFlight + 2});
}

TEST_F(WriteBatcherTest, RefusedEntryIsSplit) {
    add(make_put());
    add(make_put());
    for (const Serials& expected : {Serials{1, 2}, Serials{1}}) {
        const WriteBatcher::Proposal proposal = take_proposal();
        EXPECT_EQ(proposal.serials, expected);
        batcher.finish_proposal(proposal);
        batcher.split_proposal(proposal);
    }
    EXPECT_EQ(statuses, Statuses{kTooLarge});
    EXPECT_EQ(take_proposal().serials, Serials{2});
}

TEST_F(WriteBatcherTest, ExpiredCallIsAnsweredOnceAndNeverSent) {
    add(make_put());
    batcher.expire_calls(kSecondUs - 1);
    EXPECT_TRUE(statuses.empty());
    batcher.expire_calls(kSecondUs);
    batcher.fail_call(1, kTooLarge);
    EXPECT_EQ(statuses, Statuses{kTimedOut});
    EXPECT_FALSE(batcher.take_proposal());
}

TEST(Entries, OtherFormatsAndMalformedEntriesAreRefused) {
    pb::Entry entry;
    for (const uint32_t format : {0u, kEntryFormat - 1, kEntryFormat + 1}) {
        pb::Entry other;
        other.set_format(format);
        *other.add_commands() = make_put();
        EXPECT_PRED_FORMAT2(testing::IsSubstring, format ? "cannot read" : "does not know",
                            parse_entry(other.SerializeAsString(), entry).message);
    }
    EXPECT_FALSE(parse_entry(encode_forwarded_entry({}), entry).is_ok());
    ASSERT_TRUE(parse_entry(encode_no_op_entry(), entry).is_ok());
    entry.set_wants_result(true);
    EXPECT_FALSE(parse_entry(entry.SerializeAsString(), entry).is_ok());
}

// `assentctl put` reported success, although it had stored nothing.
TEST(Entries, WriteForTheKeyValueStoreIsRefused) {
    pb::Entry entry;
    EXPECT_FALSE(parse_entry("\x0a\x06\x0a\x01k\x12\x01v", entry).is_ok());
}

TEST(Entries, MalformedResultIsAnError) {
    pb::CommandResult result;
    for (const char* data : {"", "{}", "\x08\x7f"})
        EXPECT_EQ(decode_forwarded_result(data, result).code, Code::internal);
}

// Returns the next entry, which belongs to the machine's current cluster.
assent_entry_t make_next_entry(const StateMachine& machine) {
    assent_entry_t entry{};
    entry.index = machine.position().applied + 1;
    entry.history = {machine.position().cluster_high, machine.position().cluster_low};
    return entry;
}

void apply_no_op(StateMachine& machine, uint32_t version, uint64_t time_us) {
    assent_entry_t entry = make_next_entry(machine);
    entry.version = version;
    entry.time_us = kRevisionEpochUs + time_us;
    machine.apply_entry(entry, {}, {});
}

Status apply_forwarded(StateMachine& machine, const pb::Command& command,
                       pb::CommandResult& result) {
    pb::Entry parsed;
    EXPECT_EQ(parse_entry(encode_forwarded_entry(command), parsed), Status{});
    const assent_entry_t entry = make_next_entry(machine);
    return decode_forwarded_result(machine.apply_forwarded_entry(entry, parsed), result);
}

TEST(StateMachine, NewStoreDoesNotWaitForAllVoters) {
    StateMachine machine(Store().make_image(), {0, 1, 2});
    EXPECT_FALSE(machine.is_awaiting_bump());
    apply_no_op(machine, 0, kSecondUs);
    EXPECT_FALSE(machine.needs_stamp());
    EXPECT_EQ(machine.store().metadata().version(), kStoreVersion);
    EXPECT_EQ(machine.store().revision(), 1);
}

TEST(StateMachine, UpgradeNeedsAllVotersAndIsPermanent) {
    constexpr uint32_t kNextVersion = kStoreVersion + 1;
    StateMachine machine(Store().make_image(), {0, 1, 2}, kNextVersion);
    for (const uint32_t lowest : {kStoreVersion, 0u}) {
        apply_no_op(machine, lowest, kSecondUs);
        EXPECT_EQ(machine.store().metadata().version(), kStoreVersion);
        EXPECT_TRUE(machine.needs_stamp());
    }
    for (const uint32_t lowest : {kNextVersion, kStoreVersion, 0u}) {
        apply_no_op(machine, lowest, kSecondUs);
        EXPECT_EQ(machine.store().metadata().version(), kNextVersion);
        EXPECT_FALSE(machine.needs_stamp());
    }
}

TEST(StateMachine, EntryThatEnablesALaterVersionIsFatal) {
    StateMachine machine(Store().make_image(), {0, 1, 2});
    EXPECT_THROW(apply_no_op(machine, kStoreVersion + 1, kSecondUs), Failure);
    EXPECT_EQ(machine.position().applied, 0u);
}

TEST(StateMachine, RestoreInAnotherClusterRaisesTheRevisionOnce) {
    StateMachine original(Store().make_image(), {0, 1, 2});
    apply_no_op(original, kStoreVersion, kSecondUs);
    StateMachine restored(original.store().make_image(), {1, 3, 4});
    EXPECT_TRUE(restored.is_awaiting_bump());
    apply_no_op(restored, kStoreVersion, 5 * kSecondUs);
    EXPECT_FALSE(restored.is_awaiting_bump());
    apply_no_op(restored, kStoreVersion, 9 * kSecondUs);
    EXPECT_EQ(restored.store().revision(), 5 * 50'000);
}

// A node that joins a recovered group replays the writes of both histories.
TEST(StateMachine, RevisionIsRaisedAtTheFirstWriteOfANewHistory) {
    StateMachine machine(Store().make_image(), {0, 3, 4});
    for (const uint64_t time_us : {kSecondUs, 2 * kSecondUs}) {
        assent_entry_t entry = make_next_entry(machine);
        entry.history = {1, 2};
        entry.time_us = kRevisionEpochUs + time_us;
        machine.apply_entry(entry, {}, {});
        EXPECT_EQ(machine.store().revision(), 1);
        EXPECT_TRUE(machine.is_awaiting_bump());
    }
    apply_no_op(machine, kStoreVersion, 5 * kSecondUs);
    EXPECT_EQ(machine.store().revision(), 5 * 50'000);
    EXPECT_FALSE(machine.is_awaiting_bump());
}

TEST(StateMachine, NewHistoryRunsNoCommandBeforeAnEntryWithAPlausibleTime) {
    StateMachine machine(Store().make_image(), {0, 1, 2});
    apply_no_op(machine, kStoreVersion, kSecondUs);
    machine.set_history({1, 9});
    pb::Entry parsed;
    *parsed.add_commands() = make_put();
    const auto write_at = [&](uint64_t time_us) {
        assent_entry_t entry = make_next_entry(machine);
        entry.history = {1, 9};
        entry.time_us = time_us;
        pb::CommandResult result;
        return decode_forwarded_result(machine.apply_forwarded_entry(entry, parsed), result).code;
    };
    for (const uint64_t time_us : {uint64_t{0}, uint64_t{kSecondUs}, 3 * kStartUs}) {
        EXPECT_EQ(write_at(time_us), Code::unavailable);
        EXPECT_TRUE(machine.is_awaiting_bump());
    }
    EXPECT_EQ(write_at(kStartUs), Code::ok);
    EXPECT_EQ(machine.store().revision(), 50'001);
}

TEST(StateMachine, SkippedCommandFailsAndItsNeighboursRun) {
    StateMachine machine(Store().make_image(), {0, 1, 2});
    std::vector<uint32_t> steps;
    machine.set_step_listener([&](uint64_t, uint32_t step) { steps.push_back(step); });
    pb::Entry parsed;
    for (int i = 0; i < 3; ++i) *parsed.add_commands() = make_put();
    assent_entry_t entry = make_next_entry(machine);
    const uint32_t skipped = 2;
    entry.skipped_steps = &skipped;
    entry.skipped_step_count = 1;
    std::vector<Code> codes;
    machine.apply_entry(entry, parsed, [&](uint64_t, const Status& status, auto&, auto&) {
        codes.push_back(status.code);
    });
    EXPECT_EQ(steps, (std::vector<uint32_t>{1, 3}));
    EXPECT_EQ(codes, (std::vector{Code::ok, Code::aborted, Code::ok}));
    EXPECT_EQ(machine.store().revision(), 3);
}

// Tests lease 7 on the master.
struct LeaseTest : testing::Test {
    void load(StoreImage image) {
        machine.emplace(std::move(image),
                        Position{machine ? machine->position().applied : 0, 1, 2});
        machine->set_lease_clock([this] { return local_s * kSecondUs; });
    }
    void grant(int64_t ttl_s) {
        load(Store().make_image());
        machine->begin_mastership(1, false);
        pb::Command command;
        command.mutable_grant()->set_id(7);
        command.mutable_grant()->set_ttl(ttl_s);
        stamp(1, 0, &command);
    }
    // Applies an entry, and returns the TTL in its result.
    int64_t stamp(uint64_t epoch, int64_t elapsed_s, const pb::Command* command = nullptr) {
        assent_entry_t entry = make_next_entry(*machine);
        entry.time_us = kStartUs;
        entry.epoch = epoch;
        entry.elapsed_us = elapsed_s * kSecondUs;
        pb::Entry parsed;
        if (command) *parsed.add_commands() = *command;
        int64_t ttl_s = 0;
        machine->apply_entry(entry, parsed, [&](uint64_t, const Status&, auto& result, auto&) {
            ttl_s = result.lease().ttl();
        });
        return ttl_s;
    }
    // Returns the expiry that the master proposes at `time_s`, if any.
    std::optional<pb::Command> take_expiry_at(int64_t time_s) {
        local_s = time_s;
        const std::vector<pb::ExpireLease> expiries = machine->take_expiries(kNoLimit);
        if (expiries.empty()) return std::nullopt;
        pb::Command command;
        *command.mutable_expire() = expiries[0];
        return command;
    }
    pb::LeaseAnswer::Item ask(bool renews, bool may_renew = true) {
        pb::LeaseQuery query;
        query.add_items()->set_id(7);
        query.mutable_items(0)->set_renews(renews);
        return machine->answer_lease_query(query, may_renew).items(0);
    }
    int64_t renew_by_entry(uint64_t epoch) {
        pb::Command command;
        command.mutable_keep_alive()->set_id(7);
        return stamp(epoch, 0, &command);
    }
    bool exists() { return machine->store().leases().contains(7); }

    std::optional<StateMachine> machine;
    int64_t local_s = 0;
};

struct ShortLease : LeaseTest {
    void SetUp() override { grant(300); }
};

TEST_F(ShortLease, RenewalAndNewMasterRestartTheTtlWithoutAnEntry) {
    local_s = 100;
    EXPECT_EQ(ask(false).ttl_s(), 200);
    EXPECT_EQ(ask(true).ttl_s(), 300);
    EXPECT_FALSE(take_expiry_at(399));
    machine->begin_mastership(2, false);
    EXPECT_FALSE(machine->is_lease_stamp_due());
    EXPECT_FALSE(take_expiry_at(698));
    const pb::Command expiry = take_expiry_at(699).value();
    EXPECT_TRUE(ask(true).needs_write());
    stamp(2, 0, &expiry);
    EXPECT_FALSE(exists());
    EXPECT_TRUE(ask(true).needs_write()) << "a later grant may not have been applied yet";
    EXPECT_EQ(ask(false).ttl_s(), -1);
}

TEST_F(ShortLease, IsNotRenewedInMemoryWithoutPermissionOrAfterARestore) {
    EXPECT_TRUE(ask(true, false).needs_write());
    machine->set_history({3, 4});
    EXPECT_TRUE(ask(true).needs_write());
    machine->set_cluster({3, 4});
    stamp(1, 0);
    EXPECT_TRUE(ask(true).needs_write());
    EXPECT_EQ(renew_by_entry(1), 0);
}

// Expiries are delayed, repeated and resent in later epochs, and the master's program restarts.
TEST_F(ShortLease, NeverEndsWithinItsTtlOfASuccessfulRenewal) {
    std::mt19937 random;
    size_t ended_count = 0;
    for (int run = 0; run < 2000; ++run) {
        grant(2);
        uint64_t epoch = 1;
        int64_t renewed_s = local_s;
        std::vector<pb::Command> in_flight;
        for (int step = 0; step < 60 && exists(); ++step) {
            switch (random() % 8) {
                case 0: machine->begin_mastership(++epoch, false); break;
                case 1:
                    load(machine->store().make_image());
                    machine->begin_mastership(epoch, true);
                    break;
                case 2:
                    if (ask(true).ttl_s()) renewed_s = local_s;
                    break;
                case 3:
                    if (renew_by_entry(epoch)) renewed_s = local_s;
                    break;
                case 4:
                    if (!in_flight.empty())
                        stamp(epoch, 0, &in_flight[random() % in_flight.size()]);
                    break;
                default:
                    if (const auto expiry = take_expiry_at(local_s + 1))
                        in_flight.push_back(*expiry);
            }
        }
        ended_count += !exists();
        ASSERT_TRUE(exists() || local_s >= renewed_s + 2) << "in run " << run;
    }
    EXPECT_GT(ended_count, 100u);
}

struct LongLease : LeaseTest {
    void SetUp() override { grant(400); }
    int64_t get_remaining_s() {
        const Store& store = machine->store();
        return store.measure_remaining_us(store.leases().at(7).lease) / kSecondUs;
    }
    void stamp_until(int64_t end_s) {
        for (int64_t second = 20; second <= end_s; second += 20) stamp(1, second);
    }
};

TEST_F(LongLease, OnlyAnEntryRenewsIt) {
    stamp_until(20);
    load(machine->store().make_image());
    machine->begin_mastership(2, false);
    stamp(2, 5);
    EXPECT_TRUE(ask(true).needs_write());
    EXPECT_EQ(get_remaining_s(), 375);
    EXPECT_FALSE(take_expiry_at(200));
    EXPECT_EQ(renew_by_entry(2), 400);
    EXPECT_EQ(get_remaining_s(), 400);
}

TEST_F(LongLease, OutageCountsAsOneStampInterval) {
    stamp(1, 1000);
    EXPECT_EQ(get_remaining_s(), 369);
    stamp(2, 1000);
    EXPECT_EQ(get_remaining_s(), 339);
}

TEST_F(LongLease, SlowConfirmationDoesNotShortenIt) {
    stamp_until(400);
    EXPECT_FALSE(take_expiry_at(399));
    EXPECT_TRUE(take_expiry_at(400));
}

TEST_F(LongLease, NewMasterLeavesItHalfOfItsTtl) {
    stamp_until(400);
    machine->begin_mastership(2, false);
    EXPECT_TRUE(machine->is_lease_stamp_due());
    EXPECT_FALSE(take_expiry_at(199));
    stamp(2, 0);
    EXPECT_EQ(get_remaining_s(), 200);
}

TEST_F(LongLease, NewHistoryAllowsForALostRenewal) {
    stamp(1, 20);
    machine->set_cluster({3, 4});
    stamp(1, 1);
    EXPECT_EQ(get_remaining_s(), 400);
}

TEST(StateMachine, ForwardedRequestWithAnOversizedResultChangesNothing) {
    StateMachine machine(Store().make_image(), {0, 1, 2});
    pb::CommandResult result;
    ASSERT_EQ(apply_forwarded(machine, make_put(1'400'000), result), Status{});
    pb::Command command = make_put();
    command.mutable_put()->set_prev_kv(true);
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "request fewer keys",
                        apply_forwarded(machine, command, result).message);
    EXPECT_EQ(machine.store().revision(), 2);
}

TEST_F(WriteBatcherTest, CommandsBeyondTheWorkOfAnEntryRunOnceInLaterEntries) {
    const uint64_t max_units = measure_key_changes(4, 0);
    StateMachine proposer(Store().make_image(), {0, 1, 2}, kStoreVersion, max_units);
    StateMachine follower(Store().make_image(), {0, 1, 2}, kStoreVersion, max_units);
    for (int i = 0; i < 5; ++i) add(make_put());
    for (const int64_t completed : {2, 4, 5}) {
        const WriteBatcher::Proposal proposal = take_proposal();
        pb::Entry entry;
        ASSERT_TRUE(entry.ParseFromString(proposal.data));
        proposer.apply_entry(make_next_entry(proposer), entry,
                             [&](uint64_t serial, const Status& status, auto& result, auto&) {
                                 batcher.complete_call(serial, status, result);
                             });
        follower.apply_entry(make_next_entry(follower), entry, {});
        batcher.finish_proposal(proposal);
        EXPECT_EQ(statuses, Statuses(completed));
        EXPECT_EQ(proposer.store().find("key")->version, completed);
        EXPECT_EQ(follower.digest(), proposer.digest());
    }
    EXPECT_FALSE(batcher.take_proposal());
}

TEST_F(WriteBatcherTest, LargeCommandIsAppliedFromSeveralEntries) {
    StateMachine machine(Store().make_image(), {0, 1, 2});
    add(make_put(3'500'000));
    while (const auto proposal = batcher.take_proposal()) {
        EXPECT_LT(proposal->data.size(), 1'040'000u);
        EXPECT_TRUE(statuses.empty());
        pb::Entry entry;
        ASSERT_EQ(parse_entry(proposal->data, entry), Status{});
        machine.apply_entry(make_next_entry(machine), entry,
                            [&](uint64_t serial, const Status& status, auto& result, auto&) {
                                batcher.complete_call(serial, status, result);
                            });
        batcher.finish_proposal(*proposal);
    }
    EXPECT_EQ(statuses, Statuses(1));
    EXPECT_EQ(machine.store().find("key")->value_size, 3'500'000u);
}

// Every sync of the database fails once it has been created.
struct FailingStorage : testing::Test {
    void SetUp() override {
        ASSERT_NE(::mkdtemp(directory.data()), nullptr);
        storage.emplace(loop, directory + "/db", [this](StorageStep step) {
            return is_full && step == StorageStep::sync ? ENOSPC : 0;
        });
        is_full = true;
        machine = storage->take_machine();
    }
    void TearDown() override {
        machine.reset();
        storage.reset();
        std::filesystem::remove_all(directory);
    }
    Storage::DoneFn record_outcome() {
        return [this](const Result<void>& result) { outcome = result ? "" : result.error(); };
    }
    std::string wait_for_outcome() {
        test::run_until(loop, [this] { return outcome.has_value(); });
        return std::exchange(outcome, std::nullopt).value();
    }

    std::string directory = testing::TempDir() + "assent-etcd-XXXXXX";
    bool is_full = false;
    Loop loop;
    std::optional<Storage> storage;
    std::unique_ptr<StateMachine> machine;
    std::optional<std::string> outcome;
};

TEST_F(FailingStorage, FailedSaveIsNotDurableAndIsAlsoReportedAtShutdown) {
    apply_no_op(*machine, kStoreVersion, kSecondUs);
    ASSERT_TRUE(
        storage->save_changes(*machine, 0, true, [this] { outcome = storage->failure()->what(); }));
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "No space left", wait_for_outcome());
    EXPECT_EQ(storage->durable_position(), Position{});
    EXPECT_THROW(storage->save_and_close(*machine), Failure);
}

TEST_F(FailingStorage, FailedSnapshotIsFatalOnlyIfTheDatabaseHasFailed) {
    storage->save_snapshot(Store().freeze(), -1, record_outcome());
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "cannot write the snapshot", wait_for_outcome());
    const Fd file(::memfd_create("snapshot", MFD_CLOEXEC));
    storage->save_snapshot(Store().freeze(), file.get(), record_outcome());
    ASSERT_EQ(wait_for_outcome(), "");
    const auto length = uint64_t(::lseek(file.get(), 0, SEEK_END));
    for (const bool is_complete : {false, true}) {
        const auto done = [&](Result<std::unique_ptr<StateMachine>> loaded) {
            ASSERT_FALSE(loaded);
            EXPECT_EQ(storage->failure().has_value(), is_complete);
            outcome = loaded.error();
        };
        storage->load_snapshot(file.get(), is_complete ? length : 1, {5, 1, 2}, done);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, is_complete ? "No space left" : "truncated",
                            wait_for_outcome());
        EXPECT_EQ(storage->durable_position(), Position{});
    }
}

}  // namespace
}  // namespace assent::etcd
