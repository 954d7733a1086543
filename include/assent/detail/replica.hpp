// Implements Replica and its leader-only task. This file is part of <assent/machine.hpp>.
#ifndef ASSENT_DETAIL_REPLICA_HPP
#define ASSENT_DETAIL_REPLICA_HPP

#include <semaphore.h>
#include <signal.h>

#include <atomic>
#include <cerrno>
#include <condition_variable>
#include <cstdio>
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

// Starts and cancels a task as the fencing number changes. A thread of its own does this, because
// requesting a stop runs the task's stop callbacks, and waiting for the task may take long. Neither
// may block the replica.
class TaskSupervisor {
  public:
    using Task = std::function<void(uint64_t fencing_number, const std::stop_token&)>;
    using Report = std::function<void(const char* message, bool was_cancelled)>;

    // `report` receives the exceptions of the task. `finished` runs after finish() has been called
    // and the task has ended.
    TaskSupervisor(Task task, Report report, std::function<void()> finished)
        : task_(std::move(task)), report_(std::move(report)), finished_(std::move(finished)) {
        sem_init(&changed_, 0, 0);
        thread_ = std::thread([this] { supervise(); });
    }
    ~TaskSupervisor() {
        finish();
        thread_.join();
        sem_destroy(&changed_);
    }

    // Cancels the current run, and starts another afterwards unless `number` is 0.
    void set_fencing_number(uint64_t number) {
        wanted_number_ = number;
        sem_post(&changed_);
    }

    // Cancels the current run and prevents further ones. This function is async-signal-safe.
    void finish() {
        is_finishing_ = true;
        sem_post(&changed_);
    }

  private:
    static constexpr std::chrono::seconds kRestartDelay{1};

    void supervise() {
        std::jthread run;
        uint64_t running_number = 0;
        while (!is_finishing_) {
            if (running_number == wanted_number_) {
                sem_wait(&changed_);
            } else if (run.joinable()) {
                run = {};  // Requests a stop and waits for the thread.
                running_number = 0;
            } else if ((running_number = wanted_number_) != 0) {
                run = std::jthread([this, running_number](const std::stop_token& token) {
                    run_task(running_number, token);
                });
            }
        }
        run = {};
        finished_();
    }

    void run_task(uint64_t number, const std::stop_token& token) {
        do {
            try {
                return task_(number, token);
            } catch (...) {
                report_(current_exception_message(), token.stop_requested());
            }
        } while (wait_unless_stopped(token, kRestartDelay));
    }

    Task task_;
    Report report_;
    std::function<void()> finished_;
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
            (options_.delegate_lease ? uint32_t{ASSENT_DELEGATE_LEASE} : 0) |
                (options_.signal_readiness ? uint32_t{ASSENT_SIGNAL_READINESS} : 0),
            options_.group.c_str(),
            options_.directory.c_str(),
            null_if_empty(options_.address),
            options_.checkpoint_bytes,
            static_cast<uint32_t>(clamp_ms(options_.member_timeout, 1)),
            options_.log ? &on_log : nullptr,
            &on_mastership,
            &run_handler<&Server::ready_handler>,
            &run_handler<&Server::change_handler>};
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
        const cs_error_t error = assent_replica_dispatch(handle_, timeout_ms);
        if (handler_error_) std::rethrow_exception(std::exchange(handler_error_, nullptr));
        if (error == CS_OK) return true;
        if (supervisor_) supervisor_->finish();
        if (error != CS_ERR_INTERRUPT) check(error);
        return false;
    }

    // The replica keeps serving until the task has ended, because the task may be waiting for it.
    void stop() { supervisor_ ? supervisor_->finish() : assent_replica_stop(handle_); }

    void set_task(TaskSupervisor::Task task) {
        if (supervisor_) throw std::logic_error("while_master() was called twice");
        supervisor_ = std::make_unique<TaskSupervisor>(
            std::move(task),
            [this](const char* message, bool was_cancelled) {
                report_task_error(message, was_cancelled);
            },
            [this] { assent_replica_stop(handle_); });
        supervisor_->set_fencing_number(fencing_number_);
    }

    void end_task() { supervisor_.reset(); }

    std::function<void()> ready_handler;
    std::function<void()> change_handler;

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

    void report_task_error(const char* message, bool was_cancelled) const {
        const std::string text = was_cancelled ? "the master's task failed after it was cancelled: "
                                               : "the master's task failed and will be restarted: ";
        log(was_cancelled ? kLogInfo : kLogError, (text + message).c_str());
    }

    static void on_log(void* instance, int priority, const char* message) {
        static_cast<Instance*>(instance)->server->log(priority, message);
    }

    static void on_mastership(void* instance, uint64_t fencing_number) {
        Server& self = *static_cast<Instance*>(instance)->server;
        self.fencing_number_ = fencing_number;
        if (self.supervisor_) self.supervisor_->set_fencing_number(fencing_number);
    }

    template <auto kHandler> static void run_handler(void* instance) noexcept {
        Server& self = *static_cast<Instance*>(instance)->server;
        try {
            if (self.*kHandler) (self.*kHandler)();
        } catch (...) {
            if (!self.handler_error_) self.handler_error_ = std::current_exception();
        }
    }

    ReplicaOptions options_;
    std::unique_ptr<Instance> instance_;
    assent_replica_t* handle_ = nullptr;
    uint64_t fencing_number_ = 0;
    std::unique_ptr<TaskSupervisor> supervisor_;
    std::exception_ptr handler_error_;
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

template <typename T>
Replica<T>::Replica(ReplicaOptions options)
    : server_(std::make_unique<detail::Server>(std::move(options), detail::Instance::make<T>())) {}

// The task ends before `server_` is destroyed, because the task uses this object.
template <typename T> Replica<T>::~Replica() { server_->end_task(); }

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

template <typename T> void Replica<T>::while_master(std::function<void(Mastership<T>&)> task) {
    server_->set_task(
        [this, task = std::move(task)](uint64_t number, const std::stop_token& token) {
            Mastership<T> mastership(*this, number, token);
            task(mastership);
        });
}

template <typename T> void Replica<T>::on_ready(std::function<void(const T&)> handler) {
    server_->ready_handler = [this, handler = std::move(handler)] { handler(state()); };
}

template <typename T> void Replica<T>::on_change(std::function<void(const T&)> handler) {
    server_->change_handler = [this, handler = std::move(handler)] { handler(state()); };
}

template <typename T> const T& Replica<T>::state() const {
    return server_->instance().template object_as<T>();
}

template <typename T> assent_replica_t* Replica<T>::handle() const { return server_->handle(); }

}  // namespace assent

#endif
