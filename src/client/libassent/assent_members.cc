// The C interface for members and acknowledgements.
#include "assent/runtime.h"

#include "client/libassent/calls.h"
#include "common/codec/member_table.h"

namespace {

namespace api = assent::lib::calls;

assent::pb::GroupMember describe_member(const assent_join_options_t& options) {
    constexpr uint32_t kDefaultTimeoutMs = 3'000;
    assent::pb::GroupMember member;
    member.set_id(options.id);
    member.set_name(options.name ? options.name : "");
    member.set_timeout_ms(options.member_timeout_ms ? options.member_timeout_ms
                                                    : kDefaultTimeoutMs);
    member.set_is_subscriber(options.flags & ASSENT_JOIN_SUBSCRIBE);
    member.set_keeps_position(member.is_subscriber() && !member.name().empty() &&
                              !(options.flags & ASSENT_JOIN_START_NOW));
    member.set_needs_keepalives(options.flags & ASSENT_JOIN_KEEPALIVE);
    member.set_has_own_format(options.flags & ASSENT_JOIN_OWN_FORMAT);
    member.set_is_application(options.flags & ASSENT_JOIN_APPLICATION);
    member.set_is_returning(options.flags & ASSENT_JOIN_RETURNING);
    return member;
}

cs_error_t send_acked_write(assent::lib::Handle& self, const void* data, size_t length,
                            const assent_acks_t* acks, const api::ReplyMode& mode) {
    constexpr size_t kMaxNodes = 255;
    if (const cs_error_t error = api::check_request(data, length, mode.timeout_ms); error != CS_OK)
        return error;
    assent::pb::Request request;
    request.mutable_write()->set_data(data ? data : "", length);
    assent::pb::AckRequest& terms = *request.mutable_awaited_acks();
    if (!acks) return api::send_request(self, std::move(request), mode);
    if (!assent::pb::AckRequest::Scope_IsValid(acks->scope))
        return api::invalid_argument("the scope of the acknowledgements is invalid");
    if ((acks->scope == ASSENT_ACKS_NODES) != (acks->node_count > 0) ||
        acks->node_count > kMaxNodes || (acks->node_count && !acks->nodes))
        return api::invalid_argument(
            "ASSENT_ACKS_NODES needs 1 to 255 nodes, and the other scopes take none");
    terms.set_scope(assent::pb::AckRequest::Scope(acks->scope));
    terms.mutable_nodes()->Add(acks->nodes, acks->nodes + acks->node_count);
    return api::send_request(self, std::move(request), mode);
}

}  // namespace

cs_error_t assent_write_acked(assent_handle_t handle, const void* data, size_t length,
                              const assent_acks_t* acks, uint32_t timeout_ms,
                              assent_reply_fn_t done, void* user) {
    const auto mode = api::ReplyMode::with_callback(timeout_ms, done, user);
    return api::with_handle(handle, [&](assent::lib::Handle& self) {
        return send_acked_write(self, data, length, acks, mode);
    });
}

cs_error_t assent_write_acked_wait(assent_handle_t handle, const void* data, size_t length,
                                   const assent_acks_t* acks, uint32_t timeout_ms,
                                   assent_reply_t** reply) {
    const auto mode = api::ReplyMode::blocking(timeout_ms, reply);
    return api::with_handle(handle, [&](assent::lib::Handle& self) {
        return send_acked_write(self, data, length, acks, mode);
    });
}

cs_error_t assent_join(assent_handle_t handle, const assent_join_options_t* options,
                       assent_member_fn_t callback, void* user) {
    return assent_ring_join(handle, options, "", 0, callback, nullptr, user);
}

cs_error_t assent_ring_join(assent_handle_t handle, const assent_join_options_t* options,
                            const char* cpg_name, size_t length, assent_member_fn_t callback,
                            assent_ring_fn_t on_ring, void* user) {
    constexpr uint32_t kKnownFlags = ASSENT_JOIN_SUBSCRIBE | ASSENT_JOIN_START_NOW |
                                     ASSENT_JOIN_KEEPALIVE | ASSENT_JOIN_APPLICATION |
                                     ASSENT_JOIN_OWN_FORMAT | ASSENT_JOIN_RETURNING;
    return api::with_handle(handle, [&](assent::lib::Handle& self) {
        if (!options || options->size != sizeof *options || !callback || !cpg_name)
            return api::invalid_argument("a required pointer is NULL, or 'size' is wrong");
        if (options->flags & ~kKnownFlags)
            return api::invalid_argument("'flags' contains an unknown flag");
        if (const cs_error_t error = api::check_request(nullptr, 0, options->timeout_ms);
            error != CS_OK)
            return error;
        assent::pb::GroupMember member = describe_member(*options);
        member.set_cpg_name(cpg_name, length);
        assent::pb::GroupMember checked = member;
        checked.set_id(1);
        if (const auto valid = assent::wire::validate_member(checked); !valid)
            return api::invalid_argument(valid.error().c_str());
        const cs_error_t error =
            self.join(std::move(member), options->timeout_ms, callback, on_ring, user);
        if (error == CS_ERR_EXIST) api::get_error_detail() = "the handle is already a member";
        if (error == CS_ERR_NOT_SUPPORTED)
            api::get_error_detail() =
                "a subscriber's only address must be the daemon's Unix socket";
        return error;
    });
}

cs_error_t assent_leave(assent_handle_t handle, uint32_t timeout_ms) {
    return api::with_handle(handle, [&](assent::lib::Handle& self) {
        cs_error_t error = api::check_request(nullptr, 0, timeout_ms);
        if (error == CS_OK) error = self.leave(timeout_ms);
        return error == CS_ERR_NOT_EXIST ? api::set_error(error, "the handle is not a member")
                                         : error;
    });
}

cs_error_t assent_acknowledge(assent_handle_t handle, uint64_t index, const void* result,
                              size_t length) {
    return api::with_handle(handle, [&](assent::lib::Handle& self) {
        if (!api::is_valid_buffer(result, length))
            return api::invalid_argument("'result' is NULL, but 'length' is not 0");
        if (length > assent::wire::kMaxSubscriberResultBytes)
            return api::set_error(CS_ERR_TOO_BIG, "the result exceeds 64 KiB");
        const cs_error_t error =
            self.acknowledge(index, {static_cast<const char*>(result ? result : ""), length});
        if (error == CS_ERR_NOT_EXIST) api::get_error_detail() = "the handle is not a member";
        if (error == CS_ERR_INVALID_PARAM)
            api::get_error_detail() = "the event with this index has not been delivered yet";
        return error;
    });
}

cs_error_t assent_members_callback_set(assent_handle_t handle, assent_members_fn_t callback) {
    return api::with_application(handle, [callback](auto& role) {
        return role.set_members_callback(callback);
    });
}

cs_error_t assent_subscribers_list(assent_handle_t handle, const char* cpg_name, size_t length,
                                   assent_subscriber_fn_t each, void* user) {
    return api::with_handle(handle, [&](assent::lib::Handle& self) {
        if (!api::is_valid_buffer(cpg_name, length) || !each)
            return api::invalid_argument("'cpg_name' or 'each' is NULL");
        assent::pb::Request request;
        request.mutable_cpg_members()->set_cpg_name(cpg_name ? cpg_name : "", length);
        assent::pb::Reply reply;
        if (const cs_error_t error = self.call(std::move(request), 0, reply); error != CS_OK)
            return error;
        if (reply.code() != assent::pb::DONE)
            return api::set_error(assent::lib::to_cs_error(reply.code()), reply.reason());
        assent::pb::MemberTable table;
        if (!table.ParseFromString(reply.result()))
            return api::set_error(CS_ERR_LIBRARY, "assentd has sent an invalid table");
        for (const assent::pb::GroupMember& row : table.members())
            each(row.cpg_name().data(), row.cpg_name().size(), row.node(), row.pid(), user);
        return CS_OK;
    });
}
