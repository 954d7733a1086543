// Implements the status requests that the exporter sends to assentd.
#include "admin/exporter/poller.h"

#include <fmt/format.h>

#include "common/base/clock.h"

namespace assent::exporter {
namespace {

// Replaces the usual permission error, which suggests joining the 'assent' Unix group. Doing that
// would give the exporter every permission.
constexpr const char* kPermissionDeniedMessage =
    "assent-exporter lacks the permission 'status': grant it to the exporter's user as described "
    "under PERMISSIONS in assent-exporter(8)";

GroupSample parse_status_reply(const std::string& name, const pb::Reply& reply) {
    if (auto status = status::parse_status(reply.json())) return {name, std::move(status)};
    if (reply.code() == pb::NOT_PERMITTED) return {name, {}, kPermissionDeniedMessage};
    if (!reply.reason().empty()) return {name, {}, reply.reason()};
    return {
        name,
        {},
        "cannot parse the status: make sure that assentd and assent-exporter are the same version"};
}

}  // namespace

Sample Poller::poll() {
    const lib::Time deadline = lib::Clock::now() + kTimeout;
    Sample sample;
    if (!session_) connect(deadline);
    if (error_.empty()) sample.groups = request_statuses(deadline);
    sample.error = std::exchange(error_, {});
    // Close the session after an error, so that a late reply cannot be mistaken for the reply to
    // the next poll.
    if (!sample.error.empty()) session_.reset();
    sample.time_ms = raw_now_us() / 1000;
    sample.wall_ms = wall_now_ms();
    return sample;
}

void Poller::connect(lib::Time deadline) {
    lib::DaemonSession::Hooks hooks;
    hooks.up = [this](const pb::HelloReply& hello) {
        groups_.assign(hello.groups().begin(), hello.groups().end());
        if (groups_.empty()) error_ = "assentd is running but has no groups yet: " + hello.reason();
    };
    hooks.frame = [this](pb::ServerFrame&& frame, size_t) {
        const uint64_t id = frame.reply().id();
        if (id >= 1 && id <= groups_.size()) replies_[id] = frame.reply();
    };
    hooks.down = [this](bool, pb::Code code, const std::string& reason) {
        error_ = code == pb::NOT_PERMITTED ? kPermissionDeniedMessage : reason;
    };
    session_.emplace(reactor_, socket_, "", "assent-exporter", std::move(hooks));
    session_->start(lib::Clock::now());
    wait_until(deadline, [this] { return session_->up(); });
}

std::vector<GroupSample> Poller::request_statuses(lib::Time deadline) {
    replies_.clear();
    for (size_t i = 0; i < groups_.size(); ++i) {
        pb::ClientFrame frame;
        frame.mutable_request()->set_id(i + 1);
        frame.mutable_request()->set_group(groups_[i]);
        frame.mutable_request()->mutable_status();
        session_->push(frame);
    }
    wait_until(deadline, [this] { return replies_.size() == groups_.size(); });
    std::vector<GroupSample> samples;
    if (!error_.empty()) return samples;
    for (const auto& [id, reply] : replies_)
        samples.push_back(parse_status_reply(groups_[id - 1], reply));
    return samples;
}

void Poller::wait_until(lib::Time deadline, const std::function<bool()>& is_done) {
    for (;;) {
        session_->tick(lib::Clock::now());
        session_->flush();
        if (!error_.empty() || is_done()) return;
        if (lib::Clock::now() >= deadline) break;
        reactor_.run_ready(std::min(deadline, session_->next_tick()));
    }
    error_ = fmt::format(
        "assentd did not respond within {} s: either it is hung or the host is overloaded. Check "
        "its log with 'journalctl -u assentd'",
        kTimeout.count());
}

}  // namespace assent::exporter
