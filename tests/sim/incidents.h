// Takes a healthy cluster with attached applications through rare events, and checks what
// doc/reference/application-protocol.md guarantees for them.
//
// The skipped step has no effect on the keys, so all other checks remain valid. The application
// only records in its store that it has omitted the step.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "sessions.h"

namespace assent::sim {

class Incidents {
  public:
    Incidents(World& world, Sessions& sessions) : world_(world), sessions_(sessions) {}

    // Runs all incidents. Fails the world if safety is violated. Returns a description of the step
    // that made no progress, or an empty string.
    std::string run();

  private:
    // Ends run() early. `description` is empty if the run is over or cannot continue.
    struct Stop {
        std::string description;
    };

    void run_crashing_query();
    void run_full_disks();
    void run_new_history();
    void run_barriers();
    void run_crashing_write();
    void skip_under_faults();
    void run_replays();
    void run_idle_period();

    // ---- result_incidents.cc
    void run_stuck_stores();
    void run_differing_store();
    void check_outvoted_node(Node& node);
    void wait_until_in_sync();
    bool is_pair();

    // See World::on_application_input.
    bool handle_application_input(Node& node, const pb::ToApplication& message);
    bool handle_confirm(Node& node, const pb::ToApplication::Confirm& confirm);
    void check_skip_obeyed(Node& node);
    void inject_fault();
    void repair_faults();

    pb::Request make_write();
    void send_write_to_any_node();
    // Sends a request. The result receives the reply, or NOT_REACHABLE if the session is lost.
    std::shared_ptr<std::optional<pb::Reply>> send(NodeId node, pb::Request request);
    pb::Reply call(NodeId node, const pb::Request& request);
    // Repeats new writes until one is confirmed, and returns its index.
    Index confirm_write(bool may_use_disk_reserve = false);
    // Calls `attempt` until it succeeds, with a short pause after each failure.
    void retry(const char* goal, const std::function<bool()>& attempt);
    void wait_until_settled();
    bool are_all_nodes(const std::function<bool(Node&)>& predicate);

    World& world_;
    Sessions& sessions_;
    uint64_t request_count_ = 0;
    // The number of applications that the query has crashed.
    unsigned query_crash_count_ = 0;
    // The first confirmed write after `crash_after_` becomes `target_`. It crashes the applications
    // of `fragile_nodes_` unless it is skipped.
    Index crash_after_;
    WriteStep target_;
    std::set<NodeId> fragile_nodes_;
    std::set<NodeId> crashed_nodes_;
    // Set once every node has the SKIP entry, after which no application may crash.
    bool is_skip_complete_ = false;
    // The index that a node's application must have applied before it serves anything.
    std::map<NodeId, Index> required_indexes_;
    // The kinds of message that each application has received during the idle period.
    std::set<std::pair<NodeId, pb::ToApplication::WhatCase>> received_kinds_;
    // Whether the last Ping let the application's lease clock run.
    std::map<NodeId, bool> running_lease_clocks_;
};

}  // namespace assent::sim
