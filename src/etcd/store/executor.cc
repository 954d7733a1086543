#include "etcd/store/executor.h"

#include <fmt/format.h>

namespace assent::etcd {
namespace {

// An upper bound for the encoded size of a KeyValue without its key and value.
constexpr uint64_t kKeyValueOverheadBytes = 64;
// The units for allocating a KeyValue.
constexpr uint64_t kUnitsPerResult = 3;

Status make_result_too_large(uint64_t limit_bytes) {
    return {Code::resource_exhausted,
            fmt::format("assent-etcd: the response would exceed {} KiB; request fewer keys at once",
                        limit_bytes >> 10)};
}

}  // namespace

Status Executor::run(const pb::PutRequest& request, pb::PutResponse* response) {
    // etcd checks the lease first here, but the key first in a transaction.
    if (Status status = check_lease(request); !status.is_ok()) return status;
    if (Status status = check_key(request); !status.is_ok()) return status;
    return execute_put(request, response);
}

Status Executor::run(const pb::DeleteRangeRequest& request, pb::DeleteRangeResponse* response) {
    std::vector<RecordPtr> records;
    Status status;
    const auto collect = [&](const RecordPtr& record) {
        records.push_back(record);
        status = work_.charge(measure_key_changes(1, record->key.size()));
        if (status.is_ok() && request.prev_kv()) status = reserve_result(*record);
        return status.is_ok();
    };
    keys_.visit({request.key(), request.range_end()}, KeyView::kNewest,
                KeyView::Direction::ascending, std::cref(collect));
    if (!status.is_ok()) return status;
    for (const RecordPtr& record : records) {
        data_->stage_deletion(record->key);
        if (response && request.prev_kv()) copy_to_result(record, *response->add_prev_kvs());
    }
    if (response) {
        response->mutable_header()->set_revision(staged_revision());
        response->set_deleted(static_cast<int64_t>(records.size()));
    }
    return {};
}

Status Executor::run(const pb::TxnRequest& request, pb::TxnResponse* response) {
    if (Status status = plan_txn(request); !status.is_ok()) return status;
    if (Status status = execute_txn(request, response); !status.is_ok()) return status;
    if (response) response->mutable_header()->set_revision(staged_revision());
    return {};
}

Status Executor::check_key(const pb::PutRequest& request) const {
    if ((request.ignore_value() || request.ignore_lease()) && !keys_.find(request.key())) {
        return {Code::invalid_argument, "etcdserver: key not found"};
    }
    return {};
}

Status Executor::check_lease(const pb::PutRequest& request) const {
    return request.lease() == 0 || data_->leases().find(request.lease()) ? Status{}
                                                                         : kLeaseNotFound;
}

Status Executor::plan_txn(const pb::TxnRequest& request) {
    bool succeeded = true;
    for (const pb::Compare& compare : request.compare()) {
        if (Status status = peek().compare(compare, work_, succeeded); !status.is_ok())
            return status;
        if (!succeeded) break;
    }
    outcomes_.push_back(succeeded);
    for (const pb::RequestOp& operation : succeeded ? request.success() : request.failure()) {
        Status status;
        if (operation.has_request_txn()) {
            status = plan_txn(operation.request_txn());
        } else if (operation.has_request_put()) {
            status = check_key(operation.request_put());
            if (status.is_ok()) status = check_lease(operation.request_put());
        }
        if (!status.is_ok()) return status;
    }
    return {};
}

Status Executor::execute_txn(const pb::TxnRequest& request, pb::TxnResponse* response) {
    const bool succeeded = outcomes_[next_outcome_++];
    if (response) {
        // The header of a nested transaction is present but empty.
        response->mutable_header();
        response->set_succeeded(succeeded);
    }
    for (const pb::RequestOp& operation : succeeded ? request.success() : request.failure()) {
        Status status =
            execute_operation(operation, response ? response->add_responses() : nullptr);
        if (!status.is_ok()) return status;
    }
    return {};
}

Status Executor::execute_operation(const pb::RequestOp& operation, pb::ResponseOp* response) {
    if (operation.has_request_put()) {
        return execute_put(operation.request_put(),
                           response ? response->mutable_response_put() : nullptr);
    }
    if (operation.has_request_range()) {
        return execute_range(operation.request_range(),
                             response ? response->mutable_response_range() : nullptr);
    }
    if (operation.has_request_delete_range()) {
        return run(operation.request_delete_range(),
                   response ? response->mutable_response_delete_range() : nullptr);
    }
    return execute_txn(operation.request_txn(),
                       response ? response->mutable_response_txn() : nullptr);
}

Status Executor::execute_put(const pb::PutRequest& request, pb::PutResponse* response) {
    const RecordPtr previous = keys_.find(request.key());
    const bool returns_previous = previous && request.prev_kv();
    const bool keeps_value = previous && request.ignore_value();
    Status status = work_.charge(measure_key_changes(1, request.key().size()) +
                                 (keeps_value ? measure_value_read(previous->value_size)
                                              : request.value().size() / kBytesPerUnit));
    if (status.is_ok() && returns_previous) status = reserve_result(*previous);
    if (!status.is_ok()) return status;

    Record record;
    record.key = request.key();
    record.lease = previous && request.ignore_lease() ? previous->lease : request.lease();
    record.create_revision =
        previous ? previous->create_revision : data_->metadata().revision() + 1;
    record.version = previous ? previous->version + 1 : 1;
    data_->stage(std::move(record), keeps_value ? *values_->read(*previous) : request.value());
    has_put_ = true;
    const bool attaches_key = request.lease() && (!previous || previous->lease != request.lease());
    if (attaches_key &&
        data_->leases().find(request.lease())->measure_revocation() > work_.max_units()) {
        return {Code::resource_exhausted,
                "assent-etcd: the lease has too many keys to delete at once; use another lease"};
    }

    if (response) {
        response->mutable_header()->set_revision(staged_revision());
        if (returns_previous) copy_to_result(previous, *response->mutable_prev_kv());
    }
    return {};
}

// The range is read even without a response, because all replicas must find the same errors.
Status Executor::execute_range(const pb::RangeRequest& request, pb::RangeResponse* response) {
    RangeResult result;
    if (Status status = peek().read_range(request, work_, result); !status.is_ok()) return status;
    for (const RecordPtr& record : result.records) {
        if (Status status = reserve_result(*record, !result.is_keys_only); !status.is_ok())
            return status;
    }
    if (response) {
        response->mutable_header()->set_revision(staged_revision());
        response->set_count(result.count);
        response->set_more(result.has_more);
        for (const RecordPtr& record : result.records)
            copy_to_result(record, *response->add_kvs(), !result.is_keys_only);
    }
    return {};
}

void Executor::copy_to_result(const RecordPtr& record, pb::KeyValue& kv, bool with_value) {
    record->copy_to(kv);
    if (!with_value) return;
    if (const Value value = missing_ ? values_->find(*record) : values_->read(*record))
        return kv.set_value(*value);
    missing_->source = values_;
    missing_->targets.emplace_back(kv.mutable_value(), record);
}

Status Executor::reserve_result(const Record& record, bool with_value) {
    const uint64_t bytes =
        kKeyValueOverheadBytes + record.key.size() + (with_value ? record.value_size : 0);
    result_bytes_ += bytes;
    if (result_bytes_ > max_result_bytes_) return make_result_too_large(max_result_bytes_);
    return work_.charge(kUnitsPerResult + bytes / kBytesPerUnit);
}

}  // namespace assent::etcd
