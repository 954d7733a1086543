#include "daemon/group/members/backlogs.h"

#include "common/base/log.h"
#include "consensus/core/text.h"
#include "daemon/group/history.h"

namespace assent {

namespace {

// This leaves time for a handover and for the compactions that free space without a loss. A write
// that has the default timeout still succeeds.
constexpr int64_t kFullDisksGraceUs = 3'000'000;
// A node repeats MemberReport.held_upto at each tick.
constexpr int64_t kHeldEntriesLifetimeUs = 1'000'000;
// This is four times the interval at which the progress of a healthy subscriber is recorded.
constexpr int64_t kStallUs = 20'000'000;

}  // namespace

std::vector<NodeId> list_blocking_disks(const Core& core) {
    const Reason& reason = core.availability().reason;
    if (reason.code == ReasonCode::master_disk_full) return {reason.node};
    return reason.code == ReasonCode::disks_full ? reason.nodes : std::vector<NodeId>();
}

// The restored events follow the snapshot in the ledger, but they precede it in the subscribers'
// order. Their entries are retained for the snapshot's index, but do not count against it.
uint64_t Backlogs::measure(Index after) const {
    const pb::RestoredBacklog& restored = roster_.table().restored();
    const uint64_t bytes = ports_.ledger.measure_backlog(std::max(after, Index(restored.index())));
    const bool precedes_pieces =
        after.value >= restored.index() && after.value <= restored.index() + 1;
    return bytes - (precedes_pieces ? std::min(bytes, restored.loaded_bytes()) : 0);
}

std::vector<pb::SubscriberBacklog> Backlogs::list() const {
    const pb::MemberTable& table = roster_.table();
    std::vector<pb::SubscriberBacklog> backlogs;
    const auto add = [&](const auto& subscriber, const pb::GroupMember* member, const auto& row) {
        const Index after = find_backlog_start(table, member, row.index());
        const bool is_dropped = row.dropped_upto() == wire::kAllDropped;
        pb::SubscriberBacklog& backlog = backlogs.emplace_back();
        backlog.set_node(subscriber.node());
        backlog.set_name(subscriber.name());
        backlog.set_member(member ? member->id() : 0);
        backlog.set_pid(member ? member->pid() : 0);
        backlog.set_after(row.index() ? row.index() : after.value);
        backlog.set_retained_after(std::max(after.value, row.dropped_upto()));
        backlog.set_bytes(is_dropped ? 0 : measure(Index(backlog.after())));
        backlog.set_is_large(backlog.bytes() > options_.backlog_limit_bytes / 4);
        backlog.set_has_gap(is_dropped || (has_caught_up_ && next(after) < core_.first()));
        const auto wait = waiting_.find(backlog.member());
        backlog.set_is_stalled(wait != waiting_.end() &&
                               wait->second.index.value == backlog.after() &&
                               ports_.clock.raw_us() - wait->second.time_us >= kStallUs);
    };
    for (const pb::SubscriberPosition& kept : table.positions()) {
        const pb::GroupMember* owner = wire::find_owner(table, kept);
        if (owner || kept.index()) add(kept, owner, kept);
    }
    for (const pb::SubscriberProgress& progress : table.progress()) {
        if (const pb::GroupMember* member = wire::find_member(table, progress.member()))
            add(*member, member, progress);
    }
    std::ranges::stable_sort(backlogs, {}, &pb::SubscriberBacklog::retained_after);
    return backlogs;
}

// A position before the ledger's start still retains all remaining entries, because a node that is
// catching up learns the current position only from the newest of them.
void Backlogs::retain(const std::vector<Index>& readers) {
    const std::vector<pb::SubscriberBacklog> backlogs = list();
    Index oldest(backlogs.empty() ? wire::kAllDropped : backlogs.front().retained_after());
    for (const Index after : readers) {
        if (after < oldest &&
            ports_.ledger.measure_backlog(after) <= options_.backlog_limit_bytes &&
            !ports_.ledger.stats().is_space_low)
            oldest = after;
    }
    is_retaining_ = oldest.value != wire::kAllDropped;
    ports_.ledger.retain_backlog(is_retaining_ ? std::optional(std::max(oldest, released_upto_))
                                               : std::nullopt);
}

void Backlogs::tick() {
    has_caught_up_ |=
        core_.can_accept_renewals() && cache_.last() >= core_.highest_known_confirmed();
    const std::vector<pb::SubscriberBacklog> backlogs = list();
    track_waiting_subscribers(backlogs);
    log_warnings(backlogs);
    report_refused_writes();
    const Index held_upto = is_retaining_ ? ports_.ledger.stats().backlog_held_upto : Index();
    if (!held_upto) return;
    pb::MemberReport report;
    *report.mutable_decided() = history_point(core_, cache_.last());
    report.set_held_upto(held_upto.value);
    options_.send_report(std::move(report));
}

void Backlogs::handle_ledger_reset() {
    has_caught_up_ = false;
    released_upto_ = {};
}

// ---- Dropping backlogs

Index Backlogs::find_next_backlog(Index from) const {
    for (const pb::SubscriberBacklog& backlog : list()) {
        if (const Index after(backlog.retained_after()); after >= from)
            return std::min(after, cache_.last());
    }
    return cache_.last();
}

// A node whose disk is full cannot store the writes that precede the newer tables, so only this
// response shows it that the backlogs have become smaller.
Index Backlogs::handle_held_entries(NodeId from, const pb::MemberReport& report) {
    if (!core_.is_master() || !ledger_contains(core_, report.decided())) return {};
    const Index held_upto(report.held_upto());
    held_entries_[from] = {held_upto, ports_.clock.raw_us()};
    const Index upto = std::max(find_next_backlog({}), released_upto_);
    return upto >= held_upto ? upto : Index();
}

void Backlogs::release(Index upto) {
    released_upto_ = std::max(released_upto_, std::min(upto, cache_.last()));
}

// A backlog that delays no write is kept, because another program may soon free the space.
void Backlogs::report_refused_writes() {
    const int64_t now_us = ports_.clock.raw_us();
    const std::vector<NodeId> nodes = list_blocking_disks(core_);
    if (nodes.empty() || !had_space_us_) had_space_us_ = now_us;
    if (std::exchange(has_refused_write_, false) && now_us - had_space_us_ >= kFullDisksGraceUs)
        options_.request_space(nodes);
}

void Backlogs::request_space(const std::vector<NodeId>& nodes) const {
    pb::MemberReport report;
    for (const NodeId node : nodes) report.add_full_nodes(node.value);
    options_.send_report(std::move(report));
}

// The entries are released before the ledger records the drop, because a quorum may need the space
// in order to store that record.
void Backlogs::release_for_full_disks(const pb::MemberReport& report) {
    const int64_t now_us = ports_.clock.raw_us();
    if (!core_.is_master() || now_us < next_release_us_) return;
    std::optional<Index> oldest;
    for (const auto& [node, held] : held_entries_) {
        if (std::ranges::contains(report.full_nodes(), node.value) &&
            now_us - held.time_us < kHeldEntriesLifetimeUs && held.index > released_upto_)
            oldest = std::min(held.index, oldest.value_or(held.index));
    }
    if (!oldest) return;
    ASSENT_WARNING(
        "group {}: dropping the subscribers' backlogs that start before index {}, because too few "
        "nodes have the disk space to accept writes. Free some space, or lower backlog_limit_bytes",
        options_.name, *oldest);
    release(find_next_backlog(*oldest));
    next_release_us_ = now_us + kFullDisksGraceUs;
}

// A restore keeps the names of the nodes that have yet to join the new cluster.
bool Backlogs::should_drop(NodeId node, Index after, bool is_running) const {
    if (after.value == wire::kAllDropped) return false;
    const auto has_voted = [node](const EntryPtr& entry) {
        return std::ranges::count(entry->config->voters, node, &Voter::node) != 0;
    };
    const bool is_removed = !is_running && core_.is_unlisted(node) &&
                            (after.value > roster_.table().restored().index() ||
                             std::ranges::any_of(core_.configs(), has_voted));
    // Without an event in the backlog, the entries that record the drops could cause further drops.
    const bool has_event =
        after < std::max(core_.last_confirmed_write(), Index(roster_.table().changed_index()));
    return is_removed || after < released_upto_ ||
           (has_event && measure(after) > options_.backlog_limit_bytes);
}

// ---- Warnings

// The time of an outage does not count, because no progress can be recorded then.
void Backlogs::track_waiting_subscribers(const std::vector<pb::SubscriberBacklog>& backlogs) {
    const std::map<uint64_t, TimedIndex> previous = std::exchange(waiting_, {});
    if (backlogs.empty() || !core_.can_accept_renewals() ||
        ports_.ledger.stats().is_space_exhausted)
        return;
    const Index last_write = core_.last_confirmed_write();
    for (const pb::SubscriberBacklog& backlog : backlogs) {
        const Index after(backlog.after());
        if (!backlog.member() || after >= last_write) continue;
        const auto known = previous.find(backlog.member());
        waiting_[backlog.member()] = known != previous.end() && known->second.index == after
                                         ? known->second
                                         : TimedIndex{after, ports_.clock.raw_us()};
    }
}

bool Backlogs::needs_warning(const pb::SubscriberBacklog& backlog) const {
    return (backlog.is_large() || backlog.has_gap() || backlog.is_stalled()) &&
           !core_.is_unlisted(NodeId(backlog.node()));
}

void Backlogs::log_warnings(const std::vector<pb::SubscriberBacklog>& backlogs) {
    const std::set<Warning> previous = std::exchange(logged_warnings_, {});
    for (const pb::SubscriberBacklog& backlog : backlogs) {
        if (!needs_warning(backlog)) continue;
        const Warning warning(backlog.node(), backlog.name(), backlog.pid(), backlog.has_gap(),
                              backlog.is_stalled());
        logged_warnings_.insert(warning);
        if (previous.contains(warning)) continue;
        ASSENT_WARNING(
            "group {}: the subscriber {} on {:node} {}, and the group retains a backlog of at most "
            "{} MiB. Start or resume the subscriber, or see 'assentctl member forget'",
            options_.name,
            backlog.name().empty() ? fmt::format("with process ID {}", backlog.pid())
                                   : "'" + backlog.name() + "'",
            NodeId(backlog.node()),
            backlog.has_gap()      ? "needs messages that were dropped"
            : backlog.is_stalled() ? "has stopped acknowledging its messages"
                                   : fmt::format("is {} MiB behind", backlog.bytes() >> 20),
            options_.backlog_limit_bytes >> 20);
    }
}

status::Status::Backlog Backlogs::report() const {
    constexpr size_t kMaxListed = 16;
    status::Status::Backlog result{0, options_.backlog_limit_bytes, {}};
    for (const pb::SubscriberBacklog& item : list()) {
        result.bytes = std::max(result.bytes, item.bytes());
        if (needs_warning(item) && result.lagging.size() < kMaxListed)
            result.lagging.push_back({item.node(), item.pid(), item.name(), item.bytes(),
                                      item.has_gap(), item.is_stalled()});
    }
    return result;
}

}  // namespace assent
