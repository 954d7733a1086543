// Watches through libassent, against a scripted daemon.
#include <vector>

#include "libassent_client_support.h"

namespace assent::test {
namespace {

TEST_F(LibassentClient, WatchReportsWritesInOrder) {
    struct Seen {
        std::vector<std::pair<assent_watch_event_t, uint64_t>> events;
        std::string reason;
    } seen;
    open();
    uint64_t watch = 0;
    ASSERT_EQ(assent_watch(
                  handle, "3",
                  [](assent_handle_t, const assent_watched_t* w, void* user) {
                      static_cast<Seen*>(user)->events.emplace_back(w->event, w->index);
                      static_cast<Seen*>(user)->reason = w->reason;
                  },
                  &seen, &watch),
              CS_OK);
    const auto show = [](Peer& peer, uint64_t id, std::vector<uint64_t> indexes, uint64_t upto) {
        pb::ServerFrame frame;
        frame.mutable_watched()->set_id(id);
        for (uint64_t i : indexes) frame.mutable_watched()->add_writes()->set_index(i);
        frame.mutable_watched()->set_upto(upto);
        peer.send(frame);
    };
    Peer peer = daemon.client(handle, 11);
    pb::Request request = peer.request(handle);
    EXPECT_EQ(request.watch().from(), 3u);
    show(peer, request.id(), {3, 5}, 6);
    const pb::ClientFrame taken = peer.receive(handle);
    EXPECT_EQ(taken.watch_ack().id(), request.id());
    EXPECT_EQ(taken.watch_ack().upto(), 6u);
    peer.close();
    peer = daemon.client(handle, 12);
    request = peer.request(handle);
    EXPECT_EQ(request.watch().from(), 7u) << "the watch must resume at its previous position";
    show(peer, request.id(), {6, 7}, 7);
    dispatch_until(handle, [&] { return seen.events.size() == 5; });
    const std::vector<std::pair<assent_watch_event_t, uint64_t>> wanted{{ASSENT_WATCH_WRITE, 3},
                                                                        {ASSENT_WATCH_WRITE, 5},
                                                                        {ASSENT_WATCH_PROGRESS, 6},
                                                                        {ASSENT_WATCH_WRITE, 7},
                                                                        {ASSENT_WATCH_PROGRESS, 7}};
    EXPECT_EQ(seen.events, wanted);
    (void)peer.receive(handle);
    peer.reply(request.id(), pb::OTHER_ERROR, "the ledger begins later");
    dispatch_until(handle, [&] { return seen.events.size() == 6; });
    EXPECT_EQ(seen.events.back().first, ASSENT_WATCH_ENDED);
    EXPECT_EQ(seen.reason, "the ledger begins later");
    EXPECT_EQ(assent_unwatch(handle, watch), CS_ERR_NOT_EXIST);
}

// The new cluster reuses indexes, so resuming at the old position would skip writes.
TEST_F(LibassentClient, WatchEndsWhenClusterIsBootstrappedAgain) {
    struct Seen {
        uint64_t upto = 0;
        int32_t code = 0;
    } seen;
    open();
    uint64_t watch = 0;
    const auto note = [](assent_handle_t, const assent_watched_t* w, void* user) {
        auto& s = *static_cast<Seen*>(user);
        s.upto = w->index;
        s.code = w->exit_code;
    };
    ASSERT_EQ(assent_watch(handle, "3", note, &seen, &watch), CS_OK);
    Peer peer = daemon.client(handle, 11);
    pb::ServerFrame frame;
    frame.mutable_watched()->set_id(peer.request(handle).id());
    frame.mutable_watched()->set_upto(1000);
    peer.send(frame);
    dispatch_until(handle, [&] { return seen.upto == 1000; });
    peer.close();
    peer = daemon.client(handle, 12, 8);
    EXPECT_TRUE(dispatch_until(handle, [&] { return seen.code != 0; }));
    EXPECT_EQ(seen.code, pb::NO_SUCH_KEY);
}

TEST_F(LibassentClient, KeyWatchResumesWithinAWriteOnlyAfterItsQueueIsEmpty) {
    open();
    uint64_t watch = 0;
    EXPECT_EQ(assent_watch_keys(handle, "a", 1, "3-", nullptr, nullptr, &watch),
              CS_ERR_INVALID_PARAM);
    ASSERT_EQ(assent_watch_keys(handle, "a", 1, "4-0-0-0-0-0-0-0z", nullptr, nullptr, &watch),
              CS_OK);
    const auto send_changes = [this](Peer& peer, uint64_t count) {
        const pb::Request request = peer.request(handle);
        EXPECT_EQ(request.watch().key_prefix(), "a");
        EXPECT_EQ(request.watch().from(), 4u);
        pb::ServerFrame frame;
        frame.mutable_watched()->set_id(request.id());
        frame.mutable_watched()->set_upto(3);
        for (uint64_t ordinal = 1; ordinal <= count; ++ordinal) {
            pb::KeyChange& change = *frame.mutable_watched()->add_key_changes();
            change.set_index(4);
            change.set_ordinal(ordinal);
            change.set_key("a" + std::to_string(ordinal));
        }
        peer.send(frame);
    };
    const auto take_key = [&](uint32_t wait_ms) {
        assent_change_t change{};
        change.size = sizeof change;
        return assent_change_take(handle, watch, wait_ms, &change) == CS_OK
                   ? std::string(static_cast<const char*>(change.item.key), change.item.key_length)
                   : "none";
    };
    Peer peer = daemon.client(handle, 11);
    send_changes(peer, 2);
    EXPECT_EQ(take_key(20'000), "a1");
    peer.close();
    peer = daemon.client(handle, 12);
    dispatch_until(handle, [this] { return state().connects == 2; });
    EXPECT_TRUE(peer.is_silent(handle));
    EXPECT_EQ(take_key(0), "a2");
    EXPECT_EQ(take_key(0), "none");
    send_changes(peer, 3);
    EXPECT_EQ(take_key(20'000), "a3");
}

// assent_watch(3) lists these codes. The library retries after any other code.
TEST_F(LibassentClient, WatchEndsOnlyWithDocumentedCodes) {
    const std::vector<std::pair<pb::Code, cs_error_t>> ends{{pb::NO_SUCH_KEY, CS_ERR_NOT_EXIST},
                                                            {pb::USAGE, CS_ERR_INVALID_PARAM},
                                                            {pb::BAD_REQUEST, CS_ERR_INVALID_PARAM},
                                                            {pb::NOT_PERMITTED, CS_ERR_ACCESS},
                                                            {pb::OTHER_ERROR, CS_ERR_LIBRARY}};
    const std::vector<pb::Code> passing{pb::DONE, pb::BUSY, pb::NO_MAJORITY, pb::NO_MASTER,
                                        pb::TIMED_OUT};
    using Ended = std::pair<int32_t, cs_error_t>;
    std::vector<Ended> seen, wanted;
    open();
    std::unique_ptr<Peer> peer;
    for (const auto& [code, error] : ends) {
        uint64_t watch = 0;
        ASSERT_EQ(assent_watch(
                      handle, "3",
                      [](assent_handle_t, const assent_watched_t* w, void* user) {
                          EXPECT_EQ(w->event, ASSENT_WATCH_ENDED);
                          static_cast<std::vector<Ended>*>(user)->emplace_back(w->exit_code,
                                                                               w->error);
                      },
                      &seen, &watch),
                  CS_OK);
        if (!peer) peer = std::make_unique<Peer>(daemon.client(handle, 11));
        for (const pb::Code transient_code : passing)
            peer->reply(peer->request(handle).id(), transient_code, "not now");
        peer->reply(peer->request(handle).id(), code, "for ever");
        wanted.emplace_back(code, error);
        EXPECT_TRUE(dispatch_until(handle, [&] { return seen.size() == wanted.size(); }));
    }
    EXPECT_EQ(seen, wanted);
}

}  // namespace
}  // namespace assent::test
