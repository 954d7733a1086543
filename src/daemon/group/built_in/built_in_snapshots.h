// The built-in application's side of a snapshot transfer (doc/reference/application-protocol.md).
// It translates the daemon's messages into steps for the application's thread, and translates the
// completed steps into the messages that an attached application would send.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "daemon/group/built_in/application_thread.h"
#include "proto/client.pb.h"

namespace assent {

class BuiltInSnapshots {
  public:
    using SendFn = std::function<void(const pb::FromApplication&)>;

    // Submits a step to the application's thread.
    using StepFn = std::function<void(SnapshotStep)>;

    BuiltInSnapshots(StepFn step, SendFn send_to_driver)
        : submit_step_(std::move(step)), send_to_driver_(std::move(send_to_driver)) {}

    // Handles a snapshot message from the daemon. Other messages are ignored.
    void handle_message(const pb::ToApplication& message);
    // Handles a step that the application's thread has completed.
    void handle_completed_step(SnapshotStepResult&& completed);
    // Aborts any save or load in progress, because the other side of the transfer has disconnected.
    void abort_transfers();

  private:
    struct Save {
        uint64_t id = 0;
        size_t chunk_bytes = 0;
        uint64_t window_bytes = 0;
        uint64_t sent_bytes = 0;
        uint64_t acked_bytes = 0;
        // Data that the application has produced and that has not been sent yet.
        std::string unsent_data;
        // The estimated size of the whole snapshot.
        uint64_t estimated_bytes = 0;
        // Whether the next piece has been requested from the application's thread.
        bool next_piece_requested = true;
    };
    struct Load {
        uint64_t id = 0;
        uint64_t acked_bytes = 0;
        ClusterId cluster;
        bool is_trial = false;
    };
    void send_chunks();
    void handle_saved_piece(SnapshotStepResult&& completed);
    void finish_save(const Result<Index>& saved);
    void finish_load(const Result<SnapshotChunk>& last_step);

    const StepFn submit_step_;
    const SendFn send_to_driver_;
    std::optional<Save> save_;
    std::optional<Load> load_;
};

}  // namespace assent
