// Encodes and decodes the requests to arbiters and their responses (proto/arbiter.proto).
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/failure.h"
#include "common/status/verdict.h"
#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/node_report.h"

namespace assent::pb {
class InSyncSet;
class Verdict;
class VoterId;
}  // namespace assent::pb

namespace assent::wire {

// The lowest and highest versions of the arbiter protocol that this build supports.
constexpr uint32_t kMinArbiterVersion = 6;
constexpr uint32_t kArbiterVersion = 6;
constexpr size_t kMaxArbiterAddressBytes = 255;
constexpr size_t kMaxArbiterVoters = 64;
constexpr size_t kMaxReportedGroups = 64;
constexpr size_t kMaxArbiterFrameBytes = 8u << 10;

// The facts that an arbiter needs only to show the state of a site. No vote depends on them.
// encode() truncates lists and names that are too long.
struct NodeSummary {
    // The names of the nodes in corosync's nodelist, by node ID. A name may be empty. A host that
    // was removed from its cluster lists no node, and does not affect the site's state.
    std::map<uint32_t, std::string> names;
    status::Verdict verdict;
    bool operator==(const NodeSummary&) const = default;
};

struct ArbiterRequestFrame {
    uint64_t id = 0;
    // The group's cluster ID.
    ClusterId cluster;
    // The group's name, for display only.
    std::string group;
    ArbiterRequest request;
    // If not 0, this is the reply to ArbiterNotice::probe, and the other fields are unused.
    uint64_t probe_reply = 0;
    // The request is exempt from rule R21.
    bool is_overdue = false;
    // If set, this is the node's report, and all other fields except `id` are unused.
    std::optional<NodeReport> report{};
    // With a report: the packet loss of the node (rule R26).
    uint32_t loss_percent = 0;
    ArbiterRequester requester{};
    // With a report: the node's summary, unless it is unchanged on this connection.
    std::optional<NodeSummary> summary{};
};

// An unsolicited message from the arbiter.
struct ArbiterNotice {
    // If not 0, the node must echo this number immediately to prove that it is alive.
    uint64_t probe = 0;
    // The IP addresses of any clones of this cluster that the arbiter has recently rejected.
    std::string refused_clones;
    bool operator==(const ArbiterNotice&) const = default;
};

struct ArbiterResponseFrame {
    uint64_t id = 0;
    bool granted = false;
    ArbiterRecord record;
    // If not empty, a human-readable reason why the arbiter could not process the request.
    std::string refused;
    // If set, this is not the response to a request, and the other fields are unused.
    std::optional<ArbiterNotice> notice{};
    // In the response to a report: why the arbiter may be unable to store a record, if at all.
    std::string disk_problem{};
    // See event::ArbiterResponse::is_waiting.
    bool is_waiting = false;
    // In the response to a report: the reported groups whose records are retired.
    std::vector<ClusterId> retired{};
    // In the response to a report: the nodes whose reports are current.
    std::vector<uint32_t> running_nodes{};
};

void fill(const VoterId& from, pb::VoterId* to);
void fill(const InSyncSet& from, pb::InSyncSet* to);
VoterId voter_id_of(const pb::VoterId& from);
InSyncSet in_sync_set_of(const pb::InSyncSet& from);
// Accepts any input. The resulting IDs have only letters, digits and hyphens.
status::Verdict verdict_of(const pb::Verdict& from);

std::string encode(const ArbiterRequestFrame& frame);
std::string encode(const ArbiterResponseFrame& frame);
// These functions return an error if the message is truncated, a request has no cluster ID, or a
// list is too long or not sorted.
Result<ArbiterRequestFrame> decode_arbiter_request(std::string_view bytes);
Result<ArbiterResponseFrame> decode_arbiter_response(std::string_view bytes);

}  // namespace assent::wire
