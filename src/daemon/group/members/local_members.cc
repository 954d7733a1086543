#include "daemon/group/members/local_members.h"

#include <assent/causes.h>
#include <fmt/format.h>

#include <set>

#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent {

namespace {

constexpr size_t kMaxLocalSubscribers = 256;
constexpr size_t kMaxFormerSubscribers = 64;
// How long a join that its client has abandoned may still appear in the roster.
constexpr int64_t kAbandonedJoinUs = 60'000'000;
// How long a resumed member that follows the ring, and so has no timeout, may be ahead of a group
// that seems to be current.
constexpr int64_t kRingResumptionUs = 60'000'000;
// The time in which a new master normally receives the losses that the other nodes have seen. A
// subscriber that returned sooner could see the others return twice.
constexpr int64_t kLossReportDelayUs = 500'000;

pb::Reply make_end_reply(const std::string& cause) {
    return make_refusal(pb::CANCELLED, ASSENT_CAUSE_MEMBERSHIP_ENDED,
                        "the membership has ended, because " + cause + ". Join again");
}

pb::Reply refuse_used_name(const pb::GroupMember& user) {
    return make_refusal(pb::COMPARE_FAILED, ASSENT_CAUSE_NAME_IN_USE,
                        fmt::format("process {} on this node is already a member under the "
                                    "name '{}'. Stop that process first",
                                    user.pid(), user.name()));
}

bool is_same_handle(const pb::GroupMember& a, const pb::GroupMember& b) {
    return a.follows_ring() && b.follows_ring() &&
           wire::to_lock_number(a.id()) == wire::to_lock_number(b.id());
}

// Returns the index of the last entry whose epoch is lower than that of the entry at `index`.
Index find_previous_epoch_end(const Core& core, Index index) {
    const auto epoch_at = [&core](uint64_t at) {
        return core.position_at(Index(at)).value_or(Position()).epoch;
    };
    uint64_t lower = 0;
    for (uint64_t upper = index.value; upper - lower > 1;) {
        const uint64_t middle = lower + (upper - lower) / 2;
        if (epoch_at(middle) < epoch_at(index.value)) {
            lower = middle;
        } else {
            upper = middle;
        }
    }
    return Index(lower);
}

}  // namespace

// ---- Input from the sessions

void LocalMembers::join(uint64_t session, const pb::Request& request) {
    pb::GroupMember member = request.join().member();
    member.set_node(options_.node.value);
    member.set_pid(request.pid());
    member.set_follows_ring(request.join().follows_ring() && member.is_subscriber());
    std::optional<pb::Reply> refusal = check_join(member);
    if (!refusal && member.follows_ring()) {
        const Result<void> shared =
            ports_.clients.share_member_lock(session, options_.name,
                                             wire::to_lock_number(member.id()));
        if (!shared) refusal = make_refusal(pb::BUSY, ASSENT_CAUSE_OVERLOADED, shared.error());
    }
    if (refusal) return ports_.clients.complete(session, request.id(), *refusal);
    const auto previous = std::ranges::find_if(members_, [&](const auto& item) {
        return item.second.member.id() == member.id() || is_same_handle(item.second.member, member);
    });
    if (previous != members_.end())
        end_request(Key(previous->first), make_end_reply("another session has taken it over"));
    // A new session can withdraw a departure that the master has not received yet.
    departures_.erase(member.id());
    Local& local = members_[{session, request.id()}];
    local.member = std::move(member);
    if (local.member.join_index()) local.resumption = request.join();
    is_review_due_ = true;
    // Returning members wait for the tick, so that those of one node usually join in one entry.
    is_report_due_ |= !local.member.is_returning();
    next_alive_report_us_ = 0;
}

std::optional<pb::Reply> LocalMembers::check_join(const pb::GroupMember& member) const {
    if (const auto valid = wire::validate_member(member); !valid)
        return make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_BAD_REQUEST, valid.error());
    size_t subscribers = 0;
    for (const auto& [key, local] : members_) {
        subscribers += local.member.is_subscriber();
        const bool is_resumed = has_same_identity(local.member, member) ||
                                is_same_handle(local.member, member) ||
                                // The new application of a node replaces a hung one.
                                (member.is_application() && local.member.is_application());
        if (!is_resumed &&
            (local.member.id() == member.id() || wire::is_same_role(local.member, member)))
            return refuse_used_name(local.member);
    }
    const pb::MemberTable& table = roster_.table();
    for (const pb::GroupMember& row : table.members()) {
        if (wire::is_same_role(row, member) && !is_same_handle(row, member) && is_handle_open(row))
            return refuse_used_name(row);
    }
    const bool is_new = !member.join_index() && !wire::find_member(table, member.id());
    if ((member.is_subscriber() && subscribers >= kMaxLocalSubscribers) ||
        members_.size() >= size_t(wire::kMaxMembers) ||
        (is_new && table.members_size() >= wire::kMaxMembers)) {
        return make_refusal(pb::BUSY, ASSENT_CAUSE_OVERLOADED,
                            fmt::format("the group has reached its limit of {} members, or of "
                                        "{} subscribers on one node. Stop some of them",
                                        wire::kMaxMembers, kMaxLocalSubscribers));
    }
    if (member.keeps_position() && table.positions_size() >= wire::kMaxSubscriberPositions &&
        !wire::find_position(table, member.node(), member.name())) {
        return make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_OVERLOADED,
                            fmt::format("the group already keeps {} positions. Discard unused "
                                        "ones with 'assentctl member forget'",
                                        wire::kMaxSubscriberPositions));
    }
    return std::nullopt;
}

void LocalMembers::handle_update(uint64_t session, const pb::MemberUpdate& update) {
    const Key key(session, update.id());
    const auto found = members_.find(key);
    if (found == members_.end()) return;
    Local& local = found->second;
    if (local.resumption && update.acknowledged() > local.resumption->acknowledged())
        local.resumption->set_acknowledged(update.acknowledged());
    if (local.subscription && update.acknowledged()) {
        local.subscription->acknowledge(Index(update.acknowledged()), update.result());
        has_progress_ = true;
        last_acknowledged_ =
            std::max(last_acknowledged_, local.subscription->acknowledged().last());
        if (local.member.keeps_position())
            cursors_[local.member.name()].acknowledged = local.subscription->acknowledged().last();
        is_review_due_ |= !find_row(local.member);
    }
    if (update.is_keepalive()) {
        local.has_sent_keepalive = true;
        const bool needs_entries = local.member.is_subscriber() || !local.member.join_index();
        sender_.answer_keepalive(
            key, needs_entries && is_ledger_blocked()
                     ? "this node receives no messages, because its ledger's disk is full"
                     : options_.explain_outage());
    }
    if (!update.wants_to_leave()) return;
    local.wants_to_leave = is_report_due_ = true;
    if (!local.member.join_index()) end_request(key, {}, pb::GroupMember::LEFT);
}

// A member that sends keepalives may continue through another node.
void LocalMembers::handle_session_closed(uint64_t session) {
    for (const Key& key : members_.list_session_keys(session)) {
        const Local& local = members_.at(key);
        remove(key, local.wants_to_leave              ? pb::GroupMember::LEFT
                    : local.member.needs_keepalives() ? pb::GroupMember::NONE
                                                      : pb::GroupMember::DISCONNECTED);
    }
}

void LocalMembers::remove(const Key& key, pb::GroupMember::Reason reason) {
    Local local = std::move(members_.extract(key).mapped());
    if (local.subscription) {
        if (former_subscribers_.size() == kMaxFormerSubscribers) former_subscribers_.pop_front();
        former_subscribers_.push_back({local.member, local.subscription->acknowledged()});
    }
    if (!reason || departures_.size() >= size_t(wire::kMaxMembers)) return;
    local.member.set_reason(reason);
    departures_[local.member.id()] = {local.member, key.first, ports_.clock.raw_us()};
    is_report_due_ = true;
}

void LocalMembers::end_request(const Key& key, pb::Reply reply, pb::GroupMember::Reason reason) {
    remove(key, reason);
    ports_.clients.complete(key.first, key.second, std::move(reply));
}

// ---- Following the roster

const pb::GroupMember* LocalMembers::find_row(const pb::GroupMember& member) const {
    const pb::GroupMember* row = wire::find_member(roster_.table(), member.id());
    if (!row || !has_same_identity(*row, member)) return nullptr;
    if (member.join_index()) return row->join_index() == member.join_index() ? row : nullptr;
    return has_outlived_cluster(core_, *row) ? nullptr : row;
}

std::optional<pb::Reply> LocalMembers::review(const Key& key, Local& local) {
    if (local.resumption) {
        std::optional<pb::Reply> failure = verify_resumption(local);
        if (!failure && local.resumption) report_cut_without_subscription(key, local);
        if (failure || local.resumption) return failure;
    }
    const pb::GroupMember* row = find_row(local.member);
    if (!local.member.join_index()) {
        if (const Result<void> spelling = check_spelling(roster_.table(), local.member);
            !spelling) {
            if (!catch_up_for(local)) return std::nullopt;
            return make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_BAD_REQUEST, spelling.error());
        }
        if (!row && local.member.is_returning()) report_cut_without_subscription(key, local);
        if (row && row->timeout_ms() == local.member.timeout_ms()) finish_join(key, local, *row);
        return std::nullopt;
    }
    follow_ring(local);
    if (row) return std::nullopt;
    // The request stays open until a subscriber has acknowledged everything before its departure,
    // unless it will join again. The events that a cut-off subscriber has missed are outdated.
    if (const Subscription* events = local.subscription.get()) {
        const bool has_sent_all = events->has_sent_departure() ||
                                  events->sent_index() >= roster_.index() ||
                                  (events->is_cut_off() && !events->has_queued_ring());
        const bool will_return = local.member.follows_ring() && !local.wants_to_leave;
        if (!has_sent_all || (events->has_unacknowledged_events() && !will_return))
            return std::nullopt;
    }
    return describe_departure(local);
}

pb::Reply LocalMembers::describe_departure(const Local& local) const {
    if (local.wants_to_leave) return {};
    for (const pb::GroupMember& left : roster_.table().left()) {
        if (left.id() == local.member.id() && left.reason() == pb::GroupMember::REPLACED)
            return make_end_reply("another process has joined in its place");
    }
    return make_end_reply("the master has lost contact with this process");
}

std::optional<pb::Reply> LocalMembers::verify_resumption(Local& local) {
    const pb::HistoryPoint& point = local.resumption->after();
    const HistoryMatch match = match_history(core_, cache_.last(), point);
    if (match == HistoryMatch::undetermined) {
        // An idle group that was rolled back would never reach the point.
        const int64_t now_us = ports_.clock.raw_us();
        if (!local.behind_since_us || !core_.can_accept_renewals() ||
            cache_.last() < core_.highest_known_confirmed())
            local.behind_since_us = now_us;
        const int64_t limit_us = local.member.follows_ring()
                                     ? kRingResumptionUs
                                     : int64_t(local.member.timeout_ms()) * 1000;
        if (now_us - local.behind_since_us <= limit_us) return std::nullopt;
    }
    if (match != HistoryMatch::same)
        return make_end_reply("the group has lost entries that this process had received");
    if (local.member.keeps_position() && !catch_up_for(local)) return std::nullopt;
    if (local.member.is_subscriber()) {
        const Index after(point.index());
        subscribe(local, {.member = local.member,
                          .next = next(after),
                          .acknowledged = std::min(after, Index(local.resumption->acknowledged())),
                          // A successor may have received anything that this member has missed.
                          .repeated_upto = find_row(local.member) || !local.member.keeps_position()
                                               ? Index()
                                               : cache_.last(),
                          .received_from = Index(local.resumption->received_from()),
                          .has_departed = local.resumption->has_departed(),
                          .is_cut_off = local.resumption->is_cut_off()});
    }
    local.resumption.reset();
    is_report_due_ = true;
    return std::nullopt;
}

bool LocalMembers::catch_up_for(Local& local) const {
    if (!local.catch_up_index && core_.can_accept_renewals())
        local.catch_up_index = core_.highest_known_confirmed();
    return local.catch_up_index && cache_.last() >= *local.catch_up_index;
}

bool LocalMembers::is_ledger_blocked() const {
    return cache_.last() < core_.highest_known_confirmed() &&
           ports_.ledger.stats().is_space_exhausted;
}

bool LocalMembers::is_handle_open(const pb::GroupMember& member) const {
    return member.follows_ring() &&
           ports_.clients.is_member_lock_held(options_.name, wire::to_lock_number(member.id()));
}

void LocalMembers::handle_ring_change() {
    for (auto& [key, local] : members_) follow_ring(local);
    is_report_due_ = true;
}

// A subscriber remains cut off until this node knows that no master has removed it. The entries of
// the earlier masters precede its return, because other subscribers may have received them before
// the cut. All subscribers therefore see the return at the same point among the messages.
void LocalMembers::follow_ring(Local& local) const {
    if (!local.subscription || !local.member.follows_ring()) return;
    std::optional<pb::MemberEvents::Ring> ring = ring_.describe_ring();
    if (!ring) return;
    if (ring->is_cut_off()) local.catch_up_index.reset();
    Subscription& events = *local.subscription;
    if (!events.is_cut_off()) return events.queue_ring(*ring, cache_.last());
    const int64_t now_us = ports_.clock.raw_us();
    if (ring->is_cut_off() || !core_.can_accept_renewals()) local.last_outage_us = now_us;
    const bool has_returned = now_us - local.last_outage_us >= kLossReportDelayUs &&
                              catch_up_for(local) && find_row(local.member);
    ring->set_is_cut_off(!has_returned);
    events.queue_ring(*ring,
                      has_returned ? find_previous_epoch_end(core_, cache_.last()) : Index());
}

// A node in a minority may be unable to verify a resumption until it returns. A member that was
// removed before its own node saw the cut cannot join again until then.
void LocalMembers::report_cut_without_subscription(const Key& key, Local& local) {
    const std::optional<pb::MemberEvents::Ring> ring = ring_.describe_ring();
    if (!local.member.follows_ring() || !ring || !ring->is_cut_off() ||
        ports_.clients.queued_bytes(key.first))
        return;
    if (local.resumption) local.resumption->set_is_cut_off(true);
    local.catch_up_index.reset();
    pb::MemberEvents events;
    *events.mutable_ring() = *ring;
    sender_.send(key, std::move(events));
}

void LocalMembers::finish_join(const Key& key, Local& local, const pb::GroupMember& row) {
    local.member = row;
    Index first(row.join_index());
    bool has_lost_position = false;
    if (row.keeps_position()) {
        Cursor& cursor = cursors_[row.name()];
        // An earlier run of the daemon may have sent events from before this join.
        if (!std::exchange(cursor.covers_earlier_runs, true))
            cursor.sent =
                std::min(prior(first), find_repetition_limit(core_, roster_.table(), row));
        const Index position = find_position(row.name());
        first = next(position);
        has_lost_position = !position;
    } else if (row.is_subscriber()) {
        cursors_.erase(row.name());
    }
    pb::MemberEvents events;
    *events.mutable_joined() = row;
    events.set_max_write_bytes(options_.max_write_bytes);
    *events.mutable_point() = history_point(core_, Index(row.join_index()));
    if (row.is_subscriber()) {
        subscribe(local, {row, first, prior(first), {}, has_lost_position});
        // The gap accompanies the join, because a resumed subscriber could not request it.
        if (has_lost_position) local.subscription->add_events(events);
        *events.mutable_point() = history_point(core_, local.subscription->sent_index());
        record_sent_events(local);
        follow_ring(local);
    }
    sender_.send(key, std::move(events));
}

// ---- Subscribers

void LocalMembers::subscribe(Local& local, Subscription::Start start) {
    if (start.member.keeps_position()) {
        Cursor& cursor = cursors_[start.member.name()];
        if (!cursor.covers_earlier_runs)
            cursor.sent = std::max(
                {cursor.sent, start.repeated_upto, prior(Index(start.member.join_index()))});
        cursor.acknowledged = std::max(cursor.acknowledged, start.acknowledged);
        cursor.sent = std::max(cursor.sent, prior(start.next));
        start.repeated_upto = cursor.sent;
        if (find_row(start.member))
            start.repeated_upto =
                std::min(start.repeated_upto,
                         find_repetition_limit(core_, roster_.table(), start.member));
    }
    // The ledger may have dropped entries without events after the point of a resumed subscriber.
    if (const auto progress = roster_.find_progress(start.member);
        progress && find_row(start.member) && start.next < core_.first())
        start.next = std::max(start.next, next(*progress));
    local.subscription = std::make_unique<Subscription>(start, readers_.acquire(), cache_, roster_,
                                                        core_, options_.redact);
    last_acknowledged_ = std::max(last_acknowledged_, start.acknowledged);
}

void LocalMembers::record_sent_events(const Local& local) {
    if (!local.member.keeps_position()) return;
    Cursor& cursor = cursors_[local.member.name()];
    cursor.sent = std::max(cursor.sent, local.subscription->sent_index());
}

std::vector<Index> LocalMembers::list_sent_indexes() const {
    std::vector<Index> indexes;
    for (const auto& [key, local] : members_) {
        if (local.subscription) indexes.push_back(local.subscription->sent_index());
    }
    return indexes;
}

// Progress only lets the ledgers drop entries and shows that the subscriber is not stalled, so a
// small step can wait for several seconds.
void LocalMembers::report_progress(pb::MemberReport& report) {
    constexpr int64_t kMaxDelayUs = 5'000'000;
    if (!has_subscribers()) return;
    const ports::Ledger& ledger = ports_.ledger;
    const int64_t now_us = ports_.clock.raw_us();
    const uint64_t step_bytes = std::min<uint64_t>(options_.backlog_limit_bytes / 16, 256 << 10);
    for (auto& [key, local] : members_) {
        if (!local.subscription || !find_row(local.member)) continue;
        const Index index = local.subscription->progress();
        const std::optional<Index> recorded = roster_.find_progress(local.member);
        if (recorded != std::exchange(local.recorded_progress, recorded) || index <= recorded)
            local.progress_recorded_us = now_us;
        if (recorded && (index <= *recorded || (now_us - local.progress_recorded_us < kMaxDelayUs &&
                                                next(*recorded) >= core_.first() &&
                                                ledger.measure_backlog(*recorded) <
                                                    ledger.measure_backlog(index) + step_bytes)))
            continue;
        pb::SubscriberProgress& progress = *report.add_progress();
        progress.set_member(local.member.id());
        progress.set_index(index.value);
    }
}

bool LocalMembers::have_all_acknowledged(Index index) const {
    return std::ranges::all_of(members_, [index](const auto& item) {
        const Subscription* subscription = item.second.subscription.get();
        return !subscription || subscription->acknowledged().last() >= index;
    });
}

Index LocalMembers::find_position(const std::string& name) const {
    const auto* kept = wire::find_position(roster_.table(), options_.node.value, name);
    const auto cursor = cursors_.find(name);
    return std::max(Index(kept ? kept->index() : 0),
                    cursor == cursors_.end() ? Index() : cursor->second.acknowledged);
}

std::vector<pb::Receipt> LocalMembers::list_receipts(Index index) const {
    std::vector<pb::Receipt> receipts;
    const auto add = [&](const pb::GroupMember& member, const AcknowledgedWrites& writes) {
        if (auto receipt = writes.find_receipt(member, index))
            receipts.push_back(std::move(*receipt));
    };
    for (const auto& [key, local] : members_) {
        if (local.subscription) add(local.member, local.subscription->acknowledged());
    }
    for (const FormerSubscriber& former : former_subscribers_)
        add(former.member, former.acknowledged);
    return receipts;
}

// ---- Periodic work

void LocalMembers::tick() {
    if (members_.empty() && departures_.empty() && cursors_.empty() &&
        roster_.table().members().empty())
        return;
    for (auto& [key, local] : members_) {
        if (local.subscription) local.subscription->retry_read();
    }
    is_review_due_ = is_report_due_ = true;
}

void LocalMembers::flush() {
    if (std::exchange(is_review_due_, false)) {
        // The replies are collected first, because a reply may close a session.
        std::vector<std::pair<Key, pb::Reply>> ended;
        for (auto& [key, local] : members_) {
            if (auto reply = review(key, local)) ended.emplace_back(key, std::move(*reply));
        }
        for (const auto& [key, reply] : ended) {
            if (!members_.contains(key)) continue;
            // The master may still record a join that this node has refused.
            const bool has_joined = members_.at(key).member.join_index();
            end_request(key, reply, has_joined ? pb::GroupMember::NONE : pb::GroupMember::LEFT);
        }
    }
    if (has_subscribers()) {
        members_.serve([this](const Key& key, Local& local) {
            if (!local.subscription) return;
            if (auto events = sender_.collect_events(key, *local.subscription)) {
                record_sent_events(local);
                sender_.send(key, std::move(*events));
            }
        });
    }
    if (!std::exchange(is_report_due_, false)) return;
    pb::MemberReport report = make_report();
    report_progress(report);
    if (!report.ByteSizeLong()) return;
    *report.mutable_decided() = history_point(core_, cache_.last());
    options_.send_report(std::move(report));
}

pb::MemberReport LocalMembers::make_report() {
    const int64_t now_us = ports_.clock.raw_us();
    const bool are_all_due = now_us >= next_alive_report_us_;
    if (are_all_due) next_alive_report_us_ = kNever;
    pb::MemberReport report;
    const bool is_blocked = is_ledger_blocked();
    for (auto& [key, local] : members_) {
        const pb::GroupMember& member = local.member;
        const pb::GroupMember* row = find_row(member);
        if (!member.needs_keepalives() && !member.follows_ring())
            next_alive_report_us_ =
                std::min(next_alive_report_us_, now_us + int64_t(member.timeout_ms()) * 1000 / 4);
        if (!member.join_index() && !is_blocked) *report.add_joining() = member;
        // A member counts as alive while this node catches up with the member's join.
        if (!row && Index(member.join_index()) <= cache_.last()) continue;
        if (row && local.wants_to_leave)
            *report.add_leaving() = describe_leaving(*row, pb::GroupMember::LEFT);
        if (member.follows_ring() || (is_blocked && member.is_subscriber())) continue;
        if (std::exchange(local.has_sent_keepalive, false) ||
            (are_all_due && !member.needs_keepalives()))
            report.add_alive(member.id());
    }
    ring_.report_lost_members(report);
    report_departures(report, now_us);
    for (const pb::SubscriberPosition& kept : roster_.table().positions()) {
        const auto cursor = cursors_.find(kept.name());
        if (kept.node() != options_.node.value || cursor == cursors_.end() ||
            cursor->second.acknowledged.value <= kept.index())
            continue;
        pb::SubscriberPosition& position = *report.add_positions() = kept;
        position.set_index(cursor->second.acknowledged.value);
    }
    return report;
}

// A member that follows the ring outlives its session and this daemon while its handle is open.
void LocalMembers::report_departures(pb::MemberReport& report, int64_t now_us) {
    std::set<uint64_t> connected;
    for (const auto& [key, local] : members_) connected.insert(local.member.id());
    for (const pb::GroupMember& row : roster_.table().members()) {
        if (!row.follows_ring() || row.node() != options_.node.value ||
            connected.contains(row.id()))
            continue;
        if (const auto [added, is_new] = departures_.try_emplace(row.id(), Departure{row}); is_new)
            added->second.member.set_reason(pb::GroupMember::DISCONNECTED);
    }
    std::erase_if(departures_, [&](const auto& item) {
        const auto& [member, session, time_us] = item.second;
        const pb::GroupMember* row = find_row(member);
        if (row && member.reason() == pb::GroupMember::DISCONNECTED && is_handle_open(*row))
            return false;
        // The writes that a process has sent before its exit precede its departure.
        if (row && !options_.has_pending_writes(session))
            *report.add_leaving() = describe_leaving(*row, member.reason());
        const bool has_left = member.join_index() && Index(member.join_index()) <= cache_.last();
        return !row && (has_left || now_us - time_us >= kAbandonedJoinUs);
    });
}

}  // namespace assent
