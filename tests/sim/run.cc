#include "run.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>

#include "backup_restores.h"
#include "claimants.h"
#include "clients.h"
#include "consensus/core/text.h"
#include "daemon/group/status/descriptions.h"
#include "delivery_checks.h"
#include "forced_recovery.h"
#include "incidents.h"
#include "nemesis.h"
#include "operator.h"
#include "random_setup.h"
#include "restores.h"
#include "subscribers.h"
#include "two_machines.h"
#include "watchers.h"

namespace assent::sim {
namespace {

// The virtual time within which all pending work must complete after the faults have ended.
constexpr int64_t kRecoveryUs = 60'000'000;
// The additional time allowed per entry if ledger reads are slow.
constexpr int64_t kSlowEntryUs = 60'000;
// The time after which all messages in flight have arrived.
constexpr int64_t kInFlightDrainUs = 10'000'000;
constexpr int64_t kProbeUs = 5'000'000;
// The first number of the faults that are injected after a forced recovery.
constexpr uint32_t kFirstPostRecoveryFault = 200'000;

uint64_t cpu_us() {
    timespec t{};
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return uint64_t(t.tv_sec) * 1'000'000 + uint64_t(t.tv_nsec) / 1'000;
}

const std::deque<std::string>* running_lines = nullptr;

class Run {
  public:
    explicit Run(const RunOptions& options)
        : options_(options), random_(options.seed ^ 0x5eed), rare_(options.seed),
          setup_(random_setup(options, random_)), world_(setup_),
          clients_setup_(random_clients(options, setup_, random_)),
          sessions_(world_, clients_setup_.session), clients_(world_, sessions_, clients_setup_),
          watchers_(world_, sessions_, uint32_t(random_.below(4))),
          claimants_(world_, sessions_, options.claims ? 4 : 0), early_faults_(random_.one_in(4)),
          faults_us_(fault_phase_us(options, random_)), nemesis_(world_, faults(), options.aim),
          restores_(world_, nemesis_, clients_, options), recovery_random_(options.seed ^ 0x1a57),
          forced_recovery_(world_, sessions_, recovery_random_.next()),
          post_recovery_nemesis_(world_, post_recovery_faults()) {
        running_lines = &world_.last_lines();
        restores_.on_cluster_restore = [this] { claimants_.note_cluster_restore(); };
    }
    ~Run() { running_lines = nullptr; }
    Run(const Run&) = delete;
    Run& operator=(const Run&) = delete;

    RunResult execute() {
        uint64_t cpu = cpu_us();
        restores_.schedule_copies(faults_us_);
        run_fault_phase();
        restores_.execute();
        if (options_.outside_contract && !world_.is_interrupted() && !options_.backups &&
            (recovery_random_.one_in(6) || options_.aim == "last-resort"))
            run_forced_recovery();
        if (!world_.is_interrupted()) run_recovery_phase();
        if (setup_.has_incidents && !world_.is_interrupted() && !is_outage_permitted_)
            run_incidents();
        if (!world_.has_forked()) clients_.check_history();
        const bool is_partly_checked = world_.has_forked() || is_outage_permitted_;
        if (is_partly_checked && !world_.is_over()) {
            if (options_.outside_contract)
                check_convergence();
            else
                check_writes_survive_outage();
        } else if (options_.backups && !world_.is_over()) {
            run_backup_restores();
        }
        if (options_.fingerprint) {
            fmt::print("seed {}: fingerprint {:016x}\n", options_.seed, world_.fingerprint());
            std::fflush(stdout);
        }
        RunResult result;
        result.failure = world_.failure();
        result.description = world_.description();
        result.lines = world_.last_lines();
        result.digest = world_.digest();
        result.rare = rare_.counts();
        result.counts.runs = 1;
        result.counts.steps = world_.steps();
        result.counts.decided = world_.cluster().decided().value;
        result.counts.confirmed = clients_.confirmed();
        result.counts.cancelled = clients_.cancelled();
        result.counts.unknown = clients_.unknown();
        result.counts.reads = clients_.reads();
        result.counts.claims = claimants_.grant_count();
        result.counts.simulated_us = uint64_t(world_.schedule().now());
        result.counts.lost_data = has_lost_data();
        result.counts.partly_checked = is_partly_checked || world_.is_excused();
        result.counts.excused = world_.is_excused();
        if (const auto exception = world_.fork_exception())
            result.counts.forks[size_t(*exception)] = 1;
        result.counts.lost_writes = world_.durability().count_lost_writes();
        result.counts.faults = nemesis_.counts();
        for (uint32_t n = 1; n <= setup_.nodes; ++n)
            result.counts.paths.add(world_.node(NodeId(n)).count_paths());
        result.counts.recoveries = world_.recoveries();
        result.counts.cpu_us = cpu_us() - cpu;
        result.faults_us = std::min(faults_us_, world_.schedule().now() - faults_from_ + 1);
        result.clients = clients_setup_.clients;
        result.nodes = setup_.nodes;
        for (const Fault& fault : faults()) {
            if (fault.at_us < result.faults_us) result.injected.push_back(fault.number);
        }
        for (const Fault& fault : post_recovery_faults()) result.injected.push_back(fault.number);
        return result;
    }

  private:
    std::vector<Fault> faults() const {
        std::vector<Fault> all = draw_faults(options_.seed, setup_.nodes, faults_us_);
        for (Fault& fault : all) {
            if (!options_.aim.empty() && fault.seed % 8) fault.kind = FaultKind::aimed;
        }
        const std::vector<Fault> more =
            draw_arbiter_faults(options_.seed, setup_.arbiters, faults_us_);
        all.insert(all.end(), more.begin(), more.end());
        if (options_.aim.empty()) {
            std::ranges::copy(draw_stops_and_packet_loss(options_.seed + options_.salt,
                                                         setup_.nodes, faults_us_),
                              std::back_inserter(all));
        }
        if (!options_.outside_contract) {
            std::ranges::copy(draw_clock_steps(options_.seed, setup_.nodes, faults_us_),
                              std::back_inserter(all));
        }
        return filter_selected(std::move(all));
    }

    std::vector<Fault> post_recovery_faults() const {
        std::vector<Fault> all = draw_faults(~options_.seed, setup_.nodes, faults_us_ / 2);
        for (Fault& fault : all) fault.number += kFirstPostRecoveryFault;
        return filter_selected(std::move(all));
    }

    std::vector<Fault> filter_selected(std::vector<Fault> all) const {
        if (options_.all_faults) return all;
        auto is_omitted = [this](const Fault& fault) {
            return !std::binary_search(options_.faults.begin(), options_.faults.end(),
                                       fault.number);
        };
        all.erase(std::remove_if(all.begin(), all.end(), is_omitted), all.end());
        return all;
    }

    void run_fault_phase() {
        for (const NodeId n : world_.all_nodes()) {
            world_.schedule().after(random_.between(0, 500'000), [this, n] { world_.boot(n); });
        }
        clients_.start();
        watchers_.start();
        claimants_.start();
        subscribers_.start();
        // Target the bootstrap explicitly, because random faults rarely hit it.
        if (early_faults_ && random_.one_in(3)) interrupt_bootstrap();
        // Some runs start their faults before the cluster exists.
        if (!early_faults_)
            world_.run(5'000'000, [this] { return world_.cluster().decided().value > 1; });
        faults_from_ = world_.schedule().now();
        world_.contract().set_end_of_faults(faults_from_ + faults_us_);
        nemesis_.start();
        world_.run(faults_from_ + faults_us_, [this] { return world_.check_step_limit(); });
    }

    // No master can show that the writes have survived, so some disk must still have all of them.
    void check_writes_survive_outage() {
        const auto has_all_writes = [this](NodeId n) {
            return world_.durability().has_all_confirmed_entries(n);
        };
        if (std::ranges::none_of(world_.all_nodes(), has_all_writes))
            world_.require("I11: no disk has all confirmed writes:" + describe_nodes());
    }

    // After an unavoidable loss or outage, checks that all nodes reach the same state and accept
    // writes again, if necessary with the operator's help.
    void check_convergence() {
        has_lost_last_copy_ = world_.durability().find_exception() == Exception::no_intact_copy;
        online_ = world_.all_nodes();
        nemesis_.stop({});
        clients_.stop();
        claimants_.stop();
        subscribers_.stop();
        world_.restore_nodelist();
        operator_.permit_all_remedies();
        const auto has_converged = [this] {
            return all_agree() && world_.master()->replica().availability().can_write;
        };
        world_.run(world_.schedule().now() + 5 * kRecoveryUs +
                       slow_read_allowance_us(world_.size()),
                   [&] { return world_.check_step_limit() || has_converged(); });
        if (world_.is_over()) return;
        if (has_converged()) {
            world_.durability().check_final_history(*world_.master());
            check_watches_of_lost_history();
        } else if (has_lost_all_states()) {
            world_.end_inconclusively("no application has the state of the compacted entries");
        } else if (has_lost_all_entries()) {
            world_.end_inconclusively("no ledger has any entry left");
        } else {
            world_.fail(FailureKind::liveness, "the nodes do not converge:" + describe_nodes());
        }
    }

    // Returns the additional time in which `nodes` nodes fetch the entire ledger from slow disks.
    int64_t slow_read_allowance_us(uint32_t nodes) {
        if (setup_.read.max_us <= 1'000'000) return 0;
        return 3 * kRecoveryUs + int64_t(world_.cluster().decided().value) * kSlowEntryUs * nodes;
    }

    // A watcher that is beyond the end of the restored history must be notified, although no
    // further write is confirmed.
    void check_watches_of_lost_history() {
        const auto is_watcher_stranded = [this] {
            return !world_.check_step_limit() && all_agree() &&
                   world_.master()->replica().availability().can_read &&
                   watchers_.is_any_beyond(world_.master()->replica().last().index);
        };
        if (world_.is_over() || !is_watcher_stranded()) return;
        watchers_.use_full_window();
        world_.run(world_.schedule().now() + kRecoveryUs, [&] { return !is_watcher_stranded(); });
        if (!world_.is_over() && is_watcher_stranded())
            world_.fail_divergence("a watch waits beyond the end of the restored history:" +
                                   watchers_.describe_positions());
    }

    bool all_agree() {
        const Node* master = world_.master();
        if (!master || world_.has_failed()) return false;
        const Index end = master->replica().last().index;
        // A node that has not learned of this master yet may match another master's ledger of the
        // same length.
        const auto is_caught_up = [end, master](Node& n) {
            return n.is_running() && n.has_application() && n.replica().applied() == end &&
                   n.replica().last().index == end && n.replica().matched() == end &&
                   n.view().state.ballot == master->view().state.ballot;
        };
        if (!std::all_of(online_.begin(), online_.end(),
                         [&](NodeId n) { return is_caught_up(world_.node(n)); }))
            return false;
        for (NodeId n : online_) {
            for (int key = 0; key < 5; ++key) {
                const std::string k = fmt::format("k{}", key);
                if (world_.node(n).app().get(k).value != master->app().get(k).value)
                    world_.fail_divergence(fmt::format(
                        "node {} has caught up with its master but has a different value for {}",
                        n.value, k));
            }
        }
        return true;
    }

    void interrupt_bootstrap() {
        Disk& disk = world_.node(random_.one_in(2) ? NodeId(1) : world_.any_node()).disk();
        disk.crash_at(uint64_t(random_.between(1, 40)), Disk::ExitCause::power);
        if (random_.one_in(2)) return;
        disk.slow_down(uint64_t(random_.between(5, 100)));
        world_.schedule().after(3'000'000, [&disk] { disk.slow_down(1); });
    }

    // If one node has all entries, permanently removes the other nodes and recovers the cluster
    // from it. The other nodes then rejoin under new faults.
    void run_forced_recovery() {
        const NodeId survivor = forced_recovery_.survivor();
        if (!survivor) return;
        std::vector<NodeId> others = world_.all_nodes();
        std::erase(others, survivor);
        nemesis_.stop(others);
        if (setup_.arbiters) forced_recovery_.lose_arbiters();
        if (recovery_random_.one_in(2) || setup_.arbiters) world_.power_off(survivor);
        world_.boot(survivor);
        world_.run_for(kInFlightDrainUs);
        if (forced_recovery_.survivor() != survivor || world_.is_over()) return;
        forced_recovery_.begin(survivor);
        limit_ = world_.schedule().now() + kRecoveryUs;
        if (!wait_until([this] { return forced_recovery_.is_done(); }))
            return world_.fail(FailureKind::liveness, "the forced recovery did not complete: " +
                                                          forced_recovery_.last_reply());
        forced_recovery_.end();
        world_.count_recovery(RecoveryPath::forced_recovery);
        world_.restore_nodelist();
        for (NodeId n : others) {
            world_.schedule().after(recovery_random_.between(0, 2'000'000),
                                    [this, n] { world_.boot(n); });
        }
        const Index before = world_.cluster().decided();
        // If the survivor has booted again, it waits for the nodes of the old cluster (R23).
        limit_ += setup_.options.startup_wait_us;
        int64_t probe_at = 0;
        const auto has_progressed = [&] {
            probe_again(survivor, probe_at);
            return world_.cluster().decided().value > before.value + 5;
        };
        if (!wait_until(has_progressed))
            return world_.fail(FailureKind::liveness, "the recovered cluster makes no progress:" +
                                                          clients_.describe_pending());
        post_recovery_nemesis_.start();
        world_.run_for(faults_us_ / 2);
        for (NodeId n : others) forced_recovery_.wipe_abandoned_node(n);
        post_recovery_nemesis_.stop({});
    }

    // Sends a probe periodically, because all clients may be connected to nodes of the abandoned
    // cluster.
    void probe_again(NodeId n, int64_t& at) {
        if (world_.schedule().now() < at || !world_.node(n).is_running()) return;
        at = world_.schedule().now() + kProbeUs;
        clients_.probe(n);
    }

    // Returns the nodes that stay out of the nodelist and are powered off permanently.
    std::vector<NodeId> choose_removed_nodes() {
        std::vector<NodeId> unlisted = world_.unlisted();
        std::vector<NodeId> without = world_.ever_rolled_back_nodes();
        without.insert(without.end(), unlisted.begin(), unlisted.end());
        if (!unlisted.empty() && random_.one_in(2) && world_.has_majority_without(without))
            return unlisted;
        relisted_ = world_.restore_nodelist();
        return {};
    }

    // Chooses the nodes that stay off, always leaving a majority of the votes.
    std::vector<NodeId> choose_offline_nodes(std::vector<NodeId> off) {
        // The bootstrap needs all nodes.
        if (!world_.cluster().decided()) return off;
        if (setup_.arbiters) return off.empty() ? choose_offline_with_arbiters() : off;
        for (uint32_t tries = uint32_t(random_.below(world_.size() + 1)); tries > 0; --tries) {
            const NodeId n = world_.nodelist()[random_.below(world_.nodelist().size())].node;
            if (std::find(off.begin(), off.end(), n) != off.end() || world_.has_lost_disk(n))
                continue;
            off.push_back(n);
            std::vector<NodeId> without = world_.ever_rolled_back_nodes();
            without.insert(without.end(), off.begin(), off.end());
            if (!world_.has_majority_without(without)) off.pop_back();
        }
        return off;
    }

    // Chooses nodes that stay off so that the rest form a quorum with the arbiters. That suffices
    // only if the rest are in sync; see Contract::promises_service().
    std::vector<NodeId> choose_offline_with_arbiters() {
        const Config* config = world_.cluster().config();
        std::vector<NodeId> off;
        // A change of the voters needs both voter sets, and a master may still start one after a
        // nodelist change.
        const bool changes = relisted_ || !world_.voters_match_nodelist({}) ||
                             world_.cluster().voter_sets().size() > 1;
        if (!config || !config->arbitration || changes || !arbiters_have_set(*config)) return off;
        // A rejected write that an offline node may have confirmed would block until that node
        // returns (R7).
        if (!setup_.options.auto_accept) return off;
        const auto on = [&off](const Voter& v) {
            return std::find(off.begin(), off.end(), v.node) == off.end();
        };
        for (const NodeId n : world_.all_nodes()) {
            if (random_.one_in(2)) continue;
            off.push_back(n);
            if (!can_reach_quorum(*config, on) || !config->outgoing.empty()) off.pop_back();
        }
        return off;
    }

    // Returns an arbiter's durable record, which is empty if it was never reached or has a new
    // disk.
    ArbiterRecord record_of(ArbiterId id) {
        const Arbiters& arbiters = world_.arbiters();
        for (size_t i = 0; i < arbiters.size(); ++i) {
            if (arbiters.id(i) == id) return arbiters.durable(i, world_.cluster_id());
        }
        return {};
    }

    // Arbiters can support a quorum only after a majority of them has recorded an in-sync set.
    bool arbiters_have_set(const Config& config) {
        return is_arbiter_majority(config.arbitration, [this](ArbiterId id) {
            return bool(record_of(id).in_sync.epoch);
        });
    }

    bool is_online(NodeId n) const {
        return std::find(online_.begin(), online_.end(), n) != online_.end();
    }

    bool is_only_copy_offline() {
        const auto has_copy = [this](NodeId n) {
            return world_.durability().has_all_confirmed_entries(n);
        };
        return std::ranges::none_of(online_, has_copy) &&
               std::ranges::any_of(world_.all_nodes(), has_copy);
    }

    bool has_lost_data() {
        return world_.arbiters().has_new_disk() || world_.durability().has_injected_loss();
    }

    // Returns whether a fault has left a node with an earlier configuration, whose voters or
    // arbiters are offline or have new disks.
    bool has_outdated_config_without_quorum() {
        return has_lost_data() && std::ranges::any_of(online_, [this](NodeId n) {
                   if (!world_.node(n).is_running()) return false;
                   const Config& config = world_.node(n).replica().config();
                   return !config.voters.empty() &&
                          !world_.contract().has_healthy_quorum(config, online_);
               });
    }

    // Returns whether the voters have lost entries that a non-voter still has. The group must then
    // wait, and ask for a forced recovery on that node.
    bool is_newest_copy_on_non_voter() {
        return !world_.ever_rolled_back_nodes().empty() &&
               std::ranges::any_of(online_, [this](NodeId n) {
                   if (!world_.node(n).is_running()) return false;
                   const auto asks_for_recovery = [n](const Reason& reason) {
                       return reason.code == ReasonCode::non_voter_is_ahead && reason.node == n;
                   };
                   return asks_for_recovery(world_.node(n).availability().reason) ||
                          asks_for_recovery(operator_.last_response(n));
               });
    }

    // Returns whether disk faults have erased every application state that a ledger can continue.
    bool has_lost_all_states() {
        return (!world_.ever_rolled_back_nodes().empty() || has_lost_last_copy_) &&
               std::ranges::all_of(online_, [this](NodeId n) {
                   Node& node = world_.node(n);
                   return node.is_running() && node.needs_snapshot();
               });
    }

    // Returns whether rollbacks have emptied every ledger, so that only a backup can help.
    bool has_lost_all_entries() {
        return !world_.ever_rolled_back_nodes().empty() && world_.cluster().decided() &&
               std::ranges::all_of(world_.all_nodes(), [this](NodeId n) {
                   const Node& node = world_.node(n);
                   return node.is_running() && !node.replica().last().index;
               });
    }

    void run_recovery_phase() {
        std::vector<NodeId> off;
        if (setup_.has_incidents || options_.backups || world_.contract().is_repair_pending()) {
            world_.restore_nodelist();
        } else {
            off = choose_offline_nodes(choose_removed_nodes());
        }
        check_service_without(off);
        if (options_.outside_contract || !is_outage_permitted_ || off.empty()) return;
        // The group needs the offline nodes, so their return must end the outage.
        is_outage_permitted_ = false;
        world_.restore_nodelist();
        check_service_without({});
    }

    // Ends all faults, except that the nodes in `off` stay off, and checks that the group recovers.
    void check_service_without(const std::vector<NodeId>& off) {
        online_ = world_.all_nodes();
        std::erase_if(online_, [&off](NodeId n) { return std::ranges::count(off, n); });
        nemesis_.stop(off);
        clients_.stop();
        claimants_.stop();
        subscribers_.stop();
        watchers_.use_full_window();
        if (options_.outside_contract) operator_.start();
        // A node and then the arbiters may each wait for the nodes that stay off (R23).
        limit_ = world_.schedule().now() + kRecoveryUs + 2 * setup_.options.startup_wait_us;
        limit_ += slow_read_allowance_us(world_.had_forced_recovery() ? world_.size() : 1);
        if (!wait_until([this] { return clients_.is_idle() && has_master(); })) {
            fail_liveness("operations are still pending or there is no master:" +
                          clients_.describe_pending());
            return;
        }
        clients_.write_one();
        if (!wait_until([this] { return clients_.is_idle(); })) {
            fail_liveness("a new write is not confirmed:" + clients_.describe_pending());
            return;
        }
        if (!wait_until([this, &off] { return world_.voters_match_nodelist(off); })) {
            fail_liveness("the voters do not match the nodelist");
            return;
        }
        if (!wait_until([this] { return claimants_.all_ended(); })) {
            fail_liveness("a claim is still held by a process that has exited");
            return;
        }
        if (!wait_until([this] { return subscribers_.describe_pending(online_).empty(); })) {
            fail_liveness(subscribers_.describe_pending(online_));
            return;
        }
        if (!wait_until([this] { return all_applied(); })) {
            fail_liveness(fmt::format("not every node has applied all entries, up to {}",
                                      world_.cluster().decided().value));
            return;
        }
        if (!wait_until([this] { return all_in_sync(); })) {
            fail_liveness("the arbiters' in-sync set does not include all running voters");
            return;
        }
        if (!wait_until([this] { return arbiters_know_last_write(); })) {
            fail_liveness("the arbiters have not saved the last confirmed write");
            return;
        }
        if (!wait_until([this] { return all_serve_clients(); })) {
            fail_liveness("not every node serves its clients:" + clients_.describe_pending());
            return;
        }
        if (!wait_until(
                [this] { return all_applied() && watchers_.all_at(world_.cluster().decided()); })) {
            fail_liveness(
                fmt::format("not every node has applied all entries, or not every watcher has "
                            "received them, up to {}{}",
                            world_.cluster().decided().value, watchers_.describe_positions()));
            return;
        }
        if (!wait_until([this] { return all_scrubbed() && all_applied(); })) {
            fail_liveness("a damaged ledger is neither repaired nor reported");
            return;
        }
        if (restart_damaged_nodes() && !wait_until([this] { return all_applied(); })) {
            fail_liveness("a restart has not repaired a damaged ledger");
            return;
        }
        for (NodeId n : online_) {
            if (!world_.is_interrupted()) compare(n);
        }
    }

    // The simulated scrubber waits while its disk is busy, for example with preallocation.
    bool all_scrubbed() {
        return std::ranges::all_of(online_, [this](NodeId n) {
            const Disk& disk = world_.node(n).disk();
            return !disk.is_damaged() || disk.reports_damage();
        });
    }

    // Follows "A ledger is damaged" in the runbook. Returns whether a node was restarted.
    bool restart_damaged_nodes() {
        bool has_restarted = false;
        for (NodeId n : online_) {
            if (world_.is_interrupted() || !world_.node(n).disk().reports_damage()) continue;
            world_.node(n).stop();
            world_.boot(n);
            has_restarted = true;
        }
        return has_restarted;
    }

    void run_incidents() {
        const std::string stall = incidents_.run();
        if (!stall.empty()) fail_liveness(stall);
    }

    void run_backup_restores() {
        const std::string stall = backup_restores_.run();
        if (!stall.empty()) world_.fail(FailureKind::liveness, stall + describe_nodes());
    }

    bool wait_until(const std::function<bool()>& condition) {
        return world_.run(limit_, [this, &condition] {
            return world_.check_step_limit() || world_.is_interrupted() || condition();
        }) || world_.is_interrupted();
    }

    // Returns whether faults outside the contract keep the group down despite a healthy quorum.
    bool has_loss_caused_outage() {
        return is_only_copy_offline() || is_newest_copy_on_non_voter() || has_lost_all_states() ||
               has_lost_all_entries() || has_outdated_config_without_quorum() ||
               operator_.must_choose_history();
    }

    void fail_liveness(const std::string& description) {
        if (world_.is_interrupted()) return;
        is_outage_permitted_ = !world_.contract().promises_service(online_) ||
                               (options_.outside_contract && has_loss_caused_outage());
        if (is_outage_permitted_) return world_.log("the faults explain why " + description);
        world_.fail(FailureKind::liveness, description + describe_nodes());
    }

    // Returns whether any node of the nodelist is master.
    bool has_master() {
        return std::any_of(world_.nodelist().begin(), world_.nodelist().end(),
                           [this](const ListedNode& listed) {
                               Node& node = world_.node(listed.node);
                               return node.is_running() && node.replica().is_master();
                           });
    }

    bool all_applied() {
        Index end = world_.cluster().decided();
        return std::all_of(online_.begin(), online_.end(), [this, end](NodeId n) {
            Node& node = world_.node(n);
            if (!node.is_running() || node.replica().applied() != end) return false;
            const ReplicaView view = node.replica().view();
            return view.last.index == end && !view.state.rolled_back;
        });
    }

    // All running voters must be in the in-sync set, because losing its members would otherwise
    // stop nodes that have all entries.
    bool all_in_sync() {
        const Config* config = world_.cluster().config();
        if (!config->arbitration) return true;
        const auto lists_all_voters = [&](ArbiterId id) {
            const ArbiterRecord record = record_of(id);
            const auto in_sync = is_one_of(record.in_sync.voter_ids);
            return std::all_of(config->voters.begin(), config->voters.end(),
                               [&](const Voter& v) { return in_sync(v) || !is_online(v.node); });
        };
        return is_arbiter_majority(config->arbitration, lists_all_voters);
    }

    bool arbiters_know_last_write() {
        const Config* config = world_.cluster().config();
        const Node* master = world_.master();
        if (!config->arbitration) return true;
        return master && is_arbiter_majority(config->arbitration, [&](ArbiterId id) {
                   return record_of(id).confirmed == master->replica().readiness().confirmed;
               });
    }

    // Probes each node again until it has served a write and a read of each level.
    bool all_serve_clients() {
        if (!clients_.is_idle()) return false;
        bool all = true;
        for (NodeId n : online_) {
            if (clients_.has_served(n)) continue;
            clients_.probe(n);
            all = false;
        }
        return all;
    }

    // Compares a caught-up node's ledger with the decided entries, and its application with another
    // node's.
    void compare(NodeId n) {
        std::string node = fmt::format("node {}", n.value);
        const Index first = world_.node(n).disk().first();
        std::vector<EntryPtr> entries = world_.node(n).disk().stored(first);
        const bool all = prior(first).value + entries.size() == world_.cluster().decided().value;
        world_.require(all ? "" : "I3: the ledger of " + node + " is incomplete");
        for (const EntryPtr& entry : entries) {
            if (world_.has_failed() ||
                is_same_entry(*entry, *world_.cluster().decided(entry->index)))
                continue;
            world_.require(
                fmt::format("I3: the ledger of {} differs from the decided entry at index {}", node,
                            entry->index.value));
        }
        for (int key = 0; key < 5; ++key) {
            std::string k = fmt::format("k{}", key);
            AppValue here = world_.node(n).app().get(k);
            AppValue reference = world_.node(online_.front()).app().get(k);
            if (here.value == reference.value && here.written == reference.written) continue;
            world_.require(fmt::format(
                "I7: the application of {} has a different value for {} than that of node {}", node,
                k, online_.front().value));
        }
    }

    std::string describe_nodes() {
        std::string all;
        for (NodeId n : online_) {
            if (!world_.node(n).is_running()) {
                all += fmt::format("\n    node {} is down", n.value);
                continue;
            }
            const ReplicaView v = world_.node(n).replica().view();
            const WriteAvailability availability = world_.node(n).availability();
            all += fmt::format(
                "\n    node {}: role {} ballot {} master {} last {} durable {} matched {} accepted "
                "{} stored {} confirmed {} applied {} view of {}{}{}",
                n.value, int(v.role), v.state.ballot.value, v.master.value, to_string(v.last),
                v.durable.value, v.matched.value, v.accepted_index.value, v.stored.value,
                v.confirmed.value, v.applied.value, v.online_nodes.size(),
                v.quorate ? " quorate " : " not quorate ", describe(availability.reason));
            for (const VoterChange& step : availability.voter_changes)
                all += "\n        " + describe(step.description) + ": waits for " +
                       describe(step.waits_for);
        }
        return all;
    }

    const RunOptions options_;
    // Chooses the parameters of the run. It is separate from the stream that drives the simulation.
    Random random_;
    RareBranches rare_;
    const Setup setup_;
    World world_;
    const ClientsSetup clients_setup_;
    Sessions sessions_;
    Clients clients_;
    Watchers watchers_;
    Claimants claimants_;
    const bool early_faults_;
    const int64_t faults_us_;
    Nemesis nemesis_;
    Restores restores_;
    Random recovery_random_;
    ForcedRecovery forced_recovery_;
    Nemesis post_recovery_nemesis_;
    Subscribers subscribers_{world_, sessions_, options_.subscribers ? 5u : 0u};
    DeliveryChecks delivery_checks_{world_};
    Incidents incidents_{world_, sessions_};
    BackupRestores backup_restores_{world_, sessions_, options_.claims ? 4u : 0u};
    Operator operator_{world_};
    // The group is down, and the contract does not promise service.
    bool is_outage_permitted_ = false;
    // Whether a confirmed write had no intact copy before the operator could discard any data.
    bool has_lost_last_copy_ = false;
    int64_t faults_from_ = 0;
    int64_t limit_ = 0;
    // The nodes that run during the recovery phase.
    std::vector<NodeId> online_;
    // The nodelist was restored at the end of the fault phase.
    bool relisted_ = false;
};

}  // namespace

void Counts::add(const Counts& other) {
    paths.add(other.paths);
    runs += other.runs;
    steps += other.steps;
    decided += other.decided;
    confirmed += other.confirmed;
    cancelled += other.cancelled;
    unknown += other.unknown;
    lost_data += other.lost_data;
    partly_checked += other.partly_checked;
    excused += other.excused;
    for (size_t i = 0; i < kExceptions; ++i) {
        forks[i] += other.forks[i];
        lost_writes[i] += other.lost_writes[i];
    }
    for (size_t i = 0; i < recoveries.size(); ++i) recoveries[i] += other.recoveries[i];
    reads += other.reads;
    claims += other.claims;
    simulated_us += other.simulated_us;
    cpu_us += other.cpu_us;
    for (size_t i = 0; i < faults.size(); ++i) faults[i] += other.faults[i];
}

RunResult run_once(const RunOptions& options) {
    if (!is_two_machine_aim(options.aim)) return Run(options).execute();
    const uint64_t start_us = cpu_us();
    RunResult result = run_two_machines(options);
    result.counts.cpu_us = cpu_us() - start_us;
    return result;
}

const std::deque<std::string>* lines_so_far() { return running_lines; }

}  // namespace assent::sim
