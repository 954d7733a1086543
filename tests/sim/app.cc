#include "app.h"

#include <span>

#include "common/codec/kv_requests.h"

namespace assent::sim {

App::App(Random& random, Checks checks) : random_(random), checks_(std::move(checks)) { open(); }

size_t App::apply(const std::vector<EntryPtr>& entries, std::vector<AppliedResult>& results) {
    // Apply placeholders up to the snapshot's index in the same batch as the new entries. Flushing
    // the placeholders alone would create a state that no other node has.
    std::vector<EntryPtr> batch;
    for (Index i = next(machine_->applied()); i <= loaded_; i = next(i))
        batch.push_back(make_placeholder_entry(i));
    const size_t placeholders = batch.size();
    batch.insert(batch.end(), entries.begin(), entries.end());
    const size_t before = results.size();
    const size_t done = machine_->apply(batch, results) - placeholders;
    for (const EntryPtr& entry : std::span(entries).first(done)) {
        checks_.on_apply(*entry);
        if (entry->kind != EntryKind::write) continue;
        writes_.emplace_back(entry->index, kv::decode_write(entry->data)->key);
        written_[writes_.back().second] = entry->index;
    }
    for (size_t i = before; i < results.size(); ++i)
        checks_.compare(results[i].index, false, std::hash<std::string>()(results[i].result));
    checks_.compare(applied(), true, machine_->digest());
    if (random_.one_in(3)) store_.flush(random_.below(store_.unflushed() + 1));
    return done;
}

void App::crash() {
    store_.crash();
    open();
}

// Creates the state machine from the current contents of the store.
void App::open() {
    machine_ = std::make_unique<kv::Machine>(store_, kv::Limits());
    while (!writes_.empty() && writes_.back().first > applied()) writes_.pop_back();
    written_.clear();
    for (const auto& [index, key] : writes_) written_[key] = index;
}

Result<void> App::install_snapshot(Index index, const ClusterId& cluster) {
    auto installed = machine_->install_snapshot(index, cluster);
    if (!installed) return installed;
    loaded_ = index;
    checks_.compare(applied(), true, machine_->digest());
    writes_ = checks_.writes(index);
    written_.clear();
    for (const auto& [at, key] : writes_) written_[key] = at;
    return {};
}

void App::wipe() {
    store_ = MemoryStore();
    loaded_ = Index();
    crash();
}

void App::restore(const Copy& copy) {
    store_ = copy.store;
    writes_ = copy.writes;
    loaded_ = copy.loaded;
    crash();
}

AppValue App::get(const std::string& key) const {
    const auto result = kv::decode_get(*machine_->query(kv::encode_get(key), applied()));
    const auto written = written_.find(key);
    return {result->value.value_or(""), result->value.has_value(),
            written == written_.end() ? Index() : written->second};
}

bool App::has_claims() const {
    pb::KvQuery query;
    query.mutable_locks();
    pb::KvAnswer result;
    result.ParseFromString(*machine_->query(query.SerializeAsString(), applied()));
    return !result.leases().empty();
}

EntryPtr make_placeholder_entry(Index index) {
    auto placeholder = std::make_shared<Entry>();
    placeholder->index = index;
    placeholder->kind = EntryKind::cancel;
    return placeholder;
}

}  // namespace assent::sim
