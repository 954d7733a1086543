#include "daemon/group/attached/persist_hold.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace assent::attached {

namespace {

// Returns whether `request` contains nothing except writes and an accepted index.
bool can_hold(const Persist& request) {
    const auto is_write = [](const EntryPtr& entry) { return entry->kind == EntryKind::write; };
    return !request.state && !request.truncate_from && !request.compaction_point &&
           std::ranges::all_of(request.append, is_write);
}

}  // namespace

void PersistHold::record_results(const event::PrepareResults& results, int64_t now_us) {
    Index highest;
    for (Index index : results.accepted) highest = std::max(highest, index);
    for (const Rejection& rejection : results.rejected)
        highest = std::max(highest, rejection.index);
    if (awaited_index_ && highest >= awaited_index_) has_awaited_response_ = true;
    if (!timed_index_ || highest < timed_index_) return;
    timed_index_ = Index();
    late_responses_ <<= 1;
    late_responses_[0] = now_us > response_due_us_;
}

void PersistHold::finish_step(std::optional<Persist>&& request, Index confirmed, int64_t now_us) {
    if (request) add_request(std::move(*request), confirmed, now_us);
    if (has_awaited_response_) release();
}

void PersistHold::add_request(Persist&& request, Index confirmed, int64_t now_us) {
    if (!can_hold(request)) {
        if (request.truncate_from && request.truncate_from <= timed_index_) timed_index_ = Index();
        release();
        return submit_(std::move(request));
    }
    const Index last_write = request.append.empty() ? Index() : request.append.back()->index;
    const int64_t allowed_us =
        std::min(kResponseUs + kResponsePerWriteUs * int64_t(request.append.size()), kMaxHoldUs);
    // The acceptance of entries that are already decided delays no write, so it can wait for the
    // sync of the next one.
    const bool should_hold = last_write ? is_application_prompt(now_us)
                                        : awaited_index_ || request.accepted_index <= confirmed;
    if (last_write && !timed_index_) {
        timed_index_ = last_write;
        response_due_us_ = now_us + allowed_us;
    }
    const bool is_first = !held_;
    merge(std::move(request));
    if (!should_hold) return release();
    if (!awaited_index_) awaited_index_ = last_write;
    // The deadline outlives the hold and is reused while it leaves enough time, because setting and
    // cancelling a timer would cost two system calls for each write.
    if (is_first && (deadline_us_ == kNever || deadline_us_ < now_us + allowed_us))
        deadline_us_ = now_us + kMaxHoldUs;
}

void PersistHold::merge(Persist&& request) {
    if (!held_) {
        held_ = std::move(request);
        return;
    }
    held_->seq = request.seq;
    held_->append.insert(held_->append.end(), std::make_move_iterator(request.append.begin()),
                         std::make_move_iterator(request.append.end()));
    if (request.accepted_index) held_->accepted_index = request.accepted_index;
}

void PersistHold::release() {
    awaited_index_ = Index();
    has_awaited_response_ = false;
    if (!held_) return;
    submit_(std::move(*held_));
    held_.reset();
}

void PersistHold::on_timer(int64_t now_us) {
    if (now_us < deadline_us_) return;
    deadline_us_ = kNever;
    release();
}

// An application that is absent, hung or behind leaves the timed write unanswered.
bool PersistHold::is_application_prompt(int64_t now_us) const {
    const bool is_overdue = timed_index_ && now_us > response_due_us_;
    return !is_overdue && late_responses_.count() < kLateLimit;
}

}  // namespace assent::attached
