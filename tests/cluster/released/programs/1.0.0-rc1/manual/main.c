/* Calls the examples of libassent's manual pages that are not complete programs.
 *
 * usage: manual serve FILE | add TEXT | reload | pay | list | queue | watch | color | config */
#include "assent_accept.c"
#include "assent_applied.c"
#include "assent_fd_get.c"
#include "assent_read.c"
#include "assent_snapshot_saved.c"
#include "assent_state_get.c"
#include "assent_txn.c"
#include "assent_watch.c"
#include "assent_watch_keys.c"
#include "assent_write.c"
#include "assent_write_acked.c"
#include "assent_write_as.c"

#include <fcntl.h>

static void prepare_any(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    if (entry->length == 6 && memcmp(entry->data, "reload", 6) == 0)
        assent_accept(handle, entry->prepare_token);
    else
        prepare(handle, entry, context);
}

static void apply(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    strncat(state, entry->data, entry->length);
    strcat(state, "\n");
    applied = entry->index;
    confirm(handle, entry, context);
}

static void answer(assent_handle_t handle, uint64_t token, const void* data, size_t length,
                   void* context) {
    assent_answer(handle, token, NULL, state, strlen(state));
}

static void snapshot_load(assent_handle_t handle, uint64_t token, int fd, uint64_t length,
                          uint64_t index, const assent_cluster_id_t* cluster, void* context) {
    assent_snapshot_loaded(handle, token, "this program cannot load snapshots");
}

static int serve(const char* path) {
    assent_model_v1_data_t model = {.model = ASSENT_MODEL_V1,
                                    .size = sizeof model,
                                    .group = "jobs",
                                    .prepare = prepare_any,
                                    .confirm = apply,
                                    .query = answer,
                                    .snapshot_save = snapshot_save,
                                    .snapshot_load = snapshot_load};
    assent_handle_t handle;
    store = open(path, O_CREAT | O_WRONLY | O_TRUNC, 0600);
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, NULL) != CS_OK ||
        assent_application_attach(handle, 0, NULL) != CS_OK)
        return 1;
    while (poll_once(handle) == 0) sync_store(handle);
    return 1;
}

int main(int argc, char** argv) {
    const char* verb = argv[1];
    const int uses_store = !strcmp(verb, "color") || !strcmp(verb, "config");
    assent_model_v1_data_t model = {
        .model = ASSENT_MODEL_V1, .size = sizeof model, .group = uses_store ? "kv" : "jobs"};
    assent_handle_t handle;
    uint64_t watch;

    setlinebuf(stdout);
    if (!strcmp(verb, "serve")) return serve(argv[2]);
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, NULL) != CS_OK) return 1;
    if (!strcmp(verb, "add")) return add_job(handle, argv[2]) != 0;
    if (!strcmp(verb, "reload")) return reload_everywhere(handle) != 0;
    if (!strcmp(verb, "pay")) return pay(handle, "payment", "add bill", 8) != 0;
    if (!strcmp(verb, "list")) return list(handle) != 0;
    if (!strcmp(verb, "queue")) return print_queue(handle), 0;
    if (!strcmp(verb, "color")) return print_color(handle) != 0;
    if (!strcmp(verb, "config")) return follow_config(handle) != CS_OK;
    if (!strcmp(verb, "watch") && watch_all(handle, &watch) == 0)
        while (poll_once(handle) == 0) continue;
    return 1;
}
