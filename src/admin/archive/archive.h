// Writes and reads backups, which are tar files. See doc/reference/snapshot-format.md. All
// functions block, and throw Failure on errors.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "admin/host/host_files.h"
#include "common/base/snapshot_file.h"
#include "proto/client.pb.h"

namespace assent::admin {

// Everything in a backup other than the snapshots.
struct Manifest {
    // When and where the backup was made. The time is in UTC, as in "2026-12-29 06:00:00".
    std::string time;
    std::string host;
    // The data may have been outdated when it was saved.
    bool is_stale = false;
    // The cluster's secret key for its arbiters, as IDENTITY:HEXKEY, or empty.
    std::string arbiter_key;
    // The kind of each group's application, such as "kv", by the group's name.
    std::map<std::string, std::string> applications;
    std::vector<HostFile> files;
    // The groups that have a backlog file.
    std::set<std::string> backlogs{};
};

// The positions of a group's subscribers, and their unacknowledged events.
struct SavedBacklog {
    SnapshotReader reader;
    pb::RestoredBacklog summary;
    // The offset in `reader` at which the stream of events begins.
    uint64_t events_offset = 0;
};

struct SavedGroup {
    SnapshotReader reader;
    SnapshotHeader header;
    // The kind of the application, or empty if it is unknown.
    std::string application;
    std::optional<SavedBacklog> backlog{};
};

struct Archive {
    std::string path;
    Manifest manifest;
    std::map<std::string, SavedGroup> groups;

    const SavedGroup& require_group(const std::string& name) const;
    // Returns a phrase such as "the backup of 2026-12-29 06:00:00 UTC from alpha".
    std::string describe() const;
};

// Returns where the snapshot or the backlog of `group` belongs, relative to the root of a backup.
std::string make_snapshot_path(const std::string& group);
std::string make_backlog_path(const std::string& group);

// Writes, syncs and verifies a new backup at `path`, which only its owner can read. The private
// directory `staging` must contain the snapshots and the backlogs, which are removed.
void write_archive(const Manifest& manifest, const std::filesystem::path& staging,
                   const std::string& path);

// Parses the text of manifest.json. `read_entry` returns the contents of another entry.
Manifest parse_manifest(const std::string& text,
                        const std::function<std::string(const std::string&)>& read_entry);

// Opens a backup, and verifies all of its checksums. A snapshot file counts as a backup of one
// group with an empty manifest.
Archive open_archive(const std::string& path);

}  // namespace assent::admin
