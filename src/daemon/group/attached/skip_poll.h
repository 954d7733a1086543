// Asks all replicas whether they have applied a write, before an operator's request to skip that
// write is passed to the master. The poll only protects the operator from a mistake. The replicas
// stay equal without it (rule R20 in doc/internals/protocol.md).
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "daemon/group/core.h"
#include "daemon/group/ports.h"
#include "proto/peer.pb.h"

namespace assent::attached {

using WriteProgressByNode = std::map<NodeId, pb::WriteProgress>;

// Returns a reply with the code DONE if the request may proceed, and otherwise its refusal.
pb::Reply check_skip_request(const pb::SkipRequest& request, const WriteProgressByNode& replicas);

// Runs one poll at a time. Not thread-safe.
class SkipPoll {
  public:
    struct Options {
        std::string group;
        NodeId node;
        Incarnation incarnation;
        // Returns the progress of the local application.
        std::function<pb::WriteProgress(Index)> report_progress;
        // Passes a permitted request on, together with the duty to reply to the session.
        std::function<void(uint64_t session, pb::Request&&)> submit;
    };

    // `core` and the objects to which `ports` refers must outlive the poll.
    SkipPoll(Options options, const Core& core, const Ports& ports)
        : options_(std::move(options)), core_(core), ports_(ports) {}

    // Starts the poll for a client's SkipRequest. The request is later submitted or refused.
    void start(uint64_t session, pb::Request&& request);
    // Handles a message that has `write_progress_at` or `write_progress`.
    void handle_forwarded(NodeId from, const pb::Forwarded& forwarded);
    // Drops the session's request, unless it has been submitted.
    void handle_session_closed(uint64_t session);
    // Ends the poll or repeats its questions. Must be called every ApplicationDriver::kTickUs.
    void tick();

  private:
    struct Poll {
        uint64_t session = 0;
        pb::Request request;
        int64_t deadline_us = 0;
        WriteProgressByNode replicas{};
    };

    void request_progress();

    const Options options_;
    const Core& core_;
    const Ports ports_;
    std::optional<Poll> poll_;
    uint64_t poll_count_ = 0;
};

}  // namespace assent::attached
