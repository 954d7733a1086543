#include "daemon/group/driver/digests.h"

#include <algorithm>
#include <utility>

#include "common/base/hex.h"
#include "consensus/core/digest.h"
#include "consensus/core/quorum.h"
#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent {

void Digests::append_digest(pb::Forwarded& forwarded, Index index, const Digest& digest) const {
    pb::StateDigest& sent = *forwarded.add_digests();
    sent.set_index(index.value);
    sent.set_value(digest.value);
    sent.set_history_digest(digest.history_digest);
    sent.set_version(digest.version);
    sent.set_is_common(digest.is_common);
    sent.set_comparison_id(digest.comparison_id);
}

void Digests::begin_comparison(Index index, uint64_t id) {
    if (comparison_ids_.size() >= kMaxDigestsPerNode)
        comparison_ids_.erase(comparison_ids_.begin());
    comparison_ids_[index] = id;
}

Result<void> Digests::add_local(Index index, uint64_t value, uint32_t version, bool is_common) {
    const auto comparison = comparison_ids_.find(index);
    const uint64_t history_digest =
        core_.position_at(index).value_or(Position()).digest ^ compute_skip_digest(core_, index);
    const Digest digest{value, history_digest, version,
                        comparison == comparison_ids_.end() ? 0 : comparison->second, is_common};
    store(self_, index, digest);
    pb::Forwarded forwarded = make_forwarded(group_);
    append_digest(forwarded, index, digest);
    for (NodeId node : connected_nodes_) peers_.forward(node, forwarded.SerializeAsString());
    return check_divergence(index);
}

Result<void> Digests::add_remote(NodeId from, const pb::Forwarded& forwarded) {
    if (from == self_) return {};
    Result<void> agreement;
    if (forwarded.store_replaced()) digests_by_node_.erase(from);
    for (const pb::StateDigest& digest : forwarded.digests()) {
        store(from, Index(digest.index()),
              {digest.value(), digest.history_digest(), digest.version(), digest.comparison_id(),
               digest.is_common()});
        if (agreement) agreement = check_divergence(Index(digest.index()));
    }
    return agreement;
}

void Digests::on_connections(const std::vector<NodeId>& connected) {
    const std::vector<NodeId> before = std::exchange(connected_nodes_, connected);
    const auto own = digests_by_node_.find(self_);
    if (own == digests_by_node_.end()) return;
    pb::Forwarded forwarded = make_forwarded(group_);
    for (const auto& [index, digest] : own->second) append_digest(forwarded, index, digest);
    for (NodeId node : connected) {
        if (std::ranges::contains(before, node)) continue;
        peers_.forward(node, forwarded.SerializeAsString());
    }
}

void Digests::store(NodeId node, Index index, const Digest& digest) {
    // Digests are discarded when the cluster ID changes, because a recovered cluster may have
    // decided some entries differently from the abandoned cluster.
    if (const ClusterId current_cluster = core_.cluster();
        current_cluster != std::exchange(cluster_, current_cluster))
        digests_by_node_.clear();
    DigestsByIndex& digests = digests_by_node_[node];
    digests[index] = digest;
    if (digests.size() > kMaxDigestsPerNode) digests.erase(digests.begin());
}

void Digests::announce_store_replaced() {
    pb::Forwarded forwarded = make_forwarded(group_);
    forwarded.set_store_replaced(true);
    for (NodeId node : connected_nodes_) peers_.forward(node, forwarded.SerializeAsString());
}

std::optional<uint64_t> Digests::comparable_value(NodeId node, Index index) const {
    const auto find = [&](NodeId owner) -> const Digest* {
        const auto digests = digests_by_node_.find(owner);
        if (digests == digests_by_node_.end()) return nullptr;
        const auto digest = digests->second.find(index);
        return digest == digests->second.end() ? nullptr : &digest->second;
    };
    const Digest* own = find(self_);
    const Digest* other = find(node);
    if (!own || !other || !digests_agree(own->history_digest, other->history_digest)) return {};
    if (own->version != other->version && !(own->is_common && other->is_common)) return {};
    return other->value;
}

std::optional<uint64_t> Digests::find_vote(NodeId node, Index index) const {
    const std::optional<uint64_t> value = comparable_value(node, index);
    const auto get_version = [&](NodeId owner) {
        return digests_by_node_.at(owner).at(index).version;
    };
    return value && get_version(node) <= get_version(self_) ? value : std::nullopt;
}

std::optional<uint64_t> Digests::majority_value(Index index) const {
    for (const auto& item : digests_by_node_) {
        const std::optional<uint64_t> value = comparable_value(item.first, index);
        const auto has_value = [&](const Voter& v) { return find_vote(v.node, index) == value; };
        if (value && is_majority(core_.config(), has_value)) return value;
    }
    return {};
}

Result<void> Digests::check_divergence(Index index) const {
    const std::optional<uint64_t> own = comparable_value(self_, index);
    const std::optional<uint64_t> majority = majority_value(index);
    if (!own || !majority || *own == *majority) return {};
    const auto get_comparison = [&](NodeId node) {
        return digests_by_node_.at(node).at(index).comparison_id;
    };
    const auto is_witness = [&](const Voter& voter) {
        return find_vote(voter.node, index) == majority &&
               get_comparison(voter.node) == get_comparison(self_);
    };
    if (!is_majority(core_.config(), is_witness)) return {};
    // This text is stored on disk by ports::Ledger::record_divergence().
    return Error{
        fmt::format("at index {}, the digest of its state is {}, but a majority reports {}",
                    index.value, format_hex(*own), format_hex(*majority))};
}

std::optional<Digests::Comparison> Digests::compare_newest(NodeId node) const {
    const auto own = digests_by_node_.find(self_);
    if (own == digests_by_node_.end()) return {};
    for (auto it = own->second.rbegin(); it != own->second.rend(); ++it) {
        if (const auto value = comparable_value(node, it->first))
            return Comparison{it->first, *value == it->second.value};
    }
    return {};
}

std::optional<Index> Digests::find_agreement(NodeId node) const {
    const auto newest = compare_newest(node);
    if (cluster_ != core_.cluster() || !newest || !newest->is_equal) return {};
    return newest->index;
}

std::optional<Mismatch> Digests::mismatch() const {
    Mismatch found;
    for (NodeId node : connected_nodes_) {
        const auto newest = compare_newest(node);
        if (!newest || newest->is_equal || majority_value(newest->index)) continue;
        found.index = std::max(found.index, newest->index);
        found.nodes.push_back(node);
    }
    if (found.nodes.empty()) return {};
    found.nodes.push_back(self_);
    std::sort(found.nodes.begin(), found.nodes.end());
    return found;
}

}  // namespace assent
