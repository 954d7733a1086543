#include "daemon/group/members/member_keeper.h"

#include "daemon/group/history.h"

namespace assent {

namespace {

// How long the lease clock runs after a tick. A longer gap means that the daemon was not running.
constexpr int64_t kMemberClockRunUs = 300'000;
// A node repeats its report at each tick, so an older one comes from a node that was cut off.
constexpr int64_t kReportLifetimeUs = 1'000'000;
constexpr int64_t kPositionIntervalUs = 1'000'000;
// Limits the size of an entry. The next entry removes the remaining members.
constexpr int kMaxDeparturesPerEntry = 512;
// After this time without a piece, an interrupted restore no longer delays the subscribers.
constexpr int64_t kRestoredPieceTimeoutUs = 30'000'000;

// Returns whether the group has ever lost confirmed entries, in a restore, a forced recovery or a
// rollback. A name without a position may then have had one, unless the restore has kept them all.
bool may_have_lost_positions(const Core& core, const pb::MemberTable& table) {
    const auto has_ancestor = [&](const EntryPtr& entry) {
        const bool is_restored = entry->config->cluster == core.configs().front()->config->cluster;
        return entry->config->ancestor.cluster && !(is_restored && table.has_restored());
    };
    const auto reports_loss = [](const EntryPtr& entry) { return entry->kind != EntryKind::skip; };
    return std::ranges::any_of(core.configs(), has_ancestor) ||
           std::ranges::any_of(core.directives(), reports_loss);
}

}  // namespace

// Builds the table of the entry at `index` from the previous table.
class MemberKeeper::TableEditor {
  public:
    TableEditor(const pb::MemberTable& previous, Index index) : index_(index.value) {
        for (const pb::GroupMember& member : previous.members()) members_[member.id()] = member;
        for (const pb::SubscriberPosition& position : previous.positions())
            positions_[{position.node(), position.name()}] = position;
        result_.set_changed_index(previous.changed_index());
        for (const pb::SubscriberProgress& progress : previous.progress())
            progress_[progress.member()] = progress;
        if (previous.has_restored()) *result_.mutable_restored() = previous.restored();
    }

    bool has_changed_members() const { return has_changed_members_; }
    bool has_changed_positions() const { return has_changed_positions_; }
    const pb::GroupMember* find(uint64_t id) const {
        const auto found = members_.find(id);
        return found == members_.end() ? nullptr : &found->second;
    }

    // Returns false if the departure must wait for the next entry.
    bool remove(const pb::GroupMember& member, pb::GroupMember::Reason reason) {
        const auto found = members_.find(member.id());
        if (found == members_.end() || found->second.join_index() != member.join_index())
            return true;
        if (result_.left_size() >= kMaxDeparturesPerEntry || member.join_index() == index_)
            return false;
        pb::GroupMember& left = *result_.add_left() = std::move(found->second);
        left.set_reason(reason);
        if (const auto kept = positions_.find({left.node(), left.name()});
            left.keeps_position() && kept != positions_.end()) {
            kept->second.set_received_upto(index_);
            if (!left.cpg_name().empty()) kept->second.set_cpg_name(left.cpg_name());
        }
        progress_.erase(found->first);
        members_.erase(found);
        record_change();
        return true;
    }

    void add(pb::GroupMember member, bool is_position_lost) {
        const auto conflicts = [&](const auto& item) {
            return has_other_spelling(item.second, member);
        };
        if (std::ranges::any_of(members_, conflicts) || std::ranges::any_of(positions_, conflicts))
            return;
        const std::pair key(member.node(), member.name());
        const bool needs_position = member.keeps_position() && !positions_.contains(key);
        if (members_.size() >= size_t(wire::kMaxMembers) ||
            (needs_position && positions_.size() >= size_t(wire::kMaxSubscriberPositions)))
            return;
        const auto predecessor = std::ranges::find_if(members_, [&member](const auto& item) {
            return wire::is_same_role(item.second, member);
        });
        if (predecessor != members_.end() &&
            !remove(pb::GroupMember(predecessor->second), pb::GroupMember::REPLACED))
            return;
        if (needs_position) {
            pb::SubscriberPosition& position = positions_[key];
            position.set_node(member.node());
            position.set_name(member.name());
            position.set_index(is_position_lost ? 0 : index_ - 1);
            position.set_received_upto(index_ - 1);
        }
        if (member.keeps_position() && positions_[key].dropped_upto() == wire::kAllDropped)
            positions_[key].set_dropped_upto(index_ - 1);
        if (member.is_subscriber() && !member.keeps_position()) positions_.erase(key);
        member.set_join_index(index_);
        member.clear_reason();
        members_[member.id()] = member;
        record_change();
    }

    void set_timeout(uint64_t id, uint32_t timeout_ms) {
        pb::GroupMember& member = members_.at(id);
        has_changed_members_ |= member.timeout_ms() != timeout_ms;
        member.set_timeout_ms(timeout_ms);
    }

    void advance_position(NodeId node, const std::string& name, uint64_t index) {
        const auto found = positions_.find({node.value, name});
        if (found == positions_.end() || index <= found->second.index() || index >= index_) return;
        found->second.set_index(index);
        has_changed_positions_ = true;
    }

    void advance_progress(NodeId node, uint64_t id, uint64_t index) {
        const pb::GroupMember* member = find(id);
        if (!member || !member->is_subscriber() || member->node() != node.value || index >= index_)
            return;
        if (member->keeps_position()) return advance_position(node, member->name(), index);
        pb::SubscriberProgress& progress = progress_[id];
        index = std::max(index, member->join_index() - 1);
        if (index <= progress.index()) return;
        progress.set_member(id);
        progress.set_index(index);
        has_changed_positions_ = true;
    }

    // Drops the backlogs that `backlogs` selects, and returns whether there was any. The backlog of
    // a running subscriber then grows again.
    bool drop_backlogs(const Backlogs& backlogs) {
        bool has_dropped = false;
        const auto review = [&](auto& row, uint32_t node, const pb::GroupMember* member) {
            const Index after = find_backlog_start(result_, member, row.index());
            if (!backlogs.should_drop(NodeId(node), std::max(after, Index(row.dropped_upto())),
                                      member != nullptr))
                return;
            row.set_dropped_upto(member ? index_ - 1 : wire::kAllDropped);
            has_dropped = true;
        };
        std::map<std::pair<uint32_t, std::string>, const pb::GroupMember*> owners;
        for (const auto& [id, member] : members_) {
            if (member.keeps_position()) owners[{member.node(), member.name()}] = &member;
        }
        for (auto& [key, position] : positions_) {
            if (owners[key] || position.index()) review(position, key.first, owners[key]);
        }
        for (auto& [id, progress] : progress_) {
            if (const pb::GroupMember* member = find(id)) review(progress, member->node(), member);
        }
        return has_dropped;
    }

    pb::MemberTable finish() {
        for (auto& [id, progress] : progress_) *result_.add_progress() = std::move(progress);
        for (auto& [id, member] : members_) *result_.add_members() = std::move(member);
        for (auto& [key, position] : positions_) *result_.add_positions() = std::move(position);
        return std::move(result_);
    }

  private:
    void record_change() {
        has_changed_members_ = true;
        result_.set_changed_index(index_);
    }

    const uint64_t index_;
    std::map<uint64_t, pb::GroupMember> members_;
    std::map<std::pair<uint32_t, std::string>, pb::SubscriberPosition> positions_;
    // By member ID.
    std::map<uint64_t, pb::SubscriberProgress> progress_;
    pb::MemberTable result_;
    bool has_changed_members_ = false;
    bool has_changed_positions_ = false;
};

// The indexes in a report mean nothing unless the sender's ledger is a prefix of this one.
void MemberKeeper::handle_report(NodeId from, pb::MemberReport report) {
    if (!core_.is_master() || !ledger_contains(core_, report.decided())) return;
    if (report.has_backlog()) {
        backlog_request_ = report.backlog();
        return schedule_review();
    }
    const int64_t now_us = read_lease_clock_us();
    for (const uint64_t id : report.alive()) {
        const pb::GroupMember* member = wire::find_member(roster_.table(), id);
        if (member && !member->follows_ring() && !has_outlived_cluster(core_, *member))
            last_reported_us_[{id, member->join_index()}] = now_us;
    }
    report.clear_alive();
    if (report.joining().empty() && report.leaving().empty() && report.positions().empty() &&
        report.progress().empty())
        return void(reports_.erase(from));
    reports_[from] = {std::move(report), clock_.raw_us()};
    is_review_due_ = true;
}

void MemberKeeper::handle_master_change() {
    last_reported_us_.clear();
    reports_.clear();
    backlog_request_.Clear();
    awaits_piece_since_us_.reset();
    has_silent_member_ = false;
}

void MemberKeeper::tick() {
    const int64_t raw_us = clock_.raw_us();
    if (!core_.is_master()) return;
    lease_clock_.run_for(core_.can_accept_renewals() ? kMemberClockRunUs : 0, raw_us);
    std::erase_if(reports_, [raw_us](const auto& item) {
        return raw_us - item.second.time_us >= kReportLifetimeUs;
    });
    std::erase_if(last_reported_us_, [this](const auto& item) {
        const pb::GroupMember* member = wire::find_member(roster_.table(), item.first.first);
        return !member || member->join_index() != item.first.second;
    });
    const int64_t now_us = read_lease_clock_us();
    has_silent_member_ = false;
    for (const pb::GroupMember& member : roster_.table().members()) {
        if (member.follows_ring()) continue;
        const int64_t reported_us =
            last_reported_us_.try_emplace({member.id(), member.join_index()}, now_us).first->second;
        has_silent_member_ |= now_us - reported_us > int64_t(member.timeout_ms()) * 1000;
    }
    has_backlog_to_drop_ = std::ranges::any_of(backlogs_.list(), [this](const auto& backlog) {
        return backlogs_.should_drop(NodeId(backlog.node()), Index(backlog.retained_after()),
                                     backlog.member() != 0);
    });
    is_review_due_ = true;
}

void MemberKeeper::flush(Index index) {
    // A restore loads its backlog even while the new cluster accepts no writes yet.
    if (const auto table = is_review_due_ && core_.is_master() ? edit_backlog() : std::nullopt) {
        is_review_due_ = false;
        return propose(index, *table);
    }
    if (!std::exchange(is_review_due_, false) || !core_.is_master() ||
        (reports_.empty() && !has_silent_member_ && !has_backlog_to_drop_))
        return;
    // Even full disks store the positions, because those free space.
    const bool can_change_members = core_.can_accept_renewals();
    if (!can_change_members && list_blocking_disks(core_).empty()) return;
    TableEditor editor(roster_.table(), index);
    for (const auto& [node, report] : reports_) {
        for (const pb::SubscriberPosition& position : report.message.positions())
            editor.advance_position(node, position.name(), position.index());
        for (const pb::SubscriberProgress& progress : report.message.progress())
            editor.advance_progress(node, progress.member(), progress.index());
    }
    if (can_change_members) change_members(editor);
    const bool has_dropped = has_backlog_to_drop_ && editor.drop_backlogs(backlogs_);

    const int64_t raw_us = clock_.raw_us();
    const bool are_positions_due = editor.has_changed_positions() && raw_us >= next_positions_us_;
    if (!editor.has_changed_members() && !has_dropped && !are_positions_due) return;
    next_positions_us_ = raw_us + kPositionIntervalUs;
    propose(index, editor.finish());
}

std::optional<pb::MemberTable> MemberKeeper::edit_backlog() {
    const pb::RestoredBacklog& restored = roster_.table().restored();
    if (!wire::is_loading(restored) && !backlog_request_.has_forget()) return std::nullopt;
    pb::MemberTable table = roster_.table();
    table.clear_left();
    const pb::SubscriberPosition& name = backlog_request_.forget();
    auto& positions = *table.mutable_positions();
    const auto forgotten = std::ranges::find_if(positions, [&](const auto& kept) {
        return kept.node() == name.node() && kept.name() == name.name() &&
               kept.index() == name.index();
    });
    if (forgotten != positions.end() && !wire::find_owner(table, name)) {
        positions.erase(forgotten);
        return table;
    }
    const pb::RestoredBacklog& load = backlog_request_.load();
    if (wire::is_loading(restored) && wire::is_valid_backlog(load, restored.index()) &&
        load.bytes() == restored.bytes() && !load.piece().empty() &&
        load.loaded_bytes() == restored.loaded_bytes() + load.piece().size()) {
        table.mutable_restored()->set_piece(load.piece());
        table.mutable_restored()->set_loaded_bytes(load.loaded_bytes());
        awaits_piece_since_us_.reset();
        return table;
    }
    backlog_request_.Clear();
    if (!wire::is_loading(restored)) return std::nullopt;
    const int64_t now_us = read_lease_clock_us();
    if (!awaits_piece_since_us_) awaits_piece_since_us_ = now_us;
    if (now_us - *awaits_piece_since_us_ < kRestoredPieceTimeoutUs) return std::nullopt;
    table.mutable_restored()->set_is_abandoned(true);
    return table;
}

void MemberKeeper::propose(Index index, const pb::MemberTable& table) {
    core_.run(event::ProposeMembers{index, table.SerializeAsString(), wire::list_member_ids(table),
                                    uint64_t(std::max<int64_t>(clock_.wall_us(), 1))});
}

void MemberKeeper::change_members(TableEditor& editor) const {
    for (const auto& [node, report] : reports_) {
        for (const pb::GroupMember& member : report.message.leaving())
            editor.remove(member, member.reason());
    }
    remove_silent_members(editor);
    for (const auto& [node, report] : reports_) add_members(node, report.message, editor);
}

void MemberKeeper::remove_silent_members(TableEditor& editor) const {
    const int64_t now_us = read_lease_clock_us();
    for (const pb::GroupMember& member : roster_.table().members()) {
        const auto reported = last_reported_us_.find({member.id(), member.join_index()});
        if (reported == last_reported_us_.end() ||
            now_us - reported->second <= int64_t(member.timeout_ms()) * 1000)
            continue;
        // A CPG program sees the departure of every subscriber, and takes NODE_LOST literally.
        const bool is_node_lost =
            !member.needs_keepalives() &&
            (!member.is_subscriber() || ring_.has_lost(NodeId(member.node())));
        editor.remove(member,
                      is_node_lost ? pb::GroupMember::NODE_LOST : pb::GroupMember::UNRESPONSIVE);
    }
}

void MemberKeeper::add_members(NodeId node, const pb::MemberReport& report,
                               TableEditor& editor) const {
    // A node that has missed a departure could request the join of a member that has already left.
    if (Index(report.decided().index()) < roster_.last_departure(node)) return;
    for (pb::GroupMember member : report.joining()) {
        member.set_node(node.value);
        if (!wire::validate_member(member)) continue;
        if (member.follows_ring() && ring_.has_lost(node)) continue;
        const pb::GroupMember* known = wire::find_member(roster_.table(), member.id());
        if (known && has_outlived_cluster(core_, *known) && has_same_identity(*known, member))
            editor.remove(*known, pb::GroupMember::REPLACED);
        else if (known && !editor.find(member.id()))
            continue;  // This entry removes the member, so the report precedes its departure.
        if (const pb::GroupMember* current = editor.find(member.id()); !current) {
            editor.add(member, may_have_lost_positions(core_, roster_.table()));
            editor.advance_progress(node, member.id(), 0);
        } else if (has_same_identity(*current, member)) {
            editor.set_timeout(member.id(), member.timeout_ms());
        }
    }
}

}  // namespace assent
