/**
 * @file
 * @brief Replicates an application that keeps its data in SQLite.
 *
 * This is a storage for <assent/storage.h>, which describes the options, results and versions. Link
 * with -lassent-sqlite -lassent -lsqlite3. doc/reference/storage.md lists the rules for SQL.
 */
#ifndef ASSENT_SQLITE_H
#define ASSENT_SQLITE_H

#include <assent/storage.h>
#include <sqlite3.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

/* NOLINTBEGIN(modernize-use-using): this header is also C. */

/**
 * Handles a request with the connection `db`, and returns one of SQLite's result codes.
 * SQLITE_OK, SQLITE_ROW and SQLITE_DONE mean success. SQLITE_CORRUPT and SQLITE_NOTADB rebuild the
 * database. A local failure such as SQLITE_FULL, SQLITE_IOERR or SQLITE_NOMEM stops the replica.
 * Any other code refuses the request. The reason is the output, or else SQLite's message.
 */
typedef int (*assent_sqlite_fn_t)(void* context, sqlite3* db, const assent_entry_t* request,
                                  assent_storage_output_t* output);

/** The functions of an application. They run one at a time, in the thread that runs the replica. */
typedef struct {
    /** Must be sizeof(assent_sqlite_t). */
    uint32_t size;
    /** Optional. Creates the schema for version 1, or converts it to 'request->version'. */
    assent_sqlite_fn_t migrate;
    /** Optional. Rejects a malformed write before it is confirmed. 'db' is NULL. */
    assent_sqlite_fn_t check;
    /** Applies a write inside a savepoint. It may be repeated, so it must change only 'db'. */
    assent_sqlite_fn_t apply;
    /** Answers a query. 'db' is a second connection, which is read-only. */
    assent_sqlite_fn_t query;
    /**
     * Optional. Opens each of the two connections with SQLITE_OPEN_URI in the library's place, for
     * example to add SQL functions. Returns a result code. After a failure, nothing may be open.
     */
    int (*connect)(void* context, const char* uri, sqlite3** db, assent_storage_output_t* output);
    /** Optional. Closes a connection in the library's place. Finalize your statements here. */
    void (*disconnect)(void* context, sqlite3* db);
} assent_sqlite_t;

/* NOLINTEND(modernize-use-using) */

/**
 * Works like assent_storage_run(), and returns the same exit codes. The database is the file
 * store/data.db in `options->directory`.
 */
int assent_sqlite_run(const assent_sqlite_t* application, const assent_storage_options_t* options,
                      void* context);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif

#ifdef __cplusplus
}
#endif

#endif
