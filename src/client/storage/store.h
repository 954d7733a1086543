// An author's open store with its position. It applies writes in batches, and migrates the state.
// Not thread-safe. A local failure throws Failure or Damage, and only the destructor may follow.
#pragma once

#include <string>

#include "client/storage/functions.h"
#include "client/storage/position.h"
#include "client/storage/store_directory.h"

namespace assent::storage {

// Throws Failure if a state with these versions is too new for the application's `release`.
void require_supported_version(Versions versions, uint32_t release, const char* object);

class Store {
  public:
    // Opens or creates the store, and makes it durable. `functions` must outlive this object.
    Store(const Functions& functions, const StoreDirectory& directory, uint32_t release);

    // Includes the writes that are not committed yet.
    const Position& position() const { return position_; }
    // Returns whether the store has data from before the application used assent.
    bool has_existing_data() const { return has_existing_data_; }
    // Returns why the last migration has failed, or an empty string if it has not.
    std::string describe_failed_migration() const;

    // `cluster` is the cluster that has confirmed the write.
    Response apply(const assent_entry_t& entry, const assent_cluster_id_t& cluster);
    Response query(const void* data, size_t length) const;
    void commit(bool is_durable) { functions_.commit(format_position(position_), is_durable); }

  private:
    struct Closer {
        const Functions& functions;
        ~Closer() { functions.close(); }
    };

    // Runs the migrations from `first` to `write.version` as one change.
    Response migrate(assent_entry_t write, uint32_t first);

    const Functions& functions_;
    std::optional<Closer> closer_;
    Position position_;
    bool has_existing_data_ = false;
    std::string migration_error_;
};

}  // namespace assent::storage
