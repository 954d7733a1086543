#include "machine/runtime/parked_watches.h"

#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/handle_helpers.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

constexpr size_t kMaxParkedWatches = 32'768;
constexpr size_t kMaxParkedBytes = 64 << 20;
// A query with more topics counts as depending on everything.
constexpr size_t kMaxTopicsPerWatch = 256;
// The limits for the results that are kept for sharing, and for the replies from one result.
constexpr size_t kMaxEvaluationBytes = 16 << 20;
constexpr size_t kMaxBurstBytes = 16 << 20;
// Watches run in slices. They take at most a quarter of the replica's time, and at most a tenth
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
    {
        const QueryScope scope(handle_, token);
        machine_.run_query(watch.call, watch.client, watch.sender, *reply.add_results(),
                           &dependencies);
    }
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

size_t ParkedWatches::serve_next() {
    const uint64_t first = scheduled_.begin()->second;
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
    watch.has_run = true;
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
    total_bytes_ -= watch->second.bytes;
    watches_.erase(watch);
}

void ParkedWatches::schedule(uint64_t token) {
    Watch& watch = watches_.at(token);
    if (watch.turn) return;
    scheduled_[watch.turn = ++last_turn_] = token;
    scheduled_by_identity_.emplace(watch.identity, token);
}

void ParkedWatches::unschedule(uint64_t token, Watch& watch) {
    scheduled_.erase(std::exchange(watch.turn, 0));
    scheduled_by_identity_.erase({watch.identity, token});
}

void ParkedWatches::observe_write() {
    forget_evaluations();
    busy_until_ = lib::Clock::now() + kMaxWriteGap;
    is_general_outdated_ = !general_.empty();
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

lib::Time ParkedWatches::next_slice() const {
    return std::max(idle_pause_end_, std::min(busy_pause_end_, busy_until_));
}

lib::Time ParkedWatches::tick(lib::Time now) {
    while (!watches_.empty() && watches_.begin()->second.expiry() <= now)
        answer_unchanged(watches_.begin());
    if (now >= next_slice()) run_scheduled(now);
    const lib::Time expiry = watches_.empty() ? lib::kNever : watches_.begin()->second.expiry();
    return scheduled_.empty() && !is_general_outdated_ ? expiry : std::min(expiry, next_slice());
}

// A scheduled watch is unsubscribed until it has run, so further writes cost nothing for it.
void ParkedWatches::run_scheduled(lib::Time now) {
    if (std::exchange(is_general_outdated_, false)) {
        while (!general_.empty()) schedule(general_.extract(general_.begin()).value());
    }
    if (scheduled_.empty()) return;
    // A temporary failure of a query, such as a lack of memory, must not last until the next write.
    if (now >= evaluations_expiry_) {
        forget_evaluations();
        evaluations_expiry_ = now + std::chrono::milliseconds(kMaxWatchWaitMs);
    }
    lib::Time end = now;
    int replies = 0;
    for (; !scheduled_.empty() && end - now < kSliceDuration; end = lib::Clock::now())
        replies += int(serve_next());
    const lib::Clock::duration cost = end - now + replies * kReplyCost;
    idle_pause_end_ = end + kIdlePausePerSlice * (end - now);
    busy_pause_end_ = end + std::min(kBusyPausePerSlice * cost, kMaxBusyPause);
}

}  // namespace assent::machine
