// The built-in key-value application, which combines the kv state machine with a RocksDB store.
#pragma once

#include "daemon/kv/digest.h"
#include "daemon/kv/machine.h"
#include "daemon/kv/rocks_store.h"

namespace assent::kv {

struct KvOptions : Limits, RocksOptions {};

// This is a base class of Kv, because the store must be opened before the machine reads it.
struct RocksStoreOwner {
    explicit RocksStoreOwner(const RocksOptions& options) : rocks_(options) {}
    RocksStore rocks_;
};

class Kv : private RocksStoreOwner, public Machine {
  public:
    // Opens or creates the store, and verifies the checksums of all its files. Throws DamagedStore,
    // or Failure with the directory and recovery instructions for any other error.
    explicit Kv(const KvOptions& options)
        : RocksStoreOwner(options), Machine(rocks_, options, &rocks_.value_sizes()) {
        rocks_.set_initial_index(applied());
    }

    bool poll_ready() override { return rocks_.poll_ready(); }
    int64_t last_progress_us() const override { return rocks_.last_progress_us(); }
    void end_prefetch() override { rocks_.end_prefetch(); }
    void request_flush() override { rocks_.request_flush(); }
    void begin_shutdown() override { rocks_.begin_shutdown(); }
    DigestJob prepare_digest() override {
        return
            [view = std::shared_ptr<KvStore::View>(rocks_.view())](
                const std::atomic<bool>& cancelled) { return contents_digest(*view, cancelled); };
    }
};

}  // namespace assent::kv
