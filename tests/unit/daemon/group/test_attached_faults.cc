// Tests attached applications that may not attach, violate the protocol, crash, or are slow or
// hung.
#include "attached_support.h"
#include "common/base/failure.h"
#include "daemon/group/history.h"

namespace assent::test {
namespace {

// ---- Attach checks

TEST_F(AttachedTest, RefusesIncompatibleStores) {
    durable_index = Index(10);
    EXPECT_EQ(try_attach(store(5, {7, 7}), make_process(1)).code(), pb::BAD_CONFIGURATION)
        << "the store belongs to another cluster";
    EXPECT_EQ(try_attach(store(5, {0, 0}), make_process(1)).code(), pb::BAD_CONFIGURATION)
        << "the store has no cluster ID";
    EXPECT_EQ(try_attach(store(11), make_process(1)).code(), pb::BUSY)
        << "the store is ahead of the ledger";
    pb::Attach odd = store(5);
    odd.set_durable(6);
    EXPECT_EQ(try_attach(odd, make_process(1)).code(), pb::BAD_REQUEST);
    first_index = Index(8);
    const pb::AttachReply older = try_attach(store(6), make_process(1));
    EXPECT_EQ(older.code(), pb::BAD_CONFIGURATION)
        << "the store is older than the first ledger entry";
    EXPECT_NE(older.reason().find("copy its store to this node"), std::string::npos)
        << older.reason();
    EXPECT_EQ(try_attach(store(7), make_process(1)).code(), pb::DONE);
    EXPECT_TRUE(driver_->status().lacks_snapshots);
}

// An incompatible store may be the only copy of the group's data, so the advice to start with an
// empty store must state its precondition first.
TEST_F(AttachedTest, EmptyStoreAdviceStatesPreconditionFirst) {
    durable_index = Index(10);
    std::vector<std::string> refusal_reasons = {
        try_attach(store(5, {7, 7}), make_process(1)).reason(),
        try_attach(store(5, {0, 0}), make_process(1)).reason()};
    FakeApplication& app = attach(5);
    driver_->set_diverged("one is not two");
    refusal_reasons.push_back(app.detached);
    refusal_reasons.push_back(try_attach(store(5), make_process(1)).reason());
    for (const std::string& reason : refusal_reasons) {
        const size_t condition =
            reason.find("if an application on another node has the group's data");
        EXPECT_LT(condition, reason.find("start with an empty one")) << reason;
        EXPECT_LT(condition, reason.find("Otherwise, keep the store")) << reason;
        EXPECT_NE(reason.find("Otherwise, keep the store"), std::string::npos) << reason;
    }
}

TEST_F(AttachedTest, NodeWithoutClusterAcceptsOnlyEmptyStore) {
    cluster_id = {};
    EXPECT_EQ(try_attach(store(5), make_process(1)).code(), pb::BUSY);
    FakeApplication& app = attach(0);
    EXPECT_EQ(app.take_messages(), Strings{});
    cluster_id = {1, 2};
    append(write_at(1));
    decide(1);
    EXPECT_EQ(app.take_messages(), (Strings{"joined", "confirm 1 write 1"}));
}

TEST_F(AttachedTest, RefusesSecondApplicationUnlessFirstIsHung) {
    FakeApplication& first = attach(0, 100);
    EXPECT_EQ(try_attach(store(0), make_process(200)).code(), pb::BUSY);
    // This tick sends a Ping.
    driver_->tick(now_us += kHungUs);
    driver_->tick(now_us += kHungUs);
    EXPECT_EQ(driver_->status().state, AppState::hung);
    EXPECT_FALSE(healthy_);
    FakeApplication& second = attach(0, 200);
    EXPECT_EQ(first.detach_code, pb::OTHER_ERROR);
    EXPECT_TRUE(healthy_);
    append(write_at(1));
    decide(1);
    EXPECT_EQ(second.take_messages(), (Strings{"confirm 1 write 1"}));
    EXPECT_EQ(first.take_messages(), Strings{});
    // A late message from the replaced session is ignored.
    send_applied(first, 1, 1);
    EXPECT_EQ(applied_.value, 0u);
}

TEST_F(AttachedTest, SameProcessMayReplaceItsSession) {
    FakeApplication& first = attach(0, 100);
    attach(0, 100);
    EXPECT_NE(first.detached, "");
}

// ---- Invalid responses

TEST_F(AttachedTest, IgnoresDuplicateResponses) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    accept(app, 1);
    accept(app, 1);
    reject(app, 1, "changed my mind");
    EXPECT_EQ(accepted_.size(), 1u);
    EXPECT_TRUE(rejected_.empty()) << "an acceptance cannot be revoked";
    decide(1);
    send_applied(app, 1, 1, "first");
    send_applied(app, 1, 1, "second");
    send_applied(app, 0, 0);
    EXPECT_EQ(applied_.value, 1u);
    ASSERT_EQ(results_.size(), 1u);
    EXPECT_EQ(results_[0].result, "first");
    // This entry has already been decided.
    accept(app, 1);
    EXPECT_EQ(app.detached, "");
}

TEST_F(AttachedTest, AcceptOverridesEarlierReject) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    reject(app, 1, "no");
    accept(app, 1);
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{1}));
}

TEST_F(AttachedTest, DisconnectsOnProtocolViolation) {
    append(write_at(1));
    append(write_at(2));
    struct Case {
        const char* description;
        std::function<void(FakeApplication&)> violate_protocol;
    };
    const std::vector<Case> cases = {
        {"never asked", [this](FakeApplication& app) { accept(app, 9, 77); }},
        {"ask 0", [this](FakeApplication& app) { accept(app, 1, 1'000'000); }},
        {"another index", [this](FakeApplication& app) { accept(app, 2, app.prepare_ids[1]); }},
        {"applied too much", [this](FakeApplication& app) { send_applied(app, 1, 0); }},
        {"durable above applied", [this](FakeApplication& app) { send_applied(app, 0, 1); }},
        {"a query that was not made", [this](FakeApplication& app) { send_response(app, 1, "x"); }},
        {"a ping that was not sent", [this](FakeApplication& app) { pong(app, 5); }},
        {"nothing", [this](FakeApplication& app) { send_from(app, {}); }},
    };
    for (const Case& c : cases) {
        FakeApplication& app = attach(0, 300);
        prepare({environment_.ledger[0]});
        app.take_messages();
        c.violate_protocol(app);
        EXPECT_EQ(app.detach_code, pb::BAD_REQUEST) << c.description;
        EXPECT_NE(app.detached, "") << c.description;
        EXPECT_EQ(driver_->status().state, AppState::absent) << c.description;
    }
    EXPECT_TRUE(accepted_.empty());
    // The pending work is sent again in the next session.
    FakeApplication& app = attach(0, 301);
    prepare({environment_.ledger[0]});
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 1"}));
}

// ---- Crashes

TEST_F(AttachedTest, RejectsWriteAfterThreeCrashes) {
    for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
    for (int incarnation = 1; incarnation <= 3; ++incarnation) {
        EXPECT_TRUE(rejected_.empty());
        FakeApplication& app = attach(0, 100 + incarnation);
        prepare(environment_.ledger);
        const Strings prepare_requests = app.take_messages();
        if (incarnation == 1) {
            EXPECT_EQ(prepare_requests, (Strings{"prepare 1", "prepare 2", "prepare 3"}));
            accept(app, 1);
        } else {
            EXPECT_EQ(prepare_requests, (Strings{"prepare 1"}))
                << "writes are prepared one at a time to isolate the crash";
            accept(app, 1);
            EXPECT_EQ(app.take_messages(), (Strings{"prepare 2"}));
        }
        crash(app);
    }
    FakeApplication& app = attach(0, 104);
    prepare(environment_.ledger);
    ASSERT_EQ(rejected_.size(), 1u);
    EXPECT_EQ(rejected_[0].index.value, 2u);
    EXPECT_NE(rejected_[0].reason.find("crashed 3 times"), std::string::npos);
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 1"}));
    accept(app, 1);
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 3"}));
    EXPECT_NE(driver_->status().reason.find("index 2"), std::string::npos);
}

TEST_F(AttachedTest, CrashOnConfirmedWriteDoesNotRejectIt) {
    append(write_at(1));
    append(write_at(2));
    decide(1);
    for (int incarnation = 1; incarnation <= 4; ++incarnation) {
        FakeApplication& app = attach(0, 100 + incarnation);
        prepare({environment_.ledger[1]});
        const Strings got = app.take_messages();
        ASSERT_FALSE(got.empty());
        EXPECT_EQ(got[0], "confirm 1 write 1");
        crash(app);
    }
    EXPECT_TRUE(rejected_.empty());
    EXPECT_NE(driver_->status().reason.find(
                  "crashed 3 times while processing the confirmed write at index 1"),
              std::string::npos);
}

TEST_F(AttachedTest, DetachDoesNotCountAsCrash) {
    append(write_at(1));
    for (int incarnation = 1; incarnation <= 4; ++incarnation) {
        FakeApplication& app = attach(0, 100 + incarnation);
        prepare({environment_.ledger[0]});
        app.take_messages();
        pb::FromApplication m;
        m.mutable_detach()->set_reason("maintenance");
        send_from(app, m);
    }
    EXPECT_TRUE(rejected_.empty());
}

TEST_F(AttachedTest, AcceptBeforeCrashRemainsValid) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    driver_->handle_message(app.session, make_accept(app, 1));
    driver_->handle_session_closed(app.session);
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{1}));
}

// ---- Health

TEST_F(AttachedTest, ReportsSlowApplication) {
    append(write_at(1));
    FakeApplication& app = attach(0);
    prepare({environment_.ledger[0]});
    app.take_messages();
    for (int i = 0; i < 8; ++i) {
        driver_->tick(now_us += kHungUs / 4);
        for (const pb::ToApplication& m : std::exchange(app.messages, {})) {
            if (m.has_ping()) pong(app, m.ping().id());
        }
    }
    EXPECT_EQ(driver_->status().state, AppState::slow);
    EXPECT_FALSE(healthy_);
    accept(app, 1);
    driver_->tick(now_us += 1);
    EXPECT_TRUE(healthy_);
    EXPECT_EQ(driver_->status().state, AppState::healthy);
    driver_->tick(now_us += kHungUs / 4);
    EXPECT_TRUE(healthy_) << "an accepted write is not pending work";
}

class AttachedStepTest : public AttachedTest {
  protected:
    struct Page : ports::ProgressPage {
        explicit Page(const ports::ApplicationStep& current) : step(current) {}
        ports::ApplicationStep read() const override { return step; }
        const ports::ApplicationStep& step;
    };
    std::unique_ptr<ports::ProgressPage> share_progress_page(uint64_t) override {
        return std::make_unique<Page>(step_);
    }

    ports::ApplicationStep step_{{Index(1), 1}};
};

TEST_F(AttachedStepTest, LongStepIsHealthyOnlyWhileItIsRenamed) {
    pb::Attach request = store(0);
    request.set_progress_page(true);
    attach(request);
    append(write_at(1));
    decide(1);
    for (int keys = 0; keys < 20; ++keys) {
        step_.name = std::to_string(keys);
        driver_->tick(now_us += kHungUs / 4);
        EXPECT_TRUE(healthy_);
    }
    driver_->tick(now_us += kHungUs);
    EXPECT_EQ(driver_->status().state, AppState::hung);
}

TEST_F(AttachedStepTest, BacklogThrottlesWritesAndIsNotAHang) {
    pb::Attach request = store(0);
    request.set_progress_page(true);
    attach(request);
    for (uint64_t index = 1; index <= 3; ++index) append(write_at(index));
    decide(3);
    EXPECT_EQ(driver_->inspect_write("")->work, 0u);
    for (uint32_t step = 0; step < 12; ++step) {
        step_.position = {Index(1 + step / 4), 1 + step % 4};
        driver_->tick(now_us += kHungUs / 4);
        EXPECT_TRUE(healthy_);
    }
    EXPECT_GT(driver_->inspect_write("")->work, 0u);
    for (step_ = {}; step_.query < 20; ++step_.query) {
        driver_->tick(now_us += kHungUs / 4);
        EXPECT_TRUE(healthy_);
    }
    EXPECT_EQ(driver_->inspect_write("")->work, 0u);
}

TEST_F(AttachedTest, ReportsIdleApplicationAsHungWithoutPong) {
    FakeApplication& app = attach(0);
    driver_->tick(now_us += kHungUs);
    driver_->tick(now_us += kHungUs);
    EXPECT_EQ(driver_->status().state, AppState::hung);
    EXPECT_FALSE(healthy_);
    pong(app, 1);
    driver_->tick(now_us += 1);
    EXPECT_TRUE(healthy_);
}

// The application batches its reports, so the first unapplied write is not necessarily the cause.
TEST_F(AttachedTest, RepeatedCrashesIdentifyTheConfirmedWrite) {
    for (uint64_t index = 1; index <= 4; ++index) append(write_at(index));
    decide(4);
    for (const pid_t pid : {101, 102}) {
        FakeApplication& app = attach(0, pid);
        EXPECT_EQ(app.take_messages().size(), 4u);
        crash(app);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, "the confirmed writes at indexes 1 to 4",
                            driver_->status().reason);
    }
    FakeApplication& app = attach(0, 103);
    for (uint64_t index = 1; index <= 3; ++index) {
        EXPECT_EQ(app.take_messages(), Strings{fmt::format("confirm {0} write {0}", index)});
        if (index < 3) send_applied(app, index, 0);
    }
    crash(app);
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "confirmed write at index 3",
                        driver_->status().reason);

    FakeApplication& next = attach(0, 104);
    EXPECT_EQ(next.take_messages(), (Strings{"confirm 1 write 1", "confirm 2 write 2"}));
    send_applied(next, 2, 0);
    EXPECT_EQ(next.take_messages(), Strings{"confirm 3 write 3"});
}

TEST_F(AttachedTest, SkippedWriteIsWithheldAndThenDeliveredAsCancelled) {
    for (uint64_t index = 1; index <= 3; ++index) append(write_at(index));
    decide(3);
    withheld_index = Index(2);
    FakeApplication& app = attach(0);
    EXPECT_EQ(app.take_messages(), Strings{"confirm 1 write 1"});
    add_skip_entry(4, 2);
    withheld_index = Index();
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"joined", "cancel 2 an operator has skipped this write",
                                            "confirm 3 write 3"}));
}

TEST_F(AttachedTest, WriteCountsAsPossiblyAppliedUntilTheStoreProvesOtherwise) {
    const auto state = [this] { return driver_->report_write_progress(Index(1)).state(); };
    append(write_at(1));
    EXPECT_EQ(state(), pb::WriteProgress::POSSIBLY_APPLIED) << "the daemon has just started";
    FakeApplication& app = attach(0);
    EXPECT_EQ(state(), pb::WriteProgress::NOT_APPLIED);
    decide(1);
    EXPECT_EQ(state(), pb::WriteProgress::IN_PROGRESS);
    send_applied(app, 1, 0);
    EXPECT_EQ(state(), pb::WriteProgress::APPLIED);
    crash(app);
    EXPECT_EQ(state(), pb::WriteProgress::POSSIBLY_APPLIED);
}

TEST_F(AttachedTest, SkipDiscardsTheStateAndTheResultsThatFollowTheWrite) {
    FakeApplication& app = attach(0);
    for (uint64_t index = 1; index <= 2; ++index) append(write_at(index));
    decide(2);
    send_applied(app, 2, 0, "two");
    add_skip_entry(3, 1);
    driver_->track_skip_entries();
    EXPECT_EQ(invalid_from, Index(1));
    driver_->look_up_result(Token(1), Index(2));
    driver_->flush();
    EXPECT_TRUE(responses_[1].starts_with("error:")) << responses_[1];
}

TEST_F(AttachedTest, LostSkipEntryInvalidatesTheStateThatObeyedIt) {
    FakeApplication& app = attach(0);
    for (uint64_t index = 1; index <= 2; ++index) append(write_at(index));
    add_skip_entry(3, 1);
    driver_->track_skip_entries();
    decide(2);
    send_applied(app, 2, 0);
    EXPECT_EQ(invalid_from, Index());
    all_directives.clear();
    driver_->track_skip_entries();
    EXPECT_EQ(invalid_from, Index(1));
}

TEST_F(AttachedTest, SkipEntryIsNotWrittenUnlessTheInvalidationIsDurable) {
    can_record_invalid_from = false;
    add_skip_entry(3, 1);
    EXPECT_THROW(driver_->track_skip_entries(), Failure);
}

TEST_F(AttachedTest, CompactedLedgerAllowsAReplayOnlyFromAKnownStore) {
    const auto can_replay = [this] {
        return driver_->report_write_progress(Index(9)).can_replay();
    };
    EXPECT_TRUE(can_replay());
    first_index = Index(5);
    EXPECT_FALSE(can_replay());
    crash(attach(6));
    EXPECT_TRUE(can_replay());
    driver_->handle_undone_entries(Index(6));
    EXPECT_FALSE(can_replay());
}

TEST_F(AttachedTest, SnapshotMustObeyExactlyTheSkipEntriesOfTheLedger) {
    const pb::HistoryPoint earlier = make_snapshot_point(*this, Index(1));
    const pb::HistoryPoint with_write = make_snapshot_point(*this, Index(2));
    add_skip_entry(4, 2);
    const pb::HistoryPoint without_write = make_snapshot_point(*this, Index(2));
    EXPECT_TRUE(has_same_skips(*this, earlier));
    EXPECT_FALSE(has_same_skips(*this, with_write));
    EXPECT_TRUE(has_same_skips(*this, without_write));
    all_directives.clear();
    EXPECT_FALSE(has_same_skips(*this, without_write));
}

TEST_F(AttachedTest, QueryThatWasRunningDuringACrashIsNotRepeated) {
    FakeApplication& app = attach(0);
    driver_->query(Token(7), Index(), "running", 0);
    driver_->tick(now_us += kHungUs);
    driver_->flush();
    now_us += kHungUs / 2;
    driver_->query(Token(8), Index(), "waiting", 0);
    driver_->flush();
    EXPECT_TRUE(driver_->is_running_query(Token(7)));
    EXPECT_FALSE(driver_->is_running_query(Token(8))) << "the application has not answered a Ping";
    crash(app);
    EXPECT_EQ(responses_, (std::map<uint64_t, std::string>{{7, "interrupted"}}));
    EXPECT_EQ(attach(0, 101).take_messages(), Strings{"query 1 waiting"});
}

// A restarted application can receive the watch before assentd considers it healthy.
TEST(QueryTable, WatchThatWasRunningDuringACrashStaysOnThisNode) {
    attached::QueryTable queries;
    const Token token(7);
    queries.add(token, Index(), "watch");
    attached::QueryTable::PendingQuery& watch = queries.active().at(token);
    watch.is_watch = watch.is_sent = true;
    watch.id = 1;
    EXPECT_FALSE(queries.is_running(token, 0));
    queries.interrupt_running(watch.id);
    queries.requeue_sent(nullptr);
    EXPECT_TRUE(queries.is_running(token, std::nullopt));
    watch.is_sent = true;
    EXPECT_TRUE(queries.is_running(token, 0)) << "the application has not started the watch yet";
}

TEST_F(AttachedTest, StateIsValidAndQueriedOnlyAfterTheReplay) {
    for (uint64_t index = 1; index <= 3; ++index) append(write_at(index));
    decide(2);
    FakeApplication& app = attach(0);
    driver_->query(Token(7), Index(), "local", 0);
    decide(3);
    send_applied(app, 1, 0);
    EXPECT_EQ(app.take_messages().size(), 3u);
    EXPECT_EQ(app.is_valid, std::nullopt);
    send_applied(app, 2, 0);
    EXPECT_EQ(app.take_messages(), Strings{"query 1 local"});
    EXPECT_EQ(app.is_valid, true);
}

TEST_F(AttachedTest, StateIsInvalidUntilANewLedgerHasCaughtUp) {
    for (uint64_t index = 1; index <= 2; ++index) append(write_at(index));
    driver_->begin_catch_up();
    FakeApplication& app = attach(0);
    decide(1);
    send_applied(app, 1, 1);
    decide(2);
    driver_->finish_catch_up();
    driver_->flush();
    EXPECT_EQ(app.is_valid, false);
    send_applied(app, 2, 2);
    EXPECT_EQ(app.is_valid, true);
}

TEST_F(AttachedTest, StoreFromAnAbandonedHistoryIsReportedAsInvalid) {
    append(write_at(1));
    decide(1);
    pb::Attach message = store(1);
    message.set_snapshots(true);
    FakeApplication& app = attach(message);
    EXPECT_EQ(app.is_valid, true);
    driver_->handle_undone_entries(Index(1));
    EXPECT_EQ(app.is_valid, false);
    EXPECT_EQ(attach(message).is_valid, false);
}

TEST_F(AttachedTest, ConfirmNamesItsHistoryWhenThatChanges) {
    for (const uint64_t index : {1, 4}) {
        auto config = std::make_shared<Entry>(*other_at(index, EntryKind::config));
        config->config = std::make_shared<Config>(Config{{index, 2}, {}, {}, {}});
        all_configs.push_back(config);
        append(config);
        append(write_at(index + 1));
        append(write_at(index + 2));
    }
    decide(6);
    std::vector<uint64_t> histories;
    for (const pb::ToApplication& message : attach(0).messages) {
        if (message.has_confirm()) histories.push_back(message.confirm().history_high());
    }
    EXPECT_EQ(histories, (std::vector<uint64_t>{1, 0, 4, 0}));
}

}  // namespace
}  // namespace assent::test
