#include "etcd/store/store_data.h"

#include <algorithm>
#include <utility>

#include "common/base/failure.h"
#include "etcd/store/checksum.h"

namespace assent::etcd {
namespace {

void require_of_image(bool condition, const char* problem) {
    if (condition) return;
    throw Failure(std::string("cannot load the stored state, because ") + problem +
                  "; replace it with the state of another node or with a snapshot");
}

}  // namespace

StoreData::StoreData(StoreImage image)
    : metadata_(std::move(image.metadata)),
      values_(std::make_shared<Values>(std::move(image.read_value), image.next_id)),
      auth_(std::make_shared<const AuthTable>(std::move(image.auth))) {
    require_of_image(metadata_.revision() >= 1 && metadata_.compact_revision() >= 0 &&
                         metadata_.compact_revision() <= metadata_.revision(),
                     "its revisions are invalid");
    require_of_image(uint64_t(metadata_.lease_time().now_us()) < uint64_t{1} << 62,
                     "its lease time is invalid");
    if (metadata_.quota_bytes() == 0) metadata_.set_quota_bytes(kDefaultQuotaBytes);
    for (pb::Lease& lease : image.leases) {
        require_of_image(lease.id() != 0 && !leases_.find(lease.id()),
                         "a lease ID is zero or not unique");
        leases_.put(std::move(lease));
    }
    StoreChanges already_stored;
    leases_.take_changes(already_stored);

    std::pair<int64_t, uint32_t> last_event{0, UINT32_MAX};
    for (RecordPtr& record : image.records) {
        require_of_image(record && !record->key.empty() && record->version >= 0 &&
                             record->mod_revision > 0 && record->id < image.next_id,
                         "a record is invalid");
        require_of_image(record->mod_revision <= metadata_.revision(),
                         "a record is later than the current revision");
        // Imported records can be out of order, but they precede all events.
        const std::pair position{record->mod_revision, record->sub_revision};
        require_of_image(position > last_event, "its records are out of order");
        if (record->mod_revision >= metadata_.compact_revision()) last_event = position;
        load_record(std::move(record));
    }
    const std::string_view zero("\0", 1);
    keys_.visit({zero, zero}, KeyIndex::kNewest, KeyIndex::Direction::ascending,
                [this](const RecordPtr& record) {
                    require_of_image(record->lease == 0 || leases_.find(record->lease),
                                     "the lease of a key is missing");
                    leases_.move_key(nullptr, record.get());
                    return true;
                });
    collected_count_ = log_.find(metadata_.compact_revision() + 1);
}

void StoreData::load_record(RecordPtr record) {
    const int64_t compacted = metadata_.compact_revision();
    if (record->mod_revision < compacted) return replace_history(std::move(record));
    RecordPtr previous = keys_.append(record);
    if (record->mod_revision == compacted) {
        previous = nullptr;
        if (RecordPtr obsolete = keys_.remove_obsolete(record->key, compacted))
            removed_records_.push_back(std::move(obsolete));
    }
    log_.push_newest({std::move(record), std::move(previous)});
}

void StoreData::replace_history(RecordPtr record) {
    while (RecordPtr old = keys_.remove_oldest(record->key))
        removed_records_.push_back(std::move(old));
    if (record->is_deletion()) {
        removed_records_.push_back(std::move(record));
    } else {
        keys_.append(std::move(record));
    }
}

void StoreData::stage(Record record, std::string_view value) {
    record.mod_revision = metadata_.revision() + 1;
    record.sub_revision = static_cast<uint32_t>(staged_count_++);
    record.value_size = static_cast<uint32_t>(value.size());
    record.value_hash = hash_bytes(value);
    record.id =
        values_->push_newest(value.empty() ? nullptr : std::make_shared<const std::string>(value));
    RecordPtr shared = std::make_shared<const Record>(std::move(record));
    RecordPtr previous = keys_.append(shared);
    leases_.move_key(previous.get(), shared.get());
    log_.push_newest({std::move(shared), std::move(previous)});
    constexpr size_t kChangesPerReport = 4096;
    if (on_progress_ && staged_count_ % kChangesPerReport == 0) on_progress_(staged_count_);
}

void StoreData::stage_deletion(std::string key) { stage({std::move(key)}, {}); }

void StoreData::commit() {
    if (staged_count_ == 0) return;
    const auto& events = log_.events();
    for (size_t i = events.size() - staged_count_; i < events.size(); ++i) {
        added_records_.push_back(events[i].record);
    }
    metadata_.set_revision(metadata_.revision() + 1);
    staged_count_ = 0;
}

void StoreData::roll_back() {
    for (; staged_count_ > 0; --staged_count_) {
        const Event event = log_.pop_newest();
        keys_.remove_newest(event.record->key);
        values_->pop_newest();
        leases_.move_key(event.record.get(), event.previous.get());
    }
}

void StoreData::compact(int64_t revision) {
    metadata_.set_compact_revision(revision);
    log_.compact(revision);
    compacted_count_ = log_.find(revision);
    collected_count_ = 0;
}

void StoreData::jump_to_revision(int64_t revision) {
    metadata_.set_revision(revision);
    compact(revision);
}

void StoreData::set_auth(pb::AuthState state) {
    auth_ = std::make_shared<const AuthTable>(std::move(state));
    has_auth_changed_ = true;
}

bool StoreData::has_garbage() const {
    const auto& events = log_.events();
    return collected_count_ < events.size() &&
           events[collected_count_].record->mod_revision <= metadata_.compact_revision();
}

// The versions of a key are removed oldest first, so a deletion outlives the version that it hides
// in every image.
bool StoreData::collect_garbage(size_t max_steps) {
    const int64_t compacted = metadata_.compact_revision();
    for (; max_steps > 0 && has_garbage(); --max_steps) {
        const Record& record = *log_.events()[collected_count_].record;
        if (RecordPtr obsolete = keys_.remove_obsolete(record.key, compacted)) {
            removed_records_.push_back(std::move(obsolete));
        } else if (record.mod_revision < compacted) {
            log_.pop_oldest();
            --compacted_count_;
        } else {
            ++collected_count_;
        }
    }
    return has_garbage();
}

StoreView StoreData::peek() const {
    return {keys_,
            values_,
            metadata_.revision(),
            staged_revision(),
            metadata_.compact_revision(),
            log_.events().size() - compacted_count_};
}

// No thread can obtain a new pointer to a record of which this class has the only one.
bool StoreData::has_removable_records() const {
    return !removed_records_.empty() && removed_records_.front().use_count() == 1;
}

StoreChanges StoreData::take_changes() {
    constexpr size_t kMaxRemovals = 65'536;
    StoreChanges changes;
    changes.metadata = metadata_;
    if (std::exchange(has_auth_changed_, false)) changes.auth = auth_;
    changes.added_records = std::exchange(added_records_, {});
    while (has_removable_records() && changes.removed_records.size() < kMaxRemovals) {
        changes.removed_records.push_back(std::move(removed_records_.front()));
        removed_records_.pop_front();
    }
    leases_.take_changes(changes);
    changes.values = values_;
    changes.next_id = values_->next_id();
    return changes;
}

uint64_t StoreData::digest() const {
    return keys_.live_digest() + leases_.digest() + auth_->digest() + hash_metadata(metadata_);
}

}  // namespace assent::etcd
