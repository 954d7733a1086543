#include <assent/assent.h>
#include <stdio.h>
#include <string.h>

int add_job(assent_handle_t handle, const char *text)
{
    assent_reply_t *reply;
    cs_error_t error =
        assent_write_wait(handle, text, strlen(text), 3000, &reply);

    if (error == CS_OK)
        printf("job %.*s\n", (int)reply->length, (const char *)reply->data);
    else
        fprintf(stderr, "%s\n", reply ? reply->reason : assent_error_detail());
    // A write can be confirmed even though its result is not known.
    int added = reply && reply->outcome == ASSENT_CONFIRMED;
    assent_reply_free(reply);
    return added ? 0 : -1;
}
