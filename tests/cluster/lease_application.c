/*
 * The attached application of tests/cluster/core/test_delegated_lease.py.
 *
 *   assent-test-lease-application SOCKET delegate|plain write|idle
 *
 * About once per millisecond, the program calls assent_read_index(). With "write", it also keeps
 * one write pending. After SIGUSR1 it no longer dispatches, so it does not notice that its daemon
 * has exited. It prints one line "EVENT TIME INDEX" for each event, where TIME is CLOCK_MONOTONIC
 * in microseconds:
 *
 *   read       assent_read_index() was called after TIME and returned INDEX.
 *   refused    assent_read_index() was called after TIME and returned CS_ERR_TRY_AGAIN.
 *   confirmed  The write at INDEX was confirmed before TIME.
 *   frozen     The program has stopped dispatching.
 */
#include <assent/runtime.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static volatile sig_atomic_t is_freeze_requested;
static bool is_write_pending;

static void die(const char* operation) {
    fprintf(stderr, "lease application: %s: %s\n", operation, assent_error_detail());
    exit(1);
}

static int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * INT64_C(1000000) + now.tv_nsec / 1000;
}

static void print_event(const char* event, int64_t time_us, uint64_t index) {
    printf("%s %" PRId64 " %" PRIu64 "\n", event, time_us, index);
    fflush(stdout);
}

static void request_freeze(int number) {
    (void)number;
    is_freeze_requested = 1;
}

static void on_prepare(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    (void)context;
    assent_accept(handle, entry->prepare_token);
}

static void on_confirm(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    (void)context;
    print_event("confirmed", now_us(), entry->index);
    assent_applied(handle, entry->index, 0, NULL, 0);
}

static void on_query(assent_handle_t handle, uint64_t query, const void* data, size_t length,
                     void* context) {
    (void)data, (void)length, (void)context;
    assent_answer(handle, query, NULL, NULL, 0);
}

static void on_reply(assent_handle_t handle, const assent_reply_t* reply, void* user) {
    (void)handle, (void)reply, (void)user;
    is_write_pending = false;
}

static void read_locally(assent_handle_t handle) {
    const int64_t begin_us = now_us();
    uint64_t index = 0;
    const cs_error_t error = assent_read_index(handle, &index);
    if (error != CS_OK && error != CS_ERR_TRY_AGAIN) die("assent_read_index");
    print_event(error == CS_OK ? "read" : "refused", begin_us, index);
}

int main(int argc, char** argv) {
    if (argc != 4) return 64;
    const bool is_writer = strcmp(argv[3], "write") == 0;
    const assent_model_v1_data_t model = {.model = ASSENT_MODEL_V1,
                                          .size = sizeof model,
                                          .flags = strcmp(argv[2], "delegate") == 0
                                                       ? ASSENT_DELEGATE_LEASE
                                                       : 0,
                                          .address = argv[1],
                                          .prepare = on_prepare,
                                          .confirm = on_confirm,
                                          .query = on_query};
    assent_handle_t handle;
    signal(SIGUSR1, request_freeze);
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, NULL) != CS_OK ||
        assent_application_attach(handle, NULL, 0, NULL) != CS_OK)
        die("libassent");
    while (!is_freeze_requested) {
        if (is_writer && !is_write_pending)
            is_write_pending = assent_write(handle, "x", 1, 0, on_reply, NULL) == CS_OK;
        if (assent_dispatch(handle, CS_DISPATCH_ALL) != CS_OK) die("assent_dispatch");
        read_locally(handle);
        poll(NULL, 0, 1);
    }
    print_event("frozen", now_us(), 0);
    for (;;) {
        read_locally(handle);
        poll(NULL, 0, 1);
    }
}
