// The conventions that replicas and clients of a state machine share, in addition to the messages
// in proto/machine.proto. See doc/reference/machine-format.md.
#pragma once

#include <assent/machine.h>
#include <fmt/format.h>

#include <chrono>
#include <string>
#include <string_view>

namespace assent::machine {

// The only supported formats of requests and of saved states. Raise both numbers when a write gets
// another effect, so that replicas with different rules cannot share a group.
constexpr uint32_t kFormat = 5;
constexpr uint32_t kStateFormat = 6;
// The maximum number of calls in one write or read. It bounds the time for which one request
// occupies a replica.
constexpr int kMaxCallsPerRequest = 256;
// The maximum size of a MachineReply, which libassent imposes on all results.
constexpr size_t kMaxReplyBytes = 1 << 20;
constexpr size_t kMaxNameBytes = 64;
constexpr size_t kMaxIdempotencyKeyBytes = 255;
// The error name of a call that reuses an idempotency key with another method or other arguments.
constexpr char kKeyReusedError[] = "IdempotencyKeyReused";
// The error name of a call that another principal has already made with the same idempotency key.
constexpr char kKeyOfOtherPrincipalError[] = "IdempotencyKeyOfOtherPrincipal";
// The highest limit for all idempotency keys, which must fit into one protobuf message.
constexpr uint32_t kMaxKeySpaceMib = 1'536;
// The reason for refusing a control operation of an unprivileged sender. assentctl relies on
// there being no other reason for refusing its control operations.
constexpr char kNeedsAdminPermission[] = "the request needs admin permission for the group";
constexpr char kCommandsArePaused[] =
    "the command did not run, because the group is switching to a new version. Retry it";
constexpr char kReplyIsMissing[] =
    "the command is in the ledger, but no replica has reported whether it ran";
// A replica answers a watch after this time even if its result has not changed.
constexpr uint32_t kMaxWatchWaitMs = 10'000;
// The timeout of a watch's read. It leaves time for a replica to restart after a crash.
constexpr uint32_t kWatchReadTimeoutMs = 30'000;
constexpr uint32_t kKnownMethodFlags = ASSENT_METHOD_USE_DISK_RESERVE | ASSENT_METHOD_SHARE_WATCHES;
// Ends the message for an unknown method, because an old replica cannot recognize a new one.
constexpr std::string_view kUpgradeHint =
    "If the method is new, upgrade all replicas, and run 'assentctl machine upgrade'";

// Returns the specific cause of a status, or 0 if it has only the generic cause of its exit code.
constexpr assent_cause_t cause_of(assent_call_status_t status) {
    return status == ASSENT_CALL_NO_RESULT ? ASSENT_CAUSE_RESULT_UNAVAILABLE : ASSENT_CAUSE_NONE;
}

// Returns assentctl's exit code for a status. For ASSENT_CALL_NOT_DONE, the daemon's code is more
// specific and should be preferred.
constexpr int exit_code_of(assent_call_status_t status) {
    switch (status) {
        case ASSENT_CALL_OK: return 0;
        case ASSENT_CALL_REFUSED:
        case ASSENT_CALL_FENCED: return 108;
        case ASSENT_CALL_INVALID: return 65;
        case ASSENT_CALL_UNSUPPORTED: return 78;
        case ASSENT_CALL_NOT_DONE: return 75;
        case ASSENT_CALL_OUTCOME_UNKNOWN: return 112;
        default: return 1;
    }
}

// Converts MachineResult.status. A status that no replica sends counts as ASSENT_CALL_FAILED.
constexpr assent_call_status_t parse_status(uint32_t number) {
    return number <= ASSENT_CALL_NOT_DONE ? assent_call_status_t(number) : ASSENT_CALL_FAILED;
}

// Returns whether a watch continues after a read has failed with this exit code of assentctl(8).
constexpr bool is_temporary_failure(int code) {
    return code == 69 || code == 75 || code == 106 || code == 114 || code == 124;
}

// Returns whether a paused command should be sent again although the wait for the end of the pause
// has failed. Close to its deadline, the command would only end with an unknown outcome.
inline bool can_resend_after_pause(std::chrono::steady_clock::time_point deadline) {
    return std::chrono::steady_clock::now() + std::chrono::milliseconds(500) < deadline;
}

}  // namespace assent::machine
