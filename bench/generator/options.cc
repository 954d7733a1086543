// Defines the options and help texts of assent-bench with CLI11.
#include "options.h"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <map>

#include "common/base/version.h"

namespace assent::bench {
namespace {

constexpr int kUsageExitCode = 64;
constexpr uint32_t kMaxOutstanding = 100'000;
constexpr uint32_t kMaxConnections = 10'000;
constexpr uint32_t kMaxValueBytes = 2u << 20;
constexpr uint32_t kDefaultConnections = 8;
constexpr uint32_t kDefaultOutstanding = 64;
constexpr uint32_t kDefaultOutstandingAtRate = 10'000;

constexpr const char* kFooter = R"(
By default, assent-bench runs a closed loop on one thread: it keeps N requests in flight and sends a
new request after each response. With --rate, it sends requests on a fixed schedule, as independent
users would, and measures each latency from the scheduled time, so that stalls are visible.

A request is counted if it succeeds during the measurement, which follows the warm-up. Its latency
is counted if it was also sent or scheduled during the measurement. Before get, mix and del, every
key is written once.

Example:
  assent-bench put -n 256 -s 10.0.0.1:5408 -s 10.0.0.2:5408 --pid $(pidof assentd))";

void add_options(CLI::App& app, BenchOptions& options, std::string& format) {
    app.add_option("-s,--socket", options.daemons,
                   "a socket path or HOST:PORT; repeat the option to use several nodes")
        ->allow_extra_args(false)
        ->type_name("SOCKET");
    app.add_option("--key-file", options.key_file,
                   "the key file for HOST:PORT (default: $ASSENT_KEY or /etc/assent/client.key)")
        ->type_name("FILE");
    app.add_option("-g,--group", options.group, "the group, which must run the kv application")
        ->capture_default_str()
        ->type_name("GROUP");
    app.add_option("-n,--outstanding", options.outstanding,
                   "the total number of requests in flight across all connections (default: 64); "
                   "with --rate, the upper limit (default: 10000)")
        ->check(CLI::Range(1u, kMaxOutstanding))
        ->type_name("N");
    app.add_option("-r,--rate", options.rate,
                   "send N requests per second without waiting for responses (open loop)")
        ->check(CLI::Range(0.1, 10e6))
        ->type_name("N");
    app.add_option("-c,--connections", options.connections,
                   "the number of connections (default: one per request in flight, up to 8)")
        ->check(CLI::Range(1u, kMaxConnections))
        ->type_name("N");
    app.add_option("-d,--duration", options.seconds, "the duration of the measurement")
        ->check(CLI::Range(0.1, 86400.0))
        ->capture_default_str()
        ->type_name("SECONDS");
    app.add_option("-w,--warm-up", options.warm_up_seconds,
                   "the duration of the warm-up before the measurement")
        ->check(CLI::Range(0.0, 3600.0))
        ->capture_default_str()
        ->type_name("SECONDS");
    app.add_option("--value-size", options.value_size, "the size of each value")
        ->check(CLI::Range(0u, kMaxValueBytes))
        ->capture_default_str()
        ->type_name("BYTES");
    app.add_option("--keys", options.keys,
                   "the number of distinct keys; each request uses a random one")
        ->check(CLI::Range(1u, 100'000'000u))
        ->capture_default_str()
        ->type_name("N");
    app.add_option("--ratio", options.put_ratio,
                   "the fraction of requests that are puts, for the 'mix' operation")
        ->check(CLI::Range(0.0, 1.0))
        ->capture_default_str();
    app.add_option("--level", options.level, "the read level for 'get' requests")
        ->check(CLI::IsMember({"linearizable", "master-local", "local"}).description(""))
        ->capture_default_str()
        ->type_name("linearizable|master-local|local");
    app.add_flag("!--no-preload", options.should_preload,
                 "do not write the keys before the measurement");
    app.add_option("--seed", options.seed, "the seed of the random number generator")
        ->capture_default_str()
        ->type_name("N");
    app.add_option("--pid", options.pids,
                   "report the CPU time of these processes, such as assentd and corosync")
        ->type_name("PID");
    app.add_option("-o,--output", format, "the format of the report")
        ->check(CLI::IsMember({"text", "json"}).description(""))
        ->capture_default_str()
        ->type_name("text|json");
}

}  // namespace

ParseResult parse_options(std::vector<std::string> arguments) {
    ParseResult parsed;
    BenchOptions& options = parsed.options;
    CLI::App app{"Measures the throughput and latency of assent's key-value application."};
    std::string operation, format = "text";
    app.name("assent-bench");
    app.footer(kFooter);
    app.set_version_flag("--version", fmt::format("assent-bench {}", software_version()),
                         "print the version");
    app.get_formatter()->column_width(34);
    app.add_option("OPERATION", operation,
                   "the operation to measure; 'mix' combines puts and gets, and 'lock' acquires "
                   "and releases a lock")
        ->required()
        ->check(CLI::IsMember({"put", "get", "mix", "del", "lock"}).description(""))
        ->type_name("put|get|mix|del|lock");
    add_options(app, options, format);
    // CLI11 expects the vector of arguments in reverse order.
    std::reverse(arguments.begin(), arguments.end());
    try {
        app.parse(arguments);
        parsed.should_run = true;
    } catch (const CLI::CallForHelp&) {
        parsed.text = app.help();
    } catch (const CLI::CallForVersion& version) {
        parsed.text = fmt::format("{}\n", version.what());
    } catch (const CLI::ParseError& error) {
        parsed.exit_code = kUsageExitCode;
        parsed.text =
            fmt::format("assent-bench: {}\nRun 'assent-bench --help' for a list of options.\n",
                        error.what());
    }
    static const std::map<std::string, Operation> operations{{"put", Operation::put},
                                                             {"get", Operation::get},
                                                             {"mix", Operation::mix},
                                                             {"del", Operation::del},
                                                             {"lock", Operation::claim}};
    if (auto found = operations.find(operation); found != operations.end())
        options.operation = found->second;
    options.json = format == "json";
    if (options.daemons.empty()) options.daemons.push_back("/run/assent/assentd.sock");
    if (options.outstanding == 0)
        options.outstanding = options.rate > 0 ? kDefaultOutstandingAtRate : kDefaultOutstanding;
    if (options.connections == 0)
        options.connections = std::min(options.outstanding, kDefaultConnections);
    options.connections = std::min(options.connections, options.outstanding);
    return parsed;
}

}  // namespace assent::bench
