/**
 * @file
 * @brief libassent-cpg, which provides the interface of libcpg on a group of assent.
 *
 * Include this header instead of <corosync/cpg.h>, and link with -lassent-cpg instead of -lcpg.
 * assent_porting(7) lists the differences, the errors and the environment variables.
 *
 * - Ownership: arguments are copied before a function returns. The arguments of a callback are
 *   valid until the callback returns.
 * - Threads: any thread may call any function, but only one thread at a time may dispatch a handle.
 *   A handle that has joined owns one background thread, in which no callback runs.
 */
#ifndef ASSENT_CPG_H
#define ASSENT_CPG_H

#include <assent/assent.h>
#include <sys/uio.h>

#ifdef COROSYNC_CPG_H_DEFINED
#error "include <assent/cpg.h> instead of <corosync/cpg.h>, or before it"
#endif

/* The functions have their own names, so that another library in the process can use libcpg. */
#define cpg_context_get assent_cpg_context_get
#define cpg_context_set assent_cpg_context_set
#define cpg_dispatch assent_cpg_dispatch
#define cpg_fd_get assent_cpg_fd_get
#define cpg_finalize assent_cpg_finalize
#define cpg_flow_control_state_get assent_cpg_flow_control_state_get
#define cpg_initialize assent_cpg_initialize
#define cpg_iteration_finalize assent_cpg_iteration_finalize
#define cpg_iteration_initialize assent_cpg_iteration_initialize
#define cpg_iteration_next assent_cpg_iteration_next
#define cpg_join assent_cpg_join
#define cpg_leave assent_cpg_leave
#define cpg_local_get assent_cpg_local_get
#define cpg_max_atomic_msgsize_get assent_cpg_max_atomic_msgsize_get
#define cpg_mcast_joined assent_cpg_mcast_joined
#define cpg_membership_get assent_cpg_membership_get
#define cpg_model_initialize assent_cpg_model_initialize
#define cpg_zcb_alloc assent_cpg_zcb_alloc
#define cpg_zcb_free assent_cpg_zcb_free
#define cpg_zcb_mcast_joined assent_cpg_zcb_mcast_joined

#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

#include <corosync/cpg.h>

#ifdef __cplusplus
extern "C" {
#endif

/**
 * @brief Receive the messages that an earlier process has missed.
 *
 * The group keeps the handle's position under `name` and this node. The next process that joins
 * with the name first receives every message that was not acknowledged. Call this function
 * before cpg_join(), or set the environment variable ASSENT_CPG_REDELIVERY to the name.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_INVALID_PARAM `name` does not consist of 1 to 64 printable ASCII characters.
 * @retval CS_ERR_BAD_OPERATION The handle has already joined.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_cpg_redelivery_enable(cpg_handle_t handle, const char* name);

/** Learns that the process has missed messages. The next delivery follows the gap. */
typedef void (*assent_cpg_gap_fn_t)(cpg_handle_t handle);

/**
 * @brief Handle lost messages in a callback.
 *
 * cpg_dispatch() then calls `callback` instead of returning CS_ERR_MESSAGE_ERROR. NULL restores the
 * error. Call this function before cpg_join().
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_OPERATION The handle has already joined.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_cpg_gap_callback_set(cpg_handle_t handle, assent_cpg_gap_fn_t callback);

/** Describes the message that is being delivered. */
typedef struct {
    /** Set this to sizeof(assent_cpg_delivery_t), so that later versions can add fields. */
    uint32_t size;
    /** 1 if an earlier process with this handle's name may already have received the message. */
    int may_be_repeated;
    /** Equal for all members, and greater than that of every earlier message of the group. */
    uint64_t fencing_number;
} assent_cpg_delivery_t;

/**
 * @brief Find out whether the current message may be a repetition.
 *
 * Fills in `*delivery`. Call this function from the delivery callback.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_OPERATION The caller is not the handle's delivery callback.
 * @retval CS_ERR_INVALID_PARAM `delivery` is NULL, or its size is too small.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_cpg_delivery_get(cpg_handle_t handle, assent_cpg_delivery_t* delivery);

/**
 * @brief Acknowledge the current message later.
 *
 * Call this function from the delivery callback, whose return then does not acknowledge the
 * message. Pass `*token` to assent_cpg_acknowledge() once the message is processed. The callbacks
 * pause when 4096 events or 4 MiB follow the oldest unacknowledged message.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_BAD_OPERATION The caller is not the handle's delivery callback, or has already
 *   deferred the message.
 * @retval CS_ERR_INVALID_PARAM `token` is NULL.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_cpg_defer(cpg_handle_t handle, uint64_t* token);

/** The maximum size of a result, in bytes. */
#define ASSENT_CPG_MAX_RESULT 65536

/**
 * @brief Acknowledge a deferred message, with a result for its sender.
 *
 * Any thread may call this function, in any order of the messages. An acknowledgement takes effect
 * once all earlier messages are acknowledged, and the process may then exit at once. A sender that
 * waits finds `result` in its receipt. `result` may be NULL if `length` is 0.
 *
 * @retval CS_OK Success.
 * @retval CS_ERR_NOT_EXIST `token` is invalid or has already been used.
 * @retval CS_ERR_TOO_BIG `length` exceeds ASSENT_CPG_MAX_RESULT. The token remains valid.
 * @retval CS_ERR_INVALID_PARAM `result` is NULL, but `length` is not 0.
 * @retval CS_ERR_BAD_HANDLE The handle does not exist or has been finalized.
 */
cs_error_t assent_cpg_acknowledge(cpg_handle_t handle, uint64_t token, const void* result,
                                  size_t length);

/** Receives the reply to assent_cpg_mcast_acked(). */
typedef void (*assent_cpg_acked_fn_t)(cpg_handle_t handle, const assent_reply_t* reply, void* user);

/**
 * @brief Send a message, and learn who has processed it.
 *
 * Sends like cpg_mcast_joined(). cpg_dispatch() later calls `done` once, unless the handle is
 * finalized first. `reply->receipts` then lists the members that have acknowledged the message, and
 * those that are missing. assent_write_acked() describes `acks`, `timeout_ms` and the reply. The
 * timeout ends only the wait, and an unconfirmed message stays queued.
 *
 * @return The return values are those of cpg_mcast_joined(). `done` is called only after CS_OK.
 */
cs_error_t assent_cpg_mcast_acked(cpg_handle_t handle, const struct iovec* iovec,
                                  unsigned int iov_len, const assent_acks_t* acks,
                                  uint32_t timeout_ms, assent_cpg_acked_fn_t done, void* user);

/**
 * @brief Describe the last error.
 *
 * @return A description of the last error that a function of this header has returned in the
 *   calling thread. The string is valid until the next error in that thread, and is never NULL.
 */
const char* assent_cpg_error_detail(void);

#ifdef __cplusplus
}
#endif

#ifdef __GNUC__
#pragma GCC visibility pop
#endif

#endif
