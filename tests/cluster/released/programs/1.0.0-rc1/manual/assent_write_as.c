#include <assent/assent.h>
#include <stdio.h>
#include <unistd.h>

// Makes a payment at most once, even if the program crashes in here. The
// file holds the ID of the current payment until its outcome is known. A
// real program would store the payment itself together with the ID.
int pay(assent_handle_t handle, const char *path, const void *payment,
        size_t length)
{
    assent_write_id_t id;
    assent_reply_t *reply = NULL;
    FILE *file = fopen(path, "r");
    // A partial or zero ID means that the write was never submitted.
    int known = file && fread(&id, sizeof id, 1, file) == 1 && id.sequence;
    if (file)
        fclose(file);
    if (!known) {
        if (assent_identity_wait(handle, 0, &reply) != CS_OK) {
            assent_reply_free(reply);
            return -1;
        }
        id = reply->id;
        assent_reply_free(reply);
        file = fopen(path, "w");
        if (!file || fwrite(&id, sizeof id, 1, file) != 1 || fflush(file) ||
            fsync(fileno(file)))
            return -1;
        fclose(file); // A real program must also sync the directory.
    }
    assent_write_as_wait(handle, &id, 0, payment, length, 0, &reply);
    int paid = reply && reply->outcome == ASSENT_CONFIRMED;
    if (reply && reply->outcome != ASSENT_UNKNOWN)
        remove(path);
    assent_reply_free(reply);
    return paid ? 0 : -1;
}
