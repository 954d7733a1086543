#include "admin/agent/applier.h"

#include <corosync/corotypes.h>
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "admin/host/system.h"
#include "client/services/local_settings.h"
#include "common/base/process.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"
#include "corosync/query.h"

namespace assent::agent {
using namespace admin;
namespace {

constexpr Seconds kCorosyncTimeout(5);
// corosync 3.1.7 has crashed when a reload that seemed to have had no effect was repeated at once.
constexpr Seconds kReloadRetryDelay(15);

Nodelist list_other_nodes() {
    Nodelist nodes = list_nodes(read_conf_text(kCorosyncConfPath));
    std::erase_if(nodes, is_local_node);
    return nodes;
}

// A node that has missed a change of the nodelist may be unable to reach a quorum with its old
// list. It therefore takes the settings from another node, provided that they are current there and
// newer than its own copy. Settings without the copy's last removal belong to the removed hosts.
std::optional<pb::ClusterSettings> fetch_newer_settings(const Nodelist& nodes) {
    const pb::ClusterSettings copy = try_read_settings_copy();
    std::optional<pb::ClusterSettings> newest;
    const auto& removals = copy.removals();
    for (const auto& [node, reply] : call_agents(nodes, {})) {
        if (!removals.empty() &&
            !settings::has_removal(reply.settings().removals(), *removals.rbegin()))
            continue;
        if (reply.settings().version() > (newest ? *newest : copy).version())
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

// Returns the other members of corosync's ring, or all other nodes if the ring is unknown.
Nodelist list_other_members(std::optional<CorosyncInfo> corosync) {
    Nodelist members = list_other_nodes();
    std::erase_if(members, [&](const pb::NodeIntent& node) {
        return corosync &&
               corosync->keys[fmt::format("runtime.members.{}.status", node.id())] != "joined";
    });
    return members;
}

void run_corosync_tool(const std::vector<std::string>& command) {
    if (const auto output = run_program(command, kCorosyncTimeout); !output) fail(output.error());
}

// corosync-cfgtool 3.1.10 exits with 0 even if corosync has refused the reload. After a syntax
// error, corosync keeps the previous status, and totemconfig_reload_in_progress stays 1.
void require_successful_reload() {
    auto corosync = query_corosync_until(deadline_after(kCorosyncTimeout));
    if (!corosync || corosync->keys["config.reload_status"] != std::to_string(CS_OK) ||
        corosync->keys["config.totemconfig_reload_in_progress"] == "1")
        fail("corosync has not reloaded corosync.conf; see 'journalctl -u corosync'");
}

void require_no_pending_edit() {
    const auto corosync = query_corosync_until(deadline_after(kCorosyncTimeout));
    if (!corosync || !corosync->problem.empty()) fail("corosync does not respond");
    const auto keys =
        list_unloaded_keys(parse_corosync_conf(read_conf_text(kCorosyncConfPath)), corosync->keys);
    if (!keys.empty())
        fail(
            fmt::format("a reload would apply the edit of {} in corosync.conf. Undo that edit, or "
                        "apply it on all nodes first",
                        keys.front()));
}

// Makes all members of the ring read their corosync.conf.
void request_reload() { run_corosync_tool({"corosync-cfgtool", "-R"}); }

// Returns the position of the key with this digest among the stored keys, or -1.
int find_next_authkey(const pb::AgentState& state, const std::string& digest) {
    for (int i = 0; i < state.next_authkeys_size(); ++i)
        if (net::digest_secret(state.next_authkeys(i)) == digest) return i;
    return -1;
}

// Deletes the stored keys that precede the key with this digest, which can no longer be confirmed.
void drop_authkeys(const std::string& digest, bool includes_key) {
    update_agent_state([&](pb::AgentState& state) {
        if (const int position = find_next_authkey(state, digest); position >= 0)
            state.mutable_next_authkeys()->DeleteSubrange(0, position + includes_key);
    });
}

}  // namespace

uint32_t find_own_id() {
    for (const pb::NodeIntent& node : list_nodes(read_conf_text(kCorosyncConfPath)))
        if (is_local_node(node)) return node.id();
    return 0;
}

std::optional<pb::ClusterSettings> read_current_settings() {
    Result<pb::LocalSettings> local = lib::fetch_local_settings(kDefaultAddress);
    if (!local || !local->is_current() || settings::is_host_removed()) return std::nullopt;
    local->mutable_settings()->clear_keys();
    return local->settings();
}

void notify_offline_nodes() {
    const std::optional<pb::ClusterSettings> document = read_current_settings();
    if (!document || !is_owned_by_assent(read_conf_text(kCorosyncConfPath))) return;
    Nodelist offline = list_other_nodes();
    std::erase_if(offline, [hosts = read_host_states({})](const pb::NodeIntent& node) {
        return hosts.contains(node.id()) || node.state() != pb::NodeIntent::ACTIVE;
    });
    pb::AgentRequest request;
    request.mutable_sync()->set_version(document->version());
    call_agents(offline, request);
}

pb::AgentReply::AuthkeyState find_authkey_state(const std::string& digest) {
    const bool is_stored = find_next_authkey(read_agent_state(), digest) >= 0;
    if (net::digest_secret(read_conf_text(kAuthkeyPath)) == digest)
        return is_stored ? pb::AgentReply::INSTALLED : pb::AgentReply::LOADED;
    return is_stored ? pb::AgentReply::STAGED : pb::AgentReply::UNKNOWN;
}

pb::AgentReply::AuthkeyState stage_authkey(const pb::AgentRequest::Authkey& request) {
    constexpr int kMaxKeys = 8;
    // These are the limits of corosync-keygen(8).
    constexpr size_t kMinKeyBytes = 128, kMaxKeyBytes = 4096;
    if (find_authkey_state(request.digest()) != pb::AgentReply::LOADED) require_no_pending_edit();
    if (const std::string& key = request.key(); !key.empty()) {
        if (key.size() < kMinKeyBytes || key.size() > kMaxKeyBytes)
            fail("the key has an invalid size");
        require_successful_reload();
        update_agent_state([&key](pb::AgentState& state) {
            // The first key stays, because it may have been installed.
            if (state.next_authkeys_size() == kMaxKeys)
                state.mutable_next_authkeys()->DeleteSubrange(1, 1);
            state.add_next_authkeys(key);
        });
    }
    return find_authkey_state(request.digest());
}

void apply_authkey() {
    const pb::AgentState state = try_read_agent_state();
    if (state.next_authkeys().empty()) return;
    // A node that has missed the change cannot reach a quorum, so it asks the other agents.
    std::optional<pb::ClusterSettings> document = fetch_newer_settings(list_other_nodes());
    const std::string confirmed = document.value_or(try_read_settings_copy()).authkey_digest();
    if (const int position = find_next_authkey(state, confirmed);
        position >= 0 && read_conf_text(kAuthkeyPath) != state.next_authkeys(position)) {
        print_progress(fmt::format("Writing the new key to {}", kAuthkeyPath));
        drop_authkeys(confirmed, false);
        // A removed host could otherwise fetch the new key with the token that it has joined with.
        update_agent_state([](pb::AgentState& next) { next.clear_tokens(); });
        rewrite_file(kAuthkeyPath, state.next_authkeys(position));
    }
    pb::AgentRequest request;
    request.mutable_authkey()->set_digest(net::digest_secret(read_conf_text(kAuthkeyPath)));
    if (find_next_authkey(state, request.authkey().digest()) < 0) return;
    const auto corosync = query_corosync_until(deadline_after(kCorosyncTimeout));
    if (!corosync || corosync->not_running) return;
    // A reload affects all members, so only the member with the lowest ID requests it.
    bool is_loaded = false, should_reload = true;
    const auto replies = call_agents(list_other_members(corosync), request);
    for (const auto& [node, reply] : replies) {
        if (!reply.error().empty())
            fail(fmt::format("corosync cannot load its new key, because on {}, {}",
                             describe_node(list_other_nodes(), node), reply.error()));
        is_loaded |= reply.authkey_state() == pb::AgentReply::LOADED;
        should_reload &= reply.authkey_state() == pb::AgentReply::INSTALLED && node > find_own_id();
    }
    if (!is_loaded && !should_reload) return;
    if (should_reload) {
        require_no_pending_edit();
        require_success(check_same_conf(list_other_nodes(), replies));
        request_reload();
    }
    // A corosync that has started since the key was written has never reloaded.
    if (should_reload || corosync->keys.contains("config.reload_status"))
        require_successful_reload();
    drop_authkeys(request.authkey().digest(), true);
}

void Applier::write_conf(uint64_t version) {
    if (!is_owned_by_assent(read_conf_text(kCorosyncConfPath))) return;
    std::optional<pb::ClusterSettings> document = read_current_settings();
    const bool is_local = document && document->version() >= version;
    if (!is_local) document = fetch_newer_settings(list_other_nodes());
    if ((document ? document->version() : 0) < version)
        fail(fmt::format("the node has not received version {} of the settings", version));
    if (document) apply(std::move(*document), is_local);
}

// A removed host still has the nodes' key. But its settings can diverge from the cluster's only
// through a recovery, which removes either that host or this node.
bool Applier::learn_from(const std::string& address) {
    if (!is_owned_by_assent(read_conf_text(kCorosyncConfPath)) || read_current_settings())
        return false;
    pb::NodeIntent stranger;
    stranger.add_addresses(address);
    const std::optional<pb::ClusterSettings> document = fetch_newer_settings({stranger});
    const pb::NodeIntent* self =
        document ? settings::find_intent(*document, find_own_id()) : nullptr;
    if (!document || (self && self->state() != pb::NodeIntent::ACTIVE)) return false;
    apply(*document, false);
    return true;
}

void Applier::apply(pb::ClusterSettings document, bool is_local) {
    // assentd is less privileged than the agent, so its data is checked again.
    for (const pb::NodeIntent& intent : document.nodes()) settings::validate_intent(intent);
    const std::lock_guard lock(mutex_);
    // A concurrent call may have written a later version. Only a loss of writes lowers it.
    if (document.version() < written_version_) {
        std::optional<pb::ClusterSettings> current;
        if (is_local) current = read_current_settings();
        if (!current) return;
        document = std::move(*current);
    }
    const std::string conf = read_conf_text(kCorosyncConfPath);
    if (const std::string next = apply_intents(conf, document, find_own_id()); next != conf) {
        print_progress(fmt::format("Applying version {} of the settings to {}", document.version(),
                                   kCorosyncConfPath));
        needs_reload_ = true;
        has_repeated_reload_ = false;
        next_reload_ = TimePoint();
        rewrite_file(kCorosyncConfPath, next);
    }
    written_version_ = document.version();
}

void Applier::reload_corosync() {
    constexpr const char* kNotLoaded = "corosync has not loaded the new corosync.conf";
    const auto query = [] { return query_corosync_until(deadline_after(kCorosyncTimeout)); };
    std::unique_lock lock(mutex_);
    if (!needs_reload_ || !is_owned_by_assent(read_conf_text(kCorosyncConfPath))) return;
    std::optional<CorosyncInfo> corosync = query();
    // The flag stays set, because a corosync that is starting may have read the old file.
    if (corosync && corosync->not_running) return;
    // If a program lists cmap while a reload deletes a key, votequorum of corosync 3.1.7 can keep
    // the deleted value until the next reload.
    const auto should_reload = [&] {
        return !has_loaded_conf(corosync) || (corosync->is_vote_ignored && !has_repeated_reload_);
    };
    if (should_reload()) {
        pb::AgentRequest request;
        request.mutable_sync()->set_version(written_version_);
        lock.unlock();
        const auto replies = call_agents(list_other_members(corosync), request);
        lock.lock();
        corosync = query();
        if (should_reload()) {
            if (has_just_reloaded() || std::ranges::any_of(replies, [](const auto& item) {
                    return item.second.has_just_reloaded();
                }))
                fail(fmt::format("{}. The agent reloads it again within {} s", kNotLoaded,
                                 kReloadRetryDelay.count()));
            require_success(check_same_conf(list_other_nodes(), replies));
            next_reload_ = deadline_after(kReloadRetryDelay);
            request_reload();
            has_repeated_reload_ = has_loaded_conf(corosync);
        }
        // corosync-cfgtool 3.1.10 exits with 0 even if corosync has refused the reload.
        corosync = query();
        if (should_reload()) fail(fmt::format("{}; see 'journalctl -u corosync'", kNotLoaded));
    }
    // A reload lowers the quorum only if it changes the expected votes.
    const auto& votes = corosync->votes;
    const auto total = votes ? count_configured_votes(corosync->keys, *votes) : std::nullopt;
    if (total && votes->quorum > *total / 2 + 1)
        return run_corosync_tool({"corosync-quorumtool", "-e", std::to_string(*total)});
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
