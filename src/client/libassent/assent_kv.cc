// The C interface of claims and transactions.
#include <algorithm>
#include <climits>

#include "client/libassent/calls.h"

namespace {

using namespace assent::lib::calls;
using assent::lib::Handle;
namespace pb = assent::pb;

cs_error_t parse_claim_options(const assent_claim_options_t* options, const uint64_t* claim,
                               pb::KvOpen& terms) {
    if (!options || !claim || options->size < sizeof *options)
        return invalid_argument(
            "'options' or 'claim' is NULL, or the 'size' field of 'options' is too small");
    if (options->flags & ~uint32_t(ASSENT_CLAIM_NO_WAIT))
        return invalid_argument(
            "'flags' contains a flag that this version of libassent does not support");
    if (options->name && (!*options->name || std::strlen(options->name) > 256))
        return invalid_argument("'name' must be 1 to 256 bytes long");
    if (options->holder && std::strlen(options->holder) > 128)
        return invalid_argument("'holder' must be at most 128 bytes long");
    if (!pb::KvEndsWith_IsValid(options->ends_with))
        return invalid_argument("invalid value for 'ends_with'");
    if (options->ttl_ms && (options->ttl_ms < 1'000 || options->ttl_ms > 7 * 86'400'000))
        return invalid_argument("'ttl_ms' must be between one second and one week");
    terms.set_claim(options->name ? options->name : "");
    terms.set_holder(options->holder ? options->holder : "");
    terms.set_ends_with(pb::KvEndsWith(options->ends_with));
    terms.set_ttl_ms(options->ttl_ms);
    terms.set_no_wait(options->flags & ASSENT_CLAIM_NO_WAIT);
    return CS_OK;
}

pb::Request claims_request(const char* prefix) {
    pb::KvQuery query;
    query.mutable_claims()->set_prefix(prefix ? prefix : "");
    pb::Request request;
    request.mutable_read()->set_query(query.SerializeAsString());
    return request;
}

cs_error_t txn_request(Handle& self, const assent_op_t* ops, size_t count, uint32_t timeout_ms,
                       pb::Request& request) {
    if (!ops || count < 1 || count > 128)
        return invalid_argument("a transaction must have 1 to 128 operations");
    pb::KvWrite write;
    size_t bytes = 0;
    for (const assent_op_t* op = ops; op != ops + count; ++op) {
        if (op->kind < ASSENT_IF_VALUE || op->kind > ASSENT_DELETE)
            return invalid_argument("an operation has an invalid 'kind' field");
        if (!op->key || !is_valid_buffer(op->value, op->value_length))
            return invalid_argument(
                "an operation has a NULL key, or a NULL value with a nonzero length");
        bytes +=
            std::min<size_t>(op->key_length, INT_MAX) + std::min<size_t>(op->value_length, INT_MAX);
        if (const cs_error_t error = check_request(ops, bytes, timeout_ms); error != CS_OK)
            return error;
        pb::KvOp& encoded = *write.mutable_txn()->add_ops();
        encoded.set_kind(pb::KvOp::Kind(op->kind));
        encoded.set_key(op->key, op->key_length);
        encoded.set_value(op->value ? op->value : "", op->value_length);
        if (op->kind != ASSENT_PUT) {
            encoded.set_number(op->number);
        } else if (op->number) {
            const auto lease = self.check_claim(op->number);
            if (!lease || !lease->secret)
                return set_error(
                    CS_ERR_NOT_EXIST,
                    "a put operation refers to a claim that does not exist or has no lease yet");
            encoded.set_lease(lease->secret);
        }
    }
    request = assent::lib::make_write_request(write.SerializeAsString());
    return CS_OK;
}

template <typename Message>
bool parse_reply(const assent_reply_t* reply, assent_outcome_t outcome, Message& message) {
    return reply && reply->outcome == outcome && reply->error != CS_ERR_NOT_EXIST &&
           reply->length <= INT_MAX &&
           message.ParseFromArray(reply->data ? reply->data : "", int(reply->length));
}

}  // namespace

cs_error_t assent_claim(assent_handle_t handle, const assent_claim_options_t* options,
                        assent_claim_fn_t changed, void* user, uint64_t* claim) {
    return with_handle(handle, [&](Handle& self) {
        pb::KvOpen terms;
        if (const cs_error_t error = parse_claim_options(options, claim, terms); error != CS_OK)
            return error;
        return self.claim(std::move(terms), changed, user, *claim);
    });
}

cs_error_t assent_claim_wait(assent_handle_t handle, const assent_claim_options_t* options,
                             uint32_t timeout_ms, uint64_t* claim, uint64_t* fencing_number) {
    return with_handle(handle, [&](Handle& self) {
        pb::KvOpen terms;
        assent::lib::ClaimState state;
        if (const cs_error_t error = parse_claim_options(options, claim, terms); error != CS_OK)
            return error;
        if (const cs_error_t error = check_request(nullptr, 0, timeout_ms); error != CS_OK)
            return error;
        if (const cs_error_t error = self.claim_wait(std::move(terms), timeout_ms, *claim, state);
            error != CS_OK)
            return error;
        const assent_claim_state_t view = assent::lib::view_of(state);
        if (view.stage == ASSENT_CLAIM_ENDED) return set_error(view.error, state.reason);
        if (view.stage == ASSENT_CLAIM_WAITING)
            return set_error(CS_ERR_TIMEOUT, state.reason.empty()
                                                 ? "timed out waiting for the claim"
                                                 : state.reason);
        if (fencing_number) *fencing_number = state.number;
        return CS_OK;
    });
}

cs_error_t assent_claim_check(assent_handle_t handle, uint64_t claim, assent_claim_state_t* state) {
    return with_handle(handle, [&](Handle& self) {
        if (!state || state->size < sizeof(uint32_t))
            return invalid_argument("'state' is NULL, or its 'size' field is too small");
        const std::optional<assent::lib::ClaimState> found = self.check_claim(claim);
        if (!found) return CS_ERR_NOT_EXIST;
        assent_claim_state_t full_state = assent::lib::view_of(*found);
        full_state.reason = (last_error_detail = found->reason).c_str();
        full_state.size = uint32_t(std::min<size_t>(state->size, sizeof full_state));
        std::memcpy(state, &full_state, full_state.size);
        return CS_OK;
    });
}

cs_error_t assent_release(assent_handle_t handle, uint64_t claim, uint32_t timeout_ms,
                          assent_reply_fn_t done, void* user) {
    return with_handle(handle, [&](Handle& self) {
        if (const cs_error_t error = check_request(nullptr, 0, timeout_ms); error != CS_OK)
            return error;
        std::optional<pb::Request> request = self.release(claim);
        return request ? self.submit(std::move(*request), timeout_ms, done, user, nullptr,
                                     Handle::Admission::exempt)
                       : CS_ERR_NOT_EXIST;
    });
}

cs_error_t assent_release_wait(assent_handle_t handle, uint64_t claim, uint32_t timeout_ms) {
    return with_handle(handle, [&](Handle& self) {
        if (const cs_error_t error = check_request(nullptr, 0, timeout_ms); error != CS_OK)
            return error;
        std::optional<pb::Request> request = self.release(claim);
        return request ? call_and_wait(self, std::move(*request), timeout_ms, nullptr)
                       : CS_ERR_NOT_EXIST;
    });
}

cs_error_t assent_claims(assent_handle_t handle, const char* prefix, uint32_t timeout_ms,
                         assent_reply_fn_t done, void* user) {
    return with_handle(handle, [&](Handle& self) {
        if (const cs_error_t error =
                check_request(prefix, prefix ? std::strlen(prefix) : 0, timeout_ms);
            error != CS_OK)
            return error;
        return self.submit(claims_request(prefix), timeout_ms, done, user);
    });
}

cs_error_t assent_claims_wait(assent_handle_t handle, const char* prefix, uint32_t timeout_ms,
                              assent_reply_t** reply) {
    if (reply) *reply = nullptr;
    return with_handle(handle, [&](Handle& self) {
        if (const cs_error_t error =
                check_request(prefix, prefix ? std::strlen(prefix) : 0, timeout_ms);
            error != CS_OK)
            return error;
        return call_and_wait(self, claims_request(prefix), timeout_ms, reply);
    });
}

cs_error_t assent_claims_each(const assent_reply_t* reply,
                              void (*each)(const assent_claimant_t*, void*), void* user) {
    return catch_exceptions([&] {
        pb::KvAnswer answer;
        if (!each || !parse_reply(reply, ASSENT_ANSWERED, answer))
            return invalid_argument(
                "the 'each' callback is NULL, or 'reply' is not a successful reply to "
                "assent_claims()");
        for (const pb::KvLease& lease : answer.leases()) {
            const pb::KvOpen& terms = lease.terms();
            const assent_claimant_t claimant{
                sizeof claimant,        assent_ends_with_t(terms.ends_with() & 3),
                terms.claim().c_str(),  terms.holder().c_str(),
                lease.fencing_number(), terms.now_ms(),
                terms.owner().node(),   terms.ttl_ms()};
            each(&claimant, user);
        }
        return answer.more() ? set_error(CS_ERR_TOO_BIG,
                                         "the list of claims was truncated; use a longer prefix")
                             : CS_OK;
    });
}

cs_error_t assent_txn(assent_handle_t handle, const assent_op_t* ops, size_t count,
                      uint32_t timeout_ms, assent_reply_fn_t done, void* user) {
    return with_handle(handle, [&](Handle& self) {
        pb::Request request;
        if (const cs_error_t error = txn_request(self, ops, count, timeout_ms, request);
            error != CS_OK)
            return error;
        return self.submit(std::move(request), timeout_ms, done, user,
                           assent::lib::set_error_from_txn_result);
    });
}

cs_error_t assent_txn_wait(assent_handle_t handle, const assent_op_t* ops, size_t count,
                           uint32_t timeout_ms, assent_reply_t** reply) {
    if (reply) *reply = nullptr;
    return with_handle(handle, [&](Handle& self) {
        pb::Request request;
        if (const cs_error_t error = txn_request(self, ops, count, timeout_ms, request);
            error != CS_OK)
            return error;
        return call_and_wait(self, std::move(request), timeout_ms, reply,
                             assent::lib::set_error_from_txn_result);
    });
}

cs_error_t assent_txn_each(const assent_reply_t* reply, void (*each)(const assent_op_t*, void*),
                           void* user) {
    return catch_exceptions([&] {
        pb::KvResult result;
        if (!each || !parse_reply(reply, ASSENT_CONFIRMED, result))
            return invalid_argument(
                "the 'each' callback is NULL, or 'reply' does not contain the result of a "
                "transaction");
        for (const pb::KvItem& item : result.items()) {
            const assent_op_t found{item.version() ? ASSENT_GET_VERSION : ASSENT_GET,
                                    item.key().data(),
                                    item.key().size(),
                                    item.has_value() ? item.value().data() : nullptr,
                                    item.value().size(),
                                    item.version()};
            each(&found, user);
        }
        return CS_OK;
    });
}
