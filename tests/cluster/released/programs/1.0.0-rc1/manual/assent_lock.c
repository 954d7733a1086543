#include <assent/assent.h>
#include <stdio.h>

int main(void)
{
    assent_lock_options_t options = {
        .size = sizeof options,
        .name = "backup",
        .timeout_ms = 500,
    };
    assent_lock_state_t state = {.size = sizeof state};
    assent_handle_t handle;
    uint64_t lock, number;

    if (assent_initialize(&handle, NULL, NULL) != CS_OK)
        return 1;
    if (assent_lock_wait(handle, &options, &lock, &number) != CS_OK) {
        printf("not acquired: %s\n", assent_error_detail());
        return assent_finalize(handle) != CS_OK;
    }
    for (int step = 0; step < 10; step++) {
        if (assent_lock_check(handle, lock, &state) != CS_OK ||
            state.valid_for_ms < 1000)
            break;
        printf("step %d with number %llu\n", step, (unsigned long long)number);
    }
    assent_unlock_wait(handle, lock, 0);
    return assent_finalize(handle) != CS_OK;
}
