// Keeps writes from overlapping the flush with which a manual compaction begins.
//
// RocksDB 7.8 selects the column families of an atomic flush before it stops the writers. A flush
// on another thread can therefore make a batch durable in one family and not in the other (see pull
// request 11148 of RocksDB).
#pragma once

#include <rocksdb/listener.h>

#include <condition_variable>
#include <mutex>

namespace assent::etcd {

// All methods are thread-safe.
class WriteGate final : public rocksdb::EventListener {
  public:
    // Waits until the gate is open, and keeps it open while the result exists.
    std::unique_lock<std::mutex> enter() {
        std::unique_lock lock(writer_mutex_);
        std::unique_lock state_lock(state_mutex_);
        opened_.wait(state_lock, [this] { return !opens_at_flush_; });
        return lock;
    }
    // Closes the gate until the next flush begins, or until open(). The caller must have entered.
    void close_until_flush() {
        const std::lock_guard lock(state_mutex_);
        opens_at_flush_ = true;
    }
    void open() {
        const std::lock_guard lock(state_mutex_);
        opens_at_flush_ = false;
        opened_.notify_all();
    }

  private:
    // The flushed memory tables have been replaced when this is called.
    void OnFlushBegin(rocksdb::DB*, const rocksdb::FlushJobInfo&) override { open(); }

    std::mutex writer_mutex_;
    std::mutex state_mutex_;
    std::condition_variable opened_;
    bool opens_at_flush_ = false;
};

}  // namespace assent::etcd
