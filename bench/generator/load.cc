// Implements the event loop and the request scheduling of the load generator.
#include "load.h"

#include <fmt/format.h>

#include <algorithm>

#include "cpu.h"
#include "proto/client.pb.h"

namespace assent::bench {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kConnectTimeout(5000);
constexpr milliseconds kErrorBackoff(5);
constexpr milliseconds kStallTimeout(30'000);
constexpr size_t kValuePoolBytes = 1u << 20;

int64_t to_nanoseconds(std::chrono::steady_clock::duration duration) {
    return std::chrono::duration_cast<std::chrono::nanoseconds>(duration).count();
}

}  // namespace

LoadGenerator::LoadGenerator(const BenchOptions& options, const MakeTarget& make_target,
                             ProgressCallback progress)
    : options_(options), progress_(std::move(progress)),
      random_state_(options.seed * 0x9e3779b97f4a7c15ULL | 1) {
    value_pool_.resize(kValuePoolBytes + options_.value_size);
    for (char& c : value_pool_) c = static_cast<char>(next_random() >> 32);
    for (uint32_t i = 0; i < options_.connections; i++) {
        Connection connection;
        connection.target =
            make_target(reactor_, options_.daemons[i % options_.daemons.size()], options_);
        connection.max_outstanding = options_.outstanding / options_.connections +
                                     (i < options_.outstanding % options_.connections);
        connections_.push_back(std::move(connection));
    }
}

// Uses xorshift64, because it is fast and produces the same sequence on every platform.
uint64_t LoadGenerator::next_random() {
    random_state_ ^= random_state_ << 13;
    random_state_ ^= random_state_ >> 7;
    random_state_ ^= random_state_ << 17;
    return random_state_;
}

std::string LoadGenerator::key_name(uint32_t key) const { return fmt::format("bench/{:09}", key); }

std::string LoadGenerator::make_value() {
    return value_pool_.substr(next_random() % kValuePoolBytes, options_.value_size);
}

void LoadGenerator::connect() {
    for (Connection& connection : connections_)
        connection.target->connect(lib::Clock::now() + kConnectTimeout);
}

uint64_t LoadGenerator::count_connects() const {
    uint64_t total = 0;
    for (const Connection& connection : connections_) total += connection.target->connect_count();
    return total;
}

void LoadGenerator::submit(Connection& connection, const PendingRequest& request) {
    auto done = [this, &connection, request](int code, const std::string& reason) {
        handle_response(connection, request, code, reason);
    };
    if (request.is_write && options_.operation == Operation::del && !is_preloading_) {
        connection.target->del(key_name(request.key), std::move(done));
    } else if (request.is_write) {
        connection.target->put(key_name(request.key), make_value(), std::move(done));
    } else {
        connection.target->get(key_name(request.key), std::move(done));
    }
}

void LoadGenerator::submit_random(Connection& connection, TimePoint start_time) {
    const bool is_write = options_.operation == Operation::put ||
                          options_.operation == Operation::del ||
                          options_.operation == Operation::claim ||
                          (options_.operation == Operation::mix &&
                           static_cast<double>(next_random() >> 11) * 0x1p-53 < options_.put_ratio);
    submit(connection,
           {start_time, is_write, static_cast<uint32_t>(next_random() % options_.keys)});
}

bool LoadGenerator::can_submit(const Connection& connection) const {
    return now_ >= connection.backoff_until &&
           connection.target->outstanding() < connection.max_outstanding &&
           connection.target->can_submit();
}

void LoadGenerator::fill_window(Connection& connection) {
    while (can_submit(connection)) {
        if (!is_preloading_) {
            submit_random(connection, now_);
        } else if (!keys_to_preload_.empty()) {
            submit(connection, {now_, true, keys_to_preload_.front()});
            keys_to_preload_.pop_front();
        } else {
            return;
        }
    }
}

// Submits the requests that are due in open-loop mode. If no connection has room, they are
// submitted later, and the delay counts towards their latency.
void LoadGenerator::submit_due_requests() {
    const std::chrono::duration<double> interval(1 / options_.rate);
    for (size_t busy_connections = 0;
         next_due_time_ <= now_ && busy_connections < connections_.size();) {
        Connection& connection = connections_[next_connection_++ % connections_.size()];
        if (!can_submit(connection)) {
            ++busy_connections;
            continue;
        }
        busy_connections = 0;
        submit_random(connection, next_due_time_);
        next_due_time_ += std::chrono::duration_cast<lib::Clock::duration>(interval);
    }
}

void LoadGenerator::record_error(Connection& connection, int code, const std::string& reason) {
    if (measurement_.errors.empty()) measurement_.first_error = reason;
    measurement_.errors[code]++;
    connection.backoff_until = lib::Clock::now() + kErrorBackoff;
}

void LoadGenerator::handle_response(Connection& connection, const PendingRequest& request, int code,
                                    const std::string& reason) {
    if (is_preloading_) {
        if (code == pb::BAD_REQUEST || code == pb::NOT_PERMITTED) throw Failure(reason, code);
        if (code == pb::DONE)
            preloaded_keys_++;
        else
            keys_to_preload_.push_back(request.key);
    }
    if (code != pb::DONE) return record_error(connection, code, reason);
    const TimePoint now = lib::Clock::now();
    measurement_.longest_stall_ns =
        std::max(measurement_.longest_stall_ns, to_nanoseconds(now - last_success_time_));
    last_success_time_ = now;
    if (on_success) on_success(request.start_time, now);
    OperationStats& stats = request.is_write ? measurement_.puts : measurement_.gets;
    stats.completed++;
    if (request.start_time >= window_start_)
        stats.latency.record(static_cast<uint64_t>(to_nanoseconds(now - request.start_time)));
}

// Sends as many requests as possible, and then waits for responses until the next timer or
// `deadline`.
void LoadGenerator::run_iteration(TimePoint deadline) {
    now_ = lib::Clock::now();
    const bool is_closed_loop = is_preloading_ || options_.rate <= 0;
    for (Connection& connection : connections_) connection.target->tick(now_);
    if (!is_closed_loop) {
        submit_due_requests();
        // wake_at() has microsecond resolution, unlike the timeout of run_ready().
        reactor_.wake_at(next_due_time_);
    }
    for (Connection& connection : connections_) {
        if (is_closed_loop) fill_window(connection);
        connection.target->flush(now_);
        deadline = std::min(deadline, connection.target->next_tick());
        if (now_ < connection.backoff_until)
            deadline = std::min(deadline, connection.backoff_until);
    }
    reactor_.run_ready(deadline);
}

uint64_t LoadGenerator::count_overdue() const {
    const double seconds_late =
        std::chrono::duration<double>(lib::Clock::now() - next_due_time_).count();
    uint64_t total = seconds_late > 0 ? static_cast<uint64_t>(seconds_late * options_.rate) : 0;
    for (const Connection& connection : connections_) total += connection.target->outstanding();
    return total;
}

void LoadGenerator::report_progress(const std::function<std::string()>& make_text) {
    if (!progress_ || lib::Clock::now() - last_progress_time_ < milliseconds(1000)) return;
    last_progress_time_ = lib::Clock::now();
    progress_(make_text());
}

void LoadGenerator::write_all_keys() {
    is_preloading_ = true;
    for (uint32_t key = 0; key < options_.keys; key++) keys_to_preload_.push_back(key);
    TimePoint last_progress = lib::Clock::now();
    for (uint64_t previous_count = 0; preloaded_keys_ < options_.keys;) {
        run_iteration(lib::Clock::now() + milliseconds(100));
        report_progress([&] {
            return fmt::format("preloading keys: {} of {}", preloaded_keys_, options_.keys);
        });
        if (preloaded_keys_ != previous_count) {
            previous_count = preloaded_keys_;
            last_progress = lib::Clock::now();
        } else if (lib::Clock::now() - last_progress > kStallTimeout) {
            const std::string reason =
                measurement_.first_error.empty() ? "no response" : measurement_.first_error;
            throw Failure(fmt::format(
                "preloading the keys has stalled: {}; check the cluster with 'assentctl status'",
                reason));
        }
    }
    is_preloading_ = false;
}

Measurement LoadGenerator::run(double seconds) {
    measurement_ = Measurement{};
    double cpu_before = own_cpu_seconds();
    uint64_t connects_before = count_connects();
    window_start_ = last_success_time_ = lib::Clock::now();
    TimePoint end = window_start_ + std::chrono::duration_cast<lib::Clock::duration>(
                                        std::chrono::duration<double>(seconds));
    next_due_time_ = window_start_;
    while (lib::Clock::now() < end) {
        run_iteration(end);
        report_progress([&] {
            const double elapsed =
                std::chrono::duration<double>(lib::Clock::now() - window_start_).count();
            return fmt::format("{:.0f} of {:.0f} s: {:.0f} operations/s", elapsed, seconds,
                               static_cast<double>(measurement_.total_completed()) / elapsed);
        });
    }
    measurement_.seconds = std::chrono::duration<double>(lib::Clock::now() - window_start_).count();
    measurement_.longest_stall_ns =
        std::max(measurement_.longest_stall_ns,
                 to_nanoseconds(lib::Clock::now() - last_success_time_));
    measurement_.reconnects = count_connects() - connects_before;
    if (options_.rate > 0) measurement_.overdue_requests = count_overdue();
    measurement_.client_cpu_seconds = own_cpu_seconds() - cpu_before;
    return std::move(measurement_);
}

void LoadGenerator::drain() {
    const auto is_pending = [](const Connection& connection) {
        return connection.target->should_drain() && connection.target->outstanding() > 0;
    };
    measurement_ = Measurement{};
    last_success_time_ = lib::Clock::now();
    while (std::any_of(connections_.begin(), connections_.end(), is_pending)) {
        const TimePoint now = lib::Clock::now();
        if (now - last_success_time_ > kStallTimeout)
            throw Failure(fmt::format("cannot complete the pending requests: no response for {} ms",
                                      kStallTimeout.count()));
        for (Connection& connection : connections_) connection.target->flush(now);
        reactor_.run_ready(now + milliseconds(100));
    }
}

}  // namespace assent::bench
