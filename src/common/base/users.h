// Looks up Unix users and groups by name. A name that starts with '@' is that of a group, as in the
// settings. The functions are thread-safe.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

namespace assent {

// Returns the ID from /etc/passwd or /etc/group, or nullopt. Use it for the names that assent
// chooses itself, because it never waits for a directory service such as LDAP.
std::optional<id_t> find_local_id(const std::string& name);
// Like find_local_id(), but then asks the directory service, which can block for minutes. Returns
// nullopt if the name is unknown or the lookup fails.
std::optional<id_t> look_up_id(const std::string& name);

// Returns "user:NAME" for a user in /etc/passwd, and otherwise "uid:NUMBER".
std::string make_user_principal(uid_t uid);

}  // namespace assent
