// Lays out the cluster diagram and draws it as inline SVG.
#include "admin/exporter/cluster_diagram.h"

#include <algorithm>
#include <cmath>
#include <numbers>

#include "admin/diagnosis/number_format.h"
#include "admin/diagnosis/rules.h"

namespace assent::exporter {
namespace {

constexpr double kWidth = 400;
constexpr double kLabelHeight = 44;
// The diagram omits latencies and names if there are more participants than these limits, because
// the labels would overlap.
constexpr size_t kMaxParticipantsWithLatencies = 5;
constexpr size_t kMaxParticipantsWithNames = 9;

struct ParticipantPosition {
    Participant participant;
    double x, y;
    bool label_above;
};

// Places the participants on an ellipse in the order of their node IDs, so that the layout stays
// the same when the master changes.
std::vector<ParticipantPosition> lay_out_participants(const std::vector<Participant>& participants,
                                                      double radius) {
    const size_t count = participants.size();
    const double step = 2 * std::numbers::pi / double(count);
    const double first_angle = count % 2 ? 0 : -step / 2;
    const double radius_x = count == 1 ? 0 : 145, radius_y = count <= 4 ? 112 : 135;
    std::vector<ParticipantPosition> positions;
    for (size_t i = 0; i < count; ++i) {
        const double angle = first_angle + double(i) * step;
        const double y = radius_y * (std::cos(first_angle) - std::cos(angle));
        const bool is_label_above = count > 2 && std::cos(angle) > 0.5;
        positions.push_back({participants[i], kWidth / 2 + radius_x * std::sin(angle),
                             y + radius + kLabelHeight + 8, is_label_above});
    }
    return positions;
}

// Truncates `text` at a UTF-8 character boundary and appends an ellipsis if it is longer than
// `max_bytes`.
std::string truncate_text(const std::string& text, size_t max_bytes) {
    if (text.size() <= max_bytes) return text;
    size_t end = max_bytes - 1;
    while (end > 0 && (text[end] & 0xc0) == 0x80) --end;
    return text.substr(0, end) + "…";
}

// Returns the CSS class of the line between two participants, or an empty string if this node has
// no information about that connection.
std::string classify_connection(const Status& status, const Participant& a, const Participant& b) {
    const auto is_endpoint = [&](uint32_t node) { return node == a.node || node == b.node; };
    const auto opposite_endpoint = [&](uint32_t node) -> const Participant& {
        return node == a.node ? b : a;
    };
    for (const auto& [from, to] : status.dead_paths) {
        if (is_endpoint(from) && is_endpoint(to)) return "down";
    }
    const bool involves_local_node = is_endpoint(status.node),
               involves_master = is_endpoint(status.master);
    if (!involves_local_node && !involves_master) return "";
    if (!a.is_present || !b.is_present) return "down";
    for (const status::Link& link : status.links) {
        if (involves_local_node && link.node == opposite_endpoint(status.node).node && !link.is_up)
            return "down";
    }
    if (!involves_master) return "idle";
    const Participant& follower = opposite_endpoint(status.master);
    if (diagnosis::classify_participant(follower).kind ==
        diagnosis::ParticipantCondition::Kind::catching_up)
        return "behind";
    const status::Health health = follower.health;
    return health == status::Health::no_link || health == status::Health::silent ? "down"
                                                                                 : "replicating";
}

Html draw_line(const Status& status, const ParticipantPosition& a, const ParticipantPosition& b,
               bool show_latency) {
    const std::string kind = classify_connection(status, a.participant, b.participant);
    if (kind.empty()) return {};
    Html out = html(R"svg(<path class="line {}" d="M{:.0f} {:.0f}L{:.0f} {:.0f}"/>)svg", kind, a.x,
                    a.y, b.x, b.y);
    const Participant& follower =
        a.participant.node == status.master ? b.participant : a.participant;
    const auto& ack = follower.ack_latency;
    if (!show_latency || kind == "idle" || (kind == "replicating" && !ack)) return out;
    out += html(R"svg(<g class="pill {}" transform="translate({:.0f} {:.0f})">)svg"
                R"svg(<rect x="-33" y="-11" width="66" height="22" rx="11"/>)svg"
                R"svg(<text y="4.5">{}</text></g>)svg",
                kind, (a.x + b.x) / 2, (a.y + b.y) / 2,
                kind == "replicating" ? diagnosis::format_duration(double(ack->p50_us)) : kind);
    return out;
}

Html draw_participant(const Status& status, const ParticipantPosition& position, double radius,
                      bool show_name) {
    const Participant& participant = position.participant;
    const diagnosis::ParticipantCondition condition = diagnosis::classify_participant(participant);
    const bool is_master = participant.node == status.master;
    const std::string role = is_master               ? "master"
                             : !participant.is_voter ? "observer"
                             : status.master         ? "follower"
                                                     : "no master";
    Html out = html(R"svg(<g class="node {}{}" transform="translate({:.0f} {:.0f})">)svg"
                    "<title>{}: {}, {}</title>",
                    select_tone(participant), is_master ? " master" : "", position.x, position.y,
                    status.names.describe(participant.node), role, condition.label);
    if (participant.node == status.node)
        out += html(R"(<circle class="here" r="{:.0f}"/>)", radius + 6);
    out +=
        html(R"(<circle class="disc" r="{:.0f}"/>)"
             R"(<text class="id" y="{:.0f}" font-size="{:.0f}">{}</text>)",
             radius, radius / 4, radius * (participant.node < 1000 ? 0.7 : 0.3), participant.node);
    if (show_name) {
        const double y = position.label_above ? -radius - 31 : radius + 25;
        const std::string state = is_master ? role + ", " + condition.label : condition.label;
        out += html(
            R"(<text class="name" y="{:.0f}">{}</text><text class="role" y="{:.0f}">{}</text>)", y,
            truncate_text(status.names.describe(participant.node), 13), y + 17,
            condition.kind == diagnosis::ParticipantCondition::Kind::healthy ? role : state);
    }
    out += html("</g>");
    return out;
}

Html draw_arbiters(const std::vector<status::Arbiter>& arbiters, double y) {
    Html out;
    const double slot_width = kWidth / double(arbiters.size());
    for (size_t i = 0; i < arbiters.size(); ++i) {
        const status::Arbiter& arbiter = arbiters[i];
        const char* const tone = !arbiter.is_reachable   ? "bad"
                                 : arbiter.is_up_to_date ? "good"
                                                         : "busy";
        out += html(
            R"svg(<g class="node arbiter {}" transform="translate({:.0f} {:.0f})">)svg"
            "<title>{}</title>"
            R"(<path class="disc" d="M0-14 14 0 0 14-14 0z"/><text class="name" y="32">{}</text>)"
            R"(<text class="role" y="48">{}</text></g>)",
            tone, slot_width * (double(i) + 0.5), y, arbiter.address,
            truncate_text(arbiter.address, size_t(slot_width / 7)),
            arbiter.is_reachable ? "arbiter" : "unreachable");
    }
    return out;
}

}  // namespace

Html render_cluster_diagram(const Status& status) {
    const std::vector<Participant> participants = list_participants(status);
    const size_t count = participants.size();
    if (count == 0) return html(R"(<p class="empty">No nodes yet.</p>)");
    const double radius = count <= kMaxParticipantsWithLatencies ? 30
                          : count <= kMaxParticipantsWithNames   ? 22
                                                                 : 12;
    const std::vector<ParticipantPosition> positions = lay_out_participants(participants, radius);
    Html parts;
    for (size_t a = 0; a < count; ++a) {
        for (size_t b = a + 1; b < count; ++b)
            parts += draw_line(status, positions[a], positions[b],
                               count <= kMaxParticipantsWithLatencies);
    }
    double height = 0;
    for (const ParticipantPosition& position : positions) {
        parts += draw_participant(status, position, radius, count <= kMaxParticipantsWithNames);
        height = std::max(height, position.y + radius + kLabelHeight + 8);
    }
    if (!status.arbiters.empty()) {
        parts += draw_arbiters(status.arbiters, height + 28);
        height += 84;
    }
    return html(
        R"(<svg class="cluster" viewBox="0 0 {:.0f} {:.0f}" role="img" )"
        R"(aria-label="Cluster diagram; the table of nodes has the same information">{}</svg>)",
        kWidth, height, parts);
}

const char* select_tone(const Participant& participant) {
    constexpr const char* kTones[] = {"good", "busy", "warning", "bad"};
    return kTones[size_t(diagnosis::classify_participant(participant).kind)];
}

}  // namespace assent::exporter
