// Calls the functions of an author's storage. Each method may be used in the threads that
// assent_storage_t permits for its function. A local failure throws Failure or Damage.
#pragma once

#include <memory>
#include <string>

#include "client/storage/output.h"

namespace assent::storage {

// The result of a request, or the reason for its refusal, which is never empty.
struct Response {
    std::string bytes;
    bool is_refusal = false;
};

class Functions {
  public:
    // Releases the view when its last copy is destroyed.
    using View = std::shared_ptr<void>;

    // Throws Failure if a required function is missing.
    Functions(const assent_storage_t& functions, void* context);

    std::string open(const std::string& directory) const;
    void close() const noexcept;
    // A failure of these two functions is a refusal, because they change nothing.
    Response check(const assent_entry_t& write) const;
    Response query(const assent_entry_t& question) const;
    void savepoint() const;
    Response apply(const assent_entry_t& write) const;
    Response migrate(const assent_entry_t& write) const;
    void rollback() const;
    void commit(const std::string& position, bool is_durable) const;
    // Returns false if the storage has no such function.
    bool sync() const;
    View freeze() const;
    void save(const View& view, int fd) const;
    uint64_t compute_checksum(const View& view) const;
    void load(int fd, const std::string& directory) const;

  private:
    Response call(const char* name, auto function, auto... arguments) const;
    std::string require(const char* name, auto function, auto... arguments) const;
    uint64_t hash_saved_bytes(const View& view) const;

    const assent_storage_t functions_;
    void* const context_;
};

}  // namespace assent::storage
