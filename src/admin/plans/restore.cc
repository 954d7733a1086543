#include "admin/plans/restore.h"

#include <fmt/ranges.h>
#include <unistd.h>

#include <thread>

#include "admin/host/system.h"
#include "admin/plans/backlog.h"
#include "admin/plans/facts.h"
#include "common/settings/config.h"
#include "proto/kv.pb.h"

namespace assent::admin {

namespace {

constexpr std::chrono::seconds kRestoreNoticeInterval(2);

// Returns what the restored group still lacks, or an empty string.
std::string describe_pending_work(const status::Status& status) {
    for (const status::ListedParticipant& participant : list_participants(status)) {
        if (!status::has_node(status.view.online_nodes, participant.node) ||
            (participant.is_voter && participant.health == status::Health::healthy))
            continue;
        if (participant.loading)
            return fmt::format("{} has received {} bytes", status.names.describe(participant.node),
                               participant.loading->bytes);
        return fmt::format("{} is joining (application: {})",
                           status.names.describe(participant.node), to_string(participant.health));
    }
    if (!status.can_write) return "waiting until the group can write (" + status.reason + ")";
    for (const auto& step : status.voter_changes) {
        if (!step.node || status::has_node(status.view.online_nodes, step.node))
            return fmt::format("{}; {}", step.change, step.waits_for);
    }
    if (!status.arbiters.empty() && status.voters.size() > 1 && !status.tolerated_failures)
        return "the arbiters have not recorded the restored group";
    return {};
}

// Returns the files of the last day whose names start with `prefix`.
std::set<std::string> list_recent_copies(const std::string& directory, const std::string& prefix) {
    namespace fs = std::filesystem;
    const auto oldest = fs::file_time_type::clock::now() - std::chrono::days(1);
    std::set<std::string> paths;
    std::error_code error, ignored_error;
    for (fs::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
        if (entry->path().filename().string().starts_with(prefix) &&
            entry->last_write_time(ignored_error) > oldest)
            paths.insert(entry->path());
    }
    return paths;
}

// Returns the newest copy that a recent import of `group` on this host has saved, or an empty path.
std::string find_imported_copy(const std::string& directory, const std::string& group) {
    const std::set<std::string> paths = list_recent_copies(directory, "imported-");
    const auto newest = std::find_if(paths.rbegin(), paths.rend(), [&](const std::string& path) {
        const Archive archive = open_archive(path);
        return archive.manifest.host == read_host_name() && archive.groups.contains(group);
    });
    return newest == paths.rend() ? "" : *newest;
}

bool can_create_files_in(std::filesystem::path directory) {
    while (::access(directory.c_str(), F_OK) != 0 && directory.has_relative_path())
        directory = directory.parent_path();
    return ::access((directory / ".").c_str(), W_OK) == 0;
}

class Restore {
  public:
    // In an import, `archive` is this node's current state, and the operator has given consent.
    enum class Purpose { restore, import };

    Restore(const Session& session, const Archive& archive, const RestoreOptions& options,
            Purpose purpose)
        : session_(session), archive_(archive), options_(options),
          is_import_(purpose == Purpose::import) {}

    RestoreResult run();

  private:
    pb::Request make_request(const RestoreTarget& target) const;
    void collect_facts();
    void read_claims(RestoreTarget& target) const;
    pb::Reply send_backup(const std::string& group, bool is_trial);
    void send_requests(pb::RestoreRequest::Phase phase);
    // Updates the assessments from the replies. Throws Failure if a reply has none.
    void read_assessments();
    std::jthread keep_writes_stopped() const;
    void save_current_data();
    void wait_for_other_nodes(const std::string& group);
    void report_progress(const std::string& group, const std::string& text);
    void summarize(const std::set<std::string>& earlier_copies);

    const Session& session_;
    const Archive& archive_;
    const RestoreOptions& options_;
    const bool is_import_;
    TransferDeadline time_limit_{session_.deadline(), session_.has_timeout};
    RestoreFacts facts_{archive_.describe(), options_.directory,
                        can_create_files_in(std::filesystem::absolute(options_.directory)),
                        bool(options_.add_group)};
    // The requests for the groups that exist, and the latest replies.
    std::map<std::string, pb::Request> requests_;
    std::map<std::string, pb::Reply> replies_;
    RestoreResult result_;
    TimePoint next_notice_ = Clock::now() + kRestoreNoticeInterval;
};

RestoreResult Restore::run() {
    collect_facts();
    result_.plan = plan_restore(facts_);
    if (is_import_) {
        result_.plan.consequences.clear();
        result_.plan.steps.at(1) = "Check that the group has no newer data.";
    }
    if (!approve_plan(result_.plan, options_.consent)) return result_;
    const std::set<std::string> earlier_copies =
        list_recent_copies(options_.directory, "replaced-");
    auto step = result_.plan.steps.begin();
    {
        begin_step(*step++);
        const std::jthread renewals = keep_writes_stopped();
        send_requests(pb::RestoreRequest::STOP_WRITES);
        read_assessments();
        begin_step(*step++);
        save_current_data();
        for (const RestoreTarget& target : facts_.targets) {
            if (target.status) continue;
            begin_step(*step++);
            options_.add_group(target.name);
            requests_[target.name] = make_request(target);
        }
    }
    // All groups switch together, so that the waits for their leases overlap.
    begin_step(*step++);
    send_requests(pb::RestoreRequest::SWITCH);
    begin_step(*step++);
    for (auto& [group, reply] : replies_) {
        if (reply.code() == pb::DONE) reply = send_backup(group, false);
    }
    begin_step(*step++);
    for (const auto& [group, reply] : replies_) {
        if (reply.code() == pb::DONE) wait_for_other_nodes(group);
    }
    summarize(earlier_copies);
    return result_;
}

// ---- The facts

pb::Request Restore::make_request(const RestoreTarget& target) const {
    uint64_t id[2];
    if (::getentropy(id, sizeof id) != 0)
        throw Failure("cannot get random numbers from the kernel");
    pb::Request request;
    pb::RestoreRequest& restore = *request.mutable_restore();
    restore.set_new_cluster_high(id[0]);
    restore.set_new_cluster_low(id[1]);
    *restore.mutable_snapshot() = describe_snapshot(archive_.require_group(target.name).header);
    if (is_import_) *restore.mutable_saved() = restore.snapshot();
    restore.set_accepted_risks(select_accepted_risks(target, options_.consent));
    restore.set_min_fencing_number(options_.min_fencing_number);
    // A cluster that was created from scratch has no arbiters. It gets a new key, because the
    // arbiters could otherwise mistake it for a clone of the old cluster, whose hosts may return.
    if (target.status && !target.status->arbiters.empty())
        restore.set_arbiter_key(options_.arbiter_key);
    const std::optional<SavedBacklog>& backlog = archive_.require_group(target.name).backlog;
    if (backlog) *restore.mutable_backlog() = backlog->summary;
    if (!backlog || !target.status) return request;
    lib::Reactor reactor;
    lib::Client client(reactor, session_.make_client_options(target.name));
    add_later_names(*restore.mutable_backlog(), read_member_table(client, time_limit_.end));
    return request;
}

void Restore::collect_facts() {
    facts_.group_needed_for_quorum = options_.group_needed_for_quorum;
    time_limit_.record_progress();
    if (session_.has_group) archive_.require_group(session_.group);
    const std::vector<std::string> groups = session_.list_groups(time_limit_.end);
    for (const auto& [name, saved] : archive_.groups) {
        if (name == kSettingsGroup || (session_.has_group && name != session_.group)) continue;
        RestoreTarget& target = facts_.targets.emplace_back(
            RestoreTarget{name, saved.header.index,
                          saved.header.cluster_high == kConvertedEtcdCluster,
                          status::parse_application_kind(saved.application)});
        if (!std::ranges::contains(groups, name)) continue;
        target.status = require_group_status(session_, name, time_limit_.end);
        requests_[name] = make_request(target);
        target.trial = send_backup(name, true);
        if (target.trial.code() != pb::BAD_REQUEST && target.trial.code() != pb::NEEDS_FORCE)
            require_done(target.trial,
                         "nothing was changed, because the test of group " + name + " has failed");
    }
    if (facts_.targets.empty())
        throw Failure("the file contains no group that can be restored", int(ExitCode::bad_data));
    send_requests(pb::RestoreRequest::CHECK);
    read_assessments();
    for (RestoreTarget& target : facts_.targets) {
        if (!target.status) continue;
        // The plan compares the status with the assessment, so the status must not be older.
        target.status = require_group_status(session_, target.name, time_limit_.end);
        if (target.status->claims && target.assessment.lasting_leases_size()) read_claims(target);
    }
}

// The names only improve a message, so an error is ignored.
void Restore::read_claims(RestoreTarget& target) const {
    pb::KvQuery query;
    query.mutable_locks();
    const pb::Request request = make_read_request(pb::LEVEL_LOCAL, query.SerializeAsString());
    pb::KvAnswer answer;
    answer.ParseFromString(
        session_.send_once(target.name, request, Clock::now() + kRestoreNoticeInterval).result());
    for (const pb::KvLease& lease : answer.leases())
        target.claims[lease.id()] = {lease.terms().lock(), lease.terms().holder()};
}

// ---- The requests

pb::Reply Restore::send_backup(const std::string& group, bool is_trial) {
    const SavedGroup& saved = archive_.require_group(group);
    lib::Reactor reactor;
    lib::Client client(reactor, session_.make_client_options(group));
    time_limit_.record_progress();
    pb::Reply connected = client.connect(time_limit_.end);
    if (connected.code() != pb::DONE) return connected;
    pb::Reply reply = load_snapshot(client, time_limit_, saved.reader, saved.header, is_trial);
    if (is_trial || reply.code() != pb::DONE || !saved.backlog) return reply;
    try {
        load_backlog(client, time_limit_, *saved.backlog);
    } catch (const Failure& failure) {
        reply.set_code(pb::OTHER_ERROR);
        reply.set_reason(failure.what());
    }
    return reply;
}

// Repeats the request of each group until its reply is final or the time has run out.
void Restore::send_requests(pb::RestoreRequest::Phase phase) {
    for (auto& [group, request] : requests_) request.mutable_restore()->set_phase(phase);
    std::map<std::string, pb::Request> pending = requests_;
    // Only a new step counts as progress, because a step that fails is repeated.
    std::set<std::pair<std::string, std::string>> seen_steps;
    time_limit_.record_progress();
    do {
        std::erase_if(pending, [&](const auto& item) {
            const auto& [group, request] = item;
            const pb::Reply& reply = replies_[group] =
                session_.send_once(group, request, time_limit_.end);
            // The session ends when this node quarantines its data.
            const pb::Code code = reply.code();
            if (code != pb::BUSY && code != pb::NOT_REACHABLE && code != pb::NO_MAJORITY)
                return true;
            if (seen_steps.emplace(group, reply.reason()).second) time_limit_.record_progress();
            report_progress(group, reply.reason());
            return false;
        });
    } while (!pending.empty() && pause_before_retry(time_limit_.end));
}

void Restore::read_assessments() {
    for (RestoreTarget& target : facts_.targets) {
        if (!target.status) continue;
        const pb::Reply& reply = replies_.at(target.name);
        if (reply.code() != pb::NEEDS_FORCE)
            require_done(reply,
                         fmt::format("nothing was changed, because group {} cannot be restored",
                                     target.name));
        target.assessment.ParseFromString(reply.result());
    }
}

// The stop expires soon after the thread has ended, or after this process was killed or paused.
std::jthread Restore::keep_writes_stopped() const {
    return repeat_in_background(Seconds(0.25), [&session = session_, requests = requests_] mutable {
        for (auto& [group, request] : requests) {
            request.mutable_restore()->set_phase(pb::RestoreRequest::STOP_WRITES);
            session.send_once(group, request, Clock::now() + std::chrono::seconds(1));
        }
    });
}

// Afterwards checks all groups again, so that none is switched unless all of them can be.
void Restore::save_current_data() {
    std::vector<std::string> groups;
    for (const RestoreTarget& target : facts_.targets) {
        if (target.has_state() && !is_import_) groups.push_back(target.name);
    }
    try {
        const SavedBackup saved = groups.empty()
                                      ? SavedBackup()
                                      : save_backup(session_, {options_.directory, 0, true}, groups,
                                                    "replaced", time_limit_);
        result_.saved_path = saved.path;
        if (!groups.empty()) options_.report("the current data is saved in " + saved.path);
        for (const auto& [group, header] : saved.groups)
            *requests_.at(group).mutable_restore()->mutable_saved() = describe_snapshot(header);
        if (!saved.missing_groups.empty()) throw Failure(saved.missing_groups.begin()->second);
    } catch (const Failure& failure) {
        const std::string problem =
            fmt::format("the current data could not be saved: {}", failure.what());
        if (!options_.consent.overrides(restore_check::kUnsavedData))
            throw Refused(
                {{restore_check::kUnsavedData,
                  problem + ". Select another directory with --save-to, or use another node"}});
        options_.report("warning: " + problem);
    }
    send_requests(pb::RestoreRequest::STOP_WRITES);
    read_assessments();
    for (const RestoreTarget& target : facts_.targets) {
        const auto refusals = list_risks(target, select_accepted_risks(target, options_.consent));
        if (!refusals.empty()) throw Refused(refusals);
    }
}

// ---- After the switch

// The other nodes follow by themselves, so a delay or an error causes only a warning. The wait for
// an arbiter is shorter, because the operator must replace a lost arbiter.
void Restore::wait_for_other_nodes(const std::string& group) {
    constexpr std::chrono::seconds kJoinTimeout(20), kArbiterTimeout(5);
    std::set<std::string> seen_steps;
    std::string work;
    try {
        for (TimePoint end = lib::kNever; pause_before_retry(end);) {
            time_limit_.record_progress();
            const auto status =
                require_group_status(session_, group, time_limit_.end + kRestoreNoticeInterval);
            // The other nodes cannot become voters without a majority of the arbiters.
            work =
                lacks_arbiters(status) ? "too few arbiters respond" : describe_pending_work(status);
            if (work.empty()) return;
            if (seen_steps.insert(work).second)
                end = std::min(time_limit_.end,
                               Clock::now() +
                                   (lacks_arbiters(status) ? kArbiterTimeout : kJoinTimeout));
            report_progress(group, work);
        }
    } catch (const Failure& failure) {
        work = failure.what();
    }
    options_.report(fmt::format(
        "warning: group {0} is restored, but not healthy yet: {1}. Run 'assentctl -g {0} status'",
        group, work));
}

void Restore::report_progress(const std::string& group, const std::string& text) {
    if (Clock::now() < next_notice_) return;
    next_notice_ = Clock::now() + kRestoreNoticeInterval;
    options_.report(fmt::format("group {}: {}", group, text));
}

void Restore::summarize(const std::set<std::string>& earlier_copies) {
    result_.is_executed = true;
    result_.groups = replies_;
    for (RestoreTarget& target : facts_.targets) {
        const pb::Reply& reply = replies_.at(target.name);
        if (reply.code() == pb::DONE) {
            result_.summary +=
                fmt::format("restored: group {}, index {}\n", target.name, target.backup_index);
            continue;
        }
        options_.report(
            fmt::format("group {0} is not restored, and may be stopped: {1}. Remove the cause, and "
                        "repeat the command with -g {0}",
                        target.name, reply.reason()));
        if (reply.code() != pb::NEEDS_FORCE) continue;
        target.assessment.ParseFromString(reply.result());
        for (const auto& [check, message] :
             list_risks(target, select_accepted_risks(target, options_.consent)))
            options_.report(fmt::format("{}: {}", check.name, message));
    }
    if (options_.consent.overrides(restore_check::kAbsentNodes))
        result_.summary +=
            "If the absent nodes are lost and the settings lack a quorum, run 'assentctl repair "
            "recover'.\n";
    const std::string& saved = result_.saved_path;
    if (!earlier_copies.empty()) {
        result_.summary += fmt::format(
            "Each recent restore has saved the data that it replaced. To undo this restore, pass\n"
            "its file to 'assentctl restore'. If it has completed an interrupted restore, pass\n"
            "the last file from before that restore loaded the backup:\n  {}\n{}",
            fmt::join(earlier_copies, "\n  "),
            saved.empty() ? "" : "  " + saved + " (this restore)\n");
    } else if (!saved.empty()) {
        result_.summary +=
            fmt::format("To return to the replaced data, run 'assentctl restore {}'\n", saved);
    }
}

}  // namespace

RestoreResult restore_backup(const Session& session, const Archive& archive,
                             const RestoreOptions& options) {
    return Restore(session, archive, options, Restore::Purpose::restore).run();
}

RestoreResult import_group(const Session& session, const RestoreOptions& options) {
    TransferDeadline time_limit{session.deadline(), session.has_timeout};
    RestoreResult result;
    const status::Status status = require_group_status(session, session.group, time_limit.end);
    std::string path =
        is_restore_interrupted(status) ? find_imported_copy(options.directory, session.group) : "";
    result.plan = plan_import(status, options.directory, path);
    if (!approve_plan(result.plan, options.consent)) return result;
    if (result.plan.steps.empty()) {
        result.is_executed = true;
        result.summary =
            "Nothing was changed, because the application on this node already has the group's "
            "data from an earlier import, restore or recovery.";
        return result;
    }
    begin_step(result.plan.steps.front());
    if (path.empty())
        path =
            save_backup(session, {options.directory}, {session.group}, "imported", time_limit).path;
    result = Restore(session, open_archive(path), options, Restore::Purpose::import).run();
    if (result.groups.at(session.group).code() == pb::DONE)
        result.summary = fmt::format("imported: group {} has the data of this node. {} is a copy\n",
                                     session.group, path);
    return result;
}

}  // namespace assent::admin
