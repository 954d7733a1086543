#include "consensus/core/invariants.h"

#include <algorithm>

#include "consensus/core/text.h"

namespace assent {
namespace {

bool has_arbiters(const Config& config) {
    return config.arbitration || config.outgoing_arbitration;
}

}  // namespace

bool is_same_entry(const Entry& a, const Entry& b) {
    if (a.index != b.index || a.epoch != b.epoch || a.kind != b.kind || a.client != b.client)
        return false;
    if (a.sequence != b.sequence || a.first_unanswered != b.first_unanswered || a.data != b.data)
        return false;
    if (!(a.cancel == b.cancel) || a.announced != b.announced || !a.config != !b.config)
        return false;
    if (a.fencing_number != b.fencing_number || a.skip != b.skip || a.stamp != b.stamp)
        return false;
    if (!a.loss != !b.loss || (a.loss && *a.loss != *b.loss)) return false;
    return !a.config || *a.config == *b.config;
}

void Invariants::record_violation(const char* rule, const std::string& detail) {
    if (!violation_) violation_ = fmt::format("{} on node {}: {}", rule, node_, detail);
}

// This is a macro so that the message is formatted only when the check fails. That matters because
// the checks run after every step.
#define require(condition, rule, ...)                                       \
    do {                                                                    \
        if (!(condition)) record_violation(rule, fmt::format(__VA_ARGS__)); \
    } while (0)

std::optional<std::string> Invariants::find_violation(const ReplicaView& before,
                                                      const ReplicaView& after,
                                                      const Update& update) {
    violation_.reset();
    check_monotonicity(before, after);
    // A stored entry may be truncated only if other nodes have lost it in a rollback (rule R15).
    Index kept = before.stored;
    if (update.persist && update.persist->truncate_from)
        kept = std::min(kept, prior(update.persist->truncate_from));
    if (update.persist && update.persist->resets_ledger)
        kept = std::min(kept, update.persist->compaction_point->position.index);
    require(after.stored >= kept, "I6", "the stored index decreased from {} to {}", before.stored,
            after.stored);
    check_index_order(before, after);
    if (update.persist) check_persist(before, after, *update.persist);
    if (!has_stepped_) delivered_index_ = before.delivered;
    has_stepped_ = true;
    check_decided_entries(after, update.decided_entries);
    const bool is_rolled_back = before.state.rolled_back && after.state.rolled_back;
    // A master that stops can propose an entry and then resign in the same step.
    Epoch mastered_epoch = update.has_stepped_down ? before.state.ballot : Epoch();
    if (after.role == Role::master) mastered_epoch = after.master_epoch;
    for (const OutgoingMessage& outgoing : update.messages)
        check_message(after, outgoing, is_rolled_back, mastered_epoch);
    return violation_;
}

void Invariants::check_monotonicity(const ReplicaView& before, const ReplicaView& after) {
    const NodeState& previous = before.state;
    const NodeState& current = after.state;
    require(current.ballot >= previous.ballot, "I6",
            "the node's current epoch decreased from {} to {}", previous.ballot, current.ballot);
    require(current.ballot != previous.ballot || !previous.voted_for ||
                current.voted_for == previous.voted_for,
            "R2", "the node voted for both node {} and node {} in epoch {}", previous.voted_for,
            current.voted_for, current.ballot);
    require(current.ledger == previous.ledger && current.node == previous.node, "R9",
            "the node's identity changed");
    const bool recovered = after.config.cluster == current.cluster &&
                           after.config.ancestor.cluster == previous.cluster;
    require(!previous.cluster || current.cluster == previous.cluster || recovered, "R9",
            "the cluster ID changed");
    require(after.confirmed >= before.confirmed, "I6", "the confirm index decreased from {} to {}",
            before.confirmed, after.confirmed);
    bool same_application = after.application_incarnation == before.application_incarnation;
    require(!same_application || after.applied >= before.applied, "I6",
            "the applied index decreased from {} to {}", before.applied, after.applied);
    bool same_master_epoch =
        before.master && after.master && before.master_epoch == after.master_epoch;
    require(!same_master_epoch || before.master == after.master, "I1",
            "epoch {} has two masters: nodes {} and {}", after.master_epoch, before.master,
            after.master);
    bool stayed_master = before.role == Role::master && after.role == Role::master &&
                         before.master_epoch == after.master_epoch;
    require(!stayed_master || after.last >= before.last, "R3",
            "the master's ledger shrank and now ends at {}", after.last);
}

void Invariants::check_index_order(const ReplicaView& before, const ReplicaView& after) {
    require(after.applied <= after.confirmed, "R7",
            "the applied index {} exceeds the confirm index {}", after.applied, after.confirmed);
    require(after.confirmed == before.confirmed || after.confirmed <= after.stored, "R7",
            "the confirm index {} exceeds the stored index {}", after.confirmed, after.stored);
    require(after.confirmed == before.confirmed || after.confirmed <= after.last.index, "R7",
            "the confirm index {} is past the end of the ledger at {}", after.confirmed,
            after.last);
    require(after.accepted_index <= after.durable, "R5",
            "the accepted index {} exceeds the durable index {}", after.accepted_index,
            after.durable);
    require(after.durable <= after.last.index, "R4",
            "the durable index {} is past the end of the ledger at {}", after.durable, after.last);
    require(after.matched <= after.last.index, "R3",
            "the matched index {} is past the end of the ledger at {}", after.matched, after.last);
    require(after.last.epoch <= after.state.ballot, "R1",
            "the last ledger entry {} has a higher epoch than the node's current epoch {}",
            after.last, after.state.ballot);
    if (after.role != Role::master) return;
    require(after.master == node_, "R2",
            "the node has the master role but reports node {} as master", after.master);
    require(after.master_epoch == after.state.ballot, "R1",
            "the node is master of epoch {}, but its current epoch is {}", after.master_epoch,
            after.state.ballot);
    bool confirm_index_advanced = before.role == Role::master &&
                                  before.master_epoch == after.master_epoch &&
                                  after.confirmed > before.confirmed;
    require(!confirm_index_advanced || after.stored >= after.epoch_entry ||
                after.confirmed <= after.peer_compacted_index,
            "R6", "the master confirmed index {} before its EPOCH entry {} was stored",
            after.confirmed, after.epoch_entry);
}

void Invariants::check_persist(const ReplicaView& before, const ReplicaView& after,
                               const Persist& persist) {
    require(!last_persist_seq_ || persist.seq.value == last_persist_seq_.value + 1, "R4",
            "persist request {} is out of sequence: the previous request was {}", persist.seq,
            last_persist_seq_);
    last_persist_seq_ = persist.seq;
    Index last = before.last.index;
    if (persist.truncate_from) {
        require(persist.truncate_from > before.confirmed, "I3",
                "truncation from index {} removes entries confirmed up to {}",
                persist.truncate_from, before.confirmed);
        last = std::min(last, prior(persist.truncate_from));
    }
    if (persist.resets_ledger) {
        last = persist.compaction_point->position.index;
        require(last > before.confirmed, "R11",
                "the ledger was reset to index {} although entries up to {} are confirmed", last,
                before.confirmed);
        delivered_index_ = compacted_index_ = last;
    }
    Epoch epoch;
    for (const EntryPtr& entry : persist.append) {
        require(entry->index == next(last), "I2", "appended entry {} after index {}",
                entry->position(), last);
        require(entry->epoch >= epoch && entry->epoch <= after.state.ballot, "R1",
                "appended entry {}, whose epoch is out of order or higher than the node's current "
                "epoch {}",
                entry->position(), after.state.ballot);
        const bool proposes = after.role == Role::master && entry->epoch == after.master_epoch;
        // The earlier configuration counts too, because a CONFIG that removes the arbiters may
        // follow in the same step.
        require(!proposes || entry->kind != EntryKind::write || after.quorate ||
                    has_arbiters(before.config) || has_arbiters(after.config),
                "R6", "proposed entry {} while this node did not have corosync quorum",
                entry->position());
        last = entry->index;
        epoch = entry->epoch;
    }
    // The accepted index may refer to an entry of an earlier request, but the entry must exist.
    require(!persist.accepted_index || *persist.accepted_index <= last, "R5",
            "the accepted index is {} but the ledger ends at {}",
            persist.accepted_index.value_or(Index()), last);
}

// Delivery waits for the local sync, so it may lag behind the confirm index.
void Invariants::check_decided_entries(const ReplicaView& after,
                                       const std::vector<DecidedEntry>& decided_entries) {
    for (const DecidedEntry& decided : decided_entries) {
        require(decided.entry && decided.entry->index == next(delivered_index_), "I7",
                "the entry delivered after index {} is not the next entry", delivered_index_);
        if (!decided.entry) return;
        require(!decided.cancel || decided.cancel->cancel.index == decided.entry->index, "R7",
                "the CANCEL delivered for index {} targets a different index",
                decided.entry->index);
        require(!decided.cancel || decided.entry->kind == EntryKind::write, "R7",
                "an entry other than a WRITE was cancelled");
        require(!decided.cancel || decided.cancel->index <= after.durable, "R7",
                "the CANCEL delivered for index {} is not durable locally", decided.entry->index);
        delivered_index_ = decided.entry->index;
    }
    require(delivered_index_ <= after.confirmed, "I7",
            "delivered entries up to {} but the confirm index is {}", delivered_index_,
            after.confirmed);
    require(delivered_index_ <= std::max(after.durable, compacted_index_), "I7",
            "delivered entries up to {} but the ledger is durable up to {}", delivered_index_,
            after.durable);
}

void Invariants::check_message(const ReplicaView& after, const OutgoingMessage& outgoing,
                               bool rolled_back, Epoch mastered_epoch) {
    require(outgoing.header.from == node_ && outgoing.header.incarnation == incarnation_, "R1",
            "sent {} with the wrong node ID or incarnation", message_name(outgoing.message));
    if (const auto* propose = std::get_if<Propose>(&outgoing.message)) {
        require(mastered_epoch && propose->epoch == mastered_epoch, "R3",
                "the node proposed entries in epoch {}, but it is not the master of that epoch",
                propose->epoch);
        require(propose->announced.confirm <= after.confirmed, "R7",
                "announced confirm index {} but the local confirm index is {}",
                propose->announced.confirm, after.confirmed);
    }
    if (const auto* ack = std::get_if<Ack>(&outgoing.message)) {
        require(ack->accepted <= ack->durable, "R5",
                "acknowledged accepted index {}, which is above the durable index", ack->accepted);
        require(ack->epoch >= after.state.ballot, "R1",
                "sent an ack for epoch {}, which is older than the node's current epoch {}",
                ack->epoch, after.state.ballot);
        require(!rolled_back || ack->may_have_forgotten, "R15",
                "the ledger was rolled back, but an ack denies that entry {} was ever accepted",
                next(ack->accepted));
    }
}

#undef require

}  // namespace assent
