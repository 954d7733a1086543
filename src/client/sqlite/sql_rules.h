// Keeps an author's SQL deterministic and inside the library's transaction. Not thread-safe.
#pragma once

#include <chrono>
#include <optional>
#include <random>
#include <string>

#include "assent/sqlite.h"

namespace assent::sqlite {

class SqlRules {
  public:
    // Registers a file system whose clock shows the time of the current write.
    SqlRules();
    // The connections must be closed first.
    ~SqlRules();
    SqlRules(const SqlRules&) = delete;
    SqlRules& operator=(const SqlRules&) = delete;

    // Returns the name of that file system, with which the writer must be opened.
    const std::string& vfs_name() const { return vfs_name_; }
    // Applies the rules to the connections. Throws Failure.
    void govern(sqlite3* writer, sqlite3* reader);

    // The author's SQL runs between these two calls. The second returns why a statement was denied,
    // or null.
    void begin_request(const assent_entry_t& request);
    const char* end_request();
    // Returns whether the last request has rolled the whole transaction back.
    bool has_rolled_back() const { return has_rolled_back_; }
    // Returns whether the last request has used the largest row ID. SQLite would then choose the
    // next ones with its own random numbers, or report a full disk.
    bool has_stored_last_row_id() const { return has_stored_last_row_id_; }

  private:
    struct ClockVfs {
        sqlite3_vfs base;
        std::chrono::milliseconds unix_time;
    };

    template <bool kIsWriter>
    static int authorize(void* context, int action, const char* first, const char* second,
                         const char* database, const char* trigger);
    uint64_t draw();
    static void generate_number(sqlite3_context* context, int count, sqlite3_value** values);
    static void generate_blob(sqlite3_context* context, int count, sqlite3_value** values);

    const std::string vfs_name_;
    ClockVfs vfs_{};
    bool is_in_request_ = false, has_rolled_back_ = false, has_stored_last_row_id_ = false;
    const char* denial_ = nullptr;
    // The generator is seeded on first use, because that takes longer than a small write.
    uint64_t seed_ = 0;
    std::optional<std::mt19937_64> generator_;
};

}  // namespace assent::sqlite
