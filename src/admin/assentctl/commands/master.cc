// Implements `master` and `master move`.
#include <fmt/format.h>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"

namespace assent::ctl {
namespace {

struct PrintMaster : Command {
    Output run(Context& context) override {
        const status::Status status = require_status(context.request_status());
        Output output = {
            fmt::format("{}, epoch {}\n", status.names.describe(status.master), status.epoch)};
        if (!status.master) output = make_error(ExitCode::no_master, status.reason, status.cause);
        output.json = {{"group", status.group},
                       {"master", number_or_null(status.master)},
                       {"epoch", status.epoch},
                       {"node", status.node},
                       {"reason", status.reason}};
        return output;
    }
};

struct HandOver : Command {
    std::string name;

    void declare(Arguments& arguments) override {
        arguments.add_node("[NODE]", name, "the new master (default: the most suitable node)");
    }
    Output run(Context& context) override {
        const uint32_t node = name.empty() ? 0 : context.resolve_node(name);
        const bool is_master = node && require_status(context.request_status()).master == node;
        pb::Request request;
        request.mutable_move_master()->set_node(node);
        require_done(context.send(std::move(request)));
        const std::string target = node ? " to " + context.names().describe(node) : "";
        return {fmt::format("done: mastership handed over{}\n", target),
                {{"outcome", "done"}, {"changed", !is_master}}};
    }
};

}  // namespace

std::unique_ptr<Command> make_master_show() { return std::make_unique<PrintMaster>(); }
std::unique_ptr<Command> make_handover() { return std::make_unique<HandOver>(); }

}  // namespace assent::ctl
