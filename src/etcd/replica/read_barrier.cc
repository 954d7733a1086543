#include "etcd/replica/read_barrier.h"

#include <utility>

namespace assent::etcd {

bool ReadBarrier::is_full() const {
    return before_request_.size() + in_request_.size() + by_index_.size() >= kMaxReaders;
}

void ReadBarrier::wait_for_master(int64_t deadline_us, Replica::ReadDone done) {
    if (is_full()) return done(kTooManyRequests);
    before_request_.push_back({deadline_us, std::move(done)});
}

void ReadBarrier::wait_for_index(uint64_t index, int64_t deadline_us, Replica::ReadDone done) {
    if (readable_index_ && index <= *readable_index_) return done({});
    if (is_full()) return done(kTooManyRequests);
    by_index_.emplace(index, Reader{deadline_us, std::move(done)});
}

bool ReadBarrier::start_request() {
    if (is_requesting_ || before_request_.empty()) return false;
    in_request_.swap(before_request_);
    is_requesting_ = true;
    return true;
}

void ReadBarrier::finish_request(bool has_succeeded) {
    is_requesting_ = false;
    for (Reader& reader : std::exchange(in_request_, {})) {
        // The store has the writes already, but reads may be suspended.
        if (has_succeeded)
            by_index_.emplace(0, std::move(reader));
        else
            before_request_.push_back(std::move(reader));
    }
    release_readers();
}

void ReadBarrier::set_readable_index(std::optional<uint64_t> index) {
    readable_index_ = index;
    release_readers();
}

void ReadBarrier::release_readers() {
    while (readable_index_ && !by_index_.empty() && by_index_.begin()->first <= *readable_index_)
        by_index_.extract(by_index_.begin()).mapped().done({});
}

void ReadBarrier::expire_readers(int64_t now_us) {
    // The callbacks run last, because they may add readers.
    std::vector<Replica::ReadDone> expired;
    const auto take_if_expired = [&](Reader& reader) {
        if (reader.deadline_us <= now_us) expired.push_back(std::exchange(reader.done, nullptr));
    };
    for (std::vector<Reader>* readers : {&before_request_, &in_request_}) {
        for (Reader& reader : *readers) take_if_expired(reader);
        std::erase_if(*readers, [](const Reader& reader) { return !reader.done; });
    }
    for (auto& [index, reader] : by_index_) take_if_expired(reader);
    std::erase_if(by_index_, [](const auto& item) { return !item.second.done; });
    for (const Replica::ReadDone& done : expired) done(kTimedOut);
}

}  // namespace assent::etcd
