// Formats the core's log records as log messages.
#include "consensus/core/text.h"
#include "daemon/group/status/descriptions.h"

namespace assent {

namespace {

std::string describe_in_sync_set(const std::vector<NodeId>& nodes) {
    return nodes.empty() ? "empty" : describe(nodes);
}

// Returns a clause that explains the cause of the record, or an empty string if it has none.
std::string describe_cause(const LogRecord& record) {
    const LogFields& fields = record.cause.fields;
    switch (record.cause.kind) {
        case LogCause::none: break;

        case LogCause::no_sender: return "the message has no sender ID";
        case LogCause::unknown_version: return "unknown protocol version";
        case LogCause::replaced_incarnation: return "the sender has restarted in the meantime";
        case LogCause::duplicate_message: return "duplicate message";
        case LogCause::foreign_cluster: return "foreign cluster_id";
        case LogCause::no_cluster: return "no cluster_id";

        case LogCause::all_nodes_present:
            return fmt::format("all {} nodes of the nodelist are present and have empty ledgers",
                               fields.number);
        case LogCause::bootstrap_requested:
            return "requested by an administrator, with the nodes that are present";
        case LogCause::cluster_recovered: return "the cluster is being recovered with a new ID";

        case LogCause::master_restarted: return fmt::format("master {} restarted", fields.node);
        case LogCause::master_exited: return fmt::format("master {} exited", fields.node);
        case LogCause::master_left_view: return fmt::format("master {} left the view", fields.node);
        case LogCause::master_timed_out:
            return fmt::format("no message from master {} for {} ms", fields.node, fields.number);
        case LogCause::master_stepped_down:
            return fmt::format("node {} stepped down in epoch {}", fields.node, fields.epoch);
        case LogCause::master_handed_over:
            return fmt::format("node {} handed epoch {} over to node {}", fields.node, fields.epoch,
                               fields.other_node);

        case LogCause::election_rank:
            return fmt::format("rank {} among the reachable nodes, last entry {}", fields.number,
                               record.last);
        case LogCause::election_rank_with_arbiters:
            return fmt::format(
                "rank {} among the reachable nodes, last entry {}, using the arbiters",
                fields.number, record.last);
        case LogCause::handover_from_node:
            return fmt::format("node {} handed over mastership", fields.node);
        case LogCause::node_is_ahead: return fmt::format("node {} is ahead", fields.node);
        case LogCause::node_is_candidate:
            return fmt::format("node {} is a candidate for epoch {}", fields.node, fields.epoch);
        case LogCause::votes_timed_out: return "timed out waiting for votes";
        case LogCause::too_many_votes_denied: return "too many nodes denied their vote";
        case LogCause::epoch_too_low:
            return fmt::format("epoch {} is not higher than this node's epoch {}", fields.epoch,
                               record.ballot);
        case LogCause::candidate_ledger_behind:
            return fmt::format("its last entry {} is older than the local last entry {}",
                               fields.position, record.last);
        case LogCause::rolled_back: return "this ledger was rolled back and must catch up first";
        case LogCause::other_voter_is_ahead:
            return "this node has booted, and another voter has a more recent ledger";
        case LogCause::candidate_lacks_confirmed_entry:
            return "the candidate's ledger lacks a confirmed entry";
        case LogCause::confirmed_entry_missing:
            return fmt::format("this ledger lacks the confirmed entry {}", fields.position);

        case LogCause::node_has_higher_ballot:
            return fmt::format("node {} has reached epoch {}, which is higher than epoch {}",
                               fields.node, fields.epoch, record.ballot);
        case LogCause::node_in_later_epoch:
            return fmt::format("node {} is in epoch {}", fields.node, fields.epoch);
        case LogCause::arbiters_have_higher_ballot:
            return fmt::format("the arbiters have reached epoch {}, which is higher than epoch {}",
                               fields.epoch, record.ballot);
        case LogCause::majority_timed_out:
            return fmt::format("no response from a majority for {} ms", fields.number);
        case LogCause::epoch_not_stored: return "the EPOCH entry could not be stored in time";
        case LogCause::large_entry_without_connections:
            return fmt::format(
                "entry {} is too large for CPG, and this node is not connected to a majority",
                fields.index);
        case LogCause::handover_to_node: return fmt::format("handed over to node {}", fields.node);

        case LogCause::application_preference:
            return "the application on that node has a higher priority to become the master";
        case LogCause::handover_requested: return "a handover was requested";
        case LogCause::removed_from_voters: return "this node is no longer a voter";
        case LogCause::application_hung: return "the local application is not responding";
        case LogCause::disk_stalled: return "the local disk is not responding";
        case LogCause::disconnected_from_majority:
            return "this node is not connected to a majority";
        case LogCause::disk_full: return "the local disk is nearly full";
        case LogCause::slower_disk:
            return fmt::format("a disk sync takes {} ms on this node and {} ms on the new master",
                               fields.number, fields.other_number);
        case LogCause::packet_loss:
            return fmt::format(
                "this node loses packets: {} % of its requests to the arbiters need a "
                "retransmission",
                fields.number);
        case LogCause::node_stops: return "the master is stopping";
        case LogCause::cpu_starved:
            return fmt::format(
                "this node is short of CPU time: its scheduling delay is {} ms, compared with {} "
                "ms on the new master",
                fields.number, fields.other_number);

        case LogCause::too_large_for_cpg:
            return fmt::format("entry {} is too large for CPG", fields.index);
        case LogCause::proposal_gap:
            return fmt::format("a proposal follows entry {}, but the local ledger ends at {}",
                               fields.position, record.last);
        case LogCause::behind_heartbeat:
            return fmt::format("the master's ledger ends at {}, but the local ledger ends at {}",
                               fields.position, record.last);
        case LogCause::fetch_timed_out: return "the previous fetch timed out";
        case LogCause::conflicting_entry: return "the master has a different entry at that index";
        case LogCause::conflicting_epoch:
            return fmt::format(
                "the master's entry at that index has epoch {}, but the local entry had epoch {}",
                fields.epoch, fields.position.epoch);

        case LogCause::ledger_rolled_back:
            return "previously stored entries are missing from the ledger";
        case LogCause::ballot_rolled_back:
            return "this node's stored epoch is lower than an epoch that it reported earlier";
        case LogCause::was_in_sync:
            return fmt::format("arbiter {} recorded this node as in sync in epoch {}", fields.name,
                               fields.epoch);
        case LogCause::peer_saw_later_incarnation:
            return fmt::format("node {} has seen a later incarnation of this node", fields.node);
        case LogCause::peer_saw_more_progress:
            return fmt::format(
                "node {} has seen this node at epoch {} with durable position {} and accepted "
                "index {}",
                fields.node, fields.epoch, fields.position, fields.index);
        case LogCause::observed_later_incarnation: return "a later incarnation of this node";
        case LogCause::observed_higher_ballot:
            return fmt::format("this node at epoch {}", fields.epoch);
        case LogCause::observed_later_position:
            return fmt::format("this node at entry {}", fields.position);
    }
    return {};
}

}  // namespace

// The switch has no default case, so that the compiler warns about an event without a message.
std::string describe(const LogRecord& record) {
    const LogFields& fields = record.fields;
    const std::string cause = describe_cause(record);
    switch (record.event) {
        case LogEvent::started:
            return fmt::format("start: ballot {}, last {}, accepted {}{}", record.ballot,
                               record.last, fields.index, fields.number ? "" : ", no cluster yet");
        case LogEvent::view_changed:
            return fmt::format("view {}.{}: members {}", fields.node, fields.number,
                               join_node_ids(fields.nodes, " "));
        case LogEvent::cpg_lost: return "lost the CPG connection: no membership view";
        case LogEvent::cpg_stalled:
            return "CPG is stalled: sending messages over the peer connections instead";
        case LogEvent::cpg_resumed: return "CPG is delivering messages again";
        case LogEvent::cpg_gap:
            return fmt::format("gap in the CPG messages: node {} sent message {} after message {}",
                               fields.node, fields.number, fields.other_number);
        case LogEvent::quorate: return "quorate";
        case LogEvent::not_quorate: return "not quorate: elections and proposals are suspended";
        case LogEvent::not_quorate_with_arbiters:
            return "corosync is not quorate: relying on the arbiters instead";
        case LogEvent::message_dropped:
            return fmt::format("dropped {} from node {}: {} (logged once)", fields.name,
                               fields.node, cause);
        case LogEvent::process_exited:
            return fmt::format("assentd on node {} has exited, so its read lease has ended",
                               fields.node);
        case LogEvent::disk_space_sufficient: return "the ledger has disk space again";
        case LogEvent::disk_space_low:
            return "the ledger is low on disk space: completing in-flight writes and refusing new "
                   "ones";
        case LogEvent::disk_space_exhausted:
            return "the ledger is out of disk space: refusing writes until space is available";
        case LogEvent::application_responsive: return "the application is responding again";
        case LogEvent::application_unresponsive:
            return "the application is not responding: this node has stopped accepting writes";
        case LogEvent::application_rejected_write:
            return fmt::format("the application rejected the write at index {}: {}", fields.index,
                               fields.name);
        case LogEvent::writes_refused:
            return fmt::format("cannot write through this node{}{}", record.reason ? ": " : "",
                               describe(record.reason));

        case LogEvent::bootstrapped: return "bootstrapping the cluster: " + cause;
        case LogEvent::bootstrapped_from_snapshot:
            return fmt::format(
                "bootstrapping the cluster from a snapshot at index {}, with this node as the only "
                "voter",
                fields.index);
        case LogEvent::recovered_as_new_cluster:
            return fmt::format(
                "ALARM: recovering as a new cluster from this ledger, which ends at {}, with this "
                "node as the only voter",
                record.last);
        case LogEvent::joined_cluster:
            return fmt::format("joining the cluster of node {}", fields.node);
        case LogEvent::voters_proposed:
            if (fields.other_name.empty()) return fmt::format("proposing voters {}", fields.name);
            return fmt::format("proposing voters {}, starting with a joint configuration with {}",
                               fields.name, fields.other_name);
        case LogEvent::config_appended:
            return fmt::format("CONFIG at {}: {} voters", fields.position, fields.number);
        case LogEvent::history_appended:
            return fmt::format(
                "HISTORY at {}: a new history starts, whose fencing numbers "
                "start at {}",
                fields.position, fields.number);
        case LogEvent::skip_appended:
            return fmt::format("SKIP at {}: an operator has told all applications to skip {}",
                               fields.position, fields.name);

        case LogEvent::election_started:
            return fmt::format("starting an election for epoch {}: {}", record.ballot, cause);
        case LogEvent::election_abandoned:
            return fmt::format("cannot be elected in epoch {}: {}", record.ballot, cause);
        case LogEvent::vote_granted:
            return fmt::format(
                "voted for node {} in epoch {}: its last entry {} is at least as recent as the "
                "local last entry {}",
                fields.node, fields.epoch, fields.position, record.last);
        case LogEvent::vote_denied:
            return fmt::format("vote for node {} denied: {}", fields.node, cause);
        case LogEvent::vote_denied_by_peer:
            return fmt::format(
                "node {} denied its vote: it is at epoch {}, and its last entry is {}", fields.node,
                fields.epoch, fields.position);
        case LogEvent::rolled_back_vote_ignored:
            return fmt::format(
                "the vote of node {} does not count: its ledger was rolled back, and not all nodes "
                "are present",
                fields.node);
        case LogEvent::became_master:
            return fmt::format("became master of epoch {} at {}", record.ballot, record.last);
        case LogEvent::epoch_confirmed:
            return fmt::format("epoch {} confirmed at index {}", record.ballot, fields.index);
        case LogEvent::following_master:
            return fmt::format("following master {} of epoch {}", fields.node, fields.epoch);
        case LogEvent::master_lost: return "no master: " + cause;
        case LogEvent::stepped_down:
            return fmt::format("no longer master of epoch {}: {}", record.ballot, cause);
        case LogEvent::handover_started:
            return fmt::format("handing over to node {}: {}", fields.node, cause);
        case LogEvent::handover_timed_out:
            return fmt::format("handover cancelled: node {} did not respond or catch up in time",
                               fields.node);
        case LogEvent::epoch_closed:
            return fmt::format(
                "the arbiters recorded that epoch {} ends at index {}, so any node with those "
                "writes can continue alone",
                fields.epoch, fields.index);
        case LogEvent::epoch_not_closed:
            return fmt::format(
                "the arbiters did not record the end of epoch {} in time, so only the in-sync "
                "nodes can continue alone",
                fields.epoch);
        case LogEvent::final_entries_copied:
            return fmt::format(
                "the last master stopped without a write that this node lacks; copied its EPOCH "
                "entries up to {} from an arbiter",
                fields.position);

        case LogEvent::fetch_started:
            return fmt::format("fetching entries from node {}: {}", fields.node, cause);
        case LogEvent::fetched_entries_mismatch:
            return fmt::format(
                "ignoring ENTRIES from node {}: they follow entry {}, which does not match the "
                "local ledger (last entry {})",
                fields.node, fields.position, record.last);
        case LogEvent::caught_up: return fmt::format("caught up to {}", record.last);
        case LogEvent::ledger_truncated:
            return fmt::format("truncated the ledger from index {} (last entry was {}): {}",
                               fields.index, record.last, cause);
        case LogEvent::ledger_reset:
            return fmt::format(
                "resetting the ledger to start after {}: node {} has compacted the entries after "
                "{}",
                fields.position, fields.node, record.last);
        case LogEvent::compaction_point_from_later_epoch:
            return fmt::format("node {} sent a compaction point from a later epoch: {}",
                               fields.node, fields.position);
        case LogEvent::rejected_write_cancelled:
            return fmt::format("CANCEL at {} for write {}: too many applications rejected it; {}",
                               fields.position.index, fields.index, fields.name);
        case LogEvent::missing_write_cancelled:
            return fmt::format(
                "CANCEL at {} for client {}-{} sequence {}: its outcome was requested, but the "
                "write was not found",
                fields.position.index, fields.write.client.created_at, fields.write.client.random,
                fields.write.sequence);

        case LogEvent::arbiter_reachable:
            return fmt::format("arbiter {} is reachable", fields.name);
        case LogEvent::arbiter_unreachable:
            return fmt::format("arbiter {} is unreachable", fields.name);
        case LogEvent::arbiter_vote_granted:
            return fmt::format("arbiter {} voted for this node in epoch {}", fields.name,
                               record.ballot);
        case LogEvent::arbiter_vote_denied:
            return fmt::format(
                "arbiter {} denied its vote in epoch {}: it is at epoch {}, and its in-sync set is "
                "{}",
                fields.name, record.ballot, fields.epoch, describe_in_sync_set(fields.nodes));
        case LogEvent::arbiter_abandoned_cluster:
            return fmt::format("arbiter {} no longer votes for the abandoned cluster", fields.name);
        case LogEvent::arbiter_cloned:
            return fmt::format(
                "ALARM: {} and {} are the same arbiter and count only once. Remove one of the "
                "addresses from the configuration. If the arbiter's host was cloned, wipe the "
                "clone instead (see assent-arbiterd(8))",
                fields.name, fields.other_name);
        case LogEvent::arbiter_rolled_back:
            return fmt::format(
                "ALARM: arbiter {} has lost state that it had recorded, because its directory was "
                "rolled back. The state is being recorded again. Always wipe an arbiter that was "
                "restored from a backup (see assent-arbiterd(8))",
                fields.name);
        case LogEvent::in_sync_proposed:
            return "proposing the in-sync set: " + describe_in_sync_set(fields.nodes);
        case LogEvent::in_sync_recorded:
            return "arbiters recorded the in-sync set: " + describe_in_sync_set(fields.nodes);

        case LogEvent::rollback_detected:
            return fmt::format(
                "this ledger was rolled back (by a restored backup or a VM snapshot): it ends at "
                "{} and its stored epoch is {}, but {}. This node will not vote until it has "
                "caught up with a master",
                record.last, record.ballot, cause);
        case LogEvent::rollback_recovered:
            return fmt::format("this ledger has caught up to index {}: this node is a voter again",
                               fields.index);
        case LogEvent::startup_wait_expired:
            return fmt::format(
                "startup_wait_ms has passed without a report from {}: this node now trusts its "
                "disk",
                describe(fields.nodes));
        case LogEvent::ledger_is_behind:
            return fmt::format(
                "this ledger lacks the confirmed entry {}, so this node cannot become master",
                fields.position);
        case LogEvent::loss_recorded:
            return fmt::format(
                "ALARM: the confirmed entries up to {} are lost, because a disk was reverted or "
                "damaged. The group starts a new history. Run 'assentctl check'",
                fields.position);
        case LogEvent::arbiter_retired:
            return fmt::format("the replaced arbiter {} is retired", fields.name);
        case LogEvent::two_masters:
            return fmt::format("ALARM: nodes {} and {} are both acting as master of epoch {}",
                               fields.node, fields.other_node, fields.epoch);
        case LogEvent::master_rolled_back:
            return fmt::format(
                "ALARM: master {} has sent two different entries for index {}: its machine was "
                "rolled back while it was running",
                fields.node, fields.index);
        case LogEvent::master_diverged:
            return fmt::format(
                "ALARM: this ledger has diverged from the ledger of master {}: they have different "
                "confirmed entries. This ledger is confirmed up to {}",
                fields.node, fields.position);
        case LogEvent::outcome_diverged:
            return fmt::format(
                "ALARM: entry {} has a different outcome on this node than on master {}. This "
                "ledger is confirmed up to {}",
                fields.index, fields.node, fields.position);
        case LogEvent::voter_diverged:
            return fmt::format(
                "ALARM: node {} has confirmed entries up to {} that are not in this ledger, which "
                "is confirmed up to {}: its vote does not count",
                fields.node, fields.other_position, fields.position);

        case LogEvent::exit_rolled_back:
            return fmt::format(
                "node {} has seen {}, but this process is at entry {} and epoch {}: this machine "
                "was rolled back while it was running. assentd is exiting and must be restarted",
                fields.node, cause, record.last, record.ballot);
        case LogEvent::exit_to_rejoin:
            return fmt::format(
                "this node held an election without the confirmed entry {}, which node {} has. No "
                "write was made since, so nothing is lost. At the next start, assentd will "
                "quarantine the local data and resynchronize from that node",
                fields.position, fields.node);
        case LogEvent::exit_for_quarantine:
            // This text is also stored in the file that requests the quarantine.
            return fmt::format(
                "this ledger (confirmed up to index {}) has diverged from the history of master "
                "{}, which a majority follows: conflicting writes were made after a disk was "
                "restored. At the next start, assentd will quarantine the local data and "
                "resynchronize from the other nodes",
                fields.index, fields.node);
    }
    return {};
}

}  // namespace assent
