// assent-test-history runs clients that read and write a few shared keys. It appends each operation
// and its outcome to the file --history, as a line of JSON for the linearizability checker
// (tests/lincheck).
//
// Load mode runs --clients closed-loop clients, numbered from --first. Each has its own thread and
// makes at most --rate operations per second. The keys change every --slot seconds to bound the
// history of each key. If a reply is lost, the client randomly records the outcome as unknown,
// resends the write with the same client ID and sequence number, or queries its outcome. The
// program exits on SIGTERM.
//
// Sweep mode (--sweep FILE) reads every key in FILE once, with linearizable reads.
#include <getopt.h>
#include <poll.h>
#include <signal.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <fstream>
#include <map>
#include <mutex>
#include <nlohmann/json.hpp>
#include <optional>
#include <random>
#include <set>
#include <thread>

#include "common/codec/kv_requests.h"
#include "session.h"

namespace {

using namespace assent;
using cluster_test::now_us;
using cluster_test::Session;
using Json = nlohmann::json;

constexpr const char* kProgram = "assent-test-history";
constexpr int64_t kReconnectUs = 20'000;
constexpr int64_t kRetryDelayUs = 20'000;
constexpr int64_t kDeadlineMs = 3'000;
constexpr int64_t kReplyTimeoutUs = (kDeadlineMs + 1'000) * 1'000;
// How long a client tries to resolve an unknown outcome.
constexpr int64_t kResolveTimeoutUs = 10'000'000;

std::atomic<bool> stop_requested{false};

struct Options {
    std::string socket = "/run/assent/assentd.sock";
    std::string history;
    std::string sweep;
    uint64_t seed = 1;
    int clients = 1;
    int first = 0;
    int rate = 50;
    int keys = 3;
    int64_t slot_us = 4'000'000;
};

class History {
  public:
    explicit History(const std::string& path) : file_(fopen(path.c_str(), "a")) {
        if (!file_) throw std::runtime_error(path + ": " + strerror(errno));
        setvbuf(file_, nullptr, _IOLBF, 4096);
    }
    ~History() { fclose(file_); }
    void add(const Json& operation) {
        const std::string line = operation.dump() + "\n";
        const std::lock_guard guard(mutex_);
        fwrite(line.data(), 1, line.size(), file_);
    }

  private:
    std::mutex mutex_;
    FILE* file_;
};

// Sends one request at a time and reconnects when the session is lost.
class Caller {
  public:
    explicit Caller(const Options& options) : options_(options) {}

    // Returns the client identity. After reset_identity(), the next session supplies a new one.
    const pb::ClientIdentity& identity() const { return identity_; }
    void reset_identity() {
        identity_.Clear();
        session_.close();
    }

    // Opens a session and obtains an identity. Returns false if the time `until` passes first.
    bool connect(int64_t until) {
        while (!session_.is_open() || !handshake_done_) {
            if (!session_.is_open()) {
                handshake_done_ = false;
                if (!session_.open(options_.socket, kProgram, "kv")) {
                    if (now_us() >= until) return false;
                    std::this_thread::sleep_for(std::chrono::microseconds(kReconnectUs));
                    continue;
                }
            }
            pb::ServerFrame frame;
            if (!receive(frame, until)) {
                if (now_us() >= until) return false;
                continue;
            }
            handle_hello(frame);
        }
        return true;
    }

    // Sends a request and waits for its reply. If the reply is lost or late, closes the session and
    // returns nothing.
    std::optional<pb::Reply> call(pb::Request request) {
        request.set_id(++last_id_);
        request.set_group("kv");
        request.set_deadline_ms(kDeadlineMs);
        pb::ClientFrame out;
        *out.mutable_request() = std::move(request);
        session_.send(out);
        const int64_t until = now_us() + kReplyTimeoutUs;
        pb::ServerFrame frame;
        while (receive(frame, until))
            if (frame.has_reply() && frame.reply().id() == last_id_) return frame.reply();
        session_.close();
        return {};
    }

  private:
    bool receive(pb::ServerFrame& frame, int64_t until) {
        while (received_frames_.empty()) {
            const int64_t remaining_us = until - now_us();
            if (remaining_us <= 0 || !session_.is_open()) return false;
            pollfd fd{session_.fd(),
                      static_cast<short>(POLLIN | (session_.wants_write() ? POLLOUT : 0)), 0};
            poll(&fd, 1, int(remaining_us / 1000) + 1);
            if (fd.revents & POLLOUT) session_.flush();
            if (session_.is_open() && (fd.revents & (POLLIN | POLLHUP | POLLERR)) != 0)
                session_.receive(received_frames_);
        }
        frame = received_frames_.front();
        received_frames_.erase(received_frames_.begin());
        return true;
    }

    void handle_hello(const pb::ServerFrame& frame) {
        if (!frame.has_hello() || frame.hello().code() != pb::DONE ||
            (frame.hello().client().random() == 0 && identity_.random() == 0)) {
            session_.close();
            received_frames_.clear();
            std::this_thread::sleep_for(std::chrono::microseconds(kReconnectUs));
            return;
        }
        handshake_done_ = true;
        if (identity_.random() == 0) identity_ = frame.hello().client();
    }

    const Options& options_;
    Session session_;
    std::vector<pb::ServerFrame> received_frames_;
    pb::ClientIdentity identity_;
    bool handshake_done_ = false;
    uint64_t last_id_ = 0;
};

// Returns whether a reply with this code guarantees that the request had no effect.
bool is_refusal(pb::Code code) {
    return code == pb::BUSY || code == pb::NO_MAJORITY || code == pb::NO_MASTER ||
           code == pb::TIMED_OUT;
}

class Client {
  public:
    Client(const Options& options, int number, History& history)
        : options_(options), history_(history), number_(number), caller_(options),
          random_(options.seed * 1000 + uint64_t(number)) {}

    void run() {
        int64_t due = now_us();
        while (!stop_requested) {
            if (now_us() < due) {
                std::this_thread::sleep_for(std::chrono::microseconds(due - now_us()));
                continue;
            }
            if (!caller_.connect(now_us() + 200'000)) continue;
            due = now_us() + 1'000'000 / options_.rate;
            if (random_percent() < 35)
                get(random_key());
            else
                write();
        }
    }

    // Reads each key once, retrying without a time limit.
    void sweep(const std::vector<std::string>& keys) {
        for (const std::string& key : keys)
            while (!caller_.connect(now_us() + 1'000'000) || !get(key))
                if (stop_requested)
                    throw std::runtime_error("stopped before the sweep was complete");
    }

  private:
    int random_percent() { return int(random_() % 100); }

    std::string random_key() {
        const uint64_t slot = uint64_t(now_us() / options_.slot_us);
        return "k" + std::to_string(slot) + "-" +
               std::to_string(random_() % uint64_t(options_.keys));
    }

    Json begin_operation(const char* op, const std::string& key) {
        return {{"client", number_},
                {"op", op},
                {"key", key},
                {"invoked_us", now_us()},
                {"returned_us", nullptr}};
    }

    void record(Json& operation, const char* outcome) {
        operation["outcome"] = outcome;
        operation["returned_us"] = now_us();
        history_.add(operation);
    }

    // Reads a key and records the result. Returns false, and records nothing, if the read fails.
    bool get(const std::string& key) {
        Json operation = begin_operation("get", key);
        pb::Request request;
        request.mutable_read()->set_query(kv::encode_get(key));
        request.mutable_read()->set_level(pb::LEVEL_LINEARIZABLE);
        const auto reply = caller_.call(std::move(request));
        if (!reply || reply->code() != pb::DONE) {
            if (reply) check_reply_code(*reply);
            std::this_thread::sleep_for(std::chrono::microseconds(reply ? kRetryDelayUs : 0));
            return false;
        }
        auto answer = kv::decode_get(reply->result());
        if (!answer) throw std::runtime_error("get " + key + ": " + answer.error());
        operation["found"] = answer->value.has_value();
        if (answer->value) operation["result"] = *answer->value;
        remember_value(key, answer->value);
        record(operation, "confirmed");
        return true;
    }

    void write() {
        const std::string key = random_key();
        const std::string value =
            "c" + std::to_string(number_) + "-" + std::to_string(++value_counter_);
        const int kind = random_percent();
        std::string data;
        Json operation;
        if (kind < 45) {
            operation = begin_operation("put", key);
            operation["value"] = value;
            data = kv::encode_put(key, value);
        } else if (kind < 58) {
            operation = begin_operation("del", key);
            data = kv::encode_del(key);
        } else {
            operation = begin_operation("cas", key);
            const auto old = last_values_.count(key) != 0 ? last_values_[key] : std::nullopt;
            const bool deletes = kind >= 95;
            operation["old"] = old ? Json(*old) : Json();
            operation["value"] = deletes ? Json() : Json(value);
            data = kv::encode_cas(key, old,
                                  deletes ? std::nullopt : std::optional<std::string_view>(value));
        }
        execute_write(operation, make_write_request(data));
    }

    pb::Request make_write_request(const std::string& data) {
        if (caller_.identity().random() != identity_.random()) {
            identity_ = caller_.identity();
            sequence_ = 0;
        }
        pb::Request request;
        *request.mutable_client() = identity_;
        request.set_sequence(++sequence_);
        request.set_first_unanswered(sequence_);
        request.mutable_write()->set_data(data);
        return request;
    }

    void execute_write(Json& operation, const pb::Request& request) {
        auto reply = caller_.call(request);
        // Only a refusal of the first attempt proves that the write had no effect. After a retry,
        // an earlier copy of the request may still be in flight.
        if (reply && is_refusal(reply->code())) {
            record(operation, "failed");
            std::this_thread::sleep_for(std::chrono::microseconds(kRetryDelayUs));
            return;
        }
        if (!(reply && is_decided(*reply))) reply = resolve_outcome(request);
        if (reply && reply->code() == pb::DONE) {
            record_result(operation, *reply);
            return record(operation, "confirmed");
        }
        if (reply) return record(operation, "cancelled");
        record(operation, "unknown");
        caller_.reset_identity();
    }

    // Tries to learn the outcome of a write whose reply was lost. Returns nothing if it stays
    // unknown.
    std::optional<pb::Reply> resolve_outcome(const pb::Request& request) {
        const int strategy = random_percent();
        if (strategy < 30) return {};
        pb::Request retry = request;
        if (strategy < 60) {
            retry.Clear();
            *retry.mutable_outcome()->mutable_client() = request.client();
            retry.mutable_outcome()->set_sequence(request.sequence());
        }
        for (const int64_t until = now_us() + kResolveTimeoutUs;
             now_us() < until && !stop_requested;) {
            if (!caller_.connect(until)) return {};
            auto reply = caller_.call(retry);
            if (reply && is_decided(*reply)) return reply;
            std::this_thread::sleep_for(std::chrono::microseconds(kRetryDelayUs));
        }
        return {};
    }

    static bool is_decided(const pb::Reply& reply) {
        check_reply_code(reply);
        return reply.code() == pb::DONE || reply.code() == pb::CANCELLED;
    }

    static void check_reply_code(const pb::Reply& reply) {
        if (reply.code() != pb::DONE && reply.code() != pb::CANCELLED &&
            reply.code() != pb::UNKNOWN && !is_refusal(reply.code()))
            throw std::runtime_error("unexpected reply code " + std::to_string(reply.code()) +
                                     ": " + reply.reason());
    }

    // Records the result of a confirmed write. A reply with a reason has no result, because the
    // daemon no longer remembers it.
    void record_result(Json& operation, const pb::Reply& reply) {
        if (operation["op"] == "put")
            remember_value(operation["key"], operation["value"].get<std::string>());
        if (operation["op"] == "del") remember_value(operation["key"], {});
        if (operation["op"] != "cas" || !reply.reason().empty()) return;
        auto result = kv::decode_result(reply.result());
        if (!result) throw std::runtime_error("cas: " + result.error());
        operation["swapped"] = result->done;
        if (result->done) {
            remember_value(operation["key"],
                           operation["value"].is_null()
                               ? std::optional<std::string>()
                               : std::optional<std::string>(operation["value"].get<std::string>()));
            return;
        }
        operation["found"] = result->current.has_value();
        if (result->current) operation["result"] = *result->current;
        remember_value(operation["key"], result->current);
    }

    void remember_value(const std::string& key, std::optional<std::string> value) {
        if (last_values_.size() > 100) last_values_.clear();
        last_values_[key] = std::move(value);
    }

    const Options& options_;
    History& history_;
    int number_;
    Caller caller_;
    std::mt19937_64 random_;
    pb::ClientIdentity identity_;
    uint64_t sequence_ = 0;
    uint64_t value_counter_ = 0;
    // The last known value of each key, used as the expected value of a compare-and-swap.
    std::map<std::string, std::optional<std::string>> last_values_;
};

std::vector<std::string> read_keys(const std::string& path) {
    std::ifstream file(path);
    std::set<std::string> keys;
    for (std::string key; file >> key;) keys.insert(key);
    if (keys.empty()) throw std::runtime_error(path + ": the file contains no keys");
    return {keys.begin(), keys.end()};
}

int run(const Options& options) {
    History history(options.history);
    if (!options.sweep.empty()) {
        Client(options, options.first, history).sweep(read_keys(options.sweep));
        return 0;
    }
    std::vector<std::thread> threads;
    std::atomic<int> failed{0};
    for (int i = 0; i < options.clients; ++i) {
        threads.emplace_back([&options, &history, &failed, number = options.first + i] {
            try {
                Client(options, number, history).run();
            } catch (const std::exception& error) {
                fprintf(stderr, "%s: client %d: %s\n", kProgram, number, error.what());
                failed = 1;
            }
        });
    }
    for (auto& thread : threads) thread.join();
    return failed;
}

Options parse_options(int argc, char** argv) {
    static const option table[] = {
        {"socket", required_argument, nullptr, 's'},  {"history", required_argument, nullptr, 'h'},
        {"sweep", required_argument, nullptr, 'w'},   {"seed", required_argument, nullptr, 'e'},
        {"clients", required_argument, nullptr, 'c'}, {"first", required_argument, nullptr, 'f'},
        {"rate", required_argument, nullptr, 'r'},    {"keys", required_argument, nullptr, 'k'},
        {"slot", required_argument, nullptr, 'l'},    {nullptr, 0, nullptr, 0}};
    Options options;
    for (int c; (c = getopt_long(argc, argv, "", table, nullptr)) != -1;) {
        switch (c) {
            case 's': options.socket = optarg; break;
            case 'h': options.history = optarg; break;
            case 'w': options.sweep = optarg; break;
            case 'e': options.seed = std::stoull(optarg); break;
            case 'c': options.clients = std::stoi(optarg); break;
            case 'f': options.first = std::stoi(optarg); break;
            case 'r': options.rate = std::stoi(optarg); break;
            case 'k': options.keys = std::stoi(optarg); break;
            case 'l': options.slot_us = std::stoll(optarg) * 1'000'000; break;
            default: exit(64);
        }
    }
    if (options.history.empty() || options.rate < 1 || options.keys < 1 || options.slot_us < 1) {
        fprintf(stderr,
                "usage: assent-test-history --history FILE [--clients N] [--first N] [--rate N] "
                "[--seed N]\n"
                "                           [--keys N] [--slot SECONDS] [--sweep FILE]\n");
        exit(64);
    }
    return options;
}

}  // namespace

int main(int argc, char** argv) {
    try {
        Options options = parse_options(argc, argv);
        signal(SIGTERM, [](int) { stop_requested = true; });
        return run(options);
    } catch (const std::exception& error) {
        fprintf(stderr, "%s: %s\n", kProgram, error.what());
        return 1;
    }
}
