#include "daemon/group/members/roster.h"

#include <fmt/format.h>

#include "consensus/core/text.h"
#include "daemon/group/history.h"

namespace assent {

void Roster::restart(const EntryPtr& entry) {
    table_.Clear();
    if (entry) table_.ParseFromString(entry->data);
    unpack_restored_backlog();
    index_ = entry ? entry->index : Index();
    unknown_upto_ = Index(table_.changed_index());
    departures_.clear();
    history_.clear();
    record_subscribers();
}

void Roster::add(const Entry& entry) {
    table_.ParseFromString(entry.data);
    unpack_restored_backlog();
    index_ = entry.index;
    for (const pb::GroupMember& member : table_.left()) departures_[NodeId(member.node())] = index_;
    if (table_.changed_index() == index_.value) record_subscribers();
}

// Leaves only those fields of the restored backlog that the next table repeats.
void Roster::unpack_restored_backlog() {
    if (!table_.has_restored()) return;
    pb::RestoredBacklog& restored = *table_.mutable_restored();
    if (!restored.positions().empty()) *table_.mutable_positions() = restored.positions();
    restored.clear_positions();
    restored.clear_piece();
}

std::optional<Index> Roster::find_progress(const pb::GroupMember& member) const {
    if (member.keeps_position()) {
        const auto* kept = wire::find_position(table_, member.node(), member.name());
        return kept ? std::optional(Index(kept->index())) : std::nullopt;
    }
    for (const pb::SubscriberProgress& progress : table_.progress()) {
        if (progress.member() == member.id()) return Index(progress.index());
    }
    return std::nullopt;
}

void Roster::record_subscribers() {
    constexpr size_t kMaxChanges = 64;
    if (history_.size() == kMaxChanges) history_.pop_front();
    Subscribers& subscribers =
        history_.emplace_back(Subscribers{Index(table_.changed_index()), {}});
    std::ranges::copy_if(table_.members(), std::back_inserter(subscribers.members),
                         &pb::GroupMember::is_subscriber);
}

const std::vector<pb::GroupMember>* Roster::find_subscribers_at(Index index) const {
    for (auto it = history_.rbegin(); it != history_.rend(); ++it) {
        if (it->since <= index) return &it->members;
    }
    return nullptr;
}

Index Roster::last_departure(NodeId node) const {
    const auto found = departures_.find(node);
    return found == departures_.end() ? unknown_upto_ : found->second;
}

bool has_same_identity(const pb::GroupMember& a, const pb::GroupMember& b) {
    const auto identify = [](const pb::GroupMember& member) {
        return std::tuple(member.id(), std::string_view(member.name()), member.is_application(),
                          member.is_subscriber(), member.keeps_position(),
                          member.needs_keepalives());
    };
    return identify(a) == identify(b);
}

// A subscriber whose position was lost continues at its join. The restored events are in the
// entries that follow the snapshot.
Index find_backlog_start(const pb::MemberTable& table, const pb::GroupMember* member,
                         uint64_t position) {
    return Index(
        std::max(position ? position : member->join_index() - 1, table.restored().index()));
}

pb::GroupMember describe_leaving(const pb::GroupMember& row, pb::GroupMember::Reason reason) {
    pb::GroupMember leaving;
    leaving.set_id(row.id());
    leaving.set_join_index(row.join_index());
    leaving.set_reason(reason);
    return leaving;
}

Result<void> check_spelling(const pb::MemberTable& table, const pb::GroupMember& member) {
    for (const pb::GroupMember& row : table.members()) {
        if (has_other_spelling(row, member))
            return Error{fmt::format(
                "process {} on {:node} spells the group's name differently, which libcpg treats as "
                "another group. Use the same bytes, or an unrelated name",
                row.pid(), NodeId(row.node()))};
    }
    for (const pb::SubscriberPosition& row : table.positions()) {
        if (has_other_spelling(row, member))
            return Error{fmt::format(
                "the group keeps messages for '{}' on {:node}, which spelled the group's name "
                "differently. Use the same bytes, or run 'assentctl member forget' on that node",
                row.name(), NodeId(row.node()))};
    }
    return {};
}

bool has_outlived_cluster(const Core& core, const pb::GroupMember& member) {
    return member.needs_keepalives() && !member.is_application() &&
           find_cluster_id(core, Index(member.join_index())) != core.cluster();
}

}  // namespace assent
