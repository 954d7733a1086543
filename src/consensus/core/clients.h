// The replicated client table, which records the outcome of each client's writes so that a retry is
// not executed twice (rule R10). Every node updates it in index order as entries are decided.
// Eviction depends only on the entries, so the table is identical on all nodes.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <utility>
#include <vector>

#include "consensus/core/sequence_window.h"
#include "consensus/core/types.h"

namespace assent {

enum class Outcome : uint8_t {
    // The write has not been decided and may still be proposed.
    none,
    // The write was confirmed at RecordedOutcome::index.
    confirmed,
    // The write was cancelled by the CANCEL entry at RecordedOutcome::index.
    cancelled,
    // The outcome or the client has been evicted from the table.
    unknown,
};

struct RecordedOutcome {
    Outcome outcome = Outcome::none;
    // The result of hash_write_data(), or 0 if there was no data or the hash is unknown.
    uint32_t hash = 0;
    Index index;
};

// One client's row of the table, in the form in which it is stored and sent.
struct ClientRecord {
    ClientId id;
    uint64_t first_unanswered = 1;
    Index last_written;
    // Sorted by sequence number.
    std::vector<std::pair<uint64_t, RecordedOutcome>> outcomes;
};
struct ClientRecords {
    Index horizon;
    // The least recently active client comes first.
    std::vector<ClientRecord> clients;
};

// The maximum total number of outcomes across all clients. When it is exceeded, the least recently
// active client is evicted.
constexpr size_t kMaxTotalOutcomes = 262'144;

class ClientTable {
  public:
    ClientTable(uint32_t max_clients, uint32_t max_outcomes)
        : max_clients_(max_clients), max_outcomes_(max_outcomes) {}

    // Records the next decided entry. Only WRITE and CANCEL entries change the table. Pass the hash
    // of a write's data if it is known, because the data is usually no longer in the CPU cache.
    void record_decided(const DecidedEntry& decided_entry, uint32_t hash = 0);
    RecordedOutcome find(const ClientId& client, uint64_t sequence) const;
    // Returns whether the table records a confirmed write from `client` with a sequence number
    // above `sequence`.
    bool has_confirmed_after(const ClientId& client, uint64_t sequence) const;
    ClientRecords records() const;
    // Replaces the contents of the table.
    void restore(const ClientRecords& records);
    // Returns a digest of the whole table, which is used to compare replicas.
    uint64_t digest() const;
    size_t size() const { return clients_.size(); }
    Index horizon() const { return horizon_; }
    // Returns the index of the last confirmed write. After restore(), it can be lower.
    Index last_confirmed() const { return last_confirmed_; }

  private:
    struct Client {
        uint64_t first_unanswered = 1;
        Index last_written;
        SequenceWindow<RecordedOutcome> outcomes;
        std::list<ClientId>::iterator lru_position;
    };
    bool is_expired(const ClientId& id) const;
    Client& mark_active(const ClientId& id, Index index);
    void record_outcome(Client& client, uint64_t sequence, RecordedOutcome decided);
    void evict_oldest();

    uint32_t max_clients_;
    uint32_t max_outcomes_;
    // The highest index at which any evicted client has written.
    Index horizon_;
    Index last_confirmed_;
    // An ordered map is used because clients choose their IDs and could provoke hash collisions.
    std::map<ClientId, Client> clients_;
    // The least recently active client comes first.
    std::list<ClientId> lru_order_;
    // The total number of outcomes across all clients.
    size_t total_outcomes_ = 0;
};

}  // namespace assent
