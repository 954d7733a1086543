// The input of the rules: what one assentd has reported, and the checks of its host.
#pragma once

#include <map>
#include <optional>

#include "common/status/status.h"
#include "proto/client.pb.h"
#include "proto/host.pb.h"

namespace assent::diagnosis {

// The functions perform no I/O.
struct Facts {
    // The error if assentd has not listed the hosts.
    std::optional<pb::Reply> daemon_error;
    // The reports of the hosts, of which the first is that of the responding assentd.
    pb::Hosts reports;
    // The status of each group on this node, with that of the settings last.
    std::vector<status::Status> groups;
    // The error for each other group.
    std::map<std::string, pb::Reply> group_errors;
    // The statuses in the reports of the other connected hosts, and in those of the lost hosts.
    std::vector<status::Status> peer_groups, lost_groups;
    // The latest check of this host, if there is one.
    std::optional<pb::HostCheck> check;
    // It is false only if the caller has checked this host itself, and its daemons were started
    // by hand.
    bool expects_agents = true;
    // The Unix time, by the clock of assentd's host if that is known.
    uint64_t now_ms = 0;

    // Records the reply to a ParticipantsRequest without a group. Keeps an existing `check`.
    void add_hosts(const pb::Reply& reply);
    // Records the reply to a StatusRequest.
    void add_status(const std::string& group, const pb::Reply& reply);

    // Returns this node's ID, or 0.
    uint32_t find_own_id() const;
    status::Names collect_names() const;
    // Returns the report of a connected host, or null.
    const pb::Host* find_host(uint32_t node) const;
    // Returns an empty entry if the nodelist is unknown or lacks the node.
    pb::HostCheck::Node find_listed_node(uint32_t node) const;
    // Returns the Unix time at which a disconnected node last reported, or 0.
    uint64_t find_loss_time_ms(uint32_t node) const;
    // Returns whether applications that await an import keep this node's `group` from confirming
    // any write. assentd reports that such a group can write, because it accepts the import.
    bool is_blocked_by_import(const status::Status& group) const;
    // Returns the status of the node that has made the last known backup of this node's `group`.
    const status::Status& find_last_backup(const status::Status& group) const;
};

}  // namespace assent::diagnosis
