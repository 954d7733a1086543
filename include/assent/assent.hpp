// A header-only C++ wrapper for libassent. Handles close themselves, callbacks are std::function
// objects, and errors throw LibraryError. Each method has the contract of the corresponding
// function in assent.h. `<assent/store.hpp>` has the client of the key-value store.
//
// Exceptions never pass through the C library. If a callback throws, the handle is finalized so
// that no further callback runs, and dispatch() rethrows the exception. An application must then
// restart from the contents of its store. In `prepare`, any std::exception but Fatal only rejects
// the write.
#ifndef ASSENT_ASSENT_HPP
#define ASSENT_ASSENT_HPP

#include <assent/assent.h>

#include <assent/acks.hpp>
#include <assent/detail/handle.hpp>
#include <assent/errors.hpp>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace assent {

// Throws a LibraryError unless `error`, the result of a C function, is CS_OK.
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

// A copy of an assent_reply_t that owns its data.
struct [[nodiscard]] Reply {
    assent_outcome_t outcome = ASSENT_NOT_DONE;
    cs_error_t error = CS_OK;
    int exit_code = 0;
    uint64_t index = 0;
    uint64_t epoch = 0;
    assent_write_id_t id{};
    std::string data;
    std::string reason;
    assent_cause_t cause = ASSENT_CAUSE_NONE;
    std::vector<Receipt> receipts;

    Reply() = default;
    explicit Reply(const assent_reply_t& reply)
        : outcome(reply.outcome), error(reply.error), exit_code(reply.exit_code),
          index(reply.index), epoch(reply.epoch), id(reply.id),
          data(static_cast<const char*>(reply.data ? reply.data : ""), reply.length),
          reason(reply.reason), cause(reply.cause) {
        for (size_t i = 0; i < reply.receipt_count; ++i) {
            const assent_receipt_t& source = reply.receipts[i];
            receipts.push_back(
                {source.node, source.pid, source.name, source.has_acknowledged != 0, {}});
            if (source.has_result)
                receipts.back().result = detail::view_bytes(source.result, source.result_length);
        }
    }
    // Returns whether the request has succeeded, or for a status, whether the group accepts writes.
    explicit operator bool() const { return error == CS_OK && exit_code == 0; }
};

// A copy of an assent_entry_t that owns its data, so that an application can respond later.
struct Entry {
    uint64_t index = 0;
    uint64_t epoch = 0;
    uint64_t prepare_token = 0;
    std::string data;
    uint64_t time_us = 0;
    uint64_t seed = 0;
    uint32_t node = 0;
    uint32_t version = 0;
    uint64_t elapsed_us = 0;
    assent_cluster_id_t history{};
    uint64_t fencing_number = 0;
    // These two fields are those of assent_caller_t.
    std::string principal;
    bool is_privileged = false;
    uint32_t pid = 0;

    Entry() = default;
    explicit Entry(const assent_entry_t& entry)
        : index(entry.index), epoch(entry.epoch), prepare_token(entry.prepare_token),
          data(detail::view_bytes(entry.data, entry.length)), time_us(entry.time_us),
          seed(entry.seed), node(entry.node), version(entry.version), elapsed_us(entry.elapsed_us),
          history(entry.history), fencing_number(entry.fencing_number),
          principal(entry.caller.principal ? entry.caller.principal : ""),
          is_privileged(entry.caller.is_privileged != 0), pid(entry.pid) {}
};

// A copy of an assent_application_state_t that owns its data.
struct ApplicationState {
    assent_attachment_t state = ASSENT_DETACHED;
    int exit_code = 0;
    std::string reason;
    assent_cluster_id_t cluster{};
    uint64_t next = 0;
    assent_cluster_id_t history{};
};

// The callbacks of a handle. They are called from dispatch(). Leave any that you do not need empty.
// assent_model_initialize(3) describes each of them.
struct Callbacks {
    std::function<void(bool connected, const std::string& reason)> connection;
    std::function<void()> writable;
    std::function<void(const Entry&)> prepare;
    std::function<void(const Entry&)> promised;
    std::function<void(const Entry&)> confirm;
    std::function<void(uint64_t index, const std::string& reason)> cancel;
    std::function<void(uint64_t from)> withdraw;
    std::function<void(uint64_t query, const std::string& data)> query;
    std::function<void(bool master, uint64_t epoch)> role;
    std::function<void(const ApplicationState&)> attached;
    std::function<void(uint64_t snapshot, int fd)> snapshot_save;
    std::function<void(uint64_t snapshot, int fd, uint64_t length, uint64_t index,
                       const assent_cluster_id_t&)>
        snapshot_load;
    std::function<void(uint64_t index)> digest;
    std::function<void(uint64_t index)> checkpoint_requested;
    std::function<void(bool valid, const std::string& reason)> validity;
    // Asks whether snapshot_load would succeed. Respond with snapshot_loaded().
    std::function<void(uint64_t snapshot, int fd, uint64_t length)> snapshot_test;
};

// A client or an application of one group. A method that takes a `Done` callback returns
// false if the queue is full, and Callbacks::writable then reports when to retry. A method that
// returns a Reply does not throw if the request itself fails. A method that responds to a callback
// returns false if the daemon no longer expects the response.
class Handle {
  public:
    // Receives the reply to a request, in dispatch().
    using Done = std::function<void(const Reply&)>;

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

    // Returns the handle for the C functions.
    assent_handle_t get() const { return handle_; }
    // Returns the descriptor to poll. See assent_fd_get(3).
    int fd() const {
        int fd = -1;
        check(assent_fd_get(handle_, &fd));
        return fd;
    }
    // Returns false if CS_DISPATCH_ONE_NONBLOCKING found no pending callback. If a callback threw
    // an exception, the handle has been finalized and the exception is rethrown.
    bool dispatch(cs_dispatch_flags_t flags = CS_DISPATCH_ALL) {
        const cs_error_t error = assent_dispatch(handle_, flags);
        if (error != CS_ERR_BUSY && shared_ && shared_->thrown)
            std::rethrow_exception(std::exchange(shared_->thrown, nullptr));
        if (error == CS_ERR_TRY_AGAIN) return false;
        check(error);
        return true;
    }
    // Closes the handle. This may be called from a callback or from another thread.
    void finalize() noexcept {
        if (shared_) shared_->handle->finalize();
    }
    // Returns the state of the handle. See assent_state_get(3).
    assent_state_t state() const {
        assent_state_t state{};
        state.size = sizeof state;
        check(assent_state_get(handle_, &state));
        return state;
    }

    // ---- Client role

    // Submits a write. See assent_write(3).
    [[nodiscard]] bool write(std::string_view data, Done done, uint32_t timeout_ms = 0) {
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_write(handle_, data.data(), data.size(), timeout_ms, fn, user);
        });
    }
    // Submits a write whose reply waits for applications. See assent_write_acked(3).
    [[nodiscard]] bool write_acked(std::string_view data, const Acks& acks, Done done,
                                   uint32_t timeout_ms = 0) {
        const assent_acks_t terms{acks.scope, acks.nodes.data(), acks.nodes.size()};
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_write_acked(handle_, data.data(), data.size(), &terms, timeout_ms, fn,
                                      user);
        });
    }
    // Sends a query. See assent_read(3).
    [[nodiscard]] bool read(std::string_view query, Done done,
                            assent_read_level_t level = ASSENT_READ_LINEARIZABLE,
                            uint64_t index = 0, uint32_t timeout_ms = 0) {
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_read(handle_, level, index, query.data(), query.size(), timeout_ms, fn,
                               user);
        });
    }
    // Submits a write under an ID that the caller preserves across restarts. See assent_write_as(3)
    // for the rules.
    [[nodiscard]] bool write_as(const assent_write_id_t& id, uint64_t first_unanswered,
                                std::string_view data, Done done, uint32_t timeout_ms = 0) {
        return submit(std::move(done), [&](assent_reply_fn_t fn, void* user) {
            return assent_write_as(handle_, &id, first_unanswered, data.data(), data.size(),
                                   timeout_ms, fn, user);
        });
    }
    // Submits a write and waits for its outcome. See assent_write_wait(3).
    Reply write_wait(std::string_view data, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_write_wait(handle_, data.data(), data.size(), timeout_ms, reply);
        });
    }
    // Like write_acked(), but waits for the reply. See assent_write_acked_wait(3).
    Reply write_acked_wait(std::string_view data, const Acks& acks = {}, uint32_t timeout_ms = 0) {
        const assent_acks_t terms{acks.scope, acks.nodes.data(), acks.nodes.size()};
        return wait([&](assent_reply_t** reply) {
            return assent_write_acked_wait(handle_, data.data(), data.size(), &terms, timeout_ms,
                                           reply);
        });
    }
    // Sends a query and waits for the answer. See assent_read_wait(3).
    Reply read_wait(std::string_view query, assent_read_level_t level = ASSENT_READ_LINEARIZABLE,
                    uint64_t index = 0, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_read_wait(handle_, level, index, query.data(), query.size(), timeout_ms,
                                    reply);
        });
    }
    // Like write_as(), but waits for the reply. See assent_write_as_wait(3).
    Reply write_as_wait(const assent_write_id_t& id, uint64_t first_unanswered,
                        std::string_view data, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_write_as_wait(handle_, &id, first_unanswered, data.data(), data.size(),
                                        timeout_ms, reply);
        });
    }
    // Requests a client ID for write_as(), and returns it in Reply::id.
    Reply identity_wait(uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_identity_wait(handle_, timeout_ms, reply);
        });
    }
    // Requests the group's status. Reply::exit_code is 0 if the group can accept writes, and
    // Reply::data contains the status as JSON.
    Reply status_wait(uint32_t timeout_ms = 0) {
        return wait(
            [&](assent_reply_t** reply) { return assent_status_wait(handle_, timeout_ms, reply); });
    }
    // Returns the outcome of an earlier write. See assent_outcome(3).
    Reply outcome_wait(const assent_write_id_t& id, uint32_t timeout_ms = 0) {
        return wait([&](assent_reply_t** reply) {
            return assent_outcome_wait(handle_, &id, timeout_ms, reply);
        });
    }

    // ---- Application role

    // Attaches as the group's application. See assent_application_attach(3).
    void attach(uint64_t applied, const assent_cluster_id_t& cluster) {
        check(assent_application_attach(handle_, applied, &cluster));
    }
    // Detaches the application. See assent_application_detach(3).
    void detach() { check(assent_application_detach(handle_)); }
    // Accepts a prepared write. See assent_accept(3).
    bool accept(uint64_t token) { return check_response(assent_accept(handle_, token)); }
    // Rejects a prepared write. See assent_reject(3).
    bool reject(uint64_t token, const std::string& reason) {
        return check_response(assent_reject(handle_, token, reason.c_str()));
    }
    // Reports which writes are applied and durable. See assent_applied(3).
    void applied(uint64_t index, uint64_t durable, std::string_view result = {}) {
        check(assent_applied(handle_, index, durable, result.data(), result.size()));
    }
    // Answers a query. See assent_answer(3).
    bool answer(uint64_t query, std::string_view data) {
        return check_response(assent_answer(handle_, query, nullptr, data.data(), data.size()));
    }
    // Answers a query with an error. See assent_answer(3).
    bool refuse_query(uint64_t query, const std::string& error) {
        return check_response(assent_answer(handle_, query, error.c_str(), nullptr, 0));
    }
    // Reports that a snapshot has been written. See assent_snapshot_saved(3).
    bool snapshot_saved(uint64_t snapshot, uint64_t index, const char* error = nullptr) {
        return check_response(assent_snapshot_saved(handle_, snapshot, index, error));
    }
    // Reports that a snapshot has been loaded. See assent_snapshot_loaded(3).
    bool snapshot_loaded(uint64_t snapshot, const char* error = nullptr) {
        return check_response(assent_snapshot_loaded(handle_, snapshot, error));
    }
    // Reports a checksum of the state. See assent_digest(3).
    bool digest(uint64_t index, uint64_t value) {
        return check_response(assent_digest(handle_, index, value));
    }

  private:
    using OwnedReply = std::unique_ptr<assent_reply_t, void (*)(assent_reply_t*)>;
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
        detail::OwnedHandle::ReplyFn deliver;
        if (done)
            deliver = [shared = shared_.get(),
                       done = std::move(done)](const assent_reply_t& reply) {
                run_callback(shared->handle->get(), shared, [&] { done(Reply(reply)); });
            };
        const cs_error_t error = shared_->handle->submit(deliver, call);
        if (error == CS_ERR_TRY_AGAIN) return false;
        check(error);
        return true;
    }
    template <typename Call> static Reply wait(Call&& call) {
        assent_reply_t* raw = nullptr;
        const cs_error_t error = call(&raw);
        const OwnedReply reply(raw, assent_reply_free);
        if (!reply) check(error);
        return Reply(*reply);
    }

    void install_callbacks(assent_model_v1_data_t& model) const {
        const Callbacks& c = shared_->callbacks;
        model.connection = nullptr, model.writable = nullptr, model.prepare = nullptr,
        model.confirm = nullptr, model.cancel = nullptr;
        model.withdraw = nullptr, model.query = nullptr, model.role = nullptr,
        model.attached = nullptr, model.digest = nullptr, model.checkpoint_requested = nullptr;
        model.snapshot_save = nullptr, model.snapshot_load = nullptr, model.promised = nullptr;
        model.validity = nullptr, model.snapshot_test = nullptr;
        if (c.snapshot_test)
            model.snapshot_test = [](assent_handle_t handle, uint64_t snapshot, int fd,
                                     uint64_t length, void* context) {
                run_callback(handle, shared_state(context), [&] {
                    shared_state(context)->callbacks.snapshot_test(snapshot, fd, length);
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
                run_callback(handle, shared_state(context), [&] {
                    try {
                        shared_state(context)->callbacks.prepare(Entry(*entry));
                    } catch (const Fatal&) {
                        throw;
                    } catch (const std::exception& error) {
                        (void)assent_reject(handle, entry->prepare_token, error.what());
                    }
                });
            };
        if (c.promised)
            model.promised = [](assent_handle_t handle, const assent_entry_t* entry,
                                void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.promised(Entry(*entry)); });
            };
        if (c.confirm)
            model.confirm = [](assent_handle_t handle, const assent_entry_t* entry, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.confirm(Entry(*entry)); });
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
                    shared_state(context)->callbacks.query(query,
                                                           std::string(
                                                               detail::view_bytes(data, length)));
                });
            };
        if (c.role)
            model.role = [](assent_handle_t handle, int master, uint64_t epoch, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.role(master != 0, epoch); });
            };
        if (c.attached)
            model.attached = [](assent_handle_t handle, const assent_application_state_t* state,
                                void* context) {
                run_callback(handle, shared_state(context), [&] {
                    shared_state(context)->callbacks.attached({state->state, state->exit_code,
                                                               state->reason, state->cluster,
                                                               state->next, state->history});
                });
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
        if (c.checkpoint_requested)
            model.checkpoint_requested = [](assent_handle_t handle, uint64_t index, void* context) {
                run_callback(handle, shared_state(context),
                             [&] { shared_state(context)->callbacks.checkpoint_requested(index); });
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
