#include "operator.h"

#include "consensus/core/text.h"
#include "daemon/group/status/descriptions.h"

namespace assent::sim {
namespace {

constexpr int64_t kOperatorIntervalUs = 10'000'000;
constexpr Token kAcceptToken{~uint64_t(0)};
constexpr Token kPlanToken{kAcceptToken.value - 1};
constexpr Token kRecoverToken{kAcceptToken.value - 2};

// The text is used instead of the code, because the text is under test.
bool advises(const Reason& reason, std::string_view command) {
    return describe(reason).find(fmt::format("'assentctl {}", command)) != std::string::npos;
}

// The runbook prescribes a recovery if the hosts that a status demands cannot be brought back.
bool demands_absent_hosts(const Reason& reason) {
    using enum ReasonCode;
    if (reason.code == not_quorate)
        return std::ranges::any_of(reason.details, demands_absent_hosts);
    return reason.code == no_majority || reason.code == arbiters_unreachable ||
           reason.code == in_sync_nodes_missing || reason.code == rollback_needs_all_nodes;
}

// Returns whether the applications of all nodes but `holder` wait for a snapshot. assentd(8) then
// advises keeping the holder's history, because no other history can continue.
bool has_only_state(World& world, NodeId holder) {
    return std::ranges::all_of(world.all_nodes(), [&](NodeId n) {
        Node& node = world.node(n);
        return node.is_running() && node.needs_snapshot() == (n != holder);
    });
}

}  // namespace

void Operator::start() {
    if (std::exchange(is_started_, true)) return;
    world_.on_response = [this](Node& node, const Response& response) {
        if (response.token >= kRecoverToken) handle_response(node, response);
    };
    world_.schedule().after(kOperatorIntervalUs, [this] { read_statuses(); });
}

void Operator::permit_all_remedies() {
    start();
    may_discard_data_ = true;
    statuses_.clear();
}

void Operator::read_statuses() {
    world_.schedule().after(kOperatorIntervalUs, [this] { read_statuses(); });
    Node* behind = nullptr;
    bool is_recovery_advised = false;
    for (const NodeId n : world_.all_nodes()) {
        Node& node = world_.node(n);
        if (!node.is_running()) continue;
        const Reason reason = node.availability().reason;
        const auto is_advised = [&](std::string_view command) {
            return advises(reason, command) || advises(responses_[n], command);
        };
        if (advises(reason, "repair accept-loss") &&
            (!behind || node.replica().last() > behind->replica().last()))
            behind = &node;
        if (std::exchange(statuses_[n], reason.code) != reason.code || !may_discard_data_) continue;
        is_recovery_advised |= is_advised("repair recover") || demands_absent_hosts(reason) ||
                               demands_absent_hosts(responses_[n]);
        if (has_diverged_from_minority(node)) return remove_data(n);
        const NodeId master = node.replica().master();
        if (master && reason.code == ReasonCode::master_diverged && has_only_state(world_, n))
            return remove_data(master);
    }
    if (is_recovery_advised) request_recovery_plans();
    if (behind)
        accept_loss(behind->replica().master() ? world_.node(behind->replica().master()) : *behind);
}

void Operator::accept_loss(Node& node) {
    if (!world_.has_forked() && !world_.durability().find_exception()) return;
    world_.log(fmt::format("the operator accepts the loss on node {}", node.id()));
    world_.durability().on_loss_accepted();
    node.enqueue(event::AcceptLoss{kAcceptToken, /*is_confirmed=*/true});
}

void Operator::request_recovery_plans() {
    responses_.clear();
    for (const NodeId n : world_.all_nodes()) world_.node(n).enqueue(event::Recover{kPlanToken});
}

void Operator::force_recovery(NodeId leader) {
    world_.log(fmt::format("the operator forces a recovery on node {}", leader));
    world_.abandon_history();
    leader_ = leader;
    world_.node(leader).enqueue(event::Recover{kRecoverToken, /*force=*/true});
}

void Operator::handle_response(Node& node, const Response& response) {
    const NodeId n = node.id();
    const Reason reason = response.detail ? *response.detail : Reason();
    world_.log(fmt::format("node {} responds to the operator: {}", n, describe(reason)));
    if (response.token == kAcceptToken) {
        responses_[n] = reason;
        if (reason.code == ReasonCode::loss_accepted)
            world_.count_recovery(RecoveryPath::loss_accepted);
    } else if (response.token == kPlanToken) {
        if (response.kind == ResponseKind::needs_force && !leader_) force_recovery(n);
    } else if (std::exchange(leader_, NodeId()) && response.kind == ResponseKind::done) {
        world_.count_recovery(RecoveryPath::recovery_after_advice);
        for (const NodeId other : world_.all_nodes()) {
            if (other != n) world_.schedule().after(0, [this, other] { remove_data(other); });
        }
    }
}

bool Operator::must_choose_history() const {
    return world_.durability().find_exception() &&
           std::ranges::any_of(world_.all_nodes(), [this](NodeId n) {
               const Node& node = world_.node(n);
               return node.is_running() &&
                      (node.availability().reason.code == ReasonCode::histories_diverged ||
                       has_diverged_from_minority(node));
           });
}

bool Operator::has_diverged_from_minority(const Node& node) const {
    const auto has_diverged = [](const Node& any) {
        return any.is_running() && any.availability().reason.code == ReasonCode::master_diverged;
    };
    const auto follows_master = [&](const Voter& voter) {
        const Node& other = world_.node(voter.node);
        return other.is_running() && other.view().state.ledger == voter.ledger &&
               other.replica().master() == node.replica().master() && !has_diverged(other);
    };
    const auto exists = [this](ArbiterId id) { return world_.arbiters().has_arbiter(id); };
    return has_diverged(node) &&
           !is_election_quorum(node.replica().config(), follows_master, exists);
}

void Operator::remove_data(NodeId n) {
    world_.log(fmt::format("the operator removes the data of node {}", n));
    world_.node(n).stop();
    world_.node(n).wipe();
    world_.boot(n);
}

}  // namespace assent::sim
