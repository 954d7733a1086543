// The subcommands that copy data between etcd and assent-etcd. They report their progress on
// standard error and their result on standard output, and throw Failure.
#pragma once

#include <cstdint>

#include "etcd/program/grpc_client.h"

namespace assent::etcd {

struct MigrationOptions {
    ConnectionOptions local;
    // The directory of this host's replica, or empty if it is unknown.
    std::string local_directory;
    // The source of an import, unless the URL is empty.
    ConnectionOptions etcd;
    // Otherwise, the file in etcd's format that is imported or exported.
    std::string snapshot_path;
    bool skips_hash_check = false;
    // Whether an import stops after its checks.
    bool is_dry_run = false;
    // Accepts a target that has other data, and a source that changes during the copy.
    bool force = false;
};

// Copies etcd's current keys with their revisions, and its leases, users and roles. It changes
// nothing unless all checks pass, and continues the work of an interrupted import.
void import_from_etcd(const MigrationOptions& options);
// Writes the same data to a snapshot file that etcd can restore. The file appears atomically.
void export_to_etcd(const MigrationOptions& options);
// Raises the revision to at least `minimum`; see pb::BumpRevision.
void bump_revision(const ConnectionOptions& local, int64_t minimum);

}  // namespace assent::etcd
