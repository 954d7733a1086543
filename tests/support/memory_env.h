// An in-memory file system with fault injection, for tests and the simulator. All random decisions
// derive from a seed.
//
// In a simulated power loss, each 512-byte sector of an unsynced write and each unsynced directory
// change may or may not survive. As on Linux, the data of a failed sync remains readable until
// drop_cache(), and no later sync makes it durable.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <map>
#include <mutex>
#include <set>

#include "consensus/ledger/env.h"

namespace assent::ledger {

// This class is thread-safe.
class FaultEnv : public Env {
  public:
    enum class Op { open, write, sync, rename, unlink, sync_dir };
    static constexpr size_t kOps = 6;
    // How much unsynced data a crash loses.
    enum class Loss {
        // All unsynced data is lost.
        everything,
        // A random part is lost.
        some,
        // Random sectors of each write are lost.
        holes,
        // Nothing is lost, because only the process crashed.
        nothing,
        // Like `some`, but the 4 KiB blocks that were being written can also be destroyed.
        blocks,
    };

    explicit FaultEnv(uint64_t seed = 1);
    ~FaultEnv() override;

    Result<std::unique_ptr<File>> open(const std::string& path, Access access) override;
    Result<std::vector<std::string>> list(const std::string& dir) override;
    Result<void> rename(const std::string& from, const std::string& to) override;
    Result<void> unlink(const std::string& path) override;
    Result<void> sync_dir(const std::string& dir) override;
    FileSystemSpace space(const std::string& dir) override;
    Result<std::unique_ptr<Lock>> lock(const std::string& dir) override;

    // Simulates a crash. Open files become unusable, locks are released, and synced data survives.
    void crash(Loss loss = Loss::some);
    // Makes the nth next operation of this kind fail once. A failing write stores a random part of
    // its data.
    void fail(Op op, uint64_t nth = 1);
    // Makes the injected failures of writes and renames count as a lack of space, which a
    // copy-on-write file system can report for any change.
    void fail_with_shortages() { fails_with_shortages_ = true; }
    // Cancels all pending failures.
    void cancel_failures();
    // Sets the number of bytes by which all files together can grow before the disk is full.
    void set_free_bytes(uint64_t bytes);
    // Sets a hook that is called with the path before each operation. An empty function removes it.
    void on_operation(std::function<void(Op, const std::string&)> hook);

    // Direct access to file contents, for tests that corrupt them. Changes are durable immediately.
    std::string contents(const std::string& path) const;
    void set_contents(const std::string& path, const std::string& bytes);
    void flip_bit(const std::string& path, uint64_t offset, unsigned bit);
    bool exists(const std::string& path) const;
    uint64_t operations(Op op) const;
    // Returns the number of operations that failed by injection or because the disk was full.
    uint64_t failed() const;

    // Corrupts a file on disk. If `visible` is false, readers notice only after the cache is
    // dropped.
    void damage(const std::string& path, uint64_t offset, std::string_view bytes, bool visible);
    // Makes reads of the sector at `offset` fail until it is overwritten.
    void lose_sector(const std::string& path, uint64_t offset, bool visible);
    // Fills the 4 KiB block at `offset` with garbage or zeros, or makes it unreadable until it is
    // overwritten.
    void destroy_block(const std::string& path, uint64_t offset, bool visible);
    // Returns the files that would remain after a crash with Loss::everything.
    std::map<std::string, std::string> durable() const;
    // Deletes all files.
    void wipe();

  private:
    struct Inode;
    class MemoryFile;
    class MemoryLock;
    struct NameChange {
        // The name that is removed, or empty.
        std::string from;
        // The name that is linked to `inode`, or empty.
        std::string to;
        std::shared_ptr<Inode> inode;
    };

    uint64_t next_random();
    // Counts the operation and returns whether it must fail.
    bool should_fail(Op op, const std::string& path);
    // Allocates up to `bytes` bytes of free space and returns the amount allocated.
    uint64_t allocate_space(uint64_t bytes);
    void apply_write(Inode& inode, uint64_t offset, const std::string& bytes, Loss loss);
    void destroy_block(Inode& inode, uint64_t offset, bool visible);
    static void apply_change(std::map<std::string, std::shared_ptr<Inode>>& names,
                             const NameChange& change);

    mutable std::mutex mutex_;
    uint64_t seed_;
    // The number of crashes so far.
    uint64_t generation_ = 0;
    // The directory entries as processes see them.
    std::map<std::string, std::shared_ptr<Inode>> names_;
    // The directory entries that are on disk.
    std::map<std::string, std::shared_ptr<Inode>> durable_;
    // The unsynced changes that turn durable_ into names_.
    std::vector<NameChange> changes_;
    std::set<std::string> locks_;
    // For each kind of operation, when it is set to fail, or 0 if it is not.
    std::array<uint64_t, kOps> failing_{};
    std::array<uint64_t, kOps> counts_{};
    uint64_t failed_ = 0;
    std::atomic<bool> fails_with_shortages_ = false;
    uint64_t free_bytes_ = UINT64_MAX;
    std::function<void(Op, const std::string&)> hook_;
};

}  // namespace assent::ledger
