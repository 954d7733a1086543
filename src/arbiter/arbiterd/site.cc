#include "arbiter/arbiterd/site.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "arbiter/connection/site_text.h"
#include "common/text/encoding.h"

namespace assent::arbiter {
namespace {

// The limits keep one cluster from inflating the status of all others.
constexpr size_t kMaxReasonBytes = 400;
constexpr size_t kMaxNamedGroups = 3;

using GroupNames = std::set<std::string>;

// Returns a phrase such as "groups kv, rooms". The settings are named only if they stand alone.
std::string name_groups(GroupNames names) {
    names.erase("_settings");
    if (names.empty()) return "the settings";
    if (names.size() > kMaxNamedGroups) return fmt::format("{} groups", names.size());
    return fmt::format("group{} {}", names.size() > 1 ? "s" : "", fmt::join(names, ", "));
}

class SiteJudge {
  public:
    SiteJudge(const ClusterRecord& cluster, const SiteFacts& facts)
        : cluster_(cluster), facts_(facts) {}

    pb::Site judge() && {
        site_.set_key(facts_.key);
        site_.set_name(cluster_.name.empty() ? facts_.key : ctl::escape_text(cluster_.name));
        site_.set_last_contact_ms(uint64_t(cluster_.last_contact_ms));
        site_.set_state(pb::Site::HEALTHY);
        collect_contacts();
        collect_voters();
        const bool is_complete =
            !contacts_.empty() && std::ranges::all_of(voters_, [this](const auto& voter) {
                return contacts_.contains(voter.first);
            });
        if (!cluster_.last_contact_ms) {
            report(pb::Site::NEW, "The key was added, but no node has ever connected.");
        } else if (facts_.is_starting && !is_complete) {
            report(pb::Site::UNKNOWN, "The arbiter has just started and waits for the nodes.");
        } else if (contacts_.empty()) {
            report(pb::Site::DARK, !facts_.connections.empty()
                                       ? "The connected nodes have stopped reporting."
                                   : cluster_.last_reports_ms.empty()
                                       ? "No node has connected since the arbiter started."
                                       : "No node reaches the arbiter.");
        } else {
            check_groups();
            for (const auto& [node, name] : voters_) check_voter(node, name);
            check_setup();
        }
        return std::move(site_);
    }

  private:
    // Lowers the site's state to `state` and appends a sentence to the reason.
    void report(pb::Site::State state, const std::string& sentence) {
        site_.set_state(std::min(site_.state(), state));
        std::string& reason = *site_.mutable_reason();
        if (reason.size() < kMaxReasonBytes)
            reason += (reason.empty() ? "" : " ") + ctl::escape_text(sentence);
    }

    // Only the reported groups count, because the record of a removed group remains.
    void collect_contacts() {
        std::set<std::string> versions;
        for (const Server::Node& node : facts_.connections) {
            if (!node.report) continue;
            has_duplicates_ |= !contacts_.emplace(node.node, &node).second;
            versions.insert(node.software);
            for (const GroupReadiness& reported : *node.report) {
                const auto found = cluster_.groups.find(reported.cluster);
                const GroupRecord* group =
                    found == cluster_.groups.end() ? nullptr : &found->second;
                if (group && group->record.is_retired()) {
                    retired_groups_.insert(group->name);
                } else if (!group || !group->record.in_sync.epoch) {
                    has_unrecorded_group_ |= bool(reported.cluster);
                } else if (groups_.size() < wire::kMaxReportedGroups) {
                    groups_[reported.cluster] = group;
                }
            }
        }
        for (const std::string& version : versions) site_.add_versions(ctl::escape_text(version));
    }

    void collect_voters() {
        const auto add = [this](uint32_t node, const std::string& name = "") {
            if (voters_.size() < wire::kMaxArbiterVoters && !voters_.contains(node))
                voters_[node] = name.empty() ? fmt::format("node {}", node) : name;
        };
        for (const auto& [id, contact] : contacts_) {
            if (!contact->summary) continue;
            for (const auto& [node, name] : contact->summary->voters) add(node, name);
        }
        for (const auto& [id, group] : groups_)
            for (const VoterId& voter_id : group->record.in_sync.voter_ids)
                add(voter_id.node.value);
    }

    enum class Standing { absent, not_ready, not_in_sync, serving };

    Standing find_standing(uint32_t node, const ClusterId& group) const {
        if (!contacts_.contains(node)) return Standing::absent;
        const NodeReport& reported = *contacts_.at(node)->report;
        const auto found = std::ranges::find(reported, group, &GroupReadiness::cluster);
        if (found == reported.end()) return Standing::not_in_sync;
        if (!found->is_ready) return Standing::not_ready;
        const auto& voter_ids = groups_.at(group)->record.in_sync.voter_ids;
        return std::ranges::binary_search(voter_ids, VoterId{NodeId(node), found->ledger})
                   ? Standing::serving
                   : Standing::not_in_sync;
    }

    bool is_unwritable(const std::string& group) const {
        return std::ranges::all_of(contacts_, [&group](const auto& contact) {
            const auto& summary = contact.second->summary;
            return summary && summary->unwritable_groups.contains(group);
        });
    }

    // Returns a phrase such as " for group kv", or nothing if `names` contains all groups.
    std::string qualify(const GroupNames& names) const {
        return names.size() == groups_.size() ? "" : " for " + name_groups(names);
    }

    void check_groups() {
        GroupNames unwritable, unserved;
        if (const auto& summary = contacts_.begin()->second->summary) {
            for (const std::string& name : summary->unwritable_groups)
                if (is_unwritable(name)) unwritable.insert(name);
        }
        std::map<std::string, GroupNames> groups_by_last_node;
        for (const auto& [id, group] : groups_) {
            if (unwritable.contains(group->name)) continue;
            std::vector<std::string> serving;
            for (const auto& [node, name] : voters_)
                if (find_standing(node, id) == Standing::serving) serving.push_back(name);
            if (serving.empty()) unserved.insert(group->name);
            if (serving.size() == 1) groups_by_last_node[serving[0]].insert(group->name);
        }
        if (!unwritable.empty())
            report(pb::Site::BLOCKED,
                   fmt::format("Writes to {} are refused.", name_groups(unwritable)));
        if (!unserved.empty())
            report(pb::Site::BLOCKED,
                   fmt::format("No node in contact is in sync and ready{}.", qualify(unserved)));
        for (const auto& [node, names] : groups_by_last_node)
            report(pb::Site::ONE_NODE,
                   fmt::format("The site depends on {}{}.", node, qualify(names)));
    }

    void check_voter(uint32_t node, const std::string& name) {
        std::map<Standing, GroupNames> groups;
        for (const auto& [id, group] : groups_) groups[find_standing(node, id)].insert(group->name);
        pb::Site::Node& row = *site_.add_nodes();
        row.set_id(node);
        row.set_name(ctl::escape_text(name));
        row.set_has_contact(contacts_.contains(node));
        row.set_is_serving(groups.size() == 1 && groups.contains(Standing::serving));
        if (!row.has_contact()) return report_absence(node, name);
        GroupNames refused =
            contacts_.at(node)->summary.value_or(wire::NodeSummary()).unwritable_groups;
        std::erase_if(refused, [this](const std::string& group) { return is_unwritable(group); });
        if (row.is_serving() && !refused.empty())
            report(pb::Site::DEGRADED,
                   fmt::format("{} refuses writes to {}.", name, name_groups(refused)));
        if (groups.contains(Standing::not_ready))
            report(pb::Site::DEGRADED,
                   fmt::format("{} is not ready{}.", name, qualify(groups[Standing::not_ready])));
        if (groups.contains(Standing::not_in_sync))
            report(pb::Site::DEGRADED, fmt::format("{} is not in sync{}.", name,
                                                   qualify(groups[Standing::not_in_sync])));
    }

    // A node that stays in the in-sync sets may have lost only its path to the arbiter.
    void report_absence(uint32_t node, const std::string& name) {
        const bool is_in_sync = std::ranges::any_of(groups_, [node](const auto& group) {
            return std::ranges::count(group.second->record.in_sync.voter_ids, NodeId(node),
                                      &VoterId::node);
        });
        const auto last = cluster_.last_reports_ms.find(node);
        report(pb::Site::DEGRADED,
               fmt::format("{} {}{}.", name,
                           last == cluster_.last_reports_ms.end()
                               ? "is not in contact"
                               : "was last in contact " +
                                     format_age(uint64_t(last->second), facts_.now_ms),
                           is_in_sync ? ", but is still recorded as in sync" : ""));
    }

    void check_setup() {
        if (!retired_groups_.empty())
            report(
                pb::Site::DEGRADED,
                fmt::format("A node runs a copy of {} that a restore or a recovery has replaced.",
                            name_groups(retired_groups_)));
        else if (has_unrecorded_group_ || groups_.empty())
            report(pb::Site::DEGRADED, "A group has not recorded its in-sync set here yet.");
        if (!facts_.clones.empty())
            report(pb::Site::DEGRADED,
                   fmt::format("A clone at {} is being refused.", facts_.clones[0]));
        if (has_duplicates_)
            report(pb::Site::DEGRADED, "The arbiter is configured under several addresses.");
    }

    const ClusterRecord& cluster_;
    const SiteFacts& facts_;
    // The nodes with a recent report, by ID.
    std::map<uint32_t, const Server::Node*> contacts_;
    // The names of the nodes that should be in sync, by ID.
    std::map<uint32_t, std::string> voters_;
    // The reported groups that have an in-sync set and are not retired.
    std::map<ClusterId, const GroupRecord*> groups_;
    GroupNames retired_groups_;
    bool has_duplicates_ = false, has_unrecorded_group_ = false;
    pb::Site site_;
};

}  // namespace

pb::Site judge_site(const ClusterRecord& cluster, const SiteFacts& facts) {
    return SiteJudge(cluster, facts).judge();
}

}  // namespace assent::arbiter
