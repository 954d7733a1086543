#include "consensus/core/membership/peer.h"

#include <algorithm>
#include <variant>

namespace assent::core {

namespace {

// Returns a lower bound for the durable ballot of the sender of `message` (rule R1).
Epoch sender_ballot(const Message& message) {
    return std::visit(
        [](const auto& body) {
            if constexpr (requires { body.ballot; }) {
                return body.ballot;
            } else {
                return body.epoch;
            }
        },
        message);
}

// Returns the higher of two reports. Indexes are comparable only within one ballot, because a later
// master may legitimately have truncated the ledger.
ReportedProgress merge_progress(const ReportedProgress& first, const ReportedProgress& second) {
    if (first.ballot != second.ballot) return first.ballot > second.ballot ? first : second;
    return {first.ballot, std::max(first.durable, second.durable),
            std::max(first.accepted, second.accepted)};
}

}  // namespace

bool Peer::is_from_earlier_incarnation(const event::MessageReceived& received) const {
    const Header& header = received.header;
    // CPG delivers the messages of a node's incarnations in order. An incarnation that appears on
    // CPG for the first time may therefore be the newest one, even if it was seen earlier on a peer
    // connection and has been superseded since.
    const auto is_superseded = [&](const PastIncarnation& past) {
        return past.incarnation == header.incarnation &&
               (past.was_seen_on_cpg || !received.via_cpg);
    };
    if (std::any_of(past_incarnations_.begin(), past_incarnations_.end(), is_superseded))
        return true;
    // Incarnation numbers increase with each start, but only on the same ledger.
    if (header.ledger != ledger_id_ || header.incarnation > incarnation_) return false;
    // A rolled-back node restarts with a lower number. Once it has learned this, its STATUS
    // declares which incarnations it replaces (rule R15).
    const auto* status = std::get_if<Status>(&received.message);
    const bool replaces_current = status && status->replaced_incarnation >= incarnation_;
    return !replaces_current;
}

PeerObservation Peer::summarize_reports() const {
    const auto archived = archived_progress_.find(ledger_id_);
    ReportedProgress before_restart =
        archived == archived_progress_.end() ? ReportedProgress() : archived->second;
    for (const PastIncarnation& past : past_incarnations_) {
        if (past.ledger == ledger_id_)
            before_restart = merge_progress(before_restart, past.progress);
    }
    for (const auto& [stale_incarnation, report] : stale_reports_) {
        if (report.ledger == ledger_id_)
            before_restart = merge_progress(before_restart, report.progress);
    }
    return {ledger_id_, incarnation_, before_restart, progress_};
}

void Peer::begin_incarnation(const Header& header, int64_t now_us) {
    constexpr size_t kMaxPastIncarnations = 8;
    constexpr size_t kMaxArchivedLedgers = 8;
    if (incarnation_)
        past_incarnations_.push_back(
            {ledger_id_, incarnation_, progress_, last_cpg_incarnation_ == incarnation_});
    incarnation_ = header.incarnation;
    ledger_id_ = header.ledger;
    first_heard_us_ = now_us;
    cpg_sequence_ = status_sequence_ = 0;
    progress_ = ReportedProgress();

    // This incarnation may have been classified as past or stale because its messages arrived out
    // of order. Its reports must not be attributed to an earlier incarnation, because that would
    // look like a rollback.
    const auto misclassified = std::find_if(past_incarnations_.begin(), past_incarnations_.end(),
                                            [this](const PastIncarnation& past) {
                                                return past.incarnation == incarnation_;
                                            });
    if (misclassified != past_incarnations_.end()) {
        progress_ = misclassified->progress;
        past_incarnations_.erase(misclassified);
    }
    if (const auto stale = stale_reports_.extract(incarnation_))
        record_progress(stale.mapped().progress);

    if (past_incarnations_.size() > kMaxPastIncarnations) {
        const PastIncarnation& oldest = past_incarnations_.front();
        ReportedProgress& archived = archived_progress_[oldest.ledger];
        archived = merge_progress(archived, oldest.progress);
        past_incarnations_.pop_front();
        if (archived_progress_.size() > kMaxArchivedLedgers)
            archived_progress_.erase(archived_progress_.begin());
    }
}

void Peer::record_stale_message(const Header& header, const Message& message) {
    constexpr size_t kMaxStaleReports = 8;
    ReportedProgress progress{sender_ballot(message), {}, {}};
    // A heartbeat contains the master's durable index, but not the epoch of that entry. If the
    // index is at least the stored index, the entry is from the master's current epoch (rule R6).
    const auto* heartbeat = std::get_if<Heartbeat>(&message);
    if (heartbeat && heartbeat->announced.stored &&
        heartbeat->durable >= heartbeat->announced.stored) {
        progress = {heartbeat->epoch, {heartbeat->epoch, heartbeat->durable}, heartbeat->accepted};
    }
    StaleReport& report = stale_reports_[header.incarnation];
    report = {header.ledger, merge_progress(report.progress, progress)};
    if (stale_reports_.size() > kMaxStaleReports) stale_reports_.erase(stale_reports_.begin());
}

void Peer::record_message(const event::MessageReceived& received) {
    if (received.via_cpg) {
        if (received.header.sequence <= cpg_sequence_) status_sequence_ = 0;
        cpg_sequence_ = received.header.sequence;
        cpg_ring_sequence_ = received.header.ring.sequence;
        last_cpg_incarnation_ = received.header.incarnation;
    }
    record_progress({sender_ballot(received.message), {}, {}});
}

void Peer::record_progress(const ReportedProgress& progress) {
    progress_ = merge_progress(progress_, progress);
}

bool Peer::advance_status_sequence(uint64_t sequence) {
    if (sequence && sequence <= status_sequence_) return false;
    status_sequence_ = std::max(status_sequence_, sequence);
    return true;
}

}  // namespace assent::core
