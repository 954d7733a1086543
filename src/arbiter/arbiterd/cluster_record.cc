// Converts the arbiter's records to and from protobuf messages.
#include "arbiter/arbiterd/cluster_record.h"

#include "consensus/wire/arbiter_codec.h"
#include "consensus/wire/entry_codec.h"

namespace assent::arbiter {

void to_proto(const ClusterRecord& from, pb::ArbiterCluster* to) {
    to->set_id(from.id.value);
    to->set_identity(from.key.identity);
    to->set_name(from.name);
    to->set_last_contact_ms(uint64_t(from.last_contact_ms));
}

void to_proto(const ClusterRecord& cluster, ClusterId id, const GroupRecord& from,
              pb::ArbiterGroup* to) {
    to->set_arbiter(cluster.id.value);
    to->set_cluster_high(id.high);
    to->set_cluster_low(id.low);
    to->set_name(from.name);
    to->set_ballot(from.record.ballot.value);
    wire::fill(from.record.voted_for, to->mutable_voted_for());
    wire::fill(from.record.in_sync, to->mutable_in_sync());
    wire::fill(from.record.confirmed, to->mutable_confirmed());
}

void from_proto(const pb::ArbiterCluster& from, ClusterRecord& to) {
    to.id = ArbiterId(from.id());
    to.key = {from.identity(), from.secret()};
    to.name = from.name();
    to.last_contact_ms = to.persisted_contact_ms = int64_t(from.last_contact_ms());
}

GroupRecord group_from_proto(const pb::ArbiterGroup& from) {
    return {from.name(),
            {Epoch(from.ballot()), wire::voter_id_of(from.voted_for()),
             wire::in_sync_set_of(from.in_sync()), wire::entry_id_of(from.confirmed())}};
}

}  // namespace assent::arbiter
