// export-store: writes a snapshot file of a quarantined kv store, to which it adds the writes of
// the quarantined ledger. `assentctl backup --quarantined` runs this program, which is separate
// because loading RocksDB would slow down every start of assentctl.
//
//   export-store QUARANTINE_DIRECTORY SCRATCH_DIRECTORY GROUP FILE
//
// The program works on a copy of the store, because RocksDB modifies a database when it opens it.
// If the ledger cannot be used, the snapshot has no history, from which the caller can tell.
#include <fmt/format.h>

#include <filesystem>
#include <thread>

#include "common/base/quarantine_files.h"
#include "common/base/snapshot_file.h"
#include "consensus/ledger/offline_ledger.h"
#include "daemon/kv/kv.h"

namespace assent {
namespace {

namespace fs = std::filesystem;

constexpr size_t kChunkBytes = 256 << 10;

void require(const Result<void>& result) {
    if (!result) throw Failure(result.error());
}

template <typename T> T require(Result<T> result) {
    if (!result) throw Failure(result.error());
    return std::move(*result);
}

std::unique_ptr<kv::Kv> open_store(const std::string& directory) {
    kv::KvOptions options;
    options.dir = directory;
    return std::make_unique<kv::Kv>(options);
}

// Returns an empty store in place of a damaged one, because the ledger may still have all writes.
std::unique_ptr<kv::Kv> open_copy(const std::string& original, const std::string& copy) {
    fs::copy(original, copy, fs::copy_options::recursive | fs::copy_options::skip_symlinks);
    try {
        return open_store(copy);
    } catch (const DamagedStore& error) {
        fmt::print(stderr, "assentctl: warning: the quarantined store is unusable: {}\n",
                   error.damage());
    }
    fs::remove_all(copy);
    return open_store(copy);
}

void apply_entry(kv::Kv& store, const EntryPtr& entry, bool is_cancelled) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
    while (!store.poll_ready()) {
        if (std::chrono::steady_clock::now() > deadline)
            throw Failure("the copy of the store accepts no writes. Check the free disk space");
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    std::vector<AppliedResult> results;
    store.apply({is_cancelled ? make_placeholder(*entry) : entry}, results);
}

// Returns the history of the resulting state, or none if the ledger does not continue the store.
SnapshotHistory apply_ledger(kv::Kv& store, const std::string& directory) {
    std::optional<ledger::OfflineLedger> ledger;
    try {
        ledger.emplace(ledger::posix_env(), directory);
    } catch (const Failure& failure) {
        if (failure.exit_code() == ledger::OfflineLedger::kExitLocked) throw;
        return {};
    }
    const Index applied = store.durable_applied();
    if (next(applied) < ledger->first() || applied > ledger->last()) return {};
    ledger->read_entries(applied, [&](const EntryPtr& entry) {
        apply_entry(store, entry, ledger->is_cancelled(entry->index));
    });
    return ledger->history();
}

void write_snapshot(kv::Kv& store, const SnapshotHistory& history, SnapshotWriter& writer) {
    require(writer.open());
    SnapshotChunk chunk;
    do {
        chunk = require(store.save_snapshot_chunk(kChunkBytes));
        require(writer.append(chunk.bytes));
    } while (!chunk.bytes.empty());
    store.end_save();
    if (!chunk.index) throw Failure("the quarantined store is empty");
    require(writer.finish(store.cluster().high, store.cluster().low, chunk.index.value, history));
}

// Loads the file into an empty store, as a restore would, and returns the digest of the result.
uint64_t load_snapshot(const std::string& path, const std::string& directory) {
    SnapshotReader reader;
    const SnapshotHeader header = require(reader.open(path));
    const auto store = open_store(directory);
    for (uint64_t offset = 0; offset < header.bytes; offset += kChunkBytes)
        require(store->load_snapshot_chunk(require(reader.read(offset, kChunkBytes))));
    require(
        store->install_snapshot(Index(header.index), {header.cluster_high, header.cluster_low}));
    store->end_load();
    return store->digest();
}

void export_store(const std::string& directory, const std::string& scratch,
                  const std::string& group, const std::string& path) {
    const std::string copy = scratch + kBuiltInStoreDirectory;
    auto store = open_copy(directory + kBuiltInStoreDirectory, copy);
    SnapshotWriter writer(path, group);
    write_snapshot(*store, apply_ledger(*store, directory), writer);
    const uint64_t digest = store->digest();
    store.reset();
    fs::remove_all(copy);
    if (load_snapshot(path, copy) != digest)
        throw Failure("the snapshot differs from the store. Check the disk and the memory");
}

}  // namespace
}  // namespace assent

int main(int argc, char** argv) try {
    if (argc != 5) throw assent::Failure("export-store is used only by assentctl", 64);
    assent::export_store(argv[1], argv[2], argv[3], argv[4]);
    return 0;
} catch (const std::exception& error) {
    fmt::print(stderr, "assentctl: {}\n", error.what());
    return 1;
}
