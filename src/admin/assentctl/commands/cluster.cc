// Implements the subcommands of `cluster`, and those of `node` and `repair` that concern all
// groups.
#include <fmt/format.h>
#include <poll.h>

#include "admin/assentctl/commands/administration.h"
#include "admin/plans/corosync_quorum.h"
#include "admin/plans/join.h"
#include "admin/plans/recovery.h"
#include "admin/plans/rekey.h"
#include "common/base/clock.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"

namespace assent::ctl {
namespace {

void add_node_options(Arguments& arguments, admin::NodeOptions& options) {
    arguments.add_text("--name NAME", options.name, "this node's name (default: the host name)");
    arguments.add_list("--address ADDRESS", options.addresses,
                       "this node's address; repeat it for each further link of corosync");
    arguments.add_list("--keep-file FILE", options.kept_files,
                       "keep this host's version of a file, such as its certificate; repeatable");
}

struct CreateCluster : ChangeCommand {
    admin::CreateOptions options;

    void declare(Arguments& arguments) override {
        arguments.add_text("[CLUSTER]", options.cluster_name,
                           "the name of a new corosync cluster (default: assent)");
        arguments.add_flag("--etcd", options.with_etcd,
                           "create the group etcd, and start assent-etcd");
        arguments
            .add_text("--backup FILE", options.backup,
                      "take the settings and keys from a backup, which you then restore")
            .excludes("--etcd");
        add_node_options(arguments, options);
        arguments.add_consent(consent);
    }
    admin::Outcome change(Context& context) override {
        return create_cluster(context.session, consent, options);
    }
};

struct IssueToken : ClusterCommand {
    double ttl_s = net::kTokenLifetimeS;
    bool should_list = false, has_file = false, should_revoke = false;
    std::string secret_file, revoked;

    void declare(Arguments& arguments) override {
        arguments.add_seconds("--ttl SECONDS", ttl_s, "the time until the token expires", 0.001,
                              net::kMaxTokenLifetimeS);
        arguments
            .add_text("--secret-file FILE", secret_file,
                      "accept the secret in FILE instead of printing a token")
            .record(has_file);
        arguments
            .add_flag("--list", should_list, "list this node's valid tokens without their secrets")
            .excludes("--secret-file");
        arguments
            .add_text("--revoke TOKEN", revoked,
                      "revoke a token, given as itself, its name or its secret file")
            .record(should_revoke)
            .excludes("--list")
            .excludes("--secret-file");
    }
    Output run(Context& context) override {
        if (!should_list && !should_revoke) return issue(context.session);
        const Fd lock = admin::lock_installation(context.session);
        if (should_revoke) return revoke();
        Output output{"", {{"tokens", Json::array()}}};
        const pb::AgentState state = admin::read_agent_state();
        for (const pb::IssuedToken& token : state.tokens()) {
            if (token.expires_ms() <= wall_now_ms()) continue;
            const Output line = describe(token);
            output.text += line.text;
            output.json["tokens"].push_back(line.json);
        }
        return output;
    }

    static Output describe(const pb::IssuedToken& token) {
        const bool is_used = !token.used_by().empty();
        return {fmt::format("{}: {}, expires in {} s\n", token.identity(),
                            is_used ? "used" : "unused",
                            (token.expires_ms() - wall_now_ms()) / 1000),
                {{"id", token.identity()}, {"used", is_used}, {"expires_ms", token.expires_ms()}}};
    }
    Output issue(const admin::Session& session) const {
        const net::TlsKey key =
            has_file ? net::read_token_key("join", secret_file) : net::generate_token_key("join");
        const auto [token, has_changed] = issue_token(session, key, admin::Seconds(ttl_s));
        Output output = describe(token);
        output.json["changed"] = has_changed;
        if (has_file) return output;
        output.text = net::format_key_line(key) + "@" + admin::find_issuer_address();
        output.json["token"] = output.text;
        output.text += "\n";
        if (::isatty(STDOUT_FILENO))
            output.notes = fmt::format(
                "Within {:g} seconds, run 'assentctl cluster join TOKEN' on "
                "one new node with this secret token.\n",
                ttl_s);
        return output;
    }
    Output revoke() const {
        const std::string identity = net::identify_token("join", revoked);
        bool is_known = false;
        admin::update_agent_state([&](pb::AgentState& state) {
            auto& tokens = *state.mutable_tokens();
            const auto found = std::ranges::find(tokens, identity, &pb::IssuedToken::identity);
            if ((is_known = found != tokens.end())) tokens.erase(found);
        });
        return {is_known ? "Revoked the token.\n"
                         : "Nothing was changed, because this node has no such token. Only the "
                           "node that has issued a token can revoke it.\n",
                {{"changed", is_known}}};
    }
};

struct JoinCluster : ChangeCommand {
    admin::JoinOptions options;
    TokenArgument argument;
    std::string issuer;

    void declare(Arguments& arguments) override {
        argument.declare(arguments,
                         "the output of 'assentctl cluster token', or \"-\" for standard input");
        arguments.add_text("--from HOST", issuer, "the node that accepts the secret")
            .excludes("TOKEN");
        arguments.add_flag("--replace", options.replaces_node, "take the place of a lost node");
        add_node_options(arguments, options);
        arguments.add_consent(consent, admin::kJoinChecks);
    }
    admin::Outcome change(Context& context) override {
        admin::Token token = argument.read(context.session);
        if (!issuer.empty())
            token.host = issuer;
        else if (!token.secret_file.empty())
            admin::fail("--secret-file needs --from HOST", ExitCode::usage);
        return join_cluster(context.session, consent, token, options);
    }
};

struct RemoveNodes : ChangeCommand {
    std::vector<std::string> names;

    void declare(Arguments& arguments) override {
        arguments.add_list("NODE", names, "the node's name or ID");
        arguments.add_consent(consent,
                              {admin::kGroupUnavailable, admin::kOnlyCopy, admin::kReserved});
    }
    admin::Outcome change(Context& context) override {
        return remove_nodes(context.session, consent, names);
    }
};

struct LeaveCluster : ChangeCommand {
    void declare(Arguments& arguments) override {
        arguments.add_consent(consent,
                              {admin::kGroupUnavailable, admin::kOnlyCopy, admin::kReserved,
                               admin::kLastNode, admin::kStillMember, admin::kQuorumDevice});
    }
    admin::Outcome change(Context& context) override {
        return remove_nodes(context.session, consent, {});
    }
};

struct RekeyCluster : ChangeCommand {
    void declare(Arguments& arguments) override {
        arguments.add_consent(consent, {admin::kReserved});
    }
    admin::Outcome change(Context& context) override {
        return rekey_cluster(context.session, consent);
    }
};

struct DrainNode : ChangeCommand {
    double ttl_s = 900;

    void declare(Arguments& arguments) override {
        arguments.add_seconds("--ttl SECONDS", ttl_s,
                              "the time for which no other node can be drained", 1, 86400);
        arguments.add_consent(consent,
                              {admin::kReserved, admin::kNoReservation, admin::kUnsafeRestart});
    }
    admin::Outcome change(Context& context) override {
        return drain_node(context.session, consent, admin::Seconds(ttl_s));
    }
};

struct ResumeNode : ChangeCommand {
    admin::Outcome change(Context& context) override {
        if (!admin::end_drain(context.session)) return {{}, true, "This node was not drained."};
        return {{{}, {"Ending the reservation"}, {}},
                true,
                "Keep this node running. Other nodes can now be drained."};
    }
};

struct ForceQuorum : ChangeCommand {
    bool should_end = false;

    void declare(Arguments& arguments) override {
        arguments.add_flag("--end", should_end, "stop forcing the quorum");
        arguments.add_consent(consent, {});
    }
    admin::Outcome change(Context& context) override {
        if (should_end) return end_forced_quorum(context.session, consent);
        return force_quorum(context.session, consent);
    }
};

struct RecoverCluster : ChangeCommand {
    uint64_t min_fencing_number = 0;

    void declare(Arguments& arguments) override {
        arguments.add_consent(consent, {admin::kNodeAlive});
        add_min_fencing_option(arguments, min_fencing_number);
    }
    admin::Outcome change(Context& context) override {
        return recover_cluster(context.session, consent, min_fencing_number);
    }
};

}  // namespace

void TokenArgument::declare(Arguments& arguments, const char* help) {
    arguments.add_text("[TOKEN]", text, help);
    arguments.add_text("--secret-file FILE", secret_file, "use a secret that was chosen in advance")
        .excludes("TOKEN");
}

// Reads only one line, so that a token can be pasted into a terminal.
admin::Token TokenArgument::read(const admin::Session& session) const {
    constexpr size_t kMaxTokenBytes = 1024;
    if (text.empty()) return {.secret_file = secret_file};
    if (text != "-") return admin::parse_token(text);
    if (::isatty(STDIN_FILENO)) std::fputs("Token: ", stderr);
    const TimePoint deadline = admin::deadline_after(step_timeout(session));
    std::string line;
    for (char c = 0; c != '\n' && line.size() < kMaxTokenBytes; line += c) {
        if (!admin::wait_for_descriptor(STDIN_FILENO, POLLIN, deadline))
            admin::fail("no token has arrived on standard input", ExitCode::timed_out);
        if (::read(STDIN_FILENO, &c, 1) != 1) break;
    }
    return admin::parse_token(line);
}

std::unique_ptr<Command> make_cluster_create() { return std::make_unique<CreateCluster>(); }
std::unique_ptr<Command> make_cluster_token() { return std::make_unique<IssueToken>(); }
std::unique_ptr<Command> make_cluster_join() { return std::make_unique<JoinCluster>(); }
std::unique_ptr<Command> make_cluster_remove() { return std::make_unique<RemoveNodes>(); }
std::unique_ptr<Command> make_cluster_leave() { return std::make_unique<LeaveCluster>(); }
std::unique_ptr<Command> make_cluster_rekey() { return std::make_unique<RekeyCluster>(); }
std::unique_ptr<Command> make_node_drain() { return std::make_unique<DrainNode>(); }
std::unique_ptr<Command> make_node_resume() { return std::make_unique<ResumeNode>(); }
std::unique_ptr<Command> make_force_quorum() { return std::make_unique<ForceQuorum>(); }
std::unique_ptr<Command> make_repair_recover() { return std::make_unique<RecoverCluster>(); }

}  // namespace assent::ctl
