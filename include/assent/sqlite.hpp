// Replicates an application that keeps its data in SQLite. Derive a class from SqliteApplication,
// and call run(). Exceptions have the same effects as in `<assent/storage.hpp>`. Link with
// -lassent-sqlite -lassent -lsqlite3.
#ifndef ASSENT_SQLITE_HPP
#define ASSENT_SQLITE_HPP

#include <assent/sqlite.h>

#include <assent/storage.hpp>
#include <concepts>
#include <map>
#include <memory>
#include <span>
#include <vector>

namespace assent {
inline namespace stores {

// A statement has failed.
class SqliteError : public Error {
  public:
    explicit SqliteError(sqlite3* db)
        : Error(ASSENT_CALL_REFUSED, 108, sqlite3_errmsg(db)), code_(sqlite3_errcode(db)) {}

    // Returns SQLite's result code, such as SQLITE_CONSTRAINT.
    int code() const { return code_; }

  private:
    int code_;
};

// A connection of a SqliteApplication. Use it only during the call that has received it.
class Database {
  public:
    // The values of a row as text or bytes. NULL is an empty string.
    using Row = std::vector<std::string>;

    // @private
    explicit Database(sqlite3* db) : db_(db, sqlite3_close_v2) {}

    // Returns the connection, for SQLite's own functions and for other wrappers.
    sqlite3* get() const { return db_.get(); }

    // Executes one or more statements, and returns their rows. Each statement receives all
    // `values`, which may be numbers, text, spans of std::byte or nullptr. Throws SqliteError.
    std::vector<Row> execute(std::string_view sql, const auto&... values) {
        std::vector<Row> rows;
        while (!sql.empty()) {
            const std::shared_ptr<sqlite3_stmt> statement = prepare_next(sql);
            if (!statement) continue;
            [[maybe_unused]] int number = 0;
            (require_ok(bind(statement.get(), ++number, values)), ...);
            if (number != sqlite3_bind_parameter_count(statement.get()))
                throw std::invalid_argument("the statement has another number of parameters");
            read_rows(statement.get(), rows);
        }
        return rows;
    }

  private:
    // NOLINTBEGIN(performance-no-int-to-ptr): SQLITE_TRANSIENT is such a cast.
    static int bind(sqlite3_stmt* statement, int number, std::string_view text) {
        return sqlite3_bind_text64(statement, number, text.empty() ? "" : text.data(), text.size(),
                                   SQLITE_TRANSIENT, SQLITE_UTF8);
    }
    static int bind(sqlite3_stmt* statement, int number, std::span<const std::byte> bytes) {
        if (bytes.empty()) return sqlite3_bind_zeroblob(statement, number, 0);
        return sqlite3_bind_blob64(statement, number, bytes.data(), bytes.size(), SQLITE_TRANSIENT);
    }
    // NOLINTEND(performance-no-int-to-ptr)
    static int bind(sqlite3_stmt* statement, int number, std::integral auto value) {
        return sqlite3_bind_int64(statement, number, sqlite3_int64(value));
    }
    static int bind(sqlite3_stmt* statement, int number, std::floating_point auto value) {
        return sqlite3_bind_double(statement, number, double(value));
    }
    static int bind(sqlite3_stmt* statement, int number, std::nullptr_t) {
        return sqlite3_bind_null(statement, number);
    }
    void require_ok(int code) const {
        if (code != SQLITE_OK) throw SqliteError(get());
    }

    // Removes the first statement from `sql`. Returns null if that has only spaces and comments.
    std::shared_ptr<sqlite3_stmt> prepare_next(std::string_view& sql) {
        constexpr size_t kMaxCachedStatements = 128;
        if (const auto cached = statements_.find(sql); cached != statements_.end()) {
            sql = {};
            return cached->second;
        }
        if (sql.contains('\0')) throw std::invalid_argument("the SQL contains a null byte");
        sqlite3_stmt* prepared = nullptr;
        const char* rest = nullptr;
        require_ok(sqlite3_prepare_v2(get(), sql.data(), int(sql.size()), &prepared, &rest));
        const std::shared_ptr<sqlite3_stmt> statement(prepared, sqlite3_finalize);
        if (statements_.size() == kMaxCachedStatements) statements_.clear();
        if (rest == sql.data() + sql.size()) statements_.emplace(sql, statement);
        sql.remove_prefix(size_t(rest - sql.data()));
        return statement;
    }

    void read_rows(sqlite3_stmt* statement, std::vector<Row>& rows) const {
        while (sqlite3_step(statement) == SQLITE_ROW) {
            Row& row = rows.emplace_back();
            for (int column = 0; column < sqlite3_column_count(statement); ++column) {
                const auto* value =
                    static_cast<const char*>(sqlite3_column_blob(statement, column));
                row.emplace_back(value ? value : "", sqlite3_column_bytes(statement, column));
            }
        }
        require_ok(sqlite3_reset(statement));
    }

    std::unique_ptr<sqlite3, int (*)(sqlite3*)> db_;
    std::map<std::string, std::shared_ptr<sqlite3_stmt>, std::less<>> statements_;
};

// The functions run one at a time, in the thread of run().
class SqliteApplication {
  public:
    virtual ~SqliteApplication() = default;

    // Runs the replica until a signal stops it or it fails. Returns the program's exit code.
    int run(const StorageOptions& options);

  protected:
    // Creates the schema for version 1, or converts it to a later version.
    virtual void migrate(Database& /*db*/, uint32_t /*version*/) {}
    // Throws if the write is malformed.
    virtual void check(const Write& /*write*/) {}
    // Applies a write inside a savepoint, and returns the client's result. It may be repeated, so
    // it must change only `db`.
    virtual std::string apply(Database& db, const Write& write) = 0;
    // Returns the answer to a query. `db` is read-only.
    virtual std::string query(Database& db, std::string_view question) = 0;

    // Returns the version of the database, in apply() and query().
    uint32_t active_version() const { return active_version_; }

  private:
    using Output = assent_storage_output_t;

    static SqliteApplication& self(void* context) {
        return *static_cast<SqliteApplication*>(context);
    }
    Database& enter(sqlite3* db, const assent_entry_t* request) {
        active_version_ = request->version;
        return databases_.at(db);
    }
    static int call(Output* output, const auto& function) {
        int refusal = SQLITE_ERROR;
        const assent_storage_status_t status = detail::call_storage(output, [&] {
            try {
                function();
            } catch (const SqliteError& error) {
                refusal = error.code();
                throw;
            }
        });
        if (status == ASSENT_STORAGE_OK) return SQLITE_OK;
        if (status == ASSENT_STORAGE_REFUSED) return refusal;
        return status == ASSENT_STORAGE_DAMAGED ? SQLITE_CORRUPT : SQLITE_IOERR;
    }

    std::map<sqlite3*, Database> databases_;
    uint32_t active_version_ = 1;
};

inline int SqliteApplication::run(const StorageOptions& options) {
    using detail::append_output;
    using Request = const assent_entry_t*;
    assent_sqlite_t functions{};
    functions.size = sizeof functions;
    functions.migrate = [](void* context, sqlite3* db, Request write, Output* output) {
        SqliteApplication& own = self(context);
        return call(output, [&] { own.migrate(own.enter(db, write), write->version); });
    };
    functions.check = [](void* context, sqlite3*, Request write, Output* output) {
        return call(output, [&] { self(context).check(Write(*write)); });
    };
    functions.apply = [](void* context, sqlite3* db, Request write, Output* output) {
        SqliteApplication& own = self(context);
        return call(output,
                    [&] { append_output(output, own.apply(own.enter(db, write), Write(*write))); });
    };
    functions.query = [](void* context, sqlite3* db, Request question, Output* output) {
        SqliteApplication& own = self(context);
        return call(output, [&] {
            append_output(output, own.query(own.enter(db, question), Write(*question).data));
        });
    };
    functions.connect = [](void* context, const char* uri, sqlite3** db, Output* output) {
        return call(output, [&] {
            constexpr int kFlags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI;
            const int code = sqlite3_open_v2(uri, db, kFlags, nullptr);
            Database database(*db);
            if (code != SQLITE_OK) throw SqliteError(*db);
            self(context).databases_.emplace(*db, std::move(database));
        });
    };
    functions.disconnect = [](void* context, sqlite3* db) { self(context).databases_.erase(db); };
    const assent_storage_options_t converted = options.get();
    return assent_sqlite_run(&functions, &converted, this);
}

}  // namespace stores
}  // namespace assent

#endif
