#include "built_in_app.h"

#include <utility>

namespace assent::sim {

void BuiltInApp::apply(std::vector<EntryPtr> entries) {
    for (EntryPtr& entry : entries) {
        const uint64_t bytes = accounted_bytes(*entry);
        add(std::move(entry), bytes);
    }
}

void BuiltInApp::query(Token token, Index after, std::string request, uint64_t) {
    const bool idle = items_.empty() && held_.empty() && !hooks_.is_hung();
    if (idle && after <= app_.applied() && random_.one_in(2)) {
        immediate_replies_.push_back({token, app_.applied(), app_.query(request, app_.applied())});
        return;
    }
    add(PendingRequest{token, after, Index(), std::move(request)}, 0);
}

void BuiltInApp::find_result(Token token, Index index) {
    add(PendingRequest{token, Index(), index, {}}, 0);
}

void BuiltInApp::cancel_request(Token token) {
    std::erase_if(held_, [token](const PendingRequest& pending) { return pending.token == token; });
}

void BuiltInApp::add(Item item, uint64_t bytes) {
    if (!busy_since_us_) busy_since_us_ = hooks_.raw_us();
    backlog_ += bytes;
    items_.push_back(std::move(item));
    schedule_work();
}

AppCompletions BuiltInApp::take_completions() {
    completions_.applied = app_.applied();
    app_.take_lease_changes(completions_.leases);
    return std::exchange(completions_, {});
}

void BuiltInApp::schedule_work() {
    if (working_ || hooks_.is_hung() || items_.empty()) return;
    working_ = true;
    schedule_.after(random_.pick(latency_), [this, alive = std::weak_ptr(alive_)] {
        if (!alive.lock()) return;
        working_ = false;
        if (hooks_.is_hung()) return;
        step();
        schedule_work();
    });
}

// Processes a random part of the queue. Entries are applied as a batch, and a query runs once all
// entries before it are applied.
void BuiltInApp::step() {
    std::vector<EntryPtr> entries;
    for (uint64_t n = 1 + random_.below(items_.size());
         n > 0 && std::holds_alternative<EntryPtr>(items_.front()); --n) {
        entries.push_back(std::get<EntryPtr>(std::move(items_.front())));
        backlog_ -= accounted_bytes(*entries.back());
        items_.pop_front();
        if (items_.empty()) break;
    }
    if (!entries.empty()) app_.apply(entries, completions_.results);
    while (!items_.empty() && !std::holds_alternative<EntryPtr>(items_.front())) {
        const Item item = std::move(items_.front());
        items_.pop_front();
        if (const auto* pending = std::get_if<PendingRequest>(&item)) {
            held_.push_back(*pending);
        } else if (std::holds_alternative<DigestMark>(item)) {
            completions_.digests.push_back({app_.applied(), app_.digest()});
        } else if (auto done = run_snapshot_step(std::get<SnapshotStep>(item), app_)) {
            completions_.snapshot_results.push_back(std::move(*done));
        }
    }
    std::vector<PendingRequest> held;
    for (const PendingRequest& pending : std::exchange(held_, {})) {
        if (pending.after > app_.applied())
            held.push_back(pending);
        else
            respond(pending);
    }
    held_ = std::move(held);
    busy_since_us_ = items_.empty() ? 0 : hooks_.raw_us();
    hooks_.on_completions();
}

void BuiltInApp::respond(const PendingRequest& pending) {
    auto result = pending.result_of ? app_.find_result(pending.result_of)
                                    : app_.query(pending.request, app_.applied());
    completions_.replies.push_back({pending.token, app_.applied(), std::move(result)});
}

}  // namespace assent::sim
