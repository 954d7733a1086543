#include <assent/assent.h>
#include <stdio.h>

int list(assent_handle_t handle)
{
    assent_reply_t *reply;
    cs_error_t error =
        assent_read_wait(handle, ASSENT_READ_LINEARIZABLE, 0, "list", 4, 0, &reply);

    if (error == CS_OK && reply->length > 0)
        fwrite(reply->data, 1, reply->length, stdout);
    assent_reply_free(reply);
    return error == CS_OK ? 0 : -1;
}
