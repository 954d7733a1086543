#include "etcd/program/migration.h"

#include <assent/runtime.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <assent/detail/handle.hpp>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <random>

#include "common/base/argv.h"
#include "common/base/crc32c.h"
#include "common/base/exit_code.h"
#include "common/base/file_system_space.h"
#include "common/base/owned.h"
#include "common/base/snapshot_file.h"
#include "common/tar/tar_file.h"
#include "etcd/program/dump_file.h"
#include "etcd/program/store_dump.h"
#include "etcd/replica/entries.h"
#include "etcd/store/revisions.h"

namespace assent::etcd {
namespace {

// A backup is a tar file that begins with this member.
constexpr std::string_view kBackupStart = "manifest.json";

void print_notice(const std::string& text) { fmt::print(stderr, "assent-etcd: {}\n", text); }

std::string describe_dump(const StoreDump& dump) {
    return fmt::format(
        "revision {} with {} keys, {} leases, {} users and {} roles, and authentication {}",
        dump.revision, dump.keys.size(), dump.leases.size(), dump.auth.users_size(),
        dump.auth.roles_size(), dump.auth.is_enabled() ? "enabled" : "disabled");
}

// Returns the dump that `read` finds in the contents of `file`, and adds `path` to its errors.
StoreDump read_dump(DumpFile& file, const std::string& path,
                    const std::function<StoreDump(std::string_view)>& read) {
    const std::string_view contents = file.map_contents();
    print_notice("reading " + path);
    try {
        if (contents.starts_with("PK\3\4"))
            throw Failure("it is a ZIP file. Extract the snapshot with unzip first");
        if (contents.starts_with("\x1f\x8b"))
            throw Failure("it is compressed. Decompress it with gunzip first");
        return read(contents);
    } catch (const Failure& failure) {
        throw Failure(fmt::format("cannot read {}: {}", path, failure.what()),
                      int(ExitCode::bad_data));
    }
}

// Returns the store's revision after the command.
int64_t send_revision_bump(const Config& config, int64_t minimum, bool follows_clock,
                           uint32_t timeout_ms = 30'000) {
    const auto require = [](cs_error_t error, const assent_reply_t* reply = nullptr) {
        if (error == CS_OK) return;
        throw Failure(fmt::format("cannot write to the store: {}. Check 'assentctl status'",
                                  reply ? reply->reason : assent_error_detail()),
                      reply ? reply->exit_code : 1);
    };
    assent_model_v1_data_t model{};
    model.flags = ASSENT_STAMP_WRITES;
    model.address = config.socket.c_str();
    model.group = config.group.c_str();
    const detail::OwnedHandle handle(model, nullptr, require);
    pb::Command command;
    command.mutable_caller()->set_is_server(true);
    command.mutable_bump_revision()->set_minimum(minimum);
    command.mutable_bump_revision()->set_follows_clock(follows_clock);
    const std::string entry = encode_forwarded_entry(command);
    print_notice("waiting for the store");
    assent_reply_t* reply = nullptr;
    const cs_error_t error =
        assent_write_wait(handle.get(), entry.data(), entry.size(), timeout_ms, &reply);
    const Owned<assent_reply_t*, assent_reply_free> owner(reply);
    require(error, reply);
    pb::CommandResult result;
    const Status status =
        decode_forwarded_result(detail::view_bytes(reply->data, reply->length), result);
    if (!status.is_ok()) throw Failure(status.message);
    return result.other().header().revision();
}

// ---- Import

StoreDump read_etcd_file(DumpFile& file, const ImportOptions& options) {
    return read_dump(file, options.path, [&](std::string_view contents) {
        if (size_t size = 0;
            contents.starts_with(kBackupStart) || decode_snapshot_header(contents, size))
            throw Failure(
                "assent has saved it, and not etcd. Load it with 'assentctl restore', or "
                "convert it for etcd with 'assent-etcd export'");
        StoreDump dump;
        try {
            dump = read_etcd_dump(contents);
        } catch (const Failure& failure) {
            throw Failure(std::string(failure.what()) +
                          ". Use a complete file from 'etcdctl snapshot save'");
        }
        if (options.skips_hash_check || file.verify_hash()) return dump;
        throw Failure(
            "it is damaged or has no SHA-256 hash. Use another snapshot, or add "
            "--skip-hash-check if the file is member/snap/db of a stopped etcd");
    });
}

// The snapshot of assentd is usually on the same file system as the database.
void require_room(const StoreDump& dump, const Config& config) {
    constexpr uint64_t kDiskOverheadPerKey = 100;
    const uint64_t bytes = dump.measure_bytes();
    if (bytes > uint64_t(config.quota_bytes))
        throw Failure(fmt::format("the data needs {} bytes, but the quota is {} bytes. Raise "
                                  "assent-etcd.quota_bytes, and restart assent-etcd on each node",
                                  bytes, config.quota_bytes),
                      kExitConfig);
    const FileSystemSpace space = measure_space(config.directory);
    const uint64_t needed = 2 * bytes + kDiskOverheadPerKey * dump.keys.size() + space.reserve();
    if (space.free < needed)
        throw Failure(
            fmt::format("the import needs {} MiB, but only {} are free in {}. Make room there",
                        (needed >> 20) + 1, space.free >> 20, config.directory));
}

// Clients must never see the revision decrease, so an import over a store that has or may have a
// higher revision follows the clock, as a restore does.
int64_t choose_revision(const Config& config, int64_t imported) {
    int64_t replaced = imported;
    try {
        replaced = send_revision_bump(config, 0, false, 5'000);
        if (replaced <= imported) return imported;
    } catch (const Failure&) {
        // The restore reports why the store is unavailable, or continues an interrupted import.
    }
    const auto now_us = uint64_t(std::time(nullptr)) * 1'000'000;
    return choose_first_revision(replaced, 0,
                                 is_plausible_time(now_us) ? now_us : kRevisionEpochUs);
}

void write_converted_file(const StoreDump& dump, const Config& config, DumpFile& file) {
    std::random_device random;
    SnapshotHeader header{.cluster_high = kConvertedEtcdCluster,
                          .cluster_low = std::uniform_int_distribution<uint64_t>()(random),
                          .index = 1,
                          .group = config.group};
    write_assent_dump(dump, uint64_t(config.quota_bytes), [&](std::string_view part) {
        file.write_at(encoded_header_size(header) + header.bytes, part);
        header.checksum = crc32c(part, header.checksum);
        header.bytes += part.size();
    });
    file.write_at(0, encode_snapshot_header(header));
}

// The file has no name, so that an interrupted import leaves no copy of the secrets behind.
void restore_converted_file(const DumpFile& file, const Config& config,
                            const ImportOptions& options) {
    std::vector<std::string> command{"assentctl",  "-s",      config.socket, "-g",
                                     config.group, "restore", "/dev/stdin",  "--save-to"};
    command.push_back(options.save_directory.empty()
                          ? std::filesystem::absolute(options.path).parent_path().string()
                          : options.save_directory);
    if (options.is_dry_run) command.emplace_back("--dry-run");
    if (options.is_confirmed) command.emplace_back("--yes");
    if (!options.forced.empty())
        command.push_back(fmt::format("--force={}", fmt::join(options.forced, ",")));
    const std::vector<char*> argv = make_argv(command);
    const pid_t child = ::fork();
    if (child == 0) {
        // The restore must not continue after the operator has killed the import.
        ::prctl(PR_SET_PDEATHSIG, SIGTERM);
        if (::dup2(file.fd(), STDIN_FILENO) >= 0) ::execvp(argv[0], argv.data());
        std::perror("assent-etcd: cannot run assentctl from PATH");
        ::_exit(1);
    }
    if (int status = -1; child < 0 || ::waitpid(child, &status, 0) < 0 || status != 0)
        throw Failure("the import was not completed. You can repeat the command",
                      WIFEXITED(status) ? WEXITSTATUS(status) : 1);
}

// ---- Export

// Returns the verified data of assent-etcd in a backup or a snapshot file.
std::string_view find_saved_store(DumpFile& file, const std::string& group) {
    const std::string_view contents = file.map_contents();
    std::vector<std::string_view> snapshots{contents};
    if (contents.starts_with(kBackupStart)) {
        snapshots.clear();
        for (const auto& [name, member] : list_tar_entries(file.fd())) {
            const bool is_wanted =
                name.ends_with(group.empty() ? ".snapshot" : "/" + group + ".snapshot");
            if (is_wanted && name.starts_with("groups/") && member.offset <= contents.size())
                snapshots.push_back(contents.substr(member.offset, member.size));
        }
    }
    std::vector<std::string> groups;
    std::string_view found;
    for (const std::string_view snapshot : snapshots) {
        size_t header_bytes = 0;
        const Result<SnapshotHeader> header = decode_snapshot_header(snapshot, header_bytes);
        if (!header) throw Failure(header.error());
        const std::string_view data = snapshot.substr(header_bytes, header->bytes);
        if (!is_assent_dump(data) || (!group.empty() && group != header->group)) continue;
        if (data.size() != header->bytes || crc32c(data) != header->checksum)
            throw Failure(
                fmt::format("the group {:?} is damaged. Use another backup", header->group));
        groups.push_back(header->group);
        found = data;
    }
    if (groups.size() == 1) return found;
    throw Failure(
        groups.empty()
            ? "it has no such data of assent-etcd. 'assentctl backup --verify' lists its groups"
            : fmt::format("it has the groups {}. Select one with --group",
                          fmt::join(groups, ", ")));
}

}  // namespace

void import_from_etcd(const Config& config, ImportOptions options) {
    DumpFile source(options.path, DumpFile::Mode::read);
    StoreDump dump = read_etcd_file(source, options);
    const std::string description = describe_dump(dump);
    print_notice("the snapshot has " + description);
    if (!std::erase(options.forced, "corrupt-alarm") && dump.has_corruption_alarm)
        throw Failure(
            "nothing was changed, because the snapshot has a CORRUPT alarm, so its member "
            "may have had wrong data. Repair etcd, and save another snapshot. To proceed "
            "anyway, add --force=corrupt-alarm",
            int(ExitCode::needs_force));
    if (dump.orphan_count > 0)
        print_notice(
            fmt::format("warning: {} keys refer to leases that do not exist, and will have none",
                        dump.orphan_count));
    // The default is not /tmp, because that directory is often in memory.
    const char* directory = std::getenv("TMPDIR");
    DumpFile converted(std::string(directory && *directory ? directory : "/var/tmp") +
                           "/assent-etcd",
                       DumpFile::Mode::temporary);
    if (!options.is_dry_run) dump.revision = choose_revision(config, dump.revision);
    write_converted_file(dump, config, converted);
    require_room(dump, config);
    restore_converted_file(converted, config, options);
    if (options.is_dry_run) return;
    // The store serves clients from its first write.
    send_revision_bump(config, 0, false);
    fmt::print("Imported {}.\n", description);
}

void export_to_etcd(const ExportOptions& options) {
    namespace fs = std::filesystem;
    const std::string& path = options.target;
    std::error_code error;
    if (fs::equivalent(path, options.source, error))
        throw Failure(path + " is the backup itself. Choose another name");
    if (fs::exists(path, error) && !(options.replaces_target && fs::is_regular_file(path, error)))
        throw Failure(path + " exists. Choose another name, or use --force to replace a file");
    DumpFile source(options.source, DumpFile::Mode::read);
    StoreDump dump = read_dump(source, options.source, [&](std::string_view) {
        return read_assent_dump(find_saved_store(source, options.group));
    });
    const std::string description = describe_dump(dump);
    if (dump.has_restored_leases)
        print_notice(
            "warning: some leases come from a restore, and may have ended before it. etcd "
            "will renew them, so restart their holders before you start etcd");
    print_notice("writing " + path);
    // The file has no events of the last revision, so watchers must find that revision compacted.
    ++dump.revision;
    DumpFile file(path, DumpFile::Mode::create);
    write_etcd_dump(dump, std::bind_front(&DumpFile::write_at, &file));
    file.append_hash();
    if (read_etcd_dump(file.map_contents()).keys != dump.keys)
        throw Failure(path + " differs from the backup. Check the disk, and repeat the command");
    file.publish();
    print_notice(
        "warning: any writes after the backup are missing. If there were some, restore the "
        "file with --bump-revision and --mark-compacted, so that clients discard their caches");
    fmt::print(
        "Exported {}.\nRestore {} on each member with 'etcdutl snapshot restore' (etcdctl for "
        "etcd 3.4).\netcd's --quota-backend-bytes must exceed {}.\n",
        description, path, file.map_contents().size());
}

void bump_revision(const Config& config, int64_t minimum) {
    fmt::print("The revision is now {}.\n", send_revision_bump(config, minimum, true));
}

}  // namespace assent::etcd
