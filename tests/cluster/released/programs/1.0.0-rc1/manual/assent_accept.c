#include <assent/assent.h>
#include <string.h>

static void prepare(assent_handle_t handle, const assent_entry_t *entry,
                    void *context)
{
    if (entry->length >= 4 && memcmp(entry->data, "add ", 4) == 0)
        assent_accept(handle, entry->prepare_token);
    else
        assent_reject(handle, entry->prepare_token, "expected 'add TEXT'");
}
