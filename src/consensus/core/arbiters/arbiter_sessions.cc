#include "consensus/core/arbiters/arbiter_sessions.h"

namespace assent::core {

const ArbiterSession* ArbiterSessions::find(const std::string& address) const {
    const auto found = sessions_.find(address);
    return found == sessions_.end() ? nullptr : &found->second;
}

const ArbiterSession* ArbiterSessions::find_connected(ArbiterId id) const {
    for (const auto& [address, session] : sessions_) {
        if (session.id == id) return session.is_connected ? &session : nullptr;
    }
    return nullptr;
}

bool ArbiterSessions::set_addresses(const std::set<std::string>& addresses) {
    const auto is_obsolete = [&addresses](const auto& address_and_session) {
        return !addresses.contains(address_and_session.first);
    };
    bool has_changed = std::erase_if(sessions_, is_obsolete) > 0;
    for (const std::string& address : addresses) {
        if (sessions_.try_emplace(address).second) has_changed = true;
    }
    return has_changed;
}

bool ArbiterSessions::set_connection(const std::string& address, ArbiterId id, int64_t now_us) {
    const auto found = sessions_.find(address);
    if (found == sessions_.end()) return false;
    ArbiterSession& session = found->second;
    const ArbiterId connected_id = session.is_connected ? session.id : ArbiterId();
    if (connected_id == id) return false;
    session.is_connected = bool(id);
    session.connected_us = now_us;
    session.is_waiting = true;
    // A reformatted arbiter has a new ID. It must not count as its predecessor, because it has
    // forgotten that arbiter's votes and in-sync set (rule R12).
    if (id) session.id = id;
    session.last_request.reset();
    session.retired_cluster = ClusterId();
    return true;
}

std::optional<OutgoingArbiterRequest> ArbiterSessions::start_request(const std::string& address,
                                                                     const ArbiterRequest& request,
                                                                     int64_t now_us,
                                                                     const ClusterId& cluster) {
    const auto found = sessions_.find(address);
    if (found == sessions_.end() || !found->second.is_connected) return std::nullopt;
    ArbiterSession& session = found->second;
    const std::optional<OutgoingArbiterRequest>& last = session.last_request;
    const bool is_repeated = last && last->request == request && last->cluster == cluster;
    const bool must_yield = !cluster && last && last->cluster && !session.has_response;
    if ((is_repeated || must_yield) && now_us - session.request_sent_us < kArbiterRetryUs)
        return std::nullopt;

    // A retry keeps its ID, so that a slow response to the first attempt still counts.
    const bool is_retry = is_repeated && !session.has_response;
    if (!is_retry)
        session.last_request =
            OutgoingArbiterRequest{address, ++last_request_id_, request, cluster};
    session.request_sent_us = now_us;
    session.has_response = false;
    return session.last_request;
}

std::optional<OutgoingArbiterRequest> ArbiterSessions::complete_request(const std::string& address,
                                                                        uint64_t request_id) {
    const auto found = sessions_.find(address);
    if (found == sessions_.end()) return std::nullopt;
    ArbiterSession& session = found->second;
    if (!session.last_request || session.last_request->id != request_id || session.has_response)
        return std::nullopt;
    session.has_response = true;
    return session.last_request;
}

void ArbiterSessions::set_record(const std::string& address, const ArbiterRecord& record,
                                 int64_t now_us, bool is_waiting) {
    ArbiterSession& session = sessions_.at(address);
    session.is_waiting = is_waiting;
    session.record = record;
    session.record_received_us = now_us;
}

bool ArbiterSessions::set_problem(const std::string& address, const std::string& problem) {
    const auto found = sessions_.find(address);
    return found != sessions_.end() && std::exchange(found->second.problem, problem) != problem;
}

void ArbiterSessions::forget_bids() {
    for (auto& [address, session] : sessions_) {
        if (session.last_request &&
            std::holds_alternative<ArbiterBid>(session.last_request->request))
            session.last_request.reset();
    }
}

void ArbiterSessions::forget_records() {
    for (auto& [address, session] : sessions_) {
        session.record = ArbiterRecord();
        session.record_received_us = 0;
        session.is_waiting = true;
        session.last_request.reset();
    }
}

}  // namespace assent::core
