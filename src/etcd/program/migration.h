// The subcommands of assent-etcd. They report their progress on standard error and their result on
// standard output, and throw Failure.
#pragma once

#include <cstdint>

#include "etcd/program/config.h"

namespace assent::etcd {

struct ImportOptions {
    // A snapshot of etcd.
    std::string path;
    // The directory for the replaced data, or empty for that of `path`.
    std::string save_directory;
    // The names of the overridden checks, most of which belong to "assentctl restore".
    std::vector<std::string> forced;
    bool skips_hash_check = false;
    bool is_dry_run = false;
    bool is_confirmed = false;
};

struct ExportOptions {
    // A backup or a snapshot file of assent.
    std::string source;
    // The group in the backup, or empty for the only one that belongs to assent-etcd.
    std::string group;
    std::string target;
    bool replaces_target = false;
};

// Converts etcd's keys with their revisions, and its leases, users and roles. Then runs "assentctl
// restore", which verifies the result, asks for confirmation and saves the replaced data.
void import_from_etcd(const Config& config, ImportOptions options);
// Converts the same data to a file that etcd can restore. The file appears atomically.
void export_to_etcd(const ExportOptions& options);
// Raises the revision to at least `minimum`; see pb::BumpRevision.
void bump_revision(const Config& config, int64_t minimum);

}  // namespace assent::etcd
