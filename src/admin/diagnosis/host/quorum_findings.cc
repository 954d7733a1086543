// Checks corosync's quorum settings, its quorum device and its totem settings.
#include <fmt/format.h>

#include "admin/diagnosis/host/problem_finder.h"
#include "admin/diagnosis/host/quorum_section.h"
#include "common/settings/config.h"
#include "common/settings/syntax.h"
#include "corosync/section_values.h"

namespace assent::diagnosis {

// The file comes first, because the operator corrects it, and because it applies at the next start.
void ProblemFinder::check_quorum_section() {
    const DaemonConfig config = parse_config_or_defaults();
    // An arbiter that was removed from the settings still counts until the group has dropped it.
    const bool uses_arbiters = !facts_.groups.empty() && !facts_.groups.front().arbiters.empty();
    const QuorumNeeds needs{.has_arbiters = !config.arbiters.empty() || uses_arbiters,
                            .has_last_man = config.last_man_standing,
                            .master_timeout_ms = config.master_timeout_ms,
                            .has_resources = facts_.pacemaker.has_resources,
                            .has_crmsh = facts_.tools.has_crmsh};
    const Section& file = facts_.file_conf ? *facts_.file_conf : conf_;
    std::optional<Deviation> deviation = find_deviation(file, needs);
    if (!deviation) deviation = find_deviation(conf_, needs);
    // A reload changes the keys in cmap, but corosync reads some options only at its start.
    const bool has_old_option = get_number(conf_, "runtime.votequorum.atb_type") ||
                                find_number(conf_, "runtime.votequorum.qdevice_can_operate") == 0u;
    if (!deviation && has_old_option)
        deviation = Deviation{"an option of an earlier section is still in effect"};
    bool needs_restart = has_old_option || get_value(conf_, "quorum.provider").empty();
    for (const std::string option :
         {"last_man_standing", "wait_for_all", "allow_downscale", "expected_votes_tracking"})
        needs_restart |= get_number(conf_, "quorum." + option) != 0;
    if (deviation) {
        add("quorum-unsupported", deviation->severity,
            "The quorum section of corosync.conf is not supported, because " + deviation->reason,
            fmt::format("While all nodes are up, put the section that 'assentctl check' prints "
                        "into their corosync.conf, and {}",
                        needs_restart ? "restart corosync" : "run 'corosync-cfgtool -R'"));
        findings_.back().configuration = make_quorum_section(file, needs);
    }
    if (facts_.pacemaker.fences_without_quorum && nodes_.size() > 1)
        add("fencing-ignores-quorum", Severity::warning,
            "Pacemaker's no-quorum-policy is ignore, so the side of a split that cannot write can "
            "fence the other side",
            "Run 'crm_attribute --name no-quorum-policy --update stop'");
}

void ProblemFinder::check_device_with_pcs() {
    const Section& conf = facts_.file_conf ? *facts_.file_conf : conf_;
    if (!facts_.tools.has_pcs || get_value(conf, "quorum.device.model") != "assent") return;
    const auto report = [this](const std::string& problem, const char* remedy) {
        add_local("unit-disabled", Severity::warning,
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
    if (has_finding(findings_, "quorum-unsupported")) return;
    if (!facts_.device_problem.empty() && nodes_.size() > 1) {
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
        "Start corosync-qdevice there, and check the qnetd server with 'corosync-qdevice-tool -s'");
}

// corosync's counts can differ from those of a supported section, because of an earlier nodelist,
// the file of another node, or corosync-quorumtool.
void ProblemFinder::check_expected_votes() {
    if (!facts_.votes || has_finding(findings_, "quorum-unsupported")) return;
    const std::optional<uint32_t> total = count_configured_votes(conf_, *facts_.votes);
    if (!total || facts_.votes->quorum == *total / 2 + 1 || *total < 2) return;
    const bool is_too_low = facts_.votes->quorum < *total / 2 + 1;
    add("expected-votes", is_too_low ? Severity::danger : Severity::warning,
        fmt::format("corosync requires {} of {} votes, so {}", facts_.votes->quorum, *total,
                    is_too_low ? "two partitions can both get quorum"
                               : "it tolerates fewer failures"),
        fmt::format("While all nodes are up, run 'corosync-quorumtool -e {}'", *total));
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
