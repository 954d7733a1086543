#include "consensus/core/clients.h"

#include <algorithm>

#include "consensus/core/digest.h"

namespace assent {

void ClientTable::record_decided(const DecidedEntry& decided_entry, uint32_t hash) {
    const Entry& entry = *decided_entry.entry;
    if (entry.kind == EntryKind::write) {
        if (!decided_entry.cancel) last_confirmed_ = entry.index;
        if (entry.client.random == 0 || is_expired(entry.client)) return;
        Client& client = mark_active(entry.client, entry.index);
        client.first_unanswered = std::max(client.first_unanswered, entry.first_unanswered);
        RecordedOutcome decided{Outcome::confirmed, hash ? hash : hash_write_data(entry.data),
                                entry.index};
        if (decided_entry.cancel)
            decided = {Outcome::cancelled, decided.hash, decided_entry.cancel->index};
        record_outcome(client, entry.sequence, decided);
    } else if (entry.kind == EntryKind::cancel && !entry.cancel.index &&
               entry.cancel.client.random != 0) {
        if (is_expired(entry.cancel.client)) return;
        record_outcome(mark_active(entry.cancel.client, entry.index), entry.cancel.sequence,
                       {Outcome::cancelled, 0, entry.index});
    }
}

// The last write of an evicted client is at or below the horizon, so a client that was created
// after the horizon must be new. An older client that is missing from the table is not added again,
// because the outcomes of its earlier writes are lost.
bool ClientTable::is_expired(const ClientId& id) const {
    return horizon_ && id.creation_index <= horizon_ && !clients_.count(id);
}

RecordedOutcome ClientTable::find(const ClientId& id, uint64_t sequence) const {
    auto found = clients_.find(id);
    if (found == clients_.end())
        return {is_expired(id) ? Outcome::unknown : Outcome::none, 0, Index()};
    const Client& client = found->second;
    const auto outcome = client.outcomes.find(sequence);
    if (outcome != client.outcomes.end()) return outcome->second;
    if (sequence < client.first_unanswered) return {Outcome::unknown, 0, Index()};
    return {};
}

bool ClientTable::has_confirmed_after(const ClientId& id, uint64_t sequence) const {
    const auto found = clients_.find(id);
    if (found == clients_.end()) return false;
    const auto& outcomes = found->second.outcomes;
    return std::any_of(outcomes.upper_bound(sequence), outcomes.end(), [](const auto& later) {
        return later.second.outcome == Outcome::confirmed;
    });
}

ClientTable::Client& ClientTable::mark_active(const ClientId& id, Index index) {
    auto [it, inserted] = clients_.try_emplace(id);
    Client& client = it->second;
    if (inserted) {
        client.lru_position = lru_order_.insert(lru_order_.end(), id);
    } else {
        lru_order_.splice(lru_order_.end(), lru_order_, client.lru_position);
    }
    client.last_written = index;
    if (clients_.size() > max_clients_) evict_oldest();
    return client;
}

void ClientTable::evict_oldest() {
    auto oldest = clients_.find(lru_order_.front());
    horizon_ = std::max(horizon_, oldest->second.last_written);
    total_outcomes_ -= oldest->second.outcomes.size();
    clients_.erase(oldest);
    lru_order_.pop_front();
}

void ClientTable::record_outcome(Client& client, uint64_t sequence, RecordedOutcome decided) {
    total_outcomes_ -= client.outcomes.size();
    if (sequence >= client.first_unanswered) client.outcomes.insert(sequence, decided);
    while (client.outcomes.size() > max_outcomes_) {
        client.first_unanswered =
            std::max(client.first_unanswered, client.outcomes.begin()->first + 1);
        client.outcomes.erase(client.outcomes.begin());
    }
    while (!client.outcomes.empty() && client.outcomes.begin()->first < client.first_unanswered)
        client.outcomes.erase(client.outcomes.begin());
    total_outcomes_ += client.outcomes.size();
    while (total_outcomes_ > kMaxTotalOutcomes && clients_.size() > 1) evict_oldest();
}

ClientRecords ClientTable::records() const {
    ClientRecords result{horizon_, {}};
    result.clients.reserve(clients_.size());
    for (const ClientId& id : lru_order_) {
        const Client& client = clients_.at(id);
        result.clients.push_back({id,
                                  client.first_unanswered,
                                  client.last_written,
                                  {client.outcomes.begin(), client.outcomes.end()}});
    }
    return result;
}

void ClientTable::restore(const ClientRecords& records) {
    last_confirmed_ = {};
    for (const ClientRecord& client : records.clients) {
        for (const auto& [sequence, recorded] : client.outcomes) {
            if (recorded.outcome == Outcome::confirmed)
                last_confirmed_ = std::max(last_confirmed_, recorded.index);
        }
    }
    horizon_ = records.horizon;
    clients_.clear();
    lru_order_.clear();
    total_outcomes_ = 0;
    for (const ClientRecord& record : records.clients) {
        const auto [it, inserted] = clients_.try_emplace(record.id);
        if (!inserted) continue;
        it->second = {record.first_unanswered,
                      record.last_written,
                      {},
                      lru_order_.insert(lru_order_.end(), record.id)};
        for (const auto& [sequence, outcome] : record.outcomes)
            it->second.outcomes.insert(sequence, outcome);
        total_outcomes_ += it->second.outcomes.size();
    }
}

uint64_t ClientTable::digest() const {
    uint64_t sum = horizon_.value;
    auto mix = [&sum](uint64_t v) { sum = (sum ^ v) * 0x100000001b3ULL; };
    for (const ClientId& id : lru_order_) {
        const Client& client = clients_.at(id);
        mix(id.creation_index.value);
        mix(id.random);
        mix(client.first_unanswered);
        for (const auto& [sequence, decided] : client.outcomes) {
            mix(sequence);
            mix(static_cast<uint64_t>(decided.outcome));
            mix(decided.index.value);
            mix(decided.hash);
        }
    }
    return sum;
}

}  // namespace assent
