// Implements the commands that show the state of a group or a node, and `master move`.
#include <fmt/format.h>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/output/status_text.h"
#include "admin/assentctl/table.h"

namespace assent::ctl {
namespace {

// The JSON output is the daemon's own document, so that it has the fields of later versions too.
Json require_document(const pb::Reply& reply) {
    Json document = parse_reply_json(reply.json());
    if (document.is_null()) throw Failure("assentd has sent a document that is nested too deeply");
    return document;
}

struct ShowStatus : Command {
    bool accepts_any_group() const override { return true; }
    const char* advise(ExitCode code) const override {
        if (code == ExitCode::no_majority || code == ExitCode::no_master) return "";
        return code == ExitCode::timed_out ? "assentd may be hung. Run 'systemctl status assentd'"
                                           : nullptr;
    }
    Output run(Context& context) override {
        const pb::Reply reply = context.request_status();
        const status::Status status = require_status(reply);
        return {format_status(status, context.should_use_color()) + describe_other_groups(context),
                require_document(reply), status_to_exit_code(status)};
    }
};

struct ShowMaster : Command {
    Output run(Context& context) override {
        const status::Status status = require_status(context.request_status());
        Output output = {fmt::format("node {}, epoch {}\n", status.master, status.epoch)};
        if (!status.master) output = make_error(ExitCode::no_master, status.reason, status.cause);
        output.json = {{"group", status.group},
                       {"master", number_or_null(status.master)},
                       {"epoch", status.epoch},
                       {"node", status.node},
                       {"reason", status.reason}};
        return output;
    }
};

struct MoveMaster : Command {
    uint32_t node = 0;

    void declare(Arguments& arguments) override {
        arguments.add_number("[NODE]", node,
                             "the ID of the new master (default: the most suitable node)");
    }
    Output run(Context& context) override {
        pb::Request request;
        request.mutable_move_master()->set_node(node);
        require_done(context.send(std::move(request)));
        const std::string target = node ? fmt::format(" to node {}", node) : "";
        return {fmt::format("done: mastership handed over{}\n", target), {{"outcome", "done"}}};
    }
};

struct ListNodes : Command {
    Output run(Context& context) override {
        pb::Request request;
        request.mutable_members();
        const pb::Reply reply = context.send(std::move(request));
        return {format_members(require_status(reply)), require_document(reply)};
    }
};

struct ListSessions : Command {
    Output run(Context& context) override {
        pb::Request request;
        request.mutable_sessions();
        const pb::Reply reply = context.session.call("", request, context.session.deadline());
        require_done(reply);
        const auto sessions = status::parse_sessions(reply.json());
        if (!sessions) throw Failure("cannot parse the list of sessions from assentd");
        return {format_sessions(*sessions), require_document(reply)};
    }
};

struct ShowLedger : Command {
    Output run(Context& context) override {
        const pb::Reply reply = context.request_status();
        Output output{format_ledger_status(require_status(reply))};
        Json all = require_document(reply);
        for (const char* field : {"group", "node", "index", "ledger"})
            output.json[field] = all[field];
        return output;
    }
};

// Prints the secret key on a line of its own, so that it can be piped into assent-arbiterctl.
struct ShowArbiterKey : Command {
    bool accepts_any_group() const override { return true; }
    Output run(Context& context) override {
        pb::Request request;
        request.mutable_arbiter_key();
        const pb::Reply reply = context.send(std::move(request));
        require_done(reply);
        return {reply.result() + "\n", {{"key", reply.result()}}};
    }
};

}  // namespace

std::string describe_other_groups(Context& context) {
    if (context.is_json()) return "";
    const admin::Session& session = context.session;
    pb::Request request;
    request.mutable_status();
    std::string text;
    for (const std::string& group : context.client().requests.groups()) {
        if (group == session.group) continue;
        const pb::Reply reply = session.send_once(group, request, session.deadline());
        const char* state = reply.code() != pb::DONE                 ? "status unavailable"
                            : reply.write_availability() == pb::DONE ? "can write"
                                                                     : "CANNOT WRITE";
        text += fmt::format("  {}: {}\n", escape_text(group), state);
    }
    return text.empty() ? "" : "\nother groups (select one with -g GROUP):\n" + text;
}

std::unique_ptr<Command> make_status() { return std::make_unique<ShowStatus>(); }
std::unique_ptr<Command> make_master() { return std::make_unique<ShowMaster>(); }
std::unique_ptr<Command> make_master_move() { return std::make_unique<MoveMaster>(); }
std::unique_ptr<Command> make_node_list() { return std::make_unique<ListNodes>(); }
std::unique_ptr<Command> make_debug_sessions() { return std::make_unique<ListSessions>(); }
std::unique_ptr<Command> make_ledger_status() { return std::make_unique<ShowLedger>(); }
std::unique_ptr<Command> make_arbiter_key() { return std::make_unique<ShowArbiterKey>(); }

}  // namespace assent::ctl
