// Implements the commands that show a node's sessions and its ledger.
#include <fmt/format.h>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/output/status_text.h"
#include "admin/assentctl/table.h"

namespace assent::ctl {
namespace {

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

}  // namespace

std::unique_ptr<Command> make_debug_sessions() { return std::make_unique<ListSessions>(); }
std::unique_ptr<Command> make_ledger_status() { return std::make_unique<ShowLedger>(); }

}  // namespace assent::ctl
