#include "client/storage/store.h"

#include <fmt/format.h>

namespace assent::storage {

namespace {

constexpr size_t kMaxResultBytes = 1'000'000;

assent_entry_t make_request(const void* data, size_t length, uint32_t version) {
    assent_entry_t request{};
    request.size = sizeof request;
    request.data = data;
    request.length = length;
    request.version = version;
    request.caller.principal = "";
    return request;
}

}  // namespace

void require_supported_version(Versions versions, uint32_t release, const char* object) {
    if (versions.active <= release) return;
    throw Failure(fmt::format("{} has version {}, but the application has version {}. Upgrade the "
                              "application",
                              object, versions.active, release),
                  kExitConfig);
}

Store::Store(const Functions& functions, const StoreDirectory& directory, uint32_t release)
    : functions_(functions) {
    const std::optional<std::string> marker = directory.prepare_store();
    const std::string stored = functions_.open(directory.store());
    closer_.emplace(functions_);
    has_existing_data_ = !marker && stored.empty();
    if (has_existing_data_) return;
    if (marker != "") {
        position_ = parse_position(marker.value_or(stored));
        require_supported_version(position_.versions, release, "the store");
    } else if (const Response created = migrate(make_request(nullptr, 0, 1), 1);
               created.is_refusal) {
        throw Failure("cannot initialize a new store: " + created.bytes);
    }
    // After a crash of the process, the last commits may exist only in the page cache.
    commit(true);
    if (marker) directory.remove_marker();
}

std::string Store::describe_failed_migration() const {
    const auto [active, attempted] = position_.versions;
    if (active == attempted) return {};
    return fmt::format("the migration from version {} to {} has failed{}. Repair it in version {}",
                       active, attempted, migration_error_.empty() ? "" : ": " + migration_error_,
                       attempted + 1);
}

Response Store::migrate(assent_entry_t write, uint32_t first) {
    const uint32_t last = write.version;
    write.data = nullptr;
    write.length = 0;
    functions_.savepoint();
    for (write.version = first; write.version <= last; ++write.version) {
        if (Response response = functions_.migrate(write); response.is_refusal) {
            functions_.rollback();
            return response;
        }
    }
    return {};
}

Response Store::apply(const assent_entry_t& entry, const assent_cluster_id_t& cluster) {
    Versions& versions = position_.versions;
    if (entry.version > versions.attempted) {
        const Response migrated = migrate(entry, versions.active + 1);
        versions = {migrated.is_refusal ? versions.active : entry.version, entry.version};
        migration_error_ = migrated.bytes;
    }
    assent_entry_t write = entry;
    write.version = versions.active;
    functions_.savepoint();
    Response response = functions_.apply(write);
    if (response.bytes.size() > kMaxResultBytes) {
        response = {fmt::format("the result has {} bytes, but the limit is {}. Return less, and "
                                "read the rest with queries",
                                response.bytes.size(), kMaxResultBytes),
                    true};
    }
    if (response.is_refusal) functions_.rollback();
    position_.cluster = cluster;
    position_.index = entry.index;
    return response;
}

Response Store::query(const void* data, size_t length) const {
    return functions_.query(make_request(data, length, position_.versions.active));
}

}  // namespace assent::storage
