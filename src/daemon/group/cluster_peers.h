// Wraps ports::Peers to tag forwarded messages with this node's cluster ID. One ring can contain
// two clusters, for example if they were bootstrapped separately or after a recovery. Each node
// connects to every other node, so it must ignore messages about the other cluster's applications.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "daemon/group/core.h"
#include "daemon/group/ports.h"
#include "proto/peer.pb.h"

namespace assent {

class ClusterPeers : public ports::Peers {
  public:
    ClusterPeers(ports::Peers& peers, const Core& core) : peers_(peers), core_(core) {}

    void send(const std::vector<NodeId>& to, std::string message) override {
        peers_.send(to, std::move(message));
    }
    bool forward(NodeId to, std::string forwarded) override {
        return peers_.forward(to, with_cluster_id(std::move(forwarded)));
    }
    bool forward_urgent(NodeId to, std::string forwarded) override {
        return peers_.forward_urgent(to, with_cluster_id(std::move(forwarded)));
    }
    bool can_receive_from(NodeId node) const override { return peers_.can_receive_from(node); }
    std::vector<status::Link> connections() const override { return peers_.connections(); }

    // Returns whether the message comes from this node's cluster. A node that has no cluster ID yet
    // matches any cluster.
    bool is_from_own_cluster(const pb::Forwarded& forwarded) const {
        const ClusterId sender_cluster{forwarded.cluster_high(), forwarded.cluster_low()};
        return !sender_cluster || !core_.cluster() || sender_cluster == core_.cluster();
    }

  private:
    // Appends the cluster ID to a serialized pb::Forwarded. Protobuf merges appended fields.
    std::string with_cluster_id(std::string forwarded) const {
        pb::Forwarded tag;
        tag.set_cluster_high(core_.cluster().high);
        tag.set_cluster_low(core_.cluster().low);
        tag.AppendToString(&forwarded);
        return forwarded;
    }

    ports::Peers& peers_;
    const Core& core_;
};

}  // namespace assent
