#include "etcd/http/routes.h"

#include <algorithm>
#include <cctype>
#include <unordered_map>
#include <vector>

namespace assent::etcd {
namespace {

struct RouteTable {
    RouteTable();
    void add(Method method, std::string_view grpc_path,
             const std::vector<std::string_view>& json_paths, const char* request,
             const char* response, Streaming streaming = Streaming::none) {
        const std::string prefix = "type.googleapis.com/assent.etcd.pb.";
        const Route route{method, streaming, prefix + request, prefix + response};
        grpc.emplace(grpc_path, route);
        for (const std::string_view path : json_paths) json.emplace(path, route);
    }

    std::unordered_map<std::string_view, Route> grpc;
    // The keys lack the prefix that names the version.
    std::unordered_map<std::string_view, Route> json;
};

RouteTable::RouteTable() {
    add(Method::range, "/etcdserverpb.KV/Range", {"kv/range"}, "RangeRequest", "RangeResponse");
    add(Method::put, "/etcdserverpb.KV/Put", {"kv/put"}, "PutRequest", "PutResponse");
    add(Method::delete_range, "/etcdserverpb.KV/DeleteRange", {"kv/deleterange"},
        "DeleteRangeRequest", "DeleteRangeResponse");
    add(Method::txn, "/etcdserverpb.KV/Txn", {"kv/txn"}, "TxnRequest", "TxnResponse");
    add(Method::compact, "/etcdserverpb.KV/Compact", {"kv/compaction"}, "CompactionRequest",
        "HeaderResponse");
    add(Method::watch, "/etcdserverpb.Watch/Watch", {"watch"}, "WatchRequest", "WatchResponse",
        Streaming::both);
    add(Method::lease_grant, "/etcdserverpb.Lease/LeaseGrant", {"lease/grant"}, "LeaseGrantRequest",
        "LeaseResponse");
    add(Method::lease_revoke, "/etcdserverpb.Lease/LeaseRevoke",
        {"lease/revoke", "kv/lease/revoke"}, "LeaseId", "HeaderResponse");
    add(Method::lease_keep_alive, "/etcdserverpb.Lease/LeaseKeepAlive", {"lease/keepalive"},
        "LeaseId", "LeaseResponse", Streaming::both);
    add(Method::lease_time_to_live, "/etcdserverpb.Lease/LeaseTimeToLive",
        {"lease/timetolive", "kv/lease/timetolive"}, "LeaseTimeToLiveRequest",
        "LeaseTimeToLiveResponse");
    add(Method::lease_leases, "/etcdserverpb.Lease/LeaseLeases",
        {"lease/leases", "kv/lease/leases"}, "Empty", "LeaseLeasesResponse");
    add(Method::lock, "/v3lockpb.Lock/Lock", {"lock/lock"}, "LockRequest", "LockResponse");
    add(Method::unlock, "/v3lockpb.Lock/Unlock", {"lock/unlock"}, "UnlockRequest",
        "HeaderResponse");
    add(Method::campaign, "/v3electionpb.Election/Campaign", {"election/campaign"},
        "CampaignRequest", "CampaignResponse");
    add(Method::proclaim, "/v3electionpb.Election/Proclaim", {"election/proclaim"},
        "ProclaimRequest", "HeaderResponse");
    add(Method::leader, "/v3electionpb.Election/Leader", {"election/leader"}, "LeaderRequest",
        "LeaderResponse");
    add(Method::observe, "/v3electionpb.Election/Observe", {"election/observe"}, "LeaderRequest",
        "LeaderResponse", Streaming::responses);
    add(Method::resign, "/v3electionpb.Election/Resign", {"election/resign"}, "ResignRequest",
        "HeaderResponse");
    add(Method::status, "/etcdserverpb.Maintenance/Status", {"maintenance/status"}, "Empty",
        "StatusResponse");
    add(Method::alarm, "/etcdserverpb.Maintenance/Alarm", {"maintenance/alarm"}, "AlarmRequest",
        "AlarmResponse");
    add(Method::hash_kv, "/etcdserverpb.Maintenance/HashKV",
        {"maintenance/hashkv", "maintenance/hash"}, "HashKVRequest", "HashKVResponse");
    add(Method::hash, "/etcdserverpb.Maintenance/Hash", {}, "Empty", "HashKVResponse");
    add(Method::snapshot, "/etcdserverpb.Maintenance/Snapshot", {"maintenance/snapshot"}, "Empty",
        "SnapshotResponse", Streaming::responses);
    add(Method::defragment, "/etcdserverpb.Maintenance/Defragment", {"maintenance/defragment"},
        "Empty", "HeaderResponse");
    add(Method::move_leader, "/etcdserverpb.Maintenance/MoveLeader",
        {"maintenance/transfer-leadership"}, "MoveLeaderRequest", "HeaderResponse");
    add(Method::health_check, "/grpc.health.v1.Health/Check", {}, "NameRequest", "HealthResponse");
    add(Method::health_watch, "/grpc.health.v1.Health/Watch", {}, "NameRequest", "HealthResponse",
        Streaming::responses);
    add(Method::member_list, "/etcdserverpb.Cluster/MemberList", {"cluster/member/list"}, "Empty",
        "MemberListResponse");
    add(Method::authenticate, "/etcdserverpb.Auth/Authenticate", {"auth/authenticate"},
        "AuthenticateRequest", "AuthenticateResponse");
    add(Method::auth_enable, "/etcdserverpb.Auth/AuthEnable", {"auth/enable"}, "Empty",
        "HeaderResponse");
    add(Method::auth_disable, "/etcdserverpb.Auth/AuthDisable", {"auth/disable"}, "Empty",
        "HeaderResponse");
    add(Method::auth_status, "/etcdserverpb.Auth/AuthStatus", {"auth/status"}, "Empty",
        "AuthStatusResponse");
    add(Method::user_add, "/etcdserverpb.Auth/UserAdd", {"auth/user/add"}, "UserAddRequest",
        "HeaderResponse");
    add(Method::user_get, "/etcdserverpb.Auth/UserGet", {"auth/user/get"}, "NameRequest",
        "RolesResponse");
    add(Method::user_list, "/etcdserverpb.Auth/UserList", {"auth/user/list"}, "Empty",
        "UserListResponse");
    add(Method::user_delete, "/etcdserverpb.Auth/UserDelete", {"auth/user/delete"}, "NameRequest",
        "HeaderResponse");
    add(Method::user_change_password, "/etcdserverpb.Auth/UserChangePassword",
        {"auth/user/changepw"}, "UserChangePasswordRequest", "HeaderResponse");
    add(Method::user_grant_role, "/etcdserverpb.Auth/UserGrantRole", {"auth/user/grant"},
        "UserGrantRoleRequest", "HeaderResponse");
    add(Method::user_revoke_role, "/etcdserverpb.Auth/UserRevokeRole", {"auth/user/revoke"},
        "UserRevokeRoleRequest", "HeaderResponse");
    add(Method::role_add, "/etcdserverpb.Auth/RoleAdd", {"auth/role/add"}, "NameRequest",
        "HeaderResponse");
    add(Method::role_get, "/etcdserverpb.Auth/RoleGet", {"auth/role/get"}, "RoleRequest",
        "RoleGetResponse");
    add(Method::role_list, "/etcdserverpb.Auth/RoleList", {"auth/role/list"}, "Empty",
        "RolesResponse");
    add(Method::role_delete, "/etcdserverpb.Auth/RoleDelete", {"auth/role/delete"}, "RoleRequest",
        "HeaderResponse");
    add(Method::role_grant_permission, "/etcdserverpb.Auth/RoleGrantPermission",
        {"auth/role/grant"}, "RoleGrantPermissionRequest", "HeaderResponse");
    add(Method::role_revoke_permission, "/etcdserverpb.Auth/RoleRevokePermission",
        {"auth/role/revoke"}, "RoleRevokePermissionRequest", "HeaderResponse");
}

const RouteTable& route_table() {
    static const RouteTable table;
    return table;
}

// Returns the length of the prefix that names the version of the gateway, or 0 if there is none.
size_t measure_version_prefix(std::string_view path) {
    for (const std::string_view prefix : {"/v3/", "/v3beta/", "/v3alpha/"}) {
        if (path.starts_with(prefix)) return prefix.size();
    }
    return 0;
}

}  // namespace

const Route* find_grpc_route(std::string_view path) {
    const auto& routes = route_table().grpc;
    const auto found = routes.find(path);
    return found == routes.end() ? nullptr : &found->second;
}

const Route* find_json_route(std::string_view path) {
    const auto& routes = route_table().json;
    const auto found = routes.find(path.substr(measure_version_prefix(path)));
    return found == routes.end() ? nullptr : &found->second;
}

void name_methods(CallStatistics& statistics) {
    for (const auto& [path, route] : route_table().grpc) {
        MethodStatistics& method = statistics.methods[size_t(route.method)];
        method.path = path;
        method.type = route.streaming == Streaming::none        ? "unary"
                      : route.streaming == Streaming::responses ? "server_stream"
                                                                : "bidi_stream";
    }
}

bool is_json_path(std::string_view path) { return measure_version_prefix(path) != 0; }

Status explain_missing_route(std::string_view path) {
    static constexpr std::pair<const char*, const char*> kAdvice[] = {
        {"member", "membership belongs to assent; see 'Add a node' in the runbook"},
        {"rangestream", "use Range with a limit"},
    };
    std::string name(path.substr(measure_version_prefix(path), 80));
    std::replace_if(
        name.begin(), name.end(), [](char c) { return c < ' ' || c > '~'; }, '?');
    std::string lowercase = name;
    for (char& c : lowercase) c = static_cast<char>(std::tolower(c));
    const char* advice = "see CALLS in assent-etcd(8)";
    for (const auto& [word, text] : kAdvice) {
        if (!lowercase.contains(word)) continue;
        advice = text;
        break;
    }
    return {Code::unimplemented, "assent-etcd: " + name + " is not supported: " + advice};
}

}  // namespace assent::etcd
