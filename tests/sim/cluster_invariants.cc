#include "cluster_invariants.h"

#include <algorithm>

#include "consensus/core/text.h"

namespace assent {

// A macro, so that the message is only formatted when the check fails. These checks run every step.
#define require(holds, rule, ...)                                       \
    do {                                                                \
        if (!(holds)) record_violation(rule, fmt::format(__VA_ARGS__)); \
    } while (0)

const Entry* ClusterInvariants::Ledger::at(Index i) const {
    return i && i <= last() ? entries[i.value - 1].get() : nullptr;
}

void ClusterInvariants::Ledger::apply(const Persist& unit, const std::vector<EntryPtr>& decided) {
    if (unit.state) state = *unit.state;
    if (unit.resets_ledger) {
        entries.assign(decided.begin(),
                       decided.begin() +
                           std::min(decided.size(), unit.compaction_point->position.index.value));
        configs.clear();
        cancels.clear();
        for (const EntryPtr& entry : entries) index_entry(entry);
    }
    if (unit.truncate_from && unit.truncate_from <= last()) {
        entries.resize(unit.truncate_from.value - 1);
        accepted_index = std::min(accepted_index, last());
        while (!configs.empty() && configs.back()->index > last()) configs.pop_back();
        std::erase_if(cancels, [this](const auto& cancel) { return cancel.second > last(); });
    }
    for (const EntryPtr& entry : unit.append) index_entry(entry);
    entries.insert(entries.end(), unit.append.begin(), unit.append.end());
    if (unit.accepted_index) accepted_index = *unit.accepted_index;
}

void ClusterInvariants::Ledger::index_entry(const EntryPtr& entry) {
    if (entry->config) configs.push_back(entry);
    if (entry->kind == EntryKind::cancel && entry->cancel.index)
        cancels.try_emplace(entry->cancel.index, entry->index);
}

void ClusterInvariants::record_violation(const char* rule, const std::string& detail) {
    if (violation_.empty()) violation_ = fmt::format("{}: {}", rule, detail);
}

std::string ClusterInvariants::take_violation() { return std::exchange(violation_, std::string()); }

std::string ClusterInvariants::on_restart(NodeId node, Incarnation incarnation,
                                          const NodeState& state,
                                          const std::vector<EntryPtr>& entries,
                                          Index accepted_index) {
    NodeRecord& record = node_records_[node];
    if (record.incarnation &&
        (record.durable.state.ledger != state.ledger || rolled_back_nodes_.erase(node))) {
        lost_ledgers_[record.durable.state.ledger].push_back(record.durable);
    } else if (record.incarnation) {
        const Ledger& reported = record.durable;
        require(state.ballot >= reported.state.ballot, "I9", "node {} lost its ballot {}", node,
                reported.state.ballot);
        require(state.ballot != reported.state.ballot || !reported.state.voted_for ||
                    state.voted_for == reported.state.voted_for,
                "I9", "node {} lost its vote in epoch {}", node, state.ballot);
    }
    record.incarnation = incarnation;
    record.master_epoch = Epoch();
    record.durable = Ledger();
    for (const EntryPtr& entry : entries) record.durable.index_entry(entry);
    record.durable.entries = entries;
    record.durable.state = state;
    record.durable.accepted_index = accepted_index;
    record.requested = record.durable;
    record_vote(node, state);
    return take_violation();
}

void ClusterInvariants::record_vote(NodeId node, const NodeState& state) {
    if (state.voted_for) votes_[state.ballot][{node, state.ledger}] = state.voted_for;
    if (!cluster_ || node == recovering_node_) cluster_ = state.cluster;
    require(!state.cluster || state.cluster == cluster_, "R9",
            "node {} belongs to a different cluster", node);
}

void ClusterInvariants::on_rollback(NodeId node) {
    rolled_back_nodes_.insert(node);
    Epoch known = decided_in_.empty() ? Epoch() : decided_in_.back();
    for (const auto& [other, record] : node_records_) {
        if (other != node) known = std::max(known, record.durable.state.ballot);
    }
    for (auto& [epoch, master] : masters_) {
        if (master.node == node && epoch > known)
            master.is_forgotten = master.may_reuse_positions = true;
    }
}

void ClusterInvariants::on_resume(NodeId node) {
    NodeRecord& record = node_records_[node];
    const auto master = masters_.find(record.durable.state.ballot);
    if (master == masters_.end() || master->second.incarnation != record.incarnation) return;
    master->second.may_reuse_positions = true;
    record.master_epoch = master->first;
}

// The node never took part in an epoch above its ballot, so it may now reuse those epochs.
void ClusterInvariants::on_forced_recovery(NodeId node) {
    recovering_node_ = node;
    std::erase_if(node_records_, [node](const auto& record) { return record.first != node; });
    lost_ledgers_.clear();
    const Epoch ballot = node_records_[node].requested.state.ballot;
    const auto later = [ballot](const auto& of) { return of.first > ballot; };
    std::erase_if(masters_, later);
    std::erase_if(votes_, later);
    arbiter_votes_.clear();
    in_sync_.clear();
    std::erase_if(known_entries_, [ballot](const auto& k) { return k.first.epoch > ballot; });
    for (Epoch& epoch : decided_in_) epoch = std::min(epoch, ballot);
}

std::string ClusterInvariants::on_sync(NodeId node, const Persist& unit) {
    Ledger& ledger = node_records_[node].durable;
    ledger.apply(unit, decided_);
    for (const EntryPtr& entry : unit.append) {
        if (creates_cluster(*entry)) check_log_matching(node, entry, ledger);
    }
    if (unit.state) record_vote(node, *unit.state);
    return take_violation();
}

std::string ClusterInvariants::on_step(NodeId node, const ReplicaView& before,
                                       const ReplicaView& after, const Update& update) {
    if (update.persist) record_persist(node, *update.persist);
    check_master(node, after);
    if (after.role == Role::master) check_counted_acks(node, after);
    bool as_master = after.role == Role::master || before.role == Role::master;
    if (after.confirmed > before.confirmed) {
        Epoch epoch = after.role == Role::master ? after.master_epoch : before.master_epoch;
        if (as_master && after.confirmed > decided())
            record_decisions(node, epoch, after.confirmed, after.stored);
        require(
            after.confirmed <= decided(), "R7",
            "node {} considers index {} confirmed, but no master has confirmed an index above {}",
            node, after.confirmed, decided());
        const Entry* local_entry = node_records_[node].requested.at(after.confirmed);
        bool same = after.confirmed <= decided() && local_entry &&
                    is_same_entry(*local_entry, *decided(after.confirmed));
        require(same, "I3",
                "node {} confirmed an entry at index {} that differs from the decided entry", node,
                after.confirmed);
    }
    for (const DecidedEntry& v : update.decided_entries) check_outcome(node, v);
    for (const OutgoingMessage& out : update.messages) check_message(node, after, out);
    return take_violation();
}

void ClusterInvariants::check_master(NodeId node, const ReplicaView& after) {
    NodeRecord& record = node_records_[node];
    if (after.role != Role::master) {
        record.master_epoch = Epoch();
        return;
    }
    if (record.master_epoch == after.master_epoch) return;
    record.master_epoch = after.master_epoch;
    auto [it, inserted] =
        masters_.try_emplace(after.master_epoch, Master{node, record.incarnation});
    if (it->second.is_forgotten) {
        it->second = {node, record.incarnation, /*may_reuse_positions=*/true};
    } else {
        require(inserted, "I1", "epoch {} has two elected masters: nodes {} and {}",
                after.master_epoch, it->second.node, node);
    }
    check_election(node, after);
    // A master may complete its election late, so it need not have entries that a later epoch
    // confirmed.
    size_t count = decided_.size();
    while (count > 0 && decided_in_[count - 1] >= after.master_epoch) --count;
    if (count == 0) return;
    const Entry& newest = *decided_[count - 1];
    const Entry* stored_entry = record.requested.at(newest.index);
    // By I2, ledgers with the same last entry have the same prefix.
    require(stored_entry && is_same_entry(*stored_entry, newest), "I3",
            "node {} is master of epoch {} without the confirmed entry {}", node,
            after.master_epoch, newest.position());
}

// Checks that the master was elected by durable votes from the ledgers in the configuration.
void ClusterInvariants::check_election(NodeId node, const ReplicaView& after) {
    const auto& votes = votes_[after.master_epoch];
    const auto& arbiters = arbiter_votes_[after.master_epoch];
    const auto voted = [&](const Voter& v) {
        const auto vote = votes.find({v.node, v.ledger});
        return vote != votes.end() && vote->second == node;
    };
    const auto helped = [&](ArbiterId id) {
        const auto vote = arbiters.find(id);
        return vote != arbiters.end() && vote->second == node;
    };
    require(is_election_quorum(after.config, voted, helped), "R2",
            "node {} is master of epoch {} without a majority of the votes", node,
            after.master_epoch);
}

void ClusterInvariants::on_arbiter_sync(ArbiterId id, const ArbiterRecord& record) {
    arbiter_votes_[record.ballot][id] = record.voted_for.node;
    if (!record.in_sync.epoch) return;
    auto& [set, by] = in_sync_[{record.in_sync.epoch, record.in_sync.generation}];
    set = record.in_sync;
    by.insert(id);
}

// A master may count only acknowledgements from its own epoch and from the follower's current
// incarnation, because a follower may have lost entries in a restart.
void ClusterInvariants::check_counted_acks(NodeId node, const ReplicaView& after) {
    for (const Progress& p : after.followers) {
        if (p.node == node || !p.durable) continue;
        const Ack& reported = node_records_[p.node].acked[p.incarnation];
        if (reported.epoch > after.master_epoch) continue;
        require(reported.epoch == after.master_epoch && p.durable <= reported.durable &&
                    p.accepted <= reported.accepted,
                "R5",
                "node {} counts {} durable and {} accepted on node {}, whose current incarnation "
                "did not acknowledge that in epoch {}",
                node, p.durable, p.accepted, p.node, after.master_epoch);
    }
}

void ClusterInvariants::check_announcement(const ReplicaView& after, const DecidedIndexes& pair) {
    require(after.role != Role::master || !pair.stored || after.stored >= after.epoch_entry, "R6",
            "stored {} is announced before the EPOCH entry {} is stored", pair.stored,
            after.epoch_entry);
}

void ClusterInvariants::record_persist(NodeId node, const Persist& unit) {
    Ledger& ledger = node_records_[node].requested;
    if (unit.compaction_point) check_compaction_point(node, *unit.compaction_point);
    ledger.apply(unit, decided_);
    for (const EntryPtr& entry : unit.append) {
        if (!creates_cluster(*entry)) check_log_matching(node, entry, ledger);
    }
}

// Checks that a compaction point summarizes exactly the decided entries.
void ClusterInvariants::check_compaction_point(NodeId node,
                                               const CompactionPoint& compaction_point) {
    const std::string subject =
        fmt::format("the compaction point of node {} at {}", node, compaction_point.position);
    const bool known =
        compaction_point.position.index && compaction_point.position.index <= decided() &&
        decided(compaction_point.position.index)->position() == compaction_point.position;
    require(known, "R11", "{} does not match the decided entries", subject);
    if (!known) return;
    const EntryPtr* config = nullptr;
    for (const EntryPtr& e : decided_) {
        if (e->index <= compaction_point.position.index && e->config) config = &e;
    }
    require(config && !compaction_point.configs.empty() &&
                is_same_entry(**config, *compaction_point.configs.back()),
            "R11", "{} has the wrong configuration", subject);
    for (const EpochRun& r : compaction_point.runs) {
        require(r.first <= compaction_point.position.index && decided(r.first)->epoch == r.epoch,
                "R11", "{} has an epoch run that does not match the decided entries", subject);
    }
}

// Returns whether `entry` creates a new cluster. Such an entry counts only once it is durable.
bool ClusterInvariants::creates_cluster(const Entry& entry) const {
    return entry.config && entry.config->cluster != cluster_;
}

void ClusterInvariants::check_log_matching(NodeId node, const EntryPtr& entry,
                                           const Ledger& ledger) {
    const Entry* before = ledger.at(prior(entry->index));
    const Epoch previous = before ? before->epoch : Epoch();
    auto [it, inserted] =
        known_entries_.try_emplace(entry->position(), KnownEntry{entry, previous});
    if (inserted) return;
    // The digests distinguish the entries at a reused position (R16). I3 fails if both are
    // confirmed.
    const auto master = masters_.find(entry->epoch);
    if (master != masters_.end() && master->second.may_reuse_positions) return;
    bool same = it->second.entry == entry || is_same_entry(*it->second.entry, *entry);
    require(same, "I2", "two different entries exist at {}, one of them on node {}",
            entry->position(), node);
    require(it->second.previous == previous, "I2",
            "two different entries precede {}, one of them on node {}", entry->position(), node);
}

void ClusterInvariants::record_decisions(NodeId node, Epoch epoch, Index last_index, Index stored) {
    const Ledger& ledger = node_records_[node].requested;
    while (decided() < last_index) {
        Index i = next(decided());
        if (!ledger.at(i)) {
            require(false, "R7", "node {} confirms {}, which it does not have", node, i);
            return;
        }
        const EntryPtr& entry = ledger.entries[i.value - 1];
        record_decision(node, epoch, entry, stored);
        require(decided_.empty() || entry->fencing_number > decided_.back()->fencing_number, "R19",
                "the fencing number does not increase at index {}", i);
        decided_.push_back(entry);
        decided_in_.push_back(epoch);
    }
    for (const auto& [id, record] : node_records_) {
        if (record.master_epoch <= epoch) continue;
        const Entry* stored_entry = record.requested.at(last_index);
        require(stored_entry && is_same_entry(*stored_entry, *decided_.back()), "I3",
                "node {}, master of epoch {}, lacks {}, which epoch {} confirmed", id,
                record.master_epoch, last_index, epoch);
    }
}

// Records the outcome of an entry: it is cancelled if the master's ledger has a CANCEL for it, and
// confirmed otherwise.
void ClusterInvariants::record_decision(NodeId node, Epoch epoch, const EntryPtr& entry,
                                        Index stored) {
    const Ledger& ledger = node_records_[node].requested;
    auto cancel = ledger.cancels.find(entry->index);
    if (cancel != ledger.cancels.end()) {
        require(cancel->second <= stored, "R7",
                "node {} decides {} before its CANCEL at {} is stored", node, entry->index,
                cancel->second);
        require(entry->kind == EntryKind::write, "R7", "CANCEL at {} does not target a WRITE",
                cancel->second);
        check_acked_by_quorum(node, epoch, *ledger.at(cancel->second));
        cancelled_[entry->index] = cancel->second;
        last_cancel_ = std::max(last_cancel_, cancel->second);
        return;
    }
    check_acked_by_quorum(node, epoch, *entry);
    if (entry->config) config_ = entry;
    if (entry->kind == EntryKind::write && entry->client.random) note_write(*entry);
    if (entry->kind == EntryKind::cancel) note_cancel(*entry);
}

void ClusterInvariants::note_write(const Entry& entry) {
    auto key = std::make_pair(entry.client, entry.sequence);
    bool inserted = writes_.try_emplace(key, entry.index).second;
    require(inserted, "R10", "a client's write is confirmed at {} and {}", writes_[key],
            entry.index);
    require(!cancelled_writes_.count(key), "I5",
            "the write at {} was cancelled by client and sequence", entry.index);
}

void ClusterInvariants::note_cancel(const Entry& entry) {
    if (entry.cancel.index) {
        require(cancelled_.count(entry.cancel.index), "I5",
                "index {} was confirmed, and CANCEL at {} targets it", entry.cancel.index,
                entry.index);
        return;
    }
    auto cancel = std::make_pair(entry.cancel.client, entry.cancel.sequence);
    cancelled_writes_[cancel] = entry.index;
    require(!writes_.count(cancel), "I5", "CANCEL at {} targets a confirmed write", entry.index);
}

void ClusterInvariants::check_outcome(NodeId node, const DecidedEntry& decided_entry) {
    Index i = decided_entry.entry->index;
    require(i <= decided() && is_same_entry(*decided_entry.entry, *decided(i)), "I7",
            "node {} delivered an entry at index {} that differs from the decided entry", node, i);
    auto cancel = cancelled_.find(i);
    Index by = cancel == cancelled_.end() ? Index() : cancel->second;
    Index reported = decided_entry.cancel ? decided_entry.cancel->index : Index();
    require(by == reported, "I5",
            "index {} was decided by CANCEL {} (0 means confirmed), but node {} reports {}", i, by,
            node, reported);
}

bool ClusterInvariants::has_acked(const Voter& voter, const Entry& entry) const {
    const auto it = node_records_.find(voter.node);
    const auto lost = lost_ledgers_.find(voter.ledger);
    const auto acked = [&entry](const Ledger& ledger) {
        const Entry* stored_entry = ledger.at(entry.index);
        return stored_entry && stored_entry->digest == entry.digest &&
               (entry.kind != EntryKind::write || ledger.accepted_index >= entry.index);
    };
    const bool here = it != node_records_.end() && it->second.durable.state.ledger == voter.ledger;
    const bool previous =
        lost != lost_ledgers_.end() && std::any_of(lost->second.begin(), lost->second.end(), acked);
    return previous || (here && acked(it->second.durable));
}

// Returns whether the entry is safe under R14. All voters of the latest in-sync set that a
// majority of arbiters recorded must have it, and so must the voters of any later set that one
// arbiter recorded.
bool ClusterInvariants::in_sync_set_has_acked(Epoch epoch, const VoterSet& voter_set,
                                              const Entry& entry) const {
    if (!is_majority_with_arbiters(voter_set, [&](const Voter& v) { return has_acked(v, entry); }))
        return false;
    const auto voter_has_acked = [&](const VoterId& voter_id) {
        return has_acked(Voter{voter_id.node, voter_id.ledger}, entry);
    };
    for (auto it = in_sync_.rbegin(); it != in_sync_.rend() && it->first.first >= epoch; ++it) {
        const auto& [set, by] = it->second;
        // The master may not know yet that it has been deposed.
        if (it->first.first > epoch) continue;
        if (!std::all_of(set.voter_ids.begin(), set.voter_ids.end(), voter_has_acked)) return false;
        if (is_arbiter_majority(voter_set.arbitration,
                                [&by = by](ArbiterId id) { return by.count(id) != 0; }))
            return true;
    }
    return false;
}

// Describes the newest recorded in-sync set for a violation message.
std::string ClusterInvariants::describe_in_sync_set() const {
    if (in_sync_.empty()) return {};
    const auto& [set, by] = in_sync_.rbegin()->second;
    std::string text = fmt::format("; {} arbiters recorded in-sync set {} of epoch {}:", by.size(),
                                   set.generation, set.epoch);
    for (const VoterId& voter_id : set.voter_ids) text += fmt::format(" {}", voter_id.node);
    return text;
}

void ClusterInvariants::check_acked_by_quorum(NodeId node, Epoch epoch, const Entry& entry) {
    const Ledger& ledger = node_records_[node].requested;
    const Config* config = ledger.configs.empty() ? nullptr : ledger.configs.back()->config.get();
    if (!config) {
        require(false, "I4", "node {} confirms {} without a CONFIG", node, entry.index);
        return;
    }
    // An entry before a joint CONFIG may have been counted by the old voters alone. That is safe
    // because a master that is elected under the joint configuration also needs a majority of them.
    const bool before_joint =
        !config->outgoing.empty() && entry.index < ledger.configs.back()->index;
    const auto acked = [&](const VoterSet& half) {
        return is_majority(half, [&](const Voter& v) { return has_acked(v, entry); }) ||
               in_sync_set_has_acked(epoch, half, entry);
    };
    const bool enough =
        (before_joint || acked({config->voters, config->arbitration})) &&
        (config->outgoing.empty() || acked({config->outgoing, config->outgoing_arbitration}));
    require(enough, "I4", "node {} confirms {}, which no majority has durable and accepted{}", node,
            entry.position(), describe_in_sync_set());
}

void ClusterInvariants::check_message(NodeId node, const ReplicaView& after,
                                      const OutgoingMessage& out) {
    if (const auto* propose = std::get_if<Propose>(&out.message))
        check_announcement(after, propose->announced);
    if (const auto* beat = std::get_if<Heartbeat>(&out.message))
        check_announcement(after, beat->announced);
    if (const auto* entries = std::get_if<Entries>(&out.message))
        check_announcement(after, entries->announced);
    const NodeState& durable = node_records_[node].durable.state;
    if (const auto* vote = std::get_if<Vote>(&out.message); vote && vote->granted) {
        require(durable.ballot == vote->epoch &&
                    (!out.header.to || durable.voted_for == out.header.to),
                "I9", "node {} grants a vote in epoch {} that is not durable", node, vote->epoch);
    }
    if (const auto* request = std::get_if<VoteRequest>(&out.message)) {
        require(durable.ballot == request->epoch && durable.voted_for == node, "I9",
                "node {} requested votes in epoch {} before its own vote is durable", node,
                request->epoch);
    }
    if (const auto* transfer = std::get_if<Transfer>(&out.message)) {
        Index last = node_records_[node].requested.last();
        const Ledger& target = node_records_[transfer->target].durable;
        // The target's ledger does not matter if it is already in a later epoch and ignores the
        // message, or if its disk was wiped or rolled back and it cannot win.
        const auto recorded =
            std::find_if(after.config.voters.begin(), after.config.voters.end(),
                         [&](const Voter& v) { return v.node == transfer->target; });
        const bool wiped =
            recorded != after.config.voters.end() && recorded->ledger != target.state.ledger;
        const std::vector<Ledger>& lost = lost_ledgers_[target.state.ledger];
        const bool was_rolled_back =
            std::any_of(lost.begin(), lost.end(),
                        [last](const Ledger& had) { return had.last() >= last; });
        require(wiped || was_rolled_back || target.state.ballot > transfer->epoch ||
                    target.last() >= last,
                "R2", "node {} hands over to node {}, which lacks {}", node, transfer->target,
                last);
    }
    if (const auto* ack = std::get_if<Ack>(&out.message)) {
        require(durable.ballot >= ack->epoch, "R1",
                "node {} acks in epoch {} but its durable ballot is {}", node, ack->epoch,
                durable.ballot);
        check_ack(node, *ack);
        Ack& highest = node_records_[node].acked[out.header.incarnation];
        if (ack->epoch > highest.epoch) highest = Ack{ack->epoch, Index(), Index(), {}};
        if (ack->epoch == highest.epoch) {
            highest.durable = std::max(highest.durable, ack->durable);
            highest.accepted = std::max(highest.accepted, ack->accepted);
        }
    }
}

void ClusterInvariants::check_ack(NodeId node, const Ack& ack) {
    const Ledger& durable = node_records_[node].durable;
    require(durable.last() >= ack.durable, "I9",
            "node {} acks index {} but its ledger is durable only up to {}", node, ack.durable,
            durable.last());
    require(durable.accepted_index >= ack.accepted, "I9",
            "node {} acks accepted index {} but its durable accepted index is {}", node,
            ack.accepted, durable.accepted_index);
    auto master = masters_.find(ack.epoch);
    require(master != masters_.end(), "R5", "node {} acks in epoch {}, which has no master", node,
            ack.epoch);
    if (master == masters_.end()) return;
    const NodeRecord& record = node_records_[master->second.node];
    if (record.master_epoch != ack.epoch || master->second.may_reuse_positions) return;
    const Entry* local_entry = durable.at(ack.durable);
    const Entry* master_entry = record.requested.at(ack.durable);
    require(!ack.durable ||
                (local_entry && master_entry && local_entry->epoch == master_entry->epoch),
            "R5", "node {} acks {} in epoch {} where its ledger differs from the master's", node,
            ack.durable, ack.epoch);
}

std::string ClusterInvariants::on_apply(NodeId node, const DecidedEntry& decided_entry) {
    check_outcome(node, decided_entry);
    return take_violation();
}

std::vector<std::vector<Voter>> ClusterInvariants::voter_sets() const {
    std::vector<std::vector<Voter>> sets;
    auto add = [&sets](const Config& c) {
        sets.push_back(c.voters);
        if (!c.outgoing.empty()) sets.push_back(c.outgoing);
    };
    if (!config_) return sets;
    add(*config_->config);
    for (const auto& [node, record] : node_records_) {
        for (const Ledger* ledger : {&record.requested, &record.durable}) {
            for (auto it = ledger->configs.rbegin();
                 it != ledger->configs.rend() && (*it)->index > config_->index; ++it)
                add(*(*it)->config);
        }
    }
    return sets;
}

Index ClusterInvariants::find_confirmed_write(const ClientId& client, uint64_t sequence) const {
    auto it = writes_.find({client, sequence});
    return it == writes_.end() ? Index() : it->second;
}

#undef require

}  // namespace assent
