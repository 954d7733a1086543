#include "common/base/log.h"

#include <fmt/format.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <iterator>
#include <mutex>

namespace assent {

namespace {

// libqb 2.0.6 limits a line to 512 bytes, including its own prefix.
constexpr size_t kMaxLineBytes = 480;

// The current log level, or -1 while the log is closed.
std::atomic<int> g_level{-1};
// Serializes calls to libqb, whose lookup of call sites is not thread-safe.
std::mutex g_mutex;

const char* const kLevelNames[] = {"emerg",   "alert",  "crit", "error",
                                   "warning", "notice", "info", "debug"};

// Installs filters that pass all of assent's log lines. The filters are never changed, because a
// new filter would also discard lines that are already queued. ASSENT_LOG checks the log level
// instead.
void set_filters() {
    for (int target : {int(QB_LOG_SYSLOG), int(QB_LOG_STDERR)}) {
        qb_log_filter_ctl(target, QB_LOG_FILTER_CLEAR_ALL, QB_LOG_FILTER_FILE, "*", LOG_TRACE);
        for (const char* source_directory : {"src/", "tests/"})
            qb_log_filter_ctl(target, QB_LOG_FILTER_ADD, QB_LOG_FILTER_FILE_REGEX, source_directory,
                              LOG_DEBUG);
        // Pass only warnings and errors from libqb itself, because its debug output is very
        // verbose.
        qb_log_filter_ctl(target, QB_LOG_FILTER_ADD, QB_LOG_FILTER_FILE, "*", LOG_WARNING);
    }
}

// Returns true if systemd has connected standard error to the journal. Syslog output also goes to
// the journal, so logging to both would duplicate every line.
bool is_stderr_journal() {
    const char* journal = std::getenv("JOURNAL_STREAM");
    struct stat status {};
    return journal && ::fstat(STDERR_FILENO, &status) == 0 &&
           fmt::format("{}:{}", status.st_dev, status.st_ino) == journal;
}

}  // namespace

void log_open(const LogOptions& options) {
    std::lock_guard lock(g_mutex);
    if (g_level >= 0) return;
    const bool to_stderr = options.foreground && !is_stderr_journal();
    qb_log_init(options.name.c_str(), LOG_DAEMON, uint8_t(options.level));
    set_filters();
    qb_log_format_set(QB_LOG_SYSLOG, "%b");
    qb_log_format_set(QB_LOG_STDERR, "%t %7p %b");
    qb_log_ctl(QB_LOG_SYSLOG, QB_LOG_CONF_ENABLED, QB_TRUE);
    if (to_stderr) qb_log_ctl(QB_LOG_STDERR, QB_LOG_CONF_ENABLED, QB_TRUE);
    // Keep these calls last: libqb requires fully configured targets before threading is enabled.
    qb_log_ctl(QB_LOG_SYSLOG, QB_LOG_CONF_THREADED, QB_TRUE);
    if (to_stderr) qb_log_ctl(QB_LOG_STDERR, QB_LOG_CONF_THREADED, QB_TRUE);
    qb_log_thread_start();
    g_level = options.level;
}

void log_close() {
    std::lock_guard lock(g_mutex);
    if (g_level < 0) return;
    g_level = -1;
    qb_log_fini();
}

void log_set_level(int level) {
    std::lock_guard lock(g_mutex);
    if (g_level < 0) return;
    g_level = level;
}

int log_level() { return g_level; }

int log_level_by_name(const std::string& name) {
    for (int i = 0; i < int(std::size(kLevelNames)); ++i)
        if (name == kLevelNames[i]) return i;
    return -1;
}

const char* log_level_name(int level) { return kLevelNames[level]; }

bool is_log_enabled(int level) { return level <= g_level.load(std::memory_order_relaxed); }

void log_formatted(int level, const char* file, const char* function, unsigned line,
                   fmt::string_view format, fmt::format_args arguments) {
    char text[kMaxLineBytes];
    const auto result = fmt::vformat_to_n(text, sizeof text - 1, format, arguments);
    *result.out = '\0';
    if (result.size >= sizeof text) std::memcpy(text + sizeof text - 4, "...", 4);
    for (char* c = text; *c; ++c)
        if ((static_cast<unsigned char>(*c) < 0x20 && *c != '\t') || *c == 0x7f) *c = '?';
    std::lock_guard lock(g_mutex);
    if (g_level < 0) return;
    qb_log_from_external_source(function, file, "%s", uint8_t(level), line, 0, text);
}

}  // namespace assent
