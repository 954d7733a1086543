// The results of the commands that had an idempotency key. They are part of the replicated state,
// so a retry finds the first result on any node and after any restart. Times are readings of the
// clock of the timers. The class is deterministic, and not thread-safe.
#pragma once

#include <deque>
#include <map>
#include <string>
#include <string_view>

#include "proto/machine.pb.h"

namespace assent::machine {

class KeptResults {
  public:
    using Entry = pb::MachineState::KeptResult;

    // A result is kept for the maximum time unless its space is needed, but never for less than
    // the minimum.
    static constexpr uint64_t kMinAgeUs = 600'000'000;
    static constexpr uint64_t kMaxAgeUs = 86'400'000'000;
    static constexpr size_t kMaxBytes = 64 << 20;
    static constexpr size_t kMaxBytesPerPrincipal = 16 << 20;
    static constexpr size_t kMaxValueBytes = 64 << 10;

    KeptResults() = default;
    // A copy is not possible, because `by_key_` points into `entries_`. A move keeps the elements.
    KeptResults(KeptResults&&) = default;
    KeptResults& operator=(KeptResults&&) = default;

    // Returns null if the key is unknown.
    const Entry* find(std::string_view principal, std::string_view key) const;
    // Forgets results that are older than the maximum.
    void expire(uint64_t now_us);
    // Forgets results that are older than the minimum until `principal` may add one. Returns false
    // if that is not enough.
    bool make_room(const std::string& principal, uint64_t now_us);
    // Adds a result under a new key. A value above the maximum size is replaced with an error.
    void add(Entry entry);

    // Returns all results, oldest first.
    const std::deque<Entry>& entries() const { return entries_; }

  private:
    void remove_oldest();

    std::deque<Entry> entries_;
    // By principal and key.
    std::map<std::pair<std::string_view, std::string_view>, const Entry*> by_key_;
    std::map<std::string, size_t> bytes_by_principal_;
    size_t total_bytes_ = 0;
};

}  // namespace assent::machine
