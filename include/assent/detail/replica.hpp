// Implements Replica and its leader-only task. This file is part of <assent/machine.hpp>.
#ifndef ASSENT_DETAIL_REPLICA_HPP
#define ASSENT_DETAIL_REPLICA_HPP

#include <semaphore.h>
#include <signal.h>

#include <atomic>
#include <cerrno>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <thread>

namespace assent {
namespace detail {

// Returns true after `duration`, or false as soon as a stop is requested.
inline bool wait_unless_stopped(const std::stop_token& token, std::chrono::milliseconds duration) {
    // The limit keeps the deadline representable in nanoseconds.
    constexpr std::chrono::milliseconds kMaxWait = std::chrono::years(100);
    std::mutex mutex;
    std::unique_lock lock(mutex);
    std::condition_variable_any().wait_for(lock, token, std::min(duration, kMaxWait),
                                           [] { return false; });
    return !token.stop_requested();
}

// Makes an uncaught Fatal end the process with its exit code instead of SIGABRT, so that systemd
// does not keep restarting a program that does not fit its data.
inline void install_terminate_handler() {
    static const std::terminate_handler previous = std::set_terminate([] {
        try {
            if (std::current_exception()) throw;
        } catch (const Fatal& error) {
            std::fprintf(stderr, "assent: %s\n", error.what());
            std::_Exit(error.exit_code());
        } catch (...) {
            // The previous handler reports all other exceptions.
        }
        previous();
    });
}

using Task = std::function<void(uint64_t fencing_number, const std::stop_token&)>;

// The master's task of each class of a program.
class Tasks {
  public:
    // Sets the task of V for each class that inherits from V, among T and its predecessors. `make`
    // receives a null pointer to such a class, and returns its Task.
    template <typename T, typename V, typename Make> void set(const Make& make) {
        Entry& entry = entries_[description_of<T>().version];
        if constexpr (std::is_base_of_v<V, T>) {
            const uint32_t owner = description_of<V>().version;
            if (owner >= entry.owner) entry = {owner, make(static_cast<T*>(nullptr))};
        }
        if constexpr (HasPrevious<T>) set<typename T::Previous, V>(make);
    }

    // Returns the task of a version, which may be empty.
    Task find(uint32_t version) const {
        return entries_.contains(version) ? entries_.at(version).task : nullptr;
    }

    // Throws Fatal if tasks were set for only some of the classes.
    void require_complete() const {
        for (const auto& [version, entry] : entries_) {
            if (entry.owner) continue;
            throw Fatal("while_master() has no function for version " + std::to_string(version) +
                            ", but each version runs only its own code. Also call "
                            "while_master<Class>(function) with the class of that version, or pass "
                            "nullptr if it needs no function",
                        78);
        }
    }

  private:
    struct Entry {
        // The version of the class for which the task was written, or 0 if none was set.
        uint32_t owner = 0;
        Task task{};
    };

    std::map<uint32_t, Entry> entries_;
};

// `backend` is the first argument for the constructor of Mastership.
template <typename V, typename Backend>
Task make_task(Backend backend, std::function<void(Mastership<V>&)> task) {
    if (!task) return nullptr;
    const auto shared = std::make_shared<decltype(task)>(std::move(task));
    return [backend, shared](uint64_t number, const std::stop_token& token) {
        Mastership<V> mastership(backend, number, token);
        (*shared)(mastership);
    };
}

// Runs the task of one mastership, in a replica or in a TestCluster.
class TaskRunner {
  protected:
    ~TaskRunner() = default;

    // Runs `task` until it returns or is cancelled, and restarts it after exceptions.
    void run_task(const Task& task, uint64_t number, const std::stop_token& token) {
        while (!token.stop_requested()) {
            begin_run(number);
            try {
                task(number, token);
                return end_run(false);
            } catch (...) {
                end_run(!token.stop_requested());
            }
            pause(token, std::chrono::seconds(1));
        }
    }

  private:
    virtual void begin_run(uint64_t number) = 0;
    // If the task has thrown an exception, that is the current exception.
    virtual void end_run(bool has_failed) = 0;
    virtual void pause(const std::stop_token& token, std::chrono::milliseconds duration) = 0;
};

// Starts and cancels a task as the fencing number changes. A thread of its own does this, because
// requesting a stop runs the task's stop callbacks, and waiting for the task may take long. Neither
// may block the replica.
class TaskSupervisor final : TaskRunner {
  public:
    using Report = std::function<void(const char* message, bool was_cancelled)>;

    // `report` receives the exceptions of the task.
    TaskSupervisor(assent_replica_t* replica, Report report)
        : replica_(replica), report_(std::move(report)) {
        sem_init(&changed_, 0, 0);
        thread_ = std::thread([this] { supervise(); });
    }
    ~TaskSupervisor() {
        finish();
        thread_.join();
        sem_destroy(&changed_);
    }

    // If `number` is new, cancels the current run, and then starts `task` unless `number` is 0.
    void set_task(uint64_t number, Task task) {
        const std::lock_guard lock(mutex_);
        wanted_number_ = task ? number : 0;
        wanted_task_ = std::move(task);
        sem_post(&changed_);
    }

    // Cancels the current run and then stops the replica. This function is async-signal-safe.
    void finish() {
        is_finishing_ = true;
        sem_post(&changed_);
    }

  private:
    void supervise() {
        std::jthread run;
        uint64_t running_number = 0;
        while (!is_finishing_) {
            if (running_number == wanted_number_) {
                sem_wait(&changed_);
            } else if (run.joinable()) {
                run = {};  // Requests a stop and waits for the thread.
                running_number = 0;
            } else if (const std::lock_guard lock(mutex_); (running_number = wanted_number_) != 0) {
                run = std::jthread(
                    [this, running_number, task = wanted_task_](const std::stop_token& token) {
                        run_task(task, running_number, token);
                    });
            }
        }
        run = {};
        assent_replica_stop(replica_);
    }

    void begin_run(uint64_t number) override { assent_replica_task_begin(replica_, number); }
    void end_run(bool has_failed) override {
        if (std::current_exception()) report_(current_exception_message(), !has_failed);
        assent_replica_task_end(replica_, has_failed ? current_exception_message() : nullptr);
    }
    void pause(const std::stop_token& token, std::chrono::milliseconds duration) override {
        wait_unless_stopped(token, duration);
    }

    assent_replica_t* replica_;
    Report report_;
    // Keeps `wanted_task_` and `wanted_number_` consistent.
    std::mutex mutex_;
    Task wanted_task_;
    std::atomic<uint64_t> wanted_number_ = 0;
    std::atomic<bool> is_finishing_ = false;
    sem_t changed_;
    std::thread thread_;
};

// Owns an assent_replica_t, its object and its task.
class Server {
  public:
    Server(ReplicaOptions options, std::unique_ptr<Instance> instance)
        : options_(std::move(options)), instance_(std::move(instance)) {
        instance_->server = this;
        const assent_replica_options_t converted = {
            sizeof converted,
            options_.signal_readiness ? uint32_t{ASSENT_SIGNAL_READINESS} : 0,
            options_.group.c_str(),
            options_.directory.c_str(),
            null_if_empty(options_.address),
            options_.checkpoint_bytes,
            static_cast<uint32_t>(clamp_ms(options_.member_timeout, 1)),
            options_.log ? &on_log : nullptr,
            &on_mastership};
        check(assent_replica_open(&converted, &instance_->type(), instance_.get(), &handle_));
    }
    Server(const Server&) = delete;
    ~Server() {
        end_task();
        assent_replica_close(handle_);
    }

    assent_replica_t* handle() const { return handle_; }
    const Instance& instance() const { return *instance_; }

    bool dispatch(int timeout_ms) {
        tasks.require_complete();
        if (!std::exchange(has_started_, true)) update_task();
        const cs_error_t error = assent_replica_dispatch(handle_, timeout_ms);
        if (error == CS_OK) return true;
        if (supervisor_) supervisor_->finish();
        if (error != CS_ERR_INTERRUPT) check(error);
        return false;
    }

    // The replica keeps serving until the task has ended, so that the group does not wait for it.
    void stop() {
        if (supervisor_) {
            supervisor_->finish();
        } else {
            assent_replica_stop(handle_);
        }
    }

    void start_supervisor() {
        if (!supervisor_)
            supervisor_ =
                std::make_unique<TaskSupervisor>(handle_,
                                                 std::bind_front(&Server::report_task_error, this));
        update_task();
    }

    void end_task() { supervisor_.reset(); }

    Tasks tasks;

  private:
    // The priorities of syslog(3), whose macros would collide with names in the author's code.
    static constexpr int kLogError = 3;
    static constexpr int kLogInfo = 6;

    static void check(cs_error_t error) {
        if (error != CS_OK)
            throw Fatal(assent_error_detail(), error == CS_ERR_NOT_SUPPORTED ? 78 : 1);
    }

    void log(int priority, const char* message) const noexcept {
        try {
            if (options_.log) return options_.log(priority, message);
        } catch (...) {
            std::fprintf(stderr, "assent: the log function failed: %s\n",
                         current_exception_message());
        }
        std::fprintf(stderr, "assent: %s\n", message);
    }

    uint32_t version() const { return instance_->description().version; }

    // Before the first dispatch(), the program may still be setting its tasks.
    void update_task() {
        if (supervisor_ && has_started_)
            supervisor_->set_task(fencing_number_, tasks.find(version()));
    }

    void report_task_error(const char* message, bool was_cancelled) const {
        const std::string text = was_cancelled ? "the master's task ended with an exception: "
                                               : "the master's task failed and will be restarted: ";
        log(was_cancelled ? kLogInfo : kLogError, (text + message).c_str());
    }

    static void on_log(void* instance, int priority, const char* message) {
        static_cast<Instance*>(instance)->server->log(priority, message);
    }

    static void on_mastership(void* instance, uint64_t fencing_number) {
        Server& self = *static_cast<Instance*>(instance)->server;
        self.fencing_number_ = fencing_number;
        self.update_task();
    }

    ReplicaOptions options_;
    std::unique_ptr<Instance> instance_;
    assent_replica_t* handle_ = nullptr;
    uint64_t fencing_number_ = 0;
    bool has_started_ = false;
    std::unique_ptr<TaskSupervisor> supervisor_;
};

// Stops a server at SIGINT or SIGTERM for as long as this object exists.
class StopAtSignal {
  public:
    explicit StopAtSignal(Server& server) {
        if (Server* none = nullptr; !server_.compare_exchange_strong(none, &server))
            throw std::logic_error("another replica of this process is in run_until_signal()");
        struct sigaction action {};
        action.sa_handler = &handle_signal;
        action.sa_flags = static_cast<int>(SA_RESETHAND | SA_RESTART);
        sigaction(SIGINT, &action, &previous_interrupt_);
        sigaction(SIGTERM, &action, &previous_terminate_);
    }
    StopAtSignal(const StopAtSignal&) = delete;
    ~StopAtSignal() {
        sigaction(SIGINT, &previous_interrupt_, nullptr);
        sigaction(SIGTERM, &previous_terminate_, nullptr);
        server_ = nullptr;
        // A handler in another thread may still be using the server.
        while (running_handlers_ > 0) std::this_thread::yield();
    }

  private:
    static void handle_signal(int) {
        const int saved_errno = errno;
        ++running_handlers_;
        if (Server* server = server_) server->stop();
        --running_handlers_;
        errno = saved_errno;
    }

    static inline std::atomic<Server*> server_ = nullptr;
    static inline std::atomic<int> running_handlers_ = 0;
    struct sigaction previous_interrupt_ {};
    struct sigaction previous_terminate_ {};
};

}  // namespace detail

template <typename T> bool Mastership<T>::wait_for(std::chrono::milliseconds duration) const {
    if (simulation_) return simulation_->wait_for(duration);
    return detail::wait_unless_stopped(stop_token_, duration);
}

template <typename T> Replica<T>::Replica(ReplicaOptions options) {
    detail::install_terminate_handler();
    server_ = std::make_unique<detail::Server>(std::move(options), detail::Instance::make<T>());
}

// The task ends before `server_` is destroyed, because the task uses this object.
// The tasks' functions are destroyed with the server, and may own clients.
template <typename T> Replica<T>::~Replica() {
    server_->end_task();
    server_.reset();
    if (client_token_.use_count() == 1) return;
    std::fputs("assent: a Replica was destroyed before its Client; destroy the client first\n",
               stderr);
    std::abort();
}

template <typename T> void Replica<T>::run() {
    while (server_->dispatch(-1)) continue;
}

template <typename T> void Replica<T>::run_until_signal() {
    const detail::StopAtSignal stop_at_signal(*server_);
    run();
}

template <typename T> void Replica<T>::stop() { server_->stop(); }

template <typename T> int Replica<T>::fd() const { return assent_replica_fd_get(handle()); }

template <typename T> bool Replica<T>::dispatch(std::chrono::milliseconds timeout) {
    return server_->dispatch(detail::clamp_ms(timeout, 0));
}

template <typename T>
template <typename V>
void Replica<T>::while_master(detail::Handler<Mastership<V>> task) {
    server_->tasks.set<T, V>(
        [made = detail::make_task<V>(handle(), std::move(task))](void*) { return made; });
    server_->start_supervisor();
}

template <typename T> assent_replica_t* Replica<T>::handle() const { return server_->handle(); }

}  // namespace assent

#endif
