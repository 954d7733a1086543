// Checks of a node's steps that go beyond the core's invariants, because they need knowledge that
// only the simulator has.
#include <algorithm>

#include "consensus/core/quorum.h"
#include "consensus/core/text.h"
#include "node.h"
#include "world.h"

namespace assent::sim {

void Node::check_known_ballot(const Update& update) {
    if (update.persist) world_.rollbacks().on_persist(id_, *update.persist);
    for (const OutgoingMessage& out : update.messages) {
        if (world_.rollbacks().acts_below_known_ballot(id_, out))
            world_.fail(FailureKind::safety,
                        fmt::format("R15: node {} was notified of its own later ballot but acted "
                                    "in an earlier epoch: {} in epoch {}",
                                    id_.value, message_name(out.message),
                                    RollbackTracker::promise_in(out.message).ballot.value));
    }
}

// Ends the tracking of a rollback once the node has all decided entries and no future decision can
// depend on what it forgot.
void Node::update_rollback_state() {
    if (world_.has_forked() || !world_.rollbacks().is_missing_data(id_) || !is_running()) return;
    const RollbackTracker::Promise& promise = world_.rollbacks().promised(id_);
    const DiskContent& content = disk_.synced();
    const Index last(content.entries.size());
    const Index decided = world_.cluster().decided();
    if (content.state.ballot < promise.ballot || last < world_.cluster().highest_required_index() ||
        !decided)
        return;
    if (content.state.ballot == promise.ballot &&
        (last < promise.durable || content.state.voted_for))
        // The node could still vote twice in this epoch.
        return;
    // Its rejections could still be taken as proof that a write was never confirmed (R7).
    if (content.accepted_index < promise.accepted) return;
    if (is_same_entry(*content.entries[decided.value - 1], *world_.cluster().decided(decided)))
        world_.rollbacks().on_caught_up(id_);
}

// Checks that a node votes only after every member has had the chance to report a rollback (R15).
void Node::check_votes(const ReplicaView& after) {
    const int64_t now = last_clock_.raw_us;
    for (NodeId n : after.online_nodes) awaiting_rollback_check_.try_emplace(n, now);
    std::erase_if(awaiting_rollback_check_, [&](const auto& w) {
        return w.second != INT64_MAX &&
               !std::binary_search(after.online_nodes.begin(), after.online_nodes.end(), w.first);
    });
    if (!after.state.voted_for || after.state.ballot == before_.state.ballot) return;
    for (const auto& [n, since] : awaiting_rollback_check_) {
        if (n == id_ || since == INT64_MAX || now - since >= kResponseTimeoutUs ||
            world_.node(n).is_abandoned())
            continue;
        world_.fail(
            FailureKind::safety,
            fmt::format("R15: node {} voted before node {} could report a possible rollback",
                        id_.value, n.value));
    }
}

// corosync queues all messages for a paused process, so a master must not keep multicasting while
// its connections reach a responsive majority. Returns whether they do, and discards obsolete
// backlog records.
bool Node::update_cpg_backlog_tracking() {
    const bool connected = is_majority(before_.config, [this](const Voter& voter) {
        const auto last_response = last_response_us_.find(voter.node);
        const bool is_responsive = last_response != last_response_us_.end() &&
                                   last_clock_.raw_us - last_response->second <= kResponseTimeoutUs;
        return voter.node == id_ ||
               (is_responsive && std::find(connections_.begin(), connections_.end(), voter.node) !=
                                     connections_.end());
    });
    std::erase_if(cpg_backlog_, [&](const auto& p) {
        return !connected || p.second.epoch != before_.master_epoch ||
               !std::binary_search(before_.online_nodes.begin(), before_.online_nodes.end(),
                                   p.first);
    });
    return connected;
}

void Node::check_cpg_backlog(const Message& multicast) {
    const auto* propose = std::get_if<Propose>(&multicast);
    if (!propose || propose->entries.empty() || !update_cpg_backlog_tracking()) return;
    for (NodeId n : before_.online_nodes) {
        CpgBacklog& p =
            cpg_backlog_.try_emplace(n, CpgBacklog{before_.master_epoch, last_clock_.raw_us, 0})
                .first->second;
        const bool silent = n != id_ && last_clock_.raw_us - p.since > kResponseTimeoutUs;
        if (silent && p.bytes > transport_.max_cpg_backlog_bytes)
            world_.fail(FailureKind::safety,
                        fmt::format("node {} keeps multicasting although node {} is not reading",
                                    id_.value, n.value));
        for (const EntryPtr& e : propose->entries) p.bytes += accounted_bytes(*e);
    }
}

void Node::check_step(const ReplicaView& after, const Update& update) {
    check_votes(after);
    if (const ReasonCode code = replica().availability().reason.code;
        replica().is_master() &&
        (code == ReasonCode::disks_full || code == ReasonCode::master_disk_full))
        last_index_without_space_ = replica().last().index;
    if (update.persist) {
        const int64_t age_us =
            2 * (clock().including_suspend_us() - last_clock_.including_suspend_us());
        for (const EntryPtr& entry : update.persist->append) world_.on_append(*entry, age_us);
    }
    if (after.state.rolled_back && !world_.rollbacks().was_ever_rolled_back(id_) &&
        !disk_.is_damaged())
        world_.fail(FailureKind::safety,
                    fmt::format("R15: node {} reports a rollback that never happened", id_.value));
    if (update.persist && update.persist->truncate_from)
        accepts_.record_truncation(update.persist->truncate_from);
    if (update.persist && update.persist->accepted_index)
        world_.require(accepts_.check_accepted_index(replica(), *update.persist->accepted_index,
                                                     !options_.auto_accept,
                                                     process_ ? app_.applied() : Index()));
    if (!update.decided_entries.empty())
        world_.require(world_.tables().check(id_, update.decided_entries.back().entry->index,
                                             replica().clients()));
}

}  // namespace assent::sim
