// The messages with which a node obtains the entries that its damaged ledger lacks (rule R25). The
// exchange needs no master, and neither side's group has to be open.
#pragma once

#include <functional>
#include <vector>

#include "consensus/core/types.h"

namespace assent::repair {

// The limit on Request::max_bytes, which admits the largest entry.
constexpr uint64_t kMaxResponseBytes = 65 << 20;

struct Request {
    ClusterId cluster;
    // The highest index that is needed, or 0 if no entry is needed.
    Index last;
    // Requests the entries from `last` backwards, as far as their records fit into this size.
    uint64_t max_bytes = 0;
};

struct Response {
    // Those of the requested entries that the peer can read, in ascending order. The requester must
    // verify them.
    std::vector<EntryPtr> entries;
    // The end of the peer's ledger, if that ledger is open, belongs to the same cluster and has no
    // known damage. Otherwise, the index is 0.
    Position intact_last;
    NodeId sender{};
    // Nodes whose ledgers together contain every confirmed entry, or none if that is not certain.
    std::vector<NodeId> holders{};
};

// What a node's ledger can offer to a peer.
struct Source {
    ClusterId cluster;
    // The range of stored entries.
    Index first;
    Position last;
    bool is_intact = false;
    // Returns consecutive entries that end at the given index, or none if that one is unreadable.
    std::function<std::vector<EntryPtr>(Index)> read;
};

// Reads the requested entries from `source`. Blocks while it reads.
Response respond(const Request& request, const Source& source);

}  // namespace assent::repair
