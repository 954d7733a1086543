// The directory of a replica, whose layout assent_storage_run(3) describes. A new store is built in
// a temporary directory and then renamed. It contains a marker with its position until the storage
// has committed that position. The methods throw Failure or std::filesystem::filesystem_error.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "common/base/fd.h"

namespace assent::storage {

class StoreDirectory {
  public:
    using Path = std::filesystem::path;

    // Creates and locks the directory, and deletes its temporary files.
    explicit StoreDirectory(const Path& path);

    Path store() const { return path_ / "store"; }
    Path temporary() const { return path_ / "tmp"; }

    // Creates an empty store with an empty marker, unless a complete store exists. Returns the
    // contents of the marker, if the store has one.
    std::optional<std::string> prepare_store() const;
    void remove_marker() const;
    // Returns the new path of the store.
    Path set_store_aside() const;

    // These two methods are thread-safe.
    Path create_candidate() const;
    // Adds the marker, and syncs all files.
    static void seal_candidate(const Path& candidate, const std::string& position);
    // Makes a sealed candidate the store. Returns a temporary directory with the previous store.
    Path install_candidate(const Path& candidate) const;

  private:
    const Path path_;
    Fd lock_;
};

}  // namespace assent::storage
