// Converts the settings in backups of version 0.10.0. No other code reads their syntax and keys.
#include <fmt/ranges.h>

#include <cstring>
#include <utility>

#include "admin/plans/host_files.h"
#include "admin/plans/inspection.h"
#include "common/net/key_file.h"
#include "common/settings/config.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"

namespace assent::admin {
namespace {

constexpr char kOldEtcdConfPath[] = "/etc/assent-etcd/assent-etcd.conf";

// Parses the syntax of Python's configparser, in which an indented line continues a value.
void add_old_etcd_settings(const std::string& text, Section& values) {
    std::string prefix, key;
    size_t key_indent = 0;
    const auto add_line = [&](const std::string& line) {
        const size_t equals = line.find('=');
        if (!key.ends_with(".parameters"))
            values[key] = trim_blanks(values[key] + " " + line);
        else if (equals != line.npos)
            values[fmt::format("{}.{}", key, trim_blanks(line.substr(0, equals)))] =
                trim_blanks(line.substr(equals + 1));
    };
    for (const std::string& raw_line : split_list(text, "\n")) {
        const std::string line(trim_blanks(raw_line));
        const size_t indent = raw_line.find_first_not_of(" \t"),
                     delimiter = line.find_first_of("=:");
        if (line.empty() || line[0] == '#' || line[0] == ';') continue;
        if (!key.empty() && indent > key_indent) {
            add_line(line);
        } else if (line[0] == '[') {
            key.clear();
            prefix = line.starts_with("[node ")
                         ? fmt::format("assent-etcd.fence.{}.", line.substr(6, line.find(']') - 6))
                         : "assent-etcd.";
        } else if (delimiter != line.npos) {
            key_indent = indent;
            key = prefix;
            for (const char c : trim_blanks(std::string_view(line).substr(0, delimiter)))
                key += char(std::tolower(uint8_t(c)));
            add_line(std::string(trim_blanks(line.substr(delimiter + 1))));
        }
    }
}

std::vector<net::TlsKey> parse_old_keys(const HostFiles& files, const std::string& path) {
    auto keys = net::parse_keys(find_contents(files, path));
    if (!keys) throw Failure(fmt::format("the backup's {}: {}", path, keys.error()), kExitConfig);
    // Version 0.10.0 accepted any identity, but a slash now marks a rotation.
    for (net::TlsKey& key : *keys)
        for (char& c : key.identity)
            if (!std::isgraph(uint8_t(c)) || std::strchr("{}#,/*", c)) c = '_';
    return *keys;
}

// Version 0.10.0 accepted repeated items in a list, and an empty value for an unused path.
void remove_redundancy(Section& values) {
    for (const auto& [key, value] : std::exchange(values, {})) {
        const settings::Setting* setting = settings::find_setting(key);
        if (setting && setting->is_list()) {
            std::vector<std::string> items;
            for (const std::string& item : split_list(value))
                if (!std::ranges::count(items, item)) items.push_back(item);
            values[key] = fmt::format("{}", fmt::join(items, ","));
        } else if (!value.empty()) {
            values[key] = value;
        }
    }
}

// Every key could write in a group without `read` and `write`. The existing keys keep that
// permission, except in the group of assent-etcd, where it bypassed etcd's own access rules.
void grant_old_permissions(const HostFiles& files, const pb::ClusterSettings& document,
                           bool uses_tls, Section& values) {
    std::vector<std::string> all, for_etcd;
    for (const pb::ClientKey& key : document.keys()) all.push_back("key:" + key.name());
    for (const auto& key :
         parse_old_keys(files, settings::Values(values).text("assent-etcd.other_daemons_key")))
        for_etcd.push_back("key:" + key.identity);
    if (!uses_tls) all = {"key:*"};
    for (const DaemonConfig config = parse_config(values);
         const GroupConfig& group : config.groups) {
        const auto& granted = group.user == kEtcdUser ? for_etcd : all;
        if (group.read.empty() && group.write.empty() && !granted.empty())
            values[group.name + ".write"] = fmt::format("{}", fmt::join(granted, ","));
    }
}

}  // namespace

HostFiles upgrade_host_files(HostFiles files) {
    if (files.empty() || std::ranges::count(files, kSettingsCopyPath, &HostFile::path))
        return files;
    Section values;
    for (const char* path : {kAssentConfPath, kCorosyncConfPath})
        if (values.empty())
            values = section_of(parse_corosync_conf(find_contents(files, path), path), "assent");
    const std::string key_file =
        values.try_emplace("client_keys", "/etc/assent/clients.keys").first->second;
    if (key_file == "off") values["client_tls"] = "off";
    for (const auto& [word, meaning] : {std::pair("yes", "on"), {"no", "off"}})
        if (values.contains("tls") && values["tls"] == word) values["tls"] = meaning;
    // The arbiters are not converted, because a new cluster starts without them.
    const std::vector<std::string> groups = settings::Values(values).list("groups");
    std::erase_if(values, [&groups](const auto& item) {
        const size_t dot = item.first.find('.');
        return !settings::find_setting(item.first) ||
               (dot != std::string::npos && !std::ranges::count(groups, item.first.substr(0, dot)));
    });
    add_old_etcd_settings(find_contents(files, kOldEtcdConfPath), values);
    remove_redundancy(values);
    pb::ClusterSettings document;
    for (const net::TlsKey& key : parse_old_keys(files, key_file))
        settings::add_key(document, key.identity, key.secret, 0);
    grant_old_permissions(files, document, key_file != "off", values);
    settings::set_values(document, settings::select_cluster_settings(values));
    document.set_version(1);
    const std::vector<std::string> needed = settings::list_files(values, settings::Type::key_file);
    std::erase_if(files, [&](const HostFile& file) {
        return file.path == kOldEtcdConfPath ||
               (file.path == key_file && !std::ranges::count(needed, key_file));
    });
    put_file(files, kAssentConfPath, 0644,
             format_assent_conf(settings::select_host_settings(values)));
    put_document(files, document);
    return files;
}

}  // namespace assent::admin
