#include "daemon/assentd/device_voter.h"

#include <fstream>
#include <sstream>

#include "common/base/boot_id.h"
#include "common/base/files.h"
#include "common/base/log.h"
#include "corosync/forced_quorum.h"

namespace assent {
namespace {

constexpr size_t kMaxFileBytes = 4096;

bool is_in_ring(const DeviceState& device, NodeId node) {
    return std::ranges::contains(device.nodes, node);
}

}  // namespace

DeviceVoter::DeviceVoter(const std::string& run_dir, int64_t now_us)
    : proof_path_(run_dir + "/quorum-proof"),
      forced_quorum_path_(run_dir + "/" + kForcedQuorumName), boot_(boot_id()),
      started_at_us_(now_us) {
    read_proof();
    read_forced_quorum();
}

DeviceVote DeviceVoter::decide(const DeviceState& device, const VoteFacts& facts, int64_t now_us) {
    const bool has_master = facts.master_ring == device.ring;
    const uint32_t node_votes = device.total_votes - (device.is_counted ? device.device_votes : 0);
    if (has_master || (device.quorum && node_votes >= device.quorum)) end_forced_quorum();
    if (facts.restore) restore_ = *facts.restore;

    // An operator can force a restore or a recovery outside this ring, whatever the proof says.
    const bool has_coordinator = is_in_ring(device, restore_.coordinator);
    const bool has_left_group = facts.is_removed || (restore_.awaits_successor && !has_coordinator);
    const bool is_replaced = has_left_group || (facts.is_retired && !has_coordinator);
    Proof current{boot_, std::string(facts.group), device.ring, device.nodes};
    if (has_master || (facts.restore && restore_.granted_ring == device.ring)) {
        no_master_since_us_ = recovery_end_us_ = 0;
        set_proof(is_replaced ? Proof() : std::move(current));
        return DeviceVote::yes;
    }
    // A ring change does not restart this time. Otherwise, a partition that had already lost its
    // master would keep running Pacemaker's resources while the other partition takes them over.
    if (!no_master_since_us_) no_master_since_us_ = now_us;
    if (proof_ == current && !is_replaced) return DeviceVote::yes;
    set_proof({});
    if (now_us < recovery_end_us_) return DeviceVote::yes;
    if (is_forced()) return decide_forced_vote(device, facts, now_us);
    const bool may_find_master =
        !has_left_group && now_us - no_master_since_us_ < 2 * facts.master_timeout_us;
    return may_find_master ? DeviceVote::wait_for_events : DeviceVote::no;
}

DeviceVote DeviceVoter::decide_forced_vote(const DeviceState& device, const VoteFacts& facts,
                                           int64_t now_us) {
    // A new process needs this time to learn which nodes are running.
    constexpr int64_t kDiscoveryUs = 2'000'000;
    // A node that returns starts its assentd before its corosync has joined this ring.
    constexpr int64_t kJoinUs = 4'000'000;
    const auto is_inside = [&device](NodeId node) { return is_in_ring(device, node); };
    if (!std::ranges::all_of(forced_nodes_, is_inside)) return DeviceVote::no;
    const auto rival = std::ranges::find_if_not(facts.running_nodes, is_inside);
    if (rival == facts.running_nodes.end()) {
        rival_since_us_ = 0;
        return now_us - started_at_us_ < kDiscoveryUs ? DeviceVote::wait_for_events
                                                      : DeviceVote::yes;
    }
    if (!rival_since_us_) rival_since_us_ = now_us;
    if (now_us - rival_since_us_ < kJoinUs) return DeviceVote::wait_for_events;
    require_for_forced_vote(*rival);
    return DeviceVote::no;
}

// The node may keep its own vote when its assentd or the arbiter stops, so its silence must not
// restore the forced vote.
void DeviceVoter::require_for_forced_vote(NodeId rival) {
    ASSENT_WARNING(
        "withholding the forced vote for corosync's quorum, because {:node} is running outside "
        "this node's ring. Repair the network, or switch that host off and force the quorum again",
        rival);
    rival_since_us_ = 0;
    forced_nodes_.push_back(rival);
    const std::string temporary_path = forced_quorum_path_ + ".withheld";
    std::ofstream file(temporary_path);
    for (const NodeId node : forced_nodes_) file << node.value << ' ';
    if (!(file << std::endl) || ::rename(temporary_path.c_str(), forced_quorum_path_.c_str()) != 0)
        end_forced_quorum();
}

void DeviceVoter::begin_recovery(int64_t now_us) {
    constexpr int64_t kRecoveryVoteUs = 60'000'000;
    recovery_end_us_ = now_us + kRecoveryVoteUs;
}

// A damaged or incomplete file yields a proof that matches no ring.
void DeviceVoter::read_proof() {
    const auto contents = read_file(proof_path_, kMaxFileBytes);
    if (!contents || !*contents) return;
    std::istringstream words(**contents);
    words >> proof_.boot >> proof_.group >> proof_.ring.representative.value >>
        proof_.ring.sequence;
    for (uint32_t node = 0; words >> node;) proof_.nodes.emplace_back(node);
}

void DeviceVoter::set_proof(Proof proof) {
    if (proof == proof_) return;
    proof_ = std::move(proof);
    if (::unlink(proof_path_.c_str()) != 0 && errno != ENOENT)
        ASSENT_ERROR("cannot delete {}: {}. Delete that file before you restart assentd",
                     proof_path_, std::strerror(errno));
    // Without the ID of the boot, a later process could not tell whether the host has booted.
    if (!proof_.boot) return;
    std::ofstream file(proof_path_);
    file << proof_.boot << ' ' << proof_.group << ' ' << proof_.ring.representative.value << ' '
         << proof_.ring.sequence;
    for (const NodeId node : proof_.nodes) file << ' ' << node.value;
    if (!(file << std::endl))
        ASSENT_WARNING(
            "cannot write {}: {}. A restart of assentd can cost corosync's quorum until the ring "
            "changes. Check that file system",
            proof_path_, std::strerror(errno));
}

// The run directory is in memory, so its files do not block the loop.
void DeviceVoter::read_forced_quorum() {
    const auto contents = read_file(forced_quorum_path_, kMaxFileBytes);
    // A temporary error, such as a lack of descriptors, must not change the vote.
    if (!contents) return;
    const bool was_forced = is_forced();
    forced_nodes_.clear();
    std::istringstream words(contents->value_or(""));
    for (uint32_t node = 0; words >> node;) forced_nodes_.emplace_back(node);
    may_count_forced_vote_ |= is_forced();
    if (is_forced() == was_forced) return;
    rival_since_us_ = 0;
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

bool DeviceVoter::filter_quorum(bool is_quorate, int64_t now_us) {
    if (!is_quorate && !is_forced()) may_count_forced_vote_ = false;
    return is_quorate && (!may_count_forced_vote_ || now_us < recovery_end_us_);
}

}  // namespace assent
