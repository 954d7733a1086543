// Stores the node's ballot and identity in two files with the same contents. The files are written
// and synced one at a time, and the copy that is known to be intact is written last. A damaged copy
// or a series of failed writes therefore cannot roll the state back.
#pragma once

#include "consensus/ledger/env.h"
#include "consensus/ledger/format.h"

namespace assent::ledger {

class StateFile {
  public:
    StateFile(Env& env, std::string dir) : env_(env), dir_(std::move(dir)) {}

    // Reads the newest valid copy into `block`. Returns false if neither file exists. Throws
    // Failure if no copy is valid and readable, or if a copy has an unsupported version. With
    // Access::read, no file is modified, and format() and save() must not be called afterwards.
    bool load(StateBlock& block, Env::Access access = Env::Access::write);
    // Creates both files. After a crash, either no file exists or at least one file is intact.
    Result<void> format(const StateBlock& block);
    // Writes and syncs both copies. Requires a successful load() or format().
    Result<void> save(const StateBlock& block);
    // Writes and syncs only the first copy, which load() prefers among equal sequence numbers. The
    // caller must be able to reconstruct `block` from the second copy, which must be intact.
    Result<void> save_first_copy(const StateBlock& block);
    // Makes the next save() write this copy first.
    void mark_damaged(int copy) { intact_copy_ = 1 - copy; }
    uint64_t syncs() const { return syncs_; }

    static constexpr const char* kNames[2] = {"state-a", "state-b"};

  private:
    Result<void> write(File& file, const StateBlock& block);
    std::string path(int copy) const { return dir_ + "/" + kNames[copy]; }

    Env& env_;
    std::string dir_;
    std::unique_ptr<File> files_[2];
    // The index in files_ of a copy that is known to hold the newest block.
    int intact_copy_ = 1;
    uint64_t syncs_ = 0;
};

}  // namespace assent::ledger
