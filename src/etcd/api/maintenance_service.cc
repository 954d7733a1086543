#include "etcd/api/maintenance_service.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/clock.h"
#include "etcd/api/snapshot_response.h"

namespace assent::etcd {
namespace {

constexpr size_t kMaxPendingMaintenanceCalls = 16'384;
constexpr int64_t kMoveTimeoutUs = 7'000'000;
constexpr int64_t kPublicSizeStepBytes = 1 << 20;

// Returns the URL with which the client has reached this node, or an empty string if the client has
// not sent a plain host and port.
std::string get_used_url(const Call& call) {
    const std::string& authority = call.authority();
    const auto is_regular = [](unsigned char c) {
        return std::isalnum(c) ||
               std::string_view(".-_:[]").find(char(c)) != std::string_view::npos;
    };
    if (authority.find(':') == authority.npos || !std::ranges::all_of(authority, is_regular))
        return {};
    return fmt::format("{}://{}", call.peer().has_tls ? "https" : "http", authority);
}

}  // namespace

MaintenanceService::MaintenanceService(Loop& loop, CallRunner& runner, LocalNode& node,
                                       bool has_configured_urls)
    : runner_(runner), node_(node), has_configured_urls_(has_configured_urls),
      streamer_(loop, {.max_active = 8,
                       .max_active_per_connection = 2,
                       .max_jobs = 1,
                       .max_duration_us = 3'600'000'000}) {}

void MaintenanceService::start_call(const CallPtr& call, std::string_view request,
                                    const pb::Caller& caller) {
    const auto parse = [&](auto* message) { return runner_.parse(*call, request, *message); };
    switch (call->method()) {
        case Method::status: return refresh_cluster(call, [this, call] { answer_status(*call); });
        case Method::member_list:
            return refresh_cluster(call, [this, call] { answer_member_list(*call); });
        case Method::alarm: {
            pb::Command command;
            if (!parse(command.mutable_alarm())) return;
            if (command.alarm().action() == pb::AlarmRequest::GET)
                return answer_alarms(call, command.alarm().alarm());
            *command.mutable_caller() = caller;
            return runner_.write_and_respond(call, std::move(command));
        }
        case Method::snapshot: return start_snapshot(call);
        case Method::defragment: return run_as_root(call, [this, call] { defragment(call); });
        case Method::move_leader:
            if (pb::MoveLeaderRequest move; parse(&move))
                run_as_root(call, [this, call, move] { move_leader(call, move.targetid()); });
            return;
        default:
            if (pb::HashKVRequest hash; parse(&hash))
                run_as_root(call, [this, call, hash] { start_hash(call, hash.revision()); });
    }
}

void MaintenanceService::refresh_cluster(const CallPtr& call, std::function<void()> answer) {
    if (pending_count_ >= kMaxPendingMaintenanceCalls) return answer();
    ++pending_count_;
    node_.refresh_cluster([this, call, answer = std::move(answer)] {
        --pending_count_;
        if (call->is_open()) answer();
    });
}

void MaintenanceService::run_as_root(const CallPtr& call, std::function<void()> run) {
    runner_.catch_up(call, [this, call, run = std::move(run)] {
        if (runner_.access().admit(*call, runner_.access().check_root(*call))) run();
    });
}

void MaintenanceService::answer_status(Call& call) {
    const Store& store = runner_.store();
    const uint64_t applied = runner_.replica().state().applied;
    pb::StatusResponse response;
    response.set_version(kEtcdVersion);
    // Some clients take a size of 0 as a sign of a broken member.
    int64_t size = std::max<int64_t>(int64_t(store.size_bytes()), 1);
    // The exact size would reveal the length of each new value to a client without credentials.
    if (pb::Caller caller; !runner_.access().identify(call.peer(), call.token(), caller).is_ok())
        size = (size / kPublicSizeStepBytes + 1) * kPublicSizeStepBytes;
    response.set_dbsize(size);
    response.set_dbsizeinuse(response.dbsize());
    response.set_leader(node_.cluster().master);
    response.set_raftterm(kRaftTerm);
    response.set_raftindex(applied);
    response.set_raftappliedindex(applied);
    if (response.leader() == 0) response.add_errors(kNoLeader.message);
    if (const uint64_t member = store.metadata().no_space_member())
        response.add_errors(fmt::format("memberID:{} alarm:NOSPACE ", member));
    runner_.respond(call, response);
}

// Clients replace their endpoints with these URLs. This node therefore reports the URL that the
// client has used, which is known to work and to match the certificate.
void MaintenanceService::answer_member_list(Call& call) {
    pb::MemberListResponse response;
    fill_header(runner_.replica(), *response.mutable_header());
    const uint64_t own_id = response.header().member_id();
    std::vector<ClusterStatus::Member> nodes = node_.cluster().members;
    if (!node_.cluster().find_member(own_id)) nodes.push_back({uint32_t(own_id), {}, {}});

    const auto& announced = runner_.store().metadata().members();
    const bool is_local = !call.peer().has_tls && call.peer().is_loopback();
    std::string used_url = has_configured_urls_ && !is_local ? "" : get_used_url(call);
    for (const pb::Member& other : announced) {
        // Some clients send the first of their endpoints to all nodes.
        if (std::ranges::contains(other.clienturls(), used_url)) used_url.clear();
    }
    for (const ClusterStatus::Member& node : nodes) {
        pb::Member& member = *response.add_members();
        const auto found = std::ranges::find(announced, node.node, &pb::Member::id);
        if (node.node == own_id && !used_url.empty()) {
            member.add_clienturls(used_url);
        } else if (found != announced.end()) {
            *member.mutable_clienturls() = found->clienturls();
        }
        member.set_id(node.node);
        member.set_name(node.name.empty() ? fmt::format("node{}", node.node) : node.name);
        if (node.address.empty()) continue;
        const bool is_ipv6 = node.address.find(':') != node.address.npos;
        member.add_peerurls("assent://" + (is_ipv6 ? "[" + node.address + "]" : node.address));
    }
    runner_.respond(call, response);
}

void MaintenanceService::answer_alarms(const CallPtr& call, pb::AlarmType type) {
    runner_.read_linearizably(call, [this, type](const CallPtr& reader) {
        pb::AlarmResponse response;
        const uint64_t member = runner_.store().metadata().no_space_member();
        if (member != 0 && type != pb::CORRUPT) {
            pb::AlarmMember& alarm = *response.add_alarms();
            alarm.set_memberid(member);
            alarm.set_alarm(pb::NOSPACE);
        }
        runner_.respond(*reader, response);
    });
}

void MaintenanceService::start_hash(const CallPtr& call, int64_t revision) {
    const Store& store = runner_.store();
    if (revision > store.revision()) return call->finish(kFutureRevision);
    if (revision > 0 && revision < store.compact_revision()) return call->finish(kCompacted);
    pb::HashKVResponse response;
    fill_header(runner_.replica(), *response.mutable_header());
    response.set_compact_revision(store.compact_revision() ? store.compact_revision() : -1);
    response.set_hash_revision(revision > 0 ? revision : store.revision());
    streamer_.submit(call, [response, view = store.make_view()]() mutable {
        response.set_hash(view.hash_history(response.hash_revision()));
        return ResponsePart{response.SerializeAsString()};
    });
}

// Unlike etcd, a node that is cut off fails instead of silently saving a stale backup.
void MaintenanceService::start_snapshot(const CallPtr& call) {
    refresh_cluster(call, [this, call] {
        runner_.read_linearizably(call, [this](const CallPtr& reader) {
            if (!runner_.access().admit(*reader, runner_.access().check_root(*reader))) return;
            const Position& position = node_.position();
            SnapshotHeader file_header;
            file_header.cluster_high = position.cluster_high;
            file_header.cluster_low = position.cluster_low;
            file_header.index = position.applied;
            file_header.group = node_.group();
            file_header.history.fencing_number = node_.cluster().fencing_number;
            pb::ResponseHeader header;
            fill_header(runner_.replica(), header);
            streamer_.submit(reader,
                             make_snapshot_producer(header, file_header, runner_.store().freeze()));
        });
    });
}

void MaintenanceService::defragment(const CallPtr& call) {
    if (pending_count_ >= kMaxPendingMaintenanceCalls) return call->finish(kTooManyRequests);
    ++pending_count_;
    node_.defragment([this, call](const Status& status) {
        --pending_count_;
        if (!status.is_ok()) return call->finish(status);
        pb::HeaderResponse response;
        runner_.respond(*call, response);
    });
}

void MaintenanceService::move_leader(const CallPtr& call, uint64_t target) {
    if (!node_.cluster().find_member(target))
        return call->finish({Code::failed_precondition, "etcdserver: bad leader transferee"});
    node_.move_master(uint32_t(target), kMoveTimeoutUs, [this, call, target](const Status& status) {
        if (!status.is_ok()) return call->finish(status);
        wait_for_master(call, uint32_t(target), raw_now_us() + kMoveTimeoutUs);
    });
}

void MaintenanceService::wait_for_master(const CallPtr& call, uint32_t node, int64_t deadline_us) {
    runner_.read_linearizably(call, [this, node, deadline_us](const CallPtr& reader) {
        node_.refresh_cluster([this, reader, node, deadline_us] {
            pb::HeaderResponse response;
            if (node_.cluster().master == node) return runner_.respond(*reader, response);
            if (raw_now_us() > deadline_us) return reader->finish(kTimedOut);
            wait_for_master(reader, node, deadline_us);
        });
    });
}

}  // namespace assent::etcd
