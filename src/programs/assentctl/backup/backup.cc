#include "programs/assentctl/backup/backup.h"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <fmt/ranges.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/utsname.h>

#include <cerrno>
#include <cstring>
#include <nlohmann/json.hpp>
#include <set>

#include "base/clock.h"
#include "base/directory.h"
#include "libassent/addresses.h"
#include "admin/facts.h"
#include "admin/archive.h"
#include "programs/assentctl/backup/quarantine.h"
#include "programs/assentctl/table.h"

namespace assent::ctl::backup {

namespace {

namespace fs = std::filesystem;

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

  private:
    const fs::path path_;
    Fd lock_;
};

void add_settings(const Options& options, TimePoint deadline, Manifest& manifest) {
    try {
        if (!is_path(options.address))
            throw Failure("the settings of another host are not accessible");
        manifest.files = admin::collect_host_files(admin::read_local_settings(options).settings());
    } catch (const Failure& failure) {
        throw Failure(fmt::format("{}. Run the command as root on a node, or add --no-settings",
                                  failure.what()));
    }
    pb::Request request;
    request.mutable_arbiter_key();
    manifest.arbiter_key = options.send_once("", request, deadline).result();
}

// Returns whether `name` consists of `stem` and a time, as save_backup() formats it.
bool is_backup_name(std::string name, const std::string& stem) {
    if (!name.starts_with(stem)) return false;
    name.erase(0, stem.size());
    std::replace_if(
        name.begin(), name.end(), [](char c) { return c >= '0' && c <= '9'; }, '0');
    return name == "-00000000T000000.000Z.tar";
}

// The new backup is always kept, because its name is not the last one if a clock was wrong.
void remove_old_backups(const fs::path& newest, const std::string& stem, uint32_t keep) {
    std::set<fs::path> others;
    for (const fs::directory_entry& entry : fs::directory_iterator(newest.parent_path())) {
        if (entry.path() != newest && is_backup_name(entry.path().filename(), stem))
            others.insert(entry.path());
    }
    while (others.size() >= keep) fs::remove(others.extract(others.begin()).value());
}

// Saves one group in `file`. Returns whether a master has confirmed that the data is current.
bool save_group(const Options& options, const std::string& group, const fs::path& file,
                TransferDeadline& time_limit) {
    lib::Reactor reactor;
    lib::Client client(reactor, options.make_client_options(group));
    // The check must leave time for the other groups, and with --stale for the transfer.
    TransferDeadline check_limit = time_limit;
    check_limit.end -= (time_limit.end - Clock::now()) / 2;
    if (options.allows_stale) check_limit = {Clock::now() + std::chrono::seconds(2), true};
    const pb::Reply check = wait_until_current(client, check_limit);
    if (!options.allows_stale) require_done(check, "cannot save group " + group);
    save_snapshot(client, time_limit, file);
    return check.code() == pb::DONE;
}

}  // namespace

Json read_status(const Options& options, const std::string& group, TimePoint deadline) {
    lib::Reactor reactor;
    lib::Client client(reactor, options.make_client_options(""));
    pb::Request request;
    request.set_group(group);
    request.mutable_status();
    const pb::Reply reply = client.call(request, deadline);
    require_done(reply, "cannot get the status of group " + group);
    Json status = parse_reply_json(reply.json());
    if (!status.contains("restoring"))
        throw Failure("assentd has sent an invalid status. Upgrade assentd");
    return status;
}

SavedBackup save_backup(const Options& options, const std::vector<std::string>& groups,
                        const std::string& prefix, TransferDeadline& time_limit) try {
    utsname system{};
    ::uname(&system);
    const int64_t now_ms = wall_now_ms();
    const std::tm time = fmt::gmtime(std::time_t(now_ms / 1000));
    Manifest manifest;
    manifest.time = fmt::format("{:%Y-%m-%d %H:%M:%S}", time);
    manifest.host = system.nodename;
    time_limit.record_progress();
    if (!options.omits_settings) add_settings(options, time_limit.end, manifest);
    for (const std::string& group : groups)
        manifest.applications[group] =
            read_status(options, group, time_limit.end)["application"]["kind"];

    const fs::path directory = fs::absolute(options.directory);
    const StagingDirectory staging(directory / (".assent-" + manifest.host));
    std::map<std::string, std::string> missing_groups;
    for (const std::string& group : groups) {
        const fs::path file = staging.path() / make_snapshot_path(group);
        try {
            time_limit.record_progress();
            if (!save_group(options, group, file, time_limit)) manifest.is_stale = true;
        } catch (const Failure& failure) {
            manifest.applications.erase(group);
            if (manifest.applications.empty()) throw;
            missing_groups[group] = failure.what();
        }
    }
    if (wall_now_ms() - now_ms > 1000)
        fmt::print(stderr, "assentctl: writing and verifying the backup\n");
    // A partial backup has another name, so that it never displaces a complete one.
    const std::string stem = prefix + (missing_groups.empty() ? "-" : ".partial-") + manifest.host;
    const fs::path path = directory / fmt::format("{}-{:%Y%m%dT%H%M%S}.{:03}Z{}.tar", stem, time,
                                                  now_ms % 1000, manifest.is_stale ? ".stale" : "");
    write_archive(manifest, staging.path(), staging.path() / "backup.tar");
    fs::rename(staging.path() / "backup.tar", path);
    if (!sync_directory(directory))
        throw fs::filesystem_error("", std::error_code(errno, std::generic_category()));
    if (options.keep && !manifest.is_stale) remove_old_backups(path, stem, options.keep);
    time_limit.record_progress();
    return {path, manifest.is_stale, missing_groups};
} catch (const fs::filesystem_error& error) {
    throw Failure(
        fmt::format("cannot save a backup in {}: {}", options.directory, error.code().message()));
}

static Output run_backup(const Options& options, TimePoint deadline) {
    TransferDeadline time_limit{deadline, options.has_timeout};
    const std::vector<std::string> groups = options.select_groups(deadline);
    const SavedBackup backup =
        save_backup(options, groups, options.has_group ? "assent." + options.group : "assent",
                    time_limit);
    if (!backup.missing_groups.empty()) {
        throw Failure(fmt::format("the backup {} has the other groups, but group {} is missing: {}",
                                  backup.path, backup.missing_groups.begin()->first,
                                  backup.missing_groups.begin()->second));
    }
    Output output;
    if (backup.is_stale) {
        output.notes =
            "assentctl: warning: the backup may lack recent writes, because no master has "
            "confirmed this node's data. No older backup was deleted\n";
    } else {
        pb::Request request;
        request.mutable_record_backup();
        for (const std::string& group : groups) {
            require_done(options.send_once(group, request, time_limit.end),
                         backup.path + " is complete, but assentd has not recorded its time");
        }
    }
    output.text =
        fmt::format("saved and verified: {} ({}{})\n", backup.path, fmt::join(groups, ", "),
                    options.omits_settings ? "" : " and the settings");
    output.json = {{"file", backup.path}, {"groups", groups}, {"stale", backup.is_stale}};
    return output;
}

namespace {

struct BackupCommand : Command {
    Options options;
    bool verifies = false, saves_quarantine = false;

    void declare(Arguments& arguments) override {
        arguments.add_text("PATH", options.file,
                           "the directory for the new backup, or the file of --verify or "
                           "--quarantined");
        arguments.add_number("--keep N", options.keep,
                             "delete this host's backups except for the newest N");
        arguments.add_flag("--stale", options.allows_stale,
                           "save this node's data even if it may lack confirmed writes");
        arguments.add_flag("--no-settings", options.omits_settings,
                           "omit this host's configuration files and keys");
        arguments.add_flag("--verify", verifies, "verify a backup, and show what it contains");
        arguments
            .add_flag("--quarantined", saves_quarantine,
                      "save this node's quarantined data in a file that 'restore' accepts")
            .excludes("--verify");
        arguments
            .add_text("--dir DIRECTORY", options.directory,
                      "the quarantine directory (default: the newest one of the group)")
            .needs("--quarantined");
    }

    Output run(Context& context) override {
        static_cast<admin::Session&>(options) = context.session;
        if (saves_quarantine)
            return run_quarantine_save(options, options.deadline(), context.libexec_directory);
        if (!verifies) {
            options.directory = options.file;
            return run_backup(options, options.deadline());
        }
        const Archive archive = open_archive(options.file);
        Output output;
        if (!archive.manifest.time.empty() && !context.is_json())
            output.text = fmt::format("{}, with {} files of settings\n", archive.describe(),
                                      archive.manifest.files.size());
        for (const auto& [name, group] : archive.groups)
            output.text +=
                render(format_snapshot_header(group.header, "intact", options.file), context).out;
        return output;
    }
};

}  // namespace
}  // namespace assent::ctl::backup

std::unique_ptr<assent::ctl::Command> assent::ctl::make_backup() {
    return std::make_unique<backup::BackupCommand>();
}
