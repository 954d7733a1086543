// Checks corosync's quorum settings, its quorum device and its totem settings.
#include <fmt/format.h>

#include <algorithm>
#include <numeric>
#include <set>

#include "common/base/failure.h"
#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"
#include "common/settings/syntax.h"
#include "common/settings/config.h"
#include "common/settings/keys.h"
#include "admin/assentctl/check/problem_finder.h"
#include "admin/assentctl/check/section_values.h"
#include "admin/assentctl/check/split_findings.h"

namespace assent::ctl {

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
        "after a split, every partition has quorum, even a single node",
        fmt::format("quorum.two_node is 1, and there are {} nodes", nodes_.size()),
        "remove two_node from corosync.conf on all nodes, then run: corosync-cfgtool -R");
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
    // The settings have no application, and their master follows that of the quorum group.
    std::vector<status::Status> groups = facts_.groups;
    std::erase_if(groups,
                  [](const status::Status& group) { return group.group == kSettingsGroup; });
    for (Finding& finding : find_group_conflicts(setup, groups))
        findings_.push_back(std::move(finding));
    if (!facts_.running_conf || !facts_.file_conf || has_tie_breaker_conflict()) return;
    for (Finding& finding :
         find_quorum_conflicts(pending_setup(*facts_.file_conf), facts_.pacemaker)) {
        if (has_finding(finding.id)) continue;
        finding.cause = "once corosync has read the changed corosync.conf, " + finding.cause;
        findings_.push_back(std::move(finding));
    }
}

// Returns true if an earlier finding already recommends replacing corosync's tie-breaker.
bool ProblemFinder::has_tie_breaker_conflict() const {
    return has_finding("two-tie-breakers") || has_finding("quorum-without-store");
}

void ProblemFinder::check_quorum_provider() {
    if (!get_value(conf_, "quorum.provider").empty()) return;
    add("no-quorum-provider", Severity::danger,
        "after a split, every partition will act as if it were the whole cluster",
        "corosync.conf does not set a quorum provider",
        "add \"provider: corosync_votequorum\" to the quorum section on all nodes, and restart "
        "corosync on each");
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
        is_already_lowered ? "two partitions can both get quorum after a split, because a reload "
                             "while a node was down has lowered the quorum"
                           : "reloading corosync while a node is down will lower the quorum, so "
                             "two partitions can both get quorum",
        fmt::format("quorum.device.votes is set to {} and the nodes have {} votes, but "
                    "expected_votes is missing or too low",
                    device, node_votes),
        fmt::format("add \"expected_votes: {}\" to the quorum section on all nodes, then run: "
                    "corosync-cfgtool -R",
                    node_votes + device));
}

// Reports settings that corosync rejects in combination with a quorum device. This checks the file,
// because a running corosync merely logs the conflict but then fails at its next start.
void ProblemFinder::check_device_conflicts() {
    if (!facts_.file_conf || get_value(*facts_.file_conf, "quorum.device.model") != "assent")
        return;
    const Section& file = *facts_.file_conf;
    const auto report = [this](const std::string& conflict, const std::string& change) {
        add("device-conflict", Severity::outage, "corosync will fail to restart on this host",
            "corosync.conf combines a quorum device with " + conflict,
            change + " on all nodes, then run: corosync-cfgtool -R");
    };
    if (get_number(file, "quorum.two_node"))
        report("two_node",
               "add \"two_node: 0\" as the last line of the quorum section (crmsh overwrites only "
               "the first two_node line)");
    for (const std::string option : {"auto_tie_breaker", "last_man_standing", "allow_downscale"}) {
        if (get_number(file, "quorum." + option))
            report(option, "remove " + option + " from the quorum section");
    }

    constexpr uint64_t kMinNodeVotes = 2;
    const uint32_t expected = get_number(file, "quorum.expected_votes");
    const uint32_t device = get_number(file, "quorum.device.votes");
    const bool has_device_votes = file.contains("quorum.device.votes");
    const bool is_too_low = device > 0 && expected < device + kMinNodeVotes;
    const std::vector<Node> nodes = parse_nodelist(section_of(file, "nodelist")).nodes;
    if (!has_device_votes && sum_node_votes(nodes) != nodes.size())
        report("quorum_votes other than 1, but does not set the device's votes",
               "set votes and expected_votes as described in assent.conf(5)");
    else if (expected > 0 && (!has_device_votes || is_too_low))
        report(fmt::format("\"expected_votes: {}\", which does not match the device's votes",
                           expected),
               "remove expected_votes and the device's votes from the quorum section");
}

// Reports hard-coded values for expected_votes and the device's votes. If every node has one vote,
// they are unnecessary, because corosync derives both from the nodelist at each reload.
void ProblemFinder::check_fixed_device_votes() {
    if (get_value(conf_, "quorum.device.model") != "assent" || has_finding("device-votes") ||
        has_finding("device-conflict"))
        return;
    const bool has_equal_votes =
        std::all_of(nodes_.begin(), nodes_.end(), [](const Node& node) { return node.votes == 1; });
    if (nodes_.empty() || !has_equal_votes || !conf_.contains("quorum.device.votes")) return;
    const uint32_t expected = get_number(conf_, "quorum.expected_votes");
    const uint32_t available = sum_node_votes(nodes_) + get_number(conf_, "quorum.device.votes");
    const char* const remedy =
        "remove expected_votes and the device's votes from the quorum section on all nodes so that "
        "corosync calculates them. Then run: corosync-cfgtool -R";
    if (expected > available) {
        add("device-fixed-votes", Severity::outage,
            "the cluster may lose quorum if a single node fails",
            fmt::format("expected_votes is {}, but the nodes and the quorum device have {} votes",
                        expected, available),
            remedy);
    } else if (available == 2 * nodes_.size() - 1 &&
               (facts_.tools.has_pcs || facts_.tools.has_crmsh)) {
        // Removing the values is safe only if they equal the ones that corosync would calculate.
        add("device-fixed-votes", Severity::advice,
            "the quorum will be wrong after a node is added or removed",
            "corosync.conf sets the votes of the quorum device, which pcs and crmsh do not adjust",
            remedy);
    }
}

void ProblemFinder::check_device_with_pcs() {
    const Section& conf = facts_.file_conf ? *facts_.file_conf : conf_;
    if (!facts_.tools.has_pcs || get_value(conf, "quorum.device.model") != "assent") return;
    const auto report = [this](const std::string& problem, const char* remedy) {
        add("device-pcs", Severity::outage,
            "'pcs cluster start' will fail on this host before it starts Pacemaker",
            "pcs starts corosync-qdevice.service for every quorum device, and " + problem, remedy);
    };
    switch (facts_.tools.qdevice_unit) {
        case QdeviceUnit::skipped: break;
        case QdeviceUnit::missing:
            report("that unit does not exist",
                   "install the package corosync-qdevice on all nodes; its daemon does not run "
                   "when the device model is 'assent'");
            break;
        case QdeviceUnit::masked:
            report("that unit is masked", "run: systemctl unmask corosync-qdevice");
            break;
        case QdeviceUnit::unguarded:
            report("that unit fails when the device model is 'assent'",
                   "reinstall assent to restore corosync-qdevice.service.d/assent.conf, then run: "
                   "systemctl daemon-reload");
            break;
    }
}

// Reports a third-party quorum device that is not voting. assentd's own device is not checked here,
// because assentd reports its state.
void ProblemFinder::check_silent_device() {
    const std::string model = get_value(conf_, "quorum.device.model");
    if (model.empty() || model == "assent" || !facts_.votes || !facts_.votes->device_votes ||
        facts_.votes->is_device_voting)
        return;
    add("device-silent", Severity::outage,
        "the cluster tolerates fewer node failures than it should, because corosync's quorum "
        "device is not voting on this host",
        fmt::format("the nodes must reach a quorum of {} on their own, although that quorum "
                    "assumes {} votes from the device",
                    facts_.votes->quorum, facts_.votes->device_votes),
        has_tie_breaker_conflict()
            ? "replace the device with the configuration shown above, "
              "because the device and assent can choose different sides of a split"
            : "check 'corosync-qdevice-tool -s', then start whichever is "
              "down: corosync-qdevice on this host, or the qnetd server");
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
        return add("expected-votes", Severity::outage,
                   "corosync may lose its quorum after a single failure",
                   fmt::format("corosync requires {} votes, which is more than a majority, because "
                               "it has kept the quorum of an earlier nodelist",
                               facts_.votes->quorum),
                   fmt::format("while all nodes are up, run: corosync-quorumtool -e {}",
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
    add("expected-votes", is_too_low ? Severity::danger : Severity::outage,
        is_too_low ? "two partitions can both get quorum after a split"
                   : "the cluster tolerates fewer node failures than its size suggests",
        fmt::format(
            "corosync expects {} votes, but the nodes in the nodelist have {}. If corosync.conf "
            "differs between nodes, the expected votes will change with every reload",
            expected, node_votes),
        (configured
             ? "remove expected_votes from corosync.conf, because the nodelist determines it; "
             : "") +
            std::string(kCopyAndReload));
}

// Reports that a reload would cause a loss of quorum. A reload resets the expected votes to the
// value in the file, and last_man_standing lowers them only while the cluster has quorum.
void ProblemFinder::check_last_man_standing() {
    const uint32_t node_votes = sum_node_votes(nodes_);
    if (!get_number(conf_, "quorum.last_man_standing") || !facts_.votes ||
        facts_.votes->expected >= node_votes)
        return;
    if (facts_.votes->total > node_votes / 2) return;
    add("reload-loses-quorum", Severity::outage,
        "the remaining nodes will lose quorum at the next reload of corosync, until more nodes "
        "return",
        fmt::format("last_man_standing has lowered the expected votes from {} to {}, but a reload "
                    "will restore the original value",
                    node_votes, facts_.votes->expected),
        fmt::format("avoid corosync-cfgtool -R. If you must reload, run this immediately "
                    "afterwards: corosync-quorumtool -e {}",
                    facts_.votes->expected));
}

void ProblemFinder::check_encryption() {
    if (is_encryption_enabled(section_of(conf_, "totem"))) return;
    const std::string transport = get_value(conf_, "totem.transport");
    const bool knet = transport.empty() || transport == "knet";
    add("no-crypto", Severity::danger,
        "any host on the cluster network can read and forge corosync's traffic. This exposes the "
        "TLS keys of assent's connections. Even if the setting tls specifies a key file, it also "
        "exposes writes whenever a TCP connection is down",
        knet ? "totem.crypto_cipher is none"
             : "the transport " + escape_text(transport) + " does not encrypt",
        std::string("run corosync-keygen, copy /etc/corosync/authkey to all nodes, set ") +
            (knet ? "" : "transport: knet, ") +
            "crypto_cipher: aes256 and crypto_hash: sha256 in the 'totem' section, and restart "
            "corosync on all nodes");
}

void ProblemFinder::check_token_timeout() {
    const uint32_t token = get_number(conf_, "runtime.config.totem.token");
    const uint32_t detection_ms = token + get_number(conf_, "runtime.config.totem.consensus");
    if (detection_ms <= kMaxFailureDetectionMs) return;
    add("slow-token", Severity::advice,
        fmt::format("corosync takes {:.1f} s to detect a dead host", detection_ms / 1000.0),
        fmt::format(
            "corosync waits {} ms for its token and {} ms for consensus. assent does not wait "
            "for corosync, but Pacemaker and other users of quorum do",
            token, detection_ms - token),
        "if all nodes are on one local network, set \"token: 1000\" and \"token_coefficient: 0\" "
        "in the totem section on all nodes, then run: corosync-cfgtool -R");
}

void ProblemFinder::check_qnetd_cluster_name() {
    const std::string name = get_value(conf_, "totem.cluster_name");
    if (get_value(conf_, "quorum.device.model") != "net" || !kCommonClusterNames.contains(name))
        return;
    add("qnetd-cluster-name", Severity::advice,
        "another cluster with the same name on the same qnetd server would displace this cluster "
        "and take its vote",
        name.empty() ? "totem.cluster_name is not set"
                     : fmt::format("totem.cluster_name is \"{}\", which is a common name", name),
        "list the clusters on the qnetd host with 'corosync-qnetd-tool -l', and give each cluster "
        "a unique name");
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
        add("arbiter-on-node", Severity::outage,
            fmt::format("if node {} fails, at least half of the arbiters will fail with it, so the "
                        "other nodes will be unable to continue",
                        node.id ? std::to_string(node.id.value) : escape_text(addresses.front())),
            "these arbiters run on a node of the cluster that they serve: " + join_list(colocated),
            "move the arbiters to hosts outside this cluster with 'assentctl arbiter add "
            "--replace'");
    }
}

}  // namespace assent::ctl
