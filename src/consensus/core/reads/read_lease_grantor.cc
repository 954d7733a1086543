#include "consensus/core/reads/read_lease_grantor.h"

#include <optional>

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/log_line.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/outbox.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

ReadLeaseGrantor::ReadLeaseGrantor(const Components& components)
    : context_(components.context), peers_(components.peers),
      master_state_(components.master_state), update_(components.update),
      outbox_(components.outbox), hard_state_(components.hard_state),
      election_(components.election) {}

void ReadLeaseGrantor::start() {
    promise_.start(context_.now_us(), hard_state_.longest_read_lease_us());
}

bool ReadLeaseGrantor::handle_request(const Header& header, const Heartbeat& heartbeat) {
    ASSENT_PRECONDITION(heartbeat.epoch == hard_state_.ballot());
    // The limit keeps a faulty master from blocking elections indefinitely.
    constexpr uint64_t kMaxReadLeaseUs = 60'000'000;
    const bool is_acceptable =
        !is_released(heartbeat.epoch) && heartbeat.lease_us <= kMaxReadLeaseUs;
    if (is_acceptable) grant(header.from, header.incarnation, int64_t(heartbeat.lease_us));
    if (is_acceptable && heartbeat.lease_us > 0 && heartbeat.lease_delegated)
        promise_.mark_delegated();
    maybe_shorten_startup_wait();
    return is_acceptable && heartbeat.lease_us > 0;
}

void ReadLeaseGrantor::grant(NodeId holder, Incarnation incarnation, int64_t duration_us) {
    promise_.grant(holder, incarnation, duration_us, context_.now_us());
    if (uint64_t(duration_us) > hard_state_.longest_read_lease_us()) {
        hard_state_.set_longest_read_lease_us(uint64_t(duration_us));
    }
}

void ReadLeaseGrantor::maybe_shorten_startup_wait() {
    const std::optional<uint64_t> wait_us = promise_.sufficient_startup_wait_us(context_.now_us());
    if (!wait_us || *wait_us >= hard_state_.longest_read_lease_us()) return;
    hard_state_.set_longest_read_lease_us(*wait_us);
    // A response that is still waiting for a sync refers to a lease that has expired by now.
    if (*wait_us == 0) outbox_.revoke_read_lease_grants();
}

// A process that has exited serves no reads, so waiting for its lease would only delay the election
// (rule R8). Its application may still serve reads under a delegated grant (rule R17).
void ReadLeaseGrantor::revoke_if_holder_exited(NodeId node) {
    ASSENT_PRECONDITION(peers_.find(node));
    const Incarnation exited = peers_.find(node)->exited_incarnation();
    if (!exited || !promise_.is_held_by(node, exited, context_.now_us())) return;
    update_.log_debug("assentd on node {} has exited, so its read lease has ended", node);
    promise_.revoke_undelegated();
    if (master_state_.master() == node) election_.forget_master({"master {} exited", node});
    election_.retry_vote_requests_if_unblocked();
    election_.schedule_election();
}

}  // namespace assent::core
