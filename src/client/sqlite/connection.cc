#include "client/sqlite/connection.h"

#include <fmt/format.h>

namespace assent::sqlite {

assent_storage_status_t classify(sqlite3* db, int code) {
    // Ordinary SQL can make a virtual table inconsistent, such as an index of deleted text.
    const int extended = code == SQLITE_CORRUPT && db ? sqlite3_extended_errcode(db) : code;
    if (extended == SQLITE_CORRUPT_VTAB) return ASSENT_STORAGE_REFUSED;
    switch (code & 0xff) {
        case SQLITE_OK:
        case SQLITE_ROW:
        case SQLITE_DONE: return ASSENT_STORAGE_OK;
        case SQLITE_CORRUPT:
        case SQLITE_NOTADB: return ASSENT_STORAGE_DAMAGED;
        case SQLITE_INTERNAL:
        case SQLITE_PERM:
        case SQLITE_BUSY:
        case SQLITE_NOMEM:
        case SQLITE_READONLY:
        case SQLITE_INTERRUPT:
        case SQLITE_IOERR:
        case SQLITE_FULL:
        case SQLITE_CANTOPEN:
        case SQLITE_PROTOCOL: return ASSENT_STORAGE_FAILED;
        default: return ASSENT_STORAGE_REFUSED;
    }
}

void require_success(sqlite3* db, int code) {
    const assent_storage_status_t status = classify(db, code);
    if (status == ASSENT_STORAGE_DAMAGED) throw storage::Damage(sqlite3_errmsg(db));
    if (status == ASSENT_STORAGE_REFUSED) throw SqlError(sqlite3_errmsg(db));
    if (status != ASSENT_STORAGE_OK) throw Failure(sqlite3_errmsg(db));
}

std::string make_uri(const std::string& path, const std::string& parameters) {
    std::string uri = "file://";
    for (const char c : path)
        uri +=
            std::string_view("%?#").contains(c) ? fmt::format("%{:x}", int(c)) : std::string(1, c);
    return uri + "?" + parameters;
}

Connection open_connection(const std::string& uri) {
    constexpr int kFlags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI;
    sqlite3* db = nullptr;
    const int code = sqlite3_open_v2(uri.c_str(), &db, kFlags, nullptr);
    Connection connection(db, sqlite3_close_v2);
    require_success(db, code);
    return connection;
}

void execute(sqlite3* db, const char* sql) {
    require_success(db, sqlite3_exec(db, sql, nullptr, nullptr, nullptr));
}

Statement prepare(sqlite3* db, const std::string& sql) {
    sqlite3_stmt* statement = nullptr;
    require_success(db, sqlite3_prepare_v2(db, sql.c_str(), -1, &statement, nullptr));
    return Statement(statement);
}

bool step(const Statement& statement) {
    if (sqlite3_step(statement.get()) == SQLITE_ROW) return true;
    require_success(sqlite3_db_handle(statement.get()), sqlite3_reset(statement.get()));
    return false;
}

std::string read_text(const Statement& statement, int column) {
    const auto* text = reinterpret_cast<const char*>(sqlite3_column_text(statement.get(), column));
    return text ? text : "";
}

void check_integrity(sqlite3* db) {
    const Statement check = prepare(db, "PRAGMA quick_check(1)");
    if (step(check) && read_text(check) != "ok") throw storage::Damage(read_text(check));
}

}  // namespace assent::sqlite
