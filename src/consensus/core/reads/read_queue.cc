#include "consensus/core/reads/read_queue.h"

#include <algorithm>

#include "consensus/core/assert.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/canceller.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/update.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

ReadQueue::ReadQueue(const Components& components)
    : canceller_(components.canceller), outcomes_(components.outcomes),
      master_state_(components.master_state), update_(components.update),
      heartbeats_(components.heartbeats) {}

// A new master has all confirmed entries, but it does not know its predecessor's confirm index
// until its own EPOCH entry is confirmed (rule R6; Raft paper, section 8). A rejected write can
// delay that indefinitely. It is therefore also sufficient to prove that no earlier master
// confirmed the first undecided entry. A forgotten acceptance is not given up for this purpose,
// because the applications may accept the entry again, and the write then survives.
bool ReadQueue::is_confirm_index_current() const {
    if (master_state_.is_epoch_entry_confirmed()) return true;
    return master_state_.is_epoch_entry_stored() &&
           canceller_.is_provably_unconfirmed(next(outcomes_.confirm_index()),
                                              Canceller::LostAcceptances::possible);
}

void ReadQueue::handle_reads(const std::vector<event::Read>& reads) {
    constexpr size_t kMaxWaitingReads = 65'536;
    if (reads.empty()) return;
    if (!master_state_.is_master()) {
        for (const event::Read& read : reads) update_.reply(read.token, ResponseKind::not_master);
        return;
    }
    const Index read_index = is_confirm_index_current() ? outcomes_.confirm_index() : Index();
    for (const event::Read& read : reads) {
        if (!read.is_linearizable && read_index) {
            update_.reply(read.token, ResponseKind::read_ready, read_index);
        } else if (waiting_reads_.size() >= kMaxWaitingReads) {
            update_.reply(read.token, ResponseKind::busy);
        } else {
            // A round that is already in progress does not count, because another master may have
            // been elected between the start of that round and the arrival of the read (rule R8).
            waiting_reads_.push_back({read.token, read_index, heartbeats_.last_id() + 1});
        }
    }
    release_ready_reads();
}

void ReadQueue::release_ready_reads() {
    ASSENT_PRECONDITION(master_state_.is_master());
    if (waiting_reads_.empty() || !is_confirm_index_current()) return;
    // All reads that arrived since the last round share one new round. It completes immediately if
    // this node is a quorum by itself.
    if (waiting_reads_.back().heartbeat_id > heartbeats_.last_id())
        heartbeats_.maybe_start_read_round();

    // The queue is ordered by heartbeat ID, so the reads that are ready are at its front.
    const uint64_t acknowledged_id = heartbeats_.quorum_acknowledged_id();
    while (!waiting_reads_.empty() && waiting_reads_.front().heartbeat_id <= acknowledged_id) {
        const WaitingRead& read = waiting_reads_.front();
        update_.reply(read.token, ResponseKind::read_ready,
                      read.read_index ? read.read_index : outcomes_.confirm_index());
        waiting_reads_.pop_front();
    }
}

void ReadQueue::cancel_read(Token token) {
    const auto found =
        std::find_if(waiting_reads_.begin(), waiting_reads_.end(),
                     [token](const WaitingRead& read) { return read.token == token; });
    if (found == waiting_reads_.end()) return;
    waiting_reads_.erase(found);
    update_.reply(token, ResponseKind::not_master);
}

void ReadQueue::end_mastership() {
    for (const WaitingRead& read : waiting_reads_)
        update_.reply(read.token, ResponseKind::not_master);
    waiting_reads_.clear();
}

}  // namespace assent::core
