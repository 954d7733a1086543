#include "core/serving.h"

#include "core/compaction.h"
#include "core/progress.h"
#include "core/sending.h"

namespace assent::core {

namespace {

constexpr int64_t kReadingUs = 5'000'000;  // a read that nobody has asked for since is not waited for
// On a slow disk each would stand behind those that nobody waits for any more.
constexpr int64_t kReadAgainUs = 60'000'000;
constexpr int64_t kParkedUs = 1'000'000;

// The last position that this ledger shares with the asker's, by the asker's newest runs: two ledgers with the same epoch
// at an index are the same up to it.
Position common_position(const Self& me, const Fetch& f) {
    if (f.matched.index && me.log.has(f.matched)) return me.log.at(f.matched.index);
    // Is that one common, it asks: what is here says it.
    if (f.runs.empty()) return me.log.at(std::min(f.last.index, me.log.last().index));
    Index end = f.last.index;
    for (const Run& theirs : f.runs) {
        for (auto mine = me.log.runs().rbegin(); mine != me.log.runs().rend(); ++mine) {
            if (mine->epoch < theirs.epoch) break;
            if (mine->epoch != theirs.epoch || !agree(mine->digest, theirs.digest)) continue;
            Index my_end = mine == me.log.runs().rbegin() ? me.log.last().index : prior(std::prev(mine)->first);
            Index common = std::min(end, my_end);
            if (common >= std::max(theirs.first, mine->first)) return me.log.at(common);
        }
        if (!theirs.first) break;
        end = prior(theirs.first);
    }
    return {};
}

// Only what is durable here, and matches the master of this epoch: what this node acked itself. False: there is no more.
bool read_for(Self& me, NodeId to, const Fetch& f, const Position& previous) {
    const Index limit = own_durable(me);
    if (previous.index >= limit) return false;
    // The disk is slow and the asker has timed out: what is being read for it will do.
    Reading& reading = me.serving.reading[to];
    reading.asked_us = me.now();
    if (reading.since_us && reading.epoch == f.epoch && me.now() - reading.since_us < kReadAgainUs) return true;
    reading.epoch = f.epoch;
    reading.since_us = me.now();
    const uint64_t most_bytes = std::clamp(f.most_bytes, me.options.fetch_bytes, kMostPieceBytes);
    me.update.serve.push_back({to, f.id, f.epoch, previous, next(previous.index), limit, most_bytes});
    return true;
}

void tell_end(Self& me, NodeId to, const Fetch& f, const Position& previous) {
    Entries none;
    none.epoch = f.epoch;
    none.id = f.id;
    none.previous = previous;
    none.last = previous;
    send(me, to, std::move(none), me.ballot_seq());
}

void serve_fetch(Self& me, Mastership& my, NodeId to, const Fetch& f) {
    const Position previous = common_position(me, f);
    if (read_for(me, to, f, previous)) return;
    if (previous.index < me.log.last().index) {
        my.parked[to] = {f, me.now() + kParkedUs};  // until the next sync
    } else {
        tell_end(me, to, f, previous);
    }
}

}  // namespace

void on(Self& me, Mastership& my, const Header& h, const Fetch& f) {
    constexpr size_t kMostParked = 128;
    if (f.epoch == me.state.ballot && my.parked.size() < kMostParked) serve_fetch(me, my, h.from, f);
}

// What a follower has above what it acked may be anybody's: the asker would take it for this master's.
void on(Self& me, const Followed& theirs, const Header& h, const Fetch& f) {
    if (f.epoch != me.state.ballot || !theirs.matched) return;
    Position previous = common_position(me, f);
    if (read_for(me, h.from, f, previous)) return;
    const Index limit = own_durable(me);
    if (previous.index > limit) previous = me.log.at(limit);
    tell_end(me, h.from, f, previous);
}

void serve_parked(Self& me, Mastership& my) {
    const auto parked = std::exchange(my.parked, {});
    for (const auto& [node, p] : parked) {
        if (me.now() < p.until_us) serve_fetch(me, my, node, p.fetch);
    }
}

// One of the voters that this master waits for gets what it lacks.
bool reads_for_voter(const Self& me) {
    return std::any_of(me.serving.reading.begin(), me.serving.reading.end(), [&me](const auto& r) {
        const auto& [node, reading] = r;
        auto peer = me.others.peers.find(node);
        return reading.epoch == me.state.ballot && me.now() - reading.asked_us < kReadingUs &&
               peer != me.others.peers.end() && find_voter(me.log.config(), node, peer->second.ledger);
    });
}

void on(Self& me, event::EntriesRead& e) {
    me.serving.reading.erase(e.to);
    if (!e.entries.empty()) me.serving.served_us = me.now();
    if (e.epoch != me.state.ballot) return;
    if (e.dropped) return serve_compaction_point(me, e);
    if (e.entries.empty()) return;
    Index limit = own_durable(me);
    Index upto = e.entries.back()->index;
    if (upto > limit || !me.log.has(e.entries.back()->position())) return;
    Entries m;
    m.epoch = e.epoch;
    m.id = e.id;
    m.previous = e.previous;
    m.entries = std::move(e.entries);
    m.last = me.log.at(limit);
    m.verdicts = announced(me);
    send(me, e.to, std::move(m), me.ballot_seq());
}

}  // namespace assent::core
