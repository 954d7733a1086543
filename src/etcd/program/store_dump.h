// The data that a migration carries, and its encodings in the snapshots of etcd and assent-etcd.
// See doc/reference/etcd-format.md. The functions throw Failure with the reason if their input is
// malformed, and do not verify the SHA-256 hash at the end of a snapshot.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "etcd/program/bolt.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

// The current version of a key.
struct DumpedKey {
    // A valid pb::KeyValue in the snapshot.
    std::string_view encoded;
    int64_t mod_revision = 0;
    // This is 0 if the lease in `encoded` does not exist.
    int64_t lease = 0;
    size_t value_bytes = 0;

    pb::KeyValue decode() const;
    // Compares the decoded keys.
    bool operator==(const DumpedKey& other) const;
};

// A store without its history. It points into the snapshot from which it was read.
struct StoreDump {
    int64_t revision = 1;
    std::map<std::string, DumpedKey> keys;
    std::map<int64_t, pb::BoltLease> leases;
    // Lacks all revisions and token keys.
    pb::AuthState auth;
    // The number of keys whose lease does not exist. etcd keeps such keys indefinitely.
    size_t orphan_count = 0;
    // The members of etcd had found that their data differs.
    bool has_corruption_alarm = false;
    // assent-etcd would not renew some of the leases (rule R22).
    bool has_restored_leases = false;

    // Returns the size that counts towards the quota of assent-etcd.
    uint64_t measure_bytes() const;
};

// Reads a snapshot of etcd. Time and memory are proportional to the size of the file.
StoreDump read_etcd_dump(std::string_view file);
// Returns whether `data`, which follows the header of a snapshot file, was saved by assent-etcd.
bool is_assent_dump(std::string_view data);
StoreDump read_assent_dump(std::string_view data);
// Writes such data, in which all earlier revisions are compacted. The store belongs to no cluster,
// so its leases stay renewable after the restore. See Store::set_cluster().
void write_assent_dump(const StoreDump& dump, uint64_t quota_bytes,
                       const std::function<void(std::string_view)>& append);
// Writes a database for etcd in which all earlier revisions are compacted.
void write_etcd_dump(const StoreDump& dump, const BoltWriter::WriteAt& write);

}  // namespace assent::etcd
