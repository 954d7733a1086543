// Tests snapshot transfers between a client and an attached application.
#include "attached_support.h"

namespace assent::test {
namespace {

class AttachedSnapshotTest : public AttachedTest {
  protected:
    static constexpr uint64_t kClient = 50;
    Snapshots::Client client_{kClient, 7, 1'000'000'000, nullptr};

    void SetUp() override {
        AttachedTest::SetUp();
        for (uint64_t i = 1; i <= 4; ++i) append(write_at(i));
    }
    static pb::Attach understands(uint64_t applied) {
        pb::Attach a = store(applied);
        a.set_snapshots(true);
        return a;
    }
    void start_with_void_store() {
        options_.invalid_from = Index(1);
        open();
    }
    FakeApplication& attached_and_applied(uint64_t upto) {
        FakeApplication& app = attach(understands(0));
        decide(upto);
        send_applied(app, upto, upto);
        app.take_messages();
        return app;
    }
    void chunk(const FakeApplication& app, uint64_t id, uint64_t offset, const std::string& data) {
        pb::FromApplication m;
        m.mutable_snapshot_chunk()->set_id(id);
        m.mutable_snapshot_chunk()->set_offset(offset);
        m.mutable_snapshot_chunk()->set_data(data);
        send_from(app, m);
    }
    void end(const FakeApplication& app, uint64_t id, uint64_t index, uint64_t bytes,
             pb::Code code = pb::DONE) {
        pb::FromApplication m;
        m.mutable_snapshot_end()->set_id(id);
        m.mutable_snapshot_end()->set_code(code);
        m.mutable_snapshot_end()->set_index(index);
        m.mutable_snapshot_end()->set_bytes(bytes);
        send_from(app, m);
    }
    void loaded(const FakeApplication& app, uint64_t id, pb::Code code = pb::DONE) {
        pb::FromApplication m;
        m.mutable_snapshot_loaded()->set_id(id);
        m.mutable_snapshot_loaded()->set_code(code);
        send_from(app, m);
    }
    void send_chunk(uint64_t offset, const std::string& data) {
        pb::ClientFrame f;
        f.mutable_snapshot_chunk()->set_id(7);
        f.mutable_snapshot_chunk()->set_offset(offset);
        f.mutable_snapshot_chunk()->set_data(data);
        driver_->snapshots().handle_client_frame(kClient, f);
        driver_->flush();
    }
    void restore(uint64_t index, uint64_t bytes, const ClusterId& cluster = {1, 2}) {
        driver_->restore_snapshot(client_, {Index(index), bytes, cluster});
        driver_->flush();
    }
    pb::Code code() const { return replies_.empty() ? pb::DONE : replies_.back().code(); }
};

TEST_F(AttachedSnapshotTest, SaveStreamsChunksToClient) {
    FakeApplication& app = attached_and_applied(3);
    driver_->save_snapshot(client_);
    EXPECT_EQ(app.take_messages(), (Strings{"save 1"}));
    chunk(app, 1, 0, "abc");
    chunk(app, 1, 3, "de");
    ASSERT_EQ(to_client_.size(), 2u);
    EXPECT_EQ(to_client_[1].snapshot_chunk().data(), "de");
    EXPECT_EQ(to_client_[1].snapshot_chunk().id(), 7u)
        << "the chunk carries the client's request ID";
    pb::ClientFrame taken;
    taken.mutable_snapshot_ack()->set_id(7);
    taken.mutable_snapshot_ack()->set_bytes(5);
    driver_->snapshots().handle_client_frame(kClient, taken);
    EXPECT_EQ(app.take_messages(), (Strings{"taken 5"}));
    EXPECT_TRUE(replies_.empty());
    end(app, 1, 3, 5);
    ASSERT_EQ(replies_.size(), 1u);
    EXPECT_EQ(code(), pb::DONE);
    EXPECT_EQ(replies_[0].index(), 3u);
}

// The restored state may be older than the index that a query requires.
TEST_F(AttachedSnapshotTest, QueryIsResentAfterLoad) {
    FakeApplication& app = attached_and_applied(3);
    driver_->query(Token(5), Index(3), "how many", 0);
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"query 1 how many"}));
    restore(1, 2);
    send_chunk(0, "ab");
    loaded(app, 1);
    send_response(app, 1, "those of the older state");
    EXPECT_TRUE(responses_.empty());
    app.take_messages();
    send_applied(app, 3, 3);
    EXPECT_EQ(app.take_messages(), (Strings{"query 2 how many"}));
    send_response(app, 2, "three");
    EXPECT_EQ(responses_[5], "three");
}

// Compaction had already started when the restore was requested.
TEST_F(AttachedSnapshotTest, RestoreFailsIfFollowingEntriesWereCompacted) {
    FakeApplication& app = attached_and_applied(3);
    driver_->restore_snapshot(client_, {Index(1), 5, {1, 2}});
    EXPECT_EQ(driver_->status().durable, Index(1));
    first_index = Index(3);
    driver_->flush();
    EXPECT_EQ(released, Index(1)) << "the ledger must keep its remaining entries";
    EXPECT_EQ(code(), pb::BUSY);
    decide(4);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 4 write 4"}));
}

TEST_F(AttachedSnapshotTest, SaveIsAbortedWhenClientDisconnects) {
    FakeApplication& app = attached_and_applied(3);
    driver_->save_snapshot(client_);
    driver_->save_snapshot({kClient + 1, 1, 1'000'000'000, nullptr});
    EXPECT_EQ(code(), pb::BUSY) << "only one transfer may run at a time";
    driver_->snapshots().handle_client_closed(kClient);
    EXPECT_EQ(app.take_messages(), (Strings{"save 1", "abort"}));
    chunk(app, 1, 0, "late");
    EXPECT_EQ(app.detached, "");
    EXPECT_TRUE(to_client_.empty());
    driver_->save_snapshot({kClient + 1, 1, 1'000'000'000, nullptr});
    crash(app);
    EXPECT_EQ(code(), pb::OTHER_ERROR);
    driver_->save_snapshot(client_);
    EXPECT_EQ(code(), pb::BUSY) << "the client has disconnected";
}

TEST_F(AttachedSnapshotTest, ExceedingWindowIsProtocolViolation) {
    FakeApplication& app = attached_and_applied(3);
    driver_->save_snapshot(client_);
    const std::string piece(Snapshots::kChunkBytes, 'x');
    for (uint64_t n = 0; n < 4; ++n) chunk(app, 1, n * piece.size(), piece);
    EXPECT_EQ(app.detached, "");
    chunk(app, 1, 4 * piece.size(), "x");
    EXPECT_EQ(app.detach_code, pb::BAD_REQUEST);
    EXPECT_EQ(code(), pb::OTHER_ERROR);
}

TEST_F(AttachedSnapshotTest, InconsistentSnapshotEndIsProtocolViolation) {
    FakeApplication& app = attached_and_applied(3);
    durable_index = Index(3);
    driver_->save_snapshot(client_);
    end(app, 1, 4, 0);
    EXPECT_EQ(app.detach_code, pb::BAD_REQUEST) << "index 4 was not delivered";
    EXPECT_EQ(code(), pb::OTHER_ERROR);
}

// The previous incarnation of the daemon delivered index 4, and the application applied it after it
// had attached again.
TEST_F(AttachedSnapshotTest, SaveBeyondKnownConfirmedIndexIsBusy) {
    FakeApplication& app = attached_and_applied(3);
    durable_index = Index(4);
    driver_->save_snapshot(client_);
    end(app, 1, 4, 0);
    EXPECT_EQ(app.detached, "");
    EXPECT_EQ(code(), pb::BUSY);
}

TEST_F(AttachedSnapshotTest, DeliveryContinuesAfterRestoredIndex) {
    FakeApplication& app = attached_and_applied(3);
    restore(1, 5);
    EXPECT_EQ(app.take_messages(), (Strings{"load 1"}));
    ASSERT_EQ(to_client_.size(), 1u);
    EXPECT_TRUE(to_client_[0].has_snapshot_ack()) << "the client may start sending";
    decide(4);
    EXPECT_EQ(app.take_messages(), Strings{}) << "no entry is delivered during the load";
    EXPECT_EQ(driver_->status().state, AppState::loading);
    send_chunk(0, "abc");
    send_chunk(3, "de");
    EXPECT_EQ(app.take_messages(), (Strings{"chunk abc", "chunk de", "end 0"}));
    loaded(app, 1);
    EXPECT_EQ(code(), pb::DONE);
    ASSERT_EQ(replies_.size(), 1u);
    EXPECT_EQ(numbers(attached_), (std::vector<uint64_t>{0, 1}))
        << "the application is announced to the core again";
    EXPECT_EQ(app.take_messages(),
              (Strings{"confirm 2 write 2", "confirm 3 write 3", "confirm 4 write 4"}));
    send_applied(app, 4, 4);
    EXPECT_EQ(applied_.value, 4u);
}

TEST_F(AttachedSnapshotTest, RestoreWaitsForPendingWrites) {
    FakeApplication& app = attach(understands(0));
    decide(2);
    prepare({environment_.ledger[2]});
    app.take_messages();
    const uint64_t old = app.prepare_ids[3];
    restore(1, 0);
    EXPECT_EQ(app.take_messages(), (Strings{"withdraw 3"}))
        << "a confirmed write is still unapplied";
    accept(app, 3, old);
    EXPECT_TRUE(accepted_.empty());
    send_applied(app, 2, 2);
    EXPECT_EQ(app.take_messages(), (Strings{"load 1", "end 0"}));
    loaded(app, 1);
    prepare({environment_.ledger[2]});
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 2 write 2", "prepare 3"}));
    accept(app, 3, old);
    EXPECT_TRUE(accepted_.empty()) << "a response to the withdrawn request is ignored";
    accept(app, 3);
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{3}));
}

TEST_F(AttachedSnapshotTest, RestoreIsAbortedWhenClientDisconnects) {
    FakeApplication& app = attached_and_applied(3);
    restore(1, 5);
    send_chunk(0, "abc");
    driver_->snapshots().handle_client_closed(kClient);
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"load 1", "chunk abc", "end 1"}));
    decide(4);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 4 write 4"}))
        << "the application's state is unchanged";
}

// Regression test: prepare requests were withdrawn for the load and never repeated, so the node
// stopped accepting writes.
TEST_F(AttachedSnapshotTest, AbortedRestoreRepeatsWithdrawnPrepares) {
    FakeApplication& app = attached_and_applied(3);
    prepare({write_at(6)});
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 6"}));
    restore(1, 5);
    const size_t attach_count = attached_.size();
    driver_->snapshots().handle_client_closed(kClient);
    driver_->flush();
    EXPECT_EQ(attached_.size(), attach_count + 1) << "the core repeats all prepare requests";
    app.take_messages();
    prepare({write_at(6)});
    EXPECT_EQ(app.take_messages(), (Strings{"prepare 6"}));
    accept(app, 6);
    EXPECT_EQ(numbers(accepted_), (std::vector<uint64_t>{6}));
}

TEST_F(AttachedSnapshotTest, TransferFailsWhenApplicationDisconnects) {
    FakeApplication& app = attached_and_applied(3);
    restore(1, 5);
    send_chunk(0, "abc");
    crash(app);
    EXPECT_EQ(code(), pb::BUSY) << "the client must retry";
    FakeApplication& restarted = attach(understands(3), 101);
    decide(4);
    EXPECT_EQ(restarted.take_messages(), (Strings{"confirm 4 write 4"}));
}

TEST_F(AttachedSnapshotTest, ReportsLoadFailure) {
    FakeApplication& app = attached_and_applied(3);
    restore(1, 3);
    send_chunk(0, "abc");
    loaded(app, 1, pb::OTHER_ERROR);
    EXPECT_EQ(code(), pb::OTHER_ERROR);
    EXPECT_EQ(app.detach_code, pb::BUSY) << "the application must attach again to report its state";
}

TEST_F(AttachedSnapshotTest, PrematureLoadedIsProtocolViolation) {
    FakeApplication& app = attached_and_applied(3);
    restore(1, 5);
    loaded(app, 1);
    EXPECT_EQ(app.detach_code, pb::BAD_REQUEST);
    EXPECT_EQ(code(), pb::BUSY);
}

TEST_F(AttachedSnapshotTest, RefusesInvalidChunks) {
    FakeApplication& app = attached_and_applied(3);
    restore(1, 5);
    send_chunk(1, "abc");
    EXPECT_EQ(code(), pb::BAD_REQUEST);
    EXPECT_EQ(app.take_messages(), (Strings{"load 1", "end 1"}));
    restore(1, 5);
    send_chunk(0, "abcdef");
    EXPECT_EQ(code(), pb::BAD_REQUEST);
}

TEST_F(AttachedSnapshotTest, RefusesChunksOutsideWindow) {
    FakeApplication& app = attached_and_applied(3);
    const uint64_t window = Snapshots::kWindowBytes;
    restore(1, 2 * window);
    send_chunk(0, std::string(window, 'x'));
    pb::FromApplication taken;
    taken.mutable_snapshot_ack()->set_id(1);
    taken.mutable_snapshot_ack()->set_bytes(100);
    send_from(app, taken);
    EXPECT_EQ(to_client_.back().snapshot_ack().bytes(), 100u);
    send_chunk(window, std::string(100, 'x'));
    EXPECT_TRUE(replies_.empty());
    send_chunk(window + 100, "x");
    EXPECT_EQ(code(), pb::BAD_REQUEST);
}

// An application that has received the complete snapshot loads it even without a client.
TEST_F(AttachedSnapshotTest, LoadContinuesWhenClientDisconnectsAfterLastChunk) {
    FakeApplication& app = attached_and_applied(3);
    restore(2, 3);
    send_chunk(0, "abc");
    driver_->snapshots().handle_client_closed(kClient);
    driver_->flush();
    EXPECT_EQ(app.take_messages(), (Strings{"load 2", "chunk abc", "end 0"}));
    EXPECT_EQ(driver_->status().state, AppState::loading);
    loaded(app, 1);
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 3 write 3"}));
    EXPECT_TRUE(replies_.empty());
}

TEST_F(AttachedSnapshotTest, RefusesIncompatibleSnapshot) {
    attached_and_applied(3);
    restore(1, 5, {3, 4});
    EXPECT_EQ(code(), pb::BAD_CONFIGURATION);
    durable_index = Index(3);
    restore(4, 5);
    EXPECT_EQ(code(), pb::BUSY);
    first_index = Index(3);
    restore(1, 5);
    EXPECT_EQ(code(), pb::BAD_CONFIGURATION);
    EXPECT_EQ(replies_.size(), 3u);
}

TEST_F(AttachedSnapshotTest, TransferTimesOut) {
    decide(3);
    restore(1, 5);
    EXPECT_TRUE(replies_.empty()) << "the restore waits for an application";
    driver_->tick(client_.deadline_us);
    EXPECT_EQ(code(), pb::TIMED_OUT);
    FakeApplication& app = attach(understands(3));
    EXPECT_EQ(app.take_messages(), Strings{});
    driver_->save_snapshot(client_);
    driver_->tick(client_.deadline_us);
    EXPECT_EQ(app.take_messages(), (Strings{"save 1", "abort"}));
    EXPECT_EQ(code(), pb::TIMED_OUT);
}

TEST_F(AttachedSnapshotTest, DivergedApplicationMayAttachForRestore) {
    FakeApplication& app = attached_and_applied(3);
    driver_->set_diverged("two is not three");
    EXPECT_EQ(app.detach_code, pb::BAD_CONFIGURATION);
    EXPECT_EQ(try_attach(understands(3), make_process(101)).code(), pb::BAD_CONFIGURATION);
    restore(1, 3);
    attached_.clear();
    FakeApplication& restarted = attach(understands(3), 102);
    EXPECT_EQ(restarted.take_messages(), (Strings{"load 1"}));
    EXPECT_TRUE(attached_.empty());
    EXPECT_FALSE(healthy_);
    send_chunk(0, "abc");
    loaded(restarted, 1);
    EXPECT_EQ(numbers(attached_), (std::vector<uint64_t>{1}));
    EXPECT_EQ(restarted.take_messages(),
              (Strings{"chunk abc", "end 0", "confirm 2 write 2", "confirm 3 write 3"}));
    EXPECT_NE(driver_->status().state, AppState::diverged);
}

// This node's data was quarantined, so the store belongs to another history regardless of its
// index.
TEST_F(AttachedSnapshotTest, InvalidStoreIsReplaced) {
    start_with_void_store();
    decide(3);
    pb::Attach cannot = understands(3);
    cannot.set_snapshots(false);
    EXPECT_EQ(try_attach(cannot, make_process(100)).code(), pb::BAD_CONFIGURATION);
    FakeApplication& app = attach(understands(900), 101);
    EXPECT_EQ(app.take_messages(), Strings{}) << "an invalid store receives no entries";
    EXPECT_TRUE(driver_->needs_snapshot()) << "the store needs a snapshot from another node";
    EXPECT_FALSE(healthy_);
    // The application finishes a write that was pending in the old store.
    send_applied(app, 901, 901);
    EXPECT_EQ(app.detach_code, pb::DONE);
    EXPECT_EQ(reported_upto_, Index());
    restore(1, 3);
    EXPECT_EQ(app.take_messages(), (Strings{"load 1"}));
    send_chunk(0, "abc");
    loaded(app, 1);
    EXPECT_EQ(app.take_messages(),
              (Strings{"chunk abc", "end 0", "confirm 2 write 2", "confirm 3 write 3"}));
    EXPECT_FALSE(driver_->needs_snapshot());
}

// The node was restored from a backup, and its ledger does not show that the application has
// applied index 3.
TEST_F(AttachedSnapshotTest, StoreWithTruncatedEntryIsReplaced) {
    for (const bool attached : {true, false}) {
        durable_index = Index(3);
        open();
        if (attached) attach(understands(3), 200);
        driver_->handle_undone_entries(Index(4));
        EXPECT_EQ(invalid_from, Index()) << "this is an ordinary truncation";
        driver_->handle_undone_entries(Index(3));
        EXPECT_EQ(invalid_from, Index(3)) << "a restart in between changes nothing";
        FakeApplication& app = attach(understands(3), 201 + attached);
        EXPECT_TRUE(driver_->needs_snapshot());
        crash(app);
        attach(understands(2), 203 + attached);
        EXPECT_FALSE(driver_->needs_snapshot())
            << "this store has only entries that the ledger still has";
        EXPECT_EQ(invalid_from, Index());
    }
}

// The ledger was restored with two entries, and has grown since. The store was not restored.
TEST_F(AttachedSnapshotTest, ReplacesStoreWithEntriesThatTheLedgerNeverDelivered) {
    durable_index = Index(2);
    open();
    durable_index = Index(3);
    decide(3);
    pb::Attach without_snapshots = understands(3);
    without_snapshots.set_snapshots(false);
    EXPECT_EQ(try_attach(without_snapshots, make_process(100)).code(), pb::BAD_CONFIGURATION);
    EXPECT_EQ(invalid_from, Index(3));
    FakeApplication& newer = attach(understands(3), 101);
    EXPECT_TRUE(driver_->needs_snapshot());
    crash(newer);
    FakeApplication& restored = attach(understands(2), 102);
    EXPECT_EQ(restored.take_messages(), Strings{"confirm 3 write 3"});
    crash(restored);
    attach(understands(3), 103);
    EXPECT_FALSE(driver_->needs_snapshot());
    EXPECT_EQ(invalid_from, Index());
}

TEST_F(AttachedSnapshotTest, RemembersStoreAheadOfTheHistoryAcrossRestarts) {
    durable_index = Index(2);
    open();
    EXPECT_EQ(try_attach(understands(5), make_process(100)).code(), pb::BUSY);
    driver_->check_store_index(Index(5), Index(3));
    EXPECT_EQ(try_attach(understands(5), make_process(100)).code(), pb::BAD_CONFIGURATION);
    EXPECT_EQ(invalid_from, Index(3));
}

TEST_F(AttachedSnapshotTest, DivergedApplicationIsDisconnectedWhenRestoreEnds) {
    attached_and_applied(3);
    driver_->set_diverged("two is not three");
    restore(1, 3);
    FakeApplication& restarted = attach(understands(3), 102);
    driver_->snapshots().handle_client_closed(kClient);
    driver_->flush();
    EXPECT_EQ(restarted.detach_code, pb::BAD_CONFIGURATION);
}

}  // namespace
}  // namespace assent::test
