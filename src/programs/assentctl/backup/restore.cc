// Implements `assentctl restore`. assentd is responsible for its safety (rule R22 in
// doc/internals/protocol.md). This side checks the preconditions of all groups, asks the operator,
// saves the data that will be replaced, and sends the snapshots.
#include <fmt/ranges.h>
#include <unistd.h>

#include <filesystem>
#include <nlohmann/json.hpp>
#include <set>
#include <sstream>
#include <thread>

#include "base/hex.h"
#include "settings/syntax.h"
#include "net/key_file.h"
#include "admin/archive.h"
#include "programs/assentctl/backup/backup.h"
#include "programs/assentctl/commands/confirmation.h"
#include "programs/assentctl/table.h"
#include "programs/assentctl/lock/claims.h"
#include "admin/settings_change.h"
#include "base/files.h"
#include "proto/restore.pb.h"

namespace assent::ctl::backup {

namespace {

constexpr std::chrono::milliseconds kPollInterval(100);
constexpr std::chrono::seconds kNoticeInterval(2);
// The command stops waiting for the other nodes after this time without progress.
constexpr std::chrono::seconds kJoinTimeout(20);
// The wait for an arbiter is shorter, because a lost arbiter must be replaced by the operator.
constexpr std::chrono::seconds kArbiterReconnectTimeout(5);
constexpr char kArbitersAreUnreachable[] = "too few arbiters respond";

struct Target {
    std::string name;
    const SavedGroup& saved;
    // False if the cluster does not have the group.
    bool exists = true;
    // The application on this node has a state that can be saved.
    bool has_state = false;
    // A cluster that was created anew has no arbiters. It gets a new key, because the arbiters
    // could otherwise mistake it for a clone of the old cluster, whose hosts may return.
    bool has_arbiters = false;
    std::vector<std::string> risks{};
    pb::Request request{};
    // The latest reply to `request`.
    pb::Reply reply{};
};

std::string read_cluster_name(const std::string& corosync_conf) {
    return parse_corosync_conf(corosync_conf)["totem.cluster_name"];
}

// Returns the backup's arbiter key as bytes. A cluster with another name gets no key, because a
// copy for tests must not be able to change the original's records at the arbiters.
std::string decode_arbiter_key(const Manifest& manifest) {
    const auto conf =
        std::find_if(manifest.files.begin(), manifest.files.end(),
                     [](const admin::HostFile& file) { return file.path == kCorosyncConfPath; });
    if (conf == manifest.files.end() || ::access(kCorosyncConfPath, R_OK) != 0 ||
        read_cluster_name(conf->contents) !=
            read_cluster_name(
                read_conf_text(kCorosyncConfPath)))
        return {};
    std::string digits = manifest.arbiter_key;
    std::erase(digits, ':');
    return decode_hex(digits).value_or("");
}

// Returns what the restored group still lacks, or an empty string.
std::string describe_pending_work(Json& status) {
    if (status["can_write"] != true)
        return "waiting until the group can write (" + std::string(status["reason"]) + ")";
    // The other nodes cannot become voters without a majority of the arbiters.
    const Json& arbiters = status["arbiters"];
    const auto is_unreachable = [](const Json& arbiter) { return arbiter["reachable"] != true; };
    if (!arbiters.empty() &&
        2 * size_t(std::count_if(arbiters.begin(), arbiters.end(), is_unreachable)) >=
            arbiters.size())
        return kArbitersAreUnreachable;
    const auto is_running = [&members = status["view"]["members"]](const Json& node) {
        return std::find(members.begin(), members.end(), node) != members.end();
    };
    for (const std::string list : {"observers", "voters"}) {
        for (Json& member : status[list]) {
            const std::string application = member["application"];
            if (!is_running(member["node"]) || (list == "voters" && application == "healthy"))
                continue;
            if (member["loading"].is_object())
                return fmt::format("node {} has received {} bytes", member["node"].dump(),
                                   member["loading"]["bytes"].dump());
            return fmt::format("node {} is joining (application: {})", member["node"].dump(),
                               application);
        }
    }
    for (Json& step : status["voter_changes"]) {
        if (step["node"].is_null() || is_running(step["node"]))
            return fmt::format("{}; {}", std::string(step["change"]),
                               std::string(step["waits_for"]));
    }
    if (!status["arbiters"].empty() && status["voters"].size() > 1 &&
        status["tolerated_failures"] == 0)
        return "the arbiters have not recorded the restored group";
    return {};
}

// Returns the files in which the restores of the last day have saved the data that they replaced.
std::set<std::string> list_recent_copies(const std::string& directory) {
    namespace fs = std::filesystem;
    const auto oldest = fs::file_time_type::clock::now() - std::chrono::days(1);
    std::set<std::string> paths;
    std::error_code error, ignored_error;
    for (fs::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
        if (entry->path().filename().string().starts_with("replaced-") &&
            entry->last_write_time(ignored_error) > oldest)
            paths.insert(entry->path());
    }
    return paths;
}

class Restore {
  public:
    Restore(const Options& options, const Archive& archive, TimePoint deadline)
        : options_(options), archive_(archive), time_limit_{deadline, options.has_timeout} {}

    Output run();

  private:
    void select_targets();
    void check_application(Target& target);
    void send_requests(bool is_dry_run);
    void add_risks(Target& target) const;
    std::string describe_risks() const;
    std::string describe_consequences() const;
    void save_current_state();
    void load(Target& target);
    void wait_for_other_nodes(Target& target);
    void print_progress(const Target& target, const std::string& text);
    Output summarize();

    const Options& options_;
    const Archive& archive_;
    TransferDeadline time_limit_;
    std::vector<Target> targets_;
    // The backup of the replaced data, or empty if there is none.
    std::string saved_path_;
    // The files in which earlier restores, which may have been interrupted, have saved that data.
    std::set<std::string> earlier_saved_paths_;
    std::string warnings_;
    TimePoint next_notice_ = Clock::now() + kNoticeInterval;
};

Output Restore::run() {
    time_limit_.record_progress();
    select_targets();
    send_requests(/*is_dry_run=*/true);
    for (Target& target : targets_) {
        if (target.reply.code() != pb::NEEDS_FORCE)
            require_done(target.reply,
                         fmt::format("group {} cannot be restored, so nothing was changed",
                                     target.name));
        add_risks(target);
    }
    const std::string risks = describe_risks();
    if (!risks.empty() && !options_.force) {
        Output output = make_error(ExitCode::needs_force,
                                   "nothing was changed. Follow the instructions above, "
                                   "and then repeat the command with --force");
        output.notes.insert(0, risks);
        return output;
    }
    require_confirmation(risks + describe_consequences(), options_.yes);
    save_current_state();
    for (Target& target : targets_) {
        if (!std::exchange(target.exists, true))
            admin::add_group_from_backup(options_, target.name, archive_.manifest.files);
    }
    // All groups stop together, so that the waits for their leases overlap.
    send_requests(/*is_dry_run=*/false);
    for (Target& target : targets_) load(target);
    for (Target& target : targets_) wait_for_other_nodes(target);
    return summarize();
}

// ---- Before anything is changed

void Restore::select_targets() {
    if (options_.has_group) archive_.require_group(options_.group);
    const std::vector<std::string> groups = options_.list_groups(time_limit_.end);
    const std::string arbiter_key = decode_arbiter_key(archive_.manifest);
    for (const auto& [name, saved] : archive_.groups) {
        if (options_.has_group && name != options_.group) continue;
        Target& target = targets_.emplace_back(Target{name, saved});
        target.exists = std::find(groups.begin(), groups.end(), name) != groups.end();
        // An attached application must be running before its group can be restored.
        const bool can_be_added = saved.application == "kv" && !archive_.manifest.files.empty() &&
                                  options_.address == admin::kDefaultAddress;
        if (!target.exists && !can_be_added) {
            throw Failure(fmt::format("nothing was changed, because this cluster has no group {}. "
                                      "Run 'assentctl group add' first",
                                      name),
                          kExitConfig);
        }
        if (target.exists)
            check_application(target);
        else
            target.risks.emplace_back(
                "This cluster lacks the group, so check that the backup is from this cluster. The "
                "restore adds the group, but cannot know who still uses it. Stop every program "
                "that may hold one of its claims or leases, and every unreachable host that has "
                "the group");
        pb::RestoreRequest& request = *target.request.mutable_restore();
        *request.mutable_snapshot() = describe_snapshot(saved.header);
        request.set_accepted_risks(options_.force ? ~0u : uint32_t(pb::RISK_UNSAVED_WRITES));
        request.set_min_fencing_number(options_.min_fencing_number);
        if (target.has_arbiters) request.set_arbiter_key(arbiter_key);
    }
}

void Restore::check_application(Target& target) {
    Json status = read_status(options_, target.name, time_limit_.end);
    const std::string kind = status["application"]["kind"], state = status["application"]["state"];
    if (!target.saved.application.empty() && target.saved.application != kind) {
        throw Failure(fmt::format("nothing was changed, because group {} has the application '{}' "
                                  "in the backup, but '{}' in this cluster. Correct the settings",
                                  target.name, target.saved.application, kind),
                      kExitConfig);
    }
    target.has_arbiters = !status["arbiters"].empty();
    // An interrupted restore has already saved the state that it replaced.
    if (status["restoring"] == true && status["can_write"] == false) return;
    target.has_state =
        status["index"]["applied"] != 0 &&
        (state == "healthy" || state == "behind" || state == "slow" || state == "inconsistent");
    // The built-in store is kept together with the ledger.
    if (target.has_state || kind == "kv") return;
    target.risks.push_back(fmt::format(
        "The application on this node has no state that can be saved (status: {}), and the "
        "restore overwrites its files on all nodes. Copy those that you may still need, and make "
        "sure that the application is running on this node",
        state == "healthy" ? "empty" : state));
}

void Restore::add_risks(Target& target) const {
    std::istringstream lines(target.reply.reason());
    for (std::string line; std::getline(lines, line);) target.risks.push_back(line);
}

std::string Restore::describe_risks() const {
    std::string text;
    for (const Target& target : targets_) {
        if (target.risks.empty()) continue;
        text += fmt::format("Before group {} can be restored safely:\n", target.name);
        for (const std::string& risk : target.risks)
            text += fmt::format("  - {}.\n", escape_text(risk));
        // Only the store knows the names of the claims.
        if (target.reply.reason().find("the claim with") == std::string::npos) continue;
        Context context;
        context.session.fake_daemon = [&](pb::Request request) {
            request.mutable_read()->set_level(pb::LEVEL_LOCAL);
            return options_.send_once(target.name, request, Clock::now() + kNoticeInterval);
        };
        try {
            text += list_claims("", context).text;
        } catch (const Failure&) {
            // The risk names the claim's holder in any case.
        }
    }
    return text;
}

std::string Restore::describe_consequences() const {
    std::string text =
        fmt::format("All nodes return to {}, and lose every later write:\n", archive_.describe());
    for (const Target& target : targets_) {
        text += fmt::format("  group {}: the backup has index {}, and {}\n", target.name,
                            target.saved.header.index,
                            target.reply.index()
                                ? fmt::format("the group is now at index {}", target.reply.index())
                                : "no reachable node has data");
    }
    return text +
           "These groups serve no clients until their current leases and claims have expired.";
}

void Restore::save_current_state() {
    std::vector<std::string> groups;
    for (const Target& target : targets_) {
        if (target.has_state) groups.push_back(target.name);
    }
    Options save_options = options_;
    save_options.allows_stale = save_options.omits_settings = true;
    if (options_.directory.empty())
        save_options.directory = std::filesystem::absolute(options_.file).parent_path();
    earlier_saved_paths_ = list_recent_copies(save_options.directory);
    if (groups.empty()) return;
    try {
        const SavedBackup saved = save_backup(save_options, groups, "replaced", time_limit_);
        if (!saved.missing_groups.empty()) throw Failure(saved.missing_groups.begin()->second);
        saved_path_ = saved.path;
        if (saved.is_stale)
            warnings_ +=
                "assentctl: warning: the saved copy of the replaced data may lack recent writes, "
                "because no master has confirmed this node's data\n";
    } catch (const Failure& failure) {
        throw Failure(
            fmt::format("nothing was changed, because the current data could not be saved: {}. "
                        "Select another directory with --save-to, or use another node",
                        failure.what()));
    }
    fmt::print(stderr, "assentctl: the current data is saved in {}\n", saved_path_);
}

// ---- The restore

// Repeats the request of each group until its reply is final or the time has run out.
void Restore::send_requests(bool is_dry_run) {
    std::vector<Target*> pending;
    for (Target& target : targets_) {
        uint64_t id[2];
        if (::getentropy(id, sizeof id) != 0)
            throw Failure("cannot get random numbers from the kernel");
        target.request.mutable_restore()->set_new_cluster_high(id[0]);
        target.request.mutable_restore()->set_new_cluster_low(id[1]);
        target.request.mutable_restore()->set_phase(is_dry_run ? pb::RestoreRequest::CHECK
                                                               : pb::RestoreRequest::SWITCH);
        if (target.exists) pending.push_back(&target);
    }
    // Only a new step counts as progress, because a step that fails is repeated.
    std::set<std::pair<Target*, std::string>> seen_steps;
    time_limit_.record_progress();
    do {
        std::erase_if(pending, [&](Target* target) {
            target->reply = options_.send_once(target->name, target->request, time_limit_.end);
            // The session ends when this node sets its data aside.
            const pb::Code code = target->reply.code();
            if (code != pb::BUSY && code != pb::NOT_REACHABLE && code != pb::NO_MAJORITY)
                return true;
            if (seen_steps.emplace(target, target->reply.reason()).second)
                time_limit_.record_progress();
            print_progress(*target, target->reply.reason());
            return false;
        });
        if (!pending.empty()) std::this_thread::sleep_for(kPollInterval);
    } while (!pending.empty() && Clock::now() + kPollInterval < time_limit_.end);
}

void Restore::load(Target& target) {
    if (target.reply.code() != pb::DONE) return;
    fmt::print(stderr, "assentctl: group {}: loading the backup\n", target.name);
    lib::Reactor reactor;
    lib::Client client(reactor, options_.make_client_options(target.name));
    time_limit_.record_progress();
    target.reply = client.connect(time_limit_.end);
    if (target.reply.code() == pb::DONE)
        target.reply = load_snapshot(client, time_limit_, target.saved.reader, target.saved.header);
}

// The other nodes follow by themselves, so a delay causes only a warning.
void Restore::wait_for_other_nodes(Target& target) {
    if (target.reply.code() != pb::DONE) return;
    std::set<std::string> seen_steps;
    for (TimePoint end;; std::this_thread::sleep_for(kPollInterval)) {
        time_limit_.record_progress();
        Json status = read_status(options_, target.name, time_limit_.end + kNoticeInterval);
        const std::string work = describe_pending_work(status);
        if (work.empty()) return;
        if (seen_steps.insert(work).second)
            end = std::min(time_limit_.end, Clock::now() + (work == kArbitersAreUnreachable
                                                                ? kArbiterReconnectTimeout
                                                                : kJoinTimeout));
        print_progress(target, work);
        if (Clock::now() < end) continue;
        warnings_ += fmt::format(
            "assentctl: warning: group {0} is restored, but not healthy yet: {1}. "
            "Run 'assentctl -g {0} status'\n",
            target.name, escape_text(work));
        return;
    }
}

void Restore::print_progress(const Target& target, const std::string& text) {
    if (Clock::now() < next_notice_) return;
    next_notice_ = Clock::now() + kNoticeInterval;
    fmt::print(stderr, "assentctl: group {}: {}\n", target.name, escape_text(text));
}

Output Restore::summarize() {
    Output output{.notes = warnings_};
    Json groups;
    for (Target& target : targets_) {
        const pb::Reply& reply = target.reply;
        groups[target.name] = {{"restored", reply.code() == pb::DONE},
                               {"index", target.saved.header.index},
                               {"reason", reply.reason()}};
        target.risks.clear();
        if (reply.code() == pb::DONE) {
            output.text += fmt::format("restored: group {}, index {}\n", target.name,
                                       target.saved.header.index);
            continue;
        }
        const bool needs_force = reply.code() == pb::NEEDS_FORCE;
        if (needs_force) add_risks(target);
        output.code = to_exit_code(reply.code());
        output.notes += fmt::format(
            "assentctl: group {0} is not restored, and may be stopped: {1}.\n"
            "  Remove the cause, and repeat the command with -g {0}{2}\n",
            target.name,
            needs_force ? "the cluster has changed since the first check"
                        : escape_text(reply.reason()),
            needs_force ? " --force" : "");
    }
    output.notes.insert(0, describe_risks());
    if (!earlier_saved_paths_.empty()) {
        output.text += fmt::format(
            "This backup has been restored before. Each run has saved the data that it replaced.\n"
            "To undo this run, pass its file to 'assentctl restore'. If the previous run was\n"
            "interrupted, pass the file of its first attempt instead:\n"
            "  {}\n{}",
            fmt::join(earlier_saved_paths_, "\n  "),
            saved_path_.empty() ? "" : "  " + saved_path_ + " (this attempt)\n");
    } else if (!saved_path_.empty()) {
        output.text += fmt::format("To return to the replaced data, run 'assentctl restore {}'\n",
                                   saved_path_);
    }
    output.json = {{"groups", groups},
                   {"replaced_data", saved_path_.empty() ? Json() : Json(saved_path_)}};
    return output;
}

struct RestoreCommand : Command {
    Options options;

    void declare(Arguments& arguments) override {
        arguments.add_text("FILE", options.file, "a backup or a snapshot");
        arguments.add_flag("-y,--yes", options.yes, "do not ask for confirmation");
        arguments.add_flag(
            "--force", options.force,
            "confirm that the hosts and programs that the command names are stopped");
        arguments.add_text("--save-to DIRECTORY", options.directory,
                           "where to save the data that is replaced (default: next to FILE)");
        add_min_fencing_option(arguments, options.min_fencing_number);
    }
    Output run(Context& context) override {
        static_cast<admin::Session&>(options) = context.session;
        if (options.address.find_first_of(", ") != std::string::npos)
            throw Failure("a restore must run through one node. Give -s a single address",
                          int(ExitCode::usage));
        fmt::print(stderr, "assentctl: verifying {}\n", options.file);
        return Restore(options, open_archive(options.file), options.deadline()).run();
    }
};

}  // namespace
}  // namespace assent::ctl::backup

std::unique_ptr<assent::ctl::Command> assent::ctl::make_restore() {
    return std::make_unique<backup::RestoreCommand>();
}
