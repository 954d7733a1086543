// machine-load is an in-memory map on <assent/machine.hpp>, together with a client through which
// assent-bench's load generator drives it. bench/machine and bench/peers run it.
#include <fmt/format.h>
#include <sys/epoll.h>

#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <iterator>
#include <map>
#include <semaphore>
#include <sstream>
#include <thread>

// The public header and the load generator both define assent::Error and assent::Result, so this
// program gives the public namespace another name.
#define assent api
#include <assent/machine.hpp>

namespace {

struct Map {
    std::map<std::string, std::string> values;
    ASSENT_FIELDS(values)

    void set(std::string key, std::string value) {
        values.insert_or_assign(std::move(key), std::move(value));
    }
    std::string get(std::string key) const {
        const auto found = values.find(key);
        if (found == values.end()) throw api::Refused("NoKey", "the key does not exist");
        return found->second;
    }
    // Creates `count` of the load generator's keys without sending their values through the ledger.
    void fill(uint32_t first, uint32_t count, uint32_t value_bytes) {
        for (uint32_t key = first; key < first + count; ++key)
            values[fmt::format("bench/{:09}", key)].assign(value_bytes, char('a' + key % 26));
    }

    void publish(api::Context& context, std::string key, std::string value) {
        context.notify(key);
        set(std::move(key), std::move(value));
    }
    std::string follow(const api::Context& context, std::string key) const {
        context.depends_on(key);
        return values.contains(key) ? values.at(key) : "";
    }

    static void describe(api::Methods<Map>& methods) {
        methods.add("set", &Map::set, "key", "value");
        methods.add("get", &Map::get, "key");
        methods.add("fill", &Map::fill, "first", "count", "value_bytes");
        methods.add("publish", &Map::publish, "key", "value");
        methods.add("follow", &Map::follow, "key");
    }
};

}  // namespace
#undef assent

#include "bench/generator/load.h"
#include "bench/generator/run.h"

namespace assent::peers {
namespace {

using Arguments = std::vector<std::string>;

template <typename Call> void report_outcome(const bench::Target::Done& done, Call call) {
    try {
        call();
    } catch (const api::Error& error) {
        return done(error.exit_code(), error.what());
    }
    done(0, "");
}

// One client that makes asynchronous calls from the load generator's event loop.
class AsyncTarget : public bench::Target, private lib::Reactor::Source {
  public:
    AsyncTarget(lib::Reactor& reactor, const std::string& address,
                const bench::BenchOptions& options)
        : client_(options.group, {.address = address,
                                  .key_file = options.key_file,
                                  .timeout = std::chrono::seconds(10)}) {
        if (!reactor.add(client_.fd(), EPOLLIN, *this)) throw Failure("cannot poll a client");
    }

    // The client connects at its first call, so make one before the measurement.
    void connect(lib::Time) override {
        try {
            client_.call(&Map::get, "");
        } catch (const api::Error& error) {
            if (error.status() != ASSENT_CALL_REFUSED)
                throw Failure(error.what(), error.exit_code());
        }
    }
    void put(const std::string& key, std::string value, Done done) override {
        start_call(std::move(done), &Map::set, key, value);
    }
    void get(const std::string& key, Done done) override {
        start_call(std::move(done), &Map::get, key);
    }
    bool can_submit() const override { return true; }
    size_t outstanding() const override { return outstanding_; }
    uint64_t connect_count() const override { return 1; }

    void tick(lib::Time) override {}
    void flush(lib::Time) override {
        has_new_results_ = false;
        if (std::exchange(has_queued_calls_, false)) client_.dispatch();
    }
    // If flush() has delivered results, the generator must send more calls before it waits.
    lib::Time next_tick() const override { return has_new_results_ ? lib::Time() : lib::kNever; }

  private:
    template <typename Method, typename... Values>
    void start_call(Done done, Method method, const Values&... values) {
        auto finish = [this, done = std::move(done)](const auto& result) {
            --outstanding_;
            has_new_results_ = true;
            report_outcome(done, [&result] { result.value(); });
        };
        client_.call_async(std::move(finish), method, values...);
        ++outstanding_;
        has_queued_calls_ = true;
    }
    void ready(uint32_t) override { client_.dispatch(); }

    api::Client<Map> client_;
    size_t outstanding_ = 0;
    bool has_queued_calls_ = false;
    bool has_new_results_ = false;
};

// A client in the process of a replica. It makes one blocking call per loop iteration.
class InProcessTarget : public bench::Target {
  public:
    explicit InProcessTarget(api::Replica<Map>& replica) : client_(replica) {}

    void connect(lib::Time) override {}
    void put(const std::string& key, std::string value, Done done) override {
        has_called_ = true;
        report_outcome(done, [&] { client_.call(&Map::set, key, value); });
    }
    void get(const std::string& key, Done done) override {
        has_called_ = true;
        report_outcome(done, [&] { client_.call(&Map::get, key); });
    }
    bool can_submit() const override { return !has_called_; }
    size_t outstanding() const override { return 0; }
    uint64_t connect_count() const override { return 1; }
    void tick(lib::Time) override { has_called_ = false; }
    void flush(lib::Time) override {}
    lib::Time next_tick() const override { return lib::Time(); }

  private:
    api::Client<Map> client_;
    bool has_called_ = false;
};

std::unique_ptr<bench::Target> make_async_target(lib::Reactor& reactor, const std::string& address,
                                                 const bench::BenchOptions& options) {
    return std::make_unique<AsyncTarget>(reactor, address, options);
}

int64_t to_nanoseconds(lib::Time time) {
    return std::chrono::nanoseconds(time.time_since_epoch()).count();
}

// Runs a replica until the process is killed. Each line of standard input holds the arguments for
// one run of the load generator in this process.
[[noreturn]] void serve(const Arguments& arguments) {
    const auto log = [](int, std::string_view message) {
        fmt::print(stderr, "at {} {}\n", to_nanoseconds(lib::Clock::now()), message);
    };
    api::Replica<Map> replica({.group = arguments.at(0),
                               .directory = arguments.at(1),
                               .checkpoint_bytes = std::stoull(arguments.at(2)),
                               .log = log});
    std::thread([&replica] {
        for (std::string line; std::getline(std::cin, line);) {
            std::istringstream words(line);
            bench::run({std::istream_iterator<std::string>(words), {}}, [&replica](auto&&...) {
                return std::make_unique<InProcessTarget>(replica);
            });
        }
    }).detach();
    try {
        replica.run();
    } catch (const api::Error& error) {
        log(0, error.what());
    }
    // The other thread may be using the replica, so the replica must not be destroyed.
    std::_Exit(1);
}

// Runs a load, and then prints the start and end of each request on the monotonic clock. Fails if a
// request fails, because its latency would be missing.
int trace(const Arguments& arguments) {
    const bench::ParseResult parsed = bench::parse_options(arguments);
    if (!parsed.should_run) throw Failure(parsed.text);
    std::deque<std::pair<lib::Time, lib::Time>> requests;
    bench::LoadGenerator generator(parsed.options, make_async_target);
    generator.on_success = [&](lib::Time start, lib::Time end) {
        requests.emplace_back(start, end);
    };
    generator.connect();
    const bench::Measurement measurement = generator.run(parsed.options.seconds);
    if (!measurement.errors.empty()) throw Failure(measurement.first_error);
    for (const auto& [start, end] : requests)
        fmt::print("{} {}\n", to_nanoseconds(start), to_nanoseconds(end));
    return requests.empty() ? 1 : 0;
}

// Holds watches on topics that nobody notifies, until the process is killed.
[[noreturn]] void hold_watches(const std::string& group, size_t count) {
    api::Client<Map> client(group);
    std::vector<api::Watch> watches;
    size_t pending = count;
    while (watches.size() < count) {
        watches.push_back(client.watch([&pending](auto) { --pending; }, &Map::follow,
                                       fmt::format("idle/{}", watches.size())));
    }
    while (pending > 0) client.dispatch(std::chrono::seconds(1));
    std::puts("watching");
    std::fflush(stdout);
    for (;;) client.dispatch(std::chrono::hours(1));
}

// Prints the median latency of lone writes without and with a watcher, and the median time from the
// reply to the callback of the watcher, in microseconds. The last can be negative.
int measure_watch(const std::string& group, const std::string& watcher_address) {
    using Microseconds = std::chrono::duration<double, std::micro>;
    constexpr size_t kCount = 1000;
    api::Client<Map> writer(group), watcher(group, {.address = watcher_address});
    std::array<std::vector<double>, 3> samples;
    const auto write = [&writer](const char* key, std::vector<double>& latencies) {
        const lib::Time start = lib::Clock::now();
        writer.call(&Map::publish, key, std::to_string(to_nanoseconds(start)));
        const lib::Time end = lib::Clock::now();
        latencies.push_back(Microseconds(end - start).count());
        return end;
    };
    std::counting_semaphore<> arrived(0);
    lib::Time arrival;
    const api::Watch watch = watcher.watch(
        [&](auto) {
            arrival = lib::Clock::now();
            arrived.release();
        },
        &Map::follow, "watched");
    const std::jthread dispatcher([&watcher](const std::stop_token& token) {
        while (!token.stop_requested()) watcher.dispatch(std::chrono::milliseconds(100));
    });
    const auto wait_for_callback = [&arrived] {
        if (!arrived.try_acquire_for(std::chrono::seconds(20)))
            throw Failure("the watch is silent");
    };
    wait_for_callback();
    // The pauses let the cluster become idle, so that each write is a lone one.
    for (size_t i = 0; i < kCount; ++i) {
        std::this_thread::sleep_for(std::chrono::milliseconds(2));
        write("unwatched", samples[0]);
        std::this_thread::sleep_for(std::chrono::milliseconds(2));
        const lib::Time reply = write("watched", samples[1]);
        wait_for_callback();
        samples[2].push_back(Microseconds(arrival - reply).count());
    }
    for (std::vector<double>& each : samples) {
        std::ranges::sort(each);
        fmt::print("{:.0f}\n", each[kCount / 2]);
    }
    return 0;
}

}  // namespace
}  // namespace assent::peers

int main(int argc, char** argv) try {
    using namespace assent;
    const std::string mode = argc > 2 ? argv[1] : "";
    if (mode == "serve" && argc >= 5) peers::serve({argv + 2, argv + argc});
    if (mode == "load") return bench::run({argv + 2, argv + argc}, peers::make_async_target);
    if (mode == "trace") return peers::trace({argv + 2, argv + argc});
    if (mode == "idle" && argc == 4) peers::hold_watches(argv[2], std::stoul(argv[3]));
    if (mode == "watch" && argc == 4) return peers::measure_watch(argv[2], argv[3]);
    std::fputs(
        "usage: machine-load serve GROUP DIRECTORY CHECKPOINT_BYTES\n"
        "       machine-load load|trace -g GROUP ASSENT-BENCH-ARGUMENTS\n"
        "       machine-load idle GROUP COUNT\n"
        "       machine-load watch GROUP WATCHER-SOCKET\n",
        stderr);
    return 64;
} catch (const std::exception& error) {
    fmt::print(stderr, "machine-load: {}\n", error.what());
    return 1;
}
