// Carries out a restore on the node on which an operator has requested it (rule R22 in
// doc/internals/protocol.md). The steps are:
// 1. Survey the nodes and the arbiters, and stop if the restore would be unsafe.
// 2. Stop writes while the client saves the current data.
// 3. Retire the old cluster on the followers, on the master, and at the arbiters.
// 4. Repeat the check of step 1 with the final reports.
// 5. Wait until claims and client leases have expired.
// 6. Bootstrap the new cluster, which then waits for the snapshot.
//
// The coordinator has no durable state, and is itself destroyed when its node retires. Each request
// of the client therefore derives the next step from the reports. Not thread-safe.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "daemon/group/core.h"
#include "daemon/group/restore/assessment.h"
#include "daemon/group/restore/cohort.h"

namespace assent::restore {

class Coordinator {
  public:
    // `cohort`, `core` and the objects to which `ports` refers must outlive the coordinator.
    Coordinator(Cohort& cohort, Core& core, const Ports& ports, Incarnation incarnation);

    // Advances the restore, and returns the reply without its ID. See RestoreRequest in
    // client.proto. `connections` lists the connected nodes.
    pb::Reply handle_request(const pb::RestoreRequest& request,
                             const std::vector<NodeId>& connections);
    void handle_report(NodeId from, const pb::RestoreReport& report);
    // Must see every event before the core does. Returns true if the core must not receive it.
    bool intercept_event(const Event& event);
    // Resumes writes when that is due, and retires the previous cluster at arbiters that were
    // unreachable during the restore. Must be called periodically.
    void tick();

  private:
    struct Attempt {
        Survey survey;
        int64_t last_request_us = 0;
        // For each node, the time of the first survey since its last report.
        std::map<NodeId, int64_t> asked_since_us{};
        std::optional<int64_t> arbiters_asked_since_us{};
        // The time since which the old cluster has been unable to serve.
        std::optional<int64_t> retired_since_us{};
        // The time since which all nodes have been asked to stop writes.
        std::optional<int64_t> stopped_since_us{};
        // The time at which no application first had the latest state.
        std::optional<int64_t> lagging_since_us{};
        bool has_begun_retiring = false;
    };
    struct ArbiterQuestion {
        ClusterId cluster;
        ArbiterId arbiter;
    };

    pb::Reply advance(const pb::RestoreRequest& request, const Assessment& assessment);
    bool should_await_applications(const pb::RestoreRequest& request, const Assessment& assessment);
    bool are_writes_settled(const Assessment& assessment);
    NodeId survey_nodes(const std::vector<NodeId>& connections);
    bool survey_arbiters(const Assessment& assessment, bool should_retire);
    void ask_arbiter(const std::string& address, const ClusterId& cluster, bool should_retire);
    pb::Reply retire_next_node(const pb::RestoreRequest& request, const Assessment& assessment);
    void bootstrap(const pb::RestoreRequest& request, const Assessment& assessment);

    Cohort& cohort_;
    Core& core_;
    const Ports ports_;
    std::optional<Attempt> attempt_;
    std::vector<NodeId> nodelist_;
    std::set<NodeId> non_voters_;
    // The connected arbiters by address.
    std::map<std::string, ArbiterId> arbiters_;
    // The unanswered requests to arbiters by their IDs, which are far from those of the core.
    std::map<uint64_t, ArbiterQuestion> questions_;
    uint64_t last_question_id_;
    // For each arbiter, the cluster that it has last reported as retired.
    std::map<ArbiterId, ClusterId> retired_at_arbiter_;
    int64_t next_tick_us_ = 0;
};

}  // namespace assent::restore
