#include "client/sqlite/frozen_database.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/sendfile.h>

#include <bit>
#include <cstring>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "common/base/fd.h"

namespace assent::sqlite {

namespace {

// Steady writeback keeps a large copy from delaying the ledger's syncs on the same disk.
constexpr int kBytesPerStep = 1 << 20;

void copy_file(int from, int to) {
    for (off_t offset = 0;;) {
        const off_t start = offset;
        const ssize_t size = ::sendfile(to, from, &offset, kBytesPerStep);
        if (size == 0) return;
        if (size < 0) throw Failure(fmt::format("cannot copy the database: {}", strerror(errno)));
        (void)::sync_file_range(to, start, size,
                                SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
    }
}

uint64_t hash_row(sqlite3_stmt* row) {
    uint64_t hash = 0;
    for (int column = 0; column < sqlite3_column_count(row); ++column) {
        const int type = sqlite3_column_type(row, column);
        uint64_t number = 0;
        const void* data = &number;
        size_t size = sizeof number;
        if (type == SQLITE_INTEGER) {
            number = uint64_t(sqlite3_column_int64(row, column));
        } else if (type == SQLITE_FLOAT) {
            number = std::bit_cast<uint64_t>(sqlite3_column_double(row, column));
        } else {
            data = sqlite3_column_blob(row, column);
            size = size_t(sqlite3_column_bytes(row, column));
        }
        hash = XXH3_64bits_withSeed(data, size, hash + uint64_t(type));
    }
    return hash;
}

// The sum does not depend on the order of the rows, so nothing needs to be sorted.
uint64_t hash_rows(const Statement& rows) {
    uint64_t sum = 0;
    while (step(rows)) sum += hash_row(rows.get());
    return sum;
}

}  // namespace

FrozenDatabase::FrozenDatabase(std::string path)
    : path_(std::move(path)), db_(open_connection(make_uri(path_, "mode=ro"))) {
    execute(db_.get(), "PRAGMA busy_timeout = 5000; BEGIN; SELECT 1 FROM sqlite_schema LIMIT 1");
}

// SQLite can only write a file that it opens by name. The copy keeps the row IDs, unlike VACUUM.
void FrozenDatabase::save(int fd) const {
    const std::string name = path_ + "-snapshot";
    (void)::unlink(name.c_str());
    const Fd file(::open(name.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file) throw Failure(fmt::format("cannot create {}: {}", name, strerror(errno)));
    {
        const std::unique_ptr<const char, int (*)(const char*)> remover(name.c_str(), ::unlink);
        const Connection copy = open_connection(make_uri(name, "mode=rw"));
        execute(copy.get(), "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF");
        sqlite3_backup* backup = sqlite3_backup_init(copy.get(), "main", db_.get(), "main");
        if (!backup) throw Failure(sqlite3_errmsg(copy.get()));
        const int code = sqlite3_backup_step(backup, -1);
        require_success(copy.get(), sqlite3_backup_finish(backup));
        if (code != SQLITE_DONE) throw Failure(sqlite3_errstr(code));
    }
    copy_file(file.get(), fd);
}

uint64_t FrozenDatabase::hash_table(const std::string& name, bool has_rowid) const {
    const std::unique_ptr<char, decltype(&sqlite3_free)> sql(
        sqlite3_mprintf(R"(SELECT %s* FROM "%w")", has_rowid ? "_rowid_, " : "", name.c_str()),
        sqlite3_free);
    if (!sql) throw std::bad_alloc();
    return XXH3_64bits_withSeed(name.data(), name.size(), hash_rows(prepare(db_.get(), sql.get())));
}

// The shadow tables of a virtual table depend on how the writes were batched.
uint64_t FrozenDatabase::compute_checksum() const {
    uint64_t sum = hash_rows(prepare(db_.get(), "SELECT sql FROM sqlite_schema"));
    const Statement tables = prepare(
        db_.get(),
        fmt::format("SELECT name, NOT wr, type FROM pragma_table_list WHERE schema = 'main' AND "
                    "type IN ('table', 'virtual') AND name NOT IN ('sqlite_schema', '{}') AND "
                    "name NOT GLOB 'sqlite_stat*'",
                    kPositionTable));
    while (step(tables)) {
        try {
            sum += hash_table(read_text(tables), sqlite3_column_int(tables.get(), 1) != 0);
        } catch (const SqlError&) {
            // Some virtual tables cannot be listed, such as an index without its text.
            if (read_text(tables, 2) != "virtual") throw;
        }
    }
    return sum;
}

void load_database(int fd, const std::string& path) {
    {
        const Fd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644));
        if (!file) throw Failure(fmt::format("cannot create {}: {}", path, strerror(errno)));
        copy_file(fd, file.get());
    }
    check_integrity(open_connection(make_uri(path, "mode=rw")).get());
}

}  // namespace assent::sqlite
