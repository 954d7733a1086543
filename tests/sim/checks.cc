#include "checks.h"

#include <algorithm>
#include <utility>

#include "consensus/core/text.h"

namespace assent::sim {

std::string AcceptCheck::check_accepted_index(const Replica& replica, Index accepted_index,
                                              bool uses_prepare, Index applied) {
    Index from = next(std::exchange(accepted_index_, accepted_index));
    for (Index i = std::max({from, next(replica.confirmed()), next(applied)}); i <= accepted_index;
         i = next(i)) {
        EntryPtr entry = replica.entry(i);
        if (i <= loaded_) continue;
        if (!entry || entry->kind != EntryKind::write) continue;
        if (uses_prepare ? accepted_.count(entry->position()) != 0 : healthy_) continue;
        return "R5: " + to_string(entry->position()) +
               (uses_prepare ? " is marked accepted, but the application did not accept it"
                             : " is marked accepted, but the application is unresponsive");
    }
    return {};
}

std::string TableCheck::check(NodeId node, Index index, const ClientTable& table) {
    uint64_t digest = table.digest();
    auto [it, inserted] = digests_.try_emplace(index, digest);
    if (inserted || it->second == digest) return {};
    return fmt::format(
        "R10: the client table of node {} differs from that of other nodes at index {}", node.value,
        index.value);
}

}  // namespace assent::sim
