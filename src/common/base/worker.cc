#include "common/base/worker.h"

#include <pthread.h>

#include <deque>
#include <map>
#include <set>

#include "common/base/failure.h"
#include "common/base/log.h"
#include "common/base/ticks.h"

namespace assent {

// Makes the periodic calls of all workers. One helper normally makes all calls of a tick. If it is
// held up, for example by a hung disk, further helpers take over the remaining calls.
class Worker::Poller {
  public:
    // Returns the process's poller, which exists while any worker uses it.
    static std::shared_ptr<Poller> share() {
        static std::mutex mutex;
        static std::weak_ptr<Poller> shared;
        const std::lock_guard lock(mutex);
        std::shared_ptr<Poller> poller = shared.lock();
        if (!poller) shared = poller = std::make_shared<Poller>();
        return poller;
    }

    Poller() {
        if (!schedule_tick()) throw Failure("cannot create a thread. Raise the limit on tasks");
    }

    void add(Worker* worker, int64_t interval_ticks) {
        const std::lock_guard lock(mutex_);
        interval_ticks_[worker] = interval_ticks;
    }

    // No further call starts after this, but a call may still be running.
    void remove(Worker* worker) {
        const std::lock_guard lock(mutex_);
        interval_ticks_.erase(worker);
        due_.erase(worker);
    }

  private:
    static constexpr std::chrono::milliseconds kTakeoverDelay{20};

    bool schedule_tick() {
        using std::chrono::microseconds;
        return timer_.wake(microseconds(until_next_tick_us(microseconds(kPollTick).count())));
    }

    void tick() {
        std::unique_lock lock(mutex_);
        ++tick_count_;
        for (const auto& [worker, ticks] : interval_ticks_)
            if (tick_count_ % ticks == 0) due_.insert(worker);
        for (size_t i = 0; !due_.empty() && i <= interval_ticks_.size(); ++i) {
            if (i == helpers_.size()) helpers_.emplace_back("poll", [this] { call_due_workers(); });
            lock.unlock();
            helpers_[i].wake();
            lock.lock();
            drained_.wait_for(lock, kTakeoverDelay, [this] { return due_.empty(); });
        }
        schedule_tick();
    }

    void call_due_workers() {
        std::unique_lock lock(mutex_);
        while (!due_.empty()) {
            Worker& worker = *due_.extract(due_.begin()).value();
            std::unique_lock call(worker.call_mutex_, std::try_to_lock);
            if (!call) continue;
            lock.unlock();
            ::pthread_setname_np(::pthread_self(), worker.name_);
            worker.work_();
            call.unlock();
            lock.lock();
        }
        lock.unlock();
        drained_.notify_one();
    }

    // Guards the following two fields.
    std::mutex mutex_;
    std::map<Worker*, int64_t> interval_ticks_;
    std::set<Worker*> due_;
    std::condition_variable drained_;
    // These two fields belong to tick().
    int64_t tick_count_ = 0;
    std::deque<Worker> helpers_;
    Worker timer_{"poll-timer", [this] { tick(); }};
};

bool Worker::wake(Clock::duration delay) {
    const Clock::time_point due = delay.count() > 0 ? Clock::now() + delay : Clock::time_point();
    {
        const std::lock_guard lock(mutex_);
        if (is_stopped_ || due >= due_) return true;
        if (!has_thread_ && !start_thread()) return false;
        due_ = due;
    }
    changed_.notify_one();
    return true;
}

// The caller holds mutex_.
bool Worker::start_thread() {
    if (thread_.joinable()) thread_.join();
    try {
        thread_ = std::thread([this] { run(); });
        has_thread_ = true;
    } catch (const std::system_error& error) {
        if (!has_logged_failure_) {
            ASSENT_WARNING(
                "cannot create the thread '{}', so its work is delayed: {}. Raise the limit on "
                "tasks, such as TasksMax",
                name_, error.what());
        }
    }
    has_logged_failure_ = !has_thread_;
    return has_thread_;
}

void Worker::poll_every(Clock::duration interval) {
    poller_ = Poller::share();
    poller_->add(this, std::max<int64_t>(interval / kPollTick, 1));
}

void Worker::stop() {
    if (poller_) poller_->remove(this);
    {
        const std::lock_guard lock(mutex_);
        is_stopped_ = true;
    }
    changed_.notify_one();
    if (thread_.joinable()) thread_.join();
    // Wait for a periodic call.
    const std::lock_guard call(call_mutex_);
}

void Worker::run() {
    ::pthread_setname_np(::pthread_self(), name_);
    std::unique_lock lock(mutex_);
    while (!is_stopped_) {
        if (due_ == kNotDue) {
            if (changed_.wait_for(lock, linger_) == std::cv_status::timeout && due_ == kNotDue)
                break;
        } else if (const Clock::time_point due = due_; due > Clock::now()) {
            changed_.wait_until(lock, due);
        } else {
            due_ = kNotDue;
            lock.unlock();
            {
                const std::lock_guard call(call_mutex_);
                work_();
            }
            lock.lock();
        }
    }
    has_thread_ = false;
}

}  // namespace assent
