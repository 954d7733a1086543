// Messages go out when what they speak of is durable: to all, or to one.
#pragma once

#include "core/self.h"

namespace assent::core {

void multicast(Self& me, Message m, PersistSeq after = PersistSeq());
void send(Self& me, NodeId to, Message m, PersistSeq after = PersistSeq());
void release_held(Self& me);

}  // namespace assent::core
