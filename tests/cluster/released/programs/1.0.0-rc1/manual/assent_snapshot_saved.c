#include <assent/assent.h>
#include <string.h>
#include <unistd.h>

static char state[4096];
static uint64_t applied;

static void snapshot_save(assent_handle_t handle, uint64_t snapshot, int fd,
                          void *context)
{
    int saved = write(fd, state, sizeof state) == sizeof state;

    assent_snapshot_saved(handle, snapshot, applied,
                          saved ? NULL : "disk full");
}
