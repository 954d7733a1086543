// The reports that hosts exchange about their version, configuration and groups, for `assentctl
// status`, `check` and `report`. They are independent of any group.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "core/types.h"
#include "programs/assentd/conf_check.h"
#include "proto/host.pb.h"

namespace assent {

class HostReports {
  public:
    // Sends this host's report to a peer. Failures can be ignored, because the report is sent again
    // when the connection is re-established.
    using SendFn = std::function<void(NodeId to, const pb::Host& report)>;

    // `conf` and `assent_conf` are the paths of this host's corosync.conf and assent.conf.
    HostReports(NodeId self, std::string conf, std::string assent_conf, SendFn send);

    // Checks whether either file has changed, and notifies all nodes. Call it every second.
    void refresh(std::vector<pb::GroupReport> groups = {});
    void on_connections(const std::vector<NodeId>& up);
    // Stores a serialized pb::Host from another node. An invalid report is ignored.
    void on_report(NodeId from, const std::string& host);

    // Returns whether either file has changed since the last refresh().
    bool is_outdated() const { return conf_watch_.has_change() || assent_conf_watch_.has_change(); }
    // Returns false if the local corosync.conf has a nodelist that does not include this node.
    bool is_in_conf_file() const { return is_in_conf_file_; }
    // Returns the reports of this host and of all connected hosts.
    pb::Hosts current_reports() const;

  private:
    bool reload_digests();
    void send_report(NodeId to);

    const std::string conf_;
    const std::string assent_conf_;
    const SendFn send_;
    FileWatch conf_watch_{conf_};
    FileWatch assent_conf_watch_{assent_conf_};
    bool is_in_conf_file_ = true;
    pb::Host local_report_;
    std::vector<NodeId> connected_;
    // The latest report from each other node, including nodes that are no longer connected.
    std::map<NodeId, pb::Host> peer_reports_;
};

}  // namespace assent
