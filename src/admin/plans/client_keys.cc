#include "admin/plans/client_keys.h"

#include <fmt/ranges.h>

#include "admin/host/system.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"

namespace assent::admin {
namespace {

// Returns how the setting `key` names a client's key, or an empty string if it cannot name one.
std::string make_grant_item(const std::string& key, const std::string& name) {
    if (key == "assent-gateway.keys") return name;
    const settings::Setting* setting = settings::find_setting(key);
    return setting && setting->type == settings::Type::principals ? "key:" + name : "";
}

void set_grant(Section& values, const std::string& key, const std::string& name, bool is_granted) {
    const std::string item = make_grant_item(key, name);
    if (item.empty())
        fail(fmt::format("{} does not name a group's permission", key), ExitCode::usage);
    std::vector<std::string> items = split_list(values[key]);
    if (is_granted && !std::ranges::contains(items, item)) items.push_back(item);
    if (!is_granted) std::erase(items, item);
    settings::set_list(values, key, items);
}

// Returns whether one of `grants` is `key`, or a higher permission in the same group.
bool includes_grant(const std::vector<std::string>& grants, const std::string& key) {
    const std::string group = key.substr(0, key.find('.'));
    bool is_high_enough = false;
    for (const char* permission : {".status", ".read", ".write", ".admin"}) {
        is_high_enough |= key == group + permission;
        if (is_high_enough && std::ranges::contains(grants, group + permission)) return true;
    }
    return std::ranges::contains(grants, key);
}

void replace_grants(const KeyChange& change, Section& values, Plan& plan) {
    for (const std::string& key : list_key_grants(values, change.name)) {
        if (std::ranges::contains(change.grants, key)) continue;
        if (std::ranges::count(split_list(values[key]), make_grant_item(key, change.name))) {
            set_grant(values, key, change.name, false);
            plan.consequences.push_back(
                fmt::format("The key {} will be removed from {}.", change.name, key));
        }
    }
    for (const std::string& key : change.grants) set_grant(values, key, change.name, true);
    for (const std::string& key : list_key_grants(values, change.name)) {
        if (!includes_grant(change.grants, key))
            plan.refuse(kWiderAccess,
                        fmt::format("the key {} would also have {}, because that setting includes "
                                    "all keys. Name that permission too, or remove the wildcard "
                                    "with 'assentctl config set'",
                                    change.name, key));
    }
}

}  // namespace

std::vector<std::string> list_key_grants(const Section& values, const std::string& name) {
    std::vector<std::string> keys;
    for (const auto& [key, value] : values) {
        const std::string own = make_grant_item(key, name);
        const auto matches = [&own](const std::string& item) {
            return item == own || (own.starts_with("key:") && (item == "key:*" || item == "*"));
        };
        if (std::ranges::any_of(split_list(value), matches)) keys.push_back(key);
    }
    return keys;
}

uint32_t count_key_sessions(const ClusterFacts& facts, const std::string& identity) {
    uint32_t count = 0;
    for (const auto& [node, host] : facts.hosts)
        for (const pb::HostState::KeySessions& item : host.key_sessions())
            if (item.identity() == identity) count += item.sessions();
    return count;
}

KeyPlan plan_key_change(const ClusterFacts& facts, const KeyChange& change) {
    using enum KeyChange::Kind;
    KeyPlan plan;
    require_writable_settings(facts, plan);
    plan.document = facts.document;
    Section values = settings::get_values(facts.document);
    std::vector<pb::ClientKey> known;
    std::ranges::copy_if(facts.document.keys(), std::back_inserter(known),
                         [&change](const pb::ClientKey& key) { return key.name() == change.name; });
    std::ranges::sort(known, {}, &pb::ClientKey::serial);
    const bool is_repeated = !known.empty() && known.back().secret() == change.secret;
    if (change.kind == add && !known.empty() && !is_repeated) {
        plan.refuse(kKeyExists, fmt::format("the key {0} exists. To replace it, run 'assentctl key "
                                            "rotate {0}'",
                                            change.name));
    } else if (change.kind != add && change.kind != revoke && known.empty()) {
        plan.refuse(kNoSuchKey, fmt::format("there is no key {}. 'assentctl key list' lists them",
                                            change.name));
    } else if (change.kind == rotate && known.size() > 1 && !is_repeated) {
        plan.refuse(kRotationPending,
                    fmt::format("the previous key of {0} is still valid. Finish that rotation with "
                                "'assentctl key revoke --previous {0}'",
                                change.name));
    } else if (change.kind == add || change.kind == rotate) {
        const uint32_t serial = known.empty() ? 1 : known.back().serial() + !is_repeated;
        plan.identity = serial == 1 ? change.name : fmt::format("{}/{}", change.name, serial);
        if (change.name.contains('/'))
            fail("the name of a key must not contain a slash", ExitCode::usage);
        if (!is_repeated)
            settings::add_key(plan.document, plan.identity, change.secret, facts.now_ms);
        if (change.kind == add) replace_grants(change, values, plan);
    } else {
        auto& keys = *plan.document.mutable_keys();
        const auto is_revoked = [&](const pb::ClientKey& key) {
            return key.name() == change.name &&
                   (change.kind == revoke || key.serial() != known.back().serial());
        };
        for (const pb::ClientKey& key : known) {
            const std::string identity = settings::format_identity(key);
            if (const uint32_t count = count_key_sessions(facts, identity);
                count && is_revoked(key))
                plan.consequences.push_back(
                    fmt::format("The sessions that use the key {} will be closed ({} now).",
                                identity, count));
        }
        keys.erase(std::remove_if(keys.begin(), keys.end(), is_revoked), keys.end());
        if (change.kind == revoke) {
            if (!known.empty())
                plan.consequences.push_back(
                    fmt::format("The key {} and its permissions will be deleted.", change.name));
            for (const std::string& key : list_key_grants(values, change.name))
                set_grant(values, key, change.name, false);
        }
    }
    settings::set_values(plan.document, values);
    settings::validate_document(plan.document);
    if (plan.document.SerializeAsString() != facts.document.SerializeAsString())
        plan.steps.push_back(plan.identity.empty() ? "Revoking the key " + change.name
                                                   : "Storing the key " + plan.identity);
    return plan;
}

Outcome change_key(const Session& session, const Consent& consent, const KeyChange& change,
                   std::string& key_line) {
    ClusterFacts facts = collect_facts(session);
    KeyPlan plan = plan_key_change(facts, change);
    if (!approve_plan(plan, consent)) return {plan, false, ""};
    for (const std::string& step : plan.steps) begin_step(step);
    const pb::ClusterSettings document = update_settings(session, [&](pb::ClusterSettings& next) {
        facts.document = next;
        const KeyPlan again = plan_key_change(facts, change);
        approve_plan(again, {.is_dry_run = true, .forced = consent.forced});
        next = again.document;
        plan.identity = again.identity;
    });
    const auto late = wait_for_settings(session, document.version(), facts.nodes);
    if (plan.identity.empty()) {
        const char* key = change.kind == KeyChange::Kind::revoke ? "key" : "previous key";
        if (plan.steps.empty())
            return {plan, true,
                    fmt::format("Nothing was changed, because there is no {} {}.", key,
                                change.name),
                    late};
        return {plan, true,
                late.empty() ? fmt::format("All nodes refuse the {}.", key)
                             : "Stored the revocation.",
                late};
    }
    key_line = net::format_key_line({plan.identity, change.secret});
    const Section values = settings::get_values(document);
    const std::vector<std::string> grants = list_key_grants(values, change.name);
    std::string summary =
        fmt::format("The key {} has {}.", plan.identity,
                    grants.empty() ? "no permission" : fmt::format("{}", fmt::join(grants, ", ")));
    if (change.kind == KeyChange::Kind::rotate)
        summary += fmt::format(
            "\nGive it to the clients, and then run: assentctl key revoke "
            "--previous {}",
            change.name);
    if (!values.contains("client_port") && !std::ranges::contains(grants, "assent-gateway.keys"))
        summary += "\nTo accept remote clients, run: assentctl config set client_port=5408";
    Outcome outcome{plan, true, summary};
    // A repetition must not hide that a node has missed the withdrawal of a permission.
    const bool is_repeated = change.kind == KeyChange::Kind::add && plan.steps.empty();
    report_late_nodes(late, is_repeated || settings::reduces_access(facts.document, document),
                      outcome);
    return outcome;
}

}  // namespace assent::admin
