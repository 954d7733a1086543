/* notes FILE GROUP SOCKET: a replicated map with its own storage, on the low-level callbacks.
 * The input line KEY=VALUE stores a note, and the line KEY reads one. */
#include <assent/assent.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const char* path;
static struct {
    assent_cluster_id_t cluster;
    uint64_t applied;    /* the index of the last applied write */
    char notes[256][64]; /* strings of the form KEY=VALUE, followed by empty strings */
} store;

static void save_store(void) {
    char name[4096];
    snprintf(name, sizeof name, "%s.new", path);
    int fd = open(name, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    if (fd < 0 || write(fd, &store, sizeof store) != sizeof store || fsync(fd) || close(fd) ||
        rename(name, path) || (fd = open(dirname(name), O_RDONLY)) < 0 || fsync(fd) || close(fd))
        err(1, "cannot save %s", path);
}

static void load_store(void) {
    int fd = open(path, O_RDONLY);
    if (fd < 0 && errno != ENOENT) err(1, "cannot open %s", path);
    if (fd >= 0 && (read(fd, &store, sizeof store) != sizeof store || close(fd)))
        errx(1, "%s is damaged. Move it away, so that assentd provides the data again.", path);
    save_store(); /* The previous process may have exited before it synced the directory. */
}

/* Returns the note with this key, or otherwise an unused note, or NULL if the store is full. */
static char* find_note(const char* key, size_t length) {
    for (size_t i = 0; i < sizeof store.notes / sizeof store.notes[0]; i++) {
        char* note = store.notes[i];
        if (!*note || (strcspn(note, "=") == length && !strncmp(note, key, length))) return note;
    }
    return NULL;
}

static void on_prepare(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    if (entry->length > 0 && entry->length < sizeof store.notes[0] &&
        memchr(entry->data, '=', entry->length) && !memchr(entry->data, '\0', entry->length))
        assent_accept(handle, entry->prepare_token);
    else
        assent_reject(handle, entry->prepare_token, "expected KEY=VALUE in at most 63 bytes");
}

static void on_confirm(assent_handle_t handle, const assent_entry_t* entry, void* context) {
    const char *text = entry->data, *separator = memchr(text, '=', entry->length);
    char* note = find_note(text, separator - text);
    if (note) snprintf(note, sizeof store.notes[0], "%.*s", (int)entry->length, text);
    store.applied = entry->index;
    save_store();
    const char* result = note ? "stored" : "full";
    if (assent_applied(handle, store.applied, store.applied, result, strlen(result)) != CS_OK)
        errx(1, "cannot acknowledge a write: %s", assent_error_detail());
}

static void on_query(assent_handle_t handle, uint64_t token, const void* key, size_t length,
                     void* context) {
    const char* note = length > 0 ? find_note(key, length) : NULL;
    assent_answer(handle, token, NULL, note, note ? strlen(note) : 0);
}

static void on_attached(assent_handle_t handle, const assent_application_state_t* state,
                        void* context) {
    if (state->state == ASSENT_REFUSED) errx(1, "cannot attach: %s", state->reason);
    if (state->state == ASSENT_ATTACHED) store.cluster = state->cluster;
}

static void on_snapshot_save(assent_handle_t handle, uint64_t token, int fd, void* context) {
    int is_saved = write(fd, store.notes, sizeof store.notes) == sizeof store.notes;
    assent_snapshot_saved(handle, token, store.applied, is_saved ? NULL : "cannot write the notes");
}

static void on_snapshot_load(assent_handle_t handle, uint64_t token, int fd, uint64_t length,
                             uint64_t index, const assent_cluster_id_t* cluster, void* context) {
    if (length != sizeof store.notes) {
        assent_snapshot_loaded(handle, token, "the snapshot belongs to another program");
        return;
    }
    if (pread(fd, store.notes, length, 0) != (ssize_t)length) err(1, "cannot read the snapshot");
    store.cluster = *cluster;
    store.applied = index;
    save_store();
    assent_snapshot_loaded(handle, token, NULL);
}

static void print_reply(assent_handle_t handle, const assent_reply_t* reply, void* user) {
    const char* outcomes[] = {"answered", "confirmed", "cancelled", "unknown", "not done"};
    if (reply->error == CS_OK)
        printf("ok: %.*s\n", (int)reply->length, reply->data ? (const char*)reply->data : "");
    else
        printf("%s: %s\n", outcomes[reply->outcome], reply->reason);
}

static void submit(assent_handle_t handle, const char* line, size_t length) {
    cs_error_t error =
        memchr(line, '=', length)
            ? assent_write(handle, line, length, 0, print_reply, NULL)
            : assent_read(handle, ASSENT_READ_LINEARIZABLE, 0, line, length, 0, print_reply, NULL);
    if (error != CS_OK) printf("not done: %s\n", assent_error_detail());
}

int main(int argc, char** argv) {
    if (argc != 4) errx(64, "usage: notes FILE GROUP SOCKET");
    assent_model_v1_data_t model = {.model = ASSENT_MODEL_V1,
                                    .size = sizeof model,
                                    .group = argv[2],
                                    .address = argv[3],
                                    .prepare = on_prepare,
                                    .confirm = on_confirm,
                                    .query = on_query,
                                    .attached = on_attached,
                                    .snapshot_save = on_snapshot_save,
                                    .snapshot_load = on_snapshot_load};
    struct pollfd fds[2] = {{.events = POLLIN}, {.fd = STDIN_FILENO, .events = POLLIN}};
    assent_handle_t handle;
    char* line = NULL;
    size_t capacity = 0;
    setbuf(stdin, NULL); /* A buffer would hide lines from poll(). */
    setlinebuf(stdout);
    path = argv[1];
    load_store();
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, NULL) != CS_OK ||
        assent_application_attach(handle, store.applied, &store.cluster) != CS_OK ||
        assent_fd_get(handle, &fds[0].fd) != CS_OK)
        errx(1, "cannot attach: %s", assent_error_detail());
    while (assent_dispatch(handle, CS_DISPATCH_ALL) == CS_OK) {
        if (poll(fds, 2, -1) < 0 || !fds[1].revents) continue;
        if (getline(&line, &capacity, stdin) < 0)
            fds[1].fd = -1;
        else
            submit(handle, line, strcspn(line, "\n"));
    }
    errx(1, "cannot dispatch: %s", assent_error_detail());
}
