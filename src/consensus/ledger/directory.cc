#include "consensus/ledger/directory.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

namespace assent::ledger {

Result<void> make_durable_directory(Env& env, const std::string& path, mode_t mode) {
    const bool created = ::mkdir(path.c_str(), mode) == 0;
    // Override the umask, because members of the 'assent' group must be able to reach the socket.
    if (created ? ::chmod(path.c_str(), mode) != 0 : errno != EEXIST)
        return Error{fmt::format("cannot create the directory {}: {}", path, std::strerror(errno))};
    const std::string parent = path + "/..";
    // An unreadable parent cannot be synced. That is acceptable, because the directory must then
    // have been created by an administrator.
    if (!created && ::access(parent.c_str(), R_OK) != 0) return {};
    struct stat directory_info {};
    struct stat parent_info {};
    const bool is_mount = ::stat(path.c_str(), &directory_info) == 0 &&
                          ::stat(parent.c_str(), &parent_info) == 0 &&
                          directory_info.st_dev != parent_info.st_dev;
    // A mount point was not created by this program, so its directory entry needs no sync.
    return is_mount ? Result<void>() : env.sync_dir(parent);
}

Result<void> replace_file_durably(Env& env, const std::string& path, std::string_view contents) {
    const std::string temporary_path = path + ".new";
    auto file = env.open(temporary_path, Env::Access::create);
    if (!file) return Error{file.error()};
    if (Result<void> result = (*file)->write_at(0, contents); !result) return result;
    if (Result<void> result = (*file)->sync(); !result) return result;
    if (Result<void> result = env.rename(temporary_path, path); !result) return result;
    return env.sync_dir(path.substr(0, path.rfind('/')));
}

Result<void> remove_file_durably(Env& env, const std::string& path) {
    const size_t slash = path.rfind('/');
    const std::string directory = path.substr(0, slash);
    const auto names = env.list(directory);
    if (!names) return Error{names.error()};
    if (std::ranges::count(*names, path.substr(slash + 1)) == 0) return {};
    if (Result<void> result = env.unlink(path); !result) return result;
    return env.sync_dir(directory);
}

}  // namespace assent::ledger
