#include "daemon/assentd/device_voter.h"

#include <sstream>

#include "common/base/clock.h"
#include "common/base/files.h"
#include "common/base/log.h"
#include "corosync/forced_quorum.h"

namespace assent {

DeviceVoter::DeviceVoter(const std::string& run_dir, std::function<bool(NodeId)> is_running)
    : forced_quorum_path_(run_dir + "/" + kForcedQuorumName), is_running_(std::move(is_running)) {
    read_forced_quorum();
}

DeviceVote DeviceVoter::decide(const DeviceState& device, const Group* group,
                               int64_t master_timeout_us) {
    const auto is_in_ring = [&](NodeId node) { return std::ranges::count(device.nodes, node) > 0; };
    const bool has_master = group && group->replica().ring() == device.ring &&
                            group->replica().has_established_master();
    const uint32_t node_votes = device.total_votes - (device.is_counted ? device.device_votes : 0);
    if (has_master || (device.quorum && node_votes >= device.quorum)) end_forced_quorum();
    if (group) restore_ = group->restore_involvement();
    if (has_master || (group && restore_.granted_ring == device.ring)) {
        no_master_since_us_ = recovery_end_us_ = 0;
        exclusive_ring_ = device.ring;
        return DeviceVote::yes;
    }

    // A master that stops can let an absent node take over (rule R26).
    if (!std::ranges::all_of(device.nodes, is_running_)) exclusive_ring_ = {};
    const int64_t now_us = raw_now_us();
    if (now_us < recovery_end_us_) return DeviceVote::yes;
    // A ring change does not restart this time. Otherwise, a partition that had already lost its
    // master would keep running Pacemaker's resources while the other partition takes them over.
    if (!no_master_since_us_) no_master_since_us_ = now_us;
    const bool has_coordinator = is_in_ring(restore_.coordinator);
    if (has_coordinator && exclusive_ring_ == device.ring) return DeviceVote::yes;
    if (is_forced() && std::ranges::all_of(forced_nodes_, is_in_ring)) return DeviceVote::yes;
    const bool can_find_master = has_coordinator || !restore_.awaits_successor;
    if (can_find_master && now_us - no_master_since_us_ < 2 * master_timeout_us)
        return DeviceVote::wait_for_events;
    exclusive_ring_ = {};
    return DeviceVote::no;
}

void DeviceVoter::begin_recovery() {
    constexpr int64_t kRecoveryVoteUs = 60'000'000;
    recovery_end_us_ = raw_now_us() + kRecoveryVoteUs;
}

// The run directory is in memory, so its files do not block the loop.
void DeviceVoter::read_forced_quorum() {
    constexpr size_t kMaxFileBytes = 4096;
    const auto contents = read_file(forced_quorum_path_, kMaxFileBytes);
    // A temporary error, such as a lack of descriptors, must not change the vote.
    if (!contents) return;
    const bool was_forced = is_forced();
    forced_nodes_.clear();
    std::istringstream words(contents->value_or(""));
    for (uint32_t node = 0; words >> node;) forced_nodes_.emplace_back(node);
    may_count_forced_vote_ |= is_forced();
    if (is_forced() != was_forced)
        ASSENT_WARNING("an operator has {} corosync's quorum on this node",
                       was_forced ? "stopped forcing" : "forced");
}

void DeviceVoter::end_forced_quorum() {
    may_count_forced_vote_ = false;
    if (!is_forced()) return;
    forced_nodes_.clear();
    ASSENT_NOTICE("corosync's quorum is no longer forced, because this node does not need that");
    if (::unlink(forced_quorum_path_.c_str()) != 0 && errno != ENOENT)
        ASSENT_ERROR("cannot delete {}: {}. Delete that file", forced_quorum_path_,
                     std::strerror(errno));
}

bool DeviceVoter::filter_quorum(bool is_quorate) {
    if (!is_quorate && !is_forced()) may_count_forced_vote_ = false;
    return is_quorate && (!may_count_forced_vote_ || raw_now_us() < recovery_end_us_);
}

}  // namespace assent
