// assent-test-writer generates write load for the cluster tests and verifies it afterwards. It
// implements the client protocol directly, so that the results do not depend on the client library.
//
// Load mode runs --clients closed-loop clients, each with its own session. They write unique values
// to the keys w<client>-<n>. A client resends a request with the same client ID and sequence number
// if it loses its session, or if the outcome is reported as unknown before the deadline. With
// --patient, it also retries refused requests for up to 30 s. Each outcome is appended to the file
// --history as a line "START_US END_US OUTCOME KEY VALUE INDEX", with times from CLOCK_MONOTONIC.
// The program exits on SIGTERM, or when each client has made --count writes.
//
// Verify mode (--verify FILE) reads the key of every "KEY VALUE" line in FILE. The exit code is 1
// if a key is missing or has a different value.
#include <getopt.h>
#include <poll.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <memory>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "proto/kv.pb.h"
#include "session.h"

namespace {

using namespace assent;
using cluster_test::now_us;
using cluster_test::Session;

constexpr int64_t kReconnectUs = 10'000;
constexpr int64_t kRetryDelayUs = 5'000;
constexpr int64_t kDeadlineMs = 5'000;
constexpr int64_t kReplyTimeoutUs = (kDeadlineMs + 2'000) * 1'000;
constexpr int64_t kMaxRetryDurationUs = 30'000'000;
constexpr int64_t kStopTimeoutUs = 3'000'000;
constexpr size_t kOutstandingReads = 128;

constexpr const char* kProgram = "assent-test-writer";

volatile sig_atomic_t stop_requested = 0;

struct Options {
    std::string socket = "/run/assent/assentd.sock";
    std::string group = "kv";
    std::string history;
    std::string verify;
    int clients = 1;
    int first = 0;
    long count = 0;  // Writes per client; 0 means unlimited.
    int rate = 0;    // Writes per client and second; 0 means unlimited.
    size_t value_bytes = 64;
    bool patient = false;
    bool local = false;
};

class History {
  public:
    explicit History(const std::string& path) : file_(fopen(path.c_str(), "a")) {
        if (!file_) throw std::runtime_error(path + ": " + strerror(errno));
        setvbuf(file_, nullptr, _IOLBF, 4096);
    }
    ~History() { fclose(file_); }
    void add(int64_t start, const char* outcome, const std::string& key, const std::string& value,
             uint64_t index) {
        fprintf(file_, "%lld %lld %s %s %s %llu\n", static_cast<long long>(start),
                static_cast<long long>(now_us()), outcome, key.c_str(), value.c_str(),
                static_cast<unsigned long long>(index));
    }

  private:
    FILE* file_;
};

// A closed-loop client, which starts a write only after the previous one has finished.
class Client {
  public:
    Client(const Options& options, int number, History& history)
        : options_(options), history_(history), name_("w" + std::to_string(number)) {}

    int fd() const { return session_.fd(); }
    short events() const {
        return static_cast<short>(POLLIN | (session_.wants_write() ? POLLOUT : 0));
    }
    bool is_busy() const { return outstanding_; }
    bool is_finished() const {
        return options_.count > 0 && written_ >= options_.count && !outstanding_;
    }

    // Reconnects, retries or starts a write if one of these is due, and returns the time of the
    // next call. New writes start only if `may_start_write` is true.
    int64_t step(int64_t now, bool may_start_write) {
        if (outstanding_ && now - sent_at_us_ > kReplyTimeoutUs) {
            finish_write("unknown", 0);
            session_.close();
            identity_.Clear();
        }
        if (!session_.is_open()) {
            handshake_done_ = false;
            if (now < due_us_) return due_us_;
            if (!session_.open(options_.socket, kProgram, options_.group))
                due_us_ = now + kReconnectUs;
            return now + kReconnectUs;
        }
        if (!handshake_done_) return now + kReconnectUs;
        if (outstanding_ && refused_ && now >= due_us_) submit();
        if (outstanding_) return refused_ ? due_us_ : sent_at_us_ + kReplyTimeoutUs;
        if (!may_start_write || is_finished()) return now + kReconnectUs;
        if (now < due_us_) return due_us_;
        start_write(now);
        return sent_at_us_ + kReplyTimeoutUs;
    }

    void handle_events(short revents) {
        if (revents & POLLOUT) session_.flush();
        if (!session_.is_open() || !(revents & (POLLIN | POLLHUP | POLLERR))) return;
        std::vector<pb::ServerFrame> frames;
        session_.receive(frames);
        for (const auto& frame : frames) handle_frame(frame);
        if (!session_.is_open()) due_us_ = now_us() + kReconnectUs;
    }

    // Records a write that is still outstanding at the end of the run as unknown.
    void abandon() {
        if (outstanding_) finish_write("unknown", 0);
    }

  private:
    void start_write(int64_t now) {
        ++written_;
        key_ = name_ + "-" + std::to_string(written_);
        value_ = key_ + "@" + std::to_string(now);
        if (value_.size() < options_.value_bytes)
            value_.append(options_.value_bytes - value_.size(), '.');
        ++sequence_;
        outstanding_ = true;
        resent_ = false;
        start_us_ = now;
        submit();
    }

    void submit() {
        sent_at_us_ = now_us();
        refused_ = false;
        pb::KvWrite write;
        write.mutable_put()->set_key(key_);
        write.mutable_put()->set_value(value_);
        pb::ClientFrame frame;
        auto* request = frame.mutable_request();
        request->set_id(++request_id_);
        request->set_group(options_.group);
        *request->mutable_client() = identity_;
        request->set_sequence(sequence_);
        request->set_first_unanswered(sequence_);
        request->set_deadline_ms(kDeadlineMs);
        request->mutable_write()->set_data(write.SerializeAsString());
        session_.send(frame);
    }

    void handle_frame(const pb::ServerFrame& frame) {
        if (frame.has_hello()) {
            handle_hello(frame.hello());
        } else if (frame.has_reply() && frame.reply().id() == 0) {
            session_.close();
        } else if (frame.has_reply() && frame.reply().id() == request_id_ && outstanding_) {
            handle_reply(frame.reply());
        }
    }

    void handle_hello(const pb::HelloReply& hello) {
        if (hello.code() != pb::DONE || (hello.client().random() == 0 && identity_.random() == 0)) {
            session_.close();
            return;
        }
        handshake_done_ = true;
        if (outstanding_) {
            submit();
        } else if (identity_.random() == 0) {
            identity_ = hello.client();
            sequence_ = 0;
        }
    }

    void handle_reply(const pb::Reply& reply) {
        switch (reply.code()) {
            case pb::DONE: finish_write("confirmed", reply.index()); break;
            case pb::CANCELLED: finish_write("cancelled", 0); break;
            case pb::UNKNOWN:
                resent_ = !reply.index() && now_us() - start_us_ < kDeadlineMs * 1'000;
                if (resent_)
                    submit();
                else
                    finish_write("unknown", 0);
                break;
            case pb::BUSY:
            case pb::NO_MAJORITY:
            case pb::NO_MASTER:
            case pb::TIMED_OUT:
                refused_ = now_us() - start_us_ < (options_.patient ? kMaxRetryDurationUs
                                                   : resent_        ? kDeadlineMs * 1'000
                                                                    : 0);
                if (!refused_) finish_write(resent_ ? "unknown" : "refused", 0);
                due_us_ = now_us() + kRetryDelayUs;
                break;
            default:
                throw std::runtime_error("put " + key_ + ": " + std::to_string(reply.code()) + " " +
                                         reply.reason());
        }
    }

    void finish_write(const char* outcome, uint64_t index) {
        history_.add(start_us_, outcome, key_, value_, index);
        outstanding_ = false;
        if (options_.rate > 0) due_us_ = start_us_ + 1'000'000 / options_.rate;
    }

    const Options& options_;
    History& history_;
    std::string name_;
    Session session_;
    pb::ClientIdentity identity_;
    bool handshake_done_ = false;
    bool outstanding_ = false;
    uint64_t sequence_ = 0;
    uint64_t request_id_ = 0;
    long written_ = 0;
    int64_t start_us_ = 0;
    int64_t sent_at_us_ = 0;
    // True if the outstanding write was refused and will be resent at due_us_.
    bool refused_ = false;
    // True if the outstanding write was resent because its outcome was reported as unknown.
    bool resent_ = false;
    int64_t due_us_ = 0;
    std::string key_;
    std::string value_;
};

void wait_events(std::vector<std::unique_ptr<Client>>& clients, int64_t until) {
    std::vector<pollfd> fds;
    for (const auto& client : clients) fds.push_back({client->fd(), client->events(), 0});
    int64_t left_us = until - now_us();
    timespec limit{left_us > 0 ? left_us / 1'000'000 : 0,
                   left_us > 0 ? left_us % 1'000'000 * 1000 : 0};
    if (ppoll(fds.data(), fds.size(), &limit, nullptr) <= 0) return;
    for (size_t i = 0; i < fds.size(); ++i)
        if (fds[i].revents != 0) clients[i]->handle_events(fds[i].revents);
}

int run_load(const Options& options) {
    History history(options.history);
    std::vector<std::unique_ptr<Client>> clients;
    for (int i = 0; i < options.clients; ++i)
        clients.push_back(std::make_unique<Client>(options, options.first + i, history));
    int64_t stopped_at = 0;
    for (;;) {
        int64_t now = now_us();
        if (stop_requested && stopped_at == 0) stopped_at = now;
        int64_t until = now + 100'000;
        bool busy = false;
        bool finished = true;
        for (auto& client : clients) {
            until = std::min(until, client->step(now, stopped_at == 0));
            busy = busy || client->is_busy();
            finished = finished && client->is_finished();
        }
        if (finished || (stopped_at != 0 && (!busy || now - stopped_at > kStopTimeoutUs))) break;
        wait_events(clients, until);
    }
    for (auto& client : clients) client->abandon();
    return 0;
}

// Reads the expected keys with pipelined requests on one session and compares their values.
class Verifier {
  public:
    explicit Verifier(const Options& options) : options_(options) {
        std::ifstream file(options.verify);
        std::string key, value;
        while (file >> key >> value) expected_.emplace_back(key, value);
        if (expected_.empty())
            throw std::runtime_error(options.verify + ": the file contains no writes to verify");
    }

    int run() {
        if (!session_.open(options_.socket, kProgram, options_.group))
            throw std::runtime_error("cannot connect to " + options_.socket);
        int64_t deadline = now_us() + 55'000'000;
        while (reply_count_ < expected_.size()) {
            while (handshake_done_ && sent_count_ < expected_.size() &&
                   sent_count_ - reply_count_ < kOutstandingReads)
                send_read();
            pollfd fd{session_.fd(),
                      static_cast<short>(POLLIN | (session_.wants_write() ? POLLOUT : 0)), 0};
            poll(&fd, 1, 1000);
            if (fd.revents & POLLOUT) session_.flush();
            std::vector<pb::ServerFrame> frames;
            if (fd.revents & (POLLIN | POLLHUP | POLLERR)) session_.receive(frames);
            for (const auto& frame : frames) handle_frame(frame);
            if (!session_.is_open()) throw std::runtime_error("the daemon closed the session");
            if (now_us() > deadline)
                throw std::runtime_error("timed out waiting for replies from the daemon");
        }
        printf("%zu read, %zu wrong\n", reply_count_, mismatch_count_);
        return mismatch_count_ == 0 ? 0 : 1;
    }

  private:
    void send_read() {
        pb::KvQuery query;
        query.mutable_get()->set_key(expected_[sent_count_].first);
        pb::ClientFrame frame;
        auto* request = frame.mutable_request();
        request->set_id(++sent_count_);
        request->set_group(options_.group);
        request->set_deadline_ms(kDeadlineMs);
        request->mutable_read()->set_query(query.SerializeAsString());
        request->mutable_read()->set_level(options_.local ? pb::LEVEL_LOCAL
                                                          : pb::LEVEL_LINEARIZABLE);
        session_.send(frame);
    }

    void handle_frame(const pb::ServerFrame& frame) {
        if (frame.has_hello()) {
            if (frame.hello().code() != pb::DONE)
                throw std::runtime_error("refused: " + frame.hello().reason());
            handshake_done_ = true;
            return;
        }
        const pb::Reply& reply = frame.reply();
        if (reply.id() == 0 || reply.id() > sent_count_)
            throw std::runtime_error("session error: " + reply.reason());
        const auto& [key, value] = expected_[reply.id() - 1];
        ++reply_count_;
        pb::KvAnswer answer;
        if (reply.code() != pb::DONE || !answer.ParseFromString(reply.result())) {
            throw std::runtime_error("get " + key + ": " + std::to_string(reply.code()) + " " +
                                     reply.reason());
        } else if (answer.status() == pb::KV_NOT_FOUND) {
            report_mismatch("missing " + key);
        } else if (answer.value() != value) {
            report_mismatch("changed " + key + ": " + answer.value() + " instead of " + value);
        }
    }

    void report_mismatch(const std::string& message) {
        if (++mismatch_count_ <= 10) printf("%s\n", message.c_str());
    }

    const Options& options_;
    Session session_;
    std::vector<std::pair<std::string, std::string>> expected_;
    bool handshake_done_ = false;
    size_t sent_count_ = 0;
    size_t reply_count_ = 0;
    size_t mismatch_count_ = 0;
};

Options parse_options(int argc, char** argv) {
    static const option table[] = {{"socket", required_argument, nullptr, 's'},
                                   {"group", required_argument, nullptr, 'g'},
                                   {"history", required_argument, nullptr, 'h'},
                                   {"verify", required_argument, nullptr, 'v'},
                                   {"clients", required_argument, nullptr, 'c'},
                                   {"first", required_argument, nullptr, 'f'},
                                   {"count", required_argument, nullptr, 'n'},
                                   {"rate", required_argument, nullptr, 'r'},
                                   {"value-bytes", required_argument, nullptr, 'b'},
                                   {"level", required_argument, nullptr, 'l'},
                                   {"patient", no_argument, nullptr, 'p'},
                                   {nullptr, 0, nullptr, 0}};
    Options options;
    for (int c; (c = getopt_long(argc, argv, "", table, nullptr)) != -1;) {
        switch (c) {
            case 's': options.socket = optarg; break;
            case 'g': options.group = optarg; break;
            case 'h': options.history = optarg; break;
            case 'v': options.verify = optarg; break;
            case 'c': options.clients = std::stoi(optarg); break;
            case 'f': options.first = std::stoi(optarg); break;
            case 'n': options.count = std::stol(optarg); break;
            case 'r': options.rate = std::stoi(optarg); break;
            case 'b': options.value_bytes = std::stoul(optarg); break;
            case 'p': options.patient = true; break;
            case 'l': options.local = std::string(optarg) == "local"; break;
            default: exit(64);
        }
    }
    if (options.history.empty() == options.verify.empty()) {
        fprintf(stderr,
                "usage: assent-test-writer --history FILE [--clients N] [--first N] [--rate N] "
                "[--count N] "
                "[--patient]\n"
                "       assent-test-writer --verify FILE [--level linearizable|local]\n");
        exit(64);
    }
    return options;
}

}  // namespace

int main(int argc, char** argv) {
    try {
        Options options = parse_options(argc, argv);
        signal(SIGTERM, [](int) { stop_requested = 1; });
        if (options.verify.empty()) return run_load(options);
        return Verifier(options).run();
    } catch (const std::exception& error) {
        fprintf(stderr, "assent-test-writer: %s\n", error.what());
        return 1;
    }
}
