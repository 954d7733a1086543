#include "consensus/core/update_builder.h"

#include <algorithm>
#include <memory>

#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"

namespace assent::core {

namespace {

// Returns the lower of two indexes, where 0 for `current` means that there is none yet.
Index lowest_index(Index current, Index candidate) {
    return current ? std::min(current, candidate) : candidate;
}

}  // namespace

UpdateBuilder::UpdateBuilder(const Components& components)
    : log_(components.log), hard_state_(components.hard_state) {}

Update UpdateBuilder::finish(int64_t deadline_us) {
    update_.deadline_us = deadline_us;
    return std::move(update_);
}

LogRecord UpdateBuilder::make_record(LogEvent event, LogFields fields, Cause cause) const {
    return {event, std::move(fields), std::move(cause), hard_state_.ballot(), log_.last()};
}

void UpdateBuilder::log(LogEvent event, LogFields fields, Cause cause) {
    update_.log_records.push_back(make_record(event, std::move(fields), std::move(cause)));
}

void UpdateBuilder::log_debug(LogEvent event, LogFields fields, Cause cause) {
    log(event, std::move(fields), std::move(cause));
    update_.log_records.back().routine = true;
}

void UpdateBuilder::log_write_refusal(const Reason& reason) {
    log(LogEvent::writes_refused);
    update_.log_records.back().reason = reason;
}

void UpdateBuilder::request_exit(LogEvent event, LogFields fields, Cause cause) {
    update_.fatal =
        std::make_shared<const LogRecord>(make_record(event, std::move(fields), std::move(cause)));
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
