#include "machine/runtime/checkpointer.h"

#include "machine/runtime/fatal_error.h"
#include "machine/runtime/handle_helpers.h"

namespace assent::machine {

namespace {

constexpr uint64_t kDefaultCheckpointBytes = 64 << 20;
constexpr std::chrono::milliseconds kJobPollInterval{20};
constexpr std::chrono::seconds kCheckpointRetryDelay{5};
// A state of this size takes long enough to load that the log should show the progress.
constexpr uint64_t kLargeStateBytes = 64 << 20;
constexpr char kDamagedSnapshot[] = "the snapshot is damaged or is not from a state machine: ";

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
      handle_(handle), machine_(machine), logger_(logger), directory_(options.directory),
      replay_check_(directory_.path(), load_checkpoint()) {}

StateMachine& Checkpointer::load_checkpoint() {
    const Fd file = directory_.open_checkpoint();
    if (!file) return machine_;
    const MappedCheckpoint checkpoint(file.get());
    if (!checkpoint.integrity()) {
        logger_.write(LOG_ERR,
                      "the checkpoint is damaged, because {}. It was renamed to {}, and the state "
                      "will be restored from the ledger or from another node",
                      checkpoint.integrity().error(), directory_.quarantine());
        return machine_;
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
    machine_.load(checkpoint.body(), header.index());
    cluster_ = {header.cluster_high(), header.cluster_low()};
    durable_index_ = header.index();
    has_checkpoint_ = true;
    return machine_;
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

void Checkpointer::start_saving_job(Job& job, int fd) {
    const uint64_t index = machine_.applied_index();
    start_job(job, index, fd, [this, index, fd] {
        const auto save = [this](const Sink& sink) { machine_.save(sink); };
        return ForkedJob::Summary{write_checkpoint(fd, make_header(index, cluster_), save)};
    });
}

void Checkpointer::tick(lib::Time now) {
    replay_check_.record_results();
    if (now < next_tick_) return;
    if (const auto outcome = checkpoint_job_.take_outcome()) finish_checkpoint(*outcome, now);
    if (const auto outcome = snapshot_job_.take_outcome()) finish_snapshot(*outcome);
    // The following call fails if the daemon no longer needs the result, which is harmless.
    if (const auto outcome = trial_job_.take_outcome()) {
        (void)assent_snapshot_loaded(handle_, trial_job_.index,
                                     *outcome ? nullptr : outcome->error().c_str());
    }
    if (const auto outcome = digest_job_.take_outcome()) finish_digest(*outcome, now);
    tick_capture(now);

    if (is_checkpoint_due() && now >= retry_time_) start_checkpoint(now);
    if (is_digest_due() && now >= digest_pause_end_) start_digest_job(0);
    if (checkpoint_job_.process || snapshot_job_.process || digest_job_.process ||
        capture_job_.process || trial_job_.process) {
        next_tick_ = now + kJobPollInterval;
    } else {
        next_tick_ = std::min({is_checkpoint_due() ? retry_time_ : lib::kNever,
                               is_digest_due() ? digest_pause_end_ : lib::kNever, capture_.expiry});
    }
}

void Checkpointer::cancel_jobs() {
    checkpoint_job_.process.reset();
    digest_job_.process.reset();
    capture_job_.process.reset();
    trial_job_.process.reset();
    directory_.discard_staged();
    cancel_snapshot("the replica is stopping or replacing its state");
}

// ---- Checkpoints

void Checkpointer::save_initial_state() {
    // The initial state belongs to no cluster.
    if (!std::exchange(has_checkpoint_, true)) save_synchronously({});
}

void Checkpointer::save_final_state() {
    if (machine_.applied_index() <= durable_index_ || replay_check_.is_pending()) return;
    if (state_bytes_ >= kLargeStateBytes)
        logger_.write(LOG_INFO, "writing a checkpoint of about {:.0f} MiB before stopping",
                      to_mebibytes(state_bytes_));
    save_synchronously(cluster_);
}

void Checkpointer::save_synchronously(const assent_cluster_id_t& cluster) try {
    directory_.stage(make_header(machine_.applied_index(), cluster),
                     [this](const Sink& sink) { machine_.save(sink); });
    directory_.commit();
} catch (const std::exception& error) {
    logger_.write(LOG_ERR,
                  "cannot write a checkpoint: {}. No data is lost, but the next start replays more "
                  "commands",
                  error.what());
}

Result<void> Checkpointer::record_write(size_t bytes, bool is_own_write) {
    // The ledger stores about this much in addition to the data of a write.
    constexpr size_t kOverheadBytes = 96;
    unsaved_bytes_ += bytes + kOverheadBytes;
    pacer_.record_write(bytes + kOverheadBytes);
    Result<void> verified = replay_check_.verify_write(is_own_write);
    if (is_checkpoint_due()) next_tick_ = std::min(next_tick_, retry_time_);
    if (is_digest_due()) next_tick_ = std::min(next_tick_, digest_pause_end_);
    return verified;
}

void Checkpointer::request_checkpoint(uint64_t index) {
    requested_index_ = std::max(requested_index_, std::min(index, machine_.applied_index()));
    if (is_checkpoint_due()) next_tick_ = std::min(next_tick_, retry_time_);
}

// A threshold that grows with the state limits checkpoints to a fixed share of the disk's work
// (Ongaro's thesis, section 5.1.2).
bool Checkpointer::is_checkpoint_due() const {
    if (checkpoint_job_.process || replay_check_.is_pending()) return false;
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
        return ForkedJob::Summary{size, 0, machine_.save_warning()};
    });
}

void Checkpointer::finish_checkpoint(const ForkedJob::Outcome& outcome, lib::Time now) {
    if (!outcome) {
        logger_.write(LOG_ERR,
                      "the checkpoint in {} failed and will be retried: {}. No data is lost, but "
                      "the ledger grows until a checkpoint succeeds",
                      directory_.path(), outcome.error());
        retry_time_ = now + kCheckpointRetryDelay;
        return;
    }
    durable_index_ = checkpoint_job_.index;
    if (durable_index_ >= digest_mark_.index) record_state_flaw(outcome->warning);
    state_bytes_ = outcome->bytes;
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

bool Checkpointer::is_digest_due() const {
    return !digest_job_.process && !replay_check_.is_pending() &&
           machine_.applied_index() > std::max(durable_index_, replay_check_.digest_index());
}

// A digest that the daemon has requested replaces one for the replay check, which it also serves.
void Checkpointer::start_digest(uint64_t index) {
    const bool is_busy = digest_job_.process && digest_job_.index;
    if (is_busy || replay_check_.is_pending()) return;
    start_digest_job(index);
}

void Checkpointer::start_digest_job(uint64_t requested_index) {
    digest_mark_ = replay_check_.mark_position();
    digest_start_ = lib::Clock::now();
    start_job(digest_job_, requested_index, STDERR_FILENO, [this] {
        const StateMachine::Digest digest = machine_.compute_digest();
        return ForkedJob::Summary{digest.bytes, digest.value, machine_.save_warning()};
    });
}

// The pause limits the digests for the replay check to a small share of the CPU time.
void Checkpointer::finish_digest(const ForkedJob::Outcome& outcome, lib::Time now) {
    constexpr int kPausePerDigest = 50;
    digest_pause_end_ = now + kPausePerDigest * (now - digest_start_);
    if (!outcome) return record_state_flaw(outcome.error());
    record_state_flaw(outcome->warning);
    state_bytes_ = outcome->bytes;
    digest_mark_.hash = outcome->digest;
    replay_check_.record_digest(digest_mark_);
    // The call fails if the daemon no longer needs the result, which is harmless.
    if (digest_job_.index) (void)assent_digest(handle_, digest_job_.index, digest_mark_.hash);
}

void Checkpointer::record_state_flaw(const std::string& flaw) {
    if (std::exchange(state_flaw_, flaw).empty() == flaw.empty()) return;
    if (flaw.empty()) return logger_.write(LOG_NOTICE, "the state is valid again");
    logger_.write(LOG_ERR, "the state is invalid: {}", flaw);
}

// ---- Captures

void Checkpointer::start_capture(uint64_t id) try {
    constexpr std::chrono::minutes kLifetime{5};
    capture_job_.process.reset();
    capture_ = {id, directory_.open_unnamed_file(), 0, lib::Clock::now() + kLifetime};
    start_saving_job(capture_job_, capture_.file.get());
} catch (const FatalError& error) {
    logger_.write(LOG_ERR, "cannot capture the state: {}", error.what());
}

void Checkpointer::tick_capture(lib::Time now) {
    if (const auto outcome = capture_job_.take_outcome()) {
        if (*outcome) {
            capture_.bytes = (*outcome)->bytes;
        } else {
            logger_.write(LOG_ERR, "cannot capture the state: {}", outcome->error());
        }
    }
    if (now >= capture_.expiry) capture_ = {};
}

void Checkpointer::read_capture(const pb::MachineQuery::Captured& request,
                                pb::MachineReply& reply) const {
    constexpr uint64_t kMaxPartBytes = 512 << 10;
    if (request.id() != capture_.id || request.offset() >= capture_.bytes) return;
    std::string part(std::min(kMaxPartBytes, capture_.bytes - request.offset()), '\0');
    if (::pread(capture_.file.get(), part.data(), part.size(), off_t(request.offset())) !=
        ssize_t(part.size()))
        return;
    reply.set_captured(std::move(part));
    reply.set_captured_bytes(capture_.bytes);
}

// ---- Snapshots

void Checkpointer::start_snapshot(uint64_t token, int fd) {
    cancel_snapshot("a newer snapshot was requested");
    snapshot_token_ = token;
    snapshot_fd_ = fd;
    start_saving_job(snapshot_job_, fd);
}

void Checkpointer::finish_snapshot(const ForkedJob::Outcome& outcome) {
    const char* error = outcome ? nullptr : outcome.error().c_str();
    if (error) logger_.write(LOG_ERR, "cannot save a snapshot: {}", error);
    if (error && snapshot_fd_ >= 0 && assent_snapshot_may_lag(handle_, snapshot_token_) == CS_OK &&
        start_checkpoint_copy())
        return;
    // The call fails if the daemon no longer needs the result, which is harmless.
    (void)assent_snapshot_saved(handle_, snapshot_token_, snapshot_job_.index, error);
}

// The receiver replays the later commands, so it can join even though the state cannot be saved.
bool Checkpointer::start_checkpoint_copy() {
    const Fd file = directory_.open_checkpoint();
    if (!file) return false;
    logger_.write(LOG_NOTICE, "sending the checkpoint at index {} instead", durable_index_);
    const int fd = std::exchange(snapshot_fd_, -1);
    snapshot_job_.index = durable_index_;
    snapshot_job_.process.emplace(
        machine_.type().fork, std::initializer_list<int>{fd, file.get()}, [&] {
            const MappedCheckpoint checkpoint(file.get());
            if (!checkpoint.integrity() || checkpoint.header().index() != durable_index_)
                throw FatalError("the checkpoint is damaged or has just been replaced");
            if (::ftruncate(fd, 0) != 0 || ::lseek(fd, 0, SEEK_SET) != 0)
                throw FatalError("cannot empty the snapshot's file");
            return ForkedJob::Summary{
                write_checkpoint(fd, checkpoint.header(),
                                 [&](const Sink& sink) { sink(checkpoint.body()); })};
        });
    return true;
}

// The child replaces only its own copy of the state.
void Checkpointer::start_trial(uint64_t token, int fd) {
    start_job(trial_job_, token, fd, [this, fd] {
        const MappedCheckpoint snapshot(fd);
        if (!snapshot.integrity())
            throw FatalError(kDamagedSnapshot + snapshot.integrity().error());
        machine_.load(snapshot.body(), snapshot.header().index());
        return ForkedJob::Summary{};
    });
}

void Checkpointer::cancel_snapshot(const char* reason) {
    if (!snapshot_job_.process) return;
    snapshot_job_.process.reset();
    (void)assent_snapshot_saved(handle_, snapshot_token_, 0, reason);
}

bool Checkpointer::load_snapshot(uint64_t token, int fd, uint64_t index,
                                 const assent_cluster_id_t& cluster) {
    Result<void> result;
    try {
        result = install_snapshot(fd, index, cluster);
    } catch (const std::exception& fatal_error) {
        (void)assent_snapshot_loaded(handle_, token, fatal_error.what());
        throw;
    }
    if (!result) logger_.write(LOG_ERR, "cannot load a snapshot: {}", result.error());
    (void)assent_snapshot_loaded(handle_, token, result ? nullptr : result.error().c_str());
    return bool(result);
}

Result<void> Checkpointer::install_snapshot(int fd, uint64_t index,
                                            const assent_cluster_id_t& cluster) {
    const MappedCheckpoint snapshot(fd);
    if (!snapshot.integrity()) return Error{kDamagedSnapshot + snapshot.integrity().error()};
    logger_.write(LOG_NOTICE, "loading a snapshot of {:.1f} MiB at index {}",
                  to_mebibytes(snapshot.file_bytes()), index);
    // A running checkpoint would later replace the new state on disk with the old one.
    cancel_jobs();
    uint64_t size = 0;
    try {
        size = directory_.stage(make_header(index, cluster),
                                [&snapshot](const Sink& sink) { sink(snapshot.body()); });
    } catch (const FatalError& error) {
        return Error{error.what()};
    }
    // The old checkpoint is replaced only after the application has loaded the new state, so that a
    // snapshot which stops the replica does not also prevent its restart.
    machine_.load(snapshot.body(), index);
    replay_check_.discard();
    directory_.commit();
    has_checkpoint_ = true;
    cluster_ = cluster;
    durable_index_ = index;
    state_bytes_ = size;
    requested_index_ = unsaved_bytes_ = 0;
    digest_mark_ = {};
    return {};
}

}  // namespace assent::machine
