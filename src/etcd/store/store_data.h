// The data of a store and the primitive changes that keep its parts consistent. Not thread-safe.
#pragma once

#include <cstdint>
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

    // Adds a change to the next revision, and sets the record's mod_revision and sub_revision. All
    // reads see it at once.
    void stage(Record record);
    void stage_deletion(std::string key);
    // Makes the staged changes, if there are any, the current revision.
    void commit();
    void roll_back();

    // The following methods require that no change is staged.

    void compact(int64_t revision);
    // Raises the revision and compacts all earlier ones.
    void jump_to_revision(int64_t revision);
    // Replaces all versions of a key without an event. The record must be earlier than the compacted
    // revision.
    void import_record(Record record);
    bool collect_garbage(size_t max_steps);
    StoreImage make_image() const;
    StoreChanges take_changes();

    // Only this class may change the revisions in the metadata.
    pb::StoreMetadata& metadata() { return metadata_; }
    const pb::StoreMetadata& metadata() const { return metadata_; }
    LeaseTable& leases() { return leases_; }
    const LeaseTable& leases() const { return leases_; }
    const KeyIndex& keys() const { return keys_; }
    const EventLog& log() const { return log_; }

    // Returns the revision that commit() would leave.
    int64_t staged_revision() const { return metadata_.revision() + (staged_count_ > 0 ? 1 : 0); }
    uint64_t size_bytes() const {
        return keys_.live_bytes() + log_.size_bytes() + leases_.size_bytes();
    }
    uint64_t digest() const;

  private:
    void load_record(RecordPtr record);
    bool has_garbage() const;

    pb::StoreMetadata metadata_;
    KeyIndex keys_;
    EventLog log_;
    LeaseTable leases_;
    // The number of events at the end of the log that are not committed.
    size_t staged_count_ = 0;
    // The number of events at the start of the log that are at the compacted revision and whose keys
    // have no obsolete versions left.
    size_t collected_count_ = 0;
    // At least the sub_revision of every record, including those in `removed_records_`.
    uint32_t max_sub_revision_ = 0;
    std::vector<RecordPtr> added_records_;
    std::vector<RecordPtr> removed_records_;
};

}  // namespace assent::etcd
