#include "corosync/quorum_device.h"

#include <corosync/corotypes.h>
#include <fmt/format.h>
#include <poll.h>
#include <pthread.h>

#include <algorithm>
#include <iterator>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/scoped_signal_block.h"
#include "corosync/status.h"

namespace assent {

namespace {

// The delay before retrying a call that failed because corosync was busy.
constexpr int64_t kRetryDelayUs = 20'000;
// The delay before retrying a registration that corosync refused.
constexpr int64_t kRefusedRetryDelayUs = 60'000'000;
// The number of times that the vote is renewed within quorum.device.timeout.
constexpr int kRenewalsPerTimeout = 3;
constexpr int64_t kMinRenewalIntervalUs = 50'000;
// A stopped assentd leaves nearly the whole timeout for its restart.
constexpr int64_t kMaxRenewalIntervalUs = 5'000'000;

// Returns true if this node would lose quorum without the device's vote.
bool is_device_vote_needed(const VoteCounts& counts) {
    return counts.is_device_voting && counts.total >= counts.quorum &&
           counts.total - counts.device_votes < counts.quorum;
}

std::string describe_registration_failure(int cs_error, const VoteCounts& counts) {
    if (!counts.device.empty() && counts.device != kDeviceName)
        return fmt::format(
            "corosync already has the quorum device \"{}\", so quorum does not follow the ledger. "
            "Either stop that device on all nodes (usually the corosync-qdevice service), or set "
            "quorum.device.model to that device's model",
            counts.device);
    if (classify_cs_error(cs_error) == CsStatus::refused)
        return "corosync does not allow a quorum device, because a setting in the 'quorum' section "
               "conflicts with it. Check the corosync log to identify the setting, remove it, and "
               "reload or restart corosync";
    return fmt::format("cannot register assent as corosync's quorum device: {}",
                       describe_cs_error(cs_error));
}

}  // namespace

std::string describe_device_problem(const VoteCounts& counts, bool has_voted_yes,
                                    uint32_t node_votes) {
    const uint32_t total_votes = node_votes + counts.device_votes;
    if (has_voted_yes && (!counts.is_device_voting || counts.device_votes == 0))
        return "corosync accepted the quorum device's vote but is not counting it. Remove "
               "quorum.device.votes and quorum.expected_votes from corosync.conf on all nodes, "
               "then reload corosync while all nodes are online";
    if (counts.quorum >= total_votes / 2 + 1) return "";
    return fmt::format(
        "two partitions could both have quorum after a split, because corosync requires only {0} "
        "of the {1} votes (including the quorum device). If corosync.conf sets "
        "quorum.device.votes, set expected_votes: {1} in the 'quorum' section on all nodes. Then "
        "run: corosync-cfgtool -R",
        counts.quorum, total_votes);
}

QuorumDevice::QuorumDevice(Loop& loop, OnChange on_change, std::function<void()> on_dead,
                           LifetimeHandle lifetime)
    : on_change_(std::move(on_change)), on_dead_(std::move(on_dead)),
      lifetime_(std::move(lifetime)), timer_loop_(loop), loop_(&loop) {}

void QuorumDevice::start() {
    const ScopedSignalBlock blocked_signals;
    thread_ = std::thread([self = shared_from_this()] { self->run(); });
}

bool QuorumDevice::stop(std::chrono::milliseconds timeout) {
    timer_loop_.cancel(renewal_timer_);
    if (!thread_.joinable()) return true;
    std::unique_lock lock(mutex_);
    desired_.stop = true;
    loop_ = nullptr;
    wakeup_.signal();
    const bool has_exited = exit_condition_.wait_for(lock, timeout, [this] { return has_exited_; });
    lock.unlock();
    if (has_exited)
        thread_.join();
    else
        thread_.detach();
    return has_exited;
}

void QuorumDevice::configure(const DeviceSettings& settings) {
    update_desired_state([&](DesiredState& desired) {
        desired.settings = settings;
        ++desired.reloads;
    });
    timer_loop_.cancel(renewal_timer_);
    if (settings.is_assent_model) renew_vote();
}

void QuorumDevice::adopt(std::shared_ptr<Votequorum> connection) {
    update_desired_state(
        [&](DesiredState& desired) { desired.connection = std::move(connection); });
}

void QuorumDevice::release() {
    update_desired_state([](DesiredState& desired) {
        desired.connection.reset();
        desired.ring = {};
        desired.vote = DeviceVote::wait_for_events;
    });
}

void QuorumDevice::vote(RingId ring, DeviceVote vote) {
    // No lock is needed for this read, because only the loop's thread modifies desired_.
    if (desired_.ring == ring && desired_.vote == vote) return;
    update_desired_state([&](DesiredState& desired) {
        desired.ring = ring;
        desired.vote = vote;
    });
}

void QuorumDevice::update_desired_state(const std::function<void(DesiredState&)>& change) {
    {
        std::lock_guard lock(mutex_);
        change(desired_);
    }
    wakeup_.signal();
}

void QuorumDevice::renew_vote() {
    update_desired_state([](DesiredState& desired) { ++desired.renewals; });
    renewal_timer_ =
        timer_loop_.timer_once(std::clamp(desired_.settings.timeout_us / kRenewalsPerTimeout,
                                          kMinRenewalIntervalUs, kMaxRenewalIntervalUs),
                               [this] { renew_vote(); });
}

void QuorumDevice::post_to_loop(std::function<void()> call) {
    std::lock_guard lock(mutex_);
    if (!loop_) return;
    loop_->post(lifetime_.wrap(std::move(call)));
}

void QuorumDevice::run() {
    ::pthread_setname_np(::pthread_self(), "quorum device");
    while (load_desired_state()) {
        if (current_.connection && !dead_) {
            if (classify_cs_error(step(raw_now_us())) == CsStatus::disconnected)
                handle_connection_loss();
            report_state();
        }
        wait_for_events(raw_now_us());
    }
    unregister_device(false);
    current_.connection.reset();
    std::lock_guard lock(mutex_);
    has_exited_ = true;
    exit_condition_.notify_all();
}

bool QuorumDevice::load_desired_state() {
    wakeup_.drain();
    const DesiredState previous = std::exchange(current_, {});
    {
        std::lock_guard lock(mutex_);
        current_ = desired_;
    }
    if (current_.reloads != previous.reloads) retry_at_us_ = 0;
    if (current_.connection != previous.connection) {
        dead_ = false;
        registration_error_.clear();
        accepted_vote_.reset();
        retry_at_us_ = 0;
        state_ = {};
        report_state();
    }
    return !current_.stop;
}

int QuorumDevice::step(int64_t now_us) {
    if (!current_.settings.is_assent_model) {
        unregister_device(true);
        state_ = {};
        return CS_OK;
    }
    if (state_.ring != current_.connection->ring()) accepted_vote_.reset();
    state_.ring = current_.connection->ring();
    state_.nodes = current_.connection->ring_nodes();
    int error = CS_OK;
    const bool is_retry_due = now_us >= retry_at_us_;
    if (is_retry_due) retry_at_us_ = 0;
    if (!state_.registered && is_retry_due) error = register_device(now_us);
    if (state_.registered) error = send_vote(now_us);
    return classify_cs_error(error) == CsStatus::disconnected ? error : read_vote_counts();
}

int QuorumDevice::register_device(int64_t now_us) {
    VoteCounts counts;
    int error = current_.connection->read_counts(counts);
    const bool has_other_device = !counts.device.empty() && counts.device != kDeviceName;
    // Registering is needless until there is a vote to cast, and corosync 3.1.7 does not tolerate it
    // at every moment. A device that an earlier process has registered must be able to vote no.
    const bool has_vote = current_.ring == state_.ring && current_.vote == DeviceVote::yes;
    if (error == CS_OK && !has_other_device && !counts.is_device_registered && !has_vote) {
        registration_error_.clear();
        return error;
    }
    if (error == CS_OK)
        error = has_other_device ? int(CS_ERR_EXIST) : current_.connection->register_device();
    state_.registered = error == CS_OK;
    registration_error_.clear();
    if (error == CS_OK) {
        ASSENT_NOTICE("registered as corosync's quorum device");
        return error;
    }
    const CsStatus status = classify_cs_error(error);
    retry_at_us_ = now_us + (status == CsStatus::try_again ? kRetryDelayUs : kRefusedRetryDelayUs);
    if (status == CsStatus::try_again || status == CsStatus::disconnected) return error;
    // Read the counts again, because another device may have registered in the meantime.
    current_.connection->read_counts(counts);
    registration_error_ = describe_registration_failure(error, counts);
    return error;
}

int QuorumDevice::send_vote(int64_t now_us) {
    if (current_.ring != state_.ring || current_.vote == DeviceVote::wait_for_events) {
        accepted_vote_.reset();
        return CS_OK;
    }
    const bool votes_yes = current_.vote == DeviceVote::yes;
    if (accepted_vote_ == votes_yes && sent_renewal_count_ == current_.renewals) return CS_OK;
    const int error = current_.connection->poll_device(state_.ring, votes_yes);
    switch (error) {
        case CS_OK:
            accepted_vote_ = votes_yes;
            sent_renewal_count_ = current_.renewals;
            break;
        // The vote was for an outdated ring. The next dispatch() reports the new ring.
        case CS_ERR_MESSAGE_ERROR: break;
        case CS_ERR_TRY_AGAIN: retry_at_us_ = now_us + kRetryDelayUs; break;
        // The device is no longer registered, or a reload has disallowed quorum devices.
        default: state_.registered = false; retry_at_us_ = now_us + kRetryDelayUs;
    }
    return error;
}

int QuorumDevice::read_vote_counts() {
    VoteCounts counts;
    const int error = current_.connection->read_counts(counts);
    if (error != CS_OK) return error;
    state_.has_voted_yes = accepted_vote_.value_or(false);
    state_.is_counted = counts.is_device_voting && counts.device_votes > 0;
    state_.device_votes = counts.device_votes;
    state_.quorum = counts.quorum;
    state_.expected_votes = counts.expected;
    state_.total_votes = counts.total;
    state_.problem =
        registration_error_.empty()
            ? describe_device_problem(counts, state_.has_voted_yes, current_.settings.node_votes)
            : registration_error_;
    return CS_OK;
}

void QuorumDevice::report_state() {
    if (state_ == reported_state_) return;
    reported_state_ = state_;
    if (!state_.problem.empty() && state_.problem != last_warning_) {
        last_warning_ = state_.problem;
        ASSENT_WARNING("{}", last_warning_);
    }
    post_to_loop([this, state = state_] { on_change_(state); });
}

void QuorumDevice::wait_for_events(int64_t now_us) {
    const bool is_connected = current_.connection && !dead_;
    pollfd fds[] = {{wakeup_.fd(), POLLIN, 0},
                    {is_connected ? current_.connection->fd() : -1, POLLIN, 0}};
    const bool has_pending_retry = is_connected && retry_at_us_;
    const int timeout_ms =
        has_pending_retry
            ? int(std::clamp<int64_t>((retry_at_us_ - now_us + 999) / 1000, 0, 60'000))
            : -1;
    if (::poll(fds, std::size(fds), timeout_ms) <= 0 || fds[1].revents == 0) return;
    const int error = current_.connection->dispatch();
    const bool hung_up = fds[1].revents & (POLLHUP | POLLERR | POLLNVAL);
    if (hung_up || (error != CS_OK && classify_cs_error(error) != CsStatus::try_again))
        handle_connection_loss();
}

void QuorumDevice::unregister_device(bool force) {
    VoteCounts counts;
    if (!current_.connection || dead_ || !state_.registered ||
        current_.connection->read_counts(counts) != CS_OK)
        return;
    if (is_device_vote_needed(counts) && !force) {
        ASSENT_WARNING(
            "this node depends on assentd's vote for quorum. It will lose quorum in {} s unless "
            "assentd is restarted before then",
            current_.settings.timeout_us / 1'000'000);
        return;
    }
    current_.connection->poll_device(current_.connection->ring(), false);
    current_.connection->unregister_device();
}

void QuorumDevice::handle_connection_loss() {
    dead_ = true;
    state_ = {};
    report_state();
    post_to_loop([this, connection = current_.connection.get()] {
        if (desired_.connection.get() == connection) on_dead_();
    });
}

}  // namespace assent
