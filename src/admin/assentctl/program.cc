#include "admin/assentctl/program.h"

#include <assent/causes.h>
#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "admin/assentctl/table.h"
#include "common/base/descriptors.h"

namespace assent::ctl {
namespace {

bool write_all(int fd, const std::string& text) {
    size_t written = 0;
    while (written < text.size()) {
        ssize_t length = ::write(fd, text.data() + written, text.size() - written);
        if (length > 0) {
            written += static_cast<size_t>(length);
        } else if (length < 0 && errno == EAGAIN) {
            pollfd descriptor{fd, POLLOUT, 0};
            ::poll(&descriptor, 1, -1);
        } else if (length < 0 && errno != EINTR) {
            return false;
        }
    }
    return true;
}

Output run_attempt(Command& command, Context& context) try {
    return command.run(context);
} catch (const Failure& failure) {
    if (!command.is_write()) return make_error(failure);
    pb::Reply reply;
    reply.set_code(pb::Code(to_exit_code(failure.exit_code())));
    reply.set_reason(failure.what());
    reply.set_cause(failure.cause());
    return format_write_reply(reply, context);
}

// The group kv is tried first, so that the usual case needs only one session. If assentd does not
// have that group, it has refused the request, and the attempt has had no effect.
Output run_in_default_group(Command& command, Context& context) try {
    const admin::Session& session = context.session;
    Output output = run_attempt(command, context);
    if (!output.error ||
        (output.error->cause != ASSENT_CAUSE_UNKNOWN_GROUP && !context.is_group_rejected()))
        return output;
    if (!command.advise(output.code)) output.error->advice = "Select a group with -g GROUP";
    if (session.has_group) return output;
    const std::vector<std::string> groups = session.list_groups(session.deadline());
    if (groups.front() == session.group || (groups.size() > 1 && !command.accepts_any_group()))
        return output;
    context.select_group(groups.front());
    return run_attempt(command, context);
} catch (const Failure& failure) {
    return make_error(failure);
}

}  // namespace

Printout run_command_line(std::vector<std::string> words, Context& context) {
    Arguments global_options;
    context.declare(global_options);
    const ParsedLine line =
        parse_command_line(get_command_table(), global_options, std::move(words));
    if (!line.help.empty()) return {.out = line.help};
    Output output = line.error.empty() ? run_in_default_group(*line.command, context)
                                       : make_plain_error(ExitCode::usage, line.error);
    if (output.error && (!output.error->advice || !line.error.empty())) {
        if (const char* advice = line.command ? line.command->advise(output.code) : nullptr)
            output.error->advice = advice;
        else if (output.code == ExitCode::usage)
            output.error->advice = fmt::format("Run '{} --help' for usage", line.path);
    }
    return render(std::move(output), context);
}

int run_assentctl(int argc, char** argv, const char* libexec_directory) {
    // The time limit of the command starts now.
    Context context;
    if (!reserve_standard_streams()) return 1;
    std::optional<std::string> input;
    context.libexec_directory = libexec_directory;
    context.read_input = [&] {
        if (!input) input = read_all(STDIN_FILENO, context.session.deadline());
        return *input;
    };
    context.emit = [](const std::string& text) { return write_all(STDOUT_FILENO, text); };
    Printout printout = run_command_line({argv + 1, argv + argc}, context);
    if (!context.emit(printout.out)) {
        printout.err +=
            fmt::format("assentctl: cannot write to standard output: {}\n", std::strerror(errno));
        if (printout.code == ExitCode::done && !printout.is_write) printout.code = ExitCode::error;
    }
    write_all(STDERR_FILENO, printout.err);
    return int(printout.code);
}

}  // namespace assent::ctl
