/*
 * The attached application that bench/cost measures. It accepts every write and stores nothing.
 *
 *   assent-test-bench-application SOCKET GROUP
 */
#include <assent/assent.h>
#include <stdio.h>
#include <stdlib.h>

static void die(const char* operation) {
    fprintf(stderr, "bench application: %s: %s\n", operation, assent_error_detail());
    exit(1);
}

static void on_prepare(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    (void)context;
    assent_accept(handle, entry->prepare_token);
}

static void on_confirm(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    (void)context;
    if (assent_applied(handle, entry->index, entry->index, "done", 4) != CS_OK)
        die("assent_applied");
}

static void on_query(assent_handle_t handle, uint64_t query, const void* data, size_t length,
                     void* context) {
    (void)data, (void)length, (void)context;
    assent_answer(handle, query, NULL, NULL, 0);
}

int main(int argc, char** argv) {
    assent_handle_t handle;
    assent_model_v1_data_t model = {.model = ASSENT_MODEL_V1,
                                    .size = sizeof model,
                                    .program = "bench application",
                                    .prepare = on_prepare,
                                    .confirm = on_confirm,
                                    .query = on_query};
    if (argc != 3) return 64;
    model.address = argv[1];
    model.group = argv[2];
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, NULL) != CS_OK ||
        assent_application_attach(handle, 0, NULL) != CS_OK)
        die("libassent");
    assent_dispatch(handle, CS_DISPATCH_BLOCKING);
    die("assent_dispatch");
}
