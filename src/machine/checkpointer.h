// Keeps a replica's state durable and comparable. The daemon's ledger serves as the write-ahead
// log, so the replica only writes a checkpoint from time to time. Checkpoints, snapshots and
// digests are computed by child processes, because they must not delay commands.
//
// The caller must hold the lock of the state machine during every call.
#pragma once

#include <optional>
#include <string>

#include "libassent/reactor.h"
#include "machine/checkpoint_file.h"
#include "machine/checkpoint_pacer.h"
#include "machine/forked_job.h"
#include "machine/logger.h"
#include "machine/state_machine.h"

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
    // Returns when tick() must be called next, unless another function is called first.
    lib::Time next_tick() const { return next_tick_; }

    // Sets the cluster ID that later checkpoints record.
    void set_cluster(const assent_cluster_id_t& cluster) { cluster_ = cluster; }
    // Counts an applied write of `bytes` towards the next checkpoint.
    void record_write(size_t bytes);
    // Collects finished jobs and starts a checkpoint if one is due.
    void tick(lib::Time now);
    // Stops all jobs. This must precede finalizing the handle.
    void cancel_jobs();

    // Writes the state to a file that is never loaded, so that the operator can inspect a state
    // that has diverged. Does nothing if the checkpoint has the same state. Failures are logged.
    void save_refused_state();

    // These functions handle the callbacks of assent_model_v1_data_t.
    void request_checkpoint(uint64_t index);
    void start_digest(uint64_t index);
    void start_snapshot(uint64_t token, int fd);
    void load_snapshot(uint64_t token, int fd, uint64_t index, const assent_cluster_id_t& cluster);

  private:
    // A running job, and the index of the state that it sees.
    struct Job {
        std::optional<ForkedJob> process;
        uint64_t index = 0;
        // Returns the outcome if the job has just finished, and then frees the job.
        std::optional<ForkedJob::Outcome> take_outcome();
    };

    void load_checkpoint();
    void load_state(std::string_view bytes, uint64_t index);
    // Replaces the state with a snapshot. Returns why that was not possible, in which case nothing
    // has changed, or an empty string.
    std::string install_snapshot(int fd, uint64_t index, const assent_cluster_id_t& cluster);
    pb::CheckpointHeader make_header(uint64_t index, const assent_cluster_id_t& cluster) const;
    void start_job(Job& job, uint64_t index, int fd, const ForkedJob::Work& work);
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

    CheckpointPacer pacer_;
    Job checkpoint_job_;
    Job snapshot_job_;
    Job digest_job_;
    uint64_t snapshot_token_ = 0;
    bool has_logged_digest_failure_ = false;
    lib::Time checkpoint_start_;
    // No checkpoint starts before this time, because the last one failed.
    lib::Time retry_time_;
    lib::Time next_tick_ = lib::kNever;
};

}  // namespace assent::machine
