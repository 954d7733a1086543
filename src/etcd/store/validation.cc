#include "etcd/store/validation.h"

#include <algorithm>
#include <map>
#include <set>
#include <string_view>

namespace assent::etcd {
namespace {

using Operations = google::protobuf::RepeatedPtrField<pb::RequestOp>;

// Each level nests two messages, and protobuf cannot parse a ledger entry that nests more than 100.
constexpr int kMaxTxnDepth = 32;
constexpr int64_t kMaxLeaseTtlSeconds = 9'000'000'000;

Status make_invalid(const char* message) { return {Code::invalid_argument, message}; }

Status validate_key(const std::string& key) {
    return key.empty() ? make_invalid("etcdserver: key is not provided") : Status{};
}

Status validate_put(const pb::PutRequest& request) {
    if (Status status = validate_key(request.key()); !status.is_ok()) return status;
    if (request.ignore_value() && !request.value().empty()) {
        return make_invalid("etcdserver: value is provided");
    }
    if (request.ignore_lease() && request.lease() != 0) {
        return make_invalid("etcdserver: lease is provided");
    }
    return {};
}

// The longest list of a transaction reduces the length that its nested transactions may have.
Status validate_txn_shape(const pb::TxnRequest& request, int allowed, int depth) {
    allowed -= std::max({request.compare_size(), request.success_size(), request.failure_size()});
    if (allowed < 0) return make_invalid("etcdserver: too many operations in txn request");
    if (depth > kMaxTxnDepth) {
        return make_invalid("assent-etcd: transactions may be nested at most 32 levels deep");
    }
    for (const Operations* branch : {&request.success(), &request.failure()}) {
        for (const pb::RequestOp& operation : *branch) {
            if (operation.request_case() == pb::RequestOp::REQUEST_NOT_SET) {
                return make_invalid(
                    "assent-etcd: each operation of a transaction must contain one request");
            }
            if (!operation.has_request_txn()) continue;
            Status status = validate_txn_shape(operation.request_txn(), allowed, depth + 1);
            if (!status.is_ok()) return status;
        }
    }
    return {};
}

Status validate_txn_parts(const pb::TxnRequest& request) {
    for (const pb::Compare& compare : request.compare()) {
        if (Status status = validate_key(compare.key()); !status.is_ok()) return status;
    }
    for (const Operations* branch : {&request.success(), &request.failure()}) {
        for (const pb::RequestOp& operation : *branch) {
            Status status;
            if (operation.has_request_range()) {
                status = validate_range(operation.request_range());
            } else if (operation.has_request_put()) {
                status = validate_put(operation.request_put());
            } else if (operation.has_request_delete_range()) {
                status = validate_key(operation.request_delete_range().key());
            } else {
                status = validate_txn_parts(operation.request_txn());
            }
            if (!status.is_ok()) return status;
        }
    }
    return {};
}

// The keys that a branch of a transaction puts and deletes. It points into the request.
class WriteSet {
  public:
    // Returns false if the branch puts a key twice, or both puts and deletes it. Like etcd, it does
    // not notice that a nested transaction deletes a key that an earlier nested one puts.
    bool add_branch(const Operations& operations) {
        for (const pb::RequestOp& operation : operations) {
            if (!operation.has_request_delete_range()) continue;
            const pb::DeleteRangeRequest& request = operation.request_delete_range();
            if (request.range_end().empty()) {
                deleted_keys_.insert(request.key());
            } else {
                // Here, etcd treats a zero byte as an ordinary end, which makes the range empty.
                add_deleted_range(request.key(), request.range_end());
            }
        }
        for (const pb::RequestOp& operation : operations) {
            if (operation.has_request_txn() && !add_txn(operation.request_txn())) return false;
        }
        return std::all_of(operations.begin(), operations.end(), [this](const auto& operation) {
            return !operation.has_request_put() || add_put(operation.request_put().key());
        });
    }

  private:
    bool add_txn(const pb::TxnRequest& request) {
        WriteSet success, failure;
        if (!success.add_branch(request.success()) || !failure.add_branch(request.failure())) {
            return false;
        }
        // Only one branch runs, so both may put the same key.
        success.put_keys_.merge(failure.put_keys_);
        for (const std::string_view key : success.put_keys_) {
            if (!add_put(key)) return false;
        }
        for (WriteSet* branch : {&success, &failure}) {
            deleted_keys_.merge(branch->deleted_keys_);
            for (const auto& [first, end] : branch->deleted_ranges_) add_deleted_range(first, end);
        }
        return true;
    }

    bool add_put(std::string_view key) {
        const auto after = deleted_ranges_.upper_bound(key);
        if (after != deleted_ranges_.begin() && key < std::prev(after)->second) return false;
        return !deleted_keys_.contains(key) && put_keys_.insert(key).second;
    }

    void add_deleted_range(std::string_view first, std::string_view end) {
        if (end <= first) return;
        auto other = deleted_ranges_.upper_bound(first);
        if (other != deleted_ranges_.begin() && first <= std::prev(other)->second) --other;
        while (other != deleted_ranges_.end() && other->first <= end) {
            first = std::min(first, other->first);
            end = std::max(end, other->second);
            other = deleted_ranges_.erase(other);
        }
        deleted_ranges_.emplace(first, end);
    }

    std::set<std::string_view> put_keys_;
    std::set<std::string_view> deleted_keys_;
    // Disjoint ranges, each from its first key to its end.
    std::map<std::string_view, std::string_view> deleted_ranges_;
};

bool has_duplicate_key(const Operations& operations) {
    // This is the common case, and needs no allocation.
    if (operations.size() == 1 && !operations[0].has_request_txn()) return false;
    return !WriteSet().add_branch(operations);
}

bool contains_operation(const pb::TxnRequest& request, pb::RequestOp::RequestCase kind) {
    const auto matches = [kind](const pb::RequestOp& operation) {
        return operation.request_case() == kind ||
               (operation.has_request_txn() && contains_operation(operation.request_txn(), kind));
    };
    return std::any_of(request.success().begin(), request.success().end(), matches) ||
           std::any_of(request.failure().begin(), request.failure().end(), matches);
}

Status validate_alarm(const pb::AlarmRequest& request) {
    if (!pb::AlarmRequest::AlarmAction_IsValid(request.action()) ||
        !pb::AlarmType_IsValid(request.alarm())) {
        return make_invalid("assent-etcd: the alarm action or type is unknown");
    }
    if (request.action() == pb::AlarmRequest::ACTIVATE && request.alarm() == pb::CORRUPT) {
        return {Code::unimplemented, "assent-etcd: only the NOSPACE alarm can be activated"};
    }
    return {};
}

Status validate_txn(const pb::TxnRequest& request, int max_operations) {
    if (Status status = validate_txn_shape(request, max_operations, 1); !status.is_ok()) {
        return status;
    }
    if (Status status = validate_txn_parts(request); !status.is_ok()) return status;
    if (has_duplicate_key(request.success()) || has_duplicate_key(request.failure())) {
        return make_invalid("etcdserver: duplicate key given in txn request");
    }
    return {};
}

Status validate_kind(const pb::Command& command, int max_operations) {
    switch (command.kind_case()) {
        case pb::Command::kPut: return validate_put(command.put());
        case pb::Command::kDeleteRange: return validate_key(command.delete_range().key());
        case pb::Command::kTxn: return validate_txn(command.txn(), max_operations);
        case pb::Command::kGrant:
            if (command.grant().ttl() <= kMaxLeaseTtlSeconds) return {};
            return {Code::out_of_range, "etcdserver: too large lease TTL"};
        case pb::Command::kAlarm: return validate_alarm(command.alarm());
        case pb::Command::kBumpRevision:
            if (command.bump_revision().minimum() <= kMaxRevision) return {};
            return {Code::out_of_range, "assent-etcd: the revision must not exceed 2^62"};
        case pb::Command::KIND_NOT_SET:
            return {Code::unimplemented, "assent-etcd: this version does not know the command"};
        default: return {};
    }
}

}  // namespace

Status validate_range(const pb::RangeRequest& request) {
    if (Status status = validate_key(request.key()); !status.is_ok()) return status;
    if (!pb::RangeRequest::SortOrder_IsValid(request.sort_order()) ||
        !pb::RangeRequest::SortTarget_IsValid(request.sort_target())) {
        return make_invalid("etcdserver: invalid sort option");
    }
    return {};
}

Status validate_contents(const pb::Command& command) {
    return validate_kind(command, RequestLimits::kHighestOperations);
}

Status validate_command(const pb::Command& command, const RequestLimits& limits) {
    if (Status status = validate_kind(command, limits.max_txn_operations); !status.is_ok())
        return status;
    return command.ByteSizeLong() > limits.max_bytes ? kTooLarge : Status{};
}

Status validate_imported_key(const pb::KeyValue& kv) {
    if (Status status = validate_key(kv.key()); !status.is_ok()) return status;
    if (kv.version() < 1 || kv.version() > kMaxRevision || kv.create_revision() < 1 ||
        kv.mod_revision() < kv.create_revision() || kv.mod_revision() > kMaxRevision) {
        return make_invalid("assent-etcd: an imported key has an invalid version or revision");
    }
    return kv.ByteSizeLong() > RequestLimits::kHighestBytes ? kTooLarge : Status{};
}

bool is_read_only(const pb::TxnRequest& request) {
    return !contains_put(request) &&
           !contains_operation(request, pb::RequestOp::kRequestDeleteRange);
}

bool contains_put(const pb::TxnRequest& request) {
    return contains_operation(request, pb::RequestOp::kRequestPut);
}

}  // namespace assent::etcd
