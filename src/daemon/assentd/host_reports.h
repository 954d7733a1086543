// The reports that hosts exchange about their version, configuration and groups, for `assentctl
// status`, `check` and `report`. They are independent of any group.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "common/base/file_watch.h"
#include "common/status/verdict.h"
#include "consensus/core/types.h"
#include "proto/host.pb.h"
#include "proto/settings.pb.h"

namespace assent {

class HostReports {
  public:
    // Sends this host's report to a peer. Failures can be ignored, because the report is sent again
    // when the connection is re-established.
    using SendFn = std::function<void(NodeId to, const pb::Host& report)>;

    // `conf` and `assent_conf` are the paths of this host's corosync.conf and assent.conf.
    HostReports(NodeId self, std::string conf, std::string assent_conf, SendFn send);

    // Changes pb::HostState::run, which ends a reservation of this node.
    void begin_run();
    // Sends a new report to all nodes, and adds the agent's reports. Call it every second, and
    // whenever the state changes.
    void refresh(std::vector<pb::GroupReport> groups, pb::HostState state,
                 const pb::Reservation& reservation = {});
    // Sets pb::Host::needs_restart for the following reports.
    void set_needs_restart(bool needs_restart) { local_report_.set_needs_restart(needs_restart); }
    void on_connections(const std::vector<NodeId>& up);
    // Stores a serialized pb::Host from another node. An invalid report is ignored.
    void on_report(NodeId from, const std::string& host);

    // Returns whether either file has changed since the last refresh().
    bool is_outdated() const { return conf_watch_.has_change() || assent_conf_watch_.has_change(); }
    // Returns false if the local corosync.conf has a nodelist that does not include this node.
    bool is_in_conf_file() const { return is_in_conf_file_; }
    // Returns the agent's verdict as of the last refresh(). Without a recent one, the state is
    // unknown, and the only finding is the stopped agent.
    const status::Verdict& verdict() const { return verdict_; }
    // Returns the reports of this host and of all connected hosts. If `lists_missing` is set, a
    // host whose report has not arrived gets an empty one.
    pb::Hosts current_reports(bool lists_missing = false) const;
    // Like current_reports(), but adds the history of the connections, for clients.
    pb::Hosts report_with_history() const;

  private:
    void record_contact(NodeId node, bool is_up);
    void reload_digests();
    void send_report(NodeId to);

    const std::string conf_;
    const std::string assent_conf_;
    const SendFn send_;
    FileWatch conf_watch_{conf_};
    FileWatch assent_conf_watch_{assent_conf_};
    bool is_in_conf_file_ = true;
    pb::Host local_report_;
    status::Verdict verdict_;
    uint64_t run_ = 0;
    std::vector<NodeId> connected_;
    // The latest report from each other node, including nodes that are no longer connected.
    std::map<NodeId, pb::Host> peer_reports_;
    // The Unix time at which each of those reports arrived.
    std::map<NodeId, uint64_t> report_times_ms_;
    std::vector<pb::Hosts::Contact> contacts_;
};

}  // namespace assent
