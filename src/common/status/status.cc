#include "common/status/status.h"

#include <algorithm>

namespace assent::status {

std::vector<ListedMember> list_members(const Membership& membership) {
    std::vector<ListedMember> members;
    for (const bool is_voter : {true, false}) {
        for (const Member& member : is_voter ? membership.voters : membership.observers) {
            const auto place = std::ranges::lower_bound(members, member.node, {}, &Member::node);
            if (place == members.end() || place->node != member.node)
                members.insert(place, {member, is_voter});
            else if (member.is_present && !place->is_present)
                *place = {member, is_voter};
        }
    }
    return members;
}

bool has_node(const Nodes& nodes, uint32_t node) { return std::ranges::count(nodes, node) > 0; }

bool is_seen_by_arbiter(const Membership& membership, uint32_t node) {
    return std::ranges::any_of(membership.arbiters, [node](const Arbiter& arbiter) {
        return has_node(arbiter.running_nodes, node);
    });
}

std::vector<Link> find_broken_links(const Status& status) {
    std::vector<Link> links;
    for (const Link& link : status.links) {
        if (!link.is_up && has_node(status.view.members, link.node)) links.push_back(link);
    }
    return links;
}

std::vector<Member> find_diverged_members(const Status& status) {
    std::vector<Member> members;
    for (const Member& member : list_members(status)) {
        if (member.health == Health::diverged ||
            (member.node == status.node && status.application.state == Health::diverged))
            members.push_back(member);
    }
    return members;
}

}  // namespace assent::status
