#include "client/cpg/acknowledgements.h"

namespace assent::cpg {

void Acknowledgements::set_member(assent_handle_t handle, uint64_t member) {
    const std::lock_guard lock(mutex_);
    handle_ = handle;
    member_ = member;
}

uint64_t Acknowledgements::add(const Event& event) {
    const std::lock_guard lock(mutex_);
    entries_.push_back({event});
    return first_token_ + entries_.size() - 1;
}

bool Acknowledgements::finish(uint64_t token, std::string_view result) {
    const std::lock_guard lock(mutex_);
    if (token < first_token_ || token - first_token_ >= entries_.size()) return false;
    Entry& entry = entries_[token - first_token_];
    if (entry.is_finished) return false;
    entry.result = result;
    return entry.is_finished = true;
}

// An index of an earlier membership is never sent, because a restore can give it another meaning.
void Acknowledgements::send() {
    const std::lock_guard lock(mutex_);
    uint64_t last_index = 0;
    for (; !entries_.empty() && entries_.front().is_finished;
         entries_.pop_front(), ++first_token_) {
        auto& [event, is_finished, result] = entries_.front();
        const bool is_current = event.member == member_;
        if (is_current) {
            last_index = event.index;
            if (auto kept = unsent_results_.extract(event.fencing_number))
                result = std::move(kept.mapped());
            unsent_results_.erase(unsent_results_.begin(),
                                  unsent_results_.lower_bound(event.fencing_number));
        }
        if (result.empty()) continue;
        if (!is_current ||
            assent_acknowledge(handle_, event.index, result.data(), result.size()) != CS_OK)
            unsent_results_[event.fencing_number] = std::move(result);
    }
    if (last_index) (void)assent_acknowledge(handle_, last_index, nullptr, 0);
}

}  // namespace assent::cpg
