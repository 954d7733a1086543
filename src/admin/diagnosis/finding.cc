#include "admin/diagnosis/finding.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/settings/config.h"

namespace assent::diagnosis {
namespace {

constexpr size_t kMaxSentenceBytes = 600;

bool is_about_settings(const Finding& finding) {
    return finding.groups == std::vector<std::string>{kSettingsGroup};
}

// A cause that names no group is the same in all groups, although their measurements may differ.
// The settings need no finding of their own for a problem that another group has too.
bool differs_only_in_groups(const Finding& known, const Finding& added) {
    const bool is_shared = !added.groups.empty() &&
                           !std::ranges::contains(known.groups, added.groups.front()) &&
                           !added.cause.contains("$GROUPS");
    return known.nodes == added.nodes &&
           (known.cause == added.cause || is_shared || is_about_settings(added));
}

bool differs_only_in_nodes(const Finding& known, const Finding& added) {
    return known.groups == added.groups && known.cause == added.cause;
}

Findings merge_findings(const Findings& findings, bool (*is_same)(const Finding&, const Finding&)) {
    const auto add_missing = [](auto& items, const auto& added) {
        for (const auto& item : added)
            if (!std::ranges::contains(items, item)) items.push_back(item);
    };
    Findings merged;
    for (const Finding& finding : findings) {
        const auto known = std::ranges::find_if(merged, [&](const Finding& other) {
            return other.id == finding.id && is_same(other, finding);
        });
        if (known == merged.end()) {
            merged.push_back(finding);
            continue;
        }
        known->severity = std::min(known->severity, finding.severity);
        add_missing(known->nodes, finding.nodes);
        if (!is_about_settings(finding)) add_missing(known->groups, finding.groups);
    }
    return merged;
}

void finish_sentence(std::string& text, const Finding& finding, const status::Names& names) {
    const auto replace = [&text](std::string_view placeholder, const std::string& value) {
        for (size_t at = 0; (at = text.find(placeholder, at)) < kMaxSentenceBytes;
             at += value.size())
            text.replace(at, placeholder.size(), value);
    };
    replace("$NODES", describe_nodes(names, finding.nodes));
    replace("$GROUPS", describe_groups(finding.groups));
    if (!finding.groups.empty()) replace("$CTL", "assentctl -g " + finding.groups.front());
    if (text.size() > kMaxSentenceBytes) text.replace(kMaxSentenceBytes, text.npos, "...");
    std::ranges::replace_if(
        text, [](unsigned char c) { return c < ' ' || c == 127; }, ' ');
    if (!text.ends_with('.') && !text.ends_with('?')) text += '.';
}

}  // namespace

bool has_finding(const Findings& findings, std::string_view id, uint32_t node) {
    return std::ranges::any_of(findings, [&](const Finding& finding) {
        return finding.id == id && (!node || status::has_node(finding.nodes, node));
    });
}

Finding quote_message(Finding finding, const std::string& message) {
    const size_t end = message.find(". ");
    if (!message.empty()) finding.cause += ": " + message.substr(0, end);
    if (end != std::string::npos) finding.remedy = message.substr(end + 2);
    return finding;
}

Findings finish_findings(const Findings& findings, const status::Names& names) {
    Findings merged =
        merge_findings(merge_findings(findings, differs_only_in_groups), differs_only_in_nodes);
    for (Finding& finding : merged) {
        std::ranges::sort(finding.nodes);
        finish_sentence(finding.cause, finding, names);
        finish_sentence(finding.remedy, finding, names);
    }
    std::ranges::stable_sort(merged, {}, &Finding::severity);
    return merged;
}

pb::HostCheck::Finding encode_finding(const Finding& finding) {
    pb::HostCheck::Finding encoded;
    encoded.set_id(finding.id);
    encoded.set_severity(uint32_t(finding.severity));
    encoded.set_cause(finding.cause.substr(0, kMaxSentenceBytes + 1));
    encoded.set_remedy(finding.remedy.substr(0, kMaxSentenceBytes + 1));
    encoded.mutable_nodes()->Add(finding.nodes.begin(), finding.nodes.end());
    for (const std::string& group : finding.groups) encoded.add_groups(group);
    encoded.set_configuration(finding.configuration);
    encoded.set_is_local(finding.is_local);
    return encoded;
}

Finding decode_finding(const pb::HostCheck::Finding& encoded) {
    std::string id = encoded.id().substr(0, 64);
    std::ranges::replace_if(
        id, [](unsigned char c) { return !std::isalnum(c); }, '-');
    const bool is_known = encoded.severity() <= uint32_t(Severity::advice);
    return {.id = id,
            .severity = is_known ? Severity(encoded.severity()) : Severity::warning,
            .cause = encoded.cause(),
            .remedy = encoded.remedy(),
            .nodes = {encoded.nodes().begin(), encoded.nodes().end()},
            .groups = {encoded.groups().begin(), encoded.groups().end()},
            .configuration = encoded.configuration(),
            .is_local = encoded.is_local()};
}

std::string join_list(const std::vector<std::string>& items) {
    constexpr size_t kMaxListedItems = 5;
    std::string text;
    for (size_t i = 0; i < items.size() && i < kMaxListedItems; ++i)
        text += (i == 0 ? "" : i + 1 == items.size() ? " and " : ", ") + items[i];
    if (items.size() > kMaxListedItems)
        text += fmt::format(" and {} more", items.size() - kMaxListedItems);
    return text;
}

std::string describe_nodes(const status::Names& names, const status::Nodes& nodes) {
    std::vector<std::string> words;
    for (const uint32_t node : nodes)
        if (node) words.push_back(names.describe(node));
    return words.empty() ? "this host" : join_list(words);
}

std::string describe_groups(std::vector<std::string> groups) {
    std::erase(groups, kSettingsGroup);
    if (groups.empty()) return "the cluster's settings";
    return (groups.size() == 1 ? "group " : "groups ") + join_list(groups);
}

std::string name_assentctl(const std::string& group) {
    return group.empty() || group == "kv" ? "assentctl" : "assentctl -g " + group;
}

}  // namespace assent::diagnosis
