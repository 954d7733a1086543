#include "daemon/group/members/backlog_requests.h"

#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent {

void BacklogRequests::start(uint64_t session, const pb::Request& request) {
    constexpr int64_t kMaxWaitUs = 1'000'000;
    const pb::BacklogRequest& backlog = request.backlog();
    if (pending_ || !wire::is_valid_backlog(backlog.read(), cache_.last().value) ||
        !wire::is_valid_backlog(backlog.load(), cache_.last().value)) {
        const char* const reason =
            pending_ ? "another command is using the subscribers' backlog. Try again"
                     : "the backlog does not match this node's ledger. Repeat the command";
        return ports_.clients.complete(session, request.id(),
                                       make_reply(pending_ ? pb::BUSY : pb::BAD_REQUEST, reason));
    }
    pending_ = {session, request, roster_.index(), ports_.clock.raw_us() + kMaxWaitUs};
    if (backlog.has_read()) {
        reader_session_ = session;
        return seek(Index(backlog.read().after()));
    }
    pb::MemberReport report;
    *report.mutable_decided() = history_point(core_, cache_.last());
    *report.mutable_backlog() = backlog;
    if (backlog.has_forget() && !backlog.forget().node())
        report.mutable_backlog()->mutable_forget()->set_node(options_.node.value);
    options_.send_report(std::move(report));
}

void BacklogRequests::seek(Index after) {
    if (read_position() == after) return reader_->retry_read();
    Subscription::Start start{};
    start.member.set_join_index(UINT64_MAX);
    start.next = next(after);
    // An unfinished restore yields a gap, because its repetition must not wait for it.
    start.skips_restored_events = wire::is_loading(roster_.table().restored());
    reader_.emplace(start, feed_reader_, cache_, roster_, core_, options_.redact);
}

bool BacklogRequests::read(const pb::RestoredBacklog& range, pb::Reply& reply) {
    pb::MemberEvents frame, selected;
    if (reader_->add_events(frame)) ports_.clock.wake_now();
    reader_->acknowledge(reader_->sent_index(), "");
    for (pb::MemberEvents::Event& event : *frame.mutable_events()) {
        if ((event.has_gap_from() ? event.gap_from() : event.index()) > range.index()) break;
        event.set_index(std::min(event.index(), range.index()));
        selected.add_events()->Swap(&event);
    }
    reply.set_index(std::min(reader_->sent_index().value, range.index()));
    reply.set_result(selected.SerializeAsString());
    return reply.index() > range.after();
}

void BacklogRequests::flush() {
    if (!pending_) return;
    const pb::BacklogRequest& backlog = pending_->request.backlog();
    pb::Reply reply;
    const bool has_progress = backlog.has_read() ? read(backlog.read(), reply)
                                                 : roster_.index() != pending_->roster_index;
    if (!has_progress && ports_.clock.raw_us() < pending_->deadline_us) return;
    if (!backlog.has_read()) reply.set_result(roster_.table().SerializeAsString());
    reply.set_id(pending_->request.id());
    ports_.clients.reply(std::exchange(pending_, std::nullopt)->session, reply);
}

void BacklogRequests::handle_session_closed(uint64_t session) {
    if (pending_ && pending_->session == session) pending_.reset();
    if (session == reader_session_) reader_.reset();
}

}  // namespace assent
