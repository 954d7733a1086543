#include "daemon/group/restore/coordinator.h"

#include "common/codec/member_table.h"
#include "consensus/core/text.h"
#include "daemon/group/messages.h"

namespace assent::restore {

namespace {

// A node that seems to be running counts as absent after this time without a report. The time
// includes closing the node's ledger and creating a new one.
constexpr int64_t kReportTimeoutUs = 20'000'000;
constexpr int64_t kArbiterTimeoutUs = 3'000'000;
// An attempt whose client has been silent for this time gives way to another one.
constexpr int64_t kClientTimeoutUs = 2'000'000;

pb::Reply make_risk_reply(const Assessment& assessment, bool is_refused) {
    pb::Reply reply = is_refused ? make_reply(pb::NEEDS_FORCE, "the restore would not be safe")
                                 : make_reply(pb::DONE);
    reply.set_result(assessment.summary.SerializeAsString());
    return reply;
}

bool can_win_with_arbiters(Survey survey) {
    survey.is_prediction = true;
    return !(assess_restore(survey).summary.risks() & pb::RISK_ABSENT_NODES);
}

}  // namespace

Coordinator::Coordinator(Cohort& cohort, Core& core, const Ports& ports, Incarnation incarnation)
    : cohort_(cohort), core_(core), ports_(ports),
      last_question_id_(incarnation.value ^ uint64_t(1) << 63) {}

pb::Reply Coordinator::handle_request(const pb::RestoreRequest& request,
                                      const std::vector<NodeId>& connections) {
    constexpr size_t kMaxArbiterKeyBytes = 48;
    const pb::SnapshotRestoreRequest& snapshot = request.snapshot();
    const ClusterId successor{request.new_cluster_high(), request.new_cluster_low()};
    const ClusterId origin{snapshot.cluster_high(), snapshot.cluster_low()};
    if (!successor || !origin || successor == origin || !snapshot.index() ||
        snapshot.index() >> 60 || request.arbiter_key().size() > kMaxArbiterKeyBytes ||
        !wire::is_valid_backlog(request.backlog(), snapshot.index()))
        return make_reply(pb::BAD_REQUEST,
                          "the snapshot's header is invalid. Restore another file");
    if (core_.cluster() == successor) {
        attempt_.reset();
        return make_reply(pb::DONE);
    }
    if (core_.config().cluster == successor) return make_reply(pb::BUSY, "creating the new ledger");
    if (core_.online_nodes().empty() || nodelist_.empty())
        return make_reply(pb::BUSY, "waiting for corosync on this node");

    const int64_t now_us = ports_.clock.raw_us();
    if (!attempt_ || attempt_->survey.successor != successor) {
        if (attempt_ && now_us - attempt_->last_request_us < kClientTimeoutUs)
            return make_reply(pb::BUSY, "waiting for another restore on this node");
        attempt_ = Attempt{{successor, origin}};
    }
    attempt_->last_request_us = now_us;
    attempt_->survey.saved =
        make_saved_state({request.saved().cluster_high(), request.saved().cluster_low()},
                         request.saved().index());
    if (const NodeId node = survey_nodes(connections))
        return make_reply(pb::BUSY, fmt::format("waiting for {:node}", node));
    Assessment assessment = assess_restore(attempt_->survey);
    assessment.summary.set_keeps_device_vote(
        std::ranges::all_of(attempt_->survey.reports,
                            [this](const auto& item) { return cohort_.is_in_ring(item.first); }));
    pb::Reply reply = advance(request, assessment);
    if (reply.code() != pb::BUSY && request.phase() != pb::RestoreRequest::STOP_WRITES)
        attempt_.reset();
    return reply;
}

pb::Reply Coordinator::advance(const pb::RestoreRequest& request, const Assessment& assessment) {
    const Survey& survey = attempt_->survey;
    for (const auto& [node, report] : survey.reports) {
        if (contains(report.record().retired(), survey.successor) ||
            (survey.has_retired(report) && report.has_current())) {
            return make_reply(pb::CANCELLED,
                              fmt::format("{:node} has taken part in another restore of the group "
                                          "in the meantime. Run only one restore at a time",
                                          node));
        }
        if (survey.has_retired(report)) attempt_->has_begun_retiring = true;
    }
    const bool is_refused = assessment.summary.risks() & ~request.accepted_risks();
    const bool is_switch = request.phase() == pb::RestoreRequest::SWITCH;
    if (!attempt_->has_begun_retiring || !is_switch) {
        if ((assessment.summary.risks() & pb::RISK_ABSENT_NODES) &&
            !survey_arbiters(assessment, false))
            return make_reply(pb::BUSY, "waiting for the arbiters");
        if (should_await_applications(request, assessment))
            return make_reply(pb::BUSY, "waiting for an application to catch up");
        if (request.phase() == pb::RestoreRequest::STOP_WRITES && !are_writes_settled(assessment))
            return make_reply(pb::BUSY, "waiting for the writes in flight");
        if (!is_switch || is_refused) return make_risk_reply(assessment, is_refused);
    }
    if (!survey.have_all_retired()) return retire_next_node(request, assessment);
    if (!(assessment.summary.risks() & pb::RISK_ABSENT_NODES)) {
        cohort_.record_final_election();
    } else if (!(request.accepted_risks() & pb::RISK_ABSENT_NODES) &&
               !can_win_with_arbiters(survey)) {
        // Retiring the arbiters would only stop a master that continues behind a partition.
        return survey_arbiters(assessment, false)
                   ? make_risk_reply(assessment, true)
                   : make_reply(pb::BUSY, "waiting for the arbiters");
    }
    if (!survey_arbiters(assessment, true))
        return make_reply(pb::BUSY, "retiring the old data at the arbiters");
    if (is_refused) return make_risk_reply(assessment, true);

    const int64_t now_us = ports_.clock.raw_us();
    if (!attempt_->retired_since_us) attempt_->retired_since_us = now_us;
    if (const int64_t remaining_us = *attempt_->retired_since_us + assessment.wait_us - now_us;
        remaining_us > 0) {
        return make_reply(pb::BUSY,
                          fmt::format("waiting {} s until earlier leases and locks have expired",
                                      (remaining_us + 999'999) / 1'000'000));
    }
    bootstrap(request, assessment);
    return make_reply(pb::BUSY, "creating the new ledger");
}

// ---- The nodes

// Just after an election or a restore, the applications are about to know the leases. A refusal at
// that moment would ask the operator to override a check that is about to pass.
bool Coordinator::should_await_applications(const pb::RestoreRequest& request,
                                            const Assessment& assessment) {
    constexpr int64_t kMaxWaitUs = 3'000'000;
    if (!(assessment.summary.risks() & ~request.accepted_risks() & pb::RISK_UNKNOWN_LEASES))
        return false;
    const int64_t now_us = ports_.clock.raw_us();
    if (!attempt_->lagging_since_us) attempt_->lagging_since_us = now_us;
    const auto has_ledger = [](const auto& item) { return item.second.has_current(); };
    return std::ranges::any_of(attempt_->survey.reports, has_ledger) &&
           now_us - *attempt_->lagging_since_us < kMaxWaitUs;
}

// Starts the stop of writes. Returns true once no node proposes writes and this node has applied
// them all, or when that has taken too long. A write that the client then fails to save is a risk.
bool Coordinator::are_writes_settled(const Assessment& assessment) {
    constexpr int64_t kMaxWaitUs = 3'000'000;
    const int64_t now_us = ports_.clock.raw_us();
    if (!attempt_->stopped_since_us) attempt_->stopped_since_us = now_us;
    const auto has_stopped = [](const auto& item) { return item.second.has_stopped_writes(); };
    return now_us - *attempt_->stopped_since_us >= kMaxWaitUs ||
           (std::ranges::all_of(attempt_->survey.reports, has_stopped) &&
            core_.applied().value >= assessment.summary.unsaved_index());
}

// Requests new reports, and forgets those of nodes that have become absent before they retired.
// Returns a node whose first report is still expected, or 0.
NodeId Coordinator::survey_nodes(const std::vector<NodeId>& connections) {
    Survey& survey = attempt_->survey;
    survey.nodelist = nodelist_;
    survey.non_voters = non_voters_;
    std::set<NodeId> running(connections.begin(), connections.end());
    running.insert(core_.online_nodes().begin(), core_.online_nodes().end());
    running.erase(cohort_.node());
    pb::RestoreMessage message;
    *message.mutable_survey() = to_key(survey.successor);
    message.set_stops_writes(attempt_->stopped_since_us.has_value());
    if (message.stops_writes()) cohort_.stop_writes(cohort_.node());
    for (NodeId node : running) cohort_.send(node, message);

    const int64_t now_us = ports_.clock.raw_us();
    std::erase_if(running, [&](NodeId node) {
        return now_us - attempt_->asked_since_us.try_emplace(node, now_us).first->second >=
               kReportTimeoutUs;
    });
    std::erase_if(survey.reports, [&](const auto& item) {
        return !running.contains(item.first) && !survey.has_retired(item.second);
    });
    survey.reports[cohort_.node()] = cohort_.make_report();
    for (NodeId node : running) {
        if (!survey.reports.contains(node)) return node;
    }
    return {};
}

void Coordinator::handle_report(NodeId from, const pb::RestoreReport& report) {
    if (!attempt_ || to_id(report.survey()) != attempt_->survey.successor) return;
    // A node that was absent may have served until just now.
    if (!attempt_->survey.reports.contains(from)) attempt_->retired_since_us.reset();
    attempt_->survey.reports[from] = report;
    attempt_->asked_since_us.erase(from);
}

// The master retires last, because only the master knows exactly which writes are confirmed. A
// follower that took over from it might not learn that before its own retirement.
pb::Reply Coordinator::retire_next_node(const pb::RestoreRequest& request,
                                        const Assessment& assessment) {
    const Survey& survey = attempt_->survey;
    attempt_->has_begun_retiring = true;
    attempt_->arbiters_asked_since_us.reset();
    attempt_->retired_since_us.reset();
    const auto rank = [&](const auto& item) {
        return std::tuple(survey.has_retired(item.second), item.second.is_master(),
                          item.first == cohort_.node());
    };
    const auto& [node, report] = *std::ranges::min_element(survey.reports, {}, rank);
    pb::RestoreMessage message;
    pb::Succession& succession = *message.mutable_retire();
    *succession.mutable_successor() = to_key(survey.successor);
    *succession.mutable_retired() = assessment.clusters;
    succession.set_ledger(report.ledger());
    succession.set_min_voters(assessment.min_voters);
    succession.mutable_saved()->Add(assessment.saved.begin(), assessment.saved.end());
    *succession.add_saved() = make_saved_state(survey.successor, request.snapshot().index());
    succession.set_arbiter_key(assessment.arbiter_key.empty() ? request.arbiter_key()
                                                              : assessment.arbiter_key);
    if (node == cohort_.node()) {
        cohort_.handle_message(node, message);
    } else {
        cohort_.send(node, message);
    }
    return make_reply(pb::BUSY, fmt::format("setting the data of {:node} aside", node));
}

void Coordinator::bootstrap(const pb::RestoreRequest& request, const Assessment& assessment) {
    const pb::HistoryPoint& point = request.snapshot().point();
    pb::MemberTable table;
    if (request.has_backlog()) *table.mutable_restored() = request.backlog();
    core_.post(event::Bootstrap{.token = Token(),
                                .ancestor = {attempt_->survey.snapshot_cluster,
                                             Index(request.snapshot().index())},
                                .ancestor_digest = point.digest(),
                                .ancestor_fencing_number =
                                    std::max(point.fencing_number(), assessment.fencing_number),
                                .min_fencing_number = request.min_fencing_number(),
                                .cluster = attempt_->survey.successor,
                                .arbiter_key = assessment.arbiter_key,
                                .member_table = table.SerializeAsString(),
                                .application_version = point.application_version()});
}

// ---- The arbiters

// Reads or retires the records of the live clusters. Returns true when all arbiters have responded
// or have run out of time.
bool Coordinator::survey_arbiters(const Assessment& assessment, bool should_retire) {
    bool is_complete = true;
    for (const auto& [cluster, config] : assessment.live_clusters) {
        for (const Arbitration* arbitration : {&config.arbitration, &config.outgoing_arbitration}) {
            for (const ArbiterEndpoint& arbiter : arbitration->arbiters) {
                const auto& records = attempt_->survey.arbiter_records;
                const auto found = records.find({cluster, arbiter.id});
                if (found != records.end() && (!should_retire || found->second.is_retired()))
                    continue;
                is_complete = false;
                ask_arbiter(arbiter.address, cluster, should_retire);
            }
        }
    }
    const int64_t now_us = ports_.clock.raw_us();
    if (!attempt_->arbiters_asked_since_us) attempt_->arbiters_asked_since_us = now_us;
    return is_complete || now_us - *attempt_->arbiters_asked_since_us >= kArbiterTimeoutUs;
}

void Coordinator::ask_arbiter(const std::string& address, const ClusterId& cluster,
                              bool should_retire) {
    constexpr size_t kMaxQuestions = 256;
    const auto arbiter = arbiters_.find(address);
    if (arbiter == arbiters_.end()) return;
    // The arbiter grants this vote whatever its in-sync set is, and accepts no set afterwards. The
    // assessment then applies rule R13 to the final set.
    const VoterId candidate{cohort_.node(), LedgerId(1)};
    OutgoingArbiterRequest out{address, ++last_question_id_, ArbiterQuery{}, cluster};
    if (should_retire)
        out.request = ArbiterVoteRequest{kAbandonedEpoch, candidate, {candidate}, kAbandonedEpoch};
    questions_[out.id] = {cluster, arbiter->second};
    if (questions_.size() > kMaxQuestions) questions_.erase(questions_.begin());
    ports_.arbiters->send_request(cluster, out);
}

bool Coordinator::intercept_event(const Event& event) {
    if (const auto* list = std::get_if<event::NodeList>(&event)) {
        nodelist_.clear();
        non_voters_.clear();
        for (const ListedNode& listed : list->nodes) {
            nodelist_.push_back(listed.node);
            if (!listed.votes) non_voters_.insert(listed.node);
        }
    } else if (const auto* connection = std::get_if<event::ArbiterConnection>(&event)) {
        arbiters_.erase(connection->address);
        if (connection->id) arbiters_[connection->address] = connection->id;
    } else if (const auto* response = std::get_if<event::ArbiterResponse>(&event)) {
        const auto question = questions_.extract(response->request_id);
        if (!question) return false;
        const auto& [cluster, arbiter] = question.mapped();
        if (response->record.is_retired()) retired_at_arbiter_[arbiter] = cluster;
        if (!attempt_) return true;
        ArbiterRecord& record = attempt_->survey.arbiter_records[{cluster, arbiter}];
        if (!record.is_retired()) record = response->record;
        return true;
    }
    return false;
}

void Coordinator::tick() {
    cohort_.tick(nodelist_.size() - non_voters_.size());
    if (!cohort_.has_joined_successor() || ports_.clock.raw_us() < next_tick_us_) return;
    next_tick_us_ = ports_.clock.raw_us() + kArbiterTimeoutUs;
    const ClusterId previous = to_id(cohort_.record().last_ledger().cluster());
    if (!cohort_.is_retired(previous)) return;
    for (const auto& [address, arbiter] : arbiters_) {
        if (retired_at_arbiter_[arbiter] != previous) ask_arbiter(address, previous, true);
    }
}

}  // namespace assent::restore
