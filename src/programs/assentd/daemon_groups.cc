// Opens and closes single groups while the other groups keep running.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "base/log.h"
#include "ledger/directory.h"
#include "programs/assentd/daemon.h"
#include "programs/assentd/generation.h"
#include "programs/assentd/quarantine.h"

namespace assent {

HostedGroupOptions Daemon::make_group_options(const GroupConfig& group) {
    HostedGroupOptions options;
    options.name = group.name;
    options.state_dir = options_.state_dir + "/" + group.name;
    options.watermark_file = options_.run_dir + "/" + group.name + ".watermark";
    options.node = cluster_->local;
    options.ledger_segment_bytes = config_->ledger_segment_bytes;
    options.ledger_retain_bytes = config_->ledger_retain_bytes;
    options.ledger_quota_bytes = config_->ledger_quota_bytes;
    options.max_write_bytes = group.application == ApplicationKind::attached
                                  ? config_->max_attached_write_bytes
                                  : config_->max_write_bytes;
    options.request_timeout_us = config_->request_timeout_ms * 1000;
    options.core.priority = group.priority;
    options.core.read_lease_us = config_->lease_ms * 1000;
    options.core.heartbeat_us = config_->heartbeat_ms * 1000;
    options.core.master_timeout_us = config_->master_timeout_ms * 1000;
    options.core.remove_voter_after_us = config_->remove_voter_after_ms * 1000;
    options.core.startup_wait_us =
        config_->startup_wait_ms ? *config_->startup_wait_ms * 1000 : kNever;
    options.replicate_by_cpg = config_->replication == ReplicationMode::cpg;
    options.attached = group.application == ApplicationKind::attached;
    options.user = group.user;
    options.digest_interval = group.digest_interval;
    options.core.auto_bootstrap = false;
    options.retire = [this, name = group.name](const std::string& record) {
        loop_.defer([this, name, record] { retire_group(name, record); });
    };
    options.on_damage = [this, name = group.name](const std::string& reason) {
        loop_.defer([this, name, reason] {
            if (!find_group(name)) return;
            close_group(name, reason + ". The group will be reopened after its repair");
            open_group(name);
        });
    };
    return options;
}

// If the request cannot be written, the group is opened again with its old data.
void Daemon::retire_group(const std::string& name, const std::string& record) {
    if (!find_group(name)) return;
    close_group(name, "the group is being restored from a backup", [this, name, record] {
        request_retirement(env_, options_.state_dir + "/" + name, record);
    });
    open_group(name);
}

std::unique_ptr<HostedGroup> Daemon::open_group_files(const HostedGroupOptions& options) {
    if (const auto result = ledger::make_durable_directory(env_, options.state_dir, 0750); !result)
        throw Failure(result.error() + ". Check the disk and the owner of the state directory");
    auto group = std::make_unique<HostedGroup>(loop_, env_, options);
    // The operator's permission must not apply to later damage.
    const std::string permission = options.state_dir + "/" + repair::kCutPermissionName;
    if (const Result<void> result = ledger::remove_file_durably(env_, permission); !result)
        throw Failure(result.error() + ". Check the disk, and remove the file");
    return group;
}

void Daemon::start_group(const std::string& name, std::unique_ptr<HostedGroup> group) {
    group->start(*corosync_, *this, *this, arbiters_->port(name));
    HostedGroup& hosted = *(groups_[name] = std::move(group));
    repairs_.add_open(name, hosted.share_ledger());
    hosted->on_event(event::Quorum{quorate_});
    if (const auto user = hosted.application_user()) server_->trust(*user);
    register_flush_hook();
    ASSENT_NOTICE("group {} is open", name);
    if (!groups_open_) return;
    // The group has missed the events that the other groups have received since the start.
    hosted->on_connections(connections_->connected_peers());
    update_arbiter_key();
    announce_arbiters_to_groups();
    announce_nodelist_to_groups();
}

void Daemon::open_initial_groups() {
    std::optional<Failure> first_failure;
    bool can_repair = false;
    for (const GroupConfig& group : config_->groups) {
        HostedGroupOptions options = make_group_options(group);
        options.core.auto_bootstrap = has_bootstrap_file_;
        std::unique_ptr<HostedGroup> hosted;
        try {
            hosted = open_group_files(options);
        } catch (const ledger::LedgerDamage&) {
            can_repair = true;
        } catch (const StoreAheadOfLedger&) {
            can_repair = true;
        } catch (const Failure& failure) {
            if (!first_failure) first_failure = failure;
        }
        if (hosted) start_group(group.name, std::move(hosted));
    }
    if (first_failure && groups_.empty() && !can_repair) throw Failure(*first_failure);
    for (const GroupConfig& group : config_->groups) open_group(group.name);
}

bool Daemon::is_opening(const std::string& name, uint64_t attempt) const {
    const auto found = opening_groups_.find(name);
    return found != opening_groups_.end() && found->second.attempt == attempt;
}

void Daemon::open_group(const std::string& name) {
    if (groups_.contains(name) || opening_groups_.contains(name)) return;
    load_group(name, opening_groups_[name].attempt = ++last_group_job_);
}

void Daemon::load_group(const std::string& name, uint64_t attempt) {
    struct Loaded {
        std::unique_ptr<HostedGroup> group;
        std::string error;
        std::shared_ptr<repair::DamagedLedger> damaged;
        // The index of a store that is ahead of the ledger.
        Index applied;
        int64_t duration_us = 0;
    };
    if (!is_opening(name, attempt)) return;
    const auto config = std::find_if(config_->groups.begin(), config_->groups.end(),
                                     [&](const GroupConfig& group) { return group.name == name; });
    if (config == config_->groups.end()) return void(opening_groups_.erase(name));

    const auto loaded = std::make_shared<Loaded>();
    const auto finish = [=, this] {
        if (!is_opening(name, attempt)) return close_group_files(std::move(loaded->group), [] {});
        if (loaded->group) {
            opening_groups_.erase(name);
            return start_group(name, std::move(loaded->group));
        }
        opening_groups_[name].is_damaged = loaded->damaged != nullptr;
        if (std::exchange(opening_groups_[name].error, loaded->error) != loaded->error)
            log_long_error(explain_closed_group(name));
        // Each attempt reads the whole ledger, so a large ledger is retried less often.
        const int64_t retry_us = std::max<int64_t>(2'000'000, 5 * loaded->duration_us);
        if (loaded->damaged && (loaded->damaged->damage().empty() ||
                                loaded->damaged->damage() != opening_groups_[name].cut_damage))
            return repair_group(name, attempt, loaded->damaged, loaded->applied, retry_us);
        repairs_.remove(name);
        loop_.timer_once(retry_us, [=, this] { load_group(name, attempt); });
    };
    const uint32_t generation = group_generation(settings_, name);
    group_thread_.submit(attempt, [=, this, options = make_group_options(*config)] {
        const int64_t start_us = raw_now_us();
        const auto examine = [&](const std::string& cause) {
            loaded->damaged =
                std::make_shared<repair::DamagedLedger>(env_, options.state_dir, loaded->applied);
            loaded->error = fmt::format(
                "{}. Nothing was deleted. The ledger will be repaired when a node with the missing "
                "entries is reachable, so start all nodes and check the disk. If no node has them, "
                "see 'A ledger is damaged' in the runbook",
                loaded->damaged->damage().empty() ? cause : loaded->damaged->damage());
        };
        try {
            try {
                advance_generation(env_, options.state_dir, generation);
                loaded->group = open_group_files(options);
            } catch (const ledger::LedgerDamage&) {
                examine("the ledger was unreadable");
            } catch (const StoreAheadOfLedger& failure) {
                loaded->applied = failure.applied;
                examine(
                    fmt::format("the application's store in {}/kv has applied index {}, which "
                                "the ledger lacks because it was rolled back or damaged",
                                options.state_dir, failure.applied.value));
            }
        } catch (const Failure& failure) {
            loaded->error = failure.what();
        }
        loaded->duration_us = raw_now_us() - start_us;
        return std::function<void()>(finish);
    });
}

// Asks the peers once for the missing entries, and then loads the group again.
void Daemon::repair_group(const std::string& name, uint64_t attempt,
                          const std::shared_ptr<repair::DamagedLedger>& ledger, Index applied,
                          int64_t retry_us) {
    using Outcome = repair::DamagedLedger::Outcome;
    const std::string dir = options_.state_dir + "/" + name;
    // The other groups need this group's key to reach the arbiters.
    if (name == config_->quorum_group && !ledger->arbiter_key().empty())
        arbiters_->set_key(ledger->arbiter_key());
    const auto repair = [=, this](const LedgerRepairs::Responses& responses) {
        Outcome outcome = Outcome::unchanged;
        try {
            outcome = ledger->repair(responses);
            if (outcome == Outcome::repaired)
                ASSENT_NOTICE("group {}: repaired the ledger: {}", name, ledger->damage());
            if (outcome == Outcome::cut && applied)
                quarantine_store(
                    env_, dir, dir + "/kv",
                    "the store is ahead of the ledger, so it may be the only copy of confirmed "
                    "writes. Save it with 'assentctl backup --quarantined --stale FILE'");
            if (outcome == Outcome::cut)
                ASSENT_WARNING(
                    "group {}: continuing with the intact part of the ledger. The rest "
                    "is kept in a subdirectory of {}",
                    name, dir);
        } catch (const Failure& failure) {
            outcome = Outcome::unchanged;
            log_long_error(failure.what());
        }
        return std::function<void()>([=, this] {
            if (outcome == Outcome::cut && is_opening(name, attempt))
                opening_groups_[name].cut_damage = ledger->damage();
            loop_.timer_once(outcome == Outcome::unchanged ? retry_us : 0,
                             [=, this] { load_group(name, attempt); });
        });
    };
    repairs_.add_damaged(name, ledger, [=, this](const LedgerRepairs::Responses& responses) {
        group_thread_.submit(++last_group_job_, [=] { return repair(responses); });
    });
}

LedgerRepairs::Hooks Daemon::make_repair_hooks() {
    return {[this](LedgerRepairs::Job job) {
                group_thread_.submit(++last_group_job_, std::move(job));
            },
            [this] { return connections_->connected_peers(); },
            [this](NodeId to, const pb::Forwarded& message) {
                forward(to, message.SerializeAsString());
            }};
}

void Daemon::close_group(const std::string& name, const std::string& reason,
                         std::function<void()> after_close) {
    opening_groups_.erase(name);
    repairs_.remove(name);
    std::unique_ptr<HostedGroup> group;
    if (HostedGroup* hosted = find_group(name)) {
        for (const net::SessionId session : std::exchange(hosted->sessions(), {}))
            server_->close(session, pb::BUSY, reason);
        group = std::move(groups_.extract(name).mapped());
        group->stop(*corosync_);
        arbiters_->remove_group(name);
        ASSENT_NOTICE("group {} is closed: {}", name, reason);
    }
    close_group_files(std::move(group), std::move(after_close));
}

void Daemon::close_group_files(std::unique_ptr<HostedGroup> group,
                               std::function<void()> after_close) {
    const auto owner = std::make_shared<std::unique_ptr<HostedGroup>>(std::move(group));
    group_thread_.submit(++last_group_job_, [owner, after_close = std::move(after_close)] {
        owner->reset();
        try {
            after_close();
        } catch (const Failure& failure) {
            log_long_error(failure.what());
        }
        return std::function<void()>([] {});
    });
}

// Completes the removals that happened while assentd was stopped, before any group is opened.
void Daemon::advance_generations() {
    for (const auto& [key, value] : settings_) {
        if (!key.ends_with(".generation")) continue;
        const std::string name = key.substr(0, key.find('.'));
        advance_generation(env_, options_.state_dir + "/" + name,
                           group_generation(settings_, name));
    }
    stored_state_.groups = read_stored_state(options_.state_dir).groups;
}

// Closes the groups whose generation has risen, and opens the new ones. A group that is missing
// without a higher generation never reaches this function, because its settings count as lost.
void Daemon::update_running_groups(const DaemonConfig& new_config) {
    if (new_config.quorum_group != config_->quorum_group) return;
    const Section previous = stored_state_.last_settings.value_or(Section());
    std::map<std::string, GroupConfig> running;
    for (const GroupConfig& group : config_->groups) {
        const uint32_t generation = group_generation(settings_, group.name);
        if (generation <= group_generation(previous, group.name)) {
            running.emplace(group.name, group);
            continue;
        }
        close_group(group.name, "the group was removed", [this, name = group.name, generation] {
            advance_generation(env_, options_.state_dir + "/" + name, generation);
        });
        std::erase(stored_state_.groups, group.name);
        permissions_changed_ = true;
    }
    // The default quota depends on the number of groups. Open ledgers keep theirs until a restart.
    if (!previous.contains("ledger_quota_bytes") && !settings_.contains("ledger_quota_bytes"))
        config_->ledger_quota_bytes = new_config.ledger_quota_bytes;
    config_->groups.clear();
    for (const GroupConfig& group : new_config.groups) {
        const auto kept = running.extract(group.name);
        config_->groups.push_back(kept ? kept.mapped() : group);
        if (kept) continue;
        std::erase(stored_state_.groups, group.name);
        stored_state_.groups.push_back(group.name);
        permissions_.reset_group(group.name);
        open_group(group.name);
        permissions_changed_ = true;
    }
    for (const auto& [name, group] : running) config_->groups.push_back(group);
    std::sort(stored_state_.groups.begin(), stored_state_.groups.end());
}

std::string Daemon::explain_closed_group(const std::string& name) const {
    if (!groups_open_) return describe_startup_delay();
    const auto found = opening_groups_.find(name);
    if (found == opening_groups_.end()) return {};
    if (found->second.error.empty())
        return fmt::format("group {} is being opened on this node; try again", name);
    return fmt::format("cannot open group {}, and retrying: {}", name, found->second.error);
}

std::string Daemon::describe_ledger_damage() const {
    std::vector<std::string> descriptions = repairs_.describe_problems();
    for (const auto& [name, group] : opening_groups_) {
        if (group.is_damaged) descriptions.push_back(explain_closed_group(name));
    }
    return fmt::format("{}", fmt::join(descriptions, "; "));
}

// The file must not outlive the first start, because it would permit a second bootstrap after the
// loss of the ledgers.
void Daemon::maybe_remove_bootstrap_file() {
    const auto has_cluster = [](const auto& item) { return bool((*item.second)->cluster()); };
    if (!groups_open_ || !std::all_of(groups_.begin(), groups_.end(), has_cluster)) return;
    has_bootstrap_file_ = false;
    group_thread_.submit(++last_group_job_, [this] {
        if (::unlink(bootstrap_file().c_str()) != 0 && errno != ENOENT)
            ASSENT_ERROR("cannot remove {}: {}. Remove the file", bootstrap_file(),
                         std::strerror(errno));
        if (const Result<void> result = env_.sync_dir(options_.state_dir); !result)
            ASSENT_ERROR("{}. Check the disk", result.error());
        return std::function<void()>([] {});
    });
}

}  // namespace assent
