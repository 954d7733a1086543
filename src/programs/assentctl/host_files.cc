#include "programs/assentctl/host_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <set>
#include <sstream>

#include "base/failure.h"
#include "base/fd.h"
#include "corosync/conf_file.h"
#include "corosync/settings.h"

namespace assent::ctl {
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
        if (path + "/" == kAgentDirectory || path.find(kReplacedSuffix) != std::string::npos)
            entry.disable_recursion_pending();
        else if (entry->is_regular_file(ignored))
            paths.insert(path);
    }
    if (error && error != std::errc::no_such_file_or_directory)
        fail_to_read_host_file(directory, error.message());
}

// Adds the keys and certificates that the configuration files name.
void add_referenced_paths(const std::string& root, std::set<std::string>& paths) {
    const auto add = [&paths](const std::string& value) {
        if (value.starts_with('/')) paths.insert(std::filesystem::path(value).lexically_normal());
    };
    for (const char* conf : {kCorosyncConfPath, kAssentConfPath}) {
        Section keys = parse_corosync_conf(read_optional_file(root + conf).value_or(""), conf);
        for (const char* key : {"totem.keyfile", "assent.tls", "assent.client_keys"})
            add(keys[key]);
    }
    const std::set<std::string> path_keys{"users", "tls_certificate", "tls_key", "tls_client_ca",
                                          "other_daemons_key"};
    std::istringstream lines(read_optional_file(root + kEtcdConfPath).value_or(""));
    for (std::string line; std::getline(lines, line);) {
        const size_t separator = line.find_first_of("=:");
        const size_t start = line.find('/', separator);
        const std::vector<std::string> key = split_list(line.substr(0, separator));
        if (start != std::string::npos && key.size() == 1 && path_keys.contains(key[0]))
            add(line.substr(start, line.find_last_not_of(" \t\r") + 1 - start));
    }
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

}  // namespace

std::optional<std::string> read_optional_file(const std::string& path) {
    const Fd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    if (!file && errno == ENOENT) return std::nullopt;
    struct stat status {};
    if (!file || ::fstat(file.get(), &status) != 0)
        fail_to_read_host_file(path, std::strerror(errno));
    if (!S_ISREG(status.st_mode)) fail_to_read_host_file(path, "it is not a regular file");
    std::string contents;
    while (contents.size() <= kMaxHostFilesBytes) {
        char buffer[16384];
        const ssize_t size = ::read(file.get(), buffer, sizeof buffer);
        if (size == 0) return contents;
        if (size < 0 && errno != EINTR) fail_to_read_host_file(path, std::strerror(errno));
        if (size > 0) contents.append(buffer, size_t(size));
    }
    fail_to_read_host_file(path, "it is larger than 8 MiB");
}

std::vector<HostFile> collect_host_files(const std::string& root) {
    std::set<std::string> paths{kCorosyncConfPath, kAuthkeyPath};
    add_directory_paths(root, "/etc/assent/", paths);
    add_directory_paths(root, kEtcdDirectory, paths);
    add_referenced_paths(root, paths);
    std::vector<HostFile> files;
    size_t total_bytes = 0;
    for (const std::string& path : paths) {
        std::optional<std::string> contents = read_optional_file(root + path);
        if (!contents) continue;
        total_bytes += path.size() + contents->size();
        if (total_bytes > kMaxHostFilesBytes)
            throw Failure(
                "the files in /etc/assent and /etc/assent-etcd exceed 8 MiB. Move the "
                "files that are neither settings nor keys to another directory");
        files.push_back({.path = path, .contents = std::move(*contents)});
        set_host_file_permissions(files.back(), read_effective_permissions(root, path));
    }
    return files;
}

}  // namespace assent::ctl
