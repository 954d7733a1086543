#include "daemon/group/results/result_exchange.h"

#include <algorithm>

#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent {

namespace {

constexpr int kMaxChecksumsPerReport = 8'192;
constexpr std::chrono::milliseconds kMinReportRequestInterval{20};
constexpr std::chrono::seconds kMissedReportInterval{1};

bool is_well_formed(const pb::ResultReport& report) {
    if (report.steps_size() != report.checksums_size() || report.after() > report.upto().index())
        return false;
    uint64_t room = report.upto().index() - report.after();
    for (const uint64_t step : report.steps()) {
        if (step == 0 || step > room) return false;
        room -= step;
    }
    return true;
}

}  // namespace

void ResultExchange::handle_connections(const std::vector<NodeId>& connected) {
    std::erase_if(links_,
                  [&](const auto& item) { return !std::ranges::contains(connected, item.first); });
    for (auto& [node, peer] : peers_) {
        if (!links_.contains(node)) peer.opinion.clear_mismatch();
    }
    const ResultLog* log = driver_.result_log();
    for (const NodeId node : connected) {
        // The node may have restarted with another store, so both sides request the whole log.
        if (links_.try_emplace(node, Link{.sent = log ? log->applied() : Index()}).second)
            peers_[node].log.set_applied(Index());
    }
}

bool ResultExchange::handle_forwarded(NodeId from, const pb::Forwarded& forwarded) {
    if (!forwarded.has_result_report() && !forwarded.has_results_wanted_after()) return false;
    if (!driver_.result_log()) return true;
    track_changes();
    if (forwarded.has_result_report()) {
        handle_report(from, forwarded.result_report());
    } else if (const auto link = links_.find(from); link != links_.end()) {
        link->second.sent =
            std::min(Index(forwarded.results_wanted_after()), driver_.result_log()->applied());
        send_report(from, link->second);
    }
    return true;
}

void ResultExchange::handle_report(NodeId from, const pb::ResultReport& report) {
    if (!is_well_formed(report)) return;
    const Index upto(report.upto().index());
    Index index(report.after());
    Peer& peer = peers_[from];
    const bool has_gap =
        index > peer.log.applied() || (index && report.application_version() != peer.log.version());
    const bool is_usable =
        !has_gap &&
        (!upto || (ledger_contains(core_, report.upto()) && has_same_skips(core_, report.upto())));
    if (const auto link = links_.find(from); link != links_.end()) {
        link->second.missed = is_usable ? std::nullopt : std::optional(upto);
        if (is_usable) link->second.next_retry = {};
    }
    peer.log.set_version(report.application_version());
    if (!is_usable) return;
    peer.opinion = report.opinion();
    peer.log.set_applied(index);
    for (int i = 0; i < report.steps_size(); ++i) {
        index = Index(index.value + report.steps(i));
        peer.log.add(index, report.checksums(i));
    }
    peer.log.set_applied(upto);
    peer.log.mark_lost(std::min(upto, Index(report.lost_upto())));
}

void ResultExchange::request_report(NodeId node) {
    const auto link = links_.find(node);
    const std::chrono::microseconds now(ports_.clock.raw_us());
    if (link == links_.end() || now < link->second.next_request ||
        core_.protocol_version(node) < kProtocolWithResults)
        return;
    link->second.next_request = now + kMinReportRequestInterval;
    link->second.next_retry = now + kMissedReportInterval;
    pb::Forwarded forwarded = make_forwarded(group_);
    forwarded.set_results_wanted_after(peers_[node].log.applied().value);
    ports_.peers.forward(node, forwarded.SerializeAsString());
}

void ResultExchange::schedule_reports() {
    for (auto& [node, link] : links_) link.is_report_due = true;
}

// A skip or a recovery changes the results of writes that have already been reported.
void ResultExchange::track_changes() {
    const ClusterId history = find_current_history_id(core_);
    const bool has_new_history = std::exchange(history_, history) != history;
    if (has_new_history) peers_.clear();
    const uint64_t generation = driver_.result_log()->generation();
    if (std::exchange(generation_, generation) == generation && !has_new_history) return;
    for (auto& [node, link] : links_) {
        link.sent = Index();
        link.is_report_due = true;
        if (has_new_history) link.missed = Index();
    }
}

void ResultExchange::send_report(NodeId node, Link& link) {
    if (core_.protocol_version(node) < kProtocolWithResults) return;
    const ResultLog& log = *driver_.result_log();
    pb::Forwarded forwarded = make_forwarded(group_);
    pb::ResultReport& report = *forwarded.mutable_result_report();
    Index previous = link.sent, upto = log.applied();
    for (const auto& [index, checksum] : log.items_after(link.sent)) {
        if (report.steps_size() == kMaxChecksumsPerReport) {
            upto = previous;
            break;
        }
        report.add_steps(index.value - std::exchange(previous, index).value);
        report.add_checksums(checksum);
    }
    report.set_after(link.sent.value);
    *report.mutable_upto() = history_point(core_, upto);
    report.mutable_upto()->set_skip_digest(compute_skip_digest(core_, upto));
    report.set_application_version(log.version());
    report.set_lost_upto(log.lost_upto().value);
    *report.mutable_opinion() = describe_opinion_(node);
    if (!ports_.peers.forward(node, forwarded.SerializeAsString())) return;
    link.sent = upto;
    link.is_report_due = false;
    if (upto < log.applied()) send_report(node, link);
}

void ResultExchange::flush() {
    if (!driver_.has_compared_results()) return;
    track_changes();
    const auto master = links_.find(core_.master());
    if (master != links_.end() && master->second.sent < driver_.result_log()->applied())
        send_report(master->first, master->second);
    for (const auto& [node, link] : links_) {
        if (link.missed && *link.missed <= core_.durable() &&
            std::chrono::microseconds(ports_.clock.raw_us()) >= link.next_retry)
            request_report(node);
    }
}

void ResultExchange::tick() {
    if (!driver_.has_compared_results()) return;
    track_changes();
    for (auto& [node, link] : links_) {
        if (link.is_report_due || link.sent < driver_.result_log()->applied())
            send_report(node, link);
    }
}

}  // namespace assent
