// Tests the normal operation of an attached application: prepare requests, delivery, replay of
// missed entries, and queries.
#include "attached_support.h"

namespace assent::test {
namespace {

// ---- Normal operation

TEST_F(AttachedTest, WriteIsPreparedAcceptedConfirmedAndApplied) {
    FakeApplication& app = attach(0);
    EXPECT_EQ(numbers(attached_), (std::vector<uint64_t>{0}));
    append(write_at(1, "a"));
    prepare({environment_.ledger[0]});
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 1"}));
    accept(app, 1);
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{1}));
    decide(1);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 1 a"}));
    EXPECT_EQ(applied_.value, 0u);
    send_applied(app, 1, 0, "result");
    EXPECT_EQ(applied_.value, 1u);
    ASSERT_EQ(results_.size(), 1u);
    EXPECT_EQ(results_[0].result, "result");
    EXPECT_EQ(driver_->status().durable.value, 0u);
    send_applied(app, 1, 1);
    EXPECT_EQ(driver_->status().durable.value, 1u);
}

TEST_F(AttachedTest, RunEndsAtNewEpochAtSizeLimitAndAtJumpOfFencingNumbers) {
    pb::Attach request = store(0);
    request.set_keeps_prepares(true);
    FakeApplication& app = attach(request);
    const auto take_run_lengths = [&app] {
        std::vector<size_t> lengths;
        for (const pb::ToApplication& m : std::exchange(app.messages, {}))
            if (m.has_prepare() || m.has_confirm()) lengths.push_back(split_run(m).size());
        return lengths;
    };
    for (uint64_t index = 1; index <= 8; ++index) {
        Entry entry =
            *write_at(index, std::string(index == 5 ? 64 << 10 : 1, 'x'), index < 3 ? 1 : 2);
        entry.fencing_number = index < 8 ? index : 100;
        append(std::make_shared<Entry>(entry));
    }
    prepare(environment_.ledger);
    EXPECT_EQ(take_run_lengths(), (std::vector<size_t>{2, 2, 1, 3}));
    decide(8);
    EXPECT_EQ(take_run_lengths(), (std::vector<size_t>{2, 2, 1, 2, 1}));
}

TEST_F(AttachedTest, OneAppliedCarriesResultsOfRun) {
    for (uint64_t index = 1; index <= 4; ++index) append(write_at(index));
    FakeApplication& app = attach(0);
    decide(4);
    pb::FromApplication message;
    for (const uint64_t index : {1, 3}) {
        message.mutable_applied()->set_index(index);
        add_result(message).set_data(std::to_string(index));
    }
    send_from(app, message);
    ASSERT_EQ(results_.size(), 2u);
    EXPECT_EQ(results_[0].result, "1");
    EXPECT_EQ(results_[1].index, Index(3));

    add_result(message).set_index(4);
    send_from(app, message);
    EXPECT_EQ(app.detach_code, pb::BAD_REQUEST);
    EXPECT_EQ(applied_, Index(3));
}

TEST_F(AttachedTest, ConfirmOmitsOnlyDataThatApplicationHasKept) {
    pb::Attach request = store(0);
    request.set_keeps_prepares(true);
    FakeApplication& app = attach(request);
    append(write_at(1, "a"));
    prepare({environment_.ledger[0], write_at(2, "withdrawn")});
    driver_->withdraw(Index(2));
    append(write_at(2, "b", 2));
    decide(2);
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 1", "prepare 2", "withdraw 2",
                                            "confirm prepared 1", "confirm 2 b"}));
    crash(app);
    EXPECT_EQ(attach(request).take_messages(), (Strings{"confirm 1 a", "confirm 2 b"}));
}

TEST_F(AttachedTest, OneAcceptCoversPrecedingRequests) {
    FakeApplication& app = attach(0);
    for (uint64_t index = 1; index <= 5; ++index) append(write_at(index));
    prepare(environment_.ledger);
    app.take_messages();
    pb::FromApplication message = make_accept(app, 4);
    message.mutable_accept()->set_preceding(2);
    send_from(app, message);
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{2, 3, 4}));
    message.mutable_accept()->set_preceding(UINT32_MAX);
    send_from(app, message);
    EXPECT_EQ(app.detach_code, pb::BAD_REQUEST);
}

TEST_F(AttachedTest, PreviouslyAcceptedWriteIsPreparedAsPromised) {
    append(write_at(1));
    append(write_at(2));
    accepted_index = Index(1);
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0], environment_.ledger[1]});
    EXPECT_EQ(app.take_messages(), (Strings{"promised 1", "prepare 2"}));
}

TEST_F(AttachedTest, NonWriteEntriesOnlyAdvanceAppliedIndex) {
    append(other_at(1));
    append(write_at(2));
    append(other_at(3));
    FakeApplication& app = attach(0);
    decide(3);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 2 write 2"}));
    EXPECT_EQ(applied_.value, 1u);
    send_applied(app, 2, 2);
    EXPECT_EQ(applied_.value, 3u);
}

TEST_F(AttachedTest, CancelRequiresNoResponse) {
    append(write_at(1));
    append(cancel_at(2, 1, "node 1: no"));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    reject(app, 1, "no");
    ASSERT_EQ(rejected_.size(), 1u);
    EXPECT_EQ(rejected_[0].reason, "no");
    decide(2);
    EXPECT_EQ(app.take_messages(), (Strings{"cancel 1 node 1: no"}));
    EXPECT_EQ(applied_.value, 2u);
}

TEST_F(AttachedTest, RejectedWriteIsPreparedAgain) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    prepare({environment_.ledger[0]});
    EXPECT_EQ(app.take_messages(), Strings{}) << "the application has not responded yet";
    reject(app, 1, "no");
    prepare({environment_.ledger[0]});
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 1"}));
    accept(app, 1);
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{1}));
}

// Regression test: the rejected write filled the only slot of the window and blocked its own retry.
TEST_F(AttachedTest, RejectedWriteIsPreparedAgainInStrictMode) {
    append(write_at(1));
    pb::Attach one;
    one.set_max_pending(1);
    FakeApplication& app = attach(one);
    prepare({environment_.ledger[0]});
    app.take_messages();
    reject(app, 1, "no");
    prepare({environment_.ledger[0]});
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 1"}));
}

TEST_F(AttachedTest, IgnoresResponseToWithdrawnPrepare) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    const uint64_t old = app.prepare_ids[1];
    driver_->withdraw(Index(1));
    prepare({write_at(1, "other", 2)});
    EXPECT_EQ(app.take_messages(), (Strings{"withdraw 1", "prepare 1"}));
    accept(app, 1, old);
    EXPECT_TRUE(accepted_.empty());
    EXPECT_EQ(app.detached, "");
    accept(app, 1);
    EXPECT_EQ(accepted_.size(), 1u);
}

TEST_F(AttachedTest, WithdrawDiscardsUnreportedAccept) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    driver_->handle_message(app.session, make_accept(app, 1));
    driver_->withdraw(Index(1));
    driver_->flush();
    EXPECT_TRUE(accepted_.empty());
}

// ---- Flow control

TEST_F(AttachedTest, StrictModeSendsOneWriteAtATime) {
    pb::Attach a = store(0);
    a.set_max_pending(1);
    FakeApplication& app = attach(a);
    for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
    prepare(environment_.ledger);
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 1"}));
    accept(app, 1);
    EXPECT_EQ(app.take_messages(), Strings{});
    decide(1);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 1 write 1"}));
    send_applied(app, 1, 1);
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 2"}));
}

TEST_F(AttachedTest, LimitsUnappliedWrites) {
    options_.session.window_entries = 3;
    open();
    for (uint64_t i = 1; i <= 9; ++i) append(write_at(i));
    FakeApplication& app = attach(0);
    decide(9);
    EXPECT_EQ(app.take_messages().size(), 3u);
    send_applied(app, 2, 2);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 4 write 4", "confirm 5 write 5"}));
}

TEST_F(AttachedTest, SendsNothingWhileSocketQueueIsFull) {
    for (uint64_t i = 1; i <= 4; ++i) append(write_at(i));
    FakeApplication& app = attach(0);
    app.take_messages();
    app.queued_bytes = 64u << 20;
    prepare({environment_.ledger[2], environment_.ledger[3]});
    decide(2);
    driver_->query(Token(7), Index(0), "q", 0);
    driver_->flush();
    EXPECT_EQ(app.take_messages(), Strings{});
    app.queued_bytes = 0;
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 1 write 1", "confirm 2 write 2", "prepare 3",
                                            "prepare 4", "query 1 q"}));
}

TEST_F(AttachedTest, PreparesOnlyAfterAllDecidedEntriesAreDelivered) {
    options_.session.window_entries = 1;
    open();
    for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[2]});
    app.take_messages();
    driver_->withdraw(Index(3));
    app.take_messages();
    decide(2);
    prepare({environment_.ledger[2]});
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 1 write 1"}));
    send_applied(app, 1, 1);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 2 write 2", "prepare 3"}));
}

// ---- Redelivery

TEST_F(AttachedTest, ReplaysMissedEntriesFromDurableIndex) {
    for (uint64_t i = 1; i <= 6; ++i) append(write_at(i));
    append(cancel_at(7, 5, "no"));
    FakeApplication& before = attach(0);
    decide(4);
    before.take_messages();
    send_applied(before, 3, 2);
    crash(before);
    EXPECT_FALSE(healthy_);
    EXPECT_EQ(driver_->status().state, AppState::absent);
    decide(7);
    FakeApplication& after = attach(2, 101);
    EXPECT_TRUE(healthy_);
    EXPECT_EQ(numbers(attached_), (std::vector<uint64_t>{0, 2}));
    // The write that was in progress during the crash is delivered alone.
    for (const uint64_t index : {3, 4}) {
        EXPECT_EQ(after.take_messages(), Strings{fmt::format("confirm {0} write {0}", index)});
        send_applied(after, index, 2);
    }
    EXPECT_EQ(after.take_messages(), (Strings{"cancel 5 no", "confirm 6 write 6"}));
    send_applied(after, 6, 6);
    EXPECT_EQ(applied_.value, 7u);
}

bool was_notified_as_master(const FakeApplication& app) {
    const auto last = std::find_if(app.messages.rbegin(), app.messages.rend(),
                                   [](const pb::ToApplication& m) { return m.has_role(); });
    return last != app.messages.rend() && last->role().master();
}

TEST_F(AttachedTest, ReportsMastershipAfterWritesOfEarlierEpochsAreApplied) {
    append(write_at(1));
    auto epoch_entry = std::make_shared<Entry>(*other_at(2));
    epoch_entry->epoch = Epoch(2);
    append(epoch_entry);
    FakeApplication& app = attach(0);
    driver_->set_role(true, Epoch(2));
    driver_->flush();
    EXPECT_FALSE(was_notified_as_master(app)) << "the earlier write is not decided";
    decide(2);
    EXPECT_FALSE(was_notified_as_master(app)) << "the earlier write is not applied";
    send_applied(app, 1, 0);
    EXPECT_TRUE(was_notified_as_master(app));
    driver_->set_role(false, Epoch(3));
    driver_->flush();
    EXPECT_FALSE(was_notified_as_master(app));
}

TEST_F(AttachedTest, RestartedApplicationCatchesUpBeforeMastershipAndReads) {
    append(other_at(1));
    for (uint64_t i = 2; i <= 3; ++i) append(write_at(i));
    driver_->set_role(true, Epoch(1));
    decide(3);
    driver_->query(Token(1), Index(2), "query", 0);
    FakeApplication& app = attach(0);
    send_applied(app, 2, 0);
    EXPECT_FALSE(was_notified_as_master(app));
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 2 write 2", "confirm 3 write 3"}));
    send_applied(app, 3, 0);
    EXPECT_TRUE(was_notified_as_master(app));
    EXPECT_EQ(app.take_messages(), (Strings{"query 1 query"}));
}

TEST_F(AttachedTest, ReplaysFromLedgerAfterDaemonRestart) {
    for (uint64_t i = 1; i <= 5; ++i) append(write_at(i));
    append(cancel_at(6, 2, "no"));
    environment_.delivered = {Index(5), Index(6)};
    open();
    FakeApplication& app = attach(1);
    EXPECT_EQ(driver_->status().state, AppState::behind);
    finish_reads();
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"cancel 2 no", "confirm 3 write 3", "confirm 4 write 4",
                                            "confirm 5 write 5"}));
    EXPECT_EQ(driver_->status().state, AppState::healthy);
}

TEST_F(AttachedTest, PreparesUndecidedWritesAfterReplay) {
    for (uint64_t i = 1; i <= 4; ++i) append(write_at(i));
    environment_.delivered = {Index(3), Index(3)};
    open();
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[3]});
    EXPECT_EQ(app.take_messages(), Strings{});
    finish_reads();
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 1 write 1", "confirm 2 write 2",
                                            "confirm 3 write 3", "prepare 4"}));
}

// A client that continues from the response's index with a watch or a read must not miss the second
// write.
TEST_F(AttachedTest, QueryResponseHasIndexOfQueriedState) {
    append(write_at(1));
    append(write_at(2));
    FakeApplication& app = attach(0);
    decide(2);
    send_applied(app, 1, 0);
    driver_->query(Token(5), Index(1), "how many", 0);
    driver_->flush();
    pb::FromApplication answer, later;
    answer.mutable_answer()->set_id(1);
    later.mutable_applied()->set_index(2);
    driver_->handle_message(app.session, answer);
    // Both messages arrive in the same batch.
    driver_->handle_message(app.session, later);
    driver_->flush();
    EXPECT_EQ(response_indexes_.at(5), Index(1));
    EXPECT_EQ(applied_, Index(2));
}

// The application survived a restart of the daemon, so it has applied entries that the core does
// not yet know to be confirmed.
TEST_F(AttachedTest, ApplicationMayBeAheadOfDecidedIndex) {
    for (uint64_t i = 1; i <= 5; ++i) append(write_at(i));
    environment_.delivered = {Index(2), Index(2)};
    open();
    FakeApplication& app = attach(4);
    EXPECT_EQ(numbers(attached_), (std::vector<uint64_t>{2}));
    prepare({environment_.ledger[2], environment_.ledger[3], environment_.ledger[4]});
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{3, 4}))
        << "the application has already applied these entries";
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 5"}))
        << "the application has all earlier entries";
    decide(4);
    EXPECT_EQ(applied_.value, 4u);
    EXPECT_EQ(app.take_messages(), Strings{}) << "these entries were already delivered";
    decide(5);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 5 write 5"}));
}

// ---- Queries

TEST_F(AttachedTest, QueryWaitsUntilItsIndexIsApplied) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    decide(1);
    driver_->query(Token(5), Index(1), "how many", 0);
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 1 write 1"}));
    send_applied(app, 1, 1);
    EXPECT_EQ(app.take_messages(), (Strings{"query 1 how many"}));
    send_response(app, 1, "three");
    EXPECT_EQ(responses_[5], "three");
}

TEST_F(AttachedTest, QueryIsResentAfterAnOrderlyDetach) {
    FakeApplication& app = attach(0);
    driver_->query(Token(5), Index(), "q", 0);
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"query 1 q"}));
    pb::FromApplication detach;
    detach.mutable_detach();
    send_from(app, detach);
    FakeApplication& after = attach(0, 101);
    EXPECT_EQ(after.take_messages(), (Strings{"query 1 q"}));
    send_response(after, 1, "a");
    EXPECT_EQ(responses_[5], "a");
}

TEST_F(AttachedTest, AbandonedQueryGetsNoResponse) {
    FakeApplication& app = attach(0);
    driver_->query(Token(5), Index(), "q", 0);
    driver_->flush();
    app.take_messages();
    driver_->forget(Token(5));
    send_response(app, 1, "a");
    EXPECT_TRUE(responses_.empty());
    EXPECT_EQ(app.detached, "");
}

TEST_F(AttachedTest, CachesResultsForRetriedRequests) {
    options_.max_results = 2;
    open();
    for (uint64_t i = 1; i <= 5; ++i) append(write_at(i));
    FakeApplication& app = attach(0);
    decide(4);
    send_applied(app, 1, 1, "one");
    send_applied(app, 2, 1, "two");
    send_applied(app, 4, 1, "four");
    for (uint64_t i = 1; i <= 5; ++i) driver_->look_up_result(Token(i), Index(i));
    driver_->flush();
    EXPECT_EQ(responses_[1].substr(0, 6), "error:")
        << "the result of index 1 is no longer retained";
    EXPECT_EQ(responses_[2], "two");
    EXPECT_EQ(responses_[3], "");
    EXPECT_EQ(responses_[4], "four");
    EXPECT_EQ(responses_[5].substr(0, 6), "error:") << "index 5 is not applied yet";
}

// The ledger has a confirmed write at index 1, followed by two cancelled writes.
class CancelledWrites : public AttachedTest {
  protected:
    void SetUp() override {
        AttachedTest::SetUp();
        for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
        append(cancel_at(4, 2, "no"));
        append(cancel_at(5, 3, "no"));
        compaction_point_index = Index(4);
    }
    void tick() { driver_->tick(now_us += 600'000); }
};

TEST_F(CancelledWrites, AreReleasedUpToCompactionPointOnceGapIsDurable) {
    FakeApplication& app = attach(0);
    decide(5);
    send_applied(app, 1, 0);
    tick();
    EXPECT_EQ(requested_gap.upto, Index()) << "the confirmed write is not durable yet";
    send_applied(app, 1, 1);
    tick();
    EXPECT_EQ(requested_gap.after, Index(1));
    EXPECT_EQ(requested_gap.upto, Index(4));
    EXPECT_EQ(driver_->status().durable, Index(1));
    durable_gap = requested_gap;
    EXPECT_EQ(driver_->status().durable, Index(4));
}

TEST_F(CancelledWrites, AreSkippedAfterRestartWithoutSnapshot) {
    durable_gap = {Index(1), Index(4)};
    first_index = Index(4);
    environment_.delivered = {Index(4), Index(5)};
    open();
    EXPECT_EQ(try_attach(store(0), make_process(99)).code(), pb::BAD_CONFIGURATION)
        << "the store lacks the confirmed write";
    FakeApplication& app = attach(1);
    EXPECT_FALSE(driver_->needs_snapshot());
    append(write_at(6));
    decide(6);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 6 write 6"}));
}

TEST_F(AttachedTest, DurableIndexUpdateDoesNotReplaceResult) {
    for (uint64_t i = 1; i <= 2; ++i) append(write_at(i));
    FakeApplication& app = attach(0);
    decide(1);
    send_applied(app, 1, 0, "one");
    send_applied(app, 1, 1);
    decide(2);
    pb::FromApplication first, second;
    first.mutable_applied()->set_index(2);
    first.mutable_applied()->set_durable(1);
    add_result(first).set_data("two");
    second.mutable_applied()->set_index(2);
    second.mutable_applied()->set_durable(2);
    driver_->handle_message(app.session, first);
    driver_->handle_message(app.session, second);
    driver_->flush();
    ASSERT_EQ(results_.size(), 2u);
    EXPECT_EQ(results_[0].result, "one");
    EXPECT_EQ(results_[1].result, "two");
    for (uint64_t i = 1; i <= 2; ++i) driver_->look_up_result(Token(i), Index(i));
    driver_->flush();
    EXPECT_EQ(responses_[1], "one");
    EXPECT_EQ(responses_[2], "two");
    EXPECT_EQ(driver_->status().durable, Index(2));
}

// If a result cannot be sent, for example because it is too long, the client must learn that the
// write is confirmed, and must not receive an empty result.
TEST_F(AttachedTest, UnsendableResultIsReportedAsUnknown) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    decide(1);
    pb::FromApplication applied_message;
    applied_message.mutable_applied()->set_index(1);
    add_result(applied_message).set_is_lost(true);
    driver_->handle_message(app.session, applied_message);
    driver_->flush();
    ASSERT_EQ(results_.size(), 1u);
    EXPECT_TRUE(results_[0].is_lost);
    driver_->look_up_result(Token(1), Index(1));
    driver_->flush();
    EXPECT_EQ(responses_[1].substr(0, 6), "error:");
}

TEST_F(AttachedTest, ResultLostInCrashIsReportedAsUnknown) {
    for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
    FakeApplication& app = attach(0);
    decide(2);
    send_applied(app, 1, 1, "one");
    crash(app);
    reported_upto_ = Index();
    FakeApplication& next = attach(2);
    EXPECT_EQ(reported_upto_, Index(2)) << "requests that wait for index 2 are resumed";
    decide(3);
    send_applied(next, 3, 3, "three");
    for (uint64_t i = 1; i <= 3; ++i) driver_->look_up_result(Token(i), Index(i));
    driver_->flush();
    EXPECT_EQ(responses_[1], "one");
    EXPECT_EQ(responses_[2].substr(0, 6), "error:");
    EXPECT_EQ(responses_[3], "three");
}

TEST_F(AttachedTest, LostResultStaysUnknownAfterEviction) {
    options_.max_results = 1;
    open();
    for (uint64_t i = 1; i <= 4; ++i) append(write_at(i));
    FakeApplication& app = attach(0);
    decide(3);
    send_applied(app, 1, 1, "one");
    crash(app);
    FakeApplication& next = attach(3);
    decide(4);
    send_applied(next, 4, 4, "four");
    driver_->look_up_result(Token(1), Index(2));
    driver_->flush();
    EXPECT_EQ(responses_[1].substr(0, 6), "error:") << "the write had a result, but it was lost";
}

TEST_F(AttachedTest, RefusesOversizedWrite) {
    EXPECT_TRUE(driver_->inspect_write(std::string(options_.max_write_bytes, 'x')));
    EXPECT_FALSE(driver_->inspect_write(std::string(options_.max_write_bytes + 1, 'x')));
}

}  // namespace
}  // namespace assent::test
