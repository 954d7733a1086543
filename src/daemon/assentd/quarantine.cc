#include "daemon/assentd/quarantine.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "common/base/crc32c.h"
#include "common/base/failure.h"
#include "common/base/fd.h"
#include "common/base/files.h"
#include "common/base/log.h"
#include "common/base/quarantine_files.h"
#include "consensus/ledger/directory.h"
#include "consensus/ledger/state_file.h"

namespace assent {

namespace {

namespace fs = std::filesystem;

// Marks a pending quarantine. Its first line is the name of the quarantine directory.
constexpr const char* kQuarantineMarkerFile = "/set-aside";
// The file that stores the index from which the attached application's store is invalid.
constexpr const char* kInvalidStoreMarkerFile = "/store-void";
constexpr const char* kWriteGapFile = "/write-gap";
// A state block for the ledger that follows a pending quarantine.
constexpr const char* kRejoinFile = "/rejoin";
constexpr const char* kRetirementFile = "/retirement";
// The record that takes effect together with a pending quarantine.
constexpr const char* kNextRetirementFile = "/retirement.next";

// Returns a name that does not exist in `dir` yet.
std::string new_quarantine_name(const std::string& dir, std::string_view prefix) {
    std::array<char, 32> text;
    const std::time_t now = std::time(nullptr);
    std::tm parts{};
    ::gmtime_r(&now, &parts);
    std::strftime(text.data(), text.size(), "%Y%m%dT%H%M%SZ", &parts);
    const std::string first_choice = fmt::format("{}{}", prefix, text.data());
    std::string name = first_choice;
    std::error_code ignored_error;
    for (int number = 2; fs::exists(dir + "/" + name, ignored_error); ++number)
        name = fmt::format("{}-{}", first_choice, number);
    return name;
}

// Returns true for the files that assentd creates. Other files, such as lost+found, are not moved.
bool is_assentd_file(const std::string& file) {
    return file == "state-a" || file == "state-b" || file == "new" || file == "kv" ||
           file.starts_with("kv.") || file == "diverged" || file == "disputed" ||
           file == "store-void" || file == "write-gap" || file.starts_with("segment-") ||
           file.starts_with("spare-");
}

void throw_on_error(const Result<void>& result) {
    if (!result)
        throw Failure(fmt::format("cannot quarantine the group's data: {}", result.error()));
}

std::string prepend_checksum(const std::string& bytes) {
    return fmt::format("{:08x}\n{}", crc32c(bytes.data(), bytes.size()), bytes);
}

std::string encode_write_gap(LedgerId ledger_id, const ports::WriteGap& gap) {
    const std::string text =
        fmt::format("{} {} {}", gap.after.value, gap.upto.value, ledger_id.value);
    return fmt::format("{} {}\n", text, crc32c(text.data(), text.size()));
}

void write_marker(ledger::Env& env, const std::string& dir, std::string_view prefix,
                  const std::string& reason) {
    throw_on_error(
        ledger::replace_file_durably(env, dir + kQuarantineMarkerFile,
                                     new_quarantine_name(dir, prefix) + "\n" + reason + "\n"));
}

// Schedules the rescue of the attached application's store into the directory `name`. This must
// precede the move of the files, because it reads the old mark of an invalid store. A store that is
// still waiting for its rescue belongs to an earlier quarantine.
void schedule_rescue(ledger::Env& env, const std::string& dir, const std::string& name) {
    std::string scheduled_name;
    std::ifstream(dir + kPendingRescueFile) >> scheduled_name;
    if (scheduled_name == name || load_pending_rescue(dir)) return;
    throw_on_error(ledger::replace_file_durably(env, dir + kPendingRescueFile,
                                                fmt::format("{}\n{}\n", name,
                                                            load_invalid_from_index(dir).value)));
}

// Frees the blocks of the zeros at the end of a file, which keeps its size and contents.
void deallocate_trailing_zeros(const fs::path& path) {
    constexpr off_t kChunkBytes = 1 << 20;
    const Fd file(::open(path.c_str(), O_RDWR | O_CLOEXEC));
    const off_t size = ::lseek(file.get(), 0, SEEK_END);
    const std::string zeros(kChunkBytes, '\0');
    std::string chunk = zeros;
    off_t end = size;
    while (end >= kChunkBytes &&
           ::pread(file.get(), chunk.data(), kChunkBytes, end - kChunkBytes) == kChunkBytes &&
           chunk == zeros)
        end -= kChunkBytes;
    if (end < size)
        ::fallocate(file.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, end, size - end);
}

// Frees the space that a ledger has reserved for future entries. Errors are ignored, because they
// only leave that space in use.
void release_reserved_space(const std::string& dir) {
    std::error_code error, ignored_error;
    for (fs::directory_iterator entry(dir, error), end; !error && entry != end;
         entry.increment(error)) {
        const std::string name = entry->path().filename();
        if (name.starts_with("segment-")) deallocate_trailing_zeros(entry->path());
        if (name == "new" || name.starts_with("spare-")) fs::remove(entry->path(), ignored_error);
    }
}

}  // namespace

void refuse_unknown_ledger(const std::string& dir) {
    for (const char* name : ledger::StateFile::kNames) {
        const std::string path = dir + "/" + name;
        std::string bytes(ledger::kBlockBytes, '\0');
        std::ifstream(path, std::ios::binary).read(bytes.data(), ledger::kBlockBytes);
        ledger::refuse_unknown_format(path, bytes);
    }
}

void request_quarantine(ledger::Env& env, const std::string& dir, const std::string& reason,
                        const std::optional<NodeState>& rejoin_state) {
    if (rejoin_state) {
        throw_on_error(
            ledger::replace_file_durably(env, dir + kRejoinFile,
                                         ledger::encode_state({.state = *rejoin_state})));
    }
    write_marker(env, dir, kQuarantinePrefix, reason);
}

// If the file is damaged, the node becomes a new voter, which is always safe.
std::optional<NodeState> load_rejoin_state(const std::string& dir) {
    std::string bytes(ledger::kBlockBytes, '\0');
    std::ifstream(dir + kRejoinFile, std::ios::binary).read(bytes.data(), ledger::kBlockBytes);
    ledger::StateBlock block;
    if (ledger::decode_state(bytes, block) != ledger::BlockError::none) return std::nullopt;
    return block.state;
}

void discard_rejoin_state(ledger::Env& env, const std::string& dir) {
    throw_on_error(ledger::remove_file_durably(env, dir + kRejoinFile));
}

void request_retirement(ledger::Env& env, const std::string& dir, const std::string& record) {
    throw_on_error(
        ledger::replace_file_durably(env, dir + kNextRetirementFile, prepend_checksum(record)));
    write_marker(env, dir, kReplacedDataPrefix,
                 "'assentctl restore' has replaced this data with a backup");
}

void store_retirement_record(ledger::Env& env, const std::string& dir, const std::string& record) {
    throw_on_error(
        ledger::replace_file_durably(env, dir + kRetirementFile, prepend_checksum(record)));
}

pb::RetirementRecord load_retirement_record(const std::string& dir) {
    constexpr size_t kMaxFileBytes = 1 << 20;
    pb::RetirementRecord record;
    const std::string path = dir + kRetirementFile;
    const auto contents = read_file(path, kMaxFileBytes);
    if (contents && !*contents) return record;
    const std::string text = contents ? **contents : "";
    const std::string bytes = text.substr(text.find('\n') + 1);
    if (text != prepend_checksum(bytes) || !record.ParseFromString(bytes)) {
        throw Failure(
            fmt::format("{} is unreadable or damaged. Check the disk, then remove the file and "
                        "restart assentd. The other nodes have the same information",
                        path));
    }
    return record;
}

void quarantine_if_requested(ledger::Env& env, const std::string& dir, bool attached) {
    std::string name;
    if (std::ifstream marker(dir + kQuarantineMarkerFile);
        !marker || !std::getline(marker, name) ||
        !(name.starts_with(kQuarantinePrefix) || name.starts_with(kReplacedDataPrefix))) {
        // A retirement that was interrupted before it wrote the marker has not happened.
        std::error_code ignored_error;
        fs::remove(dir + kNextRetirementFile, ignored_error);
        return;
    }
    const std::string quarantine_dir = dir + "/" + name;
    const auto lock = env.lock(dir);
    if (!lock) throw Failure(lock.error(), 75);
    refuse_unknown_ledger(dir);
    const auto files = env.list(dir);
    if (!files) throw Failure(fmt::format("cannot quarantine the group's data: {}", files.error()));
    if (attached && name.starts_with(kQuarantinePrefix)) schedule_rescue(env, dir, name);
    try {
        fs::create_directory(quarantine_dir);
        for (const std::string& file : *files) {
            if (is_assentd_file(file)) fs::rename(dir + "/" + file, quarantine_dir + "/" + file);
        }
        throw_on_error(env.sync_dir(quarantine_dir));
        if (fs::exists(dir + kNextRetirementFile))
            fs::rename(dir + kNextRetirementFile, dir + kRetirementFile);
        if (attached) store_invalid_from_index(env, dir, Index(1));
        throw_on_error(env.sync_dir(dir));
        // Move the marker last, so that the next start resumes an interrupted quarantine.
        fs::rename(dir + kQuarantineMarkerFile, quarantine_dir + "/why");
        throw_on_error(env.sync_dir(dir));
    } catch (const fs::filesystem_error& error) {
        throw Failure(fmt::format("cannot quarantine the group's data: {}", error.what()));
    }
    if (name.starts_with(kReplacedDataPrefix)) {
        release_reserved_space(quarantine_dir);
        ASSENT_NOTICE("kept the data from before the restore in {}", quarantine_dir);
        return;
    }
    ASSENT_WARNING(
        "quarantined the data of {} in {} (see the file \"why\" for the reason). This node will "
        "resynchronize from the other nodes",
        dir, quarantine_dir);
}

std::optional<PendingRescue> load_pending_rescue(const std::string& dir) {
    std::string name;
    PendingRescue pending;
    std::ifstream(dir + kPendingRescueFile) >> name >> pending.invalid_from.value;
    pending.directory = dir + "/" + name;
    std::error_code error;
    const bool is_removed = !fs::exists(pending.directory, error) && !error;
    if (!name.starts_with(kQuarantinePrefix) || is_removed || !load_invalid_from_index(dir))
        return std::nullopt;
    return pending;
}

void finish_pending_rescue(ledger::Env& env, const std::string& dir) {
    std::error_code error;
    if (fs::remove(dir + kPendingRescueFile, error)) throw_on_error(env.sync_dir(dir));
    if (error) throw_on_error(Error{dir + kPendingRescueFile + ": " + error.message()});
}

void quarantine_store(ledger::Env& env, const std::string& dir, const std::string& store,
                      const std::string& reason) {
    const std::string quarantine_dir = dir + "/" + new_quarantine_name(dir, kQuarantinePrefix);
    try {
        fs::create_directory(quarantine_dir);
        throw_on_error(ledger::replace_file_durably(env, quarantine_dir + "/why", reason + "\n"));
        throw_on_error(env.sync_dir(dir));
        fs::rename(store, quarantine_dir / fs::path(store).filename());
    } catch (const std::runtime_error& error) {
        // The directory is removed so that repeated starts do not accumulate empty ones.
        std::error_code ignored_error;
        fs::remove(quarantine_dir + "/why", ignored_error);
        fs::remove(quarantine_dir + "/why.new", ignored_error);
        fs::remove(quarantine_dir, ignored_error);
        throw Failure(
            fmt::format("cannot quarantine the damaged store {}: {}. Check the disk and "
                        "its free space, and restart assentd",
                        store, error.what()));
    }
    throw_on_error(env.sync_dir(quarantine_dir));
    throw_on_error(env.sync_dir(dir));
    ASSENT_ERROR(
        "{}. The store was moved to {}, and its data will be restored from the ledger or from "
        "another node. Check the disk",
        reason, quarantine_dir);
}

void store_invalid_from_index(ledger::Env& env, const std::string& dir, Index from) {
    const std::string file = dir + kInvalidStoreMarkerFile;
    if (!from) {
        // The store has been replaced, so it no longer belongs to the quarantined data.
        finish_pending_rescue(env, dir);
        std::error_code error;
        if (fs::remove(file, error))
            // Sync the removal. Otherwise, the file could reappear after a power failure, when its
            // index refers to different entries.
            throw_on_error(env.sync_dir(dir));
        return;
    }
    throw_on_error(ledger::replace_file_durably(env, file, fmt::format("{}\n", from.value)));
}

Index load_invalid_from_index(const std::string& dir) {
    uint64_t from = 0;
    std::ifstream file(dir + kInvalidStoreMarkerFile);
    if (file && !(file >> from)) from = 1;
    return Index(from);
}

Result<void> store_write_gap(ledger::Env& env, const std::string& dir, LedgerId ledger_id,
                             const ports::WriteGap& gap) {
    return ledger::replace_file_durably(env, dir + kWriteGapFile, encode_write_gap(ledger_id, gap));
}

ports::WriteGap load_write_gap(ledger::Env& env, const std::string& dir, LedgerId ledger_id) {
    const std::string path = dir + kWriteGapFile;
    auto file = env.open(path, ledger::Env::Access::read);
    if (!file) return {};
    std::array<char, 128> bytes;
    const Result<size_t> size = (*file)->read_at(0, bytes.data(), bytes.size());
    const std::string text(bytes.data(), size ? *size : 0);
    ports::WriteGap gap;
    std::istringstream(text) >> gap.after.value >> gap.upto.value;
    if (text == encode_write_gap(ledger_id, gap)) return gap;
    ASSENT_WARNING(
        "ignoring {}: it is damaged or belongs to another ledger. The application may need a "
        "snapshot",
        path);
    return {};
}

std::vector<std::string> list_quarantine_directories(const std::string& dir,
                                                     std::string_view prefix) {
    std::vector<std::string> directories;
    std::error_code error;
    for (fs::directory_iterator entry(dir, error), end; !error && entry != end;
         entry.increment(error)) {
        if (entry->path().filename().string().starts_with(prefix))
            directories.push_back(entry->path());
    }
    std::sort(directories.begin(), directories.end());
    return directories;
}

}  // namespace assent
