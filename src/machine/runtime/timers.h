// The replicated timers of a state machine, indexed by name and by time.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace assent::machine {

struct Timer {
    static constexpr size_t kNoMethod = SIZE_MAX;

    uint64_t due_us = 0;
    // The position of the command in the method table.
    size_t method = 0;
    std::string arguments;
    // The interval at which the timer repeats, or 0.
    uint64_t period_us = 0;
};

class Timers {
  public:
    using ByName = std::map<std::string, Timer, std::less<>>;

    Timers() = default;
    // A copy is not possible, because `by_time_` points into `by_name_`. A move keeps the nodes.
    Timers(Timers&&) = default;
    Timers& operator=(Timers&&) = default;

    // Adds a timer, or replaces the timer of the same name.
    void set(std::string_view name, Timer timer) {
        cancel(name);
        const auto& [key, stored] = *by_name_.emplace(name, std::move(timer)).first;
        by_time_.emplace(stored.due_us, key);
    }
    // Removes a timer. Returns whether it existed.
    bool cancel(std::string_view name) {
        const auto found = by_name_.find(name);
        if (found == by_name_.end()) return false;
        by_time_.erase({found->second.due_us, name});
        by_name_.erase(found);
        return true;
    }
    // Returns the first timer if it is due at `now_us`, and removes it. A periodic timer moves to
    // its first time after `now_us` instead, so that missed runs do not accumulate.
    std::optional<Timer> take_due(uint64_t now_us) {
        if (by_time_.empty() || by_time_.begin()->first > now_us) return std::nullopt;
        const auto found = by_name_.find(by_time_.begin()->second);
        by_time_.erase(by_time_.begin());
        if (Timer& timer = found->second; timer.period_us) {
            timer.due_us = now_us + timer.period_us - (now_us - timer.due_us) % timer.period_us;
            by_time_.emplace(timer.due_us, found->first);
            return timer;
        }
        return std::move(by_name_.extract(found).mapped());
    }

    // Returns the timer that runs next, or null.
    const Timer* first() const {
        return by_time_.empty() ? nullptr : &by_name_.find(by_time_.begin()->second)->second;
    }
    const ByName& by_name() const { return by_name_; }
    // Calls `change` with each timer's name, and with references to its method and its arguments.
    template <typename Change> void change_calls(const Change& change) {
        for (auto& [name, timer] : by_name_) change(name, timer.method, timer.arguments);
    }

  private:
    ByName by_name_;
    std::set<std::pair<uint64_t, std::string_view>> by_time_;
};

}  // namespace assent::machine
