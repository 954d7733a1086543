#include "subscribers.h"

#include "consensus/core/text.h"
#include "common/codec/kv_requests.h"
#include "common/codec/member_table.h"

namespace assent::sim {

Subscribers::Subscribers(World& world, Sessions& sessions, uint32_t count)
    : world_(world), sessions_(sessions), random_(world.setup().seed ^ 0x5b5c) {
    for (uint32_t i = 0; i < count; ++i)
        subscribers_.push_back({NodeId(uint32_t(1 + random_.below(world.size()))), i % 3 != 2});
}

void Subscribers::start() {
    for (size_t index = 0; index < subscribers_.size(); ++index) {
        restart_later(index);
        act_later(index);
    }
}

// ---- The processes

void Subscribers::restart_later(size_t index) {
    Subscriber& subscriber = subscribers_[index];
    sessions_.drop(subscriber.session);
    subscriber.process = {};
    pb::GroupMember& member = *subscriber.process.join.mutable_member();
    member.set_id(random_.next() | 1);
    member.set_name(fmt::format("s{}", index));
    member.set_timeout_ms(uint32_t(is_stopped_ ? 20'000 : random_.between(500, 4'000)));
    member.set_is_subscriber(true);
    member.set_keeps_position(subscriber.keeps_position);
    connect_later(index);
}

void Subscribers::connect_later(size_t index) {
    subscribers_[index].session = 0;
    world_.schedule().after(random_.between(1'000, 1'500'000), [this, index] { connect(index); });
}

void Subscribers::connect(size_t index) {
    Subscriber& subscriber = subscribers_[index];
    Sessions::Callbacks callbacks;
    callbacks.reply = [this, index](const pb::Reply& reply) { handle_reply(index, reply); };
    callbacks.member_events = [this, index](const auto& frame) { handle_events(index, frame); };
    callbacks.lost = [this, index] { connect_later(index); };
    subscriber.session = sessions_.open(subscriber.node, std::move(callbacks));
    if (!subscriber.session) return connect_later(index);
    subscriber.incarnation = world_.node(subscriber.node).incarnation();
    pb::Request request;
    request.set_id(subscriber.request = ++last_request_);
    *request.mutable_join() = subscriber.process.join;
    sessions_.send_request(subscriber.session, request);
}

void Subscribers::act_later(size_t index) {
    world_.schedule().after(random_.between(10'000, 600'000), [this, index] {
        if (is_stopped_) return;
        act_later(index);
        Subscriber& subscriber = subscribers_[index];
        if (!subscriber.session) return;
        if (random_.one_in(12)) return restart_later(index);
        if (random_.one_in(25)) {
            pb::MemberUpdate update;
            update.set_wants_to_leave(true);
            return send_update(subscriber, update);
        }
        pb::Request request;
        request.set_id(++last_request_);
        request.mutable_identity();
        sessions_.send_request(subscriber.session, request);
    });
}

void Subscribers::send_update(Subscriber& subscriber, const pb::MemberUpdate& update) {
    pb::ClientFrame frame;
    *frame.mutable_member_update() = update;
    frame.mutable_member_update()->set_id(subscriber.request);
    sessions_.send_frame(subscriber.session, frame);
}

// A process writes with each client ID that it receives, even if its membership has ended.
void Subscribers::handle_reply(size_t index, const pb::Reply& reply) {
    Subscriber& subscriber = subscribers_[index];
    if (reply.id() == subscriber.request) return restart_later(index);
    if (!reply.client().random() || reply.index() || is_stopped_) return;
    pb::Request request;
    request.set_id(++last_request_);
    request.mutable_write()->set_data(kv::encode_put("member", fmt::to_string(last_request_)));
    *request.mutable_client() = reply.client();
    request.set_sequence(1);
    request.set_first_unanswered(1);
    request.set_deadline_ms(2'000);
    request.set_member(subscriber.process.join.member().id());
    sessions_.send_request(subscriber.session, request);
}

void Subscribers::handle_events(size_t index, const pb::MemberEvents& frame) {
    Subscriber& subscriber = subscribers_[index];
    Process& process = subscriber.process;
    if (frame.has_joined())
        process.join.mutable_member()->set_join_index(frame.joined().join_index());
    if (frame.has_point()) *process.join.mutable_after() = frame.point();
    check_ledger();
    for (const pb::MemberEvents::Event& event : frame.events()) {
        if (const std::string mismatch = are_checks_valid() ? find_mismatch(subscriber, event) : "";
            !mismatch.empty())
            world_.require(fmt::format("R28: subscriber s{} on node {} received index {} {}", index,
                                       subscriber.node, event.index(), mismatch));
        process.received = Index(event.index());
        if (!event.has_gap_from())
            subscriber.ever_received = std::max(subscriber.ever_received, process.received);
    }
    if (frame.events().empty()) return;
    const auto acknowledge = [this, index, id = process.join.member().id(),
                              upto = process.received] {
        Subscriber& current = subscribers_[index];
        pb::JoinRequest& join = current.process.join;
        if (join.member().id() != id || upto.value <= join.acknowledged()) return;
        join.set_acknowledged(upto.value);
        current.ever_acknowledged = std::max(current.ever_acknowledged, upto);
        pb::MemberUpdate update;
        update.set_acknowledged(upto.value);
        // The next session sends the position with its request.
        if (current.session) send_update(current, update);
    };
    world_.schedule().after(random_.between(0, random_.one_in(8) ? 2'000'000 : 2'000), acknowledge);
}

// ---- The checks

bool Subscribers::are_checks_valid() const {
    return !world_.is_interrupted() && !world_.had_forced_recovery();
}

bool Subscribers::is_event(Index index) const {
    const Entry& entry = *world_.cluster().decided(index);
    if (entry.kind == EntryKind::members)
        return wire::decode_change(entry.data).changed_index() == index.value;
    return entry.kind == EntryKind::write && !world_.cluster().is_cancelled(index);
}

Index Subscribers::find_event_between(Index after, Index before) const {
    for (Index index = next(after); index < before; index = next(index)) {
        if (is_event(index)) return index;
    }
    return {};
}

std::string Subscribers::find_mismatch(const Subscriber& subscriber,
                                       const pb::MemberEvents::Event& event) const {
    const Index index(event.index());
    const Index first = event.has_gap_from() ? Index(event.gap_from()) : index;
    const Index join_index(subscriber.process.join.member().join_index());
    if (index > world_.cluster().decided()) return "before it was decided";
    if (first <= subscriber.process.received) return "twice";
    if (!subscriber.keeps_position && first < join_index) return "from before its join";
    const Index after = subscriber.process.received ? subscriber.process.received
                        : subscriber.keeps_position && subscriber.ever_acknowledged
                            ? subscriber.ever_acknowledged
                            : prior(join_index);
    if (const Index missed = find_event_between(after, first))
        return fmt::format("without index {}", missed);
    if (event.has_gap_from()) {
        const Entry& last = *world_.cluster().decided(index);
        if (first == index && (last.kind == EntryKind::history || last.loss || last.config))
            return "";
        Node& node = world_.node(subscriber.node);
        const bool has_entry = node.is_running() && node.incarnation() == subscriber.incarnation &&
                               node.disk().first() <= index;
        return has_entry ? "as a gap, although the ledger has it" : "";
    }
    if (subscriber.keeps_position && index <= subscriber.ever_received && !event.may_be_repeated())
        return "again, without the mark";
    const Entry& entry = *world_.cluster().decided(index);
    if (!is_event(index) || event.has_change() != (entry.kind == EntryKind::members))
        return "as another kind of entry";
    const bool is_equal = event.has_change()
                              ? event.change().SerializeAsString() ==
                                    wire::decode_change(entry.data).SerializeAsString()
                              : event.member() == (entry.stamp ? entry.stamp->member : 0);
    return is_equal && event.fencing_number() == entry.fencing_number ? "" : "with other contents";
}

void Subscribers::check_ledger() {
    while (are_checks_valid() && checked_index_ < world_.cluster().decided()) {
        const Entry& entry = *world_.cluster().decided(checked_index_ = next(checked_index_));
        if (entry.kind == EntryKind::members) check_change(entry);
        if (entry.kind == EntryKind::write && entry.stamp && entry.stamp->member &&
            !wire::find_member(table_, entry.stamp->member))
            world_.require(fmt::format("R28: the sender of index {} is no member", entry.index));
    }
}

// Each table must follow from the previous one, its departures and its joins.
void Subscribers::check_change(const Entry& entry) {
    const pb::MemberTable table = wire::decode_change(entry.data);
    std::set<std::pair<uint64_t, uint64_t>> expected, actual;
    std::set<std::string> names;
    bool is_valid = true;
    for (const pb::GroupMember& member : table_.members())
        expected.emplace(member.id(), member.join_index());
    for (const pb::GroupMember& member : table.left())
        is_valid &= expected.erase({member.id(), member.join_index()}) == 1;
    for (const pb::GroupMember& member : table.members()) {
        if (member.join_index() != entry.index.value)
            actual.emplace(member.id(), member.join_index());
        is_valid &= names.insert(member.name()).second;
    }
    if (!is_valid || expected != actual)
        world_.require(
            fmt::format("R28: the members at index {} do not follow from the earlier ones",
                        entry.index));
    table_ = table;
}

std::string Subscribers::describe_pending(const std::vector<NodeId>& online) {
    if (subscribers_.empty()) return {};
    check_ledger();
    if (!are_checks_valid()) return {};
    int count = 0;
    for (const Subscriber& subscriber : subscribers_) {
        if (!std::ranges::count(online, subscriber.node)) continue;
        ++count;
        const pb::GroupMember& member = subscriber.process.join.member();
        if (!member.join_index() || !wire::find_member(table_, member.id()))
            return fmt::format("subscriber {} has not joined", member.name());
        if (find_event_between(subscriber.process.received, next(checked_index_)))
            return fmt::format("subscriber {} is at index {}", member.name(),
                               subscriber.process.received);
    }
    return table_.members_size() == count ? "" : "a process that has exited is still a member";
}

}  // namespace assent::sim
