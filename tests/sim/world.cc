#include "world.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>

#include "common/codec/kv_write.h"
#include "consensus/core/digest.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/quorum.h"
#include "consensus/wire/entry_codec.h"
#include "consensus/wire/message_codec.h"
#include "daemon/group/status/descriptions.h"

namespace assent::sim {
namespace {

constexpr size_t kLinesKept = 120;

}  // namespace

World::World(const Setup& setup)
    : setup_(setup), random_(setup.seed), cpg_random_(setup.seed ^ 0xc96),
      peer_network_random_(setup.seed ^ 0x51de), arbiters_random_(setup.seed ^ 0xa4b17) {
    auto deliver = [this](NodeId n, Event event) { node(n).enqueue(std::move(event)); };
    cpg_ = std::make_unique<Cpg>(schedule_, cpg_random_, setup_.cpg, setup_.nodes, deliver);
    peer_network_ = std::make_unique<PeerNetwork>(
        schedule_, peer_network_random_, setup_.peer_network, setup_.nodes, deliver,
        [this](NodeId to, NodeId from, const std::string& bytes) {
            node(to).enqueue(from.value, [from, bytes](Group& group) {
                pb::Forwarded forwarded;
                if (forwarded.ParseFromString(bytes)) group.on_forwarded(from, forwarded);
            });
        },
        [this](NodeId by, NodeId to) {
            node(to).enqueue(by.value, [by](Group& group) { group.on_incoming_connection(by); });
        });
    arbiters_ = std::make_unique<Arbiters>(schedule_, arbiters_random_, setup_.arbiter_times,
                                           setup_.arbiters, setup_.nodes, deliver,
                                           [this](ArbiterId id, const ClusterId& of,
                                                  const ArbiterRecord& record) {
                                               if (of == cluster_id())
                                                   cluster_.on_arbiter_sync(id, record);
                                           });
    arbiters_->on_grant = [this](size_t arbiter, int64_t uptime_us) {
        durability_.on_arbiter_grant(arbiter, uptime_us);
    };
    arbiters_->get_readiness = [this](NodeId n) -> std::optional<GroupReadiness> {
        if (!node(n).is_running() || node(n).is_paused()) return std::nullopt;
        return node(n).replica().readiness();
    };
    std::vector<uint32_t> votes{0};
    for (uint32_t n = 1; n <= setup_.nodes; ++n) {
        votes.push_back(setup_.votes.empty() ? 1 : setup_.votes[n - 1]);
        nodelist_.push_back({NodeId(n), votes.back()});
    }
    original_nodelist_ = nodelist_;
    possible_nodelists_ = {nodelist_};
    cpg_->set_votes(votes, setup_.always_quorate);
    cpg_->set_atomic(setup_.atomic_bytes);
    cpg_->is_paused = [this](NodeId n) { return node(n).is_paused(); };
    for (uint32_t n = 1; n <= setup_.nodes; ++n) {
        ClockRates rates;
        if (setup_.clock_ppm) rates.raw_ppm = random_.between(-setup_.clock_ppm, setup_.clock_ppm);
        if (setup_.clocks_at_bounds)
            rates.raw_ppm = rates.raw_ppm < 0 ? -setup_.clock_ppm : setup_.clock_ppm;
        nodes_.push_back(std::make_unique<Node>(*this, NodeId(n), setup_.options, rates));
    }
}

World::~World() = default;

void World::boot(NodeId n) {
    start_corosync(n);
    node(n).start();
}

void World::power_off(NodeId n) {
    // Stop corosync first, so that no node is notified that the process left.
    cpg_->corosync_down(n, true);
    peer_network_->power_lost(n);
    node(n).power_loss();
    node(n).reboot_clock();
}

void World::kill_as_ghost(NodeId n) {
    cpg_->leave(n, true);
    node(n).stop();
}

// Lost data and voters.

bool World::has_lost_data(const Voter& v) const {
    const Disk& disk = nodes_[v.node.value - 1]->disk();
    return disk.synced().state.ledger != v.ledger || disk.is_damaged() || is_rolled_back(v.node);
}

bool World::has_lost_disk(NodeId n) const {
    if (nodes_[n.value - 1]->disk().is_damaged()) return true;
    const Config* config = cluster_.config();
    return config && std::any_of(config->voters.begin(), config->voters.end(), [&](const Voter& v) {
               return v.node == n && has_lost_data(v) && !is_rolled_back(n);
           });
}

bool World::has_majority_without(const std::vector<NodeId>& nodes) const {
    const auto is_without = [&](NodeId n) {
        return std::find(nodes.begin(), nodes.end(), n) != nodes.end();
    };
    auto has_majority = [&](const auto& set, const auto& is_gone) {
        uint64_t all = 0;
        uint64_t without = 0;
        for (const auto& v : set) {
            all += v.votes;
            if (is_gone(v) || is_without(v.node)) without += v.votes;
        }
        return 2 * without < all;
    };
    // During the transition to a nodelist, departing voters may leave before or after new voters
    // join, votes change one node at a time, and the first node to join may have undetected damage.
    auto has_majority_during_transition = [&](const std::vector<Voter>& set,
                                              const std::vector<ListedNode>& list) {
        uint64_t max_votes_lost = 0;
        uint64_t min_votes_present = 0;
        for (const ListedNode& l : list) {
            const auto v = std::find_if(set.begin(), set.end(),
                                        [&l](const Voter& old) { return old.node == l.node; });
            const uint32_t before = v == set.end() ? 0 : v->votes;
            if (is_without(l.node) ||
                (before ? has_lost_data(*v) : has_lost_disk(l.node) || is_rolled_back(l.node))) {
                max_votes_lost += std::max(before, l.votes);
            } else {
                min_votes_present += std::min(before, l.votes);
            }
        }
        const auto suffices = [&] { return !max_votes_lost || max_votes_lost < min_votes_present; };
        if (!suffices()) return false;
        for (const Voter& v : set) {
            const bool stays = std::any_of(list.begin(), list.end(),
                                           [&v](const ListedNode& l) { return l.node == v.node; });
            if (!stays)
                (is_without(v.node) || has_lost_data(v) ? max_votes_lost : min_votes_present) +=
                    v.votes;
        }
        return suffices();
    };
    const std::vector<std::vector<Voter>> sets = cluster_.voter_sets();
    return std::all_of(sets.begin(), sets.end(),
                       [&](const auto& set) {
                           return has_majority(set,
                                               [this](const Voter& v) {
                                                   return has_lost_data(v);
                                               }) &&
                                  std::all_of(possible_nodelists_.begin(),
                                              possible_nodelists_.end(), [&](const auto& list) {
                                                  return has_majority_during_transition(set, list);
                                              });
                       }) &&
           std::all_of(possible_nodelists_.begin(), possible_nodelists_.end(),
                       [&](const auto& list) {
                           return has_majority(list, [this](const ListedNode& l) {
                               return has_lost_disk(l.node) || is_rolled_back(l.node);
                           });
                       });
}

std::vector<NodeId> World::ever_rolled_back_nodes() const {
    std::vector<NodeId> all;
    for (uint32_t n = 1; n <= setup_.nodes; ++n) {
        if (rollbacks_.was_ever_rolled_back(NodeId(n))) all.push_back(NodeId(n));
    }
    return all;
}

bool World::can_wipe(NodeId n) const {
    if (!contract_.permits_node_loss(n)) return false;
    return cluster_.config() && std::ranges::all_of(possible_nodelists_, [&](const auto& list) {
               return std::ranges::any_of(list, [&](const ListedNode& listed) {
                   const Node& other = *nodes_[listed.node.value - 1];
                   return listed.node != n && listed.votes && !other.is_abandoned() &&
                          durability_.durable_end(listed.node) && !other.disk().is_damaged();
               });
           });
}

bool World::is_always_listed(NodeId n) const {
    return std::ranges::all_of(possible_nodelists_, [n](const std::vector<ListedNode>& list) {
        const ListedNode* listed = core::find_by_node(list, n);
        return listed && listed->votes;
    });
}

void World::change_nodelist(NodeId n, uint32_t votes) {
    std::vector<ListedNode> changed = nodelist_;
    std::erase_if(changed, [n](const ListedNode& l) { return l.node == n; });
    if (votes) changed.push_back({n, votes});
    std::sort(changed.begin(), changed.end());
    change_nodelist(std::move(changed));
}

// Nodes that have lost data may be affected too, provided that no majority depends on them.
void World::change_nodelist(std::vector<ListedNode> changed) {
    if (!cluster_.config() || !contract_.permits_nodelist(changed)) return;
    possible_nodelists_.push_back(changed);
    const bool is_tolerable = has_majority_without({});
    possible_nodelists_.pop_back();
    if (!is_tolerable) return;
    // Keep at least one node with data, because the other nodes would otherwise bootstrap a new
    // cluster.
    const bool has_node_with_data =
        std::any_of(changed.begin(), changed.end(), [this](const ListedNode& l) {
            return l.votes != 0 && node(l.node).disk().synced().state.cluster &&
                   !node(l.node).is_abandoned();
        });
    if (!has_node_with_data) return;
    set_nodelist(std::move(changed));
}

ClusterId World::cluster_id() const {
    // After a forced recovery, arbiters may record an in-sync set before the new cluster's first
    // CONFIG entry is decided.
    if (recovered_node_) {
        if (const ClusterId& new_cluster =
                nodes_[recovered_node_.value - 1]->disk().synced().state.cluster)
            return new_cluster;
    }
    const Config* config = cluster_.config();
    return config ? config->cluster : ClusterId();
}

std::vector<NodeId> World::all_nodes() const {
    std::vector<NodeId> all;
    for (uint32_t n = 1; n <= size(); ++n) all.emplace_back(n);
    return all;
}

std::vector<NodeId> World::unlisted() const {
    std::vector<NodeId> all;
    for (const ListedNode& l : original_nodelist_) {
        const bool listed = std::any_of(nodelist_.begin(), nodelist_.end(),
                                        [&l](const ListedNode& now) { return now.node == l.node; });
        if (!listed) all.push_back(l.node);
    }
    return all;
}

bool World::restore_nodelist() {
    const bool other = nodelist_ != original_nodelist_;
    if (other) set_nodelist(original_nodelist_);
    return other;
}

void World::start_forced_recovery(NodeId n) {
    log(fmt::format("node {} is the only surviving node", n.value));
    cluster_.on_forced_recovery(n);
    recovered_node_ = n;
    set_nodelist({{n, 1}});
    possible_nodelists_ = {nodelist_};
}

void World::set_nodelist(std::vector<ListedNode> nodes) {
    if (voters_match_nodelist({})) possible_nodelists_ = {nodelist_};
    nodelist_ = std::move(nodes);
    possible_nodelists_.push_back(nodelist_);
    std::string line = "nodelist";
    std::vector<uint32_t> votes(setup_.nodes + 1, 0);
    for (const ListedNode& l : nodelist_) {
        votes[l.node.value] = l.votes;
        line += fmt::format(" {}:{}", l.node.value, l.votes);
    }
    log(line);
    cpg_->set_votes(votes, setup_.always_quorate);
    for (uint32_t n = 1; n <= setup_.nodes; ++n) {
        schedule_.after(random_.between(0, 500'000), [this, n] {
            if (!node(NodeId(n)).is_running()) return;
            node(NodeId(n)).enqueue(event::NodeList{nodelist_});
            cpg_->refresh_quorum(NodeId(n));
        });
    }
}

bool World::voters_match_nodelist(const std::vector<NodeId>& off) const {
    const Config* config = cluster_.config();
    if (!config || !config->outgoing.empty()) return false;
    auto is_off = [&off](NodeId n) { return std::find(off.begin(), off.end(), n) != off.end(); };
    auto is_listed = [this](const Voter& v) {
        return std::any_of(nodelist_.begin(), nodelist_.end(),
                           [&v](const ListedNode& l) { return l.node == v.node; });
    };
    if (!std::all_of(config->voters.begin(), config->voters.end(), is_listed)) return false;
    for (const ListedNode& l : nodelist_) {
        auto voter = std::find_if(config->voters.begin(), config->voters.end(),
                                  [&](const Voter& v) { return v.node == l.node; });
        if (is_off(l.node) || (voter == config->voters.end() && l.votes == 0)) continue;
        const LedgerId here = nodes_[l.node.value - 1]->disk().synced().state.ledger;
        if (voter == config->voters.end() || voter->votes != l.votes || voter->ledger != here)
            return false;
    }
    return true;
}

void World::start_corosync(NodeId n) {
    if (cpg_->is_up(n)) return;
    cpg_->corosync_up(n);
    if (node(n).is_running()) cpg_->join(n);
}

void World::split(const std::vector<uint32_t>& component_of_node) {
    cpg_->set_components(component_of_node);
    for (uint32_t a = 1; a <= setup_.nodes; ++a) {
        for (uint32_t b = 1; b <= setup_.nodes; ++b) {
            if (a != b)
                peer_network_->set_reachable(NodeId(a), NodeId(b),
                                             component_of_node[a] == component_of_node[b]);
        }
    }
}

void World::heal() { split(std::vector<uint32_t>(setup_.nodes + 1, 0)); }

bool World::run(int64_t until_us, const std::function<bool()>& is_done) {
    while (!is_over()) {
        if (is_done && is_done()) return true;
        if (!schedule_.run_one(until_us)) return false;
    }
    return false;
}

void World::run_for(int64_t us) {
    run(schedule_.now() + us, [this] { return check_step_limit(); });
}

bool World::check_step_limit() {
    constexpr uint64_t kMaxSteps = 3'000'000;
    if (steps_ <= kMaxSteps) return false;
    fail(FailureKind::liveness, "the run exceeded its step limit");
    return has_failed();
}

PacketPtr World::packet(NodeId from, const std::string& bytes) {
    Result<wire::Envelope> envelope = wire::decode_message(bytes);
    if (!envelope || envelope->header.from != from) {
        fail(FailureKind::safety,
             fmt::format("node {} sent a message that cannot be decoded: {}", from.value,
                         envelope ? "wrong sender" : envelope.error()));
        return std::make_shared<Packet>();
    }
    return std::make_shared<Packet>(Packet{envelope->header, std::move(envelope->message)});
}

void World::check_applied(NodeId n, const Entry& entry) {
    if (has_forked_) return;
    const std::string description =
        fmt::format("I7: the application of node {} received index {}", n.value, entry.index.value);
    if (entry.index > cluster_.decided())
        return fail(FailureKind::safety, description + ", which is not decided");
    const Entry& decided = *cluster_.decided(entry.index);
    const bool takes_effect =
        decided.kind == EntryKind::write && !cluster_.is_cancelled(entry.index);
    if (takes_effect != (entry.kind == EntryKind::write))
        return fail(FailureKind::safety,
                    description + (takes_effect ? " without its confirmed write"
                                                : " with a write that is not confirmed"));
    if (takes_effect && entry.data != decided.data)
        fail(FailureKind::safety, description + " with the wrong data");
}

// The voters that have decided the success are known only if they have not changed since the write.
void World::check_success(Index index) {
    const Config* config = cluster_.config();
    if (setup_.options.auto_accept || !config || cluster_.voter_sets().size() != 1 ||
        cluster_.config_index() > index)
        return;
    const auto has_applied = [&](const Voter& voter) {
        return node(voter.node).highest_applied() >= index;
    };
    if (!can_reach_quorum(*config, has_applied))
        require(fmt::format("R33: the write at {} has succeeded without a majority", index.value));
}

void World::check_stamp(NodeId n, Index index, const pb::ToApplication::Write& stamp) {
    if (!setup().stamps || has_forked_ || index > cluster_.decided()) return;
    const Entry& decided = *cluster_.decided(index);
    const Stamp received{stamp.time_us(), NodeId(stamp.node()), stamp.version(),
                         stamp.elapsed_us()};
    if (received.time_us && received.node && received == decided.stamp &&
        stamp.seed() == derive_seed(decided))
        return;
    fail(FailureKind::safety,
         fmt::format("I7: the application of node {} received index {} with the wrong stamp",
                     n.value, index.value));
}

std::vector<std::pair<Index, std::string>> World::writes(Index last_index) const {
    if (has_forked_) return {};
    std::vector<std::pair<Index, std::string>> all;
    for (const EntryPtr& e : cluster_.decided_prefix(last_index)) {
        if (e->kind == EntryKind::write && !cluster_.is_cancelled(e->index))
            all.emplace_back(e->index, kv::decode_write(e->data)->key);
    }
    return all;
}

void World::compare(NodeId n, Index index, bool is_state, uint64_t digest) {
    const auto [at, inserted] = digests_.emplace(std::pair(index, is_state), digest);
    if (inserted || at->second == digest) return;
    fail(FailureKind::safety,
         fmt::format("I7: the application of node {} has a different {}{} than was seen before",
                     n.value, is_state ? "state after " : "result at ", index.value));
}

Node* World::master() {
    Node* newest = nullptr;
    Epoch epoch;
    for (const auto& node : nodes_) {
        if (!node->is_running() || !node->replica().is_master()) continue;
        const Epoch of = node->view().master_epoch;
        if (newest && of < epoch) continue;
        newest = node.get();
        epoch = of;
    }
    return newest;
}

void World::add_to_fingerprint(NodeId node_id, const Update& update) {
    const auto add = [&](std::string_view kind, std::string_view bytes) {
        const std::string line =
            fmt::format("{} us, node {}: {}, {} bytes, hash {:x}", schedule_.now(), node_id.value,
                        kind, bytes.size(), std::hash<std::string_view>()(bytes));
        fingerprint_ = fingerprint_ * 0x100000001b3ULL + std::hash<std::string>()(line);
        if (setup_.trace) fmt::print("fingerprint: {}\n", line);
    };
    for (const auto& [header, message] : update.messages)
        add(fmt::format("message of type {}", message.index()),
            wire::encode_message("", header, message));
    for (const OutgoingArbiterRequest& request : update.arbiter_requests)
        add("arbiter request", fmt::format("{} {}", request.address, request.id));
    if (!update.persist) return;
    const Persist& persist = *update.persist;
    if (persist.state)
        add("ballot",
            fmt::format("{} {}", persist.state->ballot.value, persist.state->voted_for.value));
    if (persist.truncate_from) add("truncation", fmt::to_string(persist.truncate_from.value));
    for (const EntryPtr& entry : persist.append) {
        std::string bytes;
        wire::encode_entry(*entry, bytes);
        add("entry", bytes);
    }
}

void World::on_step(NodeId n, size_t event_kind, const Update& update) {
    ++steps_;
    if (setup_.fingerprint) add_to_fingerprint(n, update);
    mix(uint64_t(schedule_.now()) * 31 + event_kind * 7 + n.value);
    mix(update.messages.size() * 131 + update.decided_entries.size() * 17 +
        update.responses.size());
    if (update.persist && node(n).replica().is_master()) {
        for (const EntryPtr& e : update.persist->append) {
            if (e->kind == EntryKind::config)
                check_arbiters_recorded_set(n, *e), on_config_proposed(n);
            if (e->kind == EntryKind::epoch) on_epoch_started(n);
        }
    }
    for (const LogLine& line : update.log_lines)
        log(fmt::format("node {}: {}", n.value, describe(line)));
}

// Checks R14: an in-sync set may be used, and new arbiters may count by themselves, only after a
// majority of those arbiters has recorded a set of this master.
void World::check_arbiters_recorded_set(NodeId master, const Entry& entry) {
    const Config& config = *entry.config;
    const Replica& replica = node(master).replica();
    const std::vector<EntryPtr>& configs = replica.configs();
    if (!config.arbitration || configs.size() < 2 || configs.back()->index != entry.index) return;
    const bool have_recorded = is_arbiter_majority(config.arbitration, [&](ArbiterId id) {
        for (size_t i = 0; i < arbiters().size(); ++i) {
            if (arbiters().id(i) == id && !arbiters().was_restored(i))
                return arbiters().durable(i, config.cluster).in_sync.epoch >= entry.epoch;
        }
        // The arbiter may have recorded the set before it lost its disk.
        return true;
    });
    if (have_recorded) return;
    const Config& before = *configs[configs.size() - 2]->config;
    if (!replica.quorum_rule().in_sync.empty())
        fail(FailureKind::safety,
             "R14: the master uses an in-sync set that no majority of the arbiters has recorded");
    if (!before.outgoing.empty() && config.arbitration == before.arbitration &&
        before.arbitration.arbiters != before.outgoing_arbitration.arbiters)
        fail(FailureKind::safety,
             "R14: new arbiters count by themselves before a majority of them has recorded a set "
             "of this epoch");
}

void World::log(const std::string& line) {
    for (char c : line) mix(uint8_t(c));
    lines_.push_back(fmt::format("{:10.6f} {}", double(schedule_.now()) / 1e6, line));
    if (lines_.size() > kLinesKept) lines_.pop_front();
    if (setup_.trace) fmt::print("{}\n", lines_.back());
    if (on_log_line) on_log_line(line);
}

void World::abandon_history() {
    durability_.stop();
    has_forked_ = true;
}

void World::fail_divergence(const std::string& description) {
    if (has_failed()) return;
    failure_ = FailureKind::safety;
    description_ = description;
}

void World::end_inconclusively(const std::string& reason) {
    log("the run ends: " + reason);
    excused_ = true;
}

bool World::is_rolled_back(NodeId n) const {
    return rollbacks_.is_missing_data(n) || nodes_[n.value - 1]->disk().synced().state.rolled_back;
}

void World::fail(FailureKind kind, const std::string& description) {
    if (has_failed() || (has_forked_ && kind == FailureKind::safety)) return;
    if (kind == FailureKind::safety && (fork_exception_ = durability_.find_exception())) {
        log(fmt::format("the history forks ({}): {}", name(*fork_exception_), description));
        has_forked_ = true;
        // After a forced recovery, the oracle cannot track which node belongs to which cluster.
        if (recovered_node_) durability_.stop();
        return;
    }
    failure_ = kind;
    description_ = description;
}

}  // namespace assent::sim
