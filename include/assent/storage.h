/**
 * @file
 * @brief Replicates an application that keeps its data in its own files or database.
 *
 * The author supplies the functions of a storage, and assent_storage_run() does the rest. The
 * conventions are those of <assent/assent.h>. <assent/sqlite.h> has a storage for SQLite.
 */
#ifndef ASSENT_STORAGE_H
#define ASSENT_STORAGE_H

#include <assent/assent.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

/* NOLINTBEGIN(modernize-use-using, performance-enum-size): this header is also C. */

/** The outcome of a storage's function. With any but the first, the output is the reason. */
typedef enum {
    ASSENT_STORAGE_OK = 0,
    /** The request is invalid, or does not fit the state. Every node decides the same. */
    ASSENT_STORAGE_REFUSED = 1,
    /** A local failure, such as a full disk, which stops this replica. */
    ASSENT_STORAGE_FAILED = 2,
    /** The store is damaged. The library sets it aside, and rebuilds it from another node. */
    ASSENT_STORAGE_DAMAGED = 3
} assent_storage_status_t;

/** Receives the result of a function, or the reason for its failure. It is empty at first. */
typedef struct assent_storage_output assent_storage_output_t;

/**
 * The functions of a storage. They run one at a time in the thread of assent_storage_run(), except
 * for those that say otherwise. Their arguments are valid until they return. Only the optional
 * functions may be NULL.
 */
typedef struct {
    /** Must be sizeof(assent_storage_t). */
    uint32_t size;
    /**
     * Opens the store in 'directory', or creates one if the directory has none. The output is the
     * position that the last surviving commit has stored, or empty if there is none.
     */
    assent_storage_status_t (*open)(void* context, const char* directory,
                                    assent_storage_output_t* output);
    /** Optional. Closes the store, and discards the changes since the last commit. */
    void (*close)(void* context);
    /** Optional. Rejects a malformed write before it is confirmed. It must not read the state. */
    assent_storage_status_t (*check)(void* context, const assent_entry_t* write,
                                     assent_storage_output_t* output);
    /** Marks the current state, in place of the previous mark. */
    assent_storage_status_t (*savepoint)(void* context, assent_storage_output_t* output);
    /**
     * Applies a write. The output is the client's result, of at most 1 MiB. The effect and the
     * result must depend only on the state and the write, whose 'time_us' and 'seed' replace the
     * clock and random numbers. Its 'version' is that of the store. A refused write is rolled back.
     */
    assent_storage_status_t (*apply)(void* context, const assent_entry_t* write,
                                     assent_storage_output_t* output);
    /** Returns to the last savepoint. */
    assent_storage_status_t (*rollback)(void* context, assent_storage_output_t* output);
    /**
     * Optional. Converts the state to 'write->version', under the rules of apply. Version 1
     * initializes a new store. Each later one precedes the first write after all nodes run it.
     */
    assent_storage_status_t (*migrate)(void* context, const assent_entry_t* write,
                                       assent_storage_output_t* output);
    /** Answers a query. Only 'data', 'length' and 'version' are set in 'question'. */
    assent_storage_status_t (*query)(void* context, const assent_entry_t* question,
                                     assent_storage_output_t* output);
    /**
     * Stores the changes since the last commit together with 'position', which is opaque ASCII text
     * of at most 127 bytes. After any crash, open must find the state and the position of one and
     * the same commit. That may be an earlier commit, but none before the last one with 'sync'.
     */
    assent_storage_status_t (*commit)(void* context, const char* position, int sync,
                                      assent_storage_output_t* output);
    /**
     * Optional. Makes all earlier commits durable, in another thread while writes continue. If it
     * is NULL or returns ASSENT_STORAGE_REFUSED, the library calls commit with 'sync' instead.
     */
    assent_storage_status_t (*sync)(void* context, assent_storage_output_t* output);
    /**
     * Quickly sets '*view' to a view of the committed state, which later writes do not change. The
     * next three functions receive it in another thread. Two views can exist at a time.
     */
    assent_storage_status_t (*freeze)(void* context, void** view, assent_storage_output_t* output);
    /** Writes the view to 'fd' without seeking, and leaves the descriptor open. */
    assent_storage_status_t (*save)(void* context, void* view, int fd,
                                    assent_storage_output_t* output);
    /**
     * Optional. Computes a checksum of the view's content, without its position. If it is NULL or
     * returns ASSENT_STORAGE_REFUSED, the library hashes the output of save, which must then be
     * equal for equal states.
     */
    assent_storage_status_t (*checksum)(void* context, void* view, uint64_t* value,
                                        assent_storage_output_t* output);
    /** Optional. Frees the view. */
    void (*release)(void* context, void* view);
    /**
     * Builds a store from the saved view in the file 'fd', in the empty 'directory'. It runs in
     * another thread, and must not touch the open store. It need not sync or store a position. The
     * library then closes the open store, moves the directory into its place, and opens that.
     */
    assent_storage_status_t (*load)(void* context, int fd, const char* directory,
                                    assent_storage_output_t* output);
} assent_storage_t;

/** The options of assent_storage_run(). */
typedef struct {
    /** Must be sizeof(assent_storage_options_t). */
    uint32_t size;
    /** A group with the setting 'application: attached'. */
    const char* group;
    /** The directory of this replica. It is created if necessary. */
    const char* directory;
    /** The socket of the local daemon, or NULL for /run/assent/assentd.sock. */
    const char* address;
    /** The version of this release of the application, from 1 to 1000. The value 0 means 1. */
    uint32_t version;
    /** If positive, the replica stops once this descriptor is readable, and handles no signals. */
    int stop_fd;
} assent_storage_options_t;

/* NOLINTEND(modernize-use-using, performance-enum-size) */

/**
 * @brief Run a storage as the group's application on this node.
 *
 * Runs the replica until the process receives SIGTERM or SIGINT, or until it fails. Each function
 * of `storage` receives `context`. The library copies both structures. It writes its messages to
 * standard error, and notifies systemd once the store is open.
 *
 * The library commits once for each batch of writes, and syncs every few seconds, because the
 * ledger has the later writes. It compares the store with those of the other nodes, rebuilds it,
 * and includes it in backups, all while writes continue.
 *
 * @par Results
 * If `apply` refuses a write, the library rolls that write back. The client receives the outcome
 * `ASSENT_CONFIRMED`, the error `CS_ERR_FAILED_OPERATION`, the code 108 and the reason. If `check`
 * refuses it, the write is cancelled with the code 109.
 *
 * @par The directory
 * One process at a time can use `options->directory`. It contains the following:
 *
 * - `store` is the directory that `open` receives. A rebuild replaces it. If it has files but no
 *   position, it counts as existing data of version 1, which waits for `assentctl group import`.
 * - `damaged-TIME` is a store that was set aside. Delete it when you no longer need it.
 * - `tmp` has temporary files, and needs room for two copies of the store.
 *
 * @par Versions
 * Raise `options->version` in each release that changes the effect or the result of a write. Such a
 * release must behave like the previous one while `write->version` is still the previous version.
 * Once all nodes run it, the next write calls `migrate`, and the group then refuses older releases.
 * If `migrate` refuses, the store keeps its version until a later release, and `assentctl check`
 * reports the reason.
 *
 * @return The exit code for the program. It is 0 after a request to stop, 64 if an argument is
 *   invalid, 78 if the program or its store does not fit the group, and another code of
 *   assentctl(8) for any other failure.
 */
int assent_storage_run(const assent_storage_t* storage, const assent_storage_options_t* options,
                       void* context);

/**
 * @brief Add bytes to the output of a storage's function.
 *
 * Appends a copy of `length` bytes to `output`. Only the function that has received `output` may
 * call this. If memory runs out, that function counts as failed.
 */
void assent_storage_output_append(assent_storage_output_t* output, const void* data, size_t length);

/**
 * @brief Choose the status for a failed system call.
 *
 * Classifies a value of errno. The function is thread-safe.
 *
 * @return `ASSENT_STORAGE_REFUSED` for an error that follows from a file's name, such as ENOENT or
 *   ENAMETOOLONG, because every node has the same files. `ASSENT_STORAGE_FAILED` for any other.
 */
assent_storage_status_t assent_storage_errno_classify(int error);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif

#ifdef __cplusplus
}
#endif

#endif
