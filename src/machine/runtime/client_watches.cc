#include "machine/runtime/client_watches.h"

#include <algorithm>

#include "machine/runtime/fatal_error.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

// A client interrupts one parked read at a time, so that frequent commands cause few queries.
constexpr std::chrono::milliseconds kInterruptionInterval{10};
// The delays for a program that reacts to each repetition with the same fruitless commands.
constexpr lib::Clock::duration kMinRepetitionBackoff = std::chrono::milliseconds(10);
constexpr lib::Clock::duration kMaxRepetitionBackoff = std::chrono::seconds(1);

// Returns whether the result is an error, nil, false, 0, or an empty string or container.
bool is_fruitless(const pb::MachineResult& result) {
    constexpr std::string_view kEmptyValues("\xc0\xc2\x00\xa0\x90\x80", 6);
    return result.value().find_first_not_of(kEmptyValues) == std::string::npos;
}

}  // namespace

uint64_t ClientWatches::add(const pb::MachineCall& call, assent_result_fn_t callback, void* user) {
    if (watches_.size() >= kMaxWatches) {
        throw FatalError(fmt::format("the client already has {} watches. Open another client",
                                     kMaxWatches),
                         CS_ERR_TRY_AGAIN);
    }
    pb::MachineQuery query;
    query.set_format(kFormat);
    query.set_client(client_);
    const uint64_t id = ++last_id_;
    query.mutable_watch()->set_id(id);
    *query.add_calls() = call;
    Watch& watch = watches_[id] = {this, id, std::move(query), callback, user};
    watch.is_expulsion_due = !expulsion_.empty();
    if (callback) {
        if (watch.is_expulsion_due) due_callbacks_.push_back(id);
        ++callback_count_;
        start_read(watch);
    }
    return id;
}

void ClientWatches::remove(uint64_t id) {
    const auto found = watches_.find(id);
    if (found == watches_.end()) return;
    end(found->second);
    if (!found->second.is_reading) return void(watches_.erase(found));
    if (std::exchange(found->second.is_removed, true)) return;
    (void)cancel_read(id, nullptr);
}

// After a failure, the read remains parked until it expires.
cs_error_t ClientWatches::cancel_read(uint64_t id, assent_reply_fn_t done) {
    pb::MachineQuery query;
    query.set_format(kFormat);
    query.set_client(client_);
    query.set_cancel_watch(id);
    const std::string bytes = query.SerializeAsString();
    return assent_read(handle_, ASSENT_READ_NEAREST, 0, bytes.data(), bytes.size(), 0, done, this);
}

void ClientWatches::end(Watch& watch) {
    if (!std::exchange(watch.has_ended, true) && watch.callback) --callback_count_;
    watch.change.reset();
}

bool ClientWatches::is_active(uint64_t id) const {
    const auto found = watches_.find(id);
    return found != watches_.end() && !found->second.has_ended;
}

bool ClientWatches::has_change(uint64_t id) const {
    return is_active(id) && (watches_.at(id).change || watches_.at(id).is_expulsion_due);
}

std::string ClientWatches::describe_outage(uint64_t id) const {
    return is_active(id) ? watches_.at(id).outage : "";
}

std::optional<ClientWatches::Change> ClientWatches::take_change(uint64_t id) {
    if (!has_change(id)) return std::nullopt;
    Watch& watch = watches_.at(id);
    Change change{id, {}};
    if (std::exchange(watch.is_expulsion_due, false)) {
        set_failure(change.result, ASSENT_CALL_FENCED, expulsion_);
    } else {
        change = *std::exchange(watch.change, std::nullopt);
        record_delivery(watch, change.is_repetition);
    }
    change.callback = watch.callback;
    change.user = watch.user;
    if (std::exchange(watch.is_callback_temporary, false)) {
        watch.callback = nullptr;
        --callback_count_;
    }
    if (change.flags & ASSENT_RESULT_FINAL) end(watch);
    return change;
}

bool ClientWatches::request_change(uint64_t id) {
    if (!is_active(id)) return false;
    Watch& watch = watches_.at(id);
    // A repetition that predates a command would make the program redo finished work. Only one is
    // discarded, because the commands of other threads may never pause.
    if (watch.change && watch.change->is_repetition && watch.read_commands != commands_ &&
        !std::exchange(watch.has_discarded, true))
        watch.change.reset();
    if (!watch.change && !watch.is_reading) start_read(watch);
    return has_change(id);
}

void ClientWatches::request_callback(uint64_t id, assent_result_fn_t callback, void* user) {
    if (!is_active(id) || has_callback(id)) return;
    Watch& watch = watches_.at(id);
    watch.callback = callback;
    watch.user = user;
    watch.is_callback_temporary = true;
    ++callback_count_;
    if (request_change(id)) due_callbacks_.push_back(id);
}

// A command that has returned something, such as a job, never counts as equal to an earlier one.
void ClientWatches::observe_command(const pb::MachineCall& call, const pb::MachineResult& result) {
    if (watches_.empty()) return;
    commands_ += hash_bytes(call.arguments(),
                            hash_bytes(call.method(), is_fruitless(result) ? 0 : commands_ + 1));
    next_repetition_ = {};
}

// The watches also repeat their results, so that the program resumes its work after the error.
void ClientWatches::set_expulsion(const std::string& reason) {
    if (reason.empty() && expulsion_.empty()) return;
    expulsion_ = reason;
    ++commands_;
    next_repetition_ = {};
    for (auto& [id, watch] : watches_) {
        watch.is_expulsion_due = !reason.empty();
        if (watch.is_expulsion_due && watch.callback) due_callbacks_.push_back(id);
    }
}

void ClientWatches::record_delivery(Watch& watch, bool is_repetition) {
    const uint64_t reaction = commands_ - std::exchange(watch.delivered_commands, commands_);
    const bool is_looping =
        std::exchange(watch.last_reaction, reaction) == reaction && is_repetition;
    watch.backoff =
        is_looping ? std::clamp(4 * watch.backoff, kMinRepetitionBackoff, kMaxRepetitionBackoff)
                   : lib::Clock::duration();
    watch.delivery_time = lib::Clock::now();
    watch.has_discarded = false;
}

lib::Time ClientWatches::find_repetition_time(const Watch& watch) const {
    const uint64_t reaction = commands_ - watch.delivered_commands;
    if (!reaction || !watch.query.watch().known_hash()) return lib::kNever;
    return reaction == watch.last_reaction ? watch.delivery_time + watch.backoff
                                           : watch.delivery_time;
}

lib::Time ClientWatches::tick() {
    const lib::Time next = std::max(next_repetition_, next_interruption_);
    if (next == lib::kNever || lib::Clock::now() < next) return next;
    std::pair<lib::Time, uint64_t> first(lib::kNever, 0);
    for (const auto& [id, watch] : watches_)
        if (watch.is_reading && !watch.has_ended)
            first = std::min(first, {find_repetition_time(watch), id});
    next_repetition_ = first.first;
    if (lib::Clock::now() < next_repetition_) return next_repetition_;
    watches_.at(first.second).query.mutable_watch()->clear_known_hash();
    const auto on_cancelled = [](assent_handle_t, const assent_reply_t*, void* user) {
        ClientWatches& self = *static_cast<ClientWatches*>(user);
        const std::lock_guard lock(self.mutex_);
        self.next_interruption_ = lib::Clock::now() + kInterruptionInterval;
    };
    const bool is_sent = cancel_read(first.second, on_cancelled) == CS_OK;
    return next_interruption_ = is_sent ? lib::kNever : lib::Clock::now() + kInterruptionInterval;
}

void ClientWatches::start_read(Watch& watch) {
    if (find_repetition_time(watch) <= lib::Clock::now())
        watch.query.mutable_watch()->clear_known_hash();
    next_repetition_ = std::min(next_repetition_, find_repetition_time(watch));
    watch.read_commands = commands_;
    const std::string bytes = watch.query.SerializeAsString();
    const cs_error_t error = assent_read(handle_, ASSENT_READ_NEAREST, 0, bytes.data(),
                                         bytes.size(), kWatchReadTimeoutMs, on_reply, &watch);
    watch.is_reading = error == CS_OK;
    if (!watch.is_reading) fail(watch, assent_error_detail(), 1);
}

// libassent has already retried a read with a temporary failure for seconds, so the next read
// needs no delay.
void ClientWatches::on_reply(assent_handle_t, const assent_reply_t* reply, void* user) {
    Watch& watch = *static_cast<Watch*>(user);
    ClientWatches& self = *watch.owner;
    const std::lock_guard lock(self.mutex_);
    watch.is_reading = false;
    if (watch.is_removed) return void(self.watches_.erase(uint64_t(watch.id)));
    watch.outage = reply->error == CS_OK ? "" : reply->reason;
    if (reply->error == CS_OK) {
        self.handle_result(watch, *reply);
    } else if (!is_temporary_failure(reply->exit_code)) {
        self.fail(watch, reply->reason, reply->exit_code, reply->cause);
    } else if (!watch.is_contact_lost) {
        self.report_lost_contact(watch, *reply);
    }
    if (!watch.change) self.request_change(watch.id);
}

void ClientWatches::handle_result(Watch& watch, const assent_reply_t& reply) {
    pb::MachineReply response;
    if (!response.ParseFromArray(reply.data, int(reply.length)) || !response.result_hash())
        return fail(watch, "the group's application is not a state machine; check its name", 1);
    if (response.results().empty()) return;
    watch.query.mutable_watch()->set_known_hash(response.result_hash());
    Change change{watch.id, std::move(*response.mutable_results(0)), reply.index};
    change.result.set_status(parse_status(change.result.status()));
    if (watch.history.value_or(response.history()) != response.history())
        change.flags |= ASSENT_RESULT_RESTORED;
    if (change.result.status() == ASSENT_CALL_INVALID) change.flags |= ASSENT_RESULT_FINAL;
    if (std::exchange(watch.is_contact_lost, false)) change.flags |= ASSENT_RESULT_CONTACT_REGAINED;
    watch.history = response.history();
    change.is_repetition = !change.flags && watch.result_hash == response.result_hash();
    watch.result_hash = response.result_hash();
    store_change(watch, std::move(change));
}

void ClientWatches::report_lost_contact(Watch& watch, const assent_reply_t& reply) {
    watch.is_contact_lost = true;
    // The next replica then responds at once, even if the result is unchanged.
    watch.query.mutable_watch()->clear_known_hash();
    Change change{watch.id, {}, 0, ASSENT_RESULT_CONTACT_LOST, reply.exit_code, reply.cause};
    set_failure(change.result, ASSENT_CALL_NOT_DONE,
                "the watch has lost contact with the group and keeps retrying: " + watch.outage);
    store_change(watch, std::move(change));
}

void ClientWatches::fail(Watch& watch, const std::string& message, int code, assent_cause_t cause) {
    Change change{watch.id, {}, 0, ASSENT_RESULT_FINAL, code, cause};
    set_failure(change.result, ASSENT_CALL_NOT_DONE, "the watch has ended: " + message);
    store_change(watch, std::move(change));
}

void ClientWatches::store_change(Watch& watch, Change change) {
    watch.change = std::move(change);
    if (watch.callback) due_callbacks_.push_back(watch.id);
}

}  // namespace assent::machine
