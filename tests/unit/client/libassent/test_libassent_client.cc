// Writes and reads through libassent, against a scripted daemon.
#include <vector>

#include "libassent_client_support.h"

namespace assent::test {
namespace {

TEST_F(LibassentClient, ConfirmedWriteReturnsResult) {
    open();
    Peer peer = daemon.client(handle, 11);
    EXPECT_EQ(daemon.last_hello.group(), "jobs");
    write("one");
    write("two");
    const pb::Request one = peer.request(handle), two = peer.request(handle);
    EXPECT_EQ(one.write().data(), "one");
    EXPECT_EQ(one.group(), "jobs");
    EXPECT_EQ(one.client().random(), 11u);
    EXPECT_EQ(one.sequence(), 1u);
    EXPECT_GT(one.deadline_ms(), 10'000u);
    EXPECT_LT(one.deadline_ms(), 20'000u);
    EXPECT_EQ(two.sequence(), 2u);
    EXPECT_EQ(two.first_unanswered(), 1u);
    peer.reply(two.id(), pb::DONE, "", 42, "result");
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_CONFIRMED);
    EXPECT_EQ(g.error, CS_OK);
    EXPECT_EQ(g.index, 42u);
    EXPECT_EQ(g.data, "result");
    EXPECT_EQ(g.id.random, 11u);
    EXPECT_EQ(g.id.sequence, 2u);
    peer.reply(one.id(), pb::CANCELLED, "no such account", 41);
    const RecordedReply cancelled = next();
    EXPECT_EQ(cancelled.outcome, ASSENT_CANCELLED);
    EXPECT_EQ(cancelled.error, CS_ERR_FAILED_OPERATION);
    EXPECT_EQ(cancelled.code, 109);
    EXPECT_EQ(cancelled.reason, "no such account");
    write("three");
    EXPECT_EQ(peer.request(handle).first_unanswered(), 3u);
    EXPECT_EQ(state().node, 3u);
    EXPECT_EQ(state().cluster.high, 7u);
}

TEST_F(LibassentClient, ConnectsToLateDaemonWithSameDescriptor) {
    daemon.stop();
    open();
    int fd = -1, later = -1;
    ASSERT_EQ(assent_fd_get(handle, &fd), CS_OK);
    write("early");
    dispatch_until(handle, [n = 0]() mutable { return ++n > 10; });
    daemon.start();
    Peer peer = daemon.client(handle, 11);
    const pb::Request request = peer.request(handle);
    EXPECT_EQ(request.write().data(), "early");
    peer.reply(request.id(), pb::DONE, "", 1);
    EXPECT_EQ(next().outcome, ASSENT_CONFIRMED);
    ASSERT_EQ(assent_fd_get(handle, &later), CS_OK);
    EXPECT_EQ(fd, later);
}

TEST_F(LibassentClient, ResendsPendingWriteWithSameIdAfterDaemonDies) {
    open();
    Peer peer = daemon.client(handle, 11);
    write("one");
    write("two");
    const pb::Request before = peer.request(handle);
    (void)peer.request(handle);
    peer.close();
    peer = daemon.client(handle, 12);  // The daemon offers a new client ID.
    const pb::Request after = peer.request(handle);
    EXPECT_EQ(after.write().data(), "one");
    EXPECT_EQ(after.client().random(), 11u);
    EXPECT_EQ(after.sequence(), before.sequence());
    EXPECT_EQ(peer.request(handle).sequence(), 2u);
    // A refusal applies only to the current attempt. The earlier attempt may have taken effect.
    peer.reply(after.id(), pb::BUSY, "busy");
    const pb::Request resent = peer.request(handle);
    EXPECT_EQ(resent.sequence(), 1u);
    EXPECT_EQ(resent.client().random(), 11u);
    peer.reply(resent.id(), pb::DONE, "", 9);
    EXPECT_EQ(next().outcome, ASSENT_CONFIRMED);
    write("three");
    const pb::Request three = peer.request(handle);
    EXPECT_EQ(three.client().random(), 11u)
        << "the old client ID must be kept while one of its writes is unresolved";
    EXPECT_EQ(three.first_unanswered(), 2u);
    EXPECT_EQ(state().connects, 2u);
}

TEST_F(LibassentClient, ReportsLatestWaitNoticeThatLeavesOutcomeOpenIfReplyIsLate) {
    open();
    Peer peer = daemon.client(handle, 11);
    dispatch_until(handle, [&] { return state().connected == 1; });
    write("one", 3'000);
    const pb::Request request = peer.request(handle);
    EXPECT_TRUE(request.wants_wait_notices());
    EXPECT_GT(request.refusal_margin_ms(), 0u);
    for (const auto& [code, reason] : {std::pair{pb::UNKNOWN, "earlier"},
                                       {pb::UNKNOWN, "latest"},
                                       {pb::BUSY, "invalid"},
                                       {pb::DONE, "invalid"}}) {
        pb::ServerFrame frame;
        frame.mutable_wait_notice()->set_id(request.id());
        frame.mutable_wait_notice()->set_code(code);
        frame.mutable_wait_notice()->set_reason(reason);
        peer.send(frame);
    }
    const RecordedReply reply = next();
    EXPECT_EQ(reply.outcome, ASSENT_UNKNOWN);
    EXPECT_EQ(reply.reason, "latest");
    EXPECT_EQ(reply.id.sequence, 1u);
}

TEST_F(LibassentClient, OperatorRequestHasUnknownOutcomeIfSessionIsLost) {
    open();
    Peer peer = daemon.client(handle, 11);
    dispatch_until(handle, [&] { return state().connected == 1; });
    ASSERT_EQ(assent_move_master(handle, 2, 600'000, record_reply, &got), CS_OK);
    EXPECT_TRUE(peer.request(handle).has_move_master());
    peer.close();
    EXPECT_EQ(next().code, pb::UNKNOWN);
}

TEST_F(LibassentClient, UnansweredOperatorRequestHasUnknownOutcome) {
    open();
    Peer peer = daemon.client(handle, 11);
    dispatch_until(handle, [&] { return state().connected == 1; });
    ASSERT_EQ(assent_move_master(handle, 2, 2'000, record_reply, &got), CS_OK);
    EXPECT_TRUE(peer.request(handle).has_move_master());
    EXPECT_EQ(next().code, pb::UNKNOWN);
}

TEST_F(LibassentClient, ReportsNotDoneIfNoDaemonReceivedWrite) {
    daemon.stop();
    open();
    write("x", 60);
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_NOT_DONE);
    EXPECT_EQ(g.error, CS_ERR_TIMEOUT);
    EXPECT_EQ(g.code, 69);
    EXPECT_NE(g.reason.find("assentd"), std::string::npos) << g.reason;
}

TEST_F(LibassentClient, KeepsClientIdAfterUnknownOutcomeUntilLaterWriteIsConfirmed) {
    open();
    Peer peer = daemon.client(handle, 11);
    dispatch_until(handle, [&] { return state().connected == 1; });
    write("lost", 100);
    EXPECT_EQ(peer.request(handle).sequence(), 1u);
    peer.passes_identity_requests = true;
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_UNKNOWN);
    EXPECT_EQ(g.error, CS_ERR_TIMEOUT);
    EXPECT_EQ(g.code, 112);
    // Under another client id, the master could not prevent "lost" from following this write.
    write("fence");
    const pb::Request fence = peer.request(handle);
    EXPECT_EQ(fence.client().random(), 11u);
    EXPECT_EQ(fence.sequence(), 2u);
    EXPECT_EQ(fence.predecessor(), 0u) << "a write that timed out does not block later ones";
    peer.reply(fence.id(), pb::DONE, "", 4);
    EXPECT_EQ(next().outcome, ASSENT_CONFIRMED);
    write("next");
    const pb::Request identity = peer.request(handle);
    ASSERT_TRUE(identity.has_identity());
    pb::ServerFrame frame;
    frame.mutable_reply()->set_id(identity.id());
    frame.mutable_reply()->mutable_client()->set_random(99);
    peer.send(frame);
    const pb::Request next_write = peer.request(handle);
    EXPECT_EQ(next_write.client().random(), 99u);
    EXPECT_EQ(next_write.sequence(), 1u);
    // The outcome of the abandoned write can still be requested.
    ASSERT_EQ(assent_outcome(handle, &g.id, 20'000, record_reply, &got), CS_OK);
    const pb::Request outcome_query = peer.request(handle);
    EXPECT_EQ(outcome_query.outcome().client().random(), 11u);
    EXPECT_EQ(outcome_query.outcome().sequence(), 1u);
    peer.reply(outcome_query.id(), pb::CANCELLED, "nobody has it", 5);
    const RecordedReply outcome = next();
    EXPECT_EQ(outcome.outcome, ASSENT_CANCELLED);
    EXPECT_EQ(outcome.id.random, 11u);
}

void send_identity(const Peer& peer, uint64_t request, uint64_t random) {
    pb::ServerFrame frame;
    frame.mutable_reply()->set_id(request);
    frame.mutable_reply()->mutable_client()->set_creation_index(8);
    frame.mutable_reply()->mutable_client()->set_random(random);
    peer.send(frame);
}

void forgotten(const Peer& peer, uint64_t request, pb::Code code) {
    pb::ServerFrame frame;
    frame.mutable_reply()->set_id(request);
    frame.mutable_reply()->set_code(code);
    frame.mutable_reply()->set_client_id_expired(true);
    peer.send(frame);
}

TEST_F(LibassentClient, ReplacesEvictedClientIdIfNoMasterHasWrite) {
    open();
    Peer peer = daemon.client(handle, 11);
    write("x");
    forgotten(peer, peer.request(handle).id(), pb::BUSY);
    peer.passes_identity_requests = true;
    const pb::Request identity = peer.request(handle);
    ASSERT_TRUE(identity.has_identity());
    send_identity(peer, identity.id(), 77);
    const pb::Request resent = peer.request(handle);
    EXPECT_EQ(resent.client().random(), 77u);
    EXPECT_EQ(resent.sequence(), 1u);
    // A master may have received this write in the lost session, so it must keep its ID. Retrying
    // it would be pointless.
    peer.close();
    peer = daemon.client(handle, 12);
    const pb::Request last = peer.request(handle);
    EXPECT_EQ(last.client().random(), 77u);
    forgotten(peer, last.id(), pb::BUSY);
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_UNKNOWN);
    EXPECT_EQ(g.id.random, 77u);
}

TEST_F(LibassentClient, PipelinesWritesAndResendsThemInOrder) {
    open();
    Peer peer = daemon.client(handle, 11);
    std::vector<pb::Request> sent;
    for (const char* data : {"1", "2", "3"}) write(data);
    for (uint64_t sequence : {1, 2, 3}) {
        sent.push_back(peer.request(handle));
        EXPECT_TRUE(sent.back().ordered());
        EXPECT_EQ(sent.back().predecessor(), sequence - 1);
    }
    peer.reply(sent[0].id(), pb::BUSY);     // BUSY is retried after a delay.
    peer.reply(sent[1].id(), pb::UNKNOWN);  // UNKNOWN is normally retried at once.
    peer.reply(sent[2].id(), pb::UNKNOWN);
    for (const char* data : {"1", "2", "3"}) EXPECT_EQ(peer.request(handle).write().data(), data);
}

TEST_F(LibassentClient, RefusedWriteDoesNotBlockLaterWrites) {
    open();
    Peer peer = daemon.client(handle, 11);
    for (const char* data : {"1", "malformed", "3"}) write(data);
    (void)peer.request(handle);
    peer.reply(peer.request(handle).id(), pb::BAD_REQUEST);
    peer.reply(peer.request(handle).id(), pb::BUSY);
    const pb::Request resent = peer.request(handle);
    EXPECT_EQ(resent.sequence(), 3u);
    EXPECT_EQ(resent.predecessor(), 1u);
}

TEST_F(LibassentClient, KeepsOrderWhenClientIdIsForgotten) {
    open();
    Peer peer = daemon.client(handle, 11);
    write("1");
    write("2");
    const pb::Request first = peer.request(handle), second = peer.request(handle);
    peer.passes_identity_requests = true;
    forgotten(peer, first.id(), pb::BUSY);
    send_identity(peer, peer.request(handle).id(), 77);
    EXPECT_EQ(peer.request(handle).write().data(), "1");
    peer.passes_identity_requests = false;
    write("3");
    EXPECT_TRUE(peer.is_silent(handle)) << "the second write has no sequence under the new id yet";
    forgotten(peer, second.id(), pb::BUSY);
    for (uint64_t sequence : {2, 3}) {
        const pb::Request request = peer.request(handle);
        EXPECT_EQ(request.write().data(), std::to_string(sequence));
        EXPECT_EQ(request.client().random(), 77u);
        EXPECT_EQ(request.sequence(), sequence);
    }
}

TEST_F(LibassentClient, LockWritesAndWriteAsAreExemptFromSenderOrder) {
    open();
    Peer peer = daemon.client(handle, 11);
    write("pending");
    const pb::Request ordered = peer.request(handle);
    const assent_write_id_t id{8, 77, 1};
    ASSERT_EQ(assent_write_as(handle, &id, 0, "x", 1, 20'000, record_reply, &got), CS_OK);
    EXPECT_FALSE(peer.request(handle).ordered());
    assent_lock_options_t options{};
    options.size = sizeof options;
    options.name = "claim";
    uint64_t claim = 0;
    ASSERT_EQ(assent_lock(handle, &options, nullptr, nullptr, &claim), CS_OK);
    const pb::Request opening = peer.request(handle);
    ASSERT_TRUE(opening.has_write());
    EXPECT_FALSE(opening.ordered());
    EXPECT_NE(opening.client().random(), ordered.client().random());
}

TEST_F(LibassentClient, WriteAsUsesCallerSuppliedId) {
    open();
    Peer peer = daemon.client(handle, 11);
    peer.passes_identity_requests = true;
    ASSERT_EQ(assent_identity(handle, 20'000, record_reply, &got), CS_OK);
    send_identity(peer, peer.request(handle).id(), 77);
    assent_write_id_t id = next().id;
    EXPECT_EQ(id.creation_index, 8u);
    EXPECT_EQ(id.random, 77u);
    EXPECT_EQ(id.sequence, 1u);
    id.sequence = 5;
    ASSERT_EQ(assent_write_as(handle, &id, 3, "x", 1, 20'000, record_reply, &got), CS_OK);
    const pb::Request request = peer.request(handle);
    EXPECT_EQ(request.client().random(), 77u);
    EXPECT_EQ(request.sequence(), 5u);
    EXPECT_EQ(request.first_unanswered(), 3u);
    peer.reply(request.id(), pb::DONE, "", 42);
    EXPECT_EQ(next().id.sequence, 5u);
    ASSERT_EQ(assent_write_as(handle, &id, 0, "x", 1, 60, record_reply, &got), CS_OK);
    peer.reply(peer.request(handle).id(), pb::NO_MASTER, "no master: nothing was done");
    EXPECT_EQ(next().outcome, ASSENT_UNKNOWN)
        << "an earlier incarnation of the caller may have sent it";
    EXPECT_EQ(assent_write_as(handle, &id, 6, "x", 1, 0, record_reply, &got), CS_ERR_INVALID_PARAM);
    id.sequence = 0;
    EXPECT_EQ(assent_write_as(handle, &id, 0, "x", 1, 0, record_reply, &got), CS_ERR_INVALID_PARAM);
}

TEST_F(LibassentClient, RefusesOptionsOfALaterVersionOnlyIfTheyAreSet) {
    open();
    struct {
        assent_range_t known{};
        uint64_t added = 0;
    } range;
    struct {
        assent_lock_options_t known{};
        uint64_t added = 0;
    } options;
    range.known.size = sizeof range;
    options.known.size = sizeof options;
    options.known.name = "a";
    for (const cs_error_t expected : {CS_OK, CS_ERR_INVALID_PARAM}) {
        uint64_t lock = 0;
        EXPECT_EQ(assent_scan(handle, &range.known, 0, nullptr, nullptr), expected);
        EXPECT_EQ(assent_lock(handle, &options.known, nullptr, nullptr, &lock), expected);
        range.added = options.added = 1;
    }
}

TEST_F(LibassentClient, ReportsUnknownGroupImmediately) {
    open();
    static assent_watched_t ended;
    ended = {};
    uint64_t watch = 0;
    const auto seen = [](assent_handle_t, const assent_watched_t* w, void*) { ended = *w; };
    ASSERT_EQ(assent_watch(handle, nullptr, seen, nullptr, &watch), CS_OK);
    write("x", 3'600'000);
    Peer peer = daemon.accept(handle);
    (void)peer.receive(handle);
    pb::ServerFrame frame;
    frame.mutable_hello()->set_code(pb::BAD_REQUEST);
    frame.mutable_hello()->set_reason("there is no group 'jobs'");
    peer.send(frame);
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_NOT_DONE);
    EXPECT_EQ(g.error, CS_ERR_INVALID_PARAM);
    EXPECT_EQ(g.code, 65);
    EXPECT_EQ(g.reason, "there is no group 'jobs'");
    dispatch_until(handle, [] { return ended.event == ASSENT_WATCH_ENDED; });
    EXPECT_EQ(ended.error, CS_ERR_INVALID_PARAM);
}

TEST_F(LibassentClient, RefusalAfterUnknownAttemptStaysUnknown) {
    open();
    Peer peer = daemon.client(handle, 11);
    dispatch_until(handle, [&] { return state().connected == 1; });
    write("x", 300);
    const pb::Request first = peer.request(handle);
    peer.reply(first.id(), pb::UNKNOWN, "withdrawn");
    const pb::Request second = peer.request(handle);
    EXPECT_EQ(second.sequence(), 1u);
    peer.reply(second.id(), pb::NO_MASTER, "no master");
    // Receives either the third attempt, which stays unanswered, or the request for a client ID.
    (void)peer.receive(handle);
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_UNKNOWN);
}

TEST_F(LibassentClient, ReportsConfirmedWriteWithoutResult) {
    open();
    Peer peer = daemon.client(handle, 11);
    write("x");
    peer.reply(peer.request(handle).id(), pb::UNKNOWN, "not remembered any more", 17);
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_CONFIRMED);
    EXPECT_EQ(g.error, CS_ERR_NOT_EXIST);
    EXPECT_EQ(g.index, 17u);
}

TEST_F(LibassentClient, DoesNotRetryPermanentRefusals) {
    open();
    Peer peer = daemon.client(handle, 11);
    write("x");
    peer.reply(peer.request(handle).id(), pb::BAD_REQUEST, "malformed");
    RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_NOT_DONE);
    EXPECT_EQ(g.error, CS_ERR_INVALID_PARAM);
    write("y");
    peer.reply(peer.request(handle).id(), pb::NOT_PERMITTED, "no");
    EXPECT_EQ(next().error, CS_ERR_ACCESS);
    write("z");
    peer.reply(peer.request(handle).id(), pb::OTHER_ERROR, "something of a later version");
    EXPECT_EQ(next().outcome, ASSENT_UNKNOWN)
        << "an unrecognized error must give an unknown outcome";
}

// A permission error must be reported after a short grace period for a starting daemon, instead of
// at the request's timeout.
TEST_F(LibassentClient, ReportsPermissionErrorBeforeTimeout) {
    const auto start = Clock::now();
    open();
    write("x", 60'000);
    pb::ServerFrame refused;
    refused.mutable_hello()->set_code(pb::NOT_PERMITTED);
    refused.mutable_hello()->set_reason("no");
    while (got.empty()) daemon.accept(handle).send(refused);
    EXPECT_GE(Clock::now() - start, std::chrono::seconds(3));
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_NOT_DONE);
    EXPECT_EQ(g.error, CS_ERR_ACCESS);
}

TEST_F(LibassentClient, ClusterChangeEndsSentWritesAsUnknown) {
    open();
    Peer peer = daemon.client(handle, 11);
    write("old");
    (void)peer.request(handle);
    peer.close();
    peer = daemon.client(handle, 12, 8);
    EXPECT_EQ(next().outcome, ASSENT_UNKNOWN);
    write("new");
    const pb::Request request = peer.request(handle);
    EXPECT_EQ(request.client().random(), 12u);
    EXPECT_EQ(request.sequence(), 1u);
}

TEST_F(LibassentClient, LimitsQueueAndReportsWhenWritable) {
    static int writable;
    writable = 0;
    open([](auto& m) {
        m.max_outstanding = 4;
        m.writable = [](assent_handle_t, void*) { ++writable; };
    });
    Peer peer = daemon.client(handle, 11);
    for (int i = 0; i < 4; ++i) write("x");
    EXPECT_EQ(assent_write(handle, "x", 1, 0, record_reply, &got), CS_ERR_TRY_AGAIN);
    EXPECT_EQ(assent_write(handle, "x", 1, 0, record_reply, &got), CS_ERR_TRY_AGAIN);
    EXPECT_EQ(state().outstanding, 4u);
    std::vector<uint64_t> ids;
    for (int i = 0; i < 4; ++i) ids.push_back(peer.request(handle).id());
    peer.reply(ids[0], pb::DONE, "", 1);
    (void)next();
    EXPECT_EQ(writable, 0) << "the writable callback must wait until half of the queue is free";
    peer.reply(ids[1], pb::DONE, "", 2);
    (void)next();
    dispatch_until(handle, [&] { return writable == 1; });
    peer.reply(ids[2], pb::DONE, "", 3);
    (void)next();
    EXPECT_EQ(writable, 1);
    write("x");
}

// Without this limit, replies would accumulate behind a slow callback while another thread keeps
// writing.
TEST_F(LibassentClient, UndeliveredReplyCountsAgainstLimit) {
    open([](auto& m) { m.max_outstanding = 2; });
    Peer peer = daemon.client(handle, 11);
    for (int i = 0; i < 2; ++i) write("x");
    for (int i = 0; i < 2; ++i) peer.reply(peer.request(handle).id(), pb::DONE, "", 1);
    // A blocking call is admitted despite the undelivered replies. It reads both of them, and gets
    // no reply itself.
    EXPECT_EQ(assent_read_wait(handle, ASSENT_READ_LOCAL, 0, "q", 1, 50, nullptr), CS_ERR_TIMEOUT);
    EXPECT_EQ(state().outstanding, 2u);
    EXPECT_EQ(assent_write(handle, "x", 1, 0, record_reply, &got), CS_ERR_TRY_AGAIN);
    (void)next();
    write("x");
}

TEST_F(LibassentClient, LimitsQueuedBytes) {
    open([](auto& m) { m.max_queued_bytes = 64u << 10; });
    const std::string large(48u << 10, 'x'), huge((2u << 20) + 1, 'x'), largest(2u << 20, 'x');
    write(large);
    EXPECT_EQ(assent_write(handle, large.data(), large.size(), 0, record_reply, &got),
              CS_ERR_TRY_AGAIN);
    EXPECT_EQ(assent_write(handle, huge.data(), huge.size(), 0, record_reply, &got),
              CS_ERR_TOO_BIG);
    EXPECT_EQ(state().outstanding, 1u) << "the oversized write must not be queued";
    Peer peer = daemon.client(handle, 11);
    peer.reply(peer.request(handle).id(), pb::DONE, "", 1);
    (void)next();
    // A request that exceeds the byte limit is admitted if the queue is empty.
    write(largest);
    EXPECT_EQ(peer.request(handle).write().data().size(), largest.size());
}

// During a rolling restart of corosync, a daemon can be unavailable for longer than a request's
// timeout.
TEST_F(LibassentClient, FailsOverFromUnavailableDaemon) {
    ScriptedDaemon other;
    other.start();
    const std::string both = daemon.path() + "," + other.path();
    open([&](auto& m) { m.address = both.c_str(); });
    Peer peer = daemon.client(handle, 11);
    dispatch_until(handle, [&] { return state().connected == 1; });
    write("one");
    write("two");
    const pb::Request one = peer.request(handle);
    const pb::Request two = peer.request(handle);
    peer.reply(one.id(), pb::NO_MAJORITY, "corosync is not there");
    EXPECT_TRUE(peer.is_silent(handle));
    EXPECT_EQ(state().connected, 1u)
        << "the session must stay open while another write is pending on it";
    peer.reply(two.id(), pb::NO_MAJORITY, "corosync is not there");
    Peer elsewhere = other.client(handle, 12);
    for (const pb::Request* sent : {&one, &two}) {
        const pb::Request resent = elsewhere.request(handle);
        EXPECT_EQ(resent.write().data(), sent->write().data());
        EXPECT_EQ(resent.sequence(), sent->sequence())
            << "the resent write must keep its sequence number so that it is applied at most once";
        elsewhere.reply(resent.id(), pb::DONE, "", 5);
        EXPECT_EQ(next().outcome, ASSENT_CONFIRMED);
    }
}

TEST_F(LibassentClient, FailsFastWithoutMaster) {
    open([](auto& m) { m.flags = ASSENT_FAIL_FAST; });
    Peer peer = daemon.client(handle, 11);
    write("one");
    const pb::Request request = peer.request(handle);
    EXPECT_TRUE(request.fail_fast());
    peer.reply(request.id(), pb::NO_MASTER, "no master is currently known");
    const RecordedReply got = next();
    EXPECT_EQ(got.outcome, ASSENT_NOT_DONE);
    EXPECT_EQ(got.code, 114);
    peer.close();
    ASSERT_EQ(::unlink(daemon.path().c_str()), 0);
    write("two");
    EXPECT_EQ(next().code, 69) << "the write must also fail fast if no daemon is running";
}

TEST_F(LibassentClient, RetriesReads) {
    open();
    Peer peer = daemon.client(handle, 11);
    ASSERT_EQ(assent_read(handle, ASSENT_READ_APPLIED_AFTER, 33, "q", 1, 20'000, record_reply,
                          &got),
              CS_OK);
    const pb::Request request = peer.request(handle);
    EXPECT_EQ(request.read().level(), pb::LEVEL_APPLIED_AFTER);
    EXPECT_EQ(request.read().index(), 33u);
    peer.close();
    peer = daemon.client(handle, 12);
    peer.reply(peer.request(handle).id(), pb::NO_MASTER, "no master");
    peer.reply(peer.request(handle).id(), pb::DONE, "", 34, "answer");
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_ANSWERED);
    EXPECT_EQ(g.data, "answer");
    EXPECT_EQ(g.index, 34u);
    ASSERT_EQ(assent_read(handle, ASSENT_READ_LINEARIZABLE, 0, "q", 1, 150, record_reply, &got),
              CS_OK);
    peer.reply(peer.request(handle).id(), pb::NO_MAJORITY, "no majority");
    const RecordedReply late = next();
    EXPECT_EQ(late.outcome, ASSENT_NOT_DONE);
    EXPECT_EQ(late.error, CS_ERR_TIMEOUT);
}

TEST_F(LibassentClient, ReconnectsAfterProtocolError) {
    open();
    const std::string too_long = "\xff\xff\xff\xff",
                      garbage = net::frame_length(3) + "\xff\xff\xff";
    pb::ServerFrame unsolicited;
    unsolicited.mutable_reply()->set_id(77);
    for (const std::string& bytes :
         {too_long, garbage, net::frame_length(0), std::string("HTTP/1.1 400 Bad Request\r\n")}) {
        Peer peer = daemon.accept(handle);
        (void)peer.receive(handle);
        peer.raw(bytes);
        EXPECT_TRUE(peer.wait_for_close(handle));
    }
    Peer before_hello = daemon.accept(handle);
    (void)before_hello.receive(handle);
    before_hello.send(unsolicited);
    EXPECT_TRUE(before_hello.wait_for_close(handle));
    Peer peer = daemon.client(handle, 11);
    peer.send(unsolicited);  // an unexpected reply is ignored
    write("x");
    const pb::Request request = peer.request(handle);
    peer.hello(12);  // a second Hello is invalid
    EXPECT_TRUE(peer.wait_for_close(handle));
    peer = daemon.client(handle, 13);
    peer.send_application([](auto& m) {
        m.mutable_role()->set_master(true);
    });  // Role is invalid in a client session.
    EXPECT_TRUE(peer.wait_for_close(handle));
    peer = daemon.client(handle, 14);
    peer.reply(0, pb::BUSY, "too many sessions");
    EXPECT_TRUE(peer.wait_for_close(handle));
    peer = daemon.client(handle, 15);
    const pb::Request resent = peer.request(handle);
    EXPECT_EQ(resent.sequence(), request.sequence());
    EXPECT_EQ(resent.client().random(), 11u);
}

TEST_F(LibassentClient, ReportsSessionRefusalInReplyAndCallback) {
    static std::string refusal_reason;
    refusal_reason.clear();
    open([](auto& m) {
        m.connection = [](assent_handle_t, int, const char* reason, void*) {
            refusal_reason = reason;
        };
    });
    Peer peer = daemon.accept(handle);
    (void)peer.receive(handle);
    pb::ServerFrame frame;
    frame.mutable_hello()->set_code(pb::BAD_REQUEST);
    frame.mutable_hello()->set_reason("no group 'jobs' is configured");
    peer.send(frame);
    dispatch_until(handle, [&] { return !refusal_reason.empty(); });
    EXPECT_EQ(refusal_reason, "no group 'jobs' is configured");
    write("x", 40);
    const RecordedReply g = next();
    EXPECT_EQ(g.outcome, ASSENT_NOT_DONE);
    EXPECT_EQ(g.reason, refusal_reason);
}

}  // namespace
}  // namespace assent::test
