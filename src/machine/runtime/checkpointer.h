// Keeps a replica's state durable and comparable. The daemon's ledger serves as the write-ahead
// log, so the replica only writes a checkpoint from time to time. Checkpoints, snapshots and
// digests are computed by child processes, because they must not delay commands.
//
// The caller must hold the lock of the state machine during every call.
#pragma once

#include <optional>
#include <string>

#include "client/libassent/reactor.h"
#include "common/base/failure.h"
#include "machine/runtime/checkpoint_file.h"
#include "machine/runtime/checkpoint_pacer.h"
#include "machine/runtime/forked_job.h"
#include "machine/runtime/logger.h"
#include "machine/runtime/replay_check.h"
#include "machine/runtime/state_machine.h"

namespace assent::machine {

class Checkpointer {
  public:
    // Locks the directory and loads its checkpoint into `machine`. Throws FatalError as described
    // for assent_replica_open(). `machine` and `logger` must outlive this object.
    Checkpointer(const assent_replica_options_t& options, assent_handle_t handle,
                 StateMachine& machine, const Logger& logger);

    const std::string& directory() const { return directory_.path(); }
    // Returns the index of the last write that the checkpoint includes.
    uint64_t durable_index() const { return durable_index_; }
    const assent_cluster_id_t& cluster() const { return cluster_; }
    // Returns why the state cannot be saved or has a value of a wrong type, or an empty string.
    const std::string& state_flaw() const { return state_flaw_; }
    // Returns when tick() must be called next, unless another function is called first.
    lib::Time next_tick() const { return next_tick_; }

    // Sets the cluster ID that later checkpoints record.
    void set_cluster(const assent_cluster_id_t& cluster) { cluster_ = cluster; }
    // Writes a checkpoint of the initial state unless the directory has a checkpoint. A later
    // program, whose default values may differ, then replays the commands from the same start.
    void save_initial_state();
    // Counts an applied write of `bytes` towards the next checkpoint. Returns the result of
    // ReplayCheck::verify_write().
    Result<void> record_write(size_t bytes, bool is_own_write);
    // See ReplayCheck::is_pending().
    bool is_replay_unverified() const { return replay_check_.is_pending(); }
    // Writes a checkpoint in this process, for an orderly stop. Failures are logged.
    void save_final_state();
    // Collects finished jobs and starts a checkpoint if one is due.
    void tick(lib::Time now);
    // Stops all jobs. This must precede finalizing the handle.
    void cancel_jobs();

    // Writes the state to a file that is never loaded, so that the operator can inspect a state
    // that has diverged. Does nothing if the checkpoint has the same state. Failures are logged.
    void save_refused_state();

    // Saves the state under `id` for `assentctl machine diff`, and discards the previous capture.
    void start_capture(uint64_t id);
    // Stores a part of a captured state in `reply`, unless it is unknown or incomplete.
    void read_capture(const pb::MachineQuery::Captured& request, pb::MachineReply& reply) const;

    // These functions handle the callbacks of assent_model_v1_data_t.
    void request_checkpoint(uint64_t index);
    void start_digest(uint64_t index);
    void start_snapshot(uint64_t token, int fd);
    void start_trial(uint64_t token, int fd);
    // Returns whether the state has been replaced.
    bool load_snapshot(uint64_t token, int fd, uint64_t index, const assent_cluster_id_t& cluster);

  private:
    // A running job, and the index of the state that it sees.
    struct Job {
        std::optional<ForkedJob> process;
        uint64_t index = 0;
        // Returns the outcome if the job has just finished, and then frees the job.
        std::optional<ForkedJob::Outcome> take_outcome();
    };

    struct Capture {
        uint64_t id = 0;
        Fd file{};
        // The size of the file, or 0 while the job is running.
        uint64_t bytes = 0;
        lib::Time expiry = lib::kNever;
    };

    // Loads the checkpoint, if there is one, and returns `machine_`.
    StateMachine& load_checkpoint();
    // Replaces the checkpoint with the current state. Failures are logged.
    void save_synchronously(const assent_cluster_id_t& cluster);
    // Returns whether the writes since the last digest or checkpoint call for a digest.
    bool is_digest_due() const;
    void start_digest_job(uint64_t requested_index);
    void finish_digest(const ForkedJob::Outcome& outcome, lib::Time now);
    void record_state_flaw(const std::string& flaw);
    void finish_snapshot(const ForkedJob::Outcome& outcome);
    // Sends the checkpoint as the snapshot. Returns false if there is no checkpoint.
    bool start_checkpoint_copy();
    void tick_capture(lib::Time now);
    // Replaces the state with a snapshot. After an error, nothing has changed.
    Result<void> install_snapshot(int fd, uint64_t index, const assent_cluster_id_t& cluster);
    pb::CheckpointHeader make_header(uint64_t index, const assent_cluster_id_t& cluster) const;
    void start_job(Job& job, uint64_t index, int fd, const ForkedJob::Work& work);
    // Starts a job that writes the current state to the empty file `fd`.
    void start_saving_job(Job& job, int fd);
    bool is_checkpoint_due() const;
    void start_checkpoint(lib::Time now);
    void finish_checkpoint(const ForkedJob::Outcome& outcome, lib::Time now);
    void cancel_snapshot(const char* reason);

    const std::string group_;
    const uint64_t checkpoint_bytes_;
    const assent_handle_t handle_;
    StateMachine& machine_;
    const Logger& logger_;
    const CheckpointDirectory directory_;

    assent_cluster_id_t cluster_{};
    uint64_t durable_index_ = 0;
    // The index that the daemon has asked to be durable.
    uint64_t requested_index_ = 0;
    // The size of the state when it was last saved, loaded or hashed.
    uint64_t state_bytes_ = 0;
    // The number of bytes written since the last checkpoint, and how many of them the checkpoint in
    // progress is saving.
    uint64_t unsaved_bytes_ = 0;
    uint64_t bytes_being_saved_ = 0;

    bool has_checkpoint_ = false;
    // The initialization of this member loads the checkpoint into the members above.
    ReplayCheck replay_check_;

    CheckpointPacer pacer_;
    Job checkpoint_job_;
    Job snapshot_job_;
    // Loads a snapshot as a test. The index of this job is the snapshot's token.
    Job trial_job_;
    // The index of this job is 0 if the daemon has not requested the digest.
    Job digest_job_;
    ReplayCheck::Mark digest_mark_;
    lib::Time digest_start_;
    // No digest starts before this time unless the daemon requests it.
    lib::Time digest_pause_end_;
    Job capture_job_;
    Capture capture_;
    uint64_t snapshot_token_ = 0;
    // The snapshot's file, which libassent owns, or -1 once it is being filled from the checkpoint.
    int snapshot_fd_ = -1;
    std::string state_flaw_;
    lib::Time checkpoint_start_;
    // No checkpoint starts before this time, because the last one failed.
    lib::Time retry_time_;
    lib::Time next_tick_ = lib::kNever;
};

}  // namespace assent::machine
