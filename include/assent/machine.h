/**
 * @file
 * @brief The state machine runtime of libassent, on which the C++ and Python interfaces are built.
 *
 * Application authors should use <assent/machine.hpp> or the Python package assent.machine. This
 * header is for bindings, and is unstable: any release may change or remove any part of it.
 *
 * A binding describes the author's class in an assent_machine_type_t. A replica then keeps one
 * object of that class equal to those on the other nodes: it applies commands, answers queries,
 * runs timers, writes checkpoints and transfers snapshots. A client calls the methods of the object
 * from any process. The runtime reaches assentd only through assent.h and runtime.h.
 *
 * - Encoding: the arguments of a call are one MessagePack array, and its result is one MessagePack
 *   value. A schema describes their types and that of the state; see "Schemas" in
 *   doc/reference/machine-format.md.
 * - Units: the suffix of a name gives its unit. Strings are null-terminated UTF-8.
 * - Ownership: arguments are copied before a function returns, unless stated otherwise. The
 *   arguments of a callback are valid until the callback returns. Callbacks must not throw.
 * - Errors: functions return a cs_error_t, and assent_error_detail() describes the last error. Any
 *   function can fail with CS_ERR_INVALID_PARAM or CS_ERR_NO_MEMORY.
 */
#ifndef ASSENT_MACHINE_H
#define ASSENT_MACHINE_H

#include <assent/runtime.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

/* ---- Calls and results ---- */

/** The maximum size of the encoded result of one call, in bytes. */
enum assent_machine_limit { ASSENT_MAX_RESULT_BYTES = 1000000 };

/** The outcome of a call. The numbers are part of the wire format. */
typedef enum {
    /** The method returned normally. Exit code 0. */
    ASSENT_CALL_OK = 0,
    /** The method ran and refused because of its arguments or the state. Exit code 108. */
    ASSENT_CALL_REFUSED = 1,
    /**
     * The method is unknown, the arguments are malformed, or the idempotency key was used for
     * another call or by another principal, so nothing ran. Exit code 65.
     */
    ASSENT_CALL_INVALID = 3,
    /** The call needs a version to which the group has not switched, so nothing ran. Code 78. */
    ASSENT_CALL_UNSUPPORTED = 4,
    /** The method threw an exception. Changes that it made before then remain. Exit code 1. */
    ASSENT_CALL_FAILED = 5,
    /** The method ran, but its result is too large or is no longer known. Exit code 1. */
    ASSENT_CALL_NO_RESULT = 6,
    /** The client's membership or fencing number has ended, so nothing ran. Exit code 108. */
    ASSENT_CALL_FENCED = 7,
    /** The call did not reach the replicas and had no effect. The result gives the cause. */
    ASSENT_CALL_NOT_DONE = 8,
    /** The command timed out, and may or may not take effect. Exit code 112. */
    ASSENT_CALL_OUTCOME_UNKNOWN = 9,
    /**
     * Returned only by callbacks, for a failure that the other replicas may not share, such as a
     * lack of memory. The replica stops, because its state may now differ from theirs. Queries
     * and 'check_arguments' change nothing, so they should report a lack of memory as FAILED.
     */
    ASSENT_CALL_FATAL = 10
} assent_call_status_t;

/** The flags of the result of a watch. */
enum assent_result_flag {
    /** The group was restored or rolled back, so this result may be older than the previous one. */
    ASSENT_RESULT_RESTORED = 1,
    /** The watch has ended with this error. It must still be freed with assent_client_unwatch(). */
    ASSENT_RESULT_FINAL = 2,
    /**
     * The watch cannot reach a current replica, so its previous result may be out of date. The
     * status is ASSENT_CALL_NOT_DONE. The watch continues, and reports each outage only once.
     */
    ASSENT_RESULT_CONTACT_LOST = 4,
    /** This is the first result after an outage. It is current, and may equal the previous one. */
    ASSENT_RESULT_CONTACT_REGAINED = 8
};

/** The result of a call. */
typedef struct {
    /** The size of this structure in the library. New fields are added only at the end. */
    uint32_t size;
    assent_call_status_t status;
    /** The exit code with which assentctl(8) reports this result. */
    int32_t exit_code;
    /** The index of the write that carried the command or that the query saw; 0 if none. */
    uint64_t index;
    /** With ASSENT_CALL_OK, the encoded value that the method returned. */
    const void* data;
    size_t length;
    /** With ASSENT_CALL_REFUSED, the author's name for the cause; never NULL. */
    const char* error_name;
    /** A human-readable explanation; never NULL. */
    const char* message;
    /** The watch that has produced this result, or 0. */
    uint64_t watch;
    /** A combination of the values of assent_result_flag. */
    uint32_t flags;
    /** The cause of the error, on which a program can branch, or ASSENT_CAUSE_NONE. */
    assent_cause_t cause;
} assent_result_t;

/** Receives the result of a call. The result is valid until the callback returns. */
typedef void (*assent_result_fn_t)(const assent_result_t* result, void* user);

/* ---- The description of a state machine ---- */

typedef enum {
    /** Only in a call: the client asks the master whether the method is a command or a query. */
    ASSENT_METHOD_UNSPECIFIED = 0,
    /** A method that may change the state. It runs on every replica. */
    ASSENT_METHOD_COMMAND = 1,
    /** A method that only reads the state. It runs on one replica. */
    ASSENT_METHOD_QUERY = 2,
    /** A command that only timers can call. */
    ASSENT_METHOD_INTERNAL = 3
} assent_method_kind_t;

/** The flags of a method. The numbers are part of the wire format. */
enum assent_method_flag {
    /** The command is accepted on nearly full disks. See assent_disk_reserve_set(). */
    ASSENT_METHOD_USE_DISK_RESERVE = 1,
    /**
     * The binding calls assent_caller_depend() whenever the query reads its caller, so the watches
     * of different callers may otherwise share a result.
     */
    ASSENT_METHOD_SHARE_WATCHES = 16
};

typedef struct {
    /** The name that clients use: 1 to 64 bytes, and unique within the type. */
    const char* name;
    assent_method_kind_t kind;
    /** The parameters and the result for a human reader, such as "(str, int) -> str", or NULL. */
    const char* signature;
    /** A combination of the values of assent_method_flag. */
    uint32_t flags;
} assent_method_t;

/** A replica, or a client that has called assent_client_join() or assent_join(). */
typedef struct {
    /** The ID that assent_context_t.sender has in the member's commands. */
    uint64_t id;
    /** The corosync ID of the node through which the member joined. */
    uint32_t node;
    /** 1 for a replica and 0 for a client. */
    uint32_t is_replica;
} assent_member_t;

/**
 * The values that are equal on all replicas while a command, a timer or an event handler runs. The
 * functions for timers need the pointer that the callback received, and not a copy.
 */
typedef struct {
    /** The size of this structure in the library. New fields are added only at the end. */
    uint32_t size;
    /**
     * The master's wall-clock time since 1970. It stands still while the master's clock is up to a
     * minute behind an earlier value, and follows a larger correction backwards. In a query, it is
     * 0, because the time of an idle group stands still.
     */
    uint64_t time_us;
    /** The index of the write in the ledger. Several commands may share one write. */
    uint64_t index;
    /** A seed for random numbers, which differs for each call. It is not suitable for secrets. */
    uint64_t seed;
    /** The sender, or the subject of an event; 0 in a timer. See assent_client_id_get(). */
    uint64_t sender;
    /** The node through which the sender is connected; 0 in a timer or a query. */
    uint32_t sender_node;
    /** 1 if the sender is a member, so that an event will report its departure. */
    uint32_t is_sender_member;
    /** The current members, sorted by client ID. */
    const assent_member_t* members;
    size_t member_count;
    /**
     * The authenticated caller, as in assent_caller_t, or "" in a timer, an event or an upgrade. If
     * the caller acts for another user, a colon and that user's name follow.
     */
    const char* principal;
    /** The process ID that the sender or the subject of an event has reported, or 0. */
    uint32_t sender_pid;
    /** In an event, why the member has joined or left. */
    assent_member_reason_t reason;
} assent_context_t;

typedef enum {
    ASSENT_CLIENT_JOINED = 1,
    ASSENT_CLIENT_LEFT = 2,
    ASSENT_NODE_JOINED = 3,
    ASSENT_NODE_LEFT = 4
} assent_event_t;

/** Receives the result or the error of a callback. It is valid until the callback returns. */
typedef struct assent_output assent_output_t;

/**
 * The methods and callbacks of one version's class. The object holds an instance of one class at a
 * time: initially the newest, and then the class whose 'create', 'upgrade' or 'load' ran last.
 * Except for 'check_arguments', the other callbacks run only for that class.
 *
 * The callbacks for one object never run at the same time, and must not call the functions for
 * replicas or clients. A callback that returns a status other than ASSENT_CALL_OK explains it with
 * assent_output_error_set().
 */
typedef struct assent_machine_type_t {
    /** Must be sizeof(assent_machine_type_t). */
    uint32_t size;
    /** The version of the application; 0 means 1. */
    uint32_t version;
    const assent_method_t* methods;
    size_t method_count;
    /** The encoded schema, which must list the methods in the same order. */
    const void* schema;
    size_t schema_length;
    /**
     * Decodes the arguments of methods[method] without running it, for example before a command is
     * confirmed. It must not read the state, because earlier commands may not have run yet. Returns
     * OK, INVALID or FATAL, or FAILED if the same work would be FATAL in 'execute'.
     */
    assent_call_status_t (*check_arguments)(void* object, size_t method, const void* arguments,
                                            size_t length, assent_output_t* output);
    /**
     * Runs methods[method] and writes the encoded result to 'output'. Returns OK, REFUSED, FAILED
     * or FATAL, or INVALID if the arguments cannot be decoded. A timer that is INVALID stops the
     * replica, because other replicas have understood it.
     */
    assent_call_status_t (*execute)(void* object, size_t method, const void* arguments,
                                    size_t length, const assent_context_t* context,
                                    assent_output_t* output);
    /** Handles a change of the members, or is NULL. Returns OK, REFUSED, FAILED or FATAL. */
    assent_call_status_t (*handle_event)(void* object, assent_event_t event,
                                         const assent_context_t* context, assent_output_t* output);
    /**
     * Prepares the state before the first write of a new group. An instance of another class is
     * first replaced with a new one. Any status other than OK stops the replica.
     */
    assent_call_status_t (*create)(void* object, const assent_context_t* context,
                                   assent_output_t* output);
    /**
     * Replaces the instance of the class 'previous' with one of this class, which receives all
     * fields that the schema does not discard. A replica calls this twice in child processes before
     * it changes its own state, and any status other than OK aborts the switch.
     */
    assent_call_status_t (*upgrade)(void* object, const assent_context_t* context,
                                    assent_output_t* output);
    /**
     * Writes the whole state to 'output', in pieces of any size. Equal states must produce equal
     * bytes, because replicas compare their digests. A replica calls this in a child process.
     * A message that accompanies the status OK describes a flaw of the state for the operator.
     */
    assent_call_status_t (*save)(void* object, assent_output_t* output);
    /**
     * Replaces the instance with one of this class, from bytes that 'save' produced. An unknown
     * field is an error. After a failure, the object is not used again.
     */
    assent_call_status_t (*load)(void* object, const void* data, size_t length,
                                 assent_output_t* output);
    /** Replaces fork(2) if the language's runtime must take part in it, or is NULL. */
    int (*fork)(void);
    /**
     * If not NULL, the callbacks store their status here, and their return values are ignored. The
     * runtime stores ASSENT_CALL_FATAL before each callback. Use this if the language's runtime can
     * abandon a callback and return an arbitrary value, as Python's ctypes does.
     */
    assent_call_status_t* status;
    /** The class of the preceding version, or NULL. */
    const struct assent_machine_type_t* previous;
    /** 1 if 'create' runs a handler of the author, and otherwise 0. */
    uint32_t has_create_handler;
    /** The same for 'upgrade'. */
    uint32_t has_upgrade_handler;
} assent_machine_type_t;

/**
 * @brief Append bytes to the output of a callback.
 *
 * The function cannot fail. If the bytes cannot be stored, the runtime reports that after the
 * callback has returned.
 */
void assent_output_write(assent_output_t* output, const void* data, size_t length);

/**
 * @brief Explain why a callback fails.
 *
 * `name` identifies the cause of a refusal for programs, and may be NULL. `message` is for people.
 * The function truncates the name to 64 bytes and the message to 1024 bytes.
 */
void assent_output_error_set(assent_output_t* output, const char* name, const char* message);

/**
 * @brief Schedule a command on all replicas.
 *
 * Sets the timer `name`, and replaces any earlier timer of that name. The command `method` runs
 * once, before the commands of the first later write that the master creates at least `delay_us`
 * after the current write. If no client writes at that time, the master does. Timers count elapsed
 * time and ignore the wall clock. They are part of the replicated state, and those that are due
 * together run in order of their times and names.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_OPERATION `context` belongs to a query.
 * @retval CS_ERR_INVALID_PARAM `method` is not a command of the group's current version.
 */
cs_error_t assent_timer_set(const assent_context_t* context, const char* name, size_t name_length,
                            uint64_t delay_us, const char* method, const void* arguments,
                            size_t length);

/**
 * @brief Schedule a command that repeats on all replicas.
 *
 * Works like assent_timer_set(), but the command runs every `period_us` until the timer is
 * cancelled or replaced, even if the command fails. The first run is one period after the current
 * write. If several periods pass without a write, for example in an outage, the command runs once.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_OPERATION `context` belongs to a query.
 * @retval CS_ERR_INVALID_PARAM `method` is not a command of the group's current version, or the
 *   period is less than a millisecond.
 */
cs_error_t assent_periodic_timer_set(const assent_context_t* context, const char* name,
                                     size_t name_length, uint64_t period_us, const char* method,
                                     const void* arguments, size_t length);

/**
 * @brief Cancel a timer.
 *
 * Removes the timer that assent_timer_set() has set under `name`, so that its command does not run.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST No timer has this name.
 * @retval CS_ERR_BAD_OPERATION `context` belongs to a query.
 */
cs_error_t assent_timer_cancel(const assent_context_t* context, const char* name,
                               size_t name_length);

/**
 * @brief Test whether a timer is set.
 *
 * Returns 1 or 0, also in a query. A timer that runs once is removed before its command starts.
 */
int assent_timer_exists(const assent_context_t* context, const char* name, size_t name_length);

/**
 * @brief Declare that the result of the running query depends on a topic.
 *
 * A watch whose query has declared topics is repeated only after a command has passed one of them
 * to assent_topic_notify(). Any other watch is repeated after every write. In both cases, the query
 * is also repeated every 10 seconds. Outside a watch, the function does nothing.
 */
void assent_topic_depend(const assent_context_t* context, const char* topic, size_t length);

/**
 * @brief Repeat the watches that depend on a topic.
 *
 * The watches run after the current write. In a query, the function does nothing.
 */
void assent_topic_notify(const assent_context_t* context, const char* topic, size_t length);

/** The callers for which a result of a query is valid. */
typedef enum {
    ASSENT_ANY_CALLER = 0,
    /** The query has read the context's 'principal'. */
    ASSENT_SAME_PRINCIPAL = 1,
    /** The query has read the context's 'sender', 'is_sender_member' or 'seed'. */
    ASSENT_SAME_CLIENT = 2
} assent_caller_scope_t;

/**
 * @brief Declare that the result of the running query depends on its caller.
 *
 * Watches with the same method and arguments share one run of a query that has the flag
 * `ASSENT_METHOD_SHARE_WATCHES`. This function restricts the current run to the watches in `scope`.
 * The narrowest declared scope applies. Outside a watch, the function does nothing.
 */
void assent_caller_depend(const assent_context_t* context, assent_caller_scope_t scope);

/* ---- Replicas ---- */

/** A flag of a replica. */
enum assent_replica_flag {
    /** The replica sends READY=1 to systemd when it is first ready. See sd_notify(3). */
    ASSENT_SIGNAL_READINESS = 1 << 16
};

typedef struct assent_replica assent_replica_t;

/** The options of a replica. An option that is NULL or 0 has its default value. */
typedef struct {
    /** Must be sizeof(assent_replica_options_t). */
    uint32_t size;
    /** ASSENT_SIGNAL_READINESS, or 0. */
    uint32_t flags;
    /** The name of the group; required. */
    const char* group;
    /** The directory for the checkpoint; required. It is created if it does not exist. */
    const char* directory;
    /** The path of the local daemon's socket. The default is /run/assent/assentd.sock. */
    const char* address;
    /**
     * A checkpoint starts when the commands since the last one exceed both this size and twice the
     * size of the state, or when the daemon requests one. The default is 64 MiB.
     */
    uint64_t checkpoint_bytes;
    /** The time after which the master reports a silent replica as left. The default is 3000. */
    uint32_t member_timeout_ms;
    /** Receives log messages with a syslog(3) priority. The default writes to standard error. */
    void (*log)(void* object, int priority, const char* message);
    /**
     * Called with a new fencing number when this replica is master and has caught up, and with 0
     * when that ends or the version changes. Each number is higher than all earlier ones in the
     * group. The callback must not block.
     *
     * Another node may become master before the call with 0, so pass the number to every
     * resource that the master's work changes.
     */
    void (*mastership)(void* object, uint64_t fencing_number);
} assent_replica_options_t;

/**
 * @brief Open this node's replica of a state machine.
 *
 * Locks the directory, loads its checkpoint into `object`, and starts attaching to the daemon. The
 * function does not wait for the daemon. `object` must be in its initial state and must outlive the
 * replica. A damaged checkpoint is renamed, and the state is then restored from the ledger or from
 * another node.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BUSY Another process uses the directory.
 * @retval CS_ERR_NOT_SUPPORTED The checkpoint needs another version of the application, or this
 *   program would lose or misread a part of it.
 * @retval CS_ERR_LIBRARY The directory is unusable or belongs to another group, or the application
 *   cannot load the checkpoint.
 */
cs_error_t assent_replica_open(const assent_replica_options_t* options,
                               const assent_machine_type_t* type, void* object,
                               assent_replica_t** replica);

/**
 * @brief Get the descriptor that is readable when a replica has work to do.
 *
 * The descriptor never changes. Poll it in level-triggered mode, and never read or close it.
 */
int assent_replica_fd_get(assent_replica_t* replica);

/**
 * @brief Perform the pending work of a replica.
 *
 * Waits up to `timeout_ms` for work, or indefinitely if that is negative, and performs it. A signal
 * ends the wait. After any result other than `CS_OK`, all later calls return the same result, and
 * the replica must be closed.
 *
 * @retval CS_OK Success, even if there was no work.
 * @retval CS_ERR_INTERRUPT assent_replica_stop() was called.
 * @retval CS_ERR_NOT_SUPPORTED The group's data needs another version of the application, or the
 *   replay has not reproduced the state from before the restart.
 * @retval CS_ERR_ACCESS The daemon refused the replica, for example because it has no such group.
 * @retval CS_ERR_LIBRARY The replica cannot continue for another reason.
 */
cs_error_t assent_replica_dispatch(assent_replica_t* replica, int timeout_ms);

/**
 * @brief Make assent_replica_dispatch() return CS_ERR_INTERRUPT.
 *
 * Any thread and any signal handler may call this function.
 */
void assent_replica_stop(assent_replica_t* replica);

/**
 * @brief Report that a run of the master's task begins.
 *
 * The replica reports a fault while the run outlasts `fencing_number` by more than 10 seconds. Any
 * thread may call this function, but runs must not overlap.
 */
void assent_replica_task_begin(assent_replica_t* replica, uint64_t fencing_number);

/**
 * @brief Report that the run of the master's task has ended.
 *
 * Unless `error` is NULL, the replica reports it as a fault until the task recovers or the
 * mastership ends. Any thread may call this function.
 */
void assent_replica_task_end(assent_replica_t* replica, const char* error);

/**
 * @brief Leave the group and free a replica.
 *
 * The function takes up to half a second to report the departure, and may run callbacks meanwhile.
 * It then writes a checkpoint, so that the next program need not repeat any command.
 * Close the clients that refer to the replica first. No other thread may be using the replica.
 */
void assent_replica_close(assent_replica_t* replica);

/* ---- Clients ---- */

typedef struct assent_client assent_client_t;

/** The options of a client. An option that is NULL or 0 has its default value. */
typedef struct {
    /** Must be sizeof(assent_client_options_t). */
    uint32_t size;
    /** The time limit of each call, which may be exceeded by a tenth. The default is 5000. */
    uint32_t timeout_ms;
    /** The name of the group. It is required unless 'replica' is set. */
    const char* group;
    /** One or more daemon addresses, and the key file for TCP. See assent_model_initialize(). */
    const char* address;
    const char* key_file;
    /**
     * A replica in this process, which provides the defaults for 'group' and 'address'. It answers
     * local queries without the daemon. A blocking call in the thread that dispatches the replica
     * keeps dispatching it. Without this option, such a call fails with CS_ERR_BAD_OPERATION.
     */
    assent_replica_t* replica;
    /** If not 0, commands run only while this is the group's current fencing number. */
    uint64_t fencing_number;
    /**
     * If not NULL, the result of a command also waits until these replicas have run it, and so do
     * the client's later commands. After a timeout, the status is ASSENT_CALL_NO_RESULT with the
     * exit code 113, and the message names the missing nodes. See assent_write_acked().
     */
    const assent_acks_t* acks;
} assent_client_options_t;

/** A call of a method. */
typedef struct {
    /** Must be sizeof(assent_call_t). */
    uint32_t size;
    /** ASSENT_METHOD_COMMAND, ASSENT_METHOD_QUERY or ASSENT_METHOD_UNSPECIFIED. */
    assent_method_kind_t kind;
    const char* method;
    const void* arguments;
    size_t length;
    /**
     * For a query: ASSENT_READ_LINEARIZABLE or, if a stale result is acceptable,
     * ASSENT_READ_MASTER_LOCAL or ASSENT_READ_LOCAL.
     */
    assent_read_level_t level;
    /**
     * The version of the application for which the caller was written, or 0 if that is not known.
     * If an older replica does not understand the call, it then reports ASSENT_CALL_UNSUPPORTED
     * instead of ASSENT_CALL_INVALID.
     */
    uint32_t version;
    /** The flags of the method. With ASSENT_METHOD_UNSPECIFIED, a replica provides them instead. */
    uint32_t flags;
    /**
     * NULL, or 1 to 255 bytes that identify this command among those of the same principal. If the
     * group has run a command with this key, the call returns that command's result instead of
     * running. The same key and call from another principal is ASSENT_CALL_INVALID. By default, the
     * group keeps a key for 24 hours, or for at least 10 minutes if its principal uses many keys.
     */
    const char* idempotency_key;
    /** NULL, or the user for whom the caller acts: 1 to 64 printable ASCII characters. */
    const char* on_behalf_of;
} assent_call_t;

/**
 * @brief Open a client of a state machine.
 *
 * The function does not wait for the daemon. The client reconnects whenever necessary, and runs
 * each command at most once. Any thread may use the client, but only one at a time may dispatch it.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NO_RESOURCES The process has run out of file descriptors.
 */
cs_error_t assent_client_open(const assent_client_options_t* options, assent_client_t** client);

/**
 * @brief Get the ID by which the state machine knows a client.
 *
 * The ID is a random number other than 0. Any client with write permission can claim any ID.
 */
uint64_t assent_client_id_get(assent_client_t* client);

/**
 * @brief Start a call.
 *
 * Queues the call. assent_client_dispatch() sends it, together with the other queued calls, and
 * later passes the result to `done`. The commands of one client run in the order in which they were
 * started. A linearizable query sees every command whose result any client had received when the
 * query started. A master-local query can miss such commands if its master has been deposed. A
 * local query sees at least the commands whose results this client had received.
 *
 * @retval CS_OK `done` will be called once, unless the client is closed first.
 * @retval CS_ERR_TRY_AGAIN 65536 calls or 64 MiB are outstanding. Dispatch the client and retry.
 */
cs_error_t assent_client_call(assent_client_t* client, const assent_call_t* call,
                              assent_result_fn_t done, void* user);

/**
 * @brief Call a method and wait for its result.
 *
 * Calls `done` in this thread before it returns. Callbacks of other calls do not run meanwhile.
 *
 * @retval CS_OK `done` has been called. The call itself may have failed.
 * @retval CS_ERR_BAD_OPERATION The caller is a method or callback of a state machine.
 */
cs_error_t assent_client_call_wait(assent_client_t* client, const assent_call_t* call,
                                   assent_result_fn_t done, void* user);

/**
 * @brief Get the descriptor that is readable when a client has work to do.
 *
 * The descriptor never changes. Poll it in level-triggered mode, and never read or close it.
 */
int assent_client_fd_get(assent_client_t* client);

/**
 * @brief Send queued calls and deliver their results.
 *
 * Waits until a result has been delivered, no call or watch with a callback is outstanding, or
 * `timeout_ms` has passed. A negative timeout sets no limit. The callbacks may start further calls,
 * and may make blocking ones.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BUSY The client is already being dispatched.
 */
cs_error_t assent_client_dispatch(assent_client_t* client, int timeout_ms);

/**
 * @brief Follow the result of a query.
 *
 * The first result is linearizable, and another follows after each change. None is older unless it
 * has the flag `ASSENT_RESULT_RESTORED`. A slow receiver misses intermediate results, but always
 * receives the latest one. Errors of the query are results too.
 * The watch continues through outages and failovers, and ends only with `ASSENT_RESULT_FINAL`.
 * It reports an outage with `ASSENT_RESULT_CONTACT_LOST` and `ASSENT_RESULT_CONTACT_REGAINED`.
 * While the client is expelled, each watch reports `ASSENT_CALL_FENCED` once, and then continues.
 *
 * If `changed` is not NULL, assent_client_dispatch() passes the results to it. Otherwise, fetch
 * them with assent_client_watch_wait(). The ID of the watch is stored in `*watch`.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_TRY_AGAIN The client has 4000 watches. One that was freed counts for up to 10
 *   further seconds.
 */
cs_error_t assent_client_watch(assent_client_t* client, const assent_call_t* call,
                               assent_result_fn_t changed, void* user, uint64_t* watch);

/**
 * @brief Wait for the next result of a watch that has no callback.
 *
 * Calls `done` in this thread before it returns. A negative timeout sets no limit.
 *
 * @retval CS_OK `done` has been called.
 * @retval CS_ERR_TIMEOUT The result has not changed in time. The watch remains usable.
 * @retval CS_ERR_NOT_EXIST The watch has ended or was freed, possibly by another thread.
 * @retval CS_ERR_BAD_OPERATION The caller is a method or callback of a state machine.
 */
cs_error_t assent_client_watch_wait(assent_client_t* client, uint64_t watch, int timeout_ms,
                                    assent_result_fn_t done, void* user);

/**
 * @brief Request the next result of a watch that has no callback.
 *
 * assent_client_dispatch() passes that result to `done`. The function does nothing if a request is
 * outstanding or the watch has ended.
 *
 * @retval CS_OK Success.
 */
cs_error_t assent_client_watch_request(assent_client_t* client, uint64_t watch,
                                       assent_result_fn_t done, void* user);

/**
 * @brief Stop and free a watch.
 *
 * No callback starts afterwards, but one may still be running in another thread. An unknown ID is
 * ignored.
 */
void assent_client_unwatch(assent_client_t* client, uint64_t watch);

/**
 * @brief Make a client a member of the group.
 *
 * Waits until `ASSENT_CLIENT_JOINED` precedes all later calls, and then calls `done` in this
 * thread. A background thread keeps the membership alive without writes. The state machine receives
 * `ASSENT_CLIENT_LEFT` when the client is closed, or when the master has not heard from it for
 * `timeout_ms` (500 to 3600000; 0 means 3000). From then on, the client's commands fail with
 * `ASSENT_CALL_FENCED` until it joins again. If a member joins again, only its timeout changes.
 *
 * @retval CS_OK `done` has been called. Joining may have failed.
 * @retval CS_ERR_BAD_OPERATION The caller is a method or callback of a state machine.
 */
cs_error_t assent_client_join(assent_client_t* client, uint32_t timeout_ms, assent_result_fn_t done,
                              void* user);

/**
 * @brief Begin a blocking call whose wait can be interrupted.
 *
 * Queues the call, and stores a number that identifies it in `*ticket`. Pass that number to
 * assent_client_finish() until it succeeds, or to assent_client_abandon(). A binding can run its
 * language's signal handlers between the waits.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_TRY_AGAIN The client has 65536 tickets.
 * @retval CS_ERR_BAD_OPERATION The caller is a method or callback of a state machine.
 */
cs_error_t assent_client_call_begin(assent_client_t* client, const assent_call_t* call,
                                    uint64_t* ticket);

/**
 * @brief Begin a join whose wait can be interrupted.
 *
 * `timeout_ms` is that of assent_client_join(). The ticket and the errors are those of
 * assent_client_call_begin().
 *
 * @retval CS_OK Success.
 */
cs_error_t assent_client_join_begin(assent_client_t* client, uint32_t timeout_ms, uint64_t* ticket);

/**
 * @brief Wait for the result that belongs to a ticket.
 *
 * Calls `done` in this thread before it returns. A negative timeout sets no limit besides that of
 * the client.
 *
 * @retval CS_OK `done` has been called, and the ticket is freed.
 * @retval CS_ERR_TIMEOUT There is no result yet. The ticket remains valid.
 * @retval CS_ERR_NOT_EXIST The ticket is unknown.
 */
cs_error_t assent_client_finish(assent_client_t* client, uint64_t ticket, int timeout_ms,
                                assent_result_fn_t done, void* user);

/**
 * @brief Free a ticket without waiting for its result.
 *
 * The command may still run. An unknown ticket is ignored. No thread may be waiting for the ticket.
 */
void assent_client_abandon(assent_client_t* client, uint64_t ticket);

/**
 * @brief End all waits of the client of a cancelled task.
 *
 * Outstanding calls end with `ASSENT_CALL_FENCED`, or `ASSENT_CALL_OUTCOME_UNKNOWN` if they are
 * commands that were already sent. All other waits, and all later calls, joins and watches, fail
 * with `CS_ERR_INTERRUPT`. So does assent_client_dispatch(), after it has delivered the results of
 * the calls. The descriptor stays readable. Any thread and any callback may call this function.
 */
void assent_client_cancel(assent_client_t* client);

/**
 * @brief Free a client.
 *
 * Outstanding calls receive no result, and their commands may or may not run. A member takes up to
 * a second to report its departure. No other thread may be using the client, and a callback of
 * assent_client_dispatch() must not close it.
 */
void assent_client_close(assent_client_t* client);

/* ---- State machines without a daemon, for test kits ---- */

/** The deterministic part of a replica. Only one thread at a time may use it. */
typedef struct assent_machine assent_machine_t;

/** One write or query, with the values that the master would provide. */
typedef struct {
    /** Must be sizeof(assent_step_t). */
    uint32_t size;
    /** The lowest version of the application among the voters. */
    uint32_t version;
    /** Must not be 0. */
    uint64_t time_us;
    uint64_t index;
    uint64_t seed;
    uint64_t client;
    uint32_t node;
    /** An assent_event_t for 'client' and 'node', or 0. */
    uint32_t event;
    /** The call, or NULL. A step without a call or an event only runs the timers that are due. */
    const assent_call_t* call;
    /** The principal of the caller, or NULL. */
    const char* principal;
    /** NULL, or a machine whose newest class the step announces, as its replica's join would. */
    const assent_machine_t* announced;
    /**
     * 1 switches to 'version', which must have been announced. If the migration fails or old
     * clients would lose a method, the step fails, and the machine keeps its version and its state.
     * 2 accepts the loss of methods.
     */
    uint32_t upgrades;
} assent_step_t;

/** The position of a machine. */
typedef struct {
    /** The version to which the group has switched. */
    uint32_t version;
    /** The index and the time of the last write. */
    uint64_t index;
    uint64_t time_us;
} assent_machine_position_t;

/**
 * @brief Create a state machine that needs no daemon.
 *
 * `object` must outlive the machine.
 */
cs_error_t assent_machine_create(const assent_machine_type_t* type, void* object,
                                 assent_machine_t** machine);

/**
 * @brief Check and apply one step as a replica would.
 *
 * Calls `done` once before it returns. For a step without a call, the result is the first failure
 * of a timer or event handler, or else `ASSENT_CALL_OK`. A query changes nothing and runs no
 * timers.
 *
 * @retval CS_OK `done` has been called.
 * @retval CS_ERR_NOT_SUPPORTED A replica would stop, because the step needs a newer version.
 * @retval CS_ERR_LIBRARY A replica would stop for another reason.
 */
cs_error_t assent_machine_step(assent_machine_t* machine, const assent_step_t* step,
                               assent_result_fn_t done, void* user);

/**
 * @brief Find the timer that runs next.
 *
 * Stores its time in `*due_us`, and the name of its command in `*method`. That string is valid
 * until the machine is destroyed.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST No timer is set.
 */
cs_error_t assent_machine_next_timer_get(assent_machine_t* machine, uint64_t* due_us,
                                         const char** method);

/**
 * @brief Compute a digest of the object, the timers and the members.
 *
 * The digest does not cover the time, the index or the version.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_LIBRARY The `save` callback failed.
 */
cs_error_t assent_machine_digest_get(assent_machine_t* machine, uint64_t* digest);

/**
 * @brief Save the state of a machine as a checkpoint would.
 *
 * Calls `done` once before it returns, with the bytes in the result's `data`.
 *
 * @retval CS_OK `done` has been called.
 * @retval CS_ERR_LIBRARY The `save` callback failed.
 */
cs_error_t assent_machine_save(assent_machine_t* machine, assent_result_fn_t done, void* user);

/**
 * @brief Replace the state of a machine with bytes from assent_machine_save().
 *
 * Restores the object, the timers and the members, as a replica does when it loads a checkpoint.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_SUPPORTED The state needs a newer version of the application.
 * @retval CS_ERR_LIBRARY The bytes are malformed, or the `load` callback failed.
 */
cs_error_t assent_machine_load(assent_machine_t* machine, const void* data, size_t length);

/**
 * @brief Replace the state of a machine with that of a production cluster.
 *
 * `path` is a backup, a snapshot file or a replica's checkpoint. `group` selects the group in a
 * backup, and may be NULL if there is only one. To read any file other than a checkpoint, the
 * function runs assentctl(8), which must be in the PATH.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_SUPPORTED The state needs another version of the application.
 * @retval CS_ERR_LIBRARY The file cannot be read, or the `load` callback failed.
 */
cs_error_t assent_machine_load_backup(assent_machine_t* machine, const char* path,
                                      const char* group);

/**
 * @brief Get the version, the index and the time of a machine.
 *
 * A test kit needs these values to continue after assent_machine_load_backup().
 *
 * @retval CS_OK Success.
 */
cs_error_t assent_machine_position_get(assent_machine_t* machine,
                                       assent_machine_position_t* position);

/**
 * @brief Free a machine, but not its object.
 *
 * `machine` may be NULL.
 */
void assent_machine_destroy(assent_machine_t* machine);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif

#ifdef __cplusplus
}
#endif

#endif
