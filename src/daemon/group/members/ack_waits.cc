#include "daemon/group/members/ack_waits.h"

#include <assent/causes.h>
#include <fmt/ranges.h>

#include "consensus/core/text.h"
#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent {

namespace {

constexpr size_t kMaxAckWaits = 16'384;
constexpr int kMaxAwaitedNodes = 255;
constexpr uint64_t kMaxAckWaitMs = 3'600'000;
constexpr int64_t kReceiptQueryIntervalUs = 300'000;
// Further results are dropped, so that the receipts still arrive.
constexpr size_t kMaxResultBytesPerWait = 4 << 20;
constexpr size_t kMaxResultBytesOfAllWaits = 64 << 20;

// A subscriber's successor under the same name receives what the subscriber has missed.
bool is_receipt_of(const pb::Receipt& receipt, const pb::GroupMember& member) {
    return receipt.member() == member.id() ||
           (member.keeps_position() && receipt.name() == member.name());
}

std::string describe_missing(const std::vector<pb::Receipt>& receipts) {
    constexpr size_t kMaxNames = 16;
    std::vector<std::string> names;
    for (const pb::Receipt& receipt : receipts) {
        if (!receipt.is_missing()) continue;
        if (names.size() == kMaxNames) return fmt::format("{}, and others", fmt::join(names, ", "));
        names.push_back(receipt.member() ? fmt::format("process {} on {:node}", receipt.pid(),
                                                       NodeId(receipt.node()))
                                         : fmt::format("{:node}", NodeId(receipt.node())));
    }
    return fmt::format("{}", fmt::join(names, ", "));
}

}  // namespace

void AckWaits::start(uint64_t session, const pb::Request& request) {
    const pb::AckRequest& terms = request.acks();
    pb::Reply refusal;
    if (!terms.index() || !pb::AckRequest::Scope_IsValid(terms.scope()) ||
        terms.nodes().empty() == (terms.scope() == pb::AckRequest::NODES) ||
        terms.nodes_size() > kMaxAwaitedNodes) {
        refusal =
            make_reply(pb::BAD_REQUEST,
                       "a wait needs the index of a write, and a valid scope or list of nodes");
    } else if (waits_.size() >= kMaxAckWaits) {
        refusal = make_refusal(pb::BUSY, ASSENT_CAUSE_OVERLOADED,
                               "too many clients of this node are waiting for acknowledgements");
    }
    if (refusal.code() != pb::DONE) return ports_.clients.complete(session, request.id(), refusal);

    const int64_t timeout_us = request.deadline_ms()
                                   ? int64_t(std::min(request.deadline_ms(), kMaxAckWaitMs)) * 1000
                                   : options_.timeout_us;
    const uint64_t key = ++last_key_;
    Wait& wait = waits_[key] = {session, request.id(), terms, ports_.clock.raw_us() + timeout_us};
    deadlines_.emplace(wait.deadline_us, key);
    if (Index(terms.index()) > cache_.last()) early_keys_.emplace(Index(terms.index()), key);
    changed_keys_.insert(key);
    send_queries(key, wait, {});
}

std::set<NodeId> AckWaits::list_nodes(const Wait& wait) const {
    std::set<NodeId> nodes;
    if (wait.terms.scope() == pb::AckRequest::LOCAL) return {options_.node};
    for (const uint32_t node : wait.terms.nodes()) nodes.emplace(node);
    if (!nodes.empty()) return nodes;
    if (wait.terms.scope() == pb::AckRequest::ALL && wait.subscribers) {
        for (const pb::GroupMember& member : *wait.subscribers) nodes.emplace(member.node());
        return nodes;
    }
    for (const Voter& voter : core_.config().voters) nodes.insert(voter.node);
    for (const Voter& voter : core_.config().outgoing) nodes.insert(voter.node);
    return nodes;
}

void AckWaits::send_queries(uint64_t key, Wait& wait, const std::set<NodeId>& complete_nodes) {
    pb::ReceiptQuery query;
    query.set_key(key);
    pb::HistoryPoint& point = *query.mutable_point();
    point = history_point(core_, Index(wait.terms.index()));
    // This node may lack the write, or have an entry of an earlier master in its place.
    if (point.epoch() != wait.terms.epoch()) {
        point.Clear();
        point.set_index(wait.terms.index());
        point.set_epoch(wait.terms.epoch());
    }
    wait.next_query_us = ports_.clock.raw_us() + kReceiptQueryIntervalUs;
    for (const NodeId node : list_nodes(wait)) {
        if (!complete_nodes.contains(node)) options_.send_query(node, query);
    }
}

// Receipts are only added, because a node that has restarted no longer reports the earlier ones.
void AckWaits::handle_report(NodeId from, const pb::ReceiptReport& report) {
    const auto found = waits_.find(report.key());
    if (found == waits_.end()) return;
    Wait& wait = found->second;
    std::vector<pb::Receipt>& known = wait.receipts[from];
    for (const pb::Receipt& received : report.receipts()) {
        if (known.size() >= size_t(wire::kMaxMembers) ||
            std::ranges::count(known, received.member(), &pb::Receipt::member))
            continue;
        pb::Receipt& receipt = known.emplace_back(received);
        receipt.set_node(from.value);
        receipt.set_is_missing(false);
        const size_t bytes = receipt.result().size();
        if (wait.result_bytes + bytes > kMaxResultBytesPerWait ||
            result_bytes_ + bytes > kMaxResultBytesOfAllWaits) {
            std::string().swap(*receipt.mutable_result());
            receipt.set_no_result(true);
        }
        wait.result_bytes += receipt.result().size();
        result_bytes_ += receipt.result().size();
    }
    changed_keys_.insert(report.key());
}

// ---- Assessing a wait

// Appends the node's receipts and its missing applications. Returns whether the node counts as
// having acknowledged the write. Only the scope ALL waits for a subscriber that has left since.
bool AckWaits::assess_node(const Wait& wait, NodeId node,
                           std::vector<pb::Receipt>& receipts) const {
    const size_t first = receipts.size();
    if (const auto found = wait.receipts.find(node); found != wait.receipts.end())
        receipts.insert(receipts.end(), found->second.begin(), found->second.end());
    const size_t end = receipts.size();
    const auto add_missing = [&]() -> pb::Receipt& {
        pb::Receipt& receipt = receipts.emplace_back();
        receipt.set_node(node.value);
        receipt.set_is_missing(true);
        return receipt;
    };
    bool is_complete = end > first && (wait.subscribers || !options_.counts_subscribers);
    for (size_t i = 0; wait.subscribers && i < wait.subscribers->size(); ++i) {
        const pb::GroupMember& member = (*wait.subscribers)[i];
        if (member.node() != node.value ||
            std::any_of(receipts.begin() + std::ptrdiff_t(first),
                        receipts.begin() + std::ptrdiff_t(end),
                        [&](const pb::Receipt& receipt) { return is_receipt_of(receipt, member); }))
            continue;
        pb::Receipt& missing = add_missing();
        missing.set_pid(member.pid());
        missing.set_member(member.id());
        missing.set_name(member.name());
        if (wait.terms.scope() == pb::AckRequest::ALL ||
            wire::find_member(roster_.table(), member.id()))
            is_complete = false;
    }
    if (receipts.size() == first) add_missing();
    return is_complete;
}

// Like a write, a wait needs only the in-sync set if the arbiters have recorded one (rule R12).
bool AckWaits::is_majority(const std::set<NodeId>& nodes) const {
    const auto has_acknowledged = [&nodes](NodeId node) { return nodes.contains(node); };
    const std::vector<NodeId>& in_sync = core_.availability().in_sync;
    return assent::is_majority(core_.config(),
                               [&](const Voter& voter) { return has_acknowledged(voter.node); }) ||
           (!in_sync.empty() && core_.availability().can_write &&
            std::ranges::all_of(in_sync, has_acknowledged));
}

AckWaits::Progress AckWaits::assess(Wait& wait) const {
    const Index index(wait.terms.index());
    if (options_.counts_subscribers && !wait.subscribers && index <= cache_.last()) {
        if (const auto* subscribers = roster_.find_subscribers_at(index)) {
            wait.subscribers = *subscribers;
        } else if (wait.terms.scope() != pb::AckRequest::ALL) {
            // The other scopes wait only for the subscribers that are still members.
            wait.subscribers = *roster_.find_subscribers_at(cache_.last());
            std::erase_if(*wait.subscribers, [index](const auto& member) {
                return member.join_index() > index.value;
            });
        }
    }
    Progress progress;
    const std::set<NodeId> nodes = list_nodes(wait);
    for (const NodeId node : nodes) {
        if (assess_node(wait, node, progress.receipts)) progress.complete_nodes.insert(node);
    }
    progress.is_complete =
        !progress.complete_nodes.empty() &&
        (wait.terms.scope() == pb::AckRequest::MAJORITY ? is_majority(progress.complete_nodes)
                                                        : progress.complete_nodes == nodes);
    return progress;
}

pb::Reply AckWaits::describe_progress(const Wait& wait, Progress progress) const {
    pb::Reply reply;
    reply.set_id(wait.request);
    if (!progress.is_complete) {
        const std::string missing = describe_missing(progress.receipts);
        reply.set_code(pb::NOT_ACKNOWLEDGED);
        reply.set_reason(
            options_.counts_subscribers && !wait.subscribers
                ? "the write is confirmed, but this node does not know who was subscribed then"
            : missing.empty()
                ? "the write is confirmed, but the group had no subscriber"
                : "the write is confirmed, but was not acknowledged in time by " + missing);
    }
    for (pb::Receipt& receipt : progress.receipts) *reply.add_receipts() = std::move(receipt);
    return reply;
}

// ---- Periodic work

// The notices let a client name the missing applications even if the final reply is late.
void AckWaits::tick() {
    const int64_t now_us = ports_.clock.raw_us();
    for (auto& [key, wait] : waits_) {
        if (now_us < wait.next_query_us) continue;
        Progress progress = assess(wait);
        if (progress.is_complete) {
            changed_keys_.insert(key);
            continue;
        }
        send_queries(key, wait, progress.complete_nodes);
        for (pb::Receipt& receipt : progress.receipts) {
            if (!receipt.result().empty()) receipt.set_no_result(true);
            receipt.clear_result();
        }
        pb::ServerFrame frame;
        *frame.mutable_wait_notice() = describe_progress(wait, std::move(progress));
        ports_.clients.send(wait.session, wait.request, frame);
    }
}

void AckWaits::flush() {
    if (waits_.empty()) return;
    for (; !early_keys_.empty() && early_keys_.begin()->first <= cache_.last();
         early_keys_.erase(early_keys_.begin()))
        changed_keys_.insert(early_keys_.begin()->second);
    const int64_t now_us = ports_.clock.raw_us();
    for (auto it = deadlines_.begin(); it != deadlines_.end() && it->first <= now_us; ++it)
        changed_keys_.insert(it->second);
    // Each key is looked up again, because a reply may close a session.
    for (const uint64_t key : std::exchange(changed_keys_, {})) {
        const auto found = waits_.find(key);
        if (found == waits_.end()) continue;
        Wait& wait = found->second;
        Progress progress = assess(wait);
        const bool is_hopeless = progress.receipts.empty();
        if (!progress.is_complete && !is_hopeless && now_us < wait.deadline_us) continue;
        const uint64_t session = wait.session;
        const pb::Reply reply = describe_progress(wait, std::move(progress));
        remove(key);
        ports_.clients.reply(session, reply);
    }
}

void AckWaits::remove(uint64_t key) {
    const auto wait = waits_.extract(key);
    deadlines_.erase({wait.mapped().deadline_us, key});
    result_bytes_ -= wait.mapped().result_bytes;
    auto [early, end] = early_keys_.equal_range(Index(wait.mapped().terms.index()));
    while (early != end) early = early->second == key ? early_keys_.erase(early) : std::next(early);
}

void AckWaits::handle_session_closed(uint64_t session) {
    for (auto it = waits_.begin(); it != waits_.end();) {
        const auto& [key, wait] = *it++;
        if (wait.session == session) remove(uint64_t(key));
    }
}

}  // namespace assent
