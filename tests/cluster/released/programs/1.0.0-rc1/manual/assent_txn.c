#include <assent/assent.h>
#include <stdio.h>

static void print_item(const assent_item_t *item, void *user)
{
    if (item->value)
        printf("%.*s\n", (int)item->value_length, (const char *)item->value);
}

int print_color(assent_handle_t handle)
{
    assent_op_t get = {.kind = ASSENT_GET, .key = "color", .key_length = 5};
    assent_reply_t *reply;
    cs_error_t error = assent_txn_wait(handle, &get, 1, 0, &reply);

    if (error == CS_OK)
        error = assent_txn_each(reply, print_item, NULL);
    assent_reply_free(reply);
    return error == CS_OK ? 0 : -1;
}
