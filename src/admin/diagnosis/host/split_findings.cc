#include "admin/diagnosis/host/split_findings.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "admin/diagnosis/host/section_values.h"
#include "admin/diagnosis/host/split_rules.h"

namespace assent::diagnosis {
namespace {

// The default of quorum.last_man_standing_window.
constexpr uint64_t kLastManWindowMs = 10'000;
const char* const kRunbookReference = "\"Replace qdevice or two_node\" in the runbook";

bool is_enabled(const Section& keys, const std::string& key) {
    return find_number(keys, key).value_or(0) != 0;
}

std::string device_model(const ClusterSetup& setup) {
    return get_value(setup.keys, "quorum.device.model");
}

// corosync disables the device if a reload adds it while an incompatible option is in effect.
bool is_device_disabled(const ClusterSetup& setup) {
    return !device_model(setup).empty() &&
           find_number(setup.keys, "runtime.votequorum.qdevice_can_operate") == 0u;
}

uint64_t last_man_window_ms(const ClusterSetup& setup) {
    return find_number(setup.keys, "quorum.last_man_standing_window").value_or(kLastManWindowMs);
}

// Returns the rules that a group follows once its membership matches the configuration.
GroupRules configured_group_rules(const ClusterSetup& setup) {
    GroupRules rules;
    for (const Node& node : setup.nodes) {
        // Generated node IDs are unknown here, so substitute a unique placeholder.
        const NodeId id = node.id ? node.id : NodeId(UINT32_MAX - uint32_t(rules.voters.size()));
        rules.voters[id] = node.votes;
    }
    rules.has_arbiters = !setup.assent.arbiters.empty();
    rules.last_man = setup.assent.last_man_standing;
    const auto shrink_ms = uint64_t(setup.assent.remove_voter_after_ms);
    rules.shrinks_before_quorum_drops =
        !rules.has_arbiters && shrink_ms > 0 && shrink_ms <= last_man_window_ms(setup);
    return rules;
}

DeviceOwner find_device_owner(const ClusterSetup& setup) {
    const std::string model = device_model(setup);
    if (model.empty() || is_device_disabled(setup)) return DeviceOwner::none;
    const bool other_is_registered =
        setup.counts && !setup.counts->device.empty() && setup.counts->device != kDeviceName;
    return model == "assent" && !other_is_registered ? DeviceOwner::assent : DeviceOwner::foreign;
}

QuorumRules read_quorum_rules(const ClusterSetup& setup) {
    const Section& keys = setup.keys;
    QuorumRules rules;
    rules.quorum_group = configured_group_rules(setup);
    rules.nodes = rules.quorum_group.voters;
    const uint64_t node_votes = sum_of_votes(rules.nodes);
    const bool has_device = !device_model(setup).empty();
    rules.device = find_device_owner(setup);
    if (has_device)
        rules.device_votes =
            find_number(keys, "quorum.device.votes").value_or(setup.nodes.size() - 1);

    // The runtime keys take precedence, because corosync overrides contradictory options and
    // ignores the removal of auto_tie_breaker until it restarts. A separate finding covers two_node
    // in clusters with more than two nodes.
    const bool two_node = is_enabled(keys, "quorum.two_node");
    rules.two_node = setup.nodes.size() == 2 &&
                     find_number(keys, "runtime.votequorum.two_node").value_or(two_node) != 0;
    const bool tie_breaker = is_enabled(keys, "quorum.auto_tie_breaker") &&
                             (node_votes % 2 == 0 || is_enabled(keys, "quorum.wait_for_all"));
    rules.auto_tie_breaker =
        find_number(keys, "runtime.votequorum.atb_type").value_or(tie_breaker) != 0;
    rules.last_man_standing = is_enabled(keys, "quorum.last_man_standing");

    // In all other configurations, the "expected-votes" finding covers an incorrect expected_votes.
    const bool reads_expected_votes = has_device || rules.last_man_standing ||
                                      is_enabled(keys, "quorum.allow_downscale") ||
                                      is_enabled(keys, "quorum.expected_votes_tracking");
    const uint64_t configured_votes =
        reads_expected_votes ? find_number(keys, "quorum.expected_votes").value_or(0) : 0;
    const uint64_t all_votes = node_votes + rules.device_votes;
    const uint64_t current = has_device && setup.counts ? setup.counts->expected : 0;
    rules.min_expected_votes =
        std::min(configured_votes ? configured_votes : all_votes, current ? current : UINT64_MAX);
    rules.max_expected_votes = std::max({configured_votes, all_votes, current});
    return rules;
}

// Returns the start of a sentence that names the mechanism that grants quorum to a side.
std::string describe_quorum_source(const ClusterSetup& setup, const QuorumRules& rules,
                                   QuorumSource source) {
    switch (source) {
        case QuorumSource::two_node: return "two_node and a fencing race can hand the cluster";
        case QuorumSource::auto_tie_breaker: return "auto_tie_breaker can grant quorum";
        case QuorumSource::last_man_standing: return "last_man_standing can grant quorum";
        case QuorumSource::assent_device: return "assent's quorum device can grant quorum";
        case QuorumSource::foreign_device:
            if (device_model(setup) == "assent")
                return "another quorum device, such as corosync-qdevice, is still registered and "
                       "can grant quorum";
            return fmt::format("corosync-qdevice (model {}) can grant quorum", device_model(setup));
        case QuorumSource::none:
        case QuorumSource::node_votes: break;
    }
    return fmt::format("corosync, which expects {} votes, grants quorum", rules.min_expected_votes);
}

std::string describe_side(const QuorumRules& rules, const SplitRisk& risk) {
    return fmt::format("a side that has {} of the {} node votes", risk.side_votes,
                       sum_of_votes(rules.nodes));
}

std::string describe_quorate_side(const ClusterSetup& setup, const QuorumRules& rules,
                                  const SplitRisk& risk) {
    return describe_quorum_source(setup, rules, risk.source) + " to " + describe_side(rules, risk);
}

std::string describe_missing_quorum(const ClusterSetup& setup, const QuorumRules& rules,
                                    const SplitRisk& risk) {
    const std::string side = describe_side(rules, risk);
    if (is_device_disabled(setup))
        return side + " has no quorum while a conflicting option disables the quorum device";
    if (rules.device == DeviceOwner::none)
        return side +
               " can write with the help of the arbiters, but no quorum device reports that to "
               "corosync";
    if (!rules.quorum_group.has_arbiters)
        return side + " needs the device's votes, which it cannot get without arbiters";
    return fmt::format(
        "{} can write, but does not reach the quorum of {} even with the device's {} votes", side,
        rules.max_expected_votes / 2 + 1, rules.device_votes);
}

std::string describe_migration(const ClusterSetup& setup, const QuorumRules& rules) {
    const bool needs_restart = rules.auto_tie_breaker || rules.last_man_standing ||
                               is_device_disabled(setup) ||
                               is_enabled(setup.keys, "quorum.allow_downscale");
    return fmt::format(
        "Use the quorum section that 'assentctl check' prints, and {} corosync on all nodes; see "
        "{}",
        needs_restart ? "restart" : "reload", kRunbookReference);
}

std::optional<Finding> find_vote_conflict(const ClusterSetup& setup,
                                          const PacemakerPolicy& pacemaker) {
    const QuorumRules rules = read_quorum_rules(setup);
    const SplitRisk risk = find_worst_split(rules, rules.quorum_group);
    const bool has_arbiters = rules.quorum_group.has_arbiters;
    Finding finding{.severity = Severity::warning,
                    .remedy = describe_migration(setup, rules),
                    .configuration = make_safe_configuration(setup)};
    switch (risk.outcome) {
        case SplitOutcome::agreed: return std::nullopt;
        case SplitOutcome::opposite_sides:
            finding.id = "two-tie-breakers";
            finding.cause = "After a split, " + describe_quorate_side(setup, rules, risk) +
                            (rules.quorum_group.arbiter_votes()
                                 ? ", while the arbiters can choose the other side"
                                 : ", while assent's majority is on the other side");
            break;
        case SplitOutcome::quorum_without_store:
            finding.id = "quorum-without-store";
            finding.cause = "After a failure, " + describe_quorate_side(setup, rules, risk) +
                            ", which cannot write";
            if (risk.source == QuorumSource::last_man_standing && !has_arbiters) {
                finding.remedy = fmt::format(
                    "Run 'assentctl config set remove_voter_after_ms={}', and restart assentd on "
                    "one node at a time",
                    std::max<uint64_t>(last_man_window_ms(setup) / 2, 1));
                finding.configuration.clear();
            }
            break;
        case SplitOutcome::store_without_quorum:
            // A third-party device that adds no risk is not reported. If there is no device, quorum
            // matters only when Pacemaker manages resources, because Patroni and CTDB ignore
            // quorum.
            if (rules.device == DeviceOwner::foreign) return std::nullopt;
            if (device_model(setup).empty() && !(has_arbiters && pacemaker.has_resources))
                return std::nullopt;
            if (device_model(setup).empty()) finding.severity = Severity::advice;
            finding.id = "store-without-quorum";
            finding.cause = "Pacemaker may stop its resources after a failure, because " +
                            describe_missing_quorum(setup, rules, risk);
            break;
    }
    return finding;
}

// The parts of a group's status that determine which side of a split can write to it.
struct GroupState {
    std::string name;
    GroupRules rules;
    status::Names names;
};

std::optional<GroupState> read_group_state(const status::Status& status,
                                           const GroupRules& configured) {
    if (status.group.empty() || status.voters.empty()) return std::nullopt;
    GroupState group{status.group, configured, status.names};
    group.rules.voters.clear();
    for (const status::Participant& voter : status.voters)
        group.rules.voters[NodeId(voter.node)] = voter.votes;
    // Only the master reports the in-sync set. The set is empty until the arbiters' votes take
    // effect.
    if (status.state == status::NodeState::master && status.in_sync.empty())
        group.rules.has_arbiters = false;
    return group;
}

Finding make_votes_finding(const GroupState& group) {
    std::vector<std::string> voters;
    for (const auto& [node, votes] : group.rules.voters)
        voters.push_back(group.names.describe(node.value) +
                         (votes == 1 ? "" : fmt::format(" ({} votes)", votes)));
    if (group.rules.has_arbiters) voters.emplace_back("the arbiters");
    return {
        .id = "group-votes-differ",
        .severity = Severity::warning,
        .cause =
            "A side that has corosync's quorum may be unable to write to $GROUPS, whose votes "
            "belong to " +
            join_list(voters),
        .remedy =
            "Start assentd and the application on all nodes, and see '$CTL status' on the master",
        .groups = {group.name}};
}

}  // namespace

std::vector<Finding> find_quorum_conflicts(const ClusterSetup& setup,
                                           const PacemakerPolicy& pacemaker) {
    std::vector<Finding> findings;
    if (setup.nodes.size() < 2) return findings;
    if (std::optional<Finding> finding = find_vote_conflict(setup, pacemaker))
        findings.push_back(std::move(*finding));
    if (pacemaker.fences_without_quorum) {
        findings.push_back({.id = "fencing-ignores-quorum",
                            .severity = Severity::warning,
                            .cause = "Pacemaker's no-quorum-policy is ignore, so the side of a "
                                     "split that cannot write can fence the other side",
                            .remedy = "Use the quorum section that 'assentctl check' prints, and "
                                      "run 'crm_attribute --name no-quorum-policy --update stop'",
                            .configuration = make_safe_configuration(setup)});
    }
    return findings;
}

std::vector<Finding> find_group_conflicts(const ClusterSetup& setup,
                                          const std::vector<status::Status>& statuses) {
    std::vector<Finding> findings;
    if (setup.nodes.size() < 2) return findings;
    QuorumRules rules = read_quorum_rules(setup);
    // A conflict in the configuration affects all groups, and find_quorum_conflicts() reports it.
    if (find_worst_split(rules, rules.quorum_group).outcome >= SplitOutcome::quorum_without_store)
        return findings;

    std::vector<GroupState> groups;
    for (const status::Status& status : statuses) {
        if (auto group = read_group_state(status, rules.quorum_group))
            groups.push_back(std::move(*group));
    }
    const auto quorum_group =
        std::ranges::find(groups, setup.assent.quorum_group, &GroupState::name);
    if (quorum_group != groups.end()) rules.quorum_group = quorum_group->rules;
    for (const GroupState& group : groups) {
        const SplitRisk risk = find_worst_split(rules, group.rules);
        if (risk.outcome >= SplitOutcome::quorum_without_store)
            findings.push_back(make_votes_finding(group));
    }
    return findings;
}

std::string make_safe_configuration(const ClusterSetup& setup) {
    GroupRules rules = configured_group_rules(setup);
    const uint64_t node_votes = sum_of_votes(rules.voters);
    const bool can_tie = node_votes % 2 == 0;
    // If the total number of votes is odd, an arbiter helps only with 'arbiter_votes: last_man'.
    rules.last_man = rules.has_arbiters && rules.last_man;
    rules.has_arbiters = rules.has_arbiters || can_tie;
    const uint64_t arbiter_votes = rules.arbiter_votes();

    std::string text = "quorum {\n    provider: corosync_votequorum\n";
    if (arbiter_votes == 0) return text + "}\n";
    // crmsh overwrites the first of these lines with 1, and corosync uses the last. See pcs.md.
    if (setup.has_crmsh) text += "    two_node: 0\n    two_node: 0\n";
    // If every node has one vote, corosync can derive expected_votes and the device's votes itself,
    // but it gives the device one vote fewer than all nodes combined. Any surplus device votes make
    // quorum depend on assentd in more situations.
    const bool needs_votes =
        arbiter_votes != node_votes - 1 ||
        std::ranges::any_of(setup.nodes, [](const Node& node) { return node.votes != 1; });
    if (needs_votes) text += fmt::format("    expected_votes: {}\n", node_votes + arbiter_votes);
    text += "    device {\n        model: assent\n";
    if (needs_votes) text += fmt::format("        votes: {}\n", arbiter_votes);
    text += fmt::format("        timeout: {0}\n        sync_timeout: {0}\n    }}\n}}\n",
                        std::max<int64_t>(3 * setup.assent.master_timeout_ms, 3000));
    if (setup.assent.arbiters.empty()) text += "# Then run: assentctl arbiter add HOST TOKEN\n";
    return text;
}

}  // namespace assent::diagnosis
