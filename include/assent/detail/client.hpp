// Implements Result and Client. This file is part of <assent/machine.hpp>.
#ifndef ASSENT_DETAIL_CLIENT_HPP
#define ASSENT_DETAIL_CLIENT_HPP

#include <pthread.h>

#include <atomic>
#include <climits>
#include <list>
#include <mutex>

namespace assent {
namespace detail {

inline const char* null_if_empty(const std::string& text) {
    return text.empty() ? nullptr : text.c_str();
}

inline int clamp_ms(std::chrono::milliseconds duration, int minimum) {
    return static_cast<int>(std::clamp<int64_t>(duration.count(), minimum, INT_MAX));
}

// Returns the exception for a result other than ASSENT_CALL_OK. `description` may be null.
inline std::exception_ptr make_error(const assent_result_t& result,
                                     const Description* description) {
    const std::string message = result.message;
    const int code = result.exit_code;
    const assent_cause_t cause = result.cause;
    switch (result.status) {
        case ASSENT_CALL_REFUSED: {
            const Refused refused(result.error_name, message);
            if (description)
                for (const auto& refusal : description->refusals)
                    if (refusal.name == refused.name()) return refusal.make(refused);
            return std::make_exception_ptr(refused);
        }
        case ASSENT_CALL_INVALID: return std::make_exception_ptr(Invalid(message, code, cause));
        case ASSENT_CALL_UNSUPPORTED:
            return std::make_exception_ptr(Unsupported(message, code, cause));
        case ASSENT_CALL_FAILED: return std::make_exception_ptr(Failed(message, code, cause));
        case ASSENT_CALL_NO_RESULT: return std::make_exception_ptr(NoResult(message, code, cause));
        case ASSENT_CALL_FENCED: return std::make_exception_ptr(Fenced(message, code, cause));
        case ASSENT_CALL_NOT_DONE: return std::make_exception_ptr(NotDone(message, code, cause));
        case ASSENT_CALL_OUTCOME_UNKNOWN:
            return std::make_exception_ptr(OutcomeUnknown(message, code, cause));
        default: return std::make_exception_ptr(Error(result.status, code, message, cause));
    }
}

// A call with its encoded arguments.
struct Call {
    const char* method;
    assent_method_kind_t kind;
    std::string arguments;
    assent_read_level_t level = ASSENT_READ_LINEARIZABLE;
    uint32_t version = 0;
    uint32_t flags = 0;
    const char* idempotency_key = nullptr;

    assent_call_t view() const {
        return {sizeof(assent_call_t), kind,   method,  arguments.data(),
                arguments.size(),      level,  version, flags,
                idempotency_key,       nullptr};
    }
    // `key` must outlive the call.
    Call with_key(const std::string& key) && {
        if (key.empty() || key.size() > 255 || key.find('\0') != std::string::npos)
            throw Invalid("an idempotency key must have 1 to 255 bytes, none of which is 0");
        idempotency_key = key.c_str();
        return std::move(*this);
    }
};

template <typename T, Method M, typename... Arguments>
Call make_call(M method, const Arguments&... arguments) {
    const Description& description = description_of<T>();
    const MethodEntry* entry = description.find(method);
    if (!entry)
        throw Invalid(
            "the method is not registered, or was replaced by one with other parameters. Add it in "
            "describe() with methods.add().");
    return {entry->name.c_str(),
            Signature<M>::kIsQuery ? ASSENT_METHOD_QUERY : ASSENT_METHOD_COMMAND,
            detail::encode_for<M>(arguments...),
            ASSENT_READ_LINEARIZABLE,
            description.version,
            entry->flags};
}

template <typename T, Method M, typename... Arguments>
Call make_watched_call(M query, const Arguments&... arguments) {
    static_assert(Signature<M>::kIsQuery, "only a const method can be watched");
    return detail::make_call<T>(query, arguments...);
}

template <typename T, Method M, typename... Arguments>
Call make_idempotent_call(const std::string& key, M command, const Arguments&... arguments) {
    static_assert(!Signature<M>::kIsQuery, "a const method needs no idempotency key");
    return detail::make_call<T>(command, arguments...).with_key(key);
}

using ResultCallback = std::function<void(const assent_result_t&)>;

// `description` may be null.
template <typename R, typename Changed>
ResultCallback make_watch_callback(Changed changed, const Description* description) {
    static_assert(std::is_invocable_v<Changed&, Result<R>>,
                  "the callback must take an assent::Result of the query's result type");
    // The callback may be move-only, which std::function does not permit.
    return [shared = std::make_shared<Changed>(std::move(changed)), description](
               const assent_result_t& result) { (*shared)(Result<R>(result, description)); };
}

[[noreturn]] inline void throw_cancelled() { throw Fenced("the master's task has been cancelled"); }

// Replaces the daemon and the clock for the master's task in a TestCluster.
class Simulation {
  public:
    virtual ~Simulation() = default;

    virtual uint64_t id() const = 0;
    virtual void join() = 0;
    virtual void call(const Call& call, const ResultCallback& done) = 0;
    virtual void call_async(const Call& call, ResultCallback done) = 0;
    virtual Watch watch(const Call& call, ResultCallback changed) = 0;
    virtual cs_error_t dispatch(int timeout_ms) = 0;
    // Waits until `is_done` returns true, the simulated `duration` has passed or the task is
    // cancelled. Returns false if the task is cancelled.
    virtual bool wait_for(std::chrono::milliseconds duration,
                          const std::function<bool()>& is_done = nullptr) = 0;
};

// Returns a counter that fork() increments in the child. Unlike getpid(), it needs no system call.
inline const uint64_t& get_fork_count() {
    static uint64_t count = 0;
    [[maybe_unused]] static const int result = pthread_atfork(nullptr, nullptr, [] { ++count; });
    return count;
}

// Owns an assent_client_t and the callbacks of its outstanding calls and its watches.
class Connection : public std::enable_shared_from_this<Connection> {
  public:
    Connection(assent_replica_t* replica, const std::string& group, const ClientOptions& options,
               const Description* description)
        : description_(description), has_replica_(replica), group_(group), options_(options) {
        const Acks wanted = options.acks.value_or(Acks{});
        const assent_acks_t acks{wanted.scope, wanted.nodes.data(), wanted.nodes.size()};
        const assent_client_options_t converted = {sizeof converted,
                                                   static_cast<uint32_t>(
                                                       clamp_ms(options.timeout, 1)),
                                                   null_if_empty(group),
                                                   null_if_empty(options.address),
                                                   null_if_empty(options.key_file),
                                                   replica,
                                                   options.fencing_number,
                                                   options.acks ? &acks : nullptr};
        check(assent_client_open(&converted, &handle_));
    }
    Connection(Simulation& simulation, const Description* description)
        : description_(description), simulation_(&simulation) {}
    Connection(const Connection&) = delete;
    // An inherited client is not closed, because its threads and locks belong to the parent.
    ~Connection() {
        delete successor_.load();
        if (!is_inherited()) assent_client_close(handle_);
    }

    // Returns this connection or, in a child of fork(), its replacement, which is opened on demand.
    Connection& current() {
        if (!is_inherited() || simulation_) return *this;
        if (has_replica_)
            throw NotDone("a child of fork() cannot use its parent's replica; open a new client");
        if (!successor_) {
            auto* opened =
                new auto(std::make_shared<Connection>(nullptr, group_, options_, description_));
            if (decltype(opened) none = nullptr; !successor_.compare_exchange_strong(none, opened))
                delete opened;
        }
        return (*successor_)->current();
    }

    // See assent_client_cancel(). A simulation knows by itself that its task is cancelled.
    void cancel() {
        if (!simulation_) assent_client_cancel(handle_);
    }

    int fd() const { return simulation_ ? -1 : assent_client_fd_get(handle_); }
    uint64_t id() const { return simulation_ ? simulation_->id() : assent_client_id_get(handle_); }

    template <typename R> R call(const Call& call) {
        const assent_call_t view = call.view();
        Waiter<R> waiter{description_};
        if (simulation_) {
            simulation_->call(call, [&waiter](const assent_result_t& result) {
                Waiter<R>::receive(&result, &waiter);
            });
        } else {
            check(assent_client_call_wait(handle_, &view, &Waiter<R>::receive, &waiter));
        }
        return waiter.take();
    }

    void join(std::chrono::milliseconds timeout) {
        if (simulation_) return simulation_->join();
        Waiter<void> waiter{description_};
        check(assent_client_join(handle_, static_cast<uint32_t>(clamp_ms(timeout, 1)),
                                 &Waiter<void>::receive, &waiter));
        waiter.take();
    }

    template <typename R, typename Done> void call_async(const Call& call, Done done) {
        static_assert(std::is_invocable_v<Done&, Result<R>>,
                      "the callback must take an assent::Result of the method's result type");
        Pending* pending = add_pending(std::make_unique<PendingWith<R, Done>>(std::move(done)));
        if (simulation_)
            return simulation_->call_async(call, [pending](const assent_result_t& result) {
                complete(&result, pending);
            });
        const assent_call_t view = call.view();
        if (const cs_error_t error = assent_client_call(handle_, &view, &complete, pending);
            error != CS_OK) {
            const std::unique_ptr<Pending> unused = remove_pending(*pending);
            check(error);
        }
    }

    template <typename R, typename Changed> Watch watch(const Call& call, Changed changed) {
        return add_watch(call, make_watch_callback<R>(std::move(changed), description_));
    }

    template <typename R, typename Predicate>
    R wait_until(const Call& call, Predicate& is_wanted, std::chrono::milliseconds timeout) {
        if (simulation_) {
            std::optional<R> value;
            const bool is_running = simulation_->wait_for(timeout, [&] {
                if (!is_wanted(std::as_const(value.emplace(this->call<R>(call))))) value.reset();
                return value.has_value();
            });
            if (!is_running) throw_cancelled();
            if (!value) throw_timeout(call, timeout);
            return std::move(*value);
        }
        using Clock = std::chrono::steady_clock;
        const Clock::time_point start = Clock::now();
        const assent_call_t view = call.view();
        uint64_t id = 0;
        check(assent_client_watch(handle_, &view, nullptr, nullptr, &id));
        const Watch owner([this, id] { assent_client_unwatch(handle_, id); });
        for (auto remaining = timeout;;) {
            Waiter<R> waiter{description_};
            const cs_error_t error = assent_client_watch_wait(handle_, id, clamp_ms(remaining, 0),
                                                              &Waiter<R>::receive, &waiter);
            if (error != CS_ERR_TIMEOUT && !(waiter.result && waiter.result->is_contact_lost())) {
                check(error);
                if (R value = waiter.take(); is_wanted(std::as_const(value))) return value;
            }
            remaining =
                timeout - std::chrono::ceil<std::chrono::milliseconds>(Clock::now() - start);
            if (remaining.count() <= 0) throw_timeout(call, timeout);
        }
    }

    void dispatch(int timeout_ms) {
        const cs_error_t error = simulation_ ? simulation_->dispatch(timeout_ms)
                                             : assent_client_dispatch(handle_, timeout_ms);
        // The first return lets a task test its stop token. A loop that does not would then spin.
        if (error != CS_ERR_INTERRUPT || std::exchange(has_seen_cancellation_, true)) check(error);
        if (callback_error_) std::rethrow_exception(std::exchange(callback_error_, nullptr));
    }

    size_t outstanding() {
        const std::lock_guard lock(mutex_);
        return pending_.size();
    }

  private:
    template <typename R> struct Waiter {
        const Description* description;
        std::optional<Result<R>> result{};
        std::exception_ptr error{};

        static void receive(const assent_result_t* result, void* user) noexcept {
            Waiter& waiter = *static_cast<Waiter*>(user);
            try {
                waiter.result.emplace(*result, waiter.description);
            } catch (...) {
                waiter.error = std::current_exception();
            }
        }
        R take() {
            if (error) std::rethrow_exception(error);
            return std::move(result.value()).value();
        }
    };

    struct Pending {
        virtual ~Pending() = default;
        virtual void deliver(const assent_result_t& result) = 0;

        Connection* owner = nullptr;
        std::list<std::unique_ptr<Pending>>::iterator position;
    };

    template <typename R, typename Done> struct PendingWith final : Pending {
        explicit PendingWith(Done callback) : done(std::move(callback)) {}
        void deliver(const assent_result_t& result) override {
            done(Result<R>(result, owner->description_));
        }

        Done done;
    };

    static void check(cs_error_t error) {
        if (error == CS_ERR_INTERRUPT) throw_cancelled();
        if (error != CS_OK) throw NotDone(assent_error_detail());
    }

    [[noreturn]] static void throw_timeout(const Call& call, std::chrono::milliseconds timeout) {
        throw NotDone("the query '" + std::string(call.method) +
                          "' did not return the expected result within " +
                          std::to_string(timeout.count()) + " ms",
                      124);
    }

    bool is_inherited() const { return fork_count_ != initial_fork_count_; }

    Pending* add_pending(std::unique_ptr<Pending> owned) {
        const std::lock_guard lock(mutex_);
        Pending* pending = owned.get();
        pending->owner = this;
        pending->position = pending_.insert(pending_.end(), std::move(owned));
        return pending;
    }

    std::unique_ptr<Pending> remove_pending(Pending& pending) {
        const std::lock_guard lock(mutex_);
        std::unique_ptr<Pending> owned = std::move(*pending.position);
        pending_.erase(pending.position);
        return owned;
    }

    static void complete(const assent_result_t* result, void* user) noexcept {
        Connection& self = *static_cast<Pending*>(user)->owner;
        try {
            self.remove_pending(*static_cast<Pending*>(user))->deliver(*result);
        } catch (...) {
            if (!self.callback_error_) self.callback_error_ = std::current_exception();
        }
    }

    Watch add_watch(const Call& call, ResultCallback callback) {
        if (simulation_) return simulation_->watch(call, std::move(callback));
        const assent_call_t view = call.view();
        uint64_t id = 0;
        // The lock makes a thread that already has the first result wait for the callback.
        const std::lock_guard lock(mutex_);
        check(assent_client_watch(handle_, &view, &report_change, this, &id));
        watches_[id] = std::move(callback);
        return Watch([connection = weak_from_this(), id] {
            if (const auto self = connection.lock(); self && !self->is_inherited())
                self->remove_watch(id);
        });
    }

    // Returns the callback, because its destructor may cancel another watch and needs the lock.
    ResultCallback remove_watch(uint64_t id) {
        assent_client_unwatch(handle_, id);
        const std::lock_guard lock(mutex_);
        return std::move(watches_.extract(id).mapped());
    }

    ResultCallback find_watch(uint64_t id) {
        const std::lock_guard lock(mutex_);
        const auto found = watches_.find(id);
        return found == watches_.end() ? nullptr : found->second;
    }

    static void report_change(const assent_result_t* result, void* user) noexcept {
        Connection& self = *static_cast<Connection*>(user);
        try {
            if (const ResultCallback callback = self.find_watch(result->watch)) callback(*result);
        } catch (...) {
            if (!self.callback_error_) self.callback_error_ = std::current_exception();
        }
    }

    const Description* description_;
    const bool has_replica_ = false;
    const std::string group_{};
    const ClientOptions options_{};
    const uint64_t& fork_count_ = get_fork_count();
    const uint64_t initial_fork_count_ = fork_count_;
    // The replacement of an inherited connection. No lock protects it, because a lock could have
    // been held during fork().
    std::atomic<std::shared_ptr<Connection>*> successor_ = nullptr;
    // Exactly one of these two pointers is set.
    Simulation* simulation_ = nullptr;
    assent_client_t* handle_ = nullptr;
    // Protects `pending_` and `watches_`.
    std::mutex mutex_;
    std::list<std::unique_ptr<Pending>> pending_;
    std::map<uint64_t, ResultCallback> watches_;
    // Only the thread that dispatches uses these fields.
    bool has_seen_cancellation_ = false;
    std::exception_ptr callback_error_;
};

}  // namespace detail

template <typename R>
Result<R>::Result(const assent_result_t& result, const detail::Description* description)
    : status_(result.status), index_(result.index), flags_(result.flags) {
    if (status_ != ASSENT_CALL_OK) {
        error_ = detail::make_error(result, description);
    } else if constexpr (!std::is_void_v<R>) {
        try {
            detail::from_bytes({static_cast<const char*>(result.data), result.length}, value_);
        } catch (const detail::EncodingError& error) {
            status_ = ASSENT_CALL_NO_RESULT;
            error_ = std::make_exception_ptr(NoResult(
                std::string("the method ran, but its result cannot be decoded: ") + error.what()));
        }
    }
}

template <typename R> std::add_lvalue_reference_t<const R> Result<R>::value() const& {
    if (error_) std::rethrow_exception(error_);
    if constexpr (!std::is_void_v<R>) return value_;
}

template <typename R> R Result<R>::value() && {
    if (error_) std::rethrow_exception(error_);
    if constexpr (!std::is_void_v<R>) return std::move(value_);
}

template <typename T>
Client<T>::Client(assent_replica_t* replica, const std::string& group,
                  const ClientOptions& options) {
    const detail::Description* description = nullptr;
    if constexpr (!std::is_void_v<T>) description = &detail::description_of<T>();
    connection_ = std::make_shared<detail::Connection>(replica, group, options, description);
}

template <typename T>
Client<T>::Client(detail::Simulation& simulation)
    : connection_(std::make_shared<detail::Connection>(simulation, &detail::description_of<T>())) {}

template <typename T>
template <detail::MethodOf<T> M, typename... Arguments>
detail::ResultOf<M> Client<T>::call(M method, const Arguments&... arguments) {
    return connection_->current().call<detail::ResultOf<M>>(
        detail::make_call<T>(method, arguments...));
}

template <typename T>
template <typename R, typename... Arguments>
R Client<T>::call(const std::string& method, const Arguments&... arguments) {
    return connection_->current().call<R>(
        {method.c_str(), ASSENT_METHOD_UNSPECIFIED, detail::encode_untyped(arguments...)});
}

template <typename T>
template <detail::MethodOf<T> M, typename... Arguments>
detail::ResultOf<M> Client<T>::call_local(M query, const Arguments&... arguments) {
    static_assert(detail::Signature<M>::kIsQuery, "call_local() takes a const method");
    detail::Call call = detail::make_call<T>(query, arguments...);
    call.level = ASSENT_READ_LOCAL;
    return connection_->current().call<detail::ResultOf<M>>(call);
}

template <typename T>
template <typename R, typename... Arguments>
R Client<T>::call_local(const std::string& query, const Arguments&... arguments) {
    return connection_->current().call<R>({query.c_str(), ASSENT_METHOD_QUERY,
                                           detail::encode_untyped(arguments...),
                                           ASSENT_READ_LOCAL});
}

template <typename T>
template <typename Done, detail::MethodOf<T> M, typename... Arguments>
void Client<T>::call_async(Done done, M method, const Arguments&... arguments) {
    connection_->current().call_async<detail::ResultOf<M>>(detail::make_call<T>(method,
                                                                                arguments...),
                                                           std::move(done));
}

template <typename T>
template <typename R, typename Done, typename... Arguments>
void Client<T>::call_async(Done done, const std::string& method, const Arguments&... arguments) {
    connection_->current().call_async<R>({method.c_str(), ASSENT_METHOD_UNSPECIFIED,
                                          detail::encode_untyped(arguments...)},
                                         std::move(done));
}

template <typename T>
template <detail::MethodOf<T> M, typename... Arguments>
detail::ResultOf<M> Client<T>::call_idempotent(const std::string& key, M command,
                                               const Arguments&... arguments) {
    return connection_->current().call<detail::ResultOf<M>>(
        detail::make_idempotent_call<T>(key, command, arguments...));
}

template <typename T>
template <typename R, typename... Arguments>
R Client<T>::call_idempotent(const std::string& key, const std::string& command,
                             const Arguments&... arguments) {
    return connection_->current().call<R>(detail::Call{command.c_str(), ASSENT_METHOD_UNSPECIFIED,
                                                       detail::encode_untyped(arguments...)}
                                              .with_key(key));
}

template <typename T>
template <typename Done, detail::MethodOf<T> M, typename... Arguments>
void Client<T>::call_idempotent_async(const std::string& key, Done done, M command,
                                      const Arguments&... arguments) {
    connection_->current().call_async<detail::ResultOf<M>>(
        detail::make_idempotent_call<T>(key, command, arguments...), std::move(done));
}

template <typename T>
template <typename Changed, detail::MethodOf<T> M, typename... Arguments>
Watch Client<T>::watch(Changed changed, M query, const Arguments&... arguments) {
    return connection_->current().watch<detail::ResultOf<M>>(
        detail::make_watched_call<T>(query, arguments...), std::move(changed));
}

template <typename T>
template <typename R, typename Changed, typename... Arguments>
Watch Client<T>::watch(Changed changed, const std::string& query, const Arguments&... arguments) {
    return connection_->current().watch<R>({query.c_str(), ASSENT_METHOD_QUERY,
                                            detail::encode_untyped(arguments...)},
                                           std::move(changed));
}

template <typename T>
template <typename Predicate, detail::MethodOf<T> M, typename... Arguments>
detail::ResultOf<M> Client<T>::wait_until(Predicate is_wanted, std::chrono::milliseconds timeout,
                                          M query, const Arguments&... arguments) {
    return connection_->current().wait_until<detail::ResultOf<M>>(
        detail::make_watched_call<T>(query, arguments...), is_wanted, timeout);
}

template <typename T>
template <typename R, typename Predicate, typename... Arguments>
R Client<T>::wait_until(Predicate is_wanted, std::chrono::milliseconds timeout,
                        const std::string& query, const Arguments&... arguments) {
    return connection_->current().wait_until<R>({query.c_str(), ASSENT_METHOD_QUERY,
                                                 detail::encode_untyped(arguments...)},
                                                is_wanted, timeout);
}

template <typename T> void Client<T>::dispatch(std::chrono::milliseconds timeout) {
    connection_->current().dispatch(detail::clamp_ms(timeout, 0));
}

template <typename T> void Client<T>::wait() {
    while (outstanding() > 0) connection_->current().dispatch(-1);
}

template <typename T> size_t Client<T>::outstanding() const {
    return connection_->current().outstanding();
}

template <typename T> int Client<T>::fd() const { return connection_->current().fd(); }

template <typename T> void Client<T>::join(std::chrono::milliseconds timeout) {
    connection_->current().join(timeout);
}

template <typename T> uint64_t Client<T>::id() const { return connection_->current().id(); }

}  // namespace assent

#endif
