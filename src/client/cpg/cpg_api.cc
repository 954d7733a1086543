// The C interface of libassent-cpg. Each function validates its arguments, forwards the call, and
// converts exceptions to error codes.
#include <assent/cpg.h>
#include <pthread.h>
#include <syslog.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <span>

#include "client/cpg/daemon_queries.h"
#include "client/cpg/participation.h"
#include "common/base/thread_value.h"

using namespace assent::cpg;

namespace {

constexpr auto kLogged = CpgError::Audience::administrator;
constexpr char kUnconfirmedMessages[] =
    "the last messages may be lost, because the program has closed its handle or exited before the "
    "group confirmed them. See 'assentctl status'";

// A daemon may have reused descriptor 2 for its data, so only a terminal receives the message.
void write_log(const char* message) {
    if (::isatty(STDERR_FILENO)) {
        std::fprintf(stderr, "libassent-cpg: %s\n", message);
    } else {
        ::syslog(LOG_ERR, "libassent-cpg: %s", message);
    }
}

// The object behind a cpg_handle_t.
struct Connection {
    Receiver receiver;
    std::atomic<void*> context = nullptr;
    DeliveryQueue queue;
    // Serializes cpg_join() and cpg_finalize(), which block, and protects `settings` and the
    // callback for gaps.
    std::mutex join_mutex;
    Settings settings;
    // Protects the result of the last cpg_join(), which is null before the first one.
    std::mutex mutex;
    std::shared_ptr<Participation> participation;
    cpg_name joined_name{};

    std::shared_ptr<Participation> find_participation() {
        const std::lock_guard lock(mutex);
        return participation;
    }
    // Returns null unless the last cpg_join() was for `group`.
    std::shared_ptr<Participation> find_participation(const cpg_name& group) {
        const std::lock_guard lock(mutex);
        return view_name(joined_name) == view_name(group) ? participation : nullptr;
    }
};

// The object behind a cpg_iteration_handle_t.
struct Iteration {
    cpg_handle_t owner = 0;
    Descriptions remaining;
};

// The open handles. The object is never destroyed, because threads may use it during exit().
struct Registry {
    std::mutex mutex;
    std::map<cpg_handle_t, std::shared_ptr<Connection>> connections;
    std::map<cpg_iteration_handle_t, Iteration> iterations;
    cpg_handle_t last_handle = 0;
    std::string last_logged_error;
    // The handles that had joined before fork(). Their threads do not exist in this process.
    std::vector<std::shared_ptr<Connection>> inherited;
};

Registry& get_registry();

void disown_joined_handles() {
    Registry& registry = get_registry();
    std::erase_if(registry.connections, [&registry](const auto& item) {
        if (item.second->participation) registry.inherited.push_back(item.second);
        return item.second->participation != nullptr;
    });
    forget_unsent_messages();
    registry.mutex.unlock();
}

Registry& get_registry() {
    static Registry* const registry = [] {
        std::atexit([] {
            if (!wait_for_unsent_messages()) write_log(kUnconfirmedMessages);
        });
        ::pthread_atfork([] { get_registry().mutex.lock(); }, [] { get_registry().mutex.unlock(); },
                         disown_joined_handles);
        return new Registry;
    }();
    return *registry;
}

std::string& get_last_error() { return assent::get_thread_value<std::string, CpgError>(); }

void log_error(const std::string& message) {
    const std::lock_guard lock(get_registry().mutex);
    if (std::exchange(get_registry().last_logged_error, message) != message)
        write_log(message.c_str());
}

template <typename Work> cs_error_t run_cpg_call(Work&& work) {
    try {
        const cs_error_t error = work();
        if (error == CS_ERR_TRY_AGAIN)
            get_last_error() = "the send queue is full, or no callback is pending";
        return error;
    } catch (const CpgError& error) {
        get_last_error() = error.what();
        if (error.audience == CpgError::Audience::administrator) log_error(get_last_error());
        return error.error;
    } catch (const std::bad_alloc&) {
        get_last_error() = "out of memory";
        return CS_ERR_NO_MEMORY;
    } catch (const std::exception& error) {
        get_last_error() = error.what();
        return CS_ERR_LIBRARY;
    }
}

std::shared_ptr<Connection> require_connection(cpg_handle_t handle) {
    Registry& registry = get_registry();
    const std::lock_guard lock(registry.mutex);
    if (const auto found = registry.connections.find(handle); found != registry.connections.end())
        return found->second;
    if (registry.inherited.empty())
        throw CpgError(CS_ERR_BAD_HANDLE, "the handle does not exist or has been finalized");
    throw CpgError(CS_ERR_BAD_HANDLE,
                   "a child of fork() cannot use a handle that has joined. Join after the fork",
                   kLogged);
}

// Calls `work` with the handle's connection. It throws CpgError for any error.
template <typename Work> cs_error_t with_connection(cpg_handle_t handle, Work&& work) {
    return run_cpg_call([&] { return work(*require_connection(handle)), CS_OK; });
}

void require_argument(bool is_valid, const char* detail = "a required argument is NULL") {
    if (!is_valid) throw CpgError(CS_ERR_INVALID_PARAM, detail);
}

void require_delivery_callback(cpg_handle_t handle) {
    if (current_delivery.handle != handle)
        throw CpgError(CS_ERR_BAD_OPERATION, "the caller is not the delivery callback");
}

void require_not_joined(Connection& connection) {
    if (const auto current = connection.find_participation(); current && current->is_joined())
        throw CpgError(CS_ERR_BAD_OPERATION, "call this function before cpg_join()");
}

std::shared_ptr<Participation> require_joined(Connection& connection) {
    std::shared_ptr<Participation> participation = connection.find_participation();
    if (participation && participation->is_joined()) return participation;
    throw CpgError(CS_ERR_NOT_EXIST, "the handle has not joined a group");
}

// Calls `work` with the iteration's place in Registry::iterations, while the registry is locked.
template <typename Work> cs_error_t with_iteration(cpg_iteration_handle_t handle, Work&& work) {
    return run_cpg_call([&] {
        Registry& registry = get_registry();
        const std::lock_guard lock(registry.mutex);
        const auto found = registry.iterations.find(handle);
        if (found == registry.iterations.end())
            throw CpgError(CS_ERR_BAD_HANDLE, "the iteration does not exist or has been finalized");
        return work(found), CS_OK;
    });
}

void require_subscriber_name(std::string_view name) {
    if (!name.empty() && name.size() <= 64 &&
        std::ranges::all_of(name, [](char byte) { return byte >= ' ' && byte <= '~'; }))
        return;
    throw CpgError(CS_ERR_INVALID_PARAM,
                   "the name for redelivery must consist of 1 to 64 printable ASCII characters",
                   kLogged);
}

Settings read_environment() {
    const auto read = [](const char* name) {
        const char* value = ::secure_getenv(name);
        return std::string(value ? value : "");
    };
    Settings settings{read("ASSENT_CPG_SOCKET"), read("ASSENT_CPG_REDELIVERY")};
    if (!settings.subscriber.empty()) require_subscriber_name(settings.subscriber);
    return settings;
}

cs_error_t send_message(cpg_handle_t handle, const iovec* parts, unsigned int count,
                        const AckedCall* acked) {
    return run_cpg_call([&] {
        const std::shared_ptr<Connection> connection = require_connection(handle);
        require_argument((parts || !count) && (!acked || acked->done));
        const auto view = [](const iovec& part) {
            require_argument(part.iov_base || !part.iov_len);
            return std::string_view(static_cast<const char*>(part.iov_base), part.iov_len);
        };
        if (count == 1) return require_joined(*connection)->send(view(*parts), acked);
        std::string message;
        for (const iovec& part : std::span(parts, count)) message += view(part);
        return require_joined(*connection)->send(message, acked);
    });
}

}  // namespace

// ---- Handles

cs_error_t cpg_initialize(cpg_handle_t* handle, cpg_callbacks_t* callbacks) {
    cpg_model_v1_data_t model{};
    if (callbacks) {
        model.cpg_deliver_fn = callbacks->cpg_deliver_fn;
        model.cpg_confchg_fn = callbacks->cpg_confchg_fn;
    }
    return cpg_model_initialize(handle, CPG_MODEL_V1, reinterpret_cast<cpg_model_data_t*>(&model),
                                nullptr);
}

cs_error_t cpg_model_initialize(cpg_handle_t* handle, cpg_model_t model, cpg_model_data_t* data,
                                void* context) {
    return run_cpg_call([&] {
        require_argument(handle && model == CPG_MODEL_V1, "'handle' or 'model' is invalid");
        const auto connection = std::make_shared<Connection>();
        if (data) connection->receiver.model = *reinterpret_cast<cpg_model_v1_data_t*>(data);
        require_argument(connection->receiver.model.flags <=
                             CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF,
                         "the model has an unknown flag");
        connection->context = context;
        connection->settings = read_environment();
        connection->receiver.node = fetch_local_node(connection->settings.address);
        Registry& registry = get_registry();
        const std::lock_guard lock(registry.mutex);
        *handle = connection->receiver.handle = ++registry.last_handle;
        registry.connections.emplace(*handle, connection);
        return CS_OK;
    });
}

cs_error_t cpg_finalize(cpg_handle_t handle) {
    return with_connection(handle, [&](Connection& connection) {
        {
            const std::lock_guard lock(get_registry().mutex);
            get_registry().connections.erase(handle);
            std::erase_if(get_registry().iterations,
                          [handle](const auto& item) { return item.second.owner == handle; });
        }
        connection.queue.close();
        if (current_delivery.handle == handle)
            connection.queue.acknowledgements().finish(connection.queue.take_token());
        connection.queue.acknowledgements().send();
        const std::lock_guard lock(connection.join_mutex);
        const auto participation = connection.find_participation();
        if (!participation) return;
        participation->drain();
        if (participation->stop().has_unreported_loss)
            throw CpgError(CS_ERR_FAILED_OPERATION, kUnconfirmedMessages, kLogged);
    });
}

cs_error_t cpg_fd_get(cpg_handle_t handle, int* fd) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(fd);
        *fd = connection.queue.fd();
    });
}

cs_error_t cpg_context_get(cpg_handle_t handle, void** context) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(context);
        *context = connection.context;
    });
}

cs_error_t cpg_context_set(cpg_handle_t handle, void* context) {
    return with_connection(handle, [&](Connection& connection) { connection.context = context; });
}

cs_error_t cpg_local_get(cpg_handle_t handle, unsigned int* node) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(node);
        *node = connection.receiver.node;
    });
}

cs_error_t cpg_dispatch(cpg_handle_t handle, cs_dispatch_flags_t flags) {
    return run_cpg_call([&] {
        const std::shared_ptr<Connection> connection = require_connection(handle);
        require_argument(flags >= CS_DISPATCH_ONE && flags <= CS_DISPATCH_ONE_NONBLOCKING,
                         "the type of the dispatch is invalid");
        return connection->queue.dispatch(flags);
    });
}

const char* assent_cpg_error_detail(void) { return get_last_error().c_str(); }

// ---- Groups

cs_error_t assent_cpg_redelivery_enable(cpg_handle_t handle, const char* name) {
    return with_connection(handle, [&](Connection& connection) {
        require_subscriber_name(name ? name : "");
        const std::lock_guard lock(connection.join_mutex);
        require_not_joined(connection);
        connection.settings.subscriber = name;
    });
}

cs_error_t assent_cpg_gap_callback_set(cpg_handle_t handle, assent_cpg_gap_fn_t callback) {
    return with_connection(handle, [&](Connection& connection) {
        const std::lock_guard lock(connection.join_mutex);
        require_not_joined(connection);
        connection.receiver.on_gap = callback;
    });
}

cs_error_t cpg_join(cpg_handle_t handle, const cpg_name* group) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(group);
        const std::lock_guard join_lock(connection.join_mutex);
        Participation::Carryover carryover;
        if (const auto previous = connection.find_participation()) {
            if (previous->is_joined())
                throw CpgError(CS_ERR_EXIST, "the handle has already joined a group");
            if (!previous->drain())
                throw CpgError(CS_ERR_TRY_AGAIN,
                               "the messages from before cpg_leave() are pending");
            carryover = previous->stop();
            if (previous->group() != to_group_name(*group)) carryover = {};
            if (previous->subscriber() != connection.settings.subscriber) carryover.received = {};
        }
        Receiver receiver = connection.receiver;
        receiver.group = *group;
        receiver.wants_redelivery = !connection.settings.subscriber.empty();
        const auto participation = std::make_shared<Participation>(connection.settings, receiver,
                                                                   connection.queue, carryover);
        // A callback in another thread may send before this function has returned.
        {
            const std::lock_guard lock(connection.mutex);
            connection.participation = participation;
            connection.joined_name = *group;
        }
        participation->wait_until_joined();
    });
}

cs_error_t cpg_leave(cpg_handle_t handle, const cpg_name* group) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(group);
        const auto participation = require_joined(connection);
        if (participation->group() != to_group_name(*group))
            throw CpgError(CS_ERR_NOT_EXIST, "the handle has joined another group");
        participation->start_leaving();
    });
}

cs_error_t cpg_membership_get(cpg_handle_t handle, cpg_name* group, cpg_address* members,
                              int* count) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(group && members && count);
        std::vector<cpg_address> current;
        if (const auto own = connection.find_participation(*group); own && own->is_joined()) {
            current = own->list_members();
        } else {
            for (const auto& member : fetch_members(connection.settings.address, group))
                current.push_back({member.nodeid, member.pid, CPG_REASON_UNDEFINED});
        }
        if (current.size() > CPG_MEMBERS_MAX)
            throw CpgError(CS_ERR_TOO_BIG, "the group has more than CPG_MEMBERS_MAX members");
        *count = int(std::ranges::copy(current, members).out - members);
    });
}

// ---- Messages

cs_error_t cpg_mcast_joined(cpg_handle_t handle, cpg_guarantee_t, const iovec* parts,
                            unsigned int count) {
    return send_message(handle, parts, count, nullptr);
}

cs_error_t assent_cpg_mcast_acked(cpg_handle_t handle, const iovec* parts, unsigned int count,
                                  const assent_acks_t* acks, uint32_t timeout_ms,
                                  assent_cpg_acked_fn_t done, void* user) {
    const AckedCall call{acks, timeout_ms, done, user};
    return send_message(handle, parts, count, &call);
}

cs_error_t assent_cpg_delivery_get(cpg_handle_t handle, assent_cpg_delivery_t* delivery) {
    return with_connection(handle, [&](Connection&) {
        require_argument(delivery && delivery->size >= sizeof *delivery,
                         "'delivery' is NULL, or its 'size' field is too small");
        require_delivery_callback(handle);
        *delivery = current_delivery.delivery;
    });
}

cs_error_t assent_cpg_defer(cpg_handle_t handle, uint64_t* token) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(token);
        require_delivery_callback(handle);
        const uint64_t taken = connection.queue.take_token();
        if (!taken) throw CpgError(CS_ERR_BAD_OPERATION, "the message is already deferred");
        *token = taken;
    });
}

cs_error_t assent_cpg_acknowledge(cpg_handle_t handle, uint64_t token, const void* result,
                                  size_t length) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(result || !length);
        if (length > ASSENT_CPG_MAX_RESULT)
            throw CpgError(CS_ERR_TOO_BIG, "the result exceeds 64 KiB");
        Acknowledgements& acknowledgements = connection.queue.acknowledgements();
        if (!acknowledgements.finish(token, {static_cast<const char*>(result), length}))
            throw CpgError(CS_ERR_NOT_EXIST, "the token is invalid or has already been used");
        acknowledgements.send();
    });
}

cs_error_t cpg_max_atomic_msgsize_get(cpg_handle_t handle, uint32_t* size) {
    constexpr uint32_t kLibcpgAtomicBytes = 1023 << 10;
    return with_connection(handle, [&](Connection& connection) {
        require_argument(size);
        const auto participation = connection.find_participation();
        *size = participation ? participation->max_message_bytes() : 0;
        if (!*size || *size > kLibcpgAtomicBytes) *size = kLibcpgAtomicBytes;
    });
}

// libcpg also reports a full queue only through CS_ERR_TRY_AGAIN.
cs_error_t cpg_flow_control_state_get(cpg_handle_t handle, cpg_flow_control_state_t* state) {
    return with_connection(handle, [&](Connection&) {
        require_argument(state);
        *state = CPG_FLOW_CONTROL_DISABLED;
    });
}

// ---- Zero-copy buffers, which are ordinary memory here

cs_error_t cpg_zcb_alloc(cpg_handle_t handle, size_t size, void** buffer) {
    return with_connection(handle, [&](Connection&) {
        require_argument(buffer);
        if (!(*buffer = std::malloc(std::max<size_t>(size, 1)))) throw std::bad_alloc();
    });
}

cs_error_t cpg_zcb_free(cpg_handle_t handle, void* buffer) {
    return with_connection(handle, [&](Connection&) { std::free(buffer); });
}

cs_error_t cpg_zcb_mcast_joined(cpg_handle_t handle, cpg_guarantee_t, void* message, size_t size) {
    const iovec part{message, size};
    return send_message(handle, &part, 1, nullptr);
}

// ---- Iteration

cs_error_t cpg_iteration_initialize(cpg_handle_t handle, cpg_iteration_type_t type,
                                    const cpg_name* group, cpg_iteration_handle_t* iteration) {
    return with_connection(handle, [&](Connection& connection) {
        require_argument(iteration);
        require_argument(group ? type == CPG_ITERATION_ONE_GROUP
                               : type == CPG_ITERATION_NAME_ONLY || type == CPG_ITERATION_ALL,
                         "the type of the iteration is invalid, or does not match 'group'");
        const std::string& address = connection.settings.address;
        Descriptions items = type == CPG_ITERATION_NAME_ONLY ? fetch_group_names(address)
                                                             : fetch_members(address, group);
        Registry& registry = get_registry();
        const std::lock_guard lock(registry.mutex);
        *iteration = ++registry.last_handle;
        registry.iterations[*iteration] = {handle, std::move(items)};
    });
}

cs_error_t cpg_iteration_next(cpg_iteration_handle_t handle, cpg_iteration_description_t* item) {
    return with_iteration(handle, [item](auto iteration) {
        require_argument(item);
        Descriptions& remaining = iteration->second.remaining;
        if (remaining.empty()) throw CpgError(CS_ERR_NO_SECTIONS, "the iteration has ended");
        *item = remaining.front();
        remaining.pop_front();
    });
}

cs_error_t cpg_iteration_finalize(cpg_iteration_handle_t handle) {
    return with_iteration(handle,
                          [](auto iteration) { get_registry().iterations.erase(iteration); });
}
