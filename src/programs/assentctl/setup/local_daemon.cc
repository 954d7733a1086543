#include "programs/assentctl/setup/local_daemon.h"

#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <algorithm>
#include <csignal>
#include <cstring>
#include <nlohmann/json.hpp>
#include <thread>

#include "base/fd.h"
#include "programs/assentctl/output/output.h"
#include "programs/assentctl/setup/system.h"
#include "proto/host.pb.h"

namespace assent::ctl::setup {
namespace {

constexpr char kDaemonSocket[] = "/run/assent/assentd.sock";
constexpr std::chrono::seconds kDaemonTimeout(3);

pb::Reply call_daemon(const std::string& group, pb::Request request) {
    pb::Reply reply =
        admin::Session().send_once(group, std::move(request), lib::Clock::now() + kDaemonTimeout);
    if (reply.code() != pb::DONE && reply.reason().empty())
        reply.set_reason(describe_exit_code(to_exit_code(reply.code())));
    return reply;
}

std::string describe_local_problem(const Json& status) {
    const Json& application = status.at("application");
    if (application.at("state") != "healthy")
        return fmt::format("the application is {}: {}", application.value("state", ""),
                           application.value("reason", ""));
    if (status.at("can_write") != true) return "it cannot write: " + status.value("reason", "");
    const bool is_voter = status.at("state") == "follower" || status.at("state") == "master";
    return is_voter ? ""
                    : fmt::format("this node is not a voter yet, and has applied entry {}",
                                  application.value("applied", uint64_t(0)));
}

}  // namespace

GroupState parse_group_state(const std::string& json) try {
    const Json status = parse_reply_json(json);
    GroupState state;
    state.name = status.at("group");
    state.node = status.at("node");
    state.is_bootstrapped = status.at("cluster_id") != "";
    state.can_write = status.at("can_write");
    state.is_restoring = status.value("restoring", false) && !state.can_write;
    state.reason = status.at("reason");
    state.local_problem = describe_local_problem(status);
    state.is_application_absent = status.at("application").at("state") == "absent";
    state.survives_failure = status.at("tolerated_failures") != 0;
    status.at("critical_nodes").get_to(state.needed_nodes);
    status.at("view").at("members").get_to(state.online_nodes);
    for (const Json& step : status.at("voter_changes")) {
        if (step.at("node").is_null())
            state.voter_change = step.value("change", "") + "; " + step.value("waits_for", "");
    }
    for (const Json& voter : status.at("voters")) {
        const uint32_t node = voter.at("node");
        state.voters.insert(node);
        if (voter.at("present") == true && voter.at("application") == "healthy")
            state.healthy_voters.insert(node);
    }
    for (const Json& arbiter : status.at("arbiters")) {
        const std::string address = arbiter.at("address");
        state.arbiters.insert(address);
        if (arbiter.at("reachable") != true) continue;
        state.reachable_arbiters.insert(address);
        if (arbiter.at("up_to_date") == true) state.agreeing_arbiters.insert(address);
    }
    return state;
} catch (const Json::exception& error) {
    fail(
        fmt::format("cannot parse the status from assentd: {}. Install the same version of assent "
                    "on all nodes",
                    error.what()));
}

Result<std::string> query_status_json(const std::string& group) {
    pb::Request request;
    request.mutable_status();
    const pb::Reply reply = call_daemon(group, std::move(request));
    if (reply.code() != pb::DONE) return Error{reply.reason()};
    return reply.json();
}

GroupState query_group_state(const std::string& group) {
    const Result<std::string> json = query_status_json(group);
    if (json) return parse_group_state(*json);
    GroupState state;
    state.name = group;
    state.reason = state.local_problem = state.voter_change = json.error();
    return state;
}

std::vector<std::string> list_open_groups() {
    try {
        return admin::Session().list_groups(lib::Clock::now() + kDaemonTimeout);
    } catch (const Failure&) {
        return {};
    }
}

Result<std::string> query_arbiter_key() {
    pb::Request request;
    request.mutable_arbiter_key();
    const pb::Reply reply = call_daemon("", std::move(request));
    if (reply.code() != pb::DONE) return Error{reply.reason()};
    return reply.result();
}

void wait_until_settled() {
    const auto is_settled = [] {
        pb::Request request;
        request.mutable_members();
        pb::Hosts reports;
        if (!reports.ParseFromString(call_daemon("", std::move(request)).result())) return true;
        const auto has_local_files = [&reports](const pb::Host& host) {
            return std::ranges::equal(host.config_digests(), reports.hosts(0).config_digests());
        };
        const auto reaches_arbiters = [](const std::string& group) {
            const GroupState state = query_group_state(group);
            return state.reachable_arbiters == state.arbiters;
        };
        return std::ranges::all_of(reports.hosts(), has_local_files) &&
               std::ranges::all_of(list_open_groups(), reaches_arbiters);
    };
    const auto deadline = lib::Clock::now() + kDaemonTimeout;
    while (!is_settled() && lib::Clock::now() < deadline)
        std::this_thread::sleep_for(std::chrono::milliseconds(100));
}

std::string try_bootstrap(const std::string& group, bool without_absent_nodes) {
    if (query_group_state(group).is_bootstrapped) return "";
    pb::Request request;
    request.mutable_bootstrap()->set_force(without_absent_nodes);
    const pb::Reply reply = call_daemon(group, std::move(request));
    return reply.code() == pb::DONE ? "the first entry has not arrived" : reply.reason();
}

// The socket identifies the process, so the agent needs no access to systemd. assentd creates the
// socket only after SIGHUP has stopped being fatal, and reads the settings after that.
void reload_daemon() {
    const Fd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    std::memcpy(address.sun_path, kDaemonSocket, sizeof kDaemonSocket);
    ucred peer{};
    socklen_t size = sizeof peer;
    const bool has_signalled =
        ::connect(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 &&
        ::getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && peer.pid > 1 &&
        ::kill(peer.pid, SIGHUP) == 0;
    if (!has_signalled && errno != ENOENT && errno != ECONNREFUSED)
        fail(fmt::format("cannot make assentd reload its settings: {}", std::strerror(errno)));
}

}  // namespace assent::ctl::setup
