// Classifies and describes the return values (cs_error_t) of corosync's libraries.
#pragma once

#include <string>

namespace assent {

enum class CsStatus {
    ok,
    try_again,     // corosync is busy, synchronizing or starting. The call may succeed later.
    disconnected,  // The connection has failed. Finalize the handle and connect again.
    refused,       // corosync denied access.
    failed,        // Any other error.
};

// Maps a cs_error_t value to the category that determines how the caller reacts.
CsStatus classify_cs_error(int cs_error);

// Returns a human-readable description of a cs_error_t value, such as "corosync is busy (6)". It
// includes advice if an administrator can fix the error.
std::string describe_cs_error(int cs_error);

}  // namespace assent
