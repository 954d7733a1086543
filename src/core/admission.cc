#include "core/admission.h"

#include "core/ballot.h"
#include "core/incarnations.h"

namespace assent::core {

namespace {

bool drop(Self& me, const char* why, const Header& h, const Message& m) {
    ++me.others.dropped;
    std::string line = concat("dropped ", name(m), " of node ", h.from, ": ", why);
    if (me.others.logged_drops.size() < 256 && me.others.logged_drops.insert(line).second)
        me.say(line + " (said once)");
    return false;
}

bool admit_sequence(Self& me, const Header& h) {
    Peer& peer = me.others.peers[h.from];
    if (h.sequence <= peer.sequence) return false;
    if (peer.sequence != 0 && h.sequence != peer.sequence + 1) {
        me.say(concat("gap on CPG: node ", h.from, " sent ", h.sequence, " after ", peer.sequence));
        // Whatever was lost, the master's next heartbeat tells whether entries are missing.
        if (h.from == me.master) me.followed.behind = {me.state.ballot, next(me.log.last().index)};
    }
    peer.sequence = h.sequence;
    return true;
}

}  // namespace

bool admit(Self& me, const event::Received& e) {
    const Header& h = e.header;
    const Message& m = e.message;
    if (h.from == me.node) return false;
    if (!h.from) return drop(me, "no sender", h, m);
    if (h.version < kProtocolMin || h.version > me.options.protocol_max)
        return drop(me, "unknown protocol version", h, m);
    Peer& peer = me.others.peers[h.from];
    if (peer.incarnation != h.incarnation) {
        // CPG may bring a message of an earlier incarnation after the peer connection brought one of a later.
        if (replaced(me, peer, h, m, e.by_cpg)) {
            note_replaced(peer, h, m);
            return drop(me, "replaced incarnation", h, m);
        }
        begin_incarnation(me, peer, h);
        // A restart ends mastership (R1).
        if (h.from == me.master) forget_master(me, concat("master ", me.master, " was started again"));
    }
    if (e.by_cpg && !admit_sequence(me, h)) return drop(me, "seen before", h, m);
    note_incarnation(peer, h, e.by_cpg);
    note_ballot(peer, m);
    if (h.to && h.to != me.node) return false;
    peer.heard_us = me.now();
    peer.foreign = h.cluster && me.state.cluster && h.cluster != me.state.cluster;
    if (peer.foreign) return drop(me, "foreign cluster_id", h, m);
    if (!h.cluster && me.state.cluster && !std::holds_alternative<Status>(m)) return drop(me, "no cluster_id", h, m);
    return true;
}

}  // namespace assent::core
