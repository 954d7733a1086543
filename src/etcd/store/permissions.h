// The permissions that requests need while authentication is enabled.
#pragma once

#include "etcd/store/auth_table.h"
#include "etcd/store/lease_table.h"
#include "etcd/store/work_meter.h"

namespace assent::etcd {

// Checks the permissions of one caller. The arguments must outlive this object.
class PermissionCheck {
  public:
    PermissionCheck(const AuthTable& auth, const LeaseTable& leases, const pb::Caller& caller,
                    WorkMeter& work)
        : auth_(auth), leases_(leases), caller_(caller), work_(work) {}

    // The command must be valid.
    Status check_command(const pb::Command& command);
    // Checks both branches, so that the outcome does not reveal the result of a comparison.
    Status check_txn(const pb::TxnRequest& txn);
    // Checks every key of a lease. A lease that does not exist has no keys.
    Status check_lease(int64_t id, Access access);

  private:
    Status check_put(const pb::PutRequest& put);
    Status check_change(KeyRange range, bool returns_previous);

    const AuthTable& auth_;
    const LeaseTable& leases_;
    const pb::Caller& caller_;
    WorkMeter& work_;
};

}  // namespace assent::etcd
