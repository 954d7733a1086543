// Lets two operators restore a backup again and again, without --force, while nodes, arbiters and
// links fail (rule R22). The operators abandon some attempts. The checks are:
// - Once a restore has created a cluster, no earlier cluster confirms a new entry.
// - No two processes rely on a claim at once (I10).
// - Unless the operators accept that risk, every acknowledged write of a replaced cluster is in a
//   copy that one of them has saved.
// - After the last restore, all nodes and applications have the backup's state without further
//   help.
//
// A restore loses confirmed writes, so the checks of the ledgers' contents end here.
#pragma once

#include <array>
#include <map>
#include <string>

#include "claimants.h"
#include "sessions.h"

namespace assent::sim {

class BackupRestores {
  public:
    BackupRestores(World& world, Sessions& sessions, uint32_t claimants)
        : world_(world), sessions_(sessions), claimants_(world, sessions, claimants) {}

    // Requires a healthy cluster. Fails the world if safety is violated. Returns a description of
    // the step that made no progress, or an empty string.
    std::string run();

  private:
    // One run of `assentctl restore`.
    struct Command {
        enum class Stage { ended, stopping, retiring, loading, done } stage = Stage::ended;
        NodeId node;
        pb::RestoreRequest request;
        uint64_t session = 0;
        // The ID of the unanswered request, or 0.
        uint64_t request_id = 0;
        std::string last_reason;
        // The number of polls for which the process is paused.
        uint64_t idle_polls = 0;

        bool is_running() const { return stage != Stage::ended && stage != Stage::done; }
    };

    void save_backup();
    void run_round();
    std::string run_last_restore();
    void inject_fault();
    void repair_faults();
    // Runs the world, the commands and the checks. Returns early with true if `is_done` holds.
    bool run_for(int64_t duration_us, const std::function<bool()>& is_done = nullptr);
    void check_earlier_clusters();
    bool have_all_nodes_joined();

    void start_command(Command& command, bool is_forced);
    void end_command(Command& command);
    void advance_command(Command& command);
    void handle_reply(Command& command, const pb::Reply& reply);
    void save_current_data(Command& command);
    void send_write();

    World& world_;
    Sessions& sessions_;
    Claimants claimants_;
    pb::SnapshotRestoreRequest snapshot_;
    std::string snapshot_bytes_;
    std::string saved_value_;
    std::array<Command, 2> commands_;
    // For each cluster, the highest index that any node had before the next cluster was created.
    std::map<ClusterId, Index> clusters_;
    // For each cluster, the highest index of an acknowledged write and of a saved copy.
    std::map<ClusterId, uint64_t> acknowledged_, saved_;
    bool accepts_unsaved_writes_ = false;
    ClusterId newest_cluster_;
    uint64_t request_count_ = 0;
    bool is_writing_ = true;
};

}  // namespace assent::sim
