// Transfers snapshots between a file and assentd.
#pragma once

#include "admin/connections/session.h"
#include "common/base/snapshot_file.h"

namespace assent::admin {

// The deadline of a transfer. Unless --timeout was given, any progress extends it, because a large
// snapshot can take a long time.
struct TransferDeadline {
    static constexpr std::chrono::minutes kStallTimeout{1};
    static constexpr std::chrono::hours kMaxTransferTime{24};

    TimePoint end;
    // True if --timeout was given, in which case `end` never changes.
    bool is_fixed;
    TimePoint request_deadline() const { return is_fixed ? end : Clock::now() + kMaxTransferTime; }
    void record_progress() {
        if (!is_fixed) end = Clock::now() + kStallTimeout;
    }
};

// Waits until this node's application includes all confirmed writes of the client's group. Returns
// DONE, or the reason why the application's state may be outdated.
pb::Reply wait_until_current(lib::Client& client, const TransferDeadline& time_limit);

// Passes the state of this node's application to `consume` in pieces, and returns the final reply.
// An error of `consume` aborts the transfer. The client must be connected. Throws
// Failure.
pb::Reply stream_snapshot(lib::Client& client, TransferDeadline& time_limit,
                          const std::function<Result<void>(const std::string&)>& consume);

// Saves the state of this node's application in the file `path`, whether or not it is current.
// Throws Failure.
SnapshotHeader save_snapshot(lib::Client& client, TransferDeadline& time_limit,
                             const std::string& path);

// Returns the description of a snapshot in the requests that load it.
pb::SnapshotRestoreRequest describe_snapshot(const SnapshotHeader& header);

// Loads a snapshot into this node's application. If the application detaches during the transfer,
// the transfer restarts when it attaches again. See also SnapshotRestoreRequest.is_trial.
pb::Reply load_snapshot(lib::Client& client, TransferDeadline& time_limit,
                        const SnapshotReader& reader, const SnapshotHeader& header,
                        bool is_trial = false);

}  // namespace assent::admin
