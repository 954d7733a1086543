#include <assent/assent.h>
#include <stdio.h>

int reload_everywhere(assent_handle_t handle)
{
    assent_acks_t acks = {.scope = ASSENT_ACKS_ALL};
    assent_reply_t *reply;
    cs_error_t error =
        assent_write_acked_wait(handle, "reload", 6, &acks, 3000, &reply);

    for (size_t i = 0; reply && i < reply->receipt_count; i++)
        if (!reply->receipts[i].has_acknowledged)
            printf("node %u is missing\n", reply->receipts[i].node);
    assent_reply_free(reply);
    return error == CS_OK ? 0 : -1;
}
