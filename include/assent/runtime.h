/**
 * @file
 * @brief The unstable hooks of libassent, for assent's own runtimes, bindings and assent-etcd.
 *
 * Any release may change or remove any part of this header, so a program that uses it must be built
 * for the installed release of libassent. The conventions are those of <assent/assent.h>.
 */
#ifndef ASSENT_RUNTIME_H
#define ASSENT_RUNTIME_H

#include <assent/assent.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

/* ---- Further flags of assent_model_v1_data_t ---- */

/** The application calls assent_query_begin() around every query. */
#define ASSENT_TRACK_QUERIES 64
/**
 * An empty application receives a snapshot instead of replaying the ledger, provided that another
 * node has a healthy application.
 */
#define ASSENT_PREFER_SNAPSHOTS 128
/**
 * The application is the runtime of a state machine. It enforces its versions itself, and reports
 * its results with assent_applied_checksum(). Its digests are comparable with those of its other
 * versions, but newer versions never outvote an older one.
 */
#define ASSENT_STATE_MACHINE 256
/**
 * The application is deterministic, and enforces its versions itself. Its results are not compared,
 * so a write succeeds as soon as it is confirmed and one application has returned its result.
 */
#define ASSENT_REPLY_AT_CONFIRMATION 1024
/** The application needs a stamp on every write, whatever the flags of its client. */
#define ASSENT_STAMP_ALL_WRITES 2048

/** The result of a write, as for assent_applied(). */
typedef struct {
    uint64_t index;
    const void* data;
    size_t length;
    /** If not 0, the write has changed nothing, and its client receives 'data' as the reason. */
    int is_refusal;
} assent_write_result_t;

/**
 * @brief Report several applied writes at once.
 *
 * This function is like calling assent_applied() for each of the `count` results, which must be in
 * index order, but it sends them together. It can be called from any thread.
 *
 * @return The return values are those of assent_applied(), and include the following:
 * @retval CS_OK Success, even if a result is too long to reach its client.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_applied_batch(assent_handle_t handle, const assent_write_result_t* results,
                                size_t count, uint64_t durable);

/**
 * @brief Report an applied write, with the value that the nodes compare.
 *
 * This function is like assent_applied(), but the nodes compare `checksum` instead of the result.
 * It can be called from any thread.
 *
 * @return The return values are those of assent_applied(), and include the following:
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_applied_checksum(assent_handle_t handle, uint64_t index, uint64_t durable,
                                   const void* result, size_t length, uint64_t checksum);

/* ---- Members and subscribers, on which libassent-cpg and the state machines are built ---- */

/** Why a process has joined or left a group. */
typedef enum {
    ASSENT_MEMBER_UNCHANGED = 0,
    ASSENT_MEMBER_JOINED = 1,
    /** The member has called assent_leave(). */
    ASSENT_MEMBER_LEFT = 2,
    /** The member's process has exited, or has closed its handle. */
    ASSENT_MEMBER_DISCONNECTED = 3,
    /** The member's node is lost. The node of a subscriber has then left corosync's ring. */
    ASSENT_MEMBER_NODE_LOST = 4,
    /** The master has had no contact with the member within the member's timeout. */
    ASSENT_MEMBER_UNRESPONSIVE = 5,
    /** Another process on the node has joined under the member's name, or as the application. */
    ASSENT_MEMBER_REPLACED = 6
} assent_member_reason_t;

/** A process that is or was a member of a group. See assent_join(). */
typedef struct {
    uint64_t id;
    /** The corosync ID of the node through which the process has joined. */
    uint32_t node;
    /** The process ID as the process has reported it. It is not authenticated. */
    uint32_t pid;
    /** Never NULL. */
    const char* name;
    /** The index of the entry that has added the member. */
    uint64_t join_index;
    /** A combination of the values of assent_join_flag. */
    uint32_t flags;
    /** Set in the lists 'left' and 'joined' of assent_membership_t. */
    assent_member_reason_t reason;
} assent_process_t;

/** A change of the members. The departures precede the joins. */
typedef struct {
    /** All members after the change, sorted by ID. */
    const assent_process_t* members;
    size_t member_count;
    const assent_process_t* left;
    size_t left_count;
    const assent_process_t* joined;
    size_t joined_count;
} assent_membership_t;

/** The flags of assent_join_options_t. See assent_join(). */
enum assent_join_flag {
    ASSENT_JOIN_SUBSCRIBE = 1,
    ASSENT_JOIN_START_NOW = 2,
    ASSENT_JOIN_KEEPALIVE = 4,
    ASSENT_JOIN_APPLICATION = 8
};

/** The options of a membership. An option that is NULL or 0 has its default value. */
typedef struct {
    /** Must be sizeof(assent_join_options_t). */
    uint32_t size;
    /** A combination of the values of assent_join_flag. */
    uint32_t flags;
    /** At most 64 printable ASCII characters. No two members on one node can share a name. */
    const char* name;
    /** The member's ID, which must be unique in the group. The default is a random number. */
    uint64_t id;
    /** How long the master waits for a silent member: 500 ms to one hour. The default is 3000. */
    uint32_t member_timeout_ms;
    /** The time limit for joining. The default is the handle's timeout. */
    uint32_t timeout_ms;
} assent_join_options_t;

/** The type of an event of a member. See assent_join(). */
typedef enum {
    ASSENT_EVENT_JOINED = 1,
    ASSENT_EVENT_MESSAGE = 2,
    ASSENT_EVENT_CHANGE = 3,
    ASSENT_EVENT_GAP = 4,
    ASSENT_EVENT_CUT_OFF = 5,
    ASSENT_EVENT_RECONNECTED = 6,
    ASSENT_EVENT_ENDED = 7
} assent_member_event_kind_t;

/** An event of a member. The fields that do not apply to its kind are 0 or empty. */
typedef struct {
    /** The size of this structure in the library. New fields are added only at the end. */
    uint32_t size;
    assent_member_event_kind_t kind;
    /** The index of the message, the change or the join, or the last index of a gap. */
    uint64_t index;
    /** The number of a message or a change. Unlike 'index', it also grows across a restore. */
    uint64_t fencing_number;
    /** 1 if an earlier subscriber with this name may already have received the event. */
    int may_be_repeated;
    /** The member that has joined, or the ID, node and process ID of a message's sender. */
    assent_process_t process;
    const void* data;
    size_t length;
    assent_membership_t membership;
    /** The first index of a gap. */
    uint64_t gap_from;
    /** With ASSENT_EVENT_JOINED, the size of the largest write that the group accepts. */
    uint64_t max_write_bytes;
    /** Why the member is cut off or its membership has ended, as in assent_reply_t. */
    cs_error_t error;
    int32_t exit_code;
    assent_cause_t cause;
    const char* reason;
} assent_member_event_t;

/** Receives an event of a member, which is valid until the callback returns. */
typedef void (*assent_member_fn_t)(assent_handle_t handle, const assent_member_event_t* event,
                                   void* user);

/**
 * @brief Join a group, and optionally subscribe to its messages.
 *
 * Makes the process a member of the handle's group. Joins and departures are entries in the ledger,
 * so all subscribers and applications see them in the same order as the writes. The function does
 * not wait. assent_dispatch() passes the events of the membership to `callback`.
 *
 * The membership survives a restart of the daemon and an outage of the whole group. It ends when
 * the process calls assent_leave(), finalizes the handle or exits, or when a working master has
 * lacked contact for `member_timeout_ms`.
 *
 * From the join until assent_leave(), the handle's writes carry the member's ID. Such a write is
 * cancelled if the membership has ended, so no message follows the departure of its sender.
 *
 * @par Flags
 * - `ASSENT_JOIN_SUBSCRIBE`: the member receives all confirmed writes and all changes of the
 *   members, starting with its own join. If it has a name, the group keeps its position under that
 *   name and its node. The next subscriber with the name then starts after the last acknowledged
 *   event, and its own join follows the events that it has missed. The handle's only address must
 *   be the daemon's Unix socket.
 * - `ASSENT_JOIN_START_NOW`: the subscriber starts with its own join even though it has a name. Any
 *   position that was kept under the name is discarded, and no new one is kept.
 * - `ASSENT_JOIN_KEEPALIVE`: the member is alive only while it dispatches the handle, and not while
 *   its connection is open. It is removed if it hangs, but its exit is noticed only after the
 *   timeout. The flag is implied unless the handle's only address is a Unix socket.
 * - `ASSENT_JOIN_APPLICATION`: the member represents the node's attached application, and replaces
 *   any earlier such member. Its writes carry no member ID. This requires the application's user or
 *   admin permission.
 *
 * @par Events
 * - `ASSENT_EVENT_JOINED`: `process` is a member. Unless the join fails, this is the first event.
 * - `ASSENT_EVENT_MESSAGE`: `data` is a confirmed write, and `process` is its sender. The sender is
 *   known in a group of subscribers, and otherwise if it was a member or has stamped the write.
 * - `ASSENT_EVENT_CHANGE`: `membership` describes a change of the members.
 * - `ASSENT_EVENT_GAP`: the entries from `gap_from` to `index` cannot be delivered, because the
 *   ledger no longer has them or was restored. A gap also marks the index at which a forced
 *   recovery or a bad disk may have lost writes. Obtain the missed information in another way.
 * - `ASSENT_EVENT_CUT_OFF`: for `member_timeout_ms`, the member has had no contact with a group
 *   that can write. The others may have seen its departure. This event and the following two are
 *   local, and have no place in the order.
 * - `ASSENT_EVENT_RECONNECTED`: contact has resumed. If the member was removed in the meantime,
 *   `ASSENT_EVENT_ENDED` follows.
 * - `ASSENT_EVENT_ENDED`: this is the last event, and the handle may join again. `error` is `CS_OK`
 *   after assent_leave(), `CS_ERR_FAILED_OPERATION` if the member was removed, `CS_ERR_EXIST` if
 *   its name is in use, `CS_ERR_TIMEOUT` if it could not join or leave in time, or another error of
 *   assent_write().
 *
 * Only a subscriber receives messages, changes and gaps. It must pass each of them, or a later one,
 * to assent_acknowledge(). A slow subscriber delays only itself. One process receives no event
 * twice. Its successor may, and every such event has `may_be_repeated` set.
 *
 * @par Example
 * @code
 * #include <assent/runtime.h>
 * #include <stdio.h>
 *
 * static void print_event(assent_handle_t handle,
 *                         const assent_member_event_t *event, void *user)
 * {
 *     if (event->kind == ASSENT_EVENT_MESSAGE)
 *         printf("%zu bytes from node %u\n", event->length, event->process.node);
 *     if (event->kind == ASSENT_EVENT_MESSAGE ||
 *         event->kind == ASSENT_EVENT_CHANGE || event->kind == ASSENT_EVENT_GAP)
 *         assent_acknowledge(handle, event->index, NULL, 0);
 * }
 *
 * cs_error_t subscribe(assent_handle_t handle)
 * {
 *     assent_join_options_t options = {
 *         .size = sizeof options,
 *         .flags = ASSENT_JOIN_SUBSCRIBE,
 *         .name = "printer",
 *     };
 *
 *     return assent_join(handle, &options, print_event, NULL);
 * }
 * @endcode
 *
 * @retval CS_OK The join has started, and `callback` will receive at least one event.
 * @retval CS_ERR_EXIST The handle's previous membership has not reported `ASSENT_EVENT_ENDED`.
 * @retval CS_ERR_NOT_SUPPORTED A subscriber has another address than one Unix socket.
 * @retval CS_ERR_INVALID_PARAM A pointer is NULL, or an option is invalid.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_join(assent_handle_t handle, const assent_join_options_t* options,
                       assent_member_fn_t callback, void* user);

/**
 * @brief Acknowledge the events of a subscriber.
 *
 * Reports that the subscriber has processed all of its events up to `index`. You may call this
 * function in the callback or later, from any thread. `result` is for the senders that wait for the
 * message at `index` with assent_write_acked(). It may be NULL if `length` is 0.
 *
 * The daemon stops sending when 4096 events or 4 MiB are unacknowledged. The group stores a kept
 * position about once per second. If the daemon crashes together with the subscriber, recently
 * acknowledged events can therefore be delivered again.
 *
 * @retval CS_OK Success, or the index was already acknowledged.
 * @retval CS_ERR_NOT_EXIST The handle is not a member.
 * @retval CS_ERR_INVALID_PARAM The event has not been delivered, or `result` is invalid.
 * @retval CS_ERR_TOO_BIG The result exceeds 64 KiB. Nothing was acknowledged.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_acknowledge(assent_handle_t handle, uint64_t index, const void* result,
                              size_t length);

/**
 * @brief Leave a group.
 *
 * Starts to end the handle's membership. The departure follows the handle's earlier writes. A
 * subscriber still receives and must acknowledge the events up to its own departure, and keeps its
 * position. `ASSENT_EVENT_ENDED` then reports the result, at the latest after `timeout_ms`. A
 * timeout of 0 selects the handle's default.
 *
 * @retval CS_OK `ASSENT_EVENT_ENDED` will follow.
 * @retval CS_ERR_NOT_EXIST The handle is not a member. Its writes no longer carry a member ID.
 * @retval CS_ERR_INVALID_PARAM `timeout_ms` exceeds one hour.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_leave(assent_handle_t handle, uint32_t timeout_ms);

/** Receives the members of a group. The arguments are valid until the callback returns. */
typedef void (*assent_members_fn_t)(assent_handle_t handle, const assent_entry_t* entry,
                                    const assent_membership_t* membership, void* context);

/**
 * @brief Deliver the members of the group to an application.
 *
 * `callback` receives the members in index order among the confirmed writes, with the handle's
 * context. Treat the call like a write without data: `entry` is stamped, and you must call
 * assent_applied() for it. The lists `left` and `joined` may both be empty. After a restore,
 * `members` lacks the earlier members although `left` does not name them. See assent_join().
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_EXIST The handle is already attached. Call this function first.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_members_callback_set(assent_handle_t handle, assent_members_fn_t callback);

/* ---- Further flags of assent_join_options_t ---- */

/**
 * The member exchanges messages of its own format. The join fails with CS_ERR_INVALID_PARAM if the
 * group is a key-value store.
 */
#define ASSENT_JOIN_OWN_FORMAT 16
/** The process joins again because its node has returned. assent_process_t reports the flag. */
#define ASSENT_JOIN_RETURNING 32

/* ---- Members that follow corosync's ring ---- */

/** The ring of the corosync on a member's node. */
typedef struct {
    /** The ring's ID. */
    uint32_t representative;
    uint64_t sequence;
    /** The sorted node IDs. There are none while corosync is not running. */
    const uint32_t* nodes;
    size_t node_count;
    /** 1 from the loss of the quorum until the member is known to have remained in the group. */
    int is_cut_off;
} assent_ring_t;

/** Receives a ring, which is valid until the callback returns. */
typedef void (*assent_ring_fn_t)(assent_handle_t handle, const assent_ring_t* ring, void* user);

/**
 * @brief Subscribe for as long as the node is in corosync's ring.
 *
 * Works like assent_join(), but neither the join, the membership nor the departure has a timeout.
 * `on_ring` receives the first ring and each change, in place of `ASSENT_EVENT_CUT_OFF`. A gap
 * within the membership lists the subscribers in `membership` if the daemon knows them. `cpg_name`
 * has `length` bytes, and is the name under which a CPG program knows the group.
 *
 * From then on, the handle retries each write for as long as the membership lasts. A timeout other
 * than 0 only makes the callback report an unknown outcome. The pending requests fail when the
 * member is removed, and further writes return CS_ERR_TRY_AGAIN until it has joined again.
 *
 * @retval CS_OK The join has started. assent_join() lists further errors.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_ring_join(assent_handle_t handle, const assent_join_options_t* options,
                            const char* cpg_name, size_t length, assent_member_fn_t callback,
                            assent_ring_fn_t on_ring, void* user);

/* ---- Client role ---- */

/**
 * @brief Choose whether later writes may use the disk reserve.
 *
 * When the ledgers' disks are nearly full, the group refuses all writes except those that may use
 * the disk reserve. Allow that only for small writes that renew leases or free space. The built-in
 * store ignores the setting, because it recognizes such writes itself.
 *
 * The setting applies to the writes that any thread submits through the handle after this call. It
 * is initially off, unless the handle has the flag `ASSENT_USE_DISK_RESERVE`. The writes of a
 * handle stay in order, so a refused write delays all later ones until it times out. Use a second
 * handle for writes that must not wait.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_disk_reserve_set(assent_handle_t handle, int is_allowed);

/**
 * @brief Check whether the calling thread may wait for the handle's group.
 *
 * Performs the check of assent_write_wait() for a caller that implements its own waiting.
 *
 * @retval CS_OK The thread may wait.
 * @retval CS_ERR_BAD_OPERATION The thread dispatches the application of the group.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_wait_check(assent_handle_t handle);

/**
 * @brief Hand mastership over to another node.
 *
 * Asks the master to hand over to `node`, or to the most suitable voter if `node` is 0, and passes
 * the result to `done`. This is the request of `assentctl master move`. The client needs the
 * `admin` permission, unless it runs as the user of the group's application.
 *
 * If `reply->outcome` is `ASSENT_ANSWERED`, the node is the master. Otherwise `reply->reason`
 * explains the failure. The library does not repeat the request after a lost connection, because a
 * second move could select an unintended master.
 *
 * @retval CS_OK The request was queued.
 * @retval CS_ERR_TRY_AGAIN The queue is full, and nothing was submitted. Retry when the `writable`
 *   callback is called.
 * @retval CS_ERR_INVALID_PARAM `timeout_ms` exceeds one hour.
 * @retval CS_ERR_NO_MEMORY Out of memory. The call had no effect.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_move_master(assent_handle_t handle, uint32_t node, uint32_t timeout_ms,
                              assent_reply_fn_t done, void* user);

/** Receives one subscriber, and the CPG name of its group, which is valid during the call. */
typedef void (*assent_subscriber_fn_t)(const char* cpg_name, size_t length, uint32_t node,
                                       uint32_t pid, void* user);

/**
 * @brief List the subscribers of CPG groups.
 *
 * Waits for the daemon, and calls `each` for the subscribers of the CPG group `cpg_name`, or of all
 * groups that the client may read if `length` is 0. They are sorted by name, node and process. The
 * handle's own group is irrelevant, and an unknown group has no subscribers.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_TIMEOUT The daemon or a group is not available.
 * @retval CS_ERR_ACCESS The client lacks the `read` permission for the named group.
 * @retval CS_ERR_INVALID_PARAM A pointer is NULL, or `length` exceeds 128.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_subscribers_list(assent_handle_t handle, const char* cpg_name, size_t length,
                                   assent_subscriber_fn_t each, void* user);

/* ---- Queries ---- */

/**
 * A level of assent_read(3) for parked queries that the client repeats indefinitely. It works like
 * a barrier that is followed by a local read. If this node's application is or becomes unavailable,
 * the master's application answers instead. If an application exits or hangs while it is running
 * the query, no other application receives the query, and the read fails with code 1 unless that
 * node recovers within the timeout. If the daemon is unreachable or keeps refusing the read, the
 * read fails after about 3 seconds, even if its timeout is longer.
 */
#define ASSENT_READ_NEAREST ((assent_read_level_t)4)

/**
 * A level of assent_read(3) that waits for no disk. A quorum confirms the mastership as for a
 * linearizable read, but the master's application may not have applied all confirmed writes yet. It
 * has received the others in `prepare`, and has applied those of earlier masters if its `role`
 * callback has reported mastership.
 */
#define ASSENT_READ_MASTERSHIP ((assent_read_level_t)6)

/**
 * @brief Get the sender of a query.
 *
 * `caller->principal` remains valid until the query is answered or the `query` callback returns,
 * whichever is earlier. It is empty unless the client has the flag `ASSENT_IDENTIFY_CALLER`.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The query has already been answered, or the session has ended.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_query_caller_get(assent_handle_t handle, uint64_t query, assent_caller_t* caller);

/**
 * @brief Let a query wait for a change of the state.
 *
 * The daemon normally considers an application slow while a query is unanswered. After this call,
 * the application may take as long as the read's timeout to call assent_answer(3). While a node has
 * parked queries, it learns of each confirmed write without delay. Answer every parked query
 * eventually, because the daemon closes a session that has more than 65536 of them.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The query has already been answered, or the session has ended.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_query_park(assent_handle_t handle, uint64_t query);

/**
 * @brief Name the query that the application is running.
 *
 * An application with the flag `ASSENT_TRACK_QUERIES` calls this function before it runs a query,
 * and again with 0 afterwards. If the application crashes, only the named query is suspected of
 * being the cause, and its other queries are sent to another node. The call needs no system call.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST The query has already been answered, or the session has ended.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_query_begin(assent_handle_t handle, uint64_t query);

/* ---- Leases ---- */

/**
 * @brief Report how long clients rely on the application's leases.
 *
 * An application that grants leases or locks calls this function with the longest time, in
 * milliseconds, for which a client relies on one of the current leases without a renewal. Use
 * `UINT64_MAX` while a lock exists that never expires. The default of 0 means that there are none.
 *
 * `assentctl restore` waits for this time before the restored state is served, because that state
 * does not contain the leases that were granted after the backup. If the time exceeds two minutes,
 * the command instead requires the operator to stop the clients.
 *
 * The restored state can contain leases that have ended since the backup. Record the `high` half of
 * the entry's `history` with each lease, and refuse a renewal in an entry with another value.
 *
 * Call the function before assent_application_attach(3) for the stored state, and before
 * assent_applied(3) or assent_snapshot_loaded(3) whenever the time grows. A call that does not
 * change the value is cheap.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_longest_lease_set(assent_handle_t handle, uint64_t duration_ms);

/**
 * @brief Read the clock against which the application's leases should expire.
 *
 * Stores in `*time_us` the number of microseconds for which the group could accept writes while
 * this handle was attached. The clock stops within about a second if the group loses its master or
 * its majority, if the disk reserve is exhausted, or if this host or its daemon stops. Leases that
 * expire by this clock therefore survive an outage in which their holders cannot renew them.
 *
 * The clock never runs faster than `CLOCK_MONOTONIC_RAW`. Readings from different handles are not
 * comparable, so do not store them in the replicated state. Record the reading when you apply a
 * renewal, and let the master end an expired lease with a write.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `time_us` is NULL.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_lease_clock_get(assent_handle_t handle, uint64_t* time_us);

/* ---- Faults and reports ---- */

/** The counters of one kind of request, since the application started. */
typedef struct {
    /** At most 64 bytes. */
    const char* name;
    uint64_t calls;
    /** The number of those calls that have failed. */
    uint64_t errors;
    /** The total duration of the calls. */
    uint64_t duration_us;
} assent_method_counters_t;

/** The kinds of faults of an application. The numbers are part of the wire format. */
typedef enum {
    /** The switch to a newer version was aborted, and the previous version continues. */
    ASSENT_FAULT_SWITCH_FAILED = 1,
    /** A command, a timer or an event handler has failed, and may have changed the state. */
    ASSENT_FAULT_METHOD_FAILED = 2,
    /** A command has returned different results on different nodes. */
    ASSENT_FAULT_RESULTS_DIFFER = 3,
    /** The state contains a value of a wrong type, or cannot be saved. */
    ASSENT_FAULT_STATE_INVALID = 4,
    /** The application has called assent_state_discard(), and waits for a snapshot. */
    ASSENT_FAULT_STATE_DISCARDED = 5,
    /** The master's task has failed and has not recovered, or ignores its cancellation. */
    ASSENT_FAULT_TASK_FAILED = 6
} assent_fault_kind_t;

/** A fault that the application has survived, and that `assentctl check` reports. */
typedef struct {
    assent_fault_kind_t kind;
    /** A human-readable description of at most 1024 bytes. */
    const char* message;
    /** The index of the last occurrence, or 0 if that is unknown. */
    uint64_t index;
    /** The number of occurrences. */
    uint64_t count;
} assent_fault_t;

/** The information that an application adds to the status of its node. */
typedef struct {
    /** Must be sizeof(assent_report_t). */
    uint32_t size;
    /** The version whose behaviour is in effect, or 0 if the application has no versions. */
    uint32_t active_version;
    /** 1 if a newer version waits for the operator to switch to it. */
    uint32_t is_upgrade_held;
    /** The version to which the group is switching, or 0. */
    uint32_t pending_version;
    /** The daemon uses at most the first 256. */
    const assent_method_counters_t* methods;
    size_t method_count;
    /** The daemon uses at most the first 32. */
    const assent_fault_t* faults;
    size_t fault_count;
} assent_report_t;

/**
 * @brief Publish the application's counters.
 *
 * The daemon adds the report to its status, from which assent-exporter(8) derives metrics. It keeps
 * the report until the next one or the end of the session. About one call per second is enough.
 *
 * @retval CS_OK Success, even if the application is not attached and the report was dropped.
 * @retval CS_ERR_INVALID_PARAM `report` or one of its names is NULL, or `size` is wrong.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_report_set(assent_handle_t handle, const assent_report_t* report);

/**
 * @brief Name the part of a confirmed write that the application is about to apply.
 *
 * If the application crashes or hangs in its `confirm` callback, `assentctl status` names the
 * write. If every replica fails at that write, you can run `assentctl repair skip`, and all
 * applications then receive `cancel` for the write instead. That needs no code in the application.
 *
 * Call this function if one write contains several independent commands, so that the operator can
 * skip only the command that fails. Number the steps of the write at `index` from 1, in the same
 * way on all nodes, and omit those that the entry lists in `skipped_steps`. `name` describes the
 * step in the status. It may be NULL, and is truncated to 116 bytes.
 *
 * During a step that can take longer than the master timeout, repeat the call with a new `name`,
 * such as the number of processed items. The application then does not count as hung.
 *
 * The step lasts until the next call, until assent_applied() reports the write, or until the
 * `confirm` callback returns. Any thread may call the function, which makes no system call.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `index` or `step` is 0.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_step_begin(assent_handle_t handle, uint64_t index, uint32_t step,
                             const char* name);

/**
 * @brief Give up the application's state, and request a snapshot.
 *
 * Call this function if the confirmed write at `index` has left the state unusable on this node
 * alone. The library attaches again, and the daemon then sends neither writes nor queries until the
 * application has loaded the state of another node. Do not make the unusable state durable: a
 * process that later attaches with an applied index below `index` receives the writes again.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `index` is 0 or has not been delivered.
 * @retval CS_ERR_NOT_SUPPORTED The application does not support snapshots.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_state_discard(assent_handle_t handle, uint64_t index);

/**
 * @brief Find out whether an older state may be sent as a snapshot.
 *
 * Another node receives the writes that follow a snapshot, whereas a backup does not. If the
 * application cannot save its current state, it may therefore send its durable state to a node.
 * `snapshot` is the token from the `snapshot_save` callback.
 *
 * @retval CS_OK The snapshot is for another node.
 * @retval CS_ERR_NOT_EXIST The snapshot must be current, or is no longer needed.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_snapshot_may_lag(assent_handle_t handle, uint64_t snapshot);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif

#ifdef __cplusplus
}
#endif

#endif
