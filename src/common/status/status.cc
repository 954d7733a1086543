#include "common/status/status.h"

#include <algorithm>

namespace assent::status {

std::vector<ListedParticipant> list_participants(const Participants& lists) {
    std::vector<ListedParticipant> participants;
    for (const bool is_voter : {true, false}) {
        for (const Participant& participant : is_voter ? lists.voters : lists.observers) {
            const auto place =
                std::ranges::lower_bound(participants, participant.node, {}, &Participant::node);
            if (place == participants.end() || place->node != participant.node)
                participants.insert(place, {participant, is_voter});
            else if (participant.is_present && !place->is_present)
                *place = {participant, is_voter};
        }
    }
    return participants;
}

bool has_node(const Nodes& nodes, uint32_t node) { return std::ranges::contains(nodes, node); }

bool is_seen_by_arbiter(const Participants& lists, uint32_t node) {
    return std::ranges::any_of(lists.arbiters, [node](const Arbiter& arbiter) {
        return has_node(arbiter.running_nodes, node);
    });
}

std::vector<Link> find_broken_links(const Status& status) {
    std::vector<Link> links;
    for (const Link& link : status.links) {
        if (!link.is_up && has_node(status.view.online_nodes, link.node)) links.push_back(link);
    }
    return links;
}

std::vector<Participant> find_diverged_participants(const Status& status) {
    std::vector<Participant> participants;
    for (const Participant& participant : list_participants(status)) {
        if (participant.health == Health::diverged ||
            (participant.node == status.node && status.application.state == Health::diverged))
            participants.push_back(participant);
    }
    return participants;
}

}  // namespace assent::status
