#include <assent/assent.h>
#include <stdio.h>

static void print_key(const assent_item_t *item, void *user)
{
    printf("%.*s %s\n", (int)item->key_length, (const char *)item->key,
           item->value ? "is set" : "is deleted");
}

// If the result is CS_ERR_NOT_EXIST, discard the keys and call this again.
cs_error_t follow_config(assent_handle_t handle)
{
    assent_range_t range = {
        .size = sizeof range, .prefix = "config/", .prefix_length = 7};
    assent_change_t change = {.size = sizeof change};
    char position[ASSENT_POSITION_SIZE];
    assent_reply_t *reply;
    uint64_t watch;
    cs_error_t error = assent_scan_wait(handle, &range, 0, &reply);

    if (error == CS_OK)
        error = assent_scan_each(reply, print_key, NULL, position);
    assent_reply_free(reply);
    if (error == CS_OK)
        error = assent_watch_keys(handle, "config/", 7, position, NULL, NULL,
                                  &watch);
    if (error != CS_OK)
        return error;
    do {
        error = assent_change_take(handle, watch, 60000, &change);
        if (error == CS_OK)
            print_key(&change.item, NULL);
    } while (error == CS_OK || error == CS_ERR_TRY_AGAIN);
    assent_unwatch(handle, watch);
    return error;
}
