// Runs one valid put, delete or transaction.
#pragma once

#include <cstdint>
#include <vector>

#include "etcd/store/store_data.h"

namespace assent::etcd {

// The executor only stages changes; its owner commits them or rolls them back. Each response may be
// null, which affects neither the changes nor the status.
class Executor {
  public:
    // The arguments must outlive the executor. See EntryContext for `missing`.
    Executor(StoreData& data, WorkMeter& work, MissingValues* missing, uint64_t max_result_bytes)
        : data_(&data), keys_(data.keys()), values_(data.values()), work_(work), missing_(missing),
          max_result_bytes_(max_result_bytes) {}
    // Creates an executor that may run only read-only transactions.
    Executor(const StoreView& view, WorkMeter& work, MissingValues* missing)
        : view_(&view), keys_(view.keys), values_(view.values), work_(work), missing_(missing) {}

    Status run(const pb::PutRequest& request, pb::PutResponse* response);
    Status run(const pb::DeleteRangeRequest& request, pb::DeleteRangeResponse* response);
    Status run(const pb::TxnRequest& request, pb::TxnResponse* response);

    bool has_put() const { return has_put_; }

  private:
    Status check_key(const pb::PutRequest& request) const;
    Status check_lease(const pb::PutRequest& request) const;
    // Chooses all branches and checks their puts. Even nested comparisons see the state before the
    // transaction.
    Status plan_txn(const pb::TxnRequest& request);
    Status execute_txn(const pb::TxnRequest& request, pb::TxnResponse* response);
    Status execute_operation(const pb::RequestOp& operation, pb::ResponseOp* response);
    Status execute_put(const pb::PutRequest& request, pb::PutResponse* response);
    Status execute_range(const pb::RangeRequest& request, pb::RangeResponse* response);
    // Counts a record toward `max_result_bytes_` and the work of copying it.
    Status reserve_result(const Record& record, bool with_value = true);
    void copy_to_result(const RecordPtr& record, pb::KeyValue& kv, bool with_value = true);
    StoreView peek() const { return data_ ? data_->peek() : *view_; }
    int64_t staged_revision() const { return data_ ? data_->staged_revision() : view_->revision; }

    // Exactly one of these two members is not null.
    StoreData* const data_ = nullptr;
    const StoreView* const view_ = nullptr;
    const KeyView& keys_;
    const std::shared_ptr<const Values> values_;
    WorkMeter& work_;
    MissingValues* const missing_;
    const uint64_t max_result_bytes_ = kMaxResultBytes;
    // Whether the comparisons of each transaction hold, in the order of execution.
    std::vector<bool> outcomes_;
    size_t next_outcome_ = 0;
    uint64_t result_bytes_ = 0;
    bool has_put_ = false;
};

}  // namespace assent::etcd
