// A node's judgement of its cluster. admin/diagnosis derives it, and assentd passes it to the
// arbiters.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>

namespace assent::status {

// From most to least severe. Hosts exchange the numbers.
enum class Severity : uint8_t {
    // This node cannot serve its clients now.
    outage,
    // Writes were lost, replicas differ, two partitions can both stay active, or unauthorized hosts
    // can gain access.
    danger,
    // The cluster works, but a part has failed, or will fail at the next reload or restart.
    warning,
    // The setup can be improved, or a condition is expected to pass by itself.
    advice,
};

inline const char* to_string(Severity severity) {
    constexpr const char* kNames[] = {"outage", "danger", "warning", "advice"};
    return kNames[size_t(severity)];
}

// The state follows from the most severe finding. It is `unknown` if no status was available. Hosts
// exchange the numbers.
enum class ClusterState : uint8_t { outage, danger, degraded, unknown, healthy };

inline const char* to_string(ClusterState state) {
    constexpr const char* kNames[] = {"outage", "danger", "degraded", "unknown", "healthy"};
    return kNames[size_t(state)];
}

struct Verdict {
    // These limits keep one cluster from inflating the arbiter's status.
    static constexpr size_t kMaxFindings = 32, kMaxIdBytes = 32;

    ClusterState state = ClusterState::unknown;
    // The worst severity of each finding, by its ID.
    std::map<std::string, Severity> findings{};

    // Ignores a new ID if the limit has been reached.
    void add_finding(const std::string& id, Severity severity) {
        if (findings.size() == kMaxFindings && !findings.contains(id)) return;
        Severity& known = findings.emplace(id, severity).first->second;
        known = std::min(known, severity);
    }
    bool operator==(const Verdict&) const = default;
};

}  // namespace assent::status
