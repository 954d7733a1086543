// usage: assent-test-released-worker GROUP COUNT [MESSAGE...]
//
// The CPG program whose backlog is in the fixtures. It joins with redelivery, sends the messages,
// prints the sender's node, its PID and the text of COUNT delivered messages, and exits.
#include <assent/cpg.h>

#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static long delivered;

static void print_message(cpg_handle_t, const struct cpg_name*, uint32_t node, uint32_t pid,
                          void* message, size_t length) {
    printf("%u %u %.*s\n", node, pid, (int)length, (const char*)message);
    ++delivered;
}

static void require_ok(cs_error_t result, const char* function) {
    if (result != CS_OK) errx(1, "%s failed with the error %d", function, (int)result);
}

int main(int argc, char** argv) {
    if (argc < 3) errx(64, "usage: assent-test-released-worker GROUP COUNT [MESSAGE...]");
    struct cpg_name group = {};
    group.length = (uint32_t)snprintf(group.value, sizeof group.value, "%s", argv[1]);
    cpg_callbacks_t callbacks = {.cpg_deliver_fn = print_message};
    cpg_handle_t handle = 0;
    require_ok(cpg_initialize(&handle, &callbacks), "cpg_initialize");
    require_ok(assent_cpg_redelivery_enable(handle, "worker"), "assent_cpg_redelivery_enable");
    cs_error_t result = CS_ERR_TRY_AGAIN;
    while (result == CS_ERR_TRY_AGAIN) result = cpg_join(handle, &group);
    require_ok(result, "cpg_join");
    for (int i = 3; i < argc; ++i) {
        const struct iovec part = {argv[i], strlen(argv[i])};
        result = CS_ERR_TRY_AGAIN;
        while (result == CS_ERR_TRY_AGAIN)
            result = cpg_mcast_joined(handle, CPG_TYPE_AGREED, &part, 1);
        require_ok(result, "cpg_mcast_joined");
    }
    while (delivered < strtol(argv[2], nullptr, 10))
        require_ok(cpg_dispatch(handle, CS_DISPATCH_ONE), "cpg_dispatch");
    require_ok(cpg_finalize(handle), "cpg_finalize");
    return 0;
}
