// Converts members and receipts to their C representations, which point into the messages.
#pragma once

#include <vector>

#include "assent/runtime.h"
#include "proto/client.pb.h"

namespace assent::lib {

inline assent_process_t view_process(const pb::GroupMember& member) {
    assent_process_t process{};
    process.id = member.id();
    process.node = member.node();
    process.pid = member.pid();
    process.name = member.name().c_str();
    process.join_index = member.join_index();
    process.reason = assent_member_reason_t(member.reason());
    if (member.is_subscriber()) process.flags |= ASSENT_JOIN_SUBSCRIBE;
    if (member.is_subscriber() && !member.keeps_position()) process.flags |= ASSENT_JOIN_START_NOW;
    if (member.needs_keepalives()) process.flags |= ASSENT_JOIN_KEEPALIVE;
    if (member.is_application()) process.flags |= ASSENT_JOIN_APPLICATION;
    if (member.is_returning()) process.flags |= ASSENT_JOIN_RETURNING;
    return process;
}

// The lists of the MEMBERS entry at `index`.
class MembershipView {
  public:
    MembershipView(const pb::MemberTable& table, uint64_t index) {
        for (const pb::GroupMember& member : table.members()) {
            members_.push_back(view_process(member));
            if (member.join_index() == index)
                joined_.emplace_back(members_.back()).reason = ASSENT_MEMBER_JOINED;
        }
        for (const pb::GroupMember& member : table.left()) left_.push_back(view_process(member));
    }
    assent_membership_t get() const {
        return {members_.data(), members_.size(), left_.data(),
                left_.size(),    joined_.data(),  joined_.size()};
    }

  private:
    std::vector<assent_process_t> members_, left_, joined_;
};

inline std::vector<assent_receipt_t> view_receipts(const pb::Reply& reply) {
    std::vector<assent_receipt_t> views;
    for (const pb::Receipt& receipt : reply.receipts()) {
        assent_receipt_t& view = views.emplace_back();
        view.node = receipt.node();
        view.pid = receipt.pid();
        view.name = receipt.name().c_str();
        view.has_acknowledged = !receipt.is_missing();
        view.has_result = !receipt.is_missing() && !receipt.no_result();
        const std::string& result = receipt.has_same_result() ? reply.result() : receipt.result();
        view.result = result.empty() ? nullptr : result.data();
        view.result_length = result.size();
    }
    return views;
}

}  // namespace assent::lib
