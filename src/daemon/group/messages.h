// Builds the replies to clients, and the messages to the same group on other nodes.
#pragma once

#include <string>

#include "consensus/core/types.h"
#include "proto/client.pb.h"
#include "proto/peer.pb.h"

namespace assent {

// These replies have no ID yet. ports::Clients::complete() adds it.
inline pb::Reply make_reply(pb::Code code, const std::string& reason = "") {
    pb::Reply reply;
    reply.set_code(code);
    reply.set_reason(reason);
    return reply;
}

inline pb::Reply make_refusal(pb::Code code, uint32_t cause, const std::string& reason) {
    pb::Reply reply = make_reply(code, reason);
    reply.set_cause(cause);
    return reply;
}

// `key` and `incarnation` identify the request to which the message belongs, if there is one.
inline pb::Forwarded make_forwarded(const std::string& group, uint64_t key = 0,
                                    Incarnation incarnation = {}) {
    pb::Forwarded forwarded;
    forwarded.set_group(group);
    forwarded.set_key(key);
    forwarded.set_incarnation(incarnation.value);
    return forwarded;
}

}  // namespace assent
