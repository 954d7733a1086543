#include "admin/plans/nodelist.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/settings/document.h"
#include "corosync/device_timeouts.h"

namespace assent::admin {
namespace {

constexpr char kOwnershipLine[] = "# Managed by assentctl.";
constexpr int kMaxLinks = 8;

// The byte offsets of a section's first line, of its closing line, and of the line after that.
struct SectionSpan {
    size_t begin = 0;
    size_t closing_line = 0;
    size_t end = 0;
};

// Returns the sections with a path such as "nodelist.node", in the order of the file.
std::vector<SectionSpan> find_sections(const std::string& conf, const std::string& path) {
    std::vector<SectionSpan> found;
    std::vector<std::pair<std::string, size_t>> open;
    for (size_t begin = 0, end = 0; begin < conf.size(); begin = end) {
        end = std::min(conf.find('\n', begin), conf.size() - 1) + 1;
        std::string line = conf.substr(begin, end - begin);
        std::erase_if(line, [](char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; });
        if (line.starts_with('#')) continue;
        if (line.ends_with('{')) {
            const std::string name = line.substr(0, line.find_first_of(":{"));
            open.emplace_back(open.empty() ? name : open.back().first + "." + name, begin);
        } else if (line == "}" && !open.empty()) {
            if (open.back().first == path) found.push_back({open.back().second, begin, end});
            open.pop_back();
        }
    }
    return found;
}

SectionSpan find_section(const std::string& conf, const std::string& path, size_t position = 0) {
    const std::vector<SectionSpan> spans = find_sections(conf, path);
    if (position >= spans.size())
        throw Failure(fmt::format("corosync.conf lacks the section '{}'", path), kExitConfig);
    return spans[position];
}

// Replaces the line of `key` in a section by one with `value`, or deletes it if `value` is empty.
void set_key(std::string& conf, const std::string& path, size_t position, const std::string& key,
             const std::string& value) {
    const SectionSpan span = find_section(conf, path, position);
    std::string text;
    for (size_t begin = span.begin, end = 0; begin < span.closing_line; begin = end) {
        end = conf.find('\n', begin) + 1;
        const std::string line = conf.substr(begin, end - begin);
        if (trim_blanks(std::string_view(line).substr(0, line.find(':'))) != key) text += line;
    }
    if (!value.empty())
        text += fmt::format("{:{}}{}: {}\n", "", 4 + 4 * std::ranges::count(path, '.'), key, value);
    conf.replace(span.begin, span.closing_line - span.begin, text);
}

// Uses the numbers in `links` if there is one for each address, and otherwise counts from 0.
std::string format_node(const pb::NodeIntent& node, const std::vector<int>& links) {
    std::string text = fmt::format("    node {{\n        nodeid: {}\n", node.id());
    if (!node.name().empty()) text += fmt::format("        name: {}\n", node.name());
    for (int i = 0; i < node.addresses_size(); ++i)
        text += fmt::format("        ring{}_addr: {}\n",
                            std::ssize(links) == node.addresses_size() ? links[size_t(i)] : i,
                            node.addresses(i));
    return text + "    }\n";
}

// Inserts a node in the order of the IDs, so that all hosts get the same file. The section of a
// listed node is kept, because an operator may have changed its addresses.
void apply_intent(std::string& conf, const pb::NodeIntent& intent, bool is_self) {
    const Nodelist nodes = list_nodes(conf);
    const auto listed = std::ranges::find(nodes, intent.id(), &pb::NodeIntent::id);
    const auto successor =
        std::ranges::find_if(nodes, [&](const auto& node) { return node.id() > intent.id(); });
    const size_t position = size_t((listed == nodes.end() ? successor : listed) - nodes.begin());
    if (intent.state() == pb::NodeIntent::REMOVED && !is_self) {
        if (listed == nodes.end()) return;
        const SectionSpan span = find_section(conf, "nodelist.node", position);
        conf.erase(span.begin, span.end - span.begin);
        return;
    }
    if (listed == nodes.end())
        conf.insert(successor == nodes.end() ? find_section(conf, "nodelist").closing_line
                                             : find_section(conf, "nodelist.node", position).begin,
                    format_node(intent, list_links(conf)));
    const bool has_vote = listed == nodes.end() || listed->state() == pb::NodeIntent::ACTIVE;
    if (has_vote != (intent.state() == pb::NodeIntent::ACTIVE))
        set_key(conf, "nodelist.node", position, "quorum_votes", has_vote ? "0" : "");
}

size_t count_voters(const std::string& conf) {
    return size_t(
        std::ranges::count(list_nodes(conf), pb::NodeIntent::ACTIVE, &pb::NodeIntent::state));
}

// corosync derives the device's votes only if every node has one vote. While a node has none, the
// file states the values that corosync would derive without that node.
void set_device_votes(std::string& conf, bool should_state) {
    const size_t voters = count_voters(conf);
    if (voters == list_nodes(conf).size() || !has_quorum_device(conf)) return;
    set_key(conf, "quorum", 0, "expected_votes",
            should_state ? std::to_string(2 * voters - 1) : "");
    set_key(conf, "quorum.device", 0, "votes", should_state ? std::to_string(voters - 1) : "");
}

void update_quorum_device(std::string& conf, const DaemonConfig& config) {
    const bool has_device = has_quorum_device(conf);
    if (has_device == needs_quorum_device(conf, config)) return;
    if (has_device) {
        const SectionSpan span = find_section(conf, "quorum.device");
        conf.erase(span.begin, span.end - span.begin);
    } else if (find_other_tie_breaker(conf).empty()) {
        conf.insert(find_section(conf, "quorum").closing_line,
                    fmt::format("    device {{\n"
                                "        model: assent\n"
                                "        timeout: {}\n"
                                "        sync_timeout: {}\n"
                                "    }}\n",
                                kDeviceTimeoutMs, kDeviceSyncTimeoutMs));
    }
}

}  // namespace

std::vector<int> list_links(const std::string& conf) {
    const Section node = section_of(parse_corosync_conf(conf), "nodelist.node.0");
    std::vector<int> links;
    for (int link = 0; link < kMaxLinks; ++link)
        if (node.contains(fmt::format("ring{}_addr", link))) links.push_back(link);
    return links;
}

Nodelist list_nodes(const std::string& conf) {
    const Section keys = parse_corosync_conf(conf);
    Nodelist nodes;
    for (;;) {
        Section section = section_of(keys, fmt::format("nodelist.node.{}", nodes.size()));
        if (section.empty()) return nodes;
        pb::NodeIntent& node = nodes.emplace_back();
        node.set_id(uint32_t(std::strtoul(section["nodeid"].c_str(), nullptr, 10)));
        node.set_name(section["name"]);
        if (section["quorum_votes"] == "0") node.set_state(pb::NodeIntent::JOINING);
        for (int link = 0; link < kMaxLinks; ++link)
            if (auto key = fmt::format("ring{}_addr", link); section.contains(key))
                node.add_addresses(section[key]);
        if (node.addresses().empty()) node.add_addresses(node.name());
    }
}

std::string describe_node(const pb::NodeIntent& node) {
    return node.name().empty() ? node.addresses(0) : node.name();
}

std::string describe_node(const Nodelist& nodes, uint32_t id) {
    const pb::NodeIntent* node = find_node(nodes, std::to_string(id));
    return node ? describe_node(*node) : fmt::format("node {}", id);
}

const pb::NodeIntent* find_node(const Nodelist& nodes, const std::string& name) {
    // An ID has priority, because a name can be a number too.
    for (const pb::NodeIntent& node : nodes)
        if (std::to_string(node.id()) == name) return &node;
    for (const pb::NodeIntent& node : nodes)
        if (node.name() == name || node.addresses(0) == name) return &node;
    return nullptr;
}

void rename_node(std::string& conf, uint32_t id, const std::string& name) {
    const Nodelist nodes = list_nodes(conf);
    if (const auto node = std::ranges::find(nodes, id, &pb::NodeIntent::id); node != nodes.end())
        set_key(conf, "nodelist.node", size_t(node - nodes.begin()), "name", name);
}

bool is_example_conf(const std::string& conf) {
    const Nodelist nodes = list_nodes(conf);
    if (nodes.size() != 1) return parse_corosync_conf(conf).empty();
    const std::string& address = nodes[0].addresses(0);
    return address.starts_with("127.") || address == "::1" || address == "localhost";
}

bool is_owned_by_assent(const std::string& conf) { return conf.starts_with(kOwnershipLine); }

std::string find_other_tie_breaker(const std::string& conf) {
    Section quorum = section_of(parse_corosync_conf(conf), "quorum");
    for (const char* key : {"two_node", "auto_tie_breaker", "last_man_standing"})
        if (quorum[key] == "1") return fmt::format("{}: 1", key);
    const std::string& model = quorum["device.model"];
    return model.empty() || model == "assent" ? "" : "model: " + model;
}

bool has_quorum_device(const std::string& conf) {
    return parse_corosync_conf(conf)["quorum.device.model"] == "assent";
}

bool needs_quorum_device(const std::string& conf, const DaemonConfig& config) {
    const size_t voters = count_voters(conf);
    return !config.arbiters.empty() && voters > 1 && (voters % 2 == 0 || config.last_man_standing);
}

// "Corosync's timers" in doc/explanation/performance.md explains the values. assent-try and the
// cluster tests use the same ones.
std::string create_corosync_conf(const std::string& cluster_name, const pb::NodeIntent& node) {
    settings::validate_word(cluster_name);
    settings::validate_intent(node);
    std::string interfaces;
    for (int link = 0; link < node.addresses_size(); ++link)
        interfaces += fmt::format(R"(    interface {{
        linknumber: {}
        knet_ping_interval: 200
        knet_ping_timeout: 500
    }}
)",
                                  link);
    return fmt::format(R"({}
# The line above lets assentctl edit the nodelist and the quorum device. Delete that line on all
# nodes before you manage this file with another tool.
totem {{
    version: 2
    cluster_name: {}
    crypto_cipher: aes256
    crypto_hash: sha256
    token: 1000
    token_coefficient: 0
    seqno_unchanged_const: 5
{}}}
nodelist {{
{}}}
quorum {{
    provider: corosync_votequorum
}}
logging {{
    to_syslog: yes
}}
)",
                       kOwnershipLine, cluster_name, interfaces, format_node(node, {}));
}

std::string apply_intents(std::string conf, const pb::ClusterSettings& document, uint32_t self) {
    const std::string original = conf;
    set_device_votes(conf, false);
    const Section manual = parse_corosync_conf(conf);
    for (const pb::NodeIntent& intent : document.nodes())
        apply_intent(conf, intent, intent.id() == self);
    update_quorum_device(conf, parse_config(settings::get_values(document)));
    set_device_votes(conf, true);
    if (conf == original) return conf;
    for (const auto& [key, value] : manual) {
        if (key == "quorum.expected_votes" || key == "quorum.device.votes" ||
            (key.ends_with(".quorum_votes") && value != "0" && value != "1"))
            throw Failure(
                fmt::format("cannot edit corosync.conf, because it sets {}, and assent does "
                            "not maintain such votes. Remove that key on all nodes",
                            key),
                kExitConfig);
    }
    return conf;
}

}  // namespace assent::admin
