#include "admin/plans/backlog.h"

#include <fmt/format.h>

#include "admin/host/system.h"
#include "common/codec/backlog_records.h"
#include "common/codec/member_table.h"

namespace assent::admin {

namespace {

// Returns a reply whose code is DONE.
pb::Reply call_for_backlog(lib::Client& client, const pb::Request& request, TimePoint deadline,
                           const std::string& failed_action) {
    if (Clock::now() >= deadline)
        throw Failure(failed_action + " in time. Run 'assentctl check'", pb::TIMED_OUT);
    pb::Reply reply;
    do reply = client.call(request, deadline);
    while (reply.code() == pb::BUSY && pause_before_retry(deadline));
    require_done(reply, failed_action);
    return reply;
}

pb::MemberTable parse_member_table(const pb::Reply& reply) {
    pb::MemberTable table;
    if (!table.ParseFromString(reply.result())) throw Failure("assentd has sent an invalid table");
    return table;
}

void add_saved_position(pb::RestoredBacklog& backlog, const pb::SubscriberPosition& kept,
                        uint64_t index) {
    pb::SubscriberPosition& position = *backlog.add_positions();
    position.set_node(kept.node());
    position.set_name(kept.name());
    position.set_index(index);
    position.set_cpg_name(kept.cpg_name());
    if (index) backlog.set_after(std::min(backlog.after(), index));
}

}  // namespace

pb::MemberTable read_member_table(lib::Client& client, TimePoint deadline) {
    pb::Request request;
    request.mutable_member_table();
    return parse_member_table(
        call_for_backlog(client, request, deadline, "cannot list the members"));
}

// The positions are read after the snapshot, because the ledger retains nothing for older ones.
void save_backlog(lib::Client& client, TransferDeadline& time_limit, const SnapshotHeader& snapshot,
                  const std::string& path) {
    time_limit.record_progress();
    const pb::MemberTable table = read_member_table(client, time_limit.end);
    pb::Request request;
    pb::RestoredBacklog& range = *request.mutable_backlog()->mutable_read();
    range.set_after(snapshot.index);
    range.set_index(snapshot.index);
    for (const pb::SubscriberPosition& kept : table.positions()) {
        // A position of 0 saves no event, and yields a gap.
        const bool is_dropped = kept.dropped_upto() == wire::kAllDropped;
        add_saved_position(range, kept, is_dropped ? 0 : std::min(kept.index(), snapshot.index));
    }
    SnapshotWriter writer(path, snapshot.group);
    require_success(writer.open());
    require_success(writer.append(wire::encode_backlog_record(range.SerializeAsString())));
    range.clear_positions();
    while (range.after() < range.index()) {
        const pb::Reply reply = call_for_backlog(client, request, time_limit.end,
                                                 "cannot save the subscribers' backlog");
        if (!reply.result().empty())
            require_success(writer.append(wire::encode_backlog_record(reply.result())));
        if (reply.index() > range.after()) time_limit.record_progress();
        range.set_after(reply.index());
    }
    if (const assent_cluster_id_t cluster = client.requests.cluster();
        cluster.high != snapshot.cluster_high || cluster.low != snapshot.cluster_low)
        throw Failure("the group was restored or recovered during the backup. Repeat the backup");
    require_success(writer.finish(snapshot.cluster_high, snapshot.cluster_low, snapshot.index));
}

void add_later_names(pb::RestoredBacklog& backlog, const pb::MemberTable& current) {
    pb::MemberTable saved;
    *saved.mutable_positions() = backlog.positions();
    for (const pb::SubscriberPosition& kept : current.positions()) {
        if (!wire::find_position(saved, kept.node(), kept.name()) &&
            backlog.positions_size() < wire::kMaxSubscriberPositions)
            add_saved_position(backlog, kept, backlog.index());
    }
}

void load_backlog(lib::Client& client, TransferDeadline& time_limit, const SavedBacklog& backlog) {
    const std::string failed_action = "cannot load the subscribers' backlog";
    pb::Request request;
    pb::RestoredBacklog& load = *request.mutable_backlog()->mutable_load() = backlog.summary;
    load.clear_positions();
    time_limit.record_progress();
    for (uint64_t loaded_bytes = 0; loaded_bytes < load.bytes();) {
        const Result<std::string> piece =
            backlog.reader.read(backlog.events_offset + loaded_bytes, wire::kMaxBacklogPieceBytes);
        if (!piece) throw Failure(piece.error());
        load.set_piece(*piece);
        load.set_loaded_bytes(loaded_bytes + piece->size());
        const pb::RestoredBacklog state =
            parse_member_table(call_for_backlog(client, request, time_limit.end, failed_action))
                .restored();
        if (state.is_abandoned() || state.index() != load.index() || state.bytes() != load.bytes())
            throw Failure(failed_action + ", because the master no longer expects it");
        if (std::exchange(loaded_bytes, state.loaded_bytes()) < state.loaded_bytes())
            time_limit.record_progress();
    }
}

void forget_position(lib::Client& client, TimePoint deadline,
                     const pb::SubscriberPosition& position) {
    pb::Request request;
    for (pb::MemberTable table = read_member_table(client, deadline);
         const auto* kept = wire::find_position(table, position.node(), position.name());) {
        if (const pb::GroupMember* owner = wire::find_owner(table, *kept))
            throw Failure(fmt::format("process {} on that node is using the name. Stop it first",
                                      owner->pid()),
                          pb::COMPARE_FAILED);
        pb::SubscriberPosition& name = *request.mutable_backlog()->mutable_forget() = *kept;
        if (name.node() == client.requests.node()) name.clear_node();
        table = parse_member_table(
            call_for_backlog(client, request, deadline, "cannot discard the position"));
    }
}

}  // namespace assent::admin
