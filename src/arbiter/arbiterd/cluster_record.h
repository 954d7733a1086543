// The arbiter's in-memory records of clusters and groups, and their conversion to and from the
// protobuf messages that are used on disk and in status replies.
#pragma once

#include <map>
#include <string>

#include "common/net/key_file.h"
#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/winner_selector.h"
#include "proto/arbiterd.pb.h"

namespace assent::arbiter {

struct GroupRecord {
    std::string name;
    ArbiterRecord record;
    // The number of the batch that contains the last change to this record (see record_store.h).
    uint64_t batch = 0;
    // A master has shown since the start that the record is current (rule R23).
    bool is_verified = false;
};

struct ClusterRecord {
    // The ID by which the cluster knows this arbiter.
    ArbiterId id;
    net::TlsKey key;
    // The name that the cluster's nodes report. It need not be unique.
    std::string name;
    // The wall-clock time of the last contact with the cluster, or 0 if there was none.
    int64_t last_contact_ms = 0;
    // The value of `last_contact_ms` that was last scheduled for writing to disk.
    int64_t persisted_contact_ms = 0;
    std::map<ClusterId, GroupRecord> groups;
    // The state of rule R21, which is not written to disk.
    WinnerSelector winner;
};

// Copies a cluster into a message, except for its secret and its groups.
void to_proto(const ClusterRecord& from, pb::ArbiterCluster* to);
void to_proto(const ClusterRecord& cluster, ClusterId id, const GroupRecord& from,
              pb::ArbiterGroup* to);
// Copies a message into a cluster record, leaving the record's groups unchanged.
void from_proto(const pb::ArbiterCluster& from, ClusterRecord& to);
GroupRecord group_from_proto(const pb::ArbiterGroup& from);

}  // namespace assent::arbiter
