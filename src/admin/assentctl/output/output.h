// The results and errors of commands, and the printer that renders them as text or JSON.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "admin/assentctl/context.h"
#include "common/status/status.h"
#include "common/text/encoding.h"

namespace assent::ctl {

struct CommandError {
    std::string message;
    // A value of assent_cause_t, or 0 if only the exit code is known.
    unsigned cause = 0;
    // If set, the text starts with the description of the exit code.
    bool has_heading = true;
    // The state that the command has left behind, such as "Nothing was written".
    std::string effect{};
    // What to do next. If it is not set, the printer gives the usual advice for the exit code.
    std::optional<std::string> advice{};
    std::vector<admin::Refusal> refusals{};
};

// What a command returns.
struct Output {
    std::string text{};
    // The fields that replace `text` with "-o json". If it is null, `text` is printed instead.
    Json json{};
    // A result can have a code other than `done`, as that of `status` does.
    ExitCode code = ExitCode::done;
    // Complete lines for standard error, such as warnings.
    std::string notes{};
    std::optional<CommandError> error{};
    // If set, the exit code shows whether a write took effect, even if printing fails.
    bool is_write = false;
};

Output make_error(ExitCode code, std::string message, unsigned cause = 0);
// Returns an error without a heading, and with only the given advice.
Output make_plain_error(ExitCode code, std::string message, std::string advice = "");
Output make_error(const pb::Reply& reply);
// Includes the failed checks if `failure` is admin::Refused.
Output make_error(const Failure& failure);
// Returns the error for a failure of Context::emit.
Output make_print_error();

// Returns the summary of an administrative command, or its plan after a dry run.
Output format_outcome(const admin::Outcome& outcome);
// Returns the output for the reply to a write. In JSON, numbers that the reply lacks are null.
Output format_write_reply(const pb::Reply& reply, const Context& context);

// The exit code and the contents of the standard streams.
struct Printout {
    ExitCode code = ExitCode::done;
    std::string out{}, err{};
    bool is_write = false;
};

// Renders `output` in the format of `context`. An error is always described on standard error, and
// with "-o json" also in the field "error".
Printout render(Output output, const Context& context);

// Parses the JSON in a reply from assentd, including the fields of later versions. Throws Failure
// if it is not an object, or is nested so deeply that serializing it could overflow the stack.
Json require_document(const pb::Reply& reply);

// Returns the status in a reply. Throws Failure if the reply contains none.
status::Status require_status(const pb::Reply& reply);

// Returns `text` in single quotes, as one word for a shell.
std::string shell_quote(const std::string& text);

inline Json number_or_null(uint64_t number) { return number ? Json(number) : Json(); }

}  // namespace assent::ctl
