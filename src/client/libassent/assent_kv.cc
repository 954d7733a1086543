// The C interface of the key-value store: transactions, scans, watches of keys, and locks.
#include <algorithm>
#include <climits>

#include "client/libassent/calls.h"

namespace {

using namespace assent::lib::calls;
using assent::lib::Handle;
using assent::lib::StoreRequest;
namespace pb = assent::pb;

// Sends the request that `make` builds. It takes the Handle and a StoreRequest to fill in.
template <typename Make>
cs_error_t request_store(assent_handle_t handle, const Make& make, const ReplyMode& mode) {
    return with_handle(handle, [&](Handle& self) {
        StoreRequest made;
        cs_error_t error = check_request(nullptr, 0, mode.timeout_ms);
        if (error == CS_OK) error = make(self, made);
        if (error != CS_OK) return error;
        return send_request(self, std::move(made.request), mode, made.exchange);
    });
}

// Accepts only a reply that has succeeded, or whose comparison has failed.
template <typename Message> bool parse_reply(const assent_reply_t* reply, Message& message) {
    return reply && (reply->error == CS_OK || reply->error == CS_ERR_EXIST) &&
           reply->length <= INT_MAX &&
           message.ParseFromArray(reply->data ? reply->data : "", int(reply->length));
}

std::string copy_bytes(const void* data, size_t length) {
    return length ? std::string(static_cast<const char*>(data), length) : std::string();
}

assent_item_t view_item(const std::string& key, const std::string* value, uint64_t version) {
    return {key.data(), key.size(), value ? value->data() : nullptr, value ? value->size() : 0,
            version};
}

// Copies as much of `source` as the caller's version of the structure holds.
template <typename Struct> void copy_sized(Struct source, Struct* target) {
    source.size = uint32_t(std::min<size_t>(target->size, sizeof source));
    std::memcpy(target, &source, source.size);
}

cs_error_t encode_op(Handle& self, const assent_op_t& op, pb::KvOp& encoded) {
    encoded.set_kind(op.kind == ASSENT_GET ? pb::KvOp::GET_VERSION : pb::KvOp::Kind(op.kind));
    encoded.set_key(copy_bytes(op.key, op.key_length));
    encoded.set_value(copy_bytes(op.value, op.value_length));
    if (op.kind != ASSENT_PUT) {
        encoded.set_number(op.number);
    } else if (op.number) {
        assent::lib::ClaimState lock;
        const cs_error_t error = self.check_lock(op.number, ASSENT_LOCK_ENDED, {}, lock);
        if (error == CS_ERR_BAD_HANDLE) return error;
        if (error != CS_OK || lock.stage != assent::lib::Holder::Stage::held)
            return set_error(CS_ERR_NOT_EXIST,
                             "cannot attach a key to a lock that this handle does not hold");
        encoded.set_lease(lock.secret);
    }
    return CS_OK;
}

auto txn_maker(const assent_op_t* ops, size_t count) {
    return [=](Handle& self, StoreRequest& made) {
        if (!ops || count < 1 || count > 128)
            return invalid_argument("a transaction must have 1 to 128 operations");
        pb::KvTxn txn;
        size_t bytes = 0;
        for (const assent_op_t& op : std::span(ops, count)) {
            if ((op.kind < ASSENT_IF_VALUE || op.kind > ASSENT_GET) && op.kind != ASSENT_PUT &&
                op.kind != ASSENT_DELETE)
                return invalid_argument("an operation has an invalid 'kind' field");
            if (!op.key || !is_valid_buffer(op.value, op.value_length))
                return invalid_argument(
                    "an operation has a NULL key, or a NULL value with a nonzero length");
            bytes += std::min<size_t>(op.key_length, INT_MAX) +
                     std::min<size_t>(op.value_length, INT_MAX);
            cs_error_t error = check_request(ops, bytes, 0);
            if (error == CS_OK) error = encode_op(self, op, *txn.add_ops());
            if (error != CS_OK) return error;
        }
        made = assent::lib::make_txn_request(std::move(txn));
        return CS_OK;
    };
}

bool is_valid_key_part(const void* data, size_t length) {
    return is_valid_buffer(data, length) && length <= 4096;
}

auto scan_maker(const assent_range_t* range) {
    return [=](Handle&, StoreRequest& made) {
        if (!range || range->size < sizeof *range || has_unknown_fields(*range))
            return invalid_argument("'range' is NULL, or has an unsupported size or field");
        if (!is_valid_key_part(range->prefix, range->prefix_length) ||
            !is_valid_key_part(range->start_after, range->start_after_length))
            return invalid_argument("the prefix or the start is NULL or longer than 4096 bytes");
        pb::KvScan scan;
        scan.set_prefix(copy_bytes(range->prefix, range->prefix_length));
        scan.set_start_after(copy_bytes(range->start_after, range->start_after_length));
        scan.set_limit(range->limit);
        made = assent::lib::make_scan_request(std::move(scan));
        return CS_OK;
    };
}

auto lock_list_maker(const char* prefix) {
    return [=](Handle&, StoreRequest& made) {
        pb::KvQuery query;
        query.mutable_locks()->set_prefix(prefix ? prefix : "");
        made = assent::lib::make_query_request(query);
        return check_request(prefix, query.locks().prefix().size(), 0);
    };
}

// Converts between assent_ends_with_t and KvEndsWith, which have different defaults.
int swap_ends_with(int value) { return value < ASSENT_ENDS_WITH_HOST ? 1 - value : value; }

cs_error_t add_lock(Handle& self, const assent_lock_options_t* options, assent_lock_fn_t changed,
                    void* user, uint64_t* lock) {
    if (!options || !lock || options->size < sizeof *options || has_unknown_fields(*options))
        return invalid_argument(
            "'options' or 'lock' is NULL, or 'options' has an unsupported size or field");
    if ((options->flags & ~uint32_t(ASSENT_LOCK_NO_WAIT)) || options->reserved)
        return invalid_argument(
            "'flags' contains a flag that this version of libassent does not support");
    if (!options->name || !*options->name || std::strlen(options->name) > 256)
        return invalid_argument("the name of a lock must be 1 to 256 bytes long");
    if (options->holder && std::strlen(options->holder) > 128)
        return invalid_argument("'holder' must be at most 128 bytes long");
    if (!pb::KvEndsWith_IsValid(options->ends_with))
        return invalid_argument("invalid value for 'ends_with'");
    if (options->ttl_ms && (options->ttl_ms < 1'000 || options->ttl_ms > 7 * 86'400'000))
        return invalid_argument("the TTL of a lock must be between one second and one week");
    pb::KvOpen terms;
    terms.set_lock(options->name);
    terms.set_holder(options->holder ? options->holder : "");
    terms.set_ends_with(pb::KvEndsWith(swap_ends_with(options->ends_with)));
    terms.set_ttl_ms(options->ttl_ms);
    terms.set_no_wait(options->flags & ASSENT_LOCK_NO_WAIT);
    return self.add_lock(std::move(terms), options->timeout_ms, changed, user, *lock);
}

// Removes a lock. If it has nothing to release, the request completes without being sent.
cs_error_t make_unlock_request(Handle& self, uint64_t lock, StoreRequest& made) {
    std::optional<pb::Request> request = self.remove_lock(lock);
    if (!request) return CS_ERR_NOT_EXIST;
    made.request = std::move(*request);
    made.exchange = self.make_release_exchange();
    if (made.request.write().data().empty())
        made.exchange = [](auto&, auto&&, auto, const auto& done) { done(pb::Reply()); };
    return CS_OK;
}

cs_error_t unlock(Handle& self, uint64_t lock, uint32_t timeout_ms, assent_reply_fn_t done,
                  void* user) {
    StoreRequest made;
    if (const cs_error_t error = make_unlock_request(self, lock, made); error != CS_OK)
        return error;
    return self.submit(std::move(made.request), timeout_ms, done, user, made.exchange,
                       Handle::Admission::exempt);
}

}  // namespace

// ---- Transactions and scans

cs_error_t assent_txn(assent_handle_t handle, const assent_op_t* ops, size_t count,
                      uint32_t timeout_ms, assent_reply_fn_t done, void* user) {
    return request_store(handle, txn_maker(ops, count),
                         ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_txn_wait(assent_handle_t handle, const assent_op_t* ops, size_t count,
                           uint32_t timeout_ms, assent_reply_t** reply) {
    return request_store(handle, txn_maker(ops, count), ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_txn_each(const assent_reply_t* reply, assent_item_fn_t each, void* user) {
    return catch_exceptions([&] {
        pb::KvResult result;
        if (!each || !parse_reply(reply, result))
            return invalid_argument(
                "the 'each' callback is NULL, or 'reply' does not contain the result of a "
                "transaction");
        for (const pb::KvItem& found : result.items()) {
            const assent_item_t item =
                view_item(found.key(), found.has_value() ? &found.value() : nullptr,
                          found.version());
            each(&item, user);
        }
        return CS_OK;
    });
}

cs_error_t assent_scan(assent_handle_t handle, const assent_range_t* range, uint32_t timeout_ms,
                       assent_reply_fn_t done, void* user) {
    return request_store(handle, scan_maker(range),
                         ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_scan_wait(assent_handle_t handle, const assent_range_t* range,
                            uint32_t timeout_ms, assent_reply_t** reply) {
    return request_store(handle, scan_maker(range), ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_scan_each(const assent_reply_t* reply, assent_item_fn_t each, void* user,
                            char* position) {
    return catch_exceptions([&] {
        pb::KvAnswer answer;
        if (!parse_reply(reply, answer) || answer.position().empty() ||
            answer.position().size() >= ASSENT_POSITION_SIZE)
            return invalid_argument("'reply' is not a successful reply to assent_scan()");
        if (position) std::strcpy(position, answer.position().c_str());
        for (const pb::KvItem& pair : answer.entries()) {
            const assent_item_t item = view_item(pair.key(), &pair.value(), pair.version());
            if (each) each(&item, user);
        }
        return CS_OK;
    });
}

// ---- Watches of keys

cs_error_t assent_watch_keys(assent_handle_t handle, const void* prefix, size_t prefix_length,
                             const char* position, assent_ready_fn_t ready, void* user,
                             uint64_t* watch) {
    return with_handle(handle, [&](Handle& self) {
        if (!watch || !is_valid_key_part(prefix, prefix_length))
            return invalid_argument(
                "'watch' is NULL, or the prefix is NULL or longer than 4096 bytes");
        const auto start = assent::lib::WatchPosition::parse(position ? position : "");
        // A bare index is refused, because a watch that starts at a key's version repeats that write.
        if (!start || !start->from || start->to_text() != position)
            return invalid_argument("invalid position: pass that of a scan or of a change");
        const cs_error_t error =
            self.watch_keys(copy_bytes(prefix, prefix_length), *start, ready, user, *watch);
        return error == CS_ERR_TRY_AGAIN
                   ? set_error(error, "the handle already has 64 watches; close one of them")
                   : error;
    });
}

cs_error_t assent_change_take(assent_handle_t handle, uint64_t watch, uint32_t wait_ms,
                              assent_change_t* change) {
    return with_handle(handle, [&](Handle& self) {
        auto& taken = assent::get_thread_value<assent::lib::TakenChange>();
        auto& position = assent::get_thread_value<std::string, assent::lib::TakenChange>();
        if (!change || change->size < sizeof(uint32_t))
            return invalid_argument("'change' is NULL, or its 'size' field is too small");
        if (self.take_change(watch, wait_ms, taken) != CS_OK)
            return set_error(CS_ERR_BAD_HANDLE, "the watch or its handle has been closed");
        assent_change_t view{};
        view.position = (position = taken.position.to_text()).c_str();
        if (const auto& next = taken.change) {
            view.index = next->index();
            view.item = view_item(next->key(), next->has_value() ? &next->value() : nullptr,
                                  next->version());
            view.has_expired = next->has_expired();
            view.has_more = next->has_more();
        }
        if (taken.end) view.exit_code = taken.end->code();
        copy_sized(view, change);
        if (taken.end)
            return set_error(assent::lib::to_watch_error(taken.end->code()), taken.end->reason());
        return taken.change ? CS_OK : set_error(CS_ERR_TRY_AGAIN, "no key has changed");
    });
}

// ---- Locks

cs_error_t assent_lock(assent_handle_t handle, const assent_lock_options_t* options,
                       assent_lock_fn_t changed, void* user, uint64_t* lock) {
    return with_handle(handle,
                       [&](Handle& self) { return add_lock(self, options, changed, user, lock); });
}

cs_error_t assent_lock_wait(assent_handle_t handle, const assent_lock_options_t* options,
                            uint64_t* lock, uint64_t* fencing_number) {
    return with_handle(handle, [&](Handle& self) {
        assent::lib::ClaimState state;
        cs_error_t error = add_lock(self, options, nullptr, nullptr, lock);
        if (error != CS_OK) return error;
        try {
            error = self.check_lock(*lock, ASSENT_LOCK_WAITING, assent::lib::kNever, state);
        } catch (...) {
            // The thread was cancelled or cannot wait. The lock must not be renewed indefinitely.
            (void)self.remove_lock(*lock);
            throw;
        }
        if (error != CS_OK) return error;
        if (state.stage != assent::lib::Holder::Stage::held) {
            (void)unlock(self, std::exchange(*lock, 0), 0, nullptr, nullptr);
            return set_error(assent::lib::view_of(state).error, state.reason);
        }
        if (fencing_number) *fencing_number = state.number;
        return CS_OK;
    });
}

cs_error_t assent_lock_check(assent_handle_t handle, uint64_t lock, assent_lock_state_t* state) {
    return assent_lock_check_wait(handle, lock, ASSENT_LOCK_ENDED, 0, state);
}

cs_error_t assent_lock_check_wait(assent_handle_t handle, uint64_t lock, assent_lock_stage_t known,
                                  uint32_t wait_ms, assent_lock_state_t* state) {
    return with_handle(handle, [&](Handle& self) {
        if (!state || state->size < sizeof(uint32_t))
            return invalid_argument("'state' is NULL, or its 'size' field is too small");
        assent::lib::ClaimState found;
        const cs_error_t error =
            self.check_lock(lock, known,
                            assent::lib::Clock::now() + std::chrono::milliseconds(wait_ms), found);
        if (error == CS_ERR_NOT_EXIST) return set_error(error, "the lock has been released");
        if (error != CS_OK) return error;
        assent_lock_state_t view = assent::lib::view_of(found);
        view.reason = (get_error_detail() = found.reason).c_str();
        copy_sized(view, state);
        return CS_OK;
    });
}

cs_error_t assent_unlock(assent_handle_t handle, uint64_t lock, uint32_t timeout_ms,
                         assent_reply_fn_t done, void* user) {
    return with_handle(handle, [&](Handle& self) {
        const cs_error_t error = check_request(nullptr, 0, timeout_ms);
        return error == CS_OK ? unlock(self, lock, timeout_ms, done, user) : error;
    });
}

cs_error_t assent_unlock_wait(assent_handle_t handle, uint64_t lock, uint32_t timeout_ms) {
    const auto make = [lock](Handle& self, StoreRequest& made) {
        return make_unlock_request(self, lock, made);
    };
    return request_store(handle, make, ReplyMode::blocking(timeout_ms, nullptr));
}

cs_error_t assent_locks(assent_handle_t handle, const char* prefix, uint32_t timeout_ms,
                        assent_reply_fn_t done, void* user) {
    return request_store(handle, lock_list_maker(prefix),
                         ReplyMode::with_callback(timeout_ms, done, user));
}

cs_error_t assent_locks_wait(assent_handle_t handle, const char* prefix, uint32_t timeout_ms,
                             assent_reply_t** reply) {
    return request_store(handle, lock_list_maker(prefix), ReplyMode::blocking(timeout_ms, reply));
}

cs_error_t assent_locks_each(const assent_reply_t* reply,
                             void (*each)(const assent_lock_info_t*, void*), void* user) {
    return catch_exceptions([&] {
        pb::KvAnswer answer;
        if (!each || !parse_reply(reply, answer))
            return invalid_argument(
                "the 'each' callback is NULL, or 'reply' is not a successful reply to "
                "assent_locks()");
        for (const pb::KvLease& lease : answer.leases()) {
            const pb::KvOpen& terms = lease.terms();
            const assent_lock_info_t info{sizeof info,
                                          assent_ends_with_t(swap_ends_with(terms.ends_with() & 3)),
                                          terms.lock().c_str(),
                                          terms.holder().c_str(),
                                          lease.fencing_number(),
                                          terms.now_ms(),
                                          terms.owner().node(),
                                          terms.ttl_ms()};
            each(&info, user);
        }
        return answer.more() ? set_error(CS_ERR_TOO_BIG,
                                         "the list of locks was truncated; use a longer prefix")
                             : CS_OK;
    });
}
