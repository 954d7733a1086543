// Looks up Unix users and groups by name. The functions are thread-safe. They can block for a long
// time, because a directory service such as LDAP may be slow or unreachable.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

namespace assent {

// These functions return nullopt if the name is unknown or the lookup fails.
std::optional<uid_t> uid_of(const std::string& user);
std::optional<gid_t> gid_of(const std::string& group);

// Returns "user:NAME" for a user in /etc/passwd, and otherwise "uid:NUMBER". This function does not
// use a directory service, so it does not block for long.
std::string make_user_principal(uid_t uid);

}  // namespace assent
