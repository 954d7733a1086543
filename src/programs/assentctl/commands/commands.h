// Implements the subcommands that only send requests to assentd and format the replies.
#pragma once

#include <functional>
#include <string>
#include <variant>

#include "libassent/client.h"
#include "programs/assentctl/output/output.h"

namespace assent::ctl {

using lib::Clock;
using TimePoint = lib::Time;

// Describes why reading the input of a subcommand failed.
struct InputError {
    ExitCode code = ExitCode::error;
    std::string reason;
};

// Gives a subcommand access to assentd and to standard input. Tests substitute their own functions.
struct CommandContext {
    // Sends one request and waits until the reply arrives or the command's deadline passes.
    // Timeouts and connection errors are reported in the reply's code.
    std::function<pb::Reply(pb::Request)> send_request;
    bool use_color = false;
    // Reads all of standard input.
    std::function<std::variant<std::string, InputError>()> read_input;
};

// Runs the subcommand that `options` selects. Subcommands that have their own source file are
// dispatched in program.cc instead.
CommandOutput run_subcommand(const CommandLine& options, CommandContext& context);

// Reads from `fd` until EOF. Fails with `timed_out` if `deadline` passes, or with `bad_data` if the
// input is larger than `max_bytes`.
std::variant<std::string, InputError> read_all(int fd, TimePoint deadline, size_t max_bytes);

}  // namespace assent::ctl
