// Attaches a Store to its group, and runs its maintenance in the background. Not thread-safe.
#pragma once

#include <chrono>
#include <exception>
#include <optional>
#include <string_view>
#include <vector>

#include "client/storage/jobs.h"
#include "client/storage/store.h"

namespace assent::storage {

// Writes a line to standard error. Thread-safe.
void log_message(std::string_view group, std::string_view message);

class StoredReplica {
  public:
    // Opens the store. The arguments must outlive this object.
    StoredReplica(const Functions& functions, const StoreDirectory& directory,
                  const assent_storage_options_t& options);
    // Waits for the work in the background.
    ~StoredReplica();

    // Serves the group until `stop_fd` is readable. Throws Failure or Damage if it cannot continue.
    void run(int stop_fd);

  private:
    using Clock = std::chrono::steady_clock;
    // A store that has been built from a snapshot, and waits until the current one is unused.
    struct LoadedStore {
        uint64_t token = 0;
        StoreDirectory::Path candidate;
    };

    template <auto kMethod, typename... Arguments>
    static void forward(assent_handle_t handle, Arguments... arguments, void* context);
    void attach();

    void handle_attached(const assent_application_state_t* state);
    void handle_prepare(const assent_entry_t* entry);
    void handle_confirm(const assent_entry_t* entry);
    void handle_query(uint64_t query, const void* data, size_t length);
    void handle_checkpoint_request(uint64_t index);
    void handle_digest(uint64_t index);
    void handle_save(uint64_t token, int fd);
    void handle_load(uint64_t token, int fd, uint64_t length, uint64_t index,
                     const assent_cluster_id_t* cluster);
    void handle_test(uint64_t token, int fd, uint64_t length);

    void finish_batch();
    void report_migration();
    void sync_if_due();
    void report_durable(uint64_t index);
    void use_view(const char* task, std::function<void(const Functions::View&)> work,
                  std::function<void(const char* error)> complete);
    void build_store(uint64_t token, int fd, uint64_t length, std::optional<Position> position);
    void install_loaded_store();
    std::string describe_error(const char* task, const std::exception_ptr& error) const;

    const Functions& functions_;
    const StoreDirectory& directory_;
    const assent_storage_options_t& options_;
    std::optional<Store> store_;
    assent_handle_t handle_ = 0;
    // The exception of a callback, after which the handle is finalized.
    std::exception_ptr failure_;
    assent_cluster_id_t cluster_{};

    // The indexes and the results of the writes that are not committed yet.
    std::vector<std::pair<uint64_t, Response>> batch_;
    Clock::time_point batch_start_;
    uint64_t durable_index_ = 0;
    // The size of the writes that no sync covers yet, and when that sync is due.
    size_t unsynced_bytes_ = 0;
    Clock::time_point sync_due_ = Clock::time_point::max();
    bool is_syncing_ = false, is_comparing_ = false;
    std::optional<LoadedStore> loaded_;
    Jobs jobs_;
};

}  // namespace assent::storage
