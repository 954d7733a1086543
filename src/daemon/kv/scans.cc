#include "daemon/kv/scans.h"

#include <algorithm>
#include <random>

#include "common/base/clock.h"

namespace assent::kv {

Scans::Scan Scans::begin(KvStore& store, Index index) {
    std::random_device random;
    Scan scan{0, index, store.view(), raw_now_us()};
    while (scan.id == 0) scan.id = uint64_t(random()) << 32 | random();
    return scan;
}

Scans::Scan Scans::find(uint64_t id) const {
    const std::lock_guard lock(mutex_);
    const auto found = retained_scans_.find(id);
    return found == retained_scans_.end() ? Scan() : found->second.scan;
}

void Scans::end(uint64_t id) {
    const std::lock_guard lock(mutex_);
    retained_scans_.erase(id);
}

void Scans::clear() {
    const std::lock_guard lock(mutex_);
    retained_scans_.clear();
}

void Scans::retain(const Scan& scan) {
    const std::lock_guard lock(mutex_);
    const int64_t now = raw_now_us();
    retained_scans_.try_emplace(scan.id, RetainedScan{scan, now}).first->second.last_used_us = now;
    if (scan.view->shared_memory()) limit_shared_memory();
    const bool in_memory = scan.view->holds_large_copy();
    const auto counts_toward_limit = [&](const auto& item) {
        return !in_memory || item.second.scan.view->holds_large_copy();
    };
    const auto limit = ptrdiff_t(in_memory ? limits_.max_scans_in_memory : limits_.max_scans);
    if (std::ranges::count_if(retained_scans_, counts_toward_limit) <= limit) return;
    const auto rank = [&](const auto& item) {
        return std::pair(!counts_toward_limit(item), item.second.last_used_us);
    };
    retained_scans_.erase(std::ranges::min_element(retained_scans_, {}, rank));
}

// If the retained scans refer to too many blocks of shared memory, drops the scans that use the
// least recently used block. The caller holds mutex_.
void Scans::limit_shared_memory() {
    std::map<const void*, int64_t> last_used_us;
    for (const auto& [id, kept] : retained_scans_) {
        if (const void* block = kept.scan.view->shared_memory())
            last_used_us[block] = std::max(last_used_us[block], kept.last_used_us);
    }
    if (last_used_us.size() <= limits_.max_scans_in_memory) return;
    const auto get_time = [](const auto& item) { return item.second; };
    const void* oldest = std::ranges::min_element(last_used_us, {}, get_time)->first;
    std::erase_if(retained_scans_, [oldest](const auto& item) {
        return item.second.scan.view->shared_memory() == oldest;
    });
}

void Scans::drop_expired() {
    const std::lock_guard lock(mutex_);
    if (retained_scans_.empty()) return;
    const int64_t now = raw_now_us();
    std::erase_if(retained_scans_, [&](const auto& item) {
        return now - item.second.last_used_us > limits_.scan_idle_timeout_us ||
               now - item.second.scan.started_us > limits_.max_scan_lifetime_us;
    });
}

}  // namespace assent::kv
