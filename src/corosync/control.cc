#include "corosync/control.h"

#include <corosync/corotypes.h>
#include <fmt/format.h>
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <iterator>
#include <limits>

#include "common/base/clock.h"
#include "common/base/descriptors.h"
#include "common/base/log.h"
#include "common/base/scoped_signal_block.h"
#include "corosync/addresses.h"
#include "corosync/status.h"

namespace assent {

namespace {

constexpr int64_t kMinRetryDelayUs = 50'000;
constexpr int64_t kMaxRetryDelayUs = 1'000'000;
// The interval at which the quorum device's vote is polled.
constexpr int64_t kDevicePollIntervalUs = 5'000'000;
// The interval at which the nodes' votes are polled while they differ from the nodelist.
constexpr int64_t kVotePollIntervalUs = 250'000;
constexpr int64_t kNeverUs = std::numeric_limits<int64_t>::max();
// Returned in place of a cs_error_t if corosync has restarted with a different local node ID.
constexpr int kNodeIdChanged = -1;

// Doubles `delay_us`, clamps it to the backoff limits and returns the new value.
int64_t increase_backoff(int64_t& delay_us) {
    delay_us = std::clamp(delay_us * 2, kMinRetryDelayUs, kMaxRetryDelayUs);
    return delay_us;
}

}  // namespace

Control::Control(Loop& loop, ControlEvents events, std::shared_ptr<Quorum> quorum,
                 LifetimeHandle lifetime)
    : events_(std::move(events)), quorum_(std::move(quorum)), lifetime_(std::move(lifetime)),
      loop_(&loop) {}

void Control::start() {
    const ScopedSignalBlock blocked_signals;
    thread_ = std::thread([self = shared_from_this()] { self->run(); });
}

bool Control::stop(std::chrono::milliseconds timeout) {
    if (!thread_.joinable()) return true;
    std::unique_lock lock(mutex_);
    stop_requested_ = true;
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

void Control::add_group(std::shared_ptr<Cpg> group) {
    post_to_thread([this, group = std::move(group)] {
        groups_.push_back({group, std::nullopt, 0, 0});
    });
}

void Control::remove_group(std::shared_ptr<Cpg> group) {
    post_to_thread([this, group = std::move(group)] {
        const auto found = std::ranges::find(groups_, group, &Group::cpg);
        if (found->handle) Cpg::close(*found->handle);
        groups_.erase(found);
    });
}

void Control::publish(StatusKeys keys) {
    {
        std::lock_guard lock(mutex_);
        pending_status_ = std::move(keys);
    }
    wakeup_.signal();
}

void Control::on_handle_failed() {
    post_to_thread([this] { handle_connection_loss(CS_ERR_LIBRARY); });
}

void Control::post_to_thread(std::function<void()> call) {
    {
        std::lock_guard lock(mutex_);
        pending_calls_.push_back(std::move(call));
    }
    wakeup_.signal();
}

void Control::post_to_loop(std::function<void()> call) {
    std::lock_guard lock(mutex_);
    if (!loop_) return;
    loop_->post(lifetime_.wrap(std::move(call)));
}

void Control::run() {
    ::pthread_setname_np(::pthread_self(), "corosync");
    for (;;) {
        run_pending_calls();
        {
            std::lock_guard lock(mutex_);
            if (stop_requested_) break;
        }
        step(raw_now_us());
        wait_for_events(raw_now_us());
    }
    close_all();
    std::lock_guard lock(mutex_);
    has_exited_ = true;
    exit_condition_.notify_all();
}

void Control::run_pending_calls() {
    wakeup_.drain();
    std::vector<std::function<void()>> calls;
    std::optional<StatusKeys> status;
    {
        std::lock_guard lock(mutex_);
        calls.swap(pending_calls_);
        status = std::exchange(pending_status_, std::nullopt);
    }
    if (status) publisher_.set_desired_keys(std::move(*status));
    for (auto& call : calls) call();
}

void Control::step(int64_t now_us) {
    if (state_ == State::disconnected && now_us >= retry_at_us_) connect(now_us);
    if (votequorum_.is_between_rings()) return;
    // Check the state before each step, because the connection can be lost in any step.
    if (state_ == State::connected) join_groups(now_us);
    if (state_ == State::connected) write_status(now_us);
    if (state_ == State::connected) handle_shutdown_request(now_us);
    if (state_ == State::connected) refresh_cluster(now_us);
}

void Control::connect(int64_t now_us) {
    const int error = wrap_libqb_connect([this] { return connect_all(); });
    if (error == CS_OK) return finish_connect();
    if (error != kNodeIdChanged) {
        warn_once("corosync", error);
        post_to_loop([this, reason = describe_cs_error(error)] { events_.on_unreachable(reason); });
    }
    // Start from scratch, because the open handles may belong to a corosync that has since exited.
    if (classify_cs_error(error) != CsStatus::try_again) {
        close_thread_handles();
        device_connection_.reset();
    }
    retry_at_us_ = now_us + increase_backoff(retry_delay_us_);
}

int Control::connect_all() {
    int error = CS_OK;
    if (cmap_.fd() < 0) error = cmap_.open();
    if (error == CS_OK) error = cmap_.read_votequorum(has_votequorum_);
    if (error == CS_OK && has_votequorum_ && votequorum_.fd() < 0) error = votequorum_.open();
    if (error == CS_OK && cfg_.fd() < 0) error = cfg_.open();
    if (error == CS_OK) error = cfg_.track_shutdown();
    Cluster cluster;
    if (error == CS_OK) error = read_cluster(cluster);
    if (error != CS_OK) return error;
    if (cluster_.local && !groups_.empty() && cluster.local != cluster_.local) {
        // The data on disk belongs to the previous node ID, so do not join any group until corosync
        // uses that ID again.
        post_to_loop([this, cluster] { events_.on_cluster(cluster); });
        return kNodeIdChanged;
    }
    cluster_ = std::move(cluster);
    DeviceSettings device;
    error = prepare_device(cluster_, device);
    if (error != CS_OK) return error;
    // Open the quorum connection last, so that no later failure has to close it again.
    QuorumConnection quorum;
    error = quorum_->open(quorum);
    if (error != CS_OK) return error;
    quorum_handle_ = quorum.handle;
    post_to_loop([this, cluster = cluster_, quorum, device, connection = device_connection_] {
        events_.on_cluster(cluster);
        events_.on_connected();
        events_.on_device(device, connection);
        quorum_->adopt(quorum);
    });
    return CS_OK;
}

void Control::finish_connect() {
    state_ = State::connected;
    retry_delay_us_ = 0;
    ASSENT_NOTICE("connected to corosync: cluster {}, local node {}, {} nodes in the nodelist",
                  cluster_.name, cluster_.local.value, cluster_.nodes.size());
    last_warning_.clear();
    if (!has_votequorum_)
        ASSENT_WARNING(
            "corosync has no quorum provider, so every partition is considered quorate. Set quorum "
            "{{ provider: corosync_votequorum }} in corosync.conf");
    needs_refresh_ = config_changed_ = false;
    allow_shutdown_at_us_.reset();
    publisher_.reset_written_keys();
    // Remove any keys that a crashed assentd left behind.
    cmap_.remove_all(kStatusPrefix);
    // Write the PID first, because it identifies the owner of the other keys.
    cmap_.set(std::string(kStatusPrefix) + "pid", uint32_t(::getpid()));
    for (Group& group : groups_) group.retry_at_us = group.retry_delay_us = 0;
}

void Control::join_groups(int64_t now_us) {
    for (Group& group : groups_) {
        if (group.handle || now_us < group.retry_at_us) continue;
        CpgConnection connection;
        const int error = wrap_libqb_connect([&] { return group.cpg->open(connection); });
        if (classify_cs_error(error) == CsStatus::disconnected)
            return handle_connection_loss(error);
        if (error != CS_OK) {
            if (classify_cs_error(error) != CsStatus::try_again)
                warn_once("group " + group.cpg->group(), error);
            group.retry_at_us = now_us + increase_backoff(group.retry_delay_us);
            continue;
        }
        group.handle = connection.handle;
        group.retry_delay_us = 0;
        last_warning_.clear();
        post_to_loop([cpg = group.cpg, connection] { cpg->adopt(connection); });
    }
}

void Control::refresh_cluster(int64_t now_us) {
    if (cmap_.take_change_flag()) needs_refresh_ = config_changed_ = true;
    if (votequorum_.take_change_flag()) needs_refresh_ = true;
    if (!needs_refresh_ && vote_poll_at_us_ && now_us >= *vote_poll_at_us_) return poll_votes();
    if (!needs_refresh_ || now_us < refresh_at_us_) return;
    Cluster cluster;
    DeviceSettings device;
    int error = read_cluster(cluster);
    if (error == CS_OK && config_changed_)
        error = wrap_libqb_connect([&] { return prepare_device(cluster, device); });
    if (classify_cs_error(error) == CsStatus::disconnected) return handle_connection_loss(error);
    if (error != CS_OK) {
        refresh_at_us_ = now_us + kMinRetryDelayUs;
        return;
    }
    needs_refresh_ = false;
    const bool reconfigured = std::exchange(config_changed_, false);
    if (reconfigured) {
        post_to_loop([this, device, connection = device_connection_] {
            events_.on_device(device, connection);
        });
    }
    update_cluster(std::move(cluster), reconfigured);
}

void Control::update_cluster(Cluster cluster, bool force_notify) {
    if (force_notify || cluster != cluster_)
        post_to_loop([this, cluster] { events_.on_cluster(cluster); });
    cluster_ = std::move(cluster);
}

// Corosync sends no notification when the device stops voting, or when another node announces new
// votes after this node has finished the same reload.
void Control::poll_votes() {
    Cluster cluster = cluster_;
    if (const int error = read_votes(cluster); classify_cs_error(error) == CsStatus::disconnected)
        return handle_connection_loss(error);
    update_cluster(std::move(cluster), false);
}

int Control::read_cluster(Cluster& cluster) {
    vote_poll_at_us_.reset();
    int error = cmap_.read_cluster(cluster);
    if (error == CS_OK) error = cfg_.read_local_node_id(cluster.local);
    if (error == CS_OK) error = read_addresses(cmap_, cfg_, cluster_, cluster);
    if (error != CS_OK || !has_votequorum_) return error;
    votequorum_.take_change_flag();
    configured_votes_.clear();
    for (const Node& node : cluster.nodes) configured_votes_[node.id] = node.votes;
    return read_votes(cluster);
}

int Control::read_votes(Cluster& cluster) {
    vote_poll_at_us_ = raw_now_us() + kVotePollIntervalUs;
    bool is_change_pending = false;
    for (Node& node : cluster.nodes) {
        if (const int error = votequorum_.read_votes(node.id, node.votes); error != CS_OK)
            return error;
        is_change_pending |= node.votes != configured_votes_[node.id];
    }
    VoteCounts counts;
    if (const int error = votequorum_.read_counts(counts); error != CS_OK) return error;
    cluster.uncast_device_votes = counts.is_device_voting ? 0 : counts.device_votes;
    if (is_change_pending) return CS_OK;
    vote_poll_at_us_.reset();
    if (counts.device_votes) vote_poll_at_us_ = raw_now_us() + kDevicePollIntervalUs;
    return CS_OK;
}

// Reads the settings of the quorum device, and opens a connection for it if its model is "assent".
// Must be called inside wrap_libqb_connect().
int Control::prepare_device(const Cluster& cluster, DeviceSettings& device) {
    int error = cmap_.read_device(device);
    for (const Node& node : cluster.nodes) device.node_votes += node.votes;
    device.is_assent_model = device.is_assent_model && has_votequorum_;
    if (error != CS_OK || !device.is_assent_model || device_connection_) return error;
    auto connection = std::make_shared<Votequorum>();
    error = connection->open_for_device();
    if (error == CS_OK) device_connection_ = std::move(connection);
    return error;
}

void Control::write_status(int64_t now_us) {
    for (const Publisher::KeyUpdate& step : publisher_.take_updates(now_us)) {
        if (!is_valid_status_key(step.key)) continue;
        const std::string key = std::string(kStatusPrefix) + step.key;
        const int error = step.value ? cmap_.set(key, *step.value) : cmap_.remove(key);
        if (classify_cs_error(error) == CsStatus::disconnected)
            return handle_connection_loss(error);
        if (error != CS_OK)
            ASSENT_DEBUG("cannot write the status key {}: {}", key, describe_cs_error(error));
    }
}

void Control::handle_shutdown_request(int64_t now_us) {
    if (cfg_.take_shutdown_request() && !allow_shutdown_at_us_) {
        ASSENT_NOTICE("corosync has received a shutdown request");
        allow_shutdown_at_us_ = now_us + kShutdownDelayUs;
        post_to_loop([this] {
            events_.on_shutdown([self = weak_from_this()] {
                if (auto control = self.lock())
                    control->post_to_thread([c = control.get()] {
                        if (c->allow_shutdown_at_us_) c->allow_shutdown_at_us_ = 0;
                    });
            });
        });
    }
    if (!allow_shutdown_at_us_ || now_us < *allow_shutdown_at_us_) return;
    const int error = cfg_.allow_shutdown();
    if (classify_cs_error(error) == CsStatus::try_again) {
        allow_shutdown_at_us_ = now_us + kMinRetryDelayUs;
        return;
    }
    allow_shutdown_at_us_.reset();
    if (classify_cs_error(error) == CsStatus::disconnected) handle_connection_loss(error);
}

void Control::handle_connection_loss(int cs_error) {
    if (state_ != State::connected) return;
    warn_once("corosync", cs_error);
    state_ = State::releasing;
    close_thread_handles();
    post_to_loop([this, self = shared_from_this()] {
        events_.on_release();
        post_to_thread([this] { close_loop_handles(); });
    });
}

// Closes the handles that the loop was using. The loop must have released them.
void Control::close_loop_handles() {
    if (quorum_handle_) Quorum::close(*quorum_handle_);
    quorum_handle_.reset();
    device_connection_.reset();
    for (Group& group : groups_) {
        if (group.handle) Cpg::close(*group.handle);
        group.handle.reset();
    }
    state_ = State::disconnected;
    retry_at_us_ = raw_now_us() + increase_backoff(retry_delay_us_);
}

void Control::close_thread_handles() {
    cmap_.close();
    votequorum_.close();
    cfg_.close();
}

void Control::warn_once(const std::string& subject, int cs_error) {
    const std::string text = fmt::format("{}: {}", subject, describe_cs_error(cs_error));
    if (text == last_warning_) return;
    last_warning_ = text;
    ASSENT_WARNING("{}; retrying", text);
}

void Control::wait_for_events(int64_t now_us) {
    int64_t deadline_us = kNeverUs;
    if (state_ == State::disconnected) deadline_us = retry_at_us_;
    if (state_ == State::connected && !votequorum_.is_between_rings()) {
        for (const Group& group : groups_)
            if (!group.handle) deadline_us = std::min(deadline_us, group.retry_at_us);
        deadline_us = std::min(deadline_us, needs_refresh_ ? refresh_at_us_
                                                           : vote_poll_at_us_.value_or(kNeverUs));
        if (allow_shutdown_at_us_) deadline_us = std::min(deadline_us, *allow_shutdown_at_us_);
        deadline_us = std::min(deadline_us, publisher_.due_us().value_or(kNeverUs));
    }
    const bool is_connected = state_ == State::connected;
    // poll() ignores an entry whose descriptor is -1.
    const auto make_pollfd = [is_connected](int fd) {
        return pollfd{is_connected ? fd : -1, POLLIN, 0};
    };
    pollfd fds[] = {{wakeup_.fd(), POLLIN, 0},
                    make_pollfd(cmap_.fd()),
                    make_pollfd(votequorum_.fd()),
                    make_pollfd(cfg_.fd())};
    const int64_t timeout_ms =
        deadline_us == kNeverUs
            ? -1
            : std::clamp<int64_t>((deadline_us - now_us + 999) / 1000, 0, 60'000);
    if (::poll(fds, std::size(fds), int(timeout_ms)) <= 0) return;
    dispatch(fds[1].revents, cmap_);
    dispatch(fds[2].revents, votequorum_);
    dispatch(fds[3].revents, cfg_);
}

void Control::dispatch(short revents, auto& connection) {
    if (revents == 0 || state_ != State::connected) return;
    const int error = connection.dispatch();
    const bool hung_up = revents & (POLLHUP | POLLERR | POLLNVAL);
    if (hung_up || (error != CS_OK && classify_cs_error(error) != CsStatus::try_again))
        handle_connection_loss(hung_up ? int(CS_ERR_LIBRARY) : error);
}

// Closes everything when the thread exits. The loop has released its handles before calling stop().
void Control::close_all() {
    if (state_ == State::connected) cmap_.remove_all(kStatusPrefix);
    close_thread_handles();
    close_loop_handles();
    groups_.clear();
}

}  // namespace assent
