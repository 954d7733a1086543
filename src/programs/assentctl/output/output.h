// Formats the replies of assentd for output. Results, in text or JSON, go to standard output.
// Errors go to standard error, with advice on what to do next. The functions print nothing
// themselves.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "base/exit_code.h"
#include "programs/assentctl/options.h"
#include "programs/assentctl/output/encoding.h"
#include "proto/client.pb.h"
#include "status/status.h"

namespace assent::ctl {

// The exit code of a subcommand, and the text for standard output and standard error.
struct CommandOutput {
    ExitCode code = ExitCode::done;
    std::string out;
    std::string err;
    // Set by `call` if the method is a command.
    bool is_write = false;
};

// Returns the output of a failed command. If `is_write` is set, the message also states that
// nothing was written.
CommandOutput format_failure(ExitCode code, const std::string& reason, const CommandLine& options,
                             bool is_write = false);
inline CommandOutput format_failure(const pb::Reply& reply, const CommandLine& options) {
    return format_failure(to_exit_code(reply.code()), reply.reason(), options);
}

// Returns the output for the reply to put, del, cas, write or outcome.
CommandOutput format_write_reply(const pb::Reply& reply, const CommandLine& options);

// Returns the JSON object {"schema":1,"outcome":...} for the reply to a write. Numbers that the
// reply does not contain are null.
Json write_reply_to_json(const pb::Reply& reply, const CommandLine& options);

CommandOutput format_get_result(const std::string& value, uint64_t index,
                                const CommandLine& options);

// Builds the output of `scan` page by page, so that only one copy of the data is held in memory.
// `options` must outlive the formatter.
class ScanFormatter {
  public:
    ScanFormatter(uint64_t index, const CommandLine& options);
    void add(const std::vector<std::pair<std::string, std::string>>& entries);
    uint64_t entry_count() const { return entry_count_; }
    CommandOutput finish() &&;

  private:
    const CommandLine& options_;
    std::string out_;
    uint64_t entry_count_ = 0;
};

// Parses the JSON in a reply from assentd. Returns null if it is not an object, or if it is nested
// so deeply that serializing it again could overflow the stack.
Json parse_reply_json(const std::string& json);

// Returns the status in a reply. Throws Failure if the reply contains none.
status::Status require_status(const pb::Reply& reply);

// These functions format the JSON of a reply. They report an error if it cannot be parsed.
CommandOutput format_status_reply(const std::string& json, const CommandLine& options,
                                  bool use_color);
CommandOutput format_members_reply(const std::string& json, const CommandLine& options);
CommandOutput format_sessions_reply(const std::string& json, const CommandLine& options);
CommandOutput format_ledger_reply(const std::string& status_json, const CommandLine& options);
CommandOutput format_master_reply(const std::string& status_json, const CommandLine& options);

}  // namespace assent::ctl
