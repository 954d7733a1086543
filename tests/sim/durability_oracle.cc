#include "durability_oracle.h"

#include <fmt/format.h>

#include <algorithm>

#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/text.h"
#include "world.h"

namespace assent::sim {

namespace {

// The actors of blind actions are node IDs, these two, and the arbiters from kFirstArbiter on.
constexpr uint64_t kOperator = 1'000;
constexpr uint64_t kHypervisor = 1'001;
constexpr uint64_t kFirstArbiter = 2'000;

// Returns whether another node may rely on the sender's disk because of `message`.
bool is_promise(const Message& message) {
    const auto* vote = std::get_if<Vote>(&message);
    return (vote && vote->granted) || std::holds_alternative<VoteRequest>(message) ||
           std::holds_alternative<Ack>(message) ||
           std::holds_alternative<HeartbeatResponse>(message);
}

}  // namespace

const char* name(Exception exception) {
    constexpr const char* kNames[] = {
        "no intact copy", "a node's wait expired",   "an arbiter's wait expired",
        "unknown voters", "resumed with its memory", "accepted by the operator"};
    static_assert(std::size(kNames) == kExceptions);
    return kNames[size_t(exception)];
}

// The tree of entries

DurabilityOracle::Digest DurabilityOracle::find_ancestor(Digest end, Index index) const {
    for (auto link = links_.find(end); link != links_.end();
         link = links_.find(link->second.parent)) {
        const Index at = link->second.entry->index;
        if (at <= index) return at == index ? link->first : 0;
        if (index && at.value <= history_.size() && history_[at.value - 1] == link->first)
            return history_[index.value - 1];
    }
    return 0;
}

bool DurabilityOracle::is_in_history(Digest entry, Digest end) const {
    const auto link = links_.find(entry);
    return link != links_.end() && find_ancestor(end, link->second.entry->index) == entry;
}

bool DurabilityOracle::is_confirmed_write(Digest entry) const {
    const Link& link = links_.at(entry);
    return link.entry->kind == EntryKind::write && link.delivered_us >= 0 && !link.is_cancelled;
}

uint64_t DurabilityOracle::durable_end(NodeId n) const {
    const auto host = hosts_.find(n);
    return host == hosts_.end() ? 0 : host->second.end;
}

bool DurabilityOracle::has_intact_copy(Digest entry, bool needs_acceptance) const {
    return std::ranges::any_of(hosts_, [&](const auto& node_and_host) {
        const auto& [n, host] = node_and_host;
        Node& node = world_.node(n);
        return host.is_voter && !node.is_abandoned() && !node.disk().is_damaged() &&
               is_in_history(entry, host.end) &&
               (!needs_acceptance ||
                node.disk().synced().accepted_index >= links_.at(entry).entry->index);
    });
}

bool DurabilityOracle::is_recorded_as_lost(const EntryId& entry) const {
    return std::ranges::any_of(recorded_losses_,
                               [&](const EntryId& lost) { return is_at_or_before(entry, lost); });
}

// Ordinary events

void DurabilityOracle::on_start(Node& node) {
    Host& host = hosts_[node.id()];
    host.end = node.replica().last().digest;
    host.is_voter = !node.view().observer;
    host.started_us = node.clock().raw_us;
    host.heard_us.clear();
    host.reporters.clear();
    host.last_unchecked_epoch = node.view().state.ballot;
    host.evidence.clear();
    if (!std::exchange(host.has_exited, false)) host.known_write = 0;
}

void DurabilityOracle::on_status(Node& receiver, const Header& header, const Status& status) {
    hosts_[receiver.id()].reporters.insert(header.from);
    const ReplicaView view = receiver.view();
    if (!view.state.cluster || header.cluster != view.state.cluster) return;
    const bool mentions_receiver =
        std::ranges::count(status.observations, receiver.process_incarnation(),
                           &PeerObservation::incarnation) != 0;
    // A node that cannot become master does not keep the others waiting.
    const bool is_candidate = std::ranges::count(status.voters, header.from) && !status.missing;
    if (mentions_receiver && is_candidate)
        hosts_[receiver.id()].heard_us[header.from] = receiver.clock().raw_us;
    on_evidence(receiver.id(), status.confirmed);
}

void DurabilityOracle::on_evidence(NodeId n, const EntryId& confirmed) {
    if (!confirmed) return;
    EntryId& known = hosts_[n].evidence[confirmed.epoch_digest];
    if (confirmed.position.index > known.position.index) known = confirmed;
}

void DurabilityOracle::on_step(Node& node, const Update& update) {
    if (is_stopped_) return;
    if (update.fatal) {
        hosts_[node.id()].has_exited = update.fatal->kind == ExitKind::restart;
        return;
    }
    // This comes first, because the other checks have not seen the entries of this step yet.
    if (disk_loss_us_ && world_.schedule().now() >= next_review_us_) end_repaired_faults();
    if (update.persist) record_entries(node, *update.persist);
    for (const DecidedEntry& decided : update.decided_entries) record_delivery(node.id(), decided);
    for (const OutgoingMessage& out : update.messages) check_vote_after_rollback(node, out);
    const auto has_promise = [](const OutgoingMessage& out) { return is_promise(out.message); };
    if (hosts_[node.id()].shortened_to && std::ranges::any_of(update.messages, has_promise))
        record_promise(node);
}

// This rule is checked directly, because R23 and R24 hide nearly all effects of a violation.
void DurabilityOracle::check_vote_after_rollback(Node& node, const OutgoingMessage& out) {
    const auto* vote = std::get_if<Vote>(&out.message);
    if (!vote || !vote->granted || !vote->rolled_back || vote->last != node.replica().last())
        return;
    // A node may repeat a vote that it has already cast.
    if (vote->epoch <= hosts_[node.id()].last_unchecked_epoch) return;
    for (const Voter& voter : node.replica().config().voters) {
        if (voter.node == node.id() || hosts_[node.id()].reporters.contains(voter.node)) continue;
        return world_.fail_divergence(
            fmt::format("R15: node {} was rolled back, and votes without a report from node {}",
                        node.id(), voter.node));
    }
}

void DurabilityOracle::record_entries(Node& node, const Persist& unit) {
    if (unit.state && unit.state->voted_for && !unit.state->rolled_back)
        hosts_[node.id()].last_unchecked_epoch = unit.state->ballot;
    const Replica& replica = node.replica();
    for (const EntryPtr& entry : unit.append) {
        const std::optional<Position> previous = replica.position_at(prior(entry->index));
        const bool is_new =
            links_.try_emplace(entry->digest, Link{entry, previous ? previous->digest : 0}).second;
        if (is_new) links_.at(entry->digest).created_us = world_.schedule().now();
        if (is_new && entry->loss) record_loss(node.id(), *entry);
        if (is_new && entry->kind == EntryKind::epoch) {
            check_evidence_is_heeded(node, entry->digest);
            record_writes_without_copy(entry->digest);
        }
        if (is_new && entry->kind == EntryKind::cancel && entry->cancel.index) {
            const Digest write = find_ancestor(entry->digest, entry->cancel.index);
            if (write) links_.at(write).has_cancel = true;
            links_.at(entry->digest).follows_lost_acceptances =
                write && is_confirmed_write(write) &&
                find_excuse(write, /*was_cancelled=*/true) == Exception::no_intact_copy;
        }
    }
    const Digest known = hosts_[node.id()].known_write;
    if (known && (unit.truncate_from || unit.resets_ledger) &&
        !is_in_history(known, replica.last().digest))
        world_.fail_divergence(
            fmt::format("R16: node {} discards the confirmed write {} without a quarantine",
                        node.id(), links_.at(known).entry->position()));
    const auto is_config = [](const EntryPtr& entry) { return entry->config != nullptr; };
    if (unit.truncate_from || unit.resets_ledger || std::ranges::any_of(unit.append, is_config))
        hosts_[node.id()].is_voter = !node.view().observer;
}

// The election decides about these writes, even if a later fault installs an image that has them.
void DurabilityOracle::record_writes_without_copy(Digest epoch_entry) {
    for (auto it = history_.rbegin(); it != history_.rend() && !is_in_history(*it, epoch_entry);
         ++it) {
        if (find_excuse(*it, /*was_cancelled=*/false) == Exception::no_intact_copy)
            links_.at(*it).election_without_copy = epoch_entry;
    }
}

// A write can be lost although the ledger has it, because its outcome has changed.
void DurabilityOracle::record_loss(NodeId master, const Entry& entry) {
    const EntryId& lost = recorded_losses_.emplace_back(entry.loss->last);
    world_.count_recovery(RecoveryPath::loss_recorded);
    if (!world_.setup().is_outside_contract)
        return world_.fail_divergence(
            fmt::format("I11: node {} reports the loss of {}", master, lost.position));
    // A resumed master also reports the writes that it can no longer compare.
    const bool is_in_doubt = resumed_node_ && entry.loss->holder == resumed_node_;
    if (!has_injected_loss_ || (is_unaffected(lost.position.digest, entry.digest) && !is_in_doubt))
        world_.fail_divergence(
            fmt::format("R24: node {} reports the loss of {}, which no fault has caused", master,
                        lost.position));
}

bool DurabilityOracle::is_unaffected(Digest entry, Digest end) const {
    return is_in_history(entry, end) && !links_.at(entry).has_cancel;
}

void DurabilityOracle::on_sync(NodeId n, const Persist& unit) {
    Digest& end = hosts_[n].end;
    const Digest old_end = end;
    if (unit.truncate_from) {
        const auto last = links_.find(end);
        if (last != links_.end() && last->second.entry->index >= unit.truncate_from)
            end = find_ancestor(end, prior(unit.truncate_from));
    }
    if (unit.resets_ledger) end = unit.compaction_point->position.digest;
    if (!unit.append.empty()) end = unit.append.back()->digest;
    if (!unit.truncate_from && !unit.resets_ledger) return;
    for (Digest entry = old_end; links_.contains(entry) && !is_in_history(entry, end);
         entry = links_.at(entry).parent) {
        if (is_confirmed_write(entry)) discarded_.insert(entry);
    }
}

void DurabilityOracle::on_quarantine(Node& node) {
    if (is_stopped_) return;
    if (!has_injected_loss_)
        world_.fail_divergence(
            fmt::format("R16: node {} quarantines its ledger without a fault", node.id()));
    quarantined_.push_back(node.replica().readiness().confirmed);
    Host& host = hosts_[node.id()];
    // Only the writes of which this ledger was the last copy count as discarded.
    for (Digest entry = std::exchange(host.end, 0);
         links_.contains(entry) && !has_intact_copy(entry, false); entry = links_.at(entry).parent)
        discarded_.insert(entry);
}

// The check

void DurabilityOracle::record_delivery(NodeId n, const DecidedEntry& decided) {
    const Digest digest = decided.entry->digest;
    Link& link = links_.at(digest);
    if (!decided.cancel && decided.entry->kind == EntryKind::write) hosts_[n].known_write = digest;
    if (link.delivered_us >= 0) {
        if (decided.cancel && !link.is_cancelled) {
            record_lost_write(n, digest,
                              links_.at(decided.cancel->digest).follows_lost_acceptances
                                  ? Exception::no_intact_copy
                                  : find_excuse(digest, /*was_cancelled=*/true));
            link.is_cancelled = true;
        }
        return;
    }
    link.delivered_us = world_.schedule().now();
    link.is_cancelled = bool(decided.cancel);
    const Replica& replica = world_.node(n).replica();
    link.deciding_epoch = replica.epoch_digest(replica.last().epoch);
    if (decided.cancel) last_cancel_ = decided.cancel->digest;
    const uint64_t index = decided.entry->index.value;
    if (index > history_.size() || history_[index - 1] != digest) switch_history(n, digest);
}

void DurabilityOracle::switch_history(NodeId n, Digest end) {
    std::vector<Digest> added;
    Digest common = end;
    for (; links_.contains(common); common = links_.at(common).parent) {
        const uint64_t index = links_.at(common).entry->index.value;
        if (index <= history_.size() && history_[index - 1] == common) break;
        added.push_back(common);
    }
    const size_t kept = links_.at(added.back()).entry->index.value - 1;
    if (kept < history_.size()) {
        // Once two histories exist, it is no further fault that one of them is given up.
        std::optional<Exception> unused;
        std::optional<Exception>& fork = links_.contains(common) ? links_.at(common).fork : unused;
        if (!fork && was_confirmation_erased(history_[kept], added.back()))
            fork = Exception::no_intact_copy;
        for (size_t i = kept; i < history_.size(); ++i) {
            const Digest entry = history_[i];
            if (!is_confirmed_write(entry)) continue;
            const bool had_no_copy = is_in_history(links_.at(entry).election_without_copy, end);
            const auto excuse = had_no_copy ? Exception::no_intact_copy : find_excuse(entry, false);
            record_lost_write(n, entry, fork ? fork : excuse);
        }
        if (!fork) fork = find_exception();
    }
    history_.resize(kept);
    history_.insert(history_.end(), added.rbegin(), added.rend());
    for (const Digest entry : added) lost_writes_.erase(entry);
}

// An inherited entry prevails over a rival from a higher epoch only through the EPOCH entry of the
// master that confirms it (R6; Raft paper, figure 8). If every disk with that EPOCH entry is
// reverted, the remaining copies are from before the confirmation, and R2 must prefer the rival.
bool DurabilityOracle::was_confirmation_erased(Digest entry, Digest rival) const {
    const Link& link = links_.at(entry);
    const Link& other = links_.at(rival);
    return disk_loss_us_ && other.created_us < link.delivered_us &&
           other.entry->epoch > link.entry->epoch && !discarded_.contains(link.deciding_epoch) &&
           !has_intact_copy(link.deciding_epoch, false);
}

std::optional<Exception> DurabilityOracle::find_excuse(Digest write, bool was_cancelled) const {
    if (disk_loss_us_ && !discarded_.contains(write) && !has_intact_copy(write, was_cancelled))
        return Exception::no_intact_copy;
    for (const auto& [actor, action] : blind_actions_) {
        // A node that has the write can still have forgotten that it accepted it.
        const bool is_known =
            !was_cancelled && std::ranges::any_of(action.known_ends, [&](Digest end) {
                return is_in_history(write, end);
            });
        if (!is_known && links_.at(write).delivered_us >= action.kept_until_us)
            return action.exception;
    }
    return std::nullopt;
}

void DurabilityOracle::record_lost_write(NodeId n, Digest write,
                                         std::optional<Exception> exception) {
    if (exception && world_.setup().is_outside_contract) {
        lost_writes_.try_emplace(write, *exception);
        return;
    }
    world_.fail_divergence(fmt::format("I11: node {} continues without the confirmed write {}", n,
                                       links_.at(write).entry->position()));
}

// A finite wait excuses only the writes of which the new master has no record.
void DurabilityOracle::check_evidence_is_heeded(Node& master, Digest end) {
    if (blind_actions_.contains(kOperator) || blind_actions_.contains(kHypervisor) ||
        world_.had_forced_recovery())
        return;
    for (const auto& [epoch_digest, evidence] : hosts_[master.id()].evidence) {
        const Digest missing = evidence.position.digest;
        if (!links_.contains(missing) || is_in_history(missing, end) ||
            is_recorded_as_lost(evidence))
            continue;
        bool has_own_writes = false;
        for (Digest entry = end; links_.contains(entry) && !is_in_history(entry, missing);
             entry = links_.at(entry).parent)
            has_own_writes = has_own_writes || links_.at(entry).entry->kind != EntryKind::epoch;
        if (!has_own_writes) {
            return world_.fail_divergence(
                fmt::format("R24: node {} became master, although it lacks the entry {} and was "
                            "told that this entry is confirmed",
                            master.id(), evidence.position));
        }
    }
}

void DurabilityOracle::check_final_history(const Node& master) {
    if (is_stopped_ || world_.has_failed()) return;
    const Digest end = master.replica().last().digest;
    if (!history_.empty() && !is_in_history(history_.back(), end)) switch_history(master.id(), end);
    for (const EntryId& entry : quarantined_) {
        const Digest digest = entry.position.digest;
        if (!links_.contains(digest) || is_in_history(digest, end) || is_recorded_as_lost(entry))
            continue;
        // A later fault may have erased the entry from the history that replaced the ledger.
        const auto lost = lost_writes_.find(digest);
        if (lost != lost_writes_.end() && lost->second == Exception::no_intact_copy) continue;
        return world_.fail_divergence(
            fmt::format("R24: the confirmed entry {} was quarantined, but no loss was recorded",
                        entry.position));
    }
}

ExceptionCounts DurabilityOracle::count_lost_writes() const {
    ExceptionCounts counts{};
    for (const auto& [write, exception] : lost_writes_) ++counts[size_t(exception)];
    return counts;
}

// Faults and exceptions

void DurabilityOracle::on_disk_loss(NodeId n, uint64_t end, bool is_new_voter) {
    Host& host = hosts_[n];
    const Epoch ballot = world_.node(n).disk().synced().state.ballot;
    host.end = end;
    host.has_exited = false;
    host.fault_us = world_.schedule().now();
    disk_loss_us_ = host.fault_us;
    has_injected_loss_ = true;
    if (is_new_voter) {
        host.shortened_to.reset();
    } else {
        host.shortened_to = end;
    }
    // This also applies to a wiped disk, because an image may be restored onto it.
    host.forgotten_ballot = std::max(host.forgotten_ballot, ballot);
    // An epoch can be used twice if no voter's disk remembers it, because an election waits for no
    // other node (rule R23).
    has_lost_only_ballot_ |= std::ranges::none_of(hosts_, [&](const auto& other) {
        return other.first != n && (other.second.is_voter || !host.is_voter) &&
               world_.node(other.first).disk().synced().state.ballot >= ballot;
    });
}

// Any other node depends on a peer, which knows its later state.
void DurabilityOracle::on_memory_rollback(NodeId n) {
    const auto is_self = [n](const Voter& voter) { return voter.node == n; };
    if (!can_reach_quorum(world_.node(n).replica().config(), is_self)) return;
    resumed_node_ = n;
    add_blind_action(kHypervisor, {Exception::resumed_with_memory, 0, {hosts_[n].end}});
}

void DurabilityOracle::on_arbiter_revert(size_t arbiter, int64_t copied_us) {
    const int64_t now_us = world_.schedule().now();
    auto& [kept_until_us, fault_us] =
        reverted_arbiters_.try_emplace(arbiter, copied_us, now_us).first->second;
    kept_until_us = std::min(kept_until_us, copied_us);
    disk_loss_us_ = fault_us = now_us;
    has_injected_loss_ = true;
}

void DurabilityOracle::on_arbiter_grant(size_t arbiter, int64_t uptime_us) {
    const auto reverted = reverted_arbiters_.find(arbiter);
    if (reverted == reverted_arbiters_.end() || uptime_us < world_.setup().options.startup_wait_us)
        return;
    add_blind_action(kFirstArbiter + arbiter,
                     {Exception::arbiter_wait_expired, 0, {}, reverted->second.first});
}

void DurabilityOracle::on_loss_accepted() {
    add_blind_action(kOperator, {Exception::accepted_by_operator});
}

void DurabilityOracle::record_promise(Node& node) {
    Host& host = hosts_[node.id()];
    const int64_t wait_us = world_.setup().options.startup_wait_us;
    const int64_t now_us = node.clock().raw_us;
    const Config& config = node.replica().config();
    std::optional<Exception> exception;
    std::vector<Digest> known_ends{*host.shortened_to};
    for (const auto& [n, other] : hosts_) {
        if (n == node.id()) continue;
        const auto heard = host.heard_us.find(n);
        const int64_t silent_since_us =
            heard == host.heard_us.end() ? host.started_us : heard->second;
        const bool is_known = core::find_by_node(config.voters, n) ||
                              core::find_by_node(config.outgoing, n) || world_.is_always_listed(n);
        if (heard != host.heard_us.end() && now_us - silent_since_us < wait_us) {
            if (other.fault_us < host.fault_us) known_ends.push_back(other.end);
        } else if (!is_known && other.is_voter) {
            exception = Exception::unknown_voters;
        } else if (now_us - silent_since_us >= wait_us && !exception) {
            exception = Exception::node_wait_expired;
        }
    }
    if (exception) add_blind_action(node.id().value, {*exception, 0, std::move(known_ends)});
}

void DurabilityOracle::add_blind_action(uint64_t actor, BlindAction action) {
    action.at_us = world_.schedule().now();
    disk_loss_us_ = action.at_us;
    const auto [first, end] = blind_actions_.equal_range(actor);
    // An earlier action that knew no more ledgers already covers the same writes.
    const bool is_covered = std::any_of(first, end, [&](const auto& earlier) {
        const std::vector<Digest>& ends = earlier.second.known_ends;
        return earlier.second.exception == action.exception &&
               earlier.second.kept_until_us <= action.kept_until_us &&
               std::ranges::all_of(ends, [&](Digest known) {
                   return !known || std::ranges::any_of(action.known_ends, [&](Digest other) {
                       return is_in_history(known, other);
                   });
               });
    });
    if (!is_covered) blind_actions_.emplace(actor, std::move(action));
}

// A fault has been repaired when the disks have an entry that was confirmed after it.
void DurabilityOracle::end_repaired_faults() {
    constexpr int64_t kReviewIntervalUs = 100'000;
    next_review_us_ = world_.schedule().now() + kReviewIntervalUs;
    const auto has_entry_confirmed_after = [this](const Host& host, int64_t after_us) {
        Digest entry = host.end;
        while (links_.contains(entry) && links_.at(entry).delivered_us < 0)
            entry = links_.at(entry).parent;
        return links_.contains(entry) && links_.at(entry).delivered_us > after_us &&
               is_in_history(entry, history_.back());
    };
    for (auto& [n, host] : hosts_) {
        if (host.shortened_to && has_entry_confirmed_after(host, host.fault_us) &&
            world_.node(n).disk().synced().state.ballot >= host.forgotten_ballot)
            host.shortened_to.reset();
    }
    std::erase_if(reverted_arbiters_, [&](const auto& reverted) {
        const Node* master = world_.master();
        const InSyncSet set =
            world_.arbiters().durable(reverted.first, world_.cluster_id()).in_sync;
        return master && set.digest == master->replica().readiness().epoch_digest &&
               std::ranges::all_of(hosts_, [&](const auto& host) {
                   return has_entry_confirmed_after(host.second, reverted.second.second);
               });
    });
    const bool is_repaired =
        reverted_arbiters_.empty() && std::ranges::all_of(hosts_, [&](const auto& host) {
            return !host.second.shortened_to &&
                   has_entry_confirmed_after(host.second, *disk_loss_us_);
        });
    if (!is_repaired) return;
    blind_actions_.clear();
    last_cancel_ = 0;
    disk_loss_us_.reset();
    has_lost_only_ballot_ = false;
}

std::optional<Exception> DurabilityOracle::find_exception() const {
    if (!world_.setup().is_outside_contract || !disk_loss_us_) return std::nullopt;
    // The entries that a master has decided count even if no node has delivered them.
    const ClusterInvariants& cluster = world_.cluster();
    std::vector<Digest> last_entries;
    if (!history_.empty()) last_entries.push_back(history_.back());
    // A CANCEL takes effect before it is decided itself.
    if (last_cancel_ && !has_intact_copy(last_cancel_, false)) return Exception::no_intact_copy;
    if (cluster.decided() && !world_.has_forked())
        last_entries.push_back(cluster.decided(cluster.decided())->digest);
    for (Digest entry : last_entries) {
        if (!has_intact_copy(entry, false)) return Exception::no_intact_copy;
        // A confirmed write is already marked as cancelled if this step has delivered its CANCEL.
        while (links_.contains(entry) && !lost_writes_.contains(entry) &&
               (links_.at(entry).entry->kind != EntryKind::write || links_.at(entry).is_cancelled))
            entry = links_.at(entry).parent;
        if (links_.contains(entry) && !has_intact_copy(entry, true))
            return Exception::no_intact_copy;
    }
    if (!blind_actions_.empty()) return blind_actions_.begin()->second.exception;
    return has_lost_only_ballot_ ? std::optional(Exception::no_intact_copy) : std::nullopt;
}

}  // namespace assent::sim
