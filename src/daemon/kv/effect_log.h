// Records which recent writes were refused, and which keys were deleted with their leases, because
// a watch can derive neither from the ledger. The records are part of the replicated state, so that
// a watch can resume on any node, also after a restart or a snapshot.
#pragma once

#include <map>
#include <mutex>
#include <optional>

#include "daemon/app/write_effect.h"
#include "daemon/kv/store.h"

namespace assent::kv {

// The limit on the memory of all records. It must be the same on every node and in every version.
constexpr uint64_t kMaxEffectBytes = 32 << 20;

// Only find() is thread-safe.
class EffectLog {
  public:
    // `store` must outlive this object.
    explicit EffectLog(KvStore& store) : store_(store) {}

    // Returns the effect that a stored record describes, or nothing if the record is invalid.
    static std::optional<WriteEffect> decode(std::string_view record);

    // Replaces the records in memory by those in the store, which has applied the writes up to
    // `applied`, and has discarded the records up to `discarded`.
    void load(Index applied, Index discarded);
    // These two functions add a record, and discard the oldest ones if the limit is exceeded.
    void record_refusal(Index index) { add(index, {WriteEffect::Kind::refused}); }
    void record_deletion(Index index, const std::vector<std::string>& keys) {
        add(index, {WriteEffect::Kind::performed, std::make_shared<PackedKeys>(keys)});
    }
    // Declares that the records up to `applied` are complete.
    void set_applied(Index applied);

    WriteEffect find(Index index) const;

  private:
    void add(Index index, const WriteEffect& effect);

    KvStore& store_;
    uint64_t bytes_ = 0;
    // Guards changes of the following members. It is never held during a call to the store.
    mutable std::mutex mutex_;
    std::map<Index, WriteEffect> effects_;
    Index discarded_;
    Index applied_;
};

}  // namespace assent::kv
