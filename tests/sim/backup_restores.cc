#include "backup_restores.h"

#include "common/codec/kv_requests.h"
#include "consensus/core/text.h"
#include "proto/restore.pb.h"

namespace assent::sim {

namespace {

constexpr int64_t kRestorePollUs = 100'000;
constexpr int64_t kRestoreDeadlineUs = 180'000'000;
constexpr char kRestoredKey[] = "k0";

}  // namespace

std::string BackupRestores::run() {
    if (!world_.master() || !world_.master()->app().applied()) return {};
    save_backup();
    accepts_unsaved_writes_ = world_.random().one_in(2);
    world_.abandon_history();
    world_.on_application_refused = [this](NodeId node) {
        world_.fail_divergence(fmt::format("R22: the application of node {} is refused", node));
    };
    claimants_.expect_restores();
    claimants_.start();
    for (int round = 0; round < 4 && !world_.is_over(); ++round) run_round();
    if (world_.is_over()) return {};
    const std::string stall = run_last_restore();
    return world_.is_over() ? "" : stall;
}

void BackupRestores::save_backup() {
    Node& master = *world_.master();
    for (bool is_last = false; !is_last;) {
        const Result<SnapshotChunk> chunk =
            master.app().save_snapshot_chunk(Snapshots::kChunkBytes);
        snapshot_bytes_ += chunk->bytes;
        is_last = chunk->bytes.empty();
    }
    master.app().end_save();
    saved_value_ = master.app().get(kRestoredKey).value;
    snapshot_.set_index(master.app().applied().value);
    snapshot_.set_bytes(snapshot_bytes_.size());
    snapshot_.set_cluster_high(master.replica().cluster().high);
    snapshot_.set_cluster_low(master.replica().cluster().low);
}

void BackupRestores::run_round() {
    Random& random = world_.random();
    run_for(random.between(1'000'000, 3'000'000));
    if (!random.one_in(4)) inject_fault();
    if (random.one_in(2)) run_for(random.between(0, 3'000'000));
    start_command(commands_[0], false);
    if (random.one_in(3)) start_command(commands_[1], false);
    for (uint64_t steps = random.below(4); steps > 0; --steps) {
        run_for(random.between(0, random.one_in(2) ? 500'000 : 4'000'000));
        if (random.one_in(3))
            start_command(commands_[random.below(2)], false);
        else
            inject_fault();
    }
    run_for(30'000'000,
            [this] { return !commands_[0].is_running() && !commands_[1].is_running(); });
    run_for(random.between(1'000'000, 5'000'000));
    repair_faults();
    run_for(10'000'000, [this] { return have_all_nodes_joined(); });
}

// All nodes are present and all holders have stopped, so --force is safe.
std::string BackupRestores::run_last_restore() {
    for (Command& command : commands_) end_command(command);
    claimants_.stop();
    is_writing_ = false;
    accepts_unsaved_writes_ = true;
    run_for(15'000'000);
    Command& command = commands_[0];
    start_command(command, true);
    if (!run_for(kRestoreDeadlineUs, [&] { return command.stage == Command::Stage::done; }))
        return "the last restore did not complete: " + command.last_reason;
    if (!run_for(kRestoreDeadlineUs, [this] { return have_all_nodes_joined(); }))
        return "not every node has joined the restored cluster";
    for (const NodeId node : world_.all_nodes()) {
        if (world_.node(node).app().get(kRestoredKey).value != saved_value_)
            world_.fail_divergence(
                fmt::format("R22: node {} does not have the backup's state", node));
    }
    return {};
}

// ---- Faults and checks

void BackupRestores::inject_fault() {
    Random& random = world_.random();
    const NodeId id =
        world_.master() && random.one_in(2) ? world_.master()->id() : world_.any_node();
    Node& node = world_.node(id);
    switch (random.below(8)) {
        case 0: return world_.power_off(id);
        case 1: node.stop(); return node.boot_later(random.between(0, 2'000'000));
        case 2: return node.restart_application();
        case 3: return repair_faults();
        case 4:
            if (node.is_running()) node.pause(random.between(0, 6'000'000));
            return world_.split(world_.isolating_partition(id));
        case 5:
            for (size_t i = 0; i < world_.arbiters().size(); ++i)
                world_.arbiters().cut(i, id, true);
            world_.schedule().after(random.between(0, 8'000'000),
                                    [this] { world_.arbiters().repair_all(); });
            [[fallthrough]];
        default: return world_.split(world_.isolating_partition(id));
    }
}

void BackupRestores::repair_faults() {
    world_.heal();
    world_.arbiters().repair_all();
    for (const NodeId node : world_.all_nodes()) world_.boot(node);
}

bool BackupRestores::run_for(int64_t duration_us, const std::function<bool()>& is_done) {
    for (int64_t elapsed_us = 0; elapsed_us < duration_us && !world_.is_over();
         elapsed_us += kRestorePollUs) {
        if (is_done && is_done()) return true;
        for (Command& command : commands_) advance_command(command);
        if (is_writing_) send_write();
        bool is_due = false;
        world_.schedule().after(kRestorePollUs, [&is_due] { is_due = true; });
        world_.run(kNever, [&] {
            check_earlier_clusters();
            return world_.check_step_limit() || is_due;
        });
    }
    return false;
}

void BackupRestores::check_earlier_clusters() {
    for (const auto& [cluster, index] : acknowledged_) {
        if (!accepts_unsaved_writes_ && cluster != newest_cluster_ && index > saved_[cluster])
            world_.fail_divergence(fmt::format("R22: the write at {} was not saved", index));
    }
    for (uint32_t id = 1; id <= world_.size(); ++id) {
        const Node& node = world_.node(NodeId(id));
        if (!node.is_running() || !node.replica().cluster()) continue;
        const Replica& replica = node.replica();
        const auto [cluster, is_new] = clusters_.try_emplace(replica.cluster());
        if (is_new) newest_cluster_ = cluster->first;
        if (is_new && clusters_.size() > 1 && claimants_.has_holder())
            world_.fail_divergence("R22: a restored cluster has started while a claim is held");
        Index& last_index = cluster->second;
        if (cluster->first == newest_cluster_) {
            last_index = std::max(last_index, replica.last().index);
        } else if (replica.confirmed() > last_index) {
            world_.fail_divergence(
                fmt::format("R22: node {} has confirmed an entry of a replaced cluster", id));
        }
    }
}

bool BackupRestores::have_all_nodes_joined() {
    const Node* master = world_.master();
    if (!master || !master->replica().config().outgoing.empty()) return false;
    return std::all_of(world_.nodelist().begin(), world_.nodelist().end(),
                       [&](const ListedNode& listed) {
                           const Node& node = world_.node(listed.node);
                           return node.is_running() &&
                                  node.replica().cluster() == newest_cluster_ &&
                                  node.replica().applied() >=
                                      master->replica().configs().back()->index &&
                                  node.view().observer == !listed.votes;
                       });
}

// ---- The clients

void BackupRestores::start_command(Command& command, bool is_forced) {
    end_command(command);
    command.stage = Command::Stage::stopping;
    command.node = world_.any_node();
    command.request.set_new_cluster_high(world_.random().next() | 1);
    command.request.set_phase(pb::RestoreRequest::STOP_WRITES);
    command.request.set_accepted_risks(is_forced ? ~0u : uint32_t(pb::RISK_UNSAVED_WRITES));
    *command.request.mutable_snapshot() = snapshot_;
    world_.log(fmt::format("an operator starts a restore on node {}", command.node));
}

void BackupRestores::end_command(Command& command) {
    sessions_.drop(command.session);
    command = Command();
}

void BackupRestores::advance_command(Command& command) {
    if (!command.is_running()) return;
    if (command.idle_polls) return void(--command.idle_polls);
    if (!command.session) {
        Sessions::Callbacks callbacks;
        callbacks.reply = [this, &command](const pb::Reply& reply) {
            handle_reply(command, reply);
        };
        callbacks.lost = [&command] { command.session = command.request_id = 0; };
        if (!(command.session = sessions_.open(command.node, std::move(callbacks)))) return;
    }
    if (!command.request_id) {
        pb::Request request;
        request.set_id(command.request_id = ++request_count_);
        request.set_deadline_ms(kRestoreDeadlineUs / 1000);
        if (command.stage != Command::Stage::loading) {
            *request.mutable_restore() = command.request;
        } else {
            *request.mutable_snapshot_restore() = snapshot_;
        }
        sessions_.send_request(command.session, request);
    } else if (command.stage == Command::Stage::loading) {
        // The daemon ignores this chunk before and after the moment at which it needs the chunk.
        pb::ClientFrame frame;
        frame.mutable_snapshot_chunk()->set_id(command.request_id);
        frame.mutable_snapshot_chunk()->set_data(snapshot_bytes_);
        sessions_.send_frame(command.session, frame);
    }
}

void BackupRestores::handle_reply(Command& command, const pb::Reply& reply) {
    command.request_id = 0;
    if (std::exchange(command.last_reason, reply.reason()) != reply.reason() ||
        reply.code() == pb::DONE)
        world_.log(fmt::format("the restore on node {}: {} {}", command.node, int(reply.code()),
                               reply.reason()));
    if (reply.code() == pb::BUSY) return;
    using enum Command::Stage;
    if (reply.code() == pb::DONE && command.stage == stopping) return save_current_data(command);
    command.stage = reply.code() != pb::DONE ? ended : command.stage == retiring ? loading : done;
}

// Only the position of the copy matters, because the copy is never restored.
void BackupRestores::save_current_data(Command& command) {
    const Node& node = world_.node(command.node);
    if (!node.is_running()) return;
    const ClusterId cluster = node.replica().cluster();
    const uint64_t index = node.replica().applied().value;
    saved_[cluster] = std::max(saved_[cluster], index);
    command.request.mutable_saved()->set_cluster_high(cluster.high);
    command.request.mutable_saved()->set_cluster_low(cluster.low);
    command.request.mutable_saved()->set_index(index);
    if (!accepts_unsaved_writes_) command.request.set_accepted_risks(0);
    command.request.set_phase(pb::RestoreRequest::SWITCH);
    command.stage = Command::Stage::retiring;
    // A long pause lets the stop of writes expire.
    if (world_.random().one_in(4)) command.idle_polls = world_.random().below(100);
}

void BackupRestores::send_write() {
    const NodeId node = world_.any_node();
    const ClusterId cluster =
        world_.node(node).is_running() ? world_.node(node).replica().cluster() : ClusterId();
    const auto on_reply = [this, cluster](const pb::Reply& reply) {
        if (reply.code() == pb::DONE && cluster)
            acknowledged_[cluster] = std::max(acknowledged_[cluster], reply.index());
    };
    const uint64_t session = sessions_.open(node, {on_reply, {}, [] {}});
    if (!session) return;
    pb::Request request;
    request.set_id(++request_count_);
    request.mutable_client()->set_creation_index(
        world_.node(node).replica().highest_known_confirmed().value);
    request.mutable_client()->set_random(world_.random().next() | 1);
    request.set_sequence(1);
    request.mutable_write()->set_data(kv::encode_put(kRestoredKey, std::to_string(request_count_)));
    sessions_.send_request(session, request);
    world_.schedule().after(500'000, [this, session] { sessions_.drop(session); });
}

}  // namespace assent::sim
