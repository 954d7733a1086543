#include "ctl/claims.h"

#include <fmt/format.h>
#include <sys/epoll.h>
#include <sys/wait.h>

#include <nlohmann/json.hpp>

#include "ctl/command_guard.h"
#include "ctl/table.h"
#include "ctl/txn.h"

namespace assent::ctl {
namespace {

using Stage = lib::Holder::Stage;

constexpr const char* kEndsWith[] = {"session", "process", "host", "boot"};  // by KvEndsWith
constexpr std::chrono::seconds kGiveBackLimit{5};

// Signals, taken on the reactor.
class Signals : lib::Reactor::Source {
  public:
    explicit Signals(lib::Reactor& reactor) : reactor_(reactor) { reactor_.add(signals_.fd(), EPOLLIN, *this); }
    ~Signals() { reactor_.remove(signals_.fd()); }
    // The first that asks to end, or 0.
    int ending() const { return ending_; }
    std::function<void(const signalfd_siginfo&)> pass_on;

  private:
    void ready(uint32_t) override {
        while (const auto came = signals_.take()) {
            if (came->ssi_signo == SIGCHLD) continue;
            if (!ending_) ending_ = int(came->ssi_signo);
            if (pass_on) pass_on(*came);
        }
    }

    lib::Reactor& reactor_;
    SignalFd signals_;
    int ending_ = 0;
};

// A claim of this command, from the wait for it until it is given back.
class Taken {
  public:
    Taken(const CommandLine& options, lib::Client& client, pb::KvEndsWith ends_with)
        : options_(options), client_(client) {
        terms_.set_claim(options.key);
        terms_.set_holder(options.holder);
        terms_.set_ttl_ms(uint32_t(options.ttl_s * 1000));
        terms_.set_ends_with(ends_with);
        terms_.set_no_wait(options.no_wait);
    }

    // None: it is held.
    std::optional<Printed> wait(TimePoint deadline, const Signals& signals) {
        if (options_.verb != Verb::lease_grant && options_.key.empty())
            return print_failure(Exit::usage, "the name of the claim is empty", options_);
        if (const pb::Reply up = client_.connect(deadline); up.code() != pb::DONE) return print_failure(up, options_);
        claim_ = client_.claims.take(terms_);
        bool usable = false;  // with less than a fifth of the ttl left, the next renewal is waited for
        const auto over = [&] {
            usable =
                state().stage == Stage::held && state().good_until_us - boot_now_us() > int64_t(terms_.ttl_ms()) * 200;
            return signals.ending() || usable || state().stage == Stage::ended;
        };
        if (options_.no_wait || options_.seconds_given || options_.key.empty()) {
            client_.run(deadline, over);
        } else if (!client_.run(Clock::now() + std::chrono::seconds(2), over)) {
            if (::isatty(STDERR_FILENO)) fmt::print(stderr, "assentctl: waiting: {}\n", in_the_way());
            client_.run(lib::kNever, over);
        }
        const lib::ClaimState now = state();
        if (usable && !signals.ending()) return {};
        if (now.stage == Stage::ended) return print_failure(exit_of(now.code), now.reason, options_);
        const std::string why = in_the_way();
        const std::string not_given_back = give_back(std::chrono::seconds(1));
        const bool no_majority = now.code != pb::DONE && now.code != pb::UNKNOWN;
        Printed failed = signals.ending()
                             ? Printed{Exit(128 + signals.ending()), "", ""}
                             : print_failure(no_majority ? exit_of(now.code) : Exit::timed_out, why, options_);
        if (outlives_ttl() && (now.number || options_.key.empty())) failed.err += not_given_back;
        return failed;
    }
    lib::ClaimState state() const { return *client_.claims.state(claim_); }
    // Empty, or what is to be said of its failure.
    std::string give_back(std::chrono::seconds limit = kGiveBackLimit) {
        const std::string then =
            outlives_ttl() ? "may stay until: assentctl lease end " + lease_text(state().secret) : "ends with its ttl";
        const pb::Reply reply = client_.call(*client_.claims.release(claim_), Clock::now() + limit);
        if (reply.code() == pb::DONE) return {};
        return fmt::format("assentctl: the claim could not be given back ({}), and {}\n", one_line(reply.reason()),
                           then);
    }
    Printed lost() const {
        const lib::ClaimState now = state();
        const std::string why = now.stage == Stage::ended ? now.reason
                                                          : "no renewal was confirmed in time" +
                                                                (now.reason.empty() ? "" : ": " + now.reason);
        return {Exit::cancelled, "",
                fmt::format("assentctl: the claim {} is lost: {}\n", one_line(options_.key), one_line(why))};
    }

  private:
    bool outlives_ttl() const { return terms_.ends_with() == pb::KV_HOST || terms_.ends_with() == pb::KV_BOOT; }
    std::string in_the_way() const {
        const std::string reason = state().reason;
        return reason.empty() ? "somebody else holds the claim; see: assentctl claims" : reason;
    }

    const CommandLine& options_;
    lib::Client& client_;
    pb::KvOpen terms_;
    uint64_t claim_ = 0;
};

std::string claim_line(const CommandLine& options, const lib::ClaimState& state, bool with_lease) {
    const bool claim = options.verb == Verb::claim;
    if (options.form == Form::text)
        return (claim ? std::to_string(state.number) : "") + (claim && with_lease ? " " : "") +
               (with_lease ? lease_text(state.secret) : "") + "\n";
    Json json{{"schema", 1}};
    if (claim) add_bytes(json, "name", options.key);
    if (claim) json["number"] = state.number;
    if (with_lease) json["lease"] = lease_text(state.secret);
    return dump(json) + "\n";
}

// The leases of the claims with a prefix, page by page, or why not.
std::variant<pb::KvAnswer, Printed> listed(const CommandLine& options, Context& context, bool secrets) {
    pb::KvAnswer all;
    pb::KvQuery query;
    pb::KvClaims& which = secrets ? *query.mutable_secrets() : *query.mutable_claims();
    which.set_prefix(options.key);
    for (;;) {
        pb::Request request;
        request.mutable_read()->set_query(query.SerializeAsString());
        const pb::Reply reply = context.ask(std::move(request));
        if (reply.code() != pb::DONE) return print_failure(reply, options);
        pb::KvAnswer page;
        if (!page.ParseFromString(reply.result()))
            return print_failure(Exit::error, "the answer is not one of the kv application", options);
        all.MergeFrom(page);
        if (options.verb == Verb::release || !page.more() || page.leases().empty()) return all;
        which.set_after_claim(page.leases().rbegin()->terms().claim());
        which.set_after_id(page.leases().rbegin()->id());
    }
}

uint64_t age_s(const pb::KvLease& lease) {
    const uint64_t now_ms = uint64_t(wall_now_ms());
    return (now_ms - std::min(now_ms, lease.terms().now_ms())) / 1000;
}

const char* ends_with_of(const pb::KvLease& lease) { return kEndsWith[lease.terms().ends_with() & 3]; }

Json claims_json(const pb::KvAnswer& all) {
    Json claims = Json::array();
    for (const pb::KvLease& lease : all.leases()) {
        Json one = Json::object();
        if (lease.number()) add_bytes(one, "name", lease.terms().claim());
        if (lease.number()) one["number"] = lease.number();
        add_bytes(one, "holder", lease.terms().holder());
        one["node"] = lease.terms().owner().node() ? Json(lease.terms().owner().node()) : Json();
        one["age_s"] = age_s(lease);
        if (lease.number()) {
            one["ends_with"] = ends_with_of(lease);
            one["ttl_ms"] = lease.terms().ttl_ms();
            one["waiting"] = Json::array();
            claims.push_back(one);
        } else if (!claims.empty()) {
            claims.back()["waiting"].push_back(one);
        }
    }
    return {{"schema", 1}, {"index", all.index()}, {"claims", claims}};
}

}  // namespace

Printed run_claim(const CommandLine& options, lib::Reactor& reactor, lib::Client& client, TimePoint deadline,
                  const std::function<bool(const std::string&)>& emit) {
    const bool claim = options.verb == Verb::claim;
    const std::string with = !options.ends_with.empty() ? options.ends_with : claim ? "process" : "session";
    const bool stays = with == "process";
    const Signals signals(reactor);
    Taken taken(options, client,
                pb::KvEndsWith(std::find(std::begin(kEndsWith), std::end(kEndsWith), with) - kEndsWith));
    if (std::optional<Printed> failed = taken.wait(deadline, signals)) return *failed;
    if (!emit(claim_line(options, taken.state(), !stays || !claim)))
        return {Exit::error, "", "assentctl: cannot print the number, and gives the claim back\n" + taken.give_back()};
    if (!stays) return {};
    client.run(lib::kNever, [&] { return signals.ending() || taken.state().stage != Stage::held; });
    return signals.ending() ? Printed{Exit::done, "", taken.give_back()} : taken.lost();
}

// The claim does not end with a process: whichever of the two is killed, the other one ends the command first.
Printed run_lock(const CommandLine& options, lib::Reactor& reactor, lib::Client& client, TimePoint deadline,
                 const std::function<void(uint64_t)>& give_back) {
    CommandGuard guard(options.command, options.key, int64_t(options.ttl_s * 100'000), give_back);
    Signals signals(reactor);
    Taken taken(options, client, pb::KV_SESSION);
    if (std::optional<Printed> failed = taken.wait(deadline, signals)) return *failed;
    signals.pass_on = [&guard](const signalfd_siginfo& came) { guard.signal(came); };
    client.run(lib::kNever, [&] {
        const lib::ClaimState state = taken.state();
        if (state.stage == Stage::held) guard.allow({state.number, state.secret, state.good_until_us});
        return guard.has_ended() || state.stage != Stage::held;
    });
    if (!guard.has_ended()) {
        const std::chrono::microseconds left(guard.revoke() - boot_now_us());
        client.run(Clock::now() + left, [&guard] { return guard.has_ended(); });
    }
    const std::optional<int> code = guard.finish();
    Printed printed = code ? Printed{Exit(*code), "", ""} : taken.lost();
    const std::string failure = taken.give_back(code ? kGiveBackLimit : std::chrono::seconds(1));
    printed.err += code ? failure : "  The command was ended\n";
    return printed;
}

Printed run_claims(const CommandLine& options, Context& context) {
    const auto found = listed(options, context, false);
    if (const auto* failed = std::get_if<Printed>(&found)) return *failed;
    const pb::KvAnswer& all = std::get<pb::KvAnswer>(found);
    if (options.form == Form::json) return {Exit::done, dump(claims_json(all)) + "\n", ""};
    if (all.leases().empty()) return {Exit::done, "no claim is held\n", ""};
    std::vector<Row> rows{{"CLAIM", "NUMBER", "HOLDER", "NODE", "AGE", "ENDS WITH"}};
    for (const pb::KvLease& lease : all.leases()) {
        const uint32_t node = lease.terms().owner().node();
        rows.push_back({lease.number() ? one_line(lease.terms().claim()) : "",
                        lease.number() ? std::to_string(lease.number()) : "waits", one_line(lease.terms().holder()),
                        node ? std::to_string(node) : "-", fmt::format("{} s", age_s(lease)),
                        lease.number() ? ends_with_of(lease) : ""});
    }
    return {Exit::done, table(rows), ""};
}

Printed run_release(const CommandLine& options, Context& context) {
    const auto found = listed(options, context, true);
    if (const auto* failed = std::get_if<Printed>(&found)) return *failed;
    const pb::KvAnswer& all = std::get<pb::KvAnswer>(found);
    if (options.key.empty() || all.leases().empty() || all.leases(0).terms().claim() != options.key)
        return {Exit::no_such_key, "", fmt::format("assentctl: nobody holds the claim {}\n", one_line(options.key))};
    const pb::KvOpen& terms = all.leases(0).terms();
    if (!options.force) {
        pb::Request request;
        request.mutable_status();
        const Json status = parse_answer(context.ask(std::move(request)).json());
        const bool of_host = terms.ends_with() == pb::KV_HOST || terms.ends_with() == pb::KV_BOOT;
        if (!of_host || !status.is_object() || status.value("node", Json()) != terms.owner().node())
            return print_failure(
                Exit::needs_force,
                fmt::format("{} holds it, and may be at work. Make sure that it is not, then add --force",
                            terms.holder()),
                options, true);
    }
    return print_write(context.ask(lib::write_of(lib::Holder::ending(terms.secret(), uint64_t(wall_now_ms())))),
                       options);
}

Printed run_lease_list(const CommandLine& options, Context& context) {
    const auto found = listed(options, context, true);
    if (const auto* failed = std::get_if<Printed>(&found)) return *failed;
    std::vector<Row> rows{{"LEASE", "CLAIM", "HOLDER", "NODE", "TTL", "ENDS WITH"}};
    Json leases = Json::array();
    for (const pb::KvLease& lease : std::get<pb::KvAnswer>(found).leases()) {
        const pb::KvOpen& terms = lease.terms();
        const uint32_t node = terms.owner().node();
        rows.push_back({lease_text(terms.secret()), one_line(terms.claim()), one_line(terms.holder()),
                        node ? std::to_string(node) : "-", fmt::format("{} s", terms.ttl_ms() / 1000),
                        ends_with_of(lease)});
        Json& one = leases.emplace_back(Json{{"lease", lease_text(terms.secret())},
                                             {"node", node ? Json(node) : Json()},
                                             {"ttl_ms", terms.ttl_ms()},
                                             {"ends_with", ends_with_of(lease)}});
        add_bytes(one, "claim", terms.claim());
        add_bytes(one, "holder", terms.holder());
    }
    if (options.form == Form::json) return {Exit::done, dump({{"schema", 1}, {"leases", leases}}) + "\n", ""};
    return {Exit::done, leases.empty() ? "there is no lease\n" : table(rows), ""};
}

Printed run_lease(const CommandLine& options, Context& context) {
    const char* inherited = options.lease.empty() ? std::getenv("ASSENT_LEASE") : nullptr;
    const uint64_t secret = lease_of(inherited ? inherited : options.lease);
    if (!secret) return print_failure(Exit::usage, "a lease has 16 hexadecimal digits", options, true);
    if (options.verb == Verb::lease_end)
        return print_write(context.ask(lib::write_of(lib::Holder::ending(secret, uint64_t(wall_now_ms())))), options);
    pb::KvWrite write;
    write.mutable_renew()->set_secret(secret);
    const int64_t sent_us = boot_now_us();
    const pb::Reply reply = context.ask(lib::write_of(write.SerializeAsString()));
    pb::KvResult result;
    if (reply.code() != pb::DONE) return print_write(reply, options);
    if (!result.ParseFromString(reply.result()) || !result.id())
        return {Exit::cancelled, "",
                "assentctl: the lease has ended: its keys are deleted, and its claim may be another's\n"};
    const int64_t good_ms = std::max<int64_t>(result.ttl_ms() / 2 - (boot_now_us() - sent_us) / 1000 - 1, 0);
    if (options.form == Form::text)
        return {Exit::done, fmt::format("renewed: good for {:.1f} s\n", double(good_ms / 100) / 10), ""};
    Json json = write_json(reply, options);
    json["number"] = result.number() ? Json(result.number()) : Json();
    json["good_ms"] = good_ms;
    return {Exit::done, dump(json) + "\n", ""};
}

}  // namespace assent::ctl
