#include "machine/runtime/parked_watches.h"

#include <algorithm>

#include "machine/runtime/framing.h"
#include "machine/runtime/handle_helpers.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

constexpr size_t kMaxParkedWatches = 32'768;
constexpr size_t kMaxParkedBytes = 64 << 20;
// Further methods share one lane for each cost.
constexpr size_t kMaxLanes = 256;
// A query with more topics counts as depending on everything.
constexpr size_t kMaxTopicsPerWatch = 256;
// The limits for the results that are kept for sharing, and for the replies from one result.
constexpr size_t kMaxEvaluationBytes = 16 << 20;
constexpr size_t kMaxBurstBytes = 16 << 20;
// Watches run in slices. They take about a quarter of the replica's time, and about a tenth
// while writes follow each other within kMaxWriteGap.
constexpr std::chrono::milliseconds kSliceDuration{2};
constexpr int kIdlePausePerSlice = 3;
constexpr int kBusyPausePerSlice = 9;
constexpr std::chrono::milliseconds kMaxWriteGap{50};
constexpr lib::Clock::duration kMaxBusyPause = std::chrono::seconds(5);
// The estimated time that a reply and the next read take outside the slice, mostly in the daemon.
constexpr std::chrono::microseconds kReplyCost{40};

uint64_t hash_result(const pb::MachineResult& result, uint64_t history) {
    const uint64_t hash = hash_bytes(result.value(), history + result.status());
    return hash_bytes(result.message(), hash_bytes(result.error_name(), hash)) | 1;
}

}  // namespace

// A result that has not been checked must not be reported as unchanged. Such a read is left to time
// out, so that its client reports lost contact.
lib::Time ParkedWatches::Watch::expiry() const {
    return arrival + std::chrono::milliseconds(has_run ? kMaxWatchWaitMs : kWatchReadTimeoutMs);
}

void ParkedWatches::start(uint64_t token, const pb::MachineQuery& query, Sender sender) {
    if (watches_.size() >= kMaxParkedWatches || total_bytes_ >= kMaxParkedBytes) {
        const char* error = "the replica has too many watches. Connect the client to another node";
        return require_response_sent(assent_answer(handle_, token, error, nullptr, 0));
    }
    require_response_sent(assent_query_park(handle_, token));
    Watch& watch = watches_[token] = {query.calls(0),
                                      query.client(),
                                      query.watch().id(),
                                      std::move(sender),
                                      query.watch().known_hash(),
                                      lib::Clock::now()};
    const auto extend_identity = [&watch](std::string_view first, std::string_view second) {
        for (const std::string_view part : {first, second})
            watch.identity.append(encode_u64(part.size())).append(part);
        return watch.identity.size();
    };
    const pb::MachineCall& call = watch.call;
    watch.identity = encode_u64(uint64_t{call.version()} << 1 | call.is_version_assumed());
    watch.prefix_lengths = {extend_identity(call.method(), call.arguments()),
                            extend_identity(watch.sender.principal, call.on_behalf_of()),
                            extend_identity(encode_u64(watch.client), call.idempotency_key())};
    watch.call_hash =
        hash_bytes(std::string_view(watch.identity).substr(0, watch.prefix_lengths[0]));
    expiries_.emplace(watch.expiry(), token);
    watch.bytes = query.ByteSizeLong() + watch.identity.size();
    total_bytes_ += watch.bytes;
    tokens_[{watch.client, watch.id}] = token;
    schedule(token);
}

void ParkedWatches::cancel(uint64_t client, uint64_t id) {
    if (const auto found = tokens_.find({client, id}); found != tokens_.end())
        answer_unchanged(watches_.find(found->second));
}

void ParkedWatches::answer_unchanged(std::map<uint64_t, Watch>::iterator watch) {
    pb::MachineReply reply;
    reply.set_result_hash(watch->second.known_hash | 1);
    send_reply(watch->first, reply.SerializeAsString());
    remove(watch);
}

const ParkedWatches::Evaluations::value_type& ParkedWatches::evaluate(uint64_t token,
                                                                      const Watch& watch) {
    for (const size_t length : watch.prefix_lengths) {
        const auto found = evaluations_.find(std::string_view(watch.identity).substr(0, length));
        if (found != evaluations_.end()) return *found;
    }
    pb::MachineReply reply;
    Dependencies dependencies;
    const lib::Time start = lib::Clock::now();
    {
        const QueryScope scope(handle_, token);
        machine_.run_query(watch.call, watch.client, watch.sender, *reply.add_results(),
                           &dependencies);
    }
    if (costs_.size() >= 2 * kMaxParkedWatches) costs_.clear();
    costs_[watch.call_hash] = lib::Clock::now() - start < kSliceDuration ? Cost::low : Cost::high;
    reply.set_result_hash(hash_result(reply.results(0), history_));
    reply.set_history(history_);
    Evaluation evaluation{reply.result_hash(), reply.SerializeAsString(), {}};
    if (dependencies.topics.size() <= kMaxTopicsPerWatch)
        evaluation.topics = std::move(dependencies.topics);
    if (evaluation_bytes_ >= kMaxEvaluationBytes) forget_evaluations();
    evaluation_bytes_ += sizeof evaluation + watch.bytes + evaluation.encoded_reply.size() +
                         evaluation.topics.size() * sizeof(uint64_t);
    std::string prefix = watch.identity.substr(0, watch.prefix_lengths[dependencies.scope]);
    return *evaluations_.emplace(std::move(prefix), std::move(evaluation)).first;
}

void ParkedWatches::forget_evaluations() {
    evaluations_.clear();
    evaluation_bytes_ = 0;
}

size_t ParkedWatches::serve_next(const Lane& lane) {
    const uint64_t first = lane.scheduled.begin()->second;
    const auto& [prefix, evaluation] = evaluate(first, watches_.at(first));
    size_t replies = serve(first, evaluation);
    auto next = scheduled_by_identity_.lower_bound({prefix, 0});
    while (next != scheduled_by_identity_.end() && next->first.starts_with(prefix) &&
           replies * evaluation.encoded_reply.size() < kMaxBurstBytes)
        replies += serve((next++)->second, evaluation);
    return replies;
}

bool ParkedWatches::serve(uint64_t token, const Evaluation& evaluation) {
    const auto found = watches_.find(token);
    Watch& watch = found->second;
    if (evaluation.hash != watch.known_hash) {
        send_reply(token, evaluation.encoded_reply);
        remove(found);
        return true;
    }
    unschedule(token, watch);
    unsubscribe(token, watch);
    watch.topics = evaluation.topics;
    if (!watch.has_run) {
        expiries_.erase({watch.expiry(), token});
        watch.has_run = true;
        expiries_.emplace(watch.expiry(), token);
    }
    subscribe(token, watch);
    return false;
}

void ParkedWatches::send_reply(uint64_t token, std::string_view bytes) const {
    require_response_sent(assent_answer(handle_, token, nullptr, bytes.data(), bytes.size()));
}

void ParkedWatches::subscribe(uint64_t token, const Watch& watch) {
    if (watch.topics.empty()) general_.insert(token);
    for (const uint64_t topic : watch.topics) subscriptions_.emplace(topic, token);
}

void ParkedWatches::unsubscribe(uint64_t token, const Watch& watch) {
    general_.erase(token);
    for (const uint64_t topic : watch.topics) subscriptions_.erase({topic, token});
}

void ParkedWatches::remove(std::map<uint64_t, Watch>::iterator watch) {
    unsubscribe(watch->first, watch->second);
    unschedule(watch->first, watch->second);
    tokens_.erase({watch->second.client, watch->second.id});
    expiries_.erase({watch->second.expiry(), watch->first});
    total_bytes_ -= watch->second.bytes;
    watches_.erase(watch);
}

void ParkedWatches::schedule(uint64_t token) {
    Watch& watch = watches_.at(token);
    if (watch.lane) return;
    const auto known = costs_.find(watch.call_hash);
    std::pair key(known == costs_.end() ? Cost::unknown : known->second,
                  hash_bytes(watch.call.method()));
    if (lanes_.size() >= kMaxLanes && !lanes_.contains(key)) key.second = 0;
    watch.lane = &lanes_[key];
    watch.lane->scheduled[watch.turn = ++last_turn_] = token;
    scheduled_by_identity_.emplace(watch.identity, token);
}

void ParkedWatches::unschedule(uint64_t token, Watch& watch) {
    if (watch.lane) std::exchange(watch.lane, nullptr)->scheduled.erase(watch.turn);
    scheduled_by_identity_.erase({watch.identity, token});
}

// A scheduled watch is unsubscribed until it has run, so further writes cost nothing for it.
void ParkedWatches::observe_write() {
    forget_evaluations();
    busy_until_ = lib::Clock::now() + kMaxWriteGap;
    while (!general_.empty()) schedule(general_.extract(general_.begin()).value());
    for (const uint64_t topic : machine_.notified_topics()) {
        for (auto it = subscriptions_.lower_bound({topic, 0});
             it != subscriptions_.end() && it->first == topic; it = subscriptions_.erase(it))
            schedule(it->second);
    }
}

void ParkedWatches::schedule_all() {
    forget_evaluations();
    for (const auto& [token, watch] : watches_) schedule(token);
}

void ParkedWatches::set_history(uint64_t history) {
    if (std::exchange(history_, history) != history) schedule_all();
}

void ParkedWatches::clear() {
    while (!watches_.empty()) remove(watches_.begin());
}

lib::Time ParkedWatches::next_slice(const Lane& lane) const {
    return std::max(lane.idle_pause_end, std::min(lane.busy_pause_end, busy_until_));
}

// Only one slice runs, so that writes and cheap watches wait for at most one slow query.
lib::Time ParkedWatches::tick(lib::Time now) {
    while (!expiries_.empty() && expiries_.begin()->first <= now)
        answer_unchanged(watches_.find(expiries_.begin()->second));
    const auto is_due = [&](const auto& entry) { return next_slice(entry.second) <= now; };
    std::erase_if(lanes_, [&](const auto& entry) {
        return entry.second.scheduled.empty() && is_due(entry);
    });
    if (const auto due = std::ranges::find_if(lanes_, is_due); due != lanes_.end())
        run_slice(due->second, now);
    lib::Time next = expiries_.empty() ? lib::kNever : expiries_.begin()->first;
    for (const auto& [key, lane] : lanes_)
        if (!lane.scheduled.empty()) next = std::min(next, std::max(now, next_slice(lane)));
    return next;
}

void ParkedWatches::run_slice(Lane& lane, lib::Time now) {
    // A temporary failure of a query, such as a lack of memory, must not last until the next write.
    if (now >= evaluations_expiry_) {
        forget_evaluations();
        evaluations_expiry_ = now + std::chrono::milliseconds(kMaxWatchWaitMs);
    }
    const lib::Time start = lib::Clock::now();
    lib::Time end = start;
    int replies = 0;
    for (; !lane.scheduled.empty() && end - start < kSliceDuration; end = lib::Clock::now())
        replies += int(serve_next(lane));
    // The lanes that are pausing divide the time, so that more methods do not take more of it.
    int shares = 1;
    for (const auto& [key, other] : lanes_) shares += &other != &lane && other.busy_pause_end > end;
    const lib::Clock::duration cost = end - start + replies * kReplyCost;
    lane.idle_pause_end = end + shares * kIdlePausePerSlice * (end - start);
    lane.busy_pause_end = end + shares * std::min(kBusyPausePerSlice * cost, kMaxBusyPause);
}

}  // namespace assent::machine
