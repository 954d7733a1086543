// Logging to syslog (facility daemon) and, in the foreground, to standard error.
//
// Logging is thread-safe and does not wait for I/O. The calling thread formats a line and passes it
// to the log thread. If 500 kB are queued, further lines are discarded, and the log reports their
// number. Lines are truncated to 480 bytes. Control characters are replaced with '?', so that text
// from a client cannot forge a log line. The log also receives the warnings and errors of libqb.
#pragma once

#include <fmt/format.h>
#include <syslog.h>

#include <string>

namespace assent {

struct LogOptions {
    std::string name = "assentd";
    // If true, lines are also written to standard error.
    bool foreground = false;
    // A syslog level from LOG_ERR to LOG_DEBUG. Lower values are more severe.
    int level = LOG_INFO;
};

// Opens the log and starts the log thread. Lines logged before this call are discarded. A daemon
// must call this after forking. Does nothing if the log thread is already running, and throws
// std::system_error if the thread cannot be created.
void log_open(const LogOptions& options);
// Closes the log, and waits at most 10 s until all queued lines have been written.
void log_close();

// Changes the log level. Does nothing while the log is closed.
void log_set_level(int level);
// Returns the current log level, or -1 while the log is closed.
int log_level();
// Returns the syslog level for a name such as "info", or -1 if the name is unknown.
int log_level_by_name(const std::string& name);
// Returns the name of `level`, which must be a valid syslog level.
const char* log_level_name(int level);

// Returns true if lines of this level are currently logged.
bool is_log_enabled(int level);

// Formats and logs one line. Use the ASSENT_LOG macros, which check the level first.
void log_formatted(int level, fmt::string_view format, fmt::format_args arguments);

// Checks the format string against the arguments at compile time and calls log_formatted().
template <typename... Args>
void log_line(int level, fmt::format_string<Args...> format, Args&&... arguments) {
#if FMT_VERSION >= 100000
    const fmt::string_view text = format.get();
#else
    const fmt::string_view text = format;
#endif
    log_formatted(level, text, fmt::make_format_args(arguments...));
}

}  // namespace assent

#define ASSENT_LOG(level, ...)                                                       \
    do {                                                                             \
        if (::assent::is_log_enabled(level)) ::assent::log_line(level, __VA_ARGS__); \
    } while (0)

#define ASSENT_ERROR(...) ASSENT_LOG(LOG_ERR, __VA_ARGS__)
#define ASSENT_WARNING(...) ASSENT_LOG(LOG_WARNING, __VA_ARGS__)
#define ASSENT_NOTICE(...) ASSENT_LOG(LOG_NOTICE, __VA_ARGS__)
#define ASSENT_INFO(...) ASSENT_LOG(LOG_INFO, __VA_ARGS__)
#define ASSENT_DEBUG(...) ASSENT_LOG(LOG_DEBUG, __VA_ARGS__)
