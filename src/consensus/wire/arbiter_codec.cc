#include "consensus/wire/arbiter_codec.h"

#include <fmt/format.h>
#include <algorithm>

#include "consensus/wire/entry_codec.h"
#include "proto/arbiter.pb.h"

namespace assent::wire {

namespace {

constexpr size_t kMaxGroupNameBytes = 64;
constexpr size_t kMaxNodeNameBytes = 64;
constexpr size_t kMaxRefusalBytes = 1024;

template <typename List> std::vector<VoterId> voter_ids_of(const List& from) {
    std::vector<VoterId> voter_ids;
    for (const pb::VoterId& m : from) voter_ids.push_back(voter_id_of(m));
    return voter_ids;
}

void fill_node_summary(const NodeSummary& from, pb::NodeSummary* to) {
    for (const auto& [node, name] : from.names) {
        if (size_t(to->nodes_size()) == kMaxArbiterVoters) break;
        pb::NodeSummary::Node* entry = to->add_nodes();
        entry->set_node(node);
        entry->set_name(name.substr(0, kMaxNodeNameBytes));
    }
    to->mutable_verdict()->set_state(uint32_t(from.verdict.state));
    for (const auto& [id, severity] : from.verdict.findings) {
        pb::Verdict::Finding* finding = to->mutable_verdict()->add_findings();
        finding->set_id(id);
        finding->set_severity(uint32_t(severity));
    }
}

// An oversized summary is truncated, because it must not cost the node its connection.
NodeSummary node_summary_of(const pb::NodeSummary& from) {
    NodeSummary summary;
    for (const pb::NodeSummary::Node& entry : from.nodes())
        if (summary.names.size() < kMaxArbiterVoters)
            summary.names[entry.node()] = entry.name().substr(0, kMaxNodeNameBytes);
    if (from.has_verdict()) summary.verdict = verdict_of(from.verdict());
    return summary;
}

Result<void> validate(const InSyncSet& set) {
    if (set.voter_ids.size() > kMaxArbiterVoters) return Error{"the in-sync set is too large"};
    if (std::adjacent_find(set.voter_ids.begin(), set.voter_ids.end(), std::greater_equal<>()) !=
        set.voter_ids.end())
        return Error{"the in-sync set is not sorted"};
    if (set.epoch && set.voter_ids.empty()) return Error{"the in-sync set is empty"};
    return {};
}

void fill_node_report(const NodeReport& from, pb::NodeReport* to) {
    for (const GroupReadiness& group : from) {
        pb::NodeReport::Group* encoded = to->add_groups();
        encoded->set_cluster_high(group.cluster.high);
        encoded->set_cluster_low(group.cluster.low);
        encoded->set_ledger(group.ledger.value);
        encoded->set_is_ready(group.is_ready);
        if (group.confirmed) wire::fill(group.confirmed, encoded->mutable_confirmed());
        encoded->set_epoch_digest(group.epoch_digest);
    }
}

NodeReport node_report_of(const pb::NodeReport& from) {
    NodeReport report;
    for (const pb::NodeReport::Group& group : from.groups()) {
        report.push_back({{group.cluster_high(), group.cluster_low()},
                          LedgerId(group.ledger()),
                          group.is_ready(),
                          entry_id_of(group.confirmed()),
                          group.epoch_digest()});
    }
    return report;
}

Error malformed_arbiter_message(std::string_view reason) {
    return Error{fmt::format("malformed arbiter message: {}", reason)};
}

}  // namespace

void fill(const VoterId& from, pb::VoterId* to) {
    to->set_node(from.node.value);
    to->set_ledger(from.ledger.value);
}

VoterId voter_id_of(const pb::VoterId& from) {
    return {NodeId(from.node()), LedgerId(from.ledger())};
}

void fill(const InSyncSet& from, pb::InSyncSet* to) {
    to->set_epoch(from.epoch.value);
    to->set_generation(from.generation);
    for (const VoterId& m : from.voter_ids) fill(m, to->add_voter_ids());
    to->set_digest(from.digest);
}

InSyncSet in_sync_set_of(const pb::InSyncSet& from) {
    return {Epoch(from.epoch()), from.generation(), voter_ids_of(from.voter_ids()), from.digest()};
}

status::Verdict verdict_of(const pb::Verdict& from) {
    using status::ClusterState, status::Severity;
    status::Verdict verdict;
    if (from.state() <= uint32_t(ClusterState::healthy)) verdict.state = ClusterState(from.state());
    for (const pb::Verdict::Finding& finding : from.findings()) {
        std::string id = finding.id().substr(0, status::Verdict::kMaxIdBytes);
        std::ranges::replace_if(
            id, [](unsigned char c) { return !std::isalnum(c); }, '-');
        const bool is_known = finding.severity() <= uint32_t(Severity::advice);
        verdict.add_finding(id, is_known ? Severity(finding.severity()) : Severity::warning);
    }
    return verdict;
}

std::string encode(const ArbiterRequestFrame& frame) {
    pb::ArbiterRequestFrame encoded;
    encoded.set_id(frame.id);
    encoded.set_probe_reply(frame.probe_reply);
    encoded.set_cluster_high(frame.cluster.high);
    encoded.set_cluster_low(frame.cluster.low);
    encoded.set_group(frame.group);
    encoded.set_is_overdue(frame.is_overdue);
    if (frame.report) {
        fill_node_report(*frame.report, encoded.mutable_report());
        encoded.mutable_report()->set_loss_percent(frame.loss_percent);
        if (frame.summary)
            fill_node_summary(*frame.summary, encoded.mutable_report()->mutable_summary());
    } else if (const auto* bid = std::get_if<ArbiterBid>(&frame.request)) {
        pb::ArbiterBid* encoded_bid = encoded.mutable_bid();
        for (const VoterId& voter_id : bid->voter_ids) fill(voter_id, encoded_bid->add_voter_ids());
    } else if (const auto* vote = std::get_if<ArbiterVoteRequest>(&frame.request)) {
        pb::ArbiterVoteRequest* v = encoded.mutable_vote();
        v->set_epoch(vote->epoch.value);
        fill(vote->candidate, v->mutable_candidate());
        for (const VoterId& m : vote->voters) fill(m, v->add_voters());
        v->set_last_epoch(vote->last_epoch.value);
    } else if (const auto* set = std::get_if<InSyncSet>(&frame.request)) {
        fill(*set, encoded.mutable_in_sync());
    } else if (const auto* retirement = std::get_if<ArbiterRetirement>(&frame.request)) {
        fill(retirement->confirmed, encoded.mutable_retirement());
    }
    // A query is never refused, so it needs no outline.
    if (!std::holds_alternative<ArbiterQuery>(frame.request))
        fill(frame.requester.outline, encoded.mutable_outline());
    encoded.set_has_proved_quorum(frame.requester.has_proved_quorum);
    encoded.set_startup_wait_us(uint64_t(frame.requester.startup_wait_us));
    return encoded.SerializeAsString();
}

std::string encode(const ArbiterResponseFrame& frame) {
    pb::ArbiterResponseFrame encoded;
    encoded.set_id(frame.id);
    encoded.set_granted(frame.granted);
    encoded.set_refused(frame.refused);
    encoded.set_disk_problem(frame.disk_problem.substr(0, kMaxRefusalBytes));
    encoded.mutable_running_nodes()->Add(frame.running_nodes.begin(), frame.running_nodes.end());
    for (const ClusterId& cluster : frame.retired) {
        pb::ArbiterResponseFrame::Group& group = *encoded.add_retired();
        group.set_cluster_high(cluster.high);
        group.set_cluster_low(cluster.low);
    }
    if (frame.notice) {
        encoded.mutable_notice()->set_probe(frame.notice->probe);
        encoded.mutable_notice()->set_refused_clones(frame.notice->refused_clones);
    }
    if (!frame.refused.empty()) return encoded.SerializeAsString();
    encoded.set_ballot(frame.record.ballot.value);
    fill(frame.record.voted_for, encoded.mutable_voted_for());
    fill(frame.record.in_sync, encoded.mutable_in_sync());
    if (frame.record.confirmed) fill(frame.record.confirmed, encoded.mutable_confirmed());
    encoded.set_is_waiting(frame.is_waiting);
    return encoded.SerializeAsString();
}

Result<ArbiterRequestFrame> decode_arbiter_request(std::string_view bytes) {
    pb::ArbiterRequestFrame encoded;
    if (!encoded.ParseFromArray(bytes.data(), int(bytes.size())))
        return malformed_arbiter_message("truncated or corrupt data");
    if (encoded.group().size() > kMaxGroupNameBytes)
        return malformed_arbiter_message("the group name is too long");
    ArbiterRequestFrame frame{encoded.id(),
                              {encoded.cluster_high(), encoded.cluster_low()},
                              encoded.group(),
                              ArbiterQuery{},
                              encoded.probe_reply(),
                              encoded.is_overdue()};
    if (!frame.cluster && !frame.probe_reply && !encoded.has_report())
        return malformed_arbiter_message("the cluster ID is missing");
    std::optional<LedgerOutline> outline = outline_of(encoded.outline());
    if (!outline) return malformed_arbiter_message("the ledger's outline is too long");
    frame.requester = {std::move(*outline), encoded.has_proved_quorum(),
                       int64_t(std::min<uint64_t>(encoded.startup_wait_us(), kMaxStartupWaitUs))};
    if (encoded.has_vote()) {
        const pb::ArbiterVoteRequest& v = encoded.vote();
        if (size_t(v.voters_size()) > kMaxArbiterVoters)
            return malformed_arbiter_message("the list of voters is too long");
        frame.request = ArbiterVoteRequest{Epoch(v.epoch()), voter_id_of(v.candidate()),
                                           voter_ids_of(v.voters()), Epoch(v.last_epoch())};
    } else if (encoded.has_in_sync()) {
        InSyncSet set = in_sync_set_of(encoded.in_sync());
        if (!set.epoch) return malformed_arbiter_message("the in-sync set has epoch 0");
        if (const auto valid = validate(set); !valid)
            return malformed_arbiter_message(valid.error());
        frame.request = std::move(set);
    } else if (encoded.has_bid()) {
        if (size_t(encoded.bid().voter_ids_size()) > kMaxArbiterVoters)
            return malformed_arbiter_message("the bid has too many voters");
        frame.request = ArbiterBid{voter_ids_of(encoded.bid().voter_ids())};
    } else if (encoded.has_retirement()) {
        frame.request = ArbiterRetirement{entry_id_of(encoded.retirement())};
    } else if (encoded.has_report()) {
        if (size_t(encoded.report().groups_size()) > kMaxReportedGroups)
            return malformed_arbiter_message("the report has too many groups");
        frame.report = node_report_of(encoded.report());
        frame.loss_percent = std::min(encoded.report().loss_percent(), 100u);
        if (encoded.report().has_summary())
            frame.summary = node_summary_of(encoded.report().summary());
    }
    return frame;
}

Result<ArbiterResponseFrame> decode_arbiter_response(std::string_view bytes) {
    pb::ArbiterResponseFrame encoded;
    if (!encoded.ParseFromArray(bytes.data(), int(bytes.size())))
        return malformed_arbiter_message("truncated or corrupt data");
    if (encoded.refused().size() > kMaxRefusalBytes)
        return malformed_arbiter_message("the reason for the refusal is too long");
    ArbiterResponseFrame frame{encoded.id(),
                               encoded.granted(),
                               {Epoch(encoded.ballot()), voter_id_of(encoded.voted_for()),
                                in_sync_set_of(encoded.in_sync()),
                                entry_id_of(encoded.confirmed())},
                               encoded.refused()};
    if (const auto valid = validate(frame.record.in_sync); !valid)
        return malformed_arbiter_message(valid.error());
    if (encoded.disk_problem().size() > kMaxRefusalBytes)
        return malformed_arbiter_message("the description of the disk problem is too long");
    frame.disk_problem = encoded.disk_problem();
    frame.is_waiting = encoded.is_waiting();
    if (size_t(encoded.retired_size()) > kMaxReportedGroups)
        return malformed_arbiter_message("the list of retired groups is too long");
    for (const pb::ArbiterResponseFrame::Group& group : encoded.retired())
        frame.retired.push_back({group.cluster_high(), group.cluster_low()});
    if (size_t(encoded.running_nodes_size()) > kMaxArbiterVoters)
        return malformed_arbiter_message("the list of running nodes is too long");
    frame.running_nodes.assign(encoded.running_nodes().begin(), encoded.running_nodes().end());
    if (encoded.has_notice()) {
        if (encoded.notice().refused_clones().size() > kMaxRefusalBytes)
            return malformed_arbiter_message("the list of rejected cluster clones is too long");
        frame.notice = ArbiterNotice{encoded.notice().probe(), encoded.notice().refused_clones()};
    }
    return frame;
}

}  // namespace assent::wire
