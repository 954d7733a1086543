// Implements the subcommands of `repair` that consist of requests to assentd.
#include <fmt/format.h>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"
#include "admin/plans/facts.h"

namespace assent::ctl {
namespace {

// Throws Refused for `check` if assentd demands --force, and Failure for any other error.
void require_unforced(const pb::Reply& reply, const admin::Check& check,
                      const std::string& failed_action = "") {
    if (reply.code() != pb::NEEDS_FORCE) return require_done(reply, failed_action);
    throw admin::Refused(
        {{check, (failed_action.empty() ? "" : failed_action + ": ") + reply.reason()}});
}

struct Bootstrap : Command {
    static constexpr admin::Check kAbsentNodes{"absent-nodes"};
    admin::Consent consent;
    bool has_changed = false;

    void declare(Arguments& arguments) override {
        arguments.add_force(consent, {kAbsentNodes}).help +=
            ", and bootstrap with the nodes that are online; run this on only one node";
    }
    Output run(Context& context) override {
        Output output{"", {{"outcome", "done"}}};
        const admin::Session& session = context.session;
        // The settings come first, because they determine the other groups.
        if (admin::read_local_settings(session).settings().version() <= 1) {
            require_unforced(bootstrap(session, kSettingsGroup), kAbsentNodes,
                             "cannot bootstrap the cluster");
            admin::wait_for_settings(session, admin::read_settings(session).version());
        }
        for (const std::string& group : session.select_groups(session.deadline())) {
            const pb::Reply reply = bootstrap(session, group);
            require_unforced(reply, kAbsentNodes, "cannot bootstrap " + describe_group(group));
            output.text += fmt::format("done: group {}: {}\n", group, reply.reason());
            output.json["groups"][group] = reply.reason();
        }
        output.json["changed"] = has_changed;
        return output;
    }

    // The request is repeated, because the nodes may have only just started, and because another
    // node may be the one that performs the bootstrap.
    pb::Reply bootstrap(const admin::Session& session, const std::string& group) {
        pb::Request request;
        request.mutable_bootstrap()->set_force(consent.overrides(kAbsentNodes));
        pb::Reply reply = session.send_once(group, request, session.deadline());
        const std::set temporary{pb::NEEDS_FORCE, pb::OTHER_ERROR, pb::BUSY, pb::NO_MAJORITY};
        while (temporary.contains(reply.code()) && admin::pause_before_retry(session.deadline())) {
            has_changed = true;
            reply = session.send_once(group, request, session.deadline());
            if (reply.code() == pb::DONE && !reply.index())
                reply.set_reason("the group now exists");
        }
        has_changed |= reply.index() != 0;
        return reply;
    }
};

struct NewHistory : Command {
    admin::Consent consent;
    uint64_t min_fencing_number = 0;

    void declare(Arguments& arguments) override {
        arguments.add_consent(consent);
        add_min_fencing_option(arguments, min_fencing_number);
    }
    Output run(Context& context) override {
        require_done(context.request_status());
        pb::Request request;
        request.mutable_new_history()->set_min_fencing_number(min_fencing_number);
        admin::Outcome outcome;
        outcome.plan.steps.emplace_back("Starting a new history");
        outcome.plan.consequences.emplace_back(
            "A new history keeps all data, but permanently raises the fencing numbers, restarts "
            "the master task of a state machine, and makes the clients of assent-etcd read their "
            "keys again.");
        if (min_fencing_number)
            outcome.plan.consequences.push_back(
                fmt::format("All later fencing numbers will exceed {}.", min_fencing_number));
        if ((outcome.is_executed = admin::approve_plan(outcome.plan, consent))) {
            // The time that the operator takes to answer does not count.
            context.session.start_time = Clock::now();
            const pb::Reply reply = context.send(request);
            require_done(reply);
            outcome.summary = "done: " + reply.reason();
        }
        return format_outcome(outcome);
    }
};

// Only the node that receives the request writes its copy of the settings back.
void warn_about_newer_copies(Context& context, admin::Plan& plan) {
    const admin::Session& session = context.session;
    const uint64_t own = read_local_settings(session).settings().version();
    for (const auto& [node, host] : read_host_states(session)) {
        if (host.settings_version() > own)
            plan.consequences.push_back(
                fmt::format("The settings and keys on {} are newer, and are "
                            "kept only if you run the command there.",
                            context.names().describe(node)));
    }
}

struct AcceptLoss : Command {
    admin::Consent consent;

    void declare(Arguments& arguments) override { arguments.add_consent(consent); }
    Output run(Context& context) override {
        admin::Session& session = context.session;
        pb::Request request;
        request.mutable_accept_loss();
        const pb::Reply loss = context.send(request);
        if (loss.code() != pb::DONE && loss.code() != pb::NEEDS_FORCE) return make_error(loss);
        std::map<std::string, pb::Reply> losses{{session.group, loss}};
        // A rollback of whole disks also affects the settings.
        if (!session.has_group)
            losses[kSettingsGroup] = session.send_once(kSettingsGroup, request, session.deadline());
        admin::TypedPlan<std::string> plan;
        for (const auto& [group, reply] : losses) {
            if (reply.code() != pb::NEEDS_FORCE) continue;
            plan.consequences.push_back(
                fmt::format("In {}: {}", describe_group(group), reply.reason()));
            plan.add(group, "Accepting the loss in " + describe_group(group));
            if (group == kSettingsGroup) warn_about_newer_copies(context, plan);
        }
        const pb::Reply& other = losses.contains(kSettingsGroup) ? losses[kSettingsGroup] : loss;
        const bool is_unknown = other.code() != pb::DONE && other.code() != pb::NEEDS_FORCE;
        if (is_unknown && plan.steps.empty()) require_done(other, "cannot examine the settings");
        request.mutable_accept_loss()->set_is_confirmed(true);
        std::string reason = loss.reason();
        admin::Outcome outcome = plan.run(consent, [&](const std::string& group) {
            // The time that the operator takes to answer does not count.
            session.start_time = Clock::now();
            const uint64_t version =
                group == kSettingsGroup ? read_local_settings(session).settings().version() : 0;
            const pb::Reply reply = session.send_once(group, request, session.deadline());
            require_done(reply);
            reason = reply.reason();
            if (version) wait_for_write_back(session, version);
        });
        if (outcome.is_executed) outcome.summary = "done: " + reason;
        if (is_unknown)
            outcome.summary += "\nRepeat the command for the settings: " + other.reason();
        return format_outcome(outcome);
    }
};

struct Skip : Command {
    static constexpr admin::Check kNotStopped{"not-stopped-there"};
    uint64_t index = 0;
    // The step 0 selects the whole write.
    uint32_t step = 0;
    admin::Consent consent;

    void declare(Arguments& arguments) override {
        const auto store = [this](const std::string& text) {
            const size_t dot = text.find('.');
            if (!Arguments::parse_number(text.substr(0, dot), index) || !index ||
                (dot != text.npos &&
                 !(Arguments::parse_number(text.substr(dot + 1), step) && step)))
                Arguments::reject_value(text, "INDEX or INDEX.STEP, such as 812.1");
        };
        arguments.add("POSITION", "INDEX or INDEX.STEP, as 'assentctl status' names it", store);
        arguments.add_force(consent, {kNotStopped}).help +=
            ", and discard the state of every replica that has applied the write";
    }
    Output run(Context& context) override {
        pb::Request request;
        request.mutable_skip()->set_index(index);
        request.mutable_skip()->set_step(step);
        request.mutable_skip()->set_force(consent.overrides(kNotStopped));
        const pb::Reply reply = context.send(std::move(request));
        require_unforced(reply, kNotStopped);
        return format_outcome({{{}, {"Skipping the write"}, {}}, true, "done: " + reply.reason()});
    }
};

}  // namespace

std::unique_ptr<Command> make_repair_bootstrap() { return std::make_unique<Bootstrap>(); }
std::unique_ptr<Command> make_repair_new_history() { return std::make_unique<NewHistory>(); }
std::unique_ptr<Command> make_repair_accept_loss() { return std::make_unique<AcceptLoss>(); }
std::unique_ptr<Command> make_repair_skip() { return std::make_unique<Skip>(); }

}  // namespace assent::ctl
