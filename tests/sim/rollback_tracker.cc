#include "rollback_tracker.h"

#include <algorithm>

namespace assent::sim {

void RollbackTracker::Promise::add(const Promise& other) {
    if (other.ballot > ballot) {
        *this = other;
    } else if (other.ballot == ballot) {
        durable = std::max(durable, other.durable);
        accepted = std::max(accepted, other.accepted);
    }
}

RollbackTracker::Promise RollbackTracker::promise_in(const Message& message) {
    if (const auto* ack = std::get_if<Ack>(&message))
        return {ack->epoch, ack->durable, ack->accepted};
    if (const auto* beat = std::get_if<Heartbeat>(&message))
        return {beat->epoch, beat->durable, beat->accepted};
    if (const auto* status = std::get_if<Status>(&message)) return {status->ballot, {}, {}};
    if (const auto* vote = std::get_if<Vote>(&message)) return {vote->ballot, {}, {}};
    if (const auto* request = std::get_if<VoteRequest>(&message)) return {request->epoch, {}, {}};
    if (const auto* response = std::get_if<HeartbeatResponse>(&message))
        return {response->epoch, {}, {}};
    return {};
}

void RollbackTracker::on_start(NodeId n, Incarnation incarnation, Epoch ballot) {
    incarnations_[n] = incarnation;
    recent_incarnations_[n].insert(incarnation);
    observations_.erase(n);
    superseded_.erase(n);
    notifications_.erase(n);
    auto rollback = rollbacks_.find(n);
    if (rollback == rollbacks_.end() || rollback->second.durable) return;
    const Promise promised = rollback->second.promised;
    const bool undetectable = rollback->second.undetectable || ballot > promised.ballot;
    rollback->second = {promised, false, {}, false, undetectable};
}

void RollbackTracker::on_receive(NodeId n, const Header& header, const Message& message) {
    if (header.from == n) return;
    const auto notifications = notifications_.find(n);
    auto rollback = rollbacks_.find(n);
    if (rollback != rollbacks_.end() && notifications != notifications_.end() &&
        notifications->second.count({header.from, header.incarnation, header.sequence})) {
        rollback->second.notified = !rollback->second.undetectable;
        rollback->second.notified_ballot = rollback->second.promised.ballot;
    }
    Promise promise = promise_in(message);
    // For a CPG message that is addressed to another node, only the ballot is recorded.
    if (header.to && header.to != n) promise = {promise.ballot, {}, {}};
    Observation& observation = observations_[n][header.from];
    const bool present = header.incarnation == incarnations_[header.from];
    if (!present && observation.incarnation == incarnations_[header.from]) {
        // The message is from an earlier incarnation and arrived after a message from the current
        // one.
        if (header.incarnation > observation.incarnation) superseded_.insert(header.from);
        return;
    }
    if (present) observation.incarnation = header.incarnation;
    observation.promised[header.incarnation].add(promise);
    promises_[header.from].add(promise);
    // The message was sent before the sender's disk was rolled back.
    const bool before = !present || forgotten_[header.from].count(header.incarnation);
    if (before && rollbacks_.count(header.from)) rollbacks_[header.from].promised.add(promise);
}

// Returns whether `n` has observed everything that the disk of `other` has forgotten. Messages sent
// after the rollback do not count.
bool RollbackTracker::knows_forgotten_state(NodeId n, NodeId other) const {
    Promise forgotten;
    for (const auto& [incarnation, promise] : observations_.at(n).at(other).promised) {
        if (forgotten_.at(other).count(incarnation)) forgotten.add(promise);
    }
    return forgotten.covers(rollbacks_.at(other).promised);
}

void RollbackTracker::on_multicast(NodeId n, const Header& header, const Message& message) {
    const auto* status = std::get_if<Status>(&message);
    if (!status) return;
    for (const auto& [other, rollback] : rollbacks_) {
        const Observation& observation = observations_[n][other];
        if (observation.incarnation != incarnations_[other] || !knows_forgotten_state(n, other))
            continue;
        // The sender may not have recognized the current incarnation yet.
        const bool has_observation =
            std::any_of(status->observations.begin(), status->observations.end(),
                        [incarnation = observation.incarnation](const PeerObservation& k) {
                            return k.incarnation == incarnation;
                        });
        if (!has_observation) continue;
        notifications_[other].insert({n, header.incarnation, header.sequence});
    }
}

void RollbackTracker::on_persist(NodeId n, const Persist& unit) {
    auto rollback = rollbacks_.find(n);
    if (rollback != rollbacks_.end() && rollback->second.notified &&
        !rollback->second.recorded_by && unit.state)
        rollback->second.recorded_by = unit.seq;
}

void RollbackTracker::on_sync(NodeId n, const Persist& unit) {
    auto rollback = rollbacks_.find(n);
    if (rollback != rollbacks_.end() && rollback->second.recorded_by &&
        unit.seq >= rollback->second.recorded_by)
        rollback->second.durable = true;
}

void RollbackTracker::on_rollback(NodeId n) {
    forgotten_[n].merge(recent_incarnations_[n]);
    const auto before = rollbacks_.find(n);
    const bool undetectable =
        before != rollbacks_.end() &&
        (before->second.undetectable ||
         (!before->second.notified && before->second.promised.ballot < promises_[n].ballot));
    rollbacks_[n] = {promises_[n], false, {}, false, undetectable};
    ever_rolled_back_.insert(n);
}

void RollbackTracker::on_wipe(NodeId n) {
    rollbacks_.erase(n);
    promises_.erase(n);
    recent_incarnations_.erase(n);
}

bool RollbackTracker::acts_below_known_ballot(NodeId n, const OutgoingMessage& out) const {
    const auto rollback = rollbacks_.find(n);
    if (rollback == rollbacks_.end() || !rollback->second.notified) return false;
    const auto* vote = std::get_if<Vote>(&out.message);
    const bool acts = (vote && vote->granted) || std::holds_alternative<VoteRequest>(out.message) ||
                      std::holds_alternative<Ack>(out.message) ||
                      std::holds_alternative<HeartbeatResponse>(out.message);
    if (!acts) return false;
    return promise_in(out.message).ballot < rollback->second.notified_ballot;
}

}  // namespace assent::sim
