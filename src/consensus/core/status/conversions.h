// Converts the core's types to those of the status.
#pragma once

#include <fmt/format.h>

#include "common/status/status.h"
#include "consensus/core/reason.h"

namespace assent {

// Formats the ID as 32 hexadecimal digits. Returns an empty string if there is no cluster yet.
inline std::string format_cluster_id(const ClusterId& id) {
    return id ? fmt::format("{:016x}{:016x}", id.high, id.low) : std::string();
}

inline status::Nodes to_numbers(const std::vector<NodeId>& nodes) {
    status::Nodes numbers;
    for (const NodeId node : nodes) numbers.push_back(node.value);
    return numbers;
}

constexpr status::Health to_health(AppState state) {
    switch (state) {
        case AppState::healthy: return status::Health::healthy;
        case AppState::behind: return status::Health::behind;
        case AppState::rejecting: return status::Health::rejecting;
        case AppState::absent: return status::Health::absent;
        case AppState::hung: return status::Health::hung;
        case AppState::slow: return status::Health::slow;
        case AppState::loading: return status::Health::loading;
        case AppState::failed: return status::Health::failed;
        case AppState::diverged: return status::Health::diverged;
    }
    return status::Health::unknown;
}

constexpr status::Health to_health(const NodeProblem& problem) {
    switch (problem.kind) {
        case ProblemKind::application: return to_health(problem.application);
        case ProblemKind::absent: return status::Health::offline;
        case ProblemKind::different_ledger: return status::Health::different_ledger;
        case ProblemKind::rolled_back: return status::Health::rolled_back;
        case ProblemKind::diverged: return status::Health::different_history;
        case ProblemKind::unresponsive: return status::Health::silent;
        case ProblemKind::rejecting: return status::Health::rejecting;
        case ProblemKind::behind: return status::Health::behind;
        case ProblemKind::slow: return status::Health::slow;
        default: return status::Health::unknown;
    }
}

}  // namespace assent
