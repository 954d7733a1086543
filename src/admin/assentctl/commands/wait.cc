// Implements `assentctl wait`, which polls assentd until a condition holds.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <fnmatch.h>

#include <algorithm>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"
#include "common/codec/kv_requests.h"
#include "common/settings/config.h"

namespace assent::ctl {
namespace {

// Each of these functions returns why its condition does not hold for a group that can write, or an
// empty string. The second parameter is the condition's argument.

std::string check_redundant(const status::Status& status, const std::string&) {
    if (status.tolerated_failures > 0) return "";
    if (!status.tolerance_reason.empty()) return status.tolerance_reason;
    return fmt::format("writes would stop without {}",
                       status.names.describe(status.critical_nodes, " or "));
}

std::string check_voter(const status::Status& status, const std::string&) {
    if (status.state != status::NodeState::master && status.state != status::NodeState::follower)
        return "this node is not a voter yet";
    if (status.application.state == status::Health::healthy) return "";
    return fmt::format("this node's application is {}", to_string(status.application.state));
}

std::string check_healthy(const status::Status& status, const std::string&) {
    for (const status::ListedParticipant& participant : status::list_participants(status)) {
        if (participant.health != status::Health::healthy)
            return fmt::format("the state of {} is '{}'", status.names.describe(participant.node),
                               to_string(participant.health));
    }
    for (const auto& [node, change, waits_for] : status.voter_changes)
        return fmt::format("the voters are changing ({}): {}", change, waits_for);
    return "";
}

// A node loses its name when it leaves the nodelist, which can be before it leaves the group.
std::string check_gone(const status::Status& status, const std::string& name) {
    uint32_t node = 0;
    if (!Arguments::parse_number(name, node)) node = status.names.find(name);
    for (const status::Participant& participant : status::list_participants(status)) {
        if (node ? participant.node == node : participant.name.empty() || participant.name == name)
            return fmt::format("{} is still in the group", status.names.describe(participant.node));
    }
    return "";
}

std::string check_version(const status::Status& status, const std::string& version) {
    const std::optional<uint32_t> active = status.application.active_version;
    if (!active) return "the application reports no version";
    if (*active >= std::stoul(version)) return "";
    for (const status::Application::Fault& fault : status.application.faults)
        if (fault.kind == status::FaultKind::switch_failed) return fault.message;
    return fmt::format("the version is {}{}", *active,
                       status.application.is_upgrade_held == true
                           ? " until you run 'machine upgrade'"
                           : "");
}

struct WaitCondition {
    const char* name;
    // The placeholders of the arguments.
    std::vector<const char*> operands{};
    std::string (*check)(const status::Status&, const std::string&) = nullptr;
    // If set, the condition concerns the default group instead of all groups.
    bool has_one_group = false;
};

const WaitCondition kWaitConditions[] = {{"quorate"},
                                         {"writable"},
                                         {"redundant", {}, check_redundant},
                                         {"voter", {}, check_voter},
                                         {"healthy", {}, check_healthy},
                                         {"gone", {"NODE"}, check_gone},
                                         {"version", {"N"}, check_version, true},
                                         {"value", {"KEY", "PATTERN"}, nullptr, true}};

struct Wait : Command {
    std::string name, first, second;
    bool has_first = false, has_second = false;

    void declare(Arguments& arguments) override {
        std::vector<std::string> names;
        for (const WaitCondition& condition : kWaitConditions) names.emplace_back(condition.name);
        arguments.add_choice("CONDITION", name,
                             "quorate, writable, redundant (survives the loss of any node), voter "
                             "(this node is a healthy voter), healthy (all nodes are), gone NODE, "
                             "version N, or value KEY PATTERN. The default time limit is 600 s",
                             names);
        arguments.add_text("[ARGUMENT]", first, "a node, a state machine's version, or a key")
            .record(has_first);
        arguments.add_text("[PATTERN]", second, "a shell pattern that the key's value must match")
            .record(has_second);
    }
    const char* advise(ExitCode code) const override {
        if (code != ExitCode::timed_out) return nullptr;
        return "Remove the cause and repeat the command, or allow more time with -t SECONDS";
    }

    Output run(Context& context) override {
        using namespace std::chrono_literals;
        const WaitCondition& condition =
            *std::ranges::find(kWaitConditions, name, &WaitCondition::name);
        if (uint32_t version = 0; size_t(has_first + has_second) != condition.operands.size() ||
                                  (name == "gone" && !Arguments::can_name_node(first)) ||
                                  (name == "version" && !Arguments::parse_number(first, version))) {
            return make_error(ExitCode::usage, fmt::format("expected 'wait {}{}{}'", name,
                                                           condition.operands.empty() ? "" : " ",
                                                           fmt::join(condition.operands, " ")));
        }
        const admin::Seconds timeout = context.session.timeout_or(600s);
        const TimePoint deadline = admin::deadline_after(timeout);
        // Just after startup, assentd briefly denies access to the users whose permissions it has
        // not loaded yet.
        TimePoint next_notice = Clock::now() + 2s, denial_end;
        for (std::string obstacle;;) {
            const TimePoint attempt_end = std::min(deadline, Clock::now() + 2s);
            try {
                obstacle = find_obstacle(condition, context.session, attempt_end);
                if (obstacle.empty()) break;
            } catch (const Failure& failure) {
                const int code = failure.exit_code();
                if (code == pb::USAGE || code == pb::BAD_REQUEST ||
                    (code == pb::NOT_PERMITTED && Clock::now() >= denial_end))
                    throw;
                if (code != pb::NOT_PERMITTED) denial_end = Clock::now() + 3s;
                // A request that the deadline has cut short does not replace the real obstacle.
                if (obstacle.empty() || Clock::now() < deadline) obstacle = failure.what();
            }
            if (!admin::pause_before_retry(deadline))
                return make_error(ExitCode::timed_out,
                                  fmt::format("the condition '{}' does not hold after {:g} s: {}",
                                              name, timeout.count(), obstacle));
            if (Clock::now() < next_notice) continue;
            next_notice = Clock::now() + 5s;
            fmt::print(stderr, "assentctl: waiting: {}\n", escape_text(obstacle));
        }
        return {fmt::format("done: the condition '{}' holds\n", name), {{"outcome", "done"}}};
    }

  private:
    std::string find_obstacle(const WaitCondition& condition, const admin::Session& session,
                              TimePoint until) const {
        std::vector<std::string> groups =
            condition.has_one_group ? std::vector{session.group} : session.select_groups(until);
        // A node that restarts refuses remote clients unless the settings have a quorum.
        const bool adds_settings =
            condition.check && !condition.has_one_group && !session.has_group;
        if (adds_settings) groups.emplace_back(kSettingsGroup);
        for (const std::string& group : groups) {
            pb::Request request;
            if (name == "value")
                request.mutable_read()->set_query(kv::encode_get(first));
            else
                request.mutable_status();
            const pb::Reply reply = session.call(group, request, until);
            if (adds_settings && group == kSettingsGroup && reply.code() == pb::NOT_PERMITTED)
                break;
            require_done(reply);
            const std::string obstacle = request.has_read()
                                             ? check_value(reply)
                                             : check_status(condition, require_status(reply));
            if (!obstacle.empty()) return fmt::format("{}: {}", describe_group(group), obstacle);
        }
        return "";
    }

    std::string check_status(const WaitCondition& condition, const status::Status& status) const {
        if (name == "quorate") return status.is_quorate ? "" : "corosync is not quorate";
        // A node that cannot write may have an outdated view of the other nodes.
        if (!status.can_write) return "this node cannot write: " + status.reason;
        return condition.check ? condition.check(status, first) : "";
    }

    std::string check_value(const pb::Reply& reply) const {
        const auto decoded = kv::decode_get(reply.result());
        if (!decoded) throw Failure(decoded.error(), int(ExitCode::bad_data));
        if (!decoded->value) return "the key does not exist";
        if (::fnmatch(second.c_str(), decoded->value->c_str(), 0) == 0) return "";
        return fmt::format("the value is \"{}\"", decoded->value->substr(0, 100));
    }
};

}  // namespace

std::unique_ptr<Command> make_wait() { return std::make_unique<Wait>(); }

}  // namespace assent::ctl
