#include "daemon/group/members/observers.h"

#include "daemon/group/history.h"

namespace assent {

namespace {

constexpr size_t kMaxObservers = 64;
// No events are added while at least this many bytes are queued for the session.
constexpr size_t kMaxObserverQueueBytes = 1 << 20;

pb::Reply refuse_observer(pb::Code code, const char* reason) {
    pb::Reply reply;
    reply.set_code(code);
    reply.set_reason(reason);
    return reply;
}

}  // namespace

void Observers::Slot::release() {
    subscription.reset();
    feed->restart(Index(UINT64_MAX));
}

void Observers::start(uint64_t session, const pb::Request& request) {
    if (std::optional<pb::Reply> refusal = try_start(session, request)) {
        refusal->set_id(request.id());
        ports_.clients.reply(session, *refusal);
    }
}

std::optional<pb::Reply> Observers::try_start(uint64_t session, const pb::Request& request) {
    const pb::JoinRequest& join = request.join();
    Index after = cache_.last();
    if (join.has_after()) {
        const HistoryMatch match = match_history(core_, cache_.last(), join.after());
        if (match == HistoryMatch::undetermined)
            return refuse_observer(pb::BUSY, "this node is still catching up");
        if (match == HistoryMatch::different)
            return refuse_observer(pb::CANCELLED,
                                   "cannot continue, because the group has lost entries that this "
                                   "process had received. Subscribe again");
        after = Index(join.after().index());
    } else if (const std::string& name = join.member().observed_name(); !name.empty()) {
        after = members_.find_position(name);
        if (!after)
            return refuse_observer(pb::NO_SUCH_KEY,
                                   "the group keeps no position under that name for this node. Run "
                                   "'assentctl member list'");
    }
    Slot* slot = allocate_slot();
    if (!slot)
        return refuse_observer(pb::BUSY, "this node has too many observers. Stop some of them");
    // The observer's join never comes, so no change counts as its departure.
    pb::GroupMember member;
    member.set_join_index(UINT64_MAX);
    slot->subscription =
        std::make_unique<Subscription>(Subscription::Start{member, next(after), after, {}},
                                       *slot->feed, cache_, roster_, core_, options_.redact);
    slot->session = session;
    slot->request = request.id();
    if (join.has_after()) return std::nullopt;
    pb::MemberEvents events;
    events.mutable_joined()->set_join_index(next(after).value);
    *events.mutable_point() = history_point(core_, after);
    send(*slot, std::move(events));
    return std::nullopt;
}

Observers::Slot* Observers::allocate_slot() {
    for (Slot& slot : slots_) {
        if (!slot.subscription) return &slot;
    }
    if (slots_.size() == kMaxObservers) return nullptr;
    const auto reader = ports::Reader(uint64_t(ports::Reader::first_observer) + slots_.size());
    return &slots_.emplace_back(
        Slot{std::make_unique<DecidedEntryFeed>(cache_, ports_.ledger, 1 << 20, reader)});
}

void Observers::handle_update(uint64_t session, const pb::MemberUpdate& update) {
    for (Slot& slot : slots_) {
        if (!slot.subscription || slot.session != session || slot.request != update.id()) continue;
        slot.subscription->acknowledge(Index(update.acknowledged()), {});
        if (update.wants_to_leave()) {
            slot.release();
            pb::Reply reply;
            reply.set_id(slot.request);
            ports_.clients.reply(session, reply);
        } else if (update.is_keepalive()) {
            pb::MemberEvents events;
            events.set_answers_keepalive(true);
            events.set_outage(options_.explain_outage());
            events.set_cluster_high(core_.cluster().high);
            events.set_cluster_low(core_.cluster().low);
            send(slot, std::move(events));
        }
    }
}

void Observers::handle_session_closed(uint64_t session) {
    for (Slot& slot : slots_) {
        if (slot.session == session) slot.release();
    }
}

void Observers::tick() {
    for (Slot& slot : slots_) slot.feed->retry();
}

void Observers::flush() {
    for (Slot& slot : slots_) {
        if (!slot.subscription ||
            ports_.clients.queued_bytes(slot.session) >= kMaxObserverQueueBytes)
            continue;
        pb::MemberEvents events;
        if (slot.subscription->add_events(events)) ports_.clock.wake_now();
        if (events.events().empty()) continue;
        *events.mutable_point() = history_point(core_, slot.subscription->sent_index());
        send(slot, std::move(events));
    }
}

bool Observers::empty() const {
    return std::ranges::all_of(slots_, [](const Slot& slot) { return !slot.subscription; });
}

void Observers::send(const Slot& slot, pb::MemberEvents events) {
    pb::ServerFrame frame;
    events.set_id(slot.request);
    *frame.mutable_member_events() = std::move(events);
    ports_.clients.send(slot.session, slot.request, frame);
}

}  // namespace assent
