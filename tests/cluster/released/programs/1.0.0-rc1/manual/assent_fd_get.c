#include <assent/assent.h>
#include <poll.h>

// Waits up to one second, then runs all pending callbacks.
int poll_once(assent_handle_t handle)
{
    struct pollfd p = {.fd = -1, .events = POLLIN};

    if (assent_fd_get(handle, &p.fd) != CS_OK || poll(&p, 1, 1000) < 0)
        return -1;
    return assent_dispatch(handle, CS_DISPATCH_ALL) == CS_OK ? 0 : -1;
}
