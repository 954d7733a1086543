// Implements the subcommands of `config`, `key`, `group` and `arbiter` that concern the settings.
#include <fmt/ranges.h>

#include "admin/assentctl/commands/administration.h"
#include "admin/assentctl/output/status_text.h"
#include "admin/host/system.h"
#include "admin/plans/backup.h"
#include "admin/plans/client_keys.h"
#include "admin/plans/settings_change.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "common/text/table.h"

namespace assent::ctl {
namespace {

// Returns the confirmed settings, or this node's copy with a warning.
pb::ClusterSettings read_document(const admin::Session& session, Output& output) {
    const pb::LocalSettings local = read_local_settings(session);
    try {
        return read_settings(session);
    } catch (const Failure& failure) {
        output.notes =
            fmt::format("assentctl: warning: showing this node's copy, which may be outdated: {}\n",
                        failure.what());
        return local.settings();
    }
}

struct GetConfig : ClusterCommand {
    std::string key;

    void declare(Arguments& arguments) override {
        arguments.add_text("[KEY]", key, "a key of assent.conf(5) (default: all that are set)");
    }
    Output run(Context& context) override {
        const settings::Setting* setting = settings::find_setting(key);
        if (!key.empty() && !setting) settings::validate_settings({{key, ""}}, "the command line");
        if (setting && setting->scope != settings::Scope::cluster)
            throw admin::Refused(
                {{admin::kHostSetting,
                  fmt::format("{} belongs to a single host. See {}", key, kAssentConfPath)}});
        Output output;
        const pb::ClusterSettings document = read_document(context.session, output);
        Section values = settings::get_values(document);
        if (setting) values = Section{{key, settings::Values(values).text(key)}};
        for (const auto& [name, value] : values)
            output.text += escape_text(setting ? value : name + "=" + value) + "\n";
        output.json = {{"version", document.version()}, {"settings", values}};
        return output;
    }
};

struct ExportConfig : ClusterCommand {
    Output run(Context& context) override {
        read_local_settings(context.session);
        const pb::ClusterSettings document = read_settings(context.session);
        Section values = settings::get_values(document);
        values.try_emplace("groups", settings::Values(values).text("groups"));
        return {format_assent_conf(values),
                {{"version", document.version()}, {"settings", values}}};
    }
};

struct EditConfig : ChangeCommand {
    virtual void edit(Section& values) const = 0;
    admin::Outcome change(Context& context) override {
        return change_settings(context.session, consent, [this](Section& values) { edit(values); });
    }
};

struct SetConfig : EditConfig {
    std::vector<std::string> assignments, unset_keys;

    void declare(Arguments& arguments) override {
        arguments.add_list("[SETTING]", assignments, "KEY=VALUE, such as kv.read=key:web");
        arguments.add_list("--unset KEY", unset_keys, "return a key to its default; repeatable");
        arguments.add_consent(consent, admin::kSettingsChecks);
    }
    void edit(Section& values) const override {
        if (assignments.empty() && unset_keys.empty())
            admin::fail("expected KEY=VALUE or --unset KEY", ExitCode::usage);
        for (const std::string& key : unset_keys)
            if (!values.erase(key) && !settings::find_setting(key))
                settings::validate_settings({{key, ""}}, "the command line");
        for (const auto& [key, value] : admin::parse_assignments(assignments, ""))
            values[key] = value;
    }
};

struct ApplyConfig : EditConfig {
    std::string file;
    Section wanted;

    void declare(Arguments& arguments) override {
        arguments.add_text(
            "FILE", file,
            "all settings of the cluster, as from 'config export', or \"-\" for standard input");
        arguments.add_consent(consent, admin::kSettingsChecks);
    }
    admin::Outcome change(Context& context) override {
        wanted = parse_assent_conf(file == "-" ? context.read_input() : read_conf_text(file), file);
        // A failed pipeline or a mistyped path must not reset the cluster.
        if (wanted.empty())
            admin::fail(fmt::format("{} is missing or has no settings", file), ExitCode::bad_data);
        return EditConfig::change(context);
    }
    void edit(Section& values) const override {
        values = admin::merge_applied_values(values, wanted);
        for (const auto& [key, value] : values) {
            if (!wanted.contains(key) || wanted.at(key) != value)
                admin::print_progress(
                    fmt::format("Keeping what the file omits: {}={}", key, value));
        }
    }
};

struct AddGroup : EditConfig {
    std::string name;
    std::vector<std::string> assignments;

    void declare(Arguments& arguments) override {
        arguments.add_text("NAME", name, "the group's name");
        arguments.add_list("[SETTING]", assignments,
                           "a key of assent.conf(5), such as application=attached, "
                           "application=subscribers or user=NAME");
        arguments.add_consent(consent, {admin::kAbsentNodes});
    }
    void edit(Section& values) const override {
        admin::add_group_values(values, name, admin::parse_assignments(assignments, name + "."));
    }
};

struct RemoveGroup : EditConfig {
    std::string name;

    void declare(Arguments& arguments) override {
        arguments.add_text("NAME", name, "the group's name");
        arguments.add_consent(consent, {admin::kAbsentNodes});
    }
    void edit(Section& values) const override { admin::remove_group_values(values, name); }
};

struct ListGroups : ClusterCommand {
    Output run(Context& context) override {
        const admin::Session& session = context.session;
        Json groups = Json::array();
        std::vector<TableRow> rows{{"GROUP", "APPLICATION", "MASTER"}};
        const pb::Request request = admin::make_status_request();
        for (const std::string& name : session.list_groups(session.deadline())) {
            const status::Status group =
                admin::parse_group_status(name,
                                          session.send_once(name, request, session.deadline()));
            const char* kind = to_string(group.application.kind);
            rows.push_back(
                {escape_text(name), kind, group.master ? group.names.name(group.master) : "-"});
            groups.push_back(
                {{"group", name}, {"application", kind}, {"master", number_or_null(group.master)}});
        }
        return {format_table(rows), {{"groups", groups}}};
    }
};

struct ListArbiters : ClusterCommand {
    Output run(Context& context) override {
        const status::Status state =
            require_group_status(context.session, kSettingsGroup, context.session.deadline());
        Json arbiters = Json::array();
        std::vector<TableRow> rows{{"ARBITER", "STATE"}};
        for (const status::Arbiter& arbiter : state.arbiters) {
            const std::string problem = describe_arbiter_problem(arbiter);
            rows.push_back(
                {escape_text(arbiter.address), problem.empty() ? "voting" : escape_text(problem)});
            arbiters.push_back({{"address", arbiter.address},
                                {"reachable", arbiter.is_reachable},
                                {"problem", problem}});
        }
        return {arbiters.empty() ? "the cluster has no arbiters\n" : format_table(rows),
                {{"arbiters", arbiters}}};
    }
};

struct AddArbiter : ChangeCommand {
    std::string address, replaced;
    TokenArgument token;

    void declare(Arguments& arguments) override {
        arguments.add_text("HOST", address, "the arbiter's address, with an optional port");
        token.declare(arguments,
                      "the output of 'assent-arbiterctl token', or \"-\" for standard input");
        arguments.add_text("--instead-of HOST", replaced, "stop using this arbiter");
        std::vector<admin::Check> checks = admin::kSettingsChecks;
        checks.push_back(admin::kArbiterLacksKey);
        arguments.add_consent(consent, checks);
    }
    admin::Outcome change(Context& context) override {
        return change_arbiters(context.session, consent, address, token.read(context.session),
                               replaced);
    }
};

struct RemoveArbiter : ChangeCommand {
    std::string address;

    void declare(Arguments& arguments) override {
        arguments.add_text("HOST", address, "the address that 'assentctl arbiter list' shows");
        arguments.add_consent(consent, admin::kSettingsChecks);
    }
    admin::Outcome change(Context& context) override {
        return change_arbiters(context.session, consent, "", {}, address);
    }
};

// Only the key appears on standard output, so that it can be redirected into a file.
struct ChangeKey : ClusterCommand {
    using Kind = admin::KeyChange::Kind;
    explicit ChangeKey(Kind kind) : change{kind, ""} {}
    admin::KeyChange change;
    admin::Consent consent;
    std::string file;
    bool is_previous = false;

    void declare(Arguments& arguments) override {
        arguments.add_text("NAME", change.name, "the principal, which the settings call key:NAME");
        if (change.kind == Kind::add) {
            for (const std::string right : {"status", "read", "write", "admin"})
                arguments.add(
                    fmt::format("--{} GROUP", right),
                    fmt::format("grant '{}' in GROUP; repeatable", right),
                    [this, right](const std::string& group) {
                        change.grants.push_back(group + "." + right);
                    },
                    Parameter::Kind::list);
            arguments.add(
                "--allow-gateway", "let the key use assent-gateway",
                [this](const std::string&) { change.grants.emplace_back("assent-gateway.keys"); },
                Parameter::Kind::flag);
        }
        if (change.kind == Kind::revoke) {
            arguments.add_flag("--previous", is_previous,
                               "revoke only the key that a rotation has replaced");
        } else {
            arguments.add_text("--secret-file FILE", file,
                               "take the secret from a key file instead of generating it");
        }
        arguments.add_consent(consent);
        if (change.kind == Kind::add) arguments.add_force(consent, {admin::kWiderAccess});
    }
    Output run(Context& context) override {
        if (is_previous) change.kind = Kind::revoke_previous;
        change.secret = net::generate_secret(32);
        if (!file.empty()) {
            const auto keys = net::read_keys(file);
            if (!keys || keys->size() != 1)
                admin::fail(keys ? file + " must contain exactly one key" : keys.error(),
                            ExitCode::bad_data);
            change.secret = keys->front().secret;
            if (!net::can_be_random(change.secret))
                admin::fail(
                    fmt::format(
                        "the secret in {} is too weak. Create it with 'openssl rand -hex 32'",
                        file),
                    ExitCode::bad_data);
        }
        std::string line;
        Output output = format_outcome(change_key(context.session, consent, change, line));
        if (line.empty()) return output;
        output.json["identity"] = line.substr(0, line.find(':'));
        if (!file.empty()) return output;
        output.notes = std::exchange(output.text, line + "\n");
        output.json["key"] = line;
        return output;
    }
};

struct ListKeys : ClusterCommand {
    Output run(Context& context) override {
        Output output{"", {{"keys", Json::array()}}};
        admin::ClusterFacts facts;
        facts.document = read_document(context.session, output);
        facts.hosts = read_host_states(context.session);
        const Section values = settings::get_values(facts.document);
        std::vector<TableRow> rows{{"NAME", "IDENTITY", "SESSIONS", "PERMISSIONS"}};
        for (const pb::ClientKey& key : facts.document.keys()) {
            const std::string identity = settings::format_identity(key);
            const uint32_t sessions = count_key_sessions(facts, identity);
            const std::vector<std::string> grants = admin::list_key_grants(values, key.name());
            rows.push_back({key.name(), identity, std::to_string(sessions),
                            fmt::format("{}", fmt::join(grants, ", "))});
            output.json["keys"].push_back(
                {{"name", key.name()},
                 {"identity", identity},
                 {"sessions", sessions},
                 {"permissions", grants},
                 {"created_ms", number_or_null(uint64_t(key.created_ms()))}});
        }
        output.text = format_table(rows);
        return output;
    }
};

struct TrustLocalKeys : ChangeCommand {
    void declare(Arguments& arguments) override { arguments.add_consent(consent); }
    admin::Outcome change(Context& context) override {
        admin::Plan plan;
        if (read_local_settings(context.session).accepts_keys())
            return {plan, true, "This node already accepts the keys of remote clients."};
        plan.steps.emplace_back("Accepting the keys in this node's copy of the settings");
        plan.consequences.emplace_back(
            "Keys and permissions whose revocation this node has missed will work here until it "
            "receives the cluster's settings.");
        if (!approve_plan(plan, consent)) return {plan, false, ""};
        read_local_settings(context.session, true);
        return {plan, true,
                "This node accepts clients until assentd restarts or misses a further change."};
    }
};

}  // namespace

std::unique_ptr<Command> make_config_get() { return std::make_unique<GetConfig>(); }
std::unique_ptr<Command> make_config_set() { return std::make_unique<SetConfig>(); }
std::unique_ptr<Command> make_config_export() { return std::make_unique<ExportConfig>(); }
std::unique_ptr<Command> make_config_apply() { return std::make_unique<ApplyConfig>(); }
std::unique_ptr<Command> make_group_add() { return std::make_unique<AddGroup>(); }
std::unique_ptr<Command> make_group_remove() { return std::make_unique<RemoveGroup>(); }
std::unique_ptr<Command> make_group_list() { return std::make_unique<ListGroups>(); }
std::unique_ptr<Command> make_arbiter_list() { return std::make_unique<ListArbiters>(); }
std::unique_ptr<Command> make_arbiter_add() { return std::make_unique<AddArbiter>(); }
std::unique_ptr<Command> make_arbiter_remove() { return std::make_unique<RemoveArbiter>(); }
std::unique_ptr<Command> make_key_add() {
    return std::make_unique<ChangeKey>(ChangeKey::Kind::add);
}
std::unique_ptr<Command> make_key_rotate() {
    return std::make_unique<ChangeKey>(ChangeKey::Kind::rotate);
}
std::unique_ptr<Command> make_key_revoke() {
    return std::make_unique<ChangeKey>(ChangeKey::Kind::revoke);
}
std::unique_ptr<Command> make_key_list() { return std::make_unique<ListKeys>(); }
std::unique_ptr<Command> make_key_trust_local() { return std::make_unique<TrustLocalKeys>(); }

}  // namespace assent::ctl
