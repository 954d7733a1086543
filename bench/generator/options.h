// Parses the command line of assent-bench.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <vector>

namespace assent::bench {

enum class Operation { put, get, mix, del, claim };

struct BenchOptions {
    Operation operation = Operation::put;
    // The file with the client key for TCP connections.
    std::string key_file;
    // Socket paths or HOST:PORT addresses. Connections are assigned to them round-robin.
    std::vector<std::string> daemons;
    std::string group = "kv";
    // Requests per second in open-loop mode, or 0 for closed-loop mode.
    double rate = 0;
    // The number of requests in flight over all connections. In open-loop mode this is an upper
    // limit.
    uint32_t outstanding = 0;
    // The number of connections. parse_options() replaces 0 with one per outstanding request, up to
    // 8.
    uint32_t connections = 0;
    double seconds = 5;
    // The length of the warm-up in seconds.
    double warm_up_seconds = 1;
    uint32_t value_size = 256;
    uint32_t keys = 100'000;
    // The fraction of requests that are puts in the `mix` operation.
    double put_ratio = 0.5;
    // The read level of gets: "linearizable", "master-local" or "local".
    std::string level = "linearizable";
    // If true, every key is written once before a `get`, `mix` or `del` benchmark.
    bool should_preload = true;
    bool json = false;
    uint64_t seed = 1;
    // The processes whose CPU time is reported.
    std::vector<pid_t> pids;
};

// If `should_run` is false, the program prints `text` (help, version or an error) and exits with
// `exit_code`.
struct ParseResult {
    bool should_run = false;
    int exit_code = 0;
    std::string text;
    BenchOptions options;
};

// Parses `arguments`, which must not include the program name, and fills in the defaults.
ParseResult parse_options(std::vector<std::string> arguments);

}  // namespace assent::bench
