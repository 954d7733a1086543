// A header-only C++ wrapper for libassent. Handles close themselves, callbacks are std::function
// objects, and errors throw LibraryError. Each method has the contract of the corresponding
// function in assent.h.
//
// Exceptions never pass through the C library. If a callback throws, the handle is finalized so
// that no further callback runs, and dispatch() rethrows the exception. An application must then
// restart from the contents of its store.
#ifndef ASSENT_ASSENT_HPP
#define ASSENT_ASSENT_HPP

#include <assent/assent.h>

#include <assent/detail/handle.hpp>
#include <assent/errors.hpp>
#include <chrono>
#include <condition_variable>
#include <cstring>
#include <exception>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

namespace assent {

inline void check(cs_error_t error) {
    if (error != CS_OK) throw LibraryError(error, assent_error_detail());
}

// A copy of an assent_receipt_t that owns its data.
struct Receipt {
    uint32_t node = 0;
    uint32_t pid = 0;
    std::string name;
    bool has_acknowledged = false;
    // Empty if the acknowledgement is missing, or if the result is not known.
    std::optional<std::string> result;
};

// The applications for which a write waits, such as {ASSENT_ACKS_NODES, {1, 3}}.
struct Acks {
    assent_ack_scope_t scope = ASSENT_ACKS_MAJORITY;
    std::vector<uint32_t> nodes{};
};

// A copy of an assent_reply_t that owns its data.
struct Answer {
    assent_outcome_t outcome = ASSENT_NOT_DONE;
    cs_error_t error = CS_OK;
    int code = 0;
    uint64_t index = 0;
    uint64_t epoch = 0;
    assent_write_id_t id{};
    std::string data;
    std::string reason;
    assent_cause_t cause = ASSENT_CAUSE_NONE;
    std::vector<Receipt> receipts;

    Answer() = default;
    explicit Answer(const assent_reply_t& reply)
        : outcome(reply.outcome), error(reply.error), code(reply.code), index(reply.index),
          epoch(reply.epoch), id(reply.id),
          data(static_cast<const char*>(reply.data ? reply.data : ""), reply.length),
          reason(reply.reason), cause(reply.cause) {
        for (size_t i = 0; i < reply.receipt_count; ++i) {
            const assent_receipt_t& source = reply.receipts[i];
            receipts.push_back(
                {source.node, source.pid, source.name, source.has_acknowledged != 0, {}});
            if (source.has_result)
                receipts.back().result = detail::view_bytes(source.data, source.length);
        }
    }
    explicit operator bool() const { return error == CS_OK; }
};

inline std::string_view bytes_of(const assent_entry_t& entry) {
    return detail::view_bytes(entry.data, entry.length);
}

// Builds an operation for txn_wait(). The operation refers to `key` and `value` without copying
// them, so both must outlive it.
inline assent_op_t op(assent_op_kind_t kind, std::string_view key, std::string_view value = {},
                      uint64_t number = 0) {
    return {kind, key.data(), key.size(), value.data(), value.size(), number};
}

struct TxnAnswer : Answer {
    struct Found {
        std::string key;
        std::optional<std::string> value;
        uint64_t version = 0;
    };
    // The results of the transaction's get operations, in order.
    std::vector<Found> found{};
};

struct Claimant {
    std::string name;
    std::string holder;
    // 0 if the client is waiting.
    uint64_t fencing_number = 0;
    uint64_t since_ms = 0;
    uint32_t node = 0;
};

// An acquired claim. The destructor releases the claim but cannot report whether it had already
// been lost. The claim is renewed only during calls to the library, so use run() for blocking work.
// A Claim must not outlive its Handle.
class Claim {
  public:
    Claim(Claim&& other) noexcept
        : handle_(other.handle_), claim_id_(std::exchange(other.claim_id_, 0)),
          fencing_number_(other.fencing_number_), ttl_ms_(other.ttl_ms_) {}
    Claim& operator=(Claim&&) = delete;
    ~Claim() { release(); }

    // Returns the claim ID, which ASSENT_PUT uses to attach a key to the claim.
    uint64_t get() const { return claim_id_; }
    uint64_t fencing_number() const { return fencing_number_; }
    // Returns how long the claim is guaranteed to remain held, and sends a renewal if one is due.
    // If the result is 0, stop using the protected resource.
    uint32_t valid_for_ms() const noexcept {
        assent_claim_state_t state{};
        state.size = sizeof state;
        return assent_claim_check(handle_, claim_id_, &state) == CS_OK ? state.valid_for_ms : 0;
    }
    // Throws a LibraryError with CS_ERR_FAILED_OPERATION if the claim is no longer guaranteed to be
    // held.
    void require_held() const {
        if (valid_for_ms() == 0)
            throw LibraryError(CS_ERR_FAILED_OPERATION,
                               "the claim is lost: it was released, or not renewed in time", 109,
                               ASSENT_CALL_FENCED, ASSENT_CAUSE_LEASE_ENDED);
    }
    // Calls `work` while a background thread renews the claim. Throws like require_held() if the
    // claim is not held before or after the call. `work` is not interrupted if the claim is lost,
    // so long-running work must check valid_for_ms() itself.
    template <typename Work> void run(Work&& work) const {
        require_held();
        const Renewer renewer(handle_, claim_id_, ttl_ms_);
        std::forward<Work>(work)();
        require_held();
    }
    // Releases the claim. Returns false if the release was not confirmed, in which case the claim
    // ends as specified by its `ends_with` option.
    bool release(uint32_t timeout_ms = 0) noexcept {
        return !claim_id_ ||
               assent_release_wait(handle_, std::exchange(claim_id_, 0), timeout_ms) == CS_OK;
    }

  private:
    // Renews a claim in a background thread for as long as this object exists.
    class Renewer {
      public:
        Renewer(assent_handle_t handle, uint64_t name, uint32_t ttl_ms)
            : thread_([this, handle, name, ttl_ms] { renew(handle, name, ttl_ms); }) {}
        ~Renewer() {
            {
                const std::lock_guard<std::mutex> lock(mutex_);
                stopping_ = true;
            }
            wake_.notify_one();
            thread_.join();
        }

      private:
        // Calls assent_claim_check() periodically, which performs one round of the library's I/O.
        // The normal interval is short enough for the minimum TTL. A shorter one is used while a
        // renewal is overdue, because the renewal or its reply might be queued behind megabytes of
        // other messages, and each round transfers only one socket buffer of data.
        void renew(assent_handle_t handle, uint64_t claim_id, uint32_t ttl_ms) {
            assent_claim_state_t state{};
            state.size = sizeof state;
            std::unique_lock<std::mutex> lock(mutex_);
            bool is_overdue = false;
            while (!wake_.wait_for(lock, std::chrono::milliseconds(is_overdue ? 1 : 20),
                                   [this] { return stopping_; })) {
                is_overdue = assent_claim_check(handle, claim_id, &state) == CS_OK &&
                             state.valid_for_ms > 0 && state.valid_for_ms < ttl_ms / 8 * 3;
            }
        }

        std::mutex mutex_;
        std::condition_variable wake_;
        bool stopping_ = false;
        std::thread thread_;
    };

    friend class Handle;
    Claim(assent_handle_t handle, uint64_t claim_id, uint64_t number, uint32_t ttl_ms)
        : handle_(handle), claim_id_(claim_id), fencing_number_(number), ttl_ms_(ttl_ms) {}

    assent_handle_t handle_;
    uint64_t claim_id_;
    uint64_t fencing_number_;
    uint32_t ttl_ms_;
};

// The callbacks of a handle. They are called from dispatch(). Leave any that you do not need empty.
struct Callbacks {
    std::function<void(bool connected, const std::string& reason)> connection;
    std::function<void()> writable;
    std::function<void(const assent_entry_t&)> prepare;
    std::function<void(const assent_entry_t&)> promised;
    std::function<void(const assent_entry_t&)> confirm;
    std::function<void(uint64_t index, const std::string& reason)> cancel;
    std::function<void(uint64_t from)> withdraw;
    std::function<void(uint64_t query, std::string_view data)> query;
    std::function<void(bool master, uint64_t epoch)> role;
    std::function<void(const assent_application_state_t&)> application;
    std::function<void(uint64_t snapshot, int fd)> snapshot_save;
    std::function<void(uint64_t snapshot, int fd, uint64_t length, uint64_t index,
                       const assent_cluster_id_t&)>
        snapshot_load;
    std::function<void(uint64_t index)> digest;
    std::function<void(uint64_t index)> checkpoint;
    std::function<void(bool valid, const char* reason)> validity;
    // Receives the members in index order among the confirmed writes. Respond with applied().
    std::function<void(const assent_entry_t&, const assent_membership_t&)> members;
    // Receives the events of the membership that join() starts.
    std::function<void(const assent_member_event_t&)> member_event;
};

class Handle {
  public:
    using Done = std::function<void(const assent_reply_t&)>;

    // Opens a handle. The `model` and `size` fields and the callback pointers in `options` are
    // ignored.
    explicit Handle(Callbacks callbacks = {}, assent_model_v1_data_t options = {})
        : shared_(std::make_unique<SharedState>(std::move(callbacks))) {
        install_callbacks(options);
        handle_ = shared_->handle.emplace(options, shared_.get(), check).get();
    }
    Handle(Handle&& other) noexcept
        : handle_(std::exchange(other.handle_, 0)), shared_(std::move(other.shared_)) {}
    Handle& operator=(Handle&& other) noexcept {
        shared_ = std::move(other.shared_);
        handle_ = std::exchange(other.handle_, 0);
        return *this;
    }
    Handle(const Handle&) = delete;
    Handle& operator=(const Handle&) = delete;
    // The handle must not be destroyed while another thread is dispatching it.
    ~Handle() = default;

    assent_handle_t get() const { return handle_; }
    int fd() const {
        int fd = -1;
        check(assent_fd_get(handle_, &fd));
        return fd;
    }
    // Returns false if CS_DISPATCH_ONE_NONBLOCKING found no pending callback. If a callback threw
    // an exception, the handle has been finalized and the exception is rethrown.
    bool dispatch(cs_dispatch_flags_t flags = CS_DISPATCH_ALL) {
        const cs_error_t error = assent_dispatch(handle_, flags);
        if (shared_ && shared_->thrown)
            std::rethrow_exception(std::exchange(shared_->thrown, nullptr));
        if (error == CS_ERR_TRY_AGAIN) return false;
        check(error);
        return true;
    }
    // Closes the handle. This may be called from a callback.
    void finalize() noexcept {
        if (std::exchange(handle_, 0)) shared_->handle->finalize();
    }
    assent_state_t state() const {
        assent_state_t state{};
        state.size = sizeof state;
        check(assent_state_get(handle_, &state));
        return state;
    }

    // ---- Client role. write(), read() and write_as() return false if the queue is full. The
    // `writable` callback then reports when to retry.
    bool write(std::string_view data, Done done = nullptr, uint32_t timeout_ms = 0) {
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_write(handle_, data.data(), data.size(), timeout_ms, fn, user);
        });
    }
    bool write_acked(std::string_view data, const Acks& acks, Done done, uint32_t timeout_ms = 0) {
        const assent_acks_t terms{acks.scope, acks.nodes.data(), acks.nodes.size()};
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_write_acked(handle_, data.data(), data.size(), &terms, timeout_ms, fn,
                                      user);
        });
    }
    bool read(std::string_view query, Done done, assent_read_level_t level = ASSENT_READ_MASTER,
              uint64_t index = 0, uint32_t timeout_ms = 0) {
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_read(handle_, level, index, query.data(), query.size(), timeout_ms, fn,
                               user);
        });
    }
    // Submits a write under an ID that the caller preserves across restarts. See assent_write_as()
    // for the rules.
    bool write_as(const assent_write_id_t& id, uint64_t first_unanswered, std::string_view data,
                  Done done = nullptr, uint32_t timeout_ms = 0) {
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_write_as(handle_, &id, first_unanswered, data.data(), data.size(),
                                   timeout_ms, fn, user);
        });
    }
    // The blocking methods do not throw if the request itself fails. Check the returned Answer.
    Answer write_wait(std::string_view data, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_write_wait(handle_, data.data(), data.size(), timeout_ms, reply);
        });
    }
    Answer write_acked_wait(std::string_view data, const Acks& acks = {}, uint32_t timeout_ms = 0) {
        const assent_acks_t terms{acks.scope, acks.nodes.data(), acks.nodes.size()};
        return wait([&](assent_reply_t** reply) {
            return assent_write_acked_wait(handle_, data.data(), data.size(), &terms, timeout_ms,
                                           reply);
        });
    }
    Answer read_wait(std::string_view query, assent_read_level_t level = ASSENT_READ_MASTER,
                     uint64_t index = 0, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_read_wait(handle_, level, index, query.data(), query.size(), timeout_ms,
                                    reply);
        });
    }
    Answer write_as_wait(const assent_write_id_t& id, uint64_t first_unanswered,
                         std::string_view data, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_write_as_wait(handle_, &id, first_unanswered, data.data(), data.size(),
                                        timeout_ms, reply);
        });
    }
    // Requests a client ID for write_as(), and returns it in Answer::id.
    Answer identity_wait(uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_identity_wait(handle_, timeout_ms, reply);
        });
    }
    // Requests the group's status. Answer::code is 0 if the group can accept writes, and
    // Answer::data contains the status as JSON.
    Answer status_wait(uint32_t timeout_ms = 0) {
        return wait(
            [&](assent_reply_t** reply) { return assent_status_wait(handle_, timeout_ms, reply); });
    }
    Answer outcome_wait(const assent_write_id_t& id, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_outcome_wait(handle_, &id, timeout_ms, reply);
        });
    }

    // Starts to join the group. The events go to Callbacks::member_event. `size` is ignored.
    void join(assent_join_options_t options = {}) {
        options.size = sizeof options;
        const auto deliver = [](assent_handle_t handle, const assent_member_event_t* event,
                                void* context) {
            const auto& callback = shared_state(context)->callbacks.member_event;
            if (callback) run_callback(handle, shared_state(context), [&] { callback(*event); });
        };
        check(assent_join(handle_, &options, deliver, shared_.get()));
    }
    // These two methods return false if the handle is not a member.
    bool acknowledge(uint64_t index, std::string_view result = {}) {
        return check_response(assent_acknowledge(handle_, index, result.data(), result.size()));
    }
    bool leave(uint32_t timeout_ms = 0) {
        return check_response(assent_leave(handle_, timeout_ms));
    }

    // Acquires a claim. With ASSENT_CLAIM_NO_WAIT, std::nullopt means that another client holds the
    // claim, and a timeout throws, because it means that the group is unavailable. Without that
    // flag, std::nullopt means that the timeout has expired. See also assent_error_detail().
    std::optional<Claim> claim_wait(const std::string& name, assent_claim_options_t options = {},
                                    uint32_t timeout_ms = 0) {
        options.size = sizeof options;
        options.name = name.empty() ? nullptr : name.c_str();
        uint64_t claim = 0, number = 0;
        const cs_error_t error = assent_claim_wait(handle_, &options, timeout_ms, &claim, &number);
        if (error == (options.flags & ASSENT_CLAIM_NO_WAIT ? CS_ERR_EXIST : CS_ERR_TIMEOUT))
            return std::nullopt;
        check(error);
        constexpr uint32_t kDefaultTtlMs = 10'000;
        return Claim(handle_, claim, number, options.ttl_ms ? options.ttl_ms : kDefaultTtlMs);
    }
    std::vector<Claimant> claims_wait(const std::string& prefix = {}, uint32_t timeout_ms = 0) {
        std::vector<Claimant> claimants;
        const auto add = [](const assent_claimant_t* c, void* output) {
            static_cast<std::vector<Claimant>*>(output)->push_back(
                {c->name, c->holder, c->fencing_number, c->since_ms, c->node});
        };
        assent_reply_t* raw = nullptr;
        const cs_error_t error = assent_claims_wait(handle_, prefix.c_str(), timeout_ms, &raw);
        const Reply reply(raw, assent_reply_free);
        if (reply && error != CS_OK)
            throw LibraryError(error, reply->reason, reply->code, ASSENT_CALL_NOT_DONE,
                               reply->cause);
        check(error);
        check(assent_claims_each(raw, add, &claimants));
        return claimants;
    }
    // If a comparison failed, the outcome is ASSENT_CONFIRMED and the error is CS_ERR_EXIST.
    TxnAnswer txn_wait(const std::vector<assent_op_t>& ops, uint32_t timeout_ms = 0) {
        const auto add = [](const assent_op_t* result, void* output) {
            auto& found = static_cast<TxnAnswer*>(output)->found.emplace_back();
            found.key.assign(static_cast<const char*>(result->key), result->key_length);
            if (result->value)
                found.value.emplace(static_cast<const char*>(result->value), result->value_length);
            found.version = result->number;
        };
        assent_reply_t* raw = nullptr;
        const cs_error_t error = assent_txn_wait(handle_, ops.data(), ops.size(), timeout_ms, &raw);
        const Reply reply(raw, assent_reply_free);
        if (!reply) check(error);
        TxnAnswer answer{Answer(*reply)};
        if (reply->length) check(assent_txn_each(raw, add, &answer));
        return answer;
    }

    // ---- Application role. The methods that respond to a callback return false if the daemon no
    // longer expects the response (CS_ERR_NOT_EXIST).
    void attach(uint64_t applied, const assent_cluster_id_t& cluster, const char* group = nullptr) {
        check(assent_application_attach(handle_, group, applied, &cluster));
    }
    void detach() { check(assent_application_detach(handle_)); }
    bool accept(uint64_t token) { return check_response(assent_accept(handle_, token)); }
    bool reject(uint64_t token, const std::string& reason) {
        return check_response(assent_reject(handle_, token, reason.c_str()));
    }
    void applied(uint64_t index, uint64_t durable, std::string_view result = {}) {
        check(assent_applied(handle_, index, durable, result.data(), result.size()));
    }
    bool answer(uint64_t query, std::string_view data) {
        return check_response(assent_answer(handle_, query, nullptr, data.data(), data.size()));
    }
    bool refuse_query(uint64_t query, const std::string& error) {
        return check_response(assent_answer(handle_, query, error.c_str(), nullptr, 0));
    }
    bool snapshot_saved(uint64_t snapshot, uint64_t index, const char* error = nullptr) {
        return check_response(assent_snapshot_saved(handle_, snapshot, index, error));
    }
    bool snapshot_loaded(uint64_t snapshot, const char* error = nullptr) {
        return check_response(assent_snapshot_loaded(handle_, snapshot, error));
    }
    bool digest(uint64_t index, uint64_t value) {
        return check_response(assent_digest(handle_, index, value));
    }
    void prefer_master(uint32_t weight) { check(assent_prefer_master(handle_, weight)); }
    void set_longest_lease(uint64_t duration_ms) {
        check(assent_longest_lease_set(handle_, duration_ms));
    }
    // Returns the index that a linearizable read must include, or nothing if the application does
    // not hold the read lease. See assent_read_index(3).
    std::optional<uint64_t> read_index() {
        uint64_t index = 0;
        const cs_error_t error = assent_read_index(handle_, &index);
        if (error == CS_ERR_TRY_AGAIN) return std::nullopt;
        check(error);
        return index;
    }
    // Returns the clock for leases in microseconds. See assent_lease_clock_get(3).
    uint64_t lease_clock_us() {
        uint64_t time_us = 0;
        check(assent_lease_clock_get(handle_, &time_us));
        return time_us;
    }
    // Names the part of a write that is applied next. See assent_step_begin(3).
    void begin_step(uint64_t index, uint32_t step, const char* name = nullptr) {
        check(assent_step_begin(handle_, index, step, name));
    }

  private:
    using Reply = std::unique_ptr<assent_reply_t, void (*)(assent_reply_t*)>;
    // The state whose address must not change when the Handle is moved.
    struct SharedState {
        explicit SharedState(Callbacks c) : callbacks(std::move(c)) {}
        Callbacks callbacks;
        std::exception_ptr thrown;
        std::optional<detail::OwnedHandle> handle;
    };

    template <typename Fn>
    static void run_callback(assent_handle_t handle, SharedState* shared, Fn&& fn) noexcept {
        try {
            fn();
        } catch (...) {
            shared->thrown = std::current_exception();
            (void)assent_finalize(handle);
        }
    }
    static bool check_response(cs_error_t error) {
        if (error == CS_ERR_NOT_EXIST) return false;
        check(error);
        return true;
    }
    template <typename Call> bool submit(Done done, Call&& call) {
        if (!shared_) check(call(nullptr, nullptr));
        if (done)
            done = [shared = shared_.get(), done = std::move(done)](const assent_reply_t& reply) {
                run_callback(shared->handle->get(), shared, [&] { done(reply); });
            };
        const cs_error_t error = shared_->handle->submit(done, call);
        if (error == CS_ERR_TRY_AGAIN) return false;
        check(error);
        return true;
    }
    template <typename Call> static Answer wait(Call&& call) {
        assent_reply_t* raw = nullptr;
        const cs_error_t error = call(&raw);
        const Reply reply(raw, assent_reply_free);
        if (!reply) check(error);
        return Answer(*reply);
    }

    void install_callbacks(assent_model_v1_data_t& model) const {
        const Callbacks& c = shared_->callbacks;
        model.connection = nullptr, model.writable = nullptr, model.prepare = nullptr,
        model.confirm = nullptr, model.cancel = nullptr;
        model.withdraw = nullptr, model.query = nullptr, model.role = nullptr,
        model.application = nullptr, model.digest = nullptr, model.checkpoint = nullptr;
        model.snapshot_save = nullptr, model.snapshot_load = nullptr, model.promised = nullptr;
        model.validity = nullptr, model.members = nullptr;
        if (c.members)
            model.members = [](assent_handle_t handle, const assent_entry_t* entry,
                               const assent_membership_t* membership, void* context) {
                run_callback(handle, shared_state(context), [&] {
                    shared_state(context)->callbacks.members(*entry, *membership);
                });
            };
        if (c.connection)
            model.connection = [](assent_handle_t handle, int connected, const char* reason,
                                  void* context) {
                run_callback(handle, shared_state(context), [&] {
                    shared_state(context)->callbacks.connection(connected != 0, reason);
                });
            };
        if (c.writable)
            model.writable = [](assent_handle_t handle, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.writable(); });
            };
        if (c.prepare)
            model.prepare = [](assent_handle_t handle, const assent_entry_t* entry, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.prepare(*entry); });
            };
        if (c.promised)
            model.promised = [](assent_handle_t handle, const assent_entry_t* entry,
                                void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.promised(*entry); });
            };
        if (c.confirm)
            model.confirm = [](assent_handle_t handle, const assent_entry_t* entry, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.confirm(*entry); });
            };
        if (c.cancel)
            model.cancel = [](assent_handle_t handle, uint64_t index, const char* reason,
                              void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.cancel(index, reason); });
            };
        if (c.withdraw)
            model.withdraw = [](assent_handle_t handle, uint64_t from, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.withdraw(from); });
            };
        if (c.query)
            model.query = [](assent_handle_t handle, uint64_t query, const void* data,
                             size_t length, void* context) {
                run_callback(handle, shared_state(context), [&] {
                    shared_state(context)->callbacks.query(
                        query, {static_cast<const char*>(data ? data : ""), length});
                });
            };
        if (c.role)
            model.role = [](assent_handle_t handle, int master, uint64_t epoch, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.role(master != 0, epoch); });
            };
        if (c.application)
            model.application = [](assent_handle_t handle, const assent_application_state_t* state,
                                   void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.application(*state); });
            };
        if (c.snapshot_save)
            model.snapshot_save = [](assent_handle_t handle, uint64_t snapshot, int fd,
                                     void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.snapshot_save(snapshot, fd); });
            };
        if (c.snapshot_load)
            model.snapshot_load = [](assent_handle_t handle, uint64_t snapshot, int fd,
                                     uint64_t length, uint64_t index,
                                     const assent_cluster_id_t* cluster, void* context) {
                run_callback(handle, shared_state(context), [&] {
                    shared_state(context)->callbacks.snapshot_load(snapshot, fd, length, index,
                                                                   *cluster);
                });
            };
        if (c.digest)
            model.digest = [](assent_handle_t handle, uint64_t index, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.digest(index); });
            };
        if (c.checkpoint)
            model.checkpoint = [](assent_handle_t handle, uint64_t index, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.checkpoint(index); });
            };
        if (c.validity)
            model.validity = [](assent_handle_t handle, int valid, const char* reason,
                                void* context) {
                run_callback(handle, shared_state(context), [&] {
                    shared_state(context)->callbacks.validity(valid != 0, reason);
                });
            };
    }
    static SharedState* shared_state(void* context) { return static_cast<SharedState*>(context); }

    assent_handle_t handle_ = 0;
    std::unique_ptr<SharedState> shared_;
};

}  // namespace assent

#endif
