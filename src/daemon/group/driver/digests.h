// Compares the digests that the nodes' applications compute at the same indexes.
// Each node sends its digests to the others and evaluates only its own: its application has
// diverged if a majority reports a different digest. If digests differ and none has a majority, the
// faulty node cannot be identified, and all nodes report a mismatch. Digests from before a node's
// restart remain valid, because confirmed entries never change within one history.
//
// An upgrade can change the digest function. Digests of different application versions are
// therefore compared only if both applications declare a common function. Even then, newer versions
// cannot outvote an older one, because the upgrade is the likely fault. An idle group is compared
// at the same index repeatedly, and only digests from the same comparison prove a divergence,
// because the programs may have been replaced in between.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "daemon/group/core.h"
#include "daemon/group/driver/mismatch.h"
#include "daemon/group/ports.h"
#include "proto/peer.pb.h"

namespace assent {

class Digests {
  public:
    // The number of recent digests that are kept for each node.
    static constexpr size_t kMaxDigestsPerNode = 64;

    Digests(std::string group, NodeId self, ports::Peers& peers, const Core& core)
        : group_(std::move(group)), self_(self), peers_(peers), core_(core) {}

    // Assigns the later local digests at `index` to the comparison with the given ID.
    void begin_comparison(Index index, uint64_t id);
    // Records a digest of the local application and sends it to the connected nodes. Returns an
    // error that describes the divergence if a majority has a different digest.
    Result<void> add_local(Index index, uint64_t value, uint32_t version = 0,
                           bool is_common = false);
    // Records the digests that another node has sent. The return value is that of add_local().
    Result<void> add_remote(NodeId from, const pb::Forwarded& forwarded);
    // Sets the list of connected nodes. Newly connected nodes receive all local digests, because
    // they may have missed them.
    void on_connections(const std::vector<NodeId>& connected);
    // Discards the local digests after the local store has been replaced.
    void clear_local() { digests_by_node_.erase(self_); }
    // Notifies the connected nodes that the digests that this node sent earlier are no longer
    // valid.
    void announce_store_replaced();
    // Returns the connected nodes whose newest comparable digest differs from this node's, provided
    // that no digest has a majority. Returns nothing if there are no such nodes.
    std::optional<Mismatch> mismatch() const;
    // Returns the index of the newest comparable digest of `node` if it equals this node's.
    std::optional<Index> find_agreement(NodeId node) const;

  private:
    struct Digest {
        uint64_t value = 0;
        // See StateDigest in peer.proto for these fields.
        uint64_t history_digest = 0;
        uint32_t version = 0;
        uint64_t comparison_id = 0;
        bool is_common = false;
    };
    using DigestsByIndex = std::map<Index, Digest>;

    void append_digest(pb::Forwarded& forwarded, Index index, const Digest& digest) const;
    void store(NodeId node, Index index, const Digest& digest);
    Result<void> check_divergence(Index index) const;
    // Returns the digest that `node` computed at `index`. Returns nothing unless this node also has
    // a digest at that index and both belong to the same history and digest function.
    std::optional<uint64_t> comparable_value(NodeId node, Index index) const;
    struct Comparison {
        Index index;
        bool is_equal = false;
    };
    // Compares this node with `node` at the highest index that has a comparable value, if any.
    std::optional<Comparison> compare_newest(NodeId node) const;
    // Like comparable_value(), but also returns nothing if `node` runs a newer version.
    std::optional<uint64_t> find_vote(NodeId node, Index index) const;
    std::optional<uint64_t> majority_value(Index index) const;

    const std::string group_;
    const NodeId self_;
    ports::Peers& peers_;
    const Core& core_;
    std::vector<NodeId> connected_nodes_;
    // The cluster to which the stored digests belong.
    ClusterId cluster_;
    std::map<NodeId, DigestsByIndex> digests_by_node_;
    // The ID of the latest comparison at each recent index.
    std::map<Index, uint64_t> comparison_ids_;
};

}  // namespace assent
