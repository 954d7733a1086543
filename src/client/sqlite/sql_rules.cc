#include "client/sqlite/sql_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "client/sqlite/connection.h"

namespace assent::sqlite {

namespace {

bool is_one_of(const char* name, std::initializer_list<const char*> names) {
    return name && std::ranges::any_of(names, [name](const char* other) {
               return sqlite3_stricmp(name, other) == 0;
           });
}

// SQLite's own modules use the last three pragmas.
bool is_permitted_pragma(const char* name, const char* value) {
    return is_one_of(name, {"table_info", "table_xinfo", "index_list", "index_info", "index_xinfo",
                            "foreign_key_list", "foreign_key_check", "quick_check"}) ||
           (!value && is_one_of(name, {"data_version", "page_size"}));
}

// The meaning of `first` and `second` depends on the action; see sqlite3_set_authorizer().
const char* find_denial(int action, const char* first, const char* second, const char* database,
                        bool is_writer) {
    constexpr const char* kTransactionControl = "assent begins and ends the transactions itself";
    constexpr const char* kLocalValue = "that value differs between the nodes";
    constexpr const char* kOtherDatabase = "only the main database is replicated";
    switch (action) {
        case SQLITE_TRANSACTION: return kTransactionControl;
        case SQLITE_SAVEPOINT:
            return !is_writer || is_one_of(second, {"assent"}) ? kTransactionControl : nullptr;
        case SQLITE_ATTACH: return kOtherDatabase;
        case SQLITE_INSERT:
            // However a temporary object is declared, its definition is inserted into the schema.
            if (!is_one_of(database, {"main"})) return kOtherDatabase;
            break;
        case SQLITE_ANALYZE: return nullptr;
        case SQLITE_PRAGMA:
            return is_permitted_pragma(first, second) ? nullptr : "that pragma is not replicated";
        case SQLITE_FUNCTION:
            if (is_one_of(second, {"load_extension", "fts3_tokenizer"})) return kLocalValue;
            return is_writer && is_one_of(second, {"total_changes", "sqlite_version",
                                                   "sqlite_source_id", "sqlite_compileoption_get",
                                                   "sqlite_compileoption_used", "sqlite_offset"})
                       ? kLocalValue
                       : nullptr;
        default: break;
    }
    const bool is_column = action == SQLITE_READ || action == SQLITE_UPDATE;
    for (const char* name : {first, is_column ? nullptr : second}) {
        if (is_one_of(name, {kPositionTable})) return "the table assent_position belongs to assent";
        if (is_writer && is_one_of(name, {"dbstat", "sqlite_stmt", "sqlite_dbpage"}))
            return kLocalValue;
    }
    return nullptr;
}

}  // namespace

SqlRules::SqlRules() : vfs_name_(fmt::format("assent-{}", fmt::ptr(this))) {
    const sqlite3_vfs* standard = sqlite3_vfs_find(nullptr);
    if (!standard) throw Failure("cannot initialize SQLite");
    vfs_.base = *standard;
    vfs_.base.zName = vfs_name_.c_str();
    vfs_.base.xCurrentTimeInt64 = [](sqlite3_vfs* vfs, sqlite3_int64* julian_ms) {
        constexpr sqlite3_int64 kJulianMsOfUnixEpoch = 210'866'760'000'000;
        *julian_ms = kJulianMsOfUnixEpoch + reinterpret_cast<ClockVfs*>(vfs)->unix_time.count();
        return SQLITE_OK;
    };
    sqlite3_vfs_register(&vfs_.base, 0);
}

SqlRules::~SqlRules() { sqlite3_vfs_unregister(&vfs_.base); }

void SqlRules::govern(sqlite3* writer, sqlite3* reader) {
    constexpr int kFlags = SQLITE_UTF8 | SQLITE_INNOCUOUS;
    require_success(writer, sqlite3_create_function(writer, "random", 0, kFlags, this,
                                                    generate_number, nullptr, nullptr));
    require_success(writer, sqlite3_create_function(writer, "randomblob", 1, kFlags, this,
                                                    generate_blob, nullptr, nullptr));
    sqlite3_set_authorizer(writer, authorize<true>, this);
    sqlite3_set_authorizer(reader, authorize<false>, this);
    sqlite3_rollback_hook(
        writer, [](void* self) { static_cast<SqlRules*>(self)->has_rolled_back_ = true; }, this);
    sqlite3_update_hook(
        writer,
        [](void* self, int action, const char*, const char*, sqlite3_int64 row_id) {
            if (row_id == INT64_MAX && action != SQLITE_DELETE)
                static_cast<SqlRules*>(self)->has_stored_last_row_id_ = true;
        },
        this);
    // After OR ROLLBACK, each further statement of the write would otherwise commit by itself.
    sqlite3_commit_hook(
        writer, [](void* self) { return int(static_cast<SqlRules*>(self)->is_in_request_); }, this);
}

template <bool kIsWriter>
int SqlRules::authorize(void* context, int action, const char* first, const char* second,
                        const char* database, const char* /*trigger*/) {
    auto& self = *static_cast<SqlRules*>(context);
    if (!self.is_in_request_) return SQLITE_OK;
    const char* denial = find_denial(action, first, second, database, kIsWriter);
    if (!denial) return SQLITE_OK;
    self.denial_ = denial;
    return SQLITE_DENY;
}

void SqlRules::begin_request(const assent_entry_t& request) {
    is_in_request_ = true;
    has_rolled_back_ = has_stored_last_row_id_ = false;
    vfs_.unix_time = std::chrono::milliseconds(request.time_us / 1000);
    // A migration has the seed of the write that it precedes, but no data.
    seed_ = request.length ? request.seed : ~request.seed + request.version;
    generator_.reset();
}

const char* SqlRules::end_request() {
    is_in_request_ = false;
    return std::exchange(denial_, nullptr);
}

void SqlRules::generate_number(sqlite3_context* context, int /*count*/,
                               sqlite3_value** /*values*/) {
    // Like SQLite's own function, this one avoids the number whose abs() overflows.
    const auto number = sqlite3_int64(static_cast<SqlRules*>(sqlite3_user_data(context))->draw());
    sqlite3_result_int64(context, std::max<sqlite3_int64>(number, -INT64_MAX));
}

void SqlRules::generate_blob(sqlite3_context* context, int /*count*/, sqlite3_value** values) {
    const sqlite3_int64 size = std::max<sqlite3_int64>(sqlite3_value_int64(values[0]), 1);
    if (size > sqlite3_limit(sqlite3_context_db_handle(context), SQLITE_LIMIT_LENGTH, -1))
        return sqlite3_result_error_toobig(context);
    auto* bytes = static_cast<uint8_t*>(sqlite3_malloc64(size));
    if (!bytes) return sqlite3_result_error_nomem(context);
    auto& self = *static_cast<SqlRules*>(sqlite3_user_data(context));
    std::generate_n(bytes, size, [&self] { return uint8_t(self.draw()); });
    sqlite3_result_blob64(context, bytes, size, sqlite3_free);
}

uint64_t SqlRules::draw() { return (generator_ ? *generator_ : generator_.emplace(seed_))(); }

}  // namespace assent::sqlite
