#include "wire/arbiter_codec.h"

#include <algorithm>
#include <fmt/format.h>

#include "proto/arbiter.pb.h"

namespace assent::wire {

namespace {

constexpr size_t kMaxGroupNameBytes = 64;
constexpr size_t kMaxRefusalBytes = 1024;

template <typename Members> std::vector<Member> members_of(const Members& from) {
    std::vector<Member> members;
    for (const pb::Member& m : from) members.push_back(member_of(m));
    return members;
}

const char* validate(const InSyncSet& set) {
    if (set.members.size() > kMaxArbiterMembers) return "the in-sync set is too large";
    if (std::adjacent_find(set.members.begin(), set.members.end(), std::greater_equal<>()) !=
        set.members.end())
        return "the in-sync set is not sorted";
    return set.epoch && set.members.empty() ? "the in-sync set is empty" : nullptr;
}

void fill_node_report(const NodeReport& from, pb::NodeReport* to) {
    for (const GroupReadiness& group : from) {
        pb::NodeReport::Group* encoded = to->add_groups();
        encoded->set_cluster_high(group.cluster.high);
        encoded->set_cluster_low(group.cluster.low);
        encoded->set_ledger(group.ledger.value);
        encoded->set_is_ready(group.is_ready);
        encoded->set_is_preferred(group.is_preferred);
    }
}

NodeReport node_report_of(const pb::NodeReport& from) {
    NodeReport report;
    for (const pb::NodeReport::Group& group : from.groups()) {
        report.push_back({{group.cluster_high(), group.cluster_low()},
                          LedgerId(group.ledger()),
                          group.is_ready(),
                          group.is_preferred()});
    }
    return report;
}

Error malformed_arbiter_message(const char* reason) {
    return Error{fmt::format("malformed arbiter message: {}", reason)};
}

}  // namespace

void fill(const Member& from, pb::Member* to) {
    to->set_node(from.node.value);
    to->set_ledger(from.ledger.value);
}

Member member_of(const pb::Member& from) { return {NodeId(from.node()), LedgerId(from.ledger())}; }

void fill(const InSyncSet& from, pb::InSyncSet* to) {
    to->set_epoch(from.epoch.value);
    to->set_generation(from.generation);
    for (const Member& m : from.members) fill(m, to->add_members());
    to->set_digest(from.digest);
}

InSyncSet in_sync_set_of(const pb::InSyncSet& from) {
    return {Epoch(from.epoch()), from.generation(), members_of(from.members()), from.digest()};
}

std::string encode(const ArbiterRequestFrame& frame) {
    pb::ArbiterQuestion encoded;
    encoded.set_id(frame.id);
    encoded.set_probe_reply(frame.probe_reply);
    encoded.set_cluster_high(frame.cluster.high);
    encoded.set_cluster_low(frame.cluster.low);
    encoded.set_group(frame.group);
    encoded.set_is_overdue(frame.is_overdue);
    if (frame.report) {
        fill_node_report(*frame.report, encoded.mutable_report());
    } else if (const auto* bid = std::get_if<ArbiterBid>(&frame.request)) {
        pb::ArbiterBid* encoded_bid = encoded.mutable_bid();
        for (const Member& member : bid->members) fill(member, encoded_bid->add_members());
    } else if (const auto* vote = std::get_if<ArbiterVoteRequest>(&frame.request)) {
        pb::VoteFor* v = encoded.mutable_vote();
        v->set_epoch(vote->epoch.value);
        fill(vote->candidate, v->mutable_candidate());
        for (const Member& m : vote->voters) fill(m, v->add_voters());
        v->set_last_epoch(vote->last_epoch.value);
    } else if (const auto* set = std::get_if<InSyncSet>(&frame.request)) {
        fill(*set, encoded.mutable_record());
    }
    return encoded.SerializeAsString();
}

std::string encode(const ArbiterResponseFrame& frame) {
    pb::ArbiterAnswer encoded;
    encoded.set_id(frame.id);
    encoded.set_yes(frame.granted);
    encoded.set_refused(frame.refused);
    encoded.set_disk_problem(frame.disk_problem.substr(0, kMaxRefusalBytes));
    if (frame.notice) {
        encoded.mutable_notice()->set_probe(frame.notice->probe);
        encoded.mutable_notice()->set_refused_clones(frame.notice->refused_clones);
    }
    if (!frame.refused.empty()) return encoded.SerializeAsString();
    encoded.set_ballot(frame.record.ballot.value);
    fill(frame.record.voted_for, encoded.mutable_voted_for());
    fill(frame.record.in_sync, encoded.mutable_in_sync());
    return encoded.SerializeAsString();
}

// GCC 12 wrongly reports that the inactive alternatives of the moved request are used
// uninitialized.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"
#endif
Result<ArbiterRequestFrame> decode_arbiter_request(std::string_view bytes) {
    pb::ArbiterQuestion encoded;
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
    if (encoded.has_vote()) {
        const pb::VoteFor& v = encoded.vote();
        if (size_t(v.voters_size()) > kMaxArbiterMembers)
            return malformed_arbiter_message("the list of voters is too long");
        frame.request = ArbiterVoteRequest{Epoch(v.epoch()), member_of(v.candidate()),
                                           members_of(v.voters()), Epoch(v.last_epoch())};
    } else if (encoded.has_record()) {
        InSyncSet set = in_sync_set_of(encoded.record());
        if (const char* reason = set.epoch ? validate(set) : "the in-sync set has epoch 0")
            return malformed_arbiter_message(reason);
        frame.request = std::move(set);
    } else if (encoded.has_bid()) {
        if (size_t(encoded.bid().members_size()) > kMaxArbiterMembers)
            return malformed_arbiter_message("the bid has too many members");
        frame.request = ArbiterBid{members_of(encoded.bid().members())};
    } else if (encoded.has_report()) {
        if (size_t(encoded.report().groups_size()) > kMaxReportedGroups)
            return malformed_arbiter_message("the report has too many groups");
        frame.report = node_report_of(encoded.report());
    }
    return frame;
}
#pragma GCC diagnostic pop

Result<ArbiterResponseFrame> decode_arbiter_response(std::string_view bytes) {
    pb::ArbiterAnswer encoded;
    if (!encoded.ParseFromArray(bytes.data(), int(bytes.size())))
        return malformed_arbiter_message("truncated or corrupt data");
    if (encoded.refused().size() > kMaxRefusalBytes)
        return malformed_arbiter_message("the reason for the refusal is too long");
    ArbiterResponseFrame frame{encoded.id(),
                               encoded.yes(),
                               {Epoch(encoded.ballot()), member_of(encoded.voted_for()),
                                in_sync_set_of(encoded.in_sync())},
                               encoded.refused()};
    if (const char* reason = validate(frame.record.in_sync))
        return malformed_arbiter_message(reason);
    if (encoded.disk_problem().size() > kMaxRefusalBytes)
        return malformed_arbiter_message("the description of the disk problem is too long");
    frame.disk_problem = encoded.disk_problem();
    if (encoded.has_notice()) {
        if (encoded.notice().refused_clones().size() > kMaxRefusalBytes)
            return malformed_arbiter_message("the list of rejected cluster clones is too long");
        frame.notice = ArbiterNotice{encoded.notice().probe(), encoded.notice().refused_clones()};
    }
    return frame;
}

}  // namespace assent::wire
