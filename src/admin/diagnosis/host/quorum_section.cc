#include "admin/diagnosis/host/quorum_section.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/diagnosis/host/problem_finder.h"
#include "corosync/device_timeouts.h"
#include "corosync/section_values.h"

namespace assent::diagnosis {
namespace {

// Returns the votes that the arbiters have together, or would have (rule R12).
uint32_t count_arbiter_votes(uint32_t node_votes, const QuorumNeeds& needs) {
    if (needs.has_arbiters && needs.has_last_man) return node_votes - 1;
    return node_votes % 2 == 0 ? 1 : 0;
}

// corosync derives the device's votes only in this case, and gives it one vote fewer than the nodes.
bool has_equal_votes(const std::vector<Node>& nodes) {
    return std::ranges::all_of(nodes, [](const Node& node) { return node.votes == 1; });
}

// Unless expected_votes includes the stated votes of a device, corosync forgets them at a reload.
std::optional<Deviation> check_votes(const Section& keys, const std::vector<Node>& nodes) {
    const uint32_t node_votes = sum_node_votes(nodes);
    const uint32_t device_votes = get_number(keys, "quorum.device.votes");
    const uint32_t configured = get_number(keys, "quorum.expected_votes");
    const uint32_t expected = configured ? configured : node_votes;
    const uint32_t total = node_votes + device_votes;
    if (expected / 2 != total / 2 || device_votes >= node_votes)
        return Deviation{fmt::format("corosync expects {} of {} votes, of which a device has {}",
                                     expected, total, device_votes),
                         expected < total ? Severity::danger : Severity::warning};
    if (!get_value(keys, "quorum.device.model").empty() && !device_votes &&
        (configured || !has_equal_votes(nodes)))
        return Deviation{"it lacks the votes of the device"};
    return std::nullopt;
}

std::optional<Deviation> check_assent_device(const Section& keys, uint32_t node_votes,
                                             const QuorumNeeds& needs) {
    // An operator may choose a shorter timeout than ours, provided that an upgrade fits into it.
    constexpr uint32_t kMinTimeoutMs = 60'000;
    if (get_number(keys, "quorum.wait_for_all")) return Deviation{"it sets wait_for_all"};
    // A group without arbiters needs corosync's quorum, which in turn needs that group's master.
    if (!needs.has_arbiters && node_votes > 2) return Deviation{"assent's device needs an arbiter"};
    if (find_number(keys, "quorum.device.votes").value_or(node_votes) <
        count_arbiter_votes(node_votes, needs))
        return Deviation{"the device has fewer votes than the arbiters"};
    if (get_number(keys, "quorum.device.timeout") < kMinTimeoutMs)
        return Deviation{
            fmt::format("a device timeout below {} ms is too short for an upgrade", kMinTimeoutMs)};
    if (!fits_sync_timeout(needs.master_timeout_ms, get_number(keys, "quorum.device.sync_timeout")))
        return Deviation{"the device needs a sync_timeout above twice master_timeout_ms"};
    return std::nullopt;
}

}  // namespace

std::optional<Deviation> find_deviation(const Section& keys, const QuorumNeeds& needs) {
    if (get_value(keys, "quorum.provider") != "corosync_votequorum")
        return Deviation{"only the provider corosync_votequorum denies quorum to a minority",
                         Severity::danger};
    const std::vector<Node> nodes = list_all_nodes(keys);
    const uint32_t node_votes = sum_node_votes(nodes);
    if (nodes.size() < 2 || node_votes < 2) return std::nullopt;
    if (get_number(keys, "quorum.two_node") && nodes.size() > 2)
        return Deviation{"two_node gives every partition quorum", Severity::danger};
    for (const std::string option : {"two_node", "auto_tie_breaker", "last_man_standing",
                                     "allow_downscale", "expected_votes_tracking"}) {
        if (get_number(keys, "quorum." + option))
            return Deviation{option + " can give quorum to a side that cannot write"};
    }
    const std::string model = get_value(keys, "quorum.device.model");
    if (!model.empty() && model != "assent" && needs.has_arbiters)
        return Deviation{"corosync-qdevice and the arbiters can choose different sides"};
    if (const auto deviation = check_votes(keys, nodes)) return deviation;
    if (model == "assent") return check_assent_device(keys, node_votes, needs);
    const uint32_t arbiter_votes = needs.has_arbiters ? count_arbiter_votes(node_votes, needs) : 0;
    if (arbiter_votes > 1)
        return Deviation{
            "the arbiters can choose a side that has no quorum, although the other has"};
    if (arbiter_votes && needs.has_resources)
        return Deviation{"the side that the arbiters choose has no quorum for Pacemaker",
                         Severity::advice};
    return std::nullopt;
}

std::string make_quorum_section(const Section& keys, const QuorumNeeds& needs) {
    const std::vector<Node> nodes = list_all_nodes(keys);
    const uint32_t node_votes = sum_node_votes(nodes);
    const uint32_t arbiter_votes = node_votes < 2 ? 0 : count_arbiter_votes(node_votes, needs);
    // A working device keeps its votes, because a reload that changes them can interrupt the quorum.
    const bool has_device = get_value(keys, "quorum.device.model") == "assent";
    const bool keeps_votes =
        has_device && needs.has_arbiters && !check_votes(keys, nodes) &&
        find_number(keys, "quorum.device.votes").value_or(node_votes) >= arbiter_votes;
    const bool needs_device = keeps_votes || arbiter_votes > 0;
    // 0 lets corosync derive the votes, which assentctl, pcs and crmsh then need not maintain.
    uint32_t device_votes = has_equal_votes(nodes) ? 0 : arbiter_votes;
    if (keeps_votes) device_votes = get_number(keys, "quorum.device.votes");

    std::string text = "quorum {\n    provider: corosync_votequorum\n";
    // SBD notices this value in a reload, but not the removal of the line.
    if (keys.contains("quorum.two_node") || (needs.has_crmsh && needs_device))
        text += "    two_node: 0\n";
    if (!needs_device) return text + "}\n";
    // crmsh overwrites the first of these lines with 1, and corosync uses the last. See pcs.md.
    if (needs.has_crmsh) text += "    two_node: 0\n";
    if (device_votes) text += fmt::format("    expected_votes: {}\n", node_votes + device_votes);
    text += "    device {\n        model: assent\n";
    if (device_votes) text += fmt::format("        votes: {}\n", device_votes);
    // A longer sync_timeout is never suggested, because SBD may not tolerate it.
    const int64_t sync_timeout_ms =
        std::max<int64_t>(kDeviceSyncTimeoutMs,
                          has_device ? get_number(keys, "quorum.device.sync_timeout") : 0);
    text += fmt::format("        timeout: {}\n        sync_timeout: {}\n    }}\n}}\n",
                        kDeviceTimeoutMs, sync_timeout_ms);
    if (!fits_sync_timeout(needs.master_timeout_ms, sync_timeout_ms))
        text += "# First run: assentctl config set --unset master_timeout_ms\n";
    if (!needs.has_arbiters) text += "# Then run: assentctl arbiter add HOST TOKEN\n";
    return text;
}

}  // namespace assent::diagnosis
