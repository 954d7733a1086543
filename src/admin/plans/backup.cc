#include "admin/plans/backup.h"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstring>
#include <fstream>
#include <set>

#include "admin/host/system.h"
#include "admin/plans/backlog.h"
#include "common/base/clock.h"
#include "common/base/directory.h"
#include "common/net/token_key.h"
#include "common/settings/config.h"
#include "common/settings/document.h"

namespace assent::admin {

namespace {

namespace fs = std::filesystem;

constexpr char kStagingPrefix[] = ".assent-";

// A private directory for an unfinished backup. Its name is fixed, so that the next backup removes
// what an interrupted one has left behind.
class StagingDirectory {
  public:
    explicit StagingDirectory(fs::path path) : path_(std::move(path)) {
        const mode_t previous_mask = ::umask(077);
        fs::create_directories(path_.parent_path());
        lock_ = Fd(::open((path_.string() + ".lock").c_str(),
                          O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600));
        if (!lock_) throw fs::filesystem_error("", std::error_code(errno, std::generic_category()));
        if (::flock(lock_.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
            throw Failure("another backup is being written to this directory", int(ExitCode::busy));
        fs::remove_all(path_);
        if (!fs::create_directory(path_))
            throw fs::filesystem_error("", std::make_error_code(std::errc::file_exists));
        fs::create_directory(path_ / "groups");
        ::umask(previous_mask);
    }
    ~StagingDirectory() {
        std::error_code ignored_error;
        fs::remove_all(path_, ignored_error);
    }
    StagingDirectory(const StagingDirectory&) = delete;
    StagingDirectory& operator=(const StagingDirectory&) = delete;

    const fs::path& path() const { return path_; }
    // Records in the lock file which host last used the name. See list_host_names().
    void record_origin(const std::string& origin) const {
        struct stat file {};
        // In a shared directory, the name could be a link to an unrelated file.
        if (::fstat(lock_.get(), &file) != 0 || file.st_nlink != 1) return;
        if (::ftruncate(lock_.get(), 0) != 0 ||
            ::write(lock_.get(), origin.data(), origin.size()) < 0)
            throw fs::filesystem_error("", std::error_code(errno, std::generic_category()));
    }

  private:
    const fs::path path_;
    Fd lock_;
};

// Returns whether `name` consists of `stem` and a time, as save_backup() formats it.
bool is_backup_name(std::string name, const std::string& stem) {
    if (!name.starts_with(stem)) return false;
    name.erase(0, stem.size());
    std::replace_if(
        name.begin(), name.end(), [](char c) { return c >= '0' && c <= '9'; }, '0');
    return name == "-00000000T000000.000Z.tar";
}

// Returns a value that identifies this host under any name, or an empty string. The machine ID does
// not suffice, because cloned machines often share it.
std::string identify_origin(const Session& session) {
    const auto state = status::parse_status(
        session.send_once(kSettingsGroup, make_status_request(), deadline_after(Seconds(1)))
            .json());
    if (!state || state->cluster_id.empty()) return "";
    std::string machine;
    std::ifstream("/etc/machine-id") >> machine;
    return net::digest_secret(fmt::format("{} {} {}", machine, state->cluster_id, state->node));
}

// Returns the host names whose last backup in `directory` had this origin.
std::set<std::string> list_host_names(const fs::path& directory, const std::string& origin) {
    std::set<std::string> names;
    for (const fs::directory_entry& entry : fs::directory_iterator(directory)) {
        const std::string stem = entry.path().stem();
        if (!stem.starts_with(kStagingPrefix) || entry.path().extension() != ".lock") continue;
        const Fd file(::open(entry.path().c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
        std::string recorded(origin.size(), '\0');
        if (::read(file.get(), recorded.data(), recorded.size()) > 0 && recorded == origin)
            names.insert(stem.substr(std::strlen(kStagingPrefix)));
    }
    return names;
}

// The new backup is always kept, because its name is not the last one if a clock was wrong.
void remove_old_backups(const fs::path& newest, const std::string& stem, const std::string& host,
                        const std::string& origin, uint32_t keep) try {
    std::set<std::string> hosts = list_host_names(newest.parent_path(), origin);
    hosts.insert(host);
    std::multimap<std::string, fs::path> by_time;
    for (const fs::directory_entry& entry : fs::directory_iterator(newest.parent_path())) {
        const std::string file = entry.path().filename();
        for (const std::string& name : hosts)
            if (entry.path() != newest && is_backup_name(file, stem + name))
                by_time.emplace(file.substr(file.rfind('-')), entry.path());
    }
    while (by_time.size() >= keep) fs::remove(by_time.extract(by_time.begin()).mapped());
} catch (const fs::filesystem_error& error) {
    throw Failure(fmt::format("{} was saved, but the old backups cannot be deleted: {}: {}",
                              newest.string(), error.path1().string(), error.code().message()));
}

// Returns the limit for a check, which must leave time for the transfer and for the other groups.
TransferDeadline halve(TransferDeadline time_limit) {
    time_limit.end -= (time_limit.end - Clock::now()) / 2;
    return time_limit;
}

void save_group(const Session& session, bool allows_stale, const status::Status& status,
                const fs::path& staging, TransferDeadline& time_limit, SavedBackup& backup) {
    const std::string& group = status.group;
    lib::Reactor reactor;
    lib::Client client(reactor, session.make_client_options(group));
    TransferDeadline check_limit = halve(time_limit);
    if (allows_stale) check_limit = {Clock::now() + std::chrono::seconds(2), true};
    const pb::Reply check = wait_until_current(client, check_limit);
    if (!allows_stale) require_done(check, "cannot save group " + group);
    const SnapshotHeader header =
        save_snapshot(client, time_limit, staging / make_snapshot_path(group));
    save_backlog(client, time_limit, header, staging / make_backlog_path(group));
    backup.groups.emplace(group, header);
    if (check.code() != pb::DONE) backup.is_stale = true;
}

// Fails if this node may not know all groups and keys. A client that may not read the settings
// cannot find that out.
Result<void> wait_for_current_settings(const Session& session, TimePoint deadline) {
    pb::Request read_confirmed = make_read_request(pb::LEVEL_LINEARIZABLE), read_local;
    read_local.mutable_settings();
    do {
        const pb::Reply reply = session.send_once(kSettingsGroup, read_confirmed, deadline);
        if (reply.code() == pb::NOT_PERMITTED) return {};
        pb::ClusterSettings confirmed;
        pb::LocalSettings local;
        if (reply.code() == pb::DONE && confirmed.ParseFromString(reply.result()) &&
            local.ParseFromString(session.send_once("", read_local, deadline).result()) &&
            !local.is_provisional() && local.settings().version() >= confirmed.version())
            return {};
    } while (pause_before_retry(deadline));
    return Error{
        "no quorum has confirmed this node's settings, so the cluster may have further groups. "
        "Run 'assentctl check', and repeat the backup"};
}

}  // namespace

status::Status require_group_status(const Session& session, const std::string& group,
                                    TimePoint deadline) {
    const pb::Reply reply = session.call(group, make_status_request(), deadline);
    require_done(reply, "cannot get the status of " + describe_group(group));
    if (auto status = status::parse_status(reply.json())) return std::move(*status);
    throw Failure("assentd has sent an invalid status. Upgrade assentd");
}

SavedBackup save_backup(const Session& session, const BackupOptions& options,
                        const std::vector<std::string>& groups, const std::string& prefix,
                        TransferDeadline& time_limit, const Result<void>& settings_check) try {
    const int64_t now_ms = wall_now_ms();
    const std::tm time = fmt::gmtime(std::time_t(now_ms / 1000));
    Manifest manifest;
    manifest.time = fmt::format("{:%Y-%m-%d %H:%M:%S}", time);
    manifest.host = read_host_name();
    time_limit.record_progress();
    if (options.add_settings) options.add_settings(manifest, time_limit.end);

    const fs::path directory = fs::absolute(options.directory);
    const StagingDirectory staging(directory / (kStagingPrefix + manifest.host));
    const std::string origin = identify_origin(session);
    staging.record_origin(origin);
    SavedBackup backup;
    for (const std::string& group : groups) {
        try {
            time_limit.record_progress();
            const status::Status status =
                require_group_status(session, group, halve(time_limit).end);
            save_group(session, options.allows_stale, status, staging.path(), time_limit, backup);
            manifest.backlogs.insert(group);
            manifest.applications[group] = to_string(status.application.kind);
        } catch (const Failure& failure) {
            backup.missing_groups[group] = failure.what();
            if (backup.missing_groups.size() == groups.size()) throw;
        }
    }
    if (!settings_check && options.allows_stale)
        backup.is_stale = true;
    else if (!settings_check)
        backup.missing_groups[kSettingsGroup] = settings_check.error();
    manifest.is_stale = backup.is_stale;
    if (wall_now_ms() - now_ms > 1000)
        fmt::print(stderr, "assentctl: writing and verifying the backup\n");
    // A partial backup has another name, so that it never displaces a complete one.
    const std::string stem = prefix + (backup.missing_groups.empty() ? "-" : ".partial-");
    const fs::path path =
        directory / fmt::format("{}-{:%Y%m%dT%H%M%S}.{:03}Z{}.tar", stem + manifest.host, time,
                                now_ms % 1000, manifest.is_stale ? ".stale" : "");
    write_archive(manifest, staging.path(), staging.path() / "backup.tar");
    fs::rename(staging.path() / "backup.tar", path);
    if (!sync_directory(directory))
        throw fs::filesystem_error("", std::error_code(errno, std::generic_category()));
    if (options.keep && !manifest.is_stale)
        remove_old_backups(path, stem, manifest.host, origin, options.keep);
    time_limit.record_progress();
    backup.path = path;
    return backup;
} catch (const fs::filesystem_error& error) {
    throw Failure(
        fmt::format("cannot save a backup in {}: {}", options.directory, error.code().message()));
}

SavedBackup back_up(const Session& session, const BackupOptions& options) {
    std::error_code error;
    for (fs::path path = fs::weakly_canonical(fs::absolute(options.directory), error);
         path.has_relative_path(); path = path.parent_path()) {
        if (fs::exists(path / settings::kCopyName, error))
            throw Failure(fmt::format("{} contains assentd's data, so a backup there would be lost "
                                      "together with that data. Choose a directory on another disk",
                                      path.string()),
                          int(ExitCode::usage));
    }
    TransferDeadline time_limit{session.deadline(), session.has_timeout};
    std::vector<std::string> groups = session.select_groups(time_limit.end);
    Result<void> settings_check;
    if (!session.has_group) {
        settings_check = wait_for_current_settings(session, std::min(halve(time_limit).end,
                                                                     deadline_after(Seconds(5))));
        groups = session.list_groups(time_limit.end);
    }
    // The cluster's settings are part of the manifest instead.
    std::erase(groups, kSettingsGroup);
    if (groups.empty())
        throw Failure("no group with data is selected. A backup without -g includes the settings",
                      int(ExitCode::usage));
    SavedBackup backup = save_backup(session, options, groups,
                                     session.has_group ? "assent." + session.group : "assent",
                                     time_limit, settings_check);
    if (!backup.missing_groups.empty()) {
        std::vector<std::string> problems;
        problems.reserve(backup.missing_groups.size());
        for (const auto& [group, reason] : backup.missing_groups)
            problems.push_back(fmt::format("{} is missing: {}", describe_group(group), reason));
        throw Failure(fmt::format("the backup {} has the other groups, but {}", backup.path,
                                  fmt::join(problems, "; ")));
    }
    if (backup.is_stale) return backup;
    pb::Request request;
    request.mutable_record_backup();
    for (const std::string& group : groups) {
        require_done(session.send_once(group, request, time_limit.end),
                     backup.path + " is complete, but assentd has not recorded its time");
    }
    return backup;
}

}  // namespace assent::admin
