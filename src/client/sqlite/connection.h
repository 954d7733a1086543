// Owns SQLite's objects, and turns its errors into Failure or Damage. An object may be used by one
// thread at a time.
#pragma once

#include <sqlite3.h>

#include <functional>
#include <memory>
#include <string>

#include "client/storage/output.h"

namespace assent::sqlite {

using Connection = std::unique_ptr<sqlite3, std::function<void(sqlite3*)>>;
struct StatementDeleter {
    void operator()(sqlite3_stmt* statement) const { sqlite3_finalize(statement); }
};
using Statement = std::unique_ptr<sqlite3_stmt, StatementDeleter>;

// The table in which the position is stored.
inline constexpr const char* kPositionTable = "assent_position";

// An error that follows from the SQL and the data, so that every node has it.
struct SqlError : Failure {
    using Failure::Failure;
};

// Returns whether a result code of `db` is a success, a refusal, a local failure or damage. `db`
// may be null.
assent_storage_status_t classify(sqlite3* db, int code);
// Throws with the connection's message unless `code` is a success.
void require_success(sqlite3* db, int code);
// Returns the URI of the file `path`, with the given parameters.
std::string make_uri(const std::string& path, const std::string& parameters);
Connection open_connection(const std::string& uri);
void execute(sqlite3* db, const char* sql);
Statement prepare(sqlite3* db, const std::string& sql);
// Returns true if the statement has a row. Otherwise, resets it.
bool step(const Statement& statement);
// Returns a column of the current row as text.
std::string read_text(const Statement& statement, int column = 0);
// Throws Damage if the structure of the database is inconsistent. It reads every page.
void check_integrity(sqlite3* db);

}  // namespace assent::sqlite
