/**
 * @file
 * @brief The C interface of libassent, the client and application library of assent.
 *
 * A handle has two roles, and one program may use both. As a client, it writes to and reads from a
 * group: see assent_write(), assent_read() and assent_watch(). As an application, it maintains this
 * node's replica of the group's state: see assent_application_attach().
 *
 * As in libcpg, a handle is a number, assent_fd_get() returns a descriptor to poll, and callbacks
 * run only inside assent_dispatch(). Unlike in libcpg, the handle and its descriptor survive a
 * restart of the daemon. The library reconnects, resends outstanding requests under the same IDs,
 * and reattaches the application.
 *
 * - Units: times are in milliseconds and sizes in bytes. Strings are null-terminated UTF-8.
 * - Ownership: arguments are copied before a function returns. The arguments of a callback are
 *   valid until the callback returns.
 * - Threads: any thread may call any function, but only one thread at a time may dispatch a handle.
 *   Callbacks run one at a time in that thread, with no library lock held. After fork(), the child
 *   must open its own handles.
 * - Errors: functions return the cs_error_t of corosync/corotypes.h. Success is CS_OK, which is 1.
 *   assent_error_detail() describes the last error, and cs_strerror() from libcorosync_common
 *   returns the name of an error.
 * - Growth: a later version can append fields to each structure that has a `size`. Set that field
 *   in the structures that you allocate. The other structures never change. Enumerations can gain
 *   values.
 * - Memory: no function needs more than 16 KiB of stack, and all queues are bounded.
 *
 * The section 3 manual pages are generated from the comments in this file (see man/local.mk).
 */
#ifndef ASSENT_ASSENT_H
#define ASSENT_ASSENT_H

#include <assent/causes.h>
#include <corosync/corotypes.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

typedef uint64_t assent_handle_t;

/** Identifies the cluster to which a store belongs. Both fields are 0 while the ID is unknown. */
typedef struct {
    uint64_t high;
    uint64_t low;
} assent_cluster_id_t;

/**
 * The permanent ID of a write, which is valid in any process and on any node. The first two fields
 * are the client ID. All fields are 0 if the write was never sent.
 */
typedef struct {
    uint64_t creation_index;
    uint64_t random;
    uint64_t sequence;
} assent_write_id_t;

/* ---- Replies ---- */

/** The outcome of a request. */
typedef enum {
    /** The read was answered. */
    ASSENT_ANSWERED = 0,
    /** The write has taken effect permanently, on all nodes. */
    ASSENT_CONFIRMED = 1,
    /** The write will never take effect. */
    ASSENT_CANCELLED = 2,
    /** The write may or may not take effect. Call assent_outcome() to find out. */
    ASSENT_UNKNOWN = 3,
    /** The request definitely had no effect, so it is safe to submit it again. */
    ASSENT_NOT_DONE = 4
} assent_outcome_t;

/** Whether one application or subscriber has processed a write. See assent_write_acked(). */
typedef struct {
    uint32_t node;
    /** For a subscriber, its process ID and name. Otherwise 0 and "". */
    uint32_t pid;
    const char* name;
    /** 0 if the acknowledgement is missing. */
    int has_acknowledged;
    /** 1 if 'result' is valid, and 0 if the result is unknown or too large. */
    int has_result;
    const void* result;
    size_t result_length;
} assent_receipt_t;

/** The reply to a request. */
typedef struct {
    /** The size of this structure in the library. New fields are added only at the end. */
    uint32_t size;
    assent_outcome_t outcome;
    /** CS_OK, or one of the errors documented for the function that submitted the request. */
    cs_error_t error;
    /** The corresponding exit code of assentctl(8), which is more specific than the error. */
    int32_t exit_code;
    /** The index of the write, or the applied index at which a read was answered; 0 if none. */
    uint64_t index;
    /** The epoch of the write. */
    uint64_t epoch;
    /**
     * Identifies the write; pass it to assent_outcome(). id.random is the client's secret, so do
     * not log it: anyone with write permission who knows it can write as this client.
     */
    assent_write_id_t id;
    /** The result of a write or the answer to a read; NULL if 'length' is 0. */
    const void* data;
    size_t length;
    /** A human-readable explanation; never NULL. */
    const char* reason;
    /** The cause of the error, on which a program can branch, or ASSENT_CAUSE_NONE. */
    assent_cause_t cause;
    /** For assent_write_acked() and the code 113, the applications concerned, sorted by node. */
    const assent_receipt_t* receipts;
    size_t receipt_count;
} assent_reply_t;

/** Receives the reply to a request. The reply is valid until the callback returns. */
typedef void (*assent_reply_fn_t)(assent_handle_t handle, const assent_reply_t* reply, void* user);

/* ---- Options and callbacks of a handle ---- */

/** The sender of a request, as the daemon has authenticated it. See ASSENT_IDENTIFY_CALLER. */
typedef struct {
    /**
     * "user:NAME" for a Unix user in /etc/passwd, "uid:NUMBER" for another Unix user,
     * "key:IDENTITY" for a remote client, or "" if the client has not asked to be named.
     */
    const char* principal;
    /** 1 if the sender has admin permission or runs as the user of the group's application. */
    int is_privileged;
} assent_caller_t;

/** A write, as passed to the `prepare`, `promised` and `confirm` callbacks. */
typedef struct {
    uint32_t size;
    uint64_t index;
    uint64_t epoch;
    /**
     * The token for assent_accept() or assent_reject(). It is 0 except in the 'prepare' callback.
     */
    uint64_t prepare_token;
    const void* data;
    size_t length;
    /**
     * The master's wall-clock time when it received the write, in microseconds since 1970. This
     * field and the following ones are equal on all nodes. They are 0 unless the client used
     * ASSENT_STAMP_WRITES. The time can jump in either direction when the master changes or its
     * clock is set, so measure durations with 'elapsed_us' instead.
     */
    uint64_t time_us;
    /** A seed for random numbers. It is not suitable for secrets. */
    uint64_t seed;
    /** The corosync ID of the node whose daemon received the write from the client. */
    uint32_t node;
    /**
     * The lowest 'version' that the applications of the voters had announced, or 0 if one was
     * unknown to the master. Keep the highest value in your state, and enable a feature only when
     * that value has reached the feature's version.
     */
    uint32_t version;
    /**
     * A lower bound for the time since the last stamped write of an earlier epoch, by the master's
     * monotonic clock. To count elapsed time, add this value if 'epoch' differs from that of the
     * previous stamped write, and otherwise add its increase since that write, if there is any.
     */
    uint64_t elapsed_us;
    /**
     * The ID of the history in which the write was created. This field and the following ones are
     * set for every write, but only in the 'confirm' callback, and are equal on all nodes and in
     * every replay. A history that differs from that of the previous write means that the group was
     * recovered, restored or rolled back in between, or that a write was skipped, so clients may
     * have seen writes that no longer exist.
     */
    assent_cluster_id_t history;
    /**
     * A number below 2^53 that is greater than that of every earlier write. Unlike 'index', it also
     * exceeds the numbers of writes that a restore has undone, provided that the clocks were
     * correct or the operator has set a minimum. Use it for fencing, and for versions that clients
     * keep.
     */
    uint64_t fencing_number;
    /** Empty unless the application uses the unstable function assent_step_begin(). */
    const uint32_t* skipped_steps;
    size_t skipped_step_count;
    /** The sender of a stamped write. It is equal on all nodes, and is also set in 'prepare'. */
    assent_caller_t caller;
    /** The process ID that the sender of a stamped write has reported. */
    uint32_t pid;
    /** 0 unless the sender has used the unstable function assent_join(). */
    uint64_t member;
} assent_entry_t;

/** Whether a handle is attached as an application. */
typedef enum {
    /** The application is not attached. The library keeps trying to attach it. */
    ASSENT_DETACHED = 0,
    /** The application is attached and receives decided entries. */
    ASSENT_ATTACHED = 1,
    /** The daemon refused the application, and the library does not retry. */
    ASSENT_REFUSED = 2
} assent_attachment_t;

/** The attachment state that is passed to the `attached` callback. */
typedef struct {
    uint32_t size;
    assent_attachment_t state;
    /** Why the application was detached or refused, as an assentctl(8) exit code. */
    int32_t exit_code;
    const char* reason;
    /**
     * The cluster ID, which you must save together with your data. If it is zero, a later callback
     * provides the real ID.
     */
    assent_cluster_id_t cluster;
    /** The first index for which the 'confirm' or 'cancel' callback can be called. */
    uint64_t next;
    /**
     * The ID of the history to which the next write will belong. The callback is repeated when this
     * value changes, so that an idle application learns of a restore. Nodes learn it at different
     * times, so change the replicated state only in response to the 'history' of a write.
     */
    assent_cluster_id_t history;
} assent_application_state_t;

typedef enum { ASSENT_MODEL_V1 = 1 } assent_model_t;

/** The flags of assent_model_v1_data_t. runtime.h uses the missing bits. */
enum assent_model_flag {
    ASSENT_FAIL_FAST = 1,
    ASSENT_LATE_DIGESTS = 2,
    ASSENT_STAMP_WRITES = 4,
    ASSENT_USE_DISK_RESERVE = 16,
    ASSENT_IDENTIFY_CALLER = 32,
    ASSENT_EXISTING_DATA = 512
};

/** The options and callbacks of a handle. An option that is NULL or 0 has its default value. */
typedef struct {
    /** Must be ASSENT_MODEL_V1. */
    assent_model_t model;
    /** Must be sizeof(assent_model_v1_data_t). */
    uint32_t size;
    /** A bitwise OR of the flags that assent_model_initialize() describes, or 0. */
    uint32_t flags;

    /** One or more daemon addresses. The default is /run/assent/assentd.sock. */
    const char* address;
    /** The group that the handle uses as a client and as an application. The default is "kv". */
    const char* group;
    /**
     * The name under which the client appears in the daemon's log and status, at most 64 bytes. The
     * default is the name of the program.
     */
    const char* program;
    /** The timeout for requests that do not specify their own. The default is 5000 ms. */
    uint32_t timeout_ms;
    /**
     * The maximum number of requests whose replies have not been delivered, at most 4096. Requests
     * that are waiting for a lock do not count. The default is 1024.
     */
    uint32_t max_outstanding;
    /**
     * The maximum total size of the outstanding requests, from 64 KiB to 1 GiB. The default is 16
     * MiB.
     */
    uint32_t max_queued_bytes;
    /**
     * The maximum number of writes that are prepared but not yet applied, cancelled or withdrawn.
     * With 1, a write is prepared only after all earlier writes are applied. The default is the
     * daemon's own limit.
     */
    uint32_t max_pending;
    /** The directory for temporary snapshot files. The default is $TMPDIR, or /var/tmp. */
    const char* spool;

    /**
     * Called when the client session connects ('connected' is 1) or is down. In the latter case,
     * 'reason' explains why.
     */
    void (*connection)(assent_handle_t handle, int connected, const char* reason, void* context);
    /**
     * After a request has failed with CS_ERR_TRY_AGAIN, this is called as soon as half of the queue
     * is free.
     */
    void (*writable)(assent_handle_t handle, void* context);

    /**
     * Asks whether this write can be applied after all earlier writes. Respond with assent_accept()
     * or assent_reject(), now or later, from any thread.
     */
    void (*prepare)(assent_handle_t handle, const assent_entry_t* entry, void* context);
    /**
     * Delivers a confirmed write. Apply it and call assent_applied(), now or later. Each write is
     * delivered once, in index order, even if this node rejected it or never prepared it.
     */
    void (*confirm)(assent_handle_t handle, const assent_entry_t* entry, void* context);
    /**
     * Reports that a write will never take effect. Calls to 'cancel' and 'confirm' are interleaved
     * in index order. No response is needed.
     */
    void (*cancel)(assent_handle_t handle, uint64_t index, const char* reason, void* context);
    /**
     * Tells the application to discard the prepared writes at index 'from' and above, for example
     * because the connection to the daemon was lost. The same or different writes may later appear
     * at those indexes.
     */
    void (*withdraw)(assent_handle_t handle, uint64_t from, void* context);
    /** Delivers a read request from a client. Respond with assent_answer(), now or later. */
    void (*query)(assent_handle_t handle, uint64_t query, const void* data, size_t length,
                  void* context);
    /**
     * Reports whether this node is the group's master. Mastership is reported only after you have
     * called assent_applied() for all writes of earlier masters and all writes that were confirmed
     * before you attached. This is not a lock, because another node may already be master when the
     * callback runs.
     */
    void (*role)(assent_handle_t handle, int master, uint64_t epoch, void* context);
    /** Reports that the attachment state has changed. See assent_application_attach(). */
    void (*attached)(assent_handle_t handle, const assent_application_state_t* state,
                     void* context);
    /**
     * Asks the application to write its state to 'fd'. See assent_snapshot_saved(). Snapshots
     * require both snapshot_save and snapshot_load.
     */
    void (*snapshot_save)(assent_handle_t handle, uint64_t snapshot, int fd, void* context);
    /**
     * Asks the application to replace its state with the contents of 'fd'. See
     * assent_snapshot_loaded().
     */
    void (*snapshot_load)(assent_handle_t handle, uint64_t snapshot, int fd, uint64_t length,
                          uint64_t index, const assent_cluster_id_t* cluster, void* context);
    /**
     * Asks for a checksum of the state. See assent_digest(). If this is NULL, replicas are not
     * compared.
     */
    void (*digest)(assent_handle_t handle, uint64_t index, void* context);
    /**
     * Reports an undecided write that this node accepted before the daemon or the application
     * restarted. It needs no response; see assent_accept(). If this is NULL, the 'prepare' callback
     * is called instead, and the response to it is ignored.
     */
    void (*promised)(assent_handle_t handle, const assent_entry_t* entry, void* context);

    /** The path of the TLS key file for TCP addresses. */
    const char* key_file;

    /**
     * Asks the application to make its state durable up to at least 'index', because the ledger
     * needs the space or because the write has been unsaved for half a minute. Report the new
     * durable index with assent_applied(), now or later.
     */
    void (*checkpoint_requested)(assent_handle_t handle, uint64_t index, void* context);
    /**
     * The version of the application, which the daemon announces; see assent_entry_t. Results and
     * digests are compared only among equal versions. The daemon refuses a version below that of
     * any stamped write or the group's setting 'min_version', and gives the application no snapshot
     * that a higher version has saved.
     */
    uint32_t version;
    /**
     * Reports whether the application may serve its state to clients that do not go through the
     * daemon. The state is invalid from assent_application_attach() until this callback reports
     * otherwise, which happens once the application has applied every write that the local ledger
     * knows to be confirmed. The state becomes invalid again if it must be replaced, and 'reason'
     * then explains why. Losing the connection to the daemon changes nothing. The daemon itself
     * sends no query to an invalid state.
     */
    void (*validity)(assent_handle_t handle, int valid, const char* reason, void* context);
    /**
     * Asks whether snapshot_load would succeed with the contents of 'fd'. The application keeps its
     * state, and responds with assent_snapshot_loaded(). If this is NULL, an operator must override
     * a check in order to restore a backup.
     */
    void (*snapshot_test)(assent_handle_t handle, uint64_t snapshot, int fd, uint64_t length,
                          void* context);
} assent_model_v1_data_t;

/* ---- Handles ---- */

/**
 * @brief Open a handle without callbacks.
 *
 * Opens a handle for the client role and stores it in `*handle`. `address` is the address of the
 * daemon, or NULL for /run/assent/assentd.sock. `group` is the name of the group, or NULL for the
 * `kv` group. assent_model_initialize() describes the address syntax and further options.
 *
 * The function does not wait for the daemon. The handle remains valid while the daemon starts,
 * stops and restarts.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `handle` is NULL, or the address or group name is invalid.
 * @retval CS_ERR_NO_RESOURCES The process has run out of file descriptors. A handle needs seven
 *   descriptors, plus one per connection. Raise RLIMIT_NOFILE or close unused descriptors.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 */
cs_error_t assent_initialize(assent_handle_t* handle, const char* address, const char* group);

/**
 * @brief Open a handle with options and callbacks.
 *
 * Opens a handle for the client role, the application role or both, and stores it in `*handle` on
 * success. `model` must be `ASSENT_MODEL_V1`. The library copies `*data`. If the program was
 * compiled with an older header, the fields beyond `data->size` are treated as 0.
 *
 * The function does not wait for the daemon. The handle remains valid while the daemon starts,
 * stops and restarts.
 *
 * Callbacks are called only by assent_dispatch(), one at a time, and receive `context` as their
 * last argument. Any callback may be NULL, except that an application needs `prepare`, `confirm`
 * and `query`.
 *
 * @par Addresses
 * An address is the path of the daemon's socket, or the HOST:PORT or [IPv6]:PORT of its
 * `client_port`. You can specify several addresses, separated by commas or spaces. The library
 * tries the next address when a daemon is unreachable, stops responding, refuses the session, or
 * has no master or majority. After the last address, it starts again with the first. If a host name
 * resolves to several addresses, the first one that responds is used.
 *
 * An application attaches through the first socket path in the list, because it must use the daemon
 * on its own host.
 *
 * @par Encryption
 * `data->key_file` is the path of a file with keys as `assentctl key add` prints them. If the
 * daemon refuses a key, the library tries the next one. The file is read for each connection, so
 * you can change it at any time. The default is the value of the `ASSENT_KEY` environment variable,
 * or /etc/assent/client.key if that file exists. If there is no key file or the path is `off`, TCP
 * connections are not encrypted, and a daemon that requires a key refuses them.
 *
 * @par Flags
 * - `ASSENT_FAIL_FAST`: if there is no master, no majority or no daemon, requests fail immediately
 *   with `ASSENT_NOT_DONE` (code 114, 106 or 69) instead of waiting for their timeout. If there are
 *   several addresses, a request fails only after all of them have been tried.
 * - `ASSENT_LATE_DIGESTS`: the application may call assent_digest() after later writes.
 * - `ASSENT_STAMP_WRITES`: the master adds its time, the sender's node and the version of the
 *   applications to each write of this handle.
 * - `ASSENT_IDENTIFY_CALLER`: the application learns who has sent the stamped writes of this
 *   handle, from the `caller` of each entry.
 * - `ASSENT_EXISTING_DATA`: the application's store contains data from before it used assent. While
 *   its applied index is 0, it rejects all writes and receives none. `assentctl group import` then
 *   starts the group from the store of one node, and sends a snapshot to the others.
 * - `ASSENT_USE_DISK_RESERVE`: the writes of this handle are accepted even if the ledgers' disks
 *   are nearly full. Use such a handle only for small writes that renew leases or free space.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * static void connection(assent_handle_t handle, int connected,
 *                        const char *reason, void *context)
 * {
 *     printf("%s %s\n", connected ? "connected" : "not connected:", reason);
 * }
 *
 * int main(void)
 * {
 *     assent_model_v1_data_t model = {
 *         .model = ASSENT_MODEL_V1,
 *         .size = sizeof model,
 *         .group = "jobs",
 *         .connection = connection,
 *     };
 *     assent_handle_t handle;
 *
 *     if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model,
 *                                 NULL) != CS_OK) {
 *         fprintf(stderr, "%s\n", assent_error_detail());
 *         return 1;
 *     }
 *     return assent_finalize(handle) == CS_OK ? 0 : 1;
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM A pointer is NULL, an option is invalid, or this version of the
 *   library does not support the given model, structure size, flag or field.
 * @retval CS_ERR_NO_RESOURCES The process has run out of file descriptors. A handle needs seven
 *   descriptors, plus one per connection. Raise RLIMIT_NOFILE or close unused descriptors.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 */
cs_error_t assent_model_initialize(assent_handle_t* handle, assent_model_t model,
                                   const assent_model_v1_data_t* data, void* context);

/**
 * @brief Close a handle.
 *
 * Closes the handle without blocking. No more callbacks are started, outstanding requests receive
 * no reply, and blocking calls in other threads return `CS_ERR_BAD_HANDLE`. Writes that were
 * already submitted may still take effect.
 *
 * The descriptor from assent_fd_get() is closed, so remove it from your poll set first.
 *
 * An attached application is detached. The entries that it was processing are delivered again when
 * it next attaches.
 *
 * You may call this function from a callback. assent_dispatch() then returns `CS_OK` when the
 * callback returns. If an application finalizes its handle from a callback, the daemon treats this
 * as a crash caused by the entry that was being processed. If this happens three times while the
 * same write is being prepared, that write counts as rejected.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_finalize(assent_handle_t handle);

/**
 * @brief Get the file descriptor to poll.
 *
 * Stores the handle's descriptor in `*fd`. The descriptor is readable when assent_dispatch() has
 * work to do, although that work does not always result in a callback. The descriptor stays the
 * same for the lifetime of the handle, even when the daemon restarts.
 *
 * Poll the descriptor for reading in level-triggered mode. Never read from it or close it.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <poll.h>
 *
 * // Waits up to one second, then runs all pending callbacks.
 * int poll_once(assent_handle_t handle)
 * {
 *     struct pollfd p = {.fd = -1, .events = POLLIN};
 *
 *     if (assent_fd_get(handle, &p.fd) != CS_OK || poll(&p, 1, 1000) < 0)
 *         return -1;
 *     return assent_dispatch(handle, CS_DISPATCH_ALL) == CS_OK ? 0 : -1;
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `fd` is NULL.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_fd_get(assent_handle_t handle, int* fd);

/**
 * @brief Perform pending I/O and run callbacks.
 *
 * Exchanges data with the daemon, reconnects if necessary (at intervals of 20 ms to 1 s), and runs
 * pending callbacks. `flags` is one of the following:
 *
 * - `CS_DISPATCH_ALL`: run all pending callbacks and return without waiting. Callbacks that become
 *   pending in the meantime are left for the next call, and keep the descriptor readable.
 * - `CS_DISPATCH_ONE`: wait until a callback is pending, and run it.
 * - `CS_DISPATCH_ONE_NONBLOCKING`: run one callback if any is pending.
 * - `CS_DISPATCH_BLOCKING`: run callbacks until the handle is finalized.
 *
 * A callback may call any function of the library except this one. Messages that callbacks send to
 * the daemon are batched. A batch is sent after several callbacks have run, or when this function
 * returns.
 *
 * If an application stops dispatching, the daemon considers it hung, hands mastership to another
 * node and continues without it.
 *
 * @retval CS_OK Success. This value is also returned if a callback finalized the handle.
 * @retval CS_ERR_TRY_AGAIN `CS_DISPATCH_ONE_NONBLOCKING` was specified and no callback is pending.
 *   Poll the descriptor.
 * @retval CS_ERR_BUSY Another thread is dispatching this handle, or the function was called from
 *   one of its callbacks.
 * @retval CS_ERR_INVALID_PARAM `flags` is invalid.
 * @retval CS_ERR_LIBRARY A C++ callback threw an exception, whose message is available from
 *   assent_error_detail(). Later callbacks are still pending. Finalize the handle. An application
 *   must then restart from its stored state. The wrapper in assent.hpp finalizes the handle for you
 *   and rethrows the exception. This error also occurs if the program has closed the library's
 *   descriptors.
 * @retval CS_ERR_NO_MEMORY Out of memory. Events may have been lost, so finalize the handle. An
 *   application must then restart from its stored state.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist, or another thread has finalized it.
 */
cs_error_t assent_dispatch(assent_handle_t handle, cs_dispatch_flags_t flags);

/**
 * @brief Get the context pointer of a handle.
 *
 * Stores in `*context` the pointer that was passed to assent_model_initialize() or
 * assent_context_set().
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `context` is NULL.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_context_get(assent_handle_t handle, void** context);

/**
 * @brief Set the context pointer of a handle.
 *
 * Replaces the pointer that was passed to assent_model_initialize(). Callbacks that start after
 * this call receive the new pointer. The library never dereferences it.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_context_set(assent_handle_t handle, void* context);

/** The state of a handle. */
typedef struct {
    /** Set this to sizeof(assent_state_t). The library fills in at most this many bytes. */
    uint32_t size;
    /** 1 if the client session is up. */
    uint32_t connected;
    /** An assent_attachment_t value. */
    uint32_t attached;
    /** 1 if the application is attached and this node is the master. */
    uint32_t master;
    /** The corosync node ID of the daemon, or 0 if it is not known yet. */
    uint32_t node;
    /** The number of requests that are waiting for a reply. */
    uint32_t outstanding;
    uint32_t max_outstanding;
    /** The total size of the requests that are waiting for a reply. */
    uint32_t queued_bytes;
    uint32_t max_queued_bytes;
    /**
     * The size of the largest write or query that the library accepts. The daemon may have a lower
     * limit (max_write_bytes), which it reports in the reply.
     */
    uint32_t max_request_bytes;
    /** The cluster ID of the group, or zero if it is not known yet. */
    assent_cluster_id_t cluster;
    /** The index of the last decided entry that was delivered to the application. */
    uint64_t delivered;
    /** The last index that was passed to assent_applied(). */
    uint64_t applied;
    /** The number of client sessions that the handle has established so far. */
    uint64_t connects;
} assent_state_t;

/**
 * @brief Get the state of a handle.
 *
 * Fills in `*state` with information that is useful for flow control and diagnostics. Set
 * `state->size` before the call. The `connected`, `node` and `connects` fields describe the client
 * session, so they are 0 for a handle that is used only as an application.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * void print_queue(assent_handle_t handle)
 * {
 *     assent_state_t state = {.size = sizeof state};
 *
 *     if (assent_state_get(handle, &state) == CS_OK)
 *         printf("%u of %u requests without reply\n", state.outstanding,
 *                state.max_outstanding);
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `state` is NULL, or its size is too small.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_state_get(assent_handle_t handle, assent_state_t* state);

/**
 * @brief Describe the last error.
 *
 * Returns a human-readable description of the last error that a function of the library returned in
 * the calling thread.
 *
 * @return A string that is owned by the library and is valid until the thread's next call into the
 *   library. It is never NULL.
 */
const char* assent_error_detail(void);

/**
 * @brief Get the name of an error's cause.
 *
 * Returns the stable name that `cause`, which comes from a reply or a result, has in JSON and
 * Python, such as "no_majority".
 *
 * @return A static string. It is empty for ASSENT_CAUSE_NONE, and "other_error" for a number that
 *   the library does not know.
 */
const char* assent_cause_name(assent_cause_t cause);

/**
 * @brief Get the version of the library.
 *
 * Returns the version of the library that is loaded at run time.
 *
 * @return A static string such as "1.0.0".
 */
const char* assent_version(void);

/* ---- Client role ---- */

/**
 * @brief Submit a write.
 *
 * Queues a write of `length` bytes and returns immediately. assent_dispatch() calls `done` exactly
 * once, with the reply and `user`, as soon as the outcome is known or `timeout_ms` has expired. A
 * timeout of 0 selects the handle's default. `done` may be NULL if you do not need the outcome.
 * assent_write_wait() describes the fields of the reply.
 *
 * A write succeeds when a majority of the nodes has synced it, and their applications have applied
 * it and returned the same result. With arbiters, the nodes that are in sync take the place of the
 * majority, except for one whose application is more than half a master timeout late. If the
 * calling process is the attached application, the reply also follows its own assent_applied(). The
 * built-in store, assent-etcd and groups of subscribers reply once the write is confirmed.
 *
 * The library resends the write after a restart of the daemon or a change of master. It always uses
 * the same ID, so the write takes effect at most once. To retry a write after your own program
 * restarts, use assent_write_as().
 *
 * @par Sender order
 * No write takes effect after a later write of the same handle, even across a change of master or a
 * restart of the daemon. You can therefore submit many writes without waiting for their replies.
 * The callbacks may still be called in any order.
 *
 * A write that is rejected or times out does not block later writes. A write with the outcome
 * `ASSENT_UNKNOWN` takes effect before the later writes, or never. If a write depends on the
 * success of an earlier write, wait for the reply to the earlier write before you submit it.
 *
 * The ordering guarantee also covers assent_txn() and assent_unlock(). It does not cover reads,
 * assent_write_as(), or the writes that the library uses to acquire and renew locks.
 *
 * @par Outcomes
 * `reply->outcome` is one of the following. The codes are the values of `reply->exit_code`, which
 * are those of assentctl(8).
 *
 * - `ASSENT_CONFIRMED`: the write takes effect permanently, on all nodes, so do not repeat it.
 *   `reply->error` is `CS_OK` if it has succeeded. It is `CS_ERR_TIMEOUT` (code 113) if too few
 *   applications have applied it in time, or if no majority agrees on the result, which has the
 *   cause `ASSENT_CAUSE_RESULTS_DIFFER`. `reply->receipts` then shows the missing nodes. It is
 *   `CS_ERR_NOT_EXIST` if the result is not known. In that case, read the state if you need it. It
 *   is `CS_ERR_FAILED_OPERATION` (code 108) if a storage has refused the write, which has then
 *   changed nothing; see assent_storage_run().
 * - `ASSENT_CANCELLED`: the write will never take effect, because it was not accepted by a majority
 *   of the applications. The error is `CS_ERR_FAILED_OPERATION` (code 109), and `reply->reason`
 *   contains the reason that the applications gave.
 * - `ASSENT_UNKNOWN`: the timeout expired, but a master might already have received the write, so
 *   it can still take effect. The error is `CS_ERR_TIMEOUT` (code 112). Call assent_outcome() to
 *   get the final outcome.
 * - `ASSENT_NOT_DONE`: the write definitely had no effect, and you may submit it again as a new
 *   write.
 *
 * With `ASSENT_NOT_DONE`, `reply->error` is one of the following:
 *
 * - `CS_ERR_TIMEOUT`: the write could not be submitted in time. The code indicates the cause:
 *   daemon unreachable (69), busy (75), no majority (106), no master (114) or another timeout
 *   (124).
 * - `CS_ERR_INVALID_PARAM`: the application or the daemon does not understand the request, or the
 *   group does not exist (code 65 or 64). This is reported immediately. For an unknown group, the
 *   reason lists the available groups.
 * - `CS_ERR_ACCESS`: the client does not have permission (code 77).
 * - `CS_ERR_LIBRARY`: the daemon failed for another reason (code 1). For details, see the `reason`
 *   field and the daemon's log.
 *
 * @par Example
 * This example uses the blocking variant, assent_write_wait().
 *
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 * #include <string.h>
 *
 * int add_job(assent_handle_t handle, const char *text)
 * {
 *     assent_reply_t *reply;
 *     cs_error_t error =
 *         assent_write_wait(handle, text, strlen(text), 3000, &reply);
 *
 *     if (error == CS_OK)
 *         printf("job %.*s\n", (int)reply->length, (const char *)reply->data);
 *     else
 *         fprintf(stderr, "%s\n", reply ? reply->reason : assent_error_detail());
 *     // A write can be confirmed even though its result is not known.
 *     int added = reply && reply->outcome == ASSENT_CONFIRMED;
 *     assent_reply_free(reply);
 *     return added ? 0 : -1;
 * }
 * @endcode
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_TOO_BIG The request exceeds the `max_request_bytes` limit that assent_state_get()
 *   reports. Nothing was submitted.
 * @retval CS_ERR_INVALID_PARAM `data` is NULL but `length` is not 0, or `timeout_ms` exceeds one
 *   hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_write(assent_handle_t handle, const void* data, size_t length,
                        uint32_t timeout_ms, assent_reply_fn_t done, void* user);

/**
 * @brief Submit a write and wait for its outcome.
 *
 * Works like assent_write(), but blocks until the reply arrives. If the queue is full, the function
 * first waits until space is available.
 *
 * If `reply` is not NULL, `*reply` is set to the reply, or to NULL if there is none. Free it with
 * assent_reply_free(), even if the function returns an error.
 *
 * You may call this function while another thread dispatches the handle, and from a callback.
 * However, the thread that has last dispatched an application must not block on a write, a read or
 * an outcome of that application's group, because it could wait for itself. Such a call is refused
 * on every node, and also through another handle that has the same socket. In a program with
 * several threads, the library knows that thread only after the first assent_dispatch().
 *
 * @return If there is a reply, the function returns `reply->error`, as described in assent_write().
 *   Otherwise it returns one of the following:
 * @retval CS_ERR_TRY_AGAIN The queue stayed full until the timeout. Nothing was submitted.
 * @retval CS_ERR_BAD_OPERATION The calling thread dispatches the group's application. Nothing was
 *   submitted. Use assent_write(), or call from another thread.
 * @retval CS_ERR_TOO_BIG The request exceeds the `max_request_bytes` limit that assent_state_get()
 *   reports. Nothing was submitted.
 * @retval CS_ERR_INVALID_PARAM `data` is NULL but `length` is not 0, or `timeout_ms` exceeds one
 *   hour.
 * @retval CS_ERR_NO_RESOURCES The process has run out of file descriptors. Nothing was submitted.
 *   Raise RLIMIT_NOFILE.
 * @retval CS_ERR_NO_MEMORY Out of memory. The outcome of the write may be unknown.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized. If it was finalized
 *   during the wait, the outcome is unknown and the ID of the write is not available.
 */
cs_error_t assent_write_wait(assent_handle_t handle, const void* data, size_t length,
                             uint32_t timeout_ms, assent_reply_t** reply);

/** The applications for which a write waits. See assent_write_acked(). */
typedef enum {
    ASSENT_ACKS_MAJORITY = 0,
    ASSENT_ACKS_LOCAL = 1,
    ASSENT_ACKS_NODES = 2,
    ASSENT_ACKS_ALL = 3
} assent_ack_scope_t;

typedef struct {
    assent_ack_scope_t scope;
    /** For ASSENT_ACKS_NODES, 1 to 255 corosync node IDs. Otherwise NULL and 0. */
    const uint32_t* nodes;
    size_t node_count;
} assent_acks_t;

/**
 * @brief Submit a write, and wait for the applications that process it.
 *
 * Works like assent_write(), but the reply also waits until the selected applications have
 * processed the write, and has their receipts. The wait delays no other request. `acks` selects the
 * nodes, and NULL means `ASSENT_ACKS_MAJORITY`:
 *
 * - `ASSENT_ACKS_MAJORITY`: a majority of the voters, or all nodes that the arbiters have recorded
 *   as being in sync.
 * - `ASSENT_ACKS_LOCAL`: the node to which the handle is connected.
 * - `ASSENT_ACKS_NODES`: the nodes in `acks->nodes`. If the group lacks one, the write is refused.
 * - `ASSENT_ACKS_ALL`: all voters. In a group of subscribers, every process that was a subscriber
 *   at the position of the write, which excludes an absent one whose position is kept.
 *
 * A node has processed a write when its application has called assent_applied(). In a group with
 * `application: subscribers`, at least one subscriber on the node must have acknowledged the write,
 * and so must all others on that node that are still members. A subscriber that restarts under the
 * same name acknowledges in place of its predecessor. See assent_porting(7).
 *
 * `reply->receipts` lists the applications with their results, and those that are missing. If the
 * timeout expires during the wait, the outcome is `ASSENT_CONFIRMED`, the error is `CS_ERR_TIMEOUT`
 * and the code is 113. Do not repeat such a write, because the missing applications may still
 * receive it. The same reply arrives at once if `ASSENT_ACKS_ALL` finds no subscriber.
 *
 * A process that waits for its own acknowledgement must keep dispatching its handle, so the thread
 * that dispatches an application or a subscriber cannot use assent_write_acked_wait().
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * int reload_everywhere(assent_handle_t handle)
 * {
 *     assent_acks_t acks = {.scope = ASSENT_ACKS_ALL};
 *     assent_reply_t *reply;
 *     cs_error_t error =
 *         assent_write_acked_wait(handle, "reload", 6, &acks, 3000, &reply);
 *
 *     for (size_t i = 0; reply && i < reply->receipt_count; i++)
 *         if (!reply->receipts[i].has_acknowledged)
 *             printf("node %u is missing\n", reply->receipts[i].node);
 *     assent_reply_free(reply);
 *     return error == CS_OK ? 0 : -1;
 * }
 * @endcode
 *
 * @return The return values are those of assent_write(), and include the following:
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_INVALID_PARAM `acks` is invalid.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_write_acked(assent_handle_t handle, const void* data, size_t length,
                              const assent_acks_t* acks, uint32_t timeout_ms,
                              assent_reply_fn_t done, void* user);

/**
 * @brief Submit a write, and block until applications have processed it.
 *
 * Works like assent_write_acked(), but blocks until the reply arrives. If `reply` is not NULL,
 * `*reply` is set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_write_acked() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_write_acked_wait(assent_handle_t handle, const void* data, size_t length,
                                   const assent_acks_t* acks, uint32_t timeout_ms,
                                   assent_reply_t** reply);

/**
 * @brief Submit a write that can be retried after the program restarts.
 *
 * Works like assent_write(), but uses the write ID that you supply. After a crash, your program can
 * submit the same write under the same ID, on any node. The write takes effect at most once, and
 * the reply reports the outcome and result of the first attempt.
 *
 * @par Rules for the caller
 * - Take `id->creation_index` and `id->random` from one reply to assent_identity() for the same
 *   group. Never generate these values yourself. Choose `id->sequence` yourself, starting at 1.
 * - Save the ID and the data durably before you first submit the write, and never use one ID for
 *   different data. If you reuse an ID with different data, the new data is not written.
 * - Use a client ID in only one program at a time. Keep it secret, because anyone with write
 *   permission who knows it can write as this client.
 * - Set `first_unanswered` to the lowest sequence number whose outcome you have not yet recorded,
 *   or to 0 if you have recorded the outcomes of all earlier writes. The group permanently forgets
 *   all earlier outcomes, and keeps at most 4096 outcomes per client ID.
 * - Obtain a new client ID when you know the outcomes of all your writes and you have been idle for
 *   more than a second. The group forgets an idle client ID once 65,536 other clients have written.
 *   Every later write under that ID has the outcome `ASSENT_UNKNOWN`.
 *
 * @par Outcomes
 * The outcomes are those of assent_write(), except that `ASSENT_NOT_DONE` never occurs, because an
 * earlier run of your program may have sent the write.
 *
 * After `ASSENT_UNKNOWN`, submit the write again under the same ID. If the outcome remains unknown,
 * the write is older than the history that the group keeps. In that case, only the application's
 * state can show whether it took effect. After `ASSENT_CANCELLED`, a retry needs a new ID.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 * #include <unistd.h>
 *
 * // Makes a payment at most once, even if the program crashes in here. The
 * // file holds the ID of the current payment until its outcome is known. A
 * // real program would store the payment itself together with the ID.
 * int pay(assent_handle_t handle, const char *path, const void *payment,
 *         size_t length)
 * {
 *     assent_write_id_t id;
 *     assent_reply_t *reply = NULL;
 *     FILE *file = fopen(path, "r");
 *     // A partial or zero ID means that the write was never submitted.
 *     int known = file && fread(&id, sizeof id, 1, file) == 1 && id.sequence;
 *     if (file)
 *         fclose(file);
 *     if (!known) {
 *         if (assent_identity_wait(handle, 0, &reply) != CS_OK) {
 *             assent_reply_free(reply);
 *             return -1;
 *         }
 *         id = reply->id;
 *         assent_reply_free(reply);
 *         file = fopen(path, "w");
 *         if (!file || fwrite(&id, sizeof id, 1, file) != 1 || fflush(file) ||
 *             fsync(fileno(file)))
 *             return -1;
 *         fclose(file); // A real program must also sync the directory.
 *     }
 *     assent_write_as_wait(handle, &id, 0, payment, length, 0, &reply);
 *     int paid = reply && reply->outcome == ASSENT_CONFIRMED;
 *     if (reply && reply->outcome != ASSENT_UNKNOWN)
 *         remove(path);
 *     assent_reply_free(reply);
 *     return paid ? 0 : -1;
 * }
 * @endcode
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_TOO_BIG The request exceeds the `max_request_bytes` limit that assent_state_get()
 *   reports. Nothing was submitted.
 * @retval CS_ERR_INVALID_PARAM `id` is NULL or invalid, `first_unanswered` is greater than its
 *   sequence number, `data` is NULL but `length` is not 0, or `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. Retry later under the same ID.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_write_as(assent_handle_t handle, const assent_write_id_t* id,
                           uint64_t first_unanswered, const void* data, size_t length,
                           uint32_t timeout_ms, assent_reply_fn_t done, void* user);

/**
 * @brief Submit a write under your own ID and wait for its outcome.
 *
 * Works like assent_write_as(), but blocks until the reply arrives. If `reply` is not NULL,
 * `*reply` is set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_write_as() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_write_as_wait(assent_handle_t handle, const assent_write_id_t* id,
                                uint64_t first_unanswered, const void* data, size_t length,
                                uint32_t timeout_ms, assent_reply_t** reply);

/**
 * @brief Request a new client ID.
 *
 * Requests a unique client ID for use with assent_write_as(). `done` receives it in `reply->id`,
 * with the sequence number set to 1, ready for the first write. The outcomes and errors of the
 * reply are those of assent_read().
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_INVALID_PARAM `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_identity(assent_handle_t handle, uint32_t timeout_ms, assent_reply_fn_t done,
                           void* user);

/**
 * @brief Request a new client ID and wait for it.
 *
 * Works like assent_identity(), but blocks until the reply arrives. If `reply` is not NULL,
 * `*reply` is set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_identity() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_identity_wait(assent_handle_t handle, uint32_t timeout_ms,
                                assent_reply_t** reply);

/** The consistency level of a read. runtime.h uses further numbers. */
typedef enum {
    /** A linearizable read. The master answers it, or supplies the index for a local answer. */
    ASSENT_READ_LINEARIZABLE = 0,
    /** A read of this node's state, which may be stale. */
    ASSENT_READ_LOCAL = 1,
    /** A local read that waits until the given index has been applied. */
    ASSENT_READ_APPLIED_AFTER = 2,
    /** Runs no query, but waits until this node's state is current. */
    ASSENT_READ_BARRIER = 3,
    /** The master answers without asking another node, so the answer may be stale. */
    ASSENT_READ_MASTER_LOCAL = 5
} assent_read_level_t;

/**
 * @brief Send a query to the application.
 *
 * Sends `query` to the group's application and passes the answer to `done`. The callback and the
 * timeout work as in assent_write(). The library retries the query until the timeout expires.
 * `level` is one of the following:
 *
 * - `ASSENT_READ_LINEARIZABLE`: the read sees every write that was confirmed before it began. The
 *   master first confirms with a quorum that it is still master, so the result depends on no clock.
 *   In a kv group, a follower normally answers a get itself, after it has asked the master which
 *   writes are confirmed. A query for an attached application is always answered on the master's
 *   node, after that application's `role` callback has reported mastership. The application can
 *   therefore answer from data that is not in the ledger, such as the remaining time of a lease.
 *   Another node may be master by the time the answer arrives.
 * - `ASSENT_READ_MASTER_LOCAL`: the master answers by itself, which saves one round trip between
 *   the nodes. The read sees every write that this master knows to be confirmed. **A master that
 *   has been deposed or paused can answer with old data** until it notices that, so do not use this
 *   level to check a lock or to decide on an action outside the group.
 * - `ASSENT_READ_LOCAL`: the read sees this node's applied state, no matter how stale it is. It
 *   does not require a majority. After a restart, it waits until the application has applied the
 *   writes that the local ledger knows to be confirmed. It is not answered while the state is
 *   invalid, for example until a node that is not a voter has caught up with a master.
 * - `ASSENT_READ_APPLIED_AFTER`: like a local read, but waits until this node has applied `index`.
 *   Pass the index of your last write to read your own writes. If all nodes were restored from a
 *   backup that is older than that write, the write is lost and its index is reused. The read then
 *   either times out or, once the group has reached that index, returns a state that does not
 *   include the write.
 * - `ASSENT_READ_BARRIER`: the query is ignored, and the answer is empty. The answer arrives once
 *   the application on this node has applied every write that was confirmed before the read began.
 *   That application can then answer a linearizable read itself, provided that its `validity`
 *   callback has reported a valid state.
 *
 * The other levels ignore `index`.
 *
 * A query that an attached application has received is not sent to a second application, because
 * the query may be what makes the first one crash or hang. If the application exits, the read fails
 * with code 124. A slow answer is delivered even if the master has changed in the meantime.
 *
 * @par Outcomes
 * If `reply->outcome` is `ASSENT_ANSWERED`, `reply->data` is the answer and `reply->index` is the
 * applied index at the time of the answer. Otherwise the outcome is `ASSENT_NOT_DONE`, and
 * `reply->error` is one of the following:
 *
 * - `CS_ERR_TIMEOUT`: there was no answer in time. The code indicates the cause: daemon unreachable
 *   (69), busy (75), no majority (106), no master (114) or another timeout (124). Retry, or use
 *   `ASSENT_READ_LOCAL` if stale data is acceptable.
 * - `CS_ERR_INVALID_PARAM`: the application or the daemon does not understand the request (code 65
 *   or 64).
 * - `CS_ERR_ACCESS`: the client does not have permission (code 77).
 * - `CS_ERR_LIBRARY`: the daemon failed for another reason (code 1). For details, see the `reason`
 *   field and the daemon's log.
 *
 * @par Example
 * This example uses the blocking variant, assent_read_wait().
 *
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * int list(assent_handle_t handle)
 * {
 *     assent_reply_t *reply;
 *     cs_error_t error =
 *         assent_read_wait(handle, ASSENT_READ_LINEARIZABLE, 0, "list", 4, 0, &reply);
 *
 *     if (error == CS_OK && reply->length > 0)
 *         fwrite(reply->data, 1, reply->length, stdout);
 *     assent_reply_free(reply);
 *     return error == CS_OK ? 0 : -1;
 * }
 * @endcode
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_TOO_BIG The request exceeds the `max_request_bytes` limit that assent_state_get()
 *   reports. Nothing was submitted.
 * @retval CS_ERR_INVALID_PARAM `level` is invalid, `query` is NULL but `length` is not 0, or
 *   `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_read(assent_handle_t handle, assent_read_level_t level, uint64_t index,
                       const void* query, size_t length, uint32_t timeout_ms,
                       assent_reply_fn_t done, void* user);

/**
 * @brief Send a query to the application and wait for the answer.
 *
 * Works like assent_read(), but blocks until the reply arrives. If `reply` is not NULL, `*reply` is
 * set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_read() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_read_wait(assent_handle_t handle, assent_read_level_t level, uint64_t index,
                            const void* query, size_t length, uint32_t timeout_ms,
                            assent_reply_t** reply);

/**
 * @brief Look up the outcome of a write.
 *
 * Requests the outcome of the write `id`, which may have been submitted through any handle on any
 * node. Use this function after a write has completed with the outcome `ASSENT_UNKNOWN`, or after a
 * restart if your program saved the ID.
 *
 * If no node has received the write but it might still be in transit, the master ensures that it
 * never takes effect. The reply is therefore final unless it is `ASSENT_UNKNOWN`. `reply->outcome`
 * is one of the following:
 *
 * - `ASSENT_CONFIRMED` or `ASSENT_CANCELLED`: as for assent_write(). You may submit a cancelled
 *   write again as a new write.
 * - `ASSENT_UNKNOWN`, with `CS_ERR_TIMEOUT` and code 112: the write is not decided yet, so retry
 *   later. If the outcome remains unknown, the write is older than the history that the group
 *   keeps. In that case, only the application's state can show whether it took effect.
 * - `ASSENT_NOT_DONE`: the lookup itself failed, with one of the errors listed for assent_read().
 *   This says nothing about the outcome of the write.
 *
 * A write is identified by its client ID and sequence number, never by its index. If a confirmed
 * write was lost because all nodes were restored from a backup, it is reported as cancelled or
 * unknown. After such a restore, stop using any client ID that was issued after the backup was
 * made. The group tracks at most 65,536 clients, and until the ledger has grown back to its former
 * length, it cannot detect that it has evicted such a client. A write that is retried after an
 * eviction could therefore take effect twice.
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_INVALID_PARAM `id` is NULL or invalid, or `timeout_ms` exceeds one hour. An
 *   all-zero ID means that the write was never sent.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_outcome(assent_handle_t handle, const assent_write_id_t* id, uint32_t timeout_ms,
                          assent_reply_fn_t done, void* user);

/**
 * @brief Look up the outcome of a write and wait for the reply.
 *
 * Works like assent_outcome(), but blocks until the reply arrives. If `reply` is not NULL, `*reply`
 * is set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_outcome() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_outcome_wait(assent_handle_t handle, const assent_write_id_t* id,
                               uint32_t timeout_ms, assent_reply_t** reply);

/**
 * @brief Check whether the group can accept writes.
 *
 * Requests the daemon's current view of the group and passes it to `done`. The daemon does not
 * contact other nodes. The client needs the `status` permission.
 *
 * If `reply->outcome` is `ASSENT_ANSWERED`, `reply->exit_code` is 0 when the group can confirm
 * writes through this daemon. Otherwise the code is 106 (no majority) or 114 (no master), and
 * `reply->reason` explains the cause. `reply->data` contains the full status in the format of
 * `assentctl -g GROUP -o json status`, without a terminating null byte.
 *
 * If the daemon does not answer, the reply contains one of the errors listed for assent_read(). To
 * make writes and reads fail immediately while there is no master, see `ASSENT_FAIL_FAST` in
 * assent_model_initialize().
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_INVALID_PARAM `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_status(assent_handle_t handle, uint32_t timeout_ms, assent_reply_fn_t done,
                         void* user);

/**
 * @brief Request the status of the group and wait for it.
 *
 * Works like assent_status(), but blocks until the reply arrives. If `reply` is not NULL, `*reply`
 * is set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_status() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_status_wait(assent_handle_t handle, uint32_t timeout_ms, assent_reply_t** reply);

/**
 * @brief Free a reply.
 *
 * Frees a reply that was returned by a blocking function such as assent_write_wait(). `reply` may
 * be NULL. Do not free a reply that was passed to a callback.
 */
void assent_reply_free(assent_reply_t* reply);

/** The type of a watch event. See assent_watch(). */
typedef enum {
    /** A confirmed write. */
    ASSENT_WATCH_WRITE = 1,
    /** All confirmed writes up to 'index' have been reported. */
    ASSENT_WATCH_PROGRESS = 2,
    /** The watch has ended. This is its last event. */
    ASSENT_WATCH_ENDED = 3
} assent_watch_event_t;

/** A watch event. */
typedef struct {
    uint32_t size;
    assent_watch_event_t event;
    uint64_t index;
    uint64_t epoch;
    /** Identifies the write. id.random is a hash of the client's secret, not the secret itself. */
    assent_write_id_t id;
    const void* data;
    size_t length;
    /** For ASSENT_WATCH_ENDED, the 'error', 'exit_code' and 'reason' fields describe the cause. */
    cs_error_t error;
    int32_t exit_code;
    const char* reason;
    /** Pass this string to assent_watch() to resume after this event, unless it is the last. */
    const char* position;
} assent_watched_t;

/** Receives a watch event, which is valid until the callback returns. */
typedef void (*assent_watch_fn_t)(assent_handle_t handle, const assent_watched_t* watched,
                                  void* user);

/**
 * @brief Receive every confirmed write.
 *
 * Reports every confirmed write from `position` on, including future writes. Each write is reported
 * exactly once and in index order, even if the daemon restarts. A slow watcher does not delay other
 * clients, because the daemon sends more writes only after the earlier ones have been dispatched.
 * `position` is one of the following:
 *
 * - NULL, to start with the next write.
 * - The first index to report, in decimal.
 * - The `position` field of an earlier event, to resume after that event. This is an opaque string
 *   that fits into `ASSENT_POSITION_SIZE` bytes, and is valid on every node.
 *
 * To follow the keys of a key-value store, use assent_watch_keys() instead, because a confirmed
 * write changes nothing if its comparison fails.
 *
 * The function stores an ID for assent_unwatch() in `*watch`. The `watched` callback receives the
 * handle, a pointer to an `assent_watched_t`, and `user`. The `event` field of that structure is
 * one of the following:
 *
 * - `ASSENT_WATCH_WRITE`: the `index`, `epoch`, `id`, `data` and `length` fields describe a write.
 *   `id.random` is a hash of the client's secret. It is the same for all writes of one client, but
 *   cannot be used to write as that client.
 * - `ASSENT_WATCH_PROGRESS`: all confirmed writes up to `index` have been reported, so a later
 *   watch can start after it.
 * - `ASSENT_WATCH_ENDED`: this is the last event. The `error`, `exit_code` and `reason` fields
 *   describe the cause.
 *
 * @par Why a watch ends
 * A watch does not end when the daemon is busy, is unreachable or has no master. The library
 * resumes it where it left off. A watch ends only with one of the following errors. The codes are
 * assentctl(8) exit codes.
 *
 * - `CS_ERR_NOT_EXIST` (code 105): the node's ledger no longer contains the next index, or the
 *   history changed. Read the current state, and start a new watch after its index.
 * - `CS_ERR_INVALID_PARAM` (code 64 or 65): the daemon does not understand the request, because it
 *   runs a different version or the group does not exist on its node.
 * - `CS_ERR_ACCESS` (code 77): the client does not have permission. It needs `admin` if the group's
 *   application is attached, and `read` otherwise.
 * - `CS_ERR_LIBRARY` (any other code): for example, the ledger cannot be read (code 1). For
 *   details, see the `reason` field and the daemon's log.
 *
 * The history changes when the cluster is restored from a backup or bootstrapped again. Confirmed
 * writes can then be lost, and their indexes are reused. It also counts as changed if a write that
 * the watch has reported is cancelled, or a cancelled write is confirmed. The daemon checks the
 * position whenever the watch starts or reconnects. An index alone cannot be checked, so a program
 * that resumes after its own restart should save the position instead.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * static void watched(assent_handle_t handle, const assent_watched_t *w,
 *                     void *user)
 * {
 *     if (w->event == ASSENT_WATCH_WRITE)
 *         printf("%llu: %zu bytes\n", (unsigned long long)w->index, w->length);
 *     else if (w->event == ASSENT_WATCH_ENDED)
 *         fprintf(stderr, "%s\n", w->reason);
 * }
 *
 * int watch_all(assent_handle_t handle, uint64_t *watch)
 * {
 *     return assent_watch(handle, "1", watched, NULL, watch) == CS_OK ? 0 : -1;
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `watched` or `watch` is NULL, or `position` is invalid.
 * @retval CS_ERR_TRY_AGAIN The handle already has the maximum of 64 watches.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_watch(assent_handle_t handle, const char* position, assent_watch_fn_t watched,
                        void* user, uint64_t* watch);

/**
 * @brief Stop a watch.
 *
 * Stops a watch that was started with assent_watch() or assent_watch_keys(). Its callback is not
 * called again.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The watch does not exist or has already ended.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_unwatch(assent_handle_t handle, uint64_t watch);

/* ---- The key-value store ---- */

/** The type of an operation in a transaction. See assent_txn(). */
typedef enum {
    ASSENT_IF_VALUE = 1,
    ASSENT_IF_VERSION = 2,
    ASSENT_IF_ABSENT = 3,
    ASSENT_IF_HELD = 4,
    ASSENT_GET = 5,
    ASSENT_PUT = 7,
    ASSENT_DELETE = 8
} assent_op_kind_t;

/** An operation in a transaction. */
typedef struct {
    assent_op_kind_t kind;
    const void* key;
    size_t key_length;
    const void* value;
    size_t value_length;
    /** A version, fencing number or lock ID, depending on the kind. */
    uint64_t number;
} assent_op_t;

/** A key with its value. */
typedef struct {
    const void* key;
    size_t key_length;
    /** NULL if the key does not exist. */
    const void* value;
    size_t value_length;
    /** A number that changes with each write to the key, or 0 if the key does not exist. */
    uint64_t version;
} assent_item_t;

/** Receives an item, which is valid until the callback returns. */
typedef void (*assent_item_fn_t)(const assent_item_t* item, void* user);

/**
 * @brief Get, put or delete keys, atomically and under conditions.
 *
 * Submits 1 to 128 operations to the key-value store. Comparisons and gets see the state before the
 * transaction. If all comparisons succeed, the puts and deletes are performed in order. Otherwise
 * none of them is performed.
 *
 * A transaction without a put or a delete is a linearizable read, and adds no entry to the ledger.
 * A transaction with one operation costs no more than that operation, so this function also serves
 * for a plain get, put or delete.
 *
 * Each operation has a `key` of 1 to 4096 bytes, and one of the following kinds:
 *
 * - `ASSENT_IF_VALUE`: requires that the key has the given `value`.
 * - `ASSENT_IF_VERSION`: requires that the version of the key is `number`. Version 0 means that the
 *   key does not exist.
 * - `ASSENT_IF_ABSENT`: requires that the key does not exist.
 * - `ASSENT_IF_HELD`: requires that the lock named `key` is held with the fencing number `number`.
 * - `ASSENT_GET`: reads the value and the version of the key.
 * - `ASSENT_PUT`: sets the key to `value`. If `number` is not 0, it must be the ID of a lock that
 *   this handle holds. The key is then deleted when that lock ends.
 * - `ASSENT_DELETE`: deletes the key.
 *
 * `done` receives a reply as described in assent_write() or assent_read(), and assent_txn_each()
 * extracts the results of the get operations. The reply can report two additional errors, both of
 * which mean that nothing was changed:
 *
 * - `CS_ERR_EXIST` (code 108): a comparison failed. If the cause is `ASSENT_CAUSE_LEASE_ENDED`, a
 *   lock is no longer held. The `reason` field identifies the operation.
 * - `CS_ERR_INVALID_PARAM`: the get operations would return more than 2 MiB, or the lease quota is
 *   exhausted.
 *
 * @par Example
 * This example uses the blocking variant, assent_txn_wait().
 *
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * static void print_item(const assent_item_t *item, void *user)
 * {
 *     if (item->value)
 *         printf("%.*s\n", (int)item->value_length, (const char *)item->value);
 * }
 *
 * int print_color(assent_handle_t handle)
 * {
 *     assent_op_t get = {.kind = ASSENT_GET, .key = "color", .key_length = 5};
 *     assent_reply_t *reply;
 *     cs_error_t error = assent_txn_wait(handle, &get, 1, 0, &reply);
 *
 *     if (error == CS_OK)
 *         error = assent_txn_each(reply, print_item, NULL);
 *     assent_reply_free(reply);
 *     return error == CS_OK ? 0 : -1;
 * }
 * @endcode
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_NOT_EXIST A put operation refers to a lock that the handle does not hold.
 * @retval CS_ERR_INVALID_PARAM `ops` is NULL, or `count`, `timeout_ms` or an operation is invalid.
 * @retval CS_ERR_TOO_BIG The request exceeds the `max_request_bytes` limit that assent_state_get()
 *   reports. Nothing was submitted.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_txn(assent_handle_t handle, const assent_op_t* ops, size_t count,
                      uint32_t timeout_ms, assent_reply_fn_t done, void* user);

/**
 * @brief Submit a transaction and wait for its outcome.
 *
 * Works like assent_txn(), but blocks until the reply arrives. If `reply` is not NULL, `*reply` is
 * set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_txn() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_txn_wait(assent_handle_t handle, const assent_op_t* ops, size_t count,
                           uint32_t timeout_ms, assent_reply_t** reply);

/**
 * @brief Iterate over the results of a transaction.
 *
 * Calls `each` with the result of every get operation in a reply to assent_txn(), in order, whether
 * or not the comparisons succeeded. The `value` of an `assent_item_t` is NULL if the key does not
 * exist.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM A pointer is NULL, or `reply` does not contain the result of a
 *   transaction.
 */
cs_error_t assent_txn_each(const assent_reply_t* reply, assent_item_fn_t each, void* user);

/** The size of a buffer that holds any position of a watch, including the null byte. */
#define ASSENT_POSITION_SIZE 144

/** The keys that assent_scan() reads. By default, it reads all keys. */
typedef struct {
    /** Must be sizeof(assent_range_t). */
    uint32_t size;
    /** The maximum number of keys, or 0 for no limit. */
    uint32_t limit;
    const void* prefix;
    size_t prefix_length;
    /** Only the keys that sort after this one are read. */
    const void* start_after;
    size_t start_after_length;
} assent_range_t;

/**
 * @brief Read the keys with a prefix.
 *
 * Reads the keys in `range` with their values and versions, in byte order and from one state of the
 * store. The read is linearizable. `done` receives one reply as described in assent_read(). Pass
 * that reply to assent_scan_each().
 *
 * The library fetches a large result in pages of 1 MiB, and starts again if the master changes in
 * between. `timeout_ms` applies to each page. If the result exceeds 256 MiB, the reply has the
 * error `CS_ERR_INVALID_PARAM`. Read such a range in parts with `limit` and `start_after`.
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_INVALID_PARAM `range` is NULL or invalid, or `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_scan(assent_handle_t handle, const assent_range_t* range, uint32_t timeout_ms,
                       assent_reply_fn_t done, void* user);

/**
 * @brief Read the keys with a prefix and wait for them.
 *
 * Works like assent_scan(), but blocks until the reply arrives. If `reply` is not NULL, `*reply` is
 * set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_scan() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_scan_wait(assent_handle_t handle, const assent_range_t* range,
                            uint32_t timeout_ms, assent_reply_t** reply);

/**
 * @brief Iterate over the result of a scan.
 *
 * Calls `each`, unless it is NULL, with an `assent_item_t` for every key in a reply to
 * assent_scan(). Unless `position` is NULL, it must point to `ASSENT_POSITION_SIZE` bytes, and
 * receives the position from which assent_watch_keys() reports exactly the later changes.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `reply` is not a successful reply to assent_scan().
 */
cs_error_t assent_scan_each(const assent_reply_t* reply, assent_item_fn_t each, void* user,
                            char* position);

/** Reports that assent_change_take() may have a new result for `watch`. */
typedef void (*assent_ready_fn_t)(assent_handle_t handle, uint64_t watch, void* user);

/**
 * @brief Follow the changes of the keys with a prefix.
 *
 * Starts a watch of the keys that begin with `prefix`, and stores its ID in `*watch`. Receive the
 * changes with assent_change_take(), and pass the ID to assent_unwatch() even if the watch has
 * ended.
 *
 * The watch reports each put and each deletion that has taken effect after `position`, once and in
 * order, also across restarts of the daemons and changes of master. That includes the keys that are
 * deleted with their lock or lease, and a deletion of a key that does not exist. `position` comes
 * from assent_scan_each() or from an earlier change, and is valid on every node and in every
 * process. To start with the next change, use the position of a scan whose `limit` is 1.
 *
 * If `ready` is not NULL, assent_dispatch() calls it when changes have arrived or the watch has
 * ended. Call assent_change_take() until it fails, because `ready` is not called again before then.
 * A slow watcher delays no other client, and its queue holds about 1 MiB.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * static void print_key(const assent_item_t *item, void *user)
 * {
 *     printf("%.*s %s\n", (int)item->key_length, (const char *)item->key,
 *            item->value ? "is set" : "is deleted");
 * }
 *
 * // If the result is CS_ERR_NOT_EXIST, discard the keys and call this again.
 * cs_error_t follow_config(assent_handle_t handle)
 * {
 *     assent_range_t range = {
 *         .size = sizeof range, .prefix = "config/", .prefix_length = 7};
 *     assent_change_t change = {.size = sizeof change};
 *     char position[ASSENT_POSITION_SIZE];
 *     assent_reply_t *reply;
 *     uint64_t watch;
 *     cs_error_t error = assent_scan_wait(handle, &range, 0, &reply);
 *
 *     if (error == CS_OK)
 *         error = assent_scan_each(reply, print_key, NULL, position);
 *     assent_reply_free(reply);
 *     if (error == CS_OK)
 *         error = assent_watch_keys(handle, "config/", 7, position, NULL, NULL,
 *                                   &watch);
 *     if (error != CS_OK)
 *         return error;
 *     do {
 *         error = assent_change_take(handle, watch, 60000, &change);
 *         if (error == CS_OK)
 *             print_key(&change.item, NULL);
 *     } while (error == CS_OK || error == CS_ERR_TRY_AGAIN);
 *     assent_unwatch(handle, watch);
 *     return error;
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `watch` is NULL, or the prefix or the position is invalid.
 * @retval CS_ERR_TRY_AGAIN The handle already has the maximum of 64 watches.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_watch_keys(assent_handle_t handle, const void* prefix, size_t prefix_length,
                             const char* position, assent_ready_fn_t ready, void* user,
                             uint64_t* watch);

/** A put or a deletion that has taken effect. */
typedef struct {
    /** Set this to sizeof(assent_change_t). The library fills in at most this many bytes. */
    uint32_t size;
    /** If the watch has ended, the exit code of assentctl(8) for the cause. */
    int32_t exit_code;
    /** The index of the write. */
    uint64_t index;
    /** The key after the change. Its value is NULL if it was deleted. */
    assent_item_t item;
    /** 1 if the key was deleted because its lock or lease ended. */
    int has_expired;
    /** 1 if the next change belongs to the same transaction, or to the end of the same lock. */
    int has_more;
    /** Pass this string to assent_watch_keys() to resume with the next change. */
    const char* position;
} assent_change_t;

/**
 * @brief Take the next change from a watch of keys.
 *
 * Fills in `*change` with the next change of a watch that assent_watch_keys() has started. If there
 * is none, the function first waits up to `wait_ms`, which may be 0. It needs no assent_dispatch().
 * Set `change->size` before the call. The pointers in `*change` are valid until the thread calls
 * this function again.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_TRY_AGAIN No key has changed. Only `change->position` is set, and it advances with
 *   the writes to other keys.
 * @retval CS_ERR_NOT_EXIST The watch has ended, because its position has been compacted or the
 *   group was restored from a backup. Scan the keys again, and start a new watch.
 * @retval CS_ERR_ACCESS The watch has ended, because the client lacks the permission.
 * @retval CS_ERR_INVALID_PARAM `change` is invalid, or the watch has ended because the group does
 *   not exist or is not a key-value store.
 * @retval CS_ERR_LIBRARY The watch has ended for another reason. See assent_error_detail().
 * @retval CS_ERR_BAD_HANDLE The watch has been stopped, or the handle has been finalized.
 */
cs_error_t assent_change_take(assent_handle_t handle, uint64_t watch, uint32_t wait_ms,
                              assent_change_t* change);

/** Determines when a lock ends if it is not released. */
typedef enum {
    /**
     * The lock ends one TTL after its last renewal. If the daemon is on the same host, the lock
     * also ends as soon as this process exits.
     */
    ASSENT_ENDS_WITH_PROCESS = 0,
    /** The lock ends one TTL after its last renewal. */
    ASSENT_ENDS_WITH_SESSION = 1,
    /**
     * The lock ends one TTL after this host leaves the corosync membership, or when the host has
     * rebooted.
     */
    ASSENT_ENDS_WITH_HOST = 2,
    /** The lock ends only when this host has rebooted. */
    ASSENT_ENDS_WITH_BOOT = 3
} assent_ends_with_t;

/** The flags of assent_lock_options_t. */
enum assent_lock_flag { ASSENT_LOCK_NO_WAIT = 1 };

/** The options of a lock. An option that is NULL or 0 has its default value. */
typedef struct {
    /** Must be sizeof(assent_lock_options_t). */
    uint32_t size;
    /** With ASSENT_LOCK_NO_WAIT, the request ends with CS_ERR_EXIST if the lock is in use. */
    uint32_t flags;
    /** The name of the lock, 1 to 256 bytes. It is required. */
    const char* name;
    /**
     * A human-readable description of the holder, at most 128 bytes. The default contains the
     * program name, process ID and host name.
     */
    const char* holder;
    assent_ends_with_t ends_with;
    /** The time to live, from one second to one week. The default is 10000 ms. */
    uint32_t ttl_ms;
    /**
     * How long the request waits for the lock. By default there is no limit, or with
     * ASSENT_LOCK_NO_WAIT, the handle's timeout for the group's response.
     */
    uint32_t timeout_ms;
    /** Must be 0. */
    uint32_t reserved;
} assent_lock_options_t;

/** The stage of a lock. It never returns to an earlier one. */
typedef enum {
    /** The lock has not been granted yet. */
    ASSENT_LOCK_WAITING = 0,
    /** The lock is held. No other client can acquire it for 'valid_for_ms' milliseconds. */
    ASSENT_LOCK_HELD = 1,
    /** The request has failed, or the lock has been lost. Stop using the protected resource. */
    ASSENT_LOCK_ENDED = 2
} assent_lock_stage_t;

/** The state of a lock. */
typedef struct {
    /** Before you call assent_lock_check(), set this to sizeof(assent_lock_state_t). */
    uint32_t size;
    assent_lock_stage_t stage;
    /**
     * The fencing number, which is greater than that of every earlier holder. It is 0 until the
     * lock is granted.
     */
    uint64_t fencing_number;
    /**
     * How long the lock is guaranteed to remain held, measured from the time of the call. This is
     * at most half the TTL.
     */
    uint32_t valid_for_ms;
    /** For ASSENT_LOCK_ENDED, one of the errors that assent_lock() describes. */
    cs_error_t error;
    int32_t exit_code;
    /**
     * A human-readable explanation; never NULL. If assent_lock_check() set this field, the string
     * is valid until the thread's next library call.
     */
    const char* reason;
} assent_lock_state_t;

/** Reports that the stage of a lock has changed. */
typedef void (*assent_lock_fn_t)(assent_handle_t handle, uint64_t lock,
                                 const assent_lock_state_t* state, void* user);

/**
 * @brief Acquire a distributed lock.
 *
 * Starts acquiring a lock. If another client holds it, the request waits in first-come,
 * first-served order. assent_locks(7) explains what a lock guarantees.
 *
 * The function stores an ID in `*lock`. You must eventually pass that ID to assent_unlock(), even
 * if the lock is never granted or has ended. Until then, another request of this handle for the
 * same name waits or fails, even in the same thread. assent_finalize() does not release locks. An
 * unreleased lock ends as specified by `options->ends_with`.
 *
 * While the handle has locks, a thread of the library renews them ten times per TTL, so the program
 * may block. That thread receives no signals and runs no callbacks. It performs all I/O of the
 * handle, which includes the keepalives of a member.
 *
 * If `changed` is not NULL, assent_dispatch() calls it with the handle, the ID, the new state and
 * `user` whenever `state->stage` changes:
 *
 * - `ASSENT_LOCK_HELD`: you hold the lock, and `state->fencing_number` is its fencing number. No
 *   other client can acquire the lock for the next `state->valid_for_ms` milliseconds.
 * - `ASSENT_LOCK_ENDED`: the lock has ended permanently. Stop using the protected resource
 *   immediately. The `error`, `exit_code` and `reason` fields describe the cause.
 *
 * @par Why a lock ends
 * - `CS_ERR_EXIST` (code 108): the lock is in use, and `ASSENT_LOCK_NO_WAIT` was set or
 *   `options->timeout_ms` has expired.
 * - `CS_ERR_FAILED_OPERATION` (code 109): the lock is lost, because it was not renewed in time or
 *   an administrator released it.
 * - `CS_ERR_TIMEOUT`: the group has not granted or queued the request in time, with the codes of
 *   assent_write(), or it has reached its maximum number of leases (code 75).
 * - `CS_ERR_ACCESS` (code 77): the client does not have the `write` permission.
 * - `CS_ERR_INVALID_PARAM`: a host or boot lock was requested over TCP, or the group does not exist
 *   or is not a key-value store.
 *
 * @par Example
 * This example uses the blocking variant, assent_lock_wait().
 *
 * @code
 * #include <assent/assent.h>
 * #include <stdio.h>
 *
 * int main(void)
 * {
 *     assent_lock_options_t options = {
 *         .size = sizeof options,
 *         .name = "backup",
 *         .timeout_ms = 500,
 *     };
 *     assent_lock_state_t state = {.size = sizeof state};
 *     assent_handle_t handle;
 *     uint64_t lock, number;
 *
 *     if (assent_initialize(&handle, NULL, NULL) != CS_OK)
 *         return 1;
 *     if (assent_lock_wait(handle, &options, &lock, &number) != CS_OK) {
 *         printf("not acquired: %s\n", assent_error_detail());
 *         return assent_finalize(handle) != CS_OK;
 *     }
 *     for (int step = 0; step < 10; step++) {
 *         if (assent_lock_check(handle, lock, &state) != CS_OK ||
 *             state.valid_for_ms < 1000)
 *             break;
 *         printf("step %d with number %llu\n", step, (unsigned long long)number);
 *     }
 *     assent_unlock_wait(handle, lock, 0);
 *     return assent_finalize(handle) != CS_OK;
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `options` or `lock` is NULL, or an option is out of range.
 * @retval CS_ERR_TRY_AGAIN The handle already has the maximum of 1024 locks.
 * @retval CS_ERR_NO_RESOURCES The process cannot create a thread or a file descriptor.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_lock(assent_handle_t handle, const assent_lock_options_t* options,
                       assent_lock_fn_t changed, void* user, uint64_t* lock);

/**
 * @brief Acquire a lock and wait until it is held.
 *
 * Works like assent_lock(), but blocks until the lock is held or the request has failed. On
 * success, the function stores the fencing number in `*fencing_number`, unless `fencing_number` is
 * NULL. After an error, there is nothing to release.
 *
 * @return If the lock ends during the wait, the function returns the cause, as described in
 *   assent_lock(). Otherwise it returns one of the values listed for that function.
 * @retval CS_OK The lock is held.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_lock_wait(assent_handle_t handle, const assent_lock_options_t* options,
                            uint64_t* lock, uint64_t* fencing_number);

/**
 * @brief Get the current state of a lock.
 *
 * Fills in `*state` without blocking. Set `state->size` before the call. Call this function before
 * each step that only the holder may perform. assent_lock() describes the stages.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The handle has no lock with this ID.
 * @retval CS_ERR_INVALID_PARAM `state` is NULL, or its size is too small.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_lock_check(assent_handle_t handle, uint64_t lock, assent_lock_state_t* state);

/**
 * @brief Wait until a lock is granted or lost.
 *
 * Works like assent_lock_check(), but first waits up to `wait_ms` for as long as the lock's stage
 * is `known`. Pass `ASSENT_LOCK_HELD` to wait for the loss of a lock.
 *
 * @return The return values are those of assent_lock_check(), and include the following:
 * @retval CS_OK `*state` is filled in, whether or not the stage has changed.
 * @retval CS_ERR_NOT_EXIST The handle has no lock with this ID, or another thread has released it.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_lock_check_wait(assent_handle_t handle, uint64_t lock, assent_lock_stage_t known,
                                  uint32_t wait_ms, assent_lock_state_t* state);

/**
 * @brief Release a lock.
 *
 * Releases a lock that was requested with assent_lock(), or stops waiting for it. The keys that are
 * attached to it are deleted. The release is a write, and `done` receives a reply as described in
 * assent_write(). Unlike other writes, it is accepted even if the queue is full.
 *
 * The library stops renewing the lock immediately. If the write times out, the library retries it
 * while the handle is open. At the latest, the lock ends as specified by its `ends_with` option.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The handle has no lock with this ID.
 * @retval CS_ERR_INVALID_PARAM `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_unlock(assent_handle_t handle, uint64_t lock, uint32_t timeout_ms,
                         assent_reply_fn_t done, void* user);

/**
 * @brief Release a lock and wait for the confirmation.
 *
 * Works like assent_unlock(), but blocks until the release is confirmed or `timeout_ms` has
 * expired.
 *
 * @return The return values are those of assent_write_wait(), and include the following:
 * @retval CS_OK The release is confirmed.
 * @retval CS_ERR_TIMEOUT The release was not confirmed in time.
 * @retval CS_ERR_NOT_EXIST The handle has no lock with this ID.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_unlock_wait(assent_handle_t handle, uint64_t lock, uint32_t timeout_ms);

/** A client that holds a lock or is waiting for it. */
typedef struct {
    uint32_t size;
    assent_ends_with_t ends_with;
    const char* name;
    const char* holder;
    /** The fencing number, or 0 if the client is waiting. */
    uint64_t fencing_number;
    /**
     * The wall-clock time at which the client acquired the lock or began waiting for it, in
     * milliseconds since the Unix epoch.
     */
    uint64_t since_ms;
    /** The client's node ID, or 0 if it connected over TCP. */
    uint32_t node;
    uint32_t ttl_ms;
} assent_lock_info_t;

/**
 * @brief List the clients that hold locks or are waiting for them.
 *
 * Asks the master for the locks whose names begin with `prefix`, or for all locks if `prefix` is
 * NULL. `done` receives a reply as described in assent_read(). Pass that reply to
 * assent_locks_each().
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_INVALID_PARAM `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_locks(assent_handle_t handle, const char* prefix, uint32_t timeout_ms,
                        assent_reply_fn_t done, void* user);

/**
 * @brief Request the list of locks and wait for it.
 *
 * Works like assent_locks(), but blocks until the reply arrives. If `reply` is not NULL, `*reply`
 * is set to the reply, or to NULL if there is none. Free it with assent_reply_free().
 *
 * @return If there is a reply, the function returns `reply->error`. Otherwise it returns one of the
 *   errors listed for assent_locks() or assent_write_wait().
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_locks_wait(assent_handle_t handle, const char* prefix, uint32_t timeout_ms,
                             assent_reply_t** reply);

/**
 * @brief Iterate over a list of locks.
 *
 * Calls `each` with an `assent_lock_info_t` for every holder and waiter in a reply to
 * assent_locks(). The locks are sorted by name. For each lock, the holder comes first, followed by
 * the waiters in queue order.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_TOO_BIG Only the first 2000 clients were reported. Use a longer prefix.
 * @retval CS_ERR_INVALID_PARAM A pointer is NULL, or `reply` is not a successful reply to
 *   assent_locks().
 */
cs_error_t assent_locks_each(const assent_reply_t* reply,
                             void (*each)(const assent_lock_info_t* info, void* user), void* user);

/* ---- Application role ---- */

/**
 * @brief Attach as a group's application on this node.
 *
 * Attaches the program as the application of the handle's group. It stays attached until you call
 * assent_application_detach() or assent_finalize(). The group must be configured with
 * `application: attached`. This is the low-level interface; assent_storage_run() needs less code.
 *
 * `applied` is the index up to which your store is durable, or 0 if the store is empty. `cluster`
 * is the cluster ID that the `attached` callback reported when the store was created. It may be
 * NULL or zero only if the store is empty.
 *
 * The callbacks (see assent_model_initialize()) are then called in this order:
 *
 * - `attached`, with the state `ASSENT_ATTACHED`.
 * - `confirm` or `cancel` for each write after `applied` that this node missed.
 * - `promised` for each undecided write that this node accepted earlier, then `prepare` for the
 *   other undecided writes.
 *
 * If the connection to the daemon is lost, the `withdraw` callback retracts the prepared writes.
 * The library then reattaches automatically, using the indexes from your last call to
 * assent_applied(). A decided entry is never delivered twice to the same process.
 *
 * @par If the daemon does not accept the application
 * The `attached` callback receives a state, a reason and an assentctl(8) exit code. If the state
 * is `ASSENT_DETACHED`, the library keeps trying to attach:
 *
 * - Code 75: another healthy process is attached, the store is ahead of this node's ledger, or the
 *   node has not joined its cluster yet. A waiting process takes over when the attached process
 *   hangs or exits.
 * - Code 69 or 77: the daemon is unreachable, or the process is not permitted to connect to it.
 *
 * If the state is `ASSENT_REFUSED`, the library does not retry. Fix the cause and call this
 * function again, or exit:
 *
 * - Code 77: the process is not running as the user named in the group's `user` setting.
 * - Code 78: the store belongs to another cluster, has data but no cluster ID, or has diverged.
 *   Start with an empty store. If the store has diverged, you can restore it from a snapshot
 *   instead.
 * - Code 78: the ledger no longer contains the entries that the store needs, and the application
 *   does not support snapshots. This can also happen with an empty store. See the next section.
 * - Code 78: the group does not exist on this node or is not configured with
 *   `application: attached`. If the group does not exist, the reason lists the available groups.
 * - Code 65: the process violated the protocol.
 * - Code 1: this process hung, and another process has replaced it. This process must exit.
 *
 * @par If a disk is lost
 * An application that starts with an empty store receives all writes from the ledger. However, the
 * ledger drops old entries (see `ledger_retain_bytes` in assent.conf(5)). If entries have been
 * dropped, the application receives a snapshot from another node, followed by the later writes. The
 * same applies to a node that was offline for a long time.
 *
 * A snapshot transfer requires the `snapshot_save` and `snapshot_load` callbacks on both nodes.
 * Without them, the daemon logs a warning and you must recover manually: stop the application on
 * another node, copy its store, and start both applications.
 *
 * @par What an application must guarantee
 * - Accepting a write is irrevocable, even across restarts and changes of master. See
 *   assent_accept().
 * - Confirmed writes are applied atomically and in order, and the applied index becomes durable
 *   together with the data.
 * - The application is deterministic: the same writes in the same order produce the same state and
 *   results on every node. Do not use clocks, random numbers or memory addresses.
 * - assent_dispatch() is called by the thread that processes the writes.
 * - The application serves its clients only while the `validity` callback reports a valid state.
 * - The application verifies its store at startup. It sets a damaged store aside, and attaches with
 *   an empty one.
 * - Numbers that clients keep come from the `fencing_number` of an `assent_entry_t`, because a
 *   restore repeats indexes. When the entry's `history` changes, clients must discard their caches.
 * - The `cluster` of the last `assent_application_state_t` is saved together with the data.
 *
 * @retval CS_OK The library has started to attach. The `attached` callback reports the result.
 * @retval CS_ERR_INVALID_PARAM The `prepare`, `confirm` or `query` callback is missing, or
 *   `applied` is not 0 and no cluster ID was given.
 * @retval CS_ERR_NOT_SUPPORTED None of the handle's addresses is a Unix socket. An application must
 *   run on the same host as its daemon.
 * @retval CS_ERR_EXIST The handle is already attached.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_application_attach(assent_handle_t handle, uint64_t applied,
                                     const assent_cluster_id_t* cluster);

/**
 * @brief Detach the application from its group.
 *
 * Gracefully detaches an application that was attached with assent_application_attach(). No more
 * application callbacks are started after this call.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The handle is not attached.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_application_detach(assent_handle_t handle);

/**
 * @brief Accept a prepared write.
 *
 * Accepts a write that was passed to the `prepare` callback. `token` is the `prepare_token` field
 * of the entry. You may respond during the callback or later, from any thread. To reject the write,
 * call assent_reject().
 *
 * By accepting a write, you promise that it can be applied after all earlier writes. This promise
 * is irrevocable, even across restarts of the application, the daemon and the host.
 *
 * @par What the decision may depend on
 * It is always safe to base the decision on the contents of the write. Never base it on the clock,
 * a random number or a property of this host.
 *
 * You may base the decision on the application's state only if no undecided write can change the
 * result. The `prepare` callback is called after all earlier decided entries have been delivered.
 * However, there might be other accepted writes that have not been confirmed or cancelled yet.
 * There are two ways to handle this:
 *
 * - Set `max_pending` to 1. Writes are then prepared one at a time, so the current state is the
 *   state to which the write would be applied.
 * - Reserve resources. Record what each accepted, undecided write could consume, regardless of its
 *   index, and accept a new write only if enough remains. Do not count resources that undecided
 *   writes would add. In our measurements, this approach achieved about 60 times the throughput of
 *   the first, but it sometimes rejects a write for which there would have been enough resources.
 *
 * Reservations are safe even though each application decides independently. A write is confirmed
 * only if a majority has accepted both it and every earlier write that is not cancelled. Any two
 * majorities overlap, so for any two confirmed writes, at least one application has accepted both.
 *
 * Release a reservation in the `confirm`, `cancel` and `withdraw` callbacks. After the application
 * or its daemon restarts, the `promised` callback reports each accepted write that is still
 * undecided, before any later write is prepared. Reserve resources for these writes even if you
 * would reject them now. If there is no `promised` callback, `prepare` is called instead, and the
 * response to it is ignored.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <string.h>
 *
 * static void prepare(assent_handle_t handle, const assent_entry_t *entry,
 *                     void *context)
 * {
 *     if (entry->length >= 4 && memcmp(entry->data, "add ", 4) == 0)
 *         assent_accept(handle, entry->prepare_token);
 *     else
 *         assent_reject(handle, entry->prepare_token, "expected 'add TEXT'");
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST You have already responded, the write has been withdrawn or decided, or
 *   the connection to the daemon was lost. No action is needed, because the write is prepared again
 *   if necessary.
 * @retval CS_ERR_NO_MEMORY Out of memory. Nothing was sent, so call the function again.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_accept(assent_handle_t handle, uint64_t token);

/**
 * @brief Reject a prepared write.
 *
 * Rejects a write that was passed to the `prepare` callback. As in assent_accept(), `token` is the
 * `prepare_token` field of the entry. The client receives `reason` if the write is cancelled.
 * `reason` may be NULL, and is truncated to 1024 bytes.
 *
 * A single rejection does not determine the outcome. If a majority accepts the write, it is
 * confirmed and is delivered to this application too. A write that stays undecided is prepared
 * again after a while. The write is cancelled on all nodes once so many applications have rejected
 * it that a majority can no longer accept it.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST You have already responded, the write has been withdrawn or decided, or
 *   the connection to the daemon was lost. No action is needed, because the write is prepared again
 *   if necessary.
 * @retval CS_ERR_NO_MEMORY Out of memory. Nothing was sent, so call the function again.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_reject(assent_handle_t handle, uint64_t token, const char* reason);

/** Pass this as the length to assent_applied() if the result of a write is not available. */
#define ASSENT_NO_RESULT SIZE_MAX

/**
 * @brief Report which writes are applied and durable.
 *
 * Reports that all writes up to `index` are applied, and that all writes up to `durable` will
 * survive a power loss. `durable` may lag behind `index`. It is the value that you pass to
 * assent_application_attach() after a restart, so the daemon keeps all later entries. To advance
 * `durable` without applying another write, call the function again with the same `index`.
 *
 * `result` is the result of the write at `index`. It is returned to the client and must be the same
 * on every node, because a store whose result differs from the majority's counts as diverged. One
 * call may cover several writes. The earlier ones then have empty results that are not compared,
 * and so does the last one if `result` is NULL. If you cannot provide a result, pass NULL as
 * `result` and `ASSENT_NO_RESULT` as `length`. The client then learns that its write is confirmed
 * but that the result is not known.
 *
 * Never report a write as durable while it exists only in memory, because the ledger might then
 * drop the last copy. In Python, the `durable` method of your `Application` supplies the value. The
 * default implementation never reports a write as durable.
 *
 * You do not need to report or store cancelled writes. Once your last confirmed write is durable,
 * the daemon drops the cancelled writes that follow it. Make each confirmed write durable within a
 * bounded time, even if no further write is confirmed. Otherwise the ledger keeps all later
 * entries, and writes are refused when it reaches its quota.
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <unistd.h>
 *
 * static int store;
 * static uint64_t last, durable;
 *
 * static void confirm(assent_handle_t handle, const assent_entry_t *entry,
 *                     void *context)
 * {
 *     // At startup, the last complete record provides the applied index.
 *     const uint64_t header[] = {entry->index, entry->length};
 *     if (write(store, header, sizeof header) != (ssize_t)sizeof header ||
 *         write(store, entry->data, entry->length) != (ssize_t)entry->length)
 *         _exit(1);
 *     last = entry->index;
 *     assent_applied(handle, last, durable, "done", 4);
 * }
 *
 * // Call this after each dispatch, so that one sync covers many writes.
 * void sync_store(assent_handle_t handle)
 * {
 *     if (durable < last && fdatasync(store) == 0)
 *         assent_applied(handle, last, durable = last, NULL, 0);
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `index` has not been delivered yet, `durable` is greater than
 *   `index`, either value is lower than in an earlier call, or `result` is NULL but `length` is not
 *   0. This indicates a bug in the application.
 * @retval CS_ERR_TOO_BIG The result is longer than 1 MiB. The call still took effect, as if you had
 *   passed `ASSENT_NO_RESULT`. Let the client fetch large results with a read.
 * @retval CS_ERR_BAD_OPERATION The handle is not attached. Call assent_application_attach() first.
 * @retval CS_ERR_NO_MEMORY Out of memory. Nothing was sent, so call the function again.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_applied(assent_handle_t handle, uint64_t index, uint64_t durable,
                          const void* result, size_t length);

/**
 * @brief Answer a query.
 *
 * Responds to the `query` callback, which delivers a query that a client sent with assent_read().
 * Answer from the applied state, during the callback or later, from any thread.
 *
 * If you cannot answer the query, pass a human-readable message in `error`. The client receives it
 * with `CS_ERR_INVALID_PARAM`. Otherwise, pass NULL in `error` and the answer in `data`.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The query has already been answered, or the session with the daemon has
 *   ended. No action is needed.
 * @retval CS_ERR_TOO_BIG The answer is longer than 1 MiB. The client received an error instead.
 * @retval CS_ERR_INVALID_PARAM `data` is NULL, but `length` is not 0.
 * @retval CS_ERR_NO_MEMORY Out of memory. Nothing was sent, so call the function again.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_answer(assent_handle_t handle, uint64_t query, const char* error,
                         const void* data, size_t length);

/**
 * @brief Report that a snapshot has been written.
 *
 * The `snapshot_save` callback is called when an administrator runs `assentctl backup`, or
 * when another node needs entries that are no longer in any ledger. It receives the descriptor of
 * an empty, unnamed file in the handle's `spool` directory.
 *
 * Write the complete state to that file, during the callback or later. Then call this function with
 * the `snapshot` token from the callback, and set `index` to the applied index of the state that
 * you wrote. More writes might be confirmed in the meantime, but the snapshot must contain exactly
 * the writes up to `index`. If you cannot write the snapshot, pass a human-readable message in
 * `error`; otherwise pass NULL.
 *
 * The library sends the file and closes the descriptor. It never closes the descriptor before this
 * call, so you must close it yourself if you call assent_finalize() first. If the application exits
 * during a save, no file is left behind and the requester receives an error.
 *
 * The receiving side is described in assent_snapshot_loaded().
 *
 * @par Example
 * @code
 * #include <assent/assent.h>
 * #include <string.h>
 * #include <unistd.h>
 *
 * static char state[4096];
 * static uint64_t applied;
 *
 * static void snapshot_save(assent_handle_t handle, uint64_t snapshot, int fd,
 *                           void *context)
 * {
 *     int saved = write(fd, state, sizeof state) == sizeof state;
 *
 *     assent_snapshot_saved(handle, snapshot, applied,
 *                           saved ? NULL : "disk full");
 * }
 * @endcode
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The snapshot is no longer needed, because the daemon has disconnected,
 *   has aborted the transfer, or has already received a response. The descriptor is closed, and no
 *   action is needed.
 * @retval CS_ERR_NO_MEMORY Out of memory. Nothing was sent, so call the function again.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_snapshot_saved(assent_handle_t handle, uint64_t snapshot, uint64_t index,
                                 const char* error);

/**
 * @brief Report that a snapshot has been loaded.
 *
 * The `snapshot_load` callback is called when an administrator runs `assentctl restore`,
 * or when this node needs entries that are no longer in any ledger. It receives the descriptor of
 * an unnamed file in the handle's `spool` directory. The file always contains a complete snapshot
 * from assent_snapshot_saved().
 *
 * Replace the entire state with the `length` bytes of that file. Make the new state durable,
 * together with the `index` and `cluster` from the callback, and then call this function. The
 * library closes the descriptor. No decided entries are delivered until you call this function.
 * Delivery then resumes after `index`. A successful load remains valid even if the connection to
 * the daemon was lost in the meantime.
 *
 * If you cannot load the snapshot, leave the state unchanged and pass a human-readable message in
 * `error`; otherwise pass NULL.
 *
 * The replacement must be atomic, because an application that crashes during a load reattaches with
 * whatever its store contains. The restore then starts again, unless it has timed out.
 *
 * `assentctl restore` first passes its backup to the `snapshot_test` callback, and stops the group
 * only if the test succeeds. Check everything that could make the load fail, leave the state
 * unchanged, and report the result with this function. The library continues to deliver entries and
 * queries during the test, so run a long test in another thread.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST No load with this token is in progress. No action is needed.
 * @retval CS_ERR_NO_MEMORY Out of memory. Nothing was sent, so call the function again.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_snapshot_loaded(assent_handle_t handle, uint64_t snapshot, const char* error);

/**
 * @brief Report a checksum of the application's state.
 *
 * Responds to the `digest` callback. `value` is a checksum of the entire state as of `index`, which
 * is the index of the last decided entry that was delivered.
 *
 * Compute the digest from the logical contents of the store only. Do not include the file or memory
 * layout. Do not include the applied index either, because it can differ on a node that was
 * restored from a snapshot. If you change how the digest is computed, raise the `version` of the
 * application, because only digests of the same version are compared.
 *
 * The daemons compare the digests. An application whose digest differs from that of the majority
 * has diverged. Its node accepts no more writes until its store is replaced. If the digests differ
 * and no value has a majority, writes continue, but `assentctl status` and `assentctl check` report
 * the mismatch.
 *
 * Respond before the next decided entry is delivered, unless the handle has `ASSENT_LATE_DIGESTS`.
 * With that flag, take a view of the state in the callback, and compute the checksum in another
 * thread, so that writes continue.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST No digest was requested for this index, or a later entry has been
 *   delivered. No action is needed.
 * @retval CS_ERR_NO_MEMORY Out of memory. Nothing was sent, so call the function again.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_digest(assent_handle_t handle, uint64_t index, uint64_t value);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif

#ifdef __cplusplus
}
#endif

#endif
