// The Maintenance and Cluster services.
#pragma once

#include "etcd/api/call_runner.h"
#include "etcd/api/response_streamer.h"
#include "etcd/replica/local_node.h"

namespace assent::etcd {

// Kubernetes requests watch progress, and so serves consistent reads from its cache, only from etcd
// 3.5.13 on.
inline constexpr char kEtcdVersion[] = "3.5.30";
inline constexpr char kEtcdClusterVersion[] = "3.5.0";

// Use the service only on the loop's thread.
class MaintenanceService {
  public:
    // With `has_configured_urls`, MemberList reports only the URLs that the nodes have announced.
    MaintenanceService(Loop& loop, CallRunner& runner, LocalNode& node, bool has_configured_urls);

    // Starts a call. Only MemberList may come from a client that has not been identified.
    void start_call(const CallPtr& call, std::string_view request, const pb::Caller& caller);

  private:
    // Calls `answer` with assentd's current status, which needs no master.
    void refresh_cluster(const CallPtr& call, std::function<void()> answer);
    // Calls `run` if the client has the role "root" once the store is as current as possible.
    void run_as_root(const CallPtr& call, std::function<void()> run);

    void answer_status(Call& call);
    void answer_member_list(Call& call);
    void answer_alarms(const CallPtr& call, pb::AlarmType type);
    void start_hash(const CallPtr& call, int64_t revision);
    void start_snapshot(const CallPtr& call);
    void defragment(const CallPtr& call);
    void move_leader(const CallPtr& call, uint64_t target);
    // Answers a MoveLeader call when this node has learned the new master.
    void wait_for_master(const CallPtr& call, uint32_t node, int64_t deadline_us);

    CallRunner& runner_;
    LocalNode& node_;
    const bool has_configured_urls_;
    // The number of callbacks that `node_` holds.
    size_t pending_count_ = 0;
    ResponseStreamer streamer_;
};

}  // namespace assent::etcd
