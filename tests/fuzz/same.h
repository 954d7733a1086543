// Field-by-field comparison of decoded messages and entries.
#pragma once

#include <algorithm>
#include <tuple>

#include "consensus/core/message.h"

namespace assent::fuzz {

inline bool is_equal(const Entry& a, const Entry& b) {
    const auto fields = [](const Entry& e) {
        return std::tie(e.index, e.epoch, e.kind, e.client, e.sequence, e.first_unanswered, e.data,
                        e.cancel, e.digest, e.stamp, e.fencing_number, e.skip);
    };
    const bool configs = a.config && b.config ? *a.config == *b.config : a.config == b.config;
    return configs && fields(a) == fields(b);
}

inline bool is_equal(const EntryPtr& a, const EntryPtr& b) {
    return a && b ? is_equal(*a, *b) : a == b;
}

inline bool is_equal(const std::vector<EntryPtr>& a, const std::vector<EntryPtr>& b) {
    return std::equal(a.begin(), a.end(), b.begin(), b.end(),
                      [](const EntryPtr& x, const EntryPtr& y) { return is_equal(x, y); });
}

inline bool is_equal(const Header& a, const Header& b) {
    const auto fields = [](const Header& h) {
        return std::tie(h.version, h.cluster, h.from, h.to, h.ledger, h.incarnation, h.ring,
                        h.sequence);
    };
    return fields(a) == fields(b);
}

inline auto fields(const Status& m) {
    return std::tie(m.ballot, m.last, m.master_epoch, m.master, m.connections, m.application,
                    m.priority, m.nodelist, m.ledger_empty, m.protocol_min, m.protocol_max,
                    m.reply_requested, m.loading, m.availability, m.disk_low, m.observations,
                    m.replaced_incarnation, m.rolled_back, m.epoch_digest, m.diverged_nodes,
                    m.dropped_incarnations, m.application_version);
}
inline auto fields(const VoteRequest& m) { return std::tie(m.epoch, m.last, m.handover); }
inline auto fields(const Vote& m) {
    return std::tie(m.epoch, m.granted, m.ballot, m.last, m.confirmed);
}
inline auto fields(const Propose& m) { return std::tie(m.epoch, m.previous, m.last, m.announced); }
inline auto fields(const StepDown& m) { return std::tie(m.epoch); }
inline auto fields(const Transfer& m) { return std::tie(m.epoch, m.target); }
inline auto fields(const Ack& m) {
    return std::tie(m.epoch, m.durable, m.accepted, m.rejected, m.digest);
}
inline auto fields(const Heartbeat& m) {
    return std::tie(m.epoch, m.id, m.last, m.announced, m.durable, m.accepted, m.epoch_entry);
}
inline auto fields(const Announce& m) { return std::tie(m.epoch, m.announced); }
inline auto fields(const ReadRound& m) { return std::tie(m.epoch, m.id); }
inline auto fields(const HeartbeatResponse& m) {
    return std::tie(m.epoch, m.id, m.cpu_wait_us, m.declines_proposals, m.recent_sync_us);
}
inline auto fields(const Fetch& m) {
    return std::tie(m.epoch, m.runs, m.matched, m.last, m.id, m.window_bytes);
}
inline auto fields(const Entries& m) {
    return std::tie(m.epoch, m.id, m.previous, m.last, m.announced, m.skip_target);
}

inline std::vector<EntryPtr> entries_in(const Message& m) {
    if (const auto* propose = std::get_if<Propose>(&m)) return propose->entries;
    if (const auto* served = std::get_if<Entries>(&m)) return served->entries;
    if (const auto* request = std::get_if<VoteRequest>(&m)) return {request->first_config};
    return {};
}

inline bool is_equal(const Message& a, const Message& b) {
    if (a.index() != b.index() || !is_equal(entries_in(a), entries_in(b))) return false;
    return std::visit(
        [&](const auto& m) { return fields(m) == fields(std::get<std::decay_t<decltype(m)>>(b)); },
        a);
}

}  // namespace assent::fuzz
