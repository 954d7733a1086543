// Resolves the Unix users and groups that the settings name. The loop must not wait for a directory
// service, because a change of the settings reaches all nodes at once and would stall them all.
#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "common/base/loop.h"

namespace assent {

// The IDs of users and groups, by their names as in common/base/users.h.
using UnixIds = std::map<std::string, id_t>;

// Use it on the loop's thread only.
class UserLookup {
  public:
    // Calls `on_result` after each round of requests to the directory service.
    UserLookup(Loop& loop, std::function<void()> on_result)
        : loop_(loop), on_result_(std::move(on_result)) {}
    ~UserLookup() { loop_.cancel(timer_); }
    UserLookup(const UserLookup&) = delete;

    // Returns the IDs that are known now, and forgets all other names. The names that the local
    // files lack are looked up on another thread, and again every 30 seconds. Such a name keeps its
    // ID if a later lookup fails, because the directory service may merely be unreachable.
    UnixIds resolve(const std::set<std::string>& names);
    // Returns whether the first lookup of a name has yet to finish.
    bool has_pending_names() const { return !pending_names_.empty(); }
    // Repeats the lookups now, unless they are running.
    void start_round();

  private:
    using Results = std::map<std::string, std::optional<id_t>>;
    struct Round;

    void poll_round();

    Loop& loop_;
    const std::function<void()> on_result_;
    // The names that the local files lack.
    Results results_;
    std::set<std::string> pending_names_;
    std::shared_ptr<Round> round_;
    Loop::TimerId timer_ = 0;
};

}  // namespace assent
