/* sqlite-rows-c GROUP DIRECTORY ROWS: the C application of bench/storage. */
#include <assent/sqlite.h>
#include <stdlib.h>

static long long row_count;
static sqlite3_stmt* replace;

static int migrate(void* /*context*/, sqlite3* db, const assent_entry_t* /*write*/,
                   assent_storage_output_t* /*output*/) {
    char* sql = sqlite3_mprintf(
        "CREATE TABLE t (k INTEGER PRIMARY KEY, v);"
        "WITH n (k) AS (SELECT 0 UNION ALL SELECT k + 1 FROM n LIMIT %lld) "
        "INSERT INTO t SELECT k, randomblob(256) FROM n",
        row_count);
    const int code = sql ? sqlite3_exec(db, sql, NULL, NULL, NULL) : SQLITE_NOMEM;
    sqlite3_free(sql);
    return code;
}

static int apply(void* /*context*/, sqlite3* db, const assent_entry_t* write,
                 assent_storage_output_t* /*output*/) {
    const size_t size = write->length < 256 ? write->length : 256;
    if (!replace && sqlite3_prepare_v2(db, "REPLACE INTO t VALUES (?, ?)", -1, &replace, NULL))
        return sqlite3_errcode(db);
    sqlite3_bind_int64(replace, 1, (long long)(write->seed % (uint64_t)row_count));
    sqlite3_bind_blob64(replace, 2, (const char*)write->data + write->length - size, size, NULL);
    sqlite3_step(replace);
    return sqlite3_reset(replace);
}

static int query(void* /*context*/, sqlite3* /*db*/, const assent_entry_t* /*question*/,
                 assent_storage_output_t* /*output*/) {
    return SQLITE_OK;
}

static void disconnect(void* /*context*/, sqlite3* db) {
    sqlite3_finalize(replace);
    replace = NULL;
    sqlite3_close(db);
}

int main(int argc, char** argv) {
    if (argc != 4) return 64;
    row_count = strtoll(argv[3], NULL, 10);
    const assent_sqlite_t application = {.size = sizeof application,
                                         .migrate = migrate,
                                         .apply = apply,
                                         .query = query,
                                         .disconnect = disconnect};
    const assent_storage_options_t options = {.size = sizeof options,
                                              .group = argv[1],
                                              .directory = argv[2]};
    return assent_sqlite_run(&application, &options, NULL);
}
