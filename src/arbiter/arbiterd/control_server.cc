// Executes the requests of assent-arbiterctl.
#include "arbiter/arbiterd/control_server.h"

#include <fmt/format.h>
#include <sysexits.h>

#include <algorithm>
#include <vector>

#include "arbiter/arbiterd/site.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/version.h"

namespace assent::arbiter {

namespace {

constexpr size_t kMaxSessions = 32;
constexpr size_t kMaxRequestBytes = 4u << 10;
constexpr size_t kMaxReplyBytes = 256u << 20;
constexpr int64_t kSessionTimeoutUs = 30'000'000;
constexpr size_t kMinPrefixDigits = 4;
constexpr size_t kSiteKeyDigits = 8;
// The time that the nodes have to reconnect after a start, before they count as missing.
constexpr int64_t kReconnectionUs = 10'000'000;

pb::ArbiterControlReply make_error_reply(int code, const std::string& reason) {
    pb::ArbiterControlReply reply;
    reply.set_code(uint32_t(code));
    reply.set_reason(reason);
    return reply;
}

}  // namespace

ControlServer::ControlServer(Loop& loop, RecordStore& store, Server& server,
                             const std::string& socket, Access access)
    : loop_(loop), store_(store), server_(server), access_(access), started_ms_(wall_now_ms()),
      started_us_(raw_now_us()),
      listener_(std::make_unique<net::Listener>(loop, socket, "assent-arbiter",
                                                [this](Fd client, const net::Address&) {
                                                    accept(std::move(client));
                                                })) {
    if (access == Access::everyone) listener_->set_world_accessible(true);
    hook_ = loop_.on_batch_end([this] { send_durable_replies(); });
}

ControlServer::~ControlServer() {
    loop_.remove_hook(hook_);
    while (!sessions_.empty()) close_session(sessions_.begin()->first);
}

void ControlServer::accept(Fd socket) {
    if (sessions_.size() >= kMaxSessions) close_session(sessions_.begin()->first);
    const Id id = ++last_session_id_;
    Session& session = sessions_[id];
    session.timeout_timer = loop_.timer_once(kSessionTimeoutUs, [this, id] { close_session(id); });
    session.stream = net::Stream::open(
        loop_, std::move(socket), Priority::low,
        {.frame = kMaxRequestBytes, .queue = kMaxReplyBytes},
        [this, id](std::string_view frame) { handle_frame(id, frame); },
        [this, id](const std::string&) { close_session(id); });
}

void ControlServer::close_session(Id id) {
    const auto session = sessions_.extract(id);
    if (session.empty()) return;
    loop_.cancel(session.mapped().timeout_timer);
    session.mapped().stream->close();
}

void ControlServer::handle_frame(Id id, std::string_view frame) {
    Session& session = sessions_.at(id);
    pb::ArbiterControl request;
    if (session.has_request || !request.ParseFromArray(frame.data(), int(frame.size())))
        return close_session(id);
    session.has_request = true;
    if (access_ == Access::everyone) {
        refresh_public_reply();
        session.reply = public_reply_;
        return;
    }
    session.reply =
        std::make_shared<const std::string>(execute_request(request).SerializeAsString());
    session.batch = request.what_case() == pb::ArbiterControl::kStatus ? 0 : store_.latest_batch();
}

// The reply is reused for a multiple of the time that it took, so that unprivileged users cannot
// keep the event loop busy with building it.
void ControlServer::refresh_public_reply() {
    constexpr int64_t kLifetimePerCost = 50;
    if (raw_now_us() < public_reply_expiry_us_) return;
    const int64_t cpu_before_us = thread_cpu_time_us();
    pb::ArbiterControlReply reply;
    fill_status(reply.mutable_status());
    public_reply_ = std::make_shared<const std::string>(reply.SerializeAsString());
    public_reply_expiry_us_ =
        raw_now_us() + kLifetimePerCost * (thread_cpu_time_us() - cpu_before_us);
}

// Sends the replies whose changes have become durable. Runs at the end of every event loop
// iteration.
void ControlServer::send_durable_replies() {
    std::vector<std::shared_ptr<net::Stream>> replied;
    for (auto& [id, session] : sessions_) {
        if (!session.reply || session.batch > store_.durable_batch()) continue;
        session.stream->push("", std::exchange(session.reply, {}));
        replied.push_back(session.stream);
    }
    // This is a separate loop because finish() may remove the session.
    for (const auto& stream : replied) stream->finish();
}

pb::ArbiterControlReply ControlServer::execute_request(const pb::ArbiterControl& request) {
    if (request.has_add_token()) return add_token(request.add_token());
    if (!request.remove().empty()) return remove_cluster(request.remove(), request.force());
    pb::ArbiterControlReply reply;
    if (request.list_tokens()) {
        for (const pb::ArbiterToken& token : store_.list_tokens())
            (*reply.add_tokens() = token).clear_secret();
    } else if (!request.revoke_token().empty()) {
        reply.set_has_changed(store_.revoke_token(request.revoke_token()));
        if (reply.has_changed()) ASSENT_NOTICE("revoked the token {}", request.revoke_token());
    } else {
        fill_status(reply.mutable_status());
    }
    return reply;
}

pb::ArbiterControlReply ControlServer::add_token(const pb::ArbiterToken& token) {
    const Result<bool> has_changed = store_.add_token(token);
    if (!has_changed) return make_error_reply(EXIT_FAILURE, has_changed.error());
    if (*has_changed) ASSENT_NOTICE("stored the token {}", token.identity());
    pb::ArbiterControlReply reply;
    reply.set_has_changed(*has_changed);
    const pb::ArbiterToken* stored = store_.find_token(token.identity());
    (*reply.add_tokens() = stored ? *stored : token).clear_secret();
    return reply;
}

pb::ArbiterControlReply ControlServer::remove_cluster(const std::string& identity, bool is_forced) {
    const auto& clusters = store_.clusters();
    const auto first = clusters.lower_bound(identity);
    if (first == clusters.end() || !first->first.starts_with(identity)) return {};
    const auto second = std::next(first);
    if (identity.size() < kMinPrefixDigits ||
        (second != clusters.end() && second->first.starts_with(identity)))
        return make_error_reply(
            EX_USAGE,
            fmt::format(
                "the key prefix {} is too short or ambiguous; specify more digits (at least {})",
                identity, kMinPrefixDigits));
    if (!is_forced && !server_.nodes(first->second).empty())
        return make_error_reply(
            EX_TEMPFAIL,
            "nothing was changed, because the cluster's nodes are connected and may need this "
            "arbiter. Run 'assentctl arbiter remove' on one of them first, or add --force");
    pb::ArbiterControlReply reply;
    reply.set_has_changed(true);
    fill_status(first->second, reply.mutable_cluster());
    ASSENT_NOTICE("removed the cluster with key {}", first->first);
    server_.disconnect_cluster(first->second);
    store_.remove(*store_.find(first->first));
    return reply;
}

void ControlServer::fill_status(const ClusterRecord& cluster, pb::ArbiterClusterStatus* to) const {
    to_proto(cluster, to->mutable_cluster());
    for (const Server::Node& connected : server_.nodes(cluster)) {
        pb::ArbiterNodeStatus* node = to->add_nodes();
        node->set_node(connected.node);
        node->set_address(connected.address);
        node->set_software(connected.software);
        node->set_arbiter_address(connected.arbiter_address);
    }
    for (const std::string& ip : server_.refused_clone_addresses(cluster))
        to->add_refused_clones(ip);
    for (const auto& [id, group] : cluster.groups) to_proto(cluster, id, group, to->add_groups());
}

void ControlServer::fill_status(pb::ArbiterStatus* to) const {
    to->set_software(software_version());
    to->set_started_ms(uint64_t(started_ms_));
    to->set_port(server_.port());
    to->set_syncs(store_.syncs());
    const std::string error = store_.last_error();
    to->set_disk_problem(error.empty() ? store_.describe_disk_problem() : error);
    fill_sites(to);
    if (access_ == Access::everyone) return;
    for (const auto& [identity, cluster] : store_.clusters())
        fill_status(cluster, to->add_clusters());
}

void ControlServer::fill_sites(pb::ArbiterStatus* to) const {
    const auto& clusters = store_.clusters();
    const bool is_starting = raw_now_us() - started_us_ < kReconnectionUs;
    for (auto entry = clusters.begin(); entry != clusters.end(); ++entry) {
        const auto& [identity, cluster] = *entry;
        const auto is_ambiguous = [&](const std::string& prefix) {
            return (entry != clusters.begin() && std::prev(entry)->first.starts_with(prefix)) ||
                   (std::next(entry) != clusters.end() &&
                    std::next(entry)->first.starts_with(prefix));
        };
        std::string key = identity.substr(0, kSiteKeyDigits);
        while (key != identity && is_ambiguous(key)) key += identity[key.size()];
        *to->add_sites() = describe_site(cluster, {key, server_.nodes(cluster), is_starting});
    }
    std::stable_sort(to->mutable_sites()->pointer_begin(), to->mutable_sites()->pointer_end(),
                     [](const pb::Site* a, const pb::Site* b) {
                         return a->state() != b->state() ? a->state() < b->state()
                                                         : a->name() < b->name();
                     });
}

}  // namespace assent::arbiter
