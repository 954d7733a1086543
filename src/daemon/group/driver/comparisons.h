// Compares this node's application with those of the other nodes, and records a divergence.
#pragma once

#include "common/base/log.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/driver/comparison_schedule.h"
#include "daemon/group/driver/digests.h"
#include "daemon/group/messages.h"
#include "daemon/group/status/status.h"

namespace assent {

class Comparisons {
  public:
    // The applications are compared every `interval` entries, or never if that is 0.
    Comparisons(const std::string& group, NodeId self, uint64_t interval, ApplicationDriver& driver,
                const Ports& ports, const Core& core)
        : group_(group), driver_(driver), ports_(ports), core_(core),
          states_(group, self, ports.peers, core), schedule_(interval) {}

    std::optional<Mismatch> mismatch() const { return states_.mismatch(); }
    // Returns whether the state matched the master's in the last comparison since this process
    // started, or comparisons are disabled.
    bool agrees_with_master() const {
        return !schedule_.is_enabled() || states_.find_agreement(core_.master());
    }
    // Returns the index at which the state last matched that of `node`, or 0 if it did not.
    Index find_matching_digest(NodeId node) const {
        return states_.find_agreement(node).value_or(Index());
    }
    // A newly connected node may have restarted with a different store.
    void request() { schedule_.request(); }
    void handle_connections(const std::vector<NodeId>& connected) {
        states_.on_connections(connected);
    }
    // Compares at `last`, the end of the master's ledger, because no node has applied more yet.
    void start_if_due(const std::vector<NodeId>& nodes, Index last, int64_t now_us) {
        if (nodes.empty() || driver_.is_computing_digest() || !schedule_.is_due(now_us, last))
            return;
        pb::Forwarded forwarded = make_forwarded(group_);
        forwarded.set_compare_at(last.value);
        forwarded.set_comparison_id(uint64_t(now_us));
        for (NodeId node : nodes) ports_.peers.forward(node, forwarded.SerializeAsString());
        join(last, forwarded.comparison_id());
    }
    // Returns false if the message does not concern a comparison.
    bool handle_forwarded(NodeId from, const pb::Forwarded& message) {
        if (message.compare_at()) {
            if (from == core_.master()) join(Index(message.compare_at()), message.comparison_id());
            return true;
        }
        if (!message.digests_size() && !message.store_replaced()) return false;
        if (message.store_replaced()) schedule_.request();
        record_divergence(states_.add_remote(from, message));
        return true;
    }
    // Returns whether the digest has revealed a divergence.
    bool add_state_digest(Index index, uint64_t digest) {
        const auto [version, is_common] = driver_.digest_version();
        return record_divergence(states_.add_local(index, digest, version, is_common));
    }
    void record_duration(int64_t us) { schedule_.record_duration(ports_.clock.raw_us(), us); }
    void handle_store_replaced() {
        schedule_.request();
        states_.announce_store_replaced();
        states_.clear_local();
        ports_.ledger.record_divergence("");
        ports_.ledger.record_invalid_from(Index());
    }
    // Logs a mismatch when it appears and when it disappears.
    void log_mismatch() {
        const std::optional<Mismatch> current = mismatch();
        if (std::exchange(has_logged_mismatch_, bool(current)) == bool(current)) return;
        if (current) {
            ASSENT_ERROR("group {}: {}", group_, describe_mismatch(*current));
        } else {
            ASSENT_NOTICE("group {}: the connected replicas no longer report a mismatch", group_);
        }
    }

  private:
    void join(Index index, uint64_t id) {
        if (!schedule_.is_enabled()) return;
        schedule_.record_start(ports_.clock.raw_us(), index);
        states_.begin_comparison(index, id);
        driver_.compare_at(index);
    }
    bool record_divergence(const Result<void>& agreement) {
        if (agreement) return false;
        ports_.ledger.record_divergence(agreement.error());
        driver_.set_diverged(agreement.error());
        return true;
    }

    const std::string group_;
    ApplicationDriver& driver_;
    const Ports ports_;
    const Core& core_;
    Digests states_;
    ComparisonSchedule schedule_;
    bool has_logged_mismatch_ = false;
};

}  // namespace assent
