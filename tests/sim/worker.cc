#include "worker.h"

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <stdexcept>
#include <utility>

#include <fcntl.h>
#include <poll.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "consensus/core/text.h"

namespace assent::sim {

int64_t now_us() {
    timespec t{};
    clock_gettime(CLOCK_MONOTONIC, &t);
    return int64_t(t.tv_sec) * 1'000'000 + t.tv_nsec / 1'000;
}
namespace {

#ifdef ASSENT_SANITIZED
constexpr int kRunSeconds = 1800;
// The sanitizer reports memory errors itself.
constexpr bool kSanitizer = true;
#else
constexpr int kRunSeconds = 180;
constexpr bool kSanitizer = false;
#endif
constexpr int kCrashCode = 4;

// Serialization of reports.

void put(std::string& out, uint64_t value) {
    out.append(reinterpret_cast<const char*>(&value), sizeof value);
}
void put(std::string& out, const std::string& text) {
    put(out, text.size());
    out += text;
}

class Reader {
  public:
    explicit Reader(const std::string& bytes) : bytes_(bytes) {}
    uint64_t number() {
        uint64_t value = 0;
        std::memcpy(&value, read_bytes(sizeof value), sizeof value);
        return value;
    }
    std::string text() {
        size_t size = number();
        return std::string(read_bytes(size), size);
    }
    const char* read_bytes(size_t size) {
        if (bytes_.size() - offset_ < size)
            throw std::runtime_error("truncated report from a child process");
        offset_ += size;
        return bytes_.data() + offset_ - size;
    }

  private:
    const std::string& bytes_;
    size_t offset_ = 0;
};

std::string encode(const Report& report) {
    std::string out;
    put(out, report.seed);
    put(out, uint64_t(report.outcome));
    put(out, report.description);
    put(out, report.lines);
    out.append(reinterpret_cast<const char*>(&report.counts), sizeof report.counts);
    put(out, report.rare.size());
    for (const auto& [name, count] : report.rare)
        put(out, name), put(out, count.reached), put(out, count.taken);
    put(out, report.injected.size());
    for (uint32_t number : report.injected) put(out, uint64_t(number));
    put(out, uint64_t(report.faults_us));
    put(out, uint64_t(report.clients));
    put(out, uint64_t(report.nodes));
    return out;
}

Report decode(const std::string& bytes) {
    Reader in(bytes);
    Report report;
    report.seed = in.number();
    report.outcome = Outcome(in.number());
    report.description = in.text();
    report.lines = in.text();
    std::memcpy(&report.counts, in.read_bytes(sizeof report.counts), sizeof report.counts);
    for (uint64_t left = in.number(); left > 0; --left) {
        std::string name = in.text();
        report.rare[name] = {in.number(), in.number()};
    }
    for (uint64_t left = in.number(); left > 0; --left)
        report.injected.push_back(uint32_t(in.number()));
    report.faults_us = int64_t(in.number());
    report.clients = uint32_t(in.number());
    report.nodes = uint32_t(in.number());
    return report;
}

void write_all(int fd, const std::string& bytes) {
    size_t done = 0;
    while (done < bytes.size()) {
        ssize_t n = write(fd, bytes.data() + done, bytes.size() - done);
        if (n < 0 && errno == EINTR) continue;
        // The parent process has exited.
        if (n < 0) _exit(1);
        done += size_t(n);
    }
}

// Crash handling.

void write_line(const char* text, size_t size) {
    ssize_t ignored = write(STDERR_FILENO, text, size);
    ignored = write(STDERR_FILENO, "\n", 1);
    (void)ignored;
}

// SA_RESETHAND has already removed this handler, so a crash inside it terminates the process
// normally.
void on_crash(int signal_number) {
    if (const std::deque<std::string>* lines = lines_so_far()) {
        for (const std::string& line : *lines) write_line(line.data(), line.size());
    }
    const char* message =
        signal_number == SIGPROF ? "CRASH: the run exceeded its CPU time limit" : "CRASH";
    write_line(message, std::strlen(message));
    _exit(kCrashCode);
}

void limit_run() {
    itimerval limit{};
    limit.it_value.tv_sec = kRunSeconds;
    setitimer(ITIMER_PROF, &limit, nullptr);
}

}  // namespace

void install_crash_handlers() {
    struct sigaction action = {};
    action.sa_handler = on_crash;
    action.sa_flags = int(SA_RESETHAND);
    for (int signal_number : {SIGABRT, SIGPROF}) sigaction(signal_number, &action, nullptr);
    if (kSanitizer) return;
    for (int signal_number : {SIGSEGV, SIGFPE, SIGBUS, SIGILL})
        sigaction(signal_number, &action, nullptr);
}

const char* name(Outcome outcome) {
    static constexpr const char* kNames[] = {"passed", "SAFETY", "LIVENESS", "CRASH",
                                             "NONDETERMINISTIC"};
    return kNames[size_t(outcome)];
}

int exit_code(Outcome outcome) { return outcome == Outcome::passed ? 0 : 1 + int(outcome); }

Report run_in_process(const RunOptions& options, bool check_determinism) {
    limit_run();
    RunResult result = run_once(options);
    Report report;
    report.seed = options.seed;
    report.outcome = Outcome(result.failure);
    report.description = result.description;
    for (const std::string& line : result.lines) report.lines += "  " + line + "\n";
    if (result.failure == FailureKind::none) report.lines.clear();
    report.counts = result.counts;
    report.rare = std::move(result.rare);
    report.injected = std::move(result.injected);
    report.faults_us = result.faults_us;
    report.clients = result.clients;
    report.nodes = result.nodes;
    if (check_determinism && result.failure == FailureKind::none &&
        run_once(options).digest != result.digest) {
        report.outcome = Outcome::nondeterministic;
        report.description = "repeating the run with the same seed gave a different result";
    }
    return report;
}

Worker::Worker(const RunOptions& first, Next next, bool quiet)
    : options_(first), next_(std::move(next)) {
    int pipe_fds[2];
    if (pipe2(pipe_fds, O_CLOEXEC))
        throw std::runtime_error(std::string("pipe: ") + std::strerror(errno));
    std::fflush(nullptr);
    pid_ = fork();
    if (pid_ < 0) throw std::runtime_error(std::string("fork: ") + std::strerror(errno));
    if (pid_ == 0) {
        close(pipe_fds[0]);
        if (quiet) {
            int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
            if (null >= 0) dup2(null, STDERR_FILENO);
        }
        run_child(pipe_fds[1]);
    }
    close(pipe_fds[1]);
    fd_ = pipe_fds[0];
}

Worker::~Worker() {
    if (fd_ >= 0) close(fd_);
    if (pid_ < 0) return;
    kill(pid_, SIGKILL);
    waitpid(pid_, nullptr, 0);
}

void Worker::run_child(int report_fd) {
    install_crash_handlers();
    for (RunOptions run = options_;;) {
        std::string bytes = encode(run_in_process(run, run.seed % 20 == 0));
        std::string head;
        put(head, bytes.size());
        write_all(report_fd, head + bytes);
        std::optional<uint64_t> seed = next_(run.seed);
        if (!seed) _exit(0);
        run.seed = *seed;
    }
}

bool Worker::read(std::vector<Report>& reports) {
    char buffer[65536];
    ssize_t n = ::read(fd_, buffer, sizeof buffer);
    if (n < 0 && errno == EINTR) return true;
    if (n <= 0) {
        int status = 0;
        waitpid(std::exchange(pid_, -1), &status, 0);
        if (!done_) {
            Report report;
            report.seed = options_.seed;
            report.outcome = Outcome::crash;
            report.description = WIFSIGNALED(status)
                                     ? fmt::format("terminated by signal {}", WTERMSIG(status))
                                     : fmt::format("exited with code {}", WEXITSTATUS(status));
            report.counts.runs = 1;
            reports.push_back(std::move(report));
        }
        return false;
    }
    input_.append(buffer, size_t(n));
    for (uint64_t size = 0; input_.size() >= sizeof size;) {
        std::memcpy(&size, input_.data(), sizeof size);
        if (input_.size() - sizeof size < size) break;
        reports.push_back(decode(input_.substr(sizeof size, size)));
        input_.erase(0, sizeof size + size);
        std::optional<uint64_t> seed = next_(reports.back().seed);
        done_ = !seed;
        if (seed) options_.seed = *seed;
    }
    return true;
}

Report run_in_child(const RunOptions& options, int64_t limit_us) {
    Worker worker(
        options, [](uint64_t) { return std::optional<uint64_t>(); }, true);
    std::vector<Report> reports;
    for (int64_t until = now_us() + limit_us; reports.empty();) {
        int64_t left_ms = (until - now_us() + 999) / 1'000;
        pollfd wait{worker.fd(), POLLIN, 0};
        if (left_ms <= 0 || poll(&wait, 1, int(left_ms)) == 0) break;
        if (!worker.read(reports)) break;
    }
    if (reports.empty()) {
        reports.emplace_back();
        reports.back().seed = options.seed;
    }
    return reports.back();
}

}  // namespace assent::sim
