/* The leader election and the watcher of doc/how-to/use-the-store.md in C.
 *
 * usage: service lead NAME
 *        service watch */
#include <assent/assent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static assent_handle_t handle;
static char leader[64], step[24];

static assent_op_t make_op(assent_op_kind_t kind, const char* key, const char* value,
                           uint64_t number) {
    return (assent_op_t){kind, key, strlen(key), value, strlen(value), number};
}

static int has_key(const assent_item_t* item, const char* key) {
    return item->key_length == strlen(key) && memcmp(item->key, key, item->key_length) == 0;
}

static void remember_item(const assent_item_t* item, void* user) {
    const char* value = item->value ? item->value : "";
    const int length = (int)item->value_length;

    (void)user;
    if (has_key(item, "service/leader")) snprintf(leader, sizeof leader, "%.*s", length, value);
    if (has_key(item, "service/step")) snprintf(step, sizeof step, "%.*s", length, value);
}

static cs_error_t perform(const assent_op_t* ops, size_t count) {
    assent_reply_t* reply;
    cs_error_t error = assent_txn_wait(handle, ops, count, 0, &reply);

    if (error == CS_OK) error = assent_txn_each(reply, remember_item, NULL);
    assent_reply_free(reply);
    return error;
}

static cs_error_t perform_step(uint64_t number) {
    const assent_op_t get = make_op(ASSENT_GET, "service/step", "", 0);
    const cs_error_t error = perform(&get, 1);
    char next[24];

    if (error != CS_OK) return error;
    snprintf(next, sizeof next, "%llu", strtoull(step, NULL, 10) + 1);
    return perform((assent_op_t[]){make_op(ASSENT_IF_HELD, "leader", "", number),
                                   make_op(ASSENT_PUT, "service/step", next, 0)},
                   2);
}

static cs_error_t lead(const char* name) {
    const assent_lock_options_t options = {.size = sizeof options,
                                           .name = "leader",
                                           .ttl_ms = 5000};
    assent_lock_state_t state = {.size = sizeof state};
    uint64_t lock, number;
    cs_error_t error = assent_lock_wait(handle, &options, &lock, &number);

    if (error != CS_OK) return error;
    error = perform((assent_op_t[]){make_op(ASSENT_PUT, "service/leader", name, lock)}, 1);
    if (error == CS_OK) printf("leading with number %llu\n", (unsigned long long)number);
    while (error == CS_OK) {
        error = assent_lock_check_wait(handle, lock, ASSENT_LOCK_HELD, 500, &state);
        if (error == CS_OK)
            error = state.stage == ASSENT_LOCK_HELD ? perform_step(number) : state.error;
    }
    printf("stepped down: %s\n", assent_error_detail());
    assent_unlock(handle, lock, 0, NULL, NULL);
    return error;
}

static void apply_settings(void) {
    printf("settings:%s%s%s%s\n", *leader ? " service/leader=" : "", leader,
           *step ? " service/step=" : "", step);
}

static cs_error_t follow(void) {
    const assent_range_t range = {.size = sizeof range, .prefix = "service/", .prefix_length = 8};
    assent_change_t change = {.size = sizeof change};
    char position[ASSENT_POSITION_SIZE];
    assent_reply_t* reply;
    uint64_t watch = 0;
    cs_error_t error = assent_scan_wait(handle, &range, 0, &reply);

    *leader = *step = '\0';
    if (error == CS_OK) error = assent_scan_each(reply, remember_item, NULL, position);
    assent_reply_free(reply);
    if (error == CS_OK)
        error = assent_watch_keys(handle, "service/", 8, position, NULL, NULL, &watch);
    while (error == CS_OK) {
        if (!change.has_more) apply_settings();
        do error = assent_change_take(handle, watch, 60000, &change);
        while (error == CS_ERR_TRY_AGAIN);
        if (error == CS_OK) remember_item(&change.item, NULL);
    }
    printf("scanning again: %s\n", assent_error_detail());
    assent_unwatch(handle, watch);
    return error;
}

int main(int argc, char** argv) {
    cs_error_t error;

    if (argc < 2 || strcmp(argv[1], argc > 2 ? "lead" : "watch") != 0) return 64;
    if (assent_initialize(&handle, NULL, NULL) != CS_OK) return 1;
    setvbuf(stdout, NULL, _IOLBF, 0);
    do error = argc > 2 ? lead(argv[2]) : follow();
    while (error != CS_ERR_INVALID_PARAM && error != CS_ERR_ACCESS && error != CS_ERR_LIBRARY);
    return 1;
}
