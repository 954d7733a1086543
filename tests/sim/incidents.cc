#include "incidents.h"

#include <algorithm>

#include "common/codec/kv_requests.h"
#include "consensus/core/text.h"

namespace assent::sim {

namespace {

const std::string kCrashingQuery = kv::encode_get("crash");

}  // namespace

std::string Incidents::run() {
    world_.on_application_input = std::bind_front(&Incidents::handle_application_input, this);
    try {
        for (const auto incident :
             {&Incidents::run_crashing_query, &Incidents::run_full_disks,
              &Incidents::run_new_history, &Incidents::run_barriers, &Incidents::run_stuck_stores,
              &Incidents::run_differing_store, &Incidents::run_crashing_write,
              &Incidents::run_replays, &Incidents::run_idle_period}) {
            wait_until_settled();
            (this->*incident)();
        }
    } catch (const Stop& stop) {
        return stop.description;
    }
    return {};
}

// ---- The incidents

void Incidents::run_crashing_query() {
    pb::Request request;
    request.mutable_read()->set_query(kCrashingQuery);
    call(world_.any_node(), request);
    if (query_crash_count_ > 1) world_.require("one query crashed several applications");
    repair_faults();
}

void Incidents::run_full_disks() {
    for (NodeId node : world_.all_nodes())
        world_.node(node).enqueue(event::DiskSpaceChanged{DiskSpace::low});
    confirm_write(/*may_use_disk_reserve=*/true);
    for (NodeId node : world_.all_nodes())
        world_.node(node).enqueue(event::DiskSpaceChanged{DiskSpace::sufficient});
}

void Incidents::run_new_history() {
    const uint64_t minimum = world_.random().next() >> 12;
    pb::Request request;
    request.mutable_new_history()->set_min_fencing_number(minimum);
    retry("a new history", [&] {
        const auto reply = send(world_.any_node(), request);
        for (int i = 0; i < 3; ++i) inject_fault();
        repair_faults();
        retry("the reply to a new history", [&] { return reply->has_value(); });
        return (*reply)->code() == pb::DONE;
    });
    if (world_.cluster().decided(confirm_write())->fencing_number <= minimum)
        world_.require("R19: a fencing number does not exceed the operator's minimum");
}

void Incidents::run_barriers() {
    pb::Request request;
    request.mutable_read()->set_level(pb::LEVEL_BARRIER);
    retry("a read barrier", [&] {
        Node& node = world_.node(world_.any_node());
        node.hang_application(true);
        world_.schedule().after(300'000, [&node] { node.hang_application(false); });
        const Index index = confirm_write();
        if (call(node.id(), request).code() != pb::DONE) return false;
        if (node.app().applied() < index)
            world_.require(
                fmt::format("I8: a barrier on node {} missed index {}", node.id(), index));
        return true;
    });
}

// A skip discards the effect of a confirmed write, so it is outside the contract.
void Incidents::run_crashing_write() {
    if (!world_.setup().is_outside_contract) return;
    const bool are_all_fragile = world_.random().one_in(2);
    fragile_nodes_ = {world_.any_node()};
    for (NodeId node : world_.all_nodes()) {
        if (are_all_fragile || world_.random().one_in(2)) fragile_nodes_.insert(node);
    }
    crash_after_ = world_.cluster().decided();
    retry("the crashing write", [this] {
        if (!target_.index) {
            for (uint64_t count = 1 + world_.random().below(20); count > 0; --count)
                send_write_to_any_node();
            return false;
        }
        return are_all_nodes([this](Node& node) {
            return crashed_nodes_.contains(node.id()) || node.replica().applied() >= target_.index;
        });
    });
    // These writes separate the SKIP entry from its target, so that a node fetches them separately.
    for (uint64_t count = world_.random().below(60); count > 0; --count) send_write_to_any_node();
    if (crashed_nodes_.size() == world_.size()) {
        retry("the lease clocks to stop", [this] {
            return are_all_nodes([](Node& node) { return !node.replica().can_accept_renewals(); });
        });
    }
    skip_under_faults();
}

void Incidents::skip_under_faults() {
    pb::Request request;
    request.mutable_skip()->set_index(target_.index.value);
    request.mutable_skip()->set_step(target_.step);
    const auto is_done = [&] { return call(world_.any_node(), request).code() == pb::DONE; };
    if (crashed_nodes_.size() < world_.size()) {
        if (is_done()) world_.require("R20: a write that was applied was skipped without force");
    } else if (world_.random().one_in(2)) {
        retry("a skip while all applications are down", is_done);
    }
    request.mutable_skip()->set_force(true);
    for (int i = 0; i < 12; ++i) {
        inject_fault();
        const NodeId node = world_.any_node();
        send(node, world_.random().one_in(3) ? request : make_write());
    }
    retry("every application to pass the skipped write", [&] {
        repair_faults();
        // A snapshot can carry the fragile applications past the write. A forced skip then leaves
        // no valid state, which the operator must resolve with a backup.
        if (are_all_nodes([this](Node& node) {
                const bool has_passed = node.app().applied() >= target_.index ||
                                        node.disk().first() > next(node.app().applied());
                return has_passed && !node.app().has_skipped(target_);
            })) {
            world_.end_inconclusively("no application has stopped before the skipped write");
        }
        return is_done() && are_all_nodes([this](Node& node) {
                   return node.has_application() && node.app().has_skipped(target_);
               });
    });
    confirm_write();
    retry("every node to apply the SKIP entry", [this] {
        repair_faults();
        return are_all_nodes([this](Node& node) {
            return node.is_running() && node.replica().applied() == world_.cluster().decided();
        });
    });
    is_skip_complete_ = true;
}

// One application loses its store, and its daemon restarts, with or without its ledger.
void Incidents::run_replays() {
    const Index required = confirm_write();
    // The next entry records in the ledger that the required write is confirmed.
    confirm_write();
    wait_until_settled();
    Node& node = world_.node(world_.any_node());
    // The incident must end, so the other nodes must form a majority that has every entry.
    std::vector<NodeId> absent = world_.ever_rolled_back_nodes();
    absent.push_back(node.id());
    if (world_.setup().arbiters || !world_.has_majority_without(absent)) return;
    required_indexes_[node.id()] = required;
    world_.power_off(node.id());
    if (world_.random().one_in(2))
        node.wipe();
    else
        node.app().wipe();
    world_.boot(node.id());
    pb::Request request;
    request.mutable_read()->set_query(kv::encode_get("incident"));
    request.mutable_read()->set_level(pb::LEVEL_LOCAL);
    retry("a local read after a replay",
          [&] { return call(node.id(), request).code() == pb::DONE; });
    confirm_write();
}

void Incidents::run_idle_period() {
    // The period is long, so only some runs include it.
    if (world_.size() > 3 || !world_.random().one_in(3)) return;
    world_.run_for(5'000'000);
    received_kinds_.clear();
    retry("a comparison, a checkpoint request and a running lease clock", [this] {
        return are_all_nodes([this](Node& node) {
            const bool needs_digest = world_.setup().digest_every && world_.size() > 1;
            const bool needs_checkpoint = node.app().durable_applied() < node.app().applied();
            return (!needs_digest ||
                    received_kinds_.contains({node.id(), pb::ToApplication::kDigest})) &&
                   (!needs_checkpoint ||
                    received_kinds_.contains({node.id(), pb::ToApplication::kCheckpoint})) &&
                   running_lease_clocks_[node.id()];
        });
    });
    if (world_.size() < 3 || world_.setup().arbiters || !world_.setup().votes.empty()) return;
    world_.split(world_.isolating_partition(NodeId(1)));
    retry("the lease clock of an isolated node to stop",
          [this] { return !running_lease_clocks_[NodeId(1)]; });
}

// ---- The applications

bool Incidents::handle_application_input(Node& node, const pb::ToApplication& message) {
    received_kinds_.emplace(node.id(), message.what_case());
    if (message.has_ping())
        running_lease_clocks_[node.id()] = message.ping().lease_clock_run_us() != 0;
    if ((message.validity().valid() || message.has_query()) &&
        node.app().applied() < required_indexes_[node.id()]) {
        world_.require(
            fmt::format("the application of node {} may serve index {} during its replay",
                        node.id(), node.app().applied()));
    }
    if (message.query().data() == kCrashingQuery) {
        ++query_crash_count_;
        return false;
    }
    return !message.has_confirm() || handle_confirm(node, message.confirm());
}

bool Incidents::handle_confirm(Node& node, const pb::ToApplication::Confirm& confirm) {
    const Index index(confirm.index());
    if (!crash_after_ || index <= crash_after_) return true;
    if (!target_.index) target_ = {index, 1};
    if (index != target_.index) {
        check_skip_obeyed(node);
        return true;
    }
    if (!confirm.skipped_steps().empty()) return true;
    if (is_skip_complete_)
        world_.require(fmt::format("R20: node {} delivered a skipped step", node.id()));
    if (!fragile_nodes_.contains(node.id())) return true;
    crashed_nodes_.insert(node.id());
    return false;
}

void Incidents::check_skip_obeyed(Node& node) {
    if (node.app().has_skipped(target_)) return;
    for (Index index = target_.index; index <= node.app().applied(); index = next(index)) {
        if (world_.cluster().decided(index)->kind == EntryKind::skip)
            world_.require(fmt::format("R20: node {} uses a state with a skipped step", node.id()));
    }
}

// ---- Faults and requests

void Incidents::inject_fault() {
    const NodeId id = world_.any_node();
    switch (world_.random().below(8)) {
        case 0: world_.power_off(id); break;
        case 1: world_.node(id).stop(); break;
        case 2: world_.split(world_.isolating_partition(id)); break;
        case 3: world_.node(id).restart_application(); break;
        default: repair_faults();
    }
    world_.run_for(world_.random().between(0, world_.random().one_in(2) ? 150'000 : 2'000'000));
}

void Incidents::repair_faults() {
    world_.heal();
    for (NodeId node : world_.all_nodes()) {
        world_.boot(node);
        world_.node(node).set_application_enabled(true);
    }
}

// The node is drawn first, because compilers evaluate a call's arguments in different orders.
void Incidents::send_write_to_any_node() {
    const NodeId node = world_.any_node();
    send(node, make_write());
}

pb::Request Incidents::make_write() {
    pb::Request request;
    request.mutable_client()->set_creation_index(world_.cluster().decided().value);
    request.mutable_client()->set_random(world_.random().next() | 1);
    request.set_sequence(1);
    request.set_stamp(true);
    request.mutable_write()->set_data(kv::encode_put("incident", std::to_string(request_count_)));
    return request;
}

std::shared_ptr<std::optional<pb::Reply>> Incidents::send(NodeId node, pb::Request request) {
    const auto result = std::make_shared<std::optional<pb::Reply>>();
    const auto on_lost = [result] {
        if (!*result) result->emplace().set_code(pb::NOT_REACHABLE);
    };
    const uint64_t session =
        sessions_.open(node, {.reply = [result](const pb::Reply& reply) { *result = reply; },
                              .lost = on_lost});
    request.set_id(++request_count_);
    if (session)
        sessions_.send_request(session, request);
    else
        on_lost();
    return result;
}

pb::Reply Incidents::call(NodeId node, const pb::Request& request) {
    const auto reply = send(node, request);
    if (!world_.run(world_.schedule().now() + 60'000'000, [&] { return reply->has_value(); }))
        throw Stop{"a request received no reply"};
    return **reply;
}

Index Incidents::confirm_write(bool may_use_disk_reserve) {
    pb::Reply reply;
    retry("a confirmed write", [&] {
        pb::Request request = make_write();
        request.set_may_use_disk_reserve(may_use_disk_reserve);
        reply = call(world_.any_node(), request);
        return reply.code() == pb::DONE;
    });
    return Index(reply.index());
}

void Incidents::retry(const char* goal, const std::function<bool()>& attempt) {
    world_.log(fmt::format("waiting for {}", goal));
    // A replay can take minutes if ledger reads are slow.
    const int64_t replay_us =
        int64_t(world_.cluster().decided().value) * world_.setup().read.max_us;
    const int64_t deadline_us = world_.schedule().now() + 120'000'000 + replay_us;
    for (;;) {
        const bool has_succeeded = attempt();
        if (world_.check_step_limit() || world_.is_interrupted()) throw Stop{};
        if (has_succeeded) return;
        if (world_.schedule().now() >= deadline_us)
            throw Stop{fmt::format("timed out waiting for {}", goal)};
        world_.run_for(100'000);
    }
}

void Incidents::wait_until_settled() {
    retry("the cluster to settle", [this] {
        return world_.voters_match_nodelist({}) && are_all_nodes([this](Node& node) {
                   return node.is_running() && node.has_application() &&
                          node.replica().availability().can_write &&
                          node.replica().applied() == world_.cluster().decided();
               });
    });
}

bool Incidents::are_all_nodes(const std::function<bool(Node&)>& predicate) {
    return std::ranges::all_of(world_.all_nodes(),
                               [&](NodeId id) { return predicate(world_.node(id)); });
}

}  // namespace assent::sim
