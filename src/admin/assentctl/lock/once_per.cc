#include "admin/assentctl/lock/once_per.h"

#include <fmt/format.h>

#include <charconv>

#include "common/codec/kv_requests.h"

namespace assent::ctl {
namespace {

// Clock skew cannot explain a recorded interval that starts more than this far in the future.
constexpr int64_t kMaxClockSkewS = 300;

// Checks the stored record on behalf of a caller whose interval starts at `start_s`. Returns
// nullopt if the caller may replace the record, and otherwise the caller's final output.
std::optional<Output> check_last_run_time(const std::string& key, const std::string& record,
                                          int64_t start_s, int64_t now_s) {
    int64_t recorded_s = 0;
    if (std::from_chars(record.data(), record.data() + record.size(), recorded_s).ec != std::errc())
        return make_error(ExitCode::bad_data,
                          fmt::format("the command was not run because the value of the key {} "
                                      "does not begin with a timestamp. Delete the key",
                                      escape_text(key)));
    if (recorded_s > now_s + kMaxClockSkewS)
        return make_error(
            ExitCode::error,
            fmt::format("the command was not run because its last run has a timestamp {} s in the "
                        "future. Check the clocks of all hosts, then delete the key {}",
                        recorded_s - now_s, escape_text(key)));
    return recorded_s >= start_s ? std::optional(Output{}) : std::nullopt;
}

}  // namespace

std::optional<Output> try_acquire_interval(const std::string& name, uint32_t interval_s,
                                           const std::function<pb::Reply(pb::Request)>& send,
                                           int64_t now_s, uint64_t token) {
    const std::string key = "assentctl/once-per/" + name;
    const int64_t start_s = now_s - now_s % interval_s;
    const std::string own_record = fmt::format("{} {:016x}", start_s, token);
    // The first attempt assumes that the key does not exist. If it does, the failed comparison
    // returns its value.
    for (std::optional<std::string> expected;;) {
        const pb::Reply reply =
            send(lib::make_write_request(kv::encode_cas(key, expected, own_record)));
        if (reply.code() != pb::DONE) return make_error(reply);
        if (reply.no_result()) continue;
        const auto result = kv::decode_result(reply.result());
        if (!result) return make_error(ExitCode::error, result.error());
        if (result->done || result->current == own_record) return {};
        expected = result->current;
        if (!expected) continue;
        if (auto final_output = check_last_run_time(key, *expected, start_s, now_s))
            return final_output;
    }
}

}  // namespace assent::ctl
