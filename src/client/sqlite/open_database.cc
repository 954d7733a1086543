#include "client/sqlite/open_database.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <cstring>

#include "common/base/fd.h"

namespace assent::sqlite {

namespace {

// A statement that stays active would keep its connection from committing or from seeing commits.
void reset_statements(sqlite3* db) {
    for (sqlite3_stmt* next = nullptr; (next = sqlite3_next_stmt(db, next));) {
        // The blob handles of virtual tables are statements without SQL.
        if (sqlite3_stmt_busy(next) && sqlite3_sql(next)) sqlite3_reset(next);
    }
}

bool has_deferred_violation(sqlite3* db) {
    int count = 0, unused = 0;
    sqlite3_db_status(db, SQLITE_DBSTATUS_DEFERRED_FKS, &count, &unused, 0);
    return count != 0;
}

}  // namespace

// With synchronous = NORMAL, a power loss undoes only whole transactions, the newest first.
OpenDatabase::OpenDatabase(const assent_sqlite_t& application, void* context, std::string path)
    : application_(application), context_(context), path_(std::move(path)),
      writer_(connect("mode=rwc&vfs=" + rules_.vfs_name())) {
    sqlite3* const db = writer_.get();
    sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr);
    check_integrity(db);
    execute(db,
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0;"
            "PRAGMA journal_size_limit = 67108864; PRAGMA cache_size = -32768;"
            "PRAGMA foreign_keys = ON;"
            "CREATE TABLE IF NOT EXISTS assent_position (position TEXT)");
    begin_ = prepare(db, "BEGIN IMMEDIATE");
    savepoint_ = prepare(db, "SAVEPOINT assent");
    release_ = prepare(db, "RELEASE assent");
    rollback_ = prepare(db, "ROLLBACK TO assent");
    clear_changes_ = prepare(db, "DELETE FROM assent_position WHERE rowid = 0");
    store_position_ = prepare(db, "REPLACE INTO assent_position (rowid, position) VALUES (1, ?)");
    commit_ = prepare(db, "COMMIT");
    reader_ = connect("mode=ro");
    checkpointer_ = open_connection(make_uri(path_, "mode=rw"));
    execute(checkpointer_.get(), "PRAGMA synchronous = NORMAL; SELECT 1 FROM assent_position");
    rules_.govern(db, reader_.get());
}

Connection OpenDatabase::connect(const std::string& parameters) const {
    const std::string uri = make_uri(path_, parameters);
    Connection connection;
    if (application_.connect) {
        Output output;
        sqlite3* db = nullptr;
        const int code = application_.connect(context_, uri.c_str(), &db, &output);
        if (code != SQLITE_OK) {
            throw Failure(fmt::format("cannot open {}: {}", path_,
                                      output.bytes.empty() ? sqlite3_errstr(code) : output.bytes));
        }
        connection = {db, sqlite3_close_v2};
    } else {
        connection = open_connection(uri);
    }
    if (application_.disconnect)
        connection.get_deleter() = std::bind_front(application_.disconnect, context_);
    sqlite3_busy_timeout(connection.get(), 5'000);
    return connection;
}

std::string OpenDatabase::read_position() const {
    const Statement position = prepare(writer_.get(), "SELECT position FROM assent_position");
    return step(position) ? read_text(position) : "";
}

// ---- Requests

// The connection's last error counts too, because the author may have reported it as a refusal.
assent_storage_status_t OpenDatabase::call(assent_sqlite_fn_t function, sqlite3* db,
                                           const assent_entry_t& request, Output& output) {
    rules_.begin_request(request);
    const int code = function(context_, db, &request, &output);
    const char* denial = rules_.end_request();
    assent_storage_status_t status = classify(db, code);
    const assent_storage_status_t last = classify(db, sqlite3_errcode(db));
    if (last > std::max(status, ASSENT_STORAGE_REFUSED)) {
        status = last;
        output.bytes.clear();
    }
    if (status != ASSENT_STORAGE_OK && output.bytes.empty())
        output.bytes = last == ASSENT_STORAGE_OK ? sqlite3_errstr(code) : sqlite3_errmsg(db);
    if (status == ASSENT_STORAGE_REFUSED && denial) output.bytes += fmt::format(": {}", denial);
    reset_statements(db);
    return status;
}

assent_storage_status_t OpenDatabase::call_writer(assent_sqlite_fn_t function,
                                                  const assent_entry_t& write, Output& output) {
    // changes() and last_insert_rowid() must not depend on the batch or on a restart.
    step(clear_changes_);
    sqlite3_set_last_insert_rowid(writer_.get(), 0);
    const assent_storage_status_t status = call(function, writer_.get(), write, output);
    if (status != ASSENT_STORAGE_OK && !rules_.has_stored_last_row_id()) return status;
    if (rules_.has_stored_last_row_id()) {
        output.bytes = "a row ID must be less than 9223372036854775807";
    } else if (rules_.has_rolled_back()) {
        output.bytes = "the write has ended the transaction. Use OR ABORT instead of OR ROLLBACK";
    } else if (has_deferred_violation(writer_.get())) {
        output.bytes = "FOREIGN KEY constraint failed";
    } else {
        return status;
    }
    return ASSENT_STORAGE_REFUSED;
}

void OpenDatabase::savepoint() {
    if (!is_in_transaction()) step(begin_);
    if (savepoint_size_) step(release_);
    step(savepoint_);
    savepoint_size_ = changes_.size();
}

assent_storage_status_t OpenDatabase::change(assent_sqlite_fn_t function,
                                             const assent_entry_t& write, Output& output) {
    if (!function) return ASSENT_STORAGE_OK;
    const assent_storage_status_t status = call_writer(function, write, output);
    const std::string_view data(static_cast<const char*>(write.data), write.length);
    changes_.push_back({function, write, std::string(data), write.caller.principal});
    return status;
}

void OpenDatabase::rollback() {
    changes_.resize(savepoint_size_.value_or(0));
    if (rules_.has_rolled_back()) {
        repeat_changes();
    } else {
        step(rollback_);
    }
}

// OR ROLLBACK has also undone the earlier writes of the batch. SQLite offers no way to forbid it,
// because a trigger or the schema can request it.
void OpenDatabase::repeat_changes() {
    savepoint_size_.reset();
    // A savepoint of the author's may have begun another transaction.
    if (is_in_transaction()) execute(writer_.get(), "ROLLBACK");
    step(begin_);
    for (Change& change : changes_) {
        change.write.data = change.data.data();
        change.write.caller.principal = change.principal.c_str();
        Output output;
        step(savepoint_);
        if (call_writer(change.function, change.write, output) != ASSENT_STORAGE_OK)
            throw Failure("a write has failed when it was repeated: " + output.bytes);
        step(release_);
    }
}

assent_storage_status_t OpenDatabase::query(const assent_entry_t& question, Output& output) {
    // This clears the error of the previous query.
    execute(reader_.get(), "");
    return call(application_.query, reader_.get(), question, output);
}

// ---- Durability

void OpenDatabase::commit(const char* position, bool is_durable) {
    if (!is_in_transaction()) step(begin_);
    require_success(writer_.get(),
                    sqlite3_bind_text(store_position_.get(), 1, position, -1, nullptr));
    step(store_position_);
    step(commit_);
    changes_.clear();
    savepoint_size_.reset();
    if (is_durable) sync_log();
    // SQLite reuses the log only if a checkpoint has covered all of it before the next write.
    if (should_finish_checkpoint_.exchange(false)) {
        const int code = sqlite3_wal_checkpoint(writer_.get(), "main");
        if (code != SQLITE_BUSY) require_success(writer_.get(), code);
    }
}

// A checkpoint does not sync the log if a reader keeps it from copying anything. SQLite holds no
// locks on the log, so closing another descriptor of it is safe.
void OpenDatabase::sync_log() const {
    const std::string name = path_ + "-wal";
    const Fd log(::open(name.c_str(), O_RDONLY | O_CLOEXEC));
    if (!log || ::fdatasync(log.get()) != 0)
        throw Failure(fmt::format("cannot sync {}: {}", name, std::strerror(errno)));
}

// Each pass copies what was written during the previous one, so that little remains for commit().
void OpenDatabase::sync() {
    constexpr int kMaxPasses = 4, kLargeLogPages = 1'000, kFewPages = 200;
    sync_log();
    for (int pass = 0, previous_pages = 0; pass < kMaxPasses; ++pass) {
        int pages = 0, copied_pages = 0;
        const int code =
            sqlite3_wal_checkpoint_v2(checkpointer_.get(), "main", SQLITE_CHECKPOINT_PASSIVE,
                                      &pages, &copied_pages);
        if (code == SQLITE_BUSY) return;
        require_success(checkpointer_.get(), code);
        if (pages < kLargeLogPages || copied_pages < pages) return;
        if (pages - std::exchange(previous_pages, pages) < kFewPages) break;
    }
    should_finish_checkpoint_ = true;
}

}  // namespace assent::sqlite
