#include "machine/runtime/revision_voter.h"

#include <nlohmann/json.hpp>

#include "machine/runtime/handle_helpers.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

void RevisionVoter::observe_write(const pb::MachineWrite& write, const WriteStamp& stamp) {
    if (write.has_program()) {
        supporters_.erase(stamp.node);
        is_vote_due_ = true;
    }
    // A majority of older replicas accepts the vote of any client.
    if (write.supported_revision() >= kRevision && stamp.sender.is_privileged) {
        supporters_.insert(stamp.node);
        next_count_ = {};
    }
}

// The votes are also counted periodically, because the removal of a node can complete them.
lib::Time RevisionVoter::tick(lib::Time now) {
    constexpr std::chrono::seconds kCountInterval{5};
    if (machine_.revision() == kRevision) return lib::kNever;
    if (std::exchange(is_vote_due_, false)) {
        pb::MachineWrite write;
        write.set_supported_revision(kRevision);
        coordinator_.queue_operation(std::move(write));
    }
    if (!coordinator_.is_master()) return lib::kNever;
    if (now < next_count_) return next_count_;
    (void)assent_status(handle_, 0, on_status, this);
    return next_count_ = now + kCountInterval;
}

// After any failure, the next count tries again.
void RevisionVoter::on_status(assent_handle_t, const assent_reply_t* reply, void* user) try {
    RevisionVoter& self = *static_cast<RevisionVoter*>(user);
    if (reply->outcome != ASSENT_ANSWERED) return;
    const auto status = nlohmann::json::parse(view_bytes(reply->data, reply->length));
    if (status.at("voters").empty()) return;
    for (const char* role : {"voters", "observers"}) {
        for (const nlohmann::json& member : status.at(role))
            if (!self.supporters_.contains(member.at("node").get<uint32_t>())) return;
    }
    pb::MachineWrite write;
    write.set_revision(kRevision);
    self.machine_.interfaces().describe_older_classes(write);
    self.coordinator_.queue_operation(std::move(write));
} catch (const std::exception&) {
}

}  // namespace assent::machine
