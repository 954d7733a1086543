// The asynchronous interface to a built-in application, which runs on its own thread. No method
// waits for the application. The caller collects the results later with take_completions().
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "daemon/app/application.h"

namespace assent {

// The reply to ApplicationThread::query() or find_result().
struct AppReply {
    Token token;
    // The applied index of the state from which the reply was computed.
    Index applied;
    Result<std::string> reply;
};

// A digest of the application's state at the index `applied`.
struct AppDigest {
    Index applied;
    uint64_t digest = 0;
    // False if the computation was cancelled, is not supported, or failed with `error`.
    bool is_complete = true;
    std::string error{};
};

// One step of saving or loading a snapshot. See Application::save_snapshot_chunk() and the methods
// that follow it.
struct SnapshotStep {
    enum class Kind : uint8_t { save, end_save, load, check, install, end_load } kind = Kind::save;
    // Chosen by the caller and echoed in the SnapshotStepResult.
    uint64_t id = 0;
    // For `save`: the requested chunk size in bytes.
    size_t size = 0;
    // For `load`: the data of the chunk.
    std::string bytes{};
    // For `check` and `install`: the index and the cluster that the snapshot must belong to.
    Index index{};
    ClusterId cluster{};
};

// The result of a SnapshotStep. The `end_save` and `end_load` steps produce no result.
struct SnapshotStepResult {
    SnapshotStep::Kind kind;
    uint64_t id = 0;
    // For `load`: the size of the chunk in bytes.
    uint64_t size = 0;
    // For `save`: the chunk. For the other steps it only indicates success or an error.
    Result<SnapshotChunk> chunk;
};

// Executes `step` and returns its result, if it has one. Call it on the application thread.
inline std::optional<SnapshotStepResult> run_snapshot_step(const SnapshotStep& step,
                                                           Application& application) {
    const auto make_result = [&step](const Result<void>& result) {
        return SnapshotStepResult{step.kind, step.id, step.bytes.size(),
                                  result ? Result<SnapshotChunk>(SnapshotChunk())
                                         : Result<SnapshotChunk>(Error{result.error()})};
    };
    switch (step.kind) {
        case SnapshotStep::Kind::save:
            return SnapshotStepResult{step.kind, step.id, 0,
                                      application.save_snapshot_chunk(step.size)};
        case SnapshotStep::Kind::load:
            return make_result(application.load_snapshot_chunk(step.bytes));
        case SnapshotStep::Kind::check:
            return make_result(application.check_snapshot(step.index, step.cluster));
        case SnapshotStep::Kind::install:
            return make_result(application.install_snapshot(step.index, step.cluster));
        case SnapshotStep::Kind::end_save: application.end_save(); break;
        case SnapshotStep::Kind::end_load: application.end_load(); break;
    }
    return {};
}

// The work that the application has completed since the previous take_completions().
struct AppCompletions {
    // All entries up to this index have been applied.
    Index applied;
    // The non-empty results of the newly applied writes. A write that is not listed succeeded with
    // an empty result.
    std::vector<AppliedResult> results;
    // The replies to query() and find_result().
    std::vector<AppReply> replies;
    std::vector<AppDigest> digests;
    std::vector<SnapshotStepResult> snapshot_results;
    std::vector<LeaseChange> leases;
};

class ApplicationThread {
  public:
    virtual ~ApplicationThread() = default;

    // Returns the application. The caller may use only its thread-safe methods.
    virtual const Application& application() const = 0;

    // Queues entries, which are applied in call order. Entries from consecutive calls may be merged
    // into one batch.
    virtual void apply(std::vector<EntryPtr> entries) = 0;
    // Queues a query. It is deferred until the entry at `after` has been applied, or until it is
    // cancelled. Scans are scheduled fairly among different values of `requester`; see
    // ApplicationDriver::query().
    virtual void query(Token token, Index after, std::string request, uint64_t requester) = 0;
    // Looks up the result of the write at `index` after all entries queued so far are applied.
    virtual void find_result(Token token, Index index) = 0;
    // Starts a background computation of the digest of the state after exactly the entries queued
    // so far. Produces one AppDigest. The caller must wait for it before calling this method again.
    virtual void start_digest() = 0;
    // Queues a call of Application::request_flush().
    virtual void request_flush() = 0;
    // Cancels a pending request. The reply still arrives if the request has already been executed.
    virtual void cancel_request(Token token) = 0;

    // Queues a snapshot step. Steps run in order, and queries may run between them. All queued
    // entries must have been applied before the caller queues an `install` step.
    virtual void queue_snapshot_step(SnapshotStep step) = 0;

    // Returns and clears the work that has been completed since the previous call.
    virtual AppCompletions take_completions() = 0;
    // Returns and clears the replies that query() computed immediately from memory, without
    // involving the application thread.
    virtual std::vector<AppReply> take_immediate_replies() { return {}; }

    // Returns the total size in bytes of the queued entries and requests that are not finished yet.
    virtual uint64_t backlog_bytes() const = 0;
    // Returns the CLOCK_MONOTONIC_RAW time at which the application last made progress or, if that
    // is later, at which it stopped being idle. Returns 0 if it has no pending work.
    virtual int64_t oldest_pending_us() const = 0;
    // Returns true while the application cannot apply entries (see Application::poll_ready()). A
    // stalled application still serves queries.
    virtual bool is_stalled() const = 0;
};

}  // namespace assent
