// Implements `assentctl backup`, `restore`, `group import` and `repair replica`.
#include <fmt/ranges.h>
#include <unistd.h>

#include <ranges>

#include "admin/assentctl/backup/quarantine.h"
#include "admin/assentctl/table.h"
#include "admin/plans/corosync_quorum.h"
#include "admin/plans/restore.h"
#include "admin/plans/settings_change.h"
#include "client/libassent/addresses.h"
#include "common/base/hex.h"

namespace assent::ctl {
namespace {

void add_settings(const admin::Session& session, admin::Manifest& manifest, TimePoint deadline) {
    try {
        if (!is_path(session.address))
            throw Failure("the settings of another host are not accessible");
        manifest.files = admin::collect_host_files(read_local_settings(session).settings());
    } catch (const Failure& failure) {
        throw Failure(fmt::format("{}. Run the command as root on a node, or add --no-settings",
                                  failure.what()));
    }
    pb::Request request;
    request.mutable_arbiter_key();
    manifest.arbiter_key = session.send_once("", request, deadline).result();
}

std::string read_cluster_name(const std::string& corosync_conf) {
    return parse_corosync_conf(corosync_conf)["totem.cluster_name"];
}

// Returns the backup's arbiter key as bytes. A cluster with another name gets no key, because a
// copy for tests must not be able to change the original's records at the arbiters.
std::string decode_arbiter_key(const admin::Manifest& manifest) {
    const std::string conf = admin::find_contents(manifest.files, kCorosyncConfPath);
    if (conf.empty() || ::access(kCorosyncConfPath, R_OK) != 0 ||
        read_cluster_name(conf) != read_cluster_name(read_conf_text(kCorosyncConfPath)))
        return {};
    std::string digits = manifest.arbiter_key;
    std::erase(digits, ':');
    return decode_hex(digits).value_or("");
}

Output format_snapshot_header(const SnapshotHeader& header, const char* label,
                              const std::string& file) {
    const std::string cluster = format_hex(header.cluster_high) + format_hex(header.cluster_low);
    return {fmt::format("{}: group {}, index {}, {} bytes, cluster {}\n", label, header.group,
                        header.index, header.bytes, cluster),
            {{"file", file},
             {"group", header.group},
             {"cluster_id", cluster},
             {"index", header.index},
             {"fencing_number", header.history.fencing_number},
             {"bytes", header.bytes},
             {"checksum", fmt::format("{:08x}", header.checksum)}}};
}

struct BackupCommand : Command {
    admin::BackupOptions options;
    std::string path, quarantine_directory;
    bool omits_settings = false, verifies = false, saves_quarantine = false;

    void declare(Arguments& arguments) override {
        arguments.add_text("PATH", path,
                           "the directory for the new backup, or the file of --verify or "
                           "--quarantined");
        arguments.add_number("--keep N", options.keep,
                             "delete this host's backups except for the newest N");
        arguments.add_flag("--stale", options.allows_stale,
                           "save this node's data even if it may lack confirmed writes");
        arguments.add_flag("--no-settings", omits_settings,
                           "omit this host's configuration files and keys");
        arguments.add_flag("--verify", verifies, "verify a backup, and show what it contains");
        arguments
            .add_flag("--quarantined", saves_quarantine,
                      "save this node's quarantined data in a file that 'restore' accepts")
            .excludes("--verify");
        arguments
            .add_text("--dir DIRECTORY", quarantine_directory,
                      "the quarantine directory (default: the newest one of the group)")
            .needs("--quarantined");
    }

    Output run(Context& context) override {
        if (saves_quarantine)
            return backup::run_quarantine_save(context, path, quarantine_directory,
                                               options.allows_stale);
        if (verifies) return verify(context);
        options.directory = path;
        if (!omits_settings) options.add_settings = std::bind_front(add_settings, context.session);
        const admin::SavedBackup saved = admin::back_up(context.session, options);
        const std::vector<std::string> groups(std::from_range, std::views::keys(saved.groups));
        Output output{fmt::format("saved and verified: {} ({}{})\n", saved.path,
                                  fmt::join(groups, ", "),
                                  omits_settings ? "" : " and the settings"),
                      {{"changed", true},
                       {"file", saved.path},
                       {"groups", groups},
                       {"stale", saved.is_stale}}};
        if (saved.is_stale) {
            output.notes =
                "assentctl: warning: the backup may lack recent writes, because no master has "
                "confirmed this node's data. No older backup was deleted\n";
        }
        return output;
    }

    Output verify(const Context& context) const {
        const admin::Archive archive = admin::open_archive(path);
        Output output;
        if (!archive.manifest.time.empty() && !context.is_json())
            output.text = fmt::format("{}, with {} files of settings\n", archive.describe(),
                                      archive.manifest.files.size());
        for (const auto& [name, group] : archive.groups) {
            output.text +=
                render(format_snapshot_header(group.header, "intact", path), context).out;
            if (!group.backlog || group.backlog->summary.positions().empty() || context.is_json())
                continue;
            output.text +=
                fmt::format("intact: group {}, {} subscriber positions, {} bytes of backlog\n",
                            name, group.backlog->summary.positions_size(),
                            group.backlog->summary.bytes());
        }
        return output;
    }
};

void require_single_address(const admin::Session& session) {
    if (session.address.find_first_of(", ") != std::string::npos)
        throw Failure("the command must run through one node. Give -s a single address",
                      int(ExitCode::usage));
}

void report_progress(const std::string& text) {
    fmt::print(stderr, "assentctl: {}\n", escape_text(text));
}

struct RestoreCommand : Command {
    admin::RestoreOptions options;
    std::string file;

    void declare(Arguments& arguments) override {
        arguments.add_text("FILE", file, "a backup or a snapshot");
        arguments.add_consent(options.consent, admin::kRestoreChecks);
        arguments.add_text("--save-to DIRECTORY", options.directory,
                           "where to save the data that is replaced (default: next to FILE)");
        add_min_fencing_option(arguments, options.min_fencing_number);
    }

    Output run(Context& context) override {
        require_single_address(context.session);
        fmt::print(stderr, "assentctl: verifying {}\n", file == "/dev/stdin" ? "the data" : file);
        const admin::Archive archive = admin::open_archive(file);
        const admin::SavedSettings saved = admin::adapt_saved_settings(archive.manifest.files);
        for (const std::string& notice : saved.notices) report_progress(notice);
        if (options.directory.empty())
            options.directory = std::filesystem::absolute(file).parent_path();
        options.arbiter_key = decode_arbiter_key(archive.manifest);
        options.report = report_progress;
        options.group_needed_for_quorum = admin::find_group_needed_for_quorum(context.session);
        const auto bootstrap_settings = [&] {
            admin::bootstrap_missing_settings(context.session, saved.files,
                                              options.consent.overrides(
                                                  admin::restore_check::kAbsentNodes));
        };
        if (!saved.files.empty() && context.session.address == admin::kDefaultAddress) {
            options.add_group = [&](const std::string& group) {
                bootstrap_settings();
                admin::add_group_from_backup(context.session, group, saved.files);
            };
        }
        const admin::RestoreResult result =
            admin::restore_backup(context.session, archive, options);
        Output output = format_outcome(result);
        output.json["replaced_data"] = result.saved_path.empty() ? Json() : Json(result.saved_path);
        for (const auto& [name, reply] : result.groups) {
            output.json["groups"][name] = {{"restored", reply.code() == pb::DONE},
                                           {"index", archive.require_group(name).header.index},
                                           {"reason", reply.reason()}};
            if (reply.code() != pb::DONE) output.code = to_exit_code(reply.code());
        }
        try {
            if (result.is_executed && output.code == ExitCode::done) bootstrap_settings();
        } catch (const Failure& failure) {
            options.report(
                fmt::format("warning: the data was restored, but the cluster's "
                            "settings are not available: {}",
                            failure.what()));
        }
        return output;
    }
};

struct ImportGroup : Command {
    admin::RestoreOptions options;
    std::string name;

    ImportGroup() {
        options.directory = "/var/backups/assent";
        options.report = report_progress;
    }
    void declare(Arguments& arguments) override {
        arguments.add_text("NAME", name, "a group whose application on this node has the data");
        arguments.add_consent(options.consent, admin::kRestoreChecks);
        arguments.add_text("--save-to DIRECTORY", options.directory,
                           "where to save a copy of the imported data");
    }
    Output run(Context& context) override {
        require_single_address(context.session);
        context.select_group(name);
        context.session.has_group = true;
        options.group_needed_for_quorum = admin::find_group_needed_for_quorum(context.session);
        const admin::RestoreResult result = admin::import_group(context.session, options);
        Output output = format_outcome(result);
        for (const auto& [group, reply] : result.groups) output.code = to_exit_code(reply.code());
        return output;
    }
};

struct RepairReplica : Command {
    std::string file;

    void declare(Arguments& arguments) override {
        arguments.add_text("FILE", file, "a backup or a snapshot; no write is undone");
    }
    Output run(Context& context) override {
        admin::TransferDeadline time_limit{context.session.deadline(), context.session.has_timeout};
        const admin::Archive archive = admin::open_archive(file);
        // Verifying the file may have taken a long time, so count it as progress.
        time_limit.record_progress();
        lib::Client& client = context.client();
        require_done(client.connect(time_limit.end));
        const auto& [reader, header, application, backlog] =
            archive.require_group(context.session.group);
        if (const assent_cluster_id_t id = client.requests.cluster(); !id.high && !id.low)
            return make_error(ExitCode::no_majority,
                              "this node is not part of a cluster. To return all nodes to the "
                              "snapshot, run 'assentctl restore'");
        require_done(load_snapshot(client, time_limit, reader, header));
        Output output = format_snapshot_header(header, "restored", file);
        output.json["changed"] = true;
        if (header.history == SnapshotHistory()) {
            output.notes =
                "assentctl: warning: the file does not record its history. If the cluster was "
                "restored from a backup older than this file, this node's data is now incorrect. "
                "In that case, make a new backup on another node and repeat the command with it\n";
        }
        output.text += fmt::format(
            "The writes after index {} in this cluster's ledger were applied again, so none of "
            "them was undone\n",
            header.index);
        return output;
    }
};

}  // namespace

std::unique_ptr<Command> make_backup() { return std::make_unique<BackupCommand>(); }
std::unique_ptr<Command> make_restore() { return std::make_unique<RestoreCommand>(); }
std::unique_ptr<Command> make_group_import() { return std::make_unique<ImportGroup>(); }
std::unique_ptr<Command> make_repair_replica() { return std::make_unique<RepairReplica>(); }

}  // namespace assent::ctl
