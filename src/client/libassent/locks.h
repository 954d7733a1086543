// The locks of one handle. A lock is a claim with three additions: its wait has a deadline, its
// loss is final, and it excludes the handle's other locks of the same name until it is removed. The
// last rule protects a program that has not noticed a loss yet from its own threads.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "client/libassent/client.h"

namespace assent::lib {

// Submits the write that releases a lock or withdraws a request for it. The write is retried after
// `deadline` too, unless the queue is full. `done` may be empty.
void submit_release(ClientRequests& requests, pb::Request&& release, Time deadline,
                    ClientRequests::CompletionFn done);

// Not thread-safe.
class Locks {
  public:
    // `client` must outlive this object.
    explicit Locks(Client& client) : client_(client) {}

    // Starts acquiring a lock and returns its ID, which is unique in the process, or 0 if there are
    // too many locks. `on_changed` receives that ID whenever the stage has changed, and must not
    // call this object.
    uint64_t add(pb::KvOpen terms, Time deadline, std::function<void(uint64_t)> on_changed);
    // Returns the current state, whose stage is never in_doubt, or nothing if the ID is unknown.
    std::optional<ClaimState> check(uint64_t id);
    // Removes the lock, and returns the write that releases it, or nothing if the ID is unknown.
    // The write has no data if there is nothing to release.
    std::optional<pb::Request> remove(uint64_t id);
    bool empty() const { return table_.empty(); }

    // Call this after Client::tick().
    void tick(Time now);
    Time next_tick() const;

  private:
    struct Lock {
        pb::KvOpen terms;
        Time deadline;
        std::function<void(uint64_t)> on_changed;
        // The ID in Claims. It is 0 while the lock waits for another local lock, and after its end.
        uint64_t claim = 0;
        ClaimState state{};
        // For a lost lock, the write that releases it. It is sent only when the program has stopped
        // using the lock.
        pb::Request release = make_write_request({});
    };

    void update(uint64_t id, Lock& lock, Time now);
    void end_if_wait_has_failed(Lock& lock, Time now);

    Client& client_;
    // The IDs are in the order of the requests.
    std::map<uint64_t, Lock> table_;
};

}  // namespace assent::lib
