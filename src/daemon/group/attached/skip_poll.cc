#include "daemon/group/attached/skip_poll.h"

#include <fmt/ranges.h>

#include <algorithm>

#include "consensus/core/text.h"
#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent::attached {

namespace {

constexpr uint64_t kMaxPollMs = 1'500;
// A submitted request must not wait long for a master, because the poll's result becomes stale.
constexpr uint64_t kMaxSubmitMs = 3'000;

pb::Reply make_skip_refusal(pb::Code code, const std::string& reason) {
    return make_reply(code, "nothing was skipped: " + reason);
}

// Returns "node 1, node 2" for the replicas that are in `state`, or an empty string.
std::string list_replicas(const WriteProgressByNode& replicas, pb::WriteProgress::State state) {
    std::vector<std::string> names;
    for (const auto& [node, progress] : replicas) {
        if (progress.state() == state) names.push_back(fmt::format("{:node}", node));
    }
    return fmt::format("{}", fmt::join(names, ", "));
}

// Returns an error if a replica may have applied the write.
Result<void> check_unapplied(const WriteProgressByNode& replicas) {
    using Progress = pb::WriteProgress;
    if (const std::string nodes = list_replicas(replicas, Progress::APPLIED); !nodes.empty()) {
        return Error{fmt::format(
            "the write has been applied on {}. Keep the write by running 'assentctl backup --stale "
            "DIRECTORY' there, and 'assentctl repair replica' on each node whose application has "
            "stopped",
            nodes)};
    }
    if (const std::string nodes = list_replicas(replicas, Progress::IN_PROGRESS); !nodes.empty()) {
        return Error{fmt::format(
            "the application on {} is still running and may complete the write. Wait for it, or "
            "kill it if it hangs, and try again",
            nodes)};
    }
    if (const std::string nodes = list_replicas(replicas, Progress::POSSIBLY_APPLIED);
        !nodes.empty()) {
        return Error{fmt::format(
            "the application on {} may have applied the write. Start it, so that it reports its "
            "state, and try again if it stops at that write",
            nodes)};
    }
    if (const std::string nodes = list_replicas(replicas, Progress::UNREACHABLE); !nodes.empty()) {
        return Error{fmt::format(
            "assentd on {} did not respond, so its application may have applied the write. Start "
            "that assentd and try again",
            nodes)};
    }
    return {};
}

// Returns an error if `target` does not seem to be the cause of the failure.
Result<void> check_target(WriteStep target, const WriteProgressByNode& replicas) {
    std::string reason = fmt::format("no application has stopped at {}", to_string(target));
    std::string hint = "'assentctl status' names the write at which an application has stopped";
    for (const auto& [node, progress] : replicas) {
        const WriteStep stop{Index(progress.stop_index()), progress.stop_step()};
        if (stop == target) return {};
        if (stop.index)
            hint =
                fmt::format("The application on {:node} has stopped at {}", node, to_string(stop));
    }
    return Error{reason + ". " + hint};
}

}  // namespace

pb::Reply check_skip_request(const pb::SkipRequest& request, const WriteProgressByNode& replicas) {
    const Result<void> unapplied = check_unapplied(replicas);
    const bool has_usable_state = std::ranges::any_of(replicas, [](const auto& replica) {
        const pb::WriteProgress& progress = replica.second;
        return progress.can_replay() && (progress.state() == pb::WriteProgress::NOT_APPLIED ||
                                         progress.state() == pb::WriteProgress::POSSIBLY_APPLIED);
    });
    if (!has_usable_state) {
        return make_skip_refusal(
            pb::OTHER_ERROR,
            fmt::format("no replica is known to have stopped before index {}, so a skip "
                        "could leave the group without a valid state{}",
                        request.index(), unapplied ? "" : ": " + unapplied.error()));
    }
    if (request.force()) return {};
    if (!unapplied) {
        return make_skip_refusal(pb::NEEDS_FORCE,
                                 unapplied.error() +
                                     ". With --force, the write is skipped anyway, and every state "
                                     "that contains it is discarded");
    }
    const Result<void> target = check_target({Index(request.index()), request.step()}, replicas);
    return target ? pb::Reply() : make_skip_refusal(pb::NEEDS_FORCE, target.error());
}

void SkipPoll::start(uint64_t session, pb::Request&& request) {
    // The master completes a repeated request without a new entry.
    if (is_skipped(core_, {Index(request.skip().index()), request.skip().step()}))
        return options_.submit(session, std::move(request));
    if (poll_) {
        return ports_.clients.complete(
            session, request.id(),
            make_skip_refusal(pb::BUSY, "this node is checking another skip; try again"));
    }
    const uint64_t timeout_ms = request.deadline_ms() ? request.deadline_ms() : UINT64_MAX;
    const uint64_t poll_ms = std::min(kMaxPollMs, timeout_ms / 2);
    request.set_deadline_ms(std::min(kMaxSubmitMs, timeout_ms - poll_ms));
    poll_ = Poll{session, std::move(request), ports_.clock.raw_us() + int64_t(poll_ms) * 1000};
    ++poll_count_;
    poll_->replicas[options_.node];
    for (NodeId node : core_.online_nodes()) poll_->replicas[node];
    for (const Voter& voter : core_.config().voters) poll_->replicas[voter.node];
    for (const Voter& voter : core_.config().outgoing) poll_->replicas[voter.node];
    request_progress();
}

void SkipPoll::request_progress() {
    const Index index(poll_->request.skip().index());
    pb::Forwarded question = make_forwarded(options_.group, poll_count_, options_.incarnation);
    question.set_write_progress_at(index.value);
    for (auto& [node, progress] : poll_->replicas) {
        if (node == options_.node) {
            progress = options_.report_progress(index);
        } else {
            ports_.peers.forward(node, question.SerializeAsString());
        }
    }
}

void SkipPoll::handle_forwarded(NodeId from, const pb::Forwarded& forwarded) {
    if (const Index index{forwarded.write_progress_at()}) {
        pb::Forwarded response =
            make_forwarded(options_.group, forwarded.key(), Incarnation(forwarded.incarnation()));
        *response.mutable_write_progress() = options_.report_progress(index);
        ports_.peers.forward(from, response.SerializeAsString());
    } else if (poll_ && forwarded.key() == poll_count_ &&
               forwarded.incarnation() == options_.incarnation.value) {
        poll_->replicas[from] = forwarded.write_progress();
    }
}

void SkipPoll::handle_session_closed(uint64_t session) {
    if (poll_ && poll_->session == session) poll_.reset();
}

// An application that is restarted after each crash is in progress only briefly, so the poll waits.
void SkipPoll::tick() {
    if (!poll_) return;
    const bool is_incomplete = std::ranges::any_of(poll_->replicas, [](const auto& replica) {
        return replica.second.state() == pb::WriteProgress::UNREACHABLE ||
               replica.second.state() == pb::WriteProgress::IN_PROGRESS;
    });
    if (is_incomplete && ports_.clock.raw_us() < poll_->deadline_us) return request_progress();
    Poll poll = *std::exchange(poll_, std::nullopt);
    const pb::Reply reply = check_skip_request(poll.request.skip(), poll.replicas);
    if (reply.code() == pb::DONE) return options_.submit(poll.session, std::move(poll.request));
    ports_.clients.complete(poll.session, poll.request.id(), reply);
}

}  // namespace assent::attached
