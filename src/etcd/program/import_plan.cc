#include "etcd/program/import_plan.h"

#include <fmt/format.h>

#include <algorithm>

#include "etcd/api/passwords.h"
#include "etcd/store/lease_table.h"
#include "etcd/store/validation.h"

namespace assent::etcd {
namespace {

// Returns false if the server would refuse the command.
bool check_importable(const pb::Command& command, const std::string& subject, ImportPlan& plan) {
    const Status status = validate_command(command);
    if (!status.is_ok())
        plan.problems.push_back(
            fmt::format("{} cannot be stored ({}); correct that in etcd", subject, status.message));
    return status.is_ok();
}

void plan_keys(const StoreDump& source, const StoreDump& target, bool force, ImportPlan& plan) {
    for (const auto& [name, key] : source.keys) {
        if (const auto old = target.keys.find(name); old != target.keys.end() && old->second == key)
            continue;
        plan.keys.push_back(&key);
        plan.key_bytes += key.encoded.size();
    }
    std::ranges::stable_sort(plan.keys, {},
                             [](const DumpedKey* key) { return uint64_t(key->lease); });
    const size_t foreign_count = target.keys.size() - (source.keys.size() - plan.keys.size());
    if (foreign_count > 0 && !force)
        plan.problems.push_back(
            fmt::format("assent-etcd contains {} keys that are missing or different in the source; "
                        "delete them, or use --force to merge the source into them",
                        foreign_count));
    pb::Command command;
    pb::KeyValue& kv = *command.mutable_import_keys()->add_kvs();
    for (const DumpedKey* key : plan.keys) {
        kv = key->decode();
        if (!check_importable(command, fmt::format("the key {:?}", kv.key().substr(0, 200)), plan))
            break;
    }
    for (const auto& [id, lease] : source.leases) {
        command.mutable_grant()->set_ttl(lease.ttl_s());
        if (!check_importable(command, fmt::format("the lease {:x}", id), plan)) break;
    }
}

// A replaced key counts with its larger size, because the order of the replacements is arbitrary.
void check_space(const StoreDump& source, const StoreDump& target, ImportPlan& plan) {
    uint64_t bytes = target.leases.size() * kLeaseBytes;
    for (const auto& [id, lease] : source.leases) {
        if (!target.leases.contains(id)) bytes += kLeaseBytes;
    }
    for (const auto& [name, key] : target.keys)
        bytes += kRecordOverheadBytes + name.size() + key.value_bytes;
    for (const auto& [name, key] : source.keys) {
        const auto old = target.keys.find(name);
        bytes += old == target.keys.end()
                     ? kRecordOverheadBytes + name.size() + key.value_bytes
                     : key.value_bytes - std::min(key.value_bytes, old->second.value_bytes);
    }
    if (bytes > target.metadata.quota_bytes())
        plan.problems.push_back(
            fmt::format("the data needs {} bytes, but the quota is {} bytes; raise "
                        "assent-etcd.quota_bytes and restart assent-etcd on each node",
                        bytes, target.metadata.quota_bytes()));
    if (target.metadata.no_space_member() != 0)
        plan.problems.emplace_back(
            "the NOSPACE alarm of assent-etcd is active; run 'etcdctl alarm disarm'");
}

void plan_auth(const pb::AuthState& source, const pb::AuthState& target, bool force,
               ImportPlan& plan) {
    plan.replaces_auth =
        source.ByteSizeLong() > 0 && source.SerializeAsString() != target.SerializeAsString();
    if (!plan.replaces_auth) return;
    if (target.is_enabled() && !source.is_enabled()) {
        plan.problems.emplace_back(
            "the source has users or roles but no authentication, which assent-etcd has enabled; "
            "run 'etcdctl auth disable' on assent-etcd, and enable it again after the import");
    } else if (target.ByteSizeLong() > 0 && !force) {
        plan.problems.emplace_back(
            "assent-etcd has other users or roles than the source; use --force to replace them");
    }
    pb::AuthChange change;
    *change.mutable_replace() = source;
    pb::AuthState next;
    Status status = prepare_imported_users(*change.mutable_replace());
    if (status.is_ok()) status = AuthTable().make_next_state(change, next);
    if (!status.is_ok())
        plan.problems.push_back("the users and roles cannot be stored: " + status.message);
}

}  // namespace

ImportPlan plan_import(const StoreDump& source, const StoreDump& target, bool force) {
    ImportPlan plan;
    plan_keys(source, target, force, plan);
    check_space(source, target, plan);
    plan_auth(source.auth, target.auth, force, plan);
    return plan;
}

}  // namespace assent::etcd
