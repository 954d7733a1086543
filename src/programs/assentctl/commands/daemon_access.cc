#include "programs/assentctl/commands/daemon_access.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <optional>
#include <thread>

#include "base/failure.h"
#include "libassent/addresses.h"

namespace assent::ctl {

namespace {

constexpr std::chrono::milliseconds kDaemonRetryDelay(100);

// Pauses and returns true, unless too little time remains for another request.
bool pause_before_retry(TimePoint deadline) {
    if (Clock::now() + 3 * kDaemonRetryDelay >= deadline) return false;
    std::this_thread::sleep_for(kDaemonRetryDelay);
    return true;
}

// The request is repeated, because the nodes may have only just started, and because another node
// may be the one that performs the bootstrap.
pb::Reply bootstrap_group(const CommandLine& options, const std::string& group,
                          TimePoint deadline) {
    pb::Request request;
    request.mutable_bootstrap()->set_force(options.force);
    pb::Reply reply = send_once(options, group, request, deadline);
    const auto is_temporary = [&reply] {
        return reply.code() == pb::NEEDS_FORCE || reply.code() == pb::OTHER_ERROR ||
               reply.code() == pb::BUSY || reply.code() == pb::NO_MAJORITY;
    };
    while (is_temporary() && pause_before_retry(deadline)) {
        reply = send_once(options, group, request, deadline);
        if (reply.code() == pb::DONE && !reply.index()) reply.set_reason("the group now exists");
    }
    return reply;
}

}  // namespace

lib::ClientOptions make_client_options(const CommandLine& options, const std::string& group) {
    return {options.socket,
            group,
            "assentctl",
            {.fail_if_no_majority = true},
            assent::key_file(options.key_file)};
}

pb::Reply send_once(const CommandLine& options, const std::string& group, pb::Request request,
                    TimePoint deadline) {
    lib::Reactor reactor;
    lib::Client client(reactor, make_client_options(options, ""));
    client.session.start(Clock::now(), deadline);
    request.set_group(group);
    std::optional<pb::Reply> reply;
    client.requests.submit(
        std::move(request), deadline,
        [&reply](pb::Reply&& received) { reply = std::move(received); },
        lib::ClientRequests::AllowRetry::no);
    client.run(lib::kNever, [&reply] { return reply.has_value(); });
    return std::move(*reply);
}

void require_done(const pb::Reply& reply, const std::string& failed_action) {
    if (reply.code() != pb::DONE)
        throw Failure(fmt::format("{}: {}", failed_action, reply.reason()), reply.code());
}

std::vector<std::string> list_groups(const CommandLine& options, TimePoint deadline) {
    pb::Request request;
    request.mutable_members();
    for (;;) {
        lib::Reactor reactor;
        lib::Client client(reactor, make_client_options(options, ""));
        const pb::Reply reply = client.call(request, deadline);
        if (!client.requests.groups().empty()) return client.requests.groups();
        const bool is_starting = reply.code() == pb::NO_MAJORITY || reply.code() == pb::DONE;
        if (!is_starting || !pause_before_retry(deadline))
            throw Failure(reply.reason(), reply.code() == pb::DONE ? pb::BUSY : reply.code());
    }
}

std::vector<std::string> select_groups(const CommandLine& options, TimePoint deadline) {
    return options.has_group ? std::vector{options.group} : list_groups(options, deadline);
}

std::string describe_other_groups(const CommandLine& options,
                                  const std::vector<std::string>& groups, TimePoint deadline) {
    pb::Request request;
    request.mutable_status();
    std::string text;
    for (const std::string& group : groups) {
        if (group == options.group) continue;
        const pb::Reply reply = send_once(options, group, request, deadline);
        const char* state = reply.code() != pb::DONE                 ? "status unavailable"
                            : reply.write_availability() == pb::DONE ? "can write"
                                                                     : "CANNOT WRITE";
        text += fmt::format("  {}: {}\n", escape_text(group), state);
    }
    return text.empty() ? "" : "\nother groups (select one with -g GROUP):\n" + text;
}

CommandOutput run_bootstrap(const CommandLine& options, TimePoint deadline) {
    CommandOutput output;
    Json results;
    for (const std::string& group : select_groups(options, deadline)) {
        const pb::Reply reply = bootstrap_group(options, group, deadline);
        require_done(reply, "cannot bootstrap group " + group);
        output.out += fmt::format("done: group {}: {}\n", group, reply.reason());
        results[group] = reply.reason();
    }
    if (options.format == OutputFormat::json)
        output.out = dump_json({{"schema", 1}, {"outcome", "done"}, {"groups", results}}) + "\n";
    return output;
}

}  // namespace assent::ctl
