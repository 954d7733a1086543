// The limits and the lookups of the table in a MEMBERS entry (rule R28), which the daemon and
// libassent share.
#pragma once

#include <algorithm>
#include <string_view>
#include <vector>

#include "common/base/failure.h"
#include "proto/client.pb.h"

namespace assent::wire {

constexpr int kMaxMembers = 4'096;
constexpr int kMaxSubscriberPositions = 1'024;
constexpr size_t kMaxMemberNameBytes = 64;
constexpr uint32_t kMinMemberTimeoutMs = 500;
constexpr uint32_t kMaxMemberTimeoutMs = 3'600'000;
// The maximum size of the result with which a subscriber acknowledges a write.
constexpr size_t kMaxSubscriberResultBytes = 64 << 10;
constexpr size_t kMaxBacklogPieceBytes = 256 << 10;
// The SubscriberPosition.dropped_upto of a name for which nothing is retained.
constexpr uint64_t kAllDropped = UINT64_MAX;

// The successive memberships of one handle that follows the ring have IDs that differ only in this
// many low bits. The other bits identify the lock that proves the handle to be open.
constexpr int kMembershipCounterBits = 20;
constexpr uint64_t to_lock_number(uint64_t member_id) {
    return member_id >> kMembershipCounterBits;
}

inline bool is_valid_member_name(std::string_view name) {
    return name.size() <= kMaxMemberNameBytes &&
           std::ranges::all_of(name, [](char byte) { return byte >= ' ' && byte <= '~'; });
}

// Fails if `member` cannot join a group.
inline Result<void> validate_member(const pb::GroupMember& member) {
    if (!member.id()) return Error{"a member's ID must not be 0"};
    if (!is_valid_member_name(member.name()))
        return Error{"a member's name must consist of at most 64 printable ASCII characters"};
    if (member.timeout_ms() < kMinMemberTimeoutMs || member.timeout_ms() > kMaxMemberTimeoutMs)
        return Error{"a member's timeout must be between 500 ms and one hour"};
    if (member.keeps_position() && (!member.is_subscriber() || member.name().empty()))
        return Error{"only a subscriber with a name can keep its position"};
    if (member.is_application() && member.is_subscriber())
        return Error{
            "an attached application cannot be a subscriber, because it receives all writes"};
    return {};
}

// Returns whether the entry at `index` may contain `backlog`.
inline bool is_valid_backlog(const pb::RestoredBacklog& backlog, uint64_t index) {
    const auto is_valid = [&backlog](const pb::SubscriberPosition& position) {
        return position.index() <= backlog.index() && is_valid_member_name(position.name());
    };
    return backlog.after() <= backlog.index() && backlog.index() <= index &&
           backlog.loaded_bytes() <= backlog.bytes() &&
           backlog.piece().size() <= kMaxBacklogPieceBytes &&
           backlog.positions_size() <= kMaxSubscriberPositions &&
           std::ranges::all_of(backlog.positions(), is_valid);
}

// Returns whether further pieces of `backlog` are expected.
inline bool is_loading(const pb::RestoredBacklog& backlog) {
    return backlog.loaded_bytes() < backlog.bytes() && !backlog.is_abandoned();
}

// Returns whether the entry at `index` may contain `table`.
inline bool is_valid_table(const pb::MemberTable& table, uint64_t index) {
    if (table.members_size() > kMaxMembers || table.left_size() > kMaxMembers ||
        table.progress_size() > kMaxMembers || !is_valid_backlog(table.restored(), index) ||
        table.positions_size() > kMaxSubscriberPositions || table.changed_index() > index)
        return false;
    uint64_t previous_id = 0;
    for (const pb::GroupMember& member : table.members()) {
        if (member.id() <= previous_id || member.join_index() > index || !validate_member(member))
            return false;
        previous_id = member.id();
    }
    return std::ranges::all_of(table.positions(), [index](const pb::SubscriberPosition& position) {
        return position.index() < index && is_valid_member_name(position.name());
    });
}

inline std::vector<uint64_t> list_member_ids(const pb::MemberTable& table) {
    std::vector<uint64_t> ids;
    for (const pb::GroupMember& member : table.members()) ids.push_back(member.id());
    return ids;
}

// Returns the member with this ID, or null. The table must be valid.
inline const pb::GroupMember* find_member(const pb::MemberTable& table, uint64_t id) {
    const auto found = std::partition_point(table.members().begin(), table.members().end(),
                                            [id](const auto& member) { return member.id() < id; });
    return found != table.members().end() && found->id() == id ? &*found : nullptr;
}

// Returns the position of the subscriber `name` on `node`, or null.
inline const pb::SubscriberPosition* find_position(const pb::MemberTable& table, uint32_t node,
                                                   std::string_view name) {
    for (const pb::SubscriberPosition& position : table.positions()) {
        if (position.node() == node && position.name() == name) return &position;
    }
    return nullptr;
}

// Returns the running subscriber that keeps `position`, or null.
inline const pb::GroupMember* find_owner(const pb::MemberTable& table,
                                         const pb::SubscriberPosition& position) {
    for (const pb::GroupMember& member : table.members()) {
        if (member.keeps_position() && member.node() == position.node() &&
            member.name() == position.name())
            return &member;
    }
    return nullptr;
}

// Returns whether the two members cannot both be in the group, because they have the same name or
// are both the application of one node.
inline bool is_same_role(const pb::GroupMember& a, const pb::GroupMember& b) {
    return a.node() == b.node() && a.is_application() == b.is_application() &&
           (a.is_application() || (!a.name().empty() && a.name() == b.name()));
}

// Returns the table of the MEMBERS entry with this data, in the form that reports a change.
inline pb::MemberTable decode_change(const std::string& data) {
    pb::MemberTable table;
    table.ParseFromString(data);
    table.clear_positions();
    table.clear_progress();
    table.clear_restored();
    return table;
}

// Returns the name of a reason in messages and in JSON.
constexpr const char* name_reason(pb::GroupMember::Reason reason) {
    switch (reason) {
        case pb::GroupMember::JOINED: return "joined";
        case pb::GroupMember::LEFT: return "left";
        case pb::GroupMember::DISCONNECTED: return "disconnected";
        case pb::GroupMember::NODE_LOST: return "node_lost";
        case pb::GroupMember::UNRESPONSIVE: return "unresponsive";
        case pb::GroupMember::REPLACED: return "replaced";
        default: return "unknown";
    }
}

}  // namespace assent::wire
