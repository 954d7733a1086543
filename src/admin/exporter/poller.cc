// Implements the status requests that the exporter sends to assentd.
#include "admin/exporter/poller.h"

#include <fmt/format.h>

#include "common/base/clock.h"
#include "common/settings/agent_report.h"
#include "common/settings/config.h"

namespace assent::exporter {
namespace {

// Replaces the usual permission error, which suggests joining the 'assent' Unix group. Doing that
// would give the exporter every permission.
constexpr const char* kPermissionDeniedMessage =
    "the exporter lacks the permission 'status'. Run it as the user assent-exporter, or see "
    "PERMISSIONS in assent-exporter(8)";

}  // namespace

Sample Poller::poll() {
    const lib::Time deadline = lib::Clock::now() + kTimeout;
    if (!session_) connect(deadline);
    if (!error_) request_reports(deadline);
    Sample sample{.groups = {}, .time_ms = raw_now_us() / 1000};
    diagnosis::Facts facts;
    facts.now_ms = uint64_t(wall_now_ms());
    facts.add_hosts(error_.value_or(replies_[1]));
    for (size_t i = 0; !facts.daemon_error && i < groups_.size(); ++i) {
        const std::string& name = groups_[i];
        facts.add_status(name, replies_[i + 2]);
        if (name == kSettingsGroup) continue;
        if (facts.group_errors.contains(name))
            sample.groups.push_back({name, {}, facts.group_errors[name].reason()});
        else
            sample.groups.push_back({name, facts.groups.back()});
    }
    if (facts.daemon_error) {
        sample.error = facts.daemon_error->reason();
        facts.check = settings::read_agent_report<pb::HostCheck>(settings::kCheckPath);
    }
    // A new session cannot receive a late reply, and learns of added and removed groups.
    if (facts.daemon_error || !facts.group_errors.empty() ||
        size_t(facts.reports.hosts(0).groups_size()) != groups_.size())
        session_.reset();
    error_.reset();
    sample.overview = make_overview(facts);
    return sample;
}

void Poller::fail(pb::Code code, const std::string& reason) {
    error_.emplace().set_code(code == pb::DONE ? pb::NOT_REACHABLE : code);
    error_->set_reason(code == pb::NOT_PERMITTED ? kPermissionDeniedMessage : reason);
}

void Poller::connect(lib::Time deadline) {
    lib::DaemonSession::Hooks hooks;
    hooks.up = [this](const pb::HelloReply& hello) {
        groups_.assign(hello.groups().begin(), hello.groups().end());
        if (groups_.empty()) fail(pb::BUSY, hello.reason());
        groups_.emplace_back(kSettingsGroup);
    };
    hooks.frame = [this](pb::ServerFrame&& frame, size_t) {
        const uint64_t id = frame.reply().id();
        if (id >= 1 && id <= groups_.size() + 1) replies_[id] = frame.reply();
    };
    hooks.down = [this](bool, pb::Code code, const std::string& reason) { fail(code, reason); };
    session_.emplace(reactor_, socket_, "", "assent-exporter", std::move(hooks));
    session_->start(lib::Clock::now());
    wait_until(deadline, [this] { return session_->up(); });
}

void Poller::request_reports(lib::Time deadline) {
    replies_.clear();
    pb::ClientFrame frame;
    pb::Request& request = *frame.mutable_request();
    request.set_id(1);
    request.mutable_participants();
    session_->push(frame);
    request.mutable_status();
    for (const std::string& group : groups_) {
        request.set_id(request.id() + 1);
        request.set_group(group);
        session_->push(frame);
    }
    wait_until(deadline, [this] { return replies_.size() > groups_.size(); });
}

void Poller::wait_until(lib::Time deadline, const std::function<bool()>& is_done) {
    for (;;) {
        session_->tick(lib::Clock::now());
        session_->flush();
        if (error_ || is_done()) return;
        if (lib::Clock::now() >= deadline) break;
        reactor_.run_ready(std::min(deadline, session_->next_tick()));
    }
    fail(pb::TIMED_OUT, fmt::format("assentd did not respond within {} s", kTimeout.count()));
}

}  // namespace assent::exporter
