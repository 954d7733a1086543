#include "machine/checkpointer.h"

#include "machine/fatal_error.h"
#include "machine/owned_handle.h"

namespace assent::machine {

namespace {

constexpr uint64_t kDefaultCheckpointBytes = 64 << 20;
constexpr std::chrono::milliseconds kJobPollInterval{20};
constexpr std::chrono::seconds kCheckpointRetryDelay{5};
// A state of this size takes long enough to load that the log should show the progress.
constexpr uint64_t kLargeStateBytes = 64 << 20;

double to_mebibytes(uint64_t bytes) { return double(bytes) / (1 << 20); }

}  // namespace

std::optional<ForkedJob::Outcome> Checkpointer::Job::take_outcome() {
    std::optional<ForkedJob::Outcome> outcome = process ? process->poll() : std::nullopt;
    if (outcome) process.reset();
    return outcome;
}

Checkpointer::Checkpointer(const assent_replica_options_t& options, assent_handle_t handle,
                           StateMachine& machine, const Logger& logger)
    : group_(options.group), checkpoint_bytes_(options.checkpoint_bytes ? options.checkpoint_bytes
                                                                        : kDefaultCheckpointBytes),
      handle_(handle), machine_(machine), logger_(logger), directory_(options.directory) {
    load_checkpoint();
}

void Checkpointer::load_state(std::string_view bytes, uint64_t index) {
    const std::string warning = machine_.load(bytes, index);
    if (!warning.empty()) logger_.write(LOG_WARNING, "{}", warning);
}

void Checkpointer::load_checkpoint() {
    const Fd file = directory_.open_checkpoint();
    if (!file) return;
    const MappedCheckpoint checkpoint(file.get());
    if (!checkpoint.damage().empty()) {
        logger_.write(LOG_ERR,
                      "the checkpoint is damaged, because {}. It was renamed to {}, and the state "
                      "will be restored from the ledger or from another node",
                      checkpoint.damage(), directory_.quarantine());
        return;
    }
    const pb::CheckpointHeader& header = checkpoint.header();
    if (header.group() != group_) {
        throw FatalError(
            fmt::format("the directory {} has a checkpoint of the group '{}', not of "
                        "'{}'. Check the name, and give each group its own directory",
                        directory_.path(), header.group(), group_));
    }
    state_bytes_ = checkpoint.file_bytes();
    if (state_bytes_ >= kLargeStateBytes)
        logger_.write(LOG_INFO, "loading a checkpoint of {:.0f} MiB", to_mebibytes(state_bytes_));
    load_state(checkpoint.body(), header.index());
    cluster_ = {header.cluster_high(), header.cluster_low()};
    durable_index_ = header.index();
}

pb::CheckpointHeader Checkpointer::make_header(uint64_t index,
                                               const assent_cluster_id_t& cluster) const {
    pb::CheckpointHeader header;
    header.set_group(group_);
    header.set_cluster_high(cluster.high);
    header.set_cluster_low(cluster.low);
    header.set_index(index);
    return header;
}

// ---- Jobs

void Checkpointer::start_job(Job& job, uint64_t index, int fd, const ForkedJob::Work& work) {
    job.index = index;
    job.process.emplace(machine_.type().fork, std::initializer_list<int>{fd}, work);
    next_tick_ = std::min(next_tick_, lib::Clock::now() + kJobPollInterval);
}

void Checkpointer::tick(lib::Time now) {
    if (now < next_tick_) return;
    if (const auto outcome = checkpoint_job_.take_outcome()) finish_checkpoint(*outcome, now);
    // The following two calls fail if the daemon no longer needs the result, which is harmless.
    if (const auto outcome = snapshot_job_.take_outcome()) {
        const char* error = outcome->error.empty() ? nullptr : outcome->error.c_str();
        if (error) logger_.write(LOG_ERR, "cannot save a snapshot: {}", error);
        (void)assent_snapshot_saved(handle_, snapshot_token_, snapshot_job_.index, error);
    }
    if (const auto outcome = digest_job_.take_outcome()) {
        if (outcome->error.empty()) {
            state_bytes_ = outcome->summary.bytes;
            (void)assent_digest(handle_, digest_job_.index, outcome->summary.digest);
        } else if (!std::exchange(has_logged_digest_failure_, true)) {
            logger_.write(LOG_ERR, "cannot compute a digest, so a divergence may go unnoticed: {}",
                          outcome->error);
        }
    }

    if (is_checkpoint_due() && now >= retry_time_) start_checkpoint(now);
    if (checkpoint_job_.process || snapshot_job_.process || digest_job_.process) {
        next_tick_ = now + kJobPollInterval;
    } else {
        next_tick_ = is_checkpoint_due() ? retry_time_ : lib::kNever;
    }
}

void Checkpointer::cancel_jobs() {
    checkpoint_job_.process.reset();
    digest_job_.process.reset();
    directory_.discard_staged();
    cancel_snapshot("the replica is stopping or replacing its state");
}

// ---- Checkpoints

void Checkpointer::record_write(size_t bytes) {
    // The ledger stores about this much in addition to the data of a write.
    constexpr size_t kOverheadBytes = 96;
    unsaved_bytes_ += bytes + kOverheadBytes;
    pacer_.record_write(bytes + kOverheadBytes);
    if (is_checkpoint_due()) next_tick_ = std::min(next_tick_, retry_time_);
}

void Checkpointer::request_checkpoint(uint64_t index) {
    requested_index_ = std::min(index, machine_.applied_index());
    if (is_checkpoint_due()) next_tick_ = std::min(next_tick_, retry_time_);
}

// A threshold that grows with the state limits checkpoints to a fixed share of the disk's work
// (Ongaro's thesis, section 5.1.2).
bool Checkpointer::is_checkpoint_due() const {
    if (checkpoint_job_.process) return false;
    return requested_index_ > durable_index_ ||
           unsaved_bytes_ >= std::max(checkpoint_bytes_, 2 * state_bytes_);
}

void Checkpointer::start_checkpoint(lib::Time now) {
    const uint64_t index = machine_.applied_index();
    logger_.write(LOG_INFO, "starting a checkpoint at index {}", index);
    checkpoint_start_ = now;
    bytes_being_saved_ = unsaved_bytes_;
    pacer_.start(now);
    start_job(checkpoint_job_, index, directory_.fd(), [this, index] {
        const uint64_t size =
            directory_.stage(make_header(index, cluster_), [this](const Sink& sink) {
                machine_.save([&](std::string_view bytes) {
                    pacer_.wait_for_allowance(bytes.size());
                    sink(bytes);
                });
            });
        directory_.commit();
        return ForkedJob::Summary{size};
    });
}

void Checkpointer::finish_checkpoint(const ForkedJob::Outcome& outcome, lib::Time now) {
    if (!outcome.error.empty()) {
        logger_.write(LOG_ERR,
                      "the checkpoint in {} failed and will be retried: {}. No data is lost, but "
                      "the ledger grows until a checkpoint succeeds",
                      directory_.path(), outcome.error);
        retry_time_ = now + kCheckpointRetryDelay;
        return;
    }
    durable_index_ = checkpoint_job_.index;
    state_bytes_ = outcome.summary.bytes;
    unsaved_bytes_ -= bytes_being_saved_;
    logger_.write(LOG_INFO, "finished the checkpoint at index {} ({:.1f} MiB in {:.2f} s)",
                  durable_index_, to_mebibytes(state_bytes_),
                  std::chrono::duration<double>(now - checkpoint_start_).count());
    require_ok(assent_applied(handle_, machine_.applied_index(), durable_index_, nullptr, 0));
}

void Checkpointer::save_refused_state() {
    const uint64_t index = machine_.applied_index();
    if (index == durable_index_) return;
    cancel_jobs();
    try {
        directory_.stage(make_header(index, cluster_),
                         [this](const Sink& sink) { machine_.save(sink); });
        logger_.write(LOG_NOTICE, "saved the refused state at index {} as {} for inspection", index,
                      directory_.keep_staged_as_refused());
    } catch (const FatalError& error) {
        logger_.write(LOG_ERR, "cannot save the refused state for inspection: {}", error.what());
    }
}

// ---- Digests

void Checkpointer::start_digest(uint64_t index) {
    if (digest_job_.process || !machine_.has_group_version()) return;
    start_job(digest_job_, index, STDERR_FILENO, [this] {
        const StateMachine::Digest digest = machine_.compute_digest();
        return ForkedJob::Summary{digest.bytes, digest.value};
    });
}

// ---- Snapshots

void Checkpointer::start_snapshot(uint64_t token, int fd) {
    cancel_snapshot("a newer snapshot was requested");
    snapshot_token_ = token;
    const uint64_t index = machine_.applied_index();
    start_job(snapshot_job_, index, fd, [this, index, fd] {
        return ForkedJob::Summary{
            write_checkpoint(fd, make_header(index, cluster_),
                             [this](const Sink& sink) { machine_.save(sink); })};
    });
}

void Checkpointer::cancel_snapshot(const char* reason) {
    if (!snapshot_job_.process) return;
    snapshot_job_.process.reset();
    (void)assent_snapshot_saved(handle_, snapshot_token_, 0, reason);
}

void Checkpointer::load_snapshot(uint64_t token, int fd, uint64_t index,
                                 const assent_cluster_id_t& cluster) {
    std::string error;
    try {
        error = install_snapshot(fd, index, cluster);
    } catch (const std::exception& fatal_error) {
        (void)assent_snapshot_loaded(handle_, token, fatal_error.what());
        throw;
    }
    if (!error.empty()) logger_.write(LOG_ERR, "cannot load a snapshot: {}", error);
    (void)assent_snapshot_loaded(handle_, token, error.empty() ? nullptr : error.c_str());
}

std::string Checkpointer::install_snapshot(int fd, uint64_t index,
                                           const assent_cluster_id_t& cluster) {
    const MappedCheckpoint snapshot(fd);
    if (!snapshot.damage().empty())
        return "the snapshot is damaged or is not from a state machine: " + snapshot.damage();
    logger_.write(LOG_NOTICE, "loading a snapshot of {:.1f} MiB at index {}",
                  to_mebibytes(snapshot.file_bytes()), index);
    // A running checkpoint would later replace the new state on disk with the old one.
    cancel_jobs();
    uint64_t size = 0;
    try {
        size = directory_.stage(make_header(index, cluster),
                                [&snapshot](const Sink& sink) { sink(snapshot.body()); });
    } catch (const FatalError& error) {
        return error.what();
    }
    // The old checkpoint is replaced only after the application has loaded the new state, so that a
    // snapshot which stops the replica does not also prevent its restart.
    load_state(snapshot.body(), index);
    directory_.commit();
    cluster_ = cluster;
    durable_index_ = index;
    state_bytes_ = size;
    requested_index_ = unsaved_bytes_ = 0;
    return {};
}

}  // namespace assent::machine
