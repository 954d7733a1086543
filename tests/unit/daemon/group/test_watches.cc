// Tests that watches receive each confirmed write once and in order, from the ledger or the cache,
// and within their flow-control limits.
#include "daemon/group/watches/watches.h"

#include <gtest/gtest.h>

#include "common/codec/kv_requests.h"
#include "consensus/core/digest.h"
#include "fake_environment.h"
#include "proto/kv.pb.h"

namespace assent {
namespace {

using test::cancel_at;
using test::FakeEnvironment;
using test::other_at;
using test::write_at;

// A fake client that records what it has received.
struct Watcher {
    std::vector<uint64_t> indexes;
    std::vector<std::string> data;
    uint64_t upto = 0;
    size_t frames = 0;
    std::optional<pb::Reply> ended;
};

// A store that has applied the writes up to `applied`. Those not in `effects` were performed.
class StoreApplication : public test::NullDriver {
  public:
    std::optional<WriteEffect> find_effect(Index index) const override {
        if (index.value > applied) return WriteEffect{WriteEffect::Kind::pending};
        return effects.contains(index.value) ? effects.at(index.value) : WriteEffect();
    }
    uint64_t applied = 0;
    std::map<uint64_t, WriteEffect> effects;
};

class WatchesTest : public testing::Test, public FakeEnvironment {
  protected:
    static constexpr uint64_t kSession = 7;

    FakeEnvironment& around_ = *this;
    WatchOptions options_{.one_way_hash = [](uint64_t client) { return ~client; }};
    uint64_t kept_bytes_ = 8 << 20;
    size_t waiting_ = 0;
    // If set, the clients read nothing, and this counts the bytes of each session.
    std::optional<std::map<uint64_t, size_t>> unread_bytes_;
    std::map<uint64_t, ports::User> users_;  // by session
    bool wake_requested_ = false;
    std::vector<std::shared_ptr<const std::string>> sent_;
    std::map<std::pair<uint64_t, uint64_t>, Watcher> watchers_;
    StoreApplication driver_;
    std::unique_ptr<Watches> watches_;

    WatchesTest() { driver_.application_traits = StoreApplication::kAttachedTraits; }

    void open() {
        durable_index = Index(ledger.size());
        watches_ = std::make_unique<Watches>(options_, driver_, cache(kept_bytes_), ports(), *this);
    }
    using FakeEnvironment::send;
    void send(uint64_t session, uint64_t id,
              const std::shared_ptr<const std::string>& bytes) override {
        pb::Watched w;
        EXPECT_TRUE(w.ParseFromString(*bytes));
        shown(watchers_[{session, id}], w);
        sent_.push_back(bytes);
        if (unread_bytes_) (*unread_bytes_)[session] += bytes->size();
    }
    void reply(uint64_t session, const pb::Reply& r) override {
        watchers_[{session, r.id()}].ended = r;
    }
    size_t queued_bytes(uint64_t session) const override {
        return unread_bytes_ && unread_bytes_->contains(session) ? unread_bytes_->at(session)
                                                                 : waiting_;
    }
    ports::User user_of(uint64_t session) const override {
        return users_.contains(session) ? users_.at(session) : ports::User{"uid 1"};
    }
    void wake_now() override { wake_requested_ = true; }
    static void shown(Watcher& watcher, const pb::Watched& w) {
        ++watcher.frames;
        for (const pb::WatchedWrite& write : w.writes()) {
            EXPECT_GT(write.index(), watcher.upto) << "each write arrives once and in order";
            EXPECT_LE(write.index(), w.upto());
            watcher.indexes.push_back(write.index());
            watcher.data.push_back(write.data());
        }
        watcher.upto = w.upto();
    }
    void append(uint64_t upto, size_t bytes = 0) {
        for (uint64_t i = around_.ledger.size() + 1; i <= upto; ++i)
            around_.ledger.push_back(write_at(i, bytes ? std::string(bytes, 'x') : ""));
    }
    void decide(uint64_t upto) {
        FakeEnvironment::decide(upto);
        durable_index = Index(ledger.size());
        watches_->on_decided();
        watches_->flush();
    }
    Watcher& watch(uint64_t from, uint64_t id = 1, uint64_t window = 0,
                   uint64_t session = kSession) {
        pb::Request request;
        request.set_id(id);
        request.mutable_watch()->set_from(from);
        request.mutable_watch()->set_window_bytes(uint32_t(window));
        watches_->start_watch(session, request);
        watches_->flush();
        return watchers_[{session, id}];
    }
    void acknowledge(uint64_t upto, uint64_t id = 1) {
        pb::WatchAck taken;
        taken.set_id(id);
        taken.set_upto(upto);
        watches_->handle_ack(kSession, taken);
        watches_->flush();
    }
    // Completes ledger reads until the watcher has received everything up to the given index.
    void until(const Watcher& watcher, uint64_t upto) {
        for (int n = 0; n < 1000 && watcher.upto < upto && !watcher.ended; ++n) {
            finish_reads();
            watches_->flush();
        }
        EXPECT_EQ(watcher.upto, upto);
    }
    static std::vector<uint64_t> range(uint64_t from, uint64_t upto) {
        std::vector<uint64_t> all;
        for (uint64_t i = from; i <= upto; ++i) all.push_back(i);
        return all;
    }
};

TEST_F(WatchesTest, SendsWritesAsTheyAreConfirmed) {
    append(5);
    around_.delivered = {Index(2), Index(2)};
    open();
    Watcher& watcher = watch(0);
    EXPECT_EQ(watcher.upto, 2u) << "the client learns its position before the first write";
    decide(4);
    EXPECT_EQ(watcher.indexes, (std::vector<uint64_t>{3, 4}));
    EXPECT_EQ(watcher.data.back(), "write 4");
    decide(5);
    EXPECT_EQ(watcher.indexes, (std::vector<uint64_t>{3, 4, 5}));
    EXPECT_EQ(around_.reads, 0u);
}

TEST_F(WatchesTest, SwitchesFromLedgerToCache) {
    options_.read_bytes = 300;
    kept_bytes_ = 500;
    append(40);
    around_.delivered = {Index(20), Index(20)};
    open();
    Watcher& watcher = watch(5);
    for (uint64_t i = 21; i <= 40; ++i) decide(i);
    until(watcher, 40);
    EXPECT_EQ(watcher.indexes, range(5, 40));
    EXPECT_GT(around_.reads, 3u);
}

TEST_F(WatchesTest, CancelledAndNonWriteEntriesOnlyAdvancePosition) {
    append(2);
    around_.ledger.push_back(other_at(3));
    around_.ledger.push_back(cancel_at(4, 2, "no"));
    open();
    Watcher& watcher = watch(1);
    decide(4);
    EXPECT_EQ(watcher.indexes, (std::vector<uint64_t>{1}));
    EXPECT_EQ(watcher.upto, 4u);
}

// After a restart, the application's index may be above every confirm index that the ledger's
// entries announce.
TEST_F(WatchesTest, HonorsCancelAfterLastConfirmedEntry) {
    append(2);
    around_.ledger.push_back(cancel_at(3, 2, "no"));
    around_.delivered = {Index(2), Index(2)};
    open();
    Watcher& watcher = watch(1);
    until(watcher, 2);
    EXPECT_EQ(watcher.indexes, (std::vector<uint64_t>{1}));
}

TEST_F(WatchesTest, StartsAtFutureIndex) {
    append(6);
    open();
    Watcher& watcher = watch(5);
    decide(4);
    EXPECT_EQ(watcher.frames, 0u);
    decide(6);
    EXPECT_EQ(watcher.indexes, (std::vector<uint64_t>{5, 6}));
}

TEST_F(WatchesTest, LimitsUnacknowledgedDataToWindow) {
    append(100, 1000);
    open();
    Watcher& slow = watch(1, 1, 4000);
    Watcher& quick = watch(1, 2, 1'000'000);
    for (uint64_t i = 1; i <= 100; ++i) decide(i);
    EXPECT_EQ(quick.indexes, range(1, 100));
    EXPECT_LT(slow.indexes.size(), 6u);
    EXPECT_GT(slow.indexes.size(), 2u);
    acknowledge(slow.upto);
    EXPECT_LT(slow.indexes.size(), 12u);
    for (int n = 0; n < 100 && slow.upto < 100; ++n) {
        finish_reads();
        acknowledge(slow.upto);
    }
    EXPECT_EQ(slow.indexes, range(1, 100));
}

// With the smallest window, writes are sent one at a time from both the cache and the ledger.
TEST_F(WatchesTest, TinyWindowSendsOneWriteAtATime) {
    append(5, 1000);
    around_.delivered = {Index(5), Index(5)};
    open();
    Watcher& watcher = watch(1, 1, 1);
    for (uint64_t upto = 1; upto <= 5; ++upto) {
        until(watcher, upto);
        acknowledge(upto);
    }
    EXPECT_EQ(watcher.indexes, range(1, 5));
}

TEST_F(WatchesTest, SendsNothingWhileSessionQueueIsFull) {
    append(2);
    open();
    Watcher& watcher = watch(1);
    waiting_ = options_.max_session_queue_bytes;
    decide(2);
    EXPECT_EQ(watcher.upto, 0u);
    waiting_ = 0;
    watches_->tick();
    EXPECT_TRUE(wake_requested_);
    watches_->flush();
    EXPECT_EQ(watcher.indexes, range(1, 2));
}

TEST_F(WatchesTest, ManyLaggingSessionsShareOneLimit) {
    options_.max_watches_per_user = options_.max_watches;
    options_.reserved_watches = 0;
    append(500, 1000);
    open();
    for (uint64_t session = 1; session <= 1000; ++session) watch(1, 1, 0, session);
    unread_bytes_.emplace();
    decide(500);
    while (std::exchange(wake_requested_, false)) watches_->flush();
    ASSERT_EQ(unread_bytes_->size(), 1000u);
    size_t total = 0;
    for (const auto& [session, bytes] : *unread_bytes_) total += bytes;
    EXPECT_LT(total, 9u << 20);
}

// One batch of the event loop sends a limited amount, and the next batch starts with the next
// watch.
TEST_F(WatchesTest, LimitsBytesPerBatch) {
    options_.batch_bytes = 3000;
    options_.frame_bytes = 2500;
    append(10, 2000);
    open();
    Watcher& one = watch(1, 1);
    Watcher& two = watch(1, 2);
    decide(10);
    EXPECT_TRUE(wake_requested_);
    EXPECT_EQ(one.indexes.size() + two.indexes.size(), 2u);
    watches_->flush();
    EXPECT_EQ(one.indexes, range(1, 2));
    EXPECT_EQ(two.indexes, range(1, 2));
    for (int n = 0; n < 20; ++n) watches_->flush();
    EXPECT_EQ(one.indexes, range(1, 10));
    EXPECT_EQ(two.indexes, range(1, 10));
}

// Watches at the same position share their encoded frames, and one batch serves only some of them.
TEST_F(WatchesTest, WatchesAtSamePositionShareFrames) {
    options_.max_frames_per_batch = 4;
    append(3, 10'000);
    open();
    for (uint64_t id = 1; id <= 10; ++id) watch(1, id);
    sent_.clear();
    decide(3);
    EXPECT_EQ(sent_.size(), 4u);
    EXPECT_TRUE(wake_requested_);
    for (const auto& bytes : sent_) EXPECT_EQ(bytes, sent_[0]);
    for (int n = 0; n < 2; ++n) watches_->flush();
    EXPECT_EQ(sent_.size(), 10u);
    for (auto& [key, watcher] : watchers_) EXPECT_EQ(watcher.indexes, range(1, 3));
}

TEST_F(WatchesTest, EndsOnStopOrSessionClose) {
    append(4);
    open();
    Watcher& stopped = watch(1, 1);
    Watcher& lost = watch(1, 2);
    Watcher& other = watch(1, 2, 0, kSession + 1);
    decide(2);
    pb::WatchStop stop;
    stop.set_id(1);
    watches_->stop(kSession, stop);
    ASSERT_TRUE(stopped.ended);
    EXPECT_EQ(stopped.ended->code(), pb::DONE);
    watches_->on_session_closed(kSession);
    decide(4);
    EXPECT_EQ(stopped.upto, 2u);
    EXPECT_EQ(lost.upto, 2u);
    EXPECT_FALSE(lost.ended);
    EXPECT_EQ(other.upto, 4u);
    // Stopping a watch that has already ended has no effect.
    watches_->stop(kSession, stop);
}

TEST_F(WatchesTest, EndsWhenEntriesAreCompacted) {
    append(9);
    around_.delivered = {Index(9), Index(9)};
    first_index = Index(6);
    around_.read_error = "not there";
    open();
    Watcher& watcher = watch(3);
    finish_reads();
    ASSERT_TRUE(watcher.ended);
    EXPECT_EQ(watcher.ended->code(), pb::NO_SUCH_KEY);
    EXPECT_NE(watcher.ended->reason().find("index 6"), std::string::npos)
        << watcher.ended->reason();
}

TEST_F(WatchesTest, RetriesLedgerReadBeforeFailing) {
    append(3);
    around_.delivered = {Index(3), Index(3)};
    around_.read_error = "damaged";
    open();
    Watcher& watcher = watch(1);
    finish_reads();
    EXPECT_FALSE(watcher.ended);
    around_.read_error.clear();
    watches_->tick();
    watches_->flush();
    until(watcher, 3);
    around_.read_error = "damaged again";
    Watcher& second = watch(1, 2);
    for (int n = 0; n < 100 && !second.ended; ++n) {
        finish_reads();
        watches_->tick();
        watches_->flush();
    }
    ASSERT_TRUE(second.ended);
    EXPECT_EQ(second.ended->code(), pb::OTHER_ERROR);
}

TEST_F(WatchesTest, RefusesWatchesAboveLimit) {
    options_.max_watches = 3;
    options_.reserved_watches = 0;
    options_.max_watches_per_session = 2;
    open();
    EXPECT_FALSE(watch(1, 1).ended);
    EXPECT_FALSE(watch(1, 2).ended);
    ASSERT_TRUE(watch(1, 3).ended);
    EXPECT_EQ(watchers_.at({kSession, 3}).ended->code(), pb::BUSY);
    EXPECT_FALSE(watch(1, 1, 0, kSession + 1).ended);
    EXPECT_TRUE(watch(1, 1, 0, kSession + 2).ended);
}

TEST_F(WatchesTest, LimitsWatchesPerUser) {
    options_.max_watches = 6;
    options_.reserved_watches = 1;
    options_.max_watches_per_user = 3;
    users_[2] = {"uid 2"};
    users_[3] = {"uid 0", true};
    open();
    for (uint64_t session = 10; session < 13; ++session)
        EXPECT_FALSE(watch(1, 1, 0, session).ended);
    const Watcher& refused = watch(1, 1, 0, 13);
    ASSERT_TRUE(refused.ended) << "the limit applies across sessions";
    EXPECT_EQ(refused.ended->code(), pb::BUSY);
    EXPECT_EQ(refused.ended->reason().find("uid 1 already has 3 watches"), 0u)
        << refused.ended->reason();
    EXPECT_FALSE(watch(1, 1, 0, 2).ended);
    EXPECT_FALSE(watch(1, 2, 0, 2).ended);
    EXPECT_TRUE(watch(1, 3, 0, 2).ended) << "the last slot is reserved";
    EXPECT_FALSE(watch(1, 1, 0, 3).ended);
    EXPECT_TRUE(watch(1, 2, 0, 3).ended);
}

// A batch that was read for a watch that has ended must not go to a new watch with the same key.
TEST_F(WatchesTest, DiscardsBatchOfEndedWatch) {
    append(5);
    around_.delivered = {Index(5), Index(5)};
    open();
    watch(1);
    watches_->on_session_closed(kSession);
    Watcher& next = watch(4);
    until(next, 5);
    EXPECT_EQ(next.indexes, range(4, 5));
}

// A client resumes a watch at a point that it received in an earlier session.
class ResumedWatchTest : public WatchesTest {
  protected:
    unsigned history_end_requests_ = 0;

    // Starts a daemon that has decided `count` entries of `epoch`.
    void start(uint64_t count, uint64_t epoch = 2) {
        options_.request_history_end = [this] { ++history_end_requests_; };
        epoch_digests[Epoch(epoch)] = 0xe0;
        extend(count, epoch);
        around_.delivered = {Index(count), Index(count)};
        open();
    }
    void extend(uint64_t upto, uint64_t epoch = 2) {
        while (ledger.size() < upto) {
            auto entry = std::make_shared<Entry>(*write_at(ledger.size() + 1, "", epoch));
            entry->digest = compute_digest(ledger.empty() ? 0 : ledger.back()->digest, *entry);
            ledger.push_back(entry);
        }
    }
    static pb::HistoryPoint point(uint64_t index, uint64_t epoch, uint64_t digest,
                                  uint64_t epoch_digest = 0xe0) {
        pb::HistoryPoint result;
        result.set_index(index);
        result.set_epoch(epoch);
        result.set_digest(digest);
        result.set_epoch_digest(epoch_digest);
        result.set_cluster(1 ^ 2);
        return result;
    }
    Watcher& resume(const pb::HistoryPoint& after, uint64_t from = 0, uint64_t seen_from = 0) {
        pb::Request request;
        request.mutable_watch()->set_seen_from(seen_from);
        request.set_id(watchers_.size() + 1);
        request.mutable_watch()->set_from(from ? from : after.index() + 1);
        *request.mutable_watch()->mutable_after() = after;
        Watcher& watcher = watchers_[{kSession, request.id()}];
        watches_->start_watch(kSession, request);
        watches_->flush();
        return watcher;
    }
    void report_history_end(uint64_t index, pb::Code code = pb::DONE) {
        pb::Reply reply;
        reply.set_code(code);
        reply.set_index(index);
        watches_->handle_history_end(reply);
    }
    pb::Watched last_frame() const {
        pb::Watched watched;
        EXPECT_TRUE(!sent_.empty() && watched.ParseFromString(*sent_.back()));
        return watched;
    }
    static bool has_history_changed(const Watcher& watcher) {
        return watcher.indexes.empty() && watcher.ended &&
               watcher.ended->code() == pb::NO_SUCH_KEY &&
               watcher.ended->reason().starts_with("the history changed");
    }
    std::optional<Position> position_at(Index index) const override {
        std::optional<Position> position = FakeEnvironment::position_at(index);
        if (position && index < oldest_digest_) position->digest = 0;
        return position;
    }
    Index oldest_digest_;
};

TEST_F(ResumedWatchTest, ContinuesInSameHistoryAndReportsNewPoint) {
    start(5);
    Watcher& watcher = resume(point(3, 2, ledger[2]->digest));
    until(watcher, 5);
    EXPECT_EQ(watcher.indexes, range(4, 5));
    EXPECT_EQ(last_frame().point().SerializeAsString(),
              point(5, 2, ledger[4]->digest).SerializeAsString());
}

TEST_F(ResumedWatchTest, EndsWhenDecidedEntryDiffers) {
    start(5);
    EXPECT_TRUE(has_history_changed(resume(point(3, 2, 0xbad))));
    EXPECT_TRUE(has_history_changed(resume(point(3, 1, 0))));
    EXPECT_TRUE(has_history_changed(resume(point(3, 2, 0, 0xbad))));
}

TEST_F(ResumedWatchTest, ChecksForgottenDigestAgainstNextEntry) {
    start(5);
    oldest_digest_ = Index(5);
    const Watcher& watcher = resume(point(3, 2, 0xbad));
    finish_reads();
    EXPECT_TRUE(has_history_changed(watcher));
}

TEST_F(ResumedWatchTest, EndsBeforeIndexIsReachedWhenEpochContradicts) {
    start(5);
    EXPECT_TRUE(has_history_changed(resume(point(100, 1, 0xbad))));
    EXPECT_TRUE(has_history_changed(resume(point(100, 2, 0xbad, 0xbad))));
}

TEST_F(ResumedWatchTest, EndsWhenIndexIsReachedWithOtherEntries) {
    start(5);
    const Watcher& watcher = resume(point(7, 2, 0xbad));
    EXPECT_FALSE(watcher.ended);
    extend(9);
    decide(9);
    EXPECT_TRUE(has_history_changed(watcher));
}

TEST_F(ResumedWatchTest, WaitsForLaggingNode) {
    start(5);
    extend(9);
    const Watcher& watcher = resume(point(7, 2, ledger[6]->digest));
    watches_->tick();
    report_history_end(7);
    decide(9);
    EXPECT_FALSE(watcher.ended);
    EXPECT_EQ(watcher.indexes, range(8, 9));
}

TEST_F(ResumedWatchTest, EndsWhenMasterReportsShorterHistory) {
    start(5);
    const Watcher& watcher = resume(point(100, 7, 0xbad));
    watches_->tick();
    report_history_end(0, pb::NO_MASTER);
    EXPECT_FALSE(watcher.ended);
    now_us += 1'000'000;
    watches_->tick();
    EXPECT_EQ(history_end_requests_, 2u);
    const Watcher& later = resume(point(100, 7, 0xbad));
    report_history_end(5);
    EXPECT_TRUE(has_history_changed(watcher));
    EXPECT_FALSE(later.ended) << "the master's answer may be older than this client's point";
}

TEST_F(ResumedWatchTest, ReportsPointToWatchThatStartsAtIndex) {
    start(5);
    resume({}, 6);
    EXPECT_TRUE(last_frame().point_only());
    EXPECT_EQ(last_frame().point().digest(), ledger[4]->digest);
}

TEST_F(ResumedWatchTest, EndsWhenPointBelongsToAnotherCluster) {
    start(5);
    cluster_id = {5, 9};
    EXPECT_TRUE(has_history_changed(resume(point(3, 2, ledger[2]->digest))));
}

// A backup contains the writes 1 to 3, but not their outcomes.
class ChangedOutcomeTest : public ResumedWatchTest {
  protected:
    // Starts a daemon from the backup, appends `tail`, and decides the entries up to `decided`.
    void restore(const std::vector<EntryPtr>& tail, uint64_t decided) {
        watches_.reset();
        reset_cache();
        ledger.clear();
        around_.delivered = {};
        extend(3, 1);
        for (const EntryPtr& original : tail) {
            auto entry = std::make_shared<Entry>(*original);
            entry->digest = compute_digest(ledger.back()->digest, *entry);
            ledger.push_back(entry);
        }
        open();
        decide(decided);
    }
    // Returns the point of a new watch that has received all decided entries from `from` on.
    pb::HistoryPoint watch_all(uint64_t from = 1) {
        resume({}, from);
        return last_frame().point();
    }
    const Watcher& resume_at_4(const pb::HistoryPoint& after, uint64_t seen_from = 1) {
        const Watcher& watcher = resume(after, 4, seen_from);
        while (finish_reads()) watches_->flush();
        return watcher;
    }
};

TEST_F(ChangedOutcomeTest, EndsWhenSkippedWriteIsNowConfirmed) {
    restore({cancel_at(4, 2, "no")}, 3);
    const pb::HistoryPoint after = watch_all();
    restore({other_at(4), write_at(5)}, 5);
    EXPECT_TRUE(has_history_changed(resume_at_4(after)));
}

TEST_F(ChangedOutcomeTest, EndsWhenReportedWriteIsNowCancelled) {
    restore({}, 3);
    const pb::HistoryPoint after = watch_all();
    restore({other_at(4), write_at(5, std::string(100'000, 'x')), cancel_at(6, 2, "no")}, 5);
    EXPECT_TRUE(has_history_changed(resume_at_4(after)));
}

TEST_F(ChangedOutcomeTest, ContinuesWhenOutcomesAreUnchanged) {
    const std::vector<EntryPtr> tail{write_at(4), cancel_at(5, 2, "no"), write_at(6),
                                     cancel_at(7, 6, "no")};
    restore(tail, 3);
    const pb::HistoryPoint after = watch_all();
    restore(tail, 4);
    const Watcher& watcher = resume_at_4(after);
    EXPECT_FALSE(watcher.ended);
    EXPECT_EQ(watcher.indexes, range(4, 4))
        << "the watch does not wait until the CANCEL is decided";
}

TEST_F(ChangedOutcomeTest, IgnoresCancelOfWriteBeforeStartOfWatch) {
    restore({cancel_at(4, 2, "no"), write_at(5)}, 3);
    const pb::HistoryPoint after = watch_all(3);
    decide(5);
    EXPECT_EQ(resume_at_4(after, 3).indexes, range(5, 5));
}

class KeyChangesTest : public WatchesTest {
  protected:
    using Events = std::vector<std::string>;

    // Decides a put, a compare-and-swap, the end of a lease and a transaction.
    void start(uint32_t window = 0) {
        pb::KvWrite end, txn;
        end.mutable_end()->add_leases()->set_secret(1);
        for (const char* key : {"a4", "a5", "b"}) {
            pb::KvOp& op = *txn.mutable_txn()->add_ops();
            op.set_kind(pb::KvOp::PUT);
            op.set_key(key);
        }
        driver_.application_traits = {};
        ledger = {write_at(1, kv::encode_put("a1", "1")),
                  write_at(2, kv::encode_cas("a2", {}, "2")), write_at(3, end.SerializeAsString()),
                  write_at(4, txn.SerializeAsString())};
        open();
        decide(4);
        pb::Request request;
        request.set_id(1);
        request.mutable_watch()->set_from(1);
        request.mutable_watch()->set_window_bytes(window);
        request.mutable_watch()->set_key_prefix("a");
        watches_->start_watch(kSession, request);
        watches_->flush();
    }
    void expire_keys(const std::vector<std::string>& keys) {
        driver_.effects[3].expired_keys = std::make_shared<PackedKeys>(keys);
    }
    void apply(uint64_t upto) {
        driver_.applied = upto;
        watches_->on_applied();
        watches_->flush();
    }
    // Returns the keys that were sent, with "-" for a deletion and "," if another change follows.
    Events reported() const {
        Events all;
        for (const auto& bytes : sent_) {
            pb::Watched frame;
            EXPECT_TRUE(frame.ParseFromString(*bytes) && frame.writes().empty());
            for (const pb::KeyChange& change : frame.key_changes())
                all.push_back((change.has_value() ? "" : "-") + change.key() +
                              (change.has_more() ? "," : ""));
        }
        return all;
    }
};

TEST_F(KeyChangesTest, WaitsForTheEffectOfEachConditionalWrite) {
    expire_keys({"a3", "b"});
    start();
    EXPECT_EQ(reported(), (Events{"a1"}));
    apply(3);
    EXPECT_EQ(reported(), (Events{"a1", "a2", "-a3"}));
    apply(4);
    EXPECT_EQ(reported(), (Events{"a1", "a2", "-a3", "a4,", "a5"}));
}

TEST_F(KeyChangesTest, ReplayFromLedgerOmitsRefusedWrites) {
    kept_bytes_ = 1;
    expire_keys({"a3"});
    driver_.effects[2] = driver_.effects[4] = {WriteEffect::Kind::refused};
    start();
    finish_reads();
    apply(4);
    until(watchers_[{kSession, 1}], 4);
    EXPECT_EQ(reported(), (Events{"a1", "-a3"}));
}

TEST_F(KeyChangesTest, ExpiredKeysStayWithinTheWindow) {
    options_.frame_bytes = 1;
    driver_.applied = 4;
    expire_keys({"a", "aa", "aaa"});
    start(500);
    EXPECT_EQ(reported(), (Events{"a1", "a2", "-a,"}));
    acknowledge(2);
    EXPECT_EQ(reported(), (Events{"a1", "a2", "-a,", "-aa,", "-aaa"}));
}

TEST_F(KeyChangesTest, EndsInsteadOfSkippingAForgottenEffect) {
    driver_.applied = 4;
    driver_.effects[2] = {WriteEffect::Kind::forgotten};
    start();
    EXPECT_EQ(reported(), (Events{"a1"}));
    EXPECT_EQ((watchers_[{kSession, 1}].ended.value().code()), pb::NO_SUCH_KEY);
}

}  // namespace
}  // namespace assent
