#include "daemon/group/members/listeners.h"

#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent {

namespace {

constexpr size_t kMaxListeners = 64;

}  // namespace

void Listeners::start(uint64_t session, const pb::Request& request) {
    if (std::optional<pb::Reply> refusal = try_start(session, request))
        ports_.clients.complete(session, request.id(), *refusal);
}

std::optional<pb::Reply> Listeners::try_start(uint64_t session, const pb::Request& request) {
    const pb::JoinRequest& join = request.join();
    Index after = cache_.last();
    if (join.has_after()) {
        const HistoryMatch match = match_history(core_, cache_.last(), join.after());
        if (match == HistoryMatch::undetermined)
            return make_reply(pb::BUSY, "this node is still catching up");
        if (match == HistoryMatch::different)
            return make_reply(pb::CANCELLED,
                              "cannot continue, because the group has lost entries that this "
                              "process had received. Subscribe again");
        after = Index(join.after().index());
    } else if (const std::string& name = join.member().position_name(); !name.empty()) {
        after = members_.find_position(name);
        if (!after)
            return make_reply(pb::NO_SUCH_KEY,
                              "the group keeps no position under that name for this node. Run "
                              "'assentctl member list'");
    }
    if (streams_.size() >= kMaxListeners)
        return make_reply(pb::BUSY, "this node has too many listeners. Stop some of them");
    // The listener's join never comes, so no change counts as its departure.
    pb::GroupMember member;
    member.set_join_index(UINT64_MAX);
    const StreamKey key(session, request.id());
    streams_.try_emplace(key, Subscription::Start{member, next(after), after, {}},
                         readers_.acquire(), cache_, roster_, core_, options_.redact);
    if (join.has_after()) return std::nullopt;
    pb::MemberEvents events;
    events.mutable_joined()->set_join_index(next(after).value);
    *events.mutable_point() = history_point(core_, after);
    sender_.send(key, std::move(events));
    return std::nullopt;
}

void Listeners::handle_update(uint64_t session, const pb::MemberUpdate& update) {
    const StreamKey key(session, update.id());
    const auto found = streams_.find(key);
    if (found == streams_.end()) return;
    found->second.acknowledge(Index(update.acknowledged()), {});
    if (update.wants_to_leave()) {
        streams_.erase(found);
        ports_.clients.complete(session, update.id(), {});
    } else if (update.is_keepalive()) {
        sender_.answer_keepalive(key, options_.explain_outage());
    }
}

void Listeners::handle_session_closed(uint64_t session) {
    for (const StreamKey& key : streams_.list_session_keys(session)) streams_.erase(key);
}

void Listeners::tick() {
    for (auto& [key, subscription] : streams_) subscription.retry_read();
}

void Listeners::flush() {
    streams_.serve([this](const StreamKey& key, Subscription& subscription) {
        if (auto events = sender_.collect_events(key, subscription))
            sender_.send(key, std::move(*events));
    });
}

}  // namespace assent
