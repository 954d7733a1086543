// Encodes and decodes the messages between nodes (proto/peer.proto). CPG and peer connections use
// the same envelope, whose magic number and checksum detect damaged or unrelated packets.
#pragma once

#include <string>
#include <string_view>

#include "common/base/failure.h"
#include "consensus/core/message.h"

namespace assent::wire {

struct Envelope {
    std::string group;
    Header header;
    Message message;
};

// Returns the magic number "ASN1", the CRC32C of the remaining bytes, and the protobuf envelope.
std::string encode_message(const std::string& group, const Header& header, const Message& message);
// Returns an error if the message is truncated or damaged, has an unknown type or an unsupported
// protocol version, or contains a list that is too long.
Result<Envelope> decode_message(std::string_view bytes);

// Takes a result of encode_message(). If idle groups repeat that kind of message, returns a string
// that identifies the group and the kind. Returns an empty string for all other messages, which
// include every message with data from a client or an application.
std::string find_periodic_topic(std::string_view bytes);

}  // namespace assent::wire
