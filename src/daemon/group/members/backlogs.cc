#include "daemon/group/members/backlogs.h"

#include "common/base/log.h"
#include "consensus/core/text.h"

namespace assent {

std::vector<pb::SubscriberBacklog> Backlogs::list() const {
    // The recorded progress of a healthy subscriber lags a little, even if the limit is 0.
    constexpr uint64_t kMinLargeBytes = 1 << 20;
    const pb::MemberTable& table = roster_.table();
    if (table.positions().empty() && table.progress().empty()) return {};
    const uint64_t large_bytes = std::max(ledger_.stats().backlog_limit_bytes / 4, kMinLargeBytes);
    std::vector<pb::SubscriberBacklog> backlogs;
    const auto add = [&](uint32_t node, const std::string& name, const pb::GroupMember* member,
                         uint64_t position) {
        // A subscriber whose position was lost continues at its join.
        if (!position && !member) return;
        // The restored events are in the entries that follow the snapshot.
        const Index after(
            std::max(position ? position : member->join_index() - 1, table.restored().index()));
        pb::SubscriberBacklog& backlog = backlogs.emplace_back();
        backlog.set_node(node);
        backlog.set_name(name);
        backlog.set_member(member ? member->id() : 0);
        backlog.set_pid(member ? member->pid() : 0);
        backlog.set_after(after.value);
        backlog.set_bytes(ledger_.measure_backlog(after));
        backlog.set_is_large(backlog.bytes() > large_bytes);
        backlog.set_has_gap(has_caught_up_ && next(after) < core_.first());
    };
    for (const pb::SubscriberPosition& kept : table.positions())
        add(kept.node(), kept.name(), wire::find_owner(table, kept), kept.index());
    for (const pb::SubscriberProgress& progress : table.progress()) {
        if (const pb::GroupMember* member = wire::find_member(table, progress.member()))
            add(member->node(), member->name(), member, progress.index());
    }
    std::ranges::stable_sort(backlogs, {}, &pb::SubscriberBacklog::after);
    return backlogs;
}

// A position before the ledger's start still retains all remaining entries, because a node that is
// catching up learns the current position only from the newest of them.
void Backlogs::retain(std::vector<Index> positions) {
    has_caught_up_ |=
        core_.can_accept_renewals() && cache_.last() >= core_.highest_known_confirmed();
    const std::vector<pb::SubscriberBacklog> backlogs = list();
    log_warnings(backlogs);
    for (const pb::SubscriberBacklog& backlog : backlogs) positions.emplace_back(backlog.after());
    std::ranges::sort(positions);
    const uint64_t limit_bytes = positions.empty() ? 0 : ledger_.stats().backlog_limit_bytes;
    const auto oldest = std::ranges::partition_point(positions, [&](Index after) {
        return ledger_.measure_backlog(after) > limit_bytes;
    });
    is_retaining_ = oldest != positions.end();
    ledger_.retain_backlog(is_retaining_ ? std::optional(*oldest) : std::nullopt);
}

void Backlogs::log_warnings(const std::vector<pb::SubscriberBacklog>& backlogs) {
    const std::set<Warning> previous = std::exchange(logged_warnings_, {});
    for (const pb::SubscriberBacklog& backlog : backlogs) {
        if (!backlog.is_large() && !backlog.has_gap()) continue;
        const Warning warning(backlog.node(), backlog.name(), backlog.pid(), backlog.has_gap());
        logged_warnings_.insert(warning);
        if (previous.contains(warning)) continue;
        ASSENT_WARNING(
            "group {}: the subscriber {} on node {} {}, and this node retains a backlog of at most "
            "{} MiB. Start or resume the subscriber, or see 'assentctl member forget'",
            group_,
            backlog.name().empty() ? fmt::format("with process ID {}", backlog.pid())
                                   : "'" + backlog.name() + "'",
            NodeId(backlog.node()),
            backlog.has_gap() ? "needs messages that were dropped"
                              : fmt::format("is {} MiB behind", backlog.bytes() >> 20),
            ledger_.stats().backlog_limit_bytes >> 20);
    }
}

status::Status::Backlog Backlogs::report() const {
    constexpr size_t kMaxListed = 16;
    status::Status::Backlog result{0, ledger_.stats().backlog_limit_bytes, {}};
    for (const pb::SubscriberBacklog& item : list()) {
        result.bytes = std::max(result.bytes, item.bytes());
        if ((item.is_large() || item.has_gap()) && result.lagging.size() < kMaxListed)
            result.lagging.push_back(
                {item.node(), item.pid(), item.name(), item.bytes(), item.has_gap()});
    }
    return result;
}

}  // namespace assent
