// Usage: lincheck [--seconds N] [--megabytes N] FILE...
//
// Checks whether the combined history in the given files is linearizable. Each line of a file is a
// JSON object with these fields:
//   client       a number that identifies the client in reports
//   op           put, get, del or cas
//   key          a string
//   value        the string that a put or cas writes; null makes a cas delete the key
//   old          the value that a cas expects; null means that the key must be absent
//   invoked_us   the invocation time, on a clock that all clients share
//   returned_us  the return time; used only for confirmed operations
//   outcome      confirmed, cancelled or failed (never takes effect), or unknown (may take effect
//                at any later time)
// A confirmed operation also has the fields that its response reported:
//   found        whether the key existed, for a get, a del or a failed cas
//   result       the value that a get or a failed cas read
//   swapped      whether a cas succeeded
// Other fields are ignored.
//
// Exit codes: 0 linearizable, 1 not linearizable, 2 invalid or unreadable file, 3 no result within
// the limits, 64 usage error.
#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>

#include "history_file.h"
#include "lincheck.h"

namespace {

using namespace assent::lincheck;

enum Exit { kLinearizable = 0, kNotLinearizable = 1, kBadFile = 2, kInconclusive = 3, kUsage = 64 };

int usage() {
    fmt::print(stderr, "usage: lincheck [--seconds N] [--megabytes N] FILE...\n");
    return kUsage;
}

int report_invalid_file(const std::string& message) {
    fmt::print(stderr, "lincheck: {}\n", message);
    return kBadFile;
}

int check_and_report(const History& history, const Limits& limits) {
    const Report result = check(history, limits);
    const std::string summary = fmt::format("{} operations on {} keys, {} steps", history.size(),
                                            result.keys, result.steps);
    switch (result.verdict) {
        case Verdict::linearizable: fmt::print("linearizable: {}\n", summary); return kLinearizable;
        case Verdict::not_linearizable:
            fmt::print("{}not linearizable: {}\n", result.text, summary);
            return kNotLinearizable;
        case Verdict::inconclusive: break;
    }
    fmt::print("no result within the time and memory limits: {}\n", summary);
    return kInconclusive;
}

}  // namespace

int main(int argc, char** argv) {
    Limits limits;
    limits.seconds = 60;
    History history;
    int files = 0;
    for (int i = 1; i < argc; ++i) {
        const std::string arg = argv[i];
        const bool takes_number = arg == "--seconds" || arg == "--megabytes";
        if (takes_number && i + 1 < argc) {
            const double n = std::atof(argv[++i]);
            if (n <= 0) return usage();
            if (arg == "--seconds") limits.seconds = n;
            if (arg == "--megabytes") limits.memory_bytes = uint64_t(n * 1e6);
            continue;
        }
        if (arg.starts_with("-")) return usage();
        std::ifstream in(arg);
        if (!in)
            return report_invalid_file(
                fmt::format("cannot open {}: {}", arg, std::strerror(errno)));
        if (auto read = read_history(in, arg, history); !read)
            return report_invalid_file(read.error());
        ++files;
    }
    if (files) return check_and_report(history, limits);
    return usage();
}
