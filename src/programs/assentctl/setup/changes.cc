#include "programs/assentctl/setup/changes.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <sstream>

#include "base/failure.h"
#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "corosync/settings.h"

namespace assent::ctl::setup {
namespace {

constexpr int kMaxSubjects = 4096;
constexpr int kMaxArbiters = 5;
constexpr int kMaxLinks = 8;
constexpr int kMaxListItems = 16;
constexpr size_t kMaxWordBytes = 400;

void validate_word(const std::string& word) {
    const auto is_allowed = [](unsigned char c) {
        return c > ' ' && c < 0x7f && c != '{' && c != '}' && c != '#';
    };
    if (word.empty() || word.size() > kMaxWordBytes || !std::ranges::all_of(word, is_allowed))
        throw Failure(fmt::format("invalid value \"{}\": expected 1 to {} printable characters "
                                  "without spaces, braces or '#'",
                                  word.substr(0, 64), kMaxWordBytes),
                      kExitConfig);
}

void validate_words(const google::protobuf::RepeatedPtrField<std::string>& words, int limit,
                    const char* what) {
    if (words.size() > limit)
        throw Failure(fmt::format("at most {} {} are allowed", limit, what), kExitConfig);
    for (const std::string& word : words) validate_word(word);
}

bool has_same_subject(const pb::SetupChange& a, const pb::SetupChange& b) {
    return a.subject_case() == b.subject_case() && a.group().name() == b.group().name() &&
           a.node().id() == b.node().id();
}

// The generation comes first, because the nodes that know of a removal have set the data aside.
auto rank_change(const pb::SetupChange& change) {
    return std::tuple(change.group().generation(), change.version(), change.SerializeAsString());
}

void put_group_section(Section& settings, const pb::GroupChange& group) {
    const std::string prefix = group.name() + ".";
    const uint32_t generation =
        std::max(group.generation(), group_generation(settings, group.name()));
    std::erase_if(settings, [&](const auto& item) { return item.first.starts_with(prefix); });
    for (const std::string& setting : group.settings()) {
        const size_t equals = setting.find('=');
        const std::string key = setting.substr(0, equals);
        if (equals == std::string::npos || key == "generation")
            throw Failure(fmt::format("invalid setting \"{}\": expected KEY=VALUE, such as "
                                      "application=attached",
                                      setting),
                          kExitConfig);
        settings[prefix + key] = setting.substr(equals + 1);
    }
    if (generation) settings[prefix + "generation"] = std::to_string(generation);
}

void put_arbiters(Section& settings, const pb::ArbitersChange& arbiters) {
    for (int i = 0; i < kMaxArbiters; ++i) {
        const std::string key = fmt::format("arbiter_{}", i + 1);
        settings.erase(key);
        if (i < arbiters.addresses_size()) settings[key] = arbiters.addresses(i);
    }
    // assentd treats settings without any of these keys as lost.
    settings.try_emplace("arbiter_1", "off");
}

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

// Returns the keys "ringX_addr" that a node has, in the order of their links.
std::vector<std::string> list_link_keys(const Section& node) {
    std::vector<std::string> keys;
    for (int link = 0; link < kMaxLinks; ++link)
        if (auto key = fmt::format("ring{}_addr", link); node.contains(key)) keys.push_back(key);
    return keys;
}

// Uses the links `link_keys` if their number matches, and otherwise numbers the links from 0.
std::string format_node(const pb::NodeChange& node, const std::vector<std::string>& link_keys) {
    std::string text =
        fmt::format("    node {{\n        nodeid: {}\n        name: {}\n", node.id(), node.name());
    const bool has_keys = std::ssize(link_keys) == node.addresses_size();
    for (int i = 0; i < node.addresses_size(); ++i)
        text += fmt::format("        {}: {}\n",
                            has_keys ? link_keys[size_t(i)] : fmt::format("ring{}_addr", i),
                            node.addresses(i));
    return text + "    }\n";
}

// Inserts a node in the order of the IDs, so that all hosts get the same file.
void put_node(std::string& conf, const pb::NodeChange& node) {
    const auto link_keys = list_link_keys(section_of(parse_corosync_conf(conf), "nodelist.node.0"));
    const std::string text = node.is_removed() ? "" : format_node(node, link_keys);
    const std::vector<pb::NodeChange> nodes = list_nodes(conf);
    std::optional<size_t> successor;
    for (size_t i = 0; i < nodes.size(); ++i) {
        const SectionSpan span = find_section(conf, "nodelist.node", i);
        if (nodes[i].id() > node.id() && !successor) successor = span.begin;
        if (nodes[i].id() != node.id()) continue;
        conf.replace(span.begin, span.end - span.begin, text);
        return;
    }
    conf.insert(successor.value_or(find_section(conf, "nodelist").closing_line), text);
}

void update_quorum_device(std::string& conf, const Section& settings) {
    const bool has_device = parse_corosync_conf(conf)["quorum.device.model"] == "assent";
    if (has_device == needs_quorum_device(conf, settings)) return;
    if (has_device) {
        const SectionSpan span = find_section(conf, "quorum.device");
        conf.erase(span.begin, span.end - span.begin);
    } else if (find_other_tie_breaker(conf).empty()) {
        conf.insert(find_section(conf, "quorum").closing_line,
                    fmt::format("    device {{\n"
                                "        model: assent\n"
                                "        timeout: {0}\n"
                                "        sync_timeout: {0}\n"
                                "    }}\n",
                                3 * parse_config(settings).master_timeout_ms));
    }
}

}  // namespace

void validate_change(const pb::SetupChange& change) {
    if (change.has_group()) {
        validate_word(change.group().name());
        validate_words(change.group().settings(), kMaxListItems, "settings");
        Section settings{{"groups", change.group().name()}};
        put_group_section(settings, change.group());
        if (parse_config(settings, "the group's settings").groups[0].name != change.group().name())
            throw Failure("the name of a group cannot contain a comma", kExitConfig);
    } else if (change.has_node()) {
        if (!change.node().is_removed()) validate_word(change.node().name());
        validate_words(change.node().addresses(), kMaxLinks, "addresses");
        if (!change.node().id() || change.node().addresses().empty())
            throw Failure("every node needs a nodeid and an address", kExitConfig);
    } else if (change.has_arbiters()) {
        validate_words(change.arbiters().addresses(), kMaxArbiters, "arbiters");
        Section settings;
        put_arbiters(settings, change.arbiters());
        parse_config(settings, "the list of arbiters");
    }
}

bool merge_change(Changes& known, const pb::SetupChange& change) {
    const auto previous = std::find_if(known.begin(), known.end(), [&](const auto& other) {
        return has_same_subject(other, change);
    });
    if (previous != known.end() && rank_change(*previous) >= rank_change(change)) return false;
    validate_change(change);
    if (previous == known.end() && known.size() >= kMaxSubjects)
        throw Failure(
            fmt::format("the cluster has used {} names of groups and nodes, which is the "
                        "maximum. Reuse the name of a removed group",
                        kMaxSubjects));
    (previous == known.end() ? *known.Add() : *previous) = change;
    return true;
}

Section apply_to_settings(Section settings, const Changes& changes) {
    const std::string quorum_group = parse_config(settings, kAssentConfPath).quorum_group;
    for (const pb::SetupChange& change : changes) {
        if (change.has_arbiters()) put_arbiters(settings, change.arbiters());
        if (!change.has_group()) continue;
        const pb::GroupChange& group = change.group();
        if (group.is_removed() && group.name() == quorum_group)
            throw Failure(fmt::format("cannot remove {}, because it is the quorum group, whose "
                                      "ledger holds the key for the arbiters. See quorum_group in "
                                      "assent.conf(5)",
                                      quorum_group),
                          kExitConfig);
        std::vector<std::string> names =
            split_list(settings.try_emplace("groups", quorum_group).first->second);
        std::erase(names, group.name());
        if (!group.is_removed()) names.push_back(group.name());
        // The first group is the default quorum group. The others are sorted, so that the order of
        // the changes does not matter.
        std::ranges::sort(names, {}, [&](const std::string& name) {
            return std::pair(name != quorum_group, name);
        });
        settings["groups"] = fmt::format("{}", fmt::join(names, ","));
        put_group_section(settings, group);
    }
    parse_config(parse_assent_conf(format_assent_conf(settings), kAssentConfPath), kAssentConfPath);
    return settings;
}

std::string format_settings(const Section& settings, const std::string& previous) {
    std::string comments;
    std::istringstream lines(previous);
    for (std::string line; std::getline(lines >> std::ws, line);)
        if (line.starts_with('#')) comments += line + "\n";
    if (comments.empty())
        comments =
            "# See assent.conf(5). Change groups and arbiters with assentctl. Make other\n"
            "# changes on every node, and run: systemctl reload assentd\n";
    return comments + format_assent_conf(settings);
}

std::vector<pb::NodeChange> list_nodes(const std::string& conf) {
    const Section keys = parse_corosync_conf(conf);
    std::vector<pb::NodeChange> nodes;
    for (;;) {
        Section section = section_of(keys, fmt::format("nodelist.node.{}", nodes.size()));
        if (section.empty()) return nodes;
        pb::NodeChange& node = nodes.emplace_back();
        node.set_id(uint32_t(std::strtoul(section["nodeid"].c_str(), nullptr, 10)));
        node.set_name(section["name"]);
        for (const std::string& key : list_link_keys(section)) node.add_addresses(section[key]);
        if (node.addresses().empty()) node.add_addresses(node.name());
    }
}

std::string describe_node(const pb::NodeChange& node) {
    return node.name().empty() ? node.addresses(0) : node.name();
}

bool is_example_conf(const std::string& conf) {
    const std::vector<pb::NodeChange> nodes = list_nodes(conf);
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

bool needs_quorum_device(const std::string& conf, const Section& settings) {
    const DaemonConfig config = parse_config(settings);
    const size_t nodes = list_nodes(conf).size();
    return !config.arbiters.empty() && nodes > 1 && (nodes % 2 == 0 || config.last_man_standing);
}

std::string create_corosync_conf(const std::string& cluster_name, const pb::NodeChange& node) {
    validate_word(cluster_name);
    pb::SetupChange change;
    *change.mutable_node() = node;
    validate_change(change);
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
}}
nodelist {{
{}}}
quorum {{
    provider: corosync_votequorum
}}
logging {{
    to_syslog: yes
}}
)",
                       kOwnershipLine, cluster_name, format_node(node, {}));
}

std::string apply_to_corosync_conf(const std::string& conf, const Changes& changes,
                                   const Section& settings) {
    std::string result = conf;
    bool affects_quorum = false;
    for (const pb::SetupChange& change : changes) {
        if (change.has_node()) put_node(result, change.node());
        affects_quorum |= change.has_node() || change.has_arbiters();
    }
    if (affects_quorum) update_quorum_device(result, settings);
    if (result == conf) return result;
    for (const auto& [key, value] : parse_corosync_conf(result)) {
        const bool fixes_votes = key == "quorum.expected_votes" || key == "quorum.device.votes" ||
                                 (key.ends_with(".quorum_votes") && value != "1");
        if (fixes_votes)
            throw Failure(
                fmt::format("cannot edit corosync.conf, because it sets {}, and assentctl "
                            "does not maintain votes. Remove that key on all nodes",
                            key),
                kExitConfig);
    }
    return result;
}

}  // namespace assent::ctl::setup
