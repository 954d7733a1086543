#include "corosync/publisher.h"

#include <algorithm>
#include <cctype>

namespace assent {

std::optional<int64_t> Publisher::due_us() const {
    if (desired_ == written_) return std::nullopt;
    return last_write_us_ ? *last_write_us_ + kIntervalUs : 0;
}

std::vector<Publisher::KeyUpdate> Publisher::take_updates(int64_t now_us) {
    std::vector<KeyUpdate> updates;
    const auto due = due_us();
    if (!due || now_us < *due) return updates;
    for (const auto& [key, value] : written_)
        if (!desired_.contains(key)) updates.push_back({key, std::nullopt});
    for (const auto& [key, value] : desired_) {
        const auto it = written_.find(key);
        if (it == written_.end() || it->second != value) updates.push_back({key, value});
    }
    written_ = desired_;
    last_write_us_ = now_us;
    return updates;
}

void Publisher::reset_written_keys() {
    written_.clear();
    last_write_us_.reset();
}

bool is_valid_status_key(const std::string& key) {
    constexpr size_t kMaxKeyLength = 255 - sizeof "runtime.assent." + 1;
    return !key.empty() && key.size() <= kMaxKeyLength &&
           std::ranges::all_of(key, [](unsigned char c) {
               return std::isalnum(c) || c == '.' || c == '_' || c == '-' || c == '/' || c == ':';
           });
}

}  // namespace assent
