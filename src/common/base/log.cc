#include "common/base/log.h"

#include <fmt/format.h>
#include <poll.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <iterator>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

#include "common/base/scoped_signal_block.h"

namespace assent {

namespace {

constexpr size_t kMaxLineBytes = 480;
constexpr size_t kMaxQueuedBytes = 500'000;
// Errors may use this additional space, because an error may explain why the daemon exits.
constexpr size_t kErrorReserveBytes = 50'000;
constexpr std::chrono::seconds kFlushTimeout{10};

const char* const kLevelNames[] = {"emerg",   "alert",  "crit", "error",
                                   "warning", "notice", "info", "debug"};

struct Line {
    int level;
    std::time_t time;
    std::string text;
};

// The lines that wait for the log thread. libqb 2.0.6 has such a thread too, but that thread blocks
// every caller while it writes, and it can exit before it has written the last line.
struct Queue {
    // Guards the following fields. The mutex is never held during I/O.
    std::mutex mutex;
    std::condition_variable changed;
    std::vector<Line> lines;
    size_t bytes = 0;
    // The number of lines that were discarded since `lines` was last empty.
    size_t dropped_count = 0;
    bool has_thread = false;
};

// The queue is never destroyed, because the log thread can still run when the process exits.
Queue& log_queue() {
    static Queue* const queue = new Queue;
    return *queue;
}

// The current log level, or -1 while the log is closed. It changes only under the queue's mutex.
std::atomic<int> g_level{-1};

// Returns true if systemd has connected standard error to the journal. Syslog output also goes to
// the journal, so logging to both would duplicate every line.
bool is_stderr_journal() {
    const char* journal = std::getenv("JOURNAL_STREAM");
    struct stat status {};
    return journal && ::fstat(STDERR_FILENO, &status) == 0 &&
           fmt::format("{}:{}", status.st_dev, status.st_ino) == journal;
}

void write_line(const Line& line, bool to_stderr) {
    ::syslog(line.level, "%s", line.text.c_str());
    if (!to_stderr) return;
    std::tm local{};
    char time[32] = "";
    std::strftime(time, sizeof time, "%b %d %T", ::localtime_r(&line.time, &local));
    const std::string text = fmt::format("{} {:7} {}\n", time, kLevelNames[line.level], line.text);
    // The parent process may have set O_NONBLOCK. Other failures cannot be reported anywhere.
    pollfd output{STDERR_FILENO, POLLOUT, 0};
    while (::write(output.fd, text.data(), text.size()) < 0 && errno == EAGAIN)
        ::poll(&output, 1, -1);
}

// Writes the queued lines until the log is closed and the queue is empty.
void run_log_thread(const std::string& name, bool to_stderr) {
    ::pthread_setname_np(::pthread_self(), "log");
    ::openlog(name.c_str(), LOG_PID, LOG_DAEMON);
    Queue& queue = log_queue();
    std::unique_lock lock(queue.mutex);
    for (;;) {
        queue.changed.wait(lock, [&] { return !queue.lines.empty() || g_level < 0; });
        if (queue.lines.empty()) break;
        std::vector<Line> lines = std::exchange(queue.lines, {});
        const size_t dropped_count = std::exchange(queue.dropped_count, 0);
        queue.bytes = 0;
        lock.unlock();
        if (dropped_count > 0)
            lines.push_back({LOG_ERR, std::time(nullptr),
                             fmt::format("discarded {} log lines, because syslog or standard "
                                         "error did not accept them in time",
                                         dropped_count)});
        for (const Line& line : lines) write_line(line, to_stderr);
        lock.lock();
    }
    ::closelog();
    queue.has_thread = false;
    queue.changed.notify_all();
}

void log_libqb_line(int32_t, qb_log_callsite* site, timespec*, const char* text) {
    ASSENT_LOG(site->priority, "{}", text);
}

// Forwards only the warnings and errors of libqb, because its debug output is very verbose.
void forward_libqb_lines() {
    qb_log_init("libqb", LOG_DAEMON, LOG_WARNING);
    qb_log_ctl(QB_LOG_SYSLOG, QB_LOG_CONF_ENABLED, QB_FALSE);
    const int32_t target = qb_log_custom_open(log_libqb_line, nullptr, nullptr, nullptr);
    qb_log_filter_ctl(target, QB_LOG_FILTER_ADD, QB_LOG_FILTER_FILE, "*", LOG_WARNING);
    qb_log_ctl(target, QB_LOG_CONF_ENABLED, QB_TRUE);
}

}  // namespace

void log_open(const LogOptions& options) {
    static std::once_flag once;
    std::call_once(once, forward_libqb_lines);
    Queue& queue = log_queue();
    const std::lock_guard lock(queue.mutex);
    if (queue.has_thread) return;
    const ScopedSignalBlock signal_block;
    std::thread(run_log_thread, options.name, options.foreground && !is_stderr_journal()).detach();
    queue.has_thread = true;
    g_level = options.level;
}

void log_close() {
    Queue& queue = log_queue();
    std::unique_lock lock(queue.mutex);
    g_level = -1;
    queue.changed.notify_all();
    queue.changed.wait_for(lock, kFlushTimeout, [&] { return !queue.has_thread; });
}

void log_set_level(int level) {
    const std::lock_guard lock(log_queue().mutex);
    if (g_level >= 0) g_level = level;
}

int log_level() { return g_level; }

int log_level_by_name(const std::string& name) {
    for (int i = 0; i < int(std::size(kLevelNames)); ++i)
        if (name == kLevelNames[i]) return i;
    return -1;
}

const char* log_level_name(int level) { return kLevelNames[level]; }

bool is_log_enabled(int level) { return level <= g_level.load(std::memory_order_relaxed); }

void log_formatted(int level, fmt::string_view format, fmt::format_args arguments) {
    char text[kMaxLineBytes];
    const auto result = fmt::vformat_to_n(text, sizeof text - 1, format, arguments);
    *result.out = '\0';
    if (result.size >= sizeof text) std::memcpy(text + sizeof text - 4, "...", 4);
    for (char* c = text; *c; ++c)
        if ((static_cast<unsigned char>(*c) < 0x20 && *c != '\t') || *c == 0x7f) *c = '?';
    Queue& queue = log_queue();
    const std::lock_guard lock(queue.mutex);
    if (g_level < 0) return;
    if (queue.bytes >= kMaxQueuedBytes + (level <= LOG_ERR ? kErrorReserveBytes : 0)) {
        ++queue.dropped_count;
        return;
    }
    queue.lines.push_back({level, std::time(nullptr), text});
    queue.bytes += sizeof(Line) + queue.lines.back().text.size();
    queue.changed.notify_all();
}

}  // namespace assent
