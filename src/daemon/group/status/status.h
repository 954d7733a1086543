// Derives the fields of a group's status that combine several facts, and the keys in cmap. Each
// function expects the fields that Replica::fill_status() sets.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/status/status.h"
#include "consensus/core/write_availability.h"
#include "corosync/cluster.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/driver/mismatch.h"
#include "daemon/group/status/reports.h"
#include "daemon/group/transfers/peer_snapshots.h"

namespace assent {

// Measures how fast each participant catches up with the master's ledger. The master measures all
// participants, and any other node measures only itself.
class CatchUpMeter {
  public:
    bool is_due(int64_t now_us) const { return now_us - last_sample_us_ >= kSampleIntervalUs; }
    // Takes a sample and computes the rates since the previous sample.
    void sample(int64_t now_us, const status::Participants& participants);
    void fill_status(status::Participants& out) const;

  private:
    static constexpr int64_t kSampleIntervalUs = 1'000'000;
    static constexpr int64_t kStallTimeoutUs = 5'000'000;
    struct Rate {
        // The number of entries that the participant accepts per second.
        uint64_t per_second = 0;
        // The estimated time to catch up, or 0 if the participant has caught up or its lag is not
        // shrinking.
        uint64_t seconds_left = 0;
        // The transfer rate of the snapshot that the participant is receiving.
        uint64_t bytes_per_second = 0;
    };
    struct Sample {
        uint64_t accepted;
        uint64_t lag;
        uint64_t loaded_bytes;
        // The last time at which loaded_bytes increased.
        int64_t last_progress_us;
    };
    static Rate snapshot_rate(const status::Participant::SnapshotTransfer& loading,
                              const Sample& previous, int64_t now_us);
    int64_t last_sample_us_ = 0;
    std::map<uint32_t, Sample> samples_;
    std::map<uint32_t, Rate> rates_;
};

void fill_availability(status::Status& out, const WriteAvailability& availability);
// Adds the participants' names, versions and latencies, and warns of a participant of another
// cluster.
void fill_participants(status::Status& out, const std::vector<Node>& nodelist,
                       const Reports& reports);
// `loading` is the snapshot that the application is receiving. Expects the application's kind.
void fill_application(status::Status& out, const ApplicationStatus& local,
                      const SnapshotProgress& loading, int64_t now_us);
// The next two functions also expect the fields that fill_application() sets.
void fill_mismatch(status::Status& out, const Mismatch& mismatch);
// `first` is the ledger's first entry, and `held_for` is the node for which the ledger keeps extra
// entries (see LedgerHolds). Each is 0 if there is none.
// Shows the applications of these nodes as slow, unless they have a worse state.
void fill_stalled_applications(status::Status& out, const std::vector<NodeId>& nodes);
void fill_ledger(status::Status& out, const ports::LedgerStats& ledger, Index first,
                 NodeId held_for);

// Describes the mismatch and what to do about it.
std::string describe_mismatch(const Mismatch& mismatch);
// Returns the cmap keys of the group, without the prefix "runtime.assent.".
StatusKeys make_status_keys(const status::Status& status);

}  // namespace assent
