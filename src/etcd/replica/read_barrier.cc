#include "etcd/replica/read_barrier.h"

#include <utility>

namespace assent::etcd {

void ReadBarrier::add_reader(int64_t deadline_us, Replica::ReadDone done) {
    if (before_request_.size() + in_request_.size() + after_request_.size() >= kMaxReaders)
        return done(kTooManyRequests);
    before_request_.push_back({deadline_us, std::move(done)});
}

bool ReadBarrier::start_request() {
    if (is_requesting_ || before_request_.empty()) return false;
    in_request_.swap(before_request_);
    is_requesting_ = true;
    return true;
}

void ReadBarrier::finish_request(bool has_succeeded) {
    is_requesting_ = false;
    std::vector<Reader>& next = has_succeeded ? after_request_ : before_request_;
    for (Reader& reader : std::exchange(in_request_, {})) next.push_back(std::move(reader));
    release_readers();
}

void ReadBarrier::set_readable(bool is_readable) {
    is_readable_ = is_readable;
    release_readers();
}

void ReadBarrier::release_readers() {
    if (!is_readable_) return;
    for (const Reader& reader : std::exchange(after_request_, {})) reader.done({});
}

void ReadBarrier::expire_readers(int64_t now_us) {
    // The callbacks run last, because they may add readers.
    std::vector<Replica::ReadDone> expired;
    for (std::vector<Reader>* readers : {&before_request_, &in_request_, &after_request_})
        take_expired_requests(*readers, now_us, expired);
    for (const Replica::ReadDone& done : expired) done(kTimedOut);
}

}  // namespace assent::etcd
