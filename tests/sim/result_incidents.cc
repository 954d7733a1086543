// The incidents that test what a successful write guarantees (rule R33).
#include <algorithm>

#include "common/codec/kv_requests.h"
#include "consensus/core/text.h"
#include "incidents.h"

namespace assent::sim {

namespace {

bool is_listed_as_missing(const pb::Reply& reply, NodeId node) {
    return std::ranges::any_of(reply.receipts(), [node](const pb::Receipt& receipt) {
        return receipt.node() == node.value && receipt.is_missing();
    });
}

}  // namespace

bool Incidents::is_pair() { return world_.size() == 2 && world_.setup().votes.empty(); }

void Incidents::wait_until_in_sync() {
    wait_until_settled();
    retry("all nodes to be in sync", [this] {
        return are_all_nodes([this](Node& node) {
            const size_t count = node.replica().availability().in_sync.size();
            return count == 0 || count == world_.size();
        });
    });
    // The nodes that are not the master learn how far the others are at their next tick.
    world_.run_for(1'000'000);
}

// All stores but one are stuck, although their applications still accept writes. Sessions checks
// that no reply reports a success without a majority.
void Incidents::run_stuck_stores() {
    if (world_.size() == 1 || (world_.setup().arbiters && !is_pair())) return;
    wait_until_in_sync();
    const NodeId working = world_.any_node();
    const auto set_stuck = [&](bool is_stuck) {
        for (const NodeId node : world_.all_nodes())
            world_.node(node).set_storage_stuck(is_stuck && node != working);
    };
    set_stuck(true);
    const int64_t start_us = world_.schedule().now();
    pb::Request request = make_write();
    request.set_deadline_ms(uint64_t(world_.random().between(100, 3'000)));
    const pb::Reply reply = call(world_.any_node(), request);
    for (const Voter& voter : world_.cluster().config()->voters) {
        const NodeId node = voter.node;
        if (reply.code() == pb::NOT_ACKNOWLEDGED && node != working &&
            !is_listed_as_missing(reply, node))
            world_.require(fmt::format("R33: the reply does not name the stuck node {}: {}", node,
                                       reply.reason()));
    }
    if (world_.setup().arbiters) {
        const bool is_early =
            world_.schedule().now() - start_us < world_.setup().options.master_timeout_us / 4;
        const Node& node = world_.node(working);
        if (reply.code() == pb::DONE && is_early && node.is_running() &&
            node.replica().availability().in_sync.size() != 1)
            world_.require("R33: a write has succeeded at once without a node that is in sync");
        if (world_.ever_rolled_back_nodes().empty()) confirm_write();
    }
    set_stuck(false);
    if (reply.code() != pb::NOT_ACKNOWLEDGED) return;
    request.clear_deadline_ms();
    pb::Reply repeated;
    retry("the success of a repeated write", [&] {
        repeated = call(world_.any_node(), request);
        return repeated.code() == pb::DONE || repeated.client_id_expired() || repeated.no_result();
    });
    if (repeated.code() == pb::DONE && repeated.index() != reply.index())
        world_.require("R33: a repeated write has succeeded at another index");
}

// One store returns wrong results for one key.
void Incidents::run_differing_store() {
    Node& node = world_.node(world_.any_node());
    std::vector<NodeId> absent = world_.ever_rolled_back_nodes();
    absent.push_back(node.id());
    const bool can_be_outvoted = !world_.setup().arbiters && world_.has_majority_without(absent);
    if (!can_be_outvoted && !(is_pair() && absent.size() == 1)) return;
    world_.common_version = uint32_t(world_.new_session());
    for (const NodeId id : world_.all_nodes()) world_.node(id).restart_application();
    wait_until_in_sync();
    world_.differing_node = node.id();
    node.set_store_differing(true);
    retry("the difference to be reported", [&] {
        pb::Request request = make_write();
        request.mutable_write()->set_data(
            kv::encode_put(AttachedApp::kDifferingKey, std::to_string(request_count_)));
        const pb::Reply reply = call(world_.any_node(), request);
        if (can_be_outvoted && reply.result() == AttachedApp::kWrongResult &&
            reply.code() == pb::DONE)
            world_.require("R33: a client has received the result of the minority");
        // With an arbiter, a write may succeed on one node while the other one is slow.
        if (!can_be_outvoted && reply.code() == pb::DONE && !world_.setup().arbiters)
            world_.require("R33: a write has succeeded with two different results");
        return can_be_outvoted
                   ? node.dispute().is_outvoted()
                   : are_all_nodes([](Node& any) { return !any.dispute().nodes().empty(); });
    });
    if (can_be_outvoted) check_outvoted_node(node);
    confirm_write();

    node.set_store_differing(false);
    if (!world_.setup().digest_every || !can_be_outvoted || world_.random().one_in(2)) {
        world_.power_off(node.id());
        node.app().wipe();
        world_.boot(node.id());
    }
    retry("the dispute to end",
          [this] { return are_all_nodes([](Node& any) { return !any.dispute().index(); }); });
}

void Incidents::check_outvoted_node(Node& node) {
    if (world_.random().one_in(2)) {
        node.stop();
        world_.boot(node.id());
    }
    pb::Request request;
    request.mutable_read()->set_query(kv::encode_get(AttachedApp::kDifferingKey));
    retry("a linearizable read without the outvoted store", [&] {
        const pb::Reply reply = call(node.id(), request);
        if (reply.result() == AttachedApp::kWrongResult)
            world_.require("R33: an outvoted store has served a linearizable read");
        return reply.code() == pb::DONE;
    });
    retry("the outvoted node to give up its mastership",
          [&] { return world_.master() && world_.master() != &node; });
}

}  // namespace assent::sim
