#include "clients.h"

#include <algorithm>

#include "common/codec/kv_requests.h"
#include "consensus/core/text.h"
#include "consensus/ledger/format.h"
#include "consensus/wire/entry_codec.h"
#include "daemon/kv/machine.h"
#include "memory_store.h"
#include "tests/lincheck/lincheck.h"

namespace assent::sim {
namespace {

// A run has a few thousand operations, for which the checker typically tries a few hundred thousand
// orders.
constexpr uint64_t kMaxCheckerSteps = 20'000'000;
// The think time grows by its initial value after each this many operations.
constexpr size_t kSlowdownOperations = 200;

constexpr pb::ReadLevel kLevels[] = {pb::LEVEL_LINEARIZABLE, pb::LEVEL_LOCAL,
                                     pb::LEVEL_APPLIED_AFTER};
constexpr int kWrite = -1;

constexpr const char* kOperations[] = {"put", "get", "del", "cas"};

std::string describe_operation(const lincheck::Operation& operation) {
    return std::string(kOperations[int(operation.kind)]) + " of " + operation.key +
           (operation.value ? " to " + operation.value->substr(0, 20) : "");
}

std::string format_value(const kv::GetAnswer& answer) {
    return answer.value.value_or("(no such key)").substr(0, 40);
}

// Three of four clients request sender order. The others are like renewals and assent_write_as.
bool wants_sender_order(const ClientId& client) { return (client.random >> 32) % 4 != 0; }

uint32_t record_size(EntryKind kind, uint64_t data_bytes) {
    Entry e;
    e.kind = kind;
    e.index = Index(300);
    e.epoch = Epoch(5);
    if (kind == EntryKind::write) {
        e.client = {Index(300), 1ull << 63};
        e.sequence = e.first_unanswered = 50;
        e.data = std::string(data_bytes, '.');
    }
    std::string bytes;
    wire::encode_entry(e, bytes);
    return ledger::record_bytes(uint32_t(bytes.size()));
}

}  // namespace

uint64_t uniform_request_bytes() {
    const uint32_t unit = record_size(EntryKind::epoch, 0);
    uint64_t bytes = 60;
    while (record_size(EntryKind::write, bytes) % unit != 0) ++bytes;
    return bytes;
}

Clients::Clients(World& world, Sessions& sessions, const ClientsSetup& setup)
    : world_(world), sessions_(sessions), setup_(setup), clients_(setup.clients) {}

void Clients::start() {
    for (size_t client_index = 0; client_index < clients_.size(); ++client_index)
        schedule_next_operation(client_index);
}

void Clients::schedule_next_operation(size_t client_index) {
    // Clients slow down over time, because a long run with fast clients would otherwise take as
    // long as fifty other runs.
    const int64_t slowdown = 1 + int64_t(history_.size() / kSlowdownOperations);
    world_.schedule().after(world_.random().pick(setup_.think_time) * slowdown,
                            [this, client_index] {
                                if (stopped_ || world_.has_failed()) return;
                                start_operation(client_index);
                                schedule_next_operation(client_index);
                            });
}

void Clients::stop() {
    stopped_ = true;
    for (Client& client : clients_) client.pinned_node = NodeId();
    served_.clear();
}

// Sessions.

bool Clients::connect(size_t client_index) {
    Client& client = clients_[client_index];
    if (client.session) return true;
    Sessions::Callbacks callbacks;
    callbacks.reply = [this, client_index](const pb::Reply& reply) {
        handle_reply(client_index, reply);
    };
    callbacks.lost = [this, client_index] { handle_session_loss(client_index); };
    client.session = sessions_.open(client.pinned_node ? client.pinned_node : world_.any_node(),
                                    std::move(callbacks));
    return client.session != 0;
}

// The outcomes of the pending operations are unknown, so they are retried in a new session with the
// same sequence numbers.
void Clients::handle_session_loss(size_t client_index) {
    Client& client = clients_[client_index];
    client.session = 0;
    client.requests.clear();
    for (const auto& [number, op] : client.ops)
        schedule_retry(client_index, number, world_.random().between(0, 20'000));
}

void Clients::request_identity(size_t client_index) {
    if (!connect(client_index)) return;
    pb::Request request;
    request.set_id(++requests_);
    request.mutable_identity();
    sessions_.send_request(clients_[client_index].session, request);
}

// Operations.

void Clients::start_operation(size_t client_index) {
    Client& client = clients_[client_index];
    if (client.ops.size() >= setup_.window) return;
    if (client.ops.empty() && world_.random().one_in(200)) client.id = ClientId();
    if (!client.id.random) return request_identity(client_index);
    add_operation(client_index, world_.random().permille(setup_.reads_permille));
}

void Clients::write_one() {
    Client client;
    for (uint32_t n = 1; n <= world_.size() && !client.id.random; ++n) {
        if (!world_.node(NodeId(n)).is_running()) continue;
        client.id =
            ClientId{world_.node(NodeId(n)).replica().confirmed(), world_.random().next() | 1};
    }
    clients_.push_back(client);
    add_operation(clients_.size() - 1, false, true);
}

void Clients::probe(NodeId node) {
    Client client;
    client.id = ClientId{world_.node(node).replica().confirmed(), world_.random().next() | 1};
    client.pinned_node = node;
    clients_.push_back(client);
    add_operation(clients_.size() - 1, false, true);
    for (const pb::ReadLevel level : kLevels) add_operation(clients_.size() - 1, true, true, level);
}

bool Clients::has_served(NodeId node) const {
    return served_.count({node, kWrite}) &&
           std::all_of(std::begin(kLevels), std::end(kLevels), [&](int level) {
               return served_.count({node, level}) != 0;
           });
}

void Clients::add_operation(size_t client_index, bool read, bool must_complete,
                            std::optional<pb::ReadLevel> level) {
    Client& client = clients_[client_index];
    Op op;
    op.read = read;
    op.must_complete = must_complete;
    op.started = world_.schedule().now();
    op.floor = floor_;
    op.record.client = client.id.random % 100'000;
    op.record.key = fmt::format("k{}", world_.random().below(setup_.keys));
    op.record.invoked_us = op.started;
    if (!read) choose_write(client, op);
    if (read && world_.random().one_in(4)) op.level = pb::LEVEL_LOCAL;
    if (read && world_.random().one_in(4)) op.level = pb::LEVEL_APPLIED_AFTER;
    if (level) op.level = *level;
    ++pending_count_;
    uint64_t number = client.next_op++;
    client.ops[number] = std::move(op);
    send_attempt(client_index, number);
}

// Every value is unique. A compare-and-swap expects the value that its client saw last, so it often
// succeeds.
void Clients::choose_write(Client& client, Op& op) {
    lincheck::Operation& operation = op.record;
    op.sequence = client.next_sequence++;
    if (wants_sender_order(client.id)) last_ordered_[client.id] = op.sequence;
    std::string value = fmt::format("{}.{}", operation.client, op.sequence);
    if (world_.random().permille(setup_.big_permille)) value += std::string(setup_.big_bytes, '.');
    if (setup_.uniform_bytes) {
        const uint64_t without = kv::encode_put(operation.key, value).size();
        value += std::string(setup_.uniform_bytes - std::min(without, setup_.uniform_bytes), '.');
        operation.kind = lincheck::OpKind::put;
        operation.value = value;
        op.data = kv::encode_put(operation.key, value);
        return;
    }
    const uint64_t which = world_.random().below(1000);
    if (which < setup_.del_permille) {
        operation.kind = lincheck::OpKind::del;
        op.data = kv::encode_del(operation.key);
    } else if (which < setup_.del_permille + setup_.cas_permille) {
        operation.kind = lincheck::OpKind::cas;
        operation.old_value = client.seen[operation.key];
        if (!world_.random().one_in(8)) operation.value = value;
        op.data = kv::encode_cas(operation.key, operation.old_value, operation.value);
    } else {
        operation.kind = lincheck::OpKind::put;
        operation.value = value;
        op.data = kv::encode_put(operation.key, value);
    }
}

void Clients::send_attempt(size_t client_index, uint64_t number) {
    Client& client = clients_[client_index];
    auto it = client.ops.find(number);
    if (it == client.ops.end()) return;
    Op& op = it->second;
    const bool past_deadline = world_.schedule().now() - op.started > setup_.deadline_us;
    if (past_deadline && op.read && !op.must_complete)
        return finish(client_index, number, lincheck::Outcome::unknown);
    const bool starts_querying = past_deadline && !op.querying_outcome;
    if (starts_querying) op.querying_outcome = true;
    const bool abandons_early =
        op.attempt && !stopped_ && world_.random().permille(setup_.early_abandon_permille);
    if (!op.read && !op.must_complete &&
        (abandons_early ||
         (starts_querying && world_.random().permille(setup_.abandon_permille)))) {
        ++unknown_;
        return finish(client_index, number, lincheck::Outcome::unknown);
    }
    if (!connect(client_index))
        return schedule_retry(client_index, number, world_.random().between(1'000, 100'000));
    const pb::Request request = request_of(client, op);
    op.attempt = request.id();
    if (request.has_write()) ++op.uncertain_attempts;
    client.requests[request.id()] = number;
    start_timeout(client_index, number, request.id());
    const uint64_t session = client.session;
    sessions_.send_request(session, request);
    if (!world_.random().permille(setup_.lost_permille)) return;
    sessions_.drop(session);
    handle_session_loss(client_index);
}

pb::Request Clients::request_of(const Client& client, const Op& op) {
    pb::Request request;
    request.set_id(++requests_);
    if (world_.random().permille(setup_.short_deadline_permille))
        request.set_deadline_ms(uint64_t(world_.random().between(30, 1'500)));
    const auto identify = [&client](pb::ClientIdentity& id) {
        id.set_creation_index(client.id.creation_index.value);
        id.set_random(client.id.random);
    };
    if (op.read) {
        request.mutable_read()->set_query(kv::encode_get(op.record.key));
        request.mutable_read()->set_level(op.level);
        if (op.level == pb::LEVEL_APPLIED_AFTER) request.mutable_read()->set_index(op.floor.value);
    } else if (op.querying_outcome) {
        identify(*request.mutable_outcome()->mutable_client());
        request.mutable_outcome()->set_sequence(op.sequence);
    } else {
        identify(*request.mutable_client());
        request.set_sequence(op.sequence);
        request.set_first_unanswered(client.first_unanswered);
        request.mutable_write()->set_data(op.data);
        request.set_stamp(world_.setup().stamps);
        if (wants_sender_order(client.id)) {
            request.set_ordered(true);
            for (const auto& [number, other] : client.ops) {
                if (!other.read && other.sequence < op.sequence)
                    request.set_predecessor(other.sequence);
            }
        }
    }
    return request;
}

// Drops the session if no reply arrives in time, because another node may respond sooner.
void Clients::start_timeout(size_t client_index, uint64_t number, uint64_t attempt) {
    world_.schedule().after(world_.random().between(setup_.timeout_us / 10, setup_.timeout_us),
                            [this, client_index, number, attempt] {
                                const auto op = clients_[client_index].ops.find(number);
                                if (op == clients_[client_index].ops.end() ||
                                    op->second.attempt != attempt)
                                    return;
                                if (clients_[client_index].session)
                                    sessions_.drop(clients_[client_index].session);
                                handle_session_loss(client_index);
                            });
}

void Clients::schedule_retry(size_t client_index, uint64_t op, int64_t delay) {
    uint64_t number = clients_[client_index].ops.at(op).attempt;
    world_.schedule().after(delay, [this, client_index, op, number] {
        auto it = clients_[client_index].ops.find(op);
        if (it != clients_[client_index].ops.end() && it->second.attempt == number)
            send_attempt(client_index, op);
    });
}

// Replies.

void Clients::handle_reply(size_t client_index, const pb::Reply& reply) {
    Client& client = clients_[client_index];
    // The reply carries a new client ID.
    if (reply.client().random() && !reply.sequence()) {
        if (client.ops.empty()) {
            client.id = {Index(reply.client().creation_index()), reply.client().random()};
            client.next_sequence = client.first_unanswered = 1;
            client.seen.clear();
        }
        return;
    }
    const auto request_entry = client.requests.find(reply.id());
    if (request_entry == client.requests.end()) return;
    const uint64_t number = request_entry->second;
    client.requests.erase(request_entry);
    const auto op = client.ops.find(number);
    if (op == client.ops.end()) return;
    op->second.last_reply =
        fmt::format("{} {} from node {}", uint64_t(reply.code()), reply.reason(),
                    client.session ? std::to_string(sessions_.node_of(client.session).value) : "?");
    const bool newest = op->second.attempt == reply.id();
    // If the nemesis has repeatedly killed the application, the daemon may blame this query for it.
    const bool blamed_for_crash =
        op->second.read &&
        reply.reason().find("times while processing this query") != std::string::npos;
    if (reply.code() == pb::BAD_REQUEST && !blamed_for_crash)
        return fail("a valid request was rejected as malformed: " + reply.reason());
    if (op->second.read) {
        if (newest) handle_read_reply(client_index, number, reply);
    } else if (reply.client().random() != client.id.random ||
               reply.sequence() != op->second.sequence) {
        fail("the reply to " + describe_operation(op->second.record) +
             " belongs to a different write");
    } else {
        handle_write_reply(client_index, number, reply, !newest || op->second.querying_outcome);
    }
}

void Clients::handle_read_reply(size_t client_index, uint64_t number, const pb::Reply& reply) {
    Client& client = clients_[client_index];
    Op& op = client.ops.at(number);
    if (reply.code() != pb::DONE)
        return schedule_retry(client_index, number, world_.random().between(1'000, 100'000));
    const auto answer = kv::decode_get(reply.result());
    if (!answer) return fail("cannot decode the result of a read: " + answer.error());
    const Index seen(reply.index());
    if (op.level != pb::LEVEL_LOCAL && seen < op.floor) {
        return fail(
            fmt::format("stale read: it saw index {}, but index {} was known when it started",
                        seen.value, op.floor.value));
    }
    ++reads_;
    observed_results_.push_back({seen, op.record.key, format_value(*answer)});
    op.record.found = answer->value.has_value();
    op.record.result = answer->value;
    client.seen[op.record.key] = op.record.result;
    if (op.level == pb::LEVEL_LINEARIZABLE) floor_ = std::max(floor_, seen);
    finish(client_index, number, lincheck::Outcome::confirmed);
}

void Clients::handle_write_reply(size_t client_index, uint64_t number, const pb::Reply& reply,
                                 bool asked_outcome) {
    Client& client = clients_[client_index];
    Op& op = client.ops.at(number);
    switch (reply.code()) {
        case pb::DONE: return handle_confirmed(client_index, number, reply);
        case pb::CANCELLED:
            // The built-in application rejects nothing, so only overtaking can be the cause.
            if (!op.querying_outcome && world_.setup().options.auto_accept)
                return fail("the " + describe_operation(op.record) +
                            " was overtaken while its client was still retrying");
            ++cancelled_;
            expect_no_effect(client, op, "cancelled");
            return finish(client_index, number, lincheck::Outcome::cancelled);
        case pb::NOT_ACKNOWLEDGED:
        case pb::UNKNOWN:
            // A reply with an index means that the write is confirmed but its result is
            // unavailable.
            if (reply.index() && world_.random().one_in(2))
                return handle_confirmed(client_index, number, reply);
            if (reply.client_id_expired() && setup_.table_evicts) {
                ++unknown_;
                return finish(client_index, number, lincheck::Outcome::unknown);
            }
            // Either request the outcome, or resend the write as the library does.
            op.querying_outcome = op.querying_outcome || world_.random().one_in(2);
            return schedule_retry(client_index, number, world_.random().between(1'000, 100'000));
        default:
            if (!asked_outcome) return handle_refused(client_index, number, reply);
            return schedule_retry(client_index, number, world_.random().between(1'000, 100'000));
    }
}

void Clients::handle_confirmed(size_t client_index, uint64_t number, const pb::Reply& reply) {
    Client& client = clients_[client_index];
    Op& op = client.ops.at(number);
    check_write(client, op, Index(reply.index()));
    ++confirmed_;
    if (reply.code() == pb::DONE && reply.reason().empty()) {
        observed_results_.push_back({Index(reply.index()), "", reply.result()});
        record_result(client, op, reply.result());
    }
    finish(client_index, number, lincheck::Outcome::confirmed);
}

// This attempt had no effect. The write as a whole had none only if that is true of every attempt.
void Clients::handle_refused(size_t client_index, uint64_t number, const pb::Reply& reply) {
    Client& client = clients_[client_index];
    Op& op = client.ops.at(number);
    --op.uncertain_attempts;
    const bool skips_retry =
        reply.client_id_expired() || world_.random().permille(setup_.no_retry_permille);
    if (op.uncertain_attempts || op.must_complete || !skips_retry)
        return schedule_retry(client_index, number, world_.random().between(1'000, 100'000));
    expect_no_effect(client, op, "not done (" + op.last_reply + ")");
    if (reply.client_id_expired() && client.ops.size() == 1) client.id = ClientId();
    finish(client_index, number, lincheck::Outcome::cancelled);
}

void Clients::expect_no_effect(const Client& client, const Op& op, const std::string& reply_text) {
    must_not_apply_[{client.id, op.sequence}] = reply_text;
    if (const Index at = world_.cluster().find_confirmed_write(client.id, op.sequence))
        fail(fmt::format("the {} was reported as {}, but is confirmed at index {}",
                         describe_operation(op.record), reply_text, at.value));
}

void Clients::record_result(Client& client, Op& op, const std::string& result) {
    lincheck::Operation& operation = op.record;
    if (operation.kind == lincheck::OpKind::put) {
        client.seen[operation.key] = operation.value;
        return;
    }
    const auto parsed = kv::decode_result(result);
    if (!parsed) return fail("cannot decode the application's result: " + parsed.error());
    if (operation.kind == lincheck::OpKind::cas) operation.swapped = parsed->done;
    if (!parsed->done) {
        operation.found = parsed->current.has_value();
        operation.result = parsed->current;
    }
    client.seen[operation.key] = parsed->done ? operation.value : parsed->current;
}

void Clients::finish(size_t client_index, uint64_t op, lincheck::Outcome outcome) {
    Client& client = clients_[client_index];
    const Op& finished = client.ops.at(op);
    // A rejection also shows that the node serves its clients.
    const bool rejected =
        outcome == lincheck::Outcome::cancelled && !world_.setup().options.auto_accept;
    if (finished.must_complete && client.pinned_node &&
        (outcome == lincheck::Outcome::confirmed || rejected))
        served_.insert({client.pinned_node, finished.read ? int(finished.level) : kWrite});
    lincheck::Operation observed = finished.record;
    observed.outcome = outcome;
    observed.returned_us = world_.schedule().now();
    // Reads at other levels may be stale, so they are not part of the history.
    if (finished.level == pb::LEVEL_LINEARIZABLE) history_.push_back(std::move(observed));
    client.ops.erase(op);
    --pending_count_;
    client.first_unanswered = client.next_sequence;
    for (const auto& [number, other] : client.ops) {
        if (!other.read)
            client.first_unanswered = std::min(client.first_unanswered, other.sequence);
    }
}

void Clients::check_write(const Client& client, const Op& op, Index index) {
    std::string description = fmt::format("the {}, which was reported as confirmed at index {}, ",
                                          describe_operation(op.record), index.value);
    Index at = world_.cluster().find_confirmed_write(client.id, op.sequence);
    if (at != index) {
        fail(fmt::format("{}is decided at {}", description, at.value));
    } else if (world_.cluster().decided(index)->data != op.data) {
        fail(description + "differs from the entry at that index");
    } else if (index <= op.floor) {
        fail(fmt::format("{}started when index {} was already known", description, op.floor.value));
    }
    floor_ = std::max(floor_, index);
}

// Checks at the end of a run.

std::string Clients::describe_pending() const {
    std::string all;
    for (const Client& client : clients_) {
        for (const auto& [number, op] : client.ops) {
            all += fmt::format(" {} since {:.6f} s, last reply: {};", describe_operation(op.record),
                               double(op.started) / 1e6,
                               op.last_reply.empty() ? "none" : op.last_reply);
        }
    }
    return all;
}

// Replays the decided writes on a reference application and compares its results with the replies.
void Clients::check_results() {
    std::stable_sort(observed_results_.begin(), observed_results_.end(),
                     [](const ObservedResult& a, const ObservedResult& b) {
                         return a.index < b.index;
                     });
    MemoryStore store;
    kv::Machine machine(store, kv::Limits());
    for (const ObservedResult& observed : observed_results_) {
        while (machine.applied() < observed.index) {
            const Index i = next(machine.applied());
            const EntryPtr& entry = world_.cluster().decided(i);
            const bool counts =
                entry->kind == EntryKind::write && !world_.cluster().is_cancelled(i);
            std::vector<AppliedResult> results;
            machine.apply({counts ? entry : make_placeholder_entry(i)}, results);
        }
        const std::string expected =
            observed.key.empty()
                ? *machine.find_result(observed.index)
                : format_value(*kv::decode_get(*machine.query(kv::encode_get(observed.key), {})));
        if (expected == observed.bytes) continue;
        return fail(fmt::format("at index {} the result of {} was {}, not {}", observed.index.value,
                                observed.key.empty() ? "the write" : "a read of " + observed.key,
                                observed.bytes, expected));
    }
}

// Covers abandoned writes as well, because they must not take effect after later ones either.
void Clients::check_sender_order() {
    for (const auto& [client, last_sequence] : last_ordered_) {
        Index previous;
        for (uint64_t sequence = 1; sequence <= last_sequence; ++sequence) {
            const Index at = world_.cluster().find_confirmed_write(client, sequence);
            if (!at) continue;
            if (at < previous) {
                return fail(
                    fmt::format("sender order is violated: sequence {} is confirmed at {}, and an "
                                "earlier write at {}",
                                sequence, at.value, previous.value));
            }
            previous = at;
        }
    }
}

void Clients::check_history() {
    check_sender_order();
    for (const auto& [write, reply_text] : must_not_apply_) {
        const Index at = world_.cluster().find_confirmed_write(write.first, write.second);
        if (at)
            fail(fmt::format("a write that was reported as {} is confirmed at {}", reply_text,
                             at.value));
    }
    if (world_.has_failed()) return;
    check_results();
    for (const Client& client : clients_) {
        for (const auto& [number, op] : client.ops) {
            if (op.level == pb::LEVEL_LINEARIZABLE) history_.push_back(op.record);
        }
    }
    lincheck::Limits limits;
    limits.steps = kMaxCheckerSteps;
    const lincheck::Report report = lincheck::check(history_, limits);
    if (report.verdict == lincheck::Verdict::not_linearizable)
        fail("the clients' history is not linearizable\n" + report.text);
    if (report.verdict == lincheck::Verdict::inconclusive)
        fail("the linearizability checker reached its step limit; increase kMaxCheckerSteps");
}

void Clients::fail(const std::string& description) {
    world_.fail(FailureKind::safety, "I8: " + description);
}

}  // namespace assent::sim
