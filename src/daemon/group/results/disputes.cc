#include "daemon/group/results/disputes.h"

#include <algorithm>

#include "common/base/log.h"
#include "consensus/core/quorum.h"
#include "consensus/core/text.h"

namespace assent {

namespace {

// A difference waits this long for the results of the remaining voters before it is a mismatch.
constexpr std::chrono::seconds kUndecidedPatience{1};
// The interval at which the nodes of a mismatch are asked whether it still exists.
constexpr std::chrono::seconds kInquiryInterval{1};

Mismatch make_mismatch(NodeId reporter, const pb::ResultDispute& dispute) {
    Mismatch found{Index(dispute.index()), {reporter}};
    for (const uint32_t node : dispute.nodes()) found.nodes.emplace_back(node);
    std::ranges::sort(found.nodes);
    return found;
}

}  // namespace

Disputes::Disputes(Options options, ResultExchange& exchange, ApplicationDriver& driver,
                   const Core& core, const Ports& ports)
    : options_(std::move(options)), exchange_(exchange), driver_(driver), core_(core),
      ports_(ports), dispute_(options_.recorded) {
    notify_driver();
}

std::optional<Mismatch> Disputes::mismatch() const {
    if (!dispute_.nodes().empty()) return make_mismatch(options_.self, dispute_);
    for (const auto& [node, peer] : exchange_.peers()) {
        const pb::ResultDispute& other = peer.opinion.mismatch();
        if (!other.nodes().empty()) return make_mismatch(node, other);
    }
    return {};
}

pb::ResultOpinion Disputes::describe_opinion(NodeId node) const {
    pb::ResultOpinion opinion;
    opinion.set_is_outvoted(is_outvoted());
    if (!dispute_.nodes().empty()) *opinion.mutable_mismatch() = dispute_;
    const auto found = comparisons_.find(node);
    const Comparison comparison = found == comparisons_.end() ? Comparison() : found->second;
    opinion.set_compared_upto(comparison.upto.value);
    opinion.set_differs(comparison.undecided ||
                        std::ranges::contains(dispute_.nodes(), node.value));
    return opinion;
}

// ---- Finding differences

void Disputes::flush() {
    if (!driver_.has_compared_results()) return;
    const uint64_t generation = driver_.result_log()->generation();
    if (std::exchange(own_generation_, generation) != generation) comparisons_.clear();
    for (const auto& [node, peer] : exchange_.peers()) {
        Comparison& comparison = comparisons_[node];
        // A repeated report also changes the generation, and rarely goes far back.
        if (comparison.peer_generation != peer.log.generation())
            comparison = {.peer_generation = peer.log.generation(), .since = comparison.since};
        if (peer.opinion.is_outvoted()) {
            comparison.undecided = Index();
            continue;
        }
        compare(node, peer.log, comparison);
        if (comparison.undecided) review_undecided(node, comparison);
    }
}

void Disputes::compare(NodeId node, const ResultLog& theirs, Comparison& comparison) {
    const ResultLog& own = *driver_.result_log();
    const Index upto = std::min(own.applied(), theirs.applied());
    if (upto <= comparison.upto) return;
    const Index after = std::exchange(comparison.upto, upto);
    if (own.version() != theirs.version()) return;
    const auto other_items = theirs.items_after(after);
    auto other = other_items.begin();
    for (const auto& [index, checksum] : own.items_after(after)) {
        while (other != other_items.end() && other->index < index) ++other;
        if (other == other_items.end()) return;
        if (other->index != index || other->checksum == checksum ||
            index <= options_.find_matching_digest(node) || has_majority(index, checksum))
            continue;
        if (has_majority(index, other->checksum)) {
            pb::ResultDispute dispute;
            dispute.set_index(std::max(index.value, dispute_.index()));
            dispute.set_is_outvoted(true);
            set_dispute(dispute);
            continue;
        }
        if (!comparison.undecided)
            comparison.since = std::chrono::microseconds(ports_.clock.raw_us());
        comparison.undecided = index;
    }
}

void Disputes::review_undecided(NodeId node, Comparison& comparison) {
    const Index index = comparison.undecided;
    const std::optional<uint64_t> own = driver_.result_log()->find(index);
    if (is_outvoted() || (own && has_majority(index, *own))) {
        comparison.undecided = Index();
        return;
    }
    const std::chrono::microseconds now(ports_.clock.raw_us());
    if (!have_all_voters_applied(index) && now - comparison.since < kUndecidedPatience) return;
    // The remaining voters may outvote this node later in the same batch.
    const std::optional<uint64_t> other = exchange_.peers().at(node).log.find(index);
    if (other && has_majority(index, *other)) return;
    comparison.undecided = Index();
    pb::ResultDispute dispute = dispute_;
    dispute.set_index(std::max(index.value, dispute.index()));
    if (!std::ranges::contains(dispute.nodes(), node.value)) dispute.add_nodes(node.value);
    set_dispute(dispute);
}

bool Disputes::has_majority(Index index, uint64_t checksum) const {
    const ResultLog& own = *driver_.result_log();
    return is_majority(core_.config(), [&](const Voter& voter) {
        if (voter.node == options_.self) return !is_outvoted() && own.find(index) == checksum;
        const auto peer = exchange_.peers().find(voter.node);
        return peer != exchange_.peers().end() && !peer->second.opinion.is_outvoted() &&
               peer->second.log.version() == own.version() &&
               peer->second.log.find(index) == checksum;
    });
}

bool Disputes::have_all_voters_applied(Index index) const {
    return holds_for_all_voters(core_.config(), [&](const Voter& voter) {
        const auto peer = exchange_.peers().find(voter.node);
        return voter.node == options_.self ||
               (peer != exchange_.peers().end() && peer->second.log.applied() >= index);
    });
}

// ---- Ending a dispute

void Disputes::handle_store_replaced() {
    comparisons_.clear();
    set_dispute({});
}

// A node that has compared the write and sees no difference has received a new store since.
bool Disputes::is_settled_with(NodeId node) const {
    const Index index(dispute_.index());
    if (options_.find_matching_digest(node) >= index || core_.is_unlisted(node)) return true;
    const auto peer = exchange_.peers().find(node);
    if (peer == exchange_.peers().end()) return false;
    const pb::ResultOpinion& opinion = peer->second.opinion;
    return opinion.is_outvoted() || (!opinion.differs() && Index(opinion.compared_upto()) >= index);
}

void Disputes::tick() {
    if (!dispute_.index()) return;
    if (is_outvoted()) {
        const auto has_equal_store = [this](const Voter& voter) {
            return voter.node == options_.self ||
                   options_.find_matching_digest(voter.node) >= Index(dispute_.index());
        };
        if (is_majority(core_.config(), has_equal_store)) set_dispute({});
        return;
    }
    const std::chrono::microseconds now(ports_.clock.raw_us());
    const bool should_inquire = now >= next_inquiry_;
    if (should_inquire) next_inquiry_ = now + kInquiryInterval;
    pb::ResultDispute remaining;
    for (const uint32_t node : dispute_.nodes()) {
        if (is_settled_with(NodeId(node))) continue;
        remaining.set_index(dispute_.index());
        remaining.add_nodes(node);
        if (should_inquire) exchange_.request_report(NodeId(node));
    }
    set_dispute(remaining);
}

// A higher index alone is not recorded, because every digest after a restart lies above it anyway.
void Disputes::set_dispute(const pb::ResultDispute& dispute) {
    const bool has_changed = dispute.is_outvoted() != dispute_.is_outvoted() ||
                             !std::ranges::equal(dispute.nodes(), dispute_.nodes());
    dispute_ = dispute;
    if (!has_changed) return;
    ports_.ledger.record_dispute(dispute_);
    exchange_.schedule_reports();
    notify_driver();
    if (is_outvoted()) {
        ASSENT_ERROR("group {}: {}", options_.group, driver_.status().reason);
    } else if (!dispute_.nodes().empty()) {
        const Mismatch found = make_mismatch(options_.self, dispute_);
        ASSENT_ERROR(
            "group {}: the applications of nodes {} have returned different results for the write "
            "at index {}, and no result has a majority. See 'A replica has diverged' in the "
            "runbook",
            options_.group, join_node_names(found.nodes, ", "), found.index);
    } else {
        ASSENT_NOTICE("group {}: the results of the application are no longer in doubt",
                      options_.group);
    }
}

void Disputes::notify_driver() {
    driver_.set_outvoted(Index(is_outvoted() ? dispute_.index() : 0));
}

}  // namespace assent
