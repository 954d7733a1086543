// Implements `assentctl try`, which replaces this process with assent-try.
#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"
#include "common/base/process.h"

namespace assent::ctl {
namespace {

struct Try : Command {
    uint32_t nodes = 3;
    std::string isolation = "auto";
    uint16_t gateway_port = 0;
    std::vector<std::string> command;

    void declare(Arguments& arguments) override {
        arguments.add_number("--nodes N", nodes, "the number of nodes");
        arguments.add_choice("--isolation MODE", isolation,
                             "how the nodes are isolated from each other",
                             {"auto", "namespaces", "user-namespaces", "loopback"});
        arguments.add_number("--gateway PORT", gateway_port,
                             "start an HTTP gateway on this local port");
        arguments.add_list("[COMMAND]", command, "the application to start on each node (after --)",
                           Parameter::Kind::command);
    }

    Output run(Context& context) override {
        // This program's directory need not be in PATH.
        const std::string sibling = find_helper_program("assent-try", context.libexec_directory);
        std::vector<std::string> words{sibling.empty() ? "assent-try" : sibling, "--group",
                                       context.session.group, "--isolation", isolation};
        words.insert(words.end(), {"--nodes", std::to_string(nodes)});
        if (gateway_port) words.insert(words.end(), {"--gateway", std::to_string(gateway_port)});
        if (!command.empty()) words.emplace_back("--");
        words.insert(words.end(), command.begin(), command.end());
        ::execvp(words[0].c_str(), make_argv(words).data());
        throw Failure(
            fmt::format("cannot run assent-try, which should be installed in the same "
                        "directory as assentctl: {}",
                        std::strerror(errno)));
    }
};

}  // namespace

std::unique_ptr<Command> make_try() { return std::make_unique<Try>(); }

}  // namespace assent::ctl
