// Bug: an entry was identified by its epoch and index, but that pair can be reused, either by a
// cluster restored from copies made at different times or by a master whose virtual machine was
// rolled back with its memory. Two different entries then counted as equal. Nodes kept different
// data permanently, and a write that only one node had was reported as confirmed.
// Fix: a running digest (core/digest.h), and rules for ledgers that have diverged (R16).
#include "consensus/core/digest.h"
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

// Returns a ledger of a three-node cluster with the CONFIG entry, the EPOCH entry of epoch 1 and
// writes up to `last`. All writes but the last are known to be confirmed. Different values of
// `label` produce different digests.
std::vector<EntryPtr> make_history(const std::string& label, uint64_t last) {
    std::vector<EntryPtr> entries = Bench::bootstrapped_ledger(3);
    auto epoch = entry_at(2, 1, EntryKind::epoch);
    epoch->data = label;
    entries.push_back(epoch);
    for (uint64_t i = 3; i <= last; ++i) entries.push_back(steady_state_write(i));
    uint64_t digest = 0;
    for (EntryPtr& e : entries) {
        auto copy = std::make_shared<Entry>(*e);
        digest = copy->digest = compute_digest(digest, *copy);
        e = copy;
    }
    return entries;
}

Heartbeat heartbeat_for(const std::vector<EntryPtr>& ledger, uint64_t epoch,
                        DecidedIndexes decided) {
    Heartbeat heartbeat{Epoch(epoch), 1, ledger.back()->position(), decided, {}, {}};
    heartbeat.epoch_entry = ledger[1]->position();
    return heartbeat;
}

struct ConnectedBench : Bench {
    explicit ConnectedBench(const std::vector<EntryPtr>& ledger)
        : Bench(3, Bench::voter_state(1), ledger) {
        connect_all_nodes();
    }
    bool quarantines_on(const Heartbeat& heartbeat) {
        Header header;
        header.from = NodeId(2);
        header.ledger = LedgerId(102);
        header.incarnation = Incarnation(502);
        header.cluster = cluster();
        return deliver(event::MessageReceived{header, heartbeat, false}).requires_quarantine();
    }
};

TEST(DivergedHistory, NodeQuarantinesDataOnlyIfMajorityHasOtherHistory) {
    ConnectedBench node(make_history("mine", 6));
    ASSERT_EQ(node.view().confirmed, Index(5));
    const std::vector<EntryPtr> other_history = make_history("theirs", 6);
    EXPECT_FALSE(node.quarantines_on(heartbeat_for(other_history, 1, {})));
    EXPECT_EQ(node.view().last.index, Index(6)) << "no entry may be truncated";
    EXPECT_EQ(node.view().matched, Index(0)) << "no entry may count as matching that master";
    EXPECT_FALSE(node.exit_kind());
    const Heartbeat announced = heartbeat_for(other_history, 1, {Index(5), Index(5)});
    EXPECT_FALSE(node.quarantines_on(announced))
        << "that master may be counting voters that were replaced long ago";
    Status other = node.peer_status();
    other.master = NodeId(2);
    other.master_epoch = Epoch(1);
    node.receive(3, other);
    EXPECT_FALSE(node.quarantines_on(announced)) << "node 3 may not have compared its ledger yet";
    other.last = other_history.back()->position();
    other.epoch_digest = other_history[1]->digest;
    node.receive(3, other);
    other.outline = {other.last, {{Epoch(1), Index(2), other.epoch_digest}}, {}};
    node.receive(2, other);
    EXPECT_FALSE(node.quarantines_on(announced)) << "the master has not recorded the loss";
    other.outline.lost = {node.replica().readiness().confirmed};
    node.receive(2, other);
    EXPECT_EQ(node.exit_kind(), ExitKind::quarantine) << "a majority has the other history";
}

TEST(DivergedHistory, MasterWithSameHistoryIsFollowed) {
    ConnectedBench node(make_history("mine", 6));
    EXPECT_FALSE(
        node.quarantines_on(heartbeat_for(make_history("mine", 6), 1, {Index(5), Index(5)})));
    EXPECT_EQ(node.view().matched, Index(6));
}

// A node that has compacted its ledger sends a compaction point instead of entries. Accepting one
// from another history would silently discard confirmed writes.
TEST(DivergedHistory, CompactionPointOfOtherHistoryIsRefused) {
    for (const bool is_same : {false, true}) {
        ConnectedBench node(make_history("mine", 6));
        const std::vector<EntryPtr> other_history = make_history(is_same ? "mine" : "theirs", 6);
        const Position end{Epoch(1), Index(900), 5};
        Heartbeat heartbeat = heartbeat_for(other_history, 1, {});
        heartbeat.last = end;
        node.quarantines_on(heartbeat);
        const auto compaction_point = compaction_point_at(end, Bench::bootstrapped_ledger(3));
        compaction_point->runs[1].digest = other_history[1]->digest;
        node.receive(2, Entries{Epoch(1), 1, end, {}, end, {}, compaction_point});
        EXPECT_EQ(node.view().last.index, Index(is_same ? 900 : 6));
    }
}

// A master that is resumed with its memory forks the history within one epoch. The last confirmed
// write of this node has the index and the sequence number 5.
TEST(DivergedHistory, CompactionPointMustNotContradictConfirmedWrite) {
    const auto is_installed = [](uint64_t next_epoch_start, const ClientRecord& client) {
        ConnectedBench node(make_history("mine", 6));
        const Position end{Epoch(2), Index(900), 5};
        node.receive(2, Heartbeat{Epoch(2), 1, end, {}, {}, {}});
        const auto point = compaction_point_at(end, Bench::bootstrapped_ledger(3));
        point->runs[2].first = Index(next_epoch_start);
        point->clients.clients = {client};
        node.receive(2, Entries{Epoch(2), 1, end, {}, end, {}, point});
        return node.view().last == end;
    };
    const ClientId id{Index(0), 77};
    EXPECT_TRUE(is_installed(6, {id, 6, Index(9), {}}));
    EXPECT_FALSE(is_installed(5, {id, 6, Index(9), {}})) << "the epoch ends before the write";
    EXPECT_TRUE(is_installed(20, {id, 5, Index(5), {{5, {Outcome::confirmed, 0, Index(5)}}}}));
    EXPECT_FALSE(is_installed(20, {id, 5, Index(9), {{5, {Outcome::confirmed, 0, Index(9)}}}}));
    EXPECT_FALSE(is_installed(20, {id, 5, Index(4), {}})) << "the client has never sent the write";
}

TEST(DivergedHistory, CandidateLackingVotersConfirmedEntryIsNotElected) {
    const std::vector<EntryPtr> own_history = make_history("mine", 6);
    for (const bool is_same : {false, true}) {
        ConnectedBench node(own_history);
        const Epoch epoch = node.start_election();
        ASSERT_EQ(node.view().role, Role::candidate);
        const Position confirmed = make_history(is_same ? "mine" : "theirs", 6)[4]->position();
        node.receive(2, Vote{epoch, true, epoch, confirmed, false, confirmed});
        EXPECT_EQ(node.view().role, is_same ? Role::master : Role::candidate);
    }
}

// The master's machine was rolled back, and the master proposes a second entry for the same index.
TEST(RolledBackMaster, FollowerKeepsFirstEntryAndReportsItsDigest) {
    const std::vector<EntryPtr> ledger = make_history("one", 6);
    ConnectedBench node(ledger);
    EXPECT_FALSE(node.quarantines_on(heartbeat_for(ledger, 1, {Index(5), Index(5)})));
    node.sync();
    node.take_all_sent();
    auto conflicting = std::make_shared<Entry>(*ledger.back());
    conflicting->data = "another";
    conflicting->digest = compute_digest(ledger[4]->digest, *conflicting);
    node.receive(2, Propose{Epoch(1), ledger[4]->position(), {conflicting}, Index(6), {}});
    node.sync();
    EXPECT_EQ(node.view().last.digest, ledger.back()->digest)
        << "the first entry may already be confirmed";
    node.sleep(30'000);
    const std::vector<RoutedMessage> statuses = node.take_sent<Status>();
    ASSERT_FALSE(statuses.empty());
    EXPECT_EQ(std::get<Status>(statuses[0].message).last.digest, ledger.back()->digest);
}

TEST(RolledBackMaster, ExitsWhenAckHasDifferentDigest) {
    for (const bool is_same : {true, false}) {
        Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
        bench.become_master_of_three();
        const Position last = bench.view().last;
        Ack ack{last.epoch, last.index, last.index, {}};
        ack.digest = last.digest + !is_same;
        bench.receive(2, ack);
        EXPECT_EQ(bench.exit_kind() == ExitKind::restart, !is_same);
    }
}

// A peer has seen this incarnation report a higher durable index, in the same ballot, than it has
// now.
TEST(RolledBackFollower, ExitsWhenPeerReportsHigherDurableIndex) {
    const std::vector<EntryPtr> ledger = make_history("one", 6);
    for (const uint64_t durable : {6, 9}) {
        ConnectedBench node(ledger);
        Status status = node.peer_status();
        status.observations[0].current_progress = {Epoch(1), {Epoch(1), Index(durable)}, Index(6)};
        node.receive(2, status);
        EXPECT_EQ(node.exit_kind() == ExitKind::restart, durable == 9);
    }
}

}  // namespace
}  // namespace assent
