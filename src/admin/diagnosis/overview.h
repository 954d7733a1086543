// The answer to "is the cluster healthy?", as one node sees it. `assentctl status`, `assentctl
// check`, cmap and the exporter only format this structure. The functions perform no I/O.
#pragma once

#include "admin/diagnosis/facts.h"
#include "admin/diagnosis/finding.h"

namespace assent::diagnosis {

using State = status::ClusterState;

// doc/reference/status-json.md describes the fields. Escape all strings for display.
struct Overview {
    // A node, or an arbiter, whose ID is 0.
    struct Host {
        uint32_t node = 0;
        std::string name, state;
        bool is_healthy = false;
        // The number of corosync's links that work, and of all links. Both are 0 if unknown.
        uint32_t links_up = 0, links = 0;

        std::string label() const { return node ? name : "arbiter " + name; }
    };
    struct Group {
        std::string name;
        // The master's name, or empty.
        std::string master{};
        bool can_write = false;
        // The number of voters that are healthy and up to date, and of all voters. Both are 0
        // without a master, because nothing is then known to be up to date.
        uint32_t copies = 0, voters = 0;
        uint64_t last_backup_ms = 0;
    };
    struct Event {
        uint64_t time_ms = 0;
        std::string text;
    };

    // The names of the cluster and of the observing node. They are empty if unknown.
    std::string cluster, node;
    uint64_t time_ms = 0;
    State state = State::unknown;
    // One sentence that states whether writes work, and which failures they would survive.
    std::string summary;
    Findings findings;
    std::vector<Host> hosts;
    std::vector<Group> groups;
    // The last few events, newest first.
    std::vector<Event> events;
};

Overview make_overview(const Facts& facts);

// Returns a title such as "shop: DEGRADED".
std::string format_title(const Overview& overview);
// Returns "1 of 2", or an empty string if `total` is 0.
std::string format_share(uint32_t part, uint32_t total);
// Returns the local time of an event, and also its date if it is older than a day.
std::string format_event_time(const Overview& overview, uint64_t time_ms);

// These functions return one line of JSON. They replace invalid UTF-8 with U+FFFD.
std::string to_json(const Overview& overview);
std::string to_json(const Findings& findings);

}  // namespace assent::diagnosis
