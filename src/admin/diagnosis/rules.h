// The rules that find problems in the status of a group. `assentctl check` and the exporter's page
// both report their results. The functions perform no I/O.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/status/status.h"

namespace assent::diagnosis {

// The number of ring changes per minute that indicates an unstable network. A normal cluster start
// also causes a few changes.
constexpr uint64_t kUnstableRingChanges = 6;

// The severity of a problem, from most to least severe.
enum class Severity : uint8_t {
    // Writes were lost, two partitions can both stay active, replicas differ, or unauthorized hosts
    // can gain access.
    danger,
    // Writes stop, either now or at the next failure, reload or restart.
    outage,
    // The cluster works, but its setup can be improved.
    advice,
    // A symptom that may pass by itself. `assentctl check` leaves it to `assentctl status`.
    symptom,
    // Work in progress, which needs no action.
    progress,
};

// The strings may contain arbitrary bytes from the status. Except for the title, they are clauses
// without a capital letter and a final period.
struct Problem {
    // A stable identifier that scripts can match, such as "disk-full".
    std::string id;
    Severity severity;
    std::string title;
    // The effect that the problem has or will have. It is empty for a symptom or for progress.
    std::string consequence;
    std::string cause;
    // Empty if no action is needed.
    std::string remedy;
};

// Facts about the host that the status does not contain. All fields are optional.
struct HostFacts {
    struct ListedNode {
        uint64_t id;
        bool has_votes;
    };
    // The nodes of corosync's nodelist. If it is empty, the voters are assumed to be all nodes.
    std::vector<ListedNode> nodelist{};
    // Returns whether corosync can reach a node.
    std::function<bool(uint64_t node)> is_reachable{};
    // The command that starts the cluster's services on a host.
    std::string start_command = "systemctl start corosync assentd";
    // Whether another problem of the cluster has to be solved before an arbiter can be added.
    bool prevents_arbiters = false;
    // The IDs of the problems that the caller has found, some of which explain those of the group.
    std::vector<std::string> known_problems{};
};

// Returns the problems of one group, without those that another problem explains.
std::vector<Problem> find_problems(const status::Status& status, const HostFacts& facts = {});

// The condition of one voter or observer.
struct MemberCondition {
    enum class Kind : uint8_t { healthy, catching_up, unhealthy, unreachable } kind;
    // A few words, such as "no application".
    std::string label;
    std::string remedy{};
};
MemberCondition classify_member(const status::Member& member);

// Returns the start of a command that concerns `group`, such as "assentctl -g jobs".
std::string name_assentctl(const std::string& group);

// Joins the first few items with commas, and states how many were omitted.
std::string join_list(const std::vector<std::string>& items);

// Returns the fault's message, followed by when and how often the fault has occurred.
std::string describe_fault(const status::Application::Fault& fault);

}  // namespace assent::diagnosis
