#include "consensus/ledger/state_file.h"

#include <fmt/format.h>

#include <algorithm>

#include "consensus/ledger/advice.h"
#include "consensus/ledger/segment.h"

namespace assent::ledger {
namespace {

// Reads and decodes one copy. An unreadable copy counts as damaged. Even if it is intact and newer,
// its change never took effect, because the other copy lacks that change.
Result<BlockError> read_copy(File& file, const std::string& path, Env::Access access,
                             StateBlock& block) {
    // Sync and drop the cache first, because a failed sync may have left data only in the cache.
    if (access == Env::Access::write) {
        if (const Result<void> result = file.sync(); !result) return result.failure();
    }
    if (const Result<void> result = file.drop_cache(); !result) return result.failure();
    std::string bytes(kBlockBytes, '\0');
    auto bytes_read = file.read_at(0, bytes.data(), bytes.size());
    if (!bytes_read) return BlockError::damaged;
    bytes.resize(*bytes_read);
    refuse_unknown_format(path, bytes);
    return decode_state(bytes, block);
}

}  // namespace

bool StateFile::load(StateBlock& block, Env::Access access) {
    auto names = env_.list(dir_);
    if (!names) throw Failure(names.error());
    int existing_copies = 0;
    bool has_valid_copy = false;
    for (int copy = 0; copy < 2; ++copy) {
        const bool exists = std::find(names->begin(), names->end(), kNames[copy]) != names->end();
        if (!exists) continue;
        ++existing_copies;
        auto file = env_.open(path(copy), access);
        if (!file) throw Failure(file.error() + "." + recovery_advice(dir_));
        StateBlock candidate;
        auto error = read_copy(**file, path(copy), access, candidate);
        if (!error) throw Failure(error.error() + "." + recovery_advice(dir_));
        if (*error == BlockError::none &&
            (!has_valid_copy || candidate.sequence > block.sequence)) {
            block = candidate;
            has_valid_copy = true;
            intact_copy_ = copy;
        }
        files_[copy] = std::move(*file);
    }
    if (existing_copies == 0) return false;
    if (!has_valid_copy) {
        throw Failure(
            fmt::format("no valid copy of the ballot exists: {} and {} are damaged or missing.{}",
                        path(0), path(1), recovery_advice(dir_)));
    }
    if (access != Env::Access::write) return true;
    // Create a missing copy as an empty file. The next save() fills it.
    for (int copy = 0; copy < 2; ++copy) {
        if (files_[copy]) continue;
        auto file = env_.open(path(copy), Env::Access::create);
        if (!file) throw Failure(file.error());
        files_[copy] = std::move(*file);
    }
    // Sync the directory even if both files existed, because the process that created them may have
    // been killed before it synced the directory.
    if (const Result<void> result = env_.sync_dir(dir_); !result) throw Failure(result.error());
    return true;
}

Result<void> StateFile::format(const StateBlock& block) {
    for (int copy = 0; copy < 2; ++copy) {
        auto file = env_.open(path(copy) + ".new", Env::Access::create);
        if (!file) return Error{file.error()};
        files_[copy] = std::move(*file);
        if (Result<void> result = write(*files_[copy], block); !result) return result;
    }
    for (int copy = 0; copy < 2; ++copy) {
        if (Result<void> result = env_.rename(path(copy) + ".new", path(copy)); !result)
            return result;
    }
    return env_.sync_dir(dir_);
}

Result<void> StateFile::save(const StateBlock& block) {
    for (int copy : {1 - intact_copy_, intact_copy_}) {
        if (Result<void> result = write(*files_[copy], block); !result) return result;
        intact_copy_ = copy;
    }
    return {};
}

Result<void> StateFile::save_first_copy(const StateBlock& block) {
    Result<void> result = write(*files_[0], block);
    intact_copy_ = result ? 0 : 1;
    return result;
}

Result<void> StateFile::write(File& file, const StateBlock& block) {
    ++syncs_;
    // A whole page is written, because the kernel would have to read the rest of a damaged page.
    if (Result<void> result = file.write_at(0, pad_to_page(encode_state(block))); !result)
        return result;
    Result<void> result = file.sync();
    // A failed sync must not be retried, because a later success would prove nothing (rule R4).
    if (!result) result.failure().is_shortage = false;
    return result;
}

}  // namespace assent::ledger
