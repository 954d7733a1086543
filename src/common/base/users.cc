#include "common/base/users.h"

#include <grp.h>
#include <pwd.h>

#include <cerrno>
#include <cstdio>
#include <memory>
#include <vector>

namespace assent {
namespace {

// Calls a function like getpwnam_r(). Retries with a larger buffer on ERANGE, because a group can
// have thousands of members. The strings of the result point into `buffer`.
template <typename Entry, typename Key>
std::optional<Entry> read_entry(int (*read)(Key, Entry*, char*, size_t, Entry**), Key key,
                                std::vector<char>& buffer) {
    constexpr size_t kMinBufferBytes = 16 << 10, kMaxBufferBytes = 16 << 20;
    Entry entry{};
    Entry* result = nullptr;
    if (buffer.empty()) buffer.resize(kMinBufferBytes);
    while (read(key, &entry, buffer.data(), buffer.size(), &result) == ERANGE &&
           buffer.size() < kMaxBufferBytes)
        buffer.resize(4 * buffer.size());
    return result ? std::optional(entry) : std::nullopt;
}

using AccountFile = std::unique_ptr<FILE, int (*)(FILE*)>;

AccountFile open_account_file(const char* path) { return {std::fopen(path, "re"), std::fclose}; }

}  // namespace

std::optional<id_t> find_local_id(const std::string& name) {
    const bool is_group = name.starts_with('@');
    const AccountFile file = open_account_file(is_group ? "/etc/group" : "/etc/passwd");
    if (!file) return {};
    std::vector<char> buffer;
    if (is_group) {
        while (const auto entry = read_entry(::fgetgrent_r, file.get(), buffer))
            if (name.substr(1) == entry->gr_name) return entry->gr_gid;
    } else {
        while (const auto entry = read_entry(::fgetpwent_r, file.get(), buffer))
            if (name == entry->pw_name) return entry->pw_uid;
    }
    return {};
}

std::optional<id_t> look_up_id(const std::string& name) {
    if (const auto id = find_local_id(name)) return id;
    std::vector<char> buffer;
    if (name.starts_with('@')) {
        const auto entry = read_entry(::getgrnam_r, name.c_str() + 1, buffer);
        return entry ? std::optional(entry->gr_gid) : std::nullopt;
    }
    const auto entry = read_entry(::getpwnam_r, name.c_str(), buffer);
    return entry ? std::optional(entry->pw_uid) : std::nullopt;
}

std::string make_user_principal(uid_t uid) {
    std::vector<char> buffer;
    if (const AccountFile file = open_account_file("/etc/passwd")) {
        while (const auto entry = read_entry(::fgetpwent_r, file.get(), buffer))
            if (entry->pw_uid == uid) return std::string("user:") + entry->pw_name;
    }
    return "uid:" + std::to_string(uid);
}

}  // namespace assent
