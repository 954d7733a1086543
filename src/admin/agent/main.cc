// assent-agent runs as root on every node, because assentd may not write to /etc. It applies the
// confirmed settings, serves the holders of join tokens, and checks the host. A signal may
// terminate it at any time. See assent-agent(8).
#include <fmt/format.h>
#include <sys/prctl.h>

#include <csignal>
#include <future>
#include <latch>
#include <list>
#include <map>

#include "admin/agent/applier.h"
#include "admin/agent/monitor.h"
#include "admin/agent/removal_watch.h"
#include "admin/connections/connection.h"
#include "admin/host/inspection.h"
#include "admin/host/system.h"
#include "common/base/clock.h"
#include "common/base/loop.h"
#include "common/base/service_manager.h"
#include "common/base/version.h"
#include "common/net/keys.h"
#include "common/net/listener.h"
#include "common/settings/document.h"

namespace assent::agent {
using namespace admin;
namespace {

// The time for which a host can finish its join after its token has expired, and for which it can
// repeat the command after it has received its vote.
constexpr int64_t kTokenGraceMs = 300'000;

pb::IssuedToken* find_valid_token(pb::AgentState& state, const std::string& identity) {
    for (pb::IssuedToken& token : *state.mutable_tokens()) {
        const int64_t end_ms = token.expires_ms() + (token.used_by().empty() ? 0 : kTokenGraceMs);
        if (token.identity() == identity && end_ms > wall_now_ms()) return &token;
    }
    return nullptr;
}

// Binds the token to the first host that presents it, before any secret is sent. No use extends
// the token's life, and an expired token obtains no secrets.
void redeem_token(const std::string& identity, const pb::AgentRequest& request) {
    update_agent_state([&](pb::AgentState& state) {
        pb::IssuedToken* token = find_valid_token(state, identity);
        if (!token || (token->expires_ms() <= wall_now_ms() && !request.has_change()))
            fail("the token has expired. Create a new one with 'assentctl cluster token'");
        if (token->used_by().empty()) token->set_used_by(request.host_secret());
        if (!net::are_proofs_equal(token->used_by(), request.host_secret()))
            fail(
                "another host has already used the token. Create a new one with 'assentctl "
                "cluster token'");
        if (std::ranges::count(request.change().intents(), pb::NodeIntent::ACTIVE,
                               &pb::NodeIntent::state))
            token->set_expires_ms(std::min(token->expires_ms(), wall_now_ms() + kTokenGraceMs));
    });
}

void serve_new_node(const pb::AgentRequest& request, Applier& applier, pb::AgentReply& reply) {
    if (request.has_change()) return change_intents({}, request.change());
    if (request.has_probe()) {
        Nodelist online = list_nodes(read_conf_text(kCorosyncConfPath));
        std::erase_if(online, [hosts = read_host_states({})](const pb::NodeIntent& node) {
            return !hosts.contains(node.id()) || node.state() != pb::NodeIntent::ACTIVE;
        });
        pb::AgentRequest forwarded;
        *forwarded.mutable_probe() = request.probe();
        for (const auto& [node, answer] : call_agents(online, forwarded)) {
            pb::ProbeResult& result = *reply.add_probes();
            if (answer.probes_size()) result = answer.probes(0);
            if (!answer.error().empty()) result.add_errors(answer.error());
            if (answer.node() && answer.node() != node)
                result.add_errors(fmt::format("its address belongs to node {}", answer.node()));
            result.set_node(node);
        }
        return;
    }
    const ClusterFacts facts = collect_facts({});
    if (find_authkey_state(facts.document.authkey_digest()) == pb::AgentReply::STAGED)
        fail("corosync's key is being replaced. Try again in a few seconds");
    applier.write_conf(0);
    for (const HostFile& file : collect_host_files(facts.document)) {
        // The options of a service can contain this host's address.
        if (file.path.starts_with("/etc/default/")) continue;
        pb::AgentReply::File& sent = *reply.add_files();
        sent.set_path(file.path);
        sent.set_mode(file.mode);
        sent.set_owner(file.owner);
        sent.set_group(file.group);
        sent.set_contents(file.contents);
    }
    for (const status::Status& group : facts.groups) reply.add_statuses(to_json(group));
    reply.set_has_backup_timer(is_unit_enabled("assent-backup.timer", "timers"));
    reply.set_settings_error(facts.settings_error);
    for (const auto& [node, host] : facts.hosts) (*reply.mutable_runs())[node] = host.run();
}

void serve_node(const pb::AgentRequest& request, Applier& applier, pb::AgentReply& reply) {
    pb::Request relayed;
    if (request.has_probe()) {
        *reply.add_probes() = run_probe(request.probe(), reply.node());
    } else if (request.has_sync()) {
        applier.write_conf(request.sync().version());
        if (request.sync().should_reload()) applier.reload_corosync();
        reply.set_has_just_reloaded(applier.has_just_reloaded());
    } else if (request.has_authkey()) {
        reply.set_authkey_state(stage_authkey(request.authkey()));
    } else if (!request.has_daemon_request()) {
        if (auto document = read_current_settings()) *reply.mutable_settings() = *document;
    } else if (relayed.ParseFromString(request.daemon_request()) &&
               (relayed.has_status() || relayed.has_recover())) {
        reply.set_daemon_reply(Session()
                                   .send_once(relayed.group(), relayed, deadline_after(Seconds(10)))
                                   .SerializeAsString());
    }
}

// A removed host still has the nodes' key, so the key is valid only from a listed address.
bool is_listed_address(const net::Address& from) {
    for (const pb::NodeIntent& node : list_nodes(read_conf_text(kCorosyncConfPath)))
        for (const std::string& host : node.addresses())
            for (const net::Address& address : resolve_host(host, 0))
                if (address.has_same_ip(from)) return true;
    return false;
}

// A failed connection throws Failure. That is not logged, because anyone can cause it.
void serve_connection(Fd socket, const net::Address& from, Applier& applier,
                      RemovalWatch& removals) {
    const std::vector<net::TlsKey> node_keys = derive_node_keys();
    Connection connection(std::move(socket),
                          [&](const std::string& identity) -> std::optional<std::string> {
                              for (const net::TlsKey& key : node_keys)
                                  if (identity == key.identity) return key.secret;
                              pb::AgentState state = try_read_agent_state();
                              const pb::IssuedToken* token = find_valid_token(state, identity);
                              return token ? std::optional(token->secret()) : std::nullopt;
                          });
    pb::AgentRequest request;
    if (!request.ParseFromString(connection.receive(deadline_after(Seconds(5))))) return;
    pb::AgentReply reply;
    try {
        reply.set_node(find_own_id());
        if (request.protocol() != kAgentProtocol)
            fail("the versions of assent differ. Install the same version on all nodes");
        const bool has_node_key =
            std::ranges::count(node_keys, connection.identity(), &net::TlsKey::identity) > 0;
        if (has_node_key && request.has_removal_state()) {
            removals.compare(request.removal_state(), from.ip(), is_listed_address(from));
            *reply.mutable_removal_state() = removals.read_state();
        } else if (has_node_key) {
            if (!is_listed_address(from) && !(request.has_sync() && applier.learn_from(from.ip())))
                fail(from.ip() + " is not in the nodelist");
            serve_node(request, applier, reply);
            reply.set_conf_digest(digest_corosync_conf());
        } else {
            if (!request.what_case()) print_progress(from.ip() + " has presented a join token.");
            redeem_token(connection.identity(), request);
            serve_new_node(request, applier, reply);
        }
    } catch (const Failure& failure) {
        reply.set_error(failure.what());
    }
    connection.send(reply.SerializeAsString(), deadline_after(Seconds(30)));
}

void publish_inspection(const std::string& error, RemovalWatch& removals, Monitor& monitor) {
    pb::HostInspection inspection =
        inspect_host(settings::get_values(try_read_settings_copy()), monitor.get_dead_links());
    inspection.set_agent_pid(uint32_t(::getpid()));
    inspection.set_agent_error(error);
    removals.report(inspection);
    write_file({.path = settings::kInspectionPath, .contents = settings::seal_message(inspection)});
}

[[noreturn]] void work_periodically(Applier& applier, RemovalWatch& removals, Monitor& monitor,
                                    std::latch& first_poll) {
    std::string last_error;
    for (bool is_first = true;; is_first = false) {
        std::string error;
        const auto attempt = [&error](const auto& work) {
            try {
                work();
            } catch (const Failure& failure) {
                error = failure.what();
            }
        };
        attempt([&] { applier.expire_intents(); });
        attempt(apply_authkey);
        attempt([&] {
            applier.write_conf(0);
            applier.reload_corosync();
        });
        // assentd must not start before a removed host has had the chance to close.
        first_poll.wait();
        // A single failure is usual while corosync forms a ring.
        attempt([&] { publish_inspection(error == last_error ? error : "", removals, monitor); });
        // corosync starts after this notification, and therefore with the current nodelist.
        if (is_first) notify_service_manager("READY=1");
        if (error != std::exchange(last_error, error))
            print_progress(error.empty() ? "The settings have been applied." : error);
        std::this_thread::sleep_for(Seconds(2));
    }
}

// This has its own thread, because a call to an offline node lasts until its timeout.
[[noreturn]] void notify_periodically() {
    for (;; std::this_thread::sleep_for(Seconds(3))) {
        try {
            notify_offline_nodes();
        } catch (const Failure&) {
            // work_periodically() reports the problems of this host.
        }
    }
}

[[noreturn]] void poll_removals_periodically(RemovalWatch& removals, std::latch& first_poll) {
    std::string last_error;
    for (bool is_first = true;; is_first = false) {
        try {
            removals.poll();
        } catch (const Failure& failure) {
            if (std::exchange(last_error, failure.what()) != failure.what())
                print_progress(last_error);
        }
        if (is_first) first_poll.count_down();
        std::this_thread::sleep_for(Seconds(5));
    }
}

// This has its own thread, because it reads whole ledgers and waits for masters.
[[noreturn]] void report_abandoned_writes_periodically(RemovalWatch& removals) {
    for (;; std::this_thread::sleep_for(Seconds(2))) removals.report_abandoned_writes();
}

// Serves each connection on its own thread. A burst waits for its turn instead of being dropped.
class SessionPool {
  public:
    SessionPool(Loop& loop, Applier& applier, RemovalWatch& removals)
        : loop_(loop), applier_(applier), removals_(removals) {}

    void add(Fd socket, const net::Address& from) {
        waiting_.push_back({std::move(socket), from, from.ip(), raw_now_us() + kMaxWaitUs});
        start_sessions();
        if (waiting_.size() > kMaxWaiting) waiting_.pop_back();
    }

  private:
    static constexpr size_t kMaxSessions = 64;
    static constexpr size_t kMaxSessionsPerAddress = 8;
    static constexpr size_t kMaxWaiting = 256;
    static constexpr int64_t kMaxWaitUs = 30'000'000;
    static constexpr int64_t kPollIntervalUs = 10'000;

    struct Waiting {
        Fd socket;
        net::Address from;
        std::string ip;
        int64_t deadline_us;
    };

    void start_sessions() {
        std::erase_if(sessions_, [](const auto& session) {
            return session.second.wait_for(Seconds(0)) == std::future_status::ready;
        });
        for (Waiting& next : waiting_) {
            if (sessions_.size() >= kMaxSessions ||
                sessions_.count(next.ip) >= kMaxSessionsPerAddress)
                continue;
            sessions_.emplace(next.ip, std::async(std::launch::async, serve_connection,
                                                  std::move(next.socket), next.from,
                                                  std::ref(applier_), std::ref(removals_)));
        }
        waiting_.remove_if([now_us = raw_now_us()](const Waiting& one) {
            return !one.socket || one.deadline_us < now_us;
        });
        loop_.cancel(std::exchange(timer_, 0));
        if (!waiting_.empty())
            timer_ = loop_.timer_once(kPollIntervalUs, [this] { start_sessions(); });
    }

    Loop& loop_;
    Applier& applier_;
    RemovalWatch& removals_;
    std::list<Waiting> waiting_;
    // The running sessions by IP address.
    std::multimap<std::string, std::future<void>> sessions_;
    Loop::TimerId timer_ = 0;
};

[[noreturn]] void serve() {
    for (const char* path : {kAgentStatePath, kSettingsCopyPath})
        settings::refuse_unknown_format(path);
    Monitor monitor;
    // `cluster create` and `cluster join` create this file, and then restart the agent.
    if (::access(kAgentStatePath, F_OK) != 0) {
        print_progress("This host was configured by hand, so the agent only checks it.");
        notify_service_manager("READY=1");
        monitor.run();
    }
    Applier applier;
    RemovalWatch removals;
    std::latch first_poll(1);
    Loop loop;
    SessionPool sessions(loop, applier, removals);
    const net::Listener listener(loop, *net::Address::parse("", kAgentPort),
                                 std::bind_front(&SessionPool::add, &sessions));
    std::thread(work_periodically, std::ref(applier), std::ref(removals), std::ref(monitor),
                std::ref(first_poll))
        .detach();
    std::thread(poll_removals_periodically, std::ref(removals), std::ref(first_poll)).detach();
    std::thread(report_abandoned_writes_periodically, std::ref(removals)).detach();
    std::thread(&Monitor::run, &monitor).detach();
    std::thread(notify_periodically).detach();
    for (;;) loop.run();
}

}  // namespace
}  // namespace assent::agent

int main(int argc, char** argv) try {
    if (argc > 1) {
        const bool wants_version = argv[1] == std::string_view("--version");
        fmt::print("assent-agent {}\n", wants_version ? assent::software_version()
                                                      : "takes no options; see assent-agent(8)");
        return wants_version || argv[1] == std::string_view("--help") ? 0 : 64;
    }
    ::prctl(PR_SET_DUMPABLE, 0);
    ::signal(SIGPIPE, SIG_IGN);
    assent::agent::serve();
} catch (const assent::Failure& failure) {
    fmt::print(stderr, "assent-agent: {}\n", failure.what());
    return failure.exit_code();
}
