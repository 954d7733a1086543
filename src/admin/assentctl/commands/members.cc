// Implements `send`, `subscribe`, `member list` and `member forget`.
#include <fmt/format.h>

#include <span>

#include "admin/assentctl/commands/acks.h"
#include "admin/assentctl/table.h"
#include "admin/diagnosis/number_format.h"
#include "admin/plans/backlog.h"
#include "common/codec/member_table.h"
#include "common/text/table.h"

namespace assent::ctl {
namespace {

struct Send : WriteCommand {
    std::string message;

    void declare(Arguments& arguments) override {
        arguments.add_text("MESSAGE", message, "the message, or \"-\" for standard input");
        acks.declare(arguments, "majority");
    }
    Output write(Context& context) override {
        const std::string data = context.resolve_value(message);
        Output output =
            format_write_reply(acks.send_write(context, data, pb::Request::MESSAGE), context);
        if (output.error) return output;
        output.text.replace(0, output.text.find(':'), "confirmed");
        std::vector<TableRow> rows{{"NODE", "PID", "NAME", "STATE", "RESULT"}};
        for (const Json& receipt : acks.format_receipts()) {
            const Json result = receipt.value("result", Json("(binary)"));
            rows.push_back({context.names().name(receipt["node"]),
                            receipt["pid"].is_null() ? "" : receipt["pid"].dump(),
                            escape_text(receipt["name"].get<std::string>()),
                            receipt["acknowledged"] ? "acknowledged" : "missing",
                            result.is_null() ? "" : escape_text(result.get<std::string>())});
        }
        if (rows.size() > 1) output.text += format_table(rows);
        return output;
    }
};

pb::GroupMember make_subscriber(const std::string& name, bool keeps_position) {
    pb::GroupMember member;
    member.set_name(name);
    member.set_timeout_ms(5'000);
    member.set_is_subscriber(true);
    member.set_keeps_position(keeps_position && !name.empty());
    return member;
}

pb::GroupMember make_listener(const std::string& name) {
    pb::GroupMember listener;
    listener.set_timeout_ms(5'000);
    listener.set_is_listener(true);
    listener.set_position_name(name);
    return listener;
}

Output make_member_error(const assent_member_event_t& event) {
    Output output = make_error(to_exit_code(event.exit_code), event.reason, event.cause);
    output.error->has_heading = false;
    return output;
}

bool has_position_in_order(const assent_member_event_t& event) {
    return event.kind == ASSENT_EVENT_MESSAGE || event.kind == ASSENT_EVENT_CHANGE ||
           event.kind == ASSENT_EVENT_GAP;
}

// Returns one line. The text has the columns index, event, node, process and detail.
std::string format_event_line(const assent_member_event_t& event, const char* name,
                              const assent_process_t& process, const char* key,
                              std::string_view detail, Context& context) {
    if (!context.is_json())
        return fmt::format("{}\t{}{}\t{}\t{}\t{}\n", event.index, name,
                           event.may_be_repeated ? "?" : "", context.names().name(process.node),
                           process.pid, escape_text(detail));
    Json json{{"schema", 1},
              {"index", event.index},
              {"fencing_number", number_or_null(event.fencing_number)},
              {"event", name},
              {"may_be_repeated", event.may_be_repeated != 0},
              {"node", number_or_null(process.node)},
              {"pid", number_or_null(process.pid)}};
    add_bytes(json, key, detail);
    return dump_json(json) + "\n";
}

std::string format_member_event(const assent_member_event_t& event, Context& context) {
    if (event.kind == ASSENT_EVENT_MESSAGE)
        return format_event_line(event, "message", event.process, "data",
                                 {static_cast<const char*>(event.data), event.length}, context);
    if (event.kind == ASSENT_EVENT_GAP)
        return format_event_line(event, "gap", {}, "reason",
                                 fmt::format("the ledger lacks the entries from index {}",
                                             event.gap_from),
                                 context);
    std::string text;
    const assent_membership_t& change = event.membership;
    for (const auto& processes : {std::span(change.left, change.left_count),
                                  std::span(change.joined, change.joined_count)}) {
        for (const assent_process_t& process : processes)
            text +=
                format_event_line(event, wire::name_reason(pb::GroupMember::Reason(process.reason)),
                                  process, "name", process.name, context);
    }
    return text;
}

// An event is acknowledged once it has been printed. For a listener, that only requests more.
struct Subscribe : Command {
    std::string name;
    bool acknowledges = false;
    bool starts_now = false;
    uint64_t limit = 0;

    void declare(Arguments& arguments) override {
        arguments.add_text("[NAME]", name, "start with the backlog of this node's subscriber NAME");
        arguments.add_flag("--acknowledge", acknowledges, "join, and consume the printed messages");
        arguments.add_flag("--now", starts_now, "discard NAME's position, and keep none")
            .needs("NAME")
            .needs("--acknowledge");
        arguments.add_number("--limit N", limit, "exit after N messages");
    }

    Output run(Context& context) override {
        constexpr std::chrono::seconds kJoinTimeout(5);
        const TimePoint deadline = context.session.deadline_or_never();
        const TimePoint join_deadline = std::min(deadline, Clock::now() + kJoinTimeout);
        lib::Client& client = context.client();
        require_done(client.connect(join_deadline));
        // The callback cannot fetch the names.
        context.names();
        client.membership.join(acknowledges ? make_subscriber(name, !starts_now)
                                            : make_listener(name),
                               join_deadline, [this, &context](const auto& event) {
                                   handle_event(event, context);
                               });
        client.run(deadline, [this] { return output_.has_value(); });
        return output_.value_or(Output());
    }

  private:
    void handle_event(const assent_member_event_t& event, Context& context) {
        if (output_) return;
        if (event.kind == ASSENT_EVENT_ENDED) output_ = make_member_error(event);
        if (event.kind == ASSENT_EVENT_JOINED && !acknowledges) {
            fmt::print(stderr, "assentctl: listening from index {}, without acknowledging\n",
                       event.index);
        }
        if (event.kind == ASSENT_EVENT_CUT_OFF)
            fmt::print(stderr, "assentctl: this subscriber is cut off: {}\n",
                       escape_text(event.reason));
        if (!has_position_in_order(event)) return;
        if (!context.emit(format_member_event(event, context)))
            return void(output_ = make_print_error());
        context.client().membership.acknowledge(event.index, {});
        context.client().session.flush();
        if (event.kind == ASSENT_EVENT_MESSAGE && ++printed_count_ == limit) output_.emplace();
    }

    uint64_t printed_count_ = 0;
    // It is set once the subscription has ended.
    std::optional<Output> output_;
};

pb::MemberTable fetch_member_table(Context& context) {
    return admin::read_member_table(context.client(), context.session.deadline());
}

// Returns the backlog of `member`, or null if it has none.
const pb::SubscriberBacklog* find_backlog(const pb::MemberTable& table,
                                          const pb::GroupMember& member) {
    for (const pb::SubscriberBacklog& backlog : table.backlogs()) {
        if (backlog.member() == member.id() && backlog.node() == member.node() &&
            backlog.name() == member.name())
            return &backlog;
    }
    return nullptr;
}

struct ListMembers : Command {
    Output run(Context& context) override {
        const pb::MemberTable table = fetch_member_table(context);
        std::vector<pb::GroupMember> members(table.members().begin(), table.members().end());
        for (const pb::SubscriberPosition& kept : table.positions()) {
            pb::GroupMember absent = make_subscriber(kept.name(), true);
            absent.set_node(kept.node());
            if (std::ranges::none_of(members, std::bind_front(wire::is_same_role, absent)))
                members.push_back(absent);
        }
        std::ranges::sort(members, {}, [](const pb::GroupMember& member) {
            return std::tuple(member.node(), member.name(), member.pid());
        });
        Output output{"", {{"members", Json::array()}}};
        std::vector<TableRow> rows{
            {"NODE", "PID", "NAME", "KIND", "JOINED", "POSITION", "BACKLOG", "WARNING"}};
        const auto show = [](uint64_t number) { return number ? std::to_string(number) : ""; };
        for (const pb::GroupMember& member : members) {
            const auto* kept = wire::find_position(table, member.node(), member.name());
            const uint64_t position = kept ? kept->index() : 0;
            const char* kind = !member.join_index()      ? "absent"
                               : member.is_subscriber()  ? "subscriber"
                               : member.is_application() ? "application"
                                                         : "client";
            const pb::SubscriberBacklog* backlog = find_backlog(table, member);
            const std::string warning = !backlog                ? ""
                                        : backlog->has_gap()    ? "gap"
                                        : backlog->is_stalled() ? "stalled"
                                        : backlog->is_large()   ? "behind"
                                                                : "";
            rows.push_back({context.names().name(member.node()), show(member.pid()),
                            escape_text(member.name()), kind, show(member.join_index()),
                            show(position), backlog ? diagnosis::format_size(backlog->bytes()) : "",
                            warning});
            output.json["members"].push_back(
                {{"node", member.node()},
                 {"pid", number_or_null(member.pid())},
                 {"name", member.name()},
                 {"kind", kind},
                 {"join_index", number_or_null(member.join_index())},
                 {"position", number_or_null(position)},
                 {"backlog_bytes", backlog ? Json(backlog->bytes()) : Json()},
                 {"warning", warning.empty() ? Json() : Json(warning)}});
        }
        output.text = members.empty() ? fmt::format("group '{}' has no members\n",
                                                    escape_text(context.session.group))
                                      : format_table(rows);
        const pb::Reply status = context.send(admin::make_participants_request());
        if (status.write_availability())
            output.notes = fmt::format("assentctl: warning: the list may be outdated: {}\n",
                                       escape_text(status.reason()));
        return output;
    }
};

struct ForgetMember : Command {
    std::string name, node;

    void declare(Arguments& arguments) override {
        arguments.add_text("NAME", name, "a subscriber that is not running");
        arguments.add_node("--node NODE", node, "the subscriber's node, if it is not this one");
    }
    Output run(Context& context) override {
        lib::Client& client = context.client();
        const pb::MemberTable table = fetch_member_table(context);
        const auto* kept =
            wire::find_position(table,
                                node.empty() ? client.requests.node() : context.resolve_node(node),
                                name);
        if (!kept)
            return {"Nothing was changed, because the node has no position under that name.\n",
                    {{"outcome", "done"}, {"changed", false}}};
        admin::forget_position(client, context.session.deadline(), *kept);
        return {"done\n", {{"outcome", "done"}, {"changed", true}}};
    }
};

}  // namespace

std::unique_ptr<Command> make_send() { return std::make_unique<Send>(); }
std::unique_ptr<Command> make_subscribe() { return std::make_unique<Subscribe>(); }
std::unique_ptr<Command> make_member_list() { return std::make_unique<ListMembers>(); }
std::unique_ptr<Command> make_member_forget() { return std::make_unique<ForgetMember>(); }

}  // namespace assent::ctl
