/*
 * Replicates SQL statements to a SQLite database on each node, with the low-level callbacks. It is
 * the test application whose acceptance of a write depends on its state.
 *
 *   sqlite [-s SOCKET] [-g GROUP] serve FILE    run the application with the database FILE
 *   sqlite [-s SOCKET] [-g GROUP] write SQL     execute any statements except transaction control
 *   sqlite [-s SOCKET] [-g GROUP] read SQL      run one SELECT; '|' separates the columns
 *
 * With -r, a write may use the disk reserve, for example to delete rows on nearly full disks.
 *
 * A write is validated by executing it in an open transaction. If that fails, for example on a
 * constraint, every node rejects it, because all have the same data. This requires max_pending to
 * be 1, so that all earlier writes have been applied when a write is prepared.
 */
#include <assent/assent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static assent_handle_t handle;
static const char* path;
/* The connection for writes. Its open transaction contains the prepared write. */
static sqlite3* db;
static sqlite3* reader; /* sees only what is committed */
/* The index of the write in the open transaction, or 0 if there is none. */
static uint64_t open_index;
/* The number of rows that the write in the open transaction has changed. */
static int changed_rows;
/* True during this program's own statements, which may control transactions and change the table
 * "assent". Statements from clients may not. */
static int is_internal;
static volatile sig_atomic_t should_stop;

static void die(const char* what, const char* reason) {
    fprintf(stderr, "sqlite: %s: %s\n", what, reason);
    exit(1);
}

/* ---- Only deterministic statements are allowed ---- */

static void refuse_function(sqlite3_context* context, int count, sqlite3_value** values) {
    (void)count, (void)values;
    sqlite3_result_error(context,
                         "this function is not the same on every node: let the client compute it",
                         -1);
}

static int authorize(void* user, int action, const char* a, const char* b, const char* c,
                     const char* d) {
    (void)user, (void)c, (void)d;
    if (is_internal) return SQLITE_OK;
    if (action == SQLITE_TRANSACTION || action == SQLITE_SAVEPOINT || action == SQLITE_ATTACH ||
        action == SQLITE_DETACH || action == SQLITE_PRAGMA)
        return SQLITE_DENY;
    /* Temporary objects would disappear on a node that restarts, so the nodes would diverge. */
    if (action == SQLITE_CREATE_TEMP_TABLE || action == SQLITE_CREATE_TEMP_INDEX ||
        action == SQLITE_CREATE_TEMP_VIEW || action == SQLITE_CREATE_TEMP_TRIGGER)
        return SQLITE_DENY;
    if ((action == SQLITE_ALTER_TABLE || action == SQLITE_CREATE_TRIGGER) && b &&
        strcmp(b, "assent") == 0)
        return SQLITE_DENY;
    if (action != SQLITE_READ && action != SQLITE_SELECT && a && strcmp(a, "assent") == 0)
        return SQLITE_DENY;
    return SQLITE_OK;
}

/* ---- The database ---- */

static void exec_internal(const char* sql) {
    char* reason = NULL;
    is_internal = 1;
    if (sqlite3_exec(db, sql, NULL, NULL, &reason) != SQLITE_OK) die(sql, reason);
    is_internal = 0;
}

static uint64_t get_meta(const char* name) {
    sqlite3_stmt* s;
    uint64_t value = 0;
    if (sqlite3_prepare_v2(reader, "SELECT value FROM assent WHERE name = ?", -1, &s, NULL) !=
        SQLITE_OK)
        die(path, sqlite3_errmsg(reader));
    sqlite3_bind_text(s, 1, name, -1, SQLITE_STATIC);
    if (sqlite3_step(s) == SQLITE_ROW) value = (uint64_t)sqlite3_column_int64(s, 0);
    sqlite3_finalize(s);
    return value;
}

static void set_meta(const char* name, uint64_t value) {
    char sql[128];
    snprintf(sql, sizeof sql, "INSERT OR REPLACE INTO assent VALUES ('%s', %lld)", name,
             (long long)value);
    exec_internal(sql);
}

/* Syncs the directory, because syncing a file does not make its name durable. */
static void sync_directory(void) {
    char name[4096];
    int directory;
    snprintf(name, sizeof name, "%s", path);
    if ((directory = open(dirname(name), O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0 ||
        fsync(directory) != 0)
        die(path, "cannot sync the directory");
    close(directory);
}

/* Checks the database without changing it. open_database() handles errors other than damage. */
static int is_database_damaged(void) {
    sqlite3* checked = NULL;
    sqlite3_stmt* s = NULL;
    int code = sqlite3_open_v2(path, &checked, SQLITE_OPEN_READONLY, NULL);
    if (code == SQLITE_OK) code = sqlite3_prepare_v2(checked, "PRAGMA integrity_check", -1, &s, 0);
    if (code == SQLITE_OK) code = sqlite3_step(s);
    if (code == SQLITE_ROW && strcmp((const char*)sqlite3_column_text(s, 0), "ok") != 0)
        code = SQLITE_CORRUPT;
    sqlite3_finalize(s);
    sqlite3_close(checked);
    return code == SQLITE_CORRUPT || code == SQLITE_NOTADB;
}

/* Keeps a damaged database under another name, because it may be the only copy. Both files are
 * linked before either is removed, so that a crash cannot separate the database from its log. */
static void set_database_aside(void) {
    char kept[4096], log[4100], kept_log[4100];
    int number = 0;
    do {
        snprintf(kept, sizeof kept, "%s.damaged-%d", path, ++number);
    } while (access(kept, F_OK) == 0);
    snprintf(log, sizeof log, "%s-wal", path);
    snprintf(kept_log, sizeof kept_log, "%s-wal", kept);
    unlink(kept_log);
    if (link(path, kept) != 0 || (link(log, kept_log) != 0 && errno != ENOENT))
        die("cannot set the damaged database aside", strerror(errno));
    sync_directory();
    if (unlink(path) != 0 || (unlink(log) != 0 && errno != ENOENT))
        die("cannot set the damaged database aside", strerror(errno));
    fprintf(stderr,
            "sqlite: the database is damaged and was renamed to %s. The data will be restored from "
            "the ledger or from another node\n",
            kept);
}

static void open_database(void) {
    static const char* const nondeterministic[] = {"random",
                                                   "randomblob",
                                                   "date",
                                                   "time",
                                                   "datetime",
                                                   "julianday",
                                                   "strftime",
                                                   "unixepoch",
                                                   "timediff",
                                                   "current_date",
                                                   "current_time",
                                                   "current_timestamp",
                                                   "changes",
                                                   "total_changes",
                                                   "last_insert_rowid", /* of this connection */
                                                   "sqlite_version",
                                                   "sqlite_source_id",
                                                   "sqlite_compileoption_used",
                                                   "sqlite_compileoption_get"};
    size_t i;
    if (sqlite3_open(path, &db) != SQLITE_OK) die(path, sqlite3_errmsg(db));
    exec_internal(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON;"
        "CREATE TABLE IF NOT EXISTS assent (name TEXT PRIMARY KEY, value INTEGER)");
    sync_directory();
    for (i = 0; i < sizeof nondeterministic / sizeof nondeterministic[0]; ++i)
        sqlite3_create_function(db, nondeterministic[i], -1, SQLITE_UTF8, NULL, refuse_function,
                                NULL, NULL);
    sqlite3_set_authorizer(db, authorize, NULL);
    if (sqlite3_open_v2(path, &reader, SQLITE_OPEN_READONLY, NULL) != SQLITE_OK)
        die(path, sqlite3_errmsg(reader));
    sqlite3_busy_timeout(reader, 10000);
    open_index = 0;
}

static void roll_back(void) {
    if (!sqlite3_get_autocommit(db)) exec_internal("ROLLBACK");
    open_index = 0;
}

static void close_database(void) {
    roll_back();
    sqlite3_close(reader);
    sqlite3_close(db); /* checkpoints the write-ahead log */
}

/* Executes the write in a transaction that stays open. Returns NULL or an error message. */
static const char* try_write(const assent_entry_t* entry) {
    static char reason[256];
    char *sql, *error = NULL;
    int before, deferred = 0, high_water;
    roll_back();
    if (entry->length == 0 || memchr(entry->data, 0, entry->length)) return "no SQL";
    exec_internal("BEGIN");
    before = sqlite3_total_changes(db);
    sql = strndup(entry->data, entry->length);
    sqlite3_exec(db, sql, NULL, NULL, &error);
    free(sql);
    if (error) {
        snprintf(reason, sizeof reason, "%s", error);
        sqlite3_free(error);
        roll_back();
        return reason;
    }
    /* Reject deferred violations now, because the COMMIT would fail on every node and after every
     * restart. */
    sqlite3_db_status(db, SQLITE_DBSTATUS_DEFERRED_FKS, &deferred, &high_water, 0);
    if (deferred) {
        roll_back();
        return "FOREIGN KEY constraint failed";
    }
    changed_rows = sqlite3_total_changes(db) - before;
    open_index = entry->index;
    return NULL;
}

/* ---- Callbacks ---- */

static void on_prepare(assent_handle_t h, const assent_entry_t* entry, void* context) {
    const char* reason = try_write(entry);
    (void)context;
    if (reason)
        assent_reject(h, entry->prepare_token, reason);
    else
        assent_accept(h, entry->prepare_token);
}

static void on_confirm(assent_handle_t h, const assent_entry_t* entry, void* context) {
    const char* reason = open_index == entry->index ? NULL : try_write(entry);
    char result[64];
    (void)context;
    /* A majority executed this write on the same data, so this node's database must be damaged. */
    if (reason) die("cannot apply a confirmed write", reason);
    set_meta("applied", entry->index);
    exec_internal("COMMIT");
    open_index = 0;
    snprintf(result, sizeof result, "%d rows, fencing number %llu", changed_rows,
             (unsigned long long)entry->fencing_number);
    if (assent_applied(h, entry->index, entry->index, result, strlen(result)) != CS_OK)
        die("assent_applied", assent_error_detail());
}

static void on_cancel(assent_handle_t h, uint64_t index, const char* reason, void* context) {
    (void)h, (void)reason, (void)context;
    if (open_index == index) roll_back();
}

static void on_withdraw(assent_handle_t h, uint64_t from, void* context) {
    (void)h, (void)context;
    if (open_index >= from) roll_back();
}

static void on_query(assent_handle_t h, uint64_t query, const void* data, size_t length,
                     void* context) {
    static char rows[1 << 20];
    size_t used = 0;
    int code, i;
    sqlite3_stmt* s = NULL;
    (void)context;
    if (sqlite3_prepare_v2(reader, data, (int)length, &s, NULL) != SQLITE_OK || !s) {
        assent_answer(h, query, s ? "no SQL" : sqlite3_errmsg(reader), NULL, 0);
        return;
    }
    while ((code = sqlite3_step(s)) == SQLITE_ROW && used < sizeof rows) {
        for (i = 0; i < sqlite3_column_count(s) && used < sizeof rows; ++i) {
            const char* text = (const char*)sqlite3_column_text(s, i);
            used += (size_t)snprintf(rows + used, sizeof rows - used, "%s%s", i ? "|" : "",
                                     text ? text : "");
        }
        if (used < sizeof rows) used += (size_t)snprintf(rows + used, sizeof rows - used, "\n");
    }
    if (code != SQLITE_DONE)
        assent_answer(h, query,
                      code == SQLITE_ROW ? "more than 1 MiB of rows" : sqlite3_errmsg(reader), NULL,
                      0);
    else
        assent_answer(h, query, NULL, rows, used);
    sqlite3_finalize(s);
}

static void on_attached(assent_handle_t h, const assent_application_state_t* state, void* context) {
    (void)h, (void)context;
    fprintf(stderr, "sqlite: %s %s\n",
            state->state == ASSENT_ATTACHED  ? "attached"
            : state->state == ASSENT_REFUSED ? "refused:"
                                             : "detached:",
            state->reason);
    if (state->state == ASSENT_REFUSED) exit(1);
    if (state->state != ASSENT_ATTACHED) return;
    roll_back();
    if (get_meta("high") == state->cluster.high && get_meta("low") == state->cluster.low) return;
    exec_internal("BEGIN");
    set_meta("high", state->cluster.high);
    set_meta("low", state->cluster.low);
    exec_internal("COMMIT");
}

/* ---- Snapshots and digests ---- */

static int copy(int from, int to) {
    char block[65536];
    ssize_t n;
    while ((n = read(from, block, sizeof block)) > 0) {
        if (write(to, block, (size_t)n) != n) return 0;
    }
    return n == 0;
}

static void on_snapshot_save(assent_handle_t h, uint64_t snapshot, int fd, void* context) {
    char name[4096];
    sqlite3* to = NULL;
    sqlite3_backup* backup = NULL;
    int from = -1, ok;
    (void)context;
    snprintf(name, sizeof name, "%s.save", path);
    unlink(name);
    ok = sqlite3_open(name, &to) == SQLITE_OK &&
         (backup = sqlite3_backup_init(to, "main", reader, "main")) &&
         sqlite3_backup_step(backup, -1) == SQLITE_DONE;
    if (backup) ok = sqlite3_backup_finish(backup) == SQLITE_OK && ok;
    ok = sqlite3_close(to) == SQLITE_OK && ok && (from = open(name, O_RDONLY | O_CLOEXEC)) >= 0 &&
         copy(from, fd);
    if (from >= 0) close(from);
    unlink(name);
    assent_snapshot_saved(h, snapshot, get_meta("applied"),
                          ok ? NULL : "the database cannot be copied");
}

static void on_snapshot_load(assent_handle_t h, uint64_t snapshot, int fd, uint64_t length,
                             uint64_t index, const assent_cluster_id_t* cluster, void* context) {
    char name[4096];
    int to;
    (void)length, (void)context;
    snprintf(name, sizeof name, "%s.new", path);
    if ((to = open(name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644)) < 0 || !copy(fd, to) ||
        fsync(to) != 0)
        die(name, "cannot be written");
    close(to);
    close_database();
    if (rename(name, path) != 0) die(name, "cannot be renamed");
    open_database();
    exec_internal("BEGIN");
    set_meta("applied", index);
    set_meta("high", cluster->high);
    set_meta("low", cluster->low);
    exec_internal("COMMIT");
    assent_snapshot_loaded(h, snapshot, NULL);
}

/* Lets "assentctl restore" refuse a file that is not a database of this program. */
static void on_snapshot_test(assent_handle_t h, uint64_t snapshot, int fd, uint64_t length,
                             void* context) {
    char name[4096];
    sqlite3* test = NULL;
    int to, ok;
    (void)length, (void)context;
    snprintf(name, sizeof name, "%s.test", path);
    to = open(name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    ok = to >= 0 && copy(fd, to);
    if (to >= 0) close(to);
    ok = ok && sqlite3_open(name, &test) == SQLITE_OK &&
         sqlite3_exec(test, "SELECT * FROM assent", NULL, NULL, NULL) == SQLITE_OK;
    sqlite3_close(test);
    unlink(name);
    assent_snapshot_loaded(h, snapshot, ok ? NULL : "the copy cannot be opened as a database");
}

static uint64_t mix(uint64_t sum, const void* bytes, size_t length) {
    const unsigned char* at = bytes;
    for (; length > 0; --length) sum = (sum ^ *at++) * 0x100000001b3u;
    return sum;
}

/* Hashes the rows that a query returns. The file itself is not hashed, because its page layout can
 * differ between nodes. */
static uint64_t hash_rows(const char* sql, uint64_t sum) {
    sqlite3_stmt* s;
    int i;
    if (sqlite3_prepare_v2(reader, sql, -1, &s, NULL) != SQLITE_OK)
        die(sql, sqlite3_errmsg(reader));
    while (sqlite3_step(s) == SQLITE_ROW) {
        for (i = 0; i < sqlite3_column_count(s); ++i) {
            const int type = sqlite3_column_type(s, i);
            const void* value = sqlite3_column_blob(s, i);
            sum = mix(sum, &type, sizeof type);
            sum = mix(sum, value, value ? (size_t)sqlite3_column_bytes(s, i) : 0);
        }
    }
    if (sqlite3_finalize(s) != SQLITE_OK) die(sql, sqlite3_errmsg(reader));
    return sum;
}

static void on_digest(assent_handle_t h, uint64_t index, void* context) {
    sqlite3_stmt* s;
    uint64_t sum = hash_rows("SELECT sql FROM sqlite_master WHERE sql IS NOT NULL ORDER BY name",
                             0xcbf29ce484222325u);
    (void)context;
    sqlite3_prepare_v2(reader,
                       "SELECT 'SELECT * FROM \"' || replace(name, '\"', '\"\"') || '\" ORDER BY ' "
                       "|| (SELECT group_concat(cid + 1) "
                       "FROM pragma_table_info(m.name)) FROM sqlite_master m WHERE type = 'table' "
                       "AND name <> 'assent' "
                       "AND name NOT LIKE 'sqlite_%' ORDER BY name",
                       -1, &s, NULL);
    while (sqlite3_step(s) == SQLITE_ROW)
        sum = hash_rows((const char*)sqlite3_column_text(s, 0), sum);
    sqlite3_finalize(s);
    assent_digest(h, index, sum);
}

/* ---- Running ---- */

static void request_stop(int number) {
    (void)number;
    should_stop = 1;
}

static void serve(assent_model_v1_data_t* model) {
    struct pollfd p = {-1, POLLIN, 0};
    assent_cluster_id_t cluster;
    signal(SIGTERM, request_stop);
    if (is_database_damaged()) set_database_aside();
    open_database();
    cluster.high = get_meta("high");
    cluster.low = get_meta("low");
    model->max_pending = 1;
    model->prepare = on_prepare;
    model->confirm = on_confirm;
    model->cancel = on_cancel;
    model->withdraw = on_withdraw;
    model->query = on_query;
    model->attached = on_attached;
    model->snapshot_save = on_snapshot_save;
    model->snapshot_load = on_snapshot_load;
    model->snapshot_test = on_snapshot_test;
    model->digest = on_digest;
    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, model, NULL) != CS_OK ||
        assent_application_attach(handle, get_meta("applied"), &cluster) != CS_OK ||
        assent_fd_get(handle, &p.fd) != CS_OK)
        die("libassent", assent_error_detail());
    while (!should_stop) {
        poll(&p, 1, 1000);
        if (assent_dispatch(handle, CS_DISPATCH_ALL) != CS_OK)
            die("assent_dispatch", assent_error_detail());
    }
    assent_finalize(handle);
    close_database();
    exit(0);
}

static int run_client(const assent_model_v1_data_t* model, int writes, const char* sql) {
    assent_reply_t* reply = NULL;
    cs_error_t error = assent_model_initialize(&handle, ASSENT_MODEL_V1, model, NULL);
    if (error == CS_OK)
        error = writes ? assent_write_wait(handle, sql, strlen(sql), 0, &reply)
                       : assent_read_wait(handle, ASSENT_READ_LINEARIZABLE, 0, sql, strlen(sql), 0,
                                          &reply);
    if (error == CS_OK)
        printf("%.*s%s", (int)reply->length, reply->length ? (const char*)reply->data : "",
               writes ? "\n" : "");
    else
        fprintf(stderr, "sqlite: %s\n", reply ? reply->reason : assent_error_detail());
    return error == CS_OK ? 0 : reply ? reply->exit_code : 1;
}

int main(int argc, char** argv) {
    assent_model_v1_data_t model = {.model = ASSENT_MODEL_V1,
                                    .size = sizeof model,
                                    .group = "sql",
                                    .program = "sqlite"};
    int option;
    while ((option = getopt(argc, argv, "s:g:r")) != -1) {
        if (option == 's')
            model.address = optarg;
        else if (option == 'g')
            model.group = optarg;
        else if (option == 'r')
            model.flags |= ASSENT_USE_DISK_RESERVE;
        else
            return 64;
    }
    if (argc - optind == 2) {
        path = argv[optind + 1];
        if (strcmp(argv[optind], "serve") == 0) serve(&model);
        if (strcmp(argv[optind], "write") == 0) return run_client(&model, 1, path);
        if (strcmp(argv[optind], "read") == 0) return run_client(&model, 0, path);
    }
    fprintf(stderr,
            "usage: sqlite [-s SOCKET] [-g GROUP] serve FILE | [-r] write SQL | read SQL\n");
    return 64;
}
