/*
 * sqlite GROUP DIRECTORY [SOCKET]: a SQLite database whose writes and queries are SQL statements.
 * The result has one line for each row, in which '|' separates the columns. A write's result ends
 * with its fencing number.
 */
#include <assent/sqlite.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static void append(assent_storage_output_t* output, const char* text) {
    assent_storage_output_append(output, text, strlen(text));
}

static int add_row(void* rows, int count, char** values, char** /*names*/) {
    for (int i = 0; i < count; ++i)
        sqlite3_str_appendf(rows, "%s%c", values[i], i + 1 < count ? '|' : '\n');
    return 0;
}

static int execute(void* /*context*/, sqlite3* db, const assent_entry_t* request,
                   assent_storage_output_t* output) {
    char* sql = sqlite3_mprintf("%.*s", (int)request->length, request->data);
    sqlite3_str* rows = sqlite3_str_new(db);
    int code = sql ? sqlite3_exec(db, sql, add_row, rows, NULL) : SQLITE_NOMEM;
    if (request->fencing_number)
        sqlite3_str_appendf(rows, "fencing number %" PRIu64 "\n", request->fencing_number);
    if (code == SQLITE_OK) code = sqlite3_str_errcode(rows);
    if (code == SQLITE_OK && sqlite3_str_length(rows) > 0) append(output, sqlite3_str_value(rows));
    sqlite3_free(sqlite3_str_finish(rows));
    sqlite3_free(sql);
    return code;
}

int main(int argc, char** argv) {
    if (argc < 3) {
        fputs("usage: sqlite GROUP DIRECTORY [SOCKET]\n", stderr);
        return 64;
    }
    const assent_sqlite_t application = {.size = sizeof application,
                                         .apply = execute,
                                         .query = execute};
    const assent_storage_options_t options = {.size = sizeof options,
                                              .group = argv[1],
                                              .directory = argv[2],
                                              .address = argv[3]};
    return assent_sqlite_run(&application, &options, NULL);
}
