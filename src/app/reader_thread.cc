#include "app/reader_thread.h"

#include <pthread.h>

#include <algorithm>

namespace assent {

ReaderThread::~ReaderThread() {
    {
        const std::lock_guard guard(mutex_);
        stop_ = true;
    }
    wake_.notify_one();
    if (thread_.joinable()) thread_.join();
}

void ReaderThread::submit(uint64_t requester, Job job) {
    {
        const std::lock_guard guard(mutex_);
        const auto existing = std::find_if(jobs_.begin(), jobs_.end(), [&](const auto& queued) {
            return queued.first == requester;
        });
        if (existing == jobs_.end()) {
            jobs_.emplace_back(requester, std::move(job));
        } else {
            existing->second = std::move(job);
        }
    }
    if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
    wake_.notify_one();
}

void ReaderThread::run() {
    ::pthread_setname_np(::pthread_self(), "ledger-reader");
    std::unique_lock lock(mutex_);
    for (;;) {
        wake_.wait(lock, [this] { return stop_ || !jobs_.empty(); });
        if (stop_) return;
        const Job job = std::move(jobs_.front().second);
        jobs_.pop_front();
        lock.unlock();
        post_(lifetime_.wrap(job()));
        lock.lock();
    }
}

}  // namespace assent
