// An open database with an author's functions. Each batch is one transaction, and each write has a
// savepoint. The methods have the contracts of assent_storage_t, and throw Failure or Damage. Only
// sync() may run in another thread.
#pragma once

#include <atomic>
#include <optional>
#include <string>
#include <vector>

#include "client/sqlite/connection.h"
#include "client/sqlite/sql_rules.h"

namespace assent::sqlite {

class OpenDatabase {
  public:
    using Output = assent_storage_output;

    // `application` must outlive this object.
    OpenDatabase(const assent_sqlite_t& application, void* context, std::string path);

    const std::string& path() const { return path_; }
    std::string read_position() const;
    void savepoint();
    // Runs `function`, which is the application's apply or migrate.
    assent_storage_status_t change(assent_sqlite_fn_t function, const assent_entry_t& write,
                                   Output& output);
    void rollback();
    assent_storage_status_t query(const assent_entry_t& question, Output& output);
    void commit(const char* position, bool is_durable);
    void sync();

  private:
    // A successful change of the open transaction. The pointers in `write` are not valid.
    struct Change {
        assent_sqlite_fn_t function;
        assent_entry_t write;
        std::string data, principal;
    };

    Connection connect(const std::string& parameters) const;
    assent_storage_status_t call(assent_sqlite_fn_t function, sqlite3* db,
                                 const assent_entry_t& request, Output& output);
    assent_storage_status_t call_writer(assent_sqlite_fn_t function, const assent_entry_t& write,
                                        Output& output);
    bool is_in_transaction() const { return !sqlite3_get_autocommit(writer_.get()); }
    void repeat_changes();
    void sync_log() const;

    const assent_sqlite_t& application_;
    void* const context_;
    const std::string path_;
    SqlRules rules_;
    // The writer is closed last, because only it can delete the write-ahead log.
    Connection writer_, reader_, checkpointer_;
    Statement begin_, savepoint_, release_, rollback_, clear_changes_, store_position_, commit_;
    std::vector<Change> changes_;
    // The size of `changes_` at the savepoint, if the transaction has one.
    std::optional<size_t> savepoint_size_;
    // Set when a checkpoint in the background has left only the newest part of a large log.
    std::atomic<bool> should_finish_checkpoint_ = false;
};

}  // namespace assent::sqlite
