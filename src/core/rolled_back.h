// R15: what a node does when it hears that its ledger, or its machine, went back.
#pragma once

#include "core/self.h"

namespace assent::core {

void hear_of_self(Self& me, const Header& h, const Status& s);
void went_back(Self& me, const Cause& why, Incarnation later);
void give_up_unstored(Self& me, Mastership& my);

inline void give_up_unstored(const Self&, const Followed&) {}

}  // namespace assent::core
