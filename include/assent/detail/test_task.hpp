// Runs the master's task in a TestCluster. This file is part of <assent/testing.hpp>.
#ifndef ASSENT_DETAIL_TEST_TASK_HPP
#define ASSENT_DETAIL_TEST_TASK_HPP

namespace assent::detail {

// The task has its own thread, but it runs only while the test's thread waits for it, so a test is
// deterministic.
class TestTask final : public Simulation, TaskRunner {
  public:
    explicit TestTask(TestReplicas& replicas) : replicas_(replicas) {}
    ~TestTask() override {
        if (!thread_.joinable()) return;
        stop_.request_stop();
        give_turn();
    }

    // ---- Functions for the test's thread

    template <typename T, typename V> void start(std::function<void(Mastership<V>&)> handler) {
        const Task task = make_task<V>(std::ref<Simulation>(*this), std::move(handler));
        tasks_.set<T, V>([&]<typename Class>(Class*) {
            if (description_of<Class>().version == get_version()) stop_.request_stop();
            return task;
        });
        replicas_.after_write = [this] {
            tasks_.require_complete();
            resume();
        };
        if (stop_.stop_requested()) resume();
    }
    void fail_over() {
        if (!replicas_.after_write)
            throw std::logic_error("call while_master() before fail_over()");
        stop_.request_stop();
        resume();
    }
    void fail_over_before(std::string command) { fenced_command_ = std::move(command); }

    void advance(uint64_t duration_us) {
        tasks_.require_complete();
        const uint64_t end_us = replicas_.time_us() + duration_us;
        for (;;) {
            if (replicas_.advance_towards(std::min(end_us, wake_us_))) continue;
            if (wake_us_ > end_us) return;
            resume();
        }
    }

    // ---- Functions for the task's thread

    uint64_t id() const override { return caller_.id; }
    void join() override {
        require_uncancelled();
        has_joined_ = true;
        replicas_.report_event(ASSENT_CLIENT_JOINED, caller_.id, caller_.node);
    }
    void call(const Call& call, const ResultCallback& done) override {
        const StepResult result = perform(call);
        done(result.view(replicas_.index_));
    }
    void call_async(const Call& call, ResultCallback done) override {
        const StepResult result = perform(call);
        deliveries_.push_back(std::make_shared<Delivery>(Delivery{std::move(done), result}));
    }
    Watch watch(const Call& call, ResultCallback changed) override {
        require_uncancelled();
        const auto delivery = std::make_shared<Delivery>(Delivery{std::move(changed)});
        delivery->is_watch = true;
        const auto query = replicas_.observe_query(call, caller_);
        query->callback = [this, delivery](const assent_result_t& result) {
            StepResult::receive(&result, &delivery->result);
            delivery->flags |= result.flags;
            deliveries_.remove(delivery);
            deliveries_.push_back(delivery);
        };
        query->callback(query->result.view(replicas_.index_));
        replicas_.watches_.push_back(query);
        return Watch([query, delivery] { query->is_cancelled = delivery->is_cancelled = true; });
    }
    cs_error_t dispatch(int timeout_ms) override {
        wait_for(std::chrono::milliseconds(timeout_ms), [this] { return !deliveries_.empty(); });
        for (size_t count = deliveries_.size(); count > 0 && !deliveries_.empty(); --count) {
            const Delivery delivery = *deliveries_.front();
            deliveries_.front()->flags = 0;
            deliveries_.pop_front();
            assent_result_t view = delivery.result.view(replicas_.index_);
            view.flags |= delivery.flags;
            if (delivery.is_watch && stop_.stop_requested()) continue;
            if (!delivery.is_cancelled) delivery.callback(view);
        }
        return stop_.stop_requested() ? CS_ERR_INTERRUPT : CS_OK;
    }
    bool wait_for(std::chrono::milliseconds duration,
                  const std::function<bool()>& is_done) override {
        if (is_overdue_) throw Overdue();
        const uint64_t end_us = replicas_.time_us() + to_microseconds(duration);
        while (!stop_.stop_requested() && !(is_done && is_done()) && replicas_.time_us() < end_us) {
            std::unique_lock lock(mutex_);
            if (is_overdue_) throw Overdue();
            wake_us_ = end_us;
            has_turn_ = false;
            turn_changed_.notify_all();
            turn_changed_.wait(lock, [this] { return has_turn_; });
        }
        return !stop_.stop_requested();
    }

  private:
    static constexpr std::chrono::seconds kMaxTurn{60};

    // Ends a task that never waits, even if it catches every std::exception.
    struct Overdue {};
    struct Delivery {
        ResultCallback callback;
        StepResult result{};
        uint32_t flags = 0;
        bool is_cancelled = false;
        bool is_watch = false;
    };

    uint32_t get_version() const { return replicas_.instance().description().version; }

    void require_uncancelled() const {
        if (stop_.stop_requested()) throw_cancelled();
    }

    StepResult perform(const Call& call) {
        if (is_overdue_) throw Overdue();
        if (fenced_command_ == call.method && stop_.request_stop()) fenced_command_.clear();
        if (stop_.stop_requested())
            return {ASSENT_CALL_FENCED, 108, "", "", "the master's task has been cancelled"};
        return replicas_.run_call(call, caller_);
    }

    // Runs the task until it waits, and replaces a task that has been cancelled.
    void resume() {
        if (has_turn_) return;
        if (std::exchange(version_, get_version()) != get_version()) stop_.request_stop();
        if (thread_.joinable()) give_turn();
        while (stop_.stop_requested() && !is_overdue_) {
            stop_ = {};
            ++fencing_number_;
            give_turn();
        }
        if (replicas_.divergence_) throw *replicas_.divergence_;
        if (is_overdue_)
            throw std::logic_error(
                "the master's task has run for a minute without waiting. It must wait in "
                "Mastership::wait_for() or in its client, and return when it is cancelled");
        if (error_) std::rethrow_exception(std::exchange(error_, nullptr));
    }

    void give_turn() {
        std::unique_lock lock(mutex_);
        has_turn_ = true;
        wake_us_ = UINT64_MAX;
        if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
        turn_changed_.notify_all();
        is_overdue_ = !turn_changed_.wait_for(lock, kMaxTurn, [this] { return !has_turn_; });
        lock.unlock();
        if (is_overdue_) stop_.request_stop();
        if (wake_us_ == UINT64_MAX) thread_.join();
    }

    void run() {
        try {
            if (const Task task = tasks_.find(version_))
                run_task(task, fencing_number_, stop_.get_token());
        } catch (...) {
            error_ = std::current_exception();
        }
        const std::lock_guard lock(mutex_);
        has_turn_ = false;
        turn_changed_.notify_all();
    }

    void begin_run(uint64_t) override { caller_ = {replicas_.make_client_id(), 1, "user:test"}; }
    void end_run(bool has_failed) override {
        if (has_failed) error_ = std::current_exception();
        deliveries_.clear();
        if (std::exchange(has_joined_, false))
            replicas_.report_event(ASSENT_CLIENT_LEFT, caller_.id, caller_.node);
    }
    void pause(const std::stop_token&, std::chrono::milliseconds duration) override {
        wait_for(duration, nullptr);
    }

    TestReplicas& replicas_;
    Tasks tasks_;
    // The version for which the task has last started.
    uint32_t version_ = 0;
    TestCaller caller_;
    bool has_joined_ = false;
    uint64_t fencing_number_ = 0;
    std::string fenced_command_;
    std::stop_source stop_;
    // The results that the next dispatch() delivers.
    std::list<std::shared_ptr<Delivery>> deliveries_;
    std::exception_ptr error_;
    // The simulated time at which the task's wait ends, or UINT64_MAX if the task is not waiting.
    uint64_t wake_us_ = UINT64_MAX;

    std::mutex mutex_;
    std::condition_variable turn_changed_;
    bool has_turn_ = false;
    std::atomic<bool> is_overdue_ = false;
    std::thread thread_;
};

}  // namespace assent::detail

#endif
