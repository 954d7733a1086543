// The users and roles of etcd's Auth API, with the rules of etcd 3.5.30.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "etcd/store/record.h"
#include "etcd/store/status.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

enum class Access { read, write };

// A table is immutable, so any thread may read it. A change creates a new table.
class AuthTable {
  public:
    // The maximum encoded size of the state.
    static constexpr size_t kMaxBytes = 4 << 20;

    explicit AuthTable(pb::AuthState state = {});

    const pb::AuthState& state() const { return state_; }
    bool is_enabled() const { return state_.is_enabled(); }
    uint64_t digest() const { return digest_; }
    size_t size_bytes() const { return size_bytes_; }
    // These methods return null if the name is unknown.
    const pb::AuthUser* find_user(std::string_view name) const;
    const pb::AuthRole* find_role(std::string_view name) const;

    // The following checks always succeed while authentication is disabled.

    // Fails unless the caller is an existing user whose token is still valid.
    Status check_user(const pb::Caller& caller) const;
    // Fails unless the caller has the role "root".
    Status check_root(const pb::Caller& caller) const;
    // Fails unless the permissions of the caller's roles together cover the whole range.
    Status check_range(const pb::Caller& caller, KeyRange range, Access access) const;
    // Returns the end of a permitted range that contains `key`, or nothing if the user has none. An
    // empty end is above all keys. The role "root" is not considered.
    std::optional<std::string_view> find_permitted_end(const pb::AuthUser& user,
                                                       std::string_view key, Access access) const;

    // Stores the state after a change in `next`, or returns the reason why the change is invalid.
    Status make_next_state(const pb::AuthChange& change, pb::AuthState& next) const;

  private:
    // Disjoint ranges [first, end). An empty `end` is above all keys.
    using Ranges = std::map<std::string, std::string, std::less<>>;
    struct RoleRanges {
        Ranges readable;
        Ranges writable;
    };

    bool covers(const pb::AuthUser& user, KeyRange range, Access access) const;

    const pb::AuthState state_;
    std::map<std::string, RoleRanges, std::less<>> ranges_by_role_;
    uint64_t digest_ = 0;
    size_t size_bytes_ = 0;
};

bool has_role(const pb::AuthUser& user, std::string_view role);

}  // namespace assent::etcd
