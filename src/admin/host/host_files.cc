#include "admin/host/host_files.h"

#include <fmt/format.h>
#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "common/base/failure.h"
#include "common/base/files.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"

namespace assent::admin {
namespace {

[[noreturn]] void fail_to_read_host_file(const std::string& path, const std::string& cause) {
    throw Failure(fmt::format("cannot read {}: {}", path, cause));
}

void add_directory_paths(const std::string& root, const std::string& directory,
                         std::set<std::string>& paths) {
    std::error_code error;
    std::error_code ignored;
    for (std::filesystem::recursive_directory_iterator entry(root + directory, error), end;
         !error && entry != end; entry.increment(error)) {
        const std::string path = entry->path().string().substr(root.size());
        if (path + "/" == kAgentDirectory || path.contains(kReplacedSuffix))
            entry.disable_recursion_pending();
        else if (entry->is_regular_file(ignored))
            paths.insert(path);
    }
    if (error && error != std::errc::no_such_file_or_directory)
        fail_to_read_host_file(directory, error.message());
}

// Returns the keys and certificates that the configuration files name.
std::vector<std::string> list_referenced_paths(const std::string& root) {
    const Section values = read_assent_conf(root + kAssentConfPath);
    std::vector<std::string> paths = settings::list_files(values, settings::Type::key_file);
    for (const std::string& path : settings::list_files(values, settings::Type::certificate_file))
        paths.push_back(path);
    Section corosync = parse_corosync_conf(read_conf_text(root + kCorosyncConfPath));
    if (corosync["totem.keyfile"].starts_with('/')) paths.push_back(corosync["totem.keyfile"]);
    return paths;
}

// Returns the owner and mode with which the file is equally protected in a public directory.
struct stat read_effective_permissions(const std::string& root, const std::string& path) {
    struct stat file {};
    if (::stat((root + path).c_str(), &file) != 0)
        fail_to_read_host_file(path, std::strerror(errno));
    for (auto parent = std::filesystem::path(path).parent_path();
         parent.has_relative_path() && (file.st_mode & S_IROTH); parent = parent.parent_path()) {
        struct stat directory {};
        if (::stat((root + parent.string()).c_str(), &directory) != 0)
            fail_to_read_host_file(parent, std::strerror(errno));
        if (directory.st_mode & S_IXOTH) continue;
        if (file.st_uid == 0) file.st_uid = directory.st_uid;
        file.st_gid = directory.st_gid;
        file.st_mode &= directory.st_mode & S_IXGRP ? 0750 : 0700;
    }
    return file;
}

// Sets the mode and the names. An ID without a name becomes root, which grants no further access.
void set_host_file_permissions(HostFile& file, const struct stat& status) {
    std::vector<char> buffer(256u << 10);
    passwd user{};
    passwd* found_user = nullptr;
    ::getpwuid_r(status.st_uid, &user, buffer.data(), buffer.size(), &found_user);
    if (found_user) file.owner = user.pw_name;
    ::group unix_group{};
    ::group* found_group = nullptr;
    ::getgrgid_r(status.st_gid, &unix_group, buffer.data(), buffer.size(), &found_group);
    if (found_group) file.group = unix_group.gr_name;
    file.mode = status.st_mode & 0777;
}

pb::ClusterSettings unseal_document(const HostFiles& files, uint32_t min_format) {
    pb::SettingsFile copy;
    const std::string contents = find_contents(files, kSettingsCopyPath);
    if (!contents.empty() && !settings::unseal_message(contents, copy, min_format))
        throw Failure("the settings are damaged, or require another version of assent",
                      kExitConfig);
    return copy.settings();
}

// Removes the invalid settings from `values`, and adds a notice for each. Returns their number.
size_t drop_invalid_settings(Section& values, std::set<std::string>& notices) {
    return std::erase_if(values, [&notices](const auto& item) {
        const Result<void> valid = settings::validate_setting(item.first, item.second);
        if (!valid)
            notices.insert("Ignoring a setting of the backup that this version does not accept: " +
                           valid.error());
        return !valid;
    });
}

}  // namespace

HostFiles collect_host_files(const pb::ClusterSettings& document, const std::string& root) {
    std::set<std::string> paths{kCorosyncConfPath, kAuthkeyPath, "/etc/default/assent-exporter",
                                "/etc/default/assent-gateway"};
    add_directory_paths(root, "/etc/assent/", paths);
    paths.erase(settings::kRemovalNoticePath);
    add_directory_paths(root, kEtcdDirectory, paths);
    for (const std::string& path : list_referenced_paths(root)) {
        if (::access((root + path).c_str(), F_OK) != 0)
            fail_to_read_host_file(path + ", which the settings name", std::strerror(errno));
        paths.insert(std::filesystem::path(path).lexically_normal());
    }
    HostFiles files;
    size_t total_bytes = document.ByteSizeLong();
    for (const std::string& path : paths) {
        auto read = read_file(root + path, kMaxHostFilesBytes);
        if (!read) throw Failure(read.error());
        std::optional<std::string>& contents = *read;
        if (!contents) continue;
        total_bytes += path.size() + contents->size();
        if (total_bytes > kMaxHostFilesBytes)
            throw Failure(
                "the files in /etc/assent and /etc/assent-etcd exceed 8 MiB. Move the "
                "files that are neither settings nor keys to another directory");
        files.push_back({.path = path, .contents = std::move(*contents)});
        set_host_file_permissions(files.back(), read_effective_permissions(root, path));
    }
    put_document(files, document);
    return files;
}

std::string read_node_secret() {
    Section keys = parse_corosync_conf(read_conf_text(kCorosyncConfPath));
    return read_conf_text(keys.try_emplace("totem.keyfile", kAuthkeyPath).first->second);
}

std::string find_contents(const HostFiles& files, const std::string& path) {
    const auto file = std::ranges::find(files, path, &HostFile::path);
    return file == files.end() ? "" : file->contents;
}

void put_file(HostFiles& files, const std::string& path, uint32_t mode,
              const std::string& contents) {
    const auto file = std::ranges::find(files, path, &HostFile::path);
    if (file == files.end())
        files.push_back({.path = path, .mode = mode, .contents = contents});
    else
        file->contents = contents;
}

void put_document(HostFiles& files, const pb::ClusterSettings& document) {
    pb::SettingsFile copy;
    *copy.mutable_settings() = document;
    std::erase_if(files, [](const HostFile& file) { return file.path == kSettingsCopyPath; });
    files.push_back({kSettingsCopyPath, 0600, "assent", "root", settings::seal_message(copy)});
}

pb::ClusterSettings get_document(const HostFiles& files) {
    return unseal_document(files, settings::kSealFormat);
}

SavedSettings adapt_saved_settings(HostFiles files) {
    SavedSettings saved{std::move(files), {}};
    if (saved.files.empty()) return saved;
    pb::ClusterSettings document = unseal_document(saved.files, settings::kMinBackupSealFormat);
    Section values;
    for (const pb::SettingValue& item : document.values()) values[item.key()] = item.value();
    drop_invalid_settings(values, saved.notices);
    settings::set_values(document, values);
    put_document(saved.files, document);
    values = parse_assent_conf(find_contents(saved.files, kAssentConfPath), kAssentConfPath);
    if (drop_invalid_settings(values, saved.notices))
        put_file(saved.files, kAssentConfPath, 0644, format_assent_conf(values));
    return saved;
}

}  // namespace assent::admin
