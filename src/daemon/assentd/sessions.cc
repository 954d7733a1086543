#include "daemon/assentd/sessions.h"

#include "common/status/status.h"

namespace assent {

std::string sessions_json(const net::ClientServer& server, const Permissions& permissions,
                          const std::map<net::SessionId, std::string>& applications,
                          int64_t now_us) {
    // Only the oldest sessions are listed, because the reply must fit into one frame.
    constexpr size_t kMaxListedSessions = 2'000;
    const auto seconds_since = [now_us](int64_t us) { return uint64_t((now_us - us) / 1'000'000); };
    status::Sessions out;
    std::map<std::string, size_t> by_key;
    for (const net::SessionInfo* session : server.established_sessions()) {
        ++by_key[session->identity];
        if (++out.count > kMaxListedSessions) continue;
        status::Sessions::Session& row = out.sessions.emplace_back();
        row.from = session->identity.empty() ? session->peer_description : session->address;
        row.key = session->identity;
        row.program = session->program;
        for (const auto& [group, permission] : permissions.permissions_by_group(*session))
            row.permissions[group] = permission_name(permission);
        if (applications.contains(session->id)) row.application_of = applications.at(session->id);
        row.age_s = seconds_since(session->accepted_at_us);
    }
    for (const auto& [identity, use] : server.key_uses()) {
        out.keys.push_back({identity, by_key[identity], {}, use.at_us ? use.address : ""});
        if (use.at_us) out.keys.back().last_connected_s = seconds_since(use.at_us);
    }
    return to_json(out);
}

}  // namespace assent
