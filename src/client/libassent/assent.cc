// The C interface, except for members and the key-value store. Each function validates its
// arguments and forwards the call to a Handle.
#include "assent/runtime.h"

#include <errno.h>
#include <pthread.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <mutex>
#include <unordered_map>

#include "client/libassent/addresses.h"
#include "client/libassent/calls.h"
#include "common/base/version.h"
#include "common/status/causes.h"

namespace {

using namespace assent::lib::calls;
using assent::lib::ApplicationRole;
using assent::lib::Handle;
namespace pb = assent::pb;

// The daemon accepts at most this many pending requests per session, and remembers the same number
// of outcomes per client.
constexpr uint32_t kMaxOutstanding = 4'096;
constexpr uint32_t kMinQueuedBytes = 64u << 10;
constexpr uint32_t kMaxQueuedBytes = 1u << 30;
constexpr size_t kMaxGroupNameBytes = 128;
constexpr size_t kMaxAddresses = 64;

// The open handles by number. Numbers are never reused.
struct HandleTable {
    std::mutex mutex;
    std::unordered_map<assent_handle_t, std::shared_ptr<Handle>> handles;
    assent_handle_t last_handle = 0;
    // Handles inherited through fork(). They are never destroyed, because their descriptor numbers
    // may have been reused.
    std::vector<std::shared_ptr<Handle>> inherited_handles;
};

HandleTable& table() {
    // The table is never destroyed, because other threads may use it while the process exits.
    static HandleTable* registry = new HandleTable;
    return *registry;
}

void before_fork() {
    table().mutex.lock();
    for (const auto& [number, handle] : table().handles) handle->before_fork();
}

void after_fork_in_parent() {
    for (const auto& [number, handle] : table().handles) handle->after_fork(false);
    table().mutex.unlock();
}

void after_fork_in_child() {
    HandleTable& registry = table();
    for (const auto& [number, handle] : registry.handles) {
        handle->after_fork(true);
        registry.inherited_handles.push_back(handle);
    }
    registry.handles.clear();
    registry.mutex.unlock();
}

// Registers the fork handlers when the library is loaded. Any prepare handlers that the program
// registers later run before these, so the program's locks are acquired before the library's.
__attribute__((constructor)) void register_fork_handlers() {
    (void)table();
    (void)::pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);
}

// ---- Opening a handle

const char* value_or_default(const char* text, const char* fallback) {
    return text && *text ? text : fallback;
}

const char* spool_directory(const char* configured) {
    const char* tmp = std::getenv("TMPDIR");
    return value_or_default(configured, value_or_default(tmp, "/var/tmp"));
}

// Replaces NULL and 0 with the defaults. Returns an error if the model is invalid.
assent::Result<void> apply_defaults_and_validate(assent_model_v1_data_t& model) {
    constexpr uint32_t kKnownFlags =
        ASSENT_FAIL_FAST | ASSENT_LATE_DIGESTS | ASSENT_STAMP_ALL_WRITES | ASSENT_STAMP_WRITES |
        ASSENT_USE_DISK_RESERVE | ASSENT_IDENTIFY_CALLER | ASSENT_TRACK_QUERIES |
        ASSENT_PREFER_SNAPSHOTS | ASSENT_STATE_MACHINE | ASSENT_EXISTING_DATA |
        ASSENT_REPLY_AT_CONFIRMATION;
    if (model.flags & ~kKnownFlags)
        return assent::Error{
            "'flags' contains a flag that this version of libassent does not support"};
    model.address = value_or_default(model.address, "/run/assent/assentd.sock");
    model.group = value_or_default(model.group, "kv");
    model.program = value_or_default(model.program, program_invocation_short_name);
    model.key_file = value_or_default(model.key_file, "");
    model.spool = spool_directory(model.spool);
    if (!model.timeout_ms) model.timeout_ms = 5'000;
    if (!model.max_outstanding) model.max_outstanding = 1'024;
    if (!model.max_queued_bytes) model.max_queued_bytes = 16u << 20;
    const std::vector<std::string> addresses = assent::split_addresses(model.address);
    if (addresses.empty() || addresses.size() > kMaxAddresses)
        return assent::Error{"'address' must contain between 1 and 64 daemon addresses"};
    for (const std::string& address : addresses) {
        if (assent::Result<void> result = assent::validate_address(address); !result) return result;
    }
    if (std::strlen(model.group) > kMaxGroupNameBytes)
        return assent::Error{"the group name is longer than 128 bytes"};
    if (model.timeout_ms > kMaxTimeoutMs)
        return assent::Error{"'timeout_ms' exceeds the maximum of one hour"};
    if (model.max_outstanding > kMaxOutstanding)
        return assent::Error{"'max_outstanding' exceeds the maximum of 4096"};
    if (model.max_queued_bytes < kMinQueuedBytes || model.max_queued_bytes > kMaxQueuedBytes)
        return assent::Error{"'max_queued_bytes' must be between 64 KiB and 1 GiB"};
    return {};
}

cs_error_t open_handle(assent_handle_t* handle, assent_model_v1_data_t model, void* context) {
    if (const assent::Result<void> result = apply_defaults_and_validate(model); !result)
        return set_error(CS_ERR_INVALID_PARAM, result.error());
    HandleTable& registry = table();
    const std::lock_guard lock(registry.mutex);
    const assent_handle_t number = ++registry.last_handle;
    registry.handles.emplace(number, std::make_shared<Handle>(number, model, context));
    *handle = number;
    return CS_OK;
}

// ---- Requests

bool is_valid_write_id(const assent_write_id_t* id) {
    return id && id->random != 0 && id->sequence != 0;
}

// Adds the data to `request`, which may already have an ID.
cs_error_t send_write(Handle& self, pb::Request&& request, const void* data, size_t length,
                      const ReplyMode& mode) {
    if (const cs_error_t error = check_request(data, length, mode.timeout_ms); error != CS_OK)
        return error;
    request.mutable_write()->set_data(data ? data : "", length);
    return send_request(self, std::move(request), mode);
}

cs_error_t request_write(assent_handle_t handle, const void* data, size_t length,
                         const ReplyMode& mode) {
    return with_handle(handle,
                       [&](Handle& self) { return send_write(self, {}, data, length, mode); });
}

cs_error_t request_write_as(assent_handle_t handle, const assent_write_id_t* id,
                            uint64_t first_unanswered, const void* data, size_t length,
                            const ReplyMode& mode) {
    return with_handle(handle, [&](Handle& self) {
        if (!is_valid_write_id(id))
            return invalid_argument(
                "invalid write ID: use the 'creation_index' and 'random' values from "
                "assent_identity() and a sequence number of at least 1");
        if (first_unanswered > id->sequence)
            return invalid_argument(
                "'first_unanswered' is greater than the sequence number in 'id'");
        pb::Request request;
        request.mutable_client()->set_creation_index(id->creation_index);
        request.mutable_client()->set_random(id->random);
        request.set_sequence(id->sequence);
        request.set_first_unanswered(first_unanswered ? first_unanswered : id->sequence);
        return send_write(self, std::move(request), data, length, mode);
    });
}

cs_error_t request_read(assent_handle_t handle, assent_read_level_t level, uint64_t index,
                        const void* query, size_t length, const ReplyMode& mode) {
    return with_handle(handle, [&](Handle& self) {
        if (level < ASSENT_READ_LINEARIZABLE || level > ASSENT_READ_MASTERSHIP)
            return invalid_argument("invalid read level");
        if (const cs_error_t error = check_request(query, length, mode.timeout_ms); error != CS_OK)
            return error;
        pb::Request request;
        request.mutable_read()->set_query(query ? query : "", length);
        request.mutable_read()->set_level(pb::ReadLevel(level));
        request.mutable_read()->set_index(index);
        return send_request(self, std::move(request), mode);
    });
}

cs_error_t request_outcome(assent_handle_t handle, const assent_write_id_t* id,
                           const ReplyMode& mode) {
    return with_handle(handle, [&](Handle& self) {
        if (!is_valid_write_id(id))
            return invalid_argument("'id' is NULL or is not a valid write ID");
        pb::Request request;
        request.mutable_outcome()->mutable_client()->set_creation_index(id->creation_index);
        request.mutable_outcome()->mutable_client()->set_random(id->random);
        request.mutable_outcome()->set_sequence(id->sequence);
        return send_request(self, std::move(request), mode);
    });
}

// Sends a request that has no arguments other than its timeout. `select_kind` is the member
// function of pb::Request that makes it such a request.
cs_error_t request_simple(assent_handle_t handle, auto select_kind, const ReplyMode& mode) {
    return with_handle(handle, [&](Handle& self) {
        pb::Request request;
        (request.*select_kind)();
        return send_request(self, std::move(request), mode);
    });
}

}  // namespace

std::shared_ptr<Handle> assent::lib::calls::find_handle(assent_handle_t handle) {
    HandleTable& registry = table();
    const std::lock_guard lock(registry.mutex);
    const auto it = registry.handles.find(handle);
    return it == registry.handles.end() ? nullptr : it->second;
}

assent::lib::BorrowedReactor assent::lib::borrow_reactor(assent_handle_t handle) {
    return Handle::lend_reactor(find_handle(handle));
}

// ---- Handle functions

cs_error_t assent_initialize(assent_handle_t* handle, const char* address, const char* group) {
    assent_model_v1_data_t model{};
    model.model = ASSENT_MODEL_V1;
    model.size = sizeof model;
    model.address = address;
    model.group = group;
    return assent_model_initialize(handle, ASSENT_MODEL_V1, &model, nullptr);
}

cs_error_t assent_model_initialize(assent_handle_t* handle, assent_model_t model,
                                   const assent_model_v1_data_t* data, void* context) {
    return catch_exceptions([&] {
        if (!handle || !data) return invalid_argument("'handle' or 'data' is NULL");
        if (model != ASSENT_MODEL_V1 || data->model != ASSENT_MODEL_V1)
            return invalid_argument("this version of libassent supports only ASSENT_MODEL_V1");
        if (data->size < offsetof(assent_model_v1_data_t, connection))
            return invalid_argument("the 'size' field of the model structure is too small");
        assent_model_v1_data_t model_data{};
        std::memcpy(&model_data, data, std::min<size_t>(data->size, sizeof model_data));
        if (has_unknown_fields(*data))
            return invalid_argument(
                "the model structure sets a field that this version of libassent does not support");
        return open_handle(handle, model_data, context);
    });
}

cs_error_t assent_finalize(assent_handle_t handle) {
    return with_handle(handle, [&](Handle& self) {
        {
            const std::lock_guard lock(table().mutex);
            if (table().handles.erase(handle) == 0) return CS_ERR_BAD_HANDLE;
        }
        self.finalize();
        return CS_OK;
    });
}

cs_error_t assent_fd_get(assent_handle_t handle, int* fd) {
    return with_handle(handle, [&](Handle& self) {
        if (!fd) return invalid_argument("'fd' is NULL");
        *fd = self.fd();
        return CS_OK;
    });
}

cs_error_t assent_dispatch(assent_handle_t handle, cs_dispatch_flags_t flags) {
    return with_handle(handle, [&](Handle& self) {
        if (flags < CS_DISPATCH_ONE || flags > CS_DISPATCH_ONE_NONBLOCKING)
            return invalid_argument("'flags' is not a valid cs_dispatch_flags_t value");
        return self.dispatch(flags);
    });
}

cs_error_t assent_context_get(assent_handle_t handle, void** context) {
    return with_handle(handle, [&](Handle& self) {
        if (!context) return invalid_argument("'context' is NULL");
        *context = self.context();
        return CS_OK;
    });
}

cs_error_t assent_context_set(assent_handle_t handle, void* context) {
    return with_handle(handle, [&](Handle& self) {
        self.context() = context;
        return CS_OK;
    });
}

cs_error_t assent_disk_reserve_set(assent_handle_t handle, int is_allowed) {
    return with_handle(handle, [&](Handle& self) {
        self.set_disk_reserve(is_allowed != 0);
        return CS_OK;
    });
}

cs_error_t assent_state_get(assent_handle_t handle, assent_state_t* state) {
    return with_handle(handle, [&](Handle& self) {
        if (!state || state->size < sizeof(uint32_t))
            return invalid_argument("'state' is NULL, or its 'size' field is too small");
        assent_state_t full_state{};
        self.state(full_state);
        full_state.size = uint32_t(std::min<size_t>(state->size, sizeof full_state));
        std::memcpy(state, &full_state, full_state.size);
        return CS_OK;
    });
}

const char* assent_error_detail(void) { return get_error_detail().c_str(); }

const char* assent_cause_name(assent_cause_t cause) {
    return assent::status::cause_name(cause == ASSENT_CAUSE_NONE ? 0 : 1, cause);
}

const char* assent_version(void) { return assent::software_version(); }

// ---- Client functions

cs_error_t assent_write(assent_handle_t handle, const void* data, size_t length,
                        uint32_t timeout_ms, assent_reply_fn_t done, void* user) {
    return request_write(handle, data, length, ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_write_wait(assent_handle_t handle, const void* data, size_t length,
                             uint32_t timeout_ms, assent_reply_t** reply) {
    return request_write(handle, data, length, ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_write_as(assent_handle_t handle, const assent_write_id_t* id,
                           uint64_t first_unanswered, const void* data, size_t length,
                           uint32_t timeout_ms, assent_reply_fn_t done, void* user) {
    return request_write_as(handle, id, first_unanswered, data, length,
                            ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_write_as_wait(assent_handle_t handle, const assent_write_id_t* id,
                                uint64_t first_unanswered, const void* data, size_t length,
                                uint32_t timeout_ms, assent_reply_t** reply) {
    return request_write_as(handle, id, first_unanswered, data, length,
                            ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_identity(assent_handle_t handle, uint32_t timeout_ms, assent_reply_fn_t done,
                           void* user) {
    return request_simple(handle, &pb::Request::mutable_identity,
                          ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_identity_wait(assent_handle_t handle, uint32_t timeout_ms,
                                assent_reply_t** reply) {
    return request_simple(handle, &pb::Request::mutable_identity,
                          ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_status(assent_handle_t handle, uint32_t timeout_ms, assent_reply_fn_t done,
                         void* user) {
    return request_simple(handle, &pb::Request::mutable_status,
                          ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_status_wait(assent_handle_t handle, uint32_t timeout_ms, assent_reply_t** reply) {
    return request_simple(handle, &pb::Request::mutable_status,
                          ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_move_master(assent_handle_t handle, uint32_t node, uint32_t timeout_ms,
                              assent_reply_fn_t done, void* user) {
    return with_handle(handle, [&](Handle& self) {
        pb::Request request;
        request.mutable_move_master()->set_node(node);
        return send_request(self, std::move(request),
                            ReplyMode::with_callback(timeout_ms, done, user));
    });
}

cs_error_t assent_read(assent_handle_t handle, assent_read_level_t level, uint64_t index,
                       const void* query, size_t length, uint32_t timeout_ms,
                       assent_reply_fn_t done, void* user) {
    return request_read(handle, level, index, query, length,
                        ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_read_wait(assent_handle_t handle, assent_read_level_t level, uint64_t index,
                            const void* query, size_t length, uint32_t timeout_ms,
                            assent_reply_t** reply) {
    return request_read(handle, level, index, query, length,
                        ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_outcome(assent_handle_t handle, const assent_write_id_t* id, uint32_t timeout_ms,
                          assent_reply_fn_t done, void* user) {
    return request_outcome(handle, id, ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_outcome_wait(assent_handle_t handle, const assent_write_id_t* id,
                               uint32_t timeout_ms, assent_reply_t** reply) {
    return request_outcome(handle, id, ReplyMode::blocking(timeout_ms, reply));
}

void assent_reply_free(assent_reply_t* reply) { std::free(reply); }

cs_error_t assent_watch(assent_handle_t handle, const char* position, assent_watch_fn_t watched,
                        void* user, uint64_t* watch) {
    return with_handle(handle, [&](Handle& self) {
        if (!watched || !watch)
            return invalid_argument("the 'watched' or 'watch' argument is NULL");
        const auto start = assent::lib::WatchPosition::parse(position ? position : "0");
        if (!start)
            return invalid_argument(
                "invalid position: expected an index or the position of a watch event");
        return self.watch({.position = *start}, watched, user, *watch);
    });
}

cs_error_t assent_unwatch(assent_handle_t handle, uint64_t watch) {
    return with_handle(handle, [&](Handle& self) { return self.unwatch(watch); });
}

// ---- Application functions

cs_error_t assent_application_attach(assent_handle_t handle, uint64_t applied,
                                     const assent_cluster_id_t* cluster) {
    return with_handle(handle, [&](Handle& self) {
        const assent_cluster_id_t id = cluster ? *cluster : assent_cluster_id_t{};
        if (applied != 0 && !id.high && !id.low)
            return invalid_argument(
                "'cluster' is required if 'applied' is not 0: pass the cluster ID that was saved "
                "in the store");
        const cs_error_t error = self.attach(applied, id);
        return error == CS_ERR_INVALID_PARAM ? invalid_argument(
                                                   "an application must provide the 'prepare', "
                                                   "'confirm' and 'query' callbacks")
                                             : error;
    });
}

cs_error_t assent_wait_check(assent_handle_t handle) {
    return with_handle(handle, [](Handle& self) { return self.check_wait(); });
}

cs_error_t assent_application_detach(assent_handle_t handle) {
    return with_application(handle, [](ApplicationRole& role) { return role.detach(); });
}

cs_error_t assent_accept(assent_handle_t handle, uint64_t token) {
    return with_application(handle, [&](ApplicationRole& role) { return role.accept(token); });
}

cs_error_t assent_reject(assent_handle_t handle, uint64_t token, const char* reason) {
    return with_application(handle,
                            [&](ApplicationRole& role) { return role.reject(token, reason); });
}

static cs_error_t report_applied(assent_handle_t handle, uint64_t index, uint64_t durable,
                                 const void* result, size_t length,
                                 std::optional<uint64_t> checksum) {
    return with_handle(handle, [&](Handle& self) {
        if (length != ASSENT_NO_RESULT && !is_valid_buffer(result, length))
            return invalid_argument("'result' is NULL, but 'length' is not 0");
        return self.with_application([&](ApplicationRole& role) {
            return role.applied(index, durable, result, length, checksum);
        });
    });
}

cs_error_t assent_applied(assent_handle_t handle, uint64_t index, uint64_t durable,
                          const void* result, size_t length) {
    return report_applied(handle, index, durable, result, length, std::nullopt);
}

cs_error_t assent_applied_checksum(assent_handle_t handle, uint64_t index, uint64_t durable,
                                   const void* result, size_t length, uint64_t checksum) {
    return report_applied(handle, index, durable, result, length, checksum);
}

cs_error_t assent_applied_batch(assent_handle_t handle, const assent_write_result_t* results,
                                size_t count, uint64_t durable) {
    return with_application(handle, [&](ApplicationRole& role) {
        return role.report_batch({results, count}, durable);
    });
}

cs_error_t assent_answer(assent_handle_t handle, uint64_t query, const char* error,
                         const void* data, size_t length) {
    return with_handle(handle, [&](Handle& self) {
        if (!is_valid_buffer(data, length))
            return invalid_argument("'data' is NULL, but 'length' is not 0");
        return self.with_application(
            [&](ApplicationRole& role) { return role.answer(query, error, data, length); });
    });
}

cs_error_t assent_snapshot_saved(assent_handle_t handle, uint64_t snapshot, uint64_t index,
                                 const char* error) {
    return with_application(handle, [&](ApplicationRole& role) {
        return role.snapshot_saved(snapshot, index, error);
    });
}

cs_error_t assent_snapshot_loaded(assent_handle_t handle, uint64_t snapshot, const char* error) {
    return with_application(handle, [&](ApplicationRole& role) {
        return role.snapshot_loaded(snapshot, error, assent::lib::Clock::now());
    });
}

cs_error_t assent_digest(assent_handle_t handle, uint64_t index, uint64_t value) {
    return with_application(handle,
                            [&](ApplicationRole& role) { return role.digest(index, value); });
}

cs_error_t assent_longest_lease_set(assent_handle_t handle, uint64_t duration_ms) {
    return with_application(handle, [&](ApplicationRole& role) {
        return role.set_longest_lease(duration_ms);
    });
}

cs_error_t assent_query_caller_get(assent_handle_t handle, uint64_t query,
                                   assent_caller_t* caller) {
    if (!caller) return invalid_argument("'caller' is NULL");
    return with_application(handle, [&](ApplicationRole& role) {
        return role.get_query_caller(query, *caller);
    });
}

cs_error_t assent_query_park(assent_handle_t handle, uint64_t query) {
    return with_application(handle, [&](ApplicationRole& role) { return role.park_query(query); });
}

cs_error_t assent_query_begin(assent_handle_t handle, uint64_t query) {
    return with_handle(handle, [&](Handle& self) {
        if (query)
            return self.with_application(
                [&](ApplicationRole& role) { return role.begin_query(query); });
        self.progress().set_query(0);
        return CS_OK;
    });
}

cs_error_t assent_report_set(assent_handle_t handle, const assent_report_t* report) {
    if (!report || report->size != sizeof *report || (report->method_count && !report->methods) ||
        (report->fault_count && !report->faults))
        return invalid_argument("'report' or one of its arrays is NULL, or its size is wrong");
    for (size_t i = 0; i < report->method_count; ++i)
        if (!report->methods[i].name) return invalid_argument("the name of a method is NULL");
    return with_application(handle,
                            [&](ApplicationRole& role) { return role.send_report(*report); });
}

cs_error_t assent_state_discard(assent_handle_t handle, uint64_t index) {
    return with_application(handle,
                            [&](ApplicationRole& role) { return role.discard_state(index); });
}

cs_error_t assent_snapshot_may_lag(assent_handle_t handle, uint64_t snapshot) {
    return with_application(handle, [&](ApplicationRole& role) {
        return role.may_snapshot_lag(snapshot) ? CS_OK : CS_ERR_NOT_EXIST;
    });
}

cs_error_t assent_lease_clock_get(assent_handle_t handle, uint64_t* time_us) {
    if (!time_us) return invalid_argument("'time_us' is NULL");
    return with_application(handle, [&](ApplicationRole& role) {
        *time_us = uint64_t(role.read_lease_clock_us());
        return CS_OK;
    });
}

cs_error_t assent_step_begin(assent_handle_t handle, uint64_t index, uint32_t step,
                             const char* name) {
    if (!index || !step) return invalid_argument("'index' or 'step' is 0");
    return with_handle(handle, [&](Handle& self) {
        self.progress().begin_step(index, step, name ? name : "");
        return CS_OK;
    });
}
