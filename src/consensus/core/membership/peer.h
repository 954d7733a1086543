// What this node knows about one other node across that node's restarts. Each run of a node's
// process is an incarnation.
//
// The record serves two purposes. First, it filters out delayed messages from earlier
// incarnations. Second, it remembers the highest ballot and indexes that each incarnation reported,
// so that the node can be notified if it restarts with lower values (rule R15).
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <map>

#include "consensus/core/event.h"
#include "consensus/core/message.h"

namespace assent::core {

class Peer {
  public:
    // Returns the ledger ID of the current incarnation, or 0 if no message has arrived.
    LedgerId ledger_id() const { return ledger_id_; }
    // Returns the current incarnation, or 0 if no message has arrived.
    Incarnation incarnation() const { return incarnation_; }
    // Returns when the first message of the current incarnation arrived.
    int64_t first_heard_us() const { return first_heard_us_; }
    // Returns when the peer's last message to this node arrived.
    int64_t last_heard_us() const { return last_heard_us_; }
    // Returns whether the peer's last message came from another cluster.
    bool is_foreign() const { return is_foreign_; }
    // Returns the sequence number of the last CPG message from the current incarnation, or 0.
    uint64_t cpg_sequence() const { return cpg_sequence_; }
    // Returns whether CPG has delivered this message before. A process that was resumed from a
    // snapshot of its memory uses sequence numbers again, but in a later ring.
    bool is_cpg_duplicate(const Header& header) const {
        return header.sequence <= cpg_sequence_ && header.ring.sequence <= cpg_ring_sequence_;
    }
    // Returns whether `received` was sent by an earlier incarnation. Call only for a message that
    // is not from the current incarnation.
    bool is_from_earlier_incarnation(const event::MessageReceived& received) const;
    // Returns what the node has reported about its current ledger, for inclusion in a STATUS.
    PeerObservation summarize_reports() const;

    // Makes the sender of `header` the current incarnation.
    void begin_incarnation(const Header& header, int64_t now_us = 0);
    // Records what a dropped message from an earlier incarnation reveals about its ledger.
    void record_stale_message(const Header& header, const Message& message);
    // Records the ballot of a message from the current incarnation, and whether the message arrived
    // over CPG or over the peer connection.
    void record_message(const event::MessageReceived& received);
    // Records the arrival of a message that is addressed to this node.
    void record_contact(int64_t now_us, bool is_foreign) {
        last_heard_us_ = now_us;
        is_foreign_ = is_foreign;
    }
    // Records the ballot and indexes that the current incarnation has reported as durable.
    void record_progress(const ReportedProgress& progress);
    // Records the sequence number of a STATUS, which is 0 if it did not travel over CPG. Returns
    // false if a STATUS with the same or a higher number has already arrived.
    bool advance_status_sequence(uint64_t sequence);

  private:
    struct PastIncarnation {
        LedgerId ledger;
        Incarnation incarnation;
        // The highest values that the incarnation reported.
        ReportedProgress progress;
        // Whether one of its messages arrived over CPG.
        bool was_seen_on_cpg;
    };
    struct StaleReport {
        LedgerId ledger;
        ReportedProgress progress;
    };

    // These fields are documented at their accessors.
    LedgerId ledger_id_;
    Incarnation incarnation_;
    int64_t first_heard_us_ = 0;
    int64_t last_heard_us_ = 0;
    bool is_foreign_ = false;
    uint64_t cpg_sequence_ = 0;
    // The sequence number of the ring in which that message was sent.
    uint64_t cpg_ring_sequence_ = 0;
    // The CPG sequence number of the newest STATUS from the current incarnation.
    uint64_t status_sequence_ = 0;

    // The incarnation that sent the last CPG message.
    Incarnation last_cpg_incarnation_;

    // The highest values that the current incarnation has reported.
    ReportedProgress progress_;
    // The most recent earlier incarnations, oldest first.
    std::deque<PastIncarnation> past_incarnations_;
    // The highest values from incarnations that no longer fit into `past_incarnations_`. They are
    // kept per ledger, because a replaced disk may be put back.
    std::map<LedgerId, ReportedProgress> archived_progress_;
    // The highest values in the messages that were dropped as stale, by incarnation.
    std::map<Incarnation, StaleReport> stale_reports_;
};

}  // namespace assent::core
