// Checks corosync's quorum settings, its quorum device and its totem settings.
#include <fmt/format.h>

#include <algorithm>
#include <numeric>
#include <set>

#include "admin/diagnosis/host/problem_finder.h"
#include "admin/diagnosis/host/section_values.h"
#include "admin/diagnosis/host/split_findings.h"
#include "common/base/failure.h"
#include "common/settings/config.h"
#include "common/settings/keys.h"
#include "common/settings/syntax.h"
#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"

namespace assent::diagnosis {

namespace {

// The default cluster names of Debian, crmsh and common examples.
const std::set<std::string> kCommonClusterNames = {"",          "cluster",   "debian",
                                                   "hacluster", "mycluster", "testcluster"};

}  // namespace

void ProblemFinder::check_two_node() {
    const bool configured = get_number(conf_, "quorum.two_node") ||
                            (facts_.file_conf && get_number(*facts_.file_conf, "quorum.two_node"));
    if (!configured || nodes_.size() <= 2) return;
    add("two-node", Severity::danger,
        fmt::format(
            "corosync.conf sets two_node for {} nodes, so every partition has quorum after a split",
            nodes_.size()),
        "Remove two_node on all nodes, and run 'corosync-cfgtool -R'");
}

ClusterSetup ProblemFinder::current_setup() const {
    ClusterSetup setup{conf_, nodes_, parse_config_or_defaults(),
                       facts_.votes ? &*facts_.votes : nullptr, facts_.tools.has_crmsh};
    if (!setup.assent.arbiters.empty() || facts_.groups.empty()) return setup;
    // An arbiter that was removed from the configuration still counts until the group has dropped
    // it.
    for (const status::Arbiter& arbiter : facts_.groups.front().arbiters)
        setup.assent.arbiters.push_back(arbiter.address);
    return setup;
}

// Returns the setup that corosync would have after reloading `file`.
ClusterSetup ProblemFinder::pending_setup(const Section& file) const {
    return {file, list_all_nodes(file), parse_config_or_defaults(), nullptr,
            facts_.tools.has_crmsh};
}

void ProblemFinder::check_splits() {
    const ClusterSetup setup = current_setup();
    for (Finding& finding : find_quorum_conflicts(setup, facts_.pacemaker))
        findings_.push_back(std::move(finding));
    // The settings have no application, and their master follows that of the quorum group. A group
    // without applications cannot change its voters, and has its own finding.
    std::vector<status::Status> groups = facts_.groups;
    std::erase_if(groups, [](const status::Status& group) {
        return group.group == kSettingsGroup ||
               group.cause == ASSENT_CAUSE_APPLICATIONS_UNAVAILABLE;
    });
    for (Finding& finding : find_group_conflicts(setup, groups))
        findings_.push_back(std::move(finding));
    if (!facts_.running_conf || !facts_.file_conf || has_tie_breaker_conflict() ||
        has_finding(findings_, "device-conflict"))
        return;
    for (Finding& finding :
         find_quorum_conflicts(pending_setup(*facts_.file_conf), facts_.pacemaker)) {
        if (has_finding(findings_, finding.id)) continue;
        finding.cause += ", once corosync has read the changed corosync.conf on $NODES";
        finding.nodes = {facts_.node};
        finding.is_local = true;
        findings_.push_back(std::move(finding));
    }
}

// Returns true if an earlier finding already recommends replacing corosync's tie-breaker.
bool ProblemFinder::has_tie_breaker_conflict() const {
    return has_finding(findings_, "two-tie-breakers") ||
           has_finding(findings_, "quorum-without-store");
}

void ProblemFinder::check_quorum_provider() {
    if (!get_value(conf_, "quorum.provider").empty()) return;
    add("no-quorum-provider", Severity::danger,
        "corosync.conf has no quorum provider, so every partition has quorum after a split",
        "Add \"provider: corosync_votequorum\" to the quorum section on all nodes, and restart "
        "corosync");
}

// Reports that the device's votes are set explicitly without a matching expected_votes. After a
// reload, corosync would expect only the votes in the nodelist, or only those of the online nodes
// and the device.
void ProblemFinder::check_device_votes() {
    const uint32_t device = get_number(conf_, "quorum.device.votes");
    const uint32_t node_votes = sum_node_votes(nodes_);
    const uint32_t lowered_quorum = node_votes / 2 + 1;
    if (get_value(conf_, "quorum.device.model").empty() ||
        node_votes + device < 2 * lowered_quorum || device == 0)
        return;
    if (get_number(conf_, "quorum.expected_votes") >= node_votes + device) return;
    const bool is_already_lowered = facts_.votes && facts_.votes->expected < node_votes + device;
    add("device-votes", Severity::danger,
        fmt::format("expected_votes omits the quorum device's votes, so two partitions can both "
                    "get quorum{}",
                    is_already_lowered ? "" : " after a reload while a node is down"),
        fmt::format("Add \"expected_votes: {}\" to the quorum section on all nodes, and run "
                    "'corosync-cfgtool -R'",
                    node_votes + device));
}

// Reports settings that corosync rejects in combination with a quorum device. This checks the file,
// because a running corosync merely logs the conflict but then fails at its next start.
void ProblemFinder::check_device_conflicts() {
    if (!facts_.file_conf || get_value(*facts_.file_conf, "quorum.device.model") != "assent")
        return;
    const Section& file = *facts_.file_conf;
    const auto report = [this](const std::string& conflict, const std::string& change) {
        add_local("device-conflict", Severity::warning,
                  "corosync cannot restart on $NODES, because corosync.conf combines a quorum "
                  "device with " +
                      conflict,
                  change + ", and run 'corosync-cfgtool -R'");
    };
    if (get_number(file, "quorum.two_node"))
        report(
            "two_node",
            facts_.tools.has_crmsh
                ? "Add \"two_node: 0\" as the last line of the quorum section, where crmsh keeps it"
                : "Remove two_node from the quorum section");
    for (const std::string option : {"auto_tie_breaker", "last_man_standing", "allow_downscale"}) {
        if (get_number(file, "quorum." + option))
            report(option, "Remove " + option + " from the quorum section");
    }

    constexpr uint64_t kMinNodeVotes = 2;
    const uint32_t expected = get_number(file, "quorum.expected_votes");
    const uint32_t device = get_number(file, "quorum.device.votes");
    const bool has_device_votes = file.contains("quorum.device.votes");
    const bool is_too_low = device > 0 && expected < device + kMinNodeVotes;
    const std::vector<Node> nodes = parse_nodelist(section_of(file, "nodelist")).nodes;
    if (!has_device_votes && sum_node_votes(nodes) != nodes.size())
        report("quorum_votes other than 1, but does not set the device's votes",
               "Set votes and expected_votes as described in assent.conf(5)");
    else if (expected > 0 && (!has_device_votes || is_too_low))
        report(fmt::format("\"expected_votes: {}\", which does not match the device's votes",
                           expected),
               "Remove expected_votes and the device's votes from the quorum section");
}

// Reports hard-coded values for expected_votes and the device's votes. If every node has one vote,
// they are unnecessary, because corosync derives both from the nodelist at each reload.
void ProblemFinder::check_fixed_device_votes() {
    if (get_value(conf_, "quorum.device.model") != "assent" ||
        has_finding(findings_, "device-votes") || has_finding(findings_, "device-conflict"))
        return;
    const bool has_equal_votes =
        std::all_of(nodes_.begin(), nodes_.end(), [](const Node& node) { return node.votes == 1; });
    if (nodes_.empty() || !has_equal_votes || !conf_.contains("quorum.device.votes")) return;
    const uint32_t expected = get_number(conf_, "quorum.expected_votes");
    const uint32_t available = sum_node_votes(nodes_) + get_number(conf_, "quorum.device.votes");
    const char* const remedy =
        "Remove expected_votes and the device's votes from the quorum section on all nodes, and "
        "run 'corosync-cfgtool -R'";
    if (expected > available) {
        add("device-fixed-votes", Severity::warning,
            fmt::format("corosync may lose its quorum after one failure, because it expects {} "
                        "votes, but only {} exist",
                        expected, available),
            remedy);
    } else if (available == 2 * nodes_.size() - 1 &&
               (facts_.tools.has_pcs || facts_.tools.has_crmsh)) {
        // Removing the values is safe only if they equal the ones that corosync would calculate.
        add("device-fixed-votes", Severity::advice,
            "corosync.conf sets the quorum device's votes, which pcs and crmsh do not adjust when "
            "they add or remove a node",
            remedy);
    }
}

void ProblemFinder::check_device_with_pcs() {
    const Section& conf = facts_.file_conf ? *facts_.file_conf : conf_;
    if (!facts_.tools.has_pcs || get_value(conf, "quorum.device.model") != "assent") return;
    const auto report = [this](const std::string& problem, const char* remedy) {
        add_local("device-pcs", Severity::warning,
                  "'pcs cluster start' fails on $NODES, because it starts "
                  "corosync-qdevice.service, and " +
                      problem,
                  remedy);
    };
    switch (facts_.tools.qdevice_unit) {
        case QdeviceUnit::skipped: break;
        case QdeviceUnit::missing:
            report("that unit does not exist",
                   "Install the package corosync-qdevice on all nodes; its daemon does not run "
                   "when the device model is 'assent'");
            break;
        case QdeviceUnit::masked:
            report("that unit is masked", "Run 'systemctl unmask corosync-qdevice'");
            break;
        case QdeviceUnit::unprotected:
            report("that unit fails when the device model is 'assent'",
                   "Reinstall assent to restore corosync-qdevice.service.d/assent.conf");
            break;
    }
}

void ProblemFinder::check_silent_device() {
    if (!facts_.device_problem.empty() && !has_finding(findings_, "device-votes") &&
        !has_finding(findings_, "device-conflict") &&
        !has_finding(findings_, "store-without-quorum") && !has_tie_breaker_conflict()) {
        add_local("device-silent", Severity::warning, "The quorum device on $NODES has a problem",
                  "Read the logs of assentd and corosync there");
        findings_.back() = quote_message(findings_.back(), facts_.device_problem);
    }
    const std::string model = get_value(conf_, "quorum.device.model");
    if (model.empty() || model == "assent" || !facts_.votes || !facts_.votes->device_votes ||
        facts_.votes->is_device_voting)
        return;
    add_local(
        "device-silent", Severity::warning,
        "corosync's quorum device is not voting on $NODES, so the cluster tolerates fewer failures",
        has_tie_breaker_conflict() ? "See \"Replace qdevice or two_node\" in the runbook"
                                   : "Start corosync-qdevice there, and check the qnetd server "
                                     "with 'corosync-qdevice-tool -s'");
}

void ProblemFinder::check_expected_votes() {
    for (const char* dynamic_option :
         {"last_man_standing", "allow_downscale", "expected_votes_tracking"}) {
        if (get_number(conf_, std::string("quorum.") + dynamic_option)) return;
    }
    const uint32_t node_votes = sum_node_votes(nodes_);
    const std::string model = get_value(conf_, "quorum.device.model");
    if (facts_.votes && has_excessive_quorum(conf_, *facts_.votes) &&
        (model.empty() ? facts_.votes->highest_expected_votes == node_votes : model == "assent")) {
        return add("expected-votes", Severity::warning,
                   fmt::format("corosync requires {} votes, which is more than a majority, because "
                               "it has kept the quorum of an earlier nodelist",
                               facts_.votes->quorum),
                   fmt::format("While all nodes are up, run 'corosync-quorumtool -e {}'",
                               *count_configured_votes(conf_, *facts_.votes)));
    }
    if (nodes_.empty() || !model.empty()) return;
    uint32_t expected = facts_.votes ? facts_.votes->expected : node_votes;
    if (facts_.votes && expected == node_votes) expected = facts_.votes->highest_expected_votes;
    const uint32_t configured =
        facts_.file_conf ? get_number(*facts_.file_conf, "quorum.expected_votes") : 0;
    if (expected == node_votes && configured) expected = configured;
    if (expected == node_votes) return;
    const bool is_too_low = expected < node_votes;
    add("expected-votes", is_too_low ? Severity::danger : Severity::warning,
        fmt::format("corosync expects {} votes instead of the nodelist's {}, so {}", expected,
                    node_votes,
                    is_too_low ? "two partitions can both get quorum"
                               : "it tolerates fewer failures"),
        configured
            ? "Remove expected_votes from corosync.conf on all nodes, and run 'corosync-cfgtool -R'"
            : kCopyAndReload);
}

// Reports that a reload would cause a loss of quorum. A reload resets the expected votes to the
// value in the file, and last_man_standing lowers them only while the cluster has quorum.
void ProblemFinder::check_last_man_standing() {
    const uint32_t node_votes = sum_node_votes(nodes_);
    if (!get_number(conf_, "quorum.last_man_standing") || !facts_.votes ||
        facts_.votes->expected >= node_votes)
        return;
    if (facts_.votes->total > node_votes / 2) return;
    add("reload-loses-quorum", Severity::warning,
        fmt::format("A reload of corosync would end the quorum, because it undoes "
                    "last_man_standing's change from {} to {} expected votes",
                    node_votes, facts_.votes->expected),
        fmt::format("If you must reload, run 'corosync-quorumtool -e {}' immediately afterwards",
                    facts_.votes->expected));
}

void ProblemFinder::check_encryption() {
    if (is_encryption_enabled(section_of(conf_, "totem"))) return;
    const std::string transport = get_value(conf_, "totem.transport");
    const bool knet = transport.empty() || transport == "knet";
    add("no-crypto", Severity::danger,
        "corosync does not encrypt its traffic, so any host on its network can read and forge "
        "writes and assent's keys",
        fmt::format("Give all nodes one key from corosync-keygen, set {}crypto_cipher: aes256 and "
                    "crypto_hash: sha256, and restart corosync",
                    knet ? "" : "transport: knet, "));
}

void ProblemFinder::check_token_timeout() {
    const uint32_t token = get_number(conf_, "runtime.config.totem.token");
    const uint32_t detection_ms = token + get_number(conf_, "runtime.config.totem.consensus");
    if (detection_ms <= kMaxFailureDetectionMs) return;
    add("slow-token", Severity::advice,
        fmt::format(
            "corosync takes {:.1f} s to detect a dead host, which delays Pacemaker, but not assent",
            detection_ms / 1000.0),
        "On a local network, set \"token: 1000\" and \"token_coefficient: 0\" on all nodes, and "
        "run 'corosync-cfgtool -R'");
}

void ProblemFinder::check_qnetd_cluster_name() {
    const std::string name = get_value(conf_, "totem.cluster_name");
    if (get_value(conf_, "quorum.device.model") != "net" || !kCommonClusterNames.contains(name))
        return;
    add("qnetd-cluster-name", Severity::advice,
        fmt::format("Another cluster with the common name \"{}\" would take this cluster's vote at "
                    "the qnetd server",
                    name),
        "Set a unique totem.cluster_name");
}

// Reports a node that hosts at least half of the arbiters, because they fail together with it.
void ProblemFinder::check_arbiter_placement() {
    const DaemonConfig config = parse_config_or_defaults();
    for (const Node& node : nodes_) {
        std::vector<std::string> addresses;
        for (const auto& [link, configured] : node.configured) {
            addresses.push_back(configured);
            if (const auto used = address_in_use(node.id, link)) addresses.push_back(*used);
        }
        const std::vector<std::string> colocated =
            list_critical_arbiters(config.arbiters, addresses);
        if (colocated.empty()) continue;
        add("arbiter-on-node", Severity::warning,
            fmt::format(
                "The other nodes cannot continue without {}, because it also runs the arbiter {}",
                node.id ? names_.describe(node.id.value) : addresses.front(), join_list(colocated)),
            "Move the arbiter to a host outside this cluster; see \"Move or restore an arbiter\" "
            "in the runbook");
    }
}

}  // namespace assent::diagnosis
