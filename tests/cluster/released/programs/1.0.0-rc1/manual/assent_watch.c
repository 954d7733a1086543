#include <assent/assent.h>
#include <stdio.h>

static void watched(assent_handle_t handle, const assent_watched_t *w,
                    void *user)
{
    if (w->event == ASSENT_WATCH_WRITE)
        printf("%llu: %zu bytes\n", (unsigned long long)w->index, w->length);
    else if (w->event == ASSENT_WATCH_ENDED)
        fprintf(stderr, "%s\n", w->reason);
}

int watch_all(assent_handle_t handle, uint64_t *watch)
{
    return assent_watch(handle, "1", watched, NULL, watch) == CS_OK ? 0 : -1;
}
