#include "consensus/core/update_builder.h"

#include <algorithm>
#include <memory>

namespace assent::core {

namespace {

// Returns the lower of two indexes, where 0 for `current` means that there is none yet.
Index lowest_index(Index current, Index candidate) {
    return current ? std::min(current, candidate) : candidate;
}

}  // namespace

Update UpdateBuilder::finish(int64_t deadline_us) {
    update_.deadline_us = deadline_us;
    return std::move(update_);
}

void UpdateBuilder::request_exit(ExitKind kind, const LogText& message) {
    update_.fatal = std::make_shared<const FatalError>(FatalError{kind, message.format()});
}

void UpdateBuilder::reply(Token token, ResponseKind kind, Index index, Epoch epoch,
                          std::string message) {
    update_.responses.push_back({token, kind, index, epoch, std::move(message)});
}

void UpdateBuilder::reply_with_reason(Token token, ResponseKind kind, Reason reason, Index index) {
    auto shared_reason = reason ? std::make_shared<const Reason>(std::move(reason)) : nullptr;
    update_.responses.push_back({token, kind, index, Epoch(), {}, std::move(shared_reason)});
}

void UpdateBuilder::withdraw_prepares_from(Index from) {
    std::erase_if(update_.prepare, [from](const EntryPtr& entry) { return entry->index >= from; });
    update_.withdraw_from = lowest_index(update_.withdraw_from, from);
}

void UpdateBuilder::withdraw_all_prepares(Index first_undelivered) {
    update_.prepare.clear();
    update_.withdraw_from = first_undelivered;
}

void UpdateBuilder::report_outcomes_invalidated_from(Index from) {
    update_.first_invalidated_index = lowest_index(update_.first_invalidated_index, from);
}

void UpdateBuilder::set_arbiter_addresses(const std::set<std::string>& addresses) {
    update_.arbiters.emplace(addresses.begin(), addresses.end());
}

void UpdateBuilder::add_arbiter_request(OutgoingArbiterRequest&& request) {
    update_.arbiter_requests.push_back(std::move(request));
}

}  // namespace assent::core
