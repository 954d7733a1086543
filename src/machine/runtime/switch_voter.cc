#include "machine/runtime/switch_voter.h"

#include "machine/runtime/handle_helpers.h"

namespace assent::machine {

// A replica that has loaded a checkpoint from the middle of a round needs no vote for that round,
// because its announcement ends the attempt.
void SwitchVoter::observe_write() {
    const SwitchAttempt& attempt = machine_.switch_attempt();
    if (attempt.start().seed() != round_) job_.reset();
    if (attempt.version() != machine_.versions().newest_class().type.version ||
        attempt.start().index() != machine_.applied_index())
        return;
    logger_.write(LOG_INFO, "{} the switch to version {} at index {}",
                  attempt.pauses_commands() ? "pausing the commands for" : "rehearsing",
                  attempt.version(), machine_.applied_index());
    round_ = attempt.start().seed();
    job_.emplace(
        machine_.type().fork, std::initializer_list<int>{},
        [this] { return ForkedJob::Summary{.digest = machine_.run_switch_round()}; },
        ForkedJob::Priority::normal);
}

lib::Time SwitchVoter::tick(lib::Time now) {
    constexpr std::chrono::milliseconds kPollInterval{5};
    if (!machine_.is_paused()) answer_waiting_queries();
    if (!job_) return lib::kNever;
    const std::optional<ForkedJob::Outcome> outcome = job_->poll();
    if (!outcome) return now + kPollInterval;
    job_.reset();
    pb::MachineWrite write;
    write.mutable_vote()->set_round(round_);
    if (*outcome) {
        write.mutable_vote()->set_digest((*outcome)->digest);
    } else {
        write.mutable_vote()->set_error(outcome->error());
    }
    coordinator_.queue_operation(std::move(write));
    return lib::kNever;
}

// An early answer is harmless, because the client's next write only finds the group still paused.
void SwitchVoter::answer_after_pause(uint64_t token) {
    constexpr size_t kMaxWaitingQueries = 16'384;
    if (waiting_queries_.size() >= kMaxWaitingQueries) answer_waiting_queries();
    require_response_sent(assent_query_park(handle_, token));
    waiting_queries_.push_back(token);
}

void SwitchVoter::answer_waiting_queries() {
    for (const uint64_t token : waiting_queries_)
        require_response_sent(assent_answer(handle_, token, nullptr, nullptr, 0));
    waiting_queries_.clear();
}

}  // namespace assent::machine
