#include "forced_recovery.h"

#include <algorithm>

#include "consensus/core/quorum.h"
#include "consensus/core/status/conversions.h"
#include "consensus/core/text.h"

namespace assent::sim {
namespace {

constexpr Span kRetryDelay{100'000, 3'000'000};

Position last_of(const DiskContent& disk) {
    return disk.entries.empty() ? Position() : disk.entries.back()->position();
}

}  // namespace

NodeId ForcedRecovery::survivor() const {
    const Index decided = world_.cluster().decided();
    Position newest;
    for (uint32_t n = 1; n <= world_.size(); ++n)
        newest = std::max(newest, last_of(world_.node(NodeId(n)).disk().synced()));
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        const NodeId n(m);
        Node& node = world_.node(n);
        const DiskContent& content = node.disk().synced();
        const bool is_intact = content.state.cluster && !node.disk().is_damaged() &&
                               !world_.rollbacks().was_ever_rolled_back(n);
        // The survivor must have accepted all decided entries, because it would otherwise decide
        // them again.
        if (!decided || !is_intact || last_of(content) != newest ||
            content.accepted_index < decided)
            continue;
        if (!node.is_running() || node.lacks_snapshot()) continue;
        const auto config =
            std::find_if(content.entries.rbegin(), content.entries.rend(),
                         [](const EntryPtr& e) { return e->kind == EntryKind::config; });
        if (!is_majority(*(*config)->config, [n](const Voter& v) { return v.node == n; })) return n;
    }
    return {};
}

void ForcedRecovery::lose_arbiters() {
    const bool permanently = random_.one_in(2);
    Arbiters& arbiters = world_.arbiters();
    for (size_t i = 0; i < arbiters.size(); ++i) {
        if (permanently)
            arbiters.wipe(i);
        else
            arbiters.stop(i);
    }
}

void ForcedRecovery::begin(NodeId survivor) {
    survivor_ = survivor;
    old_cluster_ = world_.node(survivor).disk().synced().state.cluster;
    abandon_other_nodes();
    world_.start_forced_recovery(survivor);
    world_.on_application_refused = [this](NodeId n) {
        if (n == survivor_)
            world_.fail(FailureKind::safety,
                        "the application that has the only copy of the state was refused");
    };
    if (random_.one_in(2)) world_.node(survivor).set_application_enabled(false);
    request_recovery();
}

// Wipes enough of the other nodes that the rest cannot continue as the old cluster.
void ForcedRecovery::abandon_other_nodes() {
    const std::vector<std::vector<Voter>> sets = world_.cluster().voter_sets();
    const auto could_form_majority = [&](const std::vector<Voter>& set) {
        return is_majority(VoterSet{set, {}},
                           [&](const Voter& v) { return world_.node(v.node).is_abandoned(); });
    };
    for (uint32_t m = 1; m <= world_.size(); ++m) {
        Node& node = world_.node(NodeId(m));
        if (NodeId(m) == survivor_) continue;
        node.mark_abandoned();
        const bool has_cluster = node.disk().synced().state.cluster && !node.disk().is_damaged();
        const bool keeps_data =
            random_.one_in(2) && has_cluster && !world_.rollbacks().was_ever_rolled_back(NodeId(m));
        if (!keeps_data || std::any_of(sets.begin(), sets.end(), could_form_majority)) node.wipe();
    }
}

void ForcedRecovery::wipe_abandoned_node(NodeId n) {
    if (!world_.node(n).is_abandoned()) return;
    world_.log(fmt::format("the old data directories of node {} are removed", n.value));
    world_.power_off(n);
    world_.node(n).wipe();
    world_.boot(n);
}

bool ForcedRecovery::has_new_cluster() const {
    return world_.node(survivor_).disk().synced().state.cluster != old_cluster_;
}

bool ForcedRecovery::is_done() const {
    return has_new_cluster() && world_.node(survivor_).has_application() &&
           is_old_cluster_abandoned();
}

// Until all arbiters have abandoned the old cluster, a single returning node could revive it.
bool ForcedRecovery::is_old_cluster_abandoned() const {
    const Arbiters& arbiters = world_.arbiters();
    for (size_t i = 0; i < arbiters.size(); ++i) {
        if (arbiters.durable(i, old_cluster_).in_sync.epoch != kAbandonedEpoch) return false;
    }
    return true;
}

void ForcedRecovery::end() {
    world_.on_application_refused = [](NodeId) {};
}

// Repeats the request until the new cluster exists, regardless of the outcome of the last attempt.
void ForcedRecovery::request_recovery() {
    if (has_new_cluster()) {
        world_.arbiters().repair_all();
        return world_.node(survivor_).set_application_enabled(true);
    }
    world_.schedule().after(random_.pick(kRetryDelay), [this] { request_recovery(); });
    if (session_) sessions_.drop(session_);
    world_.cpg().refresh_quorum(survivor_);
    Sessions::Callbacks callbacks;
    callbacks.reply = [this](const pb::Reply& reply) { handle_reply(reply); };
    callbacks.lost = [this] { session_ = 0; };
    session_ = sessions_.open(survivor_, std::move(callbacks));
    if (!session_) return;
    pb::Request request;
    request.set_id(++requests_);
    request.mutable_recover()->set_force(has_plan_);
    request.mutable_recover()->set_cluster_id(format_cluster_id(old_cluster_));
    if (has_plan_ && random_.one_in(2)) {
        const Disk::ExitCause cause =
            random_.one_in(2) ? Disk::ExitCause::kill : Disk::ExitCause::power;
        world_.node(survivor_).disk().crash_at(uint64_t(random_.between(1, 30)), cause);
    }
    sessions_.send_request(session_, request);
}

void ForcedRecovery::handle_reply(const pb::Reply& reply) {
    last_reply_ = fmt::format("{} {}", int(reply.code()), reply.reason());
    if (reply.code() != pb::NEEDS_FORCE) return;
    has_plan_ = true;
    if (reply.reason().find("warning:") != std::string::npos)
        world_.fail(
            FailureKind::safety,
            "'repair recover --dry-run' printed a warning although the node has all entries: " +
                reply.reason());
}

}  // namespace assent::sim
