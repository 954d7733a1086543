// The result of an etcd call: a gRPC status code and a message.
#pragma once

#include <string>

namespace assent::etcd {

// The status codes of gRPC; see https://grpc.io/docs/guides/status-codes/.
enum class Code {
    ok = 0,
    cancelled = 1,
    unknown = 2,
    invalid_argument = 3,
    deadline_exceeded = 4,
    not_found = 5,
    already_exists = 6,
    permission_denied = 7,
    resource_exhausted = 8,
    failed_precondition = 9,
    aborted = 10,
    out_of_range = 11,
    unimplemented = 12,
    internal = 13,
    unavailable = 14,
    data_loss = 15,
    unauthenticated = 16,
};

// Clients compare messages that begin with "etcdserver:", so those must match etcd's exactly.
// Messages of our own begin with "assent-etcd:".
struct Status {
    Code code = Code::ok;
    std::string message;

    bool is_ok() const { return code == Code::ok; }
    bool operator==(const Status&) const = default;
};

// The outcome of a write is unknown, or a read was not answered in time. The JSON gateway reports
// Code::unavailable as Code::deadline_exceeded, because Patroni does not survive the former.
inline const Status kTimedOut{Code::unavailable, "etcdserver: request timed out"};
inline const Status kNoLeader{Code::unavailable, "etcdserver: no leader"};
inline const Status kTooLarge{Code::invalid_argument, "etcdserver: request is too large"};
inline const Status kTooManyRequests{Code::resource_exhausted, "etcdserver: too many requests"};
inline const Status kPermissionDenied{Code::permission_denied, "etcdserver: permission denied"};
inline const Status kUserEmpty{Code::invalid_argument, "etcdserver: user name is empty"};
inline const Status kInvalidToken{Code::unauthenticated, "etcdserver: invalid auth token"};
inline const Status kUserNotFound{Code::failed_precondition, "etcdserver: user name not found"};
inline const Status kRoleNotFound{Code::failed_precondition, "etcdserver: role name not found"};
inline const Status kLeaseNotFound{Code::not_found, "etcdserver: requested lease not found"};
inline const Status kNoSpace{Code::resource_exhausted, "etcdserver: mvcc: database space exceeded"};
inline const Status kCompacted{Code::out_of_range,
                               "etcdserver: mvcc: required revision has been compacted"};
inline const Status kFutureRevision{Code::out_of_range,
                                    "etcdserver: mvcc: required revision is a future revision"};
// A command did not run, because the earlier commands of its entry needed too much work.
inline const Status kPostponed{Code::aborted, "assent-etcd: the request did not run; retry it"};

}  // namespace assent::etcd
