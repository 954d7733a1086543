// The interface through which the other classes of this directory access the group's Replica.
#pragma once

#include "consensus/core/replica.h"

namespace assent {

class Core {
  public:
    virtual ~Core() = default;
    // Processes the event immediately or, if the core is already processing one, right after it.
    virtual void run(Event&& event) = 0;
    // Queues the event. It is processed after the caller has returned, within the current batch.
    virtual void post(Event&& event) = 0;
    // Like post(), but consecutive writes and reads become one event::ClientRequests.
    virtual void post_write(event::Submit&& write) { post(std::move(write)); }
    virtual void post_read(event::Read read) { post(read); }

    virtual bool is_master() const = 0;
    // Returns the current master, or 0 if none is known.
    virtual NodeId master() const = 0;
    virtual const WriteAvailability& availability() const = 0;
    // See Replica::can_accept_renewals().
    virtual bool can_accept_renewals() const { return availability().can_write; }
    virtual bool is_application_healthy() const = 0;
    virtual bool has_healthy_peer_application() const { return false; }
    virtual Index highest_known_confirmed() const { return {}; }
    // See ClientTable::last_confirmed().
    virtual Index last_confirmed_write() const { return {}; }
    virtual Index applied() const = 0;
    virtual bool is_in_ring(NodeId) const { return true; }
    // See Replica::is_unlisted().
    virtual bool is_unlisted(NodeId) const { return false; }
    // Returns the nodes in the current view, in ascending order.
    virtual const std::vector<NodeId>& online_nodes() const = 0;
    // Returns the newest recorded voter configuration.
    virtual const Config& config() const = 0;
    // Returns the known CONFIG entries, oldest first.
    virtual const std::vector<EntryPtr>& configs() const = 0;
    virtual ClusterId cluster() const = 0;
    // See the functions of Replica that have these names.
    virtual const std::vector<EntryPtr>& directives() const = 0;
    virtual uint32_t protocol_version(NodeId) const { return kProtocolMax; }
    virtual uint32_t max_stamped_version() const { return 0; }
    virtual Index stored() const = 0;
    virtual Index first_withheld_index() const = 0;
    virtual uint64_t last_fencing_number() const = 0;
    // Returns the index of the ledger's first entry, or 0 if the ledger is empty.
    virtual Index first() const = 0;
    // Returns the highest index that is durable here and known to match the current master's
    // ledger.
    virtual Index matched() const = 0;
    // Returns the index of the ledger's last durable entry.
    virtual Index durable() const = 0;
    // Returns the accepted index, which might not be durable yet.
    virtual Index accepted() const = 0;
    // Returns the position of the entry at `index`, or nothing if the ledger has no such entry.
    virtual std::optional<Position> position_at(Index index) const = 0;
    // Returns the digest at the first entry of `epoch`, or 0 if the ledger has no entry of that
    // epoch.
    virtual uint64_t epoch_digest(Epoch epoch) const = 0;
};

}  // namespace assent
