#include "daemon/assentd/group_set.h"

#include <fmt/ranges.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "consensus/ledger/directory.h"
#include "daemon/assentd/generation.h"
#include "daemon/assentd/long_error.h"
#include "daemon/assentd/quarantine.h"

namespace assent {

static constexpr char kBootstrapFileName[] = "bootstrap.once";

GroupSet::GroupSet(Loop& loop, ledger::Env& env, const DaemonOptions& options, Hooks hooks)
    : loop_(loop), env_(env), options_(options), hooks_(std::move(hooks)),
      repairs_(loop, env,
               {[this](ReaderThread::Job job) {
                    group_thread_.submit(++last_group_job_, std::move(job));
                },
                hooks_.list_peers, hooks_.send, std::bind_front(&GroupSet::list_holders, this)}) {}

LocalGroup* GroupSet::find(const std::string& name) const {
    const auto found = groups_.find(name);
    return found == groups_.end() ? nullptr : found->second.get();
}

std::optional<uid_t> GroupSet::find_application_user(const std::string& name) const {
    if (const LocalGroup* group = find(name)) return group->application_user();
    const auto found = opening_groups_.find(name);
    if (found == opening_groups_.end() || !found->second.is_damaged) return {};
    return wanted_.at(name).options.find_application_user(user_ids_);
}

void GroupSet::set_user_ids(const UnixIds& ids) {
    user_ids_ = ids;
    for (auto& [name, group] : groups_) group->learn_application_user(ids);
}

void GroupSet::record_attach(uid_t uid, const pb::Attach& attach) {
    const auto found = opening_groups_.find(attach.group());
    if (found == opening_groups_.end() || !wanted_.at(found->first).options.is_attached() ||
        (uid != 0 && uid != find_application_user(found->first)))
        return;
    found->second.store = StoreProgress{{attach.cluster_high(), attach.cluster_low()},
                                        Index(std::min(attach.durable(), attach.applied()))};
    if (attach.unusable_from()) found->second.store.reset();
}

LocalGroupOptions GroupSet::make_options(const DaemonConfig& config, const GroupConfig& group) {
    LocalGroupOptions options;
    options.name = group.name;
    options.state_dir = make_path(group.name);
    options.watermark_file = options_.run_dir + "/" + group.name + ".watermark";
    options.node = node_;
    options.ledger_segment_bytes = config.ledger_segment_bytes;
    options.ledger_retain_bytes = config.ledger_retain_bytes;
    options.ledger_quota_bytes = config.ledger_quota_bytes;
    options.backlog_limit_bytes = config.backlog_limit_bytes;
    options.fits_segments_to_volume = config.is_segment_size_default;
    if (config.is_retention_default)
        options.retention_divisor = 8 * std::max<size_t>(config.groups.size(), 1);
    options.max_write_bytes = group.application == ApplicationKind::kv
                                  ? config.max_write_bytes
                                  : config.max_attached_write_bytes;
#ifdef ASSENT_WITH_ROCKSDB
    if (!kv_cache_) kv_cache_ = std::make_shared<kv::ValueCache>(config.kv_cache_bytes);
    options.kv_cache = kv_cache_;
#endif
    options.request_timeout_us = config.request_timeout_ms * 1000;
    options.core.priority = group.priority;
    options.core.heartbeat_us = config.heartbeat_ms * 1000;
    options.core.master_timeout_us = config.master_timeout_ms * 1000;
    options.core.startup_wait_us = config.startup_wait_ms * 1000;
    options.replication = config.replication;
    options.application = group.application;
    options.user = group.user;
    options.digest_every = group.digest_interval;
    options.get_min_version = [this, name = group.name] {
        const auto wanted = wanted_.find(name);
        return wanted == wanted_.end() ? 0 : wanted->second.min_version;
    };
    options.core.auto_bootstrap = false;
    if (group.application == ApplicationKind::settings) {
        options.ledger_segment_bytes = options.ledger_retain_bytes = 1u << 20;
        options.ledger_quota_bytes = 128u << 20;
        options.max_write_bytes = settings::kMaxDocumentBytes;
    }
    // If the request cannot be written, the group is opened again with its old data.
    options.retire = [this, name = group.name](const std::string& record) {
        loop_.defer([this, name, record] {
            if (!find(name)) return;
            close_group(name, "the group is being restored from a backup",
                        [=, this] { request_retirement(env_, make_path(name), record); });
            open_group(name);
        });
    };
    options.request_space = [this](const std::vector<NodeId>& nodes) {
        const auto largest = std::ranges::max_element(groups_, {}, [](const auto& item) {
            return (*item.second)->backlogs().report().bytes;
        });
        if (largest != groups_.end()) (*largest->second)->backlogs().request_space(nodes);
    };
    options.on_damage = [this, name = group.name](const std::string& reason) {
        loop_.defer([this, name, reason] {
            if (!find(name)) return;
            close_group(name, reason + ". The group will be reopened after its repair");
            open_group(name);
        });
    };
    return options;
}

std::map<std::string, GroupSet::WantedGroup> GroupSet::list_wanted_groups(
    const NodeSettings& settings) {
    std::vector<GroupConfig> groups = settings.config.groups;
    groups.push_back({kSettingsGroup, ApplicationKind::settings});
    std::map<std::string, WantedGroup> result;
    for (const GroupConfig& group : groups) {
        WantedGroup& wanted =
            result[group.name] = {make_options(settings.config, group), {}, {}, group.min_version};
        wanted.options.core.auto_bootstrap = has_bootstrap_file_;
        // Only `cluster create` writes a first version that has new groups.
        wanted.options.core.awaits_joins =
            settings.document.version() == 1 && !settings.document.new_groups().empty();
        if (!settings.is_provisional || group.name == kSettingsGroup)
            wanted.generation = settings::get_generation(settings.document, group.name);
        for (const auto& [key, value] : settings.values) {
            const settings::Setting& setting = *settings::find_setting(key);
            const bool is_relevant = key.find('.') == key.npos || key.starts_with(group.name + ".");
            if (is_relevant && setting.applies == settings::Applies::on_restart &&
                value != setting.default_value)
                wanted.values[key] = value;
        }
    }
    return result;
}

void GroupSet::open_all(NodeId node, const NodeSettings& settings) {
    node_ = node;
    has_bootstrap_file_ = ::access(make_path(kBootstrapFileName).c_str(), F_OK) == 0;
    wanted_ = list_wanted_groups(settings);
    for (const auto& [name, group] : wanted_) refuse_unknown_ledger(make_path(name));
    // Complete the removals that were interrupted. A failure must not affect the other groups.
    for (const pb::GroupGeneration& item : settings.document.generations()) {
        try {
            advance_generation(env_, make_path(item.group()), item.generation());
        } catch (const Failure& failure) {
            log_long_error(failure.what());
        }
    }
    std::optional<Failure> first_failure;
    bool is_useful = false;
    for (const auto& [name, group] : wanted_) {
        std::unique_ptr<LocalGroup> local_group;
        try {
            local_group = open_group_files(group);
        } catch (const ledger::LedgerDamage&) {
        } catch (const StoreAheadOfLedger&) {
        } catch (const Failure& failure) {
            if (name != kSettingsGroup && !first_failure) first_failure = failure;
            continue;
        }
        is_useful |= name != kSettingsGroup;
        if (local_group) start_group(name, std::move(local_group));
    }
    if (first_failure && !is_useful) throw Failure(*first_failure);
    for (const auto& [name, group] : wanted_) open_group(name);
}

void GroupSet::update(const NodeSettings& settings) {
    const auto previous = std::exchange(wanted_, list_wanted_groups(settings));
    // Every group has the same timers, so the group of the settings must follow the others.
    const bool was_provisional =
        std::ranges::any_of(previous, [](const auto& item) { return !item.second.generation; });
    const bool needed_restart = std::exchange(needs_restart_, false);
    for (const auto& [name, running] : previous) {
        const auto wanted = wanted_.find(name);
        const uint32_t generation = settings::get_generation(settings.document, name);
        const auto record_generation = [this, path = make_path(name), generation] {
            advance_generation(env_, path, generation);
        };
        if (wanted == wanted_.end()) {
            close_group(name, "the settings no longer contain the group", record_generation);
        } else if (generation > running.generation.value_or(0)) {
            close_group(name, "the group was removed and added again");
        } else if (was_provisional && wanted->second.values != running.values) {
            close_group(name, "the group is being reopened with the cluster's settings");
        } else {
            if (!running.generation && wanted->second.generation)
                close_group_files(nullptr, record_generation);
            needs_restart_ |= wanted->second.values != running.values;
            wanted->second.options = running.options;
            wanted->second.values = running.values;
        }
    }
    if (needs_restart_ && !needed_restart)
        ASSENT_NOTICE("the settings have changed: restart assentd for the change to take effect");
    for (const auto& [name, group] : wanted_) open_group(name);
}

void GroupSet::reset(const std::string& name, const std::string& reason) {
    close_group(name, reason,
                [=, this] { request_quarantine(env_, make_path(name), reason, std::nullopt); });
    open_group(name);
}

void GroupSet::close_all(const std::string& reason) {
    for (const auto& [name, group] : std::exchange(wanted_, {})) close_group(name, reason);
}

std::unique_ptr<LocalGroup> GroupSet::open_group_files(const WantedGroup& wanted) {
    const LocalGroupOptions& options = wanted.options;
    advance_generation(env_, options.state_dir, wanted.generation);
    if (const auto result = ledger::make_durable_directory(env_, options.state_dir, 0750); !result)
        throw Failure(result.error() + ". Check the disk and the owner of the state directory");
    auto group = std::make_unique<LocalGroup>(loop_, env_, options);
    // The operator's permission must not apply to later damage.
    const std::string permission = options.state_dir + "/" + repair::kCutPermissionName;
    if (const Result<void> result = ledger::remove_file_durably(env_, permission); !result)
        throw Failure(result.error() + ". Check the disk, and remove the file");
    return group;
}

void GroupSet::start_group(const std::string& name, std::unique_ptr<LocalGroup> group) {
    LocalGroup& local_group = *(groups_[name] = std::move(group));
    local_group.learn_application_user(user_ids_);
    hooks_.start(name, local_group);
    repairs_.add_open(name, local_group.share_ledger());
    ASSENT_NOTICE("group {} is open", name);
}

bool GroupSet::is_opening(const std::string& name, uint64_t attempt) const {
    const auto found = opening_groups_.find(name);
    return found != opening_groups_.end() && found->second.attempt == attempt;
}

void GroupSet::open_group(const std::string& name) {
    if (groups_.contains(name) || opening_groups_.contains(name) || !wanted_.contains(name)) return;
    load_group(name, opening_groups_[name].attempt = ++last_group_job_);
}

void GroupSet::load_group(const std::string& name, uint64_t attempt) {
    struct Loaded {
        std::unique_ptr<LocalGroup> group;
        std::string error;
        std::shared_ptr<repair::DamagedLedger> damaged;
        // The index of a store that is ahead of the ledger.
        Index applied;
        std::optional<StoreProgress> store;
        int64_t duration_us = 0;
    };
    if (!is_opening(name, attempt)) return;

    const auto loaded = std::make_shared<Loaded>();
    const auto finish = [=, this] {
        if (!is_opening(name, attempt)) return close_group_files(std::move(loaded->group), [] {});
        if (loaded->group) {
            opening_groups_.erase(name);
            return start_group(name, std::move(loaded->group));
        }
        opening_groups_[name].is_damaged = loaded->damaged != nullptr;
        if (loaded->store) opening_groups_[name].store = loaded->store;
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
    const bool is_store_known = opening_groups_[name].store.has_value();
    group_thread_.submit(attempt, [=, this, wanted = wanted_.at(name)] {
        const LocalGroupOptions& options = wanted.options;
        const int64_t start_us = raw_now_us();
        const auto examine = [&](const std::string& cause) {
            loaded->damaged =
                std::make_shared<repair::DamagedLedger>(env_, options.state_dir, loaded->applied);
            loaded->error = fmt::format(
                "{}. assentd has changed nothing. The ledger will be repaired when a node with the "
                "missing "
                "entries is reachable, so start all nodes and check the disk. If no node has them, "
                "see 'A ledger is damaged' in the runbook",
                loaded->damaged->damage().empty() ? cause : loaded->damaged->damage());
        };
        try {
            try {
                loaded->group = open_group_files(wanted);
            } catch (const ledger::LedgerDamage&) {
                examine("the ledger was unreadable");
                if (!options.is_attached() && !is_store_known &&
                    loaded->damaged->has_compaction_point())
                    loaded->store = read_store_progress(env_, options);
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

// A master has every confirmed entry. So do the other voters together, unless the requester can
// confirm entries alone.
std::vector<NodeId> GroupSet::list_holders(const std::string& name, NodeId requester) const {
    LocalGroup* group = find(name);
    if (!group) return {};
    const Replica& replica = (*group)->replica();
    if (replica.is_master() && replica.has_established_master()) return {node_};
    const Config& config = replica.config();
    const auto is_requester = [requester](const Voter& voter) { return voter.node == requester; };
    if (can_reach_quorum(config, is_requester)) return {};
    std::vector<NodeId> holders;
    for (const auto* voters : {&config.voters, &config.outgoing}) {
        for (const Voter& voter : *voters)
            if (!is_requester(voter)) holders.push_back(voter.node);
    }
    return holders;
}

// Asks the peers once for the missing entries, and then loads the group again.
void GroupSet::repair_group(const std::string& name, uint64_t attempt,
                            const std::shared_ptr<repair::DamagedLedger>& ledger, Index applied,
                            int64_t retry_us) {
    using Outcome = repair::DamagedLedger::Outcome;
    const std::string dir = make_path(name);
    if (!ledger->arbiter_key().empty()) hooks_.on_arbiter_key(name, ledger->arbiter_key());
    // The peers get time to connect and fill the gap, because a lagging node or a subscriber may
    // still need the entries that the store has applied.
    constexpr int kRoundsBeforeDrop = 2;
    const bool awaits_peers = opening_groups_[name].repair_rounds++ < kRoundsBeforeDrop;
    const std::optional<StoreProgress> store = opening_groups_[name].store;
    const auto repair = [=, this](const LedgerRepairs::Responses& responses) {
        Outcome outcome = Outcome::unchanged;
        try {
            const Index obsolete =
                store ? find_obsolete_index(env_, dir, *ledger, *store) : Index();
            outcome = ledger->repair(responses, obsolete, awaits_peers);
            if (outcome == Outcome::dropped)
                ASSENT_WARNING(
                    "group {}: {}. Dropped the entries up to the damage, because the "
                    "application has durably applied them. Check the disk",
                    name, ledger->damage());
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

void GroupSet::close_group_files(std::unique_ptr<LocalGroup> group,
                                 std::function<void()> after_close) {
    const auto owner = std::make_shared<std::unique_ptr<LocalGroup>>(std::move(group));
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

void GroupSet::close_group(const std::string& name, const std::string& reason,
                           std::function<void()> after_close) {
    opening_groups_.erase(name);
    repairs_.remove(name);
    std::unique_ptr<LocalGroup> group;
    if (find(name)) {
        group = std::move(groups_.extract(name).mapped());
        hooks_.stop(*group, reason);
        ASSENT_NOTICE("group {} is closed: {}", name, reason);
    }
    close_group_files(std::move(group), std::move(after_close));
}

std::string GroupSet::explain_closed_group(const std::string& name) const {
    const auto found = opening_groups_.find(name);
    if (found == opening_groups_.end()) return {};
    if (found->second.error.empty())
        return fmt::format("group {} is being opened on this node; try again", name);
    return fmt::format("cannot open group {}, and retrying: {}", name, found->second.error);
}

std::string GroupSet::describe_ledger_damage() const {
    std::vector<std::string> descriptions = repairs_.describe_problems();
    for (const auto& [name, group] : opening_groups_) {
        if (group.is_damaged) descriptions.push_back(explain_closed_group(name));
    }
    return fmt::format("{}", fmt::join(descriptions, "; "));
}

std::vector<std::string> GroupSet::list_problems() const {
    std::vector<std::string> problems;
    for (const auto& [name, group] : opening_groups_)
        if (!group.error.empty() && !group.is_damaged)
            problems.push_back(explain_closed_group(name));
    return problems;
}

// The file must not outlive the first start, because it would permit a second bootstrap after the
// loss of the ledgers.
void GroupSet::maybe_remove_bootstrap_file() {
    if (!has_bootstrap_file_) return;
    for (const auto& [name, wanted] : wanted_)
        if (!wanted.generation ||
            (find(name) ? !(*find(name))->cluster() : opening_groups_[name].error.empty()))
            return;
    has_bootstrap_file_ = false;
    for (auto& [name, wanted] : wanted_) wanted.options.core.auto_bootstrap = false;
    close_group_files(nullptr, [this] {
        if (const auto result = ledger::remove_file_durably(env_, make_path(kBootstrapFileName));
            !result)
            throw Failure(result.error() + ". Check the disk, and remove the file");
    });
}

}  // namespace assent
