#include "daemon/assentd/reader_thread.h"

#include <algorithm>

namespace assent {

void ReaderThread::submit(uint64_t requester, Job job) {
    {
        const std::lock_guard guard(mutex_);
        const auto existing = std::ranges::find(jobs_, requester, &std::pair<uint64_t, Job>::first);
        if (existing == jobs_.end()) {
            jobs_.emplace_back(requester, std::move(job));
        } else {
            existing->second = std::move(job);
        }
    }
    worker_.wake();
}

void ReaderThread::run_next_job() {
    std::unique_lock lock(mutex_);
    if (jobs_.empty()) return;
    const Job job = std::move(jobs_.front().second);
    jobs_.pop_front();
    if (!jobs_.empty()) worker_.wake();
    lock.unlock();
    post_(lifetime_.wrap(job()));
}

}  // namespace assent
