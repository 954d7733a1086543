#include "daemon/group/members/member_service.h"

#include <fmt/format.h>

#include "consensus/core/text.h"
#include "daemon/group/messages.h"

namespace assent {

MemberService::MemberService(const Options& options, const EntryPtr& last_entry,
                             const DecidedEntryCache& cache, ApplicationDriver& driver, Core& core,
                             const Ports& ports)
    : group_(options.name), node_(options.node), core_(core), ports_(ports), roster_(last_entry),
      backlogs_(connect(options), roster_, cache, core, ports),
      keeper_(roster_, ring_, backlogs_, core, ports.clock),
      local_(connect(options), roster_, ring_, cache, core, ports),
      listeners_(options, local_, roster_, cache, core, ports),
      receipts_(options.counts_subscribers ? &local_ : nullptr, driver, core, ports.clock,
                std::bind_front(&MemberService::send_receipts, this)),
      waits_({options.node, options.incarnation, options.counts_subscribers,
              options.request_timeout_us, std::bind_front(&MemberService::send_query, this)},
             roster_, cache, core, ports),
      backlog_requests_(connect(options), roster_, cache, core, ports) {}

MemberService::Options MemberService::connect(Options options) {
    options.send_report = std::bind_front(&MemberService::send_report, this);
    return options;
}

// ---- Input

bool MemberService::handle_request(uint64_t session, const pb::Request& request) {
    if (request.join().member().is_listener()) {
        listeners_.start(session, request);
    } else if (request.has_join()) {
        local_.join(session, request);
    } else if (request.has_acks()) {
        waits_.start(session, request);
    } else if (request.has_backlog()) {
        backlog_requests_.start(session, request);
    } else if (request.has_member_table()) {
        pb::Reply reply;
        reply.set_id(request.id());
        reply.set_index(roster_.index().value);
        pb::MemberTable table = roster_.table();
        for (const pb::SubscriberBacklog& item : backlogs_.list()) *table.add_backlogs() = item;
        reply.set_result(table.SerializeAsString());
        ports_.clients.reply(session, reply);
    } else {
        return false;
    }
    return true;
}

bool MemberService::refuse_unknown_node(uint64_t session, const pb::Request& write) {
    const Config& config = core_.config();
    for (const uint32_t node : write.awaited_acks().nodes()) {
        if (config.voters.empty() || std::ranges::contains(core_.online_nodes(), NodeId(node)) ||
            std::ranges::count(config.voters, NodeId(node), &Voter::node))
            continue;
        const std::string reason =
            fmt::format("cannot wait for {:node}, because the group lacks it", NodeId(node));
        ports_.clients.complete(session, write.id(), make_reply(pb::BAD_REQUEST, reason));
        return true;
    }
    return false;
}

bool MemberService::handle_forwarded(NodeId from, const pb::Forwarded& forwarded) {
    if (!forwarded.member_report().empty()) {
        pb::MemberReport report;
        if (!report.ParseFromString(forwarded.member_report())) return true;
        ring_.handle_peer_ring(report.ring());
        if (report.has_ring()) local_.handle_ring_change();
        handle_report(from, std::move(report));
    } else if (!forwarded.receipt_query().empty()) {
        if (pb::ReceiptQuery query; query.ParseFromString(forwarded.receipt_query()))
            receipts_.handle_query(from, query);
    } else if (!forwarded.receipt_report().empty()) {
        if (pb::ReceiptReport report; report.ParseFromString(forwarded.receipt_report()))
            waits_.handle_report(from, report);
    } else {
        return false;
    }
    return true;
}

void MemberService::handle_report(NodeId from, pb::MemberReport report) {
    if (report.released_upto()) {
        if (from == core_.master()) backlogs_.release(Index(report.released_upto()));
    } else if (!report.full_nodes().empty()) {
        backlogs_.release_for_full_disks(report);
    } else if (!report.held_upto()) {
        keeper_.handle_report(from, std::move(report));
    } else if (const Index upto = backlogs_.handle_held_entries(from, report);
               upto && from != node_) {
        pb::MemberReport response;
        response.set_released_upto(upto.value);
        pb::Forwarded forwarded = make_forwarded(group_);
        response.SerializeToString(forwarded.mutable_member_report());
        ports_.peers.forward_urgent(from, forwarded.SerializeAsString());
    }
}

bool MemberService::handle_query_response(Token token, const Result<std::string>& response) {
    if (ReceiptSource::owns(token)) receipts_.handle_result(token, response);
    return ReceiptSource::owns(token);
}

void MemberService::handle_session_closed(uint64_t session) {
    local_.handle_session_closed(session);
    listeners_.handle_session_closed(session);
    waits_.handle_session_closed(session);
    backlog_requests_.handle_session_closed(session);
}

void MemberService::handle_master_change() {
    if (core_.master()) last_master_ = core_.master();
    keeper_.handle_master_change();
}

void MemberService::handle_view(const event::View& view) {
    ring_.handle_view(view);
    local_.handle_ring_change();
    // The regular reports would not reach a lost master, because its successor is elected at once.
    if (!ring_.has_lost_members_of(last_master_)) return;
    pb::MemberReport report;
    *report.mutable_ring() = *ring_.describe_ring();
    pb::Forwarded forwarded = make_forwarded(group_);
    report.SerializeToString(forwarded.mutable_member_report());
    ports_.peers.forward_urgent(last_master_, forwarded.SerializeAsString());
}

void MemberService::handle_decided(const Entry& entry) {
    roster_.add(entry);
    // The next compaction point must not displace the one that precedes a first subscriber.
    if (!backlogs_.is_retaining()) retain_backlogs();
    local_.schedule_review();
    keeper_.schedule_review();
}

void MemberService::handle_ledger_reset(const EntryPtr& last_entry) {
    roster_.restart(last_entry);
    backlogs_.handle_ledger_reset();
    retain_backlogs();
    local_.schedule_review();
}

// ---- Periodic work

void MemberService::tick() {
    local_.tick();
    backlogs_.tick();
    keeper_.tick();
    receipts_.tick();
    listeners_.tick();
    waits_.tick();
}

void MemberService::flush(Index next_index) {
    local_.flush();
    keeper_.flush(next_index);
    receipts_.flush();
    listeners_.flush();
    waits_.flush();
    backlog_requests_.flush();
}

void MemberService::retain_backlogs() {
    std::vector<Index> positions = local_.list_sent_indexes();
    if (const auto position = backlog_requests_.read_position()) positions.push_back(*position);
    backlogs_.retain(positions);
}

uint64_t MemberService::longest_timeout_ms() const {
    uint32_t timeout_ms = 0;
    for (const pb::GroupMember& member : roster_.table().members()) {
        if (member.needs_keepalives()) timeout_ms = std::max(timeout_ms, member.timeout_ms());
    }
    return timeout_ms;
}

// A subscriber without a CPG name exchanges messages with any spelling, so it adopts the others'.
std::vector<pb::GroupMember> MemberService::list_cpg_members(const std::string& cpg_name) const {
    std::string spelling = cpg_name.empty() ? group_ : cpg_name;
    for (const pb::GroupMember& member : roster_.table().members()) {
        if (!member.cpg_name().empty()) spelling = member.cpg_name();
    }
    std::vector<pb::GroupMember> rows;
    if (!cpg_name.empty() && spelling != cpg_name) return rows;
    for (const pb::GroupMember& member : roster_.table().members()) {
        if (!member.is_subscriber() || ring_.has_lost(NodeId(member.node()))) continue;
        pb::GroupMember& row = rows.emplace_back();
        row.set_cpg_name(spelling);
        row.set_node(member.node());
        row.set_pid(member.pid());
    }
    return rows;
}

// ---- Messages to other nodes

// The report overtakes queued writes, so that a busy link does not make members time out.
void MemberService::send_report(pb::MemberReport report) {
    if (core_.is_master()) return handle_report(node_, std::move(report));
    if (!core_.master() || core_.master() == node_) return;
    pb::Forwarded forwarded = make_forwarded(group_);
    report.SerializeToString(forwarded.mutable_member_report());
    if (report.has_backlog())
        return void(ports_.peers.forward(core_.master(), forwarded.SerializeAsString()));
    ports_.peers.forward_urgent(core_.master(), forwarded.SerializeAsString());
}

void MemberService::send_query(NodeId to, const pb::ReceiptQuery& query) {
    if (to == node_) return receipts_.handle_query(node_, query);
    pb::Forwarded forwarded = make_forwarded(group_);
    query.SerializeToString(forwarded.mutable_receipt_query());
    ports_.peers.forward(to, forwarded.SerializeAsString());
}

void MemberService::send_receipts(NodeId to, const pb::ReceiptReport& report) {
    if (to == node_) return waits_.handle_report(node_, report);
    pb::Forwarded forwarded = make_forwarded(group_);
    report.SerializeToString(forwarded.mutable_receipt_report());
    ports_.peers.forward(to, forwarded.SerializeAsString());
}

}  // namespace assent
