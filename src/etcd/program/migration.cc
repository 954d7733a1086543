#include "etcd/program/migration.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <set>
#include <thread>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/file_system_space.h"
#include "etcd/program/dump_file.h"
#include "etcd/program/import_plan.h"

namespace assent::etcd {
namespace {

constexpr char kRangePath[] = "/etcdserverpb.KV/Range";
constexpr char kSnapshotPath[] = "/etcdserverpb.Maintenance/Snapshot";
constexpr char kKeepAlivePath[] = "/etcdserverpb.Lease/LeaseKeepAlive";
constexpr char kTimeToLivePath[] = "/etcdserverpb.Lease/LeaseTimeToLive";
constexpr char kApplyPath[] = "/assent.etcd.Admin/Apply";

constexpr size_t kMaxBatchKeys = 500;
constexpr size_t kMaxBatchBytes = 900'000;
constexpr int64_t kProgressIntervalUs = 1'000'000;
// A call is retried for this long while the cluster is unavailable.
constexpr int64_t kMaxOutageUs = 60'000'000;
constexpr std::chrono::milliseconds kOutageRetryDelay{200};

class ProgressReporter {
  public:
    void set_text(std::string text) { text_ = std::move(text); }
    // Returns a function that prints the text if it is due. It must not outlive this object.
    std::function<void()> make_callback() {
        return [this] {
            if (raw_now_us() < due_us_) return;
            due_us_ = raw_now_us() + kProgressIntervalUs;
            std::fputs(fmt::format("assent-etcd: {}\n", text_).c_str(), stderr);
        };
    }

  private:
    std::string text_ = "connecting";
    int64_t due_us_ = raw_now_us() + kProgressIntervalUs;
};

// The request must be idempotent.
Status call_with_retries(GrpcClient& client, const char* path,
                         const google::protobuf::MessageLite& request,
                         google::protobuf::MessageLite& response) {
    for (const int64_t deadline_us = raw_now_us() + kMaxOutageUs;;) {
        Status status = client.try_call(path, request, response);
        if (status.code != Code::unavailable || raw_now_us() > deadline_us) return status;
        std::this_thread::sleep_for(kOutageRetryDelay);
    }
}

int64_t read_revision(GrpcClient& client) {
    pb::RangeRequest request;
    request.set_key(std::string(1, '\0'));
    pb::RangeResponse response;
    client.require_ok(kRangePath, call_with_retries(client, kRangePath, request, response));
    return response.header().revision();
}

// Returns the remaining seconds of a lease, or 0 if it has ended. The time is rounded up, because
// a lease must not end earlier than its holder expects.
int64_t read_remaining_time(GrpcClient& client, int64_t id) {
    pb::LeaseTimeToLiveRequest request;
    request.set_id(id);
    pb::LeaseTimeToLiveResponse lease;
    client.require_ok(kTimeToLivePath, call_with_retries(client, kTimeToLivePath, request, lease));
    if (lease.grantedttl() <= 0) return 0;
    return std::clamp<int64_t>(lease.ttl(), 0, lease.grantedttl() - 1) + 1;
}

// Returns the new revision.
int64_t request_revision_bump(GrpcClient& client, int64_t minimum, bool follows_clock) {
    pb::Command command;
    command.mutable_bump_revision()->set_minimum(minimum);
    command.mutable_bump_revision()->set_follows_clock(follows_clock);
    return client.call<pb::HeaderResponse>(kApplyPath, command).header().revision();
}

void print_warning(const std::string& text) {
    fmt::print(stderr, "assent-etcd: warning: {}\n", text);
}

void check_unchanged(GrpcClient& source, int64_t revision, bool force) {
    const int64_t current = read_revision(source);
    if (current == revision) return;
    const std::string problem =
        fmt::format("the revision of {} changed from {} to {}, and the copy lacks those changes",
                    source.url(), revision, current);
    if (!force)
        throw Failure(problem +
                      "; stop all clients and wait until their leases have expired, or "
                      "use --force");
    print_warning(problem);
}

std::string describe_dump(const StoreDump& dump) {
    return fmt::format("{} keys, {} leases, {} users and {} roles, with authentication {}",
                       dump.keys.size(), dump.leases.size(), dump.auth.users_size(),
                       dump.auth.roles_size(), dump.auth.is_enabled() ? "enabled" : "disabled");
}

// The default is not /tmp, because that directory is often in memory.
std::string get_temporary_directory() {
    const char* directory = std::getenv("TMPDIR");
    return directory && *directory ? directory : "/var/tmp";
}

// A snapshot together with its contents.
class LoadedSnapshot {
  public:
    using Reader = StoreDump (*)(std::string_view);

    // Reads a file of etcd.
    LoadedSnapshot(const std::string& path, bool skips_hash_check)
        : file_(path, DumpFile::Mode::read) {
        load(path, read_etcd_dump);
        if (skips_hash_check || file_.verify_hash()) return;
        throw Failure(
            fmt::format("{} is damaged or has no SHA-256 hash; use another snapshot, or add "
                        "--skip-hash-check if the file is member/snap/db of a stopped etcd",
                        path));
    }

    // Downloads the current state of a server to a temporary file.
    LoadedSnapshot(GrpcClient& client, Reader read)
        : file_(get_temporary_directory() + "/assent-etcd", DumpFile::Mode::temporary) {
        // The linearizable read makes a member of etcd catch up before it takes the snapshot.
        read_revision(client);
        pb::SnapshotResponse part;
        uint64_t size = 0;
        client.read_stream(kSnapshotPath, pb::Empty(), part, [&] {
            file_.write_at(size, part.blob());
            size += part.blob().size();
        });
        const std::string name = "the snapshot of " + client.url();
        if (!file_.verify_hash()) throw Failure(name + " has a wrong hash; repeat the command");
        load(name, read);
    }

    StoreDump dump;

  private:
    void load(const std::string& name, Reader read) {
        const std::string_view contents = file_.map_contents();
        try {
            dump = read(contents);
        } catch (const Failure& failure) {
            throw Failure(
                fmt::format("cannot read {}: {}; check that it is the intended snapshot "
                            "and that it is complete",
                            name, failure.what()));
        }
    }

    DumpFile file_;
};

// Carries out an ImportPlan. Every step can be repeated.
class Importer {
  public:
    // `etcd` is null if the source is a file.
    Importer(const StoreDump& source, GrpcClient* etcd, GrpcClient& target,
             ProgressReporter& progress)
        : source_(source), etcd_(etcd), target_(target), progress_(progress) {}

    // Each lease is granted just before its first key is written, so that as little as possible of
    // its time passes during the copy.
    void copy_keys_and_leases(const ImportPlan& plan) {
        // An empty batch compacts the target's history, which the plan does not count.
        write_batch();
        size_t copied_count = 0;
        for (const DumpedKey* key : plan.keys) {
            if (batch_.size() == kMaxBatchKeys ||
                (!batch_.empty() && batch_bytes_ + key->encoded.size() > kMaxBatchBytes)) {
                copied_count += batch_.size();
                write_batch();
                progress_.set_text(
                    fmt::format("copied {} of {} keys", copied_count, plan.keys.size()));
            }
            if (key->lease != 0) copy_lease(source_.leases.at(key->lease));
            batch_.push_back(key);
            batch_bytes_ += key->encoded.size();
        }
        write_batch();
        progress_.set_text("copying the remaining leases");
        for (const auto& [id, lease] : source_.leases) copy_lease(lease);
    }

    // Compares the target with the source. Returns the number of keys whose leases have ended.
    size_t verify_keys() {
        progress_.set_text("verifying the copy");
        const LoadedSnapshot target(target_, read_assent_dump);
        size_t ended_count = 0;
        for (const auto& [name, key] : source_.keys) {
            const auto copy = target.dump.keys.find(name);
            if (copy != target.dump.keys.end() && copy->second == key) continue;
            if (key.lease == 0 || target.dump.leases.contains(key.lease))
                throw Failure(fmt::format(
                    "the key {:?} differs from the source; stop all clients of assent-etcd", name));
            ++ended_count;
        }
        return ended_count;
    }

    void replace_auth() {
        pb::Command command;
        *command.mutable_auth()->mutable_replace() = source_.auth;
        target_.require_ok(kApplyPath, apply(command));
    }

  private:
    Status apply(const pb::Command& command) {
        pb::HeaderResponse response;
        return call_with_retries(target_, kApplyPath, command, response);
    }

    // Writes and clears the batch, and omits the keys whose leases have ended.
    void write_batch() {
        const auto has_ended = [this](const DumpedKey* key) {
            return key->lease != 0 && read_remaining_time(target_, key->lease) == 0;
        };
        Status status;
        do {
            pb::Command command;
            pb::ImportKeys& request = *command.mutable_import_keys();
            for (const DumpedKey* key : batch_) *request.add_kvs() = key->decode();
            status = apply(command);
        } while (status.code == Code::not_found && std::erase_if(batch_, has_ended) > 0);
        target_.require_ok(kApplyPath, status);
        batch_.clear();
        batch_bytes_ = 0;
    }

    void copy_lease(const pb::BoltLease& lease) {
        if (!copied_leases_.insert(lease.id()).second) return;
        const int64_t remaining_s =
            etcd_ ? read_remaining_time(*etcd_, lease.id()) : lease.remaining_s();
        if (etcd_ && remaining_s == 0) return;
        pb::Command command;
        command.mutable_grant()->set_id(lease.id());
        command.mutable_grant()->set_ttl(lease.ttl_s());
        if (remaining_s > 0 && remaining_s < lease.ttl_s())
            command.set_remaining_us(uint64_t(remaining_s) * 1'000'000);
        if (const Status status = apply(command); status.code != Code::failed_precondition)
            return target_.require_ok(kApplyPath, status);
        // The lease remains from an earlier attempt, after which its holder may have renewed it.
        const int64_t needed_s = remaining_s > 0 ? remaining_s : lease.ttl_s();
        if (read_remaining_time(target_, lease.id()) >= needed_s) return;
        pb::LeaseId request;
        request.set_id(lease.id());
        if (target_.call<pb::LeaseResponse>(kKeepAlivePath, request).ttl() >= needed_s) return;
        throw Failure(
            fmt::format("the lease {0:x} has just ended in assent-etcd, or has a shorter "
                        "TTL there; run 'etcdctl lease revoke {0:x}' against assent-etcd",
                        lease.id()));
    }

    const StoreDump& source_;
    GrpcClient* const etcd_;
    GrpcClient& target_;
    ProgressReporter& progress_;
    std::vector<const DumpedKey*> batch_;
    size_t batch_bytes_ = 0;
    std::set<int64_t> copied_leases_;
};

// Throws Failure with all reasons why the import cannot finish.
ImportPlan check_import(const StoreDump& source, GrpcClient& target,
                        const MigrationOptions& options) {
    ImportPlan plan =
        plan_import(source, LoadedSnapshot(target, read_assent_dump).dump, options.force);
    const auto check_space = [&](const std::string& directory, uint64_t bytes) {
        if (const uint64_t free_bytes = measure_space(directory).free; free_bytes < bytes) {
            plan.problems.push_back(
                fmt::format("the import needs {} MiB, but only {} are free in {}; make room there",
                            (bytes >> 20) + 1, free_bytes >> 20, directory));
        }
    };
    // The verification reads a snapshot of the result from a temporary file.
    check_space(get_temporary_directory(), plan.key_bytes);
    // The ledger is usually on the same file system, and needs its reserve and a few segments.
    constexpr uint64_t kOverheadPerKey = 100;
    const FileSystemSpace space = measure_space(options.local_directory);
    const uint64_t stored_bytes = plan.key_bytes + kOverheadPerKey * plan.keys.size();
    const uint64_t ledger_bytes =
        std::min(stored_bytes, 3 * std::max<uint64_t>(space.file_bytes(), 4 << 20));
    check_space(options.local_directory, stored_bytes + ledger_bytes + space.reserve());
    if (!plan.problems.empty())
        throw Failure(fmt::format("the import cannot finish, so nothing was copied:\n  - {}",
                                  fmt::join(plan.problems, "\n  - ")));
    if (source.orphan_count > 0)
        print_warning(fmt::format("{} keys refer to leases that do not exist, and will have none",
                                  source.orphan_count));
    return plan;
}

}  // namespace

void import_from_etcd(const MigrationOptions& options) {
    ProgressReporter progress;
    std::unique_ptr<GrpcClient> etcd;
    if (!options.etcd.url.empty())
        etcd = std::make_unique<GrpcClient>(options.etcd, progress.make_callback());
    progress.set_text("reading the snapshot");
    const LoadedSnapshot snapshot =
        etcd ? LoadedSnapshot(*etcd, read_etcd_dump)
             : LoadedSnapshot(options.snapshot_path, options.skips_hash_check);
    const StoreDump& source = snapshot.dump;
    const int64_t revision = source.metadata.revision();

    progress.set_text("checking assent-etcd");
    GrpcClient target(options.local, progress.make_callback());
    const ImportPlan plan = check_import(source, target, options);
    if (options.is_dry_run)
        return fmt::print("All checks passed. The source has {}.\n", describe_dump(source));
    if (etcd && !options.force) check_unchanged(*etcd, revision, false);

    try {
        Importer importer(source, etcd.get(), target, progress);
        importer.copy_keys_and_leases(plan);
        const size_t ended_count = importer.verify_keys();
        if (etcd) check_unchanged(*etcd, revision, options.force);
        const int64_t new_revision =
            request_revision_bump(target, (etcd ? read_revision(*etcd) : revision) + 1, false);
        // This step is last, because it can take the access away from this client.
        if (plan.replaces_auth) importer.replace_auth();
        fmt::print("Imported {}.\nThe revision is now {}.\n", describe_dump(source), new_revision);
        if (source.auth.ByteSizeLong() == 0)
            fmt::print("The users and the authentication of assent-etcd are unchanged.\n");
        if (ended_count > 0)
            fmt::print("The leases of {} of these keys have ended meanwhile.\n", ended_count);
    } catch (const Failure& failure) {
        throw Failure(
            fmt::format("{}\nThe import is incomplete, so do not start the clients. "
                        "Remove the cause, and repeat the command to continue it",
                        failure.what()));
    }
    if (!etcd && !source.leases.empty())
        fmt::print("Leases without a checkpoint in the snapshot have restarted their TTL.\n");
}

void export_to_etcd(const MigrationOptions& options) {
    const std::string& path = options.snapshot_path;
    if (std::error_code error; std::filesystem::exists(path, error) &&
                               !(options.force && std::filesystem::is_regular_file(path, error)))
        throw Failure(path + " exists; choose another name, or use --force to replace a file");
    DumpFile file(path, DumpFile::Mode::create);
    ProgressReporter progress;
    GrpcClient source(options.local, progress.make_callback());
    progress.set_text("reading the store");
    LoadedSnapshot snapshot(source, read_assent_dump);
    StoreDump& dump = snapshot.dump;
    // BoltLease.remaining_s is unsafe here. Unless etcd runs with lease checkpoints, it would limit
    // every later renewal to that time, although the client is promised the whole TTL
    // (findings/renewed-lease-stays-short.sh).
    for (auto& [id, lease] : dump.leases)
        lease.set_ttl_s(std::max<int64_t>(read_remaining_time(source, id), 1));
    // The file has no events of the last revision, so watchers must find that revision compacted.
    const int64_t revision = dump.metadata.revision();
    dump.metadata.set_revision(revision + 1);
    write_etcd_dump(dump, std::bind_front(&DumpFile::write_at, &file));
    file.append_hash();
    if (read_etcd_dump(file.map_contents()).keys != dump.keys)
        throw Failure(path + " differs from the store; check the disk, and repeat the command");
    check_unchanged(source, revision, options.force);
    file.publish();
    fmt::print(
        "Exported {}.\nRestore {} on each member with 'etcdutl snapshot restore' (etcdctl for "
        "etcd 3.4).\netcd's --quota-backend-bytes must exceed {}.\n",
        describe_dump(dump), path, file.map_contents().size());
    if (!dump.leases.empty()) fmt::print("The TTL of each lease is now its remaining time.\n");
}

void bump_revision(const ConnectionOptions& local, int64_t minimum) {
    ProgressReporter progress;
    GrpcClient client(local, progress.make_callback());
    progress.set_text("waiting for the new revision");
    fmt::print("The revision is now {}.\n", request_revision_bump(client, minimum, true));
}

}  // namespace assent::etcd
