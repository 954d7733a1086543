#include "subscribers.h"

#include "common/codec/kv_requests.h"
#include "common/codec/member_table.h"
#include "consensus/core/text.h"

namespace assent::sim {

namespace {

pb::Request make_member_write(const pb::JoinRequest& join, const pb::ClientIdentity& client,
                              uint64_t sequence) {
    pb::Request request;
    request.mutable_write()->set_data(
        kv::encode_put("member", fmt::format("{}.{}", client.random(), sequence)));
    *request.mutable_client() = client;
    request.set_sequence(sequence);
    request.set_first_unanswered(sequence);
    request.set_deadline_ms(2'000);
    request.set_member(join.member().id());
    return request;
}

}  // namespace

Subscribers::Subscribers(World& world, Sessions& sessions, uint32_t count)
    : world_(world), sessions_(sessions), random_(world.setup().seed ^ 0x5b5c) {
    for (uint32_t i = 0; i < count; ++i)
        subscribers_.push_back(
            {NodeId(uint32_t(1 + random_.below(world.size()))), i % 3 != 2, i % 2 == 0});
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
    check_ledger();
    world_.member_locks().erase(wire::to_lock_number(subscriber.process.join.member().id()));
    subscriber.process = {};
    subscriber.process.start_us = world_.schedule().now();
    subscriber.process.join.set_follows_ring(subscriber.follows_ring);
    pb::GroupMember& member = *subscriber.process.join.mutable_member();
    member.set_id(random_.next() | 1);
    member.set_name(fmt::format("s{}", index));
    member.set_timeout_ms(uint32_t(is_stopped_ ? 20'000 : random_.between(500, 4'000)));
    member.set_is_subscriber(true);
    member.set_keeps_position(subscriber.keeps_position);
    world_.member_locks().insert(wire::to_lock_number(member.id()));
    connect_later(index);
}

void Subscribers::connect_later(size_t index) {
    subscribers_[index].session = 0;
    subscribers_[index].process.in_flight.clear();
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
        act_later(index);
        Subscriber& subscriber = subscribers_[index];
        if (!subscriber.session) return;
        send_ordered_writes(subscriber);
        if (is_stopped_) return;
        if (subscriber.follows_ring && random_.one_in(30)) {
            sessions_.drop(subscriber.session);
            return connect_later(index);
        }
        if (random_.one_in(subscriber.follows_ring ? 40 : 12)) return restart_later(index);
        if (random_.one_in(subscriber.follows_ring ? 80 : 25)) {
            pb::MemberUpdate update;
            update.set_wants_to_leave(subscriber.process.wants_to_leave = true);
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

// Like libassent, the process retries its writes for as long as it is a member.
void Subscribers::send_ordered_writes(Subscriber& subscriber) {
    constexpr size_t kMaxQueuedWrites = 8;
    Process& process = subscriber.process;
    if (!process.client.random() || !process.join.member().join_index()) return;
    if (!is_stopped_ && !process.join.is_cut_off() && process.unanswered.size() < kMaxQueuedWrites)
        process.unanswered.insert(++process.accepted_count);
    uint64_t predecessor = 0;
    for (const uint64_t sequence : process.unanswered) {
        pb::Request request = make_member_write(process.join, process.client, sequence);
        request.set_first_unanswered(*process.unanswered.begin());
        request.set_ordered(true);
        request.set_predecessor(std::exchange(predecessor, sequence));
        if (std::ranges::any_of(process.in_flight,
                                [=](const auto& item) { return item.second == sequence; }))
            continue;
        request.set_id(++last_request_);
        process.in_flight[request.id()] = sequence;
        sessions_.send_request(subscriber.session, request);
    }
}

// A process with a timeout writes with each client ID that it receives, even if its membership has
// ended.
void Subscribers::handle_reply(size_t index, const pb::Reply& reply) {
    Subscriber& subscriber = subscribers_[index];
    if (reply.id() == subscriber.request) return restart_later(index);
    Process& process = subscriber.process;
    if (const auto write = process.in_flight.extract(reply.id())) {
        // The library reports this error to the program, which then exits.
        if (reply.client_id_expired()) return restart_later(index);
        if (reply.index()) process.unanswered.erase(write.mapped());
        return;
    }
    if (!reply.client().random() || reply.index() || is_stopped_) return;
    if (subscriber.follows_ring) {
        if (!process.accepted_count) process.client = reply.client();
        return;
    }
    pb::Request request = make_member_write(process.join, reply.client(), 1);
    request.set_id(++last_request_);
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
    if (frame.has_ring()) process.join.set_is_cut_off(frame.ring().is_cut_off());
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
        if (!is_gap_permitted(subscriber, first))
            return "as a gap, although no master has dropped its backlog";
        Node& node = world_.node(subscriber.node);
        const bool has_entry = node.is_running() && node.incarnation() == subscriber.incarnation &&
                               node.disk().first() <= index;
        return has_entry ? "as a gap, although the ledger has it" : "";
    }
    if (subscriber.keeps_position && index <= subscriber.ever_received && !event.may_be_repeated())
        return "again, without the mark";
    if (event.may_be_repeated() && !is_mark_permitted(subscriber.process.join.member(), index))
        return "with the mark, although no predecessor can have received it";
    const Entry& entry = *world_.cluster().decided(index);
    if (!is_event(index) || event.has_change() != (entry.kind == EntryKind::members))
        return "as another kind of entry";
    const uint64_t own_id = subscriber.process.join.member().id();
    if (subscriber.process.join.is_cut_off() &&
        std::ranges::count(event.change().left(), own_id, &pb::GroupMember::id))
        return "with its own departure while it was cut off";
    const bool is_equal = event.has_change()
                              ? event.change().SerializeAsString() ==
                                    wire::decode_change(entry.data).SerializeAsString()
                              : event.member() == (entry.stamp ? entry.stamp->member : 0);
    return is_equal && event.fencing_number() == entry.fencing_number ? "" : "with other contents";
}

bool Subscribers::is_mark_permitted(const pb::GroupMember& member, Index index) const {
    const auto departure = departures_.find(member.name());
    return member.keeps_position() &&
           (index <= last_loss_ || (departure != departures_.end() && index <= departure->second));
}

// A gap from index 1 reports a lost position. A master without space releases the entries before it
// can record that.
bool Subscribers::is_gap_permitted(const Subscriber& subscriber, Index first) const {
    const pb::GroupMember& member = subscriber.process.join.member();
    if (!subscriber.keeps_position && !wire::find_member(table_, member.id())) return true;
    if (first <= find_last_index_without_space()) return true;
    const auto dropped = dropped_upto_.find(member.name());
    return first == Index(1) || (dropped != dropped_upto_.end() && first <= dropped->second);
}

Index Subscribers::find_last_index_without_space() const {
    Index last;
    for (uint32_t node = 1; node <= world_.size(); ++node)
        last = std::max(last, world_.node(NodeId(node)).last_index_without_space());
    return last;
}

void Subscribers::record_drops(const Entry& entry) {
    pb::MemberTable table;
    table.ParseFromString(entry.data);
    for (const pb::SubscriberPosition& kept : table.positions())
        dropped_upto_[kept.name()] = Index(kept.dropped_upto());
    for (const pb::SubscriberProgress& progress : table.progress())
        dropped_upto_[wire::find_member(table, progress.member())->name()] =
            Index(progress.dropped_upto());
}

void Subscribers::check_ledger() {
    while (are_checks_valid() && checked_index_ < world_.cluster().decided()) {
        const Entry& entry = *world_.cluster().decided(checked_index_ = next(checked_index_));
        if (entry.kind == EntryKind::members) {
            check_change(entry);
            record_drops(entry);
        }
        if (entry.kind == EntryKind::history || entry.loss) last_loss_ = entry.index;
        if (entry.kind == EntryKind::write && entry.stamp && entry.stamp->member)
            check_sender(entry);
    }
}

void Subscribers::check_sender(const Entry& entry) {
    const pb::GroupMember* sender = wire::find_member(table_, entry.stamp->member);
    if (!sender) {
        world_.require(fmt::format("R28: the sender of index {} is no member", entry.index));
    } else if (sender->follows_ring() && entry.sequence != ++write_counts_[sender->id()]) {
        world_.require(
            fmt::format("R28: index {} repeats or passes a write of its sender", entry.index));
    }
}

void Subscribers::check_departure(const pb::GroupMember& member) {
    for (const Subscriber& subscriber : subscribers_) {
        const Process& process = subscriber.process;
        if (!subscriber.follows_ring || process.join.member().id() != member.id()) continue;
        const bool is_justified =
            member.reason() == pb::GroupMember::NODE_LOST
                ? world_.cpg().was_lost_since(subscriber.node, process.start_us)
                : member.reason() == pb::GroupMember::LEFT && process.wants_to_leave;
        if (!is_justified)
            world_.require(
                fmt::format("R28: the running subscriber {} was removed as {} at index {}",
                            member.name(), wire::name_reason(member.reason()), checked_index_));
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
    for (const pb::GroupMember& member : table.left()) {
        is_valid &= expected.erase({member.id(), member.join_index()}) == 1;
        check_departure(member);
    }
    for (const pb::GroupMember& member : table.members()) {
        if (member.join_index() != entry.index.value)
            actual.emplace(member.id(), member.join_index());
        is_valid &= names.insert(member.name()).second;
    }
    if (!is_valid || expected != actual)
        world_.require(
            fmt::format("R28: the members at index {} do not follow from the earlier ones",
                        entry.index));
    for (const pb::GroupMember& member : table.left()) departures_[member.name()] = entry.index;
    table_ = table;
}

std::string Subscribers::describe_pending(const std::vector<NodeId>& online) {
    if (subscribers_.empty()) return {};
    check_ledger();
    if (!are_checks_valid()) return {};
    int count = 0;
    for (const Subscriber& subscriber : subscribers_) {
        // The operator may have started a node that was meant to stay off.
        if (!std::ranges::count(online, subscriber.node) &&
            !world_.node(subscriber.node).is_running())
            continue;
        ++count;
        const pb::GroupMember& member = subscriber.process.join.member();
        if (!member.join_index() || !wire::find_member(table_, member.id()))
            return fmt::format("subscriber {} has not joined", member.name());
        if (subscriber.process.join.is_cut_off())
            return fmt::format("subscriber {} is still cut off", member.name());
        if (write_counts_[member.id()] != subscriber.process.accepted_count)
            return fmt::format("an accepted write of subscriber {} is missing", member.name());
        if (find_event_between(subscriber.process.received, next(checked_index_)))
            return fmt::format("subscriber {} is at index {}", member.name(),
                               subscriber.process.received);
    }
    return table_.members_size() == count ? "" : "a process that has exited is still a member";
}

}  // namespace assent::sim
