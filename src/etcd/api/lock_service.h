// The Lock and Election services.
//
// They use the same keys as etcd's client library, so that both kinds of clients can compete. Each
// contender for NAME creates the key NAME/LEASE, with the lease ID in hexadecimal. The key with the
// lowest create_revision owns the lock or leads the election.
//
// A client can repeat a call on another node while its first call still waits. Both calls then
// share one key, and the first one must not delete the key when it is cancelled. Each call
// therefore writes the key, and may grant or delete it only while that write is the latest one.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "etcd/api/call_runner.h"

namespace assent::etcd {

// Use the service only on the loop's thread.
class LockService {
  public:
    explicit LockService(CallRunner& runner);

    // Starts a call of either service.
    void start_call(const CallPtr& call, std::string_view request, const pb::Caller& caller);
    // Ends the waiting calls whose clients have lost their permission. The service does so itself
    // when the users or roles change.
    void recheck_access();
    // Ends the Observe calls that require a leader, so that their clients try another node.
    void fail_listeners_without_leader();
    // Returns the number of Lock, Campaign and Observe calls that are waiting.
    size_t waiter_count() const { return waiter_count_; }

  private:
    struct Waiter;
    using WaiterPtr = std::shared_ptr<Waiter>;

    Status check_access(const Waiter& waiter) const;
    void admit(const WaiterPtr& waiter, const std::function<void()>& proceed);
    void contend(const CallPtr& call, const pb::Caller& caller, const pb::CampaignRequest& request);
    void create_lease(const WaiterPtr& waiter, const std::string& value);
    void create_key(const WaiterPtr& waiter, const std::string& value);
    void confirm_ownership(const WaiterPtr& waiter);
    void adopt_key(const WaiterPtr& waiter);
    void grant(const WaiterPtr& waiter);
    void withdraw(const WaiterPtr& waiter, const Status& reason);
    void change_leader_key(const CallPtr& call, const pb::Caller& caller,
                           const pb::ProclaimRequest& request);
    void write_and_respond(const CallPtr& call, pb::Command command);
    void read_leader(const CallPtr& call, const std::string& name);
    void observe_leader(const CallPtr& call, const std::string& name);
    bool send_leader(Call& call, const Record& leader);
    void report_leader(Waiter& listener, const RecordPtr& leader);

    void enqueue(const WaiterPtr& waiter);
    void dequeue(const WaiterPtr& waiter);
    std::vector<WaiterPtr> list_waiters() const;
    RecordPtr find_owner(const std::string& prefix) const;
    void handle_changes();
    std::set<std::string> scan_events();
    void update_queue(const std::string& prefix);
    void update_waiter(const WaiterPtr& waiter, const RecordPtr& owner);

    CallRunner& runner_;
    // The waiting calls by the prefix NAME/. No set is empty.
    std::map<std::string, std::set<WaiterPtr>, std::less<>> queues_;
    size_t waiter_count_ = 0;
    // The state of the store up to which the waiters have been updated.
    int64_t seen_revision_;
    uint64_t seen_generation_;
    std::shared_ptr<const AuthTable> seen_auth_;
};

}  // namespace assent::etcd
