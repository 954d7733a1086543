#include "programs/agent/applier.h"

#include <fmt/format.h>

#include <set>

#include "admin/local_settings.h"
#include "admin/system.h"
#include "base/process.h"
#include "corosync/query.h"
#include "settings/document.h"

namespace assent::agent {
using namespace admin;
namespace {

constexpr Seconds kCorosyncTimeout(5);

Nodelist list_other_nodes() {
    Nodelist nodes = list_nodes(read_conf_text(kCorosyncConfPath));
    std::erase_if(nodes, is_local_node);
    return nodes;
}

// A node that has missed a change of the nodelist may be unable to reach a quorum with its old
// list. It therefore takes the settings from another node, provided that they are current there and
// newer than its own copy.
std::optional<pb::ClusterSettings> fetch_newer_settings(const Nodelist& nodes) {
    pb::SettingsFile copy;
    (void)settings::read_sealed_file(kSettingsCopyPath, copy);
    std::optional<pb::ClusterSettings> newest;
    for (const auto& [node, reply] : call_agents(nodes, {})) {
        if (reply.settings().version() > (newest ? *newest : copy.settings()).version())
            newest = reply.settings();
    }
    return newest;
}

std::multiset<std::string> list_votes(const Section& keys) {
    std::multiset<std::string> votes;
    for (const auto& [key, value] : keys) {
        if (key == "quorum.device.model" || key == "quorum.device.votes" ||
            key == "quorum.device.timeout" || key == "quorum.expected_votes" ||
            (key.starts_with("nodelist.") &&
             (key.ends_with(".nodeid") || key.ends_with(".quorum_votes"))))
            votes.insert(key + value);
    }
    return votes;
}

bool has_loaded_conf(const std::optional<CorosyncInfo>& corosync) {
    return corosync && list_votes(corosync->keys) ==
                           list_votes(parse_corosync_conf(read_conf_text(kCorosyncConfPath)));
}

void run_corosync_tool(const std::vector<std::string>& command) {
    if (const auto output = run_program(command, kCorosyncTimeout); !output) fail(output.error());
}

}  // namespace

uint32_t find_own_id() {
    for (const pb::NodeIntent& node : list_nodes(read_conf_text(kCorosyncConfPath)))
        if (is_local_node(node)) return node.id();
    return 0;
}

std::optional<pb::ClusterSettings> read_current_settings() {
    Result<pb::LocalSettings> local = fetch_local_settings(kDefaultAddress);
    if (!local || !local->is_current()) return std::nullopt;
    local->mutable_settings()->clear_keys();
    return local->settings();
}

void notify_offline_nodes() {
    const std::optional<pb::ClusterSettings> document = read_current_settings();
    if (!document || !is_owned_by_assent(read_conf_text(kCorosyncConfPath))) return;
    Nodelist offline = list_other_nodes();
    std::erase_if(offline, [hosts = read_host_states({})](const pb::NodeIntent& node) {
        return hosts.contains(node.id()) || node.state() != pb::NodeIntent::MEMBER;
    });
    pb::AgentRequest request;
    request.mutable_sync()->set_version(document->version());
    call_agents(offline, request);
}

void Applier::write_conf(uint64_t version) {
    if (!is_owned_by_assent(read_conf_text(kCorosyncConfPath))) return;
    std::optional<pb::ClusterSettings> document = read_current_settings();
    const bool is_local = document && document->version() >= version;
    if (!is_local) document = fetch_newer_settings(list_other_nodes());
    if ((document ? document->version() : 0) < version)
        fail(fmt::format("the node has not received version {} of the settings", version));
    if (document) apply(*document, is_local);
}

// A removed host still has the nodes' key. But its settings can diverge from the cluster's only
// through a recovery, which removes this node from them.
bool Applier::learn_from(const std::string& address) {
    if (!is_owned_by_assent(read_conf_text(kCorosyncConfPath)) || read_current_settings())
        return false;
    pb::NodeIntent stranger;
    stranger.add_addresses(address);
    const std::optional<pb::ClusterSettings> document = fetch_newer_settings({stranger});
    const pb::NodeIntent* self =
        document ? settings::find_intent(*document, find_own_id()) : nullptr;
    if (!document || (self && self->state() != pb::NodeIntent::MEMBER)) return false;
    apply(*document, false);
    return true;
}

void Applier::apply(std::optional<pb::ClusterSettings> document, bool is_local) {
    // assentd is less privileged than the agent, so its data is checked again.
    for (const pb::NodeIntent& intent : document->nodes()) settings::validate_intent(intent);
    const std::lock_guard lock(mutex_);
    // A concurrent call may have written a later version. Only a loss of writes lowers it.
    if (document->version() < written_version_ &&
        (!is_local || !(document = read_current_settings())))
        return;
    const std::string conf = read_conf_text(kCorosyncConfPath);
    if (const std::string next = apply_intents(conf, *document, find_own_id()); next != conf) {
        print_progress(fmt::format("Applying version {} of the settings to {}", document->version(),
                                   kCorosyncConfPath));
        needs_reload_ = true;
        rewrite_file(kCorosyncConfPath, next);
    }
    written_version_ = document->version();
}

void Applier::reload_corosync() {
    const auto query = [] { return query_corosync_until(deadline_after(kCorosyncTimeout)); };
    std::unique_lock lock(mutex_);
    if (!needs_reload_ || !is_owned_by_assent(read_conf_text(kCorosyncConfPath))) return;
    std::optional<CorosyncInfo> corosync = query();
    // The flag stays set, because a corosync that is starting may have read the old file.
    if (corosync && corosync->not_running) return;
    if (!has_loaded_conf(corosync)) {
        Nodelist members = list_other_nodes();
        std::erase_if(members, [&](const pb::NodeIntent& node) {
            return corosync &&
                   corosync->keys[fmt::format("runtime.members.{}.status", node.id())] != "joined";
        });
        pb::AgentRequest request;
        request.mutable_sync()->set_version(written_version_);
        lock.unlock();
        call_agents(members, request);
        lock.lock();
        if (!has_loaded_conf(query())) run_corosync_tool({"corosync-cfgtool", "-R"});
        // The exit code is not reliable (findings/failed-reload-exits-0.sh).
        if (!has_loaded_conf(corosync = query()))
            fail("corosync has not loaded the new corosync.conf; see 'journalctl -u corosync'");
    }
    // A reload lowers the quorum only if it changes the expected votes.
    if (corosync->votes && has_excessive_quorum(corosync->keys, *corosync->votes))
        return run_corosync_tool(
            {"corosync-quorumtool", "-e",
             std::to_string(*count_configured_votes(corosync->keys, *corosync->votes))});
    needs_reload_ = false;
}

void Applier::expire_intents() {
    std::optional<pb::ClusterSettings> document = read_current_settings();
    if (!document) return void(intents_ = {});
    const Nodelist nodes = list_nodes(read_conf_text(kCorosyncConfPath));
    if (intents_.expire(*document, nodes, Clock::now()).empty()) return;
    update_settings({}, [&](pb::ClusterSettings& next) {
        for (const std::string& change : intents_.expire(next, nodes, Clock::now()))
            print_progress(change);
    });
}

}  // namespace assent::agent
