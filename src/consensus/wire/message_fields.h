// Converts between the messages of core/message.h and those of proto/peer.proto. Entries are
// encoded separately by message_codec.cc.
#pragma once

#include "common/base/failure.h"
#include "consensus/core/message.h"
#include "proto/peer.pb.h"

namespace assent::wire {

void fill(const Position& from, pb::Position* to);
Position position(const pb::Position& from);
void fill(const Header& from, pb::Header& to);
void fill(const Message& from, pb::Envelope& to);
Header header_of(const pb::Header& from);
// Returns an error if the message type is unknown or a list is too long.
Result<Message> message_of(const pb::Envelope& from);

}  // namespace assent::wire
