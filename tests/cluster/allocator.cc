// The replicas and clients of the allocator nemesis (assentcluster/allocator_episode.py).
// assentcluster/allocator_program.py is the same program in Python.
//
//   assent-test-allocator HISTORY serve DIRECTORY VERSION
//       Runs a replica, and a client that reads in the replica's process.
//   assent-test-allocator HISTORY call WINDOW SEED
//       Makes random calls, WINDOW at a time, until SIGTERM.
//
// Each finished call appends one line to HISTORY; see assentcluster/allocator_history.py.
#include <fcntl.h>
#include <unistd.h>

#include <csignal>
#include <iostream>
#include <nlohmann/json.hpp>
#include <random>

#include "examples/allocator/pool.hpp"

namespace {

using namespace std::chrono_literals;
using Json = nlohmann::json;

// Version 2 of the allocator adds a command and a field.
struct Pool2 : Pool {
    static constexpr uint32_t version = 2;
    using Previous = Pool;
    uint64_t revocations = 0;
    ASSENT_FIELDS(leases, used, revocations)

    uint64_t revoke(assent::Context& context, std::string owner) {
        release(context, owner);
        return ++revocations;
    }

    static void describe(assent::Methods<Pool2>& methods) {
        methods.inherit<Pool>();
        methods.add("revoke", &Pool2::revoke, "owner");
    }
};

constexpr const char* kGroup = "kv";
constexpr auto kCallTimeout = 1500ms;
// No lease expires during a run.
constexpr unsigned kLeaseSeconds = 1'000'000;

int history_fd = -1;
volatile std::sig_atomic_t is_stopping = 0;

int64_t read_clock_us() { return std::chrono::steady_clock::now().time_since_epoch() / 1us; }

Json begin_record(uint64_t client, const char* method, const std::string& owner) {
    static uint64_t sequence = 0;
    return {{"client", client},
            {"sequence", ++sequence},
            {"method", method},
            {"owner", owner},
            {"invoked_us", read_clock_us()}};
}

// Completes `record` with the outcome of `get_result` and writes it. Returns whether the outcome is
// known.
template <typename Get> bool finish_record(Json record, const Get& get_result) {
    assent_call_status_t status = ASSENT_CALL_OK;
    record["result"] = nullptr;
    try {
        if constexpr (std::is_void_v<decltype(get_result())>) {
            get_result();
        } else {
            record["result"] = get_result();
        }
    } catch (const assent::Refused& refusal) {
        status = refusal.status();
        record["result"] = refusal.name();
    } catch (const assent::Error& error) {
        status = error.status();
        record["result"] = error.what();
    }
    record["returned_us"] = read_clock_us();
    record["status"] = int(status);
    const std::string line = record.dump() + "\n";
    if (::write(history_fd, line.data(), line.size()) != ssize_t(line.size())) std::abort();
    return status != ASSENT_CALL_OUTCOME_UNKNOWN;
}

template <typename T> void serve(const std::string& directory) {
    assent::Replica<T> replica(
        {.group = kGroup, .directory = directory, .checkpoint_bytes = 200'000});
    assent::Client<T> client(replica, {.timeout = 500ms});
    const std::jthread reader([&client](const std::stop_token& token) {
        // The group refuses a client of version 2 until a replica has announced that version.
        for (; !token.stop_requested(); std::this_thread::sleep_for(20ms)) {
            try {
                client.call(&Pool::list);
                break;
            } catch (const assent::Error&) {
                continue;
            }
        }
        for (; !token.stop_requested(); std::this_thread::sleep_for(20ms)) {
            finish_record(begin_record(client.id(), "list", ""),
                          [&client] { return client.call(&Pool::list); });
        }
    });
    replica.run_until_signal();
}

class Caller {
  public:
    Caller(int window, uint64_t seed) : window_(window), random_(seed) {}

    void run() {
        for (; !is_stopping; std::this_thread::sleep_for(1ms * (random_() % 40))) {
            if (std::exchange(has_unknown_outcome_, false)) wait_for_service();
            for (int i = 0; i < window_; ++i) start_random_call();
            // Large commands without an effect make the replicas checkpoint and the ledger compact.
            if (window_ > 1)
                client_.call_async([](const auto&) {}, &Pool::release, std::string(20'000, 'x'));
            client_.wait();
        }
    }

  private:
    // Each unknown outcome multiplies the work of the checker, so they must not accumulate.
    void wait_for_service() {
        for (; !is_stopping; std::this_thread::sleep_for(20ms)) {
            try {
                client_.call(&Pool::list);
                return;
            } catch (const assent::NotDone&) {
                continue;
            }
        }
    }

    void start_random_call() {
        const std::string owner(1, char('a' + random_() % 5));
        const auto choice = random_() % 20;
        if (choice < 9) return start("allocate", owner, &Pool::allocate, owner, kLeaseSeconds);
        if (choice < 15) return start("release", owner, &Pool::release, owner);
        if (choice < 17) return start<uint64_t>("revoke", owner, "revoke", owner);
        start("list", "", &Pool::list);
    }

    // R is the result of a method that is called by name, because the client has version 1.
    template <typename... R, typename M, typename... Arguments>
    void start(const char* name, const std::string& owner, M method, const Arguments&... values) {
        const auto finish = [this, record = begin_record(client_.id(), name, owner)](auto get) {
            if (!finish_record(record, get)) has_unknown_outcome_ = true;
        };
        if (window_ == 1) return finish([&] { return client_.call<R...>(method, values...); });
        client_.call_async<R...>(
            [finish](const auto& result) { finish([&result] { return result.value(); }); }, method,
            values...);
    }

    const int window_;
    assent::Client<Pool> client_{kGroup, {.timeout = kCallTimeout}};
    std::mt19937_64 random_;
    bool has_unknown_outcome_ = false;
};

}  // namespace

int main(int argc, char** argv) try {
    const std::vector<std::string> words(argv + 1, argv + argc);
    history_fd = ::open(words.at(0).c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (words.at(1) == "serve") {
        if (words.at(3) == "1")
            serve<Pool>(words.at(2));
        else
            serve<Pool2>(words.at(2));
    } else {
        std::signal(SIGTERM, [](int) { is_stopping = 1; });
        Caller(std::stoi(words.at(2)), std::stoull(words.at(3))).run();
    }
} catch (const std::exception& error) {
    std::cerr << "assent-test-allocator: " << error.what() << '\n';
    return 1;
}
