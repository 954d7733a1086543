// Implements the functions of Core that only read the replica.
#pragma once

#include <memory>

#include "daemon/group/core.h"
#include "daemon/group/ports.h"

namespace assent {

class ReplicaCore : public Core {
  public:
    // `ledger` must outlive this object.
    ReplicaCore(std::unique_ptr<Replica> replica, const ports::Ledger& ledger)
        : replica_(std::move(replica)), ledger_(ledger) {}

    ClusterId cluster() const override { return replica_->cluster(); }
    bool is_master() const override { return replica_->is_master(); }
    NodeId master() const override { return replica_->master(); }
    const WriteAvailability& availability() const override { return replica_->availability(); }
    bool is_application_healthy() const override { return replica_->is_application_healthy(); }
    Index highest_known_confirmed() const override { return replica_->highest_known_confirmed(); }
    bool has_healthy_peer_application() const override {
        return replica_->has_healthy_peer_application();
    }
    Index last_confirmed_write() const override { return replica_->clients().last_confirmed(); }
    Index applied() const override { return replica_->applied(); }
    bool is_in_ring(NodeId node) const override { return replica_->is_in_ring(node); }
    bool is_unlisted(NodeId node) const override { return replica_->is_unlisted(node); }
    const std::vector<NodeId>& online_nodes() const override { return replica_->online_nodes(); }
    const Config& config() const override { return replica_->config(); }
    const std::vector<EntryPtr>& configs() const override { return replica_->configs(); }
    const std::vector<EntryPtr>& directives() const override { return replica_->directives(); }
    uint32_t protocol_version(NodeId node) const override {
        return replica_->protocol_version(node);
    }
    uint32_t max_stamped_version() const override { return replica_->max_stamped_version(); }
    Index stored() const override { return replica_->stored(); }
    Index first_withheld_index() const override { return replica_->first_withheld_index(); }
    uint64_t last_fencing_number() const override { return replica_->last_fencing_number(); }
    Index first() const override { return replica_->last().index ? ledger_.first() : Index(); }
    Index matched() const override { return replica_->matched(); }
    Index durable() const override { return replica_->durable(); }
    Index accepted() const override { return replica_->accepted(); }
    std::optional<Position> position_at(Index index) const override {
        return replica_->position_at(index);
    }
    uint64_t epoch_digest(Epoch epoch) const override { return replica_->epoch_digest(epoch); }

  protected:
    const std::unique_ptr<Replica> replica_;

  private:
    const ports::Ledger& ledger_;
};

}  // namespace assent
