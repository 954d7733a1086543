#include "corosync/status.h"

#include <corosync/corotypes.h>
#include <fmt/format.h>

#include "corosync/addresses.h"

namespace assent {

namespace {

const char* cs_error_message(int cs_error) {
    switch (cs_error) {
        case CS_OK: return "success";
        case CS_ERR_LIBRARY: return "corosync is not running or not reachable";
        case CS_ERR_TRY_AGAIN: return "corosync is busy";
        case CS_ERR_TIMEOUT: return "corosync is not responding";
        case CS_ERR_INVALID_PARAM: return "invalid parameter";
        case CS_ERR_NO_MEMORY: return "out of memory";
        case CS_ERR_BAD_HANDLE: return "the connection is closed";
        case CS_ERR_ACCESS:
            return "corosync denies access to this user. Add the user to a file in "
                   "/etc/corosync/uidgid.d/ and reload corosync";
        case CS_ERR_NOT_EXIST: return "not found";
        case CS_ERR_EXIST: return "already exists";
        case CS_ERR_NO_SPACE: return "no space left in /dev/shm";
        case CS_ERR_NO_RESOURCES: return "out of resources";
        case CS_ERR_TOO_MANY_GROUPS: return "too many groups";
        case kUnidentifiedNodes:
            return "cannot identify all nodes, because a failed configuration reload removed their "
                   "generated IDs from cmap. Fix corosync.conf or name resolution, then run "
                   "corosync-cfgtool -R";
        default: return "unexpected error";
    }
}

}  // namespace

CsStatus classify_cs_error(int cs_error) {
    switch (cs_error) {
        case CS_OK: return CsStatus::ok;
        case CS_ERR_TRY_AGAIN:
        case CS_ERR_TIMEOUT:
        case CS_ERR_BUSY: return CsStatus::try_again;
        case CS_ERR_LIBRARY:
        case CS_ERR_BAD_HANDLE: return CsStatus::disconnected;
        case CS_ERR_ACCESS: return CsStatus::refused;
        default: return CsStatus::failed;
    }
}

std::string describe_cs_error(int cs_error) {
    return fmt::format("{} ({})", cs_error_message(cs_error), cs_error);
}

}  // namespace assent
