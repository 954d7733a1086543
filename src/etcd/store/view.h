// The keys and values of a store at one moment, for reading on any thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "etcd/store/key_index.h"
#include "etcd/store/status.h"
#include "etcd/store/values.h"
#include "etcd/store/work_meter.h"

namespace assent::etcd {

// The maximum size of the keys and values in the result of a transaction or a delete, and of the
// values that a request sorts.
inline constexpr uint64_t kMaxResultBytes = uint64_t{256} << 20;

// The result of a range request without the values, so that a large response can be encoded while
// it is being sent.
struct RangeResult {
    std::vector<RecordPtr> records;
    int64_t count = 0;
    bool has_more = false;
    bool is_keys_only = false;
};

// The values that a response still lacks, because they are not in memory.
struct MissingValues {
    std::shared_ptr<const Values> source;
    // Each string is part of the response.
    std::vector<std::pair<std::string*, RecordPtr>> targets;

    // Completes the response. Blocks on the disk and throws Failure.
    void read() const;
};

// Methods that read values block on the disk and throw Failure if the disk fails.
struct StoreView {
    KeyView keys;
    std::shared_ptr<const Values> values;
    int64_t revision = 0;
    // The revision that includes the changes of the running transaction, if it has made any.
    int64_t staged_revision = 0;
    int64_t compact_revision = 0;
    // The number of events since the last compaction.
    uint64_t history_count = 0;

    // Answers a valid range request, and reads values only to sort by them.
    Status read_range(const pb::RangeRequest& request, WorkMeter& work, RangeResult& result) const;
    // Returns whether read_range() is certain to be quick and to read no values.
    bool is_quick(const pb::RangeRequest& request) const;
    // Sets `holds` to whether the comparison holds for all keys that it names.
    Status compare(const pb::Compare& compare, WorkMeter& work, bool& holds) const;
    // Runs a valid transaction for which is_read_only() is true. If `missing` is not null, it
    // receives the values of the response that are not in memory.
    Status read_txn(const pb::TxnRequest& request, WorkMeter& work, pb::TxnResponse& response,
                    MissingValues* missing = nullptr) const;
    // Returns the checksum for HashKV. It covers the records that are visible at any revision from
    // the compacted revision to `last_revision`. The time is linear in the number of records.
    uint32_t hash_history(int64_t last_revision) const;
};

}  // namespace assent::etcd
