#include "common/rocks/errors.h"

#include <fmt/format.h>
#include <rocksdb/version.h>

#include <cstdlib>
#include <filesystem>

namespace assent::rocks {
namespace {

// RocksDB 7.8 reads a table's format version before it checks the magic number, so it reports a
// destroyed footer as an unsupported version. Real versions are small numbers.
bool names_plausible_version(const std::string& text) {
    constexpr std::string_view kPrefix = "unsupported format_version: ";
    constexpr unsigned long kMaxPlausibleVersion = 100;
    const size_t at = text.find(kPrefix);
    return at != std::string::npos &&
           std::strtoul(text.c_str() + at + kPrefix.size(), nullptr, 10) <= kMaxPlausibleVersion;
}

}  // namespace

// RocksDB has no codes for a newer format and for a lock, so this function reads its messages.
ErrorClass classify_error(const rocksdb::Status& status) {
    const std::string text = status.ToString();
    const auto mentions = [&](const char* part) { return text.contains(part); };
    if (names_plausible_version(text) || mentions("VersionEdit: unknown tag") ||
        mentions("custom field not supported"))
        return ErrorClass::newer_format;
    if (status.IsCorruption() || status.IsPathNotFound() || status.IsNotFound())
        return ErrorClass::damaged;
    if (mentions("While lock file") || mentions("lock hold by")) return ErrorClass::locked;
    return ErrorClass::environment;
}

Failure make_newer_format_failure(const std::string& database, const rocksdb::Status& status) {
    return Failure(
        fmt::format("{} was written by a newer RocksDB version than the one on this host ({}): {}. "
                    "Nothing was changed. Install the RocksDB version that wrote the files, and "
                    "then restart this service",
                    database, rocksdb::GetRocksVersionAsString(), status.ToString()),
        kExitConfig);
}

bool has_lost_current_file(const std::string& directory) {
    bool has_data = false;
    std::error_code ignored_error;
    for (const auto& file : std::filesystem::directory_iterator(directory, ignored_error)) {
        if (file.path().filename() == "CURRENT") return false;
        has_data = has_data || is_data_file(file.path().native());
    }
    return has_data;
}

bool is_data_file(std::string_view name) {
    return name.ends_with(".sst") || name.ends_with(".blob");
}

}  // namespace assent::rocks
