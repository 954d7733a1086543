#include "daemon/assentd/ledger_repairs.h"

#include <fmt/format.h>

#include "common/base/log.h"
#include "common/base/ticks.h"
#include "consensus/wire/entry_codec.h"

namespace assent {
namespace {

// The scrubber reads this much of each ledger per interval.
constexpr uint64_t kScrubStepBytes = 1 << 20;
constexpr int64_t kScrubIntervalUs = 1'000'000;
// The pause after a pass, as a multiple of the duration of that pass.
constexpr int64_t kScrubPauseFactor = 5;
constexpr int64_t kRepairResponseTimeoutUs = 10'000'000;

repair::Response respond_from(ledger::Ledger& ledger, const repair::Request& request,
                              bool is_intact) {
    const ledger::LedgerImage image = ledger.image();
    const auto read = [&ledger](Index index) {
        // Reading the entries of a run one by one would decode the run once for each of them.
        const Index from =
            std::max(ledger.first(), Index(index.value - index.value % kMaxRunEntries));
        auto entries = ledger.read(from, index, 2 * kMaxRunEntries * kMaxRunWriteBytes);
        if (entries && entries->back()->index == index) return std::move(*entries);
        entries = ledger.read(index, index, 1);
        if (!entries) return std::vector<EntryPtr>();
        // Unlike the original, a copy does not keep the rest of its run in memory.
        return std::vector<EntryPtr>{std::make_shared<Entry>(*entries->front())};
    };
    return respond(request, {image.cluster, ledger.first(), image.last, is_intact, read});
}

}  // namespace

LedgerRepairs::Served* LedgerRepairs::find(const std::string& group, uint64_t id) {
    const auto found = ledgers_.find(group);
    return found != ledgers_.end() && found->second.id == id ? &found->second : nullptr;
}

void LedgerRepairs::add_open(const std::string& group, std::shared_ptr<ledger::Ledger> ledger) {
    auto scrubber = std::make_shared<repair::Scrubber>(env_, [ledger] { return ledger->image(); });
    ledgers_[group] = {++last_id_, std::move(ledger), std::move(scrubber)};
    scrub_later(group, last_id_, kScrubPauseFactor * kScrubIntervalUs);
}

void LedgerRepairs::add_damaged(const std::string& group,
                                std::shared_ptr<repair::DamagedLedger> ledger,
                                std::function<void(Responses)> done) {
    const repair::Request request = ledger->make_request();
    Served& served = ledgers_[group] = {.id = ++last_id_, .damaged = std::move(ledger)};
    start_round(group, served, request, std::move(done));
}

std::vector<std::string> LedgerRepairs::describe_problems() const {
    std::vector<std::string> problems;
    for (const auto& [group, served] : ledgers_) {
        if (served.damage.empty()) continue;
        problems.push_back(fmt::format(
            "group {}: {}, and no reachable node has supplied the missing entries yet. Check the "
            "disk and start all nodes. See 'A ledger is damaged' in the runbook",
            group, served.damage));
    }
    return problems;
}

// ---- Scrubbing

void LedgerRepairs::scrub_later(const std::string& group, uint64_t id, int64_t delay_us) {
    loop_.timer_once(delay_us - kScrubIntervalUs + until_next_tick_us(kScrubIntervalUs),
                     [=, this] { scrub(group, id); });
}

void LedgerRepairs::scrub(const std::string& group, uint64_t id) {
    const Served* served = find(group, id);
    if (!served) return;
    hooks_.run([=, this, ledger = served->open, scrubber = served->scrubber] {
        repair::Scrubber::Step step = scrubber->step(kScrubStepBytes);
        if (step.repair.patch)
            ASSENT_WARNING("group {}: rewriting segment {}, which was deleted or damaged", group,
                           step.repair.patch->segment);
        if (!step.repair.is_empty()) ledger->repair(std::move(step.repair));
        const std::string damage = scrubber->damage();
        const repair::Request request =
            damage.empty() ? repair::Request() : scrubber->make_request();
        return std::function<void()>([=, this, ends_pass = step.ends_pass] {
            if (Served* current = find(group, id))
                handle_step(group, *current, ends_pass, damage, request);
        });
    });
}

void LedgerRepairs::handle_step(const std::string& group, Served& served, bool ends_pass,
                                const std::string& damage, const repair::Request& request) {
    if (!damage.empty() && damage != served.damage)
        ASSENT_WARNING("group {}: {}. Repairing it from the other nodes; check the disk", group,
                       damage);
    if (damage.empty() && !served.damage.empty())
        ASSENT_NOTICE("group {}: the damaged part of the ledger was repaired or dropped", group);
    served.damage = damage;
    const uint64_t id = served.id;
    if (damage.empty()) {
        ++served.steps_in_pass;
        if (!ends_pass) return scrub_later(group, id, kScrubIntervalUs);
        // The minimum keeps the cost of nearly empty ledgers independent of their number.
        const int64_t intervals =
            std::max(kScrubPauseFactor * std::exchange(served.steps_in_pass, 0),
                     2 * int64_t(ledgers_.size()));
        return scrub_later(group, id, intervals * kScrubIntervalUs);
    }
    start_round(group, served, request, [=, this](const Responses& responses) {
        const Served& current = *find(group, id);
        hooks_.run([=, this, ledger = current.open, scrubber = current.scrubber] {
            if (auto repair = scrubber->plan_repair(responses); !repair.is_empty())
                ledger->repair(std::move(repair));
            return std::function<void()>(
                [this, group, id] { scrub_later(group, id, 2 * kScrubIntervalUs); });
        });
    });
}

// ---- Messages

void LedgerRepairs::send(NodeId to, const std::string& group, const pb::LedgerRepair& message) {
    pb::Forwarded forwarded;
    forwarded.set_group(group);
    *forwarded.mutable_ledger_repair() = message;
    hooks_.send(to, forwarded);
}

void LedgerRepairs::start_round(const std::string& group, Served& served,
                                const repair::Request& request,
                                std::function<void(Responses)> done) {
    const std::vector<NodeId> peers = hooks_.list_peers();
    const uint64_t id = ++last_id_;
    served.round = Round{id, {peers.begin(), peers.end()}, {}, std::move(done)};
    pb::LedgerRepair message;
    message.set_id(id);
    message.set_cluster_high(request.cluster.high);
    message.set_cluster_low(request.cluster.low);
    message.set_last(request.last.value);
    message.set_max_bytes(request.max_bytes);
    for (const NodeId peer : peers) send(peer, group, message);
    loop_.timer_once(peers.empty() ? 0 : kRepairResponseTimeoutUs,
                     [=, this] { finish_round(group, id); });
}

void LedgerRepairs::finish_round(const std::string& group, uint64_t round_id) {
    const auto found = ledgers_.find(group);
    if (found == ledgers_.end() || !found->second.round || found->second.round->id != round_id)
        return;
    Round round = *std::exchange(found->second.round, std::nullopt);
    round.done(std::move(round.responses));
}

void LedgerRepairs::on_message(NodeId from, const std::string& group,
                               const pb::LedgerRepair& message) {
    if (!message.is_response()) return handle_request(from, group, message);
    const auto found = ledgers_.find(group);
    if (found == ledgers_.end()) return;
    std::optional<Round>& round = found->second.round;
    if (!round || round->id != message.id() || round->pending.erase(from) == 0) return;
    repair::Response& response = round->responses.emplace_back();
    response.intact_last = {Epoch(message.intact_last().epoch()),
                            Index(message.intact_last().index())};
    response.sender = from;
    for (const uint32_t node : message.holders()) response.holders.emplace_back(node);
    for (const std::string& bytes : message.entries()) {
        if (const auto run = wire::decode_run(bytes))
            response.entries.insert(response.entries.end(), run->begin(), run->end());
    }
    if (round->pending.empty()) finish_round(group, round->id);
}

void LedgerRepairs::handle_request(NodeId from, const std::string& group,
                                   const pb::LedgerRepair& message) {
    pb::LedgerRepair empty_reply;
    empty_reply.set_id(message.id());
    empty_reply.set_is_response(true);
    const auto found = ledgers_.find(group);
    if (found == ledgers_.end() || !found->second.requesters.insert(from).second)
        return send(from, group, empty_reply);
    const Served& served = found->second;
    const repair::Request request{{message.cluster_high(), message.cluster_low()},
                                  Index(message.last()),
                                  message.max_bytes()};
    hooks_.run([=, this, id = served.id, open = served.open, damaged = served.damaged,
                is_intact = served.damage.empty(), holders = hooks_.list_holders(group, from)] {
        const repair::Response response =
            open ? respond_from(*open, request, is_intact) : damaged->respond(request);
        pb::LedgerRepair reply = empty_reply;
        reply.mutable_intact_last()->set_epoch(response.intact_last.epoch.value);
        reply.mutable_intact_last()->set_index(response.intact_last.index.value);
        for (const NodeId node : holders) reply.add_holders(node.value);
        for (EntrySpan entries = response.entries; !entries.empty();)
            wire::encode_run(take_run(entries), *reply.add_entries());
        return std::function<void()>([this, from, group, id, reply = std::move(reply)] {
            if (Served* current = find(group, id)) current->requesters.erase(from);
            send(from, group, reply);
        });
    });
}

}  // namespace assent
