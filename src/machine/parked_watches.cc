#include "machine/parked_watches.h"

#include "machine/hash.h"
#include "machine/handle_helpers.h"
#include "machine/protocol.h"

namespace assent::machine {

namespace {

constexpr size_t kMaxParkedWatches = 32'768;
constexpr size_t kMaxParkedBytes = 64 << 20;
// A query with more topics counts as depending on everything.
constexpr size_t kMaxTopicsPerWatch = 256;
// The queries of watches run in slices, and take at most a quarter of the replica's time.
constexpr std::chrono::milliseconds kSliceDuration{2};
constexpr int kPausePerSlice = 3;

uint64_t hash_result(const pb::MachineResult& result, uint64_t history) {
    const uint64_t hash = hash_bytes(result.value(), history + result.status());
    return hash_bytes(result.message(), hash_bytes(result.error_name(), hash)) | 1;
}

}  // namespace

void ParkedWatches::start(uint64_t token, const pb::MachineQuery& query, Sender sender) {
    Watch watch{query.calls(0),
                query.client(),
                query.watch().id(),
                std::move(sender),
                query.watch().known_hash(),
                lib::Clock::now() + std::chrono::milliseconds(kMaxWatchWaitMs),
                query.ByteSizeLong()};
    if (run_query(token, watch)) return;
    if (watches_.size() >= kMaxParkedWatches || total_bytes_ >= kMaxParkedBytes) {
        const char* error = "the replica has too many watches. Connect the client to another node";
        return require_response_sent(assent_answer(handle_, token, error, nullptr, 0));
    }
    require_response_sent(assent_query_park(handle_, token));
    total_bytes_ += watch.bytes;
    tokens_[{watch.client, watch.id}] = token;
    subscribe(token, watches_[token] = std::move(watch));
}

void ParkedWatches::cancel(uint64_t client, uint64_t id) {
    if (const auto found = tokens_.find({client, id}); found != tokens_.end())
        answer_unchanged(watches_.find(found->second));
}

void ParkedWatches::answer_unchanged(std::map<uint64_t, Watch>::iterator watch) {
    pb::MachineReply reply;
    reply.set_result_hash(watch->second.known_hash);
    send_reply(watch->first, reply);
    remove(watch);
}

bool ParkedWatches::run_query(uint64_t token, Watch& watch) {
    pb::MachineReply reply;
    watch.topics.clear();
    {
        const QueryScope scope(handle_, token);
        machine_.run_query(watch.call, watch.client, watch.sender, *reply.add_results(),
                           &watch.topics);
    }
    if (watch.topics.size() > kMaxTopicsPerWatch) watch.topics = {};
    reply.set_result_hash(hash_result(reply.results(0), history_));
    if (reply.result_hash() == watch.known_hash) return false;
    reply.set_history(history_);
    send_reply(token, reply);
    return true;
}

void ParkedWatches::send_reply(uint64_t token, const pb::MachineReply& reply) const {
    const std::string bytes = reply.SerializeAsString();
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
    tokens_.erase({watch->second.client, watch->second.id});
    total_bytes_ -= watch->second.bytes;
    watches_.erase(watch);
}

void ParkedWatches::schedule(uint64_t token) {
    if (!std::exchange(watches_.at(token).is_scheduled, true)) scheduled_.push_back(token);
}

void ParkedWatches::observe_write() {
    is_general_outdated_ = !general_.empty();
    for (const uint64_t topic : machine_.notified_topics()) {
        for (auto it = subscriptions_.lower_bound({topic, 0});
             it != subscriptions_.end() && it->first == topic; it = subscriptions_.erase(it))
            schedule(it->second);
    }
}

void ParkedWatches::schedule_all() {
    for (const auto& [token, watch] : watches_) schedule(token);
}

void ParkedWatches::set_history(uint64_t history) {
    if (std::exchange(history_, history) != history) schedule_all();
}

void ParkedWatches::clear() {
    while (!watches_.empty()) remove(watches_.begin());
    scheduled_.clear();
}

lib::Time ParkedWatches::tick(lib::Time now) {
    while (!watches_.empty() && watches_.begin()->second.expiry <= now)
        answer_unchanged(watches_.begin());
    if (now >= pause_end_) run_scheduled(now);
    const lib::Time expiry = watches_.empty() ? lib::kNever : watches_.begin()->second.expiry;
    return scheduled_.empty() && !is_general_outdated_ ? expiry : std::min(expiry, pause_end_);
}

// A scheduled watch is unsubscribed until it has run, so further writes cost nothing for it.
void ParkedWatches::run_scheduled(lib::Time now) {
    if (std::exchange(is_general_outdated_, false)) {
        while (!general_.empty()) schedule(general_.extract(general_.begin()).value());
    }
    lib::Time end = now;
    for (; !scheduled_.empty() && end - now < kSliceDuration; end = lib::Clock::now()) {
        const auto found = watches_.find(scheduled_.front());
        scheduled_.pop_front();
        if (found == watches_.end()) continue;
        auto& [token, watch] = *found;
        watch.is_scheduled = false;
        unsubscribe(token, watch);
        run_query(token, watch) ? remove(found) : subscribe(token, watch);
    }
    pause_end_ = end + kPausePerSlice * (end - now);
}

}  // namespace assent::machine
