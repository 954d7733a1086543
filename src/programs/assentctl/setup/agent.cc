#include "programs/assentctl/setup/agent.h"

#include <fmt/format.h>
#include <sys/prctl.h>

#include <algorithm>
#include <future>
#include <list>
#include <thread>

#include "base/clock.h"
#include "base/loop.h"
#include "base/service_manager.h"
#include "corosync/config.h"
#include "net/keys.h"
#include "net/listener.h"
#include "net/token_key.h"
#include "programs/assentctl/setup/connection.h"
#include "programs/assentctl/setup/installation.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/peers.h"
#include "programs/assentctl/setup/state.h"

namespace assent::ctl::setup {
namespace {

constexpr size_t kMaxSessions = 64;
constexpr long kMaxSessionsPerAddress = 8;
constexpr int kMaxTokens = 64;
constexpr Seconds kRequestTimeout(5);
constexpr Seconds kSendTimeout(30);
constexpr Seconds kExchangeInterval(3);

bool is_expired(const pb::IssuedToken& token) { return token.expires_ms() <= wall_now_ms(); }

pb::IssuedToken* find_valid_token(pb::SetupState& state, const std::string& identity) {
    for (pb::IssuedToken& token : *state.mutable_tokens())
        if (token.identity() == identity && !is_expired(token)) return &token;
    return nullptr;
}

// Binds the token to the first host that presents it, before any secret is sent.
void redeem_token(const std::string& identity, const std::string& host_secret) {
    update_state([&](pb::SetupState& state) {
        pb::IssuedToken* token = find_valid_token(state, identity);
        if (token && token->used_by().empty()) token->set_used_by(host_secret);
        if (!token || !net::are_proofs_equal(token->used_by(), host_secret))
            fail(
                "another host has already used the token. Create a new one with 'assentctl "
                "cluster token'");
    });
}

pb::SetupReply describe_cluster() {
    pb::SetupReply reply;
    exchange_changes(list_other_nodes(read_corosync_conf()));
    // The lock ensures that the files contain exactly the listed changes.
    update_state([&reply](const pb::SetupState& state) {
        if (!state.unapplied().empty()) fail("a change is in progress. Repeat the command");
        reply.set_cluster_secret(state.cluster_secret());
        *reply.mutable_changes() = state.changes();
        for (const HostFile& file : collect_host_files()) {
            pb::SetupFile& sent = *reply.add_files();
            sent.set_path(file.path);
            sent.set_mode(file.mode);
            sent.set_owner(file.owner);
            sent.set_group(file.group);
            sent.set_contents(file.contents);
        }
    });
    for (const DaemonConfig config = parse_config(read_settings());
         const GroupConfig& group : config.groups) {
        const Result<std::string> status = query_status_json(group.name);
        if (!status) fail(fmt::format("group {} is unavailable: {}", group.name, status.error()));
        reply.add_statuses(*status);
    }
    reply.set_has_backup_timer(is_backup_timer_enabled());
    return reply;
}

void handle_peer_request(const pb::SetupRequest& request, pb::SetupReply& reply) {
    if (receive_changes(request.changes()))
        print_progress("Received a change of the configuration from another node.");
    *reply.mutable_changes() = read_state().changes();
    apply_changes();
    if (request.should_reload_corosync()) reload_corosync_if_needed();
    reply.set_needs_corosync_reload(read_state().needs_corosync_reload());
    if (!request.should_list_groups()) return;
    for (const std::string& group : list_open_groups()) reply.add_open_groups(group);
}

// A failed connection throws Failure. That is not logged, because anyone can cause it.
void serve_connection(Fd socket, const net::Address& from) {
    pb::SetupState state = read_member_state();
    Connection connection(std::move(socket),
                          [&state](const std::string& identity) -> std::optional<std::string> {
                              if (identity == kClusterIdentity) return state.cluster_secret();
                              const pb::IssuedToken* token = find_valid_token(state, identity);
                              return token ? std::optional(token->secret()) : std::nullopt;
                          });
    pb::SetupRequest request;
    if (!request.ParseFromString(connection.receive(deadline_after(kRequestTimeout)))) return;
    pb::SetupReply reply;
    try {
        if (request.protocol() != kSetupVersion)
            fail("the versions of assent differ. Install the same version on all nodes");
        if (connection.identity() == kClusterIdentity) {
            handle_peer_request(request, reply);
        } else {
            print_progress(fmt::format("{} has presented a join token.", from.ip()));
            redeem_token(connection.identity(), request.host_secret());
            reply = describe_cluster();
        }
    } catch (const Failure& failure) {
        reply.set_error(failure.what());
    }
    connection.send(reply.SerializeAsString(), deadline_after(kSendTimeout));
}

[[noreturn]] void exchange_periodically() {
    std::string last_problem;
    for (bool is_first = true;; is_first = false) {
        std::string problem;
        try {
            problem =
                describe_unreachable(exchange_changes(list_other_nodes(read_corosync_conf())));
            reload_corosync_if_needed();
        } catch (const Failure& failure) {
            problem = failure.what();
        }
        // corosync and assentd start after this notification, and therefore with the changes that
        // this node missed while it was down.
        if (is_first) notify_service_manager("READY=1");
        if (problem != std::exchange(last_problem, problem))
            print_progress(problem.empty() ? "This node has the changes of all nodes." : problem);
        std::this_thread::sleep_for(kExchangeInterval);
    }
}

}  // namespace

void run_agent() {
    ::prctl(PR_SET_DUMPABLE, 0);
    read_member_state();
    struct Session {
        std::string ip;
        std::future<void> result;
    };
    std::list<Session> sessions;
    const auto accept = [&sessions](Fd socket, const net::Address& from) {
        sessions.remove_if([](const Session& session) {
            return session.result.wait_for(Seconds(0)) == std::future_status::ready;
        });
        if (sessions.size() >= kMaxSessions ||
            std::ranges::count(sessions, from.ip(), &Session::ip) >= kMaxSessionsPerAddress)
            return;
        sessions.push_back(
            {from.ip(), std::async(std::launch::async, serve_connection, std::move(socket), from)});
    };
    Loop loop;
    const net::Listener listener(loop, *net::Address::parse("", kAgentPort), accept);
    std::thread(exchange_periodically).detach();
    for (;;) loop.run();
}

std::string issue_token(Seconds lifetime) {
    const std::string secret = read_member_state().cluster_secret();
    const std::vector<pb::NodeChange> nodes = list_nodes(read_corosync_conf());
    const auto local = std::ranges::find_if(nodes, is_local_node);
    if (local == nodes.end())
        fail("this host is not in the nodelist of corosync.conf. Create the token on another node");
    if (const auto error = describe_unreachable(call_peers({*local}, secret, {})); !error.empty())
        fail(error + ". Run: systemctl enable --now assent-agent");
    const net::TlsKey key = net::generate_token_key("join");
    update_state([&](pb::SetupState& state) {
        auto& tokens = *state.mutable_tokens();
        tokens.erase(std::remove_if(tokens.begin(), tokens.end(), is_expired), tokens.end());
        if (tokens.size() >= kMaxTokens) tokens.erase(tokens.begin());
        pb::IssuedToken& token = *tokens.Add();
        token.set_identity(key.identity);
        token.set_secret(key.secret);
        token.set_expires_ms(wall_now_ms() + int64_t(lifetime.count() * 1000));
    });
    return net::format_key_line(key) + "@" + local->addresses(0);
}

}  // namespace assent::ctl::setup
