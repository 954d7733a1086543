// A node's clocks, including drift and the effects of pausing, suspending and freezing.
#include <algorithm>

#include "node.h"
#include "world.h"

namespace assent::sim {

void Node::pause(int64_t for_us) {
    end_suspend();
    end_freeze();
    step_pause_us_ = 0;
    paused_until_ = world_.schedule().now() + for_us;
    was_paused_ |= for_us > 0;
    awake_ = false;
    if (is_running()) wake();
}

bool Node::is_paused() const { return paused_until_ > world_.schedule().now(); }

void Node::freeze(int64_t for_us) {
    pause(for_us);
    frozen_since_ = world_.schedule().now();
    frozen_until_ = frozen_since_ + for_us;
}

void Node::end_freeze() {
    if (!frozen_since_) return;
    frozen_us_ = frozen_us();
    frozen_since_ = 0;
}

int64_t Node::frozen_us() const {
    return frozen_us_ +
           (frozen_since_ ? std::min(world_.schedule().now(), frozen_until_) - frozen_since_ : 0);
}

void Node::suspend(int64_t for_us) {
    pause(for_us);
    suspended_since_ = world_.schedule().now();
}

void Node::end_suspend() {
    if (!suspended_since_) return;
    const int64_t duration_us = world_.schedule().now() - suspended_since_;
    suspended_us_ += duration_us;
    drifted_in_suspend_us_ += duration_us * rates_.raw_ppm / 1'000'000;
    suspended_since_ = 0;
}

int64_t Node::suspended_us() const {
    return suspended_us_ + (suspended_since_ ? world_.schedule().now() - suspended_since_ : 0);
}

void Node::reboot_clock() {
    ++boots_;
    booted_at_ = world_.schedule().now();
    drifted_us_ = rate_since_ = drifted_in_suspend_us_ = 0;
    suspended_us_ = 0;
    suspended_since_ = 0;
    frozen_us_ = frozen_since_ = frozen_until_ = 0;
    stale_clock_.reset();
    last_clock_ = Now();
}

int64_t Node::up_us() const {
    return world_.schedule().now() - booted_at_ - frozen_us() + kUpAtBootUs;
}

void Node::drift(int64_t raw_ppm) {
    // Account for the elapsed part of the suspend at the old rate.
    if (suspended_since_) {
        end_suspend();
        suspended_since_ = world_.schedule().now();
    }
    int64_t awake = up_us() - suspended_us();
    drifted_us_ += (awake - rate_since_) * rates_.raw_ppm / 1'000'000;
    rate_since_ = awake;
    rates_.raw_ppm = raw_ppm;
}

Now Node::clock() const {
    const int64_t suspended = suspended_us();
    int64_t awake = up_us() - suspended;
    int64_t raw = awake + drifted_us_ + (awake - rate_since_) * rates_.raw_ppm / 1'000'000;
    const int64_t current_suspend_us = suspended - suspended_us_;
    return Now{raw, suspended + drifted_in_suspend_us_ +
                        current_suspend_us * rates_.raw_ppm / 1'000'000};
}

// Fencing numbers must increase even if a master's clock is behind (R19). Runs with claims start
// with exact clocks, because they may compare those numbers across a restore.
int64_t Node::wall_ms() const {
    constexpr int64_t kHourMs = 3'600'000;
    return wall_us() / 1000 - (options_.application_version ? 0 : id_.value * kHourMs);
}

// Outside the contract, the clock keeps its time, because the fencing numbers rely on it after a
// loss of confirmed entries (R19).
int64_t Node::wall_us() const {
    const int64_t true_us = kWallClockStartUs + world_.schedule().now();
    return world_.setup().is_outside_contract ? true_us : true_us + wall_offset_us_ - frozen_us();
}

int64_t Node::until_raw(int64_t raw_us) const {
    int64_t remaining_us = raw_us - clock().raw_us;
    return std::max<int64_t>(1, remaining_us - remaining_us * rates_.raw_ppm / 1'000'000 + 1);
}

}  // namespace assent::sim
