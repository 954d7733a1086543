/*
 * after: the program in before.c, ported to libassent. assent_porting(7) explains the differences.
 *
 *   after [-s SOCKET] [-g GROUP] FILE    append each input line "NAME AMOUNT" to FILE on every node
 *
 * Even if you stop or kill the program, assentd or the host, all copies of FILE end up with the
 * same lines, including every line that was reported as "added". If FILE was written by before.c,
 * run `assentctl group import GROUP` on the node whose lines all nodes should have.
 */
#include <assent/assent.h>
#include <err.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char *path;
static FILE *store;
static assent_cluster_id_t cluster;
static uint64_t applied;
static uint64_t checksum; /* covers the lines "NAME AMOUNT", but not their indexes */
static long line_count;

static void die(const char *what) {
    fprintf(stderr, "after: %s: %s\n", what, assent_error_detail());
    exit(1);
}

/* Returns the part "NAME AMOUNT" of a line of the store, or NULL for a position. The store has
 * the lines "INDEX NAME AMOUNT", "cluster HIGH LOW INDEX", and "NAME AMOUNT" from an import. */
static const char *parse_line(const char *line) {
    unsigned long long high, low, index;
    int start = 0, amount;
    if (sscanf(line, "cluster %llx %llx %llu", &high, &low, &index) == 3) {
        cluster = (assent_cluster_id_t){high, low};
        applied = index;
        return NULL;
    }
    if (sscanf(line, "%llu%*1[ ]%n%*s %d", &index, &start, &amount) != 2) return line;
    applied = index;
    return line + start;
}

static void count_line(const char *text) {
    for (; text && *text; text++) {
        checksum = (checksum ^ (unsigned char)*text) * 0x100000001b3; /* FNV-1a */
        line_count += *text == '\n';
    }
}

/* Opens the store and truncates an incomplete last line. */
static void load(void) {
    char line[512], name[4096];
    long valid_length = 0;
    int directory;
    if (!(store = fopen(path, "a+"))) exit(64);
    rewind(store);
    for (checksum = 0, line_count = 0; fgets(line, sizeof line, store) && strchr(line, '\n'); valid_length = ftell(store))
        count_line(parse_line(line));
    if (ftruncate(fileno(store), valid_length) != 0 || fsync(fileno(store)) != 0) die(path);
    snprintf(name, sizeof name, "%s", path);
    if ((directory = open(dirname(name), O_RDONLY)) < 0 || fsync(directory) != 0) die(path); /* makes the file's name durable */
    close(directory);
}

static int save_position(FILE *file, const assent_cluster_id_t *id, uint64_t index) {
    fprintf(file, "cluster %llx %llx %llu\n", (unsigned long long)id->high, (unsigned long long)id->low,
            (unsigned long long)index);
    return fflush(file) == 0 && !ferror(file) && fsync(fileno(file)) == 0;
}

/* Validates a write. CPG has no equivalent of this callback. */
static void prepare(assent_handle_t handle, const assent_entry_t *entry, void *context) {
    char text[256];
    int amount, used = 0;
    (void)context;
    snprintf(text, sizeof text, "%.*s", (int)entry->length, (const char *)entry->data);
    if (entry->length < sizeof text && !strchr(text, '\n') && sscanf(text, "%*s %d%n", &amount, &used) == 1 &&
        !text[used])
        assent_accept(handle, entry->prepare_token);
    else
        assent_reject(handle, entry->prepare_token, "not NAME AMOUNT");
}

/* Applies a confirmed write. This replaces the deliver callback of CPG. */
static void confirm(assent_handle_t handle, const assent_entry_t *entry, void *context) {
    char line[512];
    (void)context;
    snprintf(line, sizeof line, "%llu %.*s\n", (unsigned long long)entry->index, (int)entry->length,
             (const char *)entry->data);
    count_line(parse_line(line));
    fputs(line, store);
    if (fflush(store) != 0 || fsync(fileno(store)) != 0) err(1, "%s", path); /* redelivered after a restart */
    if (assent_applied(handle, entry->index, entry->index, NULL, 0) != CS_OK) die("assent_applied");
}

static void query(assent_handle_t handle, uint64_t query, const void *data, size_t length, void *context) {
    (void)data, (void)length, (void)context;
    assent_answer(handle, query, "read FILE", NULL, 0);
}

/* Lets assentd notice if the copies of the store differ. */
static void digest(assent_handle_t handle, uint64_t index, void *context) {
    (void)context;
    assent_digest(handle, index, checksum);
}

/* Copies the store for an import, a backup or a node that has lost its disk. */
static void snapshot_save(assent_handle_t handle, uint64_t snapshot, int fd, void *context) {
    char line[512];
    int is_saved = 1;
    (void)context;
    for (rewind(store); fgets(line, sizeof line, store);) {
        const char *text = parse_line(line);
        if (text && dprintf(fd, "%s", text) < 0) is_saved = 0;
    }
    assent_snapshot_saved(handle, snapshot, applied, is_saved && !ferror(store) ? NULL : "cannot copy the store");
}

static void snapshot_load(assent_handle_t handle, uint64_t snapshot, int fd, uint64_t length, uint64_t index,
                          const assent_cluster_id_t *id, void *context) {
    char name[4096], bytes[4096];
    uint64_t copied = 0;
    ssize_t count;
    FILE *file;
    (void)context;
    snprintf(name, sizeof name, "%s.new", path);
    if (!(file = fopen(name, "w"))) die(name);
    while ((count = pread(fd, bytes, sizeof bytes, (off_t)copied)) > 0 && fwrite(bytes, (size_t)count, 1, file))
        copied += (uint64_t)count;
    if (copied != length || !save_position(file, id, index) || fclose(file) != 0 || rename(name, path) != 0) die(name);
    fclose(store);
    load();
    assent_snapshot_loaded(handle, snapshot, NULL);
}

/* Any list of lines is a valid snapshot. */
static void snapshot_test(assent_handle_t handle, uint64_t snapshot, int fd, uint64_t length, void *context) {
    (void)fd, (void)length, (void)context;
    assent_snapshot_loaded(handle, snapshot, NULL);
}

/* Saves the cluster ID. No state transfer is needed, because assentd delivers missed writes. */
static void state(assent_handle_t handle, const assent_application_state_t *s, void *context) {
    (void)handle, (void)context;
    if (s->state == ASSENT_REFUSED) {
        fprintf(stderr, "after: %s\n", s->reason);
        exit(1);
    }
    if (s->state != ASSENT_ATTACHED || cluster.high == s->cluster.high || (!s->cluster.high && !s->cluster.low)) return;
    cluster = s->cluster;
    if (!save_position(store, &cluster, applied)) err(1, "%s", path);
}

static void done(assent_handle_t handle, const assent_reply_t *reply, void *user) {
    (void)handle, (void)user;
    printf("%s %s\n", reply->outcome == ASSENT_CONFIRMED ? "added" : reply->outcome == ASSENT_UNKNOWN ? "unknown" : "refused",
           reply->reason);
    fflush(stdout);
}

int main(int argc, char **argv) {
    assent_model_v1_data_t model = {.model = ASSENT_MODEL_V1, .size = sizeof model, .group = "counters", .program = "after"};
    struct pollfd p[2] = {{-1, POLLIN, 0}, {0, POLLIN, 0}};
    assent_handle_t handle;
    cs_error_t error;
    char line[256];
    int option;
    while ((option = getopt(argc, argv, "s:g:")) != -1) {
        if (option == 's')
            model.address = optarg;
        else if (option == 'g')
            model.group = optarg;
    }
    if (argc - optind != 1) return 64;
    path = argv[optind];
    load();
    if (line_count && !applied) model.flags = ASSENT_EXISTING_DATA;
    setvbuf(stdin, NULL, _IONBF, 0); /* buffering would hide lines from poll() */
    model.prepare = prepare;
    model.confirm = confirm;
    model.query = query;
    model.attached = state;
    model.digest = digest;
    model.snapshot_save = snapshot_save;
    model.snapshot_load = snapshot_load;
    model.snapshot_test = snapshot_test;
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, NULL) != CS_OK ||
        assent_application_attach(handle, NULL, applied, &cluster) != CS_OK || assent_fd_get(handle, &p[0].fd) != CS_OK)
        die("libassent");
    while (poll(p, 2, -1) > 0) {
        if (assent_dispatch(handle, CS_DISPATCH_ALL) != CS_OK) die("assent_dispatch");
        if (p[1].revents && fgets(line, sizeof line, stdin)) {
            /* If the queue is full, dispatch until there is room. */
            while ((error = assent_write(handle, line, strcspn(line, "\n"), 0, done, NULL)) == CS_ERR_TRY_AGAIN)
                assent_dispatch(handle, CS_DISPATCH_ONE);
            if (error != CS_OK) die("assent_write");
        } else if (p[1].revents) {
            p[1].fd = -1;
        }
    }
    return 0;
}
