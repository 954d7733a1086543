// Defines the exit codes of the commands. They equal the values of Code in proto/client.proto,
// which reuses Pacemaker's exit codes where an equivalent exists.
#pragma once

namespace assent {

enum class ExitCode : int {
    done = 0,
    error = 1,
    usage = 64,
    bad_data = 65,
    unreachable = 69,
    busy = 75,
    not_permitted = 77,
    bad_configuration = 78,
    no_such_key = 105,
    no_majority = 106,
    needs_force = 107,
    compare_failed = 108,
    cancelled = 109,
    unknown = 112,
    not_acknowledged = 113,
    no_master = 114,
    timed_out = 124,
};

// Returns the description of `code`, or null if it is not one of the enumerators.
constexpr const char* find_exit_code_description(ExitCode code) {
    switch (code) {
        case ExitCode::done: return "done";
        case ExitCode::error: return "failed";
        case ExitCode::usage: return "usage error";
        case ExitCode::bad_data: return "invalid data";
        case ExitCode::unreachable: return "assentd is not reachable";
        case ExitCode::busy: return "busy";
        case ExitCode::not_permitted: return "not permitted";
        case ExitCode::bad_configuration: return "invalid configuration";
        case ExitCode::no_such_key: return "no such key";
        case ExitCode::no_majority: return "no majority";
        case ExitCode::needs_force: return "needs --force";
        case ExitCode::compare_failed: return "refused";
        case ExitCode::cancelled: return "cancelled";
        case ExitCode::unknown: return "outcome unknown";
        case ExitCode::not_acknowledged: return "not acknowledged";
        case ExitCode::no_master: return "no master";
        case ExitCode::timed_out: return "timed out";
    }
    return nullptr;
}

// Converts the code of a reply into an exit code. Unrecognized values become `error`.
constexpr ExitCode to_exit_code(int number) {
    return find_exit_code_description(ExitCode(number)) ? ExitCode(number) : ExitCode::error;
}

// Returns the short description that starts an error message, such as "no master".
constexpr const char* describe_exit_code(ExitCode code) {
    return find_exit_code_description(to_exit_code(int(code)));
}

}  // namespace assent
