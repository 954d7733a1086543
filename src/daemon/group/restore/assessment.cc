#include "daemon/group/restore/assessment.h"

#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/wire/entry_codec.h"

namespace assent::restore {

namespace {

// The ledgers of one cluster, by node.
using Ledgers = std::map<NodeId, const pb::LedgerSummary*>;

void add_risk(Assessment& result, pb::RestoreRisk risk) {
    result.summary.set_risks(result.summary.risks() | risk);
}

bool is_awaiting_successor(const pb::RestoreReport& report) {
    return !report.has_current() && report.record().is_pending();
}

// Returns the node's ledger or, during a restore, its retired ledger. Returns null without either.
const pb::LedgerSummary* find_ledger(const pb::RestoreReport& report) {
    if (report.has_current()) return &report.current();
    const bool has_retired_ledger =
        is_awaiting_successor(report) && report.record().has_last_ledger();
    return has_retired_ledger ? &report.record().last_ledger() : nullptr;
}

Position get_last_position(const pb::LedgerSummary& ledger) {
    return {Epoch(ledger.last_epoch()), Index(ledger.last_index())};
}

const pb::LedgerSummary& find_newest(const Ledgers& ledgers) {
    const auto get_position = [](const auto& item) { return get_last_position(*item.second); };
    return *std::ranges::max_element(ledgers, std::less(), get_position)->second;
}

// Returns a configuration without voters if the ledger has no CONFIG entry of its cluster.
Config decode_config(const pb::LedgerSummary& ledger) {
    const Result<EntryPtr> entry = wire::decode_entry(ledger.config());
    const bool is_valid =
        entry && (*entry)->config && (*entry)->config->cluster == to_id(ledger.cluster());
    return is_valid ? *(*entry)->config : Config();
}

// Returns whether the newest of `ledgers` wins an election in which the others vote for it.
bool wins_final_election(const Survey& survey, const Config& config, const Ledgers& ledgers) {
    ArbiterVoteRequest request{kAbandonedEpoch, {}, {}, Epoch(find_newest(ledgers).last_epoch())};
    for (const auto& [node, ledger] : ledgers) {
        if (!ledger->rolled_back()) request.voters.push_back({node, LedgerId(ledger->ledger())});
    }
    return is_election_quorum(config, is_one_of(request.voters), [&](ArbiterId arbiter) {
        const auto found = survey.arbiter_records.find({config.cluster, arbiter});
        if (found == survey.arbiter_records.end()) return false;
        const ArbiterRecord& record = found->second;
        // A vote for an absent node belongs to a restore on the other side of a partition.
        const bool has_vote = record.is_retired()
                                  ? ledgers.contains(record.voted_for.node)
                                  : survey.is_prediction || !survey.have_all_retired();
        return has_vote && would_grant_vote({Epoch(), {}, record.in_sync}, request);
    });
}

// Returns whether a node has taken part in a restore whose coordinator cannot report the result.
bool has_unknown_successor(const Survey& survey) {
    for (const auto& [node, report] : survey.reports) {
        if (!is_awaiting_successor(report)) continue;
        for (const uint32_t coordinator : report.record().coordinators()) {
            if (!survey.reports.contains(NodeId(coordinator))) return true;
        }
    }
    return false;
}

void assess_quorums(const Survey& survey, const std::map<ClusterId, Ledgers>& clusters,
                    Assessment& result) {
    std::set<NodeId> absent(survey.nodelist.begin(), survey.nodelist.end());
    bool are_quorums_prevented = !clusters.empty() && !has_unknown_successor(survey);
    for (const auto& [cluster, ledgers] : clusters) {
        const Config& config = result.live_clusters[cluster] = decode_config(find_newest(ledgers));
        for (const Voter& voter : config.voters) absent.insert(voter.node);
        for (const Voter& voter : config.outgoing) absent.insert(voter.node);
        if (!config.arbiter_key.empty()) result.arbiter_key = config.arbiter_key;
        if (!wins_final_election(survey, config, ledgers)) are_quorums_prevented = false;
    }
    // The cluster of an interrupted restore can have too few voters to count as a quorum.
    for (const auto& [node, report] : survey.reports) {
        if (report.record().min_voters() > survey.reports.size()) are_quorums_prevented = false;
    }
    std::erase_if(absent, [&](NodeId node) { return survey.reports.contains(node); });
    if (absent.empty() || are_quorums_prevented) return;
    add_risk(result, pb::RISK_ABSENT_NODES);
    for (const NodeId node : absent) result.summary.add_absent_nodes(node.value);
}

// Returns how many voters the new cluster needs for the quorum that the present nodes would usually
// have. An odd number of voters has the same quorum as one voter fewer. With arbiters, a single
// node whose application works is a usual quorum.
uint32_t count_required_voters(const Survey& survey, const Assessment& result) {
    uint32_t present = 0, working = 0;
    for (const auto& [node, report] : survey.reports) {
        if (survey.non_voters.contains(node) || !std::ranges::contains(survey.nodelist, node))
            continue;
        ++present;
        if (const pb::LedgerSummary* ledger = find_ledger(report)) working += ledger->has_holders();
    }
    const bool has_arbiters = std::ranges::any_of(result.live_clusters, [](const auto& item) {
        return item.second.arbitration.votes > 0;
    });
    return std::max(has_arbiters && working ? 1 : present / 2 + 1, working - working % 2);
}

// Returns whether an interrupted restore has created the cluster, and no node has its data yet.
bool has_never_served(const Ledgers& ledgers) {
    return std::any_of(ledgers.begin(), ledgers.end(),
                       [](const auto& item) { return item.second->is_unloaded_origin(); }) &&
           std::none_of(ledgers.begin(), ledgers.end(),
                        [](const auto& item) { return item.second->has_holders(); });
}

void assess_holders(const Survey& survey, const std::map<ClusterId, Ledgers>& clusters,
                    Assessment& result) {
    bool are_all_known = !clusters.empty();
    uint64_t wait_us = 0;
    std::map<uint64_t, pb::LastingLease> lasting;
    for (const auto& [cluster, ledgers] : clusters) {
        const Position newest = get_last_position(find_newest(ledgers));
        const auto is_complete = [&](const Ledgers::value_type& item) {
            // The report of a working master can be older than those of its followers.
            return item.second->knows_holders() && (get_last_position(*item.second) == newest ||
                                                    survey.reports.at(item.first).is_master());
        };
        const bool is_known = std::any_of(ledgers.begin(), ledgers.end(), is_complete);
        are_all_known = are_all_known && (is_known || has_never_served(ledgers));
        for (const auto& item : ledgers) {
            if (is_known && !is_complete(item)) continue;
            const pb::LeaseHolders& holders = item.second->holders();
            wait_us = std::max(wait_us, holders.wait_us());
            for (const pb::LastingLease& lease : holders.lasting()) lasting[lease.id()] = lease;
        }
    }
    // The margin allows for a holder's clock that runs up to 5 % slower than this one.
    result.wait_us = int64_t(std::min(wait_us, kMaxHolderWaitUs)) * 100 / 95;
    for (const auto& [id, lease] : lasting) *result.summary.add_lasting_leases() = lease;
    if (!lasting.empty()) add_risk(result, pb::RISK_LASTING_LEASES);
    if (!are_all_known) add_risk(result, pb::RISK_UNKNOWN_LEASES);
}

// The newest ledger has every write that was confirmed. The retirement records show what an
// interrupted restore has saved.
void assess_saved_state(const Survey& survey, const ClusterId& cluster, const Ledgers& ledgers,
                        Assessment& result) {
    uint64_t saved_index = to_id(survey.saved.cluster()) == cluster ? survey.saved.index() : 0;
    for (const auto& [node, report] : survey.reports) {
        for (const pb::SavedState& state : report.record().saved()) {
            if (to_id(state.cluster()) == cluster)
                saved_index = std::max(saved_index, state.index());
        }
    }
    result.saved.push_back(make_saved_state(cluster, saved_index));
    const pb::LedgerSummary& newest = find_newest(ledgers);
    if (newest.last_write_index() <= saved_index || has_never_served(ledgers)) return;
    add_risk(result, pb::RISK_UNSAVED_WRITES);
    result.summary.set_unsaved_index(newest.last_write_index());
    for (const auto& [node, ledger] : ledgers) {
        if (ledger->last_write_index() == newest.last_write_index() && ledger->has_holders() &&
            survey.reports.at(node).has_current())
            result.summary.set_unsaved_node(node.value);
    }
}

}  // namespace

bool Survey::have_all_retired() const {
    return std::all_of(reports.begin(), reports.end(),
                       [this](const auto& item) { return has_retired(item.second); });
}

Assessment assess_restore(const Survey& survey) {
    Assessment result;
    std::map<ClusterId, Ledgers> clusters;
    ClusterKeys replaced;
    for (const auto& [node, report] : survey.reports) {
        add_clusters(result.clusters, report.record().retired());
        if (result.arbiter_key.empty()) result.arbiter_key = report.record().arbiter_key();
        const pb::LedgerSummary* ledger = find_ledger(report);
        if (!ledger) continue;
        clusters[to_id(ledger->cluster())][node] = ledger;
        add_clusters(replaced, ledger->replaced());
        result.fencing_number = std::max(result.fencing_number, ledger->fencing_number());
    }
    std::erase_if(clusters, [&](const auto& item) { return contains(replaced, item.first); });
    add_clusters(result.clusters, replaced);
    for (const auto& [cluster, ledgers] : clusters) {
        add_cluster(result.clusters, cluster);
        result.summary.set_last_index(
            std::max(result.summary.last_index(), find_newest(ledgers).last_index()));
        assess_saved_state(survey, cluster, ledgers, result);
    }
    if (!contains(result.clusters, survey.snapshot_cluster))
        add_risk(result, pb::RISK_OTHER_CLUSTER);
    add_cluster(result.clusters, survey.snapshot_cluster);
    assess_quorums(survey, clusters, result);
    assess_holders(survey, clusters, result);
    result.min_voters = count_required_voters(survey, result);
    return result;
}

}  // namespace assent::restore
