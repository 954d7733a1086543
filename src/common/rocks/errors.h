// Sorts RocksDB's errors by their remedy.
#pragma once

#include <rocksdb/status.h>

#include <string>

#include "common/base/failure.h"

namespace assent::rocks {

enum class ErrorClass {
    // Data is missing or corrupt, so the database must be rebuilt.
    damaged,
    // The files may be intact, and must not be changed.
    newer_format,
    // Another process has opened the database.
    locked,
    // The operating system has refused an operation.
    environment,
};

// `status` must be an error.
ErrorClass classify_error(const rocksdb::Status& status);
// Returns the failure for ErrorClass::newer_format. `database` names the database in the message.
Failure make_newer_format_failure(const std::string& database, const rocksdb::Status& status);
// Returns whether `directory` has data but lacks the file CURRENT. RocksDB would then create an
// empty database and delete the data.
bool has_lost_current_file(const std::string& directory);
// Returns whether a file with this name contains keys or values.
bool is_data_file(std::string_view name);

}  // namespace assent::rocks
