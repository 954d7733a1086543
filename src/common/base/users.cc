#include "common/base/users.h"

#include <grp.h>
#include <pwd.h>

#include <cerrno>
#include <cstdio>
#include <memory>
#include <vector>

namespace assent {
namespace {

// Calls getpwnam_r() or getgrnam_r(). Retries with a larger buffer on ERANGE, because a group can
// have thousands of members.
template <typename Entry, typename LookupFn>
std::optional<Entry> look_up_entry(const LookupFn& lookup, const std::string& name) {
    constexpr size_t kMaxBufferBytes = 16 << 20;
    for (std::vector<char> buffer(16'384); buffer.size() <= kMaxBufferBytes;
         buffer.resize(4 * buffer.size())) {
        Entry entry{};
        Entry* result = nullptr;
        const int error = lookup(name.c_str(), &entry, buffer.data(), buffer.size(), &result);
        if (error == ERANGE) continue;
        if (error != 0 || !result) break;
        // Only the numeric fields remain valid, because the strings point into `buffer`.
        return entry;
    }
    return {};
}

}  // namespace

std::optional<uid_t> uid_of(const std::string& user) {
    const auto entry = look_up_entry<passwd>(::getpwnam_r, user);
    return entry ? std::optional(entry->pw_uid) : std::nullopt;
}

std::optional<gid_t> gid_of(const std::string& name) {
    const auto entry = look_up_entry<group>(::getgrnam_r, name);
    return entry ? std::optional(entry->gr_gid) : std::nullopt;
}

std::string make_user_principal(uid_t uid) {
    const std::unique_ptr<FILE, int (*)(FILE*)> file(std::fopen("/etc/passwd", "re"), std::fclose);
    std::vector<char> buffer(16u << 10);
    passwd entry{};
    passwd* found = nullptr;
    while (file && ::fgetpwent_r(file.get(), &entry, buffer.data(), buffer.size(), &found) == 0) {
        if (entry.pw_uid == uid) return std::string("user:") + entry.pw_name;
    }
    return "uid:" + std::to_string(uid);
}

}  // namespace assent
