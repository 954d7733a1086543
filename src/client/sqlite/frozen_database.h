// A read transaction on a database, which is the view of assent_storage_t. One thread at a time may
// use an object. The functions throw Failure or Damage.
#pragma once

#include <string>

#include "client/sqlite/connection.h"

namespace assent::sqlite {

class FrozenDatabase {
  public:
    explicit FrozenDatabase(std::string path);

    // Writes a database file with the same pages.
    void save(int fd) const;
    // Covers the schema and the rows, but neither the position nor the layout of the pages.
    uint64_t compute_checksum() const;

  private:
    uint64_t hash_table(const std::string& name, bool has_rowid) const;

    const std::string path_;
    const Connection db_;
};

// Copies a saved database from `fd` to the new file `path`, and checks it.
void load_database(int fd, const std::string& path);

}  // namespace assent::sqlite
