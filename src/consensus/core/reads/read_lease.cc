#include "consensus/core/reads/read_lease.h"

#include <algorithm>
#include <iterator>

#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/reads/read_lease_grantor.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"

namespace assent::core {

ReadLease::ReadLease(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), progress_(components.progress),
      heartbeats_(components.heartbeats), view_(components.view), in_sync_(components.in_sync),
      master_state_(components.master_state), read_lease_grantor_(components.read_lease_grantor) {}

void ReadLease::begin_mastership() {
    grants_.clear();
    last_id_before_reconnect_.clear();
    known_connections_ = view_.connections();
}

bool ReadLease::is_valid(Now now) const {
    if (!master_state_.is_master() || options_.read_lease_us <= 0) return false;
    return is_quorum(in_sync_.quorum(),
                     [&](const Voter& voter) { return is_grant_valid(voter, now); });
}

// The master's view of a grant must expire before the grantor's promise does (rule R8). Therefore:
//   - the grant is counted from before the heartbeat was sent, not from the response;
//   - its duration is shortened to allow for clocks that run at different rates;
//   - time spent in suspend is included, because the grantor's clock keeps running.
bool ReadLease::is_grant_valid(const Voter& voter, Now now) const {
    const auto grant = grants_.find(voter.node);
    if (grant == grants_.end() || !progress_.find(voter)) return false;
    const int64_t duration_us = usable_duration_us();
    const int64_t age_us =
        now.including_suspend_us() - grant->second.sent_at.including_suspend_us();
    return age_us < duration_us;
}

int64_t ReadLease::usable_duration_us() const {
    return options_.read_lease_us * kReadLeasePercent / 100;
}

bool ReadLease::is_delegated() const { return is_delegation_wanted_ && options_.read_lease_us > 0; }

int64_t ReadLease::delegated_expires_us() const {
    if (!master_state_.is_master() || !is_delegated()) return 0;
    return highest_quorum_value<int64_t>(in_sync_.quorum(), [this](const Voter& voter) -> int64_t {
        const auto found = grants_.find(voter.node);
        if (found == grants_.end() || !progress_.find(voter)) return 0;
        const std::optional<Now>& sent_at = found->second.delegated_sent_at;
        return sent_at ? sent_at->including_suspend_us() + usable_duration_us() : 0;
    });
}

std::vector<Voter> ReadLease::grantors(Now now) const {
    std::vector<Voter> result;
    if (!is_valid(now)) return result;
    for (const auto* voters : {&log_.config().voters, &log_.config().outgoing}) {
        std::copy_if(voters->begin(), voters->end(), std::back_inserter(result),
                     [&](const Voter& voter) { return is_grant_valid(voter, now); });
    }
    return result;
}

void ReadLease::record_grant(NodeId node, bool is_delegated_grant, uint64_t heartbeat_id,
                             Now sent_at) {
    ASSENT_PRECONDITION(master_state_.is_master() && heartbeat_id <= heartbeats_.last_id());
    const auto reconnect = last_id_before_reconnect_.find(node);
    const bool predates_connection =
        reconnect != last_id_before_reconnect_.end() && heartbeat_id <= reconnect->second;
    if (!view_.is_connected_to(node) || predates_connection) return;
    Grant& grant = grants_[node];
    grant.sent_at = sent_at;
    if (is_delegated_grant) grant.delegated_sent_at = sent_at;
}

void ReadLease::grant_to_self() {
    read_lease_grantor_.grant(options_.node, options_.incarnation, options_.read_lease_us);
    // Like a follower's grant, the master's own grant counts only once the lease duration is
    // durable, so that it survives a restart. That also makes it valid as a delegated grant.
    if (options_.read_lease_us > 0 && hard_state_.is_durable())
        grants_[options_.node] = {context_.clock(), context_.clock()};
}

// A follower that sees its connection from the master close may conclude that the master has exited
// and revoke its grant early (see ReadLeaseGrantor::revoke_if_holder_exited()). The master must
// therefore rely on a grant only while the connection stays open (rule R8).
void ReadLease::handle_connections_changed() {
    ASSENT_PRECONDITION(master_state_.is_master());
    const std::vector<NodeId>& current = view_.connections();
    std::vector<NodeId> changed;
    std::set_symmetric_difference(known_connections_.begin(), known_connections_.end(),
                                  current.begin(), current.end(), std::back_inserter(changed));
    known_connections_ = current;
    for (NodeId node : changed) {
        last_id_before_reconnect_[node] = heartbeats_.last_id();
        forget_grant(node);
    }
}

}  // namespace assent::core
