#include "etcd/store/permissions.h"

namespace assent::etcd {

Status PermissionCheck::check_command(const pb::Command& command) {
    if (auth_.check_root(caller_).is_ok()) return {};
    switch (command.kind_case()) {
        // Clients cannot submit these commands. A fragment is checked when it is complete.
        case pb::Command::kExpire:
        case pb::Command::kSetQuotaBytes:
        case pb::Command::kAnnounce:
        case pb::Command::kFragment: return {};
        case pb::Command::kPut: return check_put(command.put());
        case pb::Command::kDeleteRange:
            return check_change({command.delete_range().key(), command.delete_range().range_end()},
                                command.delete_range().prev_kv());
        case pb::Command::kTxn: return check_txn(command.txn());
        case pb::Command::kGrant: return auth_.check_user(caller_);
        case pb::Command::kRevoke: return check_lease(command.revoke().id(), Access::write);
        case pb::Command::kKeepAlive: return check_lease(command.keep_alive().id(), Access::write);
        default: return auth_.check_root(caller_);
    }
}

Status PermissionCheck::check_txn(const pb::TxnRequest& txn) {
    if (!auth_.is_enabled()) return {};
    Status status = auth_.check_user(caller_);
    for (const pb::Compare& compare : txn.compare()) {
        if (!status.is_ok()) return status;
        status = auth_.check_range(caller_, {compare.key(), compare.range_end()}, Access::read);
    }
    for (const auto* branch : {&txn.success(), &txn.failure()}) {
        for (const pb::RequestOp& operation : *branch) {
            if (!status.is_ok()) return status;
            if (operation.has_request_range()) {
                const pb::RangeRequest& range = operation.request_range();
                status = auth_.check_range(caller_, {range.key(), range.range_end()}, Access::read);
            } else if (operation.has_request_put()) {
                status = check_put(operation.request_put());
            } else if (operation.has_request_delete_range()) {
                const pb::DeleteRangeRequest& range = operation.request_delete_range();
                status = check_change({range.key(), range.range_end()}, range.prev_kv());
            } else {
                status = check_txn(operation.request_txn());
            }
        }
    }
    return status;
}

Status PermissionCheck::check_lease(int64_t id, Access access) {
    if (Status status = auth_.check_user(caller_); !status.is_ok()) return status;
    const LeaseState* lease = leases_.find(id);
    if (!lease || auth_.check_root(caller_).is_ok()) return {};
    // Each step skips all keys in one permitted range, so the number of keys does not matter.
    const pb::AuthUser& user = *auth_.find_user(caller_.user());
    for (auto key = lease->keys.begin(); key != lease->keys.end();) {
        if (Status status = work_.charge(1 + key->size() / kBytesPerUnit); !status.is_ok())
            return status;
        const auto end = auth_.find_permitted_end(user, *key, access);
        if (!end) return kPermissionDenied;
        key = end->empty() ? lease->keys.end() : lease->keys.lower_bound(std::string(*end));
    }
    return {};
}

// Attaching a key needs permission for the other keys of the lease, as in etcd.
Status PermissionCheck::check_put(const pb::PutRequest& put) {
    if (Status status = check_change({put.key(), {}}, put.prev_kv()); !status.is_ok())
        return status;
    return put.lease() != 0 ? check_lease(put.lease(), Access::write) : Status{};
}

Status PermissionCheck::check_change(KeyRange range, bool returns_previous) {
    if (Status status = auth_.check_range(caller_, range, Access::write); !status.is_ok())
        return status;
    return returns_previous ? auth_.check_range(caller_, range, Access::read) : Status{};
}

}  // namespace assent::etcd
