// The data of a store and the primitive changes that keep its parts consistent. Not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "etcd/store/event_log.h"
#include "etcd/store/key_index.h"
#include "etcd/store/lease_table.h"
#include "etcd/store/store.h"

namespace assent::etcd {

class StoreData {
  public:
    // Throws Failure if the image is inconsistent.
    explicit StoreData(StoreImage image);

    // Adds a change to the next revision, and sets the record's mod_revision, sub_revision and ID.
    // All reads see it at once.
    void stage(Record record, std::string_view value);
    void stage_deletion(std::string key);
    void set_progress_listener(std::function<void(size_t)> listener) {
        on_progress_ = std::move(listener);
    }
    // Makes the staged changes, if there are any, the current revision.
    void commit();
    void roll_back();

    // The following methods require that no change is staged.

    void compact(int64_t revision);
    // Raises the revision and compacts all earlier ones.
    void jump_to_revision(int64_t revision);
    bool collect_garbage(size_t max_steps);
    void set_auth(pb::AuthState state);
    StoreChanges take_changes();
    bool has_removable_records() const;

    // Only this class may change the revisions in the metadata.
    pb::StoreMetadata& metadata() { return metadata_; }
    const pb::StoreMetadata& metadata() const { return metadata_; }
    LeaseTable& leases() { return leases_; }
    const LeaseTable& leases() const { return leases_; }
    const KeyIndex& keys() const { return keys_; }
    const EventLog& log() const { return log_; }
    const std::shared_ptr<Values>& values() const { return values_; }
    const std::shared_ptr<const AuthTable>& auth() const { return auth_; }
    // Returns a view that is valid until the next change.
    StoreView peek() const;

    // Returns the revision that commit() would leave.
    int64_t staged_revision() const { return metadata_.revision() + (staged_count_ > 0 ? 1 : 0); }
    uint64_t size_bytes() const {
        return keys_.live_bytes() + log_.size_bytes() + leases_.size_bytes();
    }
    uint64_t digest() const;

  private:
    void load_record(RecordPtr record);
    // Replaces all versions of the record's key.
    void replace_history(RecordPtr record);
    bool has_garbage() const;

    pb::StoreMetadata metadata_;
    KeyIndex keys_;
    EventLog log_;
    LeaseTable leases_;
    const std::shared_ptr<Values> values_;
    std::shared_ptr<const AuthTable> auth_;
    bool has_auth_changed_ = false;
    // The number of events that a compaction has discarded, but that are still in the log.
    size_t compacted_count_ = 0;
    // The number of events at the end of the log that are not committed.
    size_t staged_count_ = 0;
    // The number of events at the start of the log that are at the compacted revision and whose
    // keys have no obsolete versions left.
    size_t collected_count_ = 0;
    std::vector<RecordPtr> added_records_;
    // They leave the disk in this order, so that a deletion outlives the version that it hides.
    std::deque<RecordPtr> removed_records_;
    // See Store::set_progress_listener().
    std::function<void(size_t)> on_progress_;
};

}  // namespace assent::etcd
