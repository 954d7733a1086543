#include <assent/assent.h>
#include <unistd.h>

static int store;
static uint64_t last, durable;

static void confirm(assent_handle_t handle, const assent_entry_t *entry,
                    void *context)
{
    // At startup, the last complete record provides the applied index.
    const uint64_t header[] = {entry->index, entry->length};
    if (write(store, header, sizeof header) != (ssize_t)sizeof header ||
        write(store, entry->data, entry->length) != (ssize_t)entry->length)
        _exit(1);
    last = entry->index;
    assent_applied(handle, last, durable, "done", 4);
}

// Call this after each dispatch, so that one sync covers many writes.
void sync_store(assent_handle_t handle)
{
    if (durable < last && fdatasync(store) == 0)
        assent_applied(handle, last, durable = last, NULL, 0);
}
