// Implements `read`, `write`, `debug outcome` and `debug sessions`, which work with any application.
#include "admin/assentctl/commands/acks.h"
#include "admin/assentctl/output/status_text.h"
#include "admin/assentctl/table.h"
#include "common/codec/kv_requests.h"

namespace assent::ctl {
namespace {

struct RawRead : Command {
    LevelOption level;

    void declare(Arguments& arguments) override { level.declare(arguments); }
    Output run(Context& context) override {
        const pb::Reply reply = context.send_read(context.read_input(), level.value());
        require_done(reply);
        return {reply.result()};
    }
};

struct RawWrite : WriteCommand {
    void declare(Arguments& arguments) override { acks.declare(arguments); }
    Output write(Context& context) override {
        const pb::Reply reply = acks.send_write(context, context.read_input(), pb::Request::ANY);
        Output output = format_write_reply(reply, context);
        if (!output.error) output.text = reply.result();
        if (!reply.is_refusal()) add_bytes(output.json, "result", reply.result());
        return output;
    }
};

struct WriteOutcome : Command {
    ClientIdParts client;
    uint64_t sequence = 0;

    void declare(Arguments& arguments) override {
        arguments.add("CLIENT", "the client ID that was printed with exit code 112",
                      [this](const std::string& text) {
                          const auto parts = parse_client_id(text);
                          if (!parts)
                              Arguments::reject_value(text, "an ID such as 12-89abcdef01234567");
                          client = *parts;
                      });
        arguments.add_number("SEQUENCE", sequence,
                             "the sequence number that was printed with exit code 112");
    }

    Output run(Context& context) override {
        pb::Request request;
        request.mutable_outcome()->mutable_client()->set_creation_index(client.creation_index);
        request.mutable_outcome()->mutable_client()->set_random(client.random);
        request.mutable_outcome()->set_sequence(sequence);
        pb::Reply reply = context.send(std::move(request));
        bool shows_result = reply.code() == pb::DONE && !reply.is_refusal() &&
                            (!reply.result().empty() || reply.no_result());
        if (shows_result && runs_store(context)) {
            shows_result = false;
            examine_store_result(reply);
        }
        Output output = format_write_reply(reply, context);
        output.is_write = false;
        output.json.erase("changed");
        if (!output.error) output.text.replace(0, output.text.find(':'), "confirmed");
        if (shows_result) {
            output.text += reply.no_result() ? escape_text(reply.reason()) + "\n"
                                             : "result: " + escape_text(reply.result()) + "\n";
            add_bytes(output.json, "result", reply.result());
        }
        if (!output.error || output.code == ExitCode::cancelled ||
            output.code == ExitCode::not_acknowledged)
            return output;
        // A failed request reveals nothing about the write.
        output.error->effect.clear();
        if (output.code != ExitCode::compare_failed) output.json["outcome"] = "unknown";
        if (reply.no_result()) output.error->advice = "";
        return output;
    }

    static bool runs_store(Context& context) {
        const auto kind = require_status(context.request_status()).application.kind;
        if (kind == status::ApplicationKind::unknown)
            throw Failure(
                "cannot interpret the result of the write because assentd did not report the type "
                "of its application");
        return kind == status::ApplicationKind::kv;
    }

    // A confirmed write to the key-value store changes nothing if its comparison fails.
    static void examine_store_result(pb::Reply& reply) {
        if (reply.no_result()) {
            reply.set_code(pb::UNKNOWN);
            return reply.set_reason(
                "the write is confirmed, but its result is no longer available. If the write was a "
                "put, it succeeded. Otherwise, read the key to find out whether it changed");
        }
        const auto decoded = kv::decode_result(reply.result());
        if (!decoded) throw Failure(decoded.error());
        if (decoded->done) return;
        reply.set_code(pb::COMPARE_FAILED);
        reply.set_reason("the write's comparison failed, so nothing was changed");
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

}  // namespace

std::unique_ptr<Command> make_debug_sessions() { return std::make_unique<ListSessions>(); }
std::unique_ptr<Command> make_read() { return std::make_unique<RawRead>(); }
std::unique_ptr<Command> make_write() { return std::make_unique<RawWrite>(); }
std::unique_ptr<Command> make_debug_outcome() { return std::make_unique<WriteOutcome>(); }

}  // namespace assent::ctl
