// Compares the digests that the applications of the nodes compute at the same indexes. Each node
// sends its digests to the others and judges only itself: its application has diverged if a majority
// reports another digest. If digests differ and none has a majority, no node can be blamed, and all
// of them report a mismatch. Digests from before a node's restart remain valid, because confirmed
// entries never change within one history.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "group/core.h"
#include "group/mismatch.h"
#include "group/ports.h"
#include "proto/peer.pb.h"

namespace assent {

class Digests {
  public:
    static constexpr size_t kKept = 64;  // the newest of each node

    // `span`: of the results of so many entries; 0: of the state.
    Digests(uint64_t span, std::string group, NodeId self, ports::Peers& peers, const Core& core)
        : span_(span), group_(std::move(group)), self_(self), peers_(peers), core_(core) {}

    // What the application here says, and what those of another node said. Not empty: the one here has diverged; why.
    std::string said(Index index, uint64_t value);
    std::string heard(NodeId from, const pb::Forwarded& forwarded);
    // Nodes with a connection. Those that are new may not have heard what was said before.
    void on_connections(const std::vector<NodeId>& up);
    // The store here is another one now.
    void forget() { of_.erase(self_); }
    // Notifies the connected nodes that the digests which this node sent earlier no longer apply.
    void announce_store_replaced();
    // Returns the connected nodes whose newest comparable digest differs from this node's while no
    // digest has a majority; nothing if there are none.
    std::optional<Mismatch> mismatch() const;

  private:
    struct Digest {
        uint64_t value = 0;
        uint64_t history = 0;  // see StateDigest in peer.proto
    };
    using ByIndex = std::map<Index, Digest>;

    void add_to(pb::Forwarded& forwarded, Index index, const Digest& digest) const;
    void keep(NodeId node, Index index, const Digest& digest);
    std::string judge(Index index) const;
    // Returns the digest of `node` at `index`, if this node has one there from the same history.
    std::optional<uint64_t> comparable_value(NodeId node, Index index) const;
    std::optional<uint64_t> majority_value(Index index) const;

    const uint64_t span_;
    const std::string group_;
    const NodeId self_;
    ports::Peers& peers_;
    const Core& core_;
    std::vector<NodeId> connected_;
    ClusterId cluster_;  // whose state they are of
    std::map<NodeId, ByIndex> of_;
};

}  // namespace assent
