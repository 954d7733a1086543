// Applies requests to the arbiter's records and encodes the changes as batches.
#include "arbiter/arbiterd/record_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <random>

#include "common/base/clock.h"
#include "proto/arbiterd.pb.h"

namespace assent::arbiter {

namespace {

// The last contact time is written to disk again once the stored value is this old.
constexpr int64_t kContactPersistIntervalMs = int64_t(3600) * 1000;

ArbiterId generate_arbiter_id() {
    std::random_device device;
    ArbiterId id;
    while (!id) id = ArbiterId(uint64_t(device()) << 32 | device());
    return id;
}

// Appends a cluster to a serialized batch. This works because protobuf merges concatenated
// messages.
void append_to_batch(const ClusterRecord& from, std::string& to) {
    pb::ArbiterBatch batch;
    to_proto(from, batch.add_clusters());
    batch.mutable_clusters(0)->set_secret(from.key.secret);
    batch.AppendToString(&to);
}

void append_to_batch(const ClusterRecord& cluster, ClusterId id, const GroupRecord& from,
                     std::string& to) {
    pb::ArbiterBatch batch;
    to_proto(cluster, id, from, batch.add_groups());
    batch.AppendToString(&to);
}

void append_to_batch(const std::vector<pb::ArbiterToken>& tokens, std::string& to) {
    pb::ArbiterBatch batch;
    batch.mutable_tokens()->mutable_tokens()->Add(tokens.begin(), tokens.end());
    batch.AppendToString(&to);
}

}  // namespace

RecordStore::RecordStore(ledger::Env& env, const std::string& dir, const StoreLimits& limits,
                         Writer::FailedFn on_failed)
    : limits_(limits), started_us_(raw_now_us()) {
    auto lock = env.lock(dir);
    if (!lock) throw Failure(lock.error());
    lock_ = std::move(*lock);
    RecordFile file(env, dir);
    std::map<uint64_t, std::string> identities;
    if (!file.load([&](std::string_view batch) { load(batch, identities); })) {
        if (const Result<void> result = file.replace(""); !result)
            throw Failure(
                fmt::format("cannot create the arbiter's records file: {}", result.error()));
    } else if (const Result<void> result = file.test_disk(); !result) {
        // Otherwise an arbiter that has exited after a failed write would restart and seem healthy.
        throw Failure(
            fmt::format("cannot write the arbiter's records: {}. Check the disk and the system log",
                        result.error()));
    }
    for (auto& [identity, cluster] : clusters_) {
        group_count_ += cluster.groups.size();
        cluster.winner = WinnerSelector(raw_now_us());
    }
    writer_ = std::make_unique<Writer>(std::move(file), limits_.disk_test, std::move(on_failed));
}

RecordStore::~RecordStore() {
    save_confirmed_entries();
    for (auto& [identity, cluster] : clusters_)
        if (cluster.last_contact_ms != cluster.persisted_contact_ms)
            changed_clusters_[&cluster].is_cluster_changed = true;
    writer_->wait();
    poll_writer();
    flush();
}

void RecordStore::load(std::string_view bytes, std::map<uint64_t, std::string>& identities) {
    pb::ArbiterBatch batch;
    const auto cluster_of = [&](uint64_t id) -> ClusterRecord* {
        const auto existing = identities.find(id);
        ClusterRecord* cluster = existing == identities.end() ? nullptr : find(existing->second);
        return cluster && cluster->id.value == id ? cluster : nullptr;
    };
    bool is_valid = batch.ParseFromArray(bytes.data(), int(bytes.size()));
    for (const pb::ArbiterCluster& stored_cluster : batch.clusters()) {
        // A new arbiter ID means that the cluster was removed and added again, so discard its old
        // records.
        if (!cluster_of(stored_cluster.id())) clusters_.erase(stored_cluster.identity());
        from_proto(stored_cluster, clusters_[stored_cluster.identity()]);
        identities[stored_cluster.id()] = stored_cluster.identity();
    }
    for (const pb::ArbiterGroup& stored_group : batch.groups()) {
        ClusterRecord* cluster = cluster_of(stored_group.arbiter());
        is_valid = is_valid && cluster;
        if (cluster)
            cluster->groups[{stored_group.cluster_high(), stored_group.cluster_low()}] =
                group_from_proto(stored_group);
    }
    for (const uint64_t id : batch.removed())
        if (ClusterRecord* cluster = cluster_of(id)) clusters_.erase(cluster->key.identity);
    if (batch.has_tokens()) tokens_.clear();
    for (const pb::ArbiterToken& token : batch.tokens().tokens()) tokens_[token.identity()] = token;
    // The batch passed its checksum, so invalid contents are not caused by disk corruption.
    if (!is_valid)
        throw Failure(
            "the arbiter's records file has invalid contents; it was written by a different or "
            "faulty program");
}

ClusterRecord* RecordStore::find(std::string_view identity) {
    const auto found = clusters_.find(identity);
    return found == clusters_.end() ? nullptr : &found->second;
}

Result<ClusterRecord*> RecordStore::add(const net::TlsKey& key) {
    if (ClusterRecord* existing = find(key.identity)) {
        if (existing->key == key) return existing;
        return Error{
            fmt::format("cluster {} already exists with a different key; remove it from this "
                        "arbiter and then add it again",
                        key.identity)};
    }
    if (clusters_.size() >= limits_.clusters)
        return Error{
            fmt::format("this arbiter has reached its limit of {} clusters", limits_.clusters)};
    ClusterRecord& cluster = clusters_[key.identity];
    cluster.id = generate_arbiter_id();
    cluster.key = key;
    changed_clusters_[&cluster].is_cluster_changed = true;
    return &cluster;
}

void RecordStore::remove(ClusterRecord& cluster) {
    changed_clusters_.erase(&cluster);
    advanced_groups_.erase(&cluster);
    removed_clusters_.push_back(cluster.id);
    group_count_ -= cluster.groups.size();
    clusters_.erase(clusters_.find(cluster.key.identity));
}

std::vector<pb::ArbiterToken> RecordStore::list_tokens() const {
    std::vector<pb::ArbiterToken> valid;
    for (const auto& [identity, token] : tokens_)
        if (find_token(identity)) valid.push_back(token);
    return valid;
}

const pb::ArbiterToken* RecordStore::find_token(const std::string& identity) const {
    const auto found = tokens_.find(identity);
    if (found == tokens_.end() || found->second.expires_ms() <= wall_now_ms()) return nullptr;
    return &found->second;
}

Result<bool> RecordStore::add_token(const pb::ArbiterToken& token) {
    if (find_token(token.identity())) {
        pb::ArbiterToken& known = tokens_.at(token.identity());
        if (known.expires_ms() <= token.expires_ms() &&
            known.remaining_uses() <= token.remaining_uses())
            return false;
        known.set_expires_ms(std::min(known.expires_ms(), token.expires_ms()));
        known.set_remaining_uses(std::min(known.remaining_uses(), token.remaining_uses()));
        are_tokens_changed_ = true;
        return true;
    }
    std::erase_if(tokens_, [this](const auto& entry) { return !find_token(entry.first); });
    if (tokens_.size() >= limits_.tokens)
        return Error{
            fmt::format("this arbiter has reached its limit of {} tokens. Revoke some, or "
                        "use one token for several clusters with --uses",
                        limits_.tokens)};
    tokens_[token.identity()] = token;
    are_tokens_changed_ = true;
    return true;
}

bool RecordStore::revoke_token(const std::string& identity) {
    const bool was_valid = find_token(identity);
    are_tokens_changed_ |= tokens_.erase(identity) > 0;
    return was_valid;
}

Result<void> RecordStore::add_with_token(const net::TlsKey& key, const std::string& token) {
    const pb::ArbiterToken* found = find_token(token);
    const uint32_t uses = found ? found->remaining_uses() : 0;
    const bool is_new = !find(key.identity);
    if (is_new && !uses)
        return Error{"other clusters have already used the token. Create a new one"};
    if (const auto cluster = add(key); !cluster) return Error{cluster.error()};
    if (!is_new) return {};
    tokens_.at(token).set_remaining_uses(uses - 1);
    are_tokens_changed_ = true;
    return {};
}

RecordStore::RequestResult RecordStore::handle_request(ClusterRecord& cluster,
                                                       const wire::ArbiterRequestFrame& request) {
    RequestResult result{{request.id, false, {}, {}}, 0};
    wire::ArbiterResponseFrame& response = result.response;
    const auto existing = cluster.groups.find(request.cluster);
    if (existing != cluster.groups.end()) response.record = existing->second.record;
    const ArbiterRecord before = response.record;
    const auto find_record = [&cluster](const ClusterId& id) -> const ArbiterRecord* {
        const auto found = cluster.groups.find(id);
        return found == cluster.groups.end() ? nullptr : &found->second.record;
    };
    const bool was_verified = existing != cluster.groups.end() && existing->second.is_verified;
    const bool is_waiting =
        !was_verified && raw_now_us() - started_us_ < request.requester.startup_wait_us;
    const bool is_admitted =
        !is_disqualified(before, request.request, request.requester, is_waiting) &&
        (request.is_overdue ||
         cluster.winner.admit_request(request.cluster, request.request, find_record, raw_now_us()));
    response.granted = is_admitted && apply_arbiter_request(response.record, request.request);
    const bool is_verified =
        was_verified || (response.granted && verifies_record(request.request, request.requester));
    response.is_waiting = is_waiting && !is_verified;
    if (existing != cluster.groups.end()) existing->second.is_verified = is_verified;
    if (response.record == before) {
        result.batch = existing == cluster.groups.end() ? 0 : existing->second.batch;
        return result;
    }
    if (existing == cluster.groups.end() &&
        (cluster.groups.size() >= limits_.max_groups_per_cluster ||
         group_count_ >= limits_.groups)) {
        const bool is_cluster_limit = cluster.groups.size() >= limits_.max_groups_per_cluster;
        response = wire::ArbiterResponseFrame();
        response.id = request.id;
        response.refused =
            is_cluster_limit
                ? "this arbiter has reached its limit on the number of groups for this cluster"
                : "this arbiter has reached its limit on the total number of groups";
        return result;
    }
    GroupRecord& group = cluster.groups[request.cluster];
    group_count_ += existing == cluster.groups.end();
    group = {request.group, response.record, next_batch_, is_verified};
    changed_clusters_[&cluster].groups.insert(request.cluster);
    result.batch = next_batch_;
    return result;
}

void RecordStore::record_report(ClusterRecord& cluster, const NodeReport& report) {
    for (const GroupReadiness& reported : report) {
        const auto group = cluster.groups.find(reported.cluster);
        if (group != cluster.groups.end() &&
            advance_confirmed_entry(group->second.record, reported.confirmed,
                                    reported.epoch_digest))
            advanced_groups_[&cluster].insert(reported.cluster);
    }
}

void RecordStore::save_confirmed_entries() {
    for (auto& [cluster, groups] : std::exchange(advanced_groups_, {}))
        changed_clusters_[cluster].groups.merge(groups);
}

void RecordStore::record_contact(ClusterRecord& cluster, const std::string& name) {
    const int64_t now = wall_now_ms();
    cluster.last_contact_ms = now;
    if (cluster.name == name && now - cluster.persisted_contact_ms < kContactPersistIntervalMs)
        return;
    cluster.name = name;
    cluster.persisted_contact_ms = now;
    changed_clusters_[&cluster].is_cluster_changed = true;
}

std::string RecordStore::encode_changes() const {
    std::string batch;
    for (const auto& [cluster, changes] : changed_clusters_) {
        if (changes.is_cluster_changed) append_to_batch(*cluster, batch);
        for (const ClusterId& id : changes.groups)
            append_to_batch(*cluster, id, cluster->groups.at(id), batch);
    }
    pb::ArbiterBatch removals;
    for (const ArbiterId& id : removed_clusters_) removals.add_removed(id.value);
    removals.AppendToString(&batch);
    if (are_tokens_changed_) append_to_batch(list_tokens(), batch);
    return batch;
}

std::string RecordStore::encode_full_state() const {
    std::string batch;
    for (const auto& [identity, cluster] : clusters_) {
        append_to_batch(cluster, batch);
        for (const auto& [id, group] : cluster.groups) append_to_batch(cluster, id, group, batch);
    }
    append_to_batch(list_tokens(), batch);
    return batch;
}

void RecordStore::flush() {
    if (!has_changes() || durable_batch_ + 1 != next_batch_) return;
    std::string batch = encode_changes();
    const bool is_full_state = batch.size() > writer_->available_bytes();
    if (is_full_state) batch = encode_full_state();
    changed_clusters_.clear();
    removed_clusters_.clear();
    are_tokens_changed_ = false;
    ++next_batch_;
    writer_->write(std::move(batch), is_full_state);
}

void RecordStore::poll_writer() {
    writer_->completion_event().drain();
    if (writer_->is_idle()) durable_batch_ = next_batch_ - 1;
}

}  // namespace assent::arbiter
