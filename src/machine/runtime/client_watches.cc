#include "machine/runtime/client_watches.h"

#include "machine/runtime/fatal_error.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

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
    // If this request fails, the read remains parked until it expires.
    pb::MachineQuery query;
    query.set_format(kFormat);
    query.set_client(client_);
    query.set_cancel_watch(id);
    const std::string bytes = query.SerializeAsString();
    (void)assent_read(handle_, ASSENT_READ_NEAREST, 0, bytes.data(), bytes.size(), 0, nullptr,
                      nullptr);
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

void ClientWatches::set_expulsion(const std::string& reason) {
    if (reason.empty() && expulsion_.empty()) return;
    expulsion_ = reason;
    for (auto& [id, watch] : watches_) {
        watch.is_expulsion_due = !reason.empty();
        if (watch.is_expulsion_due && watch.callback) due_callbacks_.push_back(id);
    }
}

void ClientWatches::start_read(Watch& watch) {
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
