#include "daemon/daemon.h"

#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "base/clock.h"
#include "base/descriptors.h"
#include "base/log.h"
#include "base/version.h"
#include "daemon/conf_check.h"
#include "daemon/sessions.h"
#include "ledger/folder.h"
#include "net/address.h"
#include "net/handshake.h"
#include "proto/peer.pb.h"
#include "wire/message_codec.h"

namespace assent {

namespace {

constexpr int64_t kPublishUs = 1'000'000;
constexpr int64_t kStartingUs = 5'000'000;
constexpr int64_t kLookUpAgainUs = 30'000'000;
constexpr int64_t kLeaveUs = 2'000'000;  // how long a hand-over may hold an exit up
constexpr char kKeysGroup[] = ".links";  // of CPG; no configured group has a dot in its name

void make_folder(const std::string& path, mode_t mode) {
    const ledger::MaybeFault trouble = ledger::make_folder(ledger::posix_env(), path, mode);
    if (!trouble) return;
    throw Failure(
        trouble->text +
        "; assentd runs as the user assent with its unit, or as root, or with --state-dir and --run-dir of its own");
}

// What a person should know of the file beside what corosync made of it. A few lines that corosync has just read.
std::vector<std::string> compare_with_file(const std::string& path, Section& running) {
    if (::access(path.c_str(), F_OK) != 0) return {};  // corosync was given another one
    try {
        if (read_corosync_conf(path, "totem").empty()) return {};  // somebody is writing it
        return stale_keys(read_corosync_conf(path), running);
    } catch (const Failure& failure) {
        return {failure.what()};
    }
}

}  // namespace

Daemon::Daemon(const DaemonOptions& options, Guard& guard)
    : options_(options), guard_(guard), descriptors_(raise_descriptor_limit()), env_(ledger::posix_env()) {
    make_folder(options_.state_dir, 0750);
    make_folder(options_.run_dir, 0755);
    net::ClientServerOptions server;
    server.path = options_.run_dir + "/assentd.sock";
    server.shares = net::ShareLimits::of_descriptors(descriptors_);
    server_ = std::make_unique<net::ClientServer>(loop_, server, local_handlers());
    flush_last();  // clients are answered before there is a corosync

    CorosyncCallbacks callbacks;
    callbacks.on_config = [this](const Section& s) { guarded([&] { on_config(s); }); };
    callbacks.on_cluster = [this](const Cluster& c) { guarded([&] { on_cluster(c); }); };
    callbacks.on_up = [] { ASSENT_NOTICE("connected to corosync"); };
    callbacks.on_unreachable = [this](const std::string& why) { no_corosync_ = why; };
    callbacks.on_lost = [] { ASSENT_WARNING("corosync is gone: waiting for it to come back"); };
    callbacks.on_quorum = [this](bool quorate, RingId) {
        quorate_ = quorate;
        for (auto& [name, group] : groups_) (*group)->on_event(event::Quorum{quorate});
    };
    callbacks.on_device = [this](const DeviceState& d) {
        if (!d.ring.sequence) no_master_us_ = 0;
        device_ = d;
        follow_ledger();
    };
    callbacks.on_shutdown = [this](std::function<void()> allow) { leave_all(std::move(allow)); };
    corosync_ = std::make_unique<Corosync>(loop_, std::move(callbacks));
}

Daemon::~Daemon() {
    corosync_->stop();
    groups_.clear();
    loop_.remove_hook(flush_hook_);
}

net::ClientServer::Handlers Daemon::local_handlers() {
    net::ClientServer::Handlers h;
    h.on_hello = [this](const auto& s, const auto& h, auto& r) { on_hello(s, h, r); };
    h.on_request = [this](const auto& s, pb::Request&& r) { on_request(s, std::move(r)); };
    h.on_closed = [this](net::SessionId s) { on_closed(s); };
    h.on_attach = [this](const auto& s, const pb::Attach& a, pb::AttachReply& r) { on_attach(s, a, r); };
    h.on_attached = [this](net::SessionId s) { (*applications_.at(s))->on_attached(s); };
    h.on_application = [this](net::SessionId s, const pb::FromApplication& m) {
        const auto found = applications_.find(s);
        if (found != applications_.end()) (*found->second)->on_application(s, m);
    };
    h.on_more = [this](net::SessionId s, const pb::ClientFrame& frame) { on_more(s, frame); };
    return h;
}

template <typename Fn> void Daemon::guarded(const Fn& fn) {
    if (failure_) return;
    try {
        fn();
    } catch (const Failure& failure) {
        failure_ = failure;
        loop_.stop();
    }
}

void Daemon::run() {
    loop_.on_signal(SIGTERM, [this] { shut_down(); });
    loop_.on_signal(SIGINT, [this] { shut_down(); });
    corosync_->start();
    beat();
    loop_.run();
    guard_.pause();
    if (failure_) throw *failure_;
}

void Daemon::beat() {
    guard_.beat();
    loop_.timer_once(Guard::kBeatUs, [this] { beat(); });
}

// ---- corosync

// Only a start refuses: whatever a reload brings, a running daemon goes on with what it had.
void Daemon::on_config(Section section) {
    std::vector<std::string> remarks = compare_with_file(options_.conf, section);
    if (!cluster_) {  // no group is open yet
        try {
            take_config(parse_config(section));
        } catch (const Failure& failure) {
            config_.reset();
            if (!waits_) {
                remark(config_remarks_, std::move(remarks));
                throw;
            }
            remarks.insert(remarks.begin(), std::string("assentd waits for this to be fixed: ") + failure.what());
        }
        remark(config_remarks_, std::move(remarks));
        return;
    }
    try {
        DaemonConfig now = parse_config(section);
        const bool news = now.arbiters != config_->arbiters || now.last_man != config_->last_man;
        config_->arbiters = now.arbiters;  // taken over at once
        config_->last_man = now.last_man;
        use_log_level(config_->log_level = now.log_level);
        if (news) tell_arbiters();
        if (take_rights(config_->groups, now.groups)) {
            ASSENT_NOTICE("corosync.conf gives other rights now");
            new_rights_ = true;
        }
        if (new_rights_ || !unknown_names_.empty()) lookup_.start(config_->groups);
        config_->warnings = now.warnings;
        if (!(now == *config_))
            remarks.insert(remarks.begin(),
                           "the section assent of corosync.conf has changed: restart assentd for it to take effect");
    } catch (const Failure& failure) {
        remarks.insert(remarks.begin(),
                       std::string("assentd goes on with what it had, but could not start again: ") + failure.what());
    }
    remark(config_remarks_, std::move(remarks));
}

void Daemon::take_config(DaemonConfig config) {
    for (const std::string& w : config.warnings) ASSENT_WARNING("configuration: %s", w.c_str());
    use_log_level(config.log_level);
    guard_.pause();  // users may be in a directory that is slow
    use_rights(FoundRights(config.groups));
    guard_.beat();
    config_ = std::move(config);
}

void Daemon::use_log_level(int level) {
    if (level < 0) level = own_log_level_;
    if (level == log_level()) return;
    ASSENT_NOTICE("log level: %s", log_level_name(level));
    log_set_level(level);
}

// Who was not known is looked up again: a package may bring its user later, and a directory may be away while the host starts.
void Daemon::follow_rights() {
    if (auto found = lookup_.take()) {
        looked_up_us_ = raw_now_us();
        // A user who is not found any more keeps his rights: the directory may be away.
        if (!std::exchange(new_rights_, false) && found->unknown.size() >= unknown_names_.size()) return;
        const GroupRights before = rights_;
        use_rights(std::move(*found));
        server_->let_everybody_in(rights_.has_others());
        // What was begun with a right, as a watch, ends with it. An application's session needs none.
        server_->close_if([&](const auto& s) { return !applications_.contains(s.id) && before.exceed(rights_, s); },
                          pb::NOT_PERMITTED, "it has fewer rights now, by corosync.conf and the users of this host");
    } else if (!unknown_names_.empty() && !lookup_.busy() && raw_now_us() - looked_up_us_ >= kLookUpAgainUs) {
        lookup_.start(config_->groups);
    }
}

void Daemon::use_rights(FoundRights found) {
    rights_ = std::move(found.rights);
    for (const std::string& text : found.unknown) {
        if (std::find(unknown_names_.begin(), unknown_names_.end(), text) == unknown_names_.end())
            ASSENT_WARNING("configuration: %s", text.c_str());
    }
    if (found.unknown.empty() && !unknown_names_.empty())
        ASSENT_NOTICE("all who have rights are known to this host now");
    unknown_names_ = std::move(found.unknown);
}

void Daemon::on_cluster(const Cluster& cluster) {
    if (!config_) return;
    const std::string id = std::to_string(cluster.local.value);
    const bool listed = cluster.lists(cluster.local);
    const bool first = !cluster_;
    const std::string no_such_node =
        "corosync runs as node " + id +
        " on this host, and the nodelist of corosync.conf has no such node: add it, or restart corosync "
        "if the nodeid was changed";
    if (first && !listed && !waits_) throw Failure(no_such_node, 78);
    const std::string plain = no_secret(*config_, cluster.encrypted);
    if (first && !plain.empty() && !waits_ && !is_unconfigured(cluster.nodes)) throw Failure(plain, 78);
    std::vector<std::string> remarks;
    if (first && !listed) {
        remarks.push_back(no_such_node);
    } else if (first && is_unconfigured(cluster.nodes) && !has_ledgers()) {
        waits_ = true;
        remarks.push_back(
            "corosync runs with one node at a loopback address, as its package configures it: write the "
            "nodelist into corosync.conf on all nodes and restart corosync; assentd waits for that");
    } else if (!first && cluster.local != cluster_->local) {
        const std::string mine = std::to_string(cluster_->local.value);
        remarks.push_back("corosync now runs as node " + id + " on this host, but what assentd has on disk is node " +
                          mine + "'s: it stays out of the cluster until corosync.conf has nodeid " + mine +
                          " here again and corosync was restarted");
    } else if (!listed) {
        remarks.push_back(
            "the nodelist of corosync.conf has no node " + id +
            " any more, which is this host: assentd goes on with the nodelist before. Once the others do not show "
            "this node in 'assentctl members' any more, stop assentd and corosync here. If it is in the file again: "
            "corosync-cfgtool -R on this host");
        listed_ = false;
        tell_nodelist();
    }
    const bool goes_on = remarks.empty() && (!first || plain.empty());
    if (!plain.empty()) remarks.push_back(plain);
    remark(cluster_remarks_, remarks);
    if (!goes_on) return;
    cluster_ = cluster;
    if (first) open_groups();
    open_ = true;
    set_peers();
    listed_ = true;
    tell_nodelist();
    if (first) publish();
}

// The others may drop a node before the reload that takes it out has reached it: then only its file tells.
void Daemon::tell_nodelist() {
    for (auto& [name, group] : groups_) (*group)->on_nodelist(*cluster_, !listed_ || !host_reports_->is_in_file());
}

bool Daemon::has_ledgers() const {
    return std::any_of(config_->groups.begin(), config_->groups.end(), [this](const GroupConfig& g) {
        return ::access((options_.state_dir + "/" + g.name).c_str(), F_OK) == 0;
    });
}

void Daemon::remark(std::vector<std::string>& about, std::vector<std::string> now) {
    for (const std::string& text : now)
        if (std::find(about.begin(), about.end(), text) == about.end()) ASSENT_ERROR("%s", text.c_str());
    if (now.empty() && !about.empty()) ASSENT_NOTICE("corosync.conf is again what this assentd runs with");
    about = std::move(now);
}

std::string Daemon::config_problem() const {
    std::string all;
    for (const auto* remarks : {&cluster_remarks_, &config_remarks_})
        for (const std::string& text : *remarks) all += (all.empty() ? "" : "; ") + text;
    if (const std::string keys = server_->keys_trouble(); !keys.empty())
        all += (all.empty() ? "" : "; ") + std::string("keys of remote clients: ") + keys;
    return all;
}

void Daemon::open_groups() {
    guard_.pause();  // ledgers are read
    net::PeerConnectionOptions connection;
    connection.node = cluster_->local;
    connection.listen = own_addresses();
    connection.tls = config_->tls;
    if (!config_->tls_keys.empty()) {
        Result<std::vector<net::TlsKey>> keys = net::read_keys(config_->tls_keys);
        if (!keys) throw Failure("assent.tls: " + keys.error(), 78);
        if (keys->size() > net::kMostFileKeys)
            throw Failure("assent.tls: " + config_->tls_keys + " has more than " + std::to_string(net::kMostFileKeys) +
                              " keys: one is enough, and two while they change",
                          78);
        connection.keys = std::move(*keys);
    }
    connections_ = std::make_unique<net::PeerConnections>(
        loop_, connection,
        [this](NodeId from, net::FrameKind kind, std::string_view bytes) { on_frame(from, kind, bytes); },
        [this](const std::vector<NodeId>& up) { on_connections(up); },
        [this](NodeId by) {
            for (auto& [name, group] : groups_) (*group)->on_dialled(by);
        },
        [this](NodeId by) {
            for (auto& [name, group] : groups_) (*group)->on_event(event::ConnectionClosed{by});
        });
    exchange_keys();
    host_reports_ = std::make_unique<HostReports>(cluster_->local, options_.conf,
                                                  [this](NodeId to, const pb::Host& own) { tell_host(to, own); });
    server_->ask_for_keys(config_->client_port ? config_->client_keys : "");
    server_->let_everybody_in(rights_.has_others());
    if (const std::string trouble = listen_for_clients(); !trouble.empty())
        ASSENT_WARNING("client_port: %s; trying again", trouble.c_str());
    arbiters_ = std::make_unique<ArbiterConnections>(loop_, cluster_->local, cluster_->name,
                                                     [this](const std::string& group, Event event) {
                                                         if (HostedGroup* g = find(group))
                                                             (*g)->on_event(std::move(event));
                                                     });
    ports::Clients& clients = *this;
    ports::Peers& peers = *this;
    for (const GroupConfig& g : config_->groups) {
        HostedGroupOptions o;
        o.name = g.name;
        o.state_dir = options_.state_dir + "/" + g.name;
        make_folder(o.state_dir, 0750);
        o.node = cluster_->local;
        o.ledger_segment_bytes = config_->ledger_segment_bytes;
        o.ledger_retain_bytes = config_->ledger_retain_bytes;
        o.ledger_quota_bytes = config_->ledger_quota_bytes;
        o.max_write_bytes = config_->max_write_bytes;
        o.request_timeout_us = config_->request_timeout_ms * 1000;
        o.core.priority = g.priority;
        o.core.founds = options_.founds;
        o.core.lease_us = config_->lease_ms * 1000;
        o.core.heartbeat_us = config_->heartbeat_ms * 1000;
        o.core.master_timeout_us = config_->master_timeout_ms * 1000;
        o.core.shrink_after_us = config_->shrink_after_ms * 1000;
        o.ack_by_cpg = config_->ack_path == AckPath::cpg;
        o.attached = g.application == ApplicationKind::attached;
        o.user = g.user;
        o.digest_every = g.digest_every;
        auto group = std::make_unique<HostedGroup>(loop_, *corosync_, env_, o, clients, peers, arbiters_->port(g.name));
        (*group)->on_event(event::Quorum{quorate_});
        if (const auto user = group->application_user()) server_->trust(*user);
        groups_[g.name] = std::move(group);
        ASSENT_NOTICE("group %s is open", g.name.c_str());
    }
    tell_arbiters();
    flush_last();
    guard_.beat();
}

// ---- arbiters, and corosync's quorum

void Daemon::tell_arbiters() {
    for (auto& [name, group] : groups_) (*group)->on_event(event::ArbitersNamed{config_->arbiters, config_->last_man});
}

// In the ledger of the one group that has it for all.
void Daemon::use_arbiter_key() {
    if (HostedGroup* g = find(config_->quorum_group)) arbiters_->use_key((*g)->replica().config().arbiter_key);
}

// The device votes where the master is. At a ring change that is soon known, and corosync waits for it; where nobody has been master
// for 2 T the vote is no. The time before the change counts: a side that lost its master then must not keep quorum, and run what
// Pacemaker has, for 2 T longer than the other side takes it over.
void Daemon::follow_ledger() {
    HostedGroup* g = config_ ? find(config_->quorum_group) : nullptr;
    if (!g || !device_.ring.sequence) return;
    const Replica& replica = (*g)->replica();
    if (replica.ring() == device_.ring && replica.is_with_master()) {
        no_master_us_ = 0;
        return corosync_->vote(device_.ring, DeviceVote::yes);
    }
    if (!no_master_us_) no_master_us_ = raw_now_us();
    if (raw_now_us() - no_master_us_ >= 2 * config_->master_timeout_ms * 1000)
        corosync_->vote(device_.ring, DeviceVote::no);
}

// After the groups' own hooks: what they made in a batch leaves with it.
void Daemon::flush_last() {
    loop_.remove_hook(flush_hook_);
    flush_hook_ = loop_.on_batch_end([this] {
        if (connections_) connections_->flush();
        server_->flush();
        if (device_.registered) follow_ledger();
    });
}

// At this host's first address, wherever that is now. Empty, or why it cannot be had.
std::string Daemon::listen_for_clients() {
    const std::vector<std::string> ips = own_addresses().ips;
    if (!config_->client_port || ips.empty()) return {};
    const Result<net::Address> address = net::Address::parse(ips.front(), config_->client_port);
    return address ? server_->listen({*address}) : address.error();
}

// Every incarnation tells its secret to anyone who may not have heard it: at each view, and to one not heard of before.
void Daemon::exchange_keys() {
    CpgCallbacks callbacks;
    const auto tell = [this] {
        if (no_secret(*config_, cluster_->encrypted).empty()) keys_->send(connections_->key());
    };
    callbacks.on_view = [tell](const CpgView&) { tell(); };
    callbacks.on_message = [this, tell](NodeId from, std::string_view key) {
        if (connections_->hear_key(from, key)) tell();
    };
    callbacks.on_lost = [] {};  // connections that are up stay up
    keys_ = &corosync_->join(kKeysGroup, std::move(callbacks));
}

net::NodeAddresses Daemon::own_addresses() const {
    if (!config_->listen.empty()) return {{config_->listen}, config_->port};
    for (const Node& n : cluster_->nodes) {
        if (n.id == cluster_->local && !n.addresses.empty()) return {n.addresses, config_->port};
    }
    return {{}, config_->port};
}

void Daemon::set_peers() {
    std::map<NodeId, net::NodeAddresses> peers;
    for (const Node& n : cluster_->nodes) peers[n.id] = {n.addresses, config_->port};
    connections_->listen(own_addresses());
    connections_->set_peers(peers);
}

// ---- peers

void Daemon::on_frame(NodeId from, net::FrameKind kind, std::string_view payload) {
    if (kind == net::FrameKind::forward) {
        pb::Forwarded forwarded;
        if (!forwarded.ParseFromArray(payload.data(), static_cast<int>(payload.size()))) {
            ASSENT_WARNING("node %u forwarded something malformed", from.value);
        } else if (forwarded.group().empty()) {
            host_reports_->on_told(from, forwarded.reply());
        } else if (HostedGroup* g = find(forwarded.group())) {
            (*g)->on_forwarded(from, forwarded);
        }
        return;
    }
    Result<wire::Envelope> envelope = wire::decode_message(payload);
    if (!envelope || envelope->header.from != from) {
        ASSENT_WARNING("a message of node %u was dropped: %s", from.value,
                       envelope ? "it names another sender" : envelope.error().c_str());
    } else if (HostedGroup* g = find(envelope->group)) {
        (*g)->on_message(std::move(*envelope), false);
    }
}

void Daemon::on_connections(const std::vector<NodeId>& up) {
    for (auto& [name, group] : groups_) (*group)->on_connections(up);
    host_reports_->on_connections(up);
}

void Daemon::tell_host(NodeId to, const pb::Host& own) {
    pb::Forwarded forwarded;
    forwarded.set_reply(own.SerializeAsString());
    connections_->send(to, net::FrameKind::forward, forwarded.SerializeAsString());
}

// ---- clients

HostedGroup* Daemon::find(const std::string& group) {
    auto found = groups_.find(group);
    return found == groups_.end() ? nullptr : found->second.get();
}

std::string Daemon::no_group(const std::string& name) const {
    std::string there;
    for (const auto& [group, unused] : groups_) there += (there.empty() ? "" : ", ") + group;
    return "there is no group '" + name + "' on this node, but: " + there +
           "; name one with -g, or see 'groups' in corosync.conf";
}

std::string Daemon::not_open() const {
    if (failure_) return std::string("assentd cannot start here: ") + failure_->what();
    if (const std::string problem = config_problem(); !problem.empty()) return problem;
    if (!no_corosync_.empty())
        return "assentd cannot reach corosync on this host (" + no_corosync_ +
               "): systemctl start corosync; if it runs, its log and that of assentd say more";
    if (raw_now_us() - started_us_ < kStartingUs)
        return "assentd has just started, and is connecting to corosync: try again";
    return "corosync on this host does not answer: see its log, and restart it";
}

void Daemon::on_hello(const net::SessionInfo& session, const pb::Hello& hello, pb::HelloReply& reply) {
    reply.set_version(software_version());
    if (!open_) {  // requests are refused with the same reason
        reply.set_reason(not_open());
        return;
    }
    if (rights_.best_of(session) == Right::none) {
        reply.set_code(pb::NOT_PERMITTED);
        reply.set_reason(session.from +
                         " has no right in any group: 'status', 'read', 'write' and 'admin' give one (assent.conf(5))");
        return;
    }
    reply.set_node(cluster_->local.value);
    if (session.local) {
        reply.set_boot(this_boot().id);
        reply.set_pid_namespace(this_boot().pid_namespace);
        reply.set_pid(uint32_t(session.pid));
    }
    for (auto& [name, group] : groups_) reply.add_groups(name);
    if (hello.group().empty()) return;
    HostedGroup* g = find(hello.group());
    if (!g) {
        reply.set_code(pb::BAD_REQUEST);
        reply.set_reason(no_group(hello.group()));
        return;
    }
    reply.set_cluster_high((*g)->cluster().high);
    reply.set_cluster_low((*g)->cluster().low);
    ClientId id = (*g)->fresh_client();
    reply.mutable_client()->set_birth(id.birth.value);
    reply.mutable_client()->set_random(id.random);
}

void Daemon::on_request(const net::SessionInfo& session, pb::Request&& request) {
    if (!open_) {
        refuse(session.id, request, pb::NO_MAJORITY, not_open());
        return;
    }
    if (request.has_members() && request.group().empty()) {
        if (rights_.best_of(session) >= Right::status) return answer_hosts(session, request);
        return refuse(session.id, request, pb::NOT_PERMITTED,
                      session.from + " has no right in any group of this daemon");
    }
    if (request.has_sessions()) return answer_sessions(session, request);
    if (request.has_arbiter_key()) return answer_arbiter_key(session, request);
    HostedGroup* g = find(request.group());
    if (!g) {
        refuse(session.id, request, pb::BAD_REQUEST, no_group(request.group()));
    } else if (const Right needed = (*g)->asks_for_secrets(request) ? Right::admin : needed_for(request);
               rights_.of(session, request.group()) < needed) {
        refuse(session.id, request, pb::NOT_PERMITTED, lacks(session, needed, request.group()));
    } else {
        (*g)->on_request(session.id, std::move(request));
    }
}

void Daemon::answer_arbiter_key(const net::SessionInfo& session, const pb::Request& request) {
    const std::string& group = config_->quorum_group;
    if (rights_.of(session, group) < Right::admin)
        return refuse(session.id, request, pb::NOT_PERMITTED, lacks(session, Right::admin, group));
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_result(arbiter_key_line((*find(group))->replica().config().arbiter_key));
    if (reply.result().empty()) {
        reply.set_code(pb::BUSY);
        reply.set_reason("the ledger of group " + group +
                         " has no key for arbiters yet: it has one as soon as the cluster has a master");
    }
    server_->reply(session.id, reply);
}

void Daemon::answer_sessions(const net::SessionInfo& session, const pb::Request& request) {
    if (rights_.best_of(session) < Right::admin)
        return refuse(session.id, request, pb::NOT_PERMITTED, lacks(session, Right::admin, groups_.begin()->first));
    std::map<net::SessionId, std::string> applications;
    for (const auto& [id, group] : applications_) applications[id] = (*group)->name();
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_json(sessions_json(*server_, rights_, applications, raw_now_us()));
    server_->reply(session.id, reply);
}

// A status is for those who have a right in its group.
void Daemon::answer_hosts(const net::SessionInfo& session, const pb::Request& request) {
    pb::Hosts hosts = host_reports_->all();
    for (pb::Host& host : *hosts.mutable_hosts()) {
        for (pb::GroupReport& report : *host.mutable_groups()) {
            if (!find(report.group()) || rights_.of(session, report.group()) < Right::status) report.Clear();
        }
    }
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_result(hosts.SerializeAsString());
    server_->reply(session.id, reply);
    server_->flush();
}

// A session's ids are its own, so one group alone knows the request.
void Daemon::on_more(net::SessionId session, const pb::ClientFrame& frame) {
    for (auto& [name, group] : groups_) (*group)->on_more(session, frame);
}

void Daemon::on_attach(const net::SessionInfo& session, const pb::Attach& attach, pb::AttachReply& reply) {
    if (!open_) {
        reply.set_code(pb::BUSY);
        reply.set_reason(not_open());
        return;
    }
    HostedGroup* g = find(attach.group());
    if (!g) {
        reply.set_code(pb::BAD_CONFIGURATION);
        reply.set_reason(no_group(attach.group()));
        return;
    }
    (*g)->on_attach({session.id, session.pid, session.program + ", " + session.from, g->not_permitted(session.uid)},
                    attach, reply);
    if (reply.code() == pb::DONE) applications_[session.id] = g;
}

void Daemon::on_closed(net::SessionId session) {
    applications_.erase(session);
    for (auto& [name, group] : groups_) (*group)->on_session_closed(session);
}

void Daemon::refuse(net::SessionId session, const pb::Request& request, pb::Code code, const std::string& reason) {
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_code(code);
    reply.set_reason(reason);
    server_->reply(session, reply);
}

// ---- status and the end

void Daemon::report_groups() {
    constexpr uint64_t kStatusEvery = 5;  // reports
    const bool with_status = reports_++ % kStatusEvery == 0;
    std::vector<pb::GroupReport> reports;
    for (auto& [name, group] : groups_) {
        reports.push_back((*group)->report(with_status));
        reports.back().set_status_ms(uint64_t(wall_now_ms()));
    }
    const bool was_in_file = host_reports_->is_in_file();
    host_reports_->refresh(std::move(reports));
    if (host_reports_->is_in_file() != was_in_file) tell_nodelist();
}

void Daemon::publish() {
    report_groups();
    follow_rights();
    listen_for_clients();  // its address may have changed
    use_arbiter_key();
    const pb::Hosts hosts = host_reports_->all();
    StatusKeys keys;
    for (auto& [name, group] : groups_) {
        (*group)->set_config_problem(config_problem());
        (*group)->set_hosts(hosts);
        (*group)->set_sessions(server_->sessions());
        keys.merge((*group)->keys());
    }
    keys["pid"] = static_cast<uint32_t>(getpid());
    keys["version"] = std::string(software_version());
    keys["config_problem"] = config_problem();
    if (device_.registered || !device_.trouble.empty()) {
        keys["device.given"] = static_cast<uint8_t>(device_.given);
        keys["device.counted"] = static_cast<uint8_t>(device_.counted);
        keys["device.votes"] = device_.device_votes;
        keys["device.quorum"] = device_.quorum;
        keys["device.total_votes"] = device_.total_votes;
        keys["device.trouble"] = device_.trouble;
    }
    keys["updated_ms"] = static_cast<uint64_t>(wall_now_ms());
    corosync_->publish(std::move(keys));
    loop_.timer_once(kPublishUs, [this] { publish(); });
}

void Daemon::leave_all(std::function<void()> done) {
    auto left = std::make_shared<size_t>(groups_.size() + 1);
    auto one = [left, done = std::move(done)] {
        if (--*left == 0) done();
    };
    for (auto& [name, group] : groups_) (*group)->leave(one);
    one();
}

void Daemon::shut_down() {
    if (shutting_down_) return;
    shutting_down_ = true;
    ASSENT_NOTICE("asked to end: handing over what is mastered here");
    loop_.timer_once(kLeaveUs, [this] { loop_.stop(); });
    leave_all([this] { loop_.stop(); });
}

}  // namespace assent
