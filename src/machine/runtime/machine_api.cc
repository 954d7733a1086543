// The C interface of machine.h. Each function validates its arguments, forwards the call, and
// converts exceptions to error codes.
#include <assent/machine.h>
#include <fmt/ranges.h>

#include "client/libassent/errors.h"
#include "machine/runtime/backup_loader.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/machine_client.h"
#include "machine/runtime/protocol.h"
#include "machine/runtime/replica.h"
#include "machine/runtime/state_machine.h"

using namespace assent::machine;

struct assent_replica : Replica {
    using Replica::Replica;
};

struct assent_client : MachineClient {
    using MachineClient::MachineClient;
};

struct assent_machine {
    assent_machine(const assent_machine_type_t& type, void* object)
        : state(type, object, [this](std::string_view source, const auto& result) {
              if (first_failure.status() != ASSENT_CALL_OK) return;
              first_failure = result;
              first_failure.set_message(fmt::format("{} failed: {}", source, result.message()));
          }) {
        state.adapt_to_test_kit();
    }

    StateMachine state;
    // The first failure of a timer or an event handler in the current step.
    assent::pb::MachineResult first_failure;
};

namespace {

namespace pb = assent::pb;
using assent::Result;
using assent::lib::calls::catch_exceptions;
using assent::lib::calls::set_error;

template <typename Work> cs_error_t run_api_call(Work&& work) {
    return catch_exceptions([&] {
        try {
            work();
            return CS_OK;
        } catch (const FatalError& error) {
            return set_error(error.error(), error.what());
        }
    });
}

void require_argument(bool is_valid, const char* message) {
    if (!is_valid) throw FatalError(message, CS_ERR_INVALID_PARAM);
}

template <typename... Pointers> void require_pointers(Pointers... pointers) {
    require_argument((pointers && ...), "a required argument is NULL");
}

template <typename Structure> void require_structure(const Structure* structure) {
    require_argument(structure && structure->size == sizeof *structure,
                     "a structure is NULL, or this version of libassent does not support its size");
}

void require_call(const assent_call_t* call) {
    require_structure(call);
    require_argument(call->method && (call->arguments || !call->length),
                     "the method or the arguments of a call are NULL");
    require_argument(uint32_t(call->kind) <= ASSENT_METHOD_QUERY, "the call's kind is invalid");
    require_argument(uint32_t(call->level) <= ASSENT_READ_LOCAL ||
                         call->level == ASSENT_READ_MASTER_LOCAL,
                     "the call's level is invalid");
    require_argument(!(call->flags & ~kKnownMethodFlags), "the call has an unknown flag");
    require_argument(!call->idempotency_key || *call->idempotency_key,
                     "the idempotency key is empty");
}

void require_member_timeout(uint32_t timeout_ms) {
    require_argument(!timeout_ms || (timeout_ms >= 500 && timeout_ms <= 3'600'000),
                     "a member's timeout must be between 500 ms and one hour");
}

assent::lib::Time compute_deadline(int timeout_ms) {
    if (timeout_ms < 0) return assent::lib::kNever;
    return assent::lib::Clock::now() + std::chrono::milliseconds(timeout_ms);
}

StateMachine& find_mutable_machine(const assent_context_t* context) {
    require_pointers(context);
    StateMachine* machine = static_cast<const CallContext*>(context)->machine;
    if (!machine) throw FatalError("a query cannot change timers", CS_ERR_BAD_OPERATION);
    return *machine;
}

pb::MachineWrite make_step_write(const StateMachine& machine, const assent_step_t& step) {
    pb::MachineWrite write;
    write.set_format(kFormat);
    write.set_client(step.client);
    if (step.call) *write.add_calls() = encode_call(*step.call);
    if (step.announced)
        *write.mutable_program() = step.announced->state.versions().newest_class().describe();
    if (!machine.time_us()) machine.interfaces().describe_older_classes(write);
    if (step.upgrades) write.mutable_upgrade()->set_version(step.version);
    return write;
}

// Returns the MEMBERS entry with which the master would report the step's event.
std::shared_ptr<const MemberChange> make_step_change(const StateMachine& machine,
                                                     const assent_step_t& step) {
    const bool joins = step.event == ASSENT_CLIENT_JOINED || step.event == ASSENT_NODE_JOINED;
    const bool is_replica = step.event == ASSENT_NODE_JOINED;
    const auto change = std::make_shared<MemberChange>();
    for (const auto& [client, member] : machine.members()) {
        if (client == step.client
                ? joins
                : !is_replica || !member.replica() || member.node() != step.node) {
            change->members.push_back(member);
        } else {
            change->reasons[client] = joins ? ASSENT_MEMBER_REPLACED : ASSENT_MEMBER_LEFT;
        }
    }
    if (!joins || machine.members().contains(step.client)) return change;
    pb::MachineState::Member& member = change->members.emplace_back();
    member.set_client(step.client);
    member.set_node(step.node);
    member.set_replica(is_replica);
    member.set_join_index(step.index);
    return change;
}

bool is_query(const StateMachine& machine, const assent_call_t& call) {
    if (call.kind != ASSENT_METHOD_UNSPECIFIED) return call.kind == ASSENT_METHOD_QUERY;
    pb::MachineReply reply;
    machine.describe(reply);
    return std::ranges::any_of(reply.methods(), [&call](const pb::MachineMethod& method) {
        return method.name() == call.method && method.kind() == ASSENT_METHOD_QUERY;
    });
}

pb::MachineResult run_step(assent_machine& machine, const assent_step_t& step) {
    pb::MachineResult result;
    const Sender sender{step.principal ? step.principal : "", true};
    if (step.call && is_query(machine.state, *step.call)) {
        machine.state.run_query(encode_call(*step.call), step.client, sender, result);
        return result;
    }
    if (step.upgrades == 1 && machine.state.versions().find_target(step.version)) {
        const auto broken = machine.state.versions().list_broken_methods(step.version);
        if (!broken.empty()) {
            set_failure(result, ASSENT_CALL_FAILED,
                        fmt::format("old clients could no longer call these methods, so the switch "
                                    "must be forced: {}",
                                    fmt::join(broken, "; ")));
            return result;
        }
    }
    const pb::MachineWrite write = make_step_write(machine.state, step);
    // With this elapsed time, the clock of the timers equals the simulated wall clock.
    WriteStamp stamp{step.index,   1, step.time_us, step.seed, step.node, step.version,
                     step.time_us, 0, {},           sender};
    if (step.event) stamp.members = make_step_change(machine.state, step);
    if (const Result<void> checked = machine.state.check_write(write, stamp); !checked) {
        set_failure(result, ASSENT_CALL_NOT_DONE, checked.error());
        return result;
    }
    pb::MachineReply reply;
    machine.first_failure.Clear();
    machine.state.apply(write, stamp, reply);
    if (machine.state.switch_attempt().is_active()) machine.state.decide_switch_alone();
    return step.call ? *reply.results().rbegin() : machine.first_failure;
}

}  // namespace

// ---- Functions for callbacks

void assent_output_write(assent_output_t* output, const void* data, size_t length) {
    output->write(view_bytes(data, length));
}

void assent_output_error_set(assent_output_t* output, const char* name, const char* message) {
    output->set_error(name, message);
}

cs_error_t assent_timer_set(const assent_context_t* context, const char* name, size_t name_length,
                            uint64_t delay_us, const char* method, const void* arguments,
                            size_t length) {
    return run_api_call([&] {
        require_pointers(name || !name_length, method, arguments || !length);
        find_mutable_machine(context).set_timer({name, name_length}, delay_us, method,
                                                view_bytes(arguments, length));
    });
}

cs_error_t assent_periodic_timer_set(const assent_context_t* context, const char* name,
                                     size_t name_length, uint64_t period_us, const char* method,
                                     const void* arguments, size_t length) {
    return run_api_call([&] {
        require_pointers(name || !name_length, method, arguments || !length);
        require_argument(period_us >= 1'000, "the period of a timer must be at least 1 ms");
        find_mutable_machine(context).set_timer({name, name_length}, period_us, method,
                                                view_bytes(arguments, length), true);
    });
}

cs_error_t assent_timer_cancel(const assent_context_t* context, const char* name,
                               size_t name_length) {
    bool has_existed = false;
    const cs_error_t error = run_api_call([&] {
        require_pointers(name || !name_length);
        has_existed = find_mutable_machine(context).cancel_timer({name, name_length});
    });
    if (error != CS_OK || has_existed) return error;
    return catch_exceptions([] { return set_error(CS_ERR_NOT_EXIST, "no timer has this name"); });
}

int assent_timer_exists(const assent_context_t* context, const char* name, size_t name_length) {
    const Timers& timers = *static_cast<const CallContext*>(context)->timers;
    return timers.by_name().contains(std::string_view(name, name_length));
}

// A lack of memory only delays the watch until its next periodic run.
void assent_topic_depend(const assent_context_t* context, const char* topic, size_t length) {
    (void)run_api_call([&] {
        if (Dependencies* dependencies = static_cast<const CallContext*>(context)->dependencies)
            dependencies->topics.push_back(hash_bytes({topic, length}));
    });
}

void assent_topic_notify(const assent_context_t* context, const char* topic, size_t length) {
    (void)run_api_call([&] {
        if (StateMachine* machine = static_cast<const CallContext*>(context)->machine)
            machine->notify_topic(hash_bytes({topic, length}));
    });
}

void assent_caller_depend(const assent_context_t* context, assent_caller_scope_t scope) {
    if (Dependencies* dependencies = static_cast<const CallContext*>(context)->dependencies)
        dependencies->scope = std::clamp(scope, dependencies->scope, ASSENT_SAME_CLIENT);
}

// ---- Replicas

cs_error_t assent_replica_open(const assent_replica_options_t* options,
                               const assent_machine_type_t* type, void* object,
                               assent_replica_t** replica) {
    return run_api_call([&] {
        require_structure(options);
        require_structure(type);
        require_pointers(replica);
        require_argument(options->group && *options->group, "a replica needs the name of a group");
        require_argument(options->directory && *options->directory,
                         "a replica needs a directory for its checkpoint");
        require_argument(!(options->flags & ~uint32_t(ASSENT_SIGNAL_READINESS)),
                         "'flags' contains a flag that a replica does not support");
        require_member_timeout(options->member_timeout_ms);
        *replica = new assent_replica(*options, *type, object);
    });
}

int assent_replica_fd_get(assent_replica_t* replica) { return replica->fd(); }

cs_error_t assent_replica_dispatch(assent_replica_t* replica, int timeout_ms) {
    return run_api_call([&] {
        require_pointers(replica);
        replica->dispatch(compute_deadline(timeout_ms));
    });
}

void assent_replica_stop(assent_replica_t* replica) { replica->stop(); }

void assent_replica_task_begin(assent_replica_t* replica, uint64_t fencing_number) {
    replica->task_monitor().begin_run(fencing_number, assent::lib::Clock::now());
}

void assent_replica_task_end(assent_replica_t* replica, const char* error) {
    (void)run_api_call([&] { replica->task_monitor().end_run(error, assent::lib::Clock::now()); });
}

void assent_replica_close(assent_replica_t* replica) { delete replica; }

// ---- Clients

cs_error_t assent_client_open(const assent_client_options_t* options, assent_client_t** client) {
    return run_api_call([&] {
        require_structure(options);
        require_pointers(client);
        Replica* const replica = options->replica;
        require_argument(options->group ? *options->group != '\0' : replica != nullptr,
                         "a client needs the name of a group");
        require_argument(!replica || !options->group || replica->group() == options->group,
                         "the client's replica belongs to another group");
        require_argument(!options->acks || options->acks->nodes || !options->acks->node_count,
                         "the nodes of the option 'acks' are NULL");
        *client = new assent_client(*options, replica);
    });
}

uint64_t assent_client_id_get(assent_client_t* client) { return client->id(); }

cs_error_t assent_client_call(assent_client_t* client, const assent_call_t* call,
                              assent_result_fn_t done, void* user) {
    return run_api_call([&] {
        require_pointers(client, done);
        require_call(call);
        client->start_call(*call, done, user);
    });
}

cs_error_t assent_client_call_wait(assent_client_t* client, const assent_call_t* call,
                                   assent_result_fn_t done, void* user) {
    return run_api_call([&] {
        require_pointers(client, done);
        require_call(call);
        client->call_and_wait(*call, done, user);
    });
}

int assent_client_fd_get(assent_client_t* client) {
    int fd = -1;
    (void)run_api_call([&] { fd = client->get_fd(); });
    return fd;
}

cs_error_t assent_client_dispatch(assent_client_t* client, int timeout_ms) {
    return run_api_call([&] {
        require_pointers(client);
        client->dispatch(compute_deadline(timeout_ms));
    });
}

cs_error_t assent_client_watch(assent_client_t* client, const assent_call_t* call,
                               assent_result_fn_t changed, void* user, uint64_t* watch) {
    return run_api_call([&] {
        require_pointers(client, watch);
        require_call(call);
        *watch = client->watch(*call, changed, user);
    });
}

cs_error_t assent_client_watch_wait(assent_client_t* client, uint64_t watch, int timeout_ms,
                                    assent_result_fn_t done, void* user) {
    return run_api_call([&] {
        require_pointers(client, done);
        client->wait_for_change(watch, compute_deadline(timeout_ms), done, user);
    });
}

cs_error_t assent_client_watch_request(assent_client_t* client, uint64_t watch,
                                       assent_result_fn_t done, void* user) {
    return run_api_call([&] {
        require_pointers(client, done);
        client->request_change(watch, done, user);
    });
}

void assent_client_unwatch(assent_client_t* client, uint64_t watch) {
    (void)run_api_call([&] { client->unwatch(watch); });
}

cs_error_t assent_client_join(assent_client_t* client, uint32_t timeout_ms, assent_result_fn_t done,
                              void* user) {
    return run_api_call([&] {
        require_pointers(client, done);
        require_member_timeout(timeout_ms);
        client->finish(client->begin_join(timeout_ms), assent::lib::kNever, done, user);
    });
}

cs_error_t assent_client_call_begin(assent_client_t* client, const assent_call_t* call,
                                    uint64_t* ticket) {
    return run_api_call([&] {
        require_pointers(client, ticket);
        require_call(call);
        *ticket = client->begin_call(*call);
    });
}

cs_error_t assent_client_join_begin(assent_client_t* client, uint32_t timeout_ms,
                                    uint64_t* ticket) {
    return run_api_call([&] {
        require_pointers(client, ticket);
        require_member_timeout(timeout_ms);
        *ticket = client->begin_join(timeout_ms);
    });
}

cs_error_t assent_client_finish(assent_client_t* client, uint64_t ticket, int timeout_ms,
                                assent_result_fn_t done, void* user) {
    return run_api_call([&] {
        require_pointers(client, done);
        client->finish(ticket, compute_deadline(timeout_ms), done, user);
    });
}

void assent_client_abandon(assent_client_t* client, uint64_t ticket) {
    (void)run_api_call([&] { client->abandon(ticket); });
}

void assent_client_cancel(assent_client_t* client) {
    (void)run_api_call([&] { client->cancel(); });
}

void assent_client_close(assent_client_t* client) { delete client; }

// ---- State machines without a daemon

cs_error_t assent_machine_create(const assent_machine_type_t* type, void* object,
                                 assent_machine_t** machine) {
    return run_api_call([&] {
        require_structure(type);
        require_pointers(machine);
        *machine = new assent_machine(*type, object);
    });
}

cs_error_t assent_machine_step(assent_machine_t* machine, const assent_step_t* step,
                               assent_result_fn_t done, void* user) {
    return run_api_call([&] {
        require_pointers(machine, done);
        require_structure(step);
        require_argument(step->time_us != 0, "the time of a step must not be 0");
        require_argument(step->event <= ASSENT_NODE_LEFT, "the step's event is invalid");
        if (step->call) require_call(step->call);
        const pb::MachineResult result = run_step(*machine, *step);
        const assent_result_t view = view_result(result, machine->state.applied_index());
        done(&view, user);
    });
}

cs_error_t assent_machine_next_timer_get(assent_machine_t* machine, uint64_t* due_us,
                                         const char** method) {
    return run_api_call([&] {
        require_pointers(machine, due_us, method);
        const Timer* timer = machine->state.first_timer();
        if (!timer) throw FatalError("no timer is set", CS_ERR_NOT_EXIST);
        const pb::MachineClock& clock = machine->state.clock();
        *due_us = timer->due_us - clock.timer_us() + clock.elapsed_us();
        *method = machine->state.method_name(timer->method).c_str();
    });
}

cs_error_t assent_machine_digest_get(assent_machine_t* machine, uint64_t* digest) {
    return run_api_call([&] {
        require_pointers(machine, digest);
        *digest = machine->state.compute_digest().value;
    });
}

// A checkpoint records the index in its header, so the saved bytes start with the index.
cs_error_t assent_machine_save(assent_machine_t* machine, assent_result_fn_t done, void* user) {
    return run_api_call([&] {
        require_pointers(machine, done);
        pb::MachineResult result;
        result.set_value(encode_u64(machine->state.applied_index()));
        machine->state.save([&](std::string_view bytes) { result.mutable_value()->append(bytes); });
        const assent_result_t view = view_result(result, machine->state.applied_index());
        done(&view, user);
    });
}

cs_error_t assent_machine_load(assent_machine_t* machine, const void* data, size_t length) {
    return run_api_call([&] {
        require_pointers(machine, data);
        if (length < sizeof(uint64_t)) throw FatalError("the saved state is truncated");
        const std::string_view bytes(static_cast<const char*>(data), length);
        machine->state.load(bytes.substr(sizeof(uint64_t)), decode_u64(bytes.data()));
    });
}

cs_error_t assent_machine_load_backup(assent_machine_t* machine, const char* path,
                                      const char* group) {
    return run_api_call([&] {
        require_pointers(machine, path);
        load_backup(path, group ? group : "", machine->state);
        machine->state.adapt_to_test_kit();
    });
}

cs_error_t assent_machine_position_get(assent_machine_t* machine,
                                       assent_machine_position_t* position) {
    return run_api_call([&] {
        require_pointers(machine, position);
        const StateMachine& state = machine->state;
        *position = {state.versions().group_version(), state.applied_index(), state.time_us()};
    });
}

void assent_machine_destroy(assent_machine_t* machine) { delete machine; }
