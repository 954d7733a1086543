// Implements `assentctl node drain`, which prepares this node for being stopped.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <map>
#include <thread>

#include "programs/assentctl/output/output.h"
#include "programs/assentctl/output/status_text.h"
#include "programs/assentctl/table.h"

namespace assent::ctl {
namespace {

// Returns a string field of a status, or an empty string if it is missing or has another type.
std::string read_status_text(const Json& object, const char* key) {
    const auto found = object.find(key);
    return found != object.end() && found->is_string() ? found->get<std::string>() : "";
}

// Explains why the other nodes are not enough for the group with this status.
std::string explain_dependence(const Json& status) {
    const Json voters = status.value("voters", Json::array());
    std::vector<std::string> causes;
    for (const Json& voter : voters) {
        const std::string state = read_status_text(voter, "application");
        const Json node = voter.is_object() ? voter.value("node", Json()) : Json();
        if (node == status.value("node", Json())) continue;
        if (state != "healthy")
            causes.push_back(fmt::format("the replica on node {} is {}", node.dump(), state));
        if (read_status_text(voter, "disk") == "nearly full")
            causes.push_back(fmt::format("the disk of node {} is nearly full", node.dump()));
    }
    if (std::string reason = read_status_text(status, "tolerance_reason"); !reason.empty())
        causes.push_back(std::move(reason));
    if (!causes.empty()) return fmt::to_string(fmt::join(causes, " and "));
    if (voters.size() == 1) return "it has no other voter";
    if (!status.value("arbiters", Json::array()).empty()) return "too few other nodes are in sync";
    return "the other nodes have no majority and there is no arbiter";
}

// Returns why this node must keep running for `group`, or an empty string if it may stop.
std::string find_drain_obstacle(const std::string& group, const Json& status) {
    if (status.value("can_write", Json()) != Json(true)) {
        return fmt::format("group {} may need this node, because it cannot write: {}", group,
                           read_status_text(status, "reason"));
    }
    const Json survives = status.value("tolerated_failures", Json());
    if (survives.is_number() && survives > 0) return {};
    const Json needed = status.value("critical_nodes", Json::array());
    if (!needed.empty() && !std::count(needed.begin(), needed.end(), status.value("node", Json())))
        return {};
    return fmt::format("stopping this node would stop group {}, because {}", group,
                       explain_dependence(status));
}

class Drain {
  public:
    // The result of an attempt. The reason is empty if the code is `done`.
    struct Outcome {
        ExitCode code = ExitCode::done;
        std::string reason{};
    };

    Drain(const admin::Session& session, const std::vector<std::string>& groups)
        : session_(session) {
        for (const std::string& group : groups) statuses_[group] = Json();
    }

    // Checks all groups, and then requests the handovers that are still necessary.
    Outcome attempt() {
        if (Outcome outcome = read_statuses(); outcome.code != ExitCode::done) return outcome;
        std::vector<std::string> obstacles;
        for (const auto& [group, status] : statuses_) {
            if (std::string obstacle = find_drain_obstacle(group, status); !obstacle.empty())
                obstacles.push_back(std::move(obstacle));
        }
        if (!obstacles.empty())
            return {ExitCode::no_majority, fmt::to_string(fmt::join(obstacles, "; "))};
        return move_masters();
    }
    // Returns the status of each group at the last attempt, by name.
    const std::map<std::string, Json>& statuses() const { return statuses_; }
    bool has_requested_handover() const { return has_requested_handover_; }

  private:
    Outcome read_statuses() {
        for (auto& [group, status] : statuses_) {
            pb::Request request;
            request.mutable_status();
            const pb::Reply reply = session_.call(group, request, session_.deadline());
            if (reply.code() != pb::DONE) return {to_exit_code(reply.code()), reply.reason()};
            status = parse_reply_json(reply.json());
            if (!status.is_object()) return {ExitCode::error, "assentd sent an invalid status"};
        }
        return {};
    }

    Outcome move_masters() {
        Outcome outcome;
        for (const auto& [group, status] : statuses_) {
            if (read_status_text(status, "state") != "master") continue;
            pb::Request request;
            request.mutable_move_master();
            const pb::Reply reply = session_.call(group, request, session_.deadline());
            if (reply.code() == pb::NOT_PERMITTED) return {ExitCode::not_permitted, reply.reason()};
            has_requested_handover_ = true;
            // Only the next status shows whether the successor has been elected.
            outcome = {ExitCode::busy,
                       fmt::format("the master of group {} has not moved yet", group)};
            if (reply.code() != pb::DONE)
                return {ExitCode::busy, outcome.reason + ": " + reply.reason()};
        }
        return outcome;
    }

    const admin::Session& session_;
    std::map<std::string, Json> statuses_;
    bool has_requested_handover_ = false;
};

Output format_drained_groups(const Drain& drain) {
    Json json{{"outcome", "done"}};
    std::string text;
    for (const auto& [group, status] : drain.statuses()) {
        const Json master = status.value("master", Json());
        json["masters"][group] = master;
        text += fmt::format("group {}: the master is node {}\n", escape_text(group), master.dump());
    }
    text += "done: no group needs this node, so you can stop it now. Keep the others running\n";
    return {text, json};
}

struct NodeDrain : Command {
    const char* advise(ExitCode code) const override {
        return code == ExitCode::no_majority ? "Fix the cause, or wait longer with -t SECONDS"
                                             : nullptr;
    }
    Output run(Context& context) override;
};

Output NodeDrain::run(Context& context) {
    const TimePoint deadline = context.session.deadline();
    using namespace std::chrono_literals;
    const TimePoint quiet_until = Clock::now() + 2s;
    std::string shown_reason;
    Drain drain(context.session, context.session.list_groups(deadline));
    for (;;) {
        const auto [code, reason] = drain.attempt();
        if (code == ExitCode::done) return format_drained_groups(drain);
        if (code != ExitCode::busy && code != ExitCode::no_majority)
            return make_error(code, reason);
        // Leave time for the requests, so that the error names the obstacle instead of a timeout.
        if (Clock::now() + 500ms >= deadline) {
            const char* effect = drain.has_requested_handover() ? "Some masters may have moved"
                                                                : "Nothing was changed";
            return make_error(code,
                              fmt::format("cannot drain this node, so keep it running: {}. {}",
                                          reason, effect));
        }
        if (Clock::now() >= quiet_until && std::exchange(shown_reason, reason) != reason)
            std::fputs(fmt::format("assentctl: waiting: {}\n", escape_text(reason)).c_str(),
                       stderr);
        std::this_thread::sleep_for(100ms);
    }
}

}  // namespace

std::unique_ptr<Command> make_node_drain() { return std::make_unique<NodeDrain>(); }

}  // namespace assent::ctl
