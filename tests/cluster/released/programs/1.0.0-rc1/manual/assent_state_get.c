#include <assent/assent.h>
#include <stdio.h>

void print_queue(assent_handle_t handle)
{
    assent_state_t state = {.size = sizeof state};

    if (assent_state_get(handle, &state) == CS_OK)
        printf("%u of %u requests without reply\n", state.outstanding,
               state.max_outstanding);
}
